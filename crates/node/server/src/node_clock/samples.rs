//! The clocks that the nodes have sent to the collector, and their median.
//!
//! Invariant: the cluster's time is a median that the missing clocks cannot change, or else a time that a node has kept.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::{Millis, NodeId, is_planted};

use super::reference::{TOLERANCE_MS, agree};

/// The time for which a sample is used. It spans a few missed exchanges.
const LIFETIME: Duration = Duration::from_secs(5);
/// Far more nodes than a cluster has.
const SAMPLES_MAX: usize = 4_096;

/// The wall clock of one node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sample {
    pub(super) offset: i64,
    /// The time that its node last received from other nodes. A clock that has jumped differs from it.
    pub(super) kept: Option<i64>,
    /// Whether its node is in a dispute. Only a majority ends one, so that a restart cannot.
    pub(super) is_disputed: bool,
}

/// The result of a comparison, as offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Median {
    /// The cluster's time.
    Cluster(i64),
    /// A majority of the nodes has reached `earlier`, but at least half of the received clocks have reached `later`.
    Tie { earlier: i64, later: i64 },
    /// A time without a majority. It can confirm a node's time, but not move it.
    Minority(i64),
}

/// The last sample of each other node, with the time of its arrival.
#[derive(Default)]
pub(super) struct ClockSamples(BTreeMap<NodeId, (Sample, Millis)>);

impl Sample {
    fn is_confirmed(self) -> bool {
        self.kept.is_some_and(|kept| agree(kept, self.offset))
    }
}

impl Median {
    /// Returns the offsets of a response: two candidates, or one without a majority.
    pub(super) fn encode(self) -> Vec<i64> {
        match self {
            Self::Cluster(offset) => vec![offset, offset],
            Self::Tie { earlier, later } => vec![earlier, later],
            Self::Minority(offset) => vec![offset],
        }
    }

    pub(super) fn decode(offsets: &[i64]) -> Option<Self> {
        match *offsets {
            [earlier, later] if earlier < later => Some(Self::Tie { earlier, later }),
            [offset, _] => Some(Self::Cluster(offset)),
            [offset] => Some(Self::Minority(offset)),
            _ => None,
        }
    }
}

impl ClockSamples {
    pub(super) fn record(&mut self, node: NodeId, sample: Sample, now: Millis) {
        if self.0.len() < SAMPLES_MAX {
            self.0.insert(node, (sample, now));
        }
    }

    /// Returns the median of the recent samples and `own` for the node of `receiver`, or `None` if there is no other clock.
    /// `peers` are the other registered nodes. A sender that is not registered yet is counted with them.
    /// `expected` is the offset of this node's reference time.
    pub(super) fn median(
        &mut self,
        own: Sample,
        receiver: Sample,
        expected: i64,
        peers: &BTreeSet<NodeId>,
        now: Millis,
    ) -> Option<Median> {
        self.0.retain(|_, (_, received_at)| now.since(*received_at) <= LIFETIME);
        if self.0.is_empty() {
            return None;
        }
        let mut samples: Vec<Sample> = self.0.values().map(|(sample, _)| *sample).chain([own]).collect();
        samples.sort_by_key(|sample| sample.offset);
        if is_planted!(SlowestClockWins) {
            return Some(Median::Cluster(samples[0].offset));
        }
        let nodes = samples.len() + peers.iter().filter(|id| !self.0.contains_key(id)).count();
        let (majority, middle) = (nodes / 2 + 1, samples[samples.len() / 2].offset);
        // The latest time that a majority has reached.
        let reached = samples.len().checked_sub(majority).map(|index| samples[index].offset);
        let kept = kept_time(&samples).filter(|_| !samples.iter().any(|it| it.is_disputed));
        Some(match (reached, kept) {
            (Some(offset), _) if agree(offset, samples[majority - 1].offset) => Median::Cluster(offset),
            // Otherwise a clock that drifts would confirm itself, and take the time with it.
            (_, Some(kept)) if receiver.is_confirmed() => Median::Minority(kept),
            (_, Some(kept)) => Median::Cluster(kept),
            (Some(earlier), None) if !agree(earlier, middle) => Median::Tie { earlier, later: middle },
            (_, None) => {
                // This time sets timestamps, so clocks that have gone back must not outvote a later one.
                let earliest = middle.max(expected - TOLERANCE_MS);
                Median::Minority(
                    samples.iter().find(|it| it.offset >= earliest).map_or(middle, |it| it.offset),
                )
            }
        })
    }
}

/// Returns the earliest of the confirmed clocks, if they agree. If there is none, a node whose clock has jumped confirms
/// the clock of a node that has restarted.
fn kept_time(sorted: &[Sample]) -> Option<i64> {
    let mut confirmed = sorted.iter().filter(|it| it.is_confirmed()).map(|it| it.offset);
    let Some(earliest) = confirmed.next() else {
        let kept = || sorted.iter().filter_map(|it| it.kept);
        let (first, last) = kept().min().zip(kept().max())?;
        return sorted.iter().map(|it| it.offset).find(|it| agree(first, *it) && agree(last, *it));
    };
    confirmed.all(|it| agree(earliest, it)).then_some(earliest)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each clock is an offset in seconds, with `!` if it is confirmed, `*` if it has jumped from 0, `~` if its node is in
    /// a dispute, or `?` if it is missing. The first is the controller's, which also receives the result.
    fn median(clocks: &str, age_ms: u64) -> Option<Median> {
        let mut clocks = clocks.split(' ').map(|it| {
            let offset = it.trim_end_matches(['!', '*', '~']).parse::<i64>().ok()? * 1_000;
            let kept = it.ends_with('!').then_some(offset).or(it.ends_with('*').then_some(0));
            Some(Sample { offset, kept, is_disputed: it.ends_with('~') })
        });
        let own = clocks.next().flatten().expect("a clock");
        let (mut samples, mut peers) = (ClockSamples::default(), BTreeSet::new());
        for (node, sample) in (2..).zip(clocks) {
            peers.insert(NodeId::new(node));
            if let Some(sample) = sample {
                samples.record(NodeId::new(node), sample, Millis::new(0));
            }
        }
        Median::decode(&samples.median(own, own, 0, &peers, Millis::new(age_ms))?.encode())
    }

    #[track_caller]
    fn check(cases: &[&str], expected: Median) {
        for clocks in cases {
            assert_eq!(median(clocks, 0), Some(expected), "{clocks}");
        }
    }

    #[test]
    fn a_majority_sets_the_time() {
        check(
            &["99 0 0", "0 -99 0", "99! 0 0", "0 0 1 99", "-99 0 1 1", "0 3!", "0 0 ?"],
            Median::Cluster(0),
        );
    }

    #[test]
    fn without_a_majority_a_clock_that_has_not_jumped_wins() {
        check(&["99 0!", "-99 0!", "99 99 0! ?", "99 99 0! 1", "-99 -99 0! ? ? ?"], Median::Cluster(0));
        check(&["0! 99", "0! -99", "0! 99 99 ? ? ?"], Median::Minority(0));
    }

    #[test]
    fn a_node_whose_clock_has_jumped_confirms_one_that_has_restarted() {
        check(&["0 99*", "99* 0", "0 -99*", "0 99* ?"], Median::Cluster(0));
        check(&["50 99*"], Median::Tie { earlier: 50_000, later: 99_000 });
    }

    #[test]
    fn only_a_majority_ends_a_dispute() {
        check(&["0! 99~", "99~ 0!", "0 99~", "99! 0~"], Median::Tie { earlier: 0, later: 99_000 });
        check(&["0! 1~", "0 99~ 0"], Median::Cluster(0));
    }

    #[test]
    fn the_first_clocks_to_arrive_do_not_set_the_time() {
        check(&["99 99 ? ?", "99 99 0 ? ? ?", "99 99 200 ?"], Median::Minority(99_000));
        check(&["99 0", "99! 0!", "99 99 0 ?", "99 99 0 0"], Median::Tie { earlier: 0, later: 99_000 });
    }

    #[test]
    fn without_a_majority_clocks_that_have_gone_back_set_no_timestamps() {
        check(&["-99 -99 7 ?", "-99 -99 7 ? ? ?"], Median::Minority(7_000));
    }

    #[test]
    fn the_controllers_clock_alone_is_not_the_clusters_time() {
        assert_eq!(median("0!", 0), None);
        assert_eq!(median("0! 0! 0!", 6_000), None);
    }
}
