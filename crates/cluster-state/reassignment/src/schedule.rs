//! Executes a plan a few partitions at a time, driven by the observed state of the cluster.
//!
//! ```text
//!   waiting --> due --> started --> done
//!                +--------+-------> changed externally: the plan stops
//! ```
//!
//! Progress is based only on observations, so a request whose response was lost is neither skipped nor
//! repeated. While a partition is neither being reassigned nor at its expected replicas, no new move starts.
//! Canceling the reassignments therefore stops the plan.

use std::collections::VecDeque;
use std::num::NonZeroUsize;
use std::time::Duration;

use model::{Millis, NodeId, TopicPartition};

use crate::layout::PartitionMove;

/// The maximum time for which a broker's metadata may lag behind the controller.
const LAG_MAX: Duration = Duration::from_secs(10);
/// The maximum number of concurrent moves, including those that copy no data.
const ACTIVE_MAX: usize = 500;

/// The observed state of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ObservedPartition {
    /// A reassignment is in progress.
    Reassigning,
    /// No reassignment is in progress, and these are the replicas.
    Stable(Vec<NodeId>),
    /// The topic was deleted.
    Deleted,
}

/// A plan in progress.
pub struct ReassignmentSchedule {
    waiting: VecDeque<PartitionMove>,
    active: Vec<ActiveMove>,
    copies_max: NonZeroUsize,
}

struct ActiveMove {
    planned: PartitionMove,
    is_started: bool,
    diverged_since: Option<Millis>,
}

/// The result of one poll of the cluster.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ScheduleStep {
    /// The moves to submit. Call [`ReassignmentSchedule::mark_started`] for each one that is accepted.
    pub due: Vec<PartitionMove>,
    /// The moves that have completed.
    pub done: Vec<PartitionMove>,
}

/// The cluster was changed externally, so the plan no longer applies.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("another client canceled or changed the reassignment of {0}")]
pub struct ExternalChange(pub TopicPartition);

impl ReassignmentSchedule {
    /// Creates a schedule in which at most `copies_max` moves copy data at the same time.
    pub fn new(moves: Vec<PartitionMove>, copies_max: NonZeroUsize) -> Self {
        let mut schedule = Self { waiting: moves.into(), active: Vec::new(), copies_max };
        schedule.fill();
        schedule
    }

    /// Returns the moves that the next poll must cover. Empty when the plan is complete.
    pub fn active(&self) -> impl Iterator<Item = &PartitionMove> {
        self.active.iter().map(|active| &active.planned)
    }

    /// Returns the active and the waiting moves.
    pub fn remaining(&self) -> impl Iterator<Item = &PartitionMove> {
        self.active().chain(&self.waiting)
    }

    /// Advances the schedule with the observed state of the active partitions.
    pub fn step(
        &mut self,
        now: Millis,
        observed: &dyn Fn(&TopicPartition) -> ObservedPartition,
    ) -> Result<ScheduleStep, ExternalChange> {
        let mut progress = ScheduleStep::default();
        self.active
            .retain_mut(|active| active.observe(now, observed(&active.planned.partition), &mut progress));
        let diverged =
            self.active.iter().filter_map(|it| Some((it.diverged_since?, &it.planned.partition))).min();
        match diverged {
            Some((since, partition)) if now.since(since) >= LAG_MAX => {
                return Err(ExternalChange(partition.clone()));
            }
            Some(_) => progress.due.clear(),
            None => self.fill(),
        }
        Ok(progress)
    }

    /// Records that the controller accepted a move.
    pub fn mark_started(&mut self, partition: &TopicPartition) {
        let active = self.active.iter_mut().find(|active| active.planned.partition == *partition);
        active.expect("only active moves are started").is_started = true;
    }

    fn fill(&mut self) {
        let mut copies = self.active().filter(|planned| planned.copy_bytes() > 0).count();
        while self.active.len() < ACTIVE_MAX
            && copies < self.copies_max.get()
            && let Some(planned) = self.waiting.pop_front()
        {
            copies += usize::from(planned.copy_bytes() > 0);
            self.active.push(ActiveMove { planned, is_started: false, diverged_since: None });
        }
        assert!(self.waiting.is_empty() || !self.active.is_empty(), "moves are waiting, but none is active");
    }
}

impl ActiveMove {
    /// Applies an observation. Returns false once the move needs no more polling.
    fn observe(&mut self, now: Millis, observed: ObservedPartition, progress: &mut ScheduleStep) -> bool {
        let diverged_since = self.diverged_since.take();
        match observed {
            ObservedPartition::Deleted => return false,
            ObservedPartition::Stable(replicas) if replicas == self.planned.to => {
                progress.done.push(self.planned.clone());
                return false;
            }
            ObservedPartition::Stable(replicas) if replicas == self.planned.from && !self.is_started => {
                progress.due.push(self.planned.clone())
            }
            ObservedPartition::Stable(_) => self.diverged_since = diverged_since.or(Some(now)),
            ObservedPartition::Reassigning => self.is_started = true,
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroUsize;

    use model::{Millis, TopicPartition};

    use super::{ObservedPartition, ReassignmentSchedule};
    use crate::layout::PartitionMove;
    use crate::testing::{name, nodes};

    /// Moves partitions of these sizes from broker 1 to 2, two at a time, and polls every 5 s. Each poll has
    /// one word per partition (`~` reassigning, `x` deleted, or its replicas) and the expected result. `!`
    /// means that the response is lost.
    #[track_caller]
    fn check(sizes: &[u64], polls: &[(&str, &str)]) {
        let planned = |(index, &bytes)| PartitionMove {
            partition: name(&format!("t-{index}")),
            from: nodes("1"),
            to: nodes("2"),
            bytes,
        };
        let two = NonZeroUsize::new(2).expect("not zero");
        let mut schedule = ReassignmentSchedule::new(sizes.iter().enumerate().map(planned).collect(), two);
        for (index, (poll, expected)) in (0..).zip(polls) {
            let observed = |name: &TopicPartition| match poll.split(' ').nth(name.partition.get() as usize) {
                Some("~") => ObservedPartition::Reassigning,
                Some("x") | None => ObservedPartition::Deleted,
                Some(word) => ObservedPartition::Stable(nodes(word)),
            };
            let actual = schedule.step(Millis::new(5_000 * index), &observed).map(|progress| {
                progress
                    .due
                    .iter()
                    .filter(|_| !poll.ends_with('!'))
                    .for_each(|it| schedule.mark_started(&it.partition));
                let due = progress.due.iter().map(|it| format!("begin {}, ", it.partition));
                let done = progress.done.iter().map(|it| format!("done {}, ", it.partition));
                format!("{}{} left", due.chain(done).collect::<String>(), schedule.remaining().count())
            });
            assert_eq!(actual.unwrap_or_else(|error| error.to_string()), *expected, "poll {index}");
        }
    }

    #[test]
    fn next_move_starts_when_one_completes() {
        check(
            &[9, 9, 9],
            &[
                ("1 1 1", "begin t-0, begin t-1, 3 left"),
                ("~ ~ 1", "3 left"),
                ("~ 2 1", "done t-1, 2 left"),
                ("~ 2 1", "begin t-2, 2 left"),
                ("2 2 2", "done t-0, done t-2, 0 left"),
            ],
        );
    }

    #[test]
    fn empty_partitions_do_not_count_toward_the_limit() {
        check(&[0, 9, 9, 9], &[("1 1 1 1", "begin t-0, begin t-1, begin t-2, 4 left")]);
    }

    #[test]
    fn after_a_lost_response_only_moves_that_did_not_start_are_retried() {
        check(&[9, 9], &[("1 1 !", "begin t-0, begin t-1, 2 left"), ("~ 1", "begin t-1, 2 left")]);
    }

    #[test]
    fn lagging_metadata_is_tolerated_and_a_deleted_topic_is_skipped() {
        check(
            &[9, 9],
            &[("1 1", "begin t-0, begin t-1, 2 left"), ("2,1 x", "1 left"), ("2 x", "done t-0, 0 left")],
        );
    }

    #[test]
    fn no_move_starts_after_a_cancellation() {
        check(
            &[9, 9, 9],
            &[
                ("1 1 1", "begin t-0, begin t-1, 3 left"),
                ("~ 2 1", "done t-1, 2 left"),
                ("1 2 1", "2 left"),
                ("1 2 1", "2 left"),
                ("1 2 1", "another client canceled or changed the reassignment of t-0"),
            ],
        );
    }

    #[test]
    fn partition_that_was_moved_externally_stops_the_plan() {
        check(
            &[9],
            &[
                ("3", "1 left"),
                ("3", "1 left"),
                ("3", "another client canceled or changed the reassignment of t-0"),
            ],
        );
    }
}
