//! Gathers the state of the cluster with requests that are cheap enough for every refresh.
//!
//! One broker's metadata comes first, and needs no active controller. All other requests then run concurrently, so
//! any number of unresponsive nodes costs one timeout. Requests that the caller's ACLs would deny are not sent.

use std::collections::BTreeMap;

use auth::Operation;
use client::{ClusterClient, Destination};
use diagnosis::health::{LogDirObservation, Observed};
use futures_util::future::join_all;
use private_rpc::diagnosis::{ClusterSummary, DiagnosisRequest, NodeFacts, operation};
use tokio::time::{Instant, timeout};
use tools::doctor::visit;
use tools::failure::{Failure, FailureKind};
use tools::legacy::within;
use tools::quorum_describe;
use wire::messages::describe_cluster_response::DescribeClusterBroker;
use wire::messages::describe_log_dirs_request::DescribableLogDirTopic;
use wire::messages::describe_quorum_response::{Node, PartitionData};
use wire::messages::{DescribeLogDirsRequest, ResponseKind, topic};
use wire::upload_stalls;

use crate::error::ApiResult;
use crate::statistics::{BROKER_TIMEOUT, Registered, address_of, is_other_software};

const LACKS_DESCRIBE: &str = "this user lacks Describe on the cluster";
const LACKS_DESCRIBE_CONFIGS: &str = "this user lacks DescribeConfigs on the cluster";
pub(super) const NO_SUMMARY: &str = "no broker runs a release of Kastle that summarizes its metadata";

/// The observations of one refresh.
pub(super) struct Survey {
    pub(super) registered: Registered,
    /// `None` if no broker runs a release that has it.
    pub(super) summary: Option<ClusterSummary>,
    /// The responses of each broker, or the cause of its failure. Empty until the brokers are probed.
    pub(super) probes: BTreeMap<i32, Observed<Probe>>,
    /// `Ok(None)` if no active controller responded.
    pub(super) quorum: Observed<Option<(PartitionData, Vec<Node>)>>,
}

/// The responses of one broker.
pub(super) struct Probe {
    /// Whether it is Kafka or a release without diagnostics.
    pub(super) lacks_diagnostics: bool,
    pub(super) facts: Observed<NodeFacts>,
    pub(super) log_dirs: Observed<Vec<LogDirObservation>>,
    pub(super) stalled_uploads: Vec<String>,
    /// The sizes of its replicas of the partitions that are being reassigned.
    pub(super) sizes: BTreeMap<(String, i32), i64>,
}

impl Survey {
    /// Reads one broker's metadata.
    pub(super) async fn start(client: &mut ClusterClient) -> ApiResult<Self> {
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
    pub(super) async fn probe(&mut self, client: &ClusterClient) {
        let mut probes = Vec::new();
        for broker in &self.registered.brokers {
            probes.push(self.probe_broker(client.for_node(address_of(broker)), broker));
        }
        let (probes, quorum) = tokio::join!(join_all(probes), self.describe_quorum(client.fork()));
        self.probes = self.registered.brokers.iter().map(|it| it.broker_id.0).zip(probes).collect();
        self.quorum = quorum;
    }

    /// Returns the id of each broker, also of one that has replicas but no address, and whether it is fenced.
    pub(super) fn broker_ids(&self) -> BTreeMap<i32, bool> {
        let summarized = self.summary.iter().flat_map(|it| &it.brokers).map(|it| (it.node_id, it.is_fenced));
        summarized.chain(self.registered.brokers.iter().map(|it| (it.broker_id.0, it.is_fenced))).collect()
    }

    /// Returns the responses of a broker, if it sent any.
    pub(super) fn probe_of(&self, id: i32) -> Option<&Probe> {
        self.probes.get(&id)?.as_ref().ok()
    }

    async fn probe_broker(
        &self,
        mut client: ClusterClient,
        broker: &DescribeClusterBroker,
    ) -> Observed<Probe> {
        let identify = DiagnosisRequest::new(operation::IDENTIFY);
        let reply = match within(BROKER_TIMEOUT, client.diagnose(&identify)).await {
            Ok(reply) => reply,
            // The broker is running, and serves other clients.
            Err(failure) if failure.kind == FailureKind::Rejected => {
                return Ok(Probe::without_details(is_other_software(&failure), &cause(&failure)));
            }
            Err(failure) => return Err(cause(&failure)),
        };
        if let Some(other) = reply.response.as_ref().filter(|it| it.node_id != broker.broker_id.0) {
            return Err(format!("its address leads to node {}", other.node_id));
        }
        let mut probe = Probe::without_details(reply.response.is_none(), LACKS_DESCRIBE);
        if !self.registered.allows(Operation::Describe) {
            return Ok(probe);
        }
        // A hung disk blocks each of these requests, so they share a deadline.
        let deadline = Instant::now() + BROKER_TIMEOUT;
        let left = || deadline.saturating_duration_since(Instant::now());
        let dirs = within(left(), visit::describe_log_dirs(&mut client)).await;
        probe.stalled_uploads = dirs.as_ref().map(upload_stalls::of).unwrap_or_default();
        probe.log_dirs = dirs.map_err(|it| cause(&it)).and_then(|response| visit::log_dirs(&response));
        probe.facts = Err(LACKS_DESCRIBE_CONFIGS.to_owned());
        if self.registered.allows(Operation::DescribeConfigs) {
            let reply = within(left(), client.diagnose(&DiagnosisRequest::new(operation::FACTS))).await;
            probe.facts = reply.map_err(|it| cause(&it)).and_then(|reply| visit::facts(reply.response));
        }
        probe.sizes = timeout(left(), self.reassigned_sizes(&mut client)).await.unwrap_or_default();
        Ok(probe)
    }

    async fn reassigned_sizes(&self, client: &mut ClusterClient) -> BTreeMap<(String, i32), i64> {
        let mut partitions: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
        for it in self.summary.iter().flat_map(|summary| &summary.reassignments) {
            partitions.entry(&it.topic).or_default().push(it.partition);
        }
        let (mut sizes, mut topics) = (BTreeMap::new(), Vec::new());
        for (name, partitions) in partitions {
            topics
                .push(DescribableLogDirTopic::default().with_topic(topic(name)).with_partitions(partitions));
        }
        if topics.is_empty() {
            return sizes;
        }
        let request = DescribeLogDirsRequest::default().with_topics(Some(topics));
        if let Ok(ResponseKind::DescribeLogDirs(response)) = client.send(Destination::Any, request).await {
            for topic in response.results.iter().flat_map(|dir| &dir.topics) {
                let current = topic.partitions.iter().filter(|it| !it.is_future_key);
                sizes.extend(
                    current.map(|it| ((topic.name.to_string(), it.partition_index), it.partition_size)),
                );
            }
        }
        sizes
    }

    async fn describe_quorum(
        &self,
        mut client: ClusterClient,
    ) -> Observed<Option<(PartitionData, Vec<Node>)>> {
        let is_on_zookeeper = self.summary.as_ref().is_some_and(|it| it.is_on_zookeeper);
        if is_on_zookeeper || !self.registered.allows(Operation::Describe) {
            let reason = if is_on_zookeeper { "the metadata is in ZooKeeper" } else { LACKS_DESCRIBE };
            let has_no_controller = self.summary.as_ref().is_some_and(|it| it.controller_id < 0);
            return if has_no_controller { Ok(None) } else { Err(reason.to_owned()) };
        }
        // A broker holds the request while it knows no active controller.
        match within(BROKER_TIMEOUT, quorum_describe::fetch_with_nodes(&mut client)).await {
            Ok(described) => Ok(Some(described).filter(|it| it.0.leader_id.0 >= 0)),
            Err(failure) if failure.is_security_related() => Err(LACKS_DESCRIBE.to_owned()),
            Err(_) => Ok(None),
        }
    }
}

impl Probe {
    fn without_details(lacks_diagnostics: bool, reason: &str) -> Self {
        let (facts, log_dirs) = (Err(reason.to_owned()), Err(reason.to_owned()));
        Self { lacks_diagnostics, facts, log_dirs, stalled_uploads: Vec::new(), sizes: BTreeMap::new() }
    }
}

async fn summarize(client: &mut ClusterClient) -> Option<ClusterSummary> {
    client.diagnose(&DiagnosisRequest::new(operation::SUMMARY)).await.ok()?.response?.summary
}

/// Returns the cause of a failure without its advice, because a problem has its own.
fn cause(failure: &Failure) -> String {
    let cause = visit::cause(failure);
    cause.split_once("; ").map_or(cause.as_str(), |(cause, _)| cause).to_owned()
}
