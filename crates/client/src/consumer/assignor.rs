//! The classic consumer protocol's subscriptions and assignments, and the assignors that a group's leader runs.
//!
//! The client offers the assignors of all common clients, because a group needs one that every member supports.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{BufMut, Bytes};
use record_schemas::DecodeError;
use record_schemas::codec::Reader;

use crate::groups::description::PartitionsByTopic;

/// The assignors, in order of preference. The last one is the round-robin assignor of KafkaJS.
pub const NAMES: [&str; 5] = [RANGE, "roundrobin", COOPERATIVE_STICKY, "sticky", "RoundRobinAssigner"];
const RANGE: &str = "range";
const COOPERATIVE_STICKY: &str = "cooperative-sticky";

/// The subscription of one member.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct MemberSubscription {
    pub topics: BTreeSet<String>,
    /// The partitions that a cooperative member keeps consuming during the rebalance.
    owned: Vec<(String, i32)>,
    /// The generation in which it received them.
    generation: i32,
}

impl MemberSubscription {
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let mut subscription = Self::default();
        let version = i16::from_be_bytes(reader.take_array()?);
        for _ in 0..int32(&mut reader)? {
            subscription.topics.insert(string(&mut reader)?);
        }
        let user_data_bytes = int32(&mut reader)?;
        reader.take(usize::try_from(user_data_bytes).unwrap_or(0))?;
        // Some clients send a version number of their own with the fields of version 0.
        if version >= 1 && reader.left() > 0 {
            for _ in 0..int32(&mut reader)? {
                let topic = string(&mut reader)?;
                for _ in 0..int32(&mut reader)? {
                    subscription.owned.push((topic.clone(), int32(&mut reader)?));
                }
            }
        }
        if version >= 2 && reader.left() > 0 {
            subscription.generation = int32(&mut reader)?;
        }
        Ok(subscription)
    }
}

/// Encodes a subscription in version 3, as current clients do. Version 0 has no list of owned partitions, and crashes
/// a librdkafka leader of a cooperative group.
pub fn encode_subscription(topics: &[String]) -> Bytes {
    let mut out = encode(3, topics.iter().map(|topic| (topic, None)).collect());
    // No owned partitions, because the member gives up all before it rejoins, no generation and no rack.
    out.put_i32(0);
    out.put_i32(-1);
    out.put_i16(-1);
    out.into()
}

/// Encodes an assignment in version 0.
pub fn encode_assignment(assignment: &PartitionsByTopic) -> Bytes {
    encode(0, assignment.iter().map(|(topic, partitions)| (topic, Some(partitions))).collect()).into()
}

/// Returns the partitions of each member. `counts` has the number of partitions of each topic.
pub fn assign(
    name: &str,
    members: &[MemberSubscription],
    counts: &BTreeMap<String, i32>,
) -> Vec<PartitionsByTopic> {
    let mut assignments = vec![PartitionsByTopic::new(); members.len()];
    let subscribers: BTreeMap<&str, Vec<usize>> = counts
        .keys()
        .map(|topic| {
            (topic.as_str(), (0..members.len()).filter(|it| members[*it].topics.contains(topic)).collect())
        })
        .collect();
    let subscribed = counts.iter().filter(|(topic, _)| !subscribers[topic.as_str()].is_empty());
    let partitions: Vec<(&str, i32)> =
        subscribed.flat_map(|(topic, count)| (0..*count).map(move |index| (topic.as_str(), index))).collect();
    let mut owners = BTreeMap::new();
    let mut by_generation: Vec<_> = members.iter().enumerate().collect();
    by_generation.sort_by_key(|(_, member)| member.generation);
    for (index, member) in by_generation {
        owners.extend(member.owned.iter().map(|(topic, partition)| ((topic.as_str(), *partition), index)));
    }
    let targets = match name {
        RANGE => partitions
            .iter()
            .map(|(topic, index)| in_range(*index, counts[*topic], &subscribers[topic]))
            .collect(),
        _ => balance(&partitions, &subscribers, &owners, members.len()),
    };
    for (partition, target) in partitions.into_iter().zip(targets) {
        // A cooperative owner must first give up the partition, and then starts another rebalance (KIP-429).
        if name != COOPERATIVE_STICKY || owners.get(&partition).is_none_or(|owner| *owner == target) {
            assignments[target].entry(partition.0.to_owned()).or_default().push(partition.1);
        }
    }
    assignments
}

/// Returns the subscriber whose range has the partition. The first ranges are one partition longer.
fn in_range(partition: i32, count: i32, subscribers: &[usize]) -> usize {
    let (partition, count) = (partition as usize, count as usize);
    let (length, longer) = (count / subscribers.len(), count % subscribers.len());
    let in_longer = longer * (length + 1);
    subscribers[if partition < in_longer {
        partition / (length + 1)
    } else {
        longer + (partition - in_longer) / length
    }]
}

/// Returns the member of each partition. Partitions stay with their owners as far as the balance allows.
fn balance(
    partitions: &[(&str, i32)],
    subscribers: &BTreeMap<&str, Vec<usize>>,
    owners: &BTreeMap<(&str, i32), usize>,
    member_count: usize,
) -> Vec<usize> {
    let owner = |it: &(&str, i32)| owners.get(it).copied().filter(|owner| subscribers[it.0].contains(owner));
    let mut targets: Vec<Option<usize>> = partitions.iter().map(owner).collect();
    let mut loads = vec![0; member_count];
    targets.iter().flatten().for_each(|member| loads[*member] += 1);
    // The first pass only places the partitions without an owner. Each later move makes the loads more even.
    for pass in 0.. {
        let mut has_moved = false;
        for ((topic, _), target) in partitions.iter().zip(&mut targets) {
            let least =
                *subscribers[topic].iter().min_by_key(|member| loads[**member]).expect("it is subscribed");
            if target.is_none_or(|current| pass > 0 && loads[current] > loads[least] + 1) {
                target.replace(least).into_iter().for_each(|previous| loads[previous] -= 1);
                loads[least] += 1;
                has_moved = true;
            }
        }
        if pass > 0 && !has_moved {
            break;
        }
    }
    targets.into_iter().flatten().collect()
}

fn encode(version: i16, topics: Vec<(&String, Option<&Vec<i32>>)>) -> Vec<u8> {
    let mut out = version.to_be_bytes().to_vec();
    out.put_i32(topics.len() as i32);
    for (topic, partitions) in topics {
        out.put_i16(topic.len() as i16);
        out.put_slice(topic.as_bytes());
        if let Some(partitions) = partitions {
            out.put_i32(partitions.len() as i32);
            partitions.iter().for_each(|partition| out.put_i32(*partition));
        }
    }
    // No user data.
    out.put_i32(-1);
    out
}

fn int32(reader: &mut Reader<'_>) -> Result<i32, DecodeError> {
    Ok(i32::from_be_bytes(reader.take_array()?))
}

fn string(reader: &mut Reader<'_>) -> Result<String, DecodeError> {
    let length = u16::from_be_bytes(reader.take_array()?);
    Ok(String::from_utf8_lossy(reader.take(length.into())?).into_owned())
}

#[cfg(test)]
mod tests {
    use super::{MemberSubscription, assign, encode_subscription};

    /// Assigns the topics `a` with five partitions and `b` with one. A member is its topics and what it owns of `a`.
    fn check(name: &str, members: &[(&str, &[i32])], expected: &str) {
        let member = |(topics, owned): &(&str, &[i32])| MemberSubscription {
            topics: topics.chars().map(String::from).collect(),
            owned: owned.iter().map(|partition| ("a".to_owned(), *partition)).collect(),
            generation: 1,
        };
        let members: Vec<_> = members.iter().map(member).collect();
        let assigned = assign(name, &members, &[("a".to_owned(), 5), ("b".to_owned(), 1)].into());
        assert_eq!(format!("{assigned:?}").replace(['"', ' ', ':'], ""), expected, "{name}");
    }

    #[test]
    fn each_partition_goes_to_one_subscriber() {
        check("range", &[("ab", &[]), ("ab", &[])], "[{a[0,1,2],b[0]},{a[3,4]}]");
        check("range", &[("a", &[]), ("x", &[])], "[{a[0,1,2,3,4]},{}]");
        check("roundrobin", &[("ab", &[]), ("ab", &[])], "[{a[0,2,4]},{a[1,3],b[0]}]");
        check("roundrobin", &[("b", &[]), ("ab", &[])], "[{b[0]},{a[0,1,2,3,4]}]");
    }

    #[test]
    fn a_cooperative_rebalance_assigns_a_moved_partition_only_after_its_owner_gave_it_up() {
        check("cooperative-sticky", &[("a", &[0, 1, 2, 3, 4]), ("a", &[])], "[{a[2,3,4]},{}]");
        check("cooperative-sticky", &[("a", &[2, 3, 4]), ("a", &[])], "[{a[2,3,4]},{a[0,1]}]");
    }

    #[test]
    fn a_subscription_round_trips_and_a_truncated_one_is_rejected() {
        let bytes = encode_subscription(&["t".to_owned()]);
        assert_eq!(MemberSubscription::decode(&bytes).map(|it| it.topics), Ok(["t".to_owned()].into()));
        assert!((0..13).all(|end| MemberSubscription::decode(&bytes[..end]).is_err()));
    }
}
