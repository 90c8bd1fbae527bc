//! State batches, and how an update is merged into the existing ones.
//!
//! ```text
//!   existing   [0     available, 1 delivery      9] [10 acknowledged 14]
//!   changed              [4 acknowledged 6]
//!   result     [0      3][4 acknowledged 6][7    9] [10 acknowledged 14]
//! ```
//!
//! If batches overlap, the higher delivery count wins, and then the more advanced state. A repeated or
//! delayed write therefore never undoes progress, and a leader can safely retry a write whose response was
//! lost. Stored batches are ordered and disjoint, and adjacent ones differ.

use std::collections::BTreeMap;

/// Adjacent records with the same state and delivery count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PersistedStateBatch {
    /// The first offset.
    pub first: i64,
    /// The last offset, inclusive.
    pub last: i64,
    /// The state and delivery count of the records.
    pub progress: DeliveryProgress,
}

/// The delivery count and state of a record. In a merge, the greater value wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DeliveryProgress {
    /// The number of deliveries.
    pub delivery_count: i16,
    /// Kafka's value: 0 available, 2 acknowledged, 4 archived.
    pub delivery_state: i8,
}

impl PersistedStateBatch {
    /// Creates a batch, or returns `None` if the offsets are invalid.
    pub fn new(first: i64, last: i64, delivery_state: i8, delivery_count: i16) -> Option<Self> {
        let is_valid = 0 <= first && first <= last && last < i64::MAX;
        is_valid.then_some(Self {
            first,
            last,
            progress: DeliveryProgress { delivery_count, delivery_state },
        })
    }
}

/// Merges `changed` into `existing`, and drops everything below `start`.
pub fn merge(
    existing: &[PersistedStateBatch],
    changed: &[PersistedStateBatch],
    start: i64,
) -> Vec<PersistedStateBatch> {
    let mut merged: Vec<PersistedStateBatch> =
        existing.iter().filter_map(|batch| clip(batch, start)).collect();
    let changed: Vec<PersistedStateBatch> = changed.iter().filter_map(|batch| clip(batch, start)).collect();
    let ends =
        changed.iter().map(|batch| batch.first).min().zip(changed.iter().map(|batch| batch.last).max());
    if let Some((first, last)) = ends {
        // Include adjacent batches, which may have the same state. All others are unaffected.
        let from = merged.partition_point(|batch| batch.last + 1 < first);
        let to = merged.partition_point(|batch| batch.first <= last + 1);
        let swept = sweep(merged[from..to].iter().chain(&changed));
        merged.splice(from..to, swept);
    }
    let in_order = merged.windows(2).all(|pair| pair[0].last < pair[1].first);
    assert!(in_order, "state batches overlap");
    merged
}

/// Returns the part of a batch from `start` on.
fn clip(batch: &PersistedStateBatch, start: i64) -> Option<PersistedStateBatch> {
    (batch.last >= start).then(|| PersistedStateBatch { first: batch.first.max(start), ..*batch })
}

/// Returns the greatest state of each record, in batches of maximal length.
fn sweep<'a>(batches: impl Iterator<Item = &'a PersistedStateBatch>) -> Vec<PersistedStateBatch> {
    let mut edges: Vec<(i64, bool, DeliveryProgress)> = batches
        .flat_map(|batch| [(batch.first, true, batch.progress), (batch.last + 1, false, batch.progress)])
        .collect();
    edges.sort_unstable();
    let mut open: BTreeMap<DeliveryProgress, usize> = BTreeMap::new();
    let mut swept = Vec::new();
    let mut from = 0;
    for (at, is_start, progress) in edges {
        if let Some((&progress, _)) = open.last_key_value().filter(|_| at > from) {
            push(&mut swept, PersistedStateBatch { first: from, last: at - 1, progress });
        }
        from = at;
        let count = open.entry(progress).or_default();
        *count =
            if is_start { *count + 1 } else { count.checked_sub(1).expect("a batch ends after it starts") };
        if *count == 0 {
            open.remove(&progress);
        }
    }
    swept
}

/// Appends a batch, or extends the last one if it is adjacent and equal.
fn push(swept: &mut Vec<PersistedStateBatch>, next: PersistedStateBatch) {
    match swept.last_mut() {
        Some(last) if last.last + 1 == next.first && last.progress == next.progress => last.last = next.last,
        _ => swept.push(next),
    }
}

#[cfg(test)]
mod tests {
    use super::{DeliveryProgress, PersistedStateBatch, merge};

    /// Parses comma-separated batches in the form `FIRST-LAST STATE COUNT`.
    fn read(text: &str) -> Vec<PersistedStateBatch> {
        let batches = text.split(", ").filter(|batch| !batch.is_empty()).map(|batch| {
            let words: Vec<&str> = batch.split(' ').collect();
            let (first, last) = words[0].split_once('-').expect("FIRST-LAST");
            let number = |text: &str| text.parse().expect("a number");
            let (state, count) = (words[1].parse().expect("a state"), words[2].parse().expect("a count"));
            PersistedStateBatch::new(number(first), number(last), state, count).expect("valid offsets")
        });
        batches.collect()
    }

    fn write(batches: &[PersistedStateBatch]) -> String {
        let parts = batches.iter().map(|batch| {
            let DeliveryProgress { delivery_count, delivery_state } = batch.progress;
            format!("{}-{} {delivery_state} {delivery_count}", batch.first, batch.last)
        });
        parts.collect::<Vec<_>>().join(", ")
    }

    /// The expected results come from `PersisterStateBatchCombiner` of Kafka 4.4.0.
    #[track_caller]
    fn check(existing: &str, changed: &str, start: i64, outcome: &str) {
        assert_eq!(write(&merge(&read(existing), &read(changed), start)), outcome);
    }

    #[test]
    fn batches_are_merged_as_in_kafka() {
        check("", "5-9 0 1", 0, "5-9 0 1");
        check("0-9 0 1, 10-14 2 1", "4-6 2 1", 0, "0-3 0 1, 4-6 2 1, 7-9 0 1, 10-14 2 1");
        check("0-9 0 1", "10-19 0 1", 0, "0-19 0 1");
        check("0-9 0 1", "10-19 0 2", 0, "0-9 0 1, 10-19 0 2");
        check("0-9 2 1", "3-5 0 1", 0, "0-9 2 1");
        check("0-9 2 1", "3-5 0 2", 0, "0-2 2 1, 3-5 0 2, 6-9 2 1");
        check("0-9 0 1, 20-29 0 1", "10-19 0 1", 0, "0-29 0 1");
        check("0-9 0 1, 20-29 2 1", "5-24 4 3", 0, "0-4 0 1, 5-24 4 3, 25-29 2 1");
        check("0-9 0 1, 20-29 2 1", "", 5, "5-9 0 1, 20-29 2 1");
        check("0-9 0 1, 20-29 2 1", "", 25, "25-29 2 1");
        check("0-9 0 1, 20-29 2 1", "30-31 2 1", 30, "30-31 2 1");
        check("0-4 0 1, 6-9 0 1", "5-5 2 1, 5-5 0 1", 0, "0-4 0 1, 5-5 2 1, 6-9 0 1");
        check(
            "0-99 0 1",
            "10-19 2 1, 30-39 4 5, 50-50 0 2",
            0,
            "0-9 0 1, 10-19 2 1, 20-29 0 1, 30-39 4 5, 40-49 0 1, 50-50 0 2, 51-99 0 1",
        );
    }

    #[test]
    fn merge_keeps_the_greatest_state_of_each_record() {
        let mut rng = fastrand::Rng::with_seed(932);
        let random_batches = |rng: &mut fastrand::Rng, max: usize| -> Vec<PersistedStateBatch> {
            let batches = (0..rng.usize(0..=max)).map(|_| {
                let first = rng.i64(0..40);
                let state = [0, 2, 4][rng.usize(0..3)];
                PersistedStateBatch::new(first, first + rng.i64(0..12), state, rng.i16(1..4))
                    .expect("valid offsets")
            });
            batches.collect()
        };
        for _ in 0..20_000 {
            let start = rng.i64(0..20);
            let existing = merge(&[], &random_batches(&mut rng, 6), 0);
            let changed = random_batches(&mut rng, 3);
            let merged = merge(&existing, &changed, start);
            for at in 0..60 {
                let progress_at = |batches: &[PersistedStateBatch]| {
                    let covering = batches.iter().filter(|batch| batch.first <= at && at <= batch.last);
                    covering.map(|batch| batch.progress).max()
                };
                let expected =
                    (at >= start).then(|| progress_at(&existing).max(progress_at(&changed))).flatten();
                assert_eq!(
                    progress_at(&merged),
                    expected,
                    "{at} of {existing:?} and {changed:?} from {start}"
                );
            }
            let differ = |pair: &[PersistedStateBatch]| {
                pair[0].last + 1 < pair[1].first || pair[0].progress != pair[1].progress
            };
            assert!(merged.windows(2).all(differ), "{merged:?}");
        }
    }
}
