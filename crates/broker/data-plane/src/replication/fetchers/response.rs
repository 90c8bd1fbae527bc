//! Applies a leader's fetch response to the follower's logs.
//!
//! A partition's data is applied only if its leader epoch and log end offset still match the request. In the
//! meantime, this broker may have become the leader or a follower of another broker.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use log::checkpoint::{self, CLEANER_OFFSET};
use log::{AppendError, Log};
use model::{ErrorCode, LeaderEpoch, NodeId, Offset, PartitionIndex, TrashCause};
use records::batch::Batches;
use removal::{Disposal, Reason};
use replica::{Divergence, EpochEnd, OutOfRangeAction};
use tokio::time::Instant;
use wire::messages::fetch_response::PartitionData;
use wire::messages::{FetchResponse, from_wire_uuid};

use crate::partitions::partition::{Partition, PartitionKey, PartitionState};
use crate::partitions::plane::PlaneState;
use crate::partitions::remote::FollowerCheck;
use crate::partitions::removal_facts;
use crate::partitions::traffic::TrafficCounter;
use crate::replication::fetchers::request::FetchPosition;
use crate::replication::fetchers::throttle;

/// The log start offsets that one response may advance on a connection thread.
const INLINE_STARTS_MAX: usize = 16;

/// The follow-up work after a response.
#[derive(Default)]
pub(super) struct ProcessedResponse {
    /// Partitions that failed, and back off.
    pub(super) failed: Vec<FetchPosition>,
    /// Partitions that back off briefly, because leader and follower apply a metadata change at different
    /// times.
    pub(super) stale: Vec<FetchPosition>,
    /// Partitions whose fetch offset is out of range, each with its [`removal_facts::deleted_end`].
    pub(super) out_of_range: Vec<(FetchPosition, Option<Offset>)>,
    /// Partitions to sync up to the given offset before the next request.
    pub(super) to_sync: Vec<(Arc<Partition>, Offset)>,
    /// Whether a log start offset moved within a segment, which requires a checkpoint.
    pub(super) needs_start_checkpoint: bool,
}

/// Returns the size of the records in a response.
pub(super) fn record_bytes(response: &FetchResponse) -> usize {
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    partitions.filter_map(|partition| partition.records.as_ref()).map(|records| records.len()).sum()
}

/// Returns the size of the records of each partition.
pub(super) fn bytes_by_partition<'a>(
    response: &'a FetchResponse,
    positions: &'a BTreeMap<PartitionKey, FetchPosition>,
) -> impl Iterator<Item = (&'a FetchPosition, usize)> {
    response.responses.iter().flat_map(move |topic| {
        let id = from_wire_uuid(topic.topic_id);
        topic.partitions.iter().filter_map(move |it| {
            let positions = positions.get(&(id, PartitionIndex::new(it.partition_index)))?;
            Some((positions, it.records.as_ref().map_or(0, |records| records.len())))
        })
    })
}

/// Whether the response may require a truncation, which blocks on disk IO.
pub(super) fn needs_truncation(
    response: &FetchResponse,
    positions: &BTreeMap<PartitionKey, FetchPosition>,
) -> bool {
    response.responses.iter().any(|topic| {
        topic.partitions.iter().any(|data| {
            let is_later = |end: Offset| {
                let key = (from_wire_uuid(topic.topic_id), PartitionIndex::new(data.partition_index));
                positions.get(&key).and_then(|it| it.partition.peek().log.as_ref().map(Log::tombstone_end))
                    < Some(end)
            };
            diverging(data).is_some() || removal_facts::tombstone_end(data).is_some_and(is_later)
        })
    })
}

/// Whether the response advances so many log start offsets that their trash entries would block a connection thread.
pub(super) fn advances_many_starts(
    response: &FetchResponse,
    positions: &BTreeMap<PartitionKey, FetchPosition>,
) -> bool {
    let advanced = response.responses.iter().flat_map(|topic| {
        let id = from_wire_uuid(topic.topic_id);
        topic.partitions.iter().filter(|data| data.log_start_offset > 0).filter(move |data| {
            let position = positions.get(&(id, PartitionIndex::new(data.partition_index)));
            let start = position.and_then(|it| it.partition.peek().log.as_ref().map(Log::start_offset));
            start.is_some_and(|it| it.get() < data.log_start_offset)
        })
    });
    positions.len() > INLINE_STARTS_MAX && advanced.count() > INLINE_STARTS_MAX
}

/// Returns the key after the last partition with records. The next full fetch starts there.
pub(super) fn last_with_records(response: &FetchResponse) -> Option<PartitionKey> {
    let topic = response.responses.iter().rfind(|topic| topic.partitions.iter().any(has_records))?;
    let partition = topic.partitions.iter().rfind(|partition| has_records(partition))?;
    Some((from_wire_uuid(topic.topic_id), PartitionIndex::new(partition.partition_index.saturating_add(1))))
}

fn has_records(partition: &PartitionData) -> bool {
    partition.records.as_ref().is_some_and(|records| !records.is_empty())
}

/// The result of processing one partition.
#[derive(Debug, PartialEq, Eq)]
enum PartitionOutcome {
    Applied,
    Failed,
    StaleMetadata,
    OutOfRange,
    Sync(Offset),
}

/// Applies a whole response from `leader`.
pub(super) fn process_all(
    plane: &PlaneState,
    leader: NodeId,
    positions: &BTreeMap<PartitionKey, FetchPosition>,
    response: FetchResponse,
) -> ProcessedResponse {
    let mut processed = ProcessedResponse::default();
    for topic in response.responses {
        let id = from_wire_uuid(topic.topic_id);
        for data in topic.partitions {
            let Some(positions) = positions.get(&(id, PartitionIndex::new(data.partition_index))) else {
                continue;
            };
            match process_partition(plane, leader, positions, &data, &mut processed.needs_start_checkpoint) {
                PartitionOutcome::Applied => {}
                PartitionOutcome::Failed => processed.failed.push(positions.clone()),
                PartitionOutcome::StaleMetadata => processed.stale.push(positions.clone()),
                PartitionOutcome::OutOfRange => {
                    processed.out_of_range.push((positions.clone(), removal_facts::deleted_end(&data)));
                }
                PartitionOutcome::Sync(end) => processed.to_sync.push((positions.partition.clone(), end)),
            }
        }
    }
    processed
}

fn process_partition(
    plane: &PlaneState,
    leader: NodeId,
    position: &FetchPosition,
    data: &PartitionData,
    needs_start_checkpoint: &mut bool,
) -> PartitionOutcome {
    let name = &position.partition.name;
    match ErrorCode::from_code(data.error_code) {
        ErrorCode::None => {}
        ErrorCode::OffsetOutOfRange => return PartitionOutcome::OutOfRange,
        ErrorCode::NotLeaderOrFollower
        | ErrorCode::UnknownLeaderEpoch
        | ErrorCode::FencedLeaderEpoch
        | ErrorCode::UnknownTopicId
        | ErrorCode::UnknownTopicOrPartition => return PartitionOutcome::StaleMetadata,
        ErrorCode::TopicAuthorizationFailed | ErrorCode::ClusterAuthorizationFailed => {
            tracing::warn!(%leader, "cannot replicate: this node's principal lacks ClusterAction; add it to super.users");
            return PartitionOutcome::Failed;
        }
        code => {
            tracing::debug!(partition = %name, %leader, %code, "the leader rejected a replica fetch");
            return PartitionOutcome::Failed;
        }
    }
    let is_paused = throttle::is_paused(plane, &position.partition);
    let mut state = position.partition.write();
    if !is_current(&state, leader, position) {
        return PartitionOutcome::Applied;
    }
    let leader_start = Offset::from_wire(data.log_start_offset).unwrap_or_default();
    state.is_unverified |= leader_start >= position.offset && may_have_diverged(&state, position);
    if state.is_unverified && diverging(data).is_none() {
        if leader_start > Offset::ZERO && leader_start >= position.offset {
            // The leader has nothing to compare, and the producer state here may come from records that it never had.
            return PartitionOutcome::OutOfRange;
        }
        state.is_unverified = false;
    }
    state.discarded_at = is_paused.then(|| plane.options.clock.now());
    let start = state.log.as_ref().map(Log::start_offset);
    let bytes = data.records.as_ref().map_or(0, |records| records.len());
    position.partition.traffic.add(TrafficCounter::ReplicationBytesIn, bytes);
    let result = match diverging(data) {
        Some(theirs) => truncate(plane, &position.partition, &mut state, theirs),
        None if misses_tombstones(&state, data) => copy_again(plane, &position.partition, &mut state),
        None => append(plane, &position.partition, &mut state, data).map(|()| true),
    };
    match result {
        Ok(true) => {}
        Ok(false) => return PartitionOutcome::Failed,
        Err(error) => {
            tracing::error!(partition = %name, %leader, %error, "cannot apply the leader's fetch response to the log");
            if error.is_full() {
                plane.dirs.space.record_full(state.dir);
            }
            if let AppendError::Log(error) = &error {
                plane.suspect_error(position.partition.key, error);
                state.fail_if_poisoned();
            } else {
                state.faults.copy_error = Some(format!("the leader's log is corrupt: {error}"));
            }
            return PartitionOutcome::Failed;
        }
    }
    *needs_start_checkpoint |=
        state.log.as_ref().is_some_and(|log| Some(log.start_offset()) > start && log.starts_within_segment());
    plane.schedule_deletes(&mut state);
    let committed = state.replica.high_watermark();
    // The log may still diverge after a truncation, so the leader's high watermark is ignored until the logs
    // agree.
    state.update_follower_high_watermark(
        Offset::from_wire(data.high_watermark).filter(|_| diverging(data).is_none()),
    );
    if state.replica.high_watermark() > committed {
        // Consumers that fetch from this follower may be waiting.
        position.partition.waiters.wake();
    }
    let end = state.log.as_ref().map_or(Offset::ZERO, Log::end_offset);
    if diverging(data).is_some() && end == position.offset {
        // The truncation removed nothing. An immediate retry would get the same response, in a busy loop.
        return PartitionOutcome::StaleMetadata;
    }
    let is_due = state.settings.flush_records().is_some_and(|limit| state.unsynced_records() >= limit);
    let dirty_since = state.dirty_since;
    let caught_up = state
        .moving
        .as_mut()
        .filter(|_| end.get() >= data.high_watermark && completes_moves_unverified(plane));
    let is_due = is_due || caught_up.is_some_and(|it| it.takes_sync(plane.options.clock.now(), dirty_since));
    if is_due { PartitionOutcome::Sync(end) } else { PartitionOutcome::Applied }
}

/// Whether a log ends with records of an earlier leader that are not known to be committed.
fn may_have_diverged(state: &PartitionState, position: &FetchPosition) -> bool {
    state.replica.high_watermark() < position.offset
        && state.log.as_ref().and_then(Log::last_fetched_epoch).is_some_and(|it| it < position.epoch)
}

/// Whether the controller removes an old replica as soon as the new one joins the ISR, as Kafka and earlier releases do.
fn completes_moves_unverified(plane: &PlaneState) -> bool {
    plane.options.broker.controller_ignores_health() || plane.options.published.get().zookeeper.is_some()
}

/// Whether the partition's leader, epoch and log end offset are unchanged since the request.
fn is_current(state: &PartitionState, leader: NodeId, position: &FetchPosition) -> bool {
    let follows = matches!(state.replica.role(), replica::ReplicaRole::Follower(follower)
        if follower.leader() == leader && follower.epoch() == position.epoch);
    follows && state.log.as_ref().is_some_and(|log| log.end_offset() == position.offset)
}

fn diverging(data: &PartitionData) -> Option<EpochEnd> {
    let end = Offset::from_wire(data.diverging_epoch.end_offset)?;
    let epoch = LeaderEpoch::from_wire(data.diverging_epoch.epoch)?;
    Some(EpochEnd { epoch, end })
}

/// Whether the leader has removed tombstones or markers that this log has yet to fetch, and that its records may need.
/// A copy does not need those that were removed before it began.
fn misses_tombstones(state: &PartitionState, data: &PartitionData) -> bool {
    removal_facts::tombstone_end(data)
        .zip(state.log.as_ref())
        .is_some_and(|(end, log)| log.tombstone_end() < end && log.start_offset() < log.end_offset())
}

/// Whether a follower may empty its log, because it has left the ISR. It makes no progress until then, so the leader
/// removes it.
///
/// It cannot wait to leave the ELR, since the ISR may need it to reach `min.insync.replicas`. An election from the ELR
/// sets the restart epoch, so the other replicas would move the records that it lacks to the trash.
fn may_copy_again(plane: &PlaneState, partition: &Partition) -> bool {
    let is_in_isr = plane.is_in_isr(partition);
    if is_in_isr {
        tracing::warn!(partition = %partition.name, "a replica must copy a compacted log again; waiting until it has left the ISR");
    }
    !is_in_isr
}

/// Moves a log that [`misses_tombstones`] to the trash. Returns false if that has to wait.
fn copy_again(
    plane: &PlaneState,
    partition: &Partition,
    state: &mut PartitionState,
) -> Result<bool, AppendError> {
    let Some(log) = state.log.as_mut().filter(|_| may_copy_again(plane, partition)) else { return Ok(false) };
    let detail = "the leader has removed tombstones or markers that the replica lacks";
    tracing::warn!(partition = %partition.name, end = %log.end_offset(), "{detail}; copying the log again");
    // The logs have not diverged, so there is no loss to report.
    let reason = Reason { may_precede_purges: true, ..Reason::new(TrashCause::Replaced, detail) };
    log.truncate_fully(Offset::ZERO, &Disposal::Trash(reason))?;
    Ok(true)
}

/// Truncates a log that diverges from the leader's. Returns false if that has to wait.
fn truncate(
    plane: &PlaneState,
    partition: &Partition,
    state: &mut PartitionState,
    theirs: EpochEnd,
) -> Result<bool, AppendError> {
    assert!(state.replica.follower_mut().is_some(), "only a follower may truncate its log");
    let committed = state.replica.high_watermark();
    let dir = &plane.dirs.all[state.dir].0;
    let cleaned_end =
        || checkpoint::read(plane.dirs.disk.as_ref(), dir, CLEANER_OFFSET).ok()?.remove(&partition.name);
    let Some(log) = &mut state.log else { return Ok(true) };
    // If all local epochs are later than the leader's, no local record is shared.
    let before_all = log.latest_epoch().map(|_| EpochEnd { epoch: theirs.epoch, end: log.start_offset() });
    let ours = PartitionState::epoch_end(log, theirs.epoch).or(before_all);
    let Divergence { truncate_to } = Divergence::resolve(theirs, ours, Offset::ZERO, log.end_offset());
    // Compaction may have removed earlier values in favor of the records that are truncated now. It reads only committed
    // records in closed segments, but the high watermark may lag after a kill. A checkpoint beyond those segments is that
    // of an earlier log with this name.
    let closed_end = log.base_offsets().last();
    let may_lack_values = truncate_to < log.tombstone_end().min(log.end_offset())
        || (state.settings.topic.cleanup.compact
            && log.may_be_committed(truncate_to, committed)
            && Some(truncate_to) < closed_end
            && (truncate_to < committed
                || Some(truncate_to) < cleaned_end().filter(|end| Some(*end) <= closed_end)));
    if may_lack_values && !may_copy_again(plane, partition) {
        return Ok(false);
    }
    tracing::info!(dir = %log.dir().display(), from = %log.end_offset(), to = %truncate_to, leader_epoch_end = ?theirs, local_epoch_end = ?ours, "truncating the log to match the leader");
    if truncate_to < log.end_offset() {
        state.remote.lower_start(truncate_to);
    }
    if truncate_to < log.start_offset() || may_lack_values {
        // After an unclean election, the leader has other records where this log has deleted its own. The next fetch
        // finds the leader's log start offset.
        state.is_unverified = false;
        log.truncate_follower(Offset::ZERO, committed)?;
    } else {
        log.truncate_follower(truncate_to, committed)?;
    }
    Ok(true)
}

fn append(
    plane: &PlaneState,
    partition: &Partition,
    state: &mut PartitionState,
    data: &PartitionData,
) -> Result<(), AppendError> {
    assert!(state.replica.follower_mut().is_some(), "only a follower may append fetched batches");
    state.remote.leader_start = removal_facts::pending_start(data).or(state.remote.leader_start);
    let Some(log) = &mut state.log else { return Ok(()) };
    // The next records may need every tombstone that this leader still has, even if an earlier leader had removed it.
    let own_end = log.tombstone_end().min(log.end_offset());
    log.set_tombstone_end(removal_facts::tombstone_end(data).unwrap_or(own_end))?;
    // A replica that catches up cannot observe when the records were produced, and no follower reads their timestamps.
    if let Some(arrivals) = removal_facts::arrivals(data) {
        log.adopt_arrivals(&arrivals, state.settings.arrival_limit());
    }
    if let Some(records) =
        data.records.as_ref().filter(|records| !records.is_empty() && state.discarded_at.is_none())
    {
        let now = plane.options.clock.now();
        let (time, first) = (plane.options.clock.agreed(), log.end_offset());
        let started = Instant::now();
        state.used_at = Some(now);
        log.append_as_follower(records, time.stamp)?;
        plane.health.record_write(state.dir, started);
        // Only the uncommitted records that a member of the ISR fetches were just produced.
        let (settings, end) = (&state.settings, log.end_offset());
        let oldest = Batches::new(records).map_while(Result::ok).map(|it| it.header.max_timestamp).min();
        log.note_arrival(time, settings.arrival_limit(), oldest.unwrap_or(time.stamp), || {
            let first = first.max(Offset::from_wire(data.high_watermark).unwrap_or_default());
            (first < end && settings.mirror.is_none() && plane.is_in_isr(partition)).then_some(first)
        });
        plane.dirs.space.record_append(state.dir, records.len());
        state.dirty_since.get_or_insert(now);
    }
    if let Some(start) = Offset::from_wire(data.log_start_offset) {
        let mut start = start.min(log.end_offset());
        // Uploaded records stay until this broker has checked their remote copy.
        if start > log.start_offset()
            && let Some(remote_start) = wire::remote_start::of(data).filter(|it| *it < start)
            && let Some((remote_logs, epoch)) = plane.remote_logs.as_ref().zip(state.replica.leader_epoch())
        {
            let verified_start = removal_facts::verified_start(data).unwrap_or(start).min(start);
            remote_logs.schedule_check(partition.key, FollowerCheck { epoch, end: start, verified_start });
            start = remote_start;
        }
        if state.settings.topic.remote.is_enabled {
            log.record_last_deleted_batch(start);
        }
        plane.follow_leader_start(
            partition,
            (log, &state.settings),
            start,
            removal_facts::deleted_end(data),
        )?;
    }
    Ok(())
}

/// Moves a log whose end offset is out of range into the leader's range. Returns false if the partition must
/// back off. `producers` is the producer snapshot for a log that restarts at the leader's log start offset.
pub(super) fn relocate(
    plane: &PlaneState,
    leader: NodeId,
    position: &FetchPosition,
    leader_range: Range<Offset>,
    producers: Option<Vec<u8>>,
    deleted_end: Option<Offset>,
) -> bool {
    let mut state = position.partition.write();
    if !is_current(&state, leader, position) {
        return true;
    }
    let (is_unverified, committed) = (state.is_unverified, state.replica.high_watermark());
    let settings = state.settings.clone();
    let Some(log) = &mut state.log else { return false };
    let (start, end) = (log.start_offset(), log.end_offset());
    // A Kafka leader without epochs responds to an assumed epoch with OFFSET_OUT_OF_RANGE.
    log.clear_assumed_epoch();
    let relocation = match is_unverified && leader_range.start >= end {
        true => OutOfRangeAction::RestartAt(leader_range.start),
        false => OutOfRangeAction::resolve(start..end, leader_range.clone()),
    };
    let result = match relocation {
        OutOfRangeAction::Truncate(at) => log.truncate_follower(at, committed),
        OutOfRangeAction::RestartAt(at) => {
            let restarted = if at < start {
                log.truncate_follower(at, committed)
            } else if log.may_be_overlooked() {
                log.truncate_fully_and_start_at(at)
            } else {
                plane
                    .follow_leader_start(&position.partition, (log, &settings), end.min(at), deleted_end)
                    .and_then(|()| log.truncate_fully_and_start_at(at))
            };
            restarted.and_then(|()| match producers {
                Some(producers) => log.restore_producer_state(&producers).map(drop),
                None => Ok(()),
            })
        }
        OutOfRangeAction::Retry => Ok(()),
    };
    tracing::warn!(
        node = %plane.options.node, partition = %position.partition.name, %leader, %start, %end, earliest = %leader_range.start, latest = %leader_range.end,
        "the fetch offset is outside the leader's log"
    );
    plane.schedule_deletes(&mut state);
    match result {
        Ok(()) => {
            state.is_unverified &= !matches!(relocation, OutOfRangeAction::RestartAt(_));
            state.update_follower_high_watermark(None);
            relocation != OutOfRangeAction::Retry
        }
        Err(error) => {
            tracing::error!(partition = %position.partition.name, %error, "cannot truncate the log");
            state.fail_if_poisoned();
            false
        }
    }
}

#[cfg(test)]
mod tests;
