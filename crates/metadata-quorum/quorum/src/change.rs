//! Validates changes to the voter set (KIP-853). Performs no IO.
//!
//! Voters change one at a time, in a single entry. Any majority of the old set then overlaps any majority of
//! the new one, so two leaders cannot diverge; Kafka's log also has no record for a joint configuration. A
//! change is rejected if too few voters of the new set are alive: it takes effect as soon as it is appended,
//! so it could be neither committed nor reverted.

use std::collections::BTreeSet;

use model::{DirectoryId, ErrorCode, LeaderEpoch, NodeId};
use wire::quorum::STATIC_VOTERS;

use crate::contact::MAJORITY_LOST_ADVICE;
use crate::voters::{Voter, Voters};

/// A requested change to the voter set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VoterChange {
    /// Adds a voter, which must already be replicating the log.
    Add {
        /// The node ID.
        node: NodeId,
        /// The voter's directory ID and endpoints.
        voter: Voter,
    },
    /// Removes a voter.
    Remove {
        /// The node ID.
        node: NodeId,
        /// The voter's directory ID.
        directory: DirectoryId,
    },
    /// Updates the endpoints of a voter.
    Move {
        /// The node ID.
        node: NodeId,
        /// The unchanged directory ID and the new endpoints.
        voter: Voter,
    },
}

/// The reason that a voter change failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum VoterError {
    /// This node is not the leader.
    #[error("this node does not lead the metadata quorum")]
    NotLeader {
        /// The current leader, if known.
        leader: Option<NodeId>,
        /// The current epoch.
        epoch: LeaderEpoch,
    },
    /// Another change is in progress.
    #[error("another voter change is in progress; try again when it is done")]
    Busy,
    /// The leader's first entry or the previous change is not committed yet.
    #[error("the previous voter change or the leader's first record is not committed yet; try again")]
    Uncommitted,
    /// The leader cannot confirm that it still leads, so its set of voters may be stale.
    #[error(
        "the leader of the metadata quorum cannot reach a majority of the voters; {MAJORITY_LOST_ADVICE}"
    )]
    Unconfirmed,
    /// The voters are configured by `controller.quorum.voters`.
    #[error("{STATIC_VOTERS}")]
    Static,
    /// A voter with this ID exists.
    #[error("node {node} is already a voter, with directory {directory}")]
    Duplicate {
        /// The node ID.
        node: NodeId,
        /// The directory ID of the existing voter.
        directory: DirectoryId,
    },
    /// No such voter.
    #[error("node {node} with directory {directory} is not among the voters {voters}")]
    NotFound {
        /// The node ID.
        node: NodeId,
        /// The requested directory ID.
        directory: DirectoryId,
        /// The current voters.
        voters: Voters,
    },
    /// The only voter cannot be removed.
    #[error("node {0} is the last voter; add another one first")]
    Last(NodeId),
    /// The new voter is unreachable, or is not the expected node.
    #[error("node {node} cannot vote yet: {reason}")]
    NotReady {
        /// The node ID.
        node: NodeId,
        /// The error from the node or the network.
        reason: String,
    },
    /// The new voter lacks a part of the log.
    #[error("node {node} has not caught up with the metadata log yet; try again when it has")]
    Behind {
        /// The node ID.
        node: NodeId,
    },
    /// The new voter set would have no live majority.
    #[error(
        "the remaining voters {voters} would have no live majority; unresponsive: {unresponsive}. Start them \
         first, check their disks and the network, \
         or remove the failed voters before the others. If a majority is lost for good, rebuild the quorum \
         with `kastle quorum recover`"
    )]
    NoMajority {
        /// The voter set after the change.
        voters: Voters,
        /// The unresponsive voters, formatted for display.
        unresponsive: String,
    },
    /// The change was not committed in time, but may still be.
    #[error("the change was not committed in time, but may still be; describe the quorum before retrying")]
    TimedOut,
    /// The quorum of this node has stopped, before or after it appended the change.
    #[error("{0}; the change may still be committed; describe the quorum before retrying")]
    Raft(String),
}

impl VoterError {
    /// Returns the error code for the client.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::NotLeader { .. } => ErrorCode::NotLeaderOrFollower,
            Self::Static => ErrorCode::UnsupportedVersion,
            Self::Duplicate { .. } => ErrorCode::DuplicateVoter,
            Self::NotFound { .. } | Self::Last(_) => ErrorCode::VoterNotFound,
            // Kafka appends such a change and returns this code when it fails to commit.
            Self::NoMajority { .. }
            | Self::Busy
            | Self::Uncommitted
            | Self::NotReady { .. }
            | Self::Behind { .. }
            | Self::Unconfirmed
            | Self::Raft(_)
            | Self::TimedOut => ErrorCode::RequestTimedOut,
        }
    }
}

/// The leader's state against which a change is validated.
#[derive(Clone, Debug)]
pub(crate) struct VoterChangeContext {
    /// The voters in the latest membership entry.
    pub(crate) voters: Voters,
    /// Whether that entry and an entry of the leader's own epoch are committed.
    pub(crate) is_committed: bool,
    /// The voters that acknowledged the leader after the request arrived, and the leader.
    pub(crate) alive: BTreeSet<NodeId>,
}

impl VoterChangeContext {
    /// Whether a majority has confirmed the leader, so that no other leader has changed the voters.
    pub(crate) fn is_confirmed(&self) -> bool {
        self.alive.len() > self.voters.0.len() / 2
    }
}

/// Returns the voters after `change`. A new voter is assumed to be alive, because the caller probes it.
pub(crate) fn validate_change(
    context: &VoterChangeContext,
    change: &VoterChange,
) -> Result<Voters, VoterError> {
    if !context.is_committed {
        return Err(VoterError::Uncommitted);
    }
    if context.voters.are_static() {
        return Err(VoterError::Static);
    }
    let mut voters = context.voters.clone();
    let mut alive = context.alive.clone();
    match change {
        VoterChange::Add { node, voter } => {
            if let Some(existing) = voters.0.get(node) {
                return Err(VoterError::Duplicate { node: *node, directory: existing.directory });
            }
            voters.0.insert(*node, voter.clone());
            alive.insert(*node);
        }
        VoterChange::Remove { node, directory } => {
            find(&voters, *node, *directory)?;
            voters.0.remove(node);
            if voters.0.is_empty() {
                return Err(VoterError::Last(*node));
            }
        }
        VoterChange::Move { node, voter } => {
            find(&voters, *node, voter.directory)?;
            voters.0.insert(*node, voter.clone());
        }
    }
    let unresponsive: Vec<NodeId> = voters.0.keys().filter(|id| !alive.contains(id)).copied().collect();
    let majority = voters.0.len() / 2 + 1;
    if voters.0.len() < unresponsive.len() + majority {
        let unresponsive = unresponsive.iter().map(NodeId::to_string).collect::<Vec<_>>().join(", ");
        return Err(VoterError::NoMajority { voters, unresponsive });
    }
    Ok(voters)
}

fn find(voters: &Voters, node: NodeId, directory: DirectoryId) -> Result<(), VoterError> {
    match voters.0.get(&node) {
        Some(existing) if existing.directory == directory => Ok(()),
        _ => Err(VoterError::NotFound { node, directory, voters: voters.clone() }),
    }
}

#[cfg(test)]
mod tests {
    use model::{NodeId, Uuid};

    use super::{VoterChange, VoterChangeContext, validate_change};
    use crate::voters::{Endpoint, Voter, Voters};

    fn voter(text: &str) -> (NodeId, Voter) {
        let (id, directory) = text.split_once('d').expect("a node and its directory");
        let id = NodeId::new(id.parse().expect("a number"));
        let directory = Uuid::from_u128(directory.parse().expect("a number"));
        let endpoint = Endpoint { listener: "C".to_owned(), host: format!("n{id}"), port: 1 };
        (id, Voter { directory, endpoints: vec![endpoint] })
    }

    /// `1d7` is node 1 with directory 7; a directory of 0 makes the voters static.
    fn check(voters: &str, alive: &[i32], change: &str, outcome: &str) {
        let voters = Voters(voters.split(' ').map(voter).collect());
        let alive = alive.iter().copied().map(NodeId::new).collect();
        let (kind, voter_spec) = change.split_once(' ').expect("an operation and a voter");
        let (node, voter) = voter(voter_spec);
        let change = match kind {
            "add" => VoterChange::Add { node, voter },
            "remove" => VoterChange::Remove { node, directory: voter.directory },
            "move" => VoterChange::Move { node, voter },
            other => panic!("{other}"),
        };
        let decided = validate_change(&VoterChangeContext { voters, is_committed: true, alive }, &change);
        let text = match decided {
            Ok(voters) => voters.to_string(),
            Err(error) => format!("{:?}: {error}", error.code()),
        };
        assert!(text.contains(outcome), "{change:?}: {text}");
    }

    #[test]
    fn adds_removes_and_updates_one_voter() {
        check("1d7 2d8", &[1, 2], "add 3d9", "1@n1:1,2@n2:1,3@n3:1");
        check("1d7 2d8 3d9", &[1, 2, 3], "remove 1d7", "2@n2:1,3@n3:1");
        check("1d7 2d8 3d9", &[1, 2], "remove 3d9", "1@n1:1,2@n2:1");
        check("1d7 2d8", &[1, 2], "move 2d8", "1@n1:1,2@n2:1");
    }

    #[test]
    fn voter_is_identified_by_node_id_and_directory() {
        check("1d7 2d8", &[1, 2], "add 2d9", "DuplicateVoter: node 2 is already a voter");
        check("1d7 2d8", &[1, 2], "remove 2d9", "VoterNotFound: node 2 with directory");
        check("1d7 2d8", &[1, 2], "remove 3d9", "VoterNotFound");
        check("1d7 2d8", &[1, 2], "move 2d9", "VoterNotFound");
        check("1d0 2d0", &[1, 2], "remove 2d0", "UnsupportedVersion: the voters of this cluster are static");
    }

    #[test]
    fn change_without_live_majority_is_rejected() {
        check("1d7 2d8 3d9", &[1, 2], "remove 2d8", "RequestTimedOut: the remaining voters");
        check("1d7 2d8 3d9", &[1, 2], "remove 2d8", "unresponsive: 3");
        check("1d7", &[1], "remove 1d7", "VoterNotFound: node 1 is the last voter");
        // A majority of four is three.
        check("1d7 2d8 3d9", &[1, 2], "add 4d6", "4@n4:1");
        check("1d7 2d8 3d9 4d6", &[1, 2, 3], "add 5d5", "5@n5:1");
        check("1d7 2d8", &[1], "add 3d9", "3@n3:1");
    }

    #[test]
    fn nothing_changes_before_the_last_change_is_committed() {
        let (node, voter) = voter("1d7");
        let voters = Voters([(node, voter.clone())].into());
        let context = VoterChangeContext { voters, is_committed: false, alive: [node].into() };
        let change = VoterChange::Remove { node, directory: voter.directory };
        assert_eq!(validate_change(&context, &change), Err(super::VoterError::Uncommitted));
    }
}
