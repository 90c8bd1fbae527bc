//! Replaces a leader whose process is known to be dead, without waiting for its lease to expire.
//!
//! openraft's pre-vote would honor that lease, so the other voters are surveyed instead. A candidate with a
//! shorter log than theirs would bump the epoch in vain, eventually above that of the next leader, which it
//! then could not follow. A voter that was removed while it was down would do so every time.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use locks::watch;
use model::{LeaderEpoch, NodeId};
use openraft::network::RaftNetworkFactory;
use tokio::time::Instant;

use crate::peers::{FAST_ELECTIONS_MAX, Peers};
use crate::raft::types::VoterId;
use crate::status::QuorumStatus;
use crate::store::RaftLogStore;
use crate::transport::{PeerClient, PeerFactory, Raft};
use crate::voters::Voters;

/// The delay between successive candidates, which avoids split votes.
const RANK_DELAY: Duration = Duration::from_millis(50);
/// The delay between attempts. The first may fail because the candidate's log is too short.
const ROUND_DELAY: Duration = Duration::from_millis(200);

/// A voter's attempt to replace a dead leader.
pub(super) struct FastElection {
    pub(super) node: NodeId,
    /// All voters, including the dead leader and this node.
    pub(super) voters: Voters,
    pub(super) leader: NodeId,
    /// The epoch of the dead leader.
    pub(super) epoch: LeaderEpoch,
    pub(super) raft: Raft,
    pub(super) peers: Arc<Peers>,
    pub(super) store: RaftLogStore,
    pub(super) status: watch::Receiver<QuorumStatus>,
}

impl FastElection {
    /// Runs until there is a new leader or the regular election timeout takes over.
    pub(super) async fn run(self) {
        let candidates = self.voters.0.keys().filter(|id| **id != self.leader);
        let rank = candidates.take_while(|id| **id != self.node).count();
        // A candidate needs one round trip for its survey and one for the votes.
        let round_trip = self.peers.links.round_trip_max(self.leader).min(self.peers.timeout / 2);
        let rank_delay = RANK_DELAY.max(round_trip * 2) * u32::try_from(rank).unwrap_or(u32::MAX);
        let mut others = self.others().await;
        for _ in 0..FAST_ELECTIONS_MAX {
            tokio::time::sleep(rank_delay).await;
            let may_win = self.may_win(&mut others).await;
            if self.is_replaced() || may_win && self.raft.trigger().elect(false).await.is_err() {
                return;
            }
            tokio::time::sleep(ROUND_DELAY.max(round_trip * 2)).await;
        }
    }

    async fn others(&self) -> Vec<PeerClient> {
        let (mut factory, mut others) = (PeerFactory(self.peers.clone()), Vec::new());
        for (id, voter) in self.voters.0.iter().filter(|(id, _)| ![self.leader, self.node].contains(id)) {
            others.push(factory.new_client(VoterId::from(*id), voter).await);
        }
        others
    }

    /// Whether this voter's log is at least as up to date as those of a majority, including itself, and it may request votes.
    async fn may_win(&self, others: &mut [PeerClient]) -> bool {
        let majority = self.voters.0.len() / 2 + 1;
        let mine = self.store.last();
        let mut surveys: FuturesUnordered<_> = others.iter_mut().map(PeerClient::survey).collect();
        let mut votes = 1;
        while votes < majority {
            match surveys.next().await {
                Some(Ok(survey)) if survey.state.last <= mine => votes += 1,
                Some(_) => {}
                None => return false,
            }
        }
        self.peers.rollback_guard().allows(mine, Instant::now())
    }

    fn is_replaced(&self) -> bool {
        let status = self.status.borrow();
        status.epoch > self.epoch && status.leader.is_some()
    }
}
