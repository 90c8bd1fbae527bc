//! The `partition.metadata` file, which stores the topic id of a partition directory.

use std::io;
use std::path::Path;

use disk::{DirEntry, Disk, read_file, write_atomically};
use model::TopicId;

use crate::error::LogError;

/// The name of the file in the partition directory.
pub const FILE_NAME: &str = "partition.metadata";
const FILE_BYTES_MAX: u64 = 4 << 10;

/// Writes the file atomically.
pub fn write(disk: &dyn Disk, dir: &Path, topic_id: TopicId) -> io::Result<()> {
    let text = format!("version: 0\ntopic_id: {topic_id}");
    write_atomically(disk, &dir.join(FILE_NAME), text.as_bytes())
}

/// Reads the topic id. Returns `None` if the file is not in `entries`, or is empty or zeroed after a power
/// loss.
pub fn read(disk: &dyn Disk, dir: &Path, entries: &[DirEntry]) -> Result<Option<TopicId>, LogError> {
    if !entries.iter().any(|entry| entry.name == FILE_NAME) {
        return Ok(None);
    }
    let path = dir.join(FILE_NAME);
    let bytes = read_file(disk, &path, FILE_BYTES_MAX).map_err(LogError::io("read", &path))?;
    if bytes.iter().all(|&byte| byte == 0) {
        return Ok(None);
    }
    let corrupt = |reason: String| LogError::Corrupt { path: path.clone(), reason };
    let text = std::str::from_utf8(&bytes).map_err(|error| corrupt(error.to_string()))?;
    let id = text.lines().find_map(|line| line.strip_prefix("topic_id: "));
    let id = id.ok_or_else(|| corrupt("the line 'topic_id: <id>' is missing".to_owned()))?;
    id.trim().parse().map(Some).map_err(|error: model::UuidError| corrupt(error.to_string()))
}
