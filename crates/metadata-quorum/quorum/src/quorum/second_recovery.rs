//! Keeps two runs of `kastle quorum recover` from leading two quorums for one cluster.
//!
//! A quorum's only voter needs no other node, so nothing would tell it of another. The only voter of a recovered
//! quorum therefore surveys the other `controller.quorum.bootstrap.servers`: at every start before it leads, and then
//! for as long as it is alone. A node listens before it surveys, so of two that start together at least one finds the
//! other. If they cannot reach each other, both lead until they can.

use std::cmp::Reverse;
use std::sync::Arc;

use futures_util::future::join_all;
use model::recovery::QUORUM_EPOCH_GAP;
use model::{DirectoryId, NodeId, Uuid};
use openraft::async_runtime::WatchReceiver;
use private_rpc::quorum as messages;
use prost::Message;
use wire::api::quorum as keys;

use super::standalone::WAIT_TIMEOUTS_MAX;
use crate::eligibility::VoterEligibility;
use crate::peers::{ANY_NODE, Peers};
use crate::store::voters_of_record;
use crate::transport::Raft;
use crate::voters::Endpoint;

/// The task that looks for the voter of another recovery.
pub(super) struct SecondRecoveryCheck {
    pub(super) raft: Raft,
    pub(super) peers: Arc<Peers>,
    pub(super) eligibility: Arc<VoterEligibility>,
    /// The addresses of the other controllers.
    pub(super) others: Vec<(String, u16)>,
    /// The epoch of this node's last entry at startup.
    pub(super) epoch: i32,
}

/// The state of another recovery, as one of its controllers shows it.
#[derive(Clone, Copy)]
enum OtherRecovery {
    /// Its quorum works, and the controller's last entry has this epoch.
    InUse(i32),
    /// Its only voter is about to lead.
    Starting(Precedence),
}

/// The order among voters that start together: by the epoch of the last entry, and then the lowest ID.
type Precedence = (i32, Reverse<(NodeId, DirectoryId)>);

impl SecondRecoveryCheck {
    /// Runs until this node must stop, or is no longer the only voter.
    pub(super) async fn run(self) {
        let mut is_starting = true;
        while self.is_alone() {
            let surveys = self.others.iter().map(|(host, port)| self.survey(host, *port, is_starting));
            let found = join_all(surveys).await;
            let must_yield = |other: &Option<_>| other.is_some_and(|it| self.must_yield(it, is_starting));
            if let Some((host, port)) = found.iter().position(must_yield).map(|index| &self.others[index]) {
                let evidence = format!("the controller at {host}:{port} has a metadata log");
                let has_led = !is_starting || self.has_led();
                return self.eligibility.stop_as_second_recovery(self.peers.node, &evidence, has_led);
            }
            // Another voter that is starting stops when it finds this one, but it may have finished its survey.
            if is_starting && !found.iter().any(|other| matches!(other, Some(OtherRecovery::Starting(_)))) {
                is_starting = false;
                self.eligibility.complete();
                self.raft.runtime_config().elect(true);
            }
            tokio::time::sleep(self.peers.timeout).await;
        }
    }

    fn is_alone(&self) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let mut voters = metrics.membership_config.membership().voter_ids();
        metrics.running_state.is_ok() && voters.all(|id| id.node() == self.peers.node)
    }

    /// Whether this node's log had more than the recovery's snapshot at startup.
    fn has_led(&self) -> bool {
        self.epoch % QUORUM_EPOCH_GAP != 0
    }

    fn must_yield(&self, other: OtherRecovery, is_starting: bool) -> bool {
        match other {
            // A later recovery that has led replaces the other quorum.
            OtherRecovery::InUse(epoch) => {
                self.epoch / QUORUM_EPOCH_GAP <= epoch / QUORUM_EPOCH_GAP || is_starting && !self.has_led()
            }
            OtherRecovery::Starting(theirs) => {
                is_starting && (self.epoch, Reverse((self.peers.node, self.peers.directory))) < theirs
            }
        }
    }

    /// Returns the recovery that the controller at this address belongs to, if it responds and that is another one.
    async fn survey(&self, host: &str, port: u16, is_starting: bool) -> Option<OtherRecovery> {
        let peers = &self.peers;
        let address = Endpoint { listener: peers.listener.clone(), host: host.to_owned(), port };
        let request = messages::VoteRequest {
            // Without a log end, a controller of a later recovery does not reject the request.
            route: Some(messages::Route { log_end: 0, ..peers.route_to(ANY_NODE, None) }),
            vote: Some(messages::Vote { epoch: 0, node: peers.node.get(), elected: false }),
            pre_vote: true,
            ..Default::default()
        };
        let wait = peers.timeout * WAIT_TIMEOUTS_MAX;
        let exchange = async {
            let connection = peers.dial_at(ANY_NODE, Some(&address)).await.ok()?;
            connection.send_raw(keys::VOTE, keys::VERSION, &request.encode_to_vec(), wait).await.ok()
        };
        let response = tokio::time::timeout(wait, exchange).await.ok()??;
        let response = messages::VoteResponse::decode(response).ok()?;
        let epoch = response.last_log_id?.epoch;
        // Only this node could have continued its own recovery's log.
        if is_starting && !self.has_led() && epoch > self.epoch {
            return Some(OtherRecovery::InUse(epoch));
        }
        let directory = Uuid::from_bytes(response.directory.try_into().ok()?);
        let voters = voters_of_record(response.voters.last()?).ok()?;
        let (&node, _) = voters.0.iter().find(|(_, voter)| voter.directory == directory)?;
        let is_elected = response.vote.is_some_and(|vote| vote.elected && vote.node == node.get());
        let is_leader = is_elected && !response.is_leaderless && !response.catching_up;
        if epoch < QUORUM_EPOCH_GAP || voters.contains(peers.node, peers.directory) {
            return None;
        }
        let starting = OtherRecovery::Starting((epoch, Reverse((node, directory))));
        if is_leader { Some(OtherRecovery::InUse(epoch)) } else { (voters.0.len() == 1).then_some(starting) }
    }
}
