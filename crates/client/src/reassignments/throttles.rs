//! Sets and removes Kafka's replication throttles (KIP-73) for the partitions of a plan, and Kastle's
//! cluster-wide throttle for all reassignments.
//!
//! A throttle is a rate on each broker, and a list of throttled replicas on each topic. Entries of other
//! partitions are preserved, and the rates stay while another reassignment may need them.

use std::collections::{BTreeMap, BTreeSet};

use model::{NodeId, TopicPartition};
use reassignment::PartitionMove;

use crate::cluster_client::{ClusterClient, Destination};
use crate::configs::{self, Edit, EntityType};
use crate::error::{Error, Result};
use crate::partitions::by_topic;
use crate::reassignments;
use crate::retry::PropagationWait;

const MOVE_RATE: &str = "replica.move.max.bytes.per.second";
const RATES: [&str; 2] = ["leader.replication.throttled.rate", "follower.replication.throttled.rate"];
const LEADER_REPLICAS: &str = "leader.replication.throttled.replicas";
const FOLLOWER_REPLICAS: &str = "follower.replication.throttled.replicas";
/// The list that throttles all replicas of a topic.
const ALL: &str = "*";

/// The result of [`clear`].
pub enum Cleared {
    /// The partitions had no throttle.
    Nothing,
    /// The brokers keep their rates for other reassignments.
    Replicas,
    ReplicasAndRates,
}

/// Limits the rate at which each broker sends and fetches the new replicas of `moves`.
pub async fn set(cluster: &mut ClusterClient, moves: &[PartitionMove], bytes_per_second: u64) -> Result {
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
pub async fn clear(cluster: &mut ClusterClient, partitions: &[&TopicPartition]) -> Result<Cleared> {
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
        return Ok(Cleared::Nothing);
    }
    // The rates go first, so that a repeated command still finds the lists after an interruption.
    let keeps_rates = !reassignments::list(cluster).await?.is_empty();
    if !keeps_rates {
        let nodes = cluster.unfenced_brokers().await?.into_iter().collect();
        set_rates(cluster, &nodes, &RATES, None).await?;
    }
    configs::alter_topics(cluster, changes, "remove the throttle of").await?.all()?;
    Ok(if keeps_rates { Cleared::Replicas } else { Cleared::ReplicasAndRates })
}

/// Sets or removes rates on those of the `nodes` that are running.
pub(crate) async fn set_rates(
    cluster: &mut ClusterClient,
    nodes: &BTreeSet<NodeId>,
    keys: &[&str],
    bytes_per_second: Option<u64>,
) -> Result {
    let value = bytes_per_second.map(|rate| rate.to_string());
    let edits: Vec<Edit> = keys.iter().map(|key| configs::change(key, value.as_deref())).collect();
    for node in cluster.unfenced_brokers().await?.into_iter().filter(|node| nodes.contains(node)) {
        let (to, name) = (Destination::Node(node.get()), node.to_string());
        configs::alter(
            cluster,
            to,
            (EntityType::Broker, &name),
            &edits,
            false,
            "change the throttle of broker",
        )
        .await?;
    }
    Ok(())
}

/// Sets or removes the cluster-wide throttle, and waits until all brokers have applied it.
pub async fn set_move_rate(cluster: &mut ClusterClient, bytes_per_second: Option<u64>) -> Result {
    // Fail before the change if the brokers cannot be listed.
    cluster.unfenced_brokers().await?;
    let change = configs::change(MOVE_RATE, bytes_per_second.map(|bytes| bytes.to_string()).as_deref());
    configs::alter(
        cluster,
        Destination::Any,
        (EntityType::BrokerDefaults, ""),
        &[change],
        false,
        "set the throttle",
    )
    .await?;
    let propagation = PropagationWait::start();
    while let Some((node, _)) = move_rates(cluster).await?.into_iter().find(|(_, it)| *it != bytes_per_second)
    {
        if !propagation.next_poll().await {
            return Err(Error::Rejected(format!(
                "cannot set the throttle on all brokers: broker {node} did not apply it; it has its own \
                 {MOVE_RATE}, or runs Kafka or an older Kastle"
            )));
        }
    }
    Ok(())
}

/// Returns the bytes per second that each running broker fetches for reassignments, or `None` for no limit.
pub async fn move_rates(cluster: &mut ClusterClient) -> Result<Vec<(NodeId, Option<u64>)>> {
    let mut rates = Vec::new();
    for node in cluster.unfenced_brokers().await? {
        let bytes = configs::broker_value(cluster, node, MOVE_RATE).await?.parse().ok();
        rates.push((node, bytes.filter(|&bytes| bytes < i64::MAX.unsigned_abs())));
    }
    Ok(rates)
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
