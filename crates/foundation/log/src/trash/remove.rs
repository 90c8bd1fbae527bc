//! Removes segments and logs. No other code may, which `tests/tidy` checks.
//!
//! Each removal takes a [`Clearance`]. Only the trash issues one: for a [`removal::Permit`], or after it has preserved the
//! records.

use std::io;
use std::path::{Path, PathBuf};

use disk::{DirEntry, Disk};

use super::{TEMPORARY_SUFFIX, temporary};
use crate::dirs::log_dir::{self, DirName};
use crate::segment::{DELETED_SUFFIX, LogSegment};

/// The suffix of a log directory that is scheduled for deletion.
pub(super) const DELETE_SUFFIX: &str = "-delete";

/// The permission to remove segments.
pub(crate) struct Clearance(pub(super) ());

/// A file or directory that was cleared for removal and renamed. Reads in progress can finish before it is removed. If it
/// is dropped instead, the next startup removes it.
#[derive(Debug)]
pub struct Retired {
    pub(super) path: PathBuf,
    pub(super) is_log: bool,
}

impl Clearance {
    /// Clears a segment without records.
    pub(crate) fn for_empty(segment: &LogSegment) -> Self {
        assert_eq!(segment.size, 0, "a segment with records needs a cause for its removal");
        Self(())
    }
}

impl Retired {
    #[cfg(test)]
    pub(crate) fn for_test(log: &Path) -> Self {
        Self { path: log.to_owned(), is_log: true }
    }

    /// Returns the path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Removes it. It is in one of the node's `log_dirs`.
    pub fn remove(&self, disk: &dyn Disk, log_dirs: &[PathBuf]) -> io::Result<()> {
        // A file may have been removed or moved together with its log.
        if self.is_log {
            log(disk, &self.path, log_dirs)
        } else {
            ignore_missing(disk.remove_file(&self.path))
        }
    }
}

/// Renames the files of a segment to `.deleted`.
pub(crate) fn retire_segment(
    disk: &dyn Disk,
    dir: &Path,
    segment: &LogSegment,
    _: &Clearance,
) -> io::Result<Vec<Retired>> {
    segment.close_file();
    let mut retired = Vec::new();
    for path in segment.paths(dir) {
        let mut to = path.clone().into_os_string();
        to.push(DELETED_SUFFIX);
        // After a restore, both names may be hard links to one file. A rename would then succeed and leave both.
        if disk.exists(Path::new(&to))? {
            ignore_missing(disk.remove_file(Path::new(&to)))?;
        }
        match disk.rename(&path, Path::new(&to)) {
            Ok(()) => retired.push(Retired { path: to.into(), is_log: false }),
            missing => ignore_missing(missing)?,
        }
    }
    Ok(retired)
}

/// Removes the files of a segment.
pub(crate) fn segment(disk: &dyn Disk, dir: &Path, segment: &LogSegment, _: &Clearance) -> io::Result<()> {
    segment.close_file();
    segment.paths(dir).iter().try_for_each(|path| ignore_missing(disk.remove_file(path)))
}

/// Replaces the batches of a segment with the file `staged`, and removes its offset and time indexes.
pub(crate) fn replace_segment(
    disk: &dyn Disk,
    dir: &Path,
    segment: &LogSegment,
    staged: &Path,
    _: &Clearance,
) -> io::Result<()> {
    let [batches, offsets, times, _] = segment.paths(dir);
    [offsets, times].iter().try_for_each(|path| ignore_missing(disk.remove_file(path)))?;
    disk.rename(staged, &batches)
}

/// Removes a file that a crash left behind.
pub(crate) fn leftover(disk: &dyn Disk, path: &Path, _: &Clearance) -> io::Result<()> {
    disk.remove_file(path)
}

/// Removes the directory of an entry. It is renamed first, so that a crash leaves no partial entry.
pub(super) fn entry(disk: &dyn Disk, dir: &Path, log_dirs: &[PathBuf]) -> io::Result<()> {
    let name = dir.file_name().unwrap_or_default().to_string_lossy();
    let renamed = match log_dir::partition_of(&name) {
        _ if name.ends_with(TEMPORARY_SUFFIX) => return ignore_missing(log(disk, dir, log_dirs)),
        Some(partition) if DirName::parse(&name) == DirName::Stray => {
            // A stray log that an operator has named lacks the unique ID.
            let path = |id: u128| dir.with_file_name(log_dir::unique_name(&partition, id, DELETE_SUFFIX));
            let mut id = u128::from(crc32c::crc32c(name.as_bytes()));
            while disk.exists(&path(id))? {
                id += 1;
            }
            path(id)
        }
        _ => temporary(dir),
    };
    ignore_missing(disk.rename(dir, &renamed).and_then(|()| log(disk, &renamed, log_dirs)))
}

/// Removes the files of the log in `dir`, and `dir` itself if it is a symbolic link or has nothing else. A link's target
/// is left alone if it is inaccessible, or is also the directory of a log that stays.
pub(super) fn log(disk: &dyn Disk, dir: &Path, log_dirs: &[PathBuf]) -> io::Result<()> {
    let target = log_dir::link_target(disk, dir);
    match disk.resolve(dir) {
        // A link with an inaccessible target. Unlike `remove_dir_all`, this fails for a directory.
        Err(_) => return disk.remove_file(dir),
        Ok(it) if target.is_some() && log_dir::is_in_use(disk, &it, log_dirs) => {
            return disk.remove_file(dir);
        }
        Ok(_) => {}
    }
    let (own, other): (Vec<DirEntry>, Vec<DirEntry>) =
        disk.list(dir)?.into_iter().partition(|it| !it.is_dir && log_dir::is_log_file(&it.name));
    if target.is_none() && other.is_empty() {
        return disk.remove_dir_all(dir);
    }
    own.iter().try_for_each(|it| disk.remove_file(&dir.join(&it.name)))?;
    if target.is_some() {
        return disk.remove_file(dir);
    }
    tracing::warn!(path = %dir.display(), "the directory of an erased log has other data, which stays; move it elsewhere");
    Ok(())
}

fn ignore_missing(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

#[cfg(test)]
mod tests {
    use disk::RealDisk;

    use super::*;

    #[test]
    fn a_restored_segment_is_retired_while_its_deleted_file_still_exists() {
        let dir = tempfile::tempdir().expect("a directory");
        let segment = LogSegment::new(model::Offset::ZERO, 0);
        let path = segment.path(dir.path());
        disk::write_atomically(&RealDisk, &path, b"x").expect("no fault");
        RealDisk.link(&path, &path.with_extension("log.deleted")).expect("no fault");
        retire_segment(&RealDisk, dir.path(), &segment, &Clearance(())).expect("no fault");
        assert!(!path.exists());
    }
}
