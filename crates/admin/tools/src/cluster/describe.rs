//! `kastle cluster describe`: shows the cluster id, the nodes and their roles, and the number of partitions.
//!
//! Only the controllers' part needs an active controller, so the rest is also shown during an outage.

use std::collections::BTreeMap;
use std::time::Duration;

use client::features::FeatureLevels;
use client::nodes::{ClusterNodes, address_of};
use client::{ClusterClient, format_address};
use serde_json::{Value, json};
use wire::quorum::VoterHealth;

use crate::failure::{CommandResult, print_line, print_note};
use crate::{output, quorum_describe};

/// The time after which the quorum counts as unavailable.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(15);

/// A node in one of its roles.
struct NodeRow {
    address: Option<String>,
    rack: Option<String>,
    state: &'static str,
}

type Rows = BTreeMap<i32, NodeRow>;

pub async fn run(mut cluster: ClusterClient, as_json: bool) -> CommandResult {
    let ClusterNodes { cluster_id, are_controllers, nodes } = ClusterNodes::fetch(&mut cluster).await?;
    let metadata_version = FeatureLevels::fetch(&mut cluster).await?.metadata_version();
    let listed = nodes.into_iter().map(|it| {
        let state = if are_controllers {
            "registered"
        } else if it.is_fenced {
            "fenced"
        } else {
            "unfenced"
        };
        let (address, rack) = (Some(format_address(&address_of(&it))), it.rack.map(|rack| rack.to_string()));
        (it.broker_id.0, NodeRow { address, rack, state })
    });
    let (mut brokers, mut controllers, mut counts, mut active) = (Rows::new(), Rows::new(), None, None);
    if are_controllers {
        controllers.extend(listed);
    } else {
        brokers.extend(listed);
        let metadata = cluster.metadata(None, false).await?;
        let partitions = || metadata.topics.iter().flat_map(|topic| &topic.partitions);
        let under_replicated = partitions().filter(|it| it.isr_nodes.len() < it.replica_nodes.len()).count();
        let offline = partitions().filter(|it| it.leader_id.0 < 0).count();
        counts = Some([metadata.topics.len(), partitions().count(), under_replicated, offline]);
        // With a quorum, this field names any broker.
        active = Some(metadata.controller_id.0).filter(|id| *id >= 0 && metadata_version.is_none());
    }
    if metadata_version.is_some() {
        active = add_voters(&mut cluster, &mut controllers).await;
    }
    if as_json {
        let [topics, partitions, under_replicated, offline] = counts.map_or([None; 4], |it| it.map(Some));
        return output::json(&json!({
            "clusterId": cluster_id, "metadataVersion": metadata_version, "activeController": active,
            "brokers": to_json(&brokers), "controllers": to_json(&controllers), "topics": topics,
            "partitions": partitions, "underReplicatedPartitions": under_replicated, "offlinePartitions": offline,
        }));
    }
    print_line(format_args!("cluster id: {cluster_id}"))?;
    print_line(format_args!(
        "metadata.version: {}",
        metadata_version.as_deref().unwrap_or("none (ZooKeeper)")
    ))?;
    print_line(format_args!(
        "active controller: {}",
        active.map_or_else(|| "unknown".to_owned(), |id| id.to_string())
    ))?;
    if let Some([topics, partitions, under_replicated, offline]) = counts {
        print_line(format_args!(
            "topics: {topics}, partitions: {partitions}, under-replicated: {under_replicated}, offline: {offline}"
        ))?;
    }
    let rows = [("broker", brokers), ("controller", controllers)].into_iter().flat_map(|(role, nodes)| {
        nodes.into_iter().map(move |(id, it)| {
            let [address, rack] = [it.address, it.rack].map(output::or_dash);
            vec![id.to_string(), role.to_owned(), address, rack, it.state.to_owned()]
        })
    });
    output::table(&["NODE", "ROLE", "ADDRESS", "RACK", "STATE"], rows.collect())
}

/// Adds the voters to the controllers, and returns their leader.
async fn add_voters(cluster: &mut ClusterClient, controllers: &mut Rows) -> Option<i32> {
    let fetched = tokio::time::timeout(QUORUM_TIMEOUT, quorum_describe::fetch(cluster)).await;
    let fetched = fetched.map_err(|_| {
        "cannot describe the quorum: no controller responds; see `kastle cluster check`".to_owned()
    });
    let quorum = fetched.and_then(|it| it.map_err(|failure| failure.to_string())).map_err(print_note).ok()?;
    let description = &quorum.description;
    for voter in &description.voters {
        let id = voter.id.get();
        let state = match description.health(voter) {
            _ if id == description.leader.get() => "leader",
            VoterHealth::Unresponsive => "unresponsive",
            _ => "voter",
        };
        let address = quorum.address_of(id).as_ref().map(format_address);
        controllers.entry(id).or_insert(NodeRow { address, rack: None, state }).state = state;
    }
    Some(description.leader.get()).filter(|id| *id >= 0)
}

fn to_json(nodes: &Rows) -> Value {
    nodes
        .iter()
        .map(|(id, it)| json!({ "node": id, "address": it.address, "rack": it.rack, "state": it.state }))
        .collect()
}
