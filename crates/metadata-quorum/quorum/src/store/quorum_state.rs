//! `quorum-state`: the persisted vote, in Kafka's file format.
//!
//! The file is one small JSON object that is replaced atomically. Raft's safety depends on it: a voter that
//! forgets its vote can vote twice, so the file is synced before the vote takes effect. Kafka stores the
//! leader and the vote of an epoch separately; openraft has only one of the two, a candidate or an elected
//! leader, so the other is -1. Kafka reads only the first line; a second line has the CRC-32C of the first.

use std::path::{Path, PathBuf};

use disk::{Disk, read_file, write_atomically};
use model::{DirectoryId, LeaderEpoch, NodeId};
use openraft::vote::{RaftVote, leader_id_std};

use crate::raft::types::{Term, Vote, VoterId};

pub(crate) const FILE: &str = "quorum-state";
/// The format of Kafka 3.9 and later, the one that names the voted directory.
const DATA_VERSION: i64 = 1;
/// Far larger than any valid file.
const FILE_BYTES_MAX: u64 = 64 << 10;

/// The ID that stands for no node.
const NO_VOTER: VoterId = VoterId(-1);

/// An error while reading or writing the vote.
#[derive(Debug, thiserror::Error)]
pub(crate) enum QuorumStateError {
    #[error("cannot read or write {path}: {source}")]
    Io { path: PathBuf, source: std::io::Error },
    #[error("{path} does not hold a vote: {cause}")]
    Malformed { path: PathBuf, cause: String },
}

/// Reads the persisted vote. Returns `None` if this node never voted.
pub(crate) fn read(disk: &dyn Disk, dir: &Path) -> Result<Option<Vote>, QuorumStateError> {
    let path = dir.join(FILE);
    let io = |source| QuorumStateError::Io { path: path.clone(), source };
    if !disk.exists(&path).map_err(io)? {
        return Ok(None);
    }
    let bytes = read_file(disk, &path, FILE_BYTES_MAX).map_err(io)?;
    parse(&bytes).map(Some).map_err(|cause| QuorumStateError::Malformed { path, cause })
}

/// Checks the file on the device, bypassing the page cache.
pub(crate) fn verify(disk: &dyn Disk, dir: &Path) -> Result<(), QuorumStateError> {
    let path = dir.join(FILE);
    let mut bytes = vec![0; FILE_BYTES_MAX as usize];
    match disk.open_uncached(&path).and_then(|file| file.read_at(&mut bytes, 0)) {
        Ok(len) => {
            parse(&bytes[..len]).map(drop).map_err(|cause| QuorumStateError::Malformed { path, cause })
        }
        Err(source) => Err(QuorumStateError::Io { path, source }),
    }
}

/// Whether the file exists, whatever it holds.
pub(crate) fn has_vote(disk: &dyn Disk, dir: &Path) -> std::io::Result<bool> {
    disk.exists(&dir.join(FILE))
}

/// Replaces the vote on disk; it is durable when this returns.
pub(crate) fn write(
    disk: &dyn Disk,
    dir: &Path,
    vote: &Vote,
    directory: DirectoryId,
) -> Result<(), QuorumStateError> {
    let path = dir.join(FILE);
    write_atomically(disk, &path, encode(vote, directory).as_bytes())
        .map_err(|source| QuorumStateError::Io { path, source })
}

/// Advances the persisted epoch in `dir` to `epoch`, without a vote, unless it is already that high.
pub(crate) fn advance_epoch(disk: &dyn Disk, dir: &Path, epoch: LeaderEpoch) -> Result<(), QuorumStateError> {
    if read(disk, dir)?.is_some_and(|vote| epoch_of(&vote) >= epoch) {
        return Ok(());
    }
    let no_vote = leader_id_std::LeaderId { term: Term(epoch.get()), voted_for: NO_VOTER };
    write(disk, dir, &Vote::from_leader_id(no_vote, false), DirectoryId::ZERO)
}

fn parse(bytes: &[u8]) -> Result<Vote, String> {
    let text = std::str::from_utf8(bytes).map_err(|error| error.to_string())?;
    let (state, checksum) = text.split_once('\n').unwrap_or((text, ""));
    if !checksum.is_empty() && checksum != checksum_line(state) {
        return Err("its checksum does not match".to_owned());
    }
    let value: serde_json::Value = serde_json::from_str(state).map_err(|error| error.to_string())?;
    let number = |field: &str| {
        let number = value.get(field).and_then(serde_json::Value::as_i64);
        number
            .and_then(|number| i32::try_from(number).ok())
            .ok_or_else(|| format!("'{field}' is missing or not a number"))
    };
    let epoch = number("leaderEpoch")?;
    if epoch < 0 {
        return Err(format!("'leaderEpoch' is {epoch}"));
    }
    let (leader, voted) = (number("leaderId")?, number("votedId")?);
    let (node, elected) = if leader >= 0 { (leader, true) } else { (voted, false) };
    // Only Kafka writes an epoch without a vote. No node has ID -1, so this vote blocks no candidate of a
    // higher epoch, and prevents a second vote in this one.
    let leader_id = leader_id_std::LeaderId { term: Term(epoch), voted_for: VoterId(node) };
    Ok(Vote::from_leader_id(leader_id, elected))
}

fn encode(vote: &Vote, directory: DirectoryId) -> String {
    let leader_id = vote.leader_id();
    let (leader, voted) =
        if vote.is_committed() { (leader_id.voted_for.0, -1) } else { (-1, leader_id.voted_for.0) };
    let directory = if voted < 0 { DirectoryId::ZERO } else { directory };
    let state = format!(
        "{{\"leaderId\":{leader},\"leaderEpoch\":{},\"votedId\":{voted},\"votedDirectoryId\":\"{directory}\",\
         \"data_version\":{DATA_VERSION}}}",
        leader_id.term.0
    );
    let checksum = checksum_line(&state);
    format!("{state}\n{checksum}")
}

fn checksum_line(state: &str) -> String {
    format!("{:08x}\n", crc32c::crc32c(state.as_bytes()))
}

/// The epoch of a vote.
pub(crate) fn epoch_of(vote: &Vote) -> LeaderEpoch {
    LeaderEpoch::new(vote.leader_id().term.0)
}

/// The node that a vote is for.
pub(crate) fn voted_for(vote: &Vote) -> NodeId {
    vote.leader_id().voted_for.node()
}

#[cfg(test)]
mod tests {
    use model::Uuid;

    use super::{encode, parse};

    fn check(file: &str, outcome: &str) {
        let outcome_of = parse(file.as_bytes()).map_or_else(|cause| cause, |vote| vote.to_string());
        assert!(outcome_of.contains(outcome), "{outcome_of}");
    }

    #[test]
    fn reads_and_writes_kafkas_format() {
        let elected = r#"{"leaderId":1,"leaderEpoch":3,"votedId":-1,"votedDirectoryId":"AAAAAAAAAAAAAAAAAAAAAA","data_version":1}"#;
        let candidate = r#"{"leaderId":-1,"leaderEpoch":4,"votedId":2,"votedDirectoryId":"AAAAAAAAAAAAAAAAAAAABw","data_version":1}"#;
        for file in [elected, candidate] {
            let vote = parse(file.as_bytes()).expect("Kafka's own");
            assert_eq!(encode(&vote, Uuid::from_u128(7)).lines().next(), Some(file));
        }
        check(
            r#"{"clusterId":"","leaderId":-1,"leaderEpoch":0,"votedId":-1,"appliedOffset":0,"currentVoters":[{"voterId":1}],"data_version":0}"#,
            "T0-N-1",
        );
    }

    #[test]
    fn corrupt_file_reports_the_cause() {
        check("{", "EOF");
        check("{}", "'leaderEpoch' is missing");
        check(r#"{"leaderEpoch":-4,"leaderId":1,"votedId":1}"#, "'leaderEpoch' is -4");
        check(r#"{"leaderEpoch":99999999999,"leaderId":1,"votedId":1}"#, "not a number");
    }
}
