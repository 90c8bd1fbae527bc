//! Rebuilds a manifest from the segments in a partition's folder.
//!
//! The chain is built backward from the local log, so that it has the local log's history: leader epochs never
//! decrease along it, and each segment was uploaded before the next. A chain that would strand older segments behind a hole is rejected.

use std::collections::BTreeSet;

use model::{LeaderEpoch, Offset, Timestamp};

use crate::gap::Gap;
use crate::manifest::{Manifest, RemoteEpochs, RemoteSegment};

/// A segment as its own object describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoveredSegment {
    /// Its entry for the manifest.
    pub segment: RemoteSegment,
    /// The leader epochs of its records.
    pub epochs: RemoteEpochs,
}

impl Manifest {
    /// Builds a chain of `candidates` backward from the local log start offset, whose epoch is `local_epoch`,
    /// to the start of `self` at most. Retention of a segment without timestamps, as in message format 0, starts
    /// at `now`. Candidates outside the chain, and `others`, may belong to another history: they are listed as diverged.
    pub fn rebuild(
        &self,
        mut candidates: Vec<RecoveredSegment>,
        others: Vec<RemoteSegment>,
        local: Offset,
        local_epoch: Option<LeaderEpoch>,
        now: Timestamp,
    ) -> Result<Self, Gap> {
        candidates.retain(|it| it.segment.end > self.start);
        let dated = |segment: RemoteSegment| {
            let max_timestamp = Some(segment.max_timestamp).filter(|it| it.get() >= 0).unwrap_or(now);
            RemoteSegment { max_timestamp, ..segment }
        };
        let all: Vec<_> = candidates.iter().map(|it| it.segment).chain(others).map(dated).collect();
        candidates.sort_by_key(|it| it.segment.end);
        let (mut chain, mut overlapping) = (Vec::<RecoveredSegment>::new(), Vec::new());
        let (mut cursor, mut epoch) = (local, local_epoch);
        while cursor > self.start {
            overlapping.extend(candidates.drain(candidates.partition_point(|it| it.segment.end < cursor)..));
            overlapping.retain(|it| it.segment.base() < cursor);
            let last = Offset::new(cursor.get() - 1);
            let fitting =
                overlapping.iter().filter(|it| epoch.is_none() || it.epochs.epoch_at(last) <= epoch);
            let uploaded = |it: &RecoveredSegment| (it.segment.id.epoch, it.segment.id.upload_time());
            let is_earlier = |it| chain.last().is_none_or(|later| uploaded(it) <= uploaded(later));
            let Some(next) = fitting.max_by_key(|&it| (is_earlier(it), uploaded(it))) else {
                break;
            };
            // The last one is not truncated: the local log may start within a batch.
            let end = if chain.is_empty() { next.segment.end } else { cursor };
            (cursor, epoch) = (next.segment.base(), next.epochs.epoch_at(next.segment.base()));
            chain.push(RecoveredSegment {
                segment: RemoteSegment { end, ..dated(next.segment) },
                epochs: next.epochs.clone(),
            });
        }
        if cursor > self.start && (chain.is_empty() || !candidates.is_empty() || !overlapping.is_empty()) {
            let from = candidates.last().map_or(self.start, |it| it.segment.end);
            return Err(Gap::NoSegment { from, to: cursor });
        }
        let mut rebuilt = Self { trash: self.trash.clone(), ..Self::new(self.start.max(cursor)) };
        for RecoveredSegment { segment, epochs } in chain.into_iter().rev() {
            let within = epochs.starts().iter().copied().filter(|&(_, start)| start < segment.end);
            rebuilt.add(segment, &RemoteEpochs::new(within));
        }
        rebuilt.add_diverged(self.diverged.iter().copied().chain(all));
        // The chain may have taken segments back that were listed as diverged.
        let diverged: BTreeSet<_> = rebuilt.diverged.iter().map(|it| it.id).collect();
        rebuilt
            .trash
            .retain_mut(|it| !it.is_diverged() || it.retain_segments(|it| diverged.contains(&it.id)));
        Ok(rebuilt)
    }

    /// The segments that have records below `offset`, as a manifest.
    pub fn below(&self, offset: Offset) -> Self {
        let count = self.segments.partition_point(|segment| self.start.max(segment.base()) < offset);
        Self { segments: self.segments[..count].to_vec(), ..Self::new(self.start) }
    }
}

#[cfg(test)]
mod tests {
    use model::{LeaderEpoch, Offset, Timestamp};

    use super::RecoveredSegment;
    use crate::manifest::tests::{format_segments, manifest};
    use crate::manifest::{Manifest, RemoteEpochs};

    const NOW: Timestamp = Timestamp::new(1000);

    /// Rebuilds from segments given as (offsets, epoch), for a local log that starts at offset 30 in epoch 3.
    fn check(start: i64, candidates: &[(&str, i32)], expected: &str) {
        let recovered = |&(range, epoch): &(&str, i32)| {
            let mut segment = manifest(range, &[]).segments()[0];
            segment.id.epoch = LeaderEpoch::new(epoch);
            RecoveredSegment { segment, epochs: RemoteEpochs::new([(segment.id.epoch, segment.base())]) }
        };
        let candidates = candidates.iter().map(recovered).collect();
        let rebuilt = Manifest::new(Offset::new(start)).rebuild(
            candidates,
            Vec::new(),
            Offset::new(30),
            Some(LeaderEpoch::new(3)),
            NOW,
        );
        let shown = rebuilt.map(|it| {
            let diverged = if it.diverged().is_empty() { "" } else { ", diverged: " };
            let [segments, others] = [it.segments(), it.diverged()].map(format_segments);
            format!("from {}: {segments}{diverged}{others}", it.start())
        });
        assert_eq!(shown.unwrap_or_else(|gap| gap.to_string()), expected);
    }

    #[test]
    fn overlapping_uploads_of_several_leaders_become_one_chain() {
        let uploads = [("0..10", 1), ("10..20", 1), ("10..25", 2), ("20..35", 3)];
        check(0, &uploads, "from 0: 0..10 10..20 20..35, diverged: 10..20 10..25");
        check(0, &[("10..20", 1), ("20..30", 1)], "from 10: 10..20 20..30");
    }

    #[test]
    fn a_later_upload_of_another_history_is_not_chained_but_stays_listed() {
        let recovered = |(range, attempt): (&str, u64)| {
            let mut segment = manifest(range, &[]).segments()[0];
            segment.id.attempt = attempt;
            RecoveredSegment { segment, epochs: RemoteEpochs::new([(segment.id.epoch, segment.base())]) }
        };
        let candidates = [("0..10", 1), ("10..20", 2), ("0..12", 3)].map(recovered).to_vec();
        let others = vec![recovered(("12..40", 4)).segment];
        let rebuilt =
            Manifest::default().rebuild(candidates, others, Offset::new(20), None, NOW).expect("no gap");
        assert_eq!(
            [rebuilt.segments(), rebuilt.diverged()].map(format_segments),
            ["0..10 10..20", "0..12 12..40"]
        );
    }

    #[test]
    fn a_segment_without_timestamps_does_not_expire_at_once() {
        let epochs = |base| RemoteEpochs::new([(LeaderEpoch::new(0), base)]);
        let found = manifest("0..10@-1 10..20@7", &[]);
        let found = found
            .segments()
            .iter()
            .map(|&segment| RecoveredSegment { segment, epochs: epochs(segment.base()) });
        let rebuilt =
            Manifest::new(Offset::ZERO).rebuild(found.collect(), Vec::new(), Offset::new(20), None, NOW);
        let timestamps: Vec<_> =
            rebuilt.expect("no gap").segments().iter().map(|it| it.max_timestamp).collect();
        assert_eq!(timestamps, [NOW, Timestamp::new(7)]);
    }

    #[test]
    fn deleted_records_do_not_return() {
        check(15, &[("0..10", 1), ("10..20", 1), ("20..30", 1)], "from 15: 10..20 20..30");
        check(30, &[("0..10", 1)], "from 30: ");
    }

    #[test]
    fn a_hole_or_a_foreign_history_is_reported() {
        let hole = "no segment has the records from offset 10 up to offset 20";
        check(0, &[("0..10", 1), ("20..30", 1)], hole);
        check(0, &[("0..10", 1), ("10..20", 9), ("20..30", 1)], hole);
        check(0, &[], "no segment has the records from offset 0 up to offset 30");
    }
}
