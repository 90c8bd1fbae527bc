//! Verifies the files of a metadata log, and sets them aside when they are damaged.
//!
//! ```text
//! __cluster_metadata-0/damaged.1/meta.properties
//! __cluster_metadata-0/damaged.1/__cluster_metadata-0/...
//! ```
//!
//! The copy is never deleted, and can be a source of `kastle quorum recover`. It is inside the log's directory, because
//! hard links need no space there, and Kafka does not start with an unknown directory in `log.dirs`.
//!
//! The node keeps its valid snapshots, its vote and its last committed offset, and replicates the rest again. A voter
//! must not vote meanwhile (`quorum::repair`).

use std::cell::RefCell;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use disk::Disk;
use model::Offset;

use crate::backup::{back_up_with, copy};
use crate::eligibility::MetadataLogMarker;
use crate::errors::OpenError;
use crate::format::log_dir;
use crate::history::COMMIT_FILE;
use crate::snapshot::{SnapshotError, verify_snapshot};
use crate::snapshot_id::SnapshotId;
use crate::store::{
    Extent, RECOVERY_POINT_FILE, RaftStoreError, VOTE_FILE, is_damage, segment_offset, verify_vote,
};

/// The interval at which a running node verifies its files, which are about 100 MiB with the default settings.
pub(crate) const VERIFY_INTERVAL: Duration = Duration::from_secs(300);
/// The name of a copy, without its number.
const COPY_PREFIX: &str = "damaged.";
/// The number of copies from which a repair from memory keeps no more, so that a failing disk does not fill up.
const COPIES_MAX: usize = 3;

/// The files that a running node relies on.
pub(crate) struct ExpectedFiles {
    pub(crate) disk: Arc<dyn Disk>,
    /// The log directory.
    pub(crate) dir: PathBuf,
    pub(crate) extents: Vec<Extent>,
    pub(crate) snapshots: Vec<SnapshotId>,
    pub(crate) has_vote: bool,
}

impl ExpectedFiles {
    /// Reads all files, and describes the first damage. A concurrent truncation or deletion looks the same, so the
    /// caller must confirm it.
    pub(crate) fn find_damage(self) -> Option<String> {
        let (disk, dir) = (self.disk.as_ref(), self.dir.as_path());
        (self.extents.iter().find_map(|extent| extent.find_damage(disk)))
            .or_else(|| self.snapshots.iter().find_map(|id| snapshot_damage(disk, dir, *id).ok()?))
            .or_else(|| if self.has_vote { vote_damage(disk, dir) } else { None })
    }
}

/// Lists the damaged logs that were set aside under the metadata log directory `dir`.
pub fn damaged_copies(disk: &dyn Disk, dir: &Path) -> io::Result<Vec<PathBuf>> {
    let log = log_dir(dir);
    let is_copy = |name: &str| name.strip_prefix(COPY_PREFIX).is_some_and(|it| it.parse::<u64>().is_ok());
    Ok(disk.list(&log)?.iter().filter(|it| is_copy(&it.name)).map(|it| log.join(&it.name)).collect())
}

/// Fails if an earlier process found damage in the log directory `log`, and has not set it aside.
pub(crate) fn check_marker(disk: &dyn Disk, log: &Path) -> Result<(), OpenError> {
    match MetadataLogMarker::Damaged.is_set(disk, log) {
        Ok(false) => Ok(()),
        Ok(true) => {
            let cause = "the node found and logged the damage before this start".to_owned();
            Err(OpenError::Damaged { dir: log.to_owned(), cause })
        }
        Err(source) => Err(OpenError::Io { path: log.to_owned(), source }),
    }
}

/// Classifies a failure to open the log directory `log`.
pub(crate) fn open_error(log: &Path, error: impl Into<RaftStoreError>) -> OpenError {
    let error: RaftStoreError = error.into();
    let (dir, cause) = (log.to_owned(), error.to_string());
    if error.is_damage() { OpenError::Damaged { dir, cause } } else { OpenError::Log { dir, cause } }
}

/// Sets the log under the metadata log directory `dir` aside. After an interruption, the next start repeats it.
pub(crate) fn set_aside(disk: &dyn Disk, dir: &Path, cause: &str) -> io::Result<()> {
    let log = log_dir(dir);
    let mut unusable = Vec::new();
    for entry in disk.list(&log)? {
        let is_unusable = match SnapshotId::from_file_name(&entry.name) {
            Some(id) => id.end_offset > Offset::ZERO && snapshot_damage(disk, &log, id)?.is_some(),
            None if entry.name == VOTE_FILE => vote_damage(disk, &log).is_some(),
            None => entry.name == RECOVERY_POINT_FILE || segment_offset(&entry.name).is_some(),
        };
        unusable.extend(is_unusable.then(|| log.join(&entry.name)));
    }
    MetadataLogMarker::Damaged.set(disk, &log)?;
    let (backup, unreadable) = link_files(disk, dir)?;
    for file in &unusable {
        match file.file_name().filter(|_| unreadable.contains(file)) {
            Some(name) => disk.rename(file, &log_dir(&backup).join(name))?,
            None => disk.remove_file(file)?,
        }
    }
    disk.sync_dir(&log_dir(&backup)).and_then(|()| disk.sync_dir(&log))?;
    tracing::warn!(cause, backup = %backup.display(),
        "the metadata log is damaged; its files were set aside, and it is replicated again; check the disk");
    MetadataLogMarker::Damaged.clear(disk, &log)
}

/// Keeps a copy of the log under the metadata log directory `dir`, which stays in use.
pub(crate) fn keep_copy(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    if damaged_copies(disk, dir)?.len() < COPIES_MAX {
        link_files(disk, dir)?;
    }
    Ok(())
}

/// Creates the next copy. Returns its path, and the files that could be neither linked nor read.
fn link_files(disk: &dyn Disk, dir: &Path) -> io::Result<(PathBuf, Vec<PathBuf>)> {
    let (log, unreadable) = (log_dir(dir), RefCell::new(Vec::new()));
    let path = |number: Option<u64>| match number {
        Some(number) => log.join(format!("{COPY_PREFIX}{number}")),
        None => log.join(format!("{COPY_PREFIX}tmp")),
    };
    let transfer = |from: &Path, to: &Path| {
        let is_overwritten = from.ends_with(COMMIT_FILE) || from.ends_with(RECOVERY_POINT_FILE);
        let transferred = if is_overwritten { copy(disk, from, to) } else { disk.link(from, to) };
        if transferred.as_ref().is_err_and(is_damage) {
            unreadable.borrow_mut().push(from.to_owned());
            return Ok(());
        }
        transferred
    };
    let backup = back_up_with(disk, dir, path, transfer)?.unwrap_or_default();
    Ok((backup, unreadable.into_inner()))
}

/// Describes the damage of a snapshot in the log directory `log`.
pub(crate) fn snapshot_damage(disk: &dyn Disk, log: &Path, id: SnapshotId) -> io::Result<Option<String>> {
    match verify_snapshot(disk, &log.join(id.file_name()), id) {
        Err(SnapshotError::Io { source, .. }) if !is_damage(&source) => Err(source),
        read => Ok(read.err().map(|error| error.to_string())),
    }
}

fn vote_damage(disk: &dyn Disk, log: &Path) -> Option<String> {
    let error = RaftStoreError::from(verify_vote(disk, log).err()?);
    error.is_damage().then(|| error.to_string())
}
