//! Describes the logs of a partition that is in several log directories, without changing any file.
//!
//! Either log may have records that exist nowhere else, so the operator chooses.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use disk::Disk;
use log::{LogEnd, partition_metadata};
use model::Offset;

/// Returns a line for each of `logs`, with the logs of one partition next to each other.
pub fn describe(disk: &dyn Disk, logs: &BTreeSet<PathBuf>) -> String {
    let mut logs: Vec<&PathBuf> = logs.iter().collect();
    logs.sort_by_key(|path| path.file_name());
    let created = |path: &Path| disk.modified(&path.join(partition_metadata::FILE_NAME)).ok();
    let line = |path: &PathBuf| {
        let mut others = logs.iter().filter(|other| **other != path && other.file_name() == path.file_name());
        let is_last = others.all(|other| created(other).is_some_and(|time| Some(time) < created(path)));
        let note = if is_last { ", created last" } else { "" };
        let contents = contents(disk, path).unwrap_or_else(|error| format!("cannot be read: {error}"));
        format!("  {}: {contents}{note}", path.display())
    };
    logs.iter().copied().map(line).collect::<Vec<_>>().join("\n")
}

fn contents(disk: &dyn Disk, dir: &Path) -> io::Result<String> {
    let (mut start, mut bytes) = (None, 0);
    let entries = disk.list(dir)?;
    for entry in &entries {
        if let Some(base) = entry.name.strip_suffix(".log").and_then(|base| base.parse::<i64>().ok()) {
            start.get_or_insert(base);
            bytes += disk.file_len(&dir.join(&entry.name))?;
        }
    }
    let end = LogEnd::read(disk, dir, Offset::new(i64::MAX))?;
    let epoch = end.epoch.map_or_else(|| "none".to_owned(), |epoch| epoch.to_string());
    let topic = partition_metadata::read(disk, dir, &entries).ok().flatten();
    let topic = topic.map_or_else(|| "none".to_owned(), |id| id.to_string());
    Ok(format!(
        "start offset {}, end offset {}, leader epoch {epoch}, {bytes} bytes, topic ID {topic}",
        start.unwrap_or(0),
        end.offset
    ))
}
