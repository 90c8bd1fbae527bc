//! Sets and removes Kafka's replication throttles (KIP-73) for the partitions of a plan.
//!
//! A throttle is a rate on each broker, and a list of throttled replicas on each topic. Entries of other
//! partitions are preserved, and the rates stay while another reassignment may need them.

use std::collections::{BTreeMap, BTreeSet};

use model::{NodeId, TopicPartition};
use reassignment::PartitionMove;

use crate::failure::{CommandResult, print_note};
use crate::partition_selection::by_topic;
use crate::reassign::ongoing;
use client::configs::{self, Edit, EntityType};
use client::{ClusterClient, Destination};

const RATES: [&str; 2] = ["leader.replication.throttled.rate", "follower.replication.throttled.rate"];
const LEADER_REPLICAS: &str = "leader.replication.throttled.replicas";
const FOLLOWER_REPLICAS: &str = "follower.replication.throttled.replicas";
/// The list that throttles all replicas of a topic.
const ALL: &str = "*";

/// Limits the rate at which each broker sends and fetches the new replicas of `moves`.
pub async fn set(
    cluster: &mut ClusterClient,
    moves: &[PartitionMove],
    bytes_per_second: u64,
) -> CommandResult {
    let copies: Vec<&PartitionMove> = moves.iter().filter(|it| it.adding().next().is_some()).collect();
    let topics = by_topic(copies.iter().map(|it| &it.partition));
    let names: Vec<String> = topics.keys().map(|name| (*name).to_owned()).collect();
    let mut changes: BTreeMap<String, Vec<Edit>> = BTreeMap::new();
    for key in [LEADER_REPLICAS, FOLLOWER_REPLICAS] {
        let mut added: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for it in &copies {
            let nodes = if key == LEADER_REPLICAS { it.from.clone() } else { it.adding().collect() };
            let entries = nodes.into_iter().map(|node| format!("{}:{node}", it.partition.partition));
            added.entry(it.partition.topic.as_str()).or_default().extend(entries);
        }
        for (name, list) in configs::topic_values(cluster, &names, key).await? {
            let (list, Some(added)) = (list?, added.get(name.as_str())) else { continue };
            if list != ALL {
                let kept = other_entries(&list, &topics[name.as_str()]);
                let list =
                    kept.into_iter().chain(added.iter().map(String::as_str)).collect::<Vec<_>>().join(",");
                changes.entry(name).or_default().push(configs::change(key, Some(&list)));
            }
        }
    }
    configs::alter_topics(cluster, changes, "throttle the replicas of").await?.all()?;
    let nodes = copies.iter().flat_map(|it| it.from.iter().chain(&it.to)).copied().collect();
    set_rates(cluster, &nodes, &RATES, Some(bytes_per_second)).await
}

/// Removes the throttle of these partitions, if they have one.
pub async fn clear(cluster: &mut ClusterClient, partitions: &[&TopicPartition]) -> CommandResult {
    let topics = by_topic(partitions.iter().copied());
    let names: Vec<String> = topics.keys().map(|name| (*name).to_owned()).collect();
    let mut changes: BTreeMap<String, Vec<Edit>> = BTreeMap::new();
    for key in [LEADER_REPLICAS, FOLLOWER_REPLICAS] {
        for (name, list) in configs::topic_values(cluster, &names, key).await? {
            // The topic may be deleted, and an unthrottled plan needs no permission for configs.
            let (Ok(list), Some(indexes)) = (list, topics.get(name.as_str())) else { continue };
            let kept = other_entries(&list, indexes);
            if kept.len() < other_entries(&list, &[]).len() {
                let list = Some(kept.join(",")).filter(|list| !list.is_empty());
                changes.entry(name).or_default().push(configs::change(key, list.as_deref()));
            }
        }
    }
    if changes.is_empty() {
        return Ok(());
    }
    // The rates go first, so that a repeated command still finds the lists after an interruption.
    let keeps_rates = !ongoing::list(cluster).await?.is_empty();
    if !keeps_rates {
        let nodes = cluster.unfenced_brokers().await?.into_iter().collect();
        set_rates(cluster, &nodes, &RATES, None).await?;
    }
    configs::alter_topics(cluster, changes, "remove the throttle of").await?.all()?;
    let rest = if keeps_rates { "; the brokers keep their rates for the other reassignments" } else { "" };
    print_note(format_args!("removed the replication throttle{rest}"));
    Ok(())
}

/// Sets or removes rates on those of the `nodes` that are running.
pub async fn set_rates(
    cluster: &mut ClusterClient,
    nodes: &BTreeSet<NodeId>,
    keys: &[&str],
    bytes_per_second: Option<u64>,
) -> CommandResult {
    let value = bytes_per_second.map(|rate| rate.to_string());
    for node in cluster.unfenced_brokers().await?.into_iter().filter(|node| nodes.contains(node)) {
        let changes: Vec<_> = keys.iter().map(|key| configs::change(key, value.as_deref())).collect();
        let (name, action) = (node.to_string(), "change the throttle of broker");
        configs::alter(
            cluster,
            Destination::Node(node.get()),
            (EntityType::Broker, &name),
            &changes,
            false,
            action,
        )
        .await?;
    }
    Ok(())
}

/// Parses the argument of a throttle.
pub fn parse_rate(text: &str) -> Result<u64, String> {
    match config::units::parse_bytes_per_second(text)? {
        0 => Err("expected more than 0 bytes per second, such as 50MB".to_owned()),
        rate => Ok(rate),
    }
}

/// Returns the `PARTITION:BROKER` entries of `list` that do not belong to the sorted `partitions`.
fn other_entries<'a>(list: &'a str, partitions: &[i32]) -> Vec<&'a str> {
    let is_selected = |entry: &str| {
        let index = entry.split_once(':').and_then(|(index, _)| index.parse().ok());
        index.is_some_and(|index| partitions.binary_search(&index).is_ok())
    };
    list.split(',').map(str::trim).filter(|entry| !entry.is_empty() && !is_selected(entry)).collect()
}

#[cfg(test)]
mod tests {
    use super::other_entries;

    #[test]
    fn entries_of_other_partitions_are_preserved() {
        assert_eq!(other_entries("0:1, 1:1,10:2,2:1", &[1, 2]), ["0:1", "10:2"]);
        assert_eq!(other_entries("*", &[0]), ["*"]);
        assert!(other_entries("", &[0]).is_empty());
    }
}
