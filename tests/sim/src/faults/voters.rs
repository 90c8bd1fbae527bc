//! The operator's workload: removes, adds, replaces and moves voters while leaders fail, and records the
//! cluster's claims for the voter checker.
//!
//! It runs as a fault, because it must not destroy a disk while another voter is missing. Controllers also join by
//! themselves in these runs, so a second source of requests competes with it, and finishes what it gives up.

use std::time::Duration;

use checker::guarantees::DiskDamage;
use checker::voters::{VoterClaim, VoterKey, VoterRequest};
use model::{ErrorCode, METADATA_TOPIC, NodeId};
use net::{ConnectOptions, Connection};
use tokio::time::{Instant, sleep};
use wire::messages::describe_quorum_request::{PartitionData, TopicData};
use wire::messages::{
    AddRaftVoterRequest, DescribeQuorumRequest, RemoveRaftVoterRequest, RequestKind, ResponseKind,
    add_raft_voter_request, from_wire_uuid, text, to_wire_uuid, topic,
};
use world::trace;

use super::{Nemesis, STOP_TIMEOUT};
use crate::cluster::{MachineState, SimCluster};
use crate::spec::SimClusterSpec;

/// The operator's request timeout.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The time in which a removal without a response may still take effect: a broker retries it, and a partition delays it.
const REMOVAL_PENDING_MAX: Duration = Duration::from_secs(60);
/// Number of network hops that a change takes. A disruption starts within that time.
const CHANGE_HOPS: u32 = 10;
/// A voter counts as replicating if the leader received its fetch within this time.
const REPLICATING_MS: i64 = 500;

impl Nemesis {
    /// Runs one sequence of voter changes on `node`, or on the leader.
    pub(super) async fn change_voters(&mut self, node: NodeId) -> String {
        let leader = self.running_leader();
        let node = leader.filter(|_| self.rng.bool()).unwrap_or(node);
        let description = match self.rng.u8(..5) {
            0 | 1 if self.may_lose_disk() => self.replace(node).await,
            2 if leader == Some(node) => self.remove_isolated(node).await,
            _ => self.remove_and_add(node).await,
        };
        self.inspect_quorum().await;
        format!("node {node} {description}")
    }

    /// Restarts `node`, and some or all of the other voters, with their controller listeners on other ports.
    pub(super) async fn move_voters(&mut self, node: NodeId) -> String {
        let cluster = self.cluster.clone();
        let probability = [0.0, 0.5, 1.0][self.rng.usize(..3)];
        let mut moved = self.running_voters();
        moved.retain(|id| *id == node || self.rng.f64() < probability);
        for &id in &moved {
            if self.rng.bool() {
                cluster.stop(id, STOP_TIMEOUT).await;
            } else {
                cluster.kill(id);
            }
            cluster.machine(id).move_controller();
        }
        for &id in &moved {
            self.pause_up_to(1_000).await;
            cluster.boot(id);
        }
        format!("{moved:?}")
    }

    /// Whether the quorum is certain to survive the loss of a voter's disk now, regardless of the outcome of
    /// earlier removals.
    pub(super) fn may_lose_disk(&self) -> bool {
        let is_voting = |id| self.cluster.machine(id).node().is_some() && !self.cluster.is_catching_up(id);
        let is_pending = self.removal_sent.is_some_and(|sent| sent.elapsed() < REMOVAL_PENDING_MAX);
        !is_pending || self.cluster.spec.voters().all(is_voting)
    }

    async fn remove_and_add(&mut self, node: NodeId) -> &'static str {
        let voter = self.key(node);
        for change in [VoterRequest::Remove(voter), VoterRequest::Add(voter)] {
            self.request_disrupted(change).await;
            self.inspect_quorum().await;
            // An operator who is unsure sends it again.
            if self.rng.bool() {
                self.request_disrupted(change).await;
            }
        }
        "is removed and added"
    }

    async fn replace(&mut self, node: NodeId) -> &'static str {
        let old = self.key(node);
        self.record_damage(node, DiskDamage::DiskLost);
        self.monitor.borrow_mut().lost_directory(old);
        self.cluster.lose_disk(node);
        self.inspect_quorum().await;
        self.pause_up_to(4_000).await;
        self.cluster.boot(node);
        self.pause_up_to(1_500).await;
        self.inspect_quorum().await;
        let new = self.key(node);
        // The usual mistakes: adding before removing, and removing the wrong voter.
        let other = self.rng.choice(self.running_voters()).map_or(new, |other| self.key(other));
        let mistake = self
            .rng
            .choice([None, Some(VoterRequest::Add(new)), Some(VoterRequest::Remove(other))])
            .flatten();
        for change in mistake.into_iter().chain([VoterRequest::Remove(old), VoterRequest::Add(new)]) {
            self.request_disrupted(change).await;
        }
        "is replaced"
    }

    /// The other voters remove a leader that is partitioned from them, and that leader is asked to add itself.
    async fn remove_isolated(&mut self, leader: NodeId) -> &'static str {
        let voter = self.key(leader);
        self.isolate(&[leader], true, true);
        self.pause_up_to(5_000).await;
        let others: Vec<NodeId> = self.running().into_iter().filter(|id| *id != leader).collect();
        if let Some(broker) = self.rng.choice(others) {
            self.record_removal(VoterRequest::Remove(voter));
            self.request(broker, VoterRequest::Remove(voter)).await;
            self.request(leader, VoterRequest::Add(voter)).await;
        }
        self.cluster.network.heal_links();
        "is removed while it is partitioned"
    }

    /// Sends `change` to any broker, and often fails the leader or another voter in the middle of it.
    async fn request_disrupted(&mut self, change: VoterRequest) {
        let Some(broker) = self.rng.choice(self.running()) else { return };
        let victim = self.running_leader().filter(|_| self.rng.u8(..4) > 0);
        let victim = victim.or_else(|| self.rng.choice(self.running_voters()));
        let after = (self.cluster.spec.links.latency_max * CHANGE_HOPS).mul_f64(self.rng.f64());
        let (disruption_kind, length) = (self.rng.u8(..7), Duration::from_millis(self.rng.u64(10..3_000)));
        self.record_removal(change);
        let disruption = async {
            sleep(after).await;
            if let Some(victim) =
                victim.filter(|id| self.cluster.machine(*id).state() == MachineState::Running)
            {
                self.disrupt(victim, disruption_kind, length).await;
            }
        };
        tokio::join!(biased; self.request(broker, change), disruption);
    }

    async fn disrupt(&self, node: NodeId, disruption_kind: u8, length: Duration) {
        let cluster = &self.cluster;
        match disruption_kind {
            0 => cluster.kill(node),
            1 => drop(cluster.stop(node, STOP_TIMEOUT).await),
            2 => cluster.pause(node),
            3 => self.isolate(&[node], true, true),
            _ => return,
        }
        sleep(length).await;
        match disruption_kind {
            0 | 1 => cluster.boot(node),
            2 => cluster.resume(node),
            _ => cluster.network.heal_links(),
        }
    }

    /// Records a removal. No disk may be lost until the voter is back, because that could cost the rest their
    /// majority.
    pub(super) fn record_removal(&mut self, change: VoterRequest) {
        if let VoterRequest::Remove((node, _)) = change {
            self.recovering.insert(node);
            self.removal_sent = Some(Instant::now());
        }
    }

    /// Sends `change` to `broker`, and records the response.
    pub(super) async fn request(&self, broker: NodeId, change: VoterRequest) -> Option<ErrorCode> {
        let sent = Instant::now();
        let code = match send(&self.cluster, broker, 0, to_request(&self.cluster, change)).await? {
            ResponseKind::AddRaftVoter(response) => ErrorCode::from_code(response.error_code),
            ResponseKind::RemoveRaftVoter(response) => ErrorCode::from_code(response.error_code),
            other => panic!("{change:?} got {other:?}"),
        };
        trace!("{change:?} at node {broker}: {code:?}");
        self.monitor.borrow_mut().claimed(sent, VoterClaim::Response(change, code));
        Some(code)
    }

    /// Runs a voter's restart-safety check and DescribeQuorum, and records the claims.
    async fn inspect_quorum(&mut self) {
        let Some(target) = self.rng.choice(self.running_voters()) else { return };
        let (sent, running) =
            (Instant::now(), self.running_voters().into_iter().map(|id| self.key(id)).collect());
        if let Some(node) =
            self.cluster.machine(target).node().filter(|_| !self.cluster.is_catching_up(target))
            && node.quorum_restart_risk().await.is_none()
        {
            self.monitor.borrow_mut().claimed(sent, VoterClaim::MayStop { voter: self.key(target), running });
        }
        let log = TopicData::default().with_topic_name(topic(METADATA_TOPIC));
        let log = log.with_partitions(vec![PartitionData::default()]);
        let (sent, request) = (Instant::now(), DescribeQuorumRequest::default().with_topics(vec![log]));
        if let Some(claim) = send(&self.cluster, target, 2, request.into()).await.and_then(description) {
            self.monitor.borrow_mut().claimed(sent, claim);
        }
    }

    pub(super) fn key(&self, node: NodeId) -> VoterKey {
        (node, self.cluster.machine(node).directory())
    }

    fn running_voters(&self) -> Vec<NodeId> {
        self.running().into_iter().filter(|id| id.get() <= self.cluster.spec.voters).collect()
    }

    fn running_leader(&self) -> Option<NodeId> {
        self.cluster.active_controller().filter(|leader| self.running().contains(leader))
    }

    async fn pause_up_to(&mut self, millis: u64) {
        sleep(Duration::from_millis(self.rng.u64(..millis))).await;
    }
}

fn to_request(cluster: &SimCluster, change: VoterRequest) -> RequestKind {
    match change {
        VoterRequest::Remove((node, directory)) => RemoveRaftVoterRequest::default()
            .with_cluster_id(None)
            .with_voter_id(node.get())
            .with_voter_directory_id(to_wire_uuid(directory))
            .into(),
        VoterRequest::Add((node, directory)) => {
            let listener = add_raft_voter_request::Listener::default()
                .with_name(text("CONTROLLER"))
                .with_host(text(&SimClusterSpec::host(node)))
                .with_port(cluster.machine(node).controller_port());
            AddRaftVoterRequest::default()
                .with_cluster_id(None)
                .with_timeout_ms(REQUEST_TIMEOUT.as_millis() as i32)
                .with_voter_id(node.get())
                .with_voter_directory_id(to_wire_uuid(directory))
                .with_listeners(vec![listener])
                .into()
        }
    }
}

async fn send(
    cluster: &SimCluster,
    broker: NodeId,
    version: i16,
    request: RequestKind,
) -> Option<ResponseKind> {
    let network = cluster.network.host("operator");
    let options = ConnectOptions { connect_timeout: REQUEST_TIMEOUT, ..ConnectOptions::default() };
    let connection =
        Connection::connect(&network, &SimClusterSpec::host(broker), 9092, &options).await.ok()?;
    connection.send(version, request, REQUEST_TIMEOUT).await.ok()
}

fn description(response: ResponseKind) -> Option<VoterClaim> {
    let ResponseKind::DescribeQuorum(response) = response else { return None };
    let quorum = response.topics.first()?.partitions.first()?;
    let now = quorum.current_voters.iter().find(|it| it.replica_id == quorum.leader_id)?.last_fetch_timestamp;
    let voters = quorum.current_voters.iter();
    let replicating =
        voters.filter(|it| it.log_end_offset >= 0 && now - it.last_fetch_timestamp <= REPLICATING_MS);
    Some(VoterClaim::Description {
        nodes: response.nodes.iter().map(|node| NodeId::new(node.node_id.0)).collect(),
        replicating: replicating
            .map(|it| (NodeId::new(it.replica_id.0), from_wire_uuid(it.replica_directory_id)))
            .collect(),
    })
}
