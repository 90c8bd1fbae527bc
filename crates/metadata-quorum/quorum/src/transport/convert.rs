//! Converts between openraft's types and the protobuf messages.

use openraft::raft::AppendEntriesRequest;
use openraft::vote::{RaftVote, leader_id_std};
use private_rpc::quorum as wire;

use crate::raft::types::{CommittedLeaderId, LogId, Term, Types, Vote, VoterId};

/// The highest epoch accepted from a peer. It leaves room for further elections.
const EPOCH_MAX: i32 = i32::MAX - 1_000_000;
/// The highest index accepted from a peer. openraft adds to it without overflow checks.
const INDEX_MAX: u64 = 1 << 62;

/// The reason that a peer's message is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ConvertError {
    #[error("the message is truncated or malformed: {0}")]
    Decode(#[from] prost::DecodeError),
    #[error("the message has no {0}")]
    Missing(&'static str),
    #[error("the message has epoch {0}; the allowed range is 0 to {EPOCH_MAX}")]
    Epoch(i32),
    #[error("the message has a log index of {0}; the maximum is {INDEX_MAX}")]
    Index(u64),
    #[error("the batches are invalid: {0}")]
    Batches(String),
    #[error("the leader of epoch {0} sent entries or a commit of a later epoch")]
    LaterEpoch(i32),
}

/// Rejects a request that mixes two leaders' terms. A node of an earlier release can send one: its replication stream
/// outlives its leadership, and pairs its old vote with what the next leader wrote or committed. A follower would apply its own uncommitted entries up to
/// that commit.
pub(super) fn check_epochs(request: &AppendEntriesRequest<Types>) -> Result<(), ConvertError> {
    let leader = request.vote.leader_id().term;
    let mut named = request.leader_commit.iter().chain(request.entries.last().map(|entry| &entry.id));
    if named.any(|id| id.committed_leader_id().term > leader) {
        return Err(ConvertError::LaterEpoch(leader.0));
    }
    Ok(())
}

pub(super) fn to_log_id(id: &LogId) -> wire::LogId {
    wire::LogId { epoch: id.committed_leader_id().term.0, index: id.index() }
}

pub(super) fn from_log_id(id: wire::LogId) -> Result<LogId, ConvertError> {
    if id.index > INDEX_MAX {
        return Err(ConvertError::Index(id.index));
    }
    Ok(LogId::new(CommittedLeaderId::new(term(id.epoch)?), id.index))
}

pub(super) fn from_optional(id: Option<wire::LogId>) -> Result<Option<LogId>, ConvertError> {
    id.map(from_log_id).transpose()
}

pub(super) fn to_vote(vote: &Vote) -> wire::Vote {
    let leader = vote.leader_id();
    wire::Vote { epoch: leader.term.0, node: leader.voted_for.0, elected: vote.is_committed() }
}

pub(super) fn from_vote(vote: Option<wire::Vote>) -> Result<Vote, ConvertError> {
    let vote = vote.ok_or(ConvertError::Missing("vote"))?;
    let leader_id = leader_id_std::LeaderId { term: term(vote.epoch)?, voted_for: VoterId(vote.node) };
    Ok(Vote::from_leader_id(leader_id, vote.elected))
}

fn term(epoch: i32) -> Result<Term, ConvertError> {
    if (0..=EPOCH_MAX).contains(&epoch) { Ok(Term(epoch)) } else { Err(ConvertError::Epoch(epoch)) }
}

#[cfg(test)]
mod tests {
    use private_rpc::quorum as wire;

    use super::{from_log_id, from_vote};

    fn check(epoch: i32, index: u64, outcome: &str) {
        let id = from_log_id(wire::LogId { epoch, index });
        let text = id.map_or_else(|error| error.to_string(), |id| id.to_string());
        assert!(text.contains(outcome), "{text}");
    }

    #[test]
    fn out_of_range_numbers_are_rejected() {
        check(4, 7, "4.7");
        check(-1, 7, "epoch -1");
        check(i32::MAX, 7, "epoch 2147483647");
        check(4, u64::MAX, "log index of 18446744073709551615");
        assert!(from_vote(None).is_err());
        assert!(from_vote(Some(wire::Vote { epoch: i32::MAX, node: 1, elected: true })).is_err());
    }
}
