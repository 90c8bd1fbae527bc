//! Offset checkpoint files, which store one offset per partition for a log directory.
//!
//! ```text
//! 0
//! 2
//! orders 0 4711
//! orders 1 12
//! ```
//!
//! The format is Kafka's: a version, a count and one line per partition. A file is replaced atomically, so a
//! crash leaves either the old or the new contents.
//!
//! A corrupt digit in [`LOG_START`] could delete records, on all replicas once this one becomes leader. That
//! file therefore has an extra line, `__kastle_crc32c 2147483647 CHECKSUM_PREFIX`, which Kafka parses as a partition
//! that it does not host. A file without this line, as written by Kafka, is accepted. Each log also compares its
//! entry with its leader epoch checkpoint, because an intact file may be stale.
//!
//! [`RECOVERY_POINT`] ends with a similar line, which shows that its writer maintains the manifests of the logs.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use disk::{Disk, read_file, write_atomically};
use model::{Offset, PartitionIndex, TopicName, TopicPartition};

/// The recovery point: all records below it are synced, and recovery starts there.
pub const RECOVERY_POINT: &str = "recovery-point-offset-checkpoint";
/// The last known high watermark.
pub const HIGH_WATERMARK: &str = "replication-offset-checkpoint";
/// The log start offset, for logs where it is above the base offset of the first segment.
pub const LOG_START: &str = "log-start-offset-checkpoint";
/// The first dirty offset of a compacted log.
pub const CLEANER_OFFSET: &str = "cleaner-offset-checkpoint";

/// The checkpoints that the next startup applies to a log, regardless of the log's contents.
pub const PER_LOG_CHECKPOINTS: [&str; 3] = [RECOVERY_POINT, HIGH_WATERMARK, LOG_START];

/// The contents of a checkpoint file.
pub type CheckpointOffsets = BTreeMap<TopicPartition, Offset>;

/// The start of the checksum line. No real topic has this partition index.
const CHECKSUM_PREFIX: &str = "__kastle_crc32c 2147483647 ";

/// The last line of [`RECOVERY_POINT`]. Kafka and release 0.4 drop it.
const MANIFESTS_LINE: &str = "__kastle_manifests 2147483647 0\n";
/// A line has at most about 300 bytes, and a directory holds far fewer than a million partitions.
pub(crate) const FILE_BYTES_MAX: u64 = 512 << 20;

/// The reason a checkpoint cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum CheckpointError {
    /// An I/O error.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The file is not in the checkpoint format.
    #[error(
        "line {line} is malformed: '{text}'; expected version 0, a count, and lines 'topic partition offset'"
    )]
    Malformed {
        /// The line number, starting at 1.
        line: usize,
        /// The contents of the line.
        text: String,
    },
    /// The contents do not match the checksum.
    #[error(
        "the checksum in the last line does not match; to edit the file, remove that line and decrement \
         the count"
    )]
    Checksum,
}

impl CheckpointError {
    /// Whether the process ran out of file descriptors. The checkpoint itself may be intact.
    pub fn is_exhausted(&self) -> bool {
        matches!(self, Self::Io(error) if disk::descriptors::is_exhausted(error))
    }
}

/// Reads the checkpoint `name` in `dir`. A missing file is treated as empty.
pub fn read(disk: &dyn Disk, dir: &Path, name: &str) -> Result<CheckpointOffsets, CheckpointError> {
    let path = dir.join(name);
    if !disk.exists(&path)? {
        return Ok(CheckpointOffsets::new());
    }
    let bytes = read_file(disk, &path, FILE_BYTES_MAX)?;
    let text = String::from_utf8_lossy(&bytes);
    let (text, checksums) = strip_checksum(&text)?;
    let mut lines = (1..).zip(text.lines());
    let malformed = |line: usize, text: &str| CheckpointError::Malformed { line, text: text.to_owned() };
    match lines.next() {
        Some((_, "0")) => {}
        other => return Err(malformed(1, other.map_or("", |(_, text)| text))),
    }
    let (line, count) = lines.next().ok_or_else(|| malformed(2, ""))?;
    let count: usize = count.parse().map_err(|_| malformed(line, count))?;
    let mut offsets = CheckpointOffsets::new();
    for (line, text) in lines {
        let (partition, offset) = parse(text).ok_or_else(|| malformed(line, text))?;
        offsets.insert(partition, offset);
    }
    if let Some((line, last)) = unterminated_line(text) {
        return Err(malformed(line, last));
    }
    if offsets.len() + checksums == count { Ok(offsets) } else { Err(malformed(2, &count.to_string())) }
}

/// Atomically replaces the checkpoint `name` in `dir`.
pub fn write(disk: &dyn Disk, dir: &Path, name: &str, offsets: &CheckpointOffsets) -> io::Result<()> {
    let has_checksum = name == LOG_START && !offsets.is_empty();
    let mut text = format!("0\n{}\n", offsets.len() + usize::from(has_checksum || name == RECOVERY_POINT));
    for (partition, offset) in offsets {
        text.push_str(&format!("{} {} {offset}\n", partition.topic, partition.partition));
    }
    if has_checksum {
        text.push_str(&checksum_line(&text));
    } else if name == RECOVERY_POINT {
        text.push_str(MANIFESTS_LINE);
    }
    write_atomically(disk, &dir.join(name), text.as_bytes())
}

/// Whether [`RECOVERY_POINT`] exists in `dir`, and may have been written by a broker that does not maintain manifests.
pub(crate) fn has_foreign_recovery_points(disk: &dyn Disk, dir: &Path) -> io::Result<bool> {
    match read_file(disk, &dir.join(RECOVERY_POINT), FILE_BYTES_MAX) {
        Ok(bytes) => Ok(!bytes.ends_with(MANIFESTS_LINE.as_bytes())),
        Err(error) if disk::is_temporary(&error) => Err(error),
        Err(error) => Ok(error.kind() != io::ErrorKind::NotFound),
    }
}

fn checksum_line(before: &str) -> String {
    format!("{CHECKSUM_PREFIX}{}\n", crc32c::crc32c(before.as_bytes()))
}

/// Verifies and removes the checksum line. Returns the remaining text and the number of lines removed.
fn strip_checksum(text: &str) -> Result<(&str, usize), CheckpointError> {
    match text.rfind(CHECKSUM_PREFIX).map(|at| text.split_at(at)) {
        None => Ok(text.strip_suffix(MANIFESTS_LINE).map_or((text, 0), |before| (before, 1))),
        Some((before, line)) if line == checksum_line(before) => Ok((before, 1)),
        Some(_) => Err(CheckpointError::Checksum),
    }
}

fn parse(line: &str) -> Option<(TopicPartition, Offset)> {
    let mut words = line.split(' ');
    let topic = TopicName::new(words.next()?).ok()?;
    let partition = PartitionIndex::from_wire(words.next()?.parse().ok()?)?;
    let offset = Offset::from_wire(words.next()?.parse().ok()?)?;
    words.next().is_none().then_some((TopicPartition { topic, partition }, offset))
}

/// Returns the number and text of the last line if it has no newline. Such a line may have been truncated
/// inside its offset, which would then parse as a smaller one.
pub(crate) fn unterminated_line(text: &str) -> Option<(usize, &str)> {
    (1..).zip(text.lines()).last().filter(|_| !text.ends_with('\n'))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::{HIGH_WATERMARK, LOG_START, read, write};
    use disk::{Corruption, Disk, MemDisk, OpenMode, read_file};

    fn disk_with(text: &str) -> MemDisk {
        let disk = MemDisk::new();
        disk.create_dir_all(Path::new("/d")).expect("no fault");
        let file = disk.open(&Path::new("/d").join(HIGH_WATERMARK), OpenMode::ReadWrite).expect("no fault");
        file.write_at(text.as_bytes(), 0).expect("no fault");
        disk
    }

    fn check(text: &str, expected: &str) {
        let actual = match read(&disk_with(text), Path::new("/d"), HIGH_WATERMARK) {
            Ok(offsets) => {
                offsets.iter().map(|(partition, offset)| format!("{partition}@{offset} ")).collect()
            }
            Err(error) => error.to_string().split(';').next().unwrap_or_default().to_owned(),
        };
        assert_eq!(actual.trim(), expected);
    }

    #[test]
    fn reads_kafkas_format() {
        check("0\n2\na.b 0 12\nc-d 11 0\n", "a.b-0@12 c-d-11@0");
        check("0\n0\n", "");
    }

    #[test]
    fn corrupt_checkpoint_is_rejected_or_keeps_all_entries() {
        let text = "0\n3\na.b 0 12\nc-d 11 40\nc-d 12 7\n";
        let path = Path::new("/d").join(HIGH_WATERMARK);
        for corruption in Corruption::all(text.len() as u64) {
            let disk = disk_with(text);
            corruption.apply(&disk, &path);
            match (corruption, read(&disk, Path::new("/d"), HIGH_WATERMARK)) {
                (Corruption::Truncate(at), Ok(offsets)) => {
                    panic!("truncated to {at} bytes, but parsed as {offsets:?}")
                }
                (Corruption::Flip(..), Ok(offsets)) => assert_eq!(offsets.len(), 3, "{corruption:?}"),
                (_, Err(error)) => assert!(error.to_string().starts_with("line "), "{corruption:?}: {error}"),
            }
        }
    }

    #[test]
    fn corruption_never_changes_a_log_start_offset() {
        let (original, dir) = (disk_with("0\n2\na.b 0 12\nc-d 11 40\n"), Path::new("/d"));
        let starts = read(&original, dir, HIGH_WATERMARK).expect("readable");
        write(&original, dir, LOG_START, &starts).expect("no fault");
        assert_eq!(read(&original, dir, LOG_START).expect("readable"), starts);
        let path = dir.join(LOG_START);
        for corruption in Corruption::all(original.file_len(&path).expect("written")) {
            let disk = original.deep_copy();
            corruption.apply(&disk, &path);
            if let Ok(actual) = read(&disk, dir, LOG_START) {
                assert!(
                    starts.iter().all(|(log, start)| actual.get(log) == Some(start)),
                    "{corruption:?}: {actual:?}"
                );
            }
        }
    }

    #[test]
    fn malformed_checkpoint_reports_the_line() {
        check("1\n0\n", "line 1 is malformed: '1'");
        check("", "line 1 is malformed: ''");
        check("0\nx\n", "line 2 is malformed: 'x'");
        check("0\n2\na 0 1\n", "line 2 is malformed: '2'");
        check("0\n1\na 0\n", "line 3 is malformed: 'a 0'");
        check("0\n1\na 0 -1\n", "line 3 is malformed: 'a 0 -1'");
        check("0\n1\na/b 0 1\n", "line 3 is malformed: 'a/b 0 1'");
        check("0\n1\na 0 47", "line 3 is malformed: 'a 0 47'");
    }

    #[test]
    fn truncated_checkpoint_is_rejected() {
        let text = "0\n2\na.b 0 12\nc-d 11 4711\n";
        for len in 0..text.len() {
            let read = read(&disk_with(&text[..len]), Path::new("/d"), HIGH_WATERMARK);
            assert!(read.is_err(), "truncated to {len} bytes: {read:?}");
        }
    }

    #[test]
    fn checkpoint_round_trips_byte_for_byte() {
        let text = "0\n2\na 0 12\na 1 7\n";
        let disk = disk_with(text);
        let offsets = read(&disk, Path::new("/d"), HIGH_WATERMARK).expect("readable");
        write(&disk, Path::new("/d"), HIGH_WATERMARK, &offsets).expect("no fault");
        let bytes = read_file(&disk, &Path::new("/d").join(HIGH_WATERMARK), 100).expect("written");
        assert_eq!(bytes, text.as_bytes());
    }
}
