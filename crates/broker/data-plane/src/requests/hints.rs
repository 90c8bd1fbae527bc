//! The endpoints of current leaders, for error responses (KIP-951).

use std::collections::BTreeSet;

use metadata::{BrokerRegistration, Image};
use model::{NodeId, PartitionIndex};
use wire::messages::produce_response::LeaderIdAndEpoch;
use wire::messages::{ProduceResponse, from_wire_uuid};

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

/// Removes the hints that became outdated while a response waited for earlier ones. If librdkafka gets the hints for two
/// leader changes at once, it follows only the first, and is stuck until the next change.
pub fn remove_outdated_hints(response: &mut ProduceResponse, image: &Image) {
    for it in &mut response.responses {
        let topic = image.topic(it.name.as_str()).or_else(|| image.topic_by_id(from_wire_uuid(it.topic_id)));
        for result in &mut it.partition_responses {
            let partition = topic.and_then(|topic| topic.partition(PartitionIndex::new(result.index)));
            if partition.is_none_or(|it| it.leader_epoch.get() != result.current_leader.leader_epoch) {
                result.current_leader = LeaderIdAndEpoch::default();
            }
        }
    }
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
