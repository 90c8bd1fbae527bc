//! Extracts the outcome of each administrative change from a response.
//!
//! Invariant: a change is `done` only if the response says so. A change without a result is `unknown`.

use std::collections::BTreeMap;

use auth::{Operation, RequestContext, Resource};
use metadata::ResourceKind;
use model::{ErrorCode, Uuid};
use wire::messages::delete_topics_response::DeletableTopicResult;
use wire::messages::{ResponseKind, TopicName, from_wire_uuid};

use super::changes::{ALL_PARTITIONS, config_resource, partition, topic};
use super::{DONE, UNKNOWN};

/// The error codes of a response.
#[derive(Default)]
pub(super) struct ChangeOutcomes {
    /// The error code of all changes, if the response has one.
    top_level: Option<i16>,
    /// The error codes of results that the response identifies by name.
    named: BTreeMap<String, i16>,
    /// The error codes of results that are in request order.
    in_order: Vec<i16>,
}

impl ChangeOutcomes {
    pub(super) fn from_response(ctx: &RequestContext, response: &ResponseKind) -> Self {
        use ResponseKind as K;
        match response {
            K::CreateTopics(it) => {
                Self::named(0, it.topics.iter().map(|it| (topic(&it.name), it.error_code)))
            }
            K::DeleteTopics(it) => Self::named(0, it.responses.iter().flat_map(deleted_topic_results)),
            K::CreatePartitions(it) => {
                Self::named(0, it.results.iter().map(|it| (topic(&it.name), it.error_code)))
            }
            K::AlterConfigs(it) => {
                let results = it.responses.iter();
                Self::configs(results.map(|it| (it.resource_type, &*it.resource_name, it.error_code)))
            }
            K::IncrementalAlterConfigs(it) => {
                let results = it.responses.iter();
                Self::configs(results.map(|it| (it.resource_type, &*it.resource_name, it.error_code)))
            }
            K::CreateAcls(it) => Self::in_order(it.results.iter().map(|it| it.error_code)),
            K::DeleteAcls(it) => Self::in_order(it.filter_results.iter().map(|it| it.error_code)),
            K::AlterUserScramCredentials(it) => {
                Self::named(0, it.results.iter().map(|it| (format!("User:{}", it.user), it.error_code)))
            }
            K::AlterClientQuotas(it) => Self::in_order(it.entries.iter().map(|it| it.error_code)),
            K::DeleteRecords(it) => {
                let results =
                    it.topics.iter().flat_map(|it| it.partitions.iter().map(|entry| (&it.name, entry)));
                Self::partitions(0, results.map(|(name, it)| (name, it.partition_index, it.error_code)))
            }
            K::AlterPartitionReassignments(it) => {
                let results =
                    it.responses.iter().flat_map(|it| it.partitions.iter().map(|entry| (&it.name, entry)));
                let results = results.map(|(name, it)| (name, it.partition_index, it.error_code));
                Self::partitions(it.error_code, results)
            }
            K::AlterReplicaLogDirs(it) => {
                let results = it.results.iter();
                let results =
                    results.flat_map(|it| it.partitions.iter().map(|entry| (&it.topic_name, entry)));
                Self::partitions(0, results.map(|(name, it)| (name, it.partition_index, it.error_code)))
            }
            // Version 0 has no top-level error code, so a failed election for all partitions has an empty response.
            K::ElectLeaders(it) if ctx.version == 0 && it.replica_election_results.is_empty() => {
                match ctx.authorize_silently(Operation::Alter, Resource::CLUSTER) {
                    true => Self::default(),
                    false => Self::whole(ErrorCode::ClusterAuthorizationFailed.code()),
                }
            }
            K::ElectLeaders(it) => {
                let results = it.replica_election_results.iter();
                let results =
                    results.flat_map(|it| it.partition_result.iter().map(|entry| (&it.topic, entry)));
                let results = results.map(|(name, it)| (partition(name, it.partition_id), it.error_code));
                Self::named(it.error_code, results.chain([(ALL_PARTITIONS.to_owned(), it.error_code)]))
            }
            // From version 2 on, the features succeed or fail together.
            K::UpdateFeatures(it) if it.results.is_empty() => Self::whole(it.error_code),
            K::UpdateFeatures(it) => {
                let results = it.results.iter().map(|it| (format!("Feature:{}", it.feature), it.error_code));
                Self::named(it.error_code, results)
            }
            K::UnregisterBroker(it) => Self::whole(it.error_code),
            K::UnregisterController(it) => Self::whole(it.error_code),
            K::AddRaftVoter(it) => Self::whole(it.error_code),
            K::RemoveRaftVoter(it) => Self::whole(it.error_code),
            K::CreateDelegationToken(it) => Self::whole(it.error_code),
            K::RenewDelegationToken(it) => Self::whole(it.error_code),
            K::ExpireDelegationToken(it) => Self::whole(it.error_code),
            _ => Self::from_group_response(response),
        }
    }

    fn from_group_response(response: &ResponseKind) -> Self {
        use ResponseKind as K;
        match response {
            K::DeleteGroups(it) => Self::named(
                0,
                it.results.iter().map(|it| (format!("Group:{}", it.group_id.0), it.error_code)),
            ),
            K::OffsetCommit(it) => {
                let results =
                    it.topics.iter().flat_map(|it| it.partitions.iter().map(move |entry| (it, entry)));
                let by_name_and_id = results.flat_map(|(it, entry)| {
                    let (id, index) = (from_wire_uuid(it.topic_id), entry.partition_index);
                    [partition(&it.name, index), format!("Partition:{id}-{index}")]
                        .map(|key| (key, entry.error_code))
                });
                Self::named(0, by_name_and_id)
            }
            K::OffsetDelete(it) => {
                let results =
                    it.topics.iter().flat_map(|it| it.partitions.iter().map(|entry| (&it.name, entry)));
                let results = results.map(|(name, it)| (name, it.partition_index, it.error_code));
                Self::partitions(it.error_code, results)
            }
            K::AlterShareGroupOffsets(it) => {
                let results = it.responses.iter();
                let results =
                    results.flat_map(|it| it.partitions.iter().map(|entry| (&it.topic_name, entry)));
                let results = results.map(|(name, it)| (name, it.partition_index, it.error_code));
                Self::partitions(it.error_code, results)
            }
            K::DeleteShareGroupOffsets(it) => Self::named(
                it.error_code,
                it.responses.iter().map(|it| (topic(&it.topic_name), it.error_code)),
            ),
            _ => Self::default(),
        }
    }

    /// Takes the result of a request that succeeds or fails as a whole.
    fn whole(code: i16) -> Self {
        Self { top_level: Some(code), ..Self::default() }
    }

    /// Collects named results, along with the top-level error code.
    fn named(top_level: i16, mut results: impl Iterator<Item = (String, i16)>) -> Self {
        // Erase the iterator's type, so that the map construction is compiled once.
        let results: &mut dyn Iterator<Item = (String, i16)> = &mut results;
        Self { top_level: (top_level != 0).then_some(top_level), named: results.collect(), ..Self::default() }
    }

    pub(super) fn in_order(results: impl Iterator<Item = i16>) -> Self {
        Self { in_order: results.collect(), ..Self::default() }
    }

    fn configs<'a>(results: impl Iterator<Item = (i8, &'a str, i16)>) -> Self {
        Self::named(0, results.map(|(kind, name, error)| (config_resource(ResourceKind(kind), name), error)))
    }

    fn partitions<'a>(top_level: i16, results: impl Iterator<Item = (&'a TopicName, i32, i16)>) -> Self {
        Self::named(top_level, results.map(|(name, index, error)| (partition(name, index), error)))
    }

    /// Returns the outcome of the change at `index` in the request, which the response identifies by `key`.
    pub(super) fn outcome(&self, index: usize, key: &str) -> &'static str {
        let entry_code = self.named.get(key).or_else(|| self.in_order.get(index)).copied();
        match self.top_level.or(entry_code).map(ErrorCode::from_code) {
            None => UNKNOWN,
            Some(ErrorCode::None) => DONE,
            Some(error) => error.name(),
        }
    }
}

/// Keys a DeleteTopics result by both name and id, since the request may use either.
fn deleted_topic_results(it: &DeletableTopicResult) -> impl Iterator<Item = (String, i16)> + use<> {
    let id = from_wire_uuid(it.topic_id);
    let by_id = (id != Uuid::default()).then(|| format!("Topic:{id}"));
    let error = it.error_code;
    it.name.as_ref().map(topic).into_iter().chain(by_id).map(move |name| (name, error))
}
