//! Invariant: committed data is byte-identical on every node, and never changes.
//!
//! On any replica, the log below its own high watermark is committed, because the replica learned that from a
//! leader whose history it shares. Each process therefore compares each such batch once with the first copy
//! seen on any node. That makes all ISR members equal up to the high watermark. A truncated log is compared
//! again from the truncation point, and a restarted node's log from its start.
//!
//! For a compacted topic, records are compared instead of batches: some may be missing, but the remaining
//! ones must match.
//!
//! In a lossy partition, a batch of a later epoch replaces the lost one as the reference, and all replicas
//! are compared again. After the loss window, this still applies to batches that no node has shown since. Two
//! different batches of one epoch at one offset are never exempt, nor is anything in the metadata log. A
//! damaged replica is compared from its start once its files are intact again.

use std::collections::{BTreeMap, BTreeSet};

use model::{LeaderEpoch, NodeId, Offset};
use records::batch::BatchRef;
use twox_hash::XxHash3_64;

use super::{CheckContext, Rule};
use crate::keyed;
use crate::view::{LogAccess, NodeView, PartitionId};

/// Limit on the decompressed size of a batch. Simulated clients write little.
const DECOMPRESSED_BYTES_MAX: usize = 1 << 20;
/// Length of the batch header up to and including the last offset delta.
const HEADER_BYTES: usize = 27;

/// The digest of a batch, or of one record of a compacted topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct BatchDigest {
    base: i64,
    next: i64,
    epoch: LeaderEpoch,
    digest: u64,
}

/// The reference copy of each batch of one log, by base offset, and how far each node has been verified.
#[derive(Debug, Default)]
struct ReferenceLog {
    batches: BTreeMap<i64, BatchDigest>,
    /// Batches seen before a loss window and on no node since, which may be lost.
    unconfirmed: BTreeSet<i64>,
    verified: BTreeMap<NodeId, i64>,
}

#[derive(Debug, Default)]
pub(super) struct CommittedChecker {
    partitions: BTreeMap<PartitionId, ReferenceLog>,
    metadata: ReferenceLog,
    compared: u64,
    compacted: u64,
}

/// The result of comparing a batch with the reference copy.
enum Comparison {
    New,
    Same,
    Different(BatchDigest),
}

impl CommittedChecker {
    pub(super) fn compared(&self) -> u64 {
        self.compared
    }

    pub(super) fn compacted(&self) -> u64 {
        self.compacted
    }

    pub(super) fn observe(&mut self, view: &NodeView, logs: &dyn LogAccess, ctx: &mut CheckContext) {
        if let Some(log) = view.quorum.log.filter(|_| view.changes.quorum) {
            let read = |from, upto| logs.metadata(from, upto);
            // A log that ends before the node's snapshot is obsolete and about to be discarded.
            let is_obsolete = log.snapshot.is_some_and(|snapshot| snapshot > log.end);
            let upto = if is_obsolete { log.start } else { view.quorum.committed };
            let extent = Extent { start: log.start, end: log.end, upto };
            let result = self.metadata.verify(view.node, extent, CompareMode::default(), read);
            self.compared += result.compared;
            if let Some(description) = result.mismatch {
                ctx.report(Rule::MetadataAgrees, None, format!("the metadata log: {description}"));
            }
        }
        for key in &view.changes.partitions {
            if ctx.damaged.contains(&(view.node, *key)) {
                continue;
            }
            let replica = view.partitions.get(key);
            let Some((replica, log)) = replica.and_then(|replica| Some((replica, replica.log?))) else {
                if let Some(reference) = self.partitions.get_mut(key).filter(|_| replica.is_none()) {
                    reference.verified.remove(&view.node);
                }
                continue;
            };
            let read = |from, upto| logs.records(*key, from, upto);
            let extent = Extent { start: log.start, end: log.end, upto: replica.high_watermark };
            let reference = self.partitions.entry(*key).or_default();
            let mode =
                CompareMode { is_lossy: ctx.is_lossy(*key), is_compacted: is_compacted(&replica.name) };
            let result = reference.verify(view.node, extent, mode, read);
            self.compared += result.compared;
            self.compacted += result.compacted;
            if let Some(description) = result.mismatch {
                ctx.report(Rule::LogsAgree, Some(*key), format!("{}: {description}", replica.name));
            }
        }
    }

    /// Ends a loss window of this partition.
    pub(super) fn loss_ended(&mut self, key: PartitionId) {
        if let Some(reference) = self.partitions.get_mut(&key) {
            reference.unconfirmed = reference.batches.keys().copied().collect();
        }
    }

    pub(super) fn repaired(&mut self, node: NodeId, key: PartitionId) {
        if let Some(reference) = self.partitions.get_mut(&key) {
            reference.verified.remove(&node);
        }
    }

    pub(super) fn restarted(&mut self, node: NodeId) {
        self.metadata.verified.remove(&node);
        for reference in self.partitions.values_mut() {
            reference.verified.remove(&node);
        }
    }
}

/// The bounds of a node's log, and the end of its committed part.
#[derive(Clone, Copy)]
struct Extent {
    start: Offset,
    end: Offset,
    upto: Offset,
}

/// The comparison rules for a log.
#[derive(Clone, Copy, Debug, Default)]
struct CompareMode {
    is_lossy: bool,
    is_compacted: bool,
}

/// The result of verifying part of a log.
#[derive(Debug, Default)]
struct VerifyResult {
    /// Number of batches or records that matched an earlier copy.
    compared: u64,
    /// Number of known records that this replica has compacted away.
    compacted: u64,
    /// A description of the first mismatch.
    mismatch: Option<String>,
}

impl ReferenceLog {
    /// Verifies the batches that were committed since the last call.
    fn verify(
        &mut self,
        node: NodeId,
        extent: Extent,
        mode: CompareMode,
        read: impl Fn(Offset, Offset) -> Option<Vec<u8>>,
    ) -> VerifyResult {
        let end = extent.end.get();
        let upto = extent.upto.get().min(end);
        let existing = self.verified.get(&node).copied().unwrap_or(0);
        let mut from = existing.min(end).max(extent.start.get());
        let mut result = VerifyResult::default();
        while from < upto && result.mismatch.is_none() {
            let bytes = read(Offset::new(from), Offset::new(upto)).unwrap_or_default();
            let before = from;
            for (batch, bytes) in batches_of(&bytes).filter(|(batch, _)| batch.next <= upto) {
                if mode.is_compacted {
                    result.compacted += self.batches.range(from..batch.base.max(from)).count() as u64;
                }
                self.compare(batch, bytes, mode, &mut result);
                if result.mismatch.is_some() {
                    break;
                }
                from = batch.next.max(from);
            }
            if from == before {
                break;
            }
        }
        self.verified.insert(node, from);
        result
    }

    /// Compares one batch, or each of its records.
    fn compare(&mut self, batch: BatchDigest, bytes: &[u8], mode: CompareMode, result: &mut VerifyResult) {
        let pieces = match mode.is_compacted {
            true => match records_of(batch, bytes) {
                Ok(records) => records,
                Err(description) => return result.mismatch = Some(description),
            },
            false => vec![batch],
        };
        if mode.is_compacted {
            let existing = self.batches.range(batch.base..batch.next).count();
            result.compacted += existing.saturating_sub(pieces.len()) as u64;
        }
        for piece in pieces {
            match self.compare_or_insert(piece, mode.is_lossy) {
                Comparison::New => {}
                Comparison::Same => result.compared += 1,
                Comparison::Different(first) => {
                    return result.mismatch = Some(describe_mismatch(&piece, &first));
                }
            }
        }
    }

    fn compare_or_insert(&mut self, batch: BatchDigest, lossy: bool) -> Comparison {
        let before = self.batches.range(..batch.next).next_back().map(|(_, before)| *before);
        match before {
            Some(first) if first == batch => {
                self.unconfirmed.remove(&first.base);
                Comparison::Same
            }
            Some(first) if first.next > batch.base => {
                let lossy = lossy || self.unconfirmed.contains(&first.base);
                if lossy && batch.epoch > first.epoch {
                    self.replace(batch);
                    Comparison::New
                } else if lossy && batch.epoch < first.epoch {
                    // A stale copy of a replaced batch, which its node has yet to truncate.
                    Comparison::New
                } else {
                    Comparison::Different(first)
                }
            }
            _ => {
                self.batches.insert(batch.base, batch);
                Comparison::New
            }
        }
    }

    fn replace(&mut self, batch: BatchDigest) {
        self.batches.retain(|_, existing| existing.next <= batch.base);
        self.batches.insert(batch.base, batch);
        for verified in self.verified.values_mut() {
            *verified = batch.base.min(*verified);
        }
    }
}

fn describe_mismatch(batch: &BatchDigest, first: &BatchDigest) -> String {
    let describe = |batch: &BatchDigest| {
        let BatchDigest { base, next, epoch, digest } = batch;
        format!("offsets {base} to {} of epoch {epoch} ({digest:016x})", next - 1)
    };
    format!("has committed {}, but {} was committed there before", describe(batch), describe(first))
}

/// Whether a partition may be compacted: the keyed topic, `_schemas` and the internal topics, although only some seeds
/// compact those.
pub fn is_compacted(name: &str) -> bool {
    let topic = name.rsplit_once('-').map_or(name, |(topic, _)| topic);
    topic.starts_with("__") || topic == keyed::TOPIC || topic == model::SCHEMAS_TOPIC
}

/// Returns the digest and bytes of each complete batch in `bytes`.
fn batches_of(bytes: &[u8]) -> impl Iterator<Item = (BatchDigest, &[u8])> + '_ {
    let mut rest = bytes;
    std::iter::from_fn(move || {
        let header: &[u8; HEADER_BYTES] = rest.first_chunk()?;
        let number = |at: usize| header[at..].first_chunk::<4>().map(|four| i32::from_be_bytes(*four));
        let base = i64::from_be_bytes(*header.first_chunk()?);
        let length = usize::try_from(number(8)?).ok()?.checked_add(12)?;
        let whole = rest.get(..length)?;
        rest = &rest[length..];
        let next = base.checked_add(i64::from(number(23)?))?.checked_add(1)?;
        let digest = XxHash3_64::oneshot(whole);
        Some((BatchDigest { base, next, epoch: LeaderEpoch::new(number(12)?), digest }, whole))
    })
}

/// Returns a digest for each record of a batch, because the cleaner rewrites records into different batches.
fn records_of(batch: BatchDigest, bytes: &[u8]) -> Result<Vec<BatchDigest>, String> {
    let unreadable = |reason: String| format!("the batch at {} cannot be read: {reason}", batch.base);
    let parsed = BatchRef::parse(bytes).map_err(|error| unreadable(error.to_string()))?;
    let records = parsed.records(DECOMPRESSED_BYTES_MAX).map_err(|error| unreadable(error.to_string()))?;
    let digests = records.iter().map(|record| {
        let record = record.map_err(|error| unreadable(error.to_string()))?;
        let base = record.offset.get();
        let mut digest = XxHash3_64::oneshot(&record.timestamp.get().to_be_bytes());
        for part in [record.key, record.value] {
            // Distinguishes null from empty.
            let seed = digest ^ u64::from(part.is_none());
            digest = XxHash3_64::oneshot_with_seed(seed, part.unwrap_or_default());
        }
        Ok(BatchDigest { base, next: base + 1, digest, ..batch })
    });
    digests.collect()
}
