//! Applies restores from the trash: finds the entry that a new replica starts from, and extends logs in place.
//!
//! In place, the order is: segments, checkpoints, the log's marker, the entries. Until the marker is written, the next
//! start repeats the restore.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use apply_plan::BrokerView;
use apply_plan::removal::RemovalKind;
use apply_plan::restore::{EntryCandidate, InPlaceRestore, NewTopicRestore, RestoreFallback};
use cluster_link::VersionedImage;
use log::checkpoint::{CheckpointOffsets, HIGH_WATERMARK, LOG_START, RECOVERY_POINT};
use log::remote_folder::RemoteFolder;
use log::trash::Entry;
use log::{Log, LogError};
use metadata::{Image, Topic};
use model::{LeaderEpoch, Offset, PartitionIndex, TopicId, TopicName, TopicPartition, TrashCause};

use crate::partitions::partition::{Partition, PartitionKey, PartitionState};
use crate::partitions::plane::PlaneState;

/// The trash entry that a new replica starts from.
pub(super) struct RestoreSource {
    /// The index of its log directory.
    pub(super) dir: usize,
    pub(super) entry: Entry,
    /// The directory of the log that it was removed from, if that still exists.
    pub(super) live: Option<PathBuf>,
    /// Whether that log may have the entry's last records, and is not open, as at startup.
    pub(super) awaits_live: bool,
    pub(super) continues_topic: bool,
    /// See [`NewTopicRestore::has_other_source`].
    pub(super) has_other_source: bool,
    pub(super) start: Offset,
    /// The partition's first leader epoch, if this replica leads in it.
    pub(super) leader_epoch: Option<LeaderEpoch>,
}

impl RestoreSource {
    /// Finds this broker's entry for a partition of a restored topic. `is_unclaimed` tells whether a log that was loaded at
    /// startup has yet to be hosted or removed.
    pub(super) fn find(
        plane: &PlaneState,
        view: BrokerView<'_>,
        key: PartitionKey,
        name: &TopicPartition,
        is_unclaimed: impl Fn(&TopicPartition) -> bool,
    ) -> Option<Self> {
        let restore = NewTopicRestore::of(view, key)?;
        let (origin, index) = (restore.origin, key.1);
        let choose = |entries: &[(usize, Entry)]| {
            restore.choose(entries.iter().map(|(_, entry)| candidate(entry))).map(|at| entries[at].clone())
        };
        let own = entries_of(plane, &restore.sources(view.image), index);
        let chosen =
            choose(&own).or_else(|| choose(&entries_of(plane, &restore.predecessors(view.image), index)));
        let Some((dir, mut entry)) = chosen else {
            if restore.needs_entry {
                tracing::error!(topic = %name.topic, partition = %index, "a restored replica starts empty, because its trash entry no longer exists; `kastle trash list` shows other copies");
            }
            return None;
        };
        let current = (view.image.last_successor(origin.topic_id), index);
        let is_hosted =
            view.image.partition(current.0, index).is_some_and(|it| it.replicas.contains(&view.node));
        let is_opening = plane.partition(current).is_none_or(|it| it.peek().faults.awaits_retry);
        let live = live_dir(plane, (entry.topic_id.unwrap_or_default(), index), &mut entry, &own);
        Some(Self {
            dir,
            awaits_live: entry.precedes_log()
                && ((is_hosted && is_opening) || is_unclaimed(&entry.partition)),
            live,
            continues_topic: origin.is_deleted_topic,
            has_other_source: restore.has_other_source,
            start: restore.log_start(entry.start),
            leader_epoch: restore.leader_epoch,
            entry,
        })
    }

    /// Whether `log` is a copy of entries that have lost a segment. Blocks on the file system.
    pub(super) fn is_incomplete_copy(&self, plane: &PlaneState, log: &Log) -> bool {
        // The first segment may be that of an earlier entry.
        let lacks_start = self.entry.reason.cause.advances_start() && log.start_offset() > self.start;
        lacks_start
            || (!self.continues_topic && plane.trash.dirs[self.dir].is_damaged_from(self.start, &self.entry))
    }
}

/// Returns the directory of the log from which `entry` was removed, which may be among the partition's `entries` itself.
/// Updates the entry's transaction outcomes from a live log.
pub(crate) fn live_dir(
    plane: &PlaneState,
    key: PartitionKey,
    entry: &mut Entry,
    entries: &[(usize, Entry)],
) -> Option<PathBuf> {
    let live = plane.partition(key).and_then(|partition| {
        let mut state = partition.write();
        let log = state.log.as_mut()?;
        log.update_outcomes(entry);
        Some(log.dir().to_owned())
    });
    let trashed = entries
        .iter()
        .find(|it| it.1.reason.cause == TrashCause::TopicDeleted && it.1.topic_id == entry.topic_id);
    live.or_else(|| trashed.map(|it| it.1.path.clone()))
}

/// Returns the entries of partition `index` of these topics in the online log directories, each with its directory.
pub(crate) fn entries_of(
    plane: &PlaneState,
    topics: &[(&str, TopicId)],
    index: PartitionIndex,
) -> Vec<(usize, Entry)> {
    let mut entries = Vec::new();
    for &(name, id) in topics {
        let Ok(topic) = TopicName::new(name) else { continue };
        let (name, id) = (TopicPartition { topic, partition: index }, Some(id).filter(|id| !id.is_zero()));
        for (dir, trash) in
            plane.trash.dirs.iter().enumerate().filter(|(dir, _)| !plane.dirs.failed.contains(*dir))
        {
            entries.extend(trash.entries_of(&name, id).into_iter().map(|entry| (dir, entry)));
        }
    }
    entries
}

fn candidate(entry: &Entry) -> EntryCandidate<'_> {
    EntryCandidate {
        id: &entry.id,
        cause: entry.reason.cause,
        start: entry.start,
        end: entry.end,
        epoch: entry.epoch,
    }
}

/// Stores the remote folder of a restored topic in one of its logs. Blocks on the file system.
pub(super) fn persist_remote_folder(
    plane: &PlaneState,
    topic: &Topic,
    index: PartitionIndex,
    log: &Log,
    is_tiered: bool,
) {
    if topic.origin.as_ref().is_none_or(|it| it.remote_folder.is_empty() && !is_tiered) {
        return;
    }
    let first_leader_epoch =
        topic.partition(index).and_then(|it| it.restore()).map_or(0, |it| it.first_leader_epoch);
    let folder = RemoteFolder { name: topic.remote_folder(), first_leader_epoch, is_tiered };
    if let Err(error) = folder.persist(plane.dirs.disk.as_ref(), log.dir()) {
        tracing::warn!(dir = %log.dir().display(), %error, "cannot store the remote folder of a restored log; the next start retries");
    }
}

/// Makes the logs durable that were renamed out of the trash, and their log start offsets. Blocks on the file system.
pub(super) fn persist_restored(plane: &PlaneState, partitions: &[Arc<Partition>]) {
    let mut by_dir: BTreeMap<usize, CheckpointOffsets> = BTreeMap::new();
    for partition in partitions {
        plane.health.applier.set();
        let mut state = partition.peek();
        if let Some(log) = state.log.as_mut().filter(|log| log.starts_within_segment())
            && let Err(error) = log.persist_start_offset()
        {
            tracing::warn!(partition = %partition.name, %error, "cannot persist the start offset of a restored log; the next checkpoint retries");
        }
        let start = state.log.as_ref().filter(|log| log.starts_within_segment()).map(Log::start_offset);
        by_dir.entry(state.dir).or_default().extend(start.map(|start| (partition.name.clone(), start)));
    }
    for (dir, starts) in by_dir {
        let persisted =
            plane.trash.dirs[dir].sync().and_then(|()| checkpoint(plane, dir, LOG_START, &starts));
        if let Err(error) = persisted {
            tracing::warn!(dir = %plane.dirs.all[dir].0.display(), %error, "cannot sync restored logs");
        }
    }
}

/// Applies those of `restores` that are pending. The replicas are offline afterwards, until their next assignment. Returns
/// those that must stay offline, because they would lead or be in the ISR without the records.
pub(super) async fn in_place(
    plane: &Arc<PlaneState>,
    versioned: &Arc<VersionedImage>,
    restores: &[InPlaceRestore],
) -> BTreeSet<PartitionKey> {
    let hosted = restores.iter().filter_map(|it| Some((plane.partition(it.key)?, *it)));
    let pending: Vec<_> =
        hosted.filter(|(partition, it)| it.is_pending(partition.restores.epoch())).collect();
    if pending.is_empty() {
        return BTreeSet::new();
    }
    let (shared, versioned) = (plane.clone(), versioned.clone());
    plane.options.blocking.run(move || restore_logs(&shared, &versioned.image, &pending)).await
}

/// Returns the replicas that failed. Blocks on the file system.
fn restore_logs(
    plane: &PlaneState,
    image: &Image,
    pending: &[(Arc<Partition>, InPlaceRestore)],
) -> BTreeSet<PartitionKey> {
    let (mut by_dir, mut failed) = (BTreeMap::<usize, Vec<_>>::new(), BTreeSet::new());
    for (partition, restore) in pending {
        plane.health.applier.set();
        let mut state = partition.write();
        match restore_log(plane, image, restore, partition, &mut state) {
            Ok(restored) => by_dir.entry(state.dir).or_default().extend(restored.map(|it| (partition, it))),
            Err(error) => {
                tracing::error!(partition = %partition.name, %error, "cannot restore records from the trash; the replica is offline until a retry succeeds");
                if matches!(&error, RestoreError::Log(error) if error.is_full()) {
                    plane.dirs.space.record_full(state.dir);
                }
                state.replica.go_offline();
                state.fail_if_poisoned();
                failed.insert(partition.key);
            }
        }
    }
    for (dir, restored) in by_dir {
        let offsets = |offset: fn(&Log, Offset) -> Offset| -> CheckpointOffsets {
            let entry = |partition: &Partition| {
                let state = partition.peek();
                Some((partition.name.clone(), offset(state.log.as_ref()?, state.replica.high_watermark())))
            };
            restored.iter().filter_map(|(partition, _)| entry(partition)).collect()
        };
        let persisted = checkpoint(plane, dir, LOG_START, &offsets(|log, _| log.start_offset()))
            .and_then(|()| checkpoint(plane, dir, RECOVERY_POINT, &offsets(|log, _| log.recovery_point())))
            .and_then(|()| {
                checkpoint(plane, dir, HIGH_WATERMARK, &offsets(|log, it| it.min(log.end_offset())))
            })
            .and_then(|()| {
                restored.into_iter().try_for_each(|(partition, it)| complete(plane, dir, partition, it))
            });
        if let Err(error) = persisted {
            tracing::warn!(dir = %plane.dirs.all[dir].0.display(), %error, "cannot record a restore; it will be repeated");
        }
    }
    failed
}

/// The reason why a restore in place failed.
#[derive(Debug, thiserror::Error)]
enum RestoreError {
    #[error(transparent)]
    Log(#[from] LogError),
    #[error("its trash entry no longer exists")]
    NoEntry,
}

/// A restore in place that is applied to a log, but not recorded.
struct AppliedRestore {
    epoch: LeaderEpoch,
    /// The offsets that the log has again.
    offsets: Range<Offset>,
}

fn restore_log(
    plane: &PlaneState,
    image: &Image,
    restore: &InPlaceRestore,
    partition: &Partition,
    state: &mut PartitionState,
) -> Result<Option<AppliedRestore>, RestoreError> {
    let Some(log) = &mut state.log else { return Ok(None) };
    let InPlaceRestore { epoch, start, fallback, .. } = *restore;
    partition.restores.set_epoch(log.restored_epoch()?);
    if !restore.is_pending(partition.restores.epoch()) {
        return Ok(None);
    }
    // A fetch response of the old leader would advance the log start offset again.
    state.replica.go_offline();
    let before = log.start_offset();
    let trash = &plane.trash.dirs[state.dir];
    let entries = trash.entries_of(&partition.name, Some(partition.key.0));
    let mut needed = entries.iter().filter(|it| it.precedes_log() && it.end > start);
    let prefers_leaders_copy = matches!(fallback, RestoreFallback::CopyAgain { .. })
        && needed.any(|it| trash.is_corrupt(it, Some(log.dir()), || plane.health.applier.set()));
    if !prefers_leaders_copy {
        log.restore_start(start)?;
    }
    let offsets = log.start_offset()..before;
    match fallback {
        _ if offsets.start <= start => {
            tracing::info!(dir = %log.dir().display(), start = %offsets.start, "restored records from the trash");
        }
        RestoreFallback::Lead => {
            tracing::error!(dir = %log.dir().display(), %start, actual = %offsets.start, "cannot restore all records, because their trash entry no longer exists; repeat the restore to use another replica's");
        }
        RestoreFallback::LeaveIsr => return Err(RestoreError::NoEntry),
        RestoreFallback::Postpone => return Ok(None),
        RestoreFallback::CopyAgain { unclean_epoch } => {
            log.observe_election(unclean_epoch, false);
            let kind = RemovalKind::CopiedAgain { may_be_overlooked: log.may_be_overlooked() };
            log.truncate_fully(Offset::ZERO, &kind.disposal(image))?;
        }
    }
    Ok(Some(AppliedRestore { epoch, offsets }))
}

fn complete(
    plane: &PlaneState,
    dir: usize,
    partition: &Partition,
    applied: AppliedRestore,
) -> io::Result<()> {
    plane.health.applier.set();
    let state = partition.peek();
    let Some(log) = &state.log else { return Ok(()) };
    log.mark_restored(applied.epoch).map_err(io::Error::other)?;
    partition.restores.set_epoch(Some(applied.epoch));
    drop(state);
    plane.trash.dirs[dir].forget_restored(&partition.name, partition.key.0, applied.offsets)
}

fn checkpoint(
    plane: &PlaneState,
    dir: usize,
    name: &'static str,
    offsets: &CheckpointOffsets,
) -> io::Result<()> {
    if offsets.is_empty() {
        return Ok(());
    }
    plane.dirs.checkpoints.set_entries(plane.dirs.disk.as_ref(), &plane.dirs.all[dir].0, name, offsets)
}
