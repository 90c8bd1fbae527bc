//! Adds and removes voters of the metadata quorum (KIP-853). Controller listeners also serve these requests.
//!
//! A future voter is already an observer, so DescribeQuorum returns its directory ID and its listeners. Both changes
//! are idempotent: a new leader rejects a repeated request if the first was committed, and that counts as success.

use std::time::Duration;

use model::{DirectoryId, ErrorCode, NodeId};
use tokio::time::Instant;
use wire::messages::add_raft_voter_request::Listener;
use wire::messages::describe_quorum_response::Node;
use wire::messages::{AddRaftVoterRequest, RemoveRaftVoterRequest, to_wire_uuid};
use wire::quorum::{QuorumDescription, ReplicaState, STATIC_VOTERS, VoterHealth};

use crate::cluster_client::{ClusterClient, Destination};
use crate::error::{Error, Resource, Result};
use crate::quorum::{Quorum, describe};
use crate::retry::RETRY_BACKOFF;

/// The time after which a started controller is listed, and a stopped one is no longer in sync.
const OBSERVER_TIMEOUT: Duration = Duration::from_secs(6);
/// The longest time for which the leader may wait for a new voter to catch up.
const ADD_VOTER_TIMEOUT_MS: i32 = 20_000;

/// The voters and observers of a dynamic quorum.
pub struct Voters {
    quorum: QuorumDescription,
    nodes: Vec<Node>,
}

/// An observer that can become a voter.
#[derive(Debug)]
pub struct Candidate {
    node: NodeId,
    pub directory: DirectoryId,
    listeners: Vec<Listener>,
}

/// The reason why a node cannot become a voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NotCandidate {
    NotObserver,
    /// It is not a controller, or has only just started.
    NoListeners,
}

impl Voters {
    /// Fails if the voters are static, which have no directory IDs.
    pub async fn fetch(cluster: &mut ClusterClient) -> Result<Self> {
        let Quorum { description: quorum, nodes, .. } = describe(cluster).await?;
        if quorum.voters.iter().any(|voter| voter.directory.is_zero()) {
            return Err(Error::Rejected(format!("cannot change the voters: {STATIC_VOTERS}")));
        }
        Ok(Self { quorum, nodes })
    }

    /// Like [`Self::fetch`], but waits briefly for `node` to become a candidate, which takes a moment after its start.
    pub async fn fetch_with_candidate(cluster: &mut ClusterClient, node: NodeId) -> Result<Self> {
        let deadline = Instant::now() + OBSERVER_TIMEOUT;
        loop {
            let voters = Self::fetch(cluster).await?;
            if voters.candidate(node).is_ok() || Instant::now() >= deadline {
                return Ok(voters);
            }
            tokio::time::sleep(RETRY_BACKOFF).await;
        }
    }

    pub fn ids(&self) -> impl Iterator<Item = NodeId> {
        self.quorum.voters.iter().map(|voter| voter.id)
    }

    /// Returns the directory with which `node` is a voter.
    pub fn directory(&self, node: NodeId) -> Option<DirectoryId> {
        self.voter(node).map(|voter| voter.directory)
    }

    /// Returns the health of `node`, if it is a voter.
    pub fn health(&self, node: NodeId) -> Option<VoterHealth> {
        self.voter(node).map(|voter| self.quorum.health(voter))
    }

    /// Returns the running observer with this ID. A leader lists observers for minutes after they have stopped, and an
    /// older release also lists their former directories.
    pub fn observer(&self, node: NodeId) -> Option<&ReplicaState> {
        let running =
            self.quorum.observers.iter().filter(|it| it.id == node && self.quorum.is_recent(it.last_fetch));
        running.max_by_key(|it| it.last_fetch)
    }

    pub fn candidate(&self, node: NodeId) -> Result<Candidate, NotCandidate> {
        let directory = self.observer(node).ok_or(NotCandidate::NotObserver)?.directory;
        let listeners =
            self.nodes.iter().filter(|it| it.node_id.0 == node.get()).flat_map(|it| &it.listeners);
        let listeners: Vec<_> = listeners
            .map(|it| {
                Listener::default().with_name(it.name.clone()).with_host(it.host.clone()).with_port(it.port)
            })
            .collect();
        if listeners.is_empty() {
            Err(NotCandidate::NoListeners)
        } else {
            Ok(Candidate { node, directory, listeners })
        }
    }

    /// Fails as the leader would if the voter could not be removed.
    pub fn check_removal(&self, node: NodeId) -> Result {
        let others = || self.ids().filter(|id| *id != node);
        let is_live =
            |id: &NodeId| matches!(self.health(*id), Some(VoterHealth::InSync | VoterHealth::Lagging));
        let cause = match (others().count(), others().filter(is_live).count()) {
            (0, _) => "it is the last voter; add another one first",
            (all, live) if live <= all / 2 => {
                "the remaining voters would have no live majority; start them first, or remove the failed voters"
            }
            _ => return Ok(()),
        };
        Err(Error::Rejected(format!("cannot remove controller {node}: {cause}")))
    }

    fn voter(&self, node: NodeId) -> Option<&ReplicaState> {
        self.quorum.voters.iter().find(|voter| voter.id == node)
    }
}

pub async fn add(cluster: &mut ClusterClient, Candidate { node, directory, listeners }: Candidate) -> Result {
    let request = AddRaftVoterRequest::default()
        .with_cluster_id(None)
        .with_timeout_ms(cluster.operation_timeout_ms().min(ADD_VOTER_TIMEOUT_MS))
        .with_voter_id(node.get())
        .with_voter_directory_id(to_wire_uuid(directory))
        .with_listeners(listeners);
    let response = cluster.call(Destination::Any, request).await?;
    if response.error_code == ErrorCode::DuplicateVoter.code() && is_voter(cluster, node, directory).await? {
        return Ok(());
    }
    Resource::Node(node.get()).check("add controller", response.error_code, response.error_message.as_deref())
}

pub async fn remove(cluster: &mut ClusterClient, node: NodeId, directory: DirectoryId) -> Result {
    let request = RemoveRaftVoterRequest::default().with_cluster_id(None);
    let request = request.with_voter_id(node.get()).with_voter_directory_id(to_wire_uuid(directory));
    let response = cluster.call(Destination::Any, request).await?;
    if response.error_code == ErrorCode::VoterNotFound.code() && !is_voter(cluster, node, directory).await? {
        return Ok(());
    }
    Resource::Node(node.get()).check(
        "remove controller",
        response.error_code,
        response.error_message.as_deref(),
    )
}

async fn is_voter(cluster: &mut ClusterClient, node: NodeId, directory: DirectoryId) -> Result<bool> {
    Ok(Voters::fetch(cluster).await?.directory(node) == Some(directory))
}

#[cfg(test)]
mod tests {
    use model::{DirectoryId, LeaderEpoch, NodeId, Offset, Timestamp};
    use wire::messages::describe_quorum_response::{Listener, Node};
    use wire::messages::{BrokerId, text};
    use wire::quorum::{QuorumDescription, ReplicaState};

    use super::{NotCandidate, Voters};

    fn replica(id: i32, directory: u128, last_fetch: i64) -> ReplicaState {
        let (id, directory) = (NodeId::new(id), DirectoryId::from_u128(directory));
        ReplicaState {
            id,
            directory,
            log_end: None,
            last_fetch: Some(Timestamp::new(last_fetch)),
            last_caught_up: None,
        }
    }

    #[test]
    fn a_candidate_is_a_running_observer_with_listeners() {
        let listener = Listener::default().with_name(text("C")).with_host(text("n4")).with_port(9093);
        let node = |id| Node::default().with_node_id(BrokerId(id)).with_listeners(vec![listener.clone()]);
        let quorum = QuorumDescription {
            leader: NodeId::new(1),
            epoch: LeaderEpoch::new(1),
            high_watermark: Offset::ZERO,
            voters: vec![replica(1, 10, 9_000)],
            observers: vec![
                replica(4, 40, 8_000),
                replica(4, 41, 9_000),
                replica(5, 50, 9_000),
                replica(1, 11, 1_000),
            ],
        };
        let voters = Voters { quorum, nodes: vec![node(1), node(4)] };
        let candidate = |id| voters.candidate(NodeId::new(id));
        assert!(candidate(1).is_err(), "a former disk of a voter must not replace it");
        let fourth = candidate(4).expect("node 4 is an observer");
        assert_eq!(fourth.directory, DirectoryId::from_u128(41), "the current directory ID must be used");
        assert_eq!(fourth.listeners[0].port, 9093);
        assert_eq!(candidate(5).err(), Some(NotCandidate::NoListeners));
        assert_eq!(candidate(6).err(), Some(NotCandidate::NotObserver));
    }
}
