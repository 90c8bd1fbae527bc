//! Leader state of one partition: the high watermark and the ISR.
//!
//! Takes appends, follower fetches, timer ticks and AlterPartition responses as input, and returns effects. A
//! fetch at an offset proves that the follower has all records below it. The high watermark is the lowest
//! such offset in the ISR.
//!
//! The leader only proposes an ISR change, which takes effect when the controller commits it (KIP-497). Until
//! then the high watermark waits for the larger of the two sets, so neither outcome can lose a committed
//! record.
//!
//! The high watermark never decreases within a leader epoch, and does not advance while the ISR is smaller
//! than `min.insync.replicas` (KIP-966).

mod isr_shrink_expand;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::{BrokerEpoch, ErrorCode, LeaderEpoch, Millis, NodeId, Offset, PartitionEpoch, is_planted};

use crate::assignment::PartitionAssignment;

/// The broker and topic configs that affect a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderOptions {
    /// `replica.lag.time.max.ms`: a follower that has not caught up for this long is removed from the ISR.
    pub lag_max: Duration,
    /// `min.insync.replicas`: with a smaller ISR, `acks=all` writes fail.
    pub min_isr: usize,
    /// `flush.messages=1`: the high watermark also waits for the leader's fsync, so that consumers never read
    /// records that a failing disk may still lose.
    pub waits_for_sync: bool,
}

/// An event for [`Leader::step`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LeaderInput {
    /// The local log grew to `end`.
    Appended {
        /// The new log end offset.
        end: Offset,
    },
    /// The local log was fsynced up to `end`.
    Synced {
        /// The offset after the last synced record.
        end: Offset,
    },
    /// A follower fetched at `fetch_offset`, so it has all records below that offset.
    FollowerFetched {
        /// The follower.
        from: NodeId,
        /// The follower's broker epoch, if the fetch included it (KIP-903).
        broker_epoch: Option<BrokerEpoch>,
        /// The follower's log end offset.
        fetch_offset: Offset,
        /// Whether the follower may join the ISR: it is neither fenced nor shutting down, and its broker
        /// epoch matches the metadata (KIP-841).
        eligible: bool,
    },
    /// The periodic timer fired.
    Ticked,
    /// An AlterPartition request completed.
    AlterPartitionCompleted(AlterPartitionResult),
}

/// The result of an AlterPartition request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AlterPartitionResult {
    /// The controller committed the ISR.
    Committed {
        /// The committed ISR.
        isr: Vec<NodeId>,
        /// The new partition epoch.
        partition_epoch: PartitionEpoch,
    },
    /// The change was definitely not applied, for example because of `INELIGIBLE_REPLICA`.
    Rejected,
    /// The outcome is unknown: the response was lost, or the leader's state is stale. The proposal stays
    /// pending until the metadata resolves it, and is retried at the next tick.
    Unknown,
}

/// An action for the caller to perform.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LeaderEffect {
    /// Send this ISR to the controller in an AlterPartition request.
    ProposeIsr(IsrProposal),
    /// The high watermark advanced to this offset: complete the requests that wait for it.
    HighWatermark(Offset),
}

/// One partition's part of an AlterPartition request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IsrProposal {
    /// The epoch of the proposing leader.
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch that the proposal is based on.
    pub partition_epoch: PartitionEpoch,
    /// The proposed ISR, ordered by node ID.
    pub isr: Vec<IsrMember>,
}

/// A member of a proposed ISR.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IsrMember {
    /// The node.
    pub node: NodeId,
    /// The broker epoch of its last fetch. `None` skips the controller's check.
    pub broker_epoch: Option<BrokerEpoch>,
}

/// The replication state of an `acks=all` write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AckState {
    /// Not all in-sync replicas have the records yet.
    Waiting,
    /// Committed.
    Done,
    /// Committed, but the ISR is now smaller than `min.insync.replicas`.
    NotEnoughReplicas,
}

/// The reason why a write is rejected before the append.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WriteError {
    /// The write has `acks=all` and the ISR is smaller than `min.insync.replicas`.
    #[error("the ISR has {isr} replicas, but min.insync.replicas requires {min_isr}")]
    NotEnoughReplicas {
        /// The size of the ISR.
        isr: usize,
        /// The effective `min.insync.replicas`.
        min_isr: usize,
    },
}

impl WriteError {
    /// Returns the error code for the producer.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::NotEnoughReplicas { .. } => ErrorCode::NotEnoughReplicas,
        }
    }
}

/// The replication progress of one follower.
#[derive(Clone, Debug, Default)]
struct FollowerProgress {
    /// The log end offset. `None` until the first fetch in this leader epoch.
    end: Option<Offset>,
    /// The log start offset that the follower last reported.
    log_start: Option<Offset>,
    broker_epoch: Option<BrokerEpoch>,
    eligible: bool,
    /// The last time at which the follower had all of the leader's records.
    caught_up_at: Option<Millis>,
    /// The time of the last fetch, and the leader's log end offset at that time.
    last_fetch: Option<(Millis, Offset)>,
}

/// A follower that a consumer can fetch from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadReplica {
    /// The follower.
    pub node: NodeId,
    /// The follower's log end offset.
    pub end: Offset,
    /// The last time at which the follower had all of the leader's records.
    pub caught_up_at: Option<Millis>,
}

/// An ISR change that awaits the controller's decision.
#[derive(Clone, Debug)]
struct PendingIsrChange {
    isr: BTreeSet<NodeId>,
    /// Whether the outcome is unknown, so that the next tick retries the request.
    needs_retry: bool,
}

/// The state of a leader.
#[derive(Debug)]
pub struct Leader {
    node_id: NodeId,
    options: LeaderOptions,
    leader_epoch: LeaderEpoch,
    partition_epoch: PartitionEpoch,
    epoch_start: Offset,
    log_end: Offset,
    synced_end: Offset,
    high_watermark: Offset,
    isr: BTreeSet<NodeId>,
    pending: Option<PendingIsrChange>,
    /// All replicas except the leader.
    followers: BTreeMap<NodeId, FollowerProgress>,
}

impl Leader {
    /// Creates a leader at the start of its epoch. Followers in the ISR have `lag_max` from `now` to catch
    /// up.
    pub fn new(
        node_id: NodeId,
        now: Millis,
        assignment: &PartitionAssignment,
        log_end: Offset,
        high_watermark: Offset,
        options: LeaderOptions,
    ) -> Self {
        let mut leader = Self {
            node_id,
            options,
            leader_epoch: assignment.leader_epoch,
            partition_epoch: assignment.partition_epoch,
            epoch_start: log_end,
            log_end,
            synced_end: high_watermark,
            high_watermark,
            isr: BTreeSet::new(),
            pending: None,
            followers: BTreeMap::new(),
        };
        leader.apply_assignment(now, assignment);
        leader.check_invariants();
        leader
    }

    /// Handles one input and appends the resulting effects to `effects`.
    pub fn step(&mut self, now: Millis, input: LeaderInput, effects: &mut Vec<LeaderEffect>) {
        match input {
            LeaderInput::Appended { end } => self.log_end = end,
            LeaderInput::Synced { end } => self.synced_end = end.min(self.log_end),
            LeaderInput::FollowerFetched { from, broker_epoch, fetch_offset, eligible } => {
                self.update_follower_fetch(now, from, broker_epoch, fetch_offset, eligible);
                self.maybe_expand_isr(from, effects);
            }
            LeaderInput::Ticked => {
                self.retry_isr_change(effects);
                self.maybe_shrink_isr(now, effects);
            }
            LeaderInput::AlterPartitionCompleted(result) => self.on_alter_partition_result(result),
        }
        self.maybe_advance_high_watermark(now, effects);
        self.check_invariants();
    }

    /// Applies a metadata update within the same leader epoch.
    pub fn assign(&mut self, now: Millis, assignment: &PartitionAssignment, effects: &mut Vec<LeaderEffect>) {
        if assignment.partition_epoch > self.partition_epoch {
            self.partition_epoch = assignment.partition_epoch;
            self.apply_assignment(now, assignment);
        }
        self.maybe_advance_high_watermark(now, effects);
        self.check_invariants();
    }

    /// Replaces the followers outside the ISR. In ZooKeeper mode, the replicas change without a new partition epoch.
    pub fn set_replicas(&mut self, replicas: &[NodeId]) {
        let is_in_sync = |node: &NodeId| {
            self.isr.contains(node) || self.pending.as_ref().is_some_and(|it| it.isr.contains(node))
        };
        self.followers.retain(|node, _| replicas.contains(node) || is_in_sync(node));
        for &node in replicas.iter().filter(|&&node| node != self.node_id) {
            self.followers
                .entry(node)
                .or_insert_with(|| FollowerProgress { eligible: false, ..Default::default() });
        }
        self.check_invariants();
    }

    /// Replaces the options. They take effect at the next step.
    pub fn set_options(&mut self, options: LeaderOptions) {
        self.options = options;
    }

    /// Checks that the ISR is large enough to append an `acks=all` write.
    pub fn check_min_isr(&self) -> Result<(), WriteError> {
        let (isr, min_isr) = (self.isr.len(), self.min_isr());
        if isr < min_isr && !is_planted!(MinIsrIgnored) {
            Err(WriteError::NotEnoughReplicas { isr, min_isr })
        } else {
            Ok(())
        }
    }

    /// Returns the state of an `acks=all` write that ends at `end`.
    pub fn ack_state(&self, end: Offset) -> AckState {
        if is_planted!(AckedBeforeWatermark) {
            AckState::Done
        } else if self.high_watermark < end {
            AckState::Waiting
        } else if self.isr.len() < self.min_isr() && !is_planted!(MinIsrIgnored) {
            AckState::NotEnoughReplicas
        } else {
            AckState::Done
        }
    }

    /// Returns the offset below which all records are committed.
    pub fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// Returns the epoch in which this leader was elected.
    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.leader_epoch
    }

    /// Returns the partition epoch of the committed ISR.
    pub fn partition_epoch(&self) -> PartitionEpoch {
        self.partition_epoch
    }

    /// Returns the log end offset at the start of this leader epoch.
    pub fn epoch_start(&self) -> Offset {
        self.epoch_start
    }

    /// Returns the committed ISR, ordered by node ID.
    pub fn isr(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.isr.iter().copied()
    }

    /// Returns the followers that may be in the controller's ISR: those of the committed and of the proposed one.
    pub fn possible_successors(&self) -> impl Iterator<Item = NodeId> + '_ {
        let is_proposed = |node| self.pending.as_ref().is_some_and(|it| it.isr.contains(node));
        self.followers.keys().filter(move |node| self.isr.contains(node) || is_proposed(*node)).copied()
    }

    /// Whether `node` is an assigned replica other than the leader.
    pub fn is_follower(&self, node: NodeId) -> bool {
        self.followers.contains_key(&node)
    }

    /// Returns the in-sync followers that can serve a consumer at `offset`, ordered by node ID (KIP-392).
    /// This includes followers whose log ends exactly there.
    pub fn read_replicas(&self, offset: Offset) -> impl Iterator<Item = ReadReplica> + '_ {
        self.followers.iter().filter(|(node, _)| self.isr.contains(node)).filter_map(
            move |(&node, progress)| {
                let is_retained = progress.log_start.is_none_or(|start| start <= offset);
                let end = progress.end.filter(|&end| end >= offset && is_retained)?;
                Some(ReadReplica { node, end, caught_up_at: progress.caught_up_at })
            },
        )
    }

    /// Returns the lagging followers with their lag in records, ordered by node ID. For a follower that has
    /// not fetched in this epoch, the lag is counted from the start of the epoch.
    pub fn follower_lags(&self) -> impl Iterator<Item = (NodeId, i64)> + '_ {
        self.followers.iter().filter_map(|(&node, progress)| {
            let lag = self.log_end.since(progress.end.unwrap_or(self.epoch_start));
            (lag > 0).then_some((node, lag))
        })
    }

    /// Records a follower's log start offset. Returns whether it changed.
    pub fn update_follower_log_start(&mut self, from: NodeId, log_start: Offset) -> bool {
        let Some(progress) = self.followers.get_mut(&from) else { return false };
        progress.log_start.replace(log_start) != Some(log_start)
    }

    /// Returns the lowest log start offset of the live replicas, which DeleteRecords waits for.
    ///
    /// `log_start` is the leader's own. Returns `None` if a live follower has not reported its offset yet.
    pub fn low_watermark(&self, log_start: Offset, is_live: impl Fn(NodeId) -> bool) -> Option<Offset> {
        let live = self.followers.iter().filter(|&(&node, _)| is_live(node));
        live.map(|(_, progress)| progress.log_start).try_fold(log_start, |low, start| Some(low.min(start?)))
    }

    /// Advances the high watermark as far as the ISR allows.
    pub(crate) fn maybe_advance_high_watermark(&mut self, now: Millis, effects: &mut Vec<LeaderEffect>) {
        if self.isr.len() < self.min_isr() && !is_planted!(MinIsrIgnored) {
            return;
        }
        let replicated_end = self
            .followers
            .iter()
            .filter(|&(node, progress)| self.high_watermark_waits_for(*node, progress, now))
            .map(|(_, progress)| progress.end.unwrap_or(self.high_watermark))
            .fold(self.local_end(), Offset::min);
        if replicated_end > self.high_watermark {
            self.high_watermark = replicated_end;
            effects.push(LeaderEffect::HighWatermark(replicated_end));
        }
    }

    /// Returns the leader's own limit on the high watermark.
    fn local_end(&self) -> Offset {
        if self.options.waits_for_sync { self.synced_end } else { self.log_end }
    }

    /// Whether the high watermark waits for `node`. It waits for the committed ISR, the proposed ISR, and
    /// caught-up followers that are about to join: under steady load, those would otherwise never reach it.
    fn high_watermark_waits_for(&self, node: NodeId, progress: &FollowerProgress, now: Millis) -> bool {
        let proposed = self.pending.as_ref().is_some_and(|pending| pending.isr.contains(&node));
        self.isr.contains(&node) || proposed || (progress.eligible && self.is_caught_up(progress, now))
    }

    fn is_caught_up(&self, progress: &FollowerProgress, now: Millis) -> bool {
        progress.end == Some(self.log_end)
            || progress.caught_up_at.is_some_and(|time| now.since(time) <= self.options.lag_max)
    }

    fn update_follower_fetch(
        &mut self,
        now: Millis,
        from: NodeId,
        broker_epoch: Option<BrokerEpoch>,
        fetch_offset: Offset,
        eligible: bool,
    ) {
        let log_end = self.log_end;
        let Some(progress) = self.followers.get_mut(&from) else { return };
        if fetch_offset >= log_end {
            progress.caught_up_at = Some(now);
        } else if let Some((fetched_at, previous_log_end)) = progress.last_fetch
            && fetch_offset >= previous_log_end
        {
            progress.caught_up_at = progress.caught_up_at.max(Some(fetched_at));
        }
        progress.end = Some(fetch_offset.min(log_end));
        progress.broker_epoch = broker_epoch;
        progress.eligible = eligible;
        progress.last_fetch = Some((now, log_end));
    }

    fn apply_assignment(&mut self, now: Millis, assignment: &PartitionAssignment) {
        // A newer partition epoch resolves the pending change: it was either applied or is now stale.
        self.pending = None;
        self.isr = assignment.isr.iter().copied().collect();
        self.followers.retain(|node, _| assignment.replicas.contains(node));
        for &node in assignment.replicas.iter().filter(|&&node| node != self.node_id) {
            let progress = self.followers.entry(node).or_default();
            if !self.isr.contains(&node) {
                // The follower may have been fenced. Do not wait for it until a fetch shows that it is
                // eligible.
                progress.eligible = false;
            } else if progress.caught_up_at.is_none() {
                progress.caught_up_at = Some(now);
            }
        }
    }

    /// Returns `min.insync.replicas`, limited to the replication factor.
    fn min_isr(&self) -> usize {
        self.options.min_isr.min(self.followers.len() + 1)
    }

    /// Asserts the invariants that hold between steps.
    fn check_invariants(&self) {
        assert!(
            self.isr.contains(&self.node_id),
            "leader {} is not in its own ISR {:?}",
            self.node_id,
            self.isr
        );
        assert!(self.high_watermark <= self.log_end, "the high watermark is above the log end offset");
        assert!(
            self.epoch_start <= self.log_end,
            "the log end offset is below the start of the leader epoch"
        );
        assert!(!self.followers.contains_key(&self.node_id), "the leader is listed as its own follower");
        if let Some(pending) = &self.pending {
            assert!(pending.isr.contains(&self.node_id), "the proposed ISR does not contain the leader");
            assert!(pending.isr != self.isr, "the proposed ISR equals the committed ISR");
        }
    }
}

#[cfg(test)]
mod tests;
