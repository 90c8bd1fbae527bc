//! Metadata: lists the brokers, the topics, and the leaders and replicas of their partitions.
//!
//! A missing topic may be created automatically. The response then waits briefly for it, so that a client's
//! first produce needs no second Metadata request.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use auth::{Operation, RequestContext, Resource};
use cluster_link::VersionedImage;
use coordinator_runtime::internal_topics::InternalTopic;
use metadata::{BrokerRegistration, Image, PartitionRegistration, Topic};
use model::{ErrorCode, NodeId, TopicName};
use tokio::time::Instant;
use wire::messages::create_topics_request::CreatableTopic;
use wire::messages::metadata_request::MetadataRequestTopic;
use wire::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use wire::messages::{
    ApiKey, BrokerId, CreateTopicsRequest, MetadataRequest, MetadataResponse, ResponseKind, StrBytes,
    from_wire_uuid, text, to_wire_uuid,
};

use crate::context::NodeContext;
use crate::handlers::{view, zookeeper};

/// The longest wait for automatically created topics.
const CREATION_WAIT: Duration = Duration::from_secs(2);
/// The CreateTopics version for automatic creation. It has error messages, and is not visible to clients.
const CREATE_TOPICS_VERSION: i16 = 7;

/// Responds from the published metadata, after creating missing topics if that is requested and enabled.
pub async fn handle(
    context: Arc<NodeContext>,
    ctx: RequestContext,
    request: MetadataRequest,
) -> MetadataResponse {
    let mut versioned = context.published.get();
    let (mut denied, mut colliding) = (BTreeSet::new(), BTreeSet::new());
    if request.allow_auto_topic_creation && context.config.topics.auto_create {
        let mut missing = missing_names(&versioned.image, &request);
        missing.retain(|name| ctx.authorize_silently(Operation::Describe, Resource::topic(name)));
        (missing, denied) = missing.into_iter().partition(|name| ctx.authorize_create_topic(name));
        if !missing.is_empty() {
            versioned = create(&context, &ctx, missing, &mut colliding).await;
        }
    }
    build_response(
        &context,
        &MetadataView { versioned: &versioned, image: &versioned.image, ctx: &ctx, denied, colliding },
        &request,
    )
}

fn build_response(
    context: &NodeContext,
    view: &MetadataView<'_>,
    request: &MetadataRequest,
) -> MetadataResponse {
    let MetadataView { image, ctx, .. } = *view;
    let operations = request.include_topic_authorized_operations;
    let requested = request.topics.as_ref().filter(|requested| !(ctx.version == 0 && requested.is_empty()));
    let topics = match requested {
        None => {
            let is_visible = |topic: &&Topic| {
                !view.versioned.is_deleting(topic.name.as_str())
                    && ctx.authorize_silently(Operation::Describe, Resource::topic(topic.name.as_str()))
            };
            image.topics().filter(is_visible).map(|topic| view.topic(topic, operations)).collect()
        }
        Some(requested) => {
            requested.iter().map(|requested| view.requested_topic(requested, operations)).collect()
        }
    };
    let response = MetadataResponse::default()
        .with_brokers(view.brokers(context.node))
        .with_cluster_id(Some(text(context.cluster.as_str())))
        .with_controller_id(zookeeper::controller_id(context, view.versioned))
        .with_topics(topics);
    if request.include_cluster_authorized_operations {
        response.with_cluster_authorized_operations(view::cluster_operations(ctx))
    } else {
        response
    }
}

struct MetadataView<'a> {
    versioned: &'a VersionedImage,
    image: &'a Image,
    ctx: &'a RequestContext,
    /// Missing topics that the principal may not create. They get an authorization error, because clients
    /// would retry UNKNOWN_TOPIC_OR_PARTITION until they time out.
    denied: BTreeSet<StrBytes>,
    /// Missing topics whose names collide with those of others, so that a retry cannot create them either.
    colliding: BTreeSet<StrBytes>,
}

impl MetadataView<'_> {
    fn listener(&self) -> &str {
        &self.ctx.peer.listener.name
    }

    fn brokers(&self, own: NodeId) -> Vec<MetadataResponseBroker> {
        let described = listed_brokers(self.image, own).filter_map(|broker| {
            let (host, port) = view::endpoint(broker, self.listener())?;
            let described = MetadataResponseBroker::default()
                .with_node_id(BrokerId(broker.id.get()))
                .with_host(text(host))
                .with_port(i32::from(port))
                .with_rack(broker.rack.as_deref().map(text));
            Some(described)
        });
        described.collect()
    }

    fn requested_topic(&self, requested: &MetadataRequestTopic, operations: bool) -> MetadataResponseTopic {
        let missing = MetadataResponseTopic::default()
            .with_name(requested.name.as_ref().map(|name| wire::messages::topic(name)))
            .with_topic_id(requested.topic_id);
        let found = match &requested.name {
            Some(name) => match TopicName::new(name) {
                Ok(_) if self.denied.contains(&name.0) => Err(ErrorCode::TopicAuthorizationFailed),
                Ok(_) if self.colliding.contains(&name.0) => Err(ErrorCode::InvalidTopicException),
                Ok(name) => self
                    .authorize_describe(name.as_str())
                    .and_then(|()| self.image.topic(name.as_str()).ok_or(ErrorCode::UnknownTopicOrPartition)),
                Err(_) => Err(ErrorCode::InvalidTopicException),
            },
            None if requested.topic_id.is_nil() => Err(ErrorCode::InvalidRequest),
            None => {
                let found = self.image.topic_by_id(from_wire_uuid(requested.topic_id));
                let found = found.ok_or(ErrorCode::UnknownTopicId);
                found.and_then(|topic| self.authorize_describe(topic.name.as_str()).map(|()| topic))
            }
        };
        let found = match found {
            Ok(topic) if self.versioned.is_deleting(topic.name.as_str()) => Err(match requested.name {
                Some(_) => ErrorCode::UnknownTopicOrPartition,
                None => ErrorCode::UnknownTopicId,
            }),
            found => found,
        };
        match found {
            Ok(topic) => self.topic(topic, operations),
            // As in Kafka, report the operations that would be authorized if the topic existed.
            Err(code) if operations && code != ErrorCode::TopicAuthorizationFailed => {
                let missing = missing.with_error_code(code.code());
                match &requested.name {
                    Some(name) => missing.with_topic_authorized_operations(
                        self.ctx.authorized_operations(Resource::topic(name)),
                    ),
                    None => missing,
                }
            }
            Err(code) => missing.with_error_code(code.code()),
        }
    }

    fn authorize_describe(&self, topic: &str) -> Result<(), ErrorCode> {
        self.ctx.check(Operation::Describe, Resource::topic(topic))
    }

    fn topic(&self, topic: &Topic, operations: bool) -> MetadataResponseTopic {
        let partitions =
            topic.partitions().map(|(index, partition)| self.partition(index.get(), partition)).collect();
        let response = MetadataResponseTopic::default()
            .with_name(Some(wire::messages::topic(topic.name.as_str())))
            .with_topic_id(to_wire_uuid(topic.id))
            .with_is_internal(model::is_internal_topic(topic.name.as_str()))
            .with_partitions(partitions);
        if !operations {
            return response;
        }
        let resource = Resource::topic(topic.name.as_str());
        response.with_topic_authorized_operations(self.ctx.authorized_operations(resource))
    }

    fn partition(&self, index: i32, partition: &PartitionRegistration) -> MetadataResponsePartition {
        let (leader, error) = self.leader(partition);
        let offline = view::offline_replicas(self.image, partition, self.listener());
        MetadataResponsePartition::default()
            .with_error_code(error.code())
            .with_partition_index(index)
            .with_leader_id(BrokerId(leader.map_or(-1, NodeId::get)))
            .with_leader_epoch(partition.leader_epoch.get())
            .with_replica_nodes(view::wire_ids(&partition.replicas))
            .with_isr_nodes(view::wire_ids(&partition.isr))
            .with_offline_replicas(view::wire_ids(&offline))
    }

    /// Returns the leader, if it is reachable on the client's listener.
    fn leader(&self, partition: &PartitionRegistration) -> (Option<NodeId>, ErrorCode) {
        let leader = partition.leader.and_then(|leader| self.image.broker(leader));
        let Some(leader) = leader.filter(|leader| !leader.fenced) else {
            return (None, ErrorCode::LeaderNotAvailable);
        };
        if view::endpoint(leader, self.listener()).is_some() {
            return (Some(leader.id), ErrorCode::None);
        }
        // Clients before version 6 do not know LISTENER_NOT_FOUND.
        let unreachable =
            if self.ctx.version >= 6 { ErrorCode::ListenerNotFound } else { ErrorCode::LeaderNotAvailable };
        (None, unreachable)
    }
}

/// Returns the unfenced brokers, or this one while all are fenced, as at the end of a cluster's shutdown. After an
/// empty list, librdkafka 2.12 discards all addresses, including the bootstrap servers, and never connects again.
fn listed_brokers(image: &Image, own: NodeId) -> impl Iterator<Item = &BrokerRegistration> {
    let are_all_fenced = image.brokers().all(|broker| broker.fenced);
    image.brokers().filter(move |broker| !broker.fenced || (are_all_fenced && broker.id == own))
}

/// Returns the requested topic names that are valid and do not exist.
fn missing_names(image: &Image, request: &MetadataRequest) -> BTreeSet<StrBytes> {
    let requested = request.topics.iter().flatten().filter_map(|requested| requested.name.as_ref());
    requested
        .filter(|name| TopicName::new(name).is_ok() && image.topic(name.as_str()).is_none())
        .map(|name| name.0.clone())
        .collect()
}

/// Creates topics, and waits until they appear in the metadata, their creation fails, or the wait times out. Adds
/// the names that the controller rejects to `colliding`.
async fn create(
    context: &NodeContext,
    ctx: &RequestContext,
    names: BTreeSet<StrBytes>,
    colliding: &mut BTreeSet<StrBytes>,
) -> Arc<VersionedImage> {
    let topic = |name: &StrBytes| match InternalTopic::from_name(name) {
        Some(internal) => internal.creatable(&context.config),
        None => CreatableTopic::default()
            .with_name(wire::messages::topic(name))
            .with_num_partitions(context.config.topics.auto_create_partitions)
            .with_replication_factor(context.config.topics.auto_create_replication_factor),
    };
    let request = CreateTopicsRequest::default()
        .with_topics(names.iter().map(topic).collect())
        .with_timeout_ms(i32::try_from(CREATION_WAIT.as_millis()).unwrap_or(i32::MAX));
    let deadline = Instant::now() + CREATION_WAIT;
    // The topics are created on behalf of the client, with its permissions.
    let api_key = ApiKey::CreateTopics as i16;
    let ctx = RequestContext { api_key, version: CREATE_TOPICS_VERSION, ..ctx.clone() };
    let created = context.controllers.forward(&ctx, request.into(), deadline).await;
    let expected: Vec<StrBytes> = match created {
        Ok(ResponseKind::CreateTopics(response)) => {
            let invalid = ErrorCode::InvalidTopicException.code();
            for topic in response.topics.iter().filter(|topic| topic.error_code == invalid) {
                let error = topic.error_message.as_deref().unwrap_or_default();
                tracing::info!(node = %context.node, error, "cannot create a topic automatically");
                colliding.insert(topic.name.0.clone());
            }
            let exists = [ErrorCode::None.code(), ErrorCode::TopicAlreadyExists.code()];
            let existing = response.topics.into_iter().filter(|topic| exists.contains(&topic.error_code));
            existing.map(|topic| topic.name.0).collect()
        }
        Ok(_) => Vec::new(),
        Err(error) => {
            tracing::info!(node = %context.node, %error, "cannot create topics automatically");
            Vec::new()
        }
    };
    let mut published = context.published.clone();
    let visible = published
        .wait_for(|versioned| expected.iter().all(|name| versioned.image.topic(name.as_str()).is_some()));
    match tokio::time::timeout_at(deadline, visible).await {
        Ok(Some(versioned)) => versioned,
        Ok(None) | Err(_) => context.published.get(),
    }
}

#[cfg(test)]
mod tests {
    use metadata::{Image, MetadataDelta};
    use model::{NodeId, Offset};
    use record_schemas::metadata::RegisterBrokerRecord;

    use super::listed_brokers;

    /// Takes the state of the brokers 1, 2 and so on, and expects those that broker 1 lists.
    fn check(are_fenced: &[bool], expected: &[i32]) {
        let mut image = Image::default();
        for (broker_id, &fenced) in (1..).zip(are_fenced) {
            let record = RegisterBrokerRecord { broker_id, fenced, ..Default::default() }.into();
            let offset = Offset::new(broker_id.into());
            image.replay(offset, &record, &mut MetadataDelta::default()).expect("a valid record");
        }
        let listed: Vec<i32> = listed_brokers(&image, NodeId::new(1)).map(|broker| broker.id.get()).collect();
        assert_eq!(listed, expected);
    }

    #[test]
    fn a_fenced_broker_lists_itself_only_if_the_list_would_be_empty() {
        check(&[true, true, true], &[1]);
        check(&[true, false, true], &[2]);
    }
}
