//! The log directories that the broker still has to create or rename.
//!
//! The work is handed out in rounds, smallest job first, so a large topic delays neither metadata steps nor small
//! topics by more than one round.

use std::collections::{BTreeMap, BTreeSet};

use model::TopicPartition;

use crate::view::PartitionKey;

/// Logs created or renamed in one round: some tens of milliseconds on a busy disk.
pub const ROUND_LOGS_MAX: usize = 128;

/// Replicas that go into service together, so that fetchers restart their requests once and not in every round.
#[derive(Default)]
struct CreationJob {
    todo: BTreeSet<PartitionKey>,
    done: Vec<PartitionKey>,
}

/// One round of creations.
pub struct CreationRound {
    /// The replicas to create.
    pub create: Vec<PartitionKey>,
    /// The replicas that go into service afterwards.
    pub completed: Vec<PartitionKey>,
}

/// The queued work. `L` is a log that is out of service.
pub struct LogDirBacklog<L> {
    creations: Vec<CreationJob>,
    /// Logs to rename.
    pub removed: BTreeMap<TopicPartition, L>,
    /// Removed logs that may still have lines in the checkpoints of a log directory.
    pub checkpointed: Vec<(usize, TopicPartition)>,
}

impl<L> Default for LogDirBacklog<L> {
    fn default() -> Self {
        Self { creations: Vec::new(), removed: BTreeMap::new(), checkpointed: Vec::new() }
    }
}

impl<L> LogDirBacklog<L> {
    /// Whether no work is queued.
    pub fn is_empty(&self) -> bool {
        self.creations.is_empty() && self.removed.is_empty() && self.checkpointed.is_empty()
    }

    /// Queues the new replicas of one step, in order: a job for each large topic, and one for all others.
    pub fn add(&mut self, keys: &[PartitionKey]) {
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
    pub fn will_create(&self, key: PartitionKey) -> bool {
        self.creations.iter().any(|creation| creation.todo.contains(&key))
    }

    /// Takes the next round of creations; `None` if there is none, or if fewer logs are left to rename.
    pub fn next_creations(&mut self) -> Option<CreationRound> {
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
    pub fn next_removals(&mut self) -> Vec<(TopicPartition, L)> {
        std::iter::from_fn(|| self.removed.pop_first()).take(ROUND_LOGS_MAX).collect()
    }
}

#[cfg(test)]
mod tests {
    use model::{PartitionIndex, TopicId};

    use super::*;
    use crate::testing::name;

    #[test]
    fn the_smallest_job_goes_first_and_its_replicas_start_together() {
        for (topic_sizes, removed, expected) in [
            (vec![200, 1, 2], 0, "create 3 start 3, create 128 start 0, create 72 start 200"),
            (vec![200], 130, "rename 128, rename 2, create 128 start 0, create 72 start 200"),
            (vec![130], 200, "create 128 start 0, create 2 start 130, rename 128, rename 72"),
            (vec![5], 1, "create 5 start 5, rename 1"),
        ] {
            let keys = (0..).zip(topic_sizes).flat_map(|(topic, size)| {
                (0..size).map(move |index| (TopicId::from_u128(topic), PartitionIndex::new(index)))
            });
            let (mut backlog, mut rounds) = (LogDirBacklog::default(), Vec::new());
            backlog.add(&keys.collect::<Vec<_>>());
            backlog.removed.extend((0..removed).map(|it| (name(&format!("t{it}")), ())));
            while !backlog.is_empty() {
                rounds.push(match backlog.next_creations() {
                    Some(it) => format!("create {} start {}", it.create.len(), it.completed.len()),
                    None => format!("rename {}", backlog.next_removals().len()),
                });
            }
            assert_eq!(rounds.join(", "), expected);
        }
    }
}
