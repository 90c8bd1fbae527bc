//! Loads and recovers the logs at startup, in parallel.
//!
//! There is no metadata yet, so the logs are matched to partitions when the first assignments arrive. A log
//! that cannot be opened takes only its partition offline. An unusable directory fails as a whole, and the
//! others are still loaded. A lack of file descriptors implies neither, and fails the startup instead.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, PoisonError};

use disk::Disk;
use locks::Mutex;
use log::ClosedLog;
use log::checkpoint::{
    self, CLEANER_OFFSET, CheckpointOffsets, HIGH_WATERMARK, LOG_START, PER_LOG_CHECKPOINTS, RECOVERY_POINT,
};
use log::dirs::log_dir::{self, DirName};
use log::integrity::prefixes;
use log::trash::{LogTrash, Trash};
use log::{Log, LogConfig, LogError, RecoveryParams, RecoveryReport};
use model::{Offset, TopicPartition, is_planted};
use wire::inventory::{Coverage, Inventory};

use crate::options::DataPlaneError;
use crate::storage::{duplicates, moved};

/// A log loaded at startup.
pub struct LoadedLog {
    /// The index of its log directory.
    pub dir: usize,
    /// Its path.
    pub path: PathBuf,
    /// The log, or the error from opening it.
    pub log: Result<Log, LogError>,
    /// The checkpointed high watermark, limited to the log's range.
    pub high_watermark: Offset,
    /// The destination directory of an interrupted move.
    pub moving_to: Option<usize>,
    /// Whether records may be lost that were complete, and possibly acknowledged.
    pub has_lost_records: bool,
    /// The checkpointed offsets of a log behind a broken link, in the order of [`PER_LOG_CHECKPOINTS`]. They
    /// apply again when the link is repaired.
    pub retained_offsets: Option<[Offset; PER_LOG_CHECKPOINTS.len()]>,
    /// Whether all of its records are lost.
    pub is_emptied: bool,
    /// Whether the checkpoint lacks it, and names a missing log of its topic. Only newer logs store their partition index.
    pub may_be_renamed: bool,
}

impl LoadedLog {
    /// Returns the highest valid value for this log in checkpoint `name`. An unusable log may be intact, so
    /// it has no limit.
    fn checkpoint_limit(&self, name: &str) -> Offset {
        match (name, &self.log) {
            (HIGH_WATERMARK, Ok(_)) => self.high_watermark,
            (RECOVERY_POINT, Ok(log)) => log.recovery_point(),
            (LOG_START, Ok(log)) => log.start_offset(),
            _ => Offset::new(i64::MAX),
        }
    }
}

/// The options for loading logs.
pub struct LoadOptions {
    /// The file system.
    pub disk: Arc<dyn Disk>,
    /// The log directories.
    pub dirs: Vec<PathBuf>,
    /// The trash of each.
    pub trash: Vec<Arc<Trash>>,
    /// The remote storage location, if it is a directory.
    pub remote_dir: Option<PathBuf>,
    /// The log options to use until the metadata arrives.
    pub options: LogConfig,
    /// Whether the last shutdown was clean.
    pub was_clean: bool,
    /// Whether the machine may have lost power. An unsynced truncation may then be undone, leaving old
    /// records below a high watermark that was checkpointed for new ones.
    pub lost_power: bool,
    /// The number of logs opened in parallel.
    pub threads: usize,
}

impl LoadOptions {
    /// Whether `path` has no log, and either has other data or is the remote storage location, which may be empty.
    fn is_foreign(&self, path: &Path) -> bool {
        let disk = self.disk.as_ref();
        // Only a location with this name is resolved, because a remote mount may hang.
        let is_location = self.remote_dir.as_ref().is_some_and(|dir| {
            dir.file_name() == path.file_name() && disk.resolve(dir).ok() == disk.resolve(path).ok()
        });
        log_dir::is_foreign(disk, path)
            || (is_location && disk.list(path).is_ok_and(|entries| entries.iter().all(|it| it.is_dir)))
    }
}

/// One log to open.
struct LoadJob {
    dir: usize,
    path: PathBuf,
    is_link: bool,
    partition: TopicPartition,
    opening: RecoveryParams,
    high_watermark: Offset,
}

/// The logs found in the directories so far.
#[derive(Default)]
struct FoundLogs {
    jobs: Vec<LoadJob>,
    paths: BTreeMap<TopicPartition, PathBuf>,
    /// The future logs of interrupted moves, with their directories.
    moving: Vec<(TopicPartition, usize, PathBuf)>,
    /// The old logs of moves that were interrupted after the rename of the copy.
    replaced: Vec<(TopicPartition, PathBuf)>,
    /// The logs of partitions that have several.
    duplicates: BTreeSet<PathBuf>,
}

/// The result of loading all log directories.
pub struct LoadedLogs {
    /// The logs.
    pub logs: BTreeMap<TopicPartition, LoadedLog>,
    /// The unusable log directories and their errors.
    pub failed: BTreeMap<usize, DataPlaneError>,
    /// The logs that are missing although a checkpoint shows that they had records.
    pub vanished: BTreeSet<TopicPartition>,
    /// Whether no broker has used any of the directories.
    is_new: bool,
}

impl LoadedLogs {
    /// Returns the inventory for the broker's registration. `saw_all_dirs` is false if some `log.dirs` were
    /// unavailable.
    ///
    /// Only a broker whose directories are all new declares its former ones lost. Otherwise one may just be missing from
    /// `log.dirs`, and its replicas must remain eligible, or a replica with fewer records would be elected.
    pub fn inventory(&self, saw_all_dirs: bool) -> Inventory {
        let present = self.logs.iter().filter(|(_, loaded)| !loaded.is_emptied);
        let is_new = self.is_new || is_planted!(MissingDirServedEmpty);
        let is_complete = is_new && saw_all_dirs && self.failed.is_empty();
        let coverage = if is_complete { Coverage::Complete } else { Coverage::Partial };
        Inventory::new(&present.map(|(partition, _)| partition).collect::<Vec<_>>(), coverage)
    }
}

/// Opens every log in the log directories, and finishes the deletions that were pending at shutdown.
pub fn open_all(load_options: &LoadOptions) -> Result<LoadedLogs, DataPlaneError> {
    let (disk, mut found) = (load_options.disk.as_ref(), FoundLogs::default());
    let (mut checkpointed, mut failed) = (Vec::new(), BTreeMap::new());
    for (index, dir) in load_options.dirs.iter().enumerate() {
        let (lines, is_start_unknown) = read_checkpoints(disk, dir)?;
        match collect(load_options, (index, dir), &lines, is_start_unknown, &mut found) {
            Err(error @ DataPlaneError::LogDir { .. }) => {
                found.paths.retain(|_, path| !path.starts_with(dir));
                failed.insert(index, error);
            }
            collected => collected?,
        }
        checkpointed.push(lines);
    }
    let FoundLogs { mut jobs, moving, replaced, duplicates, .. } = found;
    if !duplicates.is_empty() {
        return Err(DataPlaneError::DuplicateLogs(duplicates::describe(disk, &duplicates)));
    }
    let is_used = |dir: &PathBuf| disk.exists(&dir.join(HIGH_WATERMARK)).unwrap_or(true);
    let is_new = jobs.is_empty() && !load_options.dirs.iter().any(is_used);
    for job in jobs.iter().filter(|_| load_options.dirs.len() > 1) {
        if let Err(error) = moved::unmark(disk, &job.path) {
            failed.insert(job.dir, DataPlaneError::for_dir(&job.path, &error));
        }
    }
    jobs.retain(|job| !failed.contains_key(&job.dir));
    let mut loaded = open_in_parallel(load_options, &jobs);
    if let Some(loaded) =
        loaded.values().find(|loaded| loaded.log.as_ref().is_err_and(LogError::is_exhausted))
    {
        return Err(DataPlaneError::OutOfDescriptors(loaded.path.clone()));
    }
    remove_replaced(load_options, replaced, &mut loaded, &mut failed);
    for (partition, to, path) in moving {
        let retired = match loaded.get(&partition) {
            Some(LoadedLog { log: Ok(log), .. }) if moved::is_redundant(disk, &path, log) => {
                load_options.trash[to].remove_obsolete(&path)
            }
            _ => moved::retain_future(disk, &load_options.trash[to], &partition, &path),
        };
        if let Err(error) = retired {
            loaded.retain(|_, loaded| loaded.dir != to);
            failed.insert(to, DataPlaneError::for_dir(&load_options.dirs[to], &error));
        } else if let Some(loaded) = loaded.get_mut(&partition).filter(|loaded| loaded.dir != to) {
            loaded.moving_to = Some(to);
        }
    }
    for (index, checkpointed) in checkpointed.iter().enumerate() {
        if !failed.contains_key(&index)
            && let Err(error) = correct_checkpoints(load_options, index, checkpointed, &jobs, &loaded)
        {
            loaded.retain(|_, loaded| loaded.dir != index);
            failed.insert(index, error);
        }
    }
    if let Some(DataPlaneError::OutOfDescriptors(dir)) =
        failed.values().find(|it| matches!(it, DataPlaneError::OutOfDescriptors(_)))
    {
        return Err(DataPlaneError::OutOfDescriptors(dir.clone()));
    }
    if failed.len() == load_options.dirs.len()
        && let Some((_, error)) = failed.pop_first()
    {
        return Err(error);
    }
    let vanished = find_vanished(&checkpointed, &mut loaded);
    Ok(LoadedLogs { logs: loaded, failed, vanished, is_new })
}

/// Returns the missing logs that had records, and clears `may_be_renamed` in the topics that have none.
fn find_vanished(
    checkpointed: &[CheckpointEntries],
    loaded: &mut BTreeMap<TopicPartition, LoadedLog>,
) -> BTreeSet<TopicPartition> {
    let committed = checkpointed.iter().flat_map(|[_, committed, _]| committed);
    let vanished = committed.filter(|(it, end)| **end > Offset::ZERO && !loaded.contains_key(it));
    let vanished: BTreeSet<_> = vanished.map(|(partition, _)| partition.clone()).collect();
    let topics: BTreeSet<_> = vanished.iter().map(|it| it.topic.clone()).collect();
    for (name, log) in loaded {
        log.may_be_renamed &= topics.contains(&name.topic);
    }
    vanished
}

fn open_in_parallel(load_options: &LoadOptions, jobs: &[LoadJob]) -> BTreeMap<TopicPartition, LoadedLog> {
    let next = AtomicUsize::new(0);
    let loaded = Mutex::new(BTreeMap::new());
    let work = || {
        while let Some(job) = jobs.get(next.fetch_add(1, Ordering::Relaxed)) {
            let opened = open(load_options, job);
            loaded.lock().unwrap_or_else(PoisonError::into_inner).insert(job.partition.clone(), opened);
        }
    };
    if load_options.threads <= 1 || jobs.len() <= 1 {
        work();
    } else {
        std::thread::scope(|scope| {
            for _ in 0..load_options.threads.min(jobs.len()) {
                scope.spawn(work);
            }
        });
    }
    loaded.into_inner().unwrap_or_else(PoisonError::into_inner)
}

/// The checkpoint entries of one log directory, in the order of [`PER_LOG_CHECKPOINTS`].
type CheckpointEntries = [CheckpointOffsets; PER_LOG_CHECKPOINTS.len()];

/// An unreadable checkpoint is treated as empty. Zero only causes more recovery, except as a log start offset. So this
/// also returns whether those are unknown, because their file is missing or unreadable.
fn read_checkpoints(disk: &dyn Disk, dir: &Path) -> Result<(CheckpointEntries, bool), DataPlaneError> {
    let mut checkpointed = CheckpointEntries::default();
    let mut is_start_unknown = disk.exists(&dir.join(LOG_START)).is_ok_and(|exists| !exists);
    for (lines, name) in checkpointed.iter_mut().zip(PER_LOG_CHECKPOINTS) {
        match checkpoint::read(disk, dir, name) {
            Ok(read) => *lines = read,
            Err(error) if error.is_exhausted() => {
                return Err(DataPlaneError::OutOfDescriptors(dir.to_owned()));
            }
            Err(error) => {
                tracing::warn!(dir = %dir.display(), name, %error, "cannot read a checkpoint; assuming offset 0 for its logs");
                is_start_unknown |= name == LOG_START;
            }
        }
    }
    Ok((checkpointed, is_start_unknown))
}

/// Lowers or removes the checkpoint entries of logs that are shorter than recorded, or missing. Such a log
/// can grow before the next checkpoint, and after a crash its new records would be treated as committed,
/// synced or deleted.
fn correct_checkpoints(
    load_options: &LoadOptions,
    index: usize,
    checkpointed: &CheckpointEntries,
    jobs: &[LoadJob],
    loaded: &BTreeMap<TopicPartition, LoadedLog>,
) -> Result<(), DataPlaneError> {
    let in_dir: BTreeSet<_> = jobs.iter().filter(|job| job.dir == index).map(|job| &job.partition).collect();
    let dir = &load_options.dirs[index];
    for (name, checkpointed) in PER_LOG_CHECKPOINTS.into_iter().zip(checkpointed) {
        let lines = checkpointed.iter().filter(|(partition, _)| in_dir.contains(partition));
        let corrected = lines.map(|(partition, &checkpointed)| {
            let loaded = loaded.get(partition).filter(|loaded| loaded.dir == index);
            (
                partition.clone(),
                loaded.map_or(checkpointed, |loaded| checkpointed.min(loaded.checkpoint_limit(name))),
            )
        });
        let corrected: CheckpointOffsets = corrected.collect();
        if corrected != *checkpointed {
            checkpoint::write(load_options.disk.as_ref(), dir, name, &corrected).map_err(|error| {
                match DataPlaneError::for_dir(dir, &error) {
                    DataPlaneError::LogDir { dir, reason } => DataPlaneError::LogDir {
                        dir,
                        reason: format!("cannot write the checkpoint {name}: {reason}"),
                    },
                    other => other,
                }
            })?;
        }
    }
    Ok(())
}

fn collect(
    load_options: &LoadOptions,
    (index, dir): (usize, &Path),
    [recovery, high_watermarks, start]: &CheckpointEntries,
    is_start_unknown: bool,
    FoundLogs { jobs, paths, moving, replaced, duplicates }: &mut FoundLogs,
) -> Result<(), DataPlaneError> {
    let disk = load_options.disk.as_ref();
    let failed = |error: std::io::Error| DataPlaneError::for_dir(dir, &error);
    let entries = disk.list(dir).map_err(failed)?;
    let prefixes = prefixes::load(disk, dir, recovery).map_err(failed)?;
    // The cleaner reads this checkpoint too, and reports any error.
    let cleaned = match checkpoint::read(disk, dir, CLEANER_OFFSET) {
        Err(error) if error.is_exhausted() => return Err(DataPlaneError::OutOfDescriptors(dir.to_owned())),
        read => read.unwrap_or_default(),
    };
    // A link whose target is inaccessible may still be a partition's directory.
    for entry in entries.into_iter().filter(|entry| entry.is_dir || entry.is_link) {
        let path = dir.join(&entry.name);
        let partition = match DirName::parse(&entry.name) {
            // A checkpointed log that has lost its files must be reported when it is opened.
            DirName::Current(it) if !high_watermarks.contains_key(&it) && load_options.is_foreign(&path) => {
                tracing::warn!(path = %path.display(), "ignoring a directory that has other data and no log; check log.dirs");
                continue;
            }
            DirName::Current(partition) => partition,
            DirName::Delete => {
                load_options.trash[index].remove_obsolete(&path).map_err(failed)?;
                continue;
            }
            DirName::Future(partition) => {
                moving.push((partition, index, path));
                continue;
            }
            // A live migration keeps the controller of a combined node beside the metadata log.
            DirName::Other if entry.is_dir && !entry.name.starts_with(model::METADATA_TOPIC) => {
                tracing::warn!(path = %path.display(), "ignoring a directory that does not belong to a partition");
                continue;
            }
            DirName::Stray | DirName::Trash | DirName::Metadata | DirName::Other => continue,
        };
        if let Some(other) = paths.insert(partition.clone(), path.clone()) {
            let Some(old) = moved::replaced(disk, &other, &path).map_err(failed)? else {
                duplicates.extend([other, path]);
                continue;
            };
            replaced.push((partition.clone(), old.to_owned()));
            if old == path {
                paths.insert(partition, other);
                continue;
            }
            jobs.retain(|job| job.path != other);
        }
        let at = |lines: &CheckpointOffsets| lines.get(&partition).copied().unwrap_or(Offset::ZERO);
        let opening = RecoveryParams {
            clean_shutdown: load_options.was_clean,
            was_killed: !load_options.was_clean && !load_options.lost_power,
            recovery_point: at(recovery),
            start_offset: at(start),
            is_start_unknown,
            verifies_start: true,
            first_dirty: at(&cleaned),
            synced_prefix: prefixes.get(&partition).copied(),
            high_watermark: if load_options.lost_power { Offset::ZERO } else { at(high_watermarks) },
        };
        let (is_link, high_watermark) = (entry.is_link, at(high_watermarks));
        jobs.push(LoadJob { dir: index, path, is_link, opening, high_watermark, partition });
    }
    Ok(())
}

/// Removes the old logs of completed moves, or holds them if their copies are unusable. Each is renamed first, because a
/// partial deletion could remove its marker.
fn remove_replaced(
    load_options: &LoadOptions,
    replaced: Vec<(TopicPartition, PathBuf)>,
    loaded: &mut BTreeMap<TopicPartition, LoadedLog>,
    failed: &mut BTreeMap<usize, DataPlaneError>,
) {
    let LoadOptions { disk, dirs, trash, .. } = load_options;
    for (partition, path) in replaced {
        let dir =
            dirs.iter().position(|dir| path.parent() == Some(dir)).expect("a log is in a log directory");
        let disposal = match loaded.get(&partition) {
            Some(LoadedLog { log: Ok(copy), has_lost_records: false, .. })
                if moved::is_redundant(disk.as_ref(), &path, copy) =>
            {
                moved::disposal_of_replaced(false)
            }
            _ => moved::disposal_after_failed_swap(),
        };
        let removed = trash[dir]
            .dispose_log(&partition, ClosedLog::Dir(path), &disposal)
            .and_then(|retired| retired.map_or(Ok(()), |it| it.remove(disk.as_ref(), dirs)));
        if let Err(error) = removed {
            loaded.retain(|_, loaded| loaded.dir != dir);
            failed.insert(dir, DataPlaneError::for_dir(&dirs[dir], &error));
        }
    }
}

/// Opens a log. A broken link takes only this partition offline, because the log directory itself is intact.
fn open_log(load_options: &LoadOptions, job: &LoadJob) -> Result<(Log, Option<RecoveryReport>), LogError> {
    let disk = load_options.disk.as_ref();
    if job.is_link {
        let had_records = job.high_watermark.max(job.opening.recovery_point) > Offset::ZERO;
        log_dir::check_link(disk, &job.path, had_records)?;
    }
    let (options, trash) = (
        load_options.options.clone(),
        LogTrash::new(load_options.trash[job.dir].clone(), job.partition.clone()),
    );
    let opened = Log::open_with(load_options.disk.clone(), job.path.clone(), options, job.opening, trash);
    opened.map_err(|error| match &error {
        LogError::Io { source, .. } if source.kind() == std::io::ErrorKind::NotFound => {
            log_dir::check_linked_files(disk, &job.path).err().unwrap_or(error)
        }
        _ => error,
    })
}

fn open(load_options: &LoadOptions, job: &LoadJob) -> LoadedLog {
    let mut has_lost_records = false;
    let log = open_log(load_options, job).map(|(mut log, report)| {
        log_rebuilt_files(&job.partition, &mut log);
        has_lost_records = log.has_unreported_loss();
        if log.trusted_end_offset() < log.end_offset() {
            has_lost_records = true;
            let (from, end) = (log.trusted_end_offset(), log.end_offset());
            tracing::warn!(
                partition = %job.partition, %from, %end,
                "a log has a gap from compaction or a power failure, or records that may be of another log; as a \
                 follower it will refetch from there"
            );
        }
        if let Some(report) = report {
            has_lost_records |= !report.is_torn;
            let (path, position) = (report.path.display(), report.position);
            let (bytes, reason) = (report.bytes, report.reason);
            if bytes == 0 {
                tracing::warn!(partition = %job.partition, %path, position, reason, "a log may have lost its last records");
            } else {
                tracing::warn!(partition = %job.partition, %path, position, bytes, reason, "truncated a corrupt log");
            }
        }
        log
    });
    let (start, end) = log
        .as_ref()
        .map_or((Offset::ZERO, Offset::ZERO), |log| (log.start_offset(), log.trusted_end_offset()));
    let synced = if load_options.lost_power { job.opening.recovery_point } else { end };
    let high_watermark = job.high_watermark.min(synced).clamp(start, end);
    let short = log.as_ref().ok().filter(|log| is_short(load_options, job, log));
    let is_emptied = short.is_some_and(|log| log.start_offset() == log.end_offset());
    let is_unreachable = matches!(log, Err(LogError::BrokenLink { .. }));
    // Other replicas are preferred as leader, but one that lags does not replace the only complete log.
    has_lost_records |= short.is_some() || is_unreachable || is_replaced(job, &log);
    let log = log.and_then(|mut log| log.store_unreported_loss(has_lost_records).map(|()| log));
    if let Err(error) = &log {
        tracing::error!(partition = %job.partition, %error, "cannot open a log; its partition is offline on this broker");
    }
    let checkpointed = [job.opening.recovery_point, job.high_watermark, job.opening.start_offset];
    LoadedLog {
        dir: job.dir,
        path: job.path.clone(),
        log,
        high_watermark,
        moving_to: None,
        has_lost_records,
        retained_offsets: is_unreachable.then_some(checkpointed),
        is_emptied,
        may_be_renamed: job.high_watermark == Offset::ZERO,
    }
}

/// Whether the directory no longer has the log that was checkpointed, or that cannot be established.
fn is_replaced(job: &LoadJob, log: &Result<Log, LogError>) -> bool {
    job.opening.synced_prefix.is_some_and(|prefix| match log {
        Ok(log) => log.topic_id().is_some_and(|it| it != prefix.topic_id),
        Err(error) => matches!(error, LogError::Corrupt { .. }),
    })
}

/// Whether a log ends below its checkpointed offsets, because files were removed or truncated at a batch
/// boundary.
fn is_short(load_options: &LoadOptions, job: &LoadJob, log: &Log) -> bool {
    let synced = job.opening.recovery_point;
    let had = if load_options.lost_power { synced } else { synced.max(job.high_watermark) };
    let is_short = log.end_offset() < had;
    if is_short {
        tracing::warn!(partition = %job.partition, end = %log.end_offset(), previous_end = %had, "a log has lost records; other replicas are preferred as leader");
    }
    is_short
}

/// Logs the corrupt files of a log that were rebuilt since the last call.
pub fn log_rebuilt_files(partition: &TopicPartition, log: &mut Log) {
    for repair in log.take_repairs() {
        tracing::warn!(%partition, repair, "rebuilt a corrupt file");
    }
}
