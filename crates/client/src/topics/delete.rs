//! Deletes topics by name or by ID, and predicts the result of a deletion.

use model::{ErrorCode, TopicId};
use private_rpc::deletion_policy::DeletionPolicy;
use wire::messages::delete_topics_request::DeleteTopicState;
use wire::messages::delete_topics_response::DeletableTopicResult;
use wire::messages::{DeleteTopicsRequest, from_wire_uuid, to_wire_uuid, topic};

use crate::batch::{Outcomes, batches};
use crate::cluster_client::ClusterClient;
use crate::configs;
use crate::error::{Error, Resource, Result};

/// The topic config that makes the controller reject a deletion. Brokers describe it only while it is set.
pub const PROTECTION_KEY: &str = "deletion.protection.enable";
/// The first DeleteTopics version that lists the topics in `topics` rather than in `topic_names`.
const TOPIC_STATES_VERSION: i16 = 6;
const ACTION: &str = "delete";

/// Deletes topics by name, and returns the ID of each. It is zero with Kafka before 2.8.
pub async fn delete(cluster: &mut ClusterClient, names: &[String]) -> Result<Outcomes<String, TopicId>> {
    let (controller, mut outcomes) = (cluster.controller().await?, Vec::new());
    let empty = DeleteTopicsRequest::default().with_timeout_ms(cluster.operation_timeout_ms());
    let version = cluster.version_for(controller, &empty.clone().into()).await?;
    for batch in batches(names, |_| 1) {
        let request = if version >= TOPIC_STATES_VERSION {
            let one = |name: &String| DeleteTopicState::default().with_name(Some(topic(name)));
            empty.clone().with_topics(batch.iter().map(one).collect())
        } else {
            empty.clone().with_topic_names(batch.iter().map(|name| topic(name)).collect())
        };
        let response = match cluster.call(controller, request).await {
            // The caller must learn which topics the earlier batches have deleted.
            Err(error) if !outcomes.is_empty() => {
                let remaining = names.iter().skip(outcomes.len());
                outcomes.extend(remaining.map(|name| (name.clone(), Err(error.clone()))));
                break;
            }
            response => response?,
        };
        for it in response.responses {
            let name = it.name.as_ref().map(|name| name.to_string()).unwrap_or_default();
            outcomes.push((name, check(&it).map(|()| from_wire_uuid(it.topic_id))));
        }
    }
    Ok(Outcomes(outcomes))
}

/// Deletes topics by ID, so that a newer topic of the same name is safe. A missing one fails with UNKNOWN_TOPIC_ID.
pub async fn delete_by_id(cluster: &mut ClusterClient, ids: &[TopicId]) -> Result<Outcomes<TopicId>> {
    let (controller, mut outcomes) = (cluster.controller().await?, Vec::new());
    for batch in batches(ids, |_| 1) {
        let one = |id: &TopicId| DeleteTopicState::default().with_name(None).with_topic_id(to_wire_uuid(*id));
        let request = DeleteTopicsRequest::default()
            .with_topics(batch.iter().map(one).collect())
            .with_timeout_ms(cluster.operation_timeout_ms());
        for it in cluster.call(controller, request).await?.responses {
            outcomes.push((from_wire_uuid(it.topic_id), check(&it)));
        }
    }
    Ok(Outcomes(outcomes))
}

/// Predicts the results of [`delete()`] from the metadata, because DeleteTopics cannot only validate.
pub async fn predict_deletion(
    cluster: &mut ClusterClient,
    names: &[String],
) -> Result<Outcomes<String, TopicId>> {
    let topics = cluster.metadata(Some(names), false).await?.topics;
    // A deletion does not require the permission to describe configs.
    let protections = configs::topic_values(cluster, names, PROTECTION_KEY).await.unwrap_or_default();
    let outcomes = topics.into_iter().map(|it| {
        let name = it.name.map(|name| name.to_string()).unwrap_or_default();
        let result = DeletableTopicResult::default().with_name(Some(topic(&name))).with_error_message(None);
        let checked = check(&match protections.get(&name) {
            Some(Ok(value)) if value.eq_ignore_ascii_case("true") => {
                DeletionPolicy::Protected.add_to(result.with_error_code(ErrorCode::PolicyViolation.code()))
            }
            _ if it.error_code == ErrorCode::LeaderNotAvailable.code() => result,
            _ => result.with_error_code(it.error_code),
        });
        (name, checked.map(|()| from_wire_uuid(it.topic_id)))
    });
    Ok(Outcomes(outcomes.collect()))
}

/// Whether a deletion failed because of [`PROTECTION_KEY`].
pub fn is_protected(error: &Error) -> bool {
    error.response().is_some_and(|it| it.deletion_policy == Some(DeletionPolicy::Protected))
}

fn check(result: &DeletableTopicResult) -> Result {
    let name = result
        .name
        .as_ref()
        .map_or_else(|| from_wire_uuid(result.topic_id).to_string(), |name| name.to_string());
    let mut checked = Resource::Topic(name).check(ACTION, result.error_code, result.error_message.as_deref());
    if let Err(Error::Response(error)) = &mut checked {
        error.deletion_policy = DeletionPolicy::of(result);
    }
    checked
}
