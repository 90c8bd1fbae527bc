//! Maps operations on subjects to the resources of Kafka's ACLs, which have no resource type for subjects.

use std::fmt;

use crate::subject::Subject;

/// Returns whether the request's principal has an access. A list calls it for each entry, so it must not write audit
/// entries; a denied request returns the access in its error.
pub type Authorizer<'a> = &'a dyn Fn(&Access) -> bool;

/// A permission on a resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Access {
    pub permission: Permission,
    pub resource: Resource,
}

/// The ACL operations that allow an access.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permission {
    /// Either operation suffices, because producers look up schemas too.
    ReadOrWrite,
    Write,
    Delete,
    DescribeConfigs,
    AlterConfigs,
}

/// The resource of an ACL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Resource {
    Cluster,
    Topic(String),
}

/// Returns the topic whose ACLs apply to a subject, given its name with or without a context.
pub fn subject_topic(subject: &str) -> String {
    topic_of(&Subject::parse(subject))
}

fn topic_of(subject: &Subject) -> String {
    let topic = subject.name.strip_suffix("-key").or_else(|| subject.name.strip_suffix("-value"));
    topic.map_or_else(|| subject.to_string(), str::to_owned)
}

impl Permission {
    /// Returns this permission on T for `T-key` and `T-value` in any context, on the cluster for a context, and
    /// otherwise on the topic with the subject's qualified name.
    pub(crate) fn on(self, subject: &Subject) -> Access {
        let resource = match subject.is_context() && self != Self::ReadOrWrite {
            true => Resource::Cluster,
            false => Resource::Topic(topic_of(subject)),
        };
        Access { permission: self, resource }
    }

    pub(crate) fn on_cluster(self) -> Access {
        Access { permission: self, resource: Resource::Cluster }
    }
}

impl fmt::Display for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.permission {
            Permission::ReadOrWrite => f.write_str("Read or Write")?,
            permission => write!(f, "{permission:?}")?,
        }
        match &self.resource {
            Resource::Cluster => f.write_str(" on the cluster"),
            Resource::Topic(topic) => write!(f, " on topic '{topic}'"),
        }
    }
}
