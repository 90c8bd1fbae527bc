//! The `simple` assignor: balances both the members per partition and the partitions per member.
//!
//! ```text
//!   at least as many partitions as members    each partition has one member
//!   more members than partitions              each partition has enough members for every member to get one
//! ```
//!
//! Members keep their partitions where possible. With different subscriptions, each topic is assigned
//! separately, as in Kafka.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::TopicId;

use crate::groups::consumer::assignor::MemberSpec;
use crate::groups::consumer::{MemberId, PartitionSet};

/// Kafka's name for the assignor.
pub const NAME: &str = "simple";

type SharePartitionKey = (TopicId, i32);

/// Assigns the partitions in `assignable` to the subscribers of their topics.
pub fn assign(
    members: &BTreeMap<MemberId, MemberSpec>,
    assignable: &PartitionSet,
) -> BTreeMap<MemberId, PartitionSet> {
    let mut parts: BTreeMap<MemberId, PartitionSet> =
        members.keys().map(|id| (id.clone(), PartitionSet::new())).collect();
    let is_homogeneous = {
        let mut all = members.values().map(|member| &member.topics);
        let first = all.next();
        first.is_none_or(|first| all.all(|topics| Arc::ptr_eq(first, topics) || first == topics))
    };
    let topic_partitions = |topics: &[TopicId]| -> Vec<SharePartitionKey> {
        let selected = topics.iter().filter_map(|topic| Some((topic, assignable.get(topic)?)));
        selected
            .flat_map(|(&topic, selected)| selected.iter().map(move |&partition| (topic, partition)))
            .collect()
    };
    if is_homogeneous {
        let topics: Vec<TopicId> =
            members.values().take(1).flat_map(|it| it.topics.iter().copied()).collect();
        assign_evenly(&topic_partitions(&topics), members.iter().collect(), &mut parts);
    } else {
        let mut by_topic: BTreeMap<TopicId, Vec<(&MemberId, &MemberSpec)>> = BTreeMap::new();
        for (id, member) in members {
            member.topics.iter().for_each(|&topic| by_topic.entry(topic).or_default().push((id, member)));
        }
        for (topic, selected) in by_topic {
            assign_evenly(&topic_partitions(&[topic]), selected, &mut parts);
        }
    }
    parts
}

/// Assigns partitions to members that all subscribe to them.
fn assign_evenly(
    topic_partitions: &[SharePartitionKey],
    members: Vec<(&MemberId, &MemberSpec)>,
    parts: &mut BTreeMap<MemberId, PartitionSet>,
) {
    if topic_partitions.is_empty() || members.is_empty() {
        return;
    }
    let members_per_partition = members.len().div_ceil(topic_partitions.len());
    let mut assigner = ShareAssigner::new(topic_partitions, members, members_per_partition);
    assigner.retain_previous();
    assigner.fill();
    assigner.check();
    for (id, selected) in assigner.members.iter().zip(&assigner.owned) {
        let assignment = parts.get_mut(*id).expect("every member has an entry");
        for &index in selected {
            let (topic, partition) = topic_partitions[index];
            assignment.entry(topic).or_default().insert(partition);
        }
    }
}

/// An assignment in progress. Partitions and members are identified by their indexes.
struct ShareAssigner<'a> {
    members: Vec<&'a MemberId>,
    previous: Vec<BTreeSet<usize>>,
    /// The number of partitions that each member should get.
    quotas: Vec<usize>,
    owned: Vec<BTreeSet<usize>>,
    /// The current number of members of each partition, and the target number.
    counts: Vec<usize>,
    members_per_partition: usize,
}

impl<'a> ShareAssigner<'a> {
    fn new(
        topic_partitions: &[SharePartitionKey],
        members: Vec<(&'a MemberId, &MemberSpec)>,
        members_per_partition: usize,
    ) -> Self {
        let indexes: BTreeMap<SharePartitionKey, usize> = topic_partitions
            .iter()
            .enumerate()
            .map(|(index, &topic_partition)| (topic_partition, index))
            .collect();
        let previous_of = |member: &MemberSpec| -> BTreeSet<usize> {
            let topic_partitions = member
                .previous
                .iter()
                .flat_map(|(&topic, selected)| selected.iter().map(move |&it| (topic, it)));
            topic_partitions.filter_map(|topic_partition| indexes.get(&topic_partition).copied()).collect()
        };
        let mut all: Vec<(&MemberId, BTreeSet<usize>)> =
            members.into_iter().map(|(id, member)| (id, previous_of(member))).collect();
        // The members with the most partitions get the larger quotas.
        all.sort_by_key(|(_, previous)| Reverse(previous.len()));
        let (slots, count) = (members_per_partition * topic_partitions.len(), all.len());
        let quotas = (0..count).map(|index| slots / count + usize::from(index < slots % count)).collect();
        let (members, previous): (Vec<_>, Vec<_>) = all.into_iter().unzip();
        let owned = vec![BTreeSet::new(); count];
        Self {
            members,
            previous,
            quotas,
            owned,
            counts: vec![0; topic_partitions.len()],
            members_per_partition,
        }
    }

    /// Lets each member keep its previous partitions, within its quota and theirs.
    fn retain_previous(&mut self) {
        for index in 0..self.members.len() {
            for topic_partition in std::mem::take(&mut self.previous[index]) {
                if self.owned[index].len() < self.quotas[index]
                    && self.counts[topic_partition] < self.members_per_partition
                {
                    self.add(topic_partition, index);
                }
            }
        }
    }

    /// Assigns the remaining slots to members with capacity. Partitions with the fewest members go first, so
    /// that none is left unassigned.
    fn fill(&mut self) {
        let with_capacity =
            (0..self.members.len()).filter(|&index| self.owned[index].len() < self.quotas[index]);
        let mut with_capacity: BTreeSet<(Reverse<usize>, usize)> = with_capacity
            .map(|index| (Reverse(self.quotas[index] - self.owned[index].len()), index))
            .collect();
        for level in 1..=self.members_per_partition {
            for topic_partition in 0..self.counts.len() {
                if self.counts[topic_partition] >= level {
                    continue;
                }
                // If all members with capacity already have this partition, it stays below its target.
                let free = with_capacity
                    .iter()
                    .find(|(_, index)| !self.owned[*index].contains(&topic_partition))
                    .copied();
                let Some((Reverse(capacity), index)) = free else { continue };
                self.add(topic_partition, index);
                with_capacity.remove(&(Reverse(capacity), index));
                if capacity > 1 {
                    with_capacity.insert((Reverse(capacity - 1), index));
                }
            }
        }
    }

    fn add(&mut self, topic_partition: usize, to: usize) {
        self.owned[to].insert(topic_partition);
        self.counts[topic_partition] += 1;
    }

    /// Asserts the invariants of an assignment.
    fn check(&self) {
        assert!(self.counts.iter().all(|count| *count > 0), "a partition was left unassigned");
        assert!(
            self.counts.iter().all(|count| *count <= self.members_per_partition),
            "a partition has too many members"
        );
        assert!(self.owned.iter().all(|selected| !selected.is_empty()), "a member has no partition");
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};
    use std::sync::Arc;

    use super::{MemberSpec, PartitionSet, assign};
    use crate::groups::consumer::MemberId;
    use crate::groups::testing::id_of;

    fn parts(text: &str) -> PartitionSet {
        let mut parts = PartitionSet::new();
        for topic_partition in text.split(',').filter(|topic_partition| !topic_partition.is_empty()) {
            parts
                .entry(id_of(&topic_partition[..1]))
                .or_default()
                .insert(topic_partition[1..].parse().expect("a partition"));
        }
        parts
    }

    /// Checks the assignment of `assignable`. Members have the form `a:tu=t0,u1`: ID, topics and previous
    /// partitions.
    fn check(members: &str, assignable: &str, expected: &str) {
        let mut all: BTreeMap<MemberId, MemberSpec> = BTreeMap::new();
        for member in members.split(' ') {
            let (member, previous) = member.split_once('=').unwrap_or((member, ""));
            let (id, topics) = member.split_once(':').expect("id:topics");
            let topics: BTreeSet<_> = topics.chars().map(|topic| id_of(&topic.to_string())).collect();
            let member =
                MemberSpec { instance: None, topics: Arc::new(topics), previous: Arc::new(parts(previous)) };
            all.insert(id.into(), member);
        }
        let result = assign(&all, &parts(assignable)).into_iter().map(|(id, selected)| {
            let topic_partitions =
                selected.iter().flat_map(|(topic, selected)| selected.iter().map(move |it| (topic, it)));
            let names =
                topic_partitions.map(|(topic, it)| format!("{}{it}", char::from(topic.as_bytes()[0])));
            format!("{id}={}", names.collect::<Vec<_>>().join(","))
        });
        assert_eq!(result.collect::<Vec<_>>().join(" "), expected, "{members} of {assignable}");
    }

    #[test]
    fn each_partition_has_one_member_if_there_are_enough_partitions() {
        check("a:t", "t0,t1,t2", "a=t0,t1,t2");
        check("a:t b:t", "t0,t1,t2", "a=t0,t1 b=t2");
        check("a:t=t0,t1,t2 b:t", "t0,t1,t2", "a=t0,t1 b=t2");
        check("a:tu=t0,u0 b:tu", "t0,t1,u0,u1", "a=t0,u0 b=t1,u1");
    }

    #[test]
    fn extra_members_share_partitions() {
        check("a:t b:t", "t0", "a=t0 b=t0");
        check("a:t=t0 b:t=t1 c:t", "t0,t1", "a=t0,t1 b=t1 c=t0");
        check("a:t b:t c:t d:t", "t0,t1", "a=t0 b=t1 c=t0 d=t1");
    }

    #[test]
    fn heterogeneous_subscriptions_are_assigned_per_topic() {
        check("a:t b:u c:tu", "t0,t1,u0,u1", "a=t0 b=u0 c=t1,u1");
        check("a:t b:u=t0,t1,u0", "t0,t1,u0", "a=t0,t1 b=u0");
    }

    #[test]
    fn uninitialized_partitions_are_not_assigned() {
        check("a:tu b:tu", "", "a= b=");
        check("a:tu=t0,t1", "t1", "a=t1");
    }

    #[test]
    fn all_members_and_partitions_are_assigned_from_any_previous_state() {
        let mut random = fastrand::Rng::with_seed(932);
        for _ in 0..2_000 {
            let count = random.i32(1..12);
            let topic_partitions = |random: &mut fastrand::Rng, probability: u8| -> String {
                let selected =
                    (0..count).filter(|_| random.u8(0..10) < probability).map(|it| format!("t{it}"));
                selected.collect::<Vec<_>>().join(",")
            };
            let all = (0..count).map(|it| format!("t{it}")).collect::<Vec<_>>().join(",");
            let members: BTreeMap<MemberId, MemberSpec> = (0..random.u32(1..20))
                .map(|id| {
                    let topics = Arc::new(BTreeSet::from([id_of("t")]));
                    let previous = Arc::new(parts(&topic_partitions(&mut random, 4)));
                    (id.to_string().into(), MemberSpec { instance: None, topics, previous })
                })
                .collect();
            // `assign` asserts the invariants.
            assert_eq!(assign(&members, &parts(&all)).len(), members.len());
        }
    }
}
