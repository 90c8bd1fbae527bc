//! Preserves the records that recovery removes, for as long as a migration from Kafka can be rolled back, and
//! those that recovery or a follower truncates although they may have been committed.
//!
//! ```text
//! LOG_DIR/orders-0.00000000000000004711.log.truncated-1.set-aside
//!         ^ partition directory and file    ^ reason and a counter
//! ```
//!
//! They are plain files directly in the log directory. Every Kafka release ignores such files, whereas it does
//! not start with an unknown directory there, and they outlive the deletion or reassignment of the partition.
//!
//! Invariant: a set-aside file is durable before the original is truncated or its removal is synced.

use std::io;
use std::path::{Path, PathBuf};

use disk::{Disk, OpenMode};

use crate::segment::LOG_SUFFIX;

/// The migration journal. While a node has one, recovery sets records aside.
pub const MIGRATION_JOURNAL: &str = "kastle-migration.json";

const SUFFIX: &str = ".set-aside";
/// The suffix of a copy in progress. The original is still intact.
const PARTIAL_SUFFIX: &str = ".set-aside-partial";
const COPY_BYTES: usize = 1 << 20;
/// Leaves space for the rest of the name within the 255 bytes that file systems allow.
const DIR_NAME_CHARS_MAX: usize = 160;

/// The reason a file was set aside.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SetAsideReason {
    /// Its bytes were truncated from a log.
    Truncated,
    /// It was left over from a deletion, a compaction or a move. Kafka deletes such files at startup.
    Obsolete,
}

/// A file that was set aside.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetAsideFile {
    /// Its path.
    pub path: PathBuf,
    /// Its size.
    pub bytes: u64,
    /// The reason it was set aside.
    pub reason: SetAsideReason,
}

impl SetAsideReason {
    /// Returns the word used in file names.
    pub fn name(self) -> &'static str {
        match self {
            Self::Truncated => "truncated",
            Self::Obsolete => "obsolete",
        }
    }
}

/// Whether the node with these log directories sets records aside. If in doubt, it does.
pub fn is_enabled(disk: &dyn Disk, log_dirs: &[PathBuf]) -> bool {
    log_dirs.iter().any(|dir| disk.exists(&dir.join(MIGRATION_JOURNAL)).unwrap_or(true))
}

/// Lists the set-aside files of a log directory, sorted by name.
pub fn list(disk: &dyn Disk, log_dir: &Path) -> io::Result<Vec<SetAsideFile>> {
    let mut files = Vec::new();
    for entry in disk.list(log_dir)?.into_iter().filter(|entry| !entry.is_dir) {
        let Some(stem) = entry.name.strip_suffix(SUFFIX) else { continue };
        let is_obsolete =
            stem.rsplit('.').next().is_some_and(|last| last.starts_with(SetAsideReason::Obsolete.name()));
        let reason = if is_obsolete { SetAsideReason::Obsolete } else { SetAsideReason::Truncated };
        let path = log_dir.join(&entry.name);
        files.push(SetAsideFile { bytes: disk.file_len(&path)?, path, reason });
    }
    Ok(files)
}

/// Durably deletes the set-aside files of a log directory.
pub fn remove_all(disk: &dyn Disk, log_dir: &Path) -> io::Result<()> {
    for entry in disk.list(log_dir)?.into_iter().filter(|entry| !entry.is_dir) {
        if entry.name.ends_with(SUFFIX) || entry.name.ends_with(PARTIAL_SUFFIX) {
            disk.remove_file(&log_dir.join(&entry.name))?;
        }
    }
    disk.sync_dir(log_dir)
}

/// Sets aside the segments of a replica directory that is about to be deleted.
pub(crate) fn move_segments(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let entries = disk.list(dir)?;
    let mut segments = entries.iter().filter(|entry| !entry.is_dir && holds_records(&entry.name));
    segments.try_for_each(|entry| move_file(disk, &dir.join(&entry.name), SetAsideReason::Obsolete))
}

/// Whether a file in a partition directory is a segment, possibly under a temporary name.
pub(crate) fn holds_records(name: &str) -> bool {
    name.find('.').is_some_and(|dot| name[dot..].starts_with(LOG_SUFFIX))
}

/// Sets aside a whole file of a partition directory. Afterwards `path` does not exist.
pub(crate) fn move_file(disk: &dyn Disk, path: &Path, reason: SetAsideReason) -> io::Result<()> {
    let bytes = disk.file_len(path)?;
    if bytes == 0 {
        return disk.remove_file(path);
    }
    let target = unused_path(disk, path, reason)?;
    match disk.rename(path, &target) {
        Ok(()) => commit(disk, path, 0, &target, bytes),
        // The partition directory is a link to another file system.
        Err(error) if error.kind() == io::ErrorKind::CrossesDevices => {
            copy_tail(disk, path, 0, reason).and_then(|()| disk.remove_file(path))
        }
        Err(error) => Err(error),
    }
}

/// Sets aside a copy of a file's bytes from `position` on, unless they are all zero, as in a preallocated
/// segment. The original is not changed.
pub(crate) fn copy_tail(
    disk: &dyn Disk,
    path: &Path,
    position: u64,
    reason: SetAsideReason,
) -> io::Result<()> {
    let partial = path_for(path, PARTIAL_SUFFIX);
    let copied = copy(disk, path, position, &partial).inspect_err(|_| drop(disk.remove_file(&partial)))?;
    let Some(bytes) = copied else { return Ok(()) };
    let target = unused_path(disk, path, reason)?;
    disk.rename(&partial, &target)?;
    commit(disk, path, position, &target, bytes)
}

/// Writes and syncs a sparse copy, and returns its size. Creates no file if there are only zeros.
fn copy(disk: &dyn Disk, path: &Path, position: u64, to: &Path) -> io::Result<Option<u64>> {
    let source = disk.open(path, OpenMode::Read)?;
    let (mut buffer, mut copied, mut target) = (vec![0; COPY_BYTES], 0, None);
    loop {
        let read = source.read_at(&mut buffer, position + copied)?;
        if read == 0 {
            break;
        }
        if buffer[..read].iter().any(|&byte| byte != 0) {
            let file = match target.take() {
                Some(file) => file,
                None => {
                    disk.open(to, OpenMode::ReadWrite).and_then(|file| file.truncate(0).map(|()| file))?
                }
            };
            target.insert(file).write_at(&buffer[..read], copied)?;
        }
        copied += read as u64;
    }
    target.map(|file| file.truncate(copied).and_then(|()| file.sync()).map(|()| copied)).transpose()
}

/// Makes the name `target` durable, and logs it.
fn commit(disk: &dyn Disk, path: &Path, position: u64, target: &Path, bytes: u64) -> io::Result<()> {
    disk.sync_dir(target.parent().unwrap_or(target))?;
    tracing::warn!(
        from = %path.display(), position, bytes, to = %target.display(),
        "set aside records instead of deleting them; `kastle migrate finalize` deletes the file after a migration, \
         and otherwise it stays, and may be the only copy of them"
    );
    Ok(())
}

fn unused_path(disk: &dyn Disk, path: &Path, reason: SetAsideReason) -> io::Result<PathBuf> {
    let mut number = 1_u64;
    loop {
        let target = path_for(path, &format!(".{}-{number}{SUFFIX}", reason.name()));
        if !disk.exists(&target)? {
            return Ok(target);
        }
        number += 1;
    }
}

/// Returns a path in the log directory that is named after the file `path` and its partition directory.
fn path_for(path: &Path, suffix: &str) -> PathBuf {
    let name = |path: &Path| path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let dir = path.parent().unwrap_or(path);
    let mut dir_name = name(dir);
    if let Some((end, _)) = dir_name.char_indices().nth(DIR_NAME_CHARS_MAX) {
        dir_name = format!("{}~{:08x}", &dir_name[..end], crc32c::crc32c(dir_name.as_bytes()));
    }
    dir.with_file_name(format!("{dir_name}.{}{suffix}", name(path)))
}
