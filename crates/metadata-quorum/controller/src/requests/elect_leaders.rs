//! ElectLeaders, and the periodic preferred leader election.

use std::collections::BTreeMap;

use metadata::{PartitionRegistration, Topic};
use model::{ErrorCode, NodeId, PartitionIndex};
use record_schemas::metadata::{ChangeCause, MetadataRecord};
use wire::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use wire::messages::{ElectLeadersRequest, ElectLeadersResponse, topic};

use crate::decision::{ApiError, Decision};
use crate::elect::ElectionType;
use crate::fence::TopicElectionConfig;
use crate::partition_change::PartitionChangeBuilder;
use crate::replica_logs::LogQuery;
use crate::unclean_recovery::UncleanElection;
use crate::view::ControllerView;

/// The maximum number of elections in one round, so that a large batch does not delay other requests.
pub const ELECTIONS_PER_ROUND_MAX: usize = 1_000;

/// The election type of a request for preferred elections.
const PREFERRED: i8 = 0;
/// The election type of a request for unclean elections.
pub const UNCLEAN: i8 = 1;

/// A partition with its topic and index.
type ElectionTarget<'a> = (&'a Topic, PartitionIndex, &'a PartitionRegistration);

/// The reason no leader was elected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ElectLeaderError {
    /// The topic does not exist.
    #[error("No such topic as {0}")]
    UnknownTopic(String),
    /// The partition does not exist.
    #[error("No such partition as {0}-{1}")]
    UnknownPartition(String, i32),
    /// The partition already has the desired leader.
    #[error("Leader election not needed for topic partition.")]
    NotNeeded,
    /// The preferred replica is out of sync or unavailable.
    #[error("The preferred leader was not available.")]
    PreferredNotAvailable,
    /// No replica is available.
    #[error("Eligible topic partition leaders are not available.")]
    NoEligibleReplica,
    /// The election type is neither preferred (0) nor unclean (1).
    #[error("Unknown election type {0}")]
    UnknownType(i8),
}

impl ElectLeaderError {
    /// Returns the error code for the client.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::UnknownTopic(_) | Self::UnknownPartition(..) => ErrorCode::UnknownTopicOrPartition,
            Self::NotNeeded => ErrorCode::ElectionNotNeeded,
            Self::PreferredNotAvailable => ErrorCode::PreferredLeaderNotAvailable,
            Self::NoEligibleReplica => ErrorCode::EligibleLeadersNotAvailable,
            Self::UnknownType(_) => ErrorCode::InvalidRequest,
        }
    }
}

/// Returns the reports that `request` still needs. Until they are in the view, its unclean elections fail.
pub fn missing_reports(view: &ControllerView<'_>, request: &ElectLeadersRequest) -> Vec<LogQuery> {
    let mut queries = Vec::new();
    if request.election_type == UNCLEAN {
        for_each_requested(view, request, |name, index| {
            let offline = find(view, name, index).ok().filter(|(_, _, partition)| partition.leader.is_none());
            if let Some((topic, index, partition)) = offline {
                queries.extend(UncleanElection::new(view, topic, index, partition).missing_reports());
            }
        });
    }
    queries
}

/// Runs elections for the requested partitions, or for all partitions that need one.
pub fn decide(view: &ControllerView<'_>, request: &ElectLeadersRequest) -> Decision<ElectLeadersResponse> {
    let cause = match request.election_type {
        PREFERRED => ChangeCause::PreferredElection,
        UNCLEAN => ChangeCause::UncleanElection,
        other => {
            let code = ElectLeaderError::UnknownType(other).code().code();
            return Decision::without_records(ElectLeadersResponse::default().with_error_code(code));
        }
    };
    let mut records = Vec::new();
    let mut results: BTreeMap<String, Vec<PartitionResult>> = BTreeMap::new();
    for_each_requested(view, request, |name, index| {
        let elected =
            find(view, name, index).and_then(|target| elect_one(view, target, request.election_type));
        if elected == Err(ElectLeaderError::NotNeeded) && request.topic_partitions.is_none() {
            return;
        }
        let mut result = PartitionResult::default().with_partition_id(index).with_error_message(None);
        match elected {
            Ok(record) => records.push(record),
            Err(error) => {
                let api_error = ApiError::new(error.code(), error);
                result = result
                    .with_error_code(api_error.code.code())
                    .with_error_message(api_error.error_message());
            }
        }
        results.entry(name.to_owned()).or_default().push(result);
    });
    let results = results.into_iter().map(|(name, partitions)| {
        ReplicaElectionResult::default().with_topic(topic(&name)).with_partition_result(partitions)
    });
    let response = ElectLeadersResponse::default().with_replica_election_results(results.collect());
    Decision::new(records, response).divisible().caused_by(cause, None)
}

fn for_each_requested(
    view: &ControllerView<'_>,
    request: &ElectLeadersRequest,
    mut each: impl FnMut(&str, i32),
) {
    match &request.topic_partitions {
        Some(requested) => requested.iter().for_each(|topic| {
            topic.partitions.iter().for_each(|&index| each(&topic.topic, index));
        }),
        None => view.partitions().for_each(|(topic, index, _)| each(topic.name.as_str(), index.get())),
    }
}

fn find<'a>(
    view: &ControllerView<'a>,
    name: &str,
    index: i32,
) -> Result<ElectionTarget<'a>, ElectLeaderError> {
    let topic = view.image.topic(name).ok_or_else(|| ElectLeaderError::UnknownTopic(name.to_owned()))?;
    let partition = topic
        .partition(PartitionIndex::new(index))
        .ok_or_else(|| ElectLeaderError::UnknownPartition(name.to_owned(), index))?;
    Ok((topic, PartitionIndex::new(index), partition))
}

fn elect_one(
    view: &ControllerView<'_>,
    target: ElectionTarget<'_>,
    election_type: i8,
) -> Result<MetadataRecord, ElectLeaderError> {
    let (topic, index, partition) = target;
    match election_type {
        PREFERRED if partition.leader != partition.preferred_leader() => {
            elect_preferred(view, target).ok_or(ElectLeaderError::PreferredNotAvailable)
        }
        UNCLEAN if partition.leader.is_none() => UncleanElection::new(view, topic, index, partition)
            .elect()
            .ok_or(ElectLeaderError::NoEligibleReplica),
        _ => Err(ElectLeaderError::NotNeeded),
    }
}

/// Runs a preferred election. Returns `None` if nothing changes.
fn elect_preferred(
    view: &ControllerView<'_>,
    (topic, index, partition): ElectionTarget<'_>,
) -> Option<MetadataRecord> {
    let mut change = PartitionChangeBuilder::new(
        partition,
        TopicElectionConfig::for_topic(view, topic).for_partition(partition),
    );
    change.election = ElectionType::Preferred;
    let record =
        change.build((topic.id, index), |node, dir| view.can_lead(node, dir), |node| view.default_dir(node));
    record.map(MetadataRecord::from)
}

/// Moves leadership back to preferred replicas on brokers whose leader imbalance exceeds
/// `leader.imbalance.per.broker.percentage`. The response is true if more elections may remain.
pub fn balance_leaders(view: &ControllerView<'_>) -> Decision<bool> {
    let mut preferred: BTreeMap<NodeId, usize> = BTreeMap::new();
    let mut imbalanced: BTreeMap<NodeId, Vec<ElectionTarget<'_>>> = BTreeMap::new();
    for (topic, index, partition) in view.partitions() {
        let Some(first) = partition.preferred_leader() else { continue };
        *preferred.entry(first).or_default() += 1;
        if partition.leader != Some(first) {
            imbalanced.entry(first).or_default().push((topic, index, partition));
        }
    }
    let allowed = usize::try_from(view.settings.leader_imbalance_percent).unwrap_or(usize::MAX);
    imbalanced.retain(|node, partitions| {
        view.is_active(*node) && partitions.len() * 100 > preferred[node].saturating_mul(allowed)
    });
    let elections = imbalanced.into_values().flatten().filter_map(|target| elect_preferred(view, target));
    let records: Vec<MetadataRecord> = elections.take(ELECTIONS_PER_ROUND_MAX).collect();
    let more = records.len() == ELECTIONS_PER_ROUND_MAX;
    Decision::new(records, more).divisible().caused_by(ChangeCause::LeaderRebalance, None)
}

#[cfg(test)]
mod tests;
