//! Keeps the control connections between all voters open, so that an election never waits for connection setup.
//!
//! The probes also keep the connections from being closed as idle, and measure the round trip.

use std::sync::Arc;

use futures_util::future::join_all;
use model::NodeId;
use openraft::async_runtime::WatchReceiver;
use private_rpc::quorum::VoteResponse;
use prost::Message;
use tokio::time::Instant;
use wire::api::quorum as keys;

use super::Raft;
use super::client::{record_recovery, survey_request};
use crate::peers::Peers;
use crate::raft::types::voters_of;
use crate::voters::Voter;

/// Probes each other voter once per election timeout while this node is a voter. Runs until it is canceled.
pub(crate) async fn keep_connected(raft: Raft, peers: Arc<Peers>) {
    loop {
        let mut voters = voters_of(raft.metrics().borrow_watched().membership_config.membership());
        if !voters.contains(peers.node, peers.directory) {
            voters.0.clear();
        }
        voters.0.remove(&peers.node);
        peers.links.prune(|node| voters.0.contains_key(&node));
        let probes = join_all(voters.0.iter().map(|(node, voter)| probe(&peers, *node, voter)));
        tokio::join!(biased; probes, tokio::time::sleep(peers.timeout));
    }
}

async fn probe(peers: &Peers, node: NodeId, voter: &Voter) {
    let Some(endpoint) = peers.endpoint(node, Some(voter)) else { return };
    let link = peers.link(node, &endpoint);
    if link.dialer.connection().await.is_err() {
        return;
    }
    let sent = Instant::now();
    if let Ok(response) = link.request(keys::VOTE, &survey_request(peers, node, voter).encode_to_vec()).await
    {
        link.record_round_trip(sent.elapsed());
        // A voter of a replaced quorum learns of the recovery here, before its first election.
        if let Ok(VoteResponse { refusal: Some(rejection), .. }) = VoteResponse::decode(response) {
            record_recovery(peers, &rejection);
        }
    }
}
