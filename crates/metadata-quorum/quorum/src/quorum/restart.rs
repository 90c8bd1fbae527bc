//! Checks whether the quorum keeps its majority if this voter stops.
//!
//! The other voters are asked directly at each check. The leader's view is seconds old, and a rolling restart asks
//! right after it has stopped the previous node.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use model::NodeId;
use openraft::async_runtime::WatchReceiver;
use openraft::network::RaftNetworkFactory;
use tokio::time::{Instant, sleep, timeout};

use super::Quorum;
use crate::raft::types::{LogId, VoterId, voters_of};
use crate::transport::{PeerFactory, VoterSurvey};
use crate::voters::Voter;

/// The timeout of a voter's response: enough to connect and authenticate across regions.
const RESPONSE_MAX: Duration = Duration::from_secs(3);
/// The time that a voter gets to reach the offset that the leader had when the check began.
const CATCH_UP_MAX: Duration = Duration::from_secs(1);
/// The interval at which a lagging voter is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

impl Quorum {
    /// Returns a one-line reason why the quorum needs this node now, or `None` if the other voters are a
    /// majority without it.
    pub async fn restart_risk(&self) -> Option<String> {
        let (node, metrics) = (self.shared.node, self.shared.metrics.borrow_watched().clone());
        // While a voter change is not committed, either set may be the one that elects the next leader.
        let sets = [&metrics.membership_config, &metrics.committed_membership_config];
        let sets = sets.map(|set| voters_of(set.membership())).into_iter();
        let sets: Vec<_> = sets.filter(|set| set.contains(node, self.shared.directory_id)).collect();
        let mut others: BTreeMap<_, _> = sets.iter().rev().flat_map(|set| &set.0).collect();
        others.remove(&node);
        let mut target = metrics.local_committed;
        if let Some((id, voter)) = self.current().leader.and_then(|leader| others.get_key_value(&leader)) {
            target = target.max(self.survey(**id, voter, None).await.and_then(|survey| survey.state.last));
        }
        let mut pending: FuturesUnordered<_> = (others.iter())
            .map(|(id, voter)| async move { (**id, self.is_in_sync(**id, voter, target).await) })
            .collect();
        let mut in_sync = BTreeSet::new();
        loop {
            let short = sets.iter().find(|set| in_sync_of(set.0.keys(), &in_sync) <= set.0.len() / 2)?;
            match pending.next().await {
                Some((id, true)) => drop(in_sync.insert(id)),
                Some((_, false)) => {}
                None => return Some(explain(node, &short.0.keys().copied().collect::<Vec<_>>(), &in_sync)),
            }
        }
    }

    /// Whether a voter responds from its directory, has a leader, may vote, and has the log up to `target`.
    async fn is_in_sync(&self, id: NodeId, voter: &Voter, target: Option<LogId>) -> bool {
        let survey = self.survey(id, voter, target).await;
        survey.is_some_and(|it| it.state.last >= target && !it.state.catching_up && !it.is_leaderless)
    }

    /// The voter's state, once it has reached `target` or has had the time to.
    async fn survey(&self, id: NodeId, voter: &Voter, target: Option<LogId>) -> Option<VoterSurvey> {
        let mut peer = PeerFactory(self.shared.peers.clone()).new_client(VoterId::from(id), voter).await;
        let deadline = Instant::now() + CATCH_UP_MAX;
        loop {
            let survey = timeout(RESPONSE_MAX, peer.survey()).await.ok()?.ok()?;
            if survey.state.last >= target || Instant::now() >= deadline {
                return Some(survey);
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

fn in_sync_of<'a>(voters: impl Iterator<Item = &'a NodeId>, in_sync: &BTreeSet<NodeId>) -> usize {
    voters.filter(|id| in_sync.contains(id)).count()
}

fn explain(node: NodeId, voters: &[NodeId], in_sync: &BTreeSet<NodeId>) -> String {
    let missing = voters.iter().filter(|id| **id != node && !in_sync.contains(id));
    let missing: Vec<String> = missing.map(NodeId::to_string).collect();
    let cause = match missing.is_empty() {
        true => "it takes three voters to do without one".to_owned(),
        false => {
            format!("voters that are not in sync: {}; `kastle cluster check` says why", missing.join(", "))
        }
    };
    let (left, all) = (in_sync_of(voters.iter(), in_sync), voters.len());
    format!(
        "without it the metadata quorum would lose its majority, with {left} of {all} voters left; {cause}"
    )
}
