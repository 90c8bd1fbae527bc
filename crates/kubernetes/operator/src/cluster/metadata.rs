//! Reads the quorum, the partitions and the settings from a running cluster.
//!
//! A broker responds from its own copy of the metadata, which may lag. So the active controller is asked for its high
//! watermark first, and the broker is read only once it has replayed that much.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use client::configs::{self, DescribeOptions, EntityType};
use client::features::FeatureLevels;
use client::reassignments::{self, layout};
use client::{ClusterClient, Destination, Error};
use futures_util::future::join_all;
use model::{NodeId, Offset, PartitionIndex, TopicName, TopicPartition};
use operator_plan::{ClusterState, Membership, PodPhase, PodState, QuorumState, VoterProgress, VoterState};
use operator_resources::{Kastle, names};
use record_schemas::metadata::MetadataVersion;
use tokio::time::timeout;
use wire::quorum::{QuorumDescription, VoterHealth};

use super::inventory::Inventory;
use super::memory::Memory;
use super::nodes::{SETTLE_SECONDS, readiness_changed};
use crate::objects::name_of;

pub(super) const MIN_ISR: &str = "min.insync.replicas";
/// Longer than an election.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(5);
const REPLAY_POLL: Duration = Duration::from_millis(50);

/// The metadata of a cluster, with the client for the broker that provided it.
pub(super) struct ClusterMetadata {
    pub(super) state: ClusterState,
    pub(super) admin: ClusterClient,
}

/// The response of one node.
enum Probe {
    Quorum(QuorumDescription),
    Leaderless,
    Unreachable(Error),
}

/// Finds a responsive broker and reads the metadata. Corrects the health of pods that are ready but do not work.
pub(super) async fn read(
    admin: &ClusterClient,
    (kastle, membership, inventory): (&Kastle, &Membership, &Inventory),
    pods: &mut BTreeMap<NodeId, PodState>,
    memory: &mut Memory,
) -> Result<ClusterMetadata, String> {
    let (name, namespace) =
        (name_of(&kastle.metadata), kastle.metadata.namespace.as_deref().unwrap_or_default());
    let is_up = |node: &NodeId| {
        pods.get(node).is_some_and(|it| matches!(it.phase, PodPhase::Ready | PodPhase::Unready))
    };
    let (mut brokers, controllers): (Vec<_>, Vec<_>) = membership
        .running()
        .filter(|(node, _)| is_up(node))
        .partition(|(_, member)| member.roles.is_broker());
    brokers.sort_by_key(|(node, _)| {
        (pods[node].phase != PodPhase::Ready, Reverse(readiness_changed(&inventory.pods[node])))
    });
    let at = |node, port| (node, admin.for_node((names::host(name, namespace, node), port)));
    let mut clients: Vec<_> = brokers.iter().map(|(node, _)| at(*node, names::REPLICATION_PORT)).collect();
    clients.extend(controllers.iter().map(|(node, _)| at(*node, names::CONTROLLER_PORT)));

    let mut probes =
        join_all(clients.iter_mut().take(brokers.len().min(1)).map(|(_, it)| probe(it)).collect::<Vec<_>>())
            .await;
    if !matches!(probes.first(), Some(Probe::Quorum(_))) {
        probes.extend(
            join_all(clients[probes.len()..].iter_mut().map(|(_, it)| probe(it)).collect::<Vec<_>>()).await,
        );
    }
    let has_leader = probes.iter().any(|probe| matches!(probe, Probe::Quorum(_)));
    let mut leaderless_since = std::mem::take(&mut memory.leaderless_since);
    let mut cause = "no broker is ready".to_owned();
    let mut found = None;
    for (position, ((node, client), probe)) in clients.into_iter().zip(probes).enumerate() {
        let (is_broker, pod) = (position < brokers.len(), pods.get_mut(&node).expect("only pods are probed"));
        let (phase, problem) = match probe {
            Probe::Quorum(quorum) => {
                found = found.or(is_broker.then_some((client, quorum)));
                continue;
            }
            // A controller that is not the leader may reject the request.
            Probe::Leaderless if !is_broker && has_leader => continue,
            Probe::Leaderless => {
                let since = leaderless_since.remove(&node).unwrap_or_else(Instant::now);
                memory.leaderless_since.insert(node, since);
                let is_lasting = since.elapsed().as_secs().cast_signed() >= SETTLE_SECONDS;
                let phase = if is_lasting { PodPhase::Unready } else { PodPhase::Starting };
                (phase, "it has no contact with an active controller".to_owned())
            }
            // The fault may be the operator's, so such a pod is neither relied on nor restarted.
            Probe::Unreachable(error) => {
                (PodPhase::Starting, format!("the operator cannot reach it: {error}"))
            }
        };
        if pod.phase == PodPhase::Ready {
            cause = format!("node {node} is ready, but {problem}");
            (pod.phase, pod.problem) = (phase, problem);
        }
    }
    let (admin, quorum) = found.ok_or(cause)?;
    describe(admin, &quorum, membership.is_scaling()).await.map_err(|error| error.to_string())
}

async fn probe(admin: &mut ClusterClient) -> Probe {
    match timeout(QUORUM_TIMEOUT, client::quorum::describe(admin)).await {
        Ok(Ok(quorum)) => Probe::Quorum(quorum.description),
        // A timeout has closed the connection, so this request does not queue behind the first.
        _ => match admin.api_versions().await {
            Ok(_) => Probe::Leaderless,
            Err(error) => Probe::Unreachable(error),
        },
    }
}

async fn describe(
    mut admin: ClusterClient,
    quorum: &QuorumDescription,
    with_sizes: bool,
) -> Result<ClusterMetadata, Error> {
    let features = wait_for_replay(&mut admin, quorum.high_watermark).await?;
    // Read first, so that a reassignment that finishes meanwhile is in at least one of the two responses.
    let reassignments =
        reassignments::list(&mut admin).await?.into_iter().map(|it| (it.partition.clone(), it)).collect();
    let layout = if with_sizes {
        layout::read_available(&mut admin).await?.0
    } else {
        layout::read_metadata(&mut admin).await?
    };
    let facts = client::health::node_facts(&mut admin).await?;
    let damaged = facts
        .iter()
        .flat_map(|it| &it.damaged_partitions)
        .filter_map(|it| {
            let name = TopicPartition {
                topic: TopicName::new(&it.topic).ok()?,
                partition: PartitionIndex::new(it.partition),
            };
            Some((name, it.brokers.iter().copied().filter_map(NodeId::from_wire).collect()))
        })
        .collect();
    let degraded = facts
        .into_iter()
        .flat_map(|it| it.degraded_brokers)
        .filter_map(|it| NodeId::from_wire(it.broker_id))
        .collect();
    let mut topics: Vec<String> = layout.partitions.keys().map(|name| name.topic.to_string()).collect();
    topics.dedup();
    let topics = configs::describe_topics(&mut admin, &topics, &[MIN_ISR]).await?.existing()?;
    let min_isr = topics.iter().filter_map(|(name, it)| {
        let min_isr = configs::value(it, MIN_ISR).and_then(|value| value.trim().parse().ok());
        Some((TopicName::new(name).ok()?, min_isr.unwrap_or(1)))
    });
    let defaults = (EntityType::BrokerDefaults, "");
    let defaults =
        configs::describe(&mut admin, Destination::Any, defaults, DescribeOptions::default()).await?;

    // Before a broker knows the finalized level, it seems to need no upgrade.
    let supported = features.supported.get(MetadataVersion::FEATURE).map_or(0, |&(_, max)| max);
    let state = ClusterState {
        quorum: quorum_state(quorum),
        layout,
        degraded,
        damaged,
        min_isr: min_isr.collect(),
        reassignments,
        dynamic_config: defaults
            .into_iter()
            .filter_map(|it| Some((it.name.to_string(), it.value?.to_string())))
            .collect(),
        metadata_version: features.finalized.get(MetadataVersion::FEATURE).copied().unwrap_or(supported),
        metadata_version_supported: supported,
    };
    Ok(ClusterMetadata { state, admin })
}

async fn wait_for_replay(admin: &mut ClusterClient, high_watermark: Offset) -> Result<FeatureLevels, Error> {
    let deadline = Instant::now() + QUORUM_TIMEOUT;
    loop {
        let features = FeatureLevels::fetch(admin).await?;
        if Offset::new(features.epoch + 1) >= high_watermark {
            return Ok(features);
        }
        if Instant::now() > deadline {
            return Err(Error::Unavailable("the broker lags behind the metadata log".to_owned()));
        }
        tokio::time::sleep(REPLAY_POLL).await;
    }
}

fn quorum_state(quorum: &QuorumDescription) -> QuorumState {
    let voters = quorum.voters.iter().map(|voter| {
        let progress = match quorum.health(voter) {
            VoterHealth::InSync => VoterProgress::InSync,
            VoterHealth::NewDirectory(_) => VoterProgress::DirectoryLost,
            VoterHealth::Unresponsive | VoterHealth::Lagging => VoterProgress::OutOfSync,
        };
        (voter.id, VoterState { directory: voter.directory, progress })
    });
    let observers = quorum.observers.iter().filter(|observer| quorum.is_recent(observer.last_fetch));
    QuorumState {
        leader: quorum.leader,
        voters: voters.collect(),
        observers: observers.map(|it| it.id).collect(),
    }
}
