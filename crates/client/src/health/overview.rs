//! Gathers the state of the cluster with requests that are cheap enough for every refresh.
//!
//! One broker's metadata comes first, and needs no active controller. All other requests then run concurrently, so
//! any number of unresponsive nodes costs one timeout. Requests that the principal's ACLs would deny are not sent.

use std::collections::{BTreeMap, BTreeSet};

use auth::Operation;
use diagnosis::health::{
    AddressObservation, AddressOutcome, ClusterObservation, NodeObservation, Observed, PartitionObservation,
    QuorumObservation, TopicObservation, TopicSettings, VoterState,
};
use futures_util::future::join_all;
use net::{Clock, SystemClock};
use private_rpc::diagnosis::{ClusterSummary, DegradedTopic};
use private_rpc::operations::{Identify, SummarizeCluster};
use tokio::time::{Instant, timeout};
use wire::messages::describe_cluster_response::DescribeClusterBroker;

use super::visit::{self, OMITTED, within};
use crate::cluster_client::{ClusterClient, Destination};
use crate::error::Result;
use crate::log_dirs;
use crate::nodes::{Registered, address_of};
use crate::quorum::{self, Quorum};
use crate::statistics::BROKER_TIMEOUT;

const LACKS_DESCRIBE: &str = "this user lacks Describe on the cluster";
const LACKS_DESCRIBE_CONFIGS: &str = "this user lacks DescribeConfigs on the cluster";
/// The reason why a survey has no summary.
pub const NO_SUMMARY: &str = "no broker runs a release of Kastle that summarizes its metadata";

/// The observations of one refresh.
pub struct Survey {
    pub registered: Registered,
    /// `None` if no broker runs a release that has it.
    pub summary: Option<ClusterSummary>,
    /// The responses of each broker, or the cause of its failure. Empty until the brokers are probed.
    pub probes: BTreeMap<i32, Observed<Probe>>,
    /// `Ok(None)` if no active controller responded.
    pub quorum: Observed<Option<Quorum>>,
}

/// The responses of one broker.
pub struct Probe {
    pub node: NodeObservation,
    /// The sizes of its replicas of the partitions that are being reassigned.
    pub sizes: BTreeMap<(String, i32), i64>,
}

impl Survey {
    /// Reads one broker's metadata.
    pub async fn start(client: &mut ClusterClient) -> Result<Self> {
        let registered = Registered::fetch(client).await?;
        let mut summary = summarize(client).await;
        if summary.is_none() {
            // A node that is only a controller may have reached an earlier release first.
            let mut clients: Vec<_> =
                registered.brokers.iter().map(|it| client.for_node(address_of(it))).collect();
            let attempts: Vec<_> = clients.iter_mut().map(summarize).collect();
            summary = join_all(attempts).await.into_iter().flatten().next();
        }
        Ok(Self { registered, summary, probes: BTreeMap::new(), quorum: Err("not probed".to_owned()) })
    }

    /// Queries every broker and the quorum.
    pub async fn probe(&mut self, client: &ClusterClient) {
        let mut probes = Vec::new();
        for broker in &self.registered.brokers {
            probes.push(self.probe_broker(client.for_node(address_of(broker)), broker));
        }
        let (probes, quorum) = tokio::join!(join_all(probes), self.describe_quorum(client.fork()));
        self.probes = self.registered.brokers.iter().map(|it| it.broker_id.0).zip(probes).collect();
        self.quorum = quorum;
    }

    /// Returns the id of each broker, also of one that has replicas but no address, and whether it is fenced.
    pub fn broker_ids(&self) -> BTreeMap<i32, bool> {
        let summarized = self.summary.iter().flat_map(|it| &it.brokers).map(|it| (it.node_id, it.is_fenced));
        summarized.chain(self.registered.brokers.iter().map(|it| (it.broker_id.0, it.is_fenced))).collect()
    }

    /// Returns the responses of a broker, if it sent any.
    pub fn probe_of(&self, id: i32) -> Option<&Probe> {
        self.probes.get(&id)?.as_ref().ok()
    }

    /// Returns the input of the checks. The reason for the parts that a survey lacks is [`OMITTED`].
    pub fn observation(&self) -> ClusterObservation {
        let quorum = self.quorum.as_ref().map(|it| quorum::observation(it.as_ref())).map_err(Clone::clone);
        let voters = if let Ok(QuorumObservation::Voters(voters)) = &quorum { &voters[..] } else { &[] };
        let summary = self.summary.as_ref().ok_or_else(|| NO_SUMMARY.to_owned());
        let all_topics = match &summary {
            Ok(summary) if summary.is_complete => Ok(()),
            _ => Err("topics on which this user lacks Describe, if any, are not checked".to_owned()),
        };
        let address = |broker: &DescribeClusterBroker| {
            let outcome = match self.probes.get(&broker.broker_id.0) {
                Some(Err(cause)) => AddressOutcome::Failed(cause.clone()),
                _ => AddressOutcome::Reached,
            };
            AddressObservation::direct(broker.broker_id.0, address_of(broker), outcome)
        };
        ClusterObservation {
            nodes: self.nodes(voters),
            addresses: self.registered.brokers.iter().map(address).collect(),
            other_listeners: Ok(()),
            topics: summary.map(|summary| summary.degraded.iter().map(degraded_topic).collect()),
            all_topics,
            quorum,
            ..ClusterObservation::unobserved(SystemClock::new().wall().get(), OMITTED)
        }
    }

    fn nodes(&self, voters: &[(i32, VoterState)]) -> Vec<NodeObservation> {
        let brokers = self.broker_ids();
        let ids: BTreeSet<i32> = brokers.keys().copied().chain(voters.iter().map(|it| it.0)).collect();
        let node = |id: i32| {
            let voter = voters.iter().find(|it| it.0 == id).map(|it| it.1);
            let probed = self.probe_of(id).map(|probe| probe.node.clone());
            let mut node = probed.unwrap_or_else(|| NodeObservation::unobserved(id, OMITTED));
            (node.is_broker, node.is_controller) = (brokers.contains_key(&id), voter.is_some());
            node.is_fenced = brokers.get(&id) == Some(&true);
            node.is_running |= !node.is_broker && voter != Some(VoterState::Unresponsive);
            node
        };
        ids.into_iter().map(node).collect()
    }

    async fn probe_broker(
        &self,
        mut client: ClusterClient,
        broker: &DescribeClusterBroker,
    ) -> Observed<Probe> {
        let unobserved = |lacks_diagnostics: bool, reason: &str| {
            let mut node = NodeObservation::unobserved(broker.broker_id.0, OMITTED);
            (node.is_running, node.lacks_diagnostics) = (true, lacks_diagnostics);
            (node.facts, node.log_dirs) = (Err(reason.to_owned()), Err(reason.to_owned()));
            Probe { node, sizes: BTreeMap::new() }
        };
        let reply = match within(BROKER_TIMEOUT, client.invoke(Identify {})).await {
            Ok(reply) => reply,
            Err(error) if error.is_unreachable() => return Err(error.to_string()),
            // The broker is running, and serves other clients.
            Err(error) => return Ok(unobserved(error.is_other_software(), &error.to_string())),
        };
        if let Some(other) = reply.responder.as_ref().filter(|it| it.node_id != broker.broker_id.0) {
            return Err(format!("its address leads to node {}", other.node_id));
        }
        let mut probe = unobserved(reply.responder.is_none(), LACKS_DESCRIBE);
        if !self.registered.allows(Operation::Describe) {
            return Ok(probe);
        }
        // A hung disk blocks each of these requests, so they share a deadline.
        let deadline = Instant::now() + BROKER_TIMEOUT;
        let left = || deadline.saturating_duration_since(Instant::now());
        let _ = visit::observe_log_dirs(&mut client, &mut probe.node, left()).await;
        probe.node.facts = match self.registered.allows(Operation::DescribeConfigs) {
            true => visit::observe_facts(&mut client, left()).await,
            false => Err(LACKS_DESCRIBE_CONFIGS.to_owned()),
        };
        probe.sizes = timeout(left(), self.reassigned_sizes(&mut client)).await.unwrap_or_default();
        Ok(probe)
    }

    async fn reassigned_sizes(&self, client: &mut ClusterClient) -> BTreeMap<(String, i32), i64> {
        let reassignments = self.summary.iter().flat_map(|summary| &summary.reassignments);
        let partitions: Vec<_> = reassignments.map(|it| (it.topic.as_str(), it.partition)).collect();
        if partitions.is_empty() {
            return BTreeMap::new();
        }
        let response = client.call(Destination::Any, log_dirs::request(partitions)).await.unwrap_or_default();
        let replicas = log_dirs::current_replicas(&response);
        replicas.map(|(topic, it)| ((topic.to_owned(), it.partition_index), it.partition_size)).collect()
    }

    async fn describe_quorum(&self, mut client: ClusterClient) -> Observed<Option<Quorum>> {
        let is_on_zookeeper = self.summary.as_ref().is_some_and(|it| it.is_on_zookeeper);
        if is_on_zookeeper || !self.registered.allows(Operation::Describe) {
            let reason = if is_on_zookeeper { "the metadata is in ZooKeeper" } else { LACKS_DESCRIBE };
            let has_no_controller = self.summary.as_ref().is_some_and(|it| it.controller_id < 0);
            return if has_no_controller { Ok(None) } else { Err(reason.to_owned()) };
        }
        match quorum::describe_active(&mut client, BROKER_TIMEOUT).await {
            Err(error) if error.is_security_related() => Err(LACKS_DESCRIBE.to_owned()),
            described => Ok(described.ok().flatten()),
        }
    }
}

async fn summarize(client: &mut ClusterClient) -> Option<ClusterSummary> {
    client.invoke(SummarizeCluster {}).await.ok()?.result.ok()
}

fn degraded_topic(topic: &DegradedTopic) -> TopicObservation {
    let count = |value: i32| usize::try_from(value).unwrap_or(0);
    let partitions = topic.partitions.iter().map(|it| PartitionObservation {
        index: it.index,
        has_leader: it.has_leader,
        replicas: count(it.replicas),
        isr: count(it.isr),
        copying_to: Vec::new(),
    });
    let settings = TopicSettings { min_isr: count(topic.min_isr), allows_unclean_election: false };
    TopicObservation { name: topic.name.clone(), partitions: partitions.collect(), settings: Ok(settings) }
}
