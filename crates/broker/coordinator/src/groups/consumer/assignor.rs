//! The server-side assignors: `uniform` and `range`.
//!
//! Each is a function of the subscriptions and the previous assignment, and assigns every partition of a
//! subscribed topic to exactly one of its subscribers. As in Kafka since 3.8, they ignore racks: a rack
//! change only triggers a new assignment.

mod incremental;
mod range;
#[cfg(test)]
mod tests;
mod uniform;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::TopicId;

use crate::groups::consumer::{MemberId, PartitionSet};
pub use incremental::Baseline;

/// The names of the built-in assignors.
pub const NAMES: [&str; 2] = [UNIFORM, RANGE];
const UNIFORM: &str = "uniform";
/// The name of the range assignor.
pub const RANGE: &str = "range";

/// The topics of a subscription. Members with the same subscription share one set.
pub type SubscribedTopics = Arc<BTreeSet<TopicId>>;

/// The input of an assignor for one member.
#[derive(Clone, Debug)]
pub struct MemberSpec {
    /// The instance ID of a static member.
    pub instance: Option<String>,
    /// The subscribed topics that exist.
    pub topics: SubscribedTopics,
    /// The previous target assignment.
    pub previous: Arc<PartitionSet>,
}

/// The input of an assignor.
#[derive(Clone, Debug, Default)]
pub struct GroupSpec {
    /// The members.
    pub members: BTreeMap<MemberId, MemberSpec>,
    /// The partition count of each subscribed topic.
    pub partitions: BTreeMap<TopicId, i32>,
}

impl GroupSpec {
    /// Whether all members have the same subscription.
    fn is_homogeneous(&self) -> bool {
        let mut all = self.members.values().map(|member| &member.topics);
        let first = all.next();
        first.is_none_or(|first| all.all(|topics| Arc::ptr_eq(first, topics) || first == topics))
    }

    fn partition_count(&self, topic: TopicId) -> i32 {
        self.partitions.get(&topic).copied().unwrap_or(0)
    }
}

/// Runs the assignor called `name`. An unknown name selects `uniform`.
pub fn assign(name: &str, spec: &GroupSpec) -> BTreeMap<MemberId, PartitionSet> {
    let assignments = if name == RANGE { range::assign(spec) } else { uniform::assign(spec) };
    check(spec, &assignments);
    assignments
}

/// Asserts that each partition is assigned to exactly one subscriber. Reconciliation could not repair a
/// violation.
fn check(spec: &GroupSpec, assignments: &BTreeMap<MemberId, PartitionSet>) {
    let mut assigned: usize = 0;
    let mut seen: BTreeSet<(TopicId, i32)> = BTreeSet::new();
    for (id, assignment) in assignments {
        let member = spec.members.get(id).expect("assignments belong to members");
        for (topic, partitions) in assignment {
            assert!(
                member.topics.contains(topic),
                "a member was assigned a topic that it does not subscribe to"
            );
            assigned += partitions.len();
            seen.extend(partitions.iter().map(|&partition| (*topic, partition)));
        }
    }
    assert_eq!(seen.len(), assigned, "a partition was assigned twice");
    let subscribed: BTreeSet<TopicId> =
        spec.members.values().flat_map(|member| member.topics.iter().copied()).collect();
    let all: usize =
        subscribed.iter().map(|&topic| usize::try_from(spec.partition_count(topic)).unwrap_or(0)).sum();
    assert_eq!(assigned, all, "a partition was left unassigned");
}
