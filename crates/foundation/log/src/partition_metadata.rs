//! The `partition.metadata` file, which stores the topic id of a partition directory.
//!
//! A log adds the line `partition: INDEX CRC32C`, which Kafka and earlier releases ignore. It shows when the directory
//! has got the name of another partition.

use std::io;
use std::path::Path;

use disk::{DirEntry, Disk, read_file, write_atomically};
use model::{PartitionIndex, TopicId};

use crate::error::LogError;

/// The name of the file in the partition directory.
pub const FILE_NAME: &str = "partition.metadata";
const FILE_BYTES_MAX: u64 = 4 << 10;

/// The contents of the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PartitionMetadata {
    pub topic_id: TopicId,
    pub partition: Option<PartitionIndex>,
}

/// Writes the file atomically, as Kafka does.
pub fn write(disk: &dyn Disk, dir: &Path, topic_id: TopicId) -> io::Result<()> {
    PartitionMetadata { topic_id, partition: None }.write(disk, dir)
}

/// Reads the topic id. Returns `None` if the file is not in `entries`, or is empty or zeroed after a power
/// loss.
pub fn read(disk: &dyn Disk, dir: &Path, entries: &[DirEntry]) -> Result<Option<TopicId>, LogError> {
    Ok(PartitionMetadata::read(disk, dir, entries)?.map(|it| it.topic_id))
}

impl PartitionMetadata {
    pub fn write(&self, disk: &dyn Disk, dir: &Path) -> io::Result<()> {
        let mut text = format!("version: 0\ntopic_id: {}", self.topic_id);
        text.extend(self.partition.map(|it| format!("\n{}", partition_line(it))));
        write_atomically(disk, &dir.join(FILE_NAME), text.as_bytes())
    }

    /// See [`read`].
    pub fn read(disk: &dyn Disk, dir: &Path, entries: &[DirEntry]) -> Result<Option<Self>, LogError> {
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
        let topic_id = id.trim().parse().map_err(|error: model::UuidError| corrupt(error.to_string()))?;
        Ok(Some(Self { topic_id, partition: text.lines().find_map(parse_partition_line) }))
    }
}

fn partition_line(partition: PartitionIndex) -> String {
    format!("partition: {partition} {:08x}", crc32c::crc32c(&partition.get().to_be_bytes()))
}

fn parse_partition_line(line: &str) -> Option<PartitionIndex> {
    PartitionIndex::from_wire(line.split(' ').nth(1)?.parse().ok()?).filter(|it| partition_line(*it) == line)
}
