//! The on-disk state of a move between log directories, and its recovery at startup.
//!
//! The old log gets a `moved-away` marker before its copy is renamed, so startup can tell which of two logs
//! is current.

use std::io;
use std::path::{Path, PathBuf};

use disk::Disk;
use log::dirs::log_dir::{self, MOVED_AWAY};

use crate::storage::pending_deletes::{self, DELETE_SUFFIX, STRAY_SUFFIX};

/// The suffix of a future log's directory.
pub const FUTURE_SUFFIX: &str = "-future";

/// Marks a log as about to be replaced by its copy.
pub fn mark(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    disk::write_atomically(disk, &dir.join(MOVED_AWAY), b"")
}

/// Resolves two directories of one partition: deletes the marked one and returns the other. Returns `None`
/// unless exactly one is marked.
pub fn recover(
    disk: &dyn Disk,
    one: &Path,
    other: &Path,
    log_dirs: &[PathBuf],
) -> io::Result<Option<PathBuf>> {
    let was_moved = |dir: &Path| disk.exists(&dir.join(MOVED_AWAY));
    let (old, current) = match (was_moved(one)?, was_moved(other)?) {
        (true, false) => (one, other),
        (false, true) => (other, one),
        _ => return Ok(None),
    };
    // Rename first, because a partial deletion could remove the marker.
    let mut deleted = old.file_name().unwrap_or_default().to_owned();
    deleted.push(format!(".{:032x}{DELETE_SUFFIX}", 0));
    let deleted = old.with_file_name(deleted);
    disk.rename(old, &deleted)?;
    log_dir::remove(disk, &deleted, log_dirs)?;
    Ok(Some(current.to_owned()))
}

/// Renames a future log whose original is unavailable to a stray log, because it may be the only copy.
pub fn retain_future(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let name = dir.file_name().unwrap_or_default().to_string_lossy();
    let to = pending_deletes::rename(
        disk,
        dir,
        &format!("{}{STRAY_SUFFIX}", name.trim_end_matches(FUTURE_SUFFIX)),
    )?;
    tracing::warn!(to = %to.display(), "renamed a stray log: it is a partial copy of a log that is unavailable");
    Ok(())
}

/// Removes the marker from a log whose copy never replaced it.
pub fn unmark(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let marker = dir.join(MOVED_AWAY);
    // A link whose target is inaccessible is reported when its log is opened.
    if disk.resolve(dir).is_ok() && disk.exists(&marker)? { disk.remove_file(&marker) } else { Ok(()) }
}
