//! The result of a verification.

use std::ops::Range;

use crate::error::Error;

/// Everything that a verification found, and everything that it could not examine.
#[derive(Debug, Default)]
pub struct VerifyReport {
    pub verified_bytes: u64,
    /// The number of selected partitions.
    pub partitions: usize,
    /// The number of partitions with a compacted part, in which only samples of the replicas are compared.
    pub compacted_partitions: usize,
    pub damage: Vec<FoundDamage>,
    pub differences: Vec<Difference>,
    pub skipped: Vec<Skipped>,
}

/// A range that was damaged at some time during the verification.
#[derive(Debug)]
pub struct FoundDamage {
    pub partition: (String, i32),
    pub broker: i32,
    pub offsets: Range<i64>,
    pub cause: String,
    /// Whether the records were repaired or deleted meanwhile.
    pub is_resolved: bool,
    /// The broker's description of a pending repair.
    pub repair: Option<String>,
}

/// Two intact replicas with different batches.
#[derive(Debug)]
pub struct Difference {
    pub partition: (String, i32),
    pub brokers: [i32; 2],
    /// The range in which the first differing batch ends. It is one offset unless a replica changed meanwhile.
    pub offsets: Range<i64>,
}

/// A broker or a replica that was not examined completely.
#[derive(Debug)]
pub struct Skipped {
    pub broker: i32,
    pub partition: Option<(String, i32)>,
    pub reason: SkipReason,
}

/// The cause of an incomplete examination.
#[derive(Debug)]
pub enum SkipReason {
    /// A request failed, or the broker could not read a log.
    Failed(Error),
    /// The broker became unreachable, so its remaining replicas were skipped.
    Interrupted,
    /// The replica was not compared, because it may have yet to truncate.
    NotInIsr,
    /// The replica was not compared, because it is damaged.
    Damaged,
    /// The replica or the one on this other broker is unverified, or kept changing.
    NotComparable(i32),
    /// The principal may not describe this many topics, so they were not compared.
    HiddenTopics(i32),
    /// The broker no longer has all findings of this verification.
    FindingsDropped,
}

impl VerifyReport {
    pub(super) fn skip(&mut self, broker: i32, partition: Option<&(String, i32)>, reason: SkipReason) {
        self.skipped.push(Skipped { broker, partition: partition.cloned(), reason });
    }
}
