//! DescribeTopicPartitions (KIP-966): lists partitions with their ELR, in pages.

use std::collections::BTreeSet;

use auth::{Operation, RequestContext, Resource};
use cluster_link::VersionedImage;
use metadata::{PartitionRegistration, Topic};
use model::{ErrorCode, NodeId, PartitionIndex, TopicName};
use wire::messages::describe_topic_partitions_response::{
    Cursor, DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic,
};
use wire::messages::{
    BrokerId, DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse, to_wire_uuid, topic,
};

use crate::context::NodeContext;
use crate::handlers::view;

/// Returns one page of topics in name order, starting at the cursor.
pub fn handle(
    context: &NodeContext,
    ctx: &RequestContext,
    request: DescribeTopicPartitionsRequest,
) -> DescribeTopicPartitionsResponse {
    let versioned = context.published.get();
    let (first, first_partition) = match &request.cursor {
        Some(cursor) => (cursor.topic_name.to_string(), cursor.partition_index),
        None => (String::new(), 0),
    };
    let requested: BTreeSet<String> =
        request.topics.iter().map(|requested| requested.name.to_string()).collect();
    let names: BTreeSet<String> = if requested.is_empty() {
        let names = versioned
            .image
            .topics()
            .map(|topic| topic.name.as_str())
            .filter(|name| !versioned.is_deleting(name));
        let visible = names.filter(|name| ctx.authorize_silently(Operation::Describe, Resource::topic(name)));
        visible.map(ToOwned::to_owned).collect()
    } else {
        requested
    };
    let limit_max = context.config.network.described_partitions_max;
    let remaining = u32::try_from(request.response_partition_limit).unwrap_or(0).min(limit_max).max(1);
    let mut page = PartitionPage {
        versioned: &versioned,
        ctx,
        remaining: remaining as usize,
        topics: Vec::new(),
        next: None,
    };
    for name in names.range(first.clone()..) {
        let from = if *name == first { first_partition } else { 0 };
        page.add(name, from);
        if page.next.is_some() {
            break;
        }
    }
    DescribeTopicPartitionsResponse::default().with_topics(page.topics).with_next_cursor(page.next)
}

struct PartitionPage<'a> {
    versioned: &'a VersionedImage,
    ctx: &'a RequestContext,
    remaining: usize,
    topics: Vec<DescribeTopicPartitionsResponseTopic>,
    next: Option<Cursor>,
}

impl PartitionPage<'_> {
    fn add(&mut self, name: &str, from: i32) {
        if self.remaining == 0 {
            self.next = Some(cursor(name, from));
            return;
        }
        let response = DescribeTopicPartitionsResponseTopic::default().with_name(Some(topic(name)));
        let found = match self.versioned.image.topic(name).filter(|_| !self.versioned.is_deleting(name)) {
            _ if !self.ctx.authorize(Operation::Describe, Resource::topic(name)) => {
                Err(ErrorCode::TopicAuthorizationFailed)
            }
            Some(found) => Ok(found),
            None if TopicName::new(name).is_err() => Err(ErrorCode::InvalidTopicException),
            None => Err(ErrorCode::UnknownTopicOrPartition),
        };
        match found {
            Ok(found) => self.add_partitions(found, from, response),
            Err(code) => self.topics.push(response.with_error_code(code.code())),
        }
    }

    fn add_partitions(&mut self, found: &Topic, from: i32, response: DescribeTopicPartitionsResponseTopic) {
        let mut rest = found.partitions().filter(|(index, _)| index.get() >= from);
        let described: Vec<_> = rest
            .by_ref()
            .take(self.remaining)
            .map(|(index, partition)| self.describe(index, partition))
            .collect();
        self.next = rest.next().map(|(index, _)| cursor(found.name.as_str(), index.get()));
        self.remaining -= described.len();
        self.topics.push(
            response
                .with_topic_id(to_wire_uuid(found.id))
                .with_is_internal(model::is_internal_topic(found.name.as_str()))
                .with_partitions(described)
                .with_topic_authorized_operations(
                    self.ctx.authorized_operations(Resource::topic(found.name.as_str())),
                ),
        );
    }

    fn describe(
        &self,
        index: PartitionIndex,
        partition: &PartitionRegistration,
    ) -> DescribeTopicPartitionsResponsePartition {
        let image = &self.versioned.image;
        let alive = |node: &NodeId| image.broker(*node).is_some_and(|broker| !broker.fenced);
        let leader = partition.leader.filter(alive);
        let error = if leader.is_some() { ErrorCode::None } else { ErrorCode::LeaderNotAvailable };
        DescribeTopicPartitionsResponsePartition::default()
            .with_error_code(error.code())
            .with_partition_index(index.get())
            .with_leader_id(BrokerId(leader.map_or(-1, NodeId::get)))
            .with_leader_epoch(partition.leader_epoch.get())
            .with_replica_nodes(view::wire_ids(&partition.replicas))
            .with_isr_nodes(view::wire_ids(&partition.isr))
            .with_eligible_leader_replicas(Some(view::wire_ids(&partition.elr)))
            .with_last_known_elr(Some(view::wire_ids(&partition.last_known_elr)))
            .with_offline_replicas(view::wire_ids(&view::offline_replicas(
                image,
                partition,
                &self.ctx.peer.listener.name,
            )))
    }
}

fn cursor(name: &str, partition: i32) -> Cursor {
    Cursor::default().with_topic_name(topic(name)).with_partition_index(partition)
}
