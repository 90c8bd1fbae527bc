//! Hand-written error responses, for the APIs whose schema says `response on_error custom`.

use std::collections::BTreeSet;

use model::ErrorCode;

use super::Error;
use crate::messages::*;

/// A topic needs a name before version 12, and the response has a top-level error code from version 13.
pub(super) fn metadata(request: &MetadataRequest, version: i16, error: &Error) -> MetadataResponse {
    let topics = request.topics.iter().flatten().map(|topic| {
        metadata_response::MetadataResponseTopic::default()
            .with_error_code(error.code)
            .with_name(topic.name.clone().or((version < 12).then(TopicName::default)))
            .with_topic_id(topic.topic_id)
    });
    let top_level = if version >= 13 { error.code } else { 0 };
    MetadataResponse::default().with_error_code(top_level).with_topics(topics.collect())
}

/// The request lists its topics in a different field from version 6.
pub(super) fn delete_topics(
    request: &DeleteTopicsRequest,
    version: i16,
    error: &Error,
) -> DeleteTopicsResponse {
    let result = |name: Option<TopicName>, id: WireUuid| {
        delete_topics_response::DeletableTopicResult::default()
            .with_name(name)
            .with_topic_id(id)
            .with_error_code(error.code)
            .with_error_message(error.message.clone())
    };
    let results = if version >= 6 {
        request.topics.iter().map(|topic| result(topic.name.clone(), topic.topic_id)).collect()
    } else {
        request.topic_names.iter().map(|name| result(Some(name.clone()), WireUuid::nil())).collect()
    };
    DeleteTopicsResponse::default().with_responses(results)
}

/// Versions 4 and later batch several transactions. An unauthorized request gets only a top-level error there.
pub(super) fn add_partitions_to_txn(
    request: &AddPartitionsToTxnRequest,
    version: i16,
    error: &Error,
) -> AddPartitionsToTxnResponse {
    use add_partitions_to_txn_response::*;
    let results = |topics: &[add_partitions_to_txn_request::AddPartitionsToTxnTopic]| {
        let topics = topics.iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|&index| {
                let result = AddPartitionsToTxnPartitionResult::default();
                result.with_partition_index(index).with_partition_error_code(error.code)
            });
            AddPartitionsToTxnTopicResult::default()
                .with_name(topic.name.clone())
                .with_results_by_partition(partitions.collect())
        });
        topics.collect()
    };
    let response = AddPartitionsToTxnResponse::default();
    if version < 4 {
        return response.with_results_by_topic_v3_and_below(results(&request.v3_and_below_topics));
    }
    if error.code == ErrorCode::ClusterAuthorizationFailed.code() {
        return response.with_error_code(error.code);
    }
    let transactions = request.transactions.iter().map(|transaction| {
        AddPartitionsToTxnResult::default()
            .with_transactional_id(transaction.transactional_id.clone())
            .with_topic_results(results(&transaction.topics))
    });
    response.with_results_by_transaction(transactions.collect())
}

/// The request groups topics by log directory, and the response does not.
pub(super) fn alter_replica_log_dirs(
    request: &AlterReplicaLogDirsRequest,
    _version: i16,
    error: &Error,
) -> AlterReplicaLogDirsResponse {
    use alter_replica_log_dirs_response::*;
    let partition = |&index: &i32| {
        AlterReplicaLogDirPartitionResult::default().with_partition_index(index).with_error_code(error.code)
    };
    let topics = request.dirs.iter().flat_map(|dir| &dir.topics).map(|topic| {
        AlterReplicaLogDirTopicResult::default()
            .with_topic_name(topic.name.clone())
            .with_partitions(topic.partitions.iter().map(partition).collect())
    });
    AlterReplicaLogDirsResponse::default().with_results(topics.collect())
}

/// The response has one result per distinct user of the deletions and upsertions.
pub(super) fn alter_user_scram_credentials(
    request: &AlterUserScramCredentialsRequest,
    _version: i16,
    error: &Error,
) -> AlterUserScramCredentialsResponse {
    let deleted = request.deletions.iter().map(|deletion| &deletion.name);
    let upserted = request.upsertions.iter().map(|upsertion| &upsertion.name);
    let users: BTreeSet<&StrBytes> = deleted.chain(upserted).collect();
    let results = users.into_iter().map(|user| {
        alter_user_scram_credentials_response::AlterUserScramCredentialsResult::default()
            .with_user(user.clone())
            .with_error_code(error.code)
            .with_error_message(error.message.clone())
    });
    AlterUserScramCredentialsResponse::default().with_results(results.collect())
}
