//! The files of a server: their sizes, and their eviction from the page cache.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::Result;

/// Returns the segments of a topic in a log directory. The floor has one file per partition instead.
pub fn segments(data: &Path, topic: &str) -> Vec<PathBuf> {
    let files = topic_files(data, topic).into_iter();
    files.filter(|file| file.extension().is_some_and(|extension| extension == "log")).collect()
}

/// Returns all files of a topic in a log directory, including the indexes.
pub fn topic_files(data: &Path, topic: &str) -> Vec<PathBuf> {
    let prefix = format!("{topic}-");
    let entries = fs::read_dir(data).into_iter().flatten().flatten();
    let partitions = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(&prefix));
    partitions.flat_map(|partition| files_under(&partition.path())).collect()
}

/// Returns `path` if it is a file, or else all files under it.
pub fn files_under(path: &Path) -> Vec<PathBuf> {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().flat_map(|entry| files_under(&entry.path())).collect(),
        Err(_) => vec![path.to_owned()],
    }
}

/// Returns the total size of `files`, except for those that the server has deleted or renamed meanwhile.
pub fn total_bytes(files: &[PathBuf]) -> u64 {
    files.iter().filter_map(|file| fs::metadata(file).ok()).map(|metadata| metadata.len()).sum()
}

/// Syncs `files` and evicts their pages from the page cache.
pub fn evict(files: &[PathBuf]) -> Result<()> {
    for path in files {
        let file = File::open(path)?;
        file.sync_all()?;
        crate::os::evict(&file)?;
    }
    Ok(())
}
