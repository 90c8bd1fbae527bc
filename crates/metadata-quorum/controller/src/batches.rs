//! Packs the records of decisions into batches of the metadata log.
//!
//! A batch is one Raft append, so it commits entirely or not at all. Its size is bounded, because the quorum
//! replicates and replays it in one step, between two heartbeats.
//!
//! A large decision is split if it is divisible. Every prefix of such a decision is a safe state, which the
//! sender's retry or the next controller ([`crate::resume`]) completes. Metadata transactions (KIP-868) are
//! not used for this, because a controller of an earlier release would never abort one that a failover left
//! open.
//!
//! Invariant: the records of an atomic decision are in one batch, even if they exceed the limit.

use std::collections::VecDeque;

use model::Offset;
use record_schemas::EncodeError;
use record_schemas::metadata::{MetadataRecord, MetadataVersion};

use crate::decision::Atomicity;

/// The size of a sequence of records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BatchSize {
    /// The number of records.
    pub records: usize,
    /// The total size of their encoded values.
    pub bytes: usize,
}

impl BatchSize {
    /// The size at which a new batch starts: Kafka's record count, and a byte size that reaches a follower
    /// within a heartbeat interval. It is far below the append limit, which leaves headroom if a
    /// `metadata.version` upgrade makes records larger.
    pub const LIMIT: Self = Self { records: 10_000, bytes: 1 << 20 };

    /// Returns the size of each record when encoded for `version`.
    pub fn measure_each(
        records: &[MetadataRecord],
        version: MetadataVersion,
    ) -> Result<Vec<Self>, EncodeError> {
        let mut value = Vec::new();
        let measure = |record: &MetadataRecord| {
            value.clear();
            record.to_value(version.level(), &mut value)?;
            Ok(Self { records: 1, bytes: value.len() })
        };
        records.iter().map(measure).collect()
    }

    /// Returns the sum of `sizes`.
    pub fn total(sizes: impl IntoIterator<Item = Self>) -> Self {
        sizes.into_iter().fold(Self::default(), Self::plus)
    }

    /// Returns the sum of both sizes.
    pub fn plus(self, other: Self) -> Self {
        Self { records: self.records + other.records, bytes: self.bytes + other.bytes }
    }

    /// Whether neither the count nor the bytes exceed `limit`.
    pub fn is_within(self, limit: Self) -> bool {
        self.records <= limit.records && self.bytes <= limit.bytes
    }
}

/// The records of one append.
#[derive(Debug)]
pub struct MetadataBatch {
    /// The offset of the first record.
    pub base_offset: Offset,
    /// Never empty.
    pub records: Vec<MetadataRecord>,
    /// The size of `records`.
    pub size: BatchSize,
}

impl MetadataBatch {
    /// Returns the offset after the last record.
    pub fn end(&self) -> Offset {
        self.base_offset.plus(self.records.len() as i64)
    }
}

/// A queue of batches that are not yet appended, oldest first.
#[derive(Debug)]
pub struct BatchQueue {
    limit: BatchSize,
    queue: VecDeque<MetadataBatch>,
}

impl BatchQueue {
    /// Creates an empty queue whose batches are filled up to `limit`.
    pub fn new(limit: BatchSize) -> Self {
        Self { limit, queue: VecDeque::new() }
    }

    /// Adds the records of one decision, which start at `offset` and have these `sizes`.
    pub fn push(
        &mut self,
        offset: Offset,
        records: Vec<MetadataRecord>,
        sizes: &[BatchSize],
        atomicity: Atomicity,
    ) {
        assert_eq!(records.len(), sizes.len(), "every record has a size");
        assert!(self.queue.back().is_none_or(|last| last.end() == offset), "queued batches are contiguous");
        let total_size = BatchSize::total(sizes.iter().copied());
        for (index, (record, &size)) in records.into_iter().zip(sizes).enumerate() {
            let needed = match atomicity {
                Atomicity::Atomic => (index == 0).then_some(total_size),
                Atomicity::Divisible => Some(size),
            };
            let limit = self.limit;
            let has_space = |last: &&mut MetadataBatch| {
                needed.is_none_or(|needed| last.size.plus(needed).is_within(limit))
            };
            match self.queue.back_mut().filter(has_space) {
                Some(last) => {
                    last.records.push(record);
                    last.size = last.size.plus(size);
                }
                None => {
                    let base_offset = offset.plus(index as i64);
                    self.queue.push_back(MetadataBatch { base_offset, records: vec![record], size });
                }
            }
        }
    }

    /// Removes the oldest batch.
    pub fn pop(&mut self) -> Option<MetadataBatch> {
        self.queue.pop_front()
    }

    /// Whether no batch is queued.
    pub fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// Whether the oldest batch accepts no more records.
    pub fn has_full_batch(&self) -> bool {
        self.queue.len() > 1
    }
}

#[cfg(test)]
mod tests {
    use model::Offset;
    use record_schemas::metadata::{MetadataRecord, NoOpRecord};

    use super::{BatchQueue, BatchSize};
    use crate::decision::Atomicity;

    /// Decisions are `a:BYTES,...` (atomic) or `d:BYTES,...` (divisible); batches are `OFFSET+RECORDS`. The limit is 3
    /// records and 100 bytes.
    #[track_caller]
    fn check(decisions: &str, expected: &str) {
        let mut batches = BatchQueue::new(BatchSize { records: 3, bytes: 100 });
        let mut offset = Offset::ZERO;
        for decision in decisions.split(' ') {
            let (kind, sizes) = decision.split_once(':').expect("a kind and sizes");
            let size = |bytes: &str| BatchSize { records: 1, bytes: bytes.parse().expect("a number") };
            let sizes: Vec<BatchSize> = sizes.split(',').map(size).collect();
            let records = vec![MetadataRecord::from(NoOpRecord::default()); sizes.len()];
            let atomicity = if kind == "a" { Atomicity::Atomic } else { Atomicity::Divisible };
            batches.push(offset, records, &sizes, atomicity);
            offset = offset.plus(sizes.len() as i64);
        }
        let popped = std::iter::from_fn(|| batches.pop());
        let popped: Vec<String> =
            popped.map(|it| format!("{}+{}", it.base_offset, it.records.len())).collect();
        assert_eq!(popped.join(" "), expected);
    }

    #[test]
    fn divisible_decision_is_split_by_count_and_by_bytes() {
        check("d:1,1,1", "0+3");
        check("d:1,1,1,1,1,1,1", "0+3 3+3 6+1");
        check("d:50,50,1", "0+2 2+1");
        check("d:1,500,1", "0+1 1+1 2+1");
    }

    #[test]
    fn atomic_decision_is_never_split_and_shares_a_batch_only_within_the_limit() {
        check("a:1 a:1,1", "0+3");
        check("a:1,1 a:1,1", "0+2 2+2");
        check("a:60 a:30,30", "0+1 1+2");
        check("d:1 a:90,90,90,90 d:1", "0+1 1+4 5+1");
    }
}
