//! Reads segment files without the broker's log code.

use std::ops::Range;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use disk::{Disk, read_file};
use records::batch::{BatchHeader, Batches};

/// Far more than any case writes.
const BYTES_MAX: u32 = 1 << 20;

/// A key and its value, which is `None` for a tombstone.
pub type KeyValue = (String, Option<String>);

/// A segment with at least one batch.
pub struct Segment {
    pub path: PathBuf,
    pub batches: Vec<Batch>,
}

/// A batch with a valid CRC.
pub struct Batch {
    pub header: BatchHeader,
    /// Its position in the file or the response.
    pub bytes: Range<u64>,
    /// The records with their offsets. Empty for a transaction marker.
    pub records: Vec<(i64, KeyValue)>,
}

impl Batch {
    pub fn offsets(&self) -> Range<i64> {
        self.header.base_offset.get()..self.header.next_offset().get()
    }
}

/// Reads the segments of a log, in order.
pub fn read_log(disk: &dyn Disk, dir: &Path) -> Result<Vec<Segment>> {
    let mut segments = Vec::new();
    for entry in disk.list(dir).with_context(|| dir.display().to_string())? {
        let path = dir.join(&entry.name);
        if path.extension().is_some_and(|it| it == "log") {
            let bytes = read_file(disk, &path, BYTES_MAX.into()).context(entry.name.clone())?;
            segments.push(Segment { path, batches: decode(&bytes).context(entry.name)? });
        }
    }
    segments.retain(|it| !it.batches.is_empty());
    Ok(segments)
}

/// Decodes whole batches.
pub fn decode(bytes: &[u8]) -> Result<Vec<Batch>> {
    let text = |bytes: &[u8]| bytes.escape_ascii().to_string();
    let (mut batches, mut position) = (Vec::new(), 0);
    for batch in Batches::new(bytes) {
        let batch = batch?;
        batch.check_crc()?;
        let mut records = Vec::new();
        if !batch.header.is_control() {
            for record in batch.records(BYTES_MAX as usize)?.iter() {
                let record = record?;
                records.push((
                    record.offset.get(),
                    (record.key.map(text).unwrap_or_default(), record.value.map(text)),
                ));
            }
        }
        let end = position + batch.header.size_bytes as u64;
        batches.push(Batch { header: batch.header, bytes: position..end, records });
        position = end;
    }
    ensure!(position == bytes.len() as u64, "a partial batch is at byte {position}");
    Ok(batches)
}
