//! Reads the state of some replicas from their brokers, and finds those on which the removal of records waits.

use std::collections::BTreeSet;
use std::time::Duration;

use private_rpc::diagnosis::{RecordFacts, fault_kind};

use crate::cluster_client::ClusterClient;
use crate::health::visit::observe_facts;
use crate::nodes::{ClusterNodes, address_of};

/// A broker that is down must not delay the command for long.
const TIMEOUT: Duration = Duration::from_secs(2);

/// A replica on which retention or compaction waits.
pub struct RemovalWait {
    /// The partition's index.
    pub partition: i32,
    /// The broker.
    pub broker: i32,
    /// The reason.
    pub reason: String,
}

/// Returns the facts of the brokers that respond and report them to this principal. Each of `replicas` is a partition
/// index and a broker.
pub async fn record_facts(cluster: &mut ClusterClient, replicas: &[(i32, i32)]) -> Vec<(i32, RecordFacts)> {
    let Ok(nodes) = ClusterNodes::fetch(cluster).await else { return Vec::new() };
    let mut requests = Vec::new();
    let brokers: BTreeSet<i32> = replicas.iter().map(|(_, broker)| *broker).collect();
    for broker in brokers {
        let Some(node) = nodes.get(broker) else { continue };
        let mut client = cluster.for_node(address_of(node));
        requests.push(async move { (broker, observe_facts(&mut client, TIMEOUT).await) });
    }
    let responses = futures_util::future::join_all(requests).await;
    responses.into_iter().filter_map(|(broker, facts)| Some((broker, facts.ok()?.records?))).collect()
}

/// Returns the waits of `replicas` in the result of [`record_facts`].
pub fn removal_waits(
    brokers: &[(i32, RecordFacts)],
    topic: &str,
    replicas: &[(i32, i32)],
) -> Vec<RemovalWait> {
    let mut waits = Vec::new();
    for &(broker, ref facts) in brokers {
        // A fault without a topic applies to all replicas of the broker.
        for fault in facts.faults.iter().filter(|it| it.topic == topic || it.topic.is_empty()) {
            let reason = match fault.kind {
                fault_kind::REMOVAL_WAITING
                | fault_kind::COMPACTION_POSTPONED
                | fault_kind::RETENTION_POSTPONED => fault.error.clone(),
                fault_kind::DELETION_HELD => format!("{} is held since the migration", fault.error),
                fault_kind::TIERING_UNSET => "the topic has lost remote.storage.enable".to_owned(),
                _ => continue,
            };
            for &(partition, host) in replicas {
                if host == broker && (partition == fault.partition || fault.topic.is_empty()) {
                    waits.push(RemovalWait { partition, broker, reason: reason.clone() });
                }
            }
        }
    }
    waits
}
