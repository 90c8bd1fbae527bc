//! The `range` assignor: splits each topic into consecutive ranges, one for each subscriber in order.
//!
//! For topics with equal partition counts, a member gets the same partition numbers of each, which joins
//! require. Static members come first, ordered by instance ID, so they keep their ranges across restarts.

use std::collections::{BTreeMap, BTreeSet};

use model::TopicId;

use crate::groups::consumer::MemberId;
use crate::groups::consumer::assignor::{GroupSpec, MemberSpec, PartitionSet};

/// The unassigned partitions of a topic.
struct RemainingPartitions {
    /// The next partition to assign.
    next: i32,
    /// The number of partitions per member, and the number of members that still get an extra one.
    quota: i32,
    extra: i32,
}

pub fn assign(spec: &GroupSpec) -> BTreeMap<MemberId, PartitionSet> {
    let mut members: Vec<(&MemberId, &MemberSpec)> = spec.members.iter().collect();
    members.sort_by_key(|(id, member)| (member.instance.is_none(), member.instance.as_deref(), *id));
    let mut counts: BTreeMap<TopicId, i32> = BTreeMap::new();
    for (_, member) in &members {
        for &topic in member.topics.iter() {
            *counts.entry(topic).or_default() += 1;
        }
    }
    let remaining = |(&topic, &members): (&TopicId, &i32)| {
        let partitions = spec.partition_count(topic);
        (topic, RemainingPartitions { next: 0, quota: partitions / members, extra: partitions % members })
    };
    let mut remaining_by_topic: BTreeMap<TopicId, RemainingPartitions> =
        counts.iter().map(remaining).collect();
    let mut assignments = BTreeMap::new();
    for (id, member) in members {
        let mut assigned = PartitionSet::new();
        for topic in member.topics.iter() {
            let range =
                next_range(remaining_by_topic.get_mut(topic).expect("every subscribed topic was counted"));
            if !range.is_empty() {
                assigned.insert(*topic, range);
            }
        }
        assignments.insert(id.clone(), assigned);
    }
    assignments
}

fn next_range(remaining: &mut RemainingPartitions) -> BTreeSet<i32> {
    let one_more = i32::from(remaining.extra > 0);
    remaining.extra -= one_more;
    let first = remaining.next;
    remaining.next += remaining.quota + one_more;
    (first..remaining.next).collect()
}
