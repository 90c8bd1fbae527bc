//! The current and target assignments of a streams group member.

use std::collections::BTreeMap;

use record_schemas::offsets::{
    StreamsGroupCurrentMemberAssignmentValue, StreamsGroupMemberMetadataValue,
    StreamsGroupTargetAssignmentMemberValue, StreamsTasksSince,
};

use crate::groups::streams::task::{TaskId, TaskRole, TasksByRole};

/// The metadata of a member.
pub type StreamsMember = StreamsGroupMemberMetadataValue;

/// Returns the metadata of a new member.
pub(crate) fn new_member() -> StreamsMember {
    StreamsMember { instance_id: None, rack_id: None, topology_epoch: -1, ..StreamsMember::default() }
}

/// A member's progress toward its target assignment. The serialized values are Kafka's.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StreamsMemberState {
    /// The member has its target assignment.
    #[default]
    Stable,
    /// The member must revoke tasks first.
    UnrevokedTasks,
    /// Other members must revoke tasks first.
    UnreleasedTasks,
    /// A state written by a later release.
    Unknown(i8),
}

impl StreamsMemberState {
    fn from_number(number: i8) -> Self {
        match number {
            1 => Self::Stable,
            2 => Self::UnrevokedTasks,
            3 => Self::UnreleasedTasks,
            number => Self::Unknown(number),
        }
    }

    fn number(self) -> i8 {
        match self {
            Self::Stable => 1,
            Self::UnrevokedTasks => 2,
            Self::UnreleasedTasks => 3,
            Self::Unknown(number) => number,
        }
    }
}

/// The current assignment of a member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamsAssignment {
    /// The member epoch: 0 for a new member, `LEAVE_STATIC_EPOCH`
    /// for a static member that left temporarily.
    pub epoch: i32,
    /// The previous member epoch, which the member still sends if it missed a response.
    pub previous_epoch: i32,
    /// The reconciliation state.
    pub state: StreamsMemberState,
    /// The assigned tasks.
    pub assigned: TasksByRole,
    /// The tasks pending revocation.
    pub revoking: TasksByRole,
    /// The epoch in which each active task was assigned.
    pub active_since: BTreeMap<TaskId, i32>,
}

impl StreamsAssignment {
    /// Restores the assignment from its record.
    pub fn from_value(value: &StreamsGroupCurrentMemberAssignmentValue) -> Self {
        let tasks = |lists: [&Vec<StreamsTasksSince>; 3]| {
            TasksByRole::from_lists(lists.map(Vec::as_slice), |it| (&it.subtopology_id, &it.partitions))
        };
        let mut active_since = BTreeMap::new();
        for list in value.active_tasks.iter().chain(&value.active_tasks_pending_revocation) {
            let epochs = list.assignment_epochs.as_ref();
            let epochs = epochs.filter(|epochs| epochs.len() == list.partitions.len());
            for (index, &partition) in list.partitions.iter().enumerate() {
                let task = TaskId { subtopology: list.subtopology_id.as_str().into(), partition };
                active_since.insert(task, epochs.map_or(value.member_epoch, |epochs| epochs[index]));
            }
        }
        Self {
            epoch: value.member_epoch,
            previous_epoch: value.previous_member_epoch,
            state: StreamsMemberState::from_number(value.state),
            assigned: tasks([&value.active_tasks, &value.standby_tasks, &value.warmup_tasks]),
            revoking: tasks([
                &value.active_tasks_pending_revocation,
                &value.standby_tasks_pending_revocation,
                &value.warmup_tasks_pending_revocation,
            ]),
            active_since,
        }
    }

    /// Returns the record value.
    pub fn to_value(&self) -> StreamsGroupCurrentMemberAssignmentValue {
        let list = |tasks: &TasksByRole, role: TaskRole| {
            tasks.list(role, |subtopology, partitions| {
                let active_since = |&partition: &i32| {
                    let task = TaskId { subtopology: subtopology.clone(), partition };
                    self.active_since.get(&task).copied().unwrap_or(self.epoch)
                };
                let epochs = match role {
                    TaskRole::Active => partitions.iter().map(active_since).collect(),
                    TaskRole::Standby | TaskRole::Warmup => Vec::new(),
                };
                let (subtopology_id, assignment_epochs) = (subtopology.to_string(), Some(epochs));
                StreamsTasksSince { subtopology_id, partitions, assignment_epochs }
            })
        };
        StreamsGroupCurrentMemberAssignmentValue {
            member_epoch: self.epoch,
            previous_member_epoch: self.previous_epoch,
            state: self.state.number(),
            active_tasks: list(&self.assigned, TaskRole::Active),
            standby_tasks: list(&self.assigned, TaskRole::Standby),
            warmup_tasks: list(&self.assigned, TaskRole::Warmup),
            active_tasks_pending_revocation: list(&self.revoking, TaskRole::Active),
            standby_tasks_pending_revocation: list(&self.revoking, TaskRole::Standby),
            warmup_tasks_pending_revocation: list(&self.revoking, TaskRole::Warmup),
        }
    }

    /// Whether the member has reached the target assignment of `epoch`.
    pub fn is_reconciled_to(&self, epoch: i32) -> bool {
        self.state == StreamsMemberState::Stable && self.epoch == epoch
    }

    /// Iterates over all tasks that the member holds, including those pending revocation.
    pub(crate) fn held(&self) -> impl Iterator<Item = (TaskRole, &TaskId)> {
        self.assigned.iter().chain(self.revoking.iter())
    }
}

/// Restores a target assignment from its record.
pub(crate) fn target(value: &StreamsGroupTargetAssignmentMemberValue) -> TasksByRole {
    let lists = [&value.active_tasks[..], &value.standby_tasks, &value.warmup_tasks];
    TasksByRole::from_lists(lists, |it| (&it.subtopology_id, &it.partitions))
}

/// Returns the record value of a target assignment.
pub(crate) fn target_value(tasks: &TasksByRole) -> StreamsGroupTargetAssignmentMemberValue {
    StreamsGroupTargetAssignmentMemberValue {
        active_tasks: tasks.to_record(TaskRole::Active),
        standby_tasks: tasks.to_record(TaskRole::Standby),
        warmup_tasks: tasks.to_record(TaskRole::Warmup),
    }
}
