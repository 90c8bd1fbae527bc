//! Anomalies that clients must never observe: Jepsen's classes and some additional ones.
//!
//! ```text
//! History ──> HistoryIndex ──> one checker per class ──> Findings ──> Guarantees::classify ──> verdict
//! Guarantees ─────┘ (loss windows)
//! ```
//!
//! Each checker is a function over an index that is built once. It reports what it finds, with a possible
//! exemption. The guarantees decide whether that exemption applies to the class.

mod aborted_read;
mod duplicate;
mod end_regress;
mod explain;
mod forked_epoch;
mod high_watermark_regress;
mod highest;
mod inconsistent_offsets;
mod index;
mod int_nonmonotonic_poll;
mod int_poll_skip;
mod lost_start;
mod lost_write;
mod nonmonotonic_poll;
mod nonmonotonic_send;
mod phantom_read;
mod poll_skip;
mod realtime;
mod reordered_send;
#[cfg(test)]
pub(crate) mod script;
#[cfg(test)]
mod tests;
mod torn_batch;
mod unseen;

use std::collections::BTreeMap;
use std::fmt;

pub use explain::explain;
use index::{HistoryIndex, PartitionHistory};
use model::{Offset, TopicPartition};

use crate::guarantees::Guarantees;
use crate::history::{History, OpId};

/// Number of anomalies kept per class and exemption. The first few are enough for debugging.
const EXAMPLES_MAX: u64 = 20;

/// The class of an anomaly.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AnomalyClass {
    /// One offset was seen with more than one value, across sends and polls.
    InconsistentOffsets,
    /// One offset was read with more than one value within one leader epoch.
    ForkedEpoch,
    /// One value was seen at more than one offset.
    Duplicate,
    /// A value that was guaranteed to be durable is missing, although the log continues past it.
    LostWrite,
    /// A leader reported a log start offset after a record that must still exist.
    LostStart,
    /// A value that was guaranteed to be durable was not read by the end of the final phase.
    Unseen,
    /// A value was read although its send definitely failed (G1a).
    AbortedRead,
    /// A value was read that was never sent to this partition, or was sent only later.
    PhantomRead,
    /// Values were skipped between two polls.
    PollSkip,
    /// A poll started before the end of the previous poll.
    NonmonotonicPoll,
    /// Values were skipped within one poll.
    IntPollSkip,
    /// Offsets did not increase within one poll.
    IntNonmonotonicPoll,
    /// A process's later send was acknowledged at an earlier offset.
    NonmonotonicSend,
    /// Sends of one idempotent producer are in the log in a different order than they were invoked.
    ReorderedSend,
    /// The records of one batch are not contiguous.
    TornBatch,
    /// A send that began after another was acknowledged got an earlier offset.
    Realtime,
    /// A leader reported a log end before an offset that had already been read.
    EndRegress,
    /// A leader's high watermark was below an offset that had already been read.
    HighWatermarkRegress,
}

/// A circumstance that can make an anomaly legal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Exemption {
    /// The evidence overlaps a window in which data loss is permitted.
    PermittedLoss,
    /// The producer is not idempotent, and sent the batch at least as often as it was seen.
    Retried,
    /// A rebalance may have moved the consumer.
    Rebalanced,
    /// The request had no current leader epoch, so a deposed leader may have responded.
    Unfenced,
    /// A new leader learns the high watermark only from its followers' fetches.
    Lagging,
}

/// One observation that clients should not have made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Anomaly {
    /// The class.
    pub class: AnomalyClass,
    /// The affected partition.
    pub partition: TopicPartition,
    /// The affected offset, if any.
    pub offset: Option<Offset>,
    /// The affected values.
    pub values: Vec<u64>,
    /// The evidence: operations that contradict each other.
    pub ops: Vec<OpId>,
    /// A circumstance that may make it legal.
    pub exemption: Option<Exemption>,
    /// A human-readable description.
    pub description: String,
}

/// All anomalies found in one history.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Findings {
    /// The first anomalies of each class and exemption.
    pub anomalies: Vec<Anomaly>,
    /// The total count of each class and exemption.
    pub counts: BTreeMap<(AnomalyClass, Option<Exemption>), u64>,
}

/// Runs the checkers of all anomaly classes.
pub fn find(history: &History, guarantees: &Guarantees) -> Findings {
    let index = HistoryIndex::new(history, guarantees);
    let mut findings = Findings::default();
    for partition in &index.partitions {
        find_in(&index, partition, &mut findings);
        if !guarantees.reuses_epochs() {
            forked_epoch::find(partition, &mut findings);
        }
    }
    findings
}

fn find_in(index: &HistoryIndex<'_>, partition: &PartitionHistory<'_>, findings: &mut Findings) {
    inconsistent_offsets::find(partition, findings);
    duplicate::find(partition, findings);
    lost_write::find(index, partition, findings);
    lost_start::find(partition, findings);
    unseen::find(index, partition, findings);
    aborted_read::find(partition, findings);
    phantom_read::find(index, partition, findings);
    poll_skip::find(partition, findings);
    nonmonotonic_poll::find(partition, findings);
    int_poll_skip::find(partition, findings);
    int_nonmonotonic_poll::find(partition, findings);
    nonmonotonic_send::find(partition, findings);
    reordered_send::find(partition, findings);
    torn_batch::find(partition, findings);
    realtime::find(partition, findings);
    end_regress::find(partition, findings);
    high_watermark_regress::find(partition, findings);
}

impl Findings {
    fn add(&mut self, anomaly: Anomaly) {
        let count = self.counts.entry((anomaly.class, anomaly.exemption)).or_insert(0);
        *count += 1;
        if *count <= EXAMPLES_MAX {
            self.anomalies.push(anomaly);
        }
    }
}

impl AnomalyClass {
    /// All classes.
    pub const ALL: [Self; 18] = [
        Self::InconsistentOffsets,
        Self::ForkedEpoch,
        Self::Duplicate,
        Self::LostWrite,
        Self::LostStart,
        Self::Unseen,
        Self::AbortedRead,
        Self::PhantomRead,
        Self::PollSkip,
        Self::NonmonotonicPoll,
        Self::IntPollSkip,
        Self::IntNonmonotonicPoll,
        Self::NonmonotonicSend,
        Self::ReorderedSend,
        Self::TornBatch,
        Self::Realtime,
        Self::EndRegress,
        Self::HighWatermarkRegress,
    ];

    /// Returns the class's name, which is Jepsen's if Jepsen has one.
    pub const fn name(self) -> &'static str {
        match self {
            Self::InconsistentOffsets => "inconsistent-offsets",
            Self::ForkedEpoch => "forked-epoch",
            Self::Duplicate => "duplicate",
            Self::LostWrite => "lost-write",
            Self::LostStart => "lost-start",
            Self::Unseen => "unseen",
            Self::AbortedRead => "aborted-read",
            Self::PhantomRead => "phantom-read",
            Self::PollSkip => "poll-skip",
            Self::NonmonotonicPoll => "nonmonotonic-poll",
            Self::IntPollSkip => "int-poll-skip",
            Self::IntNonmonotonicPoll => "int-nonmonotonic-poll",
            Self::NonmonotonicSend => "nonmonotonic-send",
            Self::ReorderedSend => "reordered-send",
            Self::TornBatch => "torn-batch",
            Self::Realtime => "realtime",
            Self::EndRegress => "end-regress",
            Self::HighWatermarkRegress => "watermark-regress",
        }
    }
}

impl Exemption {
    /// Returns a human-readable name.
    pub const fn name(self) -> &'static str {
        match self {
            Self::PermittedLoss => "data loss is permitted",
            Self::Retried => "retried",
            Self::Rebalanced => "rebalanced",
            Self::Unfenced => "no leader epoch in the request",
            Self::Lagging => "high watermark of a new leader",
        }
    }
}

impl fmt::Display for AnomalyClass {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl fmt::Display for Exemption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl fmt::Display for Anomaly {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} on {}: {}", self.class, self.partition, self.description)?;
        if let Some(exemption) = self.exemption {
            write!(f, " ({exemption})")?;
        }
        Ok(())
    }
}
