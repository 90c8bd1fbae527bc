//! Reads from one partition's local log, for consumers and followers.

use log::transactions::AbortedTxn;
use log::{FileSlice, Log, LogError};
use model::{BrokerEpoch, LeaderEpoch, Millis, NodeId, Offset, is_planted};
use replica::{EpochEnd, EpochValidation, LeaderInput, ReplicaRole};

use super::{PartitionActions, PartitionError, PartitionState};

/// The parameters of a read from one partition.
#[derive(Clone, Copy, Debug)]
pub struct ReadParams {
    /// The fetch offset.
    pub offset: Offset,
    /// The reader's current leader epoch.
    pub current_epoch: Option<LeaderEpoch>,
    /// The epoch of the last record that the reader fetched.
    pub last_epoch: Option<LeaderEpoch>,
    /// The follower's log start offset; `None` for consumers.
    pub log_start: Option<Offset>,
    /// The size limit.
    pub bytes_max: usize,
    /// Whether to return the first batch even if it exceeds the limit.
    pub at_least_one: bool,
    /// Whether to stop at the last stable offset (`isolation.level=read_committed`).
    pub is_read_committed: bool,
    /// Whether the read may block on disk IO.
    pub may_block: bool,
}

impl ReadParams {
    /// Returns the parameters of a blocking read by the leader of `epoch` itself, of at least one batch.
    pub fn for_leader(epoch: LeaderEpoch, offset: Offset, bytes_max: usize) -> Self {
        Self {
            offset,
            current_epoch: Some(epoch),
            last_epoch: None,
            log_start: None,
            bytes_max,
            at_least_one: true,
            is_read_committed: false,
            may_block: true,
        }
    }
}

/// The follower that sent a fetch.
#[derive(Clone, Copy, Debug)]
pub struct FetchingFollower {
    /// The follower.
    pub node: NodeId,
    /// The broker epoch in its request.
    pub broker_epoch: Option<BrokerEpoch>,
    /// Whether the metadata allows it to join the ISR.
    pub eligible: bool,
    /// Whether its broker is degraded, so that some of its replicas must stay outside the ISR.
    pub is_degraded: bool,
}

/// The result of a read.
pub struct LogReadResult {
    /// The high watermark.
    pub high_watermark: Offset,
    /// The last stable offset.
    pub last_stable: Offset,
    /// The log start offset.
    pub log_start: Offset,
    /// The point at which the reader's log diverges from this one. If set, there are no records.
    pub diverging: Option<EpochEnd>,
    /// The records.
    pub records: Option<FileSlice>,
    /// The aborted transactions among the records, for `read_committed` consumers.
    pub aborted: Vec<AbortedTxn>,
    /// Whether the reader has caught up.
    pub is_at_end: bool,
    /// Whether records were withheld because locating them may block on disk IO. See [`super::Partition::prefetch`].
    pub is_cold: bool,
}

impl PartitionState {
    /// Returns the log and the high watermark if this broker may serve a consumer: as the leader, or as a
    /// follower if the consumer supports follower fetching (KIP-392).
    pub(super) fn log_for_consumer(
        &mut self,
        epoch: Option<LeaderEpoch>,
        allows_follower: bool,
    ) -> Result<(&mut Log, Offset), PartitionError> {
        self.check_epoch(epoch)?;
        match self.replica.role() {
            ReplicaRole::Follower(follower) if allows_follower => {
                let high_watermark = follower.high_watermark();
                Ok((self.log.as_mut().ok_or(PartitionError::Offline)?, high_watermark))
            }
            _ => self.as_leader().map(|(log, leader)| (log, leader.high_watermark())),
        }
    }

    /// Reads for a consumer, up to the high watermark. A follower serves the read only if `allows_follower`.
    pub fn read_as_consumer(
        &mut self,
        now: Millis,
        params: &ReadParams,
        allows_follower: bool,
    ) -> Result<LogReadResult, PartitionError> {
        self.used_at = Some(now);
        if self.settings.topic.remote.is_enabled {
            return self.read_tiered(now, params, allows_follower);
        }
        let (log, high_watermark) = self.log_for_consumer(params.current_epoch, allows_follower)?;
        if params.offset < log.start_offset() {
            log.check_start_confirmed()?;
        }
        let upper = if is_planted!(ReadAboveWatermark) { log.end_offset() } else { high_watermark };
        read_records(log, params, high_watermark, upper)
    }

    /// Reads for a follower, up to the log end offset. The follower's position is updated only if its log has
    /// not diverged, and only if `updates_position`, so that a retried read does not update it twice. The caller
    /// must run `actions` even if the read fails.
    pub fn read_as_follower(
        &mut self,
        now: Millis,
        reader: FetchingFollower,
        params: &ReadParams,
        updates_position: bool,
        actions: &mut PartitionActions,
    ) -> Result<LogReadResult, PartitionError> {
        self.used_at = Some(now);
        let is_incomplete = self.lacks_oldest_records();
        let limit = self.moving.as_ref().and_then(|it| it.read_limit(reader.node));
        let (log, leader) = self.as_leader_in(params.current_epoch)?;
        if !leader.is_follower(reader.node) {
            return Err(PartitionError::NotLeader);
        }
        if let Some(diverging) = divergence(log, params) {
            if Some(diverging.epoch) < params.last_epoch {
                // The follower would truncate all of that epoch, which a repair may need.
                log.check_epochs_known(diverging.end)?;
            }
            let high_watermark = leader.high_watermark();
            let log_start = log.start_offset();
            let diverging = Some(diverging);
            let last_stable = log.last_stable_offset(high_watermark);
            let (records, aborted) = (None, Vec::new());
            let (is_at_end, is_cold) = (false, false);
            let result = LogReadResult {
                high_watermark,
                last_stable,
                log_start,
                diverging,
                records,
                aborted,
                is_at_end,
                is_cold,
            };
            return Ok(result);
        }
        if is_incomplete && params.offset < log.start_offset() {
            // A copy of this log would pass for complete, and make the intact replicas delete their oldest records.
            return Err(PartitionError::NotLeader);
        }
        if params.offset < log.start_offset() || params.offset > log.end_offset() {
            return Err(LogError::OutOfRange {
                requested: params.offset,
                start: log.start_offset(),
                end: log.end_offset(),
            }
            .into());
        }
        let mut effects = Vec::new();
        let mut has_start_changed = false;
        let FetchingFollower { node: from, broker_epoch, eligible, .. } = reader;
        // It may have missed a DeleteRecords, whose records it would serve as the leader.
        let awaits_start =
            log.has_inherited_start() && params.log_start.is_some_and(|it| it < log.start_offset());
        let eligible = eligible && !awaits_start;
        if updates_position {
            has_start_changed =
                params.log_start.is_some_and(|start| leader.update_follower_log_start(from, start));
            leader.step(
                now,
                LeaderInput::FollowerFetched { from, broker_epoch, fetch_offset: params.offset, eligible },
                &mut effects,
            );
        }
        let (high_watermark, end) = (leader.high_watermark(), log.end_offset());
        let is_catching_up = leader.isr().all(|node| node != from);
        let upper = limit.map_or(end, |limit| limit.clamp(params.offset, end));
        *actions = PartitionActions::from_effects(effects);
        actions.wake |= has_start_changed;
        let log_start = log.start_for_followers();
        Ok(LogReadResult { log_start, ..read(log, params, high_watermark, upper, is_catching_up)? })
    }
}

fn divergence(log: &mut Log, params: &ReadParams) -> Option<EpochEnd> {
    let last = params.last_epoch.filter(|_| !is_planted!(DivergenceIgnored))?;
    match EpochValidation::validate(
        last,
        params.offset,
        PartitionState::epoch_end(log, last),
        log.start_offset(),
    ) {
        EpochValidation::Consistent => None,
        EpochValidation::Diverged(end) => Some(end),
    }
}

/// Reads for a consumer. See [`Log::skip_empty_batches`].
pub(super) fn read_records(
    log: &mut Log,
    params: &ReadParams,
    high_watermark: Offset,
    upper: Offset,
) -> Result<LogReadResult, PartitionError> {
    let first = read(log, params, high_watermark, upper, false)?;
    if !first.records.as_ref().is_some_and(FileSlice::is_skippable) {
        return Ok(first);
    }
    let end = if params.is_read_committed { first.last_stable } else { upper };
    let offset = log.skip_empty_batches(params.offset..end);
    read(log, &ReadParams { offset, last_epoch: None, ..*params }, high_watermark, upper, false)
}

fn read(
    log: &mut Log,
    params: &ReadParams,
    high_watermark: Offset,
    upper: Offset,
    checks_headers: bool,
) -> Result<LogReadResult, PartitionError> {
    let diverging = divergence(log, params);
    let last_stable = log.last_stable_offset(high_watermark);
    let upper = if params.is_read_committed { upper.min(last_stable) } else { upper };
    let has_records =
        diverging.is_none() && params.offset < upper && (params.bytes_max > 0 || params.at_least_one);
    let is_cold = has_records
        && !params.may_block
        && !log.is_cached(params.offset, params.bytes_max, params.is_read_committed);
    let (records, aborted) = match params.is_read_committed {
        _ if is_cold || diverging.is_some() => (None, Vec::new()),
        true => {
            let read = log.read_committed(params.offset, params.bytes_max, upper, params.at_least_one)?;
            read.map_or((None, Vec::new()), |(slice, aborted)| (Some(slice), aborted))
        }
        false if checks_headers => {
            (log.read_checked(params.offset, params.bytes_max, upper, params.at_least_one)?, Vec::new())
        }
        false => (log.read(params.offset, params.bytes_max, upper, params.at_least_one)?, Vec::new()),
    };
    let is_at_end = diverging.is_none() && params.offset >= upper;
    let log_start = log.start_offset();
    Ok(LogReadResult {
        high_watermark,
        last_stable,
        log_start,
        diverging,
        records,
        aborted,
        is_at_end,
        is_cold,
    })
}
