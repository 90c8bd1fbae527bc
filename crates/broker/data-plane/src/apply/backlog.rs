//! The log directories that the applier still has to create or rename.
//!
//! The work is handed out in rounds, smallest job first, so a large topic delays neither metadata steps nor small
//! topics by more than one round.
//!
//! Invariant: a log is renamed before another log with its name is created.

use std::collections::{BTreeMap, BTreeSet};

use model::TopicPartition;

use crate::apply::removal::RemovedLog;
use crate::partitions::partition::PartitionKey;

/// Logs created or renamed in one round: some tens of milliseconds on a busy disk.
pub(super) const ROUND_LOGS_MAX: usize = 128;

/// Replicas that go into service together, so that fetchers restart their requests once and not in every round.
#[derive(Default)]
struct CreationJob {
    todo: BTreeSet<PartitionKey>,
    done: Vec<PartitionKey>,
}

/// One round of creations.
pub(super) struct CreationRound {
    /// The replicas to create.
    pub(super) create: Vec<PartitionKey>,
    /// The replicas that go into service afterwards.
    pub(super) completed: Vec<PartitionKey>,
}

/// The queued work.
#[derive(Default)]
pub(super) struct LogDirBacklog {
    creations: Vec<CreationJob>,
    /// Logs to rename.
    pub(super) removed: BTreeMap<TopicPartition, RemovedLog>,
    /// Removed logs that may still have lines in the checkpoints of a log directory.
    pub(super) checkpointed: Vec<(usize, TopicPartition)>,
}

impl LogDirBacklog {
    pub(super) fn is_empty(&self) -> bool {
        self.creations.is_empty() && self.removed.is_empty() && self.checkpointed.is_empty()
    }

    /// Queues the new replicas of one step, in order: a job for each large topic, and one for all others.
    pub(super) fn add(&mut self, keys: &[PartitionKey]) {
        let mut small = BTreeSet::new();
        for topic in keys.chunk_by(|one, other| one.0 == other.0) {
            if topic.len() > ROUND_LOGS_MAX {
                self.creations.push(CreationJob { todo: topic.iter().copied().collect(), done: Vec::new() });
            } else {
                small.extend(topic);
            }
        }
        if !small.is_empty() {
            self.creations.push(CreationJob { todo: small, done: Vec::new() });
        }
    }

    /// Whether the log of that replica is still to be created.
    pub(super) fn will_create(&self, key: PartitionKey) -> bool {
        self.creations.iter().any(|creation| creation.todo.contains(&key))
    }

    /// Takes the next round of creations; `None` if there is none, or if fewer logs are left to rename.
    pub(super) fn next_creations(&mut self) -> Option<CreationRound> {
        let (at, next) = self.creations.iter_mut().enumerate().min_by_key(|(_, it)| it.todo.len())?;
        if next.todo.len() > ROUND_LOGS_MAX && (1..next.todo.len()).contains(&self.removed.len()) {
            return None;
        }
        let create: Vec<PartitionKey> =
            std::iter::from_fn(|| next.todo.pop_first()).take(ROUND_LOGS_MAX).collect();
        next.done.extend(&create);
        let completed = if next.todo.is_empty() { self.creations.remove(at).done } else { Vec::new() };
        Some(CreationRound { create, completed })
    }

    /// Takes the next round of renames.
    pub(super) fn next_removals(&mut self) -> Vec<(TopicPartition, RemovedLog)> {
        std::iter::from_fn(|| self.removed.pop_first()).take(ROUND_LOGS_MAX).collect()
    }
}
