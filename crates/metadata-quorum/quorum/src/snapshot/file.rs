//! Reads and writes snapshot files.
//!
//! ```text
//! control  SnapshotHeader { last timestamp, [tagged: Raft position] }
//! control  KRaftVersion, Voters (or, of static voters, a LeaderChange without a leader)
//! data     records ...
//! control  SnapshotFooter
//! ```
//!
//! A file without a footer is incomplete and is not a valid snapshot.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Buf;
use disk::{Disk, DiskFile, OpenMode};
use model::{LeaderEpoch, Offset, Timestamp};
use record_schemas::control::{ControlRecord, SnapshotFooterRecord, SnapshotHeaderRecord};
use record_schemas::metadata::MetadataRecord;

use crate::snapshot_id::SnapshotId;
use crate::store::{
    BatchError, BatchStamp, ScanEnd, SegmentScan, control_pair, decode_control, encode_control, encode_pairs,
    encode_records, read_batch, voters_in, voters_records,
};
use crate::voters::Voters;

model::private_tags! {
    /// The Raft position of a snapshot.
    SNAPSHOT_POSITION: u32 = 10_000 in ["SnapshotHeaderRecord"];
}

/// The header record's version and timestamp, which come before its tagged fields.
const HEADER_FIELD_BYTES: usize = 10;
/// The size at which a data batch is closed.
const BATCH_BYTES: usize = 1 << 20;
/// The record count at which a data batch is closed.
const BATCH_RECORDS: usize = 10_000;

/// The reason that a snapshot file is unusable.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SnapshotError {
    #[error("cannot read or write {path}: {source}")]
    Io { path: PathBuf, source: std::io::Error },
    #[error("{path} is damaged at byte {position}: {cause}")]
    Damaged { path: PathBuf, position: u64, cause: String },
    #[error("{path} has no {missing}")]
    Incomplete { path: PathBuf, missing: &'static str },
}

/// A snapshot's position in the Raft log, for which Kafka's header has no field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SnapshotPosition {
    /// Index of the last entry in it; its epoch is that of the snapshot's name.
    pub(crate) index: u64,
    /// Epoch and index of the entry that set the voters.
    pub(crate) voters: Option<(LeaderEpoch, u64)>,
}

/// The snapshot metadata that precedes the records.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct SnapshotHead {
    pub(crate) id: SnapshotId,
    pub(crate) timestamp: Timestamp,
    /// `None` in a file that Kafka wrote.
    pub(crate) position: Option<SnapshotPosition>,
    pub(crate) voters: Option<Voters>,
}

/// A whole snapshot.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct SnapshotContent {
    pub(crate) head: SnapshotHead,
    pub(crate) records: Vec<MetadataRecord>,
}

/// Writes a snapshot to `path`, which is a temporary name; the caller renames it. Synced when done.
pub(crate) fn write(
    disk: &dyn Disk,
    path: &Path,
    head: &SnapshotHead,
    values: impl Iterator<Item = Vec<u8>>,
) -> Result<u64, SnapshotError> {
    let io = |source| SnapshotError::Io { path: path.to_owned(), source };
    let file = disk.open_private(path).map_err(io)?;
    file.truncate(0).map_err(io)?;
    let mut writer = Writer { file, position: 0, offset: Offset::ZERO, head };
    let mut opening = vec![header_pair(head)];
    if let Some(voters) = &head.voters {
        opening.extend(voters_records(voters).iter().map(control_pair));
    }
    writer.write_batch(&encode_pairs(&writer.stamp(), &opening), opening.len()).map_err(io)?;
    let mut batch = Vec::new();
    let mut bytes = 0;
    for value in values {
        bytes += value.len();
        batch.push(value);
        if bytes >= BATCH_BYTES || batch.len() >= BATCH_RECORDS {
            writer.write_batch(&encode_records(&writer.stamp(), &batch), batch.len()).map_err(io)?;
            batch.clear();
            bytes = 0;
        }
    }
    if !batch.is_empty() {
        writer.write_batch(&encode_records(&writer.stamp(), &batch), batch.len()).map_err(io)?;
    }
    let footer = ControlRecord::SnapshotFooter(SnapshotFooterRecord { version: 0 });
    writer.write_batch(&encode_control(&writer.stamp(), &[footer]), 1).map_err(io)?;
    writer.file.sync().map_err(io)?;
    Ok(writer.position)
}

struct Writer<'a> {
    file: Arc<dyn DiskFile>,
    position: u64,
    offset: Offset,
    head: &'a SnapshotHead,
}

impl Writer<'_> {
    fn stamp(&self) -> BatchStamp {
        BatchStamp { base_offset: self.offset, epoch: self.head.id.epoch, timestamp: self.head.timestamp }
    }

    fn write_batch(&mut self, bytes: &[u8], records: usize) -> std::io::Result<()> {
        self.file.write_at(bytes, self.position)?;
        self.position += bytes.len() as u64;
        self.offset = self.offset.plus(i64::try_from(records).expect("bounded by the batch"));
        Ok(())
    }
}

/// Reads and checks the whole file; the records only when `with_records`.
pub(crate) fn read(
    disk: &dyn Disk,
    path: &Path,
    id: SnapshotId,
    with_records: bool,
) -> Result<SnapshotContent, SnapshotError> {
    let io = |source| SnapshotError::Io { path: path.to_owned(), source };
    let file = disk.open(path, OpenMode::Read).map_err(io)?;
    read_from(file.as_ref(), path, id, with_records)
}

/// Checks the whole file on the device, bypassing the page cache.
pub(crate) fn verify(disk: &dyn Disk, path: &Path, id: SnapshotId) -> Result<(), SnapshotError> {
    let file =
        disk.open_uncached(path).map_err(|source| SnapshotError::Io { path: path.to_owned(), source })?;
    read_from(file.as_ref(), path, id, false).map(drop)
}

fn read_from(
    file: &dyn DiskFile,
    path: &Path,
    id: SnapshotId,
    with_records: bool,
) -> Result<SnapshotContent, SnapshotError> {
    let io = |source| SnapshotError::Io { path: path.to_owned(), source };
    let mut scan = SegmentScan::new(file, Offset::ZERO, None);
    let mut reader = Reader::new(id);
    loop {
        let at = scan.position();
        let damaged = |cause: String| SnapshotError::Damaged { path: path.to_owned(), position: at, cause };
        let Some((header, position)) = scan.next_header().map_err(io)? else { break };
        if header.is_control || with_records {
            let result = reader.read_batch(scan.bytes_of(&header, position));
            result.map_err(|error| damaged(error.to_string()))?;
        }
    }
    let position = scan.position();
    match scan.end() {
        ScanEnd::Clean => {}
        ScanEnd::Bad(cause) => {
            return Err(SnapshotError::Damaged { path: path.to_owned(), position, cause });
        }
    }
    reader.finish().map_err(|missing| SnapshotError::Incomplete { path: path.to_owned(), missing })
}

/// Accumulates a snapshot's content batch by batch.
struct Reader {
    id: SnapshotId,
    header: Option<(Timestamp, Option<SnapshotPosition>)>,
    voters: Option<Voters>,
    records: Vec<MetadataRecord>,
    has_footer: bool,
}

impl Reader {
    fn new(id: SnapshotId) -> Self {
        Self { id, header: None, voters: None, records: Vec::new(), has_footer: false }
    }

    fn read_batch(&mut self, batch: &[u8]) -> Result<(), BatchError> {
        read_batch(batch, |key, value| {
            if key.is_none() {
                let decoded = MetadataRecord::from_value(value);
                self.records.push(decoded.map_err(|error| BatchError::Value(error.to_string()))?);
                return Ok(());
            }
            match decode_control(key, value)? {
                ControlRecord::SnapshotHeader(header) => {
                    let timestamp = Timestamp::new(header.last_contained_log_timestamp);
                    self.header = Some((timestamp, position_of(value)?));
                }
                ControlRecord::SnapshotFooter(_) => self.has_footer = true,
                other => {
                    if let Some(voters) = voters_in(other)? {
                        self.voters = Some(voters);
                    }
                }
            }
            Ok(())
        })?;
        Ok(())
    }

    fn finish(self) -> Result<SnapshotContent, &'static str> {
        let (timestamp, position) = self.header.ok_or("header")?;
        if !self.has_footer {
            return Err("footer: it is incomplete");
        }
        let head = SnapshotHead { id: self.id, timestamp, position, voters: self.voters };
        Ok(SnapshotContent { head, records: self.records })
    }
}

/// The header record, with the Raft position as its only tagged field.
fn header_pair(head: &SnapshotHead) -> ([u8; 4], Vec<u8>) {
    let timestamp = head.timestamp.get();
    let header = SnapshotHeaderRecord { version: 0, last_contained_log_timestamp: timestamp };
    let (key, mut value) = control_pair(&ControlRecord::SnapshotHeader(header));
    let Some(position) = head.position else { return (key, value) };
    let mut field = position.index.to_be_bytes().to_vec();
    if let Some((epoch, index)) = position.voters {
        field.extend_from_slice(&epoch.get().to_be_bytes());
        field.extend_from_slice(&index.to_be_bytes());
    }
    let no_fields = value.pop();
    assert_eq!(no_fields, Some(0), "the header record ends with its number of tagged fields");
    value.push(1);
    put_unsigned_varint(SNAPSHOT_POSITION, &mut value);
    put_unsigned_varint(field.len() as u32, &mut value);
    value.extend_from_slice(&field);
    (key, value)
}

/// The Raft position among the tagged fields of a header record that was decoded already.
fn position_of(value: &[u8]) -> Result<Option<SnapshotPosition>, BatchError> {
    let truncated = || BatchError::Value("the Raft position in the snapshot header is truncated".to_owned());
    let mut rest = value.get(HEADER_FIELD_BYTES..).ok_or_else(truncated)?;
    let count = get_unsigned_varint(&mut rest).ok_or_else(truncated)?;
    for _ in 0..count {
        let tag = get_unsigned_varint(&mut rest).ok_or_else(truncated)?;
        let length = get_unsigned_varint(&mut rest).ok_or_else(truncated)? as usize;
        let (mut field, after) = rest.split_at_checked(length).ok_or_else(truncated)?;
        rest = after;
        if tag == SNAPSHOT_POSITION {
            let index = field.try_get_u64().map_err(|_| truncated())?;
            let voters = match (field.try_get_i32(), field.try_get_u64()) {
                (Ok(epoch), Ok(index)) => Some((LeaderEpoch::new(epoch), index)),
                _ => None,
            };
            return Ok(Some(SnapshotPosition { index, voters }));
        }
    }
    Ok(None)
}

fn put_unsigned_varint(mut value: u32, out: &mut Vec<u8>) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

fn get_unsigned_varint(bytes: &mut &[u8]) -> Option<u32> {
    let mut value = 0u32;
    for shift in (0..35).step_by(7) {
        let byte = bytes.try_get_u8().ok()?;
        value |= u32::from(byte & 0x7f).checked_shl(shift)?;
        if byte & 0x80 == 0 {
            return Some(value);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use disk::{Corruption, MemDisk};

    use super::*;
    use crate::metadata_version::MetadataVersionTracker;
    use crate::testbed::record;

    const PATH: &str = "/00000000000000000042-0000000007.checkpoint";

    #[test]
    fn corrupt_snapshot_reads_the_same_or_fails_with_its_path() {
        let id = SnapshotId { end_offset: Offset::new(42), epoch: LeaderEpoch::new(7) };
        let voters = Voters::parse_static("1@n1:9093,2@n2:9093", "CONTROLLER").expect("well formed");
        let position = SnapshotPosition { index: 30, voters: Some((LeaderEpoch::new(1), 2)) };
        let head =
            SnapshotHead { id, timestamp: Timestamp::new(5), position: Some(position), voters: Some(voters) };
        let (disk, path) = (MemDisk::new(), Path::new(PATH));
        let level = MetadataVersionTracker::default().for_snapshot(&[]);
        let values = (0..20).map(|number| {
            let mut value = Vec::new();
            record(number).to_value(level, &mut value).expect("of any version");
            value
        });
        let len = write(&disk, path, &head, values).expect("no fault");
        let original = read(&disk, path, id, true).expect("just written");
        assert_eq!((original.records.len(), original.head.position), (20, head.position));
        for corruption in Corruption::all(len) {
            let corrupted = disk.deep_copy();
            corruption.apply(&corrupted, path);
            match read(&corrupted, path, id, true) {
                Ok(content) => assert_eq!(content, original, "{corruption:?}"),
                Err(error) => assert!(error.to_string().contains(PATH), "{corruption:?}: {error}"),
            }
        }
    }
}
