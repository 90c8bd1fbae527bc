//! Applies restores from the trash: finds the entry that a new replica starts from, and extends logs in place.
//!
//! In place, the order is: segments, checkpoints, the log's marker, the entries. Until the marker is written, the next
//! start repeats the restore. A replica that lacks the entry is not in the ISR. It copies the whole log again, because as
//! a leader it would otherwise make the others delete the records.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use log::checkpoint::{CheckpointOffsets, HIGH_WATERMARK, LOG_START, RECOVERY_POINT};
use log::trash::{Disposal, Entry, Reason, Trash};
use log::{Log, LogError};
use metadata::{Image, PartitionRegistration, Topic};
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
    pub(super) continues_topic: bool,
    pub(super) start: Offset,
    /// The partition's first leader epoch, if this replica leads in it.
    pub(super) leader_epoch: Option<LeaderEpoch>,
}

impl RestoreSource {
    /// Finds this broker's entry for a partition of a restored topic.
    pub(super) fn find(
        plane: &PlaneState,
        image: &Image,
        topic: &Topic,
        index: PartitionIndex,
    ) -> Option<Self> {
        let (origin, registration) = (topic.origin.as_ref()?, topic.partition(index)?);
        let restore = registration
            .restore()
            .filter(|it| it.broker_id >= 0 && remote_end(plane, topic, index).is_none())?;
        let is_leader = restore.broker_id == plane.options.node.get();
        let is_source = |entry: &Entry| match origin.is_deleted_topic {
            // A copy that starts later, as after a missed restore in place, would delete records once it leads.
            true => {
                let lacks_start = !is_leader && (0..entry.start.get()).contains(&restore.start_offset);
                entry.reason.cause == TrashCause::TopicDeleted && !lacks_start
            }
            false => is_leader && entry.id == restore.entry_id,
        };
        let entries_of = |name: &str, id: TopicId| {
            let name = TopicName::new(name).map(|topic| TopicPartition { topic, partition: index });
            let online =
                plane.trash.dirs.iter().enumerate().filter(|(dir, _)| !plane.dirs.failed.contains(*dir));
            let of_dir = |(dir, trash): (usize, &Arc<Trash>)| {
                let entries =
                    name.iter().flat_map(|name| trash.entries_of(name, Some(id).filter(|id| !id.is_zero())));
                entries.map(|entry| (dir, entry)).collect::<Vec<_>>()
            };
            online.flat_map(of_dir).collect::<Vec<_>>()
        };
        let own = entries_of(&origin.topic, origin.topic_id);
        let mut entries: Vec<_> = own.iter().filter(|(_, entry)| is_source(entry)).cloned().collect();
        if entries.is_empty() && origin.is_deleted_topic {
            // This broker may have missed an earlier restore of the topic.
            let earlier = image.deleted_topics().filter(|it| image.last_successor(it.topic_id) == topic.id);
            entries.extend(
                earlier.flat_map(|it| entries_of(&it.name, it.topic_id)).filter(|it| is_source(&it.1)),
            );
        }
        let Some((dir, mut entry)) = entries.into_iter().max_by_key(|(_, it)| (it.epoch, it.end)) else {
            if is_leader && registration.isr.contains(&plane.options.node) {
                tracing::error!(topic = %topic.name, partition = %index, "a restored partition starts empty, because its trash entry no longer exists; `kastle trash list` shows other copies");
            }
            return None;
        };
        let live = plane.partition((origin.topic_id, index)).and_then(|partition| {
            let mut state = partition.write();
            let log = state.log.as_mut()?;
            log.update_outcomes(&mut entry);
            Some(log.dir().to_owned())
        });
        // The log from which the entry was removed may be in the trash itself.
        let trashed = || {
            own.iter().find(|it| it.1.reason.cause == TrashCause::TopicDeleted).map(|it| it.1.path.clone())
        };
        Some(Self {
            dir,
            live: live.or_else(trashed),
            continues_topic: origin.is_deleted_topic,
            start: if origin.is_deleted_topic {
                entry.start
            } else {
                Offset::new(restore.start_offset.max(0))
            },
            leader_epoch: is_leader.then_some(LeaderEpoch::new(restore.leader_epoch)),
            entry,
        })
    }
}

/// Returns the offset at which this broker continues a restored tiered partition that has only its remote records.
pub(super) fn remote_end(plane: &PlaneState, topic: &Topic, index: PartitionIndex) -> Option<Offset> {
    let restore = topic.partition(index)?.restore()?;
    let is_remote_only = restore.entry_id.is_empty() && restore.remote_start_offset >= 0;
    Offset::from_wire(restore.start_offset)
        .filter(|_| is_remote_only && restore.broker_id == plane.options.node.get())
}

/// Makes the logs durable that were renamed out of the trash, and their log start offsets. Blocks on the file system.
pub(super) fn persist_restored(plane: &PlaneState, partitions: &[Arc<Partition>]) {
    let mut by_dir: BTreeMap<usize, CheckpointOffsets> = BTreeMap::new();
    for partition in partitions {
        let state = partition.peek();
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

/// Whether the partition has a restore in place that this replica may not have applied.
pub(super) fn is_pending(image: &Image, partition: &Partition) -> bool {
    let restore = image.partition(partition.key.0, partition.key.1).and_then(|it| it.restore());
    restore.is_some_and(|it| {
        it.broker_id < 0 && partition.peek().restored_epoch < Some(LeaderEpoch::new(it.leader_epoch))
    })
}

/// Applies the restores in place. The replicas are offline afterwards, until their next assignment. Returns those that
/// must stay offline, because they would lead or be in the ISR without the records. Blocks on the file system.
pub(super) fn restore_in_place(
    plane: &PlaneState,
    image: &Image,
    partitions: &[Arc<Partition>],
) -> Vec<PartitionKey> {
    let (mut by_dir, mut failed) = (BTreeMap::<usize, Vec<_>>::new(), Vec::new());
    for partition in partitions {
        let Some(registration) = image.partition(partition.key.0, partition.key.1) else { continue };
        let mut state = partition.write();
        match restore_log(plane, registration, &mut state) {
            Ok(restored) => by_dir.entry(state.dir).or_default().extend(restored.map(|it| (partition, it))),
            Err(error) => {
                tracing::error!(partition = %partition.name, %error, "cannot restore records from the trash; the replica is offline until a retry succeeds");
                if matches!(&error, RestoreError::Log(error) if error.is_full()) {
                    plane.dirs.space.record_full(state.dir);
                }
                state.replica.go_offline();
                state.fail_if_poisoned();
                failed.push(partition.key);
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
    registration: &PartitionRegistration,
    state: &mut PartitionState,
) -> Result<Option<AppliedRestore>, RestoreError> {
    let (Some(restore), Some(log)) = (registration.restore(), &mut state.log) else { return Ok(None) };
    let (epoch, start) = (LeaderEpoch::new(restore.leader_epoch), Offset::new(restore.start_offset));
    state.restored_epoch = log.restored_epoch()?;
    if state.restored_epoch >= Some(epoch) {
        return Ok(None);
    }
    // A fetch response of the old leader would advance the log start offset again.
    state.replica.go_offline();
    let before = log.start_offset();
    log.restore_start(start)?;
    let (offsets, node) = (log.start_offset()..before, &plane.options.node);
    if offsets.start <= start {
        tracing::info!(dir = %log.dir().display(), start = %offsets.start, "restored records from the trash");
    } else if registration.leader == Some(*node) {
        tracing::error!(dir = %log.dir().display(), %start, actual = %offsets.start, "cannot restore all records, because their trash entry no longer exists; repeat the restore to use another replica's");
    } else if registration.isr.contains(node) {
        // Once it has left the ISR, it copies the log again.
        return Err(RestoreError::NoEntry);
    } else if registration.leader.is_none() || registration.elr.contains(node) {
        return Ok(None);
    } else {
        log.observe_election(registration.unclean_epoch, false);
        let cause = if log.may_be_overlooked() { TrashCause::Truncated } else { TrashCause::Replaced };
        let reason = Reason::new(cause, "the replica copies the log again, with restored records");
        log.truncate_fully(Offset::ZERO, &Disposal::Trash(reason))?;
    }
    Ok(Some(AppliedRestore { epoch, offsets }))
}

fn complete(
    plane: &PlaneState,
    dir: usize,
    partition: &Partition,
    applied: AppliedRestore,
) -> io::Result<()> {
    let mut state = partition.peek();
    let Some(log) = &state.log else { return Ok(()) };
    log.mark_restored(applied.epoch).map_err(io::Error::other)?;
    state.restored_epoch = Some(applied.epoch);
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
