//! `kastle quorum add`, `remove` and `replace`: change the voters of the metadata quorum.
//!
//! Unlike Kafka's tool, these commands need no directory id or listeners as arguments. A future voter is
//! already an observer, so DescribeQuorum returns both.

pub mod add;
pub mod remove;
pub mod replace;

use std::time::Duration;

use model::{ErrorCode, Timestamp};
use quorum::VoterHealth;
use serde_json::json;
use tokio::time::Instant;
use wire::messages::describe_quorum_response::{Node, PartitionData, ReplicaState};
use wire::messages::{
    AddRaftVoterRequest, RemoveRaftVoterRequest, WireUuid, add_raft_voter_request, from_wire_uuid,
};

use crate::change::ChangeArguments;
use crate::failure::{CommandResult, Failure};
use crate::legacy::check;
use crate::{output, quorum_describe};
use client::{ClusterClient, Destination, RETRY_BACKOFF};

/// The state of the quorum at the start of a command.
struct QuorumState {
    partition: PartitionData,
    nodes: Vec<Node>,
    description: quorum::QuorumDescription,
}

impl QuorumState {
    /// Fetches the state. Fails if the voters are static, which have no directory ids.
    async fn fetch(cluster: &mut ClusterClient) -> CommandResult<Self> {
        let client::quorum::Quorum { partition, nodes, description } =
            quorum_describe::fetch(cluster).await?;
        if partition.current_voters.iter().any(|voter| voter.replica_directory_id.is_nil()) {
            return Err(Failure::rejected(format!(
                "cannot change the voters: {}",
                quorum::VoterError::Static
            )));
        }
        Ok(Self { partition, nodes, description })
    }

    /// Fetches the state, waiting until `node` appears as an observer with listeners. That takes a moment
    /// after its start.
    async fn fetch_with_observer(cluster: &mut ClusterClient, node: i32) -> CommandResult<Self> {
        let deadline = Instant::now() + OBSERVER_TIMEOUT;
        loop {
            let quorum = Self::fetch(cluster).await?;
            if quorum.add_request(node).is_ok() || Instant::now() >= deadline {
                return Ok(quorum);
            }
            tokio::time::sleep(RETRY_BACKOFF).await;
        }
    }

    fn voter(&self, node: i32) -> Option<&ReplicaState> {
        self.partition.current_voters.iter().find(|state| state.replica_id.0 == node)
    }

    /// Returns the health of the voter with this id.
    fn health(&self, node: i32) -> Option<VoterHealth> {
        let quorum = &self.description;
        quorum.voters.iter().find(|voter| voter.id.get() == node).map(|voter| quorum.health(voter))
    }

    /// Fails as the leader would if the voter could not be removed.
    fn check_removal(&self, node: i32) -> CommandResult {
        let others = self.partition.current_voters.iter().map(|it| it.replica_id.0).filter(|id| *id != node);
        let is_live = |id: &i32| matches!(self.health(*id), Some(VoterHealth::InSync | VoterHealth::Lagging));
        let cause = match (others.clone().count(), others.filter(is_live).count()) {
            (0, _) => "it is the last voter; add another one first",
            (all, live) if live <= all / 2 => {
                "the remaining voters would have no live majority; start them first, or remove the failed voters"
            }
            _ => return Ok(()),
        };
        Err(Failure::rejected(format!("cannot remove controller {node}: {cause}")))
    }

    /// Returns the active observer with this id. A leader lists observers for minutes after they have
    /// stopped, and an older release also lists their former directories.
    fn observer(&self, node: i32) -> Option<&ReplicaState> {
        let matching = self.partition.observers.iter().filter(|state| state.replica_id.0 == node);
        let quorum = &self.description;
        let latest = matching.max_by_key(|state| state.last_fetch_timestamp);
        latest.filter(|state| quorum.is_recent(Some(Timestamp::new(state.last_fetch_timestamp))))
    }

    /// Builds the request that makes the observer with this id a voter.
    fn add_request(&self, node: i32) -> CommandResult<AddRaftVoterRequest> {
        let Some(observer) = self.observer(node) else {
            return Err(Failure::rejected(format!(
                "cannot add controller {node}: it is not an observer of the metadata log; start it first, \
                 on a directory formatted with --no-initial-controllers"
            )));
        };
        let described = self.nodes.iter().find(|described| described.node_id.0 == node);
        let listeners = described.map(|described| described.listeners.iter()).into_iter().flatten();
        let listeners: Vec<_> = listeners
            .map(|it| {
                let listener = add_raft_voter_request::Listener::default().with_name(it.name.clone());
                listener.with_host(it.host.clone()).with_port(it.port)
            })
            .collect();
        if listeners.is_empty() {
            return Err(Failure::rejected(format!(
                "cannot add controller {node}: it is not a controller, or has only just started; add \
                 controller to its process.roles, or retry in a moment"
            )));
        }
        Ok(AddRaftVoterRequest::default()
            .with_cluster_id(None)
            .with_timeout_ms(ADD_VOTER_TIMEOUT_MS)
            .with_voter_id(node)
            .with_voter_directory_id(observer.replica_directory_id)
            .with_listeners(listeners))
    }
}

/// The time after which a started controller is listed, and a stopped one is no longer in sync.
const OBSERVER_TIMEOUT: Duration = Duration::from_secs(6);
/// The time for which the leader may wait for a new voter to catch up.
const ADD_VOTER_TIMEOUT_MS: i32 = 20_000;

async fn add(cluster: &mut ClusterClient, request: AddRaftVoterRequest) -> CommandResult {
    let (node, directory) = (request.voter_id, request.voter_directory_id);
    let response = cluster.call(Destination::Any, request).await?;
    if response.error_code == ErrorCode::DuplicateVoter.code() && is_voter(cluster, node, directory).await? {
        return Ok(());
    }
    check(&format!("add controller {node}"), response.error_code, response.error_message.as_deref())
}

async fn remove(cluster: &mut ClusterClient, node: i32, directory: WireUuid) -> CommandResult {
    let request = RemoveRaftVoterRequest::default().with_cluster_id(None);
    let request = request.with_voter_id(node).with_voter_directory_id(directory);
    let response = cluster.call(Destination::Any, request).await?;
    if response.error_code == ErrorCode::VoterNotFound.code() && !is_voter(cluster, node, directory).await? {
        return Ok(());
    }
    check(&format!("remove controller {node}"), response.error_code, response.error_message.as_deref())
}

/// Whether that voter exists now. A request is sent again after an election, and the new leader rejects it if the
/// first attempt was committed; the command has succeeded then.
async fn is_voter(cluster: &mut ClusterClient, node: i32, directory: WireUuid) -> CommandResult<bool> {
    let quorum = QuorumState::fetch(cluster).await?;
    Ok(quorum.voter(node).is_some_and(|voter| voter.replica_directory_id == directory))
}

/// Prints the result and the new set of voters.
fn print_result(
    summary: &str,
    node: i32,
    directory: WireUuid,
    voters: &[i32],
    as_json: bool,
    change: ChangeArguments,
) -> CommandResult {
    let json = json!({ "node": node, "directory": from_wire_uuid(directory).to_string(), "voters": voters });
    change.print_result(&format!("{summary}; voters: {}", output::list(voters)), as_json.then_some(json))
}

#[cfg(test)]
mod tests {
    use wire::messages::describe_quorum_response::{Listener, Node, PartitionData, ReplicaState};
    use wire::messages::{BrokerId, WireUuid, text};

    use super::QuorumState;

    fn replica(id: i32, directory: u128, last_fetch: i64) -> ReplicaState {
        let state =
            ReplicaState::default().with_replica_id(BrokerId(id)).with_last_fetch_timestamp(last_fetch);
        state.with_replica_directory_id(WireUuid::from_u128(directory))
    }

    #[test]
    fn add_request_is_built_from_the_observer_state() {
        let listener = Listener::default().with_name(text("C")).with_host(text("n4")).with_port(9093);
        let node = |id| Node::default().with_node_id(BrokerId(id)).with_listeners(vec![listener.clone()]);
        let observers =
            vec![replica(4, 40, 8_000), replica(4, 41, 9_000), replica(5, 50, 9_000), replica(1, 11, 1_000)];
        let voters = vec![replica(1, 10, 9_000)];
        let partition = PartitionData::default().with_current_voters(voters).with_observers(observers);
        let quorum = {
            let client::quorum::Quorum { partition, nodes, description } =
                client::quorum::Quorum::new(partition.with_leader_id(BrokerId(1)), vec![node(1), node(4)]);
            QuorumState { partition, nodes, description }
        };
        assert!(quorum.add_request(1).is_err(), "a former disk of a voter must not replace it");
        let request = quorum.add_request(4).expect("node 4 is an observer");
        assert_eq!(
            request.voter_directory_id,
            WireUuid::from_u128(41),
            "the current directory id must be used"
        );
        assert_eq!(request.listeners[0].port, 9093);
        let error_of = |node| quorum.add_request(node).expect_err("the node cannot be added").to_string();
        assert!(error_of(5).contains("it is not a controller"), "{}", error_of(5));
        assert!(error_of(6).contains("start it first"), "{}", error_of(6));
    }
}
