//! Reports the damage of logs, handles failed reads, and requests the verifications for moves.
//!
//! A reader that fails only queues a suspicion. Only a verification records damage, so a read that races with a
//! truncation or a removal causes no false alarm.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use apply_plan::role::RolePlan;
use log::integrity::RepairRead;
use log::{Log, LogError, ReadCheck, ReadFinding};
use model::{ErrorCode, NodeId, Offset};

use crate::partitions::integrity_state::GapWait;
use crate::partitions::partition::{Partition, PartitionError, PartitionKey, PartitionState};
use crate::partitions::plane::PlaneState;

/// The offsets of any log.
pub const WHOLE_LOG: Range<Offset> = Offset::ZERO..Offset::new(i64::MAX);
/// Further suspicions are dropped. Their readers retry, and the scrub reads everything.
const SUSPECTS_MAX: usize = 1_024;
/// Limits the memory for the check of one read.
pub const CHECKED_BYTES_MAX: usize = 16 << 20;
/// The time for which the consumers of a log wait at gaps that compaction may have left.
const GAP_READ_WAIT: Duration = Duration::from_secs(10);

impl PlaneState {
    /// Changes a log under its lock, and reports the resulting damage. Returns `None` if it is offline.
    pub fn change_log<T>(&self, partition: &Partition, change: impl FnOnce(&mut Log) -> T) -> Option<T> {
        let mut state = partition.write();
        let result = change(state.log.as_mut()?);
        state.used_at = Some(self.options.clock.now());
        state.fail_if_poisoned();
        self.observe_damage(partition, &mut state);
        Some(result)
    }

    /// Stores a finding in a log on a blocking thread, unless the broker is stopping or the log is offline.
    pub async fn store_finding(
        self: &Arc<Self>,
        partition: &Arc<Partition>,
        store: impl FnOnce(&mut Log) -> Result<(), LogError> + Send + 'static,
    ) -> Result<(), LogError> {
        let (plane, partition) = (self.clone(), partition.clone());
        let change = move || {
            plane.change_log(&partition, |log| if plane.stop.is_cancelled() { Ok(()) } else { store(log) })
        };
        self.options.blocking.run(change).await.unwrap_or(Ok(()))
    }

    /// Logs and reports a change of a log's damage. Call it under the lock, after anything that may have caused one.
    pub fn observe_damage(&self, partition: &Partition, state: &mut PartitionState) {
        let Some(log) = &state.log else { return };
        let damage = log.damage();
        let earlier = if damage.is_empty() {
            self.integrity.reported().remove(&partition.key)
        } else {
            self.integrity.reported().insert(partition.key, damage.clone())
        };
        let earlier = earlier.unwrap_or_default();
        if earlier == damage {
            return;
        }
        let mut added =
            damage.iter().filter(|new| earlier.iter().all(|it| it.offsets.end != new.offsets.end));
        added.clone().for_each(|new| self.integrity.record_finding(partition.key, &partition.name, new));
        if let Some(new) = added.next() {
            tracing::error!(
                partition = %partition.name, path = %new.path(log.dir()).display(), from = %new.offsets.start,
                end = %new.offsets.end, cause = %new.cause, ranges = damage.len(),
                "a log is damaged; `kastle doctor` shows the state of its repair"
            );
        } else if damage.is_empty() {
            tracing::info!(partition = %partition.name, "a log is no longer damaged");
        }
        self.integrity.stats().detections += u64::from(earlier.is_empty());
        self.set_damaged(partition.key, !damage.is_empty());
        partition.waiters.wake();
    }

    /// Queues the checks of a newly opened log whose manifest is incomplete or contradicted. Does no IO.
    pub fn examine_opened(&self, partition: &Partition) {
        let mut state = partition.peek();
        let Some(log) = &mut state.log else { return };
        log.take_contradicted().into_iter().for_each(|it| self.suspect_range(partition.key, it));
        if log.is_start_in_doubt() || log.held_segments().next().is_some() {
            self.integrity.gaps.send_modify(|gaps| {
                gaps.insert(partition.key, GapWait::default());
            });
        }
    }

    /// Returns the offset up to which a log, or the one that it is a copy of, may have been compacted.
    pub fn compactable_end(&self, (id, index): PartitionKey, state: &PartitionState) -> Offset {
        let published = self.options.published.get();
        let is_plain = !state.settings.topic.cleanup.compact
            && published.image.mirrors().topic(id).is_none()
            && published.image.topic_by_id(id).is_some_and(|it| it.origin.is_none())
            && published.image.partition(id, index).is_some_and(|it| it.restore().is_none());
        state.log.as_ref().filter(|_| is_plain).map_or(WHOLE_LOG.end, Log::compacted_end)
    }

    /// Handles a read that has failed at an unexplained gap. Must not be called under the partition lock.
    pub fn handle_gap(&self, partition: &Partition) {
        if self.integrity.queue_gap(partition.key, true) >= GAP_READ_WAIT {
            let mut state = partition.peek();
            let end = self.compactable_end(partition.key, &state);
            if let Some(log) = &mut state.log {
                log.pass_compacted_gaps(end);
            }
        }
    }

    /// Follows the start, the progress and the end of a reassignment or a copy.
    pub fn assign_move(&self, key: PartitionKey, state: &mut PartitionState, plan: &RolePlan<'_>) {
        if plan.reassignment.is_some() || state.moving.is_some() {
            state.moving.get_or_insert_default().assign(self.options.node, plan);
            self.advance_move(key, state);
            state.moving.take_if(|it| it.has_ended());
        }
    }

    /// Has a leader's log verified if a `follower` outside the ISR, which fetches `offset`, is new or has none of its records.
    pub fn observe_copy(
        &self,
        key: PartitionKey,
        state: &mut PartitionState,
        follower: NodeId,
        offset: Offset,
    ) {
        let is_adding = state.moving.as_ref().is_some_and(|it| it.is_adding(follower));
        let Ok((log, leader)) = state.as_leader() else { return };
        let is_copy = (is_adding || offset <= log.start_offset())
            && offset < log.end_offset()
            && leader.is_follower(follower)
            && leader.isr().all(|node| node != follower);
        if is_copy && state.moving.get_or_insert_default().add_target(follower) {
            self.advance_move(key, state);
        }
    }

    /// Queues the verification for a move if it is due, and reports it if it is done. Does no IO.
    pub fn advance_move(&self, key: PartitionKey, state: &mut PartitionState) {
        let Some(moving) = &mut state.moving else { return };
        if let Some(canceled) = moving.begin_verification(self.options.clock.now()) {
            self.integrity.moves.send_modify(|queue| {
                queue.insert(key, canceled);
            });
        }
        self.options.broker.report_verified(key, moving.verified_in());
    }

    /// Queues a verification of the segment that has `offset`. Does no IO.
    pub fn suspect(&self, key: PartitionKey, offset: Offset) {
        self.suspect_range(key, offset..Offset::new(offset.get().saturating_add(1)));
    }

    /// Queues a verification of the segments that have `offsets`.
    pub fn suspect_range(&self, key: PartitionKey, offsets: Range<Offset>) {
        self.integrity.suspects.send_if_modified(|queue| {
            let suspect = (key, offsets);
            let is_new = queue.len() < SUSPECTS_MAX && !queue.contains(&suspect);
            queue.extend(is_new.then_some(suspect));
            is_new
        });
    }

    /// Whether a read passes [`Partition::check_read`]. If not, queues the verification.
    pub fn may_serve(&self, partition: &Partition, from: Offset, bytes_max: usize) -> bool {
        let Some(suspect) = partition.check_read(from..WHOLE_LOG.end, bytes_max) else { return true };
        self.suspect_range(partition.key, suspect);
        false
    }

    /// Queues a verification of the segment to which a file belongs, or of the first one for any other path.
    pub fn suspect_file(&self, key: PartitionKey, path: &Path) {
        let base = path.file_stem().and_then(|it| it.to_str()?.parse().ok());
        self.suspect(key, base.map_or(Offset::ZERO, Offset::new));
    }

    /// Queues a verification if unknown damage can cause `error`.
    pub fn suspect_error(&self, key: PartitionKey, error: &LogError) {
        if let LogError::Corrupt { path, .. } | LogError::Io { path, .. } = error
            && !error.is_exhausted()
            && !error.is_full()
        {
            self.suspect_file(key, path);
        }
    }

    /// Handles a failed read at `offset`, and returns the code for the reader. It is retriable while another copy of the
    /// records may exist. Must not be called under the partition lock.
    pub fn handle_read_error(
        &self,
        partition: &Partition,
        offset: Offset,
        error: &PartitionError,
    ) -> ErrorCode {
        let PartitionError::Log(error) = error else { return error.code() };
        self.suspect_error(partition.key, error);
        let offset = match error {
            LogError::Damaged { offsets, .. } => offsets.start.max(offset),
            LogError::Corrupt { .. } => offset,
            LogError::UnexplainedGap { .. } => {
                self.handle_gap(partition);
                return error.code();
            }
            _ => return error.code(),
        };
        let (published, (topic, index)) = (self.options.published.get(), partition.key);
        let has_peer = published.image.partition(topic, index).is_none_or(|it| it.replicas.len() > 1);
        let state = partition.peek();
        let may_be_remote = state.settings.topic.remote.is_enabled
            && state.loaded_manifest().is_none_or(|it| it.manifest.end() > Some(offset));
        if (has_peer || may_be_remote) && !state.repair.has_no_intact_copy(offset) {
            error.code()
        } else {
            ErrorCode::CorruptMessage
        }
    }
}

impl Partition {
    /// Returns the log's [revision](Log::revision), unless it is offline.
    pub fn revision(&self) -> Option<u64> {
        self.peek().log.as_ref().map(Log::revision)
    }

    /// See [`Log::check_gaps_decided`].
    pub fn check_gaps_decided(&self, offsets: Range<Offset>) -> Result<(), LogError> {
        self.peek().log.as_ref().map_or(Ok(()), |log| log.check_gaps_decided(offsets))
    }

    /// Reads the first batches of `offsets` without the lock, unless the log is offline. See [`RepairRead::read`].
    pub fn read_for_repair(
        &self,
        offsets: Range<Offset>,
        bytes_max: usize,
    ) -> Option<Result<(Vec<u8>, Offset), LogError>> {
        let located = self.peek().log.as_mut()?.read_for_repair(offsets, bytes_max);
        Some(located.and_then(RepairRead::read))
    }

    /// Checks a read, and returns the offsets to verify before it is served. Blocks on the file system, unless the read is
    /// cached.
    pub fn check_read(&self, offsets: Range<Offset>, bytes_max: usize) -> Option<Range<Offset>> {
        self.run_check(offsets, bytes_max, |check| check)
    }

    /// Like [`Self::check_read`], for a reader that replays the transaction markers itself.
    pub fn check_replay(&self, from: Offset, bytes_max: usize) -> Option<Range<Offset>> {
        self.run_check(from..WHOLE_LOG.end, bytes_max, ReadCheck::without_transactions)
    }

    fn run_check(
        &self,
        offsets: Range<Offset>,
        bytes_max: usize,
        adapt: fn(ReadCheck) -> ReadCheck,
    ) -> Option<Range<Offset>> {
        let from = offsets.start;
        let (located, revision) = {
            let mut state = self.peek();
            let log = state.log.as_mut()?;
            (log.begin_read_check(offsets, bytes_max.min(CHECKED_BYTES_MAX)), log.revision())
        };
        let check = match located {
            Ok(check) => adapt(check?),
            Err(error @ (LogError::Corrupt { .. } | LogError::Io { .. })) if !error.is_exhausted() => {
                return Some(from..from.next());
            }
            Err(_) => return None,
        };
        let at = from.max(check.base);
        let Some(finding) = check.run() else {
            if let Some(log) = self.peek().log.as_mut().filter(|log| log.revision() == revision) {
                log.end_read_check(&check);
            }
            return None;
        };
        match finding {
            ReadFinding::Corrupt => Some(at..at.next()),
            ReadFinding::Unverified(offsets) => Some(offsets),
            ReadFinding::HeaderMismatch(base) => {
                let (at, mut state) = (from.max(base), self.peek());
                let log = state.log.as_mut()?;
                (log.revision() != revision || log.report_mismatch_at(at).is_err()).then(|| at..at.next())
            }
        }
    }
}
