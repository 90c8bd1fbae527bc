//! The `sticky` task assignor.
//!
//! A task stays with its previous member, up to that member's quota. Otherwise it goes to a member that has
//! its state, and finally to the least loaded member. Standby tasks go to other processes than the active
//! task, so that they survive its failure.
//!
//! The result depends only on the members' assignments and reported offsets. Ties go to the first by name, so
//! every coordinator computes the same assignment.

#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::groups::consumer::MemberId;
use crate::groups::streams::live::TaskOffsets;
use crate::groups::streams::member::StreamsAssignment;
use crate::groups::streams::task::{TaskId, TaskRole, TasksByRole};

/// Kafka's name for the assignor.
pub(crate) const NAME: &str = "sticky";

/// The input of the assignor for one member.
#[derive(Clone, Debug, Default)]
pub(crate) struct StreamsMemberSpec {
    /// The ID of the process that the member is a thread of.
    pub process: String,
    /// The current assignment.
    pub current: Arc<StreamsAssignment>,
    /// The changelog offsets of its local state.
    pub offsets: Arc<TaskOffsets>,
}

/// The input of the assignor for one subtopology.
#[derive(Clone, Debug)]
pub(crate) struct SubtopologySpec {
    pub subtopology: Arc<str>,
    pub tasks: i32,
    /// Whether its tasks have state, and so can have standbys.
    pub is_stateful: bool,
}

/// Returns the target assignment of each member.
pub(crate) fn assign(
    members: &BTreeMap<MemberId, StreamsMemberSpec>,
    subtopologies: &[SubtopologySpec],
    standby_replicas: usize,
) -> BTreeMap<MemberId, TasksByRole> {
    let active = tasks(subtopologies.iter());
    let stateful = tasks(subtopologies.iter().filter(|spec| spec.is_stateful));
    let mut assigner =
        TaskAssigner::new(members, active.len(), active.len() + stateful.len() * standby_replicas);
    assigner.assign_active(active.clone());
    if standby_replicas > 0 {
        assigner.assign_standbys(stateful, standby_replicas);
    }
    check(&assigner, &active);
    assigner.assignments
}

fn tasks<'a>(subtopologies: impl Iterator<Item = &'a SubtopologySpec>) -> Vec<TaskId> {
    let all = subtopologies.flat_map(|spec| {
        (0..spec.tasks).map(|partition| TaskId { subtopology: spec.subtopology.clone(), partition })
    });
    all.collect()
}

/// Asserts the invariants of an assignment. Reconciliation could not repair a task that is active twice.
fn check(assigner: &TaskAssigner<'_>, active: &[TaskId]) {
    let assigned = assigner.assignments.values().flat_map(|member_tasks| member_tasks.get(TaskRole::Active));
    let distinct: BTreeSet<&TaskId> = assigned.clone().collect();
    assert_eq!(distinct.len(), assigned.count(), "a task is active on two members");
    let expected = if assigner.assignments.is_empty() { 0 } else { active.len() };
    assert_eq!(distinct.len(), expected, "a task was left unassigned");
    let held: usize = assigner.processes.values().map(|process| process.tasks.len()).sum();
    let all: usize = assigner.assignments.values().map(|member_tasks| member_tasks.iter().count()).sum();
    assert_eq!(held, all, "a process holds a task twice");
}

/// The maximum number of tasks per member. When a member reaches it, it is recomputed for the remaining
/// members and tasks.
#[derive(Clone, Copy)]
struct TaskQuota {
    tasks: usize,
    members: usize,
    per_member: usize,
}

impl TaskQuota {
    fn new(tasks: usize, members: usize) -> Self {
        Self { tasks, members, per_member: tasks.div_ceil(members.max(1)) }
    }

    fn on_assigned(&mut self, task_count: usize) {
        if task_count == self.per_member && self.members > 0 {
            *self = Self::new(self.tasks.saturating_sub(task_count), self.members - 1);
        }
    }
}

/// The members of one process, which share a state directory.
#[derive(Default)]
struct ProcessState<'a> {
    members: BTreeMap<&'a MemberId, usize>,
    tasks: BTreeSet<TaskId>,
    assigned: usize,
}

impl ProcessState<'_> {
    /// Returns the number of tasks per member.
    fn load(&self) -> f64 {
        self.assigned as f64 / self.members.len() as f64
    }

    /// Returns the load as a sort key. The bits of non-negative floats have the same order as the floats.
    fn rank(&self) -> u64 {
        self.load().to_bits()
    }
}

struct TaskAssigner<'a> {
    processes: BTreeMap<&'a str, ProcessState<'a>>,
    /// The processes by [`ProcessState::rank`], so that no task has to scan all of them.
    by_load: BTreeSet<(u64, &'a str)>,
    process_of: BTreeMap<&'a MemberId, &'a str>,
    /// The previous active member of each task, and the members with its state, best first.
    previous_active: BTreeMap<&'a TaskId, &'a MemberId>,
    state_holders: BTreeMap<&'a TaskId, Vec<&'a MemberId>>,
    active: TaskQuota,
    all: TaskQuota,
    assignments: BTreeMap<MemberId, TasksByRole>,
}

/// The sort key of a member with a task's state: standbys first, then the highest offset.
type HolderRank<'a> = (bool, Reverse<i64>, &'a MemberId);

impl<'a> TaskAssigner<'a> {
    fn new(members: &'a BTreeMap<MemberId, StreamsMemberSpec>, active: usize, all: usize) -> Self {
        let mut assigner = Self {
            processes: BTreeMap::new(),
            by_load: BTreeSet::new(),
            process_of: BTreeMap::new(),
            previous_active: BTreeMap::new(),
            state_holders: BTreeMap::new(),
            active: TaskQuota::new(active, members.len()),
            all: TaskQuota::new(all, members.len()),
            assignments: members.keys().map(|id| (id.clone(), TasksByRole::default())).collect(),
        };
        let mut state_holders: BTreeMap<&TaskId, Vec<HolderRank<'_>>> = BTreeMap::new();
        for (id, member) in members {
            let process = member.process.as_str();
            assigner.process_of.insert(id, process);
            assigner.processes.entry(process).or_default().members.insert(id, 0);
            let assigned = &member.current.assigned;
            assigner.previous_active.extend(assigned.get(TaskRole::Active).iter().map(|task| (task, id)));
            let reached = &member.offsets.current;
            let offset = |task: &TaskId| Reverse(reached.get(task).copied().unwrap_or(0));
            let standby = assigned.get(TaskRole::Standby);
            for task in standby {
                state_holders.entry(task).or_default().push((false, offset(task), id));
            }
            for task in reached.keys().filter(|task| !standby.contains(*task)) {
                state_holders.entry(task).or_default().push((true, offset(task), id));
            }
        }
        assigner.by_load = assigner.processes.iter().map(|(&name, process)| (process.rank(), name)).collect();
        assigner.state_holders = state_holders
            .into_iter()
            .map(|(task, mut ranked)| {
                ranked.sort();
                (task, ranked.into_iter().map(|(.., id)| id).collect())
            })
            .collect();
        assigner
    }

    fn process(&self, member: &MemberId) -> &ProcessState<'a> {
        &self.processes[self.process_of[member]]
    }

    fn count(&self, member: &MemberId) -> usize {
        self.process(member).members[member]
    }

    fn assign_task(&mut self, member: &MemberId, task: TaskId, role: TaskRole) {
        let name = self.process_of[member];
        let process = self.processes.get_mut(name).expect("every member belongs to a process");
        let count = process.members.get_mut(member).expect("the process has this member");
        *count += 1;
        let task_count = *count;
        self.by_load.remove(&(process.rank(), name));
        process.assigned += 1;
        self.by_load.insert((process.rank(), name));
        process.tasks.insert(task.clone());
        self.assignments.get_mut(member).expect("every member has an entry").get_mut(role).insert(task);
        if role == TaskRole::Active {
            self.active.on_assigned(task_count);
        }
        self.all.on_assigned(task_count);
    }

    fn assign_active(&mut self, mut tasks: Vec<TaskId>) {
        // Sort by partition first, so that each subtopology is spread over the members.
        tasks.sort_by(|one, other| {
            (one.partition, &one.subtopology).cmp(&(other.partition, &other.subtopology))
        });
        let previous_active = |assigner: &Self, task: &TaskId| assigner.previous_active.get(task).copied();
        let state_holders = |assigner: &Self, task: &TaskId| assigner.best_state_holder(task, false);
        let mut tasks = self.assign_preferred(tasks, previous_active);
        tasks = self.assign_preferred(tasks, state_holders);
        tasks.sort();
        for task in tasks {
            if let Some(member) = self.least_loaded(|_| true) {
                self.assign_task(&member, task, TaskRole::Active);
            }
        }
    }

    /// Assigns each task to the member that `preferred` returns, if it is below its quota. Returns the
    /// remaining tasks.
    fn assign_preferred(
        &mut self,
        tasks: Vec<TaskId>,
        preferred: impl Fn(&Self, &TaskId) -> Option<&'a MemberId>,
    ) -> Vec<TaskId> {
        let mut remaining = Vec::new();
        for task in tasks {
            match preferred(self, &task).filter(|member| self.count(member) < self.active.per_member) {
                Some(member) => self.assign_task(member, task, TaskRole::Active),
                None => remaining.push(task),
            }
        }
        remaining
    }

    /// Returns a lightly loaded member with the task's state. For a standby, its process must not hold the
    /// task yet.
    fn best_state_holder(&self, task: &TaskId, for_standby: bool) -> Option<&'a MemberId> {
        let holders = self.state_holders.get(task)?.iter().copied();
        let holders = holders.filter(|member| !for_standby || !self.process(member).tasks.contains(task));
        holders.reduce(|best, next| {
            let has_less = self.process(next).load() < self.process(best).load();
            if has_less && self.count(next) < self.count(best) { next } else { best }
        })
    }

    /// Returns the least loaded member of the least loaded process for which `is_eligible` holds.
    fn least_loaded(&self, is_eligible: impl Fn(&ProcessState<'a>) -> bool) -> Option<MemberId> {
        let min = self
            .by_load
            .iter()
            .map(|(_, name)| &self.processes[name])
            .find(|process| is_eligible(process))?;
        min.members.iter().min_by_key(|(_, count)| **count).map(|(id, _)| MemberId::clone(id))
    }

    fn assign_standbys(&mut self, mut tasks: Vec<TaskId>, replicas: usize) {
        tasks.sort_by_key(|task| Reverse((task.partition, task.subtopology.clone())));
        let mut remaining: Vec<(TaskId, usize)> = Vec::new();
        for task in tasks {
            let assigned = (0..replicas).take_while(|_| self.assign_preferred_standby(&task)).count();
            remaining.push((task, replicas - assigned));
        }
        remaining.sort_by(|one, other| other.cmp(one));
        for (task, replicas) in remaining {
            for _ in 0..replicas {
                // There may be fewer processes than requested standbys.
                let Some(member) = self.least_loaded(|process| !process.tasks.contains(&task)) else { break };
                self.assign_task(&member, task.clone(), TaskRole::Standby);
            }
        }
    }

    /// Assigns a standby to the previous active member or one with the task's state. Returns `false` if
    /// neither has capacity.
    fn assign_preferred_standby(&mut self, task: &TaskId) -> bool {
        let has_capacity = |member: &&MemberId| self.count(member) < self.all.per_member;
        let previous_active = self.previous_active.get(task).copied();
        let previous_active =
            previous_active.filter(|member| !self.process(member).tasks.contains(task)).filter(has_capacity);
        let Some(member) =
            previous_active.or_else(|| self.best_state_holder(task, true).filter(has_capacity))
        else {
            return false;
        };
        self.assign_task(member, task.clone(), TaskRole::Standby);
        true
    }
}
