//! Follower state of one partition: log truncation and the high watermark.
//!
//! When a follower's log diverges from the leader's, the fetch response contains the latest epoch that both
//! logs may share and its end offset on the leader (the diverging epoch of KIP-595, with the rules of KIP-101
//! and KIP-279). The follower truncates its log there. It never truncates to its high watermark, which lags
//! behind the leader's: that would lose acknowledged records.

use std::ops::Range;

use model::{LeaderEpoch, NodeId, Offset};

/// A leader epoch and its end offset: the first offset of the next epoch, or the log end offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochEnd {
    /// The leader epoch.
    pub epoch: LeaderEpoch,
    /// The offset after the epoch's last record.
    pub end: Offset,
}

/// The result of validating a follower's fetch offset and last fetched epoch against the leader's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EpochValidation {
    /// The follower's log is a prefix of the leader's.
    Consistent,
    /// The logs diverge. They share at most the records up to the end of this epoch.
    Diverged(EpochEnd),
}

/// The truncation that a diverging epoch requires of a follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Divergence {
    /// The new log end offset.
    pub truncate_to: Offset,
}

/// The action of a follower whose fetch offset is out of range on the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OutOfRangeAction {
    /// Truncate the log to this offset.
    Truncate(Offset),
    /// The logs do not overlap: delete the whole log and restart it at this offset.
    RestartAt(Offset),
    /// The fetch offset is in range again: fetch from the same offset.
    Retry,
}

/// The state of a follower.
#[derive(Debug)]
pub struct Follower {
    leader: NodeId,
    epoch: LeaderEpoch,
    high_watermark: Offset,
}

impl Follower {
    /// A follower of `leader` in `epoch`.
    pub fn new(leader: NodeId, epoch: LeaderEpoch, high_watermark: Offset) -> Self {
        Self { leader, epoch, high_watermark }
    }

    /// Returns the leader to fetch from.
    pub fn leader(&self) -> NodeId {
        self.leader
    }

    /// Returns the leader epoch to send in each fetch.
    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// Returns the last high watermark received from the leader, limited to the log end offset.
    pub fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// Updates the high watermark after an append or a truncation that left the log at `log_end`. Only a
    /// truncation can lower it.
    pub fn update_high_watermark(&mut self, leader_high_watermark: Offset, log_end: Offset) {
        let highest = self.high_watermark.max(leader_high_watermark);
        self.high_watermark = highest.min(log_end);
    }
}

impl EpochValidation {
    /// Checks, on the leader, whether a follower's log that ends at `fetch_offset` in `last_epoch` is a
    /// prefix of the leader's log.
    ///
    /// `local` is the leader's end of the latest epoch that is not above `last_epoch`, or `None` if the
    /// leader has no such epoch.
    pub fn validate(
        last_epoch: LeaderEpoch,
        fetch_offset: Offset,
        local: Option<EpochEnd>,
        log_start: Offset,
    ) -> Self {
        match local {
            Some(shared) if shared.epoch < last_epoch || shared.end < fetch_offset => Self::Diverged(shared),
            Some(_) => Self::Consistent,
            // The leader has deleted all of the follower's records, so there is nothing to compare. A
            // diverging epoch would truncate nothing and repeat forever. The follower either continues at the
            // log start offset or gets OFFSET_OUT_OF_RANGE.
            None if fetch_offset <= log_start => Self::Consistent,
            // The follower has offsets of this log in an epoch that precedes the log, so those records
            // differ.
            None => Self::Diverged(EpochEnd { epoch: last_epoch, end: log_start }),
        }
    }
}

impl Divergence {
    /// Computes, on the follower, the truncation offset for the diverging epoch `leader`.
    ///
    /// `local` is the follower's end of the latest epoch that is not above `leader.epoch`, or `None` if the
    /// follower has no such epoch.
    pub fn resolve(leader: EpochEnd, local: Option<EpochEnd>, log_start: Offset, log_end: Offset) -> Self {
        let truncate_to = match local {
            Some(shared) if shared.epoch == leader.epoch => leader.end.min(shared.end),
            // The follower does not have the leader's epoch, so it truncates to the end of the previous one.
            // The next fetch sends that older epoch for the leader to validate (KIP-279).
            Some(shared) => shared.end,
            None => leader.end,
        };
        Self { truncate_to: truncate_to.clamp(log_start, log_end) }
    }
}

impl OutOfRangeAction {
    /// Chooses the action from the offset ranges of both logs.
    ///
    /// After a power failure, the leader's log may end before the follower's starts. A truncation would stop
    /// at the follower's log start offset, which is still out of range, so the log restarts instead.
    pub fn resolve(local: Range<Offset>, leader: Range<Offset>) -> Self {
        if leader.end < local.start || leader.start > local.end {
            Self::RestartAt(leader.start)
        } else if leader.end < local.end {
            Self::Truncate(leader.end)
        } else {
            Self::Retry
        }
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use model::{LeaderEpoch, NodeId, Offset};

    use super::{Divergence, EpochEnd, EpochValidation, Follower, OutOfRangeAction};

    /// A log as a list of (epoch, start offset) and its end offset.
    struct Log {
        epochs: &'static [(i32, i64)],
        end: i64,
    }

    impl Log {
        fn end_of(&self, epoch: LeaderEpoch) -> Option<EpochEnd> {
            let index = self.epochs.iter().rposition(|&(entry, _)| entry <= epoch.get())?;
            let end = self.epochs.get(index + 1).map_or(self.end, |&(_, start)| start);
            Some(EpochEnd { epoch: LeaderEpoch::new(self.epochs[index].0), end: Offset::new(end) })
        }
    }

    /// Validates and truncates until both logs agree, and checks the truncation offsets.
    fn check(leader: &Log, mut follower: Log, expected: &[i64]) {
        let mut truncations = Vec::new();
        for _ in 0..10 {
            let Some(&(last, _)) = follower.epochs.iter().rfind(|&&(_, start)| start < follower.end) else {
                break;
            };
            let last = LeaderEpoch::new(last);
            let fetch_offset = Offset::new(follower.end);
            match EpochValidation::validate(last, fetch_offset, leader.end_of(last), Offset::ZERO) {
                EpochValidation::Consistent => break,
                EpochValidation::Diverged(diverging) => {
                    let local = follower.end_of(diverging.epoch);
                    let divergence = Divergence::resolve(diverging, local, Offset::ZERO, fetch_offset);
                    assert!(
                        divergence.truncate_to < fetch_offset,
                        "a divergence that truncates nothing would repeat forever"
                    );
                    follower.end = divergence.truncate_to.get();
                    truncations.push(follower.end);
                }
            }
        }
        assert_eq!(truncations, expected);
    }

    #[test]
    fn prefix_of_leader_log_is_not_truncated() {
        check(&Log { epochs: &[(0, 0), (2, 10)], end: 20 }, Log { epochs: &[(0, 0)], end: 7 }, &[]);
        check(&Log { epochs: &[(0, 0)], end: 20 }, Log { epochs: &[(0, 0)], end: 20 }, &[]);
    }

    #[test]
    fn uncommitted_tail_is_truncated_at_next_epoch_start() {
        check(&Log { epochs: &[(0, 0), (1, 10)], end: 20 }, Log { epochs: &[(0, 0)], end: 15 }, &[10]);
    }

    #[test]
    fn epoch_unknown_to_leader_is_truncated_entirely() {
        check(
            &Log { epochs: &[(0, 0), (2, 10)], end: 20 },
            Log { epochs: &[(0, 0), (1, 10)], end: 18 },
            &[10],
        );
    }

    #[test]
    fn interleaved_epochs_converge_in_several_rounds() {
        // KIP-279: fast leader changes leave each replica with epochs that the other does not have.
        check(
            &Log { epochs: &[(1, 0), (3, 5), (6, 30)], end: 40 },
            Log { epochs: &[(1, 0), (2, 8), (4, 12), (5, 20)], end: 25 },
            &[12, 5],
        );
    }

    #[test]
    fn epoch_older_than_leader_log_diverges_only_past_log_start() {
        let epoch = LeaderEpoch::new(1);
        let local = |fetch_offset: i64| {
            EpochValidation::validate(epoch, Offset::new(fetch_offset), None, Offset::new(100))
        };
        assert_eq!(local(101), EpochValidation::Diverged(EpochEnd { epoch, end: Offset::new(100) }));
        assert_eq!(
            (local(100), local(5)),
            (EpochValidation::Consistent, EpochValidation::Consistent),
            "there is nothing to truncate"
        );
    }

    #[test]
    fn out_of_range_follower_truncates_or_restarts() {
        let check = |local: Range<i64>, leader: Range<i64>, outcome| {
            let log = |log: Range<i64>| Offset::new(log.start)..Offset::new(log.end);
            assert_eq!(OutOfRangeAction::resolve(log(local.clone()), log(leader)), outcome, "{local:?}");
        };
        check(0..20, 0..15, OutOfRangeAction::Truncate(Offset::new(15)));
        check(0..20, 30..40, OutOfRangeAction::RestartAt(Offset::new(30)));
        check(228..240, 0..0, OutOfRangeAction::RestartAt(Offset::ZERO));
        check(228..228, 10..90, OutOfRangeAction::RestartAt(Offset::new(10)));
        check(0..20, 5..25, OutOfRangeAction::Retry);
    }

    #[test]
    fn high_watermark_follows_leader_up_to_log_end() {
        let mut follower = Follower::new(NodeId::new(1), LeaderEpoch::new(0), Offset::new(3));
        follower.update_high_watermark(Offset::new(9), Offset::new(7));
        assert_eq!(follower.high_watermark(), Offset::new(7));
        follower.update_high_watermark(Offset::new(2), Offset::new(8));
        assert_eq!(follower.high_watermark(), Offset::new(7), "a stale response does not lower it");
        follower.update_high_watermark(Offset::ZERO, Offset::new(4));
        assert_eq!(follower.high_watermark(), Offset::new(4), "a truncation lowers it");
    }
}
