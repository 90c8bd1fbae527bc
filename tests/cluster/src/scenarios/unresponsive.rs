//! Measures the time until records are acknowledged again after a node is paused or partitioned from the
//! others.
//!
//! The node is a follower, the partition's leader, the active controller, or both leader and controller. Its
//! process stays alive and its ports accept connections, so the failure can only be detected by timeouts. The
//! client takes the leader from another node's metadata, like a client that has given up on the unresponsive
//! node.

use std::fmt;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use client::ClusterClient;
use needs::wait::{Wait, eventually_async, require, unmet};
use net::{ConnectOptions, Connection, TcpNetwork};
use wire::messages::MetadataResponse;

use crate::cluster::{Cluster, ClusterSpec, metadata};
use crate::links::Direction;
use crate::node::Node;
use crate::scenarios::scale::{TopicsSpec, create};
use crate::scenarios::startup::produce;

/// Enough partitions for every node to lead some.
const TOPICS: TopicsSpec = TopicsSpec { count: 1, partitions: 9, per_call: 1 };
const TOPIC: &str = "topic-0";
/// Length of a pause that an overloaded machine can cause, and that must not trigger a failover.
const STALL: Duration = Duration::from_secs(1);
const WAIT: Wait = Wait::secs(60).every_ms(10).fail_fast();

/// The role of the unresponsive node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VictimRole {
    /// Whether it leads the partition that is written to. Otherwise it is a follower.
    pub is_leader: bool,
    /// Whether it is the active controller.
    pub is_controller: bool,
}

/// The cause of the unresponsiveness.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unresponsiveness {
    /// The process is suspended with SIGSTOP.
    Paused,
    /// Traffic to and from the other nodes is blocked.
    Isolated,
    /// Only its outbound traffic to the other nodes is blocked.
    OutboundBlocked,
    /// Only its inbound traffic from the other nodes is blocked.
    InboundBlocked,
}

/// Result of one fault.
#[derive(Clone, Copy, Debug)]
pub struct UnresponsiveOutcome {
    /// The node's role.
    pub role: VictimRole,
    /// The injected fault.
    pub fault: Unresponsiveness,
    /// Time from the fault until a record sent after it was acknowledged with `acks=all`.
    pub elapsed: Duration,
}

impl VictimRole {
    /// All roles.
    pub const ALL: [Self; 4] = [
        Self { is_leader: false, is_controller: false },
        Self { is_leader: true, is_controller: false },
        Self { is_leader: false, is_controller: true },
        Self { is_leader: true, is_controller: true },
    ];
}

impl Unresponsiveness {
    /// All faults.
    pub const ALL: [Self; 4] = [Self::Paused, Self::Isolated, Self::OutboundBlocked, Self::InboundBlocked];
}

impl fmt::Display for UnresponsiveOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let role = match (self.role.is_leader, self.role.is_controller) {
            (false, false) => "a follower",
            (true, false) => "the leader",
            (false, true) => "the active controller",
            (true, true) => "controller and leader",
        };
        let fault = match self.fault {
            Unresponsiveness::Paused => "paused",
            Unresponsiveness::Isolated => "isolated",
            Unresponsiveness::OutboundBlocked => "no outbound",
            Unresponsiveness::InboundBlocked => "no inbound",
        };
        write!(f, "{role:<24}{fault:<14}{:>6} ms", self.elapsed.as_millis())
    }
}

/// Result of [`stall`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StallOutcome {
    /// Number of times that one node, or all of them, were paused.
    pub stalls: usize,
    /// Number of broker fencings and controller elections.
    pub failovers: usize,
}

/// Pauses each of three nodes for 1 s, then all of them at once, `rounds` times.
pub async fn stall(rounds: usize) -> Result<StallOutcome> {
    let cluster = Cluster::start(ClusterSpec::new(3))?;
    create(&cluster, TOPICS).await?;
    await_healthy(&cluster).await?;
    tokio::time::sleep(STALL * 3).await;
    let failovers = || -> usize {
        let count_in_log = |node: &Node| {
            let log = node.log();
            log.matches("fenced a broker").count()
                + log.matches("controller: became the active controller").count()
        };
        cluster.nodes.iter().map(count_in_log).sum()
    };
    let before = failovers();
    let single_nodes = cluster.nodes.iter().map(std::slice::from_ref);
    let targets: Vec<&[Node]> = single_nodes.chain([cluster.nodes.as_slice()]).collect();
    for _ in 0..rounds {
        for nodes in &targets {
            nodes.iter().try_for_each(Node::pause)?;
            tokio::time::sleep(STALL).await;
            nodes.iter().try_for_each(Node::resume)?;
            tokio::time::sleep(STALL * 3).await;
        }
    }
    Ok(StallOutcome { stalls: rounds * targets.len(), failovers: failovers() - before })
}

/// Injects each fault into a node in each role, on three combined nodes with default timeouts.
pub async fn run(
    roles: &[VictimRole],
    faults: &[Unresponsiveness],
    report: impl Fn(UnresponsiveOutcome),
) -> Result<()> {
    // Frequent preferred leader elections make every node a leader again before the next fault.
    let spec = ClusterSpec::new(3).with_links().with("leader.imbalance.check.interval.seconds=1");
    let mut cluster = Cluster::start(spec)?;
    create(&cluster, TOPICS).await?;
    for &fault in faults {
        for &role in roles {
            await_healthy(&cluster).await?;
            let elapsed = inject(&mut cluster, role, fault).await?;
            report(UnresponsiveOutcome { role, fault, elapsed });
        }
    }
    Ok(())
}

async fn inject(cluster: &mut Cluster, role: VictimRole, fault: Unresponsiveness) -> Result<Duration> {
    let controller = cluster.controller().await?;
    let victim = (1..=3).find(|&id| (id == controller) == role.is_controller).context("three nodes")?;
    let view = cluster.metadata_of(victim).await?;
    let partition = leaders(&view)
        .position(|leader| (leader == victim) == role.is_leader)
        .with_context(|| format!("no partition matches {role:?}: {view:?}"))?;
    let witness = (1..=3).find(|&id| id != victim).context("three nodes")?;
    let mut witness = cluster.client_of(witness).await?;
    let start = Instant::now();
    set_fault(cluster, victim, fault, true)?;
    let acked = next_ack(cluster, &mut witness, victim, partition).await;
    let elapsed = start.elapsed();
    set_fault(cluster, victim, fault, false)?;
    acked.map(|()| elapsed)
}

/// Starts or ends a fault.
fn set_fault(cluster: &mut Cluster, victim: i32, fault: Unresponsiveness, is_active: bool) -> Result<()> {
    if fault == Unresponsiveness::Paused {
        let node = cluster.node(victim);
        return if is_active { node.pause() } else { node.resume() };
    }
    let others = (1..=3).filter(|&other| other != victim);
    let directions = others.flat_map(|other| {
        let outbound: Option<Direction> =
            (fault != Unresponsiveness::InboundBlocked).then_some((victim, other));
        outbound.into_iter().chain((fault != Unresponsiveness::OutboundBlocked).then_some((other, victim)))
    });
    let links = cluster.links.as_ref().context("the cluster has no relays")?;
    links.block(directions.filter(|_| is_active));
    Ok(())
}

/// Produces to the current leader, unless that is the unresponsive node, until a record is acknowledged.
async fn next_ack(
    cluster: &Cluster,
    witness: &mut ClusterClient,
    victim: i32,
    partition: usize,
) -> Result<()> {
    let index = i32::try_from(partition)?;
    eventually_async(WAIT, async || {
        let leader = leaders(&metadata(witness).await?).nth(partition);
        if let Some(leader) = leader.filter(|&leader| leader > 0 && leader != victim)
            && produce(&connect(cluster, leader).await?, &[TOPIC.to_owned()], index..index + 1).await.is_ok()
        {
            return Ok(());
        }
        Err(unmet("a record is acknowledged"))
    })
    .await
}

/// Waits until every node reports a full ISR for all partitions, and that every node leads some.
async fn await_healthy(cluster: &Cluster) -> Result<()> {
    eventually_async(WAIT, async || {
        let mut views = Vec::new();
        for id in 1..=3 {
            views.push(cluster.metadata_of(id).await?);
        }
        let is_healthy = |view: &MetadataResponse| {
            let mut partitions = view.topics.iter().flat_map(|topic| &topic.partitions);
            let led = |id| leaders(view).any(|leader| leader == id);
            partitions.all(|partition| partition.isr_nodes.len() == 3) && (1..=3).all(led)
        };
        require(views.iter().all(is_healthy), format!("the cluster is healthy: {views:?}"))
    })
    .await
}

/// Returns the leader of each partition, in partition order.
fn leaders(view: &MetadataResponse) -> impl Iterator<Item = i32> {
    let partitions = view.topics.iter().flat_map(|topic| &topic.partitions);
    let mut leaders: Vec<(i32, i32)> =
        partitions.map(|partition| (partition.partition_index, partition.leader_id.0)).collect();
    leaders.sort_unstable();
    leaders.into_iter().map(|(_, leader)| leader)
}

async fn connect(cluster: &Cluster, id: i32) -> Result<Connection> {
    let port = cluster.nodes.iter().find(|node| node.id == id).context("no such node")?.client_port;
    Ok(Connection::connect(&TcpNetwork, "127.0.0.1", port, &ConnectOptions::default()).await?)
}
