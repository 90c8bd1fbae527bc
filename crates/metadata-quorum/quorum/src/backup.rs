//! Backs up a metadata log before a recovered one replaces it.
//!
//! ```text
//! __cluster_metadata.before-recovery.1/meta.properties
//! __cluster_metadata.before-recovery.1/__cluster_metadata-0/...
//! ```
//!
//! A backup has the layout of a log directory, so it can be the source of another recovery. It gets its name only
//! when it is complete, and is never replaced or deleted.

use std::io;
use std::path::{Path, PathBuf};

use disk::{Disk, OpenMode};
use log::dirs::identity::META_PROPERTIES;
use model::METADATA_TOPIC;

use crate::format::log_dir;

const COPY_BYTES: usize = 1 << 20;

/// Copies the metadata log under `dir`, and returns the backup's path. Returns `None` if there is no file to copy.
pub(crate) fn back_up(disk: &dyn Disk, dir: &Path) -> io::Result<Option<PathBuf>> {
    let path = |number: Option<u64>| {
        let suffix = number.map_or_else(|| "part".to_owned(), |number| number.to_string());
        dir.join(format!("{METADATA_TOPIC}.before-recovery.{suffix}"))
    };
    back_up_with(disk, dir, path, |from, to| copy(disk, from, to))
}

/// Like [`back_up`]. `path` names the backup with a number, or the incomplete one. `transfer` adds one file to it.
pub(crate) fn back_up_with(
    disk: &dyn Disk,
    dir: &Path,
    path: impl Fn(Option<u64>) -> PathBuf,
    transfer: impl Fn(&Path, &Path) -> io::Result<()>,
) -> io::Result<Option<PathBuf>> {
    let log = log_dir(dir);
    let mut files = if disk.exists(&log)? { disk.list(&log)? } else { Vec::new() };
    files.retain(|entry| !entry.is_dir && !entry.name.ends_with(".part"));
    if files.is_empty() {
        return Ok(None);
    }
    let partial = path(None);
    if disk.exists(&partial)? {
        disk.remove_dir_all(&partial)?;
    }
    disk.create_dir_all(&log_dir(&partial))?;
    for entry in files {
        transfer(&log.join(&entry.name), &log_dir(&partial).join(&entry.name))?;
    }
    copy(disk, &dir.join(META_PROPERTIES), &partial.join(META_PROPERTIES))?;
    disk.sync_dir(&log_dir(&partial)).and_then(|()| disk.sync_dir(&partial))?;
    let mut number = 1_u64;
    while disk.exists(&path(Some(number)))? {
        number += 1;
    }
    let backup = path(Some(number));
    disk.rename(&partial, &backup).and_then(|()| disk.sync_dir(backup.parent().unwrap_or(dir)))?;
    Ok(Some(backup))
}

/// Backs up the log under `dir` before the leader's recovered log replaces it. It may have records that the recovery did
/// not see.
pub(crate) fn back_up_replaced(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    if let Some(backup) = back_up(disk, dir)? {
        tracing::warn!(backup = %backup.display(),
            "the metadata quorum was recovered; replacing this node's metadata log with the recovered one");
    }
    Ok(())
}

/// Copies a file, unless it does not exist: a running node may have just deleted an old snapshot.
pub(crate) fn copy(disk: &dyn Disk, from: &Path, to: &Path) -> io::Result<()> {
    let source = match disk.open(from, OpenMode::Read) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        opened => opened?,
    };
    let target = disk.open_private(to)?;
    let mut buffer = vec![0; usize::try_from(source.len()?).map_or(COPY_BYTES, |len| len.min(COPY_BYTES))];
    let mut position = 0;
    loop {
        let count = source.read_at(&mut buffer, position)?;
        if count == 0 {
            return target.sync();
        }
        target.write_at(&buffer[..count], position)?;
        position += count as u64;
    }
}
