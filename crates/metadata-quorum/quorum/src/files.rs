//! Reads the segments and snapshots of a metadata log page by page, without opening the log.
//!
//! Nothing is locked or written, so the directory may belong to a running node, a stopped one, or Kafka. A
//! segment may therefore end in an incomplete batch, which is not an error.

use std::io;
use std::path::{Path, PathBuf};

use disk::{Disk, OpenMode};
use private_rpc::diagnosis::{MetadataFile, MetadataListing, MetadataPage, PageBatch, PageRecord};
use records::batch::{BatchError, BatchHeader, BatchRef, HEADER_BYTES};

use crate::snapshot_id::SnapshotId;
use crate::store::segment_offset;

/// The number of bytes in a page, unless its first batch is larger.
const PAGE_BYTES: usize = 1 << 20;
/// Twice Kafka's limit for a metadata batch. A greater length is corrupt, and must not exhaust memory.
const BATCH_BYTES_MAX: usize = 16 << 20;

/// Returns the directory with the segments and snapshots in `metadata.log.dir`.
pub fn directory(metadata_log_dir: &Path) -> PathBuf {
    crate::format::log_dir(metadata_log_dir)
}

/// Lists the segments and snapshots in `dir`, oldest first. `end_offset` is passed through.
pub fn list(disk: &dyn Disk, dir: &Path, end_offset: i64) -> io::Result<MetadataListing> {
    let mut listing = MetadataListing { end_offset, ..MetadataListing::default() };
    for entry in disk.list(dir)? {
        let (files, offset, epoch) =
            match (segment_offset(&entry.name), SnapshotId::from_file_name(&entry.name)) {
                (Some(base), _) => (&mut listing.segments, base.get(), -1),
                (None, Some(id)) => (&mut listing.snapshots, id.end_offset.get(), id.epoch.get()),
                (None, None) => continue,
            };
        match disk.file_len(&dir.join(&entry.name)) {
            Ok(bytes) => {
                files.push(MetadataFile { offset, epoch, bytes: bytes.try_into().unwrap_or(i64::MAX) })
            }
            // A running node deletes old files.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
    }
    Ok(listing)
}

/// Reads the batches of `file` from `position` on. Of a segment, only those below `end_offset` are read.
pub fn read(
    disk: &dyn Disk,
    dir: &Path,
    file: &MetadataFile,
    position: u64,
    end_offset: i64,
) -> io::Result<MetadataPage> {
    let opened = disk.open(&dir.join(file.name()), OpenMode::Read)?;
    let mut bytes = vec![0; PAGE_BYTES];
    let mut length = opened.read_at(&mut bytes, position)?;
    let first_size = BatchHeader::parse(&bytes[..length]).map_or(0, |header| header.size_bytes);
    if (PAGE_BYTES + 1..=BATCH_BYTES_MAX).contains(&first_size) {
        bytes.resize(first_size, 0);
        length = opened.read_at(&mut bytes, position)?;
    }
    let end_offset = if file.is_snapshot() { i64::MAX } else { end_offset };
    let mut page = decode(&bytes[..length], length < bytes.len(), end_offset);
    if file.is_snapshot() && page.is_torn {
        page.corruption = "the file ends inside a batch".to_owned();
    }
    page.next_position = page.next_position.saturating_add_unsigned(position);
    Ok(page)
}

/// Decodes the whole batches in `bytes`. The page's `next_position` is relative to them.
fn decode(bytes: &[u8], is_end_of_file: bool, end_offset: i64) -> MetadataPage {
    let mut page = MetadataPage {
        first_offset: -1,
        next_offset: -1,
        is_last: is_end_of_file,
        ..MetadataPage::default()
    };
    let mut rest = bytes;
    while !rest.is_empty() {
        // A preallocated segment ends in zeros.
        if rest.len() >= HEADER_BYTES && rest.iter().all(|byte| *byte == 0) {
            page.is_last = true;
            break;
        }
        let batch = match BatchRef::parse(rest) {
            Err(BatchError::Partial { needed, .. }) if needed <= BATCH_BYTES_MAX => {
                page.is_torn = is_end_of_file;
                break;
            }
            Ok(batch) if batch.header.base_offset.get() >= end_offset => {
                page.is_last = true;
                break;
            }
            parsed => parsed.map_err(|error| error.to_string()),
        };
        match batch.and_then(|batch| add_batch(&batch, &mut page)) {
            Ok(size) => rest = &rest[size..],
            Err(corruption) => {
                (page.corruption, page.is_last) = (corruption, true);
                break;
            }
        }
    }
    page.next_position = (bytes.len() - rest.len()) as i64;
    page
}

/// Validates a batch and appends it to `page`. Returns its size.
fn add_batch(batch: &BatchRef<'_>, page: &mut MetadataPage) -> Result<usize, String> {
    let header = &batch.header;
    batch.check_crc().map_err(|error| error.to_string())?;
    let base_offset = header.base_offset.get();
    if page.next_offset >= 0 && base_offset != page.next_offset {
        return Err(format!("expected offset {}, but found {base_offset}", page.next_offset));
    }
    let mut records = Vec::new();
    for record in batch.records(BATCH_BYTES_MAX).map_err(|error| error.to_string())?.iter() {
        let record = record.map_err(|error| error.to_string())?;
        let key = record.key.filter(|_| header.is_control()).unwrap_or_default().to_vec();
        let value = record.value.unwrap_or_default().to_vec();
        records.push(PageRecord { offset: record.offset.get(), key, value });
    }
    if page.batches.is_empty() {
        page.first_offset = base_offset;
    }
    page.next_offset = header.next_offset().get();
    let (timestamp, epoch) = (header.max_timestamp.get(), header.leader_epoch.get());
    page.batches.push(PageBatch { timestamp, epoch, records });
    Ok(header.size_bytes)
}
