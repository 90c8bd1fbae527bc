//! Invariants that must hold inside the cluster after every step of a node.
//!
//! ```text
//! NodeView ──┐                    ┌─> leadership  images  raft  brokers
//! acks ──────┼──> [Invariants] ───┤
//! restarts ──┘                    └─> high_watermark  isr  acks  committed
//! ```
//!
//! Each submodule states its invariants and when they are suspended. There are two reasons to suspend one. A
//! partition is *lossy* while data loss is permitted, for example after a power loss on too many replicas
//! (see the guarantees). A *damaged* replica is compared after its repair. Metadata is never lossy.
//! Views must be fed in the order of the steps.

mod acks;
mod brokers;
mod committed;
mod high_watermark;
mod images;
mod isr;
mod leadership;
mod raft;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::fmt;

use acks::AckChecker;
use brokers::BrokerChecker;
use committed::CommittedChecker;
pub use committed::is_compacted;
use high_watermark::HighWatermarkChecker;
use images::ImageChecker;
use isr::IsrChecker;
use leadership::LeadershipChecker;
use model::{Millis, NodeId, Offset};
use raft::RaftChecker;

use crate::view::{LogAccess, NodeView, PartitionId};

/// Limit on recorded violations. Later ones are usually consequences of the first.
const VIOLATIONS_MAX: usize = 50;

/// An invariant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rule {
    /// Each leader epoch of a partition has one leader, the one in the metadata.
    OneLeaderPerEpoch,
    /// A node's leader epoch of a partition never decreases.
    LeaderEpochGrows,
    /// The high watermark never decreases within an epoch.
    HighWatermarkGrows,
    /// The high watermark is between the log start offset and the log end offset.
    WatermarkWithinLog,
    /// The high watermark advances only while the ISR has at least `min.insync.replicas` members.
    MinIsrRespected,
    /// A leader's ISR is the committed one, and a subset of the replicas.
    IsrIsCommitted,
    /// Below the high watermark, all replicas are identical and never change.
    LogsAgree,
    /// Every acknowledged record is in the log of the newest leader.
    AckedIsDurable,
    /// Metadata images at the same offset are equal.
    ImagesAgree,
    /// A running node's applied metadata offset never decreases.
    AppliedGrows,
    /// A committed batch of the metadata log never changes.
    MetadataAgrees,
    /// A term has one leader.
    OneLeaderPerTerm,
    /// A node's term never decreases, even across a restart.
    TermGrows,
    /// A node votes at most once per term.
    OneVotePerTerm,
    /// The quorum leader has all committed records.
    LeaderIsComplete,
    /// A broker's epoch only increases.
    BrokerEpochGrows,
    /// A fenced broker leads no partition, after any batch of the metadata log.
    FencedLeadsNothing,
}

/// A violation of an invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The time at which it was detected.
    pub at: Millis,
    /// The node on which it was detected.
    pub node: Option<NodeId>,
    /// The affected partition, if any.
    pub partition: Option<PartitionId>,
    /// The violated invariant.
    pub rule: Rule,
    /// A human-readable description.
    pub description: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:>8} ms  ", self.at.get())?;
        if let Some(node) = self.node {
            write!(f, "node {node}  ")?;
        }
        write!(f, "{:?}: {}", self.rule, self.description)
    }
}

/// The cause of a node's restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestartCause {
    /// The process exited or was killed, and the machine kept running.
    Process,
    /// The machine lost power.
    Power,
}

/// State shared by all invariant checkers.
#[derive(Debug)]
struct CheckContext {
    at: Millis,
    node: Option<NodeId>,
    lossy: BTreeSet<PartitionId>,
    damaged: BTreeSet<(NodeId, PartitionId)>,
    violations: Vec<Violation>,
}

impl CheckContext {
    fn report(&mut self, rule: Rule, partition: Option<PartitionId>, description: String) {
        let is_new = |existing: &Violation| {
            existing.rule != rule || existing.partition != partition || existing.description != description
        };
        if self.violations.len() < VIOLATIONS_MAX && self.violations.iter().all(is_new) {
            self.violations.push(Violation { at: self.at, node: self.node, partition, rule, description });
        }
    }

    fn is_lossy(&self, key: PartitionId) -> bool {
        self.lossy.contains(&key)
    }
}

/// The invariant checkers of one run.
#[derive(Debug)]
pub struct Invariants {
    ctx: CheckContext,
    leadership: LeadershipChecker,
    high_watermark: HighWatermarkChecker,
    isr: IsrChecker,
    committed: CommittedChecker,
    acks: AckChecker,
    images: ImageChecker,
    raft: RaftChecker,
    brokers: BrokerChecker,
}

impl Default for Invariants {
    fn default() -> Self {
        Self::new()
    }
}

impl Invariants {
    /// Creates the checkers for a new run.
    pub fn new() -> Self {
        let ctx = CheckContext {
            at: Millis::new(0),
            node: None,
            lossy: BTreeSet::new(),
            damaged: BTreeSet::new(),
            violations: Vec::new(),
        };
        Self {
            ctx,
            leadership: LeadershipChecker::default(),
            high_watermark: HighWatermarkChecker::default(),
            isr: IsrChecker::default(),
            committed: CommittedChecker::default(),
            acks: AckChecker::default(),
            images: ImageChecker::default(),
            raft: RaftChecker::default(),
            brokers: BrokerChecker::default(),
        }
    }

    /// Checks a node's `view` after one of its steps. `logs` reads that node's logs.
    pub fn observe(&mut self, at: Millis, view: &NodeView, logs: &dyn LogAccess) {
        let ctx = &mut self.ctx;
        (ctx.at, ctx.node) = (at, Some(view.node));
        self.images.observe(view, ctx);
        self.brokers.observe(view, ctx);
        self.raft.observe(view, ctx);
        self.leadership.observe(view, ctx);
        self.isr.observe(view, ctx);
        self.high_watermark.observe(view, ctx);
        self.committed.observe(view, logs, ctx);
        self.acks.observe(view, ctx);
    }

    /// Records that the process of `node` ended. Later views come from a new process.
    pub fn restarted(&mut self, at: Millis, node: NodeId, cause: RestartCause) {
        (self.ctx.at, self.ctx.node) = (at, Some(node));
        self.images.restarted(node);
        self.brokers.restarted(node);
        self.leadership.restarted(node);
        self.isr.restarted(node);
        self.high_watermark.restarted(node);
        self.committed.restarted(node);
        // No kind of restart permits losing a vote, because a vote is synced before it counts.
        let (RestartCause::Process | RestartCause::Power) = cause;
    }

    /// Records that `node` lost its disk. Its term restarts from 0, but its earlier votes still count.
    pub fn lost_disk(&mut self, node: NodeId) {
        self.raft.lost_disk(node);
    }

    /// Records that the quorum was recovered from a metadata log that may be stale.
    pub fn quorum_recovered(&mut self) {
        self.brokers.quorum_recovered();
    }

    /// Records that all nodes were restored from a backup, so that nothing that was observed holds any more.
    pub fn cluster_restored(&mut self) {
        let violations = std::mem::take(&mut self.ctx.violations);
        *self = Self::new();
        self.ctx.violations = violations;
    }

    /// Records that a batch whose last record is at `offset` was acknowledged with `acks=all`. Writes with
    /// fewer acks have no guarantee and must not be recorded.
    pub fn acked(&mut self, at: Millis, partition: PartitionId, offset: Offset) {
        (self.ctx.at, self.ctx.node) = (at, None);
        self.acks.acked(partition, offset, &mut self.ctx);
    }

    /// Sets whether data loss is currently permitted for `partition`.
    pub fn set_lossy(&mut self, partition: PartitionId, lossy: bool) {
        if lossy {
            self.ctx.lossy.insert(partition);
        } else if self.ctx.lossy.remove(&partition) {
            self.committed.loss_ended(partition);
            self.acks.loss_ended(partition);
        }
    }

    /// Sets whether a replica's files have injected damage. Afterwards its whole log is compared again.
    pub fn set_damaged(&mut self, node: NodeId, partition: PartitionId, damaged: bool) {
        if damaged {
            self.ctx.damaged.insert((node, partition));
        } else {
            self.ctx.damaged.remove(&(node, partition));
            self.committed.repaired(node, partition);
        }
    }

    /// Returns the violations so far.
    pub fn violations(&self) -> &[Violation] {
        &self.ctx.violations
    }

    /// Returns the number of batches compared with another copy. A run without any proves nothing.
    pub fn compared(&self) -> u64 {
        self.committed.compared()
    }

    /// Returns the number of records that were missing on a node because of compaction.
    pub fn compacted(&self) -> u64 {
        self.committed.compacted()
    }
}
