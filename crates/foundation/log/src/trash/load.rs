//! Finds the entries of a log directory at startup, and for the migration commands.
//!
//! A directory without a valid description is held as a stray log. So are the `-stray` directories of Kafka, of earlier
//! releases and of operators, and the `.set-aside` files of earlier releases, all of which were meant to stay.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use disk::Disk;
use locks::Mutex;
use model::{DirectoryId, Offset, TopicPartition, TrashCause};

use super::{Entry, Reason, TEMPORARY_SUFFIX, Trash, TrashContext, remove};
use crate::dirs::log_dir::{self, DirName};
use crate::log_end::LogEnd;
use crate::partition_metadata;
use crate::salvage::first_offset;
use crate::segment::{LOG_SUFFIX, file_name, parse_name};

/// The suffix of the files in a log directory in which earlier releases preserved records. The name is that of the
/// log's directory, followed by that of the segment, by `.truncated-N` or `.obsolete-N`, and by this.
const SET_ASIDE_SUFFIX: &str = ".set-aside";

/// A file with records that a node preserved for the rollback of a migration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MigrationFile {
    /// Its path.
    pub path: PathBuf,
    /// Its size.
    pub bytes: u64,
    /// Whether it was left over from a deletion, a compaction or a move, rather than truncated from a log.
    pub is_obsolete: bool,
}

impl MigrationFile {
    /// Returns the word for its reason.
    pub fn reason(&self) -> &'static str {
        if self.is_obsolete { "obsolete" } else { "truncated" }
    }
}

impl Trash {
    /// Loads the trash of the log directory with this ID. What cannot be read is logged, and stays on the disk.
    pub fn open(context: Arc<TrashContext>, log_dir: &Path, id: DirectoryId) -> Arc<Self> {
        let home = log_dir.join(log_dir::trash_name(id));
        let trash = Self {
            context,
            log_dir: log_dir.to_owned(),
            home,
            entries: Mutex::default(),
            erased_bytes: 0.into(),
            unwritten: Mutex::default(),
            copying: Mutex::default(),
        };
        let report = |path: &Path, error: io::Error| {
            tracing::warn!(path = %path.display(), %error, "cannot load a part of the trash; it stays on the disk");
        };
        let (dirs, files) =
            find(trash.disk(), log_dir).map_err(|error| report(log_dir, error)).unwrap_or_default();
        for dir in dirs {
            trash.load(&dir).unwrap_or_else(|error| report(&dir, error));
        }
        for file in files {
            trash.import(&file).unwrap_or_else(|error| report(&file, error));
        }
        Arc::new(trash)
    }

    fn load(&self, dir: &Path) -> io::Result<()> {
        let name = dir.file_name().unwrap_or_default().to_string_lossy();
        if name.ends_with(TEMPORARY_SUFFIX) {
            return remove::entry(self.disk(), dir, &[]);
        }
        let stored = Entry::read(self.disk(), dir)?;
        if stored.as_ref().is_none_or(|it| it.reason.cause == TrashCause::Stray)
            && log_dir::is_foreign(self.disk(), dir)
        {
            return Err(io::Error::other("the directory has other data and no log"));
        }
        let entry = match stored {
            Some(mut entry) => {
                // The last records of an entry that advanced the log start offset may be in the log.
                if !entry.is_synced && !entry.reason.cause.advances_start() {
                    let synced = entry.recovery_point;
                    self.measure_end(dir, &mut entry, synced);
                }
                entry
            }
            None => {
                let Some(entry) =
                    log_dir::partition_of(&name).and_then(|it| self.held_entry(&it, TrashCause::Stray))
                else {
                    return Ok(());
                };
                let mut entry = Entry { path: dir.to_owned(), ..entry };
                self.measure(dir, &mut entry);
                // The file keeps the ID and the time stable. The entry works without it.
                _ = entry.write_unsynced(self.disk(), dir);
                entry
            }
        };
        self.insert(entry);
        Ok(())
    }

    /// Turns a file that an earlier release set aside into an entry.
    fn import(&self, file: &Path) -> io::Result<()> {
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        let is_digit = |it: char| it.is_ascii_digit();
        let Some(dir_name) =
            name.rfind(LOG_SUFFIX).and_then(|at| name[..at].trim_end_matches(is_digit).strip_suffix('.'))
        else {
            return Ok(());
        };
        let partition = log_dir::partition_of(dir_name);
        let cause = if is_obsolete(file) { TrashCause::Obsolete } else { TrashCause::Truncated };
        // A name that was shortened does not have the partition.
        let Some(entry) = partition.and_then(|it| self.held_entry(&it, cause)) else { return Ok(()) };
        self.create(entry, |to, entry| {
            let base = first_offset(self.disk(), file)?.unwrap_or_default();
            self.disk().link(file, &to.join(file_name(base, LOG_SUFFIX)))?;
            self.measure(to, entry);
            Ok(())
        })?;
        remove::leftover(self.disk(), file, &remove::Clearance(()))
    }

    fn held_entry(&self, partition: &TopicPartition, cause: TrashCause) -> Option<Entry> {
        let entry = self.new_entry(partition, None, &Reason::new(TrashCause::Stray, "found at startup"))?;
        Some(Entry { reason: Reason { cause, ..entry.reason.clone() }, ..entry })
    }

    /// Derives the topic ID, the offsets and the size of an entry from the files in `dir`, as far as they can be read.
    pub(crate) fn measure(&self, dir: &Path, entry: &mut Entry) {
        let disk = self.disk();
        let files = disk.list(dir).unwrap_or_default();
        let segments = files.iter().filter(|it| it.name.contains(LOG_SUFFIX));
        entry.bytes = segments.filter_map(|it| disk.file_len(&dir.join(&it.name)).ok()).sum();
        entry.topic_id = partition_metadata::read(disk, dir, &files).ok().flatten();
        entry.start = files.iter().find_map(|it| parse_name(&it.name, LOG_SUFFIX)).unwrap_or_default();
        self.measure_end(dir, entry, Offset::new(i64::MAX));
    }

    /// Sets the end of an entry to that of the valid batches in `dir`, which are trusted below `synced`.
    pub(super) fn measure_end(&self, dir: &Path, entry: &mut Entry, synced: Offset) {
        let end = LogEnd::read(self.disk(), dir, synced).unwrap_or_default();
        (entry.end, entry.epoch) = (end.offset.max(entry.start), end.epoch);
    }
}

/// Returns the directories of the entries in `log_dir`, and the files that earlier releases set aside. Kafka may have
/// renamed a trash directory.
fn find(disk: &dyn Disk, log_dir: &Path) -> io::Result<(Vec<PathBuf>, Vec<PathBuf>)> {
    let (mut dirs, mut files) = (Vec::new(), Vec::new());
    for entry in disk.list(log_dir)? {
        let path = log_dir.join(&entry.name);
        match DirName::parse(&entry.name) {
            DirName::Trash if entry.is_dir => {
                dirs.extend(disk.list(&path)?.iter().filter(|it| it.is_dir).map(|it| path.join(&it.name)));
            }
            DirName::Stray if entry.is_dir => dirs.push(path),
            _ if !entry.is_dir && entry.name.ends_with(SET_ASIDE_SUFFIX) => files.push(path),
            _ => {}
        }
    }
    Ok((dirs, files))
}

fn is_obsolete(set_aside: &Path) -> bool {
    let stem = set_aside.file_stem().unwrap_or_default().to_string_lossy();
    stem.rsplit('.').next().is_some_and(|last| last.starts_with("obsolete"))
}

/// Returns the entries that are held only because of a migration, and the files of earlier releases.
fn find_migration_entries(disk: &dyn Disk, log_dir: &Path) -> io::Result<(Vec<Entry>, Vec<PathBuf>)> {
    let (dirs, files) = find(disk, log_dir)?;
    let entries =
        dirs.iter().filter_map(|dir| Entry::read(disk, dir).transpose()).collect::<io::Result<Vec<_>>>()?;
    Ok((entries.into_iter().filter(|it| it.is_held && it.reason.cause != TrashCause::Stray).collect(), files))
}

/// Lists the files with records that a node has preserved in `log_dir` for the rollback of a migration.
pub fn migration_files(disk: &dyn Disk, log_dir: &Path) -> io::Result<Vec<MigrationFile>> {
    let (entries, files) = find_migration_entries(disk, log_dir)?;
    let mut found: Vec<_> = files.into_iter().map(|path| (is_obsolete(&path), path)).collect();
    for entry in entries {
        let segments = disk.list(&entry.path)?.into_iter().filter(|it| it.name.contains(LOG_SUFFIX));
        found.extend(
            segments.map(|it| (entry.reason.cause == TrashCause::Obsolete, entry.path.join(it.name))),
        );
    }
    found.sort_by(|one, other| one.1.cmp(&other.1));
    let describe = |(is_obsolete, path): (bool, PathBuf)| {
        Ok(MigrationFile { bytes: disk.file_len(&path)?, path, is_obsolete })
    };
    found.into_iter().map(describe).collect()
}

/// Erases the [`migration_files`] of `log_dir`. The node may be running.
pub fn erase_migration_files(disk: &dyn Disk, log_dir: &Path) -> io::Result<()> {
    let (entries, files) = find_migration_entries(disk, log_dir)?;
    for entry in entries {
        remove::entry(disk, &entry.path, &[])?;
        disk.sync_dir(entry.path.parent().unwrap_or(log_dir))?;
    }
    files.iter().try_for_each(|file| remove::leftover(disk, file, &remove::Clearance(())))?;
    disk.sync_dir(log_dir)
}
