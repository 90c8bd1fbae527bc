//! Tasks: the units of work in a topology, one for each input partition of a subtopology.

use std::collections::BTreeSet;
use std::sync::Arc;

use record_schemas::offsets::StreamsTasks;
use wire::messages::streams_group_heartbeat_response::TaskIds;
use wire::messages::text;

/// Identifies a task.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TaskId {
    /// The subtopology ID.
    pub subtopology: Arc<str>,
    /// The input partition.
    pub partition: i32,
}

/// The role in which a member holds a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TaskRole {
    /// The member runs the task.
    Active,
    /// The member replicates the task's state, to take over after a failure.
    Standby,
    /// The member restores the task's state, to take over once it has caught up.
    Warmup,
}

impl TaskRole {
    /// All roles.
    pub const ALL: [Self; 3] = [Self::Active, Self::Standby, Self::Warmup];
}

/// The tasks of one member, by role.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TasksByRole([BTreeSet<TaskId>; 3]);

impl TasksByRole {
    /// Builds the set from the active, standby and warm-up lists. `read` returns an element's subtopology and
    /// partitions.
    pub(crate) fn from_lists<T>(lists: [&[T]; 3], read: impl Fn(&T) -> (&str, &[i32])) -> Self {
        Self(lists.map(|list| {
            let mut tasks = BTreeSet::new();
            for (subtopology, partitions) in list.iter().map(&read) {
                let subtopology: Arc<str> = subtopology.into();
                let ids = partitions
                    .iter()
                    .map(|&partition| TaskId { subtopology: subtopology.clone(), partition });
                tasks.extend(ids);
            }
            tasks
        }))
    }

    /// Returns the tasks in a role.
    pub fn get(&self, role: TaskRole) -> &BTreeSet<TaskId> {
        &self.0[role as usize]
    }

    /// Returns the tasks in a role, for modification.
    pub(crate) fn get_mut(&mut self, role: TaskRole) -> &mut BTreeSet<TaskId> {
        &mut self.0[role as usize]
    }

    /// Whether there are no tasks.
    pub fn is_empty(&self) -> bool {
        self.0.iter().all(BTreeSet::is_empty)
    }

    /// Whether `others` has all of these tasks in the same roles.
    pub(crate) fn is_subset(&self, others: &Self) -> bool {
        TaskRole::ALL.into_iter().all(|role| self.get(role).is_subset(others.get(role)))
    }

    /// Whether `others` has any of these tasks in the same role.
    pub(crate) fn intersects(&self, others: &Self) -> bool {
        TaskRole::ALL.into_iter().any(|role| !self.get(role).is_disjoint(others.get(role)))
    }

    /// Iterates over all tasks with their roles.
    pub fn iter(&self) -> impl Iterator<Item = (TaskRole, &TaskId)> {
        TaskRole::ALL.into_iter().flat_map(|role| self.get(role).iter().map(move |task| (role, task)))
    }

    /// Groups a role's tasks by subtopology, as records and responses do.
    pub(crate) fn list<T>(&self, role: TaskRole, write: impl Fn(&Arc<str>, Vec<i32>) -> T) -> Vec<T> {
        let mut list: Vec<(&Arc<str>, Vec<i32>)> = Vec::new();
        for task in self.get(role) {
            match list.last_mut() {
                Some((subtopology, partitions)) if **subtopology == task.subtopology => {
                    partitions.push(task.partition)
                }
                _ => list.push((&task.subtopology, vec![task.partition])),
            }
        }
        list.into_iter().map(|(subtopology, partitions)| write(subtopology, partitions)).collect()
    }

    /// Returns a role's tasks in their response form.
    pub(crate) fn to_response(&self, role: TaskRole) -> Vec<TaskIds> {
        self.list(role, |subtopology, partitions| TaskIds {
            subtopology_id: text(subtopology),
            partitions,
            ..Default::default()
        })
    }

    /// Returns a role's tasks in their record form.
    pub(crate) fn to_record(&self, role: TaskRole) -> Vec<StreamsTasks> {
        self.list(role, |subtopology, partitions| StreamsTasks {
            subtopology_id: subtopology.to_string(),
            partitions,
        })
    }
}
