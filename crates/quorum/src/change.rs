//! Whether the set of voters may change as somebody asks, and to what (KIP-853). Pure.
//!
//! One voter at a time: any majority of the set before then has a voter in common with any of the
//! set after it, and no two leaders can go different ways. And never to a set of which too few are
//! alive: the change counts from the moment that it stands in the log, so it could neither be
//! committed nor taken back.

use std::collections::BTreeSet;

use model::{DirectoryId, ErrorCode, LeaderEpoch, NodeId};

use crate::voters::{Voter, Voters};

/// What somebody asks of the set of voters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VoterChange {
    /// One more, who has to follow the log already.
    Add {
        /// The node.
        node: NodeId,
        /// Its directory and addresses.
        voter: Voter,
    },
    /// One less.
    Remove {
        /// The node.
        node: NodeId,
        /// Its directory.
        directory: DirectoryId,
    },
    /// The same voter has other addresses.
    Move {
        /// The node.
        node: NodeId,
        /// Its directory, which stays, and its new addresses.
        voter: Voter,
    },
}

/// Why the voters stay as they are.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum VoterError {
    /// Another node leads.
    #[error("this node does not lead the metadata quorum")]
    NotLeader {
        /// Who does.
        leader: Option<NodeId>,
        /// In which epoch.
        epoch: LeaderEpoch,
    },
    /// One change at a time.
    #[error("another change of the voters is under way; try again when it is done")]
    Busy,
    /// The leader is new, or the last change is.
    #[error("the last change of the voters, or the leader's first record, is not committed yet; try again")]
    Unsettled,
    /// The leader cannot confirm that it still leads, so its set of voters may be stale.
    #[error(
        "the leader of the metadata quorum cannot reach a majority of the voters; start those that are down"
    )]
    Unconfirmed,
    /// `controller.quorum.voters` says who votes.
    #[error(
        "the voters of this cluster are static (kraft.version is 0); have them live in the metadata log first: \
         kafka-features upgrade --feature kraft.version=1"
    )]
    Static,
    /// One with that id votes.
    #[error("node {node} votes already, with directory {directory}")]
    Duplicate {
        /// The node.
        node: NodeId,
        /// The directory that the voters name.
        directory: DirectoryId,
    },
    /// No such voter.
    #[error("node {node} with directory {directory} is not among the voters {voters}")]
    NotFound {
        /// The node.
        node: NodeId,
        /// The directory asked for.
        directory: DirectoryId,
        /// Those who vote.
        voters: Voters,
    },
    /// Somebody has to.
    #[error("node {0} is the last voter; add another one first")]
    Last(NodeId),
    /// The new voter cannot be reached, or is another one.
    #[error("node {node} cannot vote yet: {reason}")]
    NotReady {
        /// The node.
        node: NodeId,
        /// What it or the network said.
        reason: String,
    },
    /// The new voter lacks a part of the log.
    #[error("node {node} has not caught up with the metadata log yet; try again when it has")]
    Behind {
        /// The node.
        node: NodeId,
    },
    /// Nothing could be decided any more.
    #[error(
        "of the voters that would be left, {voters}, too few are alive: nothing is heard of {silent}. Start them \
         first, or remove those that are gone before the others"
    )]
    NoMajority {
        /// Who would vote.
        voters: Voters,
        /// Those of them that were not heard, as text.
        silent: String,
    },
    /// It was not committed in time, and may be later.
    #[error("the change was not committed in time; it may be yet: describe the quorum before trying again")]
    TimedOut,
    /// The quorum of this node has stopped, before or after it appended the change.
    #[error("{0}; the change may be committed yet: describe the quorum before trying again")]
    Raft(String),
}

impl VoterError {
    /// What a client is told.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::NotLeader { .. } => ErrorCode::NotLeaderOrFollower,
            Self::Static => ErrorCode::UnsupportedVersion,
            Self::Duplicate { .. } => ErrorCode::DuplicateVoter,
            Self::NotFound { .. } | Self::Last(_) => ErrorCode::VoterNotFound,
            // Kafka appends such a change, and answers the same when it is not committed.
            Self::NoMajority { .. }
            | Self::Busy
            | Self::Unsettled
            | Self::NotReady { .. }
            | Self::Behind { .. }
            | Self::Unconfirmed
            | Self::Raft(_)
            | Self::TimedOut => ErrorCode::RequestTimedOut,
        }
    }
}

/// What the leader knows when it decides.
#[derive(Clone, Debug)]
pub(crate) struct Situation {
    /// Who votes by the newest entry that says so.
    pub(crate) voters: Voters,
    /// That entry is committed, and one of the leader's own epoch.
    pub(crate) is_settled: bool,
    /// The voters that acknowledged the leader after the request arrived, and the leader.
    pub(crate) alive: BTreeSet<NodeId>,
}

impl Situation {
    /// Whether a majority has confirmed the leader, so that no other leader has changed the voters.
    pub(crate) fn is_confirmed(&self) -> bool {
        self.alive.len() > self.voters.0.len() / 2
    }
}

/// Who votes after `change`. A new voter counts as alive: whoever adds it asks it.
pub(crate) fn decide(situation: &Situation, change: &VoterChange) -> Result<Voters, VoterError> {
    if !situation.is_settled {
        return Err(VoterError::Unsettled);
    }
    if situation.voters.are_static() {
        return Err(VoterError::Static);
    }
    let mut voters = situation.voters.clone();
    let mut alive = situation.alive.clone();
    match change {
        VoterChange::Add { node, voter } => {
            if let Some(known) = voters.0.get(node) {
                return Err(VoterError::Duplicate { node: *node, directory: known.directory });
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
    let silent: Vec<NodeId> = voters.0.keys().filter(|id| !alive.contains(id)).copied().collect();
    let majority = voters.0.len() / 2 + 1;
    if voters.0.len() < silent.len() + majority {
        let silent = silent.iter().map(NodeId::to_string).collect::<Vec<_>>().join(", ");
        return Err(VoterError::NoMajority { voters, silent });
    }
    Ok(voters)
}

fn find(voters: &Voters, node: NodeId, directory: DirectoryId) -> Result<(), VoterError> {
    match voters.0.get(&node) {
        Some(known) if known.directory == directory => Ok(()),
        _ => Err(VoterError::NotFound { node, directory, voters: voters.clone() }),
    }
}

#[cfg(test)]
mod tests {
    use model::{NodeId, Uuid};

    use super::{Situation, VoterChange, decide};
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
        let (kind, who) = change.split_once(' ').expect("what and who");
        let (node, voter) = voter(who);
        let change = match kind {
            "add" => VoterChange::Add { node, voter },
            "remove" => VoterChange::Remove { node, directory: voter.directory },
            "move" => VoterChange::Move { node, voter },
            other => panic!("{other}"),
        };
        let decided = decide(&Situation { voters, is_settled: true, alive }, &change);
        let text = match decided {
            Ok(voters) => voters.to_string(),
            Err(error) => format!("{:?}: {error}", error.code()),
        };
        assert!(text.contains(outcome), "{change:?}: {text}");
    }

    #[test]
    fn one_is_added_removed_or_moved() {
        check("1d7 2d8", &[1, 2], "add 3d9", "1@n1:1,2@n2:1,3@n3:1");
        check("1d7 2d8 3d9", &[1, 2, 3], "remove 1d7", "2@n2:1,3@n3:1");
        check("1d7 2d8 3d9", &[1, 2], "remove 3d9", "1@n1:1,2@n2:1");
        check("1d7 2d8", &[1, 2], "move 2d8", "1@n1:1,2@n2:1");
    }

    #[test]
    fn a_voter_is_its_id_and_its_directory() {
        check("1d7 2d8", &[1, 2], "add 2d9", "DuplicateVoter: node 2 votes already");
        check("1d7 2d8", &[1, 2], "remove 2d9", "VoterNotFound: node 2 with directory");
        check("1d7 2d8", &[1, 2], "remove 3d9", "VoterNotFound");
        check("1d7 2d8", &[1, 2], "move 2d9", "VoterNotFound");
        check("1d0 2d0", &[1, 2], "remove 2d0", "UnsupportedVersion: the voters of this cluster are static");
    }

    #[test]
    fn too_few_must_not_be_left() {
        check("1d7 2d8 3d9", &[1, 2], "remove 2d8", "RequestTimedOut: of the voters that would be left");
        check("1d7 2d8 3d9", &[1, 2], "remove 2d8", "nothing is heard of 3");
        check("1d7", &[1], "remove 1d7", "VoterNotFound: node 1 is the last voter");
        // Four need three.
        check("1d7 2d8 3d9", &[1, 2], "add 4d6", "4@n4:1");
        check("1d7 2d8 3d9 4d6", &[1, 2, 3], "add 5d5", "5@n5:1");
        check("1d7 2d8", &[1], "add 3d9", "3@n3:1");
    }

    #[test]
    fn nothing_changes_before_the_last_change_is_committed() {
        let (node, voter) = voter("1d7");
        let voters = Voters([(node, voter.clone())].into());
        let situation = Situation { voters, is_settled: false, alive: [node].into() };
        let asked = VoterChange::Remove { node, directory: voter.directory };
        assert_eq!(decide(&situation, &asked), Err(super::VoterError::Unsettled));
    }
}
