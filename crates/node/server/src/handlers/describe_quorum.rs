//! DescribeQuorum: the leader's view of the voters and observers of the metadata log.

use std::collections::BTreeSet;
use std::sync::Arc;

use auth::{Operation, RequestContext, Resource};
use metadata::Image;
use model::{ErrorCode, METADATA_TOPIC, Timestamp};
use wire::messages::describe_quorum_response::{
    Listener, Node, PartitionData, ReplicaState as WireReplica, TopicData,
};
use wire::messages::{
    BrokerId, DescribeQuorumRequest, DescribeQuorumResponse, ResponseKind, WireUuid, text, to_wire_uuid,
    topic,
};
use wire::quorum::{QuorumDescription, ReplicaState};

use crate::context::NodeContext;
use crate::handlers::forward;

/// The first version with the voters' addresses and directories (KIP-853).
const FIRST_NODES_VERSION: i16 = 2;

/// Handles the request on a broker listener: locally if this node is the leader, otherwise by forwarding it.
pub async fn handle_on_broker(
    context: Arc<NodeContext>,
    ctx: RequestContext,
    request: DescribeQuorumRequest,
) -> ResponseKind {
    let local = || async { handle_as_leader(&context, &ctx, &request).await.map(Into::into) };
    forward::to_quorum_leader(&context, &ctx, &request.clone().into(), local).await
}

/// Handles the request on a controller listener. A node that is not the leader returns
/// NOT_LEADER_OR_FOLLOWER.
pub async fn handle(
    context: Arc<NodeContext>,
    ctx: RequestContext,
    request: DescribeQuorumRequest,
) -> DescribeQuorumResponse {
    handle_as_leader(&context, &ctx, &request).await.unwrap_or_else(|| {
        partition(
            PartitionData::default()
                .with_error_code(ErrorCode::NotLeaderOrFollower.code())
                .with_leader_id(BrokerId(context.active_controller().map_or(-1, |node| node.get()))),
        )
    })
}

/// Returns the response, or `None` if the request is valid and this node is not the leader.
pub async fn handle_as_leader(
    context: &NodeContext,
    ctx: &RequestContext,
    request: &DescribeQuorumRequest,
) -> Option<DescribeQuorumResponse> {
    if let Err(code) = ctx.check(Operation::Describe, Resource::CLUSTER) {
        return Some(DescribeQuorumResponse::default().with_error_code(code.code()));
    }
    let is_metadata = |name: &str, partition: i32| name == METADATA_TOPIC && partition == 0;
    let is_valid = request.topics.iter().all(|requested| {
        requested.partitions.iter().all(|part| is_metadata(&requested.topic_name, part.partition_index))
    });
    if !is_valid || request.topics.len() != 1 {
        let code = ErrorCode::UnknownTopicOrPartition.code();
        return Some(DescribeQuorumResponse::default().with_error_code(code));
    }
    let description = context.controller.get()?.quorum.describe().await.ok()?;
    Some(describe(&description, &context.published.get().image, ctx.version))
}

fn describe(description: &QuorumDescription, image: &Image, version: i16) -> DescribeQuorumResponse {
    let has_nodes = version >= FIRST_NODES_VERSION;
    let replica = |state: &ReplicaState| replica(state, has_nodes);
    let data = PartitionData::default()
        .with_leader_id(BrokerId(description.leader.get()))
        .with_leader_epoch(description.epoch.get())
        .with_high_watermark(description.high_watermark.get())
        .with_current_voters(description.voters.iter().map(&replica).collect())
        .with_observers(description.observers.iter().map(replica).collect());
    partition(data).with_nodes(if has_nodes { nodes(description, image) } else { Vec::new() })
}

fn partition(data: PartitionData) -> DescribeQuorumResponse {
    let topic = TopicData::default().with_topic_name(topic(METADATA_TOPIC)).with_partitions(vec![data]);
    DescribeQuorumResponse::default().with_topics(vec![topic])
}

fn replica(state: &ReplicaState, has_directory: bool) -> WireReplica {
    let time = |at: Option<Timestamp>| at.map_or(-1, Timestamp::get);
    let directory = if has_directory { to_wire_uuid(state.directory) } else { WireUuid::nil() };
    WireReplica::default()
        .with_replica_id(BrokerId(state.id.get()))
        .with_replica_directory_id(directory)
        .with_log_end_offset(state.log_end.map_or(-1, |end| end.get()))
        .with_last_fetch_timestamp(time(state.last_fetch))
        .with_last_caught_up_timestamp(time(state.last_caught_up))
}

fn nodes(description: &QuorumDescription, image: &Image) -> Vec<Node> {
    // Controllers that wait to be added are among the observers, and adding one takes its addresses. A node on a new
    // disk is both a voter and an observer, and must be listed once: Java's client makes a map of the nodes.
    let ids: BTreeSet<_> = description.voters.iter().chain(&description.observers).map(|it| it.id).collect();
    let described = image.controllers().filter(|controller| ids.contains(&controller.id)).map(|controller| {
        let listener = |endpoint: &metadata::Endpoint| {
            Listener::default()
                .with_name(text(&endpoint.name))
                .with_host(text(&endpoint.host))
                .with_port(endpoint.port)
        };
        Node::default()
            .with_node_id(BrokerId(controller.id.get()))
            .with_listeners(controller.listeners.iter().map(listener).collect())
    });
    described.collect()
}
