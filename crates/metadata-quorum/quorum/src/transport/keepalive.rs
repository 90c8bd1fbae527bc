//! Keeps the control connections between all voters open, so that an election never waits for connection setup.
//!
//! The probes also keep the connections from being closed as idle, measure the round trip, and report the log ends to
//! `rollback_guard`.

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
use super::convert::from_optional;
use crate::peers::Peers;
use crate::raft::types::voters_of;
use crate::rollback_guard::RollbackGuard;
use crate::voters::Voter;

/// Probes each other voter at least once per election timeout while this node is a voter. Runs until it is canceled.
pub(crate) async fn keep_connected(raft: Raft, peers: Arc<Peers>) {
    // Loading the snapshot must not use up the time in which the other voters can respond.
    *peers.rollback_guard() = RollbackGuard::new(peers.timeout, Instant::now());
    loop {
        let mut voters = voters_of(raft.metrics().borrow_watched().membership_config.membership());
        if !voters.contains(peers.node, peers.directory) {
            voters.0.clear();
        }
        voters.0.remove(&peers.node);
        peers.links.prune(|node| voters.0.contains_key(&node));
        peers.rollback_guard().set_voters(voters.0.keys().copied());
        let began = Instant::now();
        join_all(voters.0.iter().map(|(node, voter)| probe(&peers, *node, voter))).await;
        let interval = peers.rollback_guard().probe_interval(began);
        tokio::time::sleep_until(began + interval).await;
    }
}

async fn probe(peers: &Peers, node: NodeId, voter: &Voter) {
    match request(peers, node, voter).await {
        Some(VoteResponse { refusal: Some(rejection), .. }) => {
            // A voter of a replaced quorum learns of the recovery here, before its first election.
            record_recovery(peers, &rejection);
            peers.rollback_guard().record_ineligible(node);
        }
        // A voter that is catching up does not campaign.
        Some(response) if !response.catching_up => {
            let last = from_optional(response.last_log_id).ok().flatten();
            peers.rollback_guard().record_response(node, last, Instant::now());
        }
        Some(_) => peers.rollback_guard().record_ineligible(node),
        None => peers.rollback_guard().record_failure(node),
    }
}

async fn request(peers: &Peers, node: NodeId, voter: &Voter) -> Option<VoteResponse> {
    let link = peers.link(node, &peers.endpoint(node, Some(voter))?);
    link.dialer.connection().await.ok()?;
    let sent = Instant::now();
    let response =
        link.request(keys::VOTE, &survey_request(peers, node, voter).encode_to_vec()).await.ok()?;
    link.record_round_trip(sent.elapsed());
    VoteResponse::decode(response).ok()
}
