//! The durability guarantees under each kind of fault, in a form that the checkers can evaluate.
//!
//! 1. **Metadata** survives everything except the loss of a majority of the voters' disks, because an
//!    acknowledged change is on disk on a majority.
//! 2. **Records written with `acks=all`** survive any number of process kills, pauses, network partitions and
//!    clock jumps. The page cache outlives the process, and no replica that lacks them is elected.
//! 3. They survive a simultaneous **power loss** on up to `min.insync.replicas - 1` nodes, which leaves one
//!    replica that has them. A node that lost its tail counts as affected until it has rejoined every ISR,
//!    because only then is its copy restored. A failed fsync drops dirty pages and counts the same way.
//! 4. With a power loss on more nodes, only topics with **`flush.messages=1`** keep the guarantee, because
//!    their acknowledged records were on disk. Lost disks and lost logs cost those topics a replica too.
//!    **Damaged files** weaken nothing, because an intact copy always remains. Until their repair, a reader may
//!    get a batch with a wrong checksum, which it fetches again.
//! 5. An **unclean election** loses the records that the elected replica lacks. Enabling it accepts that
//!    risk.
//!
//! A period in which these rules permit data loss in a partition is a *loss window*. All guarantees hold
//! before and after it. Across it, an offset may get a different value, because the log was truncated and
//! rewritten, and during it an isolated leader may still serve the old log. Two observations therefore do not
//! conflict if a window overlaps one of them or is between them. The final log, read after all faults are
//! healed, is after every window and is checked in full. No window exempts two values in one *leader epoch*,
//! records that were never sent, rejected values, or a response that contradicts itself. The exception is a restore of
//! the whole cluster, which uses the epochs after its backup again.
//!
//! With an operator, [`crate::copies`] also checks each acknowledged record, without any loss window:
//!
//! 6. The cluster **never destroys** the record: a disk or the remote storage always has an intact copy. It
//!    **never serves other data** at its offset, and serves the record again once the operator has corrected
//!    any mistake. No config change, no added, omitted or reordered disk, and no start without the metadata
//!    logs weakens this, nor does a quorum recovery by itself.
//! 7. Only a *sacrifice* ends that guarantee, and only for records that **no remaining replica has**: the
//!    operator destroys or restores disks, or orders an unclean election. Backups and copies of lost disks are
//!    not replicas, and restoring the whole cluster gives up all that was acknowledged after its backup.
//! 8. In an unclean election, the remaining replicas are the **available** ones. Destroying or restoring the
//!    only complete replica of a partition counts as ordering one.
//! 9. A sacrificed record that a manifest lists is **still never destroyed**, and other data is served at its
//!    offset only if a node **reports** the divergence of that partition. The report may come later, but no
//!    later than the partition's next upload or local deletion at that offset.
//! 10. A sacrificed record that an unavailable replica has is **set aside** when that replica returns.

use std::collections::{BTreeMap, BTreeSet};

use model::{Millis, NodeId, TopicName, TopicPartition};

use crate::anomalies::{Anomaly, AnomalyClass, Exemption, Findings};

/// An inclusive time range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeSpan {
    /// The first millisecond.
    pub from: Millis,
    /// The last millisecond, or `None` if it has not ended.
    pub until: Option<Millis>,
}

/// A kind of damage to one node's disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskDamage {
    /// The machine lost power, and the disk lost all unsynced writes.
    PowerLost,
    /// An fsync failed, and the dirty pages were dropped.
    SyncFailed,
    /// Partition logs were removed, and the metadata is intact.
    LogsLost,
    /// The whole disk was lost.
    DiskLost,
}

/// Damage that occurred in a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DamageEvent {
    /// The affected node.
    pub node: NodeId,
    /// The kind of damage.
    pub damage: DiskDamage,
    /// From the fault until the node had rejoined the ISR of all its partitions.
    pub span: TimeSpan,
}

/// The faults of a run that can weaken guarantees. Kills, pauses, network partitions, clock faults, and full
/// or slow disks never do.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DurabilityFaults {
    /// The voters of the metadata quorum.
    pub voters: BTreeSet<NodeId>,
    /// Disk damage, in any order.
    pub damage_events: Vec<DamageEvent>,
    /// Partitions with an unclean leader election, each until it had fully recovered.
    pub unclean_elections: Vec<(TopicPartition, TimeSpan)>,
    /// Partitions with a damaged replica, each until its repair.
    pub corruptions: Vec<(TopicPartition, TimeSpan)>,
    /// Whether the whole cluster was restored from a backup.
    pub is_restored: bool,
}

/// The topic settings that determine its guarantees.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicGuarantees {
    /// `min.insync.replicas`.
    pub min_insync: usize,
    /// Whether `flush.messages=1`.
    pub flushes: bool,
    /// `retention.bytes`, or `None` if all records are retained.
    pub retention_bytes: Option<u64>,
}

/// The guarantees that hold given the faults of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Guarantees {
    faults: DurabilityFaults,
    topics: BTreeMap<TopicName, TopicGuarantees>,
    metadata_lost: Option<Millis>,
}

/// Findings classified into violations and allowed anomalies.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AnomalyVerdict {
    /// The first violations of each class.
    pub violations: Vec<Anomaly>,
    /// The number of violations of each class.
    pub violated: BTreeMap<AnomalyClass, u64>,
    /// The number of allowed anomalies of each class and exemption.
    pub allowed: BTreeMap<(AnomalyClass, Exemption), u64>,
}

impl Guarantees {
    /// Computes the guarantees under `faults`. A topic that is not in `topics` gets the weakest ones.
    pub fn new(faults: DurabilityFaults, topics: BTreeMap<TopicName, TopicGuarantees>) -> Self {
        let is_lost = |event: &&DamageEvent| {
            event.damage == DiskDamage::DiskLost && faults.voters.contains(&event.node)
        };
        let lost: Vec<&DamageEvent> = faults.damage_events.iter().filter(is_lost).collect();
        let majority = faults.voters.len() / 2 + 1;
        let metadata_lost = simultaneous(lost, majority).first().map(|span| span.from);
        Self { faults, topics, metadata_lost }
    }

    /// Returns the time from which metadata may be lost, which is only after a majority of the voters lost
    /// their disks.
    pub fn metadata_lost(&self) -> Option<Millis> {
        self.metadata_lost
    }

    /// Returns the loss windows of a partition, sorted and disjoint.
    pub fn loss_windows(&self, partition: &TopicPartition) -> Vec<TimeSpan> {
        let topic = self.topics.get(&partition.topic);
        let topic = topic.copied().unwrap_or(TopicGuarantees {
            min_insync: 1,
            flushes: false,
            retention_bytes: None,
        });
        let loses_data = |event: &&DamageEvent| event.damage.loses_data(topic.flushes);
        let mut losses = simultaneous(
            self.faults.damage_events.iter().filter(loses_data).collect(),
            topic.min_insync.max(1),
        );
        let unclean = self.faults.unclean_elections.iter().filter(|(affected, _)| affected == partition);
        losses.extend(unclean.map(|(_, span)| *span));
        losses.extend(self.metadata_lost.map(|from| TimeSpan { from, until: None }));
        merged(losses)
    }

    /// Whether a leader epoch may have been used twice.
    pub fn reuses_epochs(&self) -> bool {
        self.faults.is_restored
    }

    /// Returns a topic's `retention.bytes`, if it has one.
    pub fn retention_bytes(&self, topic: &TopicName) -> Option<u64> {
        self.topics.get(topic)?.retention_bytes
    }

    /// Returns the periods in which a reader of the partition may get a wrong checksum.
    pub fn corruptions(&self, partition: &TopicPartition) -> Vec<TimeSpan> {
        self.faults.corruptions.iter().filter(|(name, _)| name == partition).map(|(_, span)| *span).collect()
    }

    /// Whether `at` is within a loss window of the partition.
    pub fn is_lossy(&self, partition: &TopicPartition, at: Millis) -> bool {
        self.loss_windows(partition).iter().any(|loss| loss.contains(at))
    }

    /// Separates violations from allowed anomalies.
    pub fn classify(&self, findings: &Findings) -> AnomalyVerdict {
        let mut verdict = AnomalyVerdict::default();
        for (&(class, exemption), &count) in &findings.counts {
            match exemption.filter(|&exemption| is_exempt(class, exemption)) {
                Some(exemption) => *verdict.allowed.entry((class, exemption)).or_insert(0) += count,
                None => *verdict.violated.entry(class).or_insert(0) += count,
            }
        }
        let is_violation = |anomaly: &&Anomaly| {
            !anomaly.exemption.is_some_and(|exemption| is_exempt(anomaly.class, exemption))
        };
        verdict.violations = findings.anomalies.iter().filter(is_violation).cloned().collect();
        verdict
    }
}

/// Whether an exemption applies to an anomaly class.
pub fn is_exempt(class: AnomalyClass, exemption: Exemption) -> bool {
    match exemption {
        Exemption::PermittedLoss => is_exempt_by_loss(class),
        // Only idempotence guarantees that a retry is not appended twice.
        Exemption::Retried => class == AnomalyClass::Duplicate,
        // A group member resumes at the committed offset, which lags behind its position.
        Exemption::Rebalanced => matches!(class, AnomalyClass::PollSkip | AnomalyClass::NonmonotonicPoll),
        // A deposed leader may respond to a request that has no leader epoch (KIP-320).
        Exemption::Unfenced => class == AnomalyClass::EndRegress,
        // A new leader learns the high watermark from its followers' fetches. KIP-207 hides that only in
        // ListOffsets.
        Exemption::Lagging => class == AnomalyClass::HighWatermarkRegress,
    }
}

/// Whether a loss window exempts a class. It exempts those that compare two states of a log.
fn is_exempt_by_loss(class: AnomalyClass) -> bool {
    match class {
        // The log was truncated, and its offsets were reused.
        AnomalyClass::InconsistentOffsets
        | AnomalyClass::LostWrite
        | AnomalyClass::LostStart
        | AnomalyClass::Unseen
        | AnomalyClass::PollSkip
        | AnomalyClass::IntPollSkip
        | AnomalyClass::NonmonotonicSend
        | AnomalyClass::ReorderedSend
        | AnomalyClass::Realtime
        | AnomalyClass::EndRegress
        | AnomalyClass::HighWatermarkRegress => true,
        // The producer state was truncated with the log, so the leader accepted the batch again.
        AnomalyClass::Duplicate => true,
        // An epoch writes each offset once, even after a loss.
        AnomalyClass::ForkedEpoch => false,
        // A loss cannot reveal a record that was never appended or never sent.
        AnomalyClass::AbortedRead | AnomalyClass::PhantomRead => false,
        // One response reads one log, and every seek of a consumer is in the history.
        AnomalyClass::IntNonmonotonicPoll | AnomalyClass::NonmonotonicPoll => false,
        // A log is truncated only at batch boundaries.
        AnomalyClass::TornBatch => false,
    }
}

impl AnomalyVerdict {
    /// Whether no guarantee was violated.
    pub fn is_clean(&self) -> bool {
        self.violated.is_empty()
    }
}

impl DiskDamage {
    /// Whether the replica may have lost acknowledged records.
    fn loses_data(self, flushes: bool) -> bool {
        match self {
            // With `flush.messages=1`, every acknowledged record was on disk.
            Self::PowerLost | Self::SyncFailed => !flushes,
            Self::LogsLost | Self::DiskLost => true,
        }
    }
}

impl TimeSpan {
    /// Whether the range contains `at`.
    pub fn contains(&self, at: Millis) -> bool {
        self.from <= at && self.until.is_none_or(|until| at <= until)
    }
}

/// Returns the periods in which at least `nodes` nodes were damaged simultaneously. Each extends to the end
/// of the whole chain of overlapping damage, because the loss can surface as long as any of it lasts.
fn simultaneous(mut damage_events: Vec<&DamageEvent>, nodes: usize) -> Vec<TimeSpan> {
    damage_events.sort_by_key(|event| event.span.from);
    let mut windows = Vec::new();
    let mut active: Vec<&DamageEvent> = Vec::new();
    let mut open: Option<TimeSpan> = None;
    let mut group_end: Option<Millis> = Some(Millis::default());
    for event in damage_events {
        let from = event.span.from;
        if group_end.is_some_and(|end| end < from) {
            windows.extend(open.take().map(|loss| TimeSpan { until: group_end, ..loss }));
            group_end = Some(from);
        }
        active.retain(|other| other.span.contains(from));
        active.push(event);
        group_end = group_end.and_then(|end| event.span.until.map(|until| until.max(end)));
        let count = active.iter().map(|other| other.node).collect::<BTreeSet<_>>().len();
        if count >= nodes && open.is_none() {
            open = Some(TimeSpan { from, until: None });
        }
    }
    windows.extend(open.map(|loss| TimeSpan { until: group_end, ..loss }));
    windows
}

/// Sorts the ranges and merges those that overlap.
fn merged(mut spans: Vec<TimeSpan>) -> Vec<TimeSpan> {
    spans.sort_by_key(|span| span.from);
    let mut merged: Vec<TimeSpan> = Vec::new();
    for span in spans {
        match merged.last_mut() {
            Some(last) if last.contains(span.from) => {
                last.until = last.until.and_then(|end| span.until.map(|until| until.max(end)));
            }
            _ => merged.push(span),
        }
    }
    merged
}

#[cfg(test)]
mod tests;
