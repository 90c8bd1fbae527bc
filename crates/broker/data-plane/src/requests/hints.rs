//! The endpoints of current leaders, for error responses (KIP-951).

use std::collections::BTreeSet;

use metadata::{BrokerRegistration, Image};
use model::{ErrorCode, NodeId};
use wire::messages::produce_response::{LeaderIdAndEpoch, NodeEndpoint};
use wire::messages::{BrokerId, ProduceResponse, from_wire_uuid, text};

use crate::partitions::plane::PlaneState;

/// The first Produce version with leader hints.
const PRODUCE_HINTS_FROM: i16 = 10;

/// Returns the endpoints on `listener` of the brokers in `nodes`.
pub fn endpoints<'a>(
    image: &'a Image,
    listener: &'a str,
    nodes: &'a BTreeSet<NodeId>,
) -> impl Iterator<Item = LeaderEndpoint<'a>> {
    let brokers = nodes.iter().filter_map(|node| image.broker(*node));
    brokers.filter_map(move |broker: &BrokerRegistration| {
        let address = broker.listener(listener)?;
        Some(LeaderEndpoint {
            node: broker.id,
            host: &address.host,
            port: address.port,
            rack: broker.rack.as_deref(),
        })
    })
}

/// Adds the current leaders to the NOT_LEADER_OR_FOLLOWER errors of a Produce response, with their endpoints on `listener`.
///
/// Call it when the response is sent, since a hint may become outdated while the response waits for earlier ones. If librdkafka
/// gets the hints for two leader changes at once, it follows only the first, and is stuck until the next change.
pub fn add_leader_hints(response: &mut ProduceResponse, version: i16, image: &Image, listener: &str) {
    if version < PRODUCE_HINTS_FROM {
        return;
    }
    let mut leaders = BTreeSet::new();
    for it in &mut response.responses {
        let topic = image.topic(it.name.as_str()).map_or(from_wire_uuid(it.topic_id), |topic| topic.id);
        for result in &mut it.partition_responses {
            if result.error_code == ErrorCode::NotLeaderOrFollower.code()
                && let Some(leader) = PlaneState::current_leader(image, topic, result.index)
            {
                leaders.insert(leader.node);
                result.current_leader = LeaderIdAndEpoch::default()
                    .with_leader_id(BrokerId(leader.node.get()))
                    .with_leader_epoch(leader.epoch.get());
            }
        }
    }
    let endpoints = endpoints(image, listener, &leaders).map(|endpoint| {
        NodeEndpoint::default()
            .with_node_id(BrokerId(endpoint.node.get()))
            .with_host(text(endpoint.host))
            .with_port(i32::from(endpoint.port))
            .with_rack(endpoint.rack.map(text))
    });
    response.node_endpoints = endpoints.collect();
}

/// A broker's address.
pub struct LeaderEndpoint<'a> {
    /// The broker.
    pub node: NodeId,
    /// Its host.
    pub host: &'a str,
    /// Its port.
    pub port: u16,
    /// Its rack.
    pub rack: Option<&'a str>,
}
