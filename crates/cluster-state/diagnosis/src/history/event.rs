//! The events of a history, and their wording.

use std::borrow::Cow;
use std::fmt;

/// One change in the metadata log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// The offset at which the change took effect.
    pub offset: i64,
    /// The active controller's clock at that offset, in milliseconds since 1970. It is 0 before the first election.
    pub time: i64,
    /// The change.
    pub change: Change,
    /// The cause of an election, an ISR change or a broker's fencing. Other changes have none.
    pub cause: Option<Cause>,
}

/// The change of one resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The resource.
    pub resource: Resource,
    /// The kind of change.
    pub action: Action,
    /// The fields whose values differ.
    pub fields: Vec<FieldChange>,
}

/// A kind of change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// The resource did not exist before.
    Created,
    /// Fields were set or removed.
    Changed,
    /// The resource no longer exists.
    Deleted,
    /// The resource was deleted and created again. Only a diff has this.
    Recreated,
}

/// The old and the new value of a field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FieldChange {
    /// The name of the field, or a config or quota key.
    pub name: Cow<'static, str>,
    /// The old value.
    pub before: FieldValue,
    /// The new value.
    pub after: FieldValue,
}

/// The value of a field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FieldValue {
    /// The value was set before the retained log begins.
    Unknown,
    /// The field is not set, or is an empty list.
    Absent,
    /// The value is a secret.
    Hidden,
    /// The value. Lists are joined with commas.
    Text(String),
}

/// The reason for a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cause {
    /// A stable name for programs.
    pub code: &'static str,
    /// The explanation.
    pub text: String,
}

/// A part of the metadata that changes as a unit.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Resource {
    /// The resource type.
    pub kind: ResourceKind,
    /// The name or id. For a partition it is the topic's name, or the topic id if the name is no longer in the log.
    pub name: String,
    /// The index of a partition.
    pub partition: Option<i32>,
    /// Whether this stands for the dynamic configs of the resource.
    pub is_config: bool,
}

/// A resource type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ResourceKind {
    /// The active controller and the voters.
    Quorum,
    /// A feature level.
    Feature,
    /// A controller's registration.
    Controller,
    /// A broker's registration or configs. The empty name stands for the cluster-wide defaults.
    Broker,
    /// A topic or its configs.
    Topic,
    /// A partition.
    Partition,
    /// A group's configs.
    Group,
    /// A client metrics subscription.
    ClientMetrics,
    /// A user's SCRAM credentials.
    User,
    /// A delegation token, by the beginning of its id.
    Token,
    /// An ACL, by its description.
    Acl,
    /// The quotas of an entity.
    Quota,
}

impl ResourceKind {
    /// All types with their names.
    pub const ALL: [(Self, &'static str); 12] = [
        (Self::Quorum, "quorum"),
        (Self::Feature, "feature"),
        (Self::Controller, "controller"),
        (Self::Broker, "broker"),
        (Self::Topic, "topic"),
        (Self::Partition, "partition"),
        (Self::Group, "group"),
        (Self::ClientMetrics, "client-metrics"),
        (Self::User, "user"),
        (Self::Token, "token"),
        (Self::Acl, "acl"),
        (Self::Quota, "quota"),
    ];

    /// Returns the type's name.
    pub fn name(self) -> &'static str {
        Self::ALL[self as usize].1
    }
}

impl Resource {
    pub(super) fn new(kind: ResourceKind, name: impl ToString) -> Self {
        Self { kind, name: name.to_string(), partition: None, is_config: false }
    }

    pub(super) fn partition(topic: &str, index: i32) -> Self {
        Self { partition: Some(index), ..Self::new(ResourceKind::Partition, topic) }
    }

    pub(super) fn config(kind: ResourceKind, name: &str) -> Self {
        Self { is_config: true, ..Self::new(kind, name) }
    }

    /// Returns the range that holds all partitions of a topic.
    pub(super) fn partitions_of(topic: &str) -> std::ops::RangeInclusive<Self> {
        Self::partition(topic, i32::MIN)..=Self::partition(topic, i32::MAX)
    }
}

impl Action {
    /// Returns the action as a past participle.
    pub fn name(self) -> &'static str {
        match self {
            Self::Created => "created",
            Self::Changed => "changed",
            Self::Deleted => "deleted",
            Self::Recreated => "recreated",
        }
    }
}

impl FieldChange {
    /// Whether the values may differ. Two secrets cannot be compared.
    pub(super) fn is_change(&self) -> bool {
        self.before != self.after || self.after == FieldValue::Hidden
    }
}

impl Change {
    /// Describes the change without its resource: `leader 1 -> 2; isr 1,2 -> 2`.
    pub fn summary(&self) -> String {
        // The directory ids follow from any other change of the replicas.
        let shown = self.fields.iter().filter(|field| field.name != "directories" || self.fields.len() == 1);
        let describe = |field: &FieldChange| match self.action {
            Action::Created => format!("{} {}", field.name, field.after),
            _ => format!("{} {} -> {}", field.name, field.before, field.after),
        };
        let fields = shown.map(describe).collect::<Vec<_>>().join("; ");
        match self.action {
            Action::Changed => fields,
            action if action == Action::Deleted || fields.is_empty() => action.name().to_owned(),
            action => format!("{}: {fields}", action.name()),
        }
    }
}

impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (kind, name) = (self.kind.name(), &self.name);
        match self.partition {
            Some(index) => write!(f, "{kind} {name}-{index}"),
            None if name.is_empty() && self.is_config => write!(f, "{kind} defaults"),
            None if name.is_empty() => f.write_str(kind),
            None => write!(f, "{kind} {name}"),
        }
    }
}

impl fmt::Display for FieldValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unknown => "?",
            Self::Absent => "none",
            Self::Hidden => "[hidden]",
            Self::Text(text) if text.is_empty() => "\"\"",
            Self::Text(text) => text,
        })
    }
}
