//! The `uniform` assignor: member loads differ by at most one partition, and members keep their partitions
//! where possible.
//!
//! With different subscriptions that is not always achievable. Partitions then move from the most loaded to
//! the least loaded subscriber of each topic, until no single move improves the balance. Kafka's assignor
//! guarantees the same.

use std::collections::{BTreeMap, BTreeSet};

use model::TopicId;

use crate::groups::consumer::MemberId;
use crate::groups::consumer::assignor::{GroupSpec, PartitionSet};

/// Maximum number of balancing passes over all topics. One pass is enough, except that a chain of topics with
/// shared subscribers needs one pass per link.
const ROUNDS_MAX: usize = 32;

pub type PartitionKey = (TopicId, i32);

pub fn assign(spec: &GroupSpec) -> BTreeMap<MemberId, PartitionSet> {
    if spec.members.is_empty() {
        return BTreeMap::new();
    }
    if spec.is_homogeneous() { assign_homogeneous(spec) } else { assign_heterogeneous(spec) }
}

/// Returns the previous partitions that each member can keep, without duplicates, and the unassigned
/// partitions.
fn retained(spec: &GroupSpec) -> (BTreeMap<&MemberId, BTreeSet<PartitionKey>>, BTreeSet<PartitionKey>) {
    let subscribed: BTreeSet<TopicId> =
        spec.members.values().flat_map(|member| member.topics.iter().copied()).collect();
    let topic_partitions =
        |topic: TopicId| (0..spec.partition_count(topic)).map(move |partition| (topic, partition));
    let mut free: BTreeSet<PartitionKey> = subscribed.into_iter().flat_map(topic_partitions).collect();
    let mut retained: BTreeMap<&MemberId, BTreeSet<PartitionKey>> = BTreeMap::new();
    for (id, member) in &spec.members {
        let assigned = retained.entry(id).or_default();
        for (&topic, partitions) in member.previous.iter().filter(|(topic, _)| member.topics.contains(*topic))
        {
            assigned.extend(
                partitions
                    .iter()
                    .map(|&partition| (topic, partition))
                    .filter(|topic_partition| free.remove(topic_partition)),
            );
        }
    }
    (retained, free)
}

pub fn to_partition_set(assigned: BTreeSet<PartitionKey>) -> PartitionSet {
    let mut parts = PartitionSet::new();
    for (topic, partition) in assigned {
        parts.entry(topic).or_default().insert(partition);
    }
    parts
}

/// Assigns by quota when all subscriptions are equal. The remainder goes first to members that already have
/// more than the minimum.
fn assign_homogeneous(spec: &GroupSpec) -> BTreeMap<MemberId, PartitionSet> {
    let (mut retained, mut free) = retained(spec);
    let all = free.len() + retained.values().map(BTreeSet::len).sum::<usize>();
    let (min, mut remainder) = (all / retained.len(), all % retained.len());
    let mut quotas: BTreeMap<&MemberId, usize> = BTreeMap::new();
    for (&id, assigned) in &retained {
        let one_more = usize::from(assigned.len() > min && remainder > 0);
        remainder -= one_more;
        quotas.insert(id, min + one_more);
    }
    for quota in quotas.values_mut() {
        if *quota == min && remainder > 0 {
            *quota += 1;
            remainder -= 1;
        }
    }
    for (id, assigned) in &mut retained {
        while assigned.len() > quotas[id] {
            free.extend(assigned.pop_last());
        }
    }
    for (id, assigned) in &mut retained {
        while assigned.len() < quotas[id] {
            assigned.extend(free.pop_first());
        }
    }
    retained.into_iter().map(|(id, assigned)| (id.clone(), to_partition_set(assigned))).collect()
}

fn assign_heterogeneous(spec: &GroupSpec) -> BTreeMap<MemberId, PartitionSet> {
    let (mut retained, free) = retained(spec);
    let mut subscribers: BTreeMap<TopicId, BTreeSet<&MemberId>> = BTreeMap::new();
    for (id, member) in &spec.members {
        for &topic in member.topics.iter() {
            subscribers.entry(topic).or_default().insert(id);
        }
    }
    let mut free_by_topic: BTreeMap<TopicId, Vec<PartitionKey>> = BTreeMap::new();
    for topic_partition in free {
        free_by_topic.entry(topic_partition.0).or_default().push(topic_partition);
    }
    // Assign topics with few subscribers first, so that the other topics can compensate.
    let mut order: Vec<TopicId> = subscribers.keys().copied().collect();
    order.sort_by_key(|topic| (subscribers[topic].len(), *topic));
    for topic in &order {
        let mut loads = loads(&retained, &subscribers[topic]);
        for topic_partition in free_by_topic.remove(topic).unwrap_or_default() {
            let (load, id) = loads.pop_first().expect("the topic has a subscriber");
            retained.entry(id).or_default().insert(topic_partition);
            loads.insert((load + 1, id));
        }
    }
    for _ in 0..ROUNDS_MAX {
        let moved =
            order.iter().filter(|topic| balance_topic(**topic, &subscribers[*topic], &mut retained)).count();
        if moved == 0 {
            break;
        }
    }
    retained.into_iter().map(|(id, assigned)| (id.clone(), to_partition_set(assigned))).collect()
}

/// Returns the total load of each subscriber of a topic, lowest first.
fn loads<'a>(
    retained: &BTreeMap<&'a MemberId, BTreeSet<PartitionKey>>,
    subscribers: &BTreeSet<&'a MemberId>,
) -> BTreeSet<(usize, &'a MemberId)> {
    subscribers.iter().map(|&id| (retained.get(id).map_or(0, BTreeSet::len), id)).collect()
}

/// Moves partitions of one topic from the most loaded to the least loaded subscribers. Returns whether any
/// moved.
fn balance_topic<'a>(
    topic: TopicId,
    subscribers: &BTreeSet<&'a MemberId>,
    retained: &mut BTreeMap<&'a MemberId, BTreeSet<PartitionKey>>,
) -> bool {
    let mut loads = loads(retained, subscribers);
    let mut moved = false;
    // Start with the highest load, and skip members that have no partition of this topic.
    while let Some((load, from)) = loads.pop_last() {
        let Some(&(min, to)) = loads.first().filter(|(min, _)| load > min + 1) else { break };
        let assigned = retained.get_mut(from).expect("every member has an entry");
        let Some(topic_partition) =
            assigned.range((topic, i32::MIN)..=(topic, i32::MAX)).next_back().copied()
        else {
            continue;
        };
        assigned.remove(&topic_partition);
        retained.get_mut(to).expect("every member has an entry").insert(topic_partition);
        loads.remove(&(min, to));
        loads.insert((min + 1, to));
        loads.insert((load - 1, from));
        moved = true;
    }
    moved
}
