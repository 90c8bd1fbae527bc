//! Handles a voter's announcement of its address (`quorum::announce`).

use std::sync::Arc;

use model::{NodeId, Uuid, is_planted};
use private_rpc::quorum as messages;

use super::PeerFactory;
use crate::peers::Peers;
use crate::voters::{Endpoint, Voter, Voters};

/// Dials the sender at `address` from now on, if it is a voter and responds there with its directory. The check keeps
/// a wrong advertised listener from replacing an address that works.
pub(super) async fn accept(
    voters: &Voters,
    peers: &Arc<Peers>,
    route: messages::Route,
    address: messages::Address,
) {
    let (Ok(directory), Ok(port)) = (route.from_directory.try_into(), u16::try_from(address.port)) else {
        return;
    };
    let (node, directory) = (NodeId::new(route.from_node), Uuid::from_bytes(directory));
    let endpoint = Endpoint { listener: address.listener, host: address.host, port };
    let is_ours = route.cluster_id == peers.cluster.as_str().as_bytes() && node != peers.node;
    let is_voter = is_ours && !voters.are_static() && voters.contains(node, directory);
    if !is_voter || peers.endpoint(node, None).as_ref() == Some(&endpoint) {
        return;
    }
    let voter = Voter { directory, endpoints: vec![endpoint.clone()] };
    let survey = PeerFactory(peers.clone()).client_at(node, &voter).survey().await;
    let is_there = survey.is_ok_and(|survey| survey.directory == Some(directory));
    if is_there && !is_planted!(AnnouncedAddressIgnored) {
        let (host, port) = (&endpoint.host, endpoint.port);
        tracing::info!(node = %peers.node, voter = %node, host, port, "a voter has a new address");
        peers.record_announced(node, endpoint);
    }
}
