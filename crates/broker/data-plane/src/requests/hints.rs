//! The endpoints of current leaders, for error responses (KIP-951).

use std::collections::BTreeSet;

use metadata::{BrokerRegistration, Image};
use model::NodeId;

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
