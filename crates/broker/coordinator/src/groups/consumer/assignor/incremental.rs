//! The `uniform` assignor for joins and leaves in a group whose members all have the same subscription.
//!
//! It visits only the members whose target changes, so a join costs about the same in a group of any size. Its baseline is
//! soft state, and is compared with the group on each use: after any other change the full assignor runs.
//!
//! Invariant: the result equals that of [`super::uniform`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::ordmap::DiffItem;
use imbl::{OrdMap, OrdSet};
use model::TopicId;

use crate::groups::consumer::assignor::uniform::{PartitionKey, to_partition_set};
use crate::groups::consumer::{ConsumerGroup, ConsumerMember, MemberId, PartitionSet};

/// A group as it was after its last assignment. Clones share their memory.
#[derive(Clone, Debug)]
pub struct Baseline {
    members: OrdMap<MemberId, Arc<ConsumerMember>>,
    targets: OrdMap<MemberId, Arc<PartitionSet>>,
    /// A member with the subscription that all have.
    subscriber: Arc<ConsumerMember>,
    /// The partition counts of the subscribed topics.
    partitions: BTreeMap<TopicId, i32>,
    /// The members by their number of partitions. There are three such numbers at most, and none has an empty set.
    by_load: OrdMap<usize, OrdSet<MemberId>>,
}

impl Baseline {
    /// The baseline of a group that `uniform` has just assigned; `None` if its subscriptions differ.
    pub fn new(group: &ConsumerGroup, partitions: BTreeMap<TopicId, i32>) -> Option<Self> {
        let subscriber = group.members.values().next()?.clone();
        if !group.members.values().all(|member| has_same_subscription(member, &subscriber)) {
            return None;
        }
        let (members, targets) = (group.members.clone(), group.targets.clone());
        let mut baseline = Self { members, targets, subscriber, partitions, by_load: OrdMap::new() };
        for id in group.members.keys() {
            baseline.insert(id, flatten(group.target_of(id)?).count());
        }
        Some(baseline)
    }

    /// Computes the targets that change and passes them to `write`, which returns the updated group. Returns
    /// the next baseline, or `None` without writing if anything but joins and leaves changed.
    pub fn assign(
        mut self,
        group: &ConsumerGroup,
        partitions: &BTreeMap<TopicId, i32>,
        write: impl FnOnce(BTreeMap<MemberId, PartitionSet>) -> Arc<ConsumerGroup>,
    ) -> Option<Self> {
        if *partitions != self.partitions || group.is_empty() {
            return None;
        }
        let (joined, mut free) = self.catch_up(group)?;
        let mut quotas = self.changed_quotas(group.members.len());
        for id in joined {
            quotas.entry(id).or_insert(0);
        }
        let mut changed: Vec<(MemberId, usize, BTreeSet<PartitionKey>)> = Vec::with_capacity(quotas.len());
        for (id, quota) in quotas {
            let mut assigned: BTreeSet<PartitionKey> =
                group.target_of(&id).into_iter().flat_map(|it| flatten(it)).collect();
            self.remove(&id, assigned.len());
            self.insert(&id, quota);
            while assigned.len() > quota {
                free.extend(assigned.pop_last());
            }
            changed.push((id, quota, assigned));
        }
        for (_, quota, assigned) in &mut changed {
            while assigned.len() < *quota {
                assigned.insert(free.pop_first().expect("the quotas add up to the number of partitions"));
            }
        }
        assert!(free.is_empty(), "a partition was left unassigned");
        let group =
            write(changed.into_iter().map(|(id, _, assigned)| (id, to_partition_set(assigned))).collect());
        Some(Self { members: group.members.clone(), targets: group.targets.clone(), ..self })
    }

    /// Applies joins and leaves to `by_load`. Returns the new members and the partitions of those that left.
    fn catch_up(&mut self, group: &ConsumerGroup) -> Option<(Vec<MemberId>, BTreeSet<PartitionKey>)> {
        let (members, targets) = (self.members.clone(), self.targets.clone());
        let (mut joined, mut free) = (Vec::new(), BTreeSet::new());
        for item in members.diff(&group.members) {
            match item {
                DiffItem::Add(_, member) | DiffItem::Update { new: (_, member), .. }
                    if !has_same_subscription(member, &self.subscriber) =>
                {
                    return None;
                }
                DiffItem::Add(id, _) if group.target_of(id).is_some() => return None,
                DiffItem::Add(id, _) => joined.push(id.clone()),
                DiffItem::Update { .. } | DiffItem::Remove(..) => {}
            }
        }
        for item in targets.diff(&group.targets) {
            let DiffItem::Remove(id, parts) = item else { return None };
            members.get(id)?;
            self.remove(id, flatten(parts).count());
            free.extend(flatten(parts));
            // It may have left and joined again.
            joined.extend(group.member(id).map(|_| id.clone()));
        }
        joined.iter().for_each(|id| self.insert(id, 0));
        (self.by_load.values().map(OrdSet::len).sum::<usize>() == group.members.len())
            .then_some((joined, free))
    }

    /// The new number of partitions of each member that gains or loses any. The remainder of the division goes first to
    /// members that already have more than the minimum, then to the others, each in the order of their ids.
    fn changed_quotas(&self, members: usize) -> BTreeMap<MemberId, usize> {
        let all: usize = self.partitions.values().map(|count| usize::try_from(*count).unwrap_or(0)).sum();
        let (min, remainder) = (all / members, all % members);
        let above = || self.by_load.range(min + 1..).map(|(_, ids)| ids);
        let others = || self.by_load.range(..=min).map(|(_, ids)| ids);
        let mut quotas = BTreeMap::new();
        for (&load, ids) in self.by_load.iter().filter(|(load, _)| !(min..=min + 1).contains(load)) {
            quotas.extend(ids.iter().map(|id| (id.clone(), load.clamp(min, min + 1))));
        }
        let count: usize = above().map(OrdSet::len).sum();
        let (losers, gainers) = (count.saturating_sub(remainder), remainder.saturating_sub(count));
        let last: BTreeSet<&MemberId> = above().flat_map(|ids| ids.iter().rev().take(losers)).collect();
        quotas.extend(last.into_iter().rev().take(losers).map(|id| (id.clone(), min)));
        let first: BTreeSet<&MemberId> = others().flat_map(|ids| ids.iter().take(gainers)).collect();
        quotas.extend(first.into_iter().take(gainers).map(|id| (id.clone(), min + 1)));
        quotas
    }

    fn insert(&mut self, id: &MemberId, load: usize) {
        self.by_load.entry(load).or_default().insert(id.clone());
    }

    fn remove(&mut self, id: &MemberId, load: usize) {
        let ids = self.by_load.get_mut(&load).expect("each member is listed under its load");
        ids.remove(id).expect("each member is listed under its load");
        if ids.is_empty() {
            self.by_load.remove(&load);
        }
    }
}

fn has_same_subscription(one: &ConsumerMember, other: &ConsumerMember) -> bool {
    let [one, other] = [one, other]
        .map(|it| (&it.subscribed_topic_names, it.subscribed_topic_regex.as_deref().unwrap_or_default()));
    one == other
}

fn flatten(parts: &PartitionSet) -> impl Iterator<Item = PartitionKey> {
    parts.iter().flat_map(|(&topic, partitions)| partitions.iter().map(move |&partition| (topic, partition)))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use fastrand::Rng;
    use model::TopicId;

    use super::Baseline;
    use crate::groups::consumer::assignor::{GroupSpec, MemberSpec, UNIFORM, assign};
    use crate::groups::consumer::member::target_value;
    use crate::groups::consumer::{ConsumerGroup, ConsumerMember, MemberId, PartitionSet};
    use crate::groups::record::ConsumerGroupRecord;
    use crate::groups::testing::id_of;

    fn join(group: &mut ConsumerGroup, id: &str, topic: &str) {
        let member =
            ConsumerMember { subscribed_topic_names: vec![topic.to_owned()], ..ConsumerMember::default() };
        group.replay(ConsumerGroupRecord::Member(id.to_owned(), Some(member)));
    }

    fn write(group: &ConsumerGroup, targets: BTreeMap<MemberId, PartitionSet>) -> ConsumerGroup {
        let mut group = group.clone();
        for (id, assigned) in targets {
            group.replay(ConsumerGroupRecord::TargetMember(id.to_string(), Some(target_value(&assigned))));
        }
        group
    }

    fn assigned_in_full(group: &ConsumerGroup, partitions: &BTreeMap<TopicId, i32>) -> ConsumerGroup {
        let topics = Arc::new(partitions.keys().copied().collect());
        let members = group.members().map(|(id, _)| {
            let previous = group.target_of(id).cloned().unwrap_or_default();
            (id.clone(), MemberSpec { instance: None, topics: Arc::clone(&topics), previous })
        });
        write(
            group,
            assign(UNIFORM, &GroupSpec { members: members.collect(), partitions: partitions.clone() }),
        )
    }

    #[test]
    fn result_equals_full_assignor() {
        for seed in 0..30 {
            let mut random = Rng::with_seed(seed);
            let ids = [5, 30, 400][seed as usize % 3];
            let partitions = ["t", "u"].map(|name| (id_of(name), random.i32(0..ids))).into();
            let mut group = ConsumerGroup::default();
            join(&mut group, "first", "t");
            group = assigned_in_full(&group, &partitions);
            let mut baseline = Baseline::new(&group, partitions.clone()).expect("one subscription");
            for _ in 0..25 {
                let changes = if random.bool() { 1 } else { random.i32(0..ids / 2) };
                for _ in 0..changes {
                    let id = random.i32(0..ids).to_string();
                    if group.member(&id).is_some() {
                        group.replay(ConsumerGroupRecord::TargetMember(id.clone(), None));
                        group.replay(ConsumerGroupRecord::Member(id, None));
                    } else {
                        join(&mut group, &id, "t");
                    }
                }
                let (before, expected) = (group.clone(), assigned_in_full(&group, &partitions));
                let next = baseline.assign(&before, &partitions, |targets| {
                    assert!(targets.iter().all(|(id, assigned)| {
                        before.target_of(id).is_none_or(|previous| **previous != *assigned)
                    }));
                    group = write(&before, targets);
                    Arc::new(group.clone())
                });
                baseline = next.expect("only joins and leaves");
                assert!(group.targets.iter().eq(expected.targets.iter()), "seed {seed}");
            }
        }
    }

    #[test]
    fn other_changes_fall_back_to_full_assignor() {
        let partitions = |count| BTreeMap::from([(id_of("t"), count)]);
        let mut group = ConsumerGroup::default();
        join(&mut group, "a", "t");
        let group = assigned_in_full(&group, &partitions(2));
        let baseline = Baseline::new(&group, partitions(2)).expect("one subscription");
        let check = |group: &ConsumerGroup, count| {
            let next =
                baseline.clone().assign(group, &partitions(count), |_| panic!("nothing must be written"));
            assert!(next.is_none());
        };
        check(&group, 3);
        check(&write(&group, [("a".into(), PartitionSet::new())].into()), 2);
        for id in ["a", "b"] {
            let mut group = group.clone();
            join(&mut group, id, "u");
            check(&group, 2);
        }
    }
}
