//! Predicts and requests preferred and unclean leader elections (KIP-460).

use std::collections::BTreeMap;

use model::{ErrorCode, NodeId, TopicPartition};
use reassignment::PartitionLayout;
use wire::messages::elect_leaders_request::TopicPartitions;
use wire::messages::{ElectLeadersRequest, topic};

use crate::cluster_client::ClusterClient;
use crate::error::{Resource, Result};
use crate::partitions::{self, by_topic, topics_of};
use crate::retry::PropagationWait;

/// The number of elections in one request. Kafka's controller rejects more than 10,000.
const ELECTIONS_PER_REQUEST: usize = 5_000;

/// The type of an election, numbered as in the request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ElectionType {
    Preferred = 0,
    Unclean = 1,
}

/// The expected or actual result of one partition's election.
pub struct Election {
    pub from: Option<NodeId>,
    /// The replicas among which the controller chooses, and after the election the new leader.
    pub to: Result<Vec<NodeId>, ErrorCode>,
}

impl Election {
    /// Returns the leader after the election, unless it depends on a comparison of logs.
    pub fn leader(&self) -> Option<NodeId> {
        match self.to.as_deref() {
            Ok([leader]) => Some(*leader),
            Ok(_) => None,
            Err(_) => self.from,
        }
    }

    pub fn error(&self) -> Option<ErrorCode> {
        self.to.as_ref().err().copied()
    }
}

pub type Elections = BTreeMap<TopicPartition, Election>;

/// Returns the expected result of an election, or `None` if the partition needs none.
pub fn predict(kind: ElectionType, partition: &PartitionLayout, running: &[NodeId]) -> Option<Election> {
    let preferred = partition.replicas[0];
    let to = match kind {
        ElectionType::Preferred if partition.leader == Some(preferred) => return None,
        ElectionType::Preferred if partition.isr.contains(&preferred) && running.contains(&preferred) => {
            Ok(vec![preferred])
        }
        ElectionType::Preferred => Err(ErrorCode::PreferredLeaderNotAvailable),
        ElectionType::Unclean if partition.leader.is_some() => return None,
        ElectionType::Unclean => {
            let available: Vec<NodeId> =
                partition.replicas.iter().copied().filter(|it| running.contains(it)).collect();
            if available.is_empty() { Err(ErrorCode::EligibleLeadersNotAvailable) } else { Ok(available) }
        }
    };
    Some(Election { from: partition.leader, to })
}

/// Requests the elections, and replaces the expected results with the actual ones. `advance` gets the number of
/// partitions in each completed request.
pub async fn elect(
    cluster: &mut ClusterClient,
    kind: ElectionType,
    elections: &mut Elections,
    advance: impl Fn(u64),
) -> Result {
    let (names, mut elected) = (Vec::from_iter(elections.keys().cloned()), Vec::new());
    for names in names.chunks(ELECTIONS_PER_REQUEST) {
        for (name, code) in request(cluster, kind, Some(names)).await? {
            match (code, elections.get_mut(&name)) {
                (ErrorCode::None | ErrorCode::ElectionNotNeeded, Some(_)) => elected.push(name),
                (code, Some(election)) => election.to = Err(code),
                (_, None) => {}
            }
        }
        advance(names.len() as u64);
    }
    let propagation = PropagationWait::start();
    while !elected.is_empty() {
        let partitions = partitions::describe(cluster, Some(&topics_of(&elected))).await?;
        elected.retain(|name| {
            let election = elections.get_mut(name).expect("only requested partitions are elected");
            let leader =
                partitions.get(name).and_then(|it| it.leader).filter(|it| Some(*it) != election.from);
            if let Some(leader) = leader {
                election.to = Ok(vec![leader]);
            }
            leader.is_none()
        });
        if !elected.is_empty() && !propagation.next_poll().await {
            break;
        }
    }
    Ok(())
}

/// Sends one request for these partitions, or for all, and returns the code of each election. Does not wait for the
/// brokers to learn the new leaders.
pub async fn request(
    cluster: &mut ClusterClient,
    kind: ElectionType,
    names: Option<&[TopicPartition]>,
) -> Result<Vec<(TopicPartition, ErrorCode)>> {
    let entry = |(name, indexes)| TopicPartitions::default().with_topic(topic(name)).with_partitions(indexes);
    let request = ElectLeadersRequest::default()
        .with_election_type(kind as i8)
        .with_topic_partitions(names.map(|names| by_topic(names).into_iter().map(entry).collect()))
        .with_timeout_ms(cluster.operation_timeout_ms());
    let controller = cluster.controller().await?;
    let response = cluster.call(controller, request).await?;
    Resource::Cluster.check("elect leaders", response.error_code, None)?;
    let mut codes = Vec::new();
    for topic in &response.replica_election_results {
        for result in &topic.partition_result {
            codes.push((
                partitions::name(&topic.topic, result.partition_id)?,
                ErrorCode::from_code(result.error_code),
            ));
        }
    }
    Ok(codes)
}
