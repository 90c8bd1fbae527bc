//! Converts between Raft entries and record batches.
//!
//! | entry | batch |
//! |---|---|
//! | blank | control: LeaderChangeMessage |
//! | voters | control: KRaftVersionRecord, VotersRecord |
//! | static voters | control: KRaftVersionRecord, LeaderChangeMessage without a leader |
//! | records | data: framed values (KIP-631), no keys |
//! | records at an offset that their proposer did not expect | as blank |
//!
//! Kafka uses the configured addresses of static voters unless a VotersRecord overrides them, and reads only
//! IDs from a LeaderChangeMessage. So it can follow a log that has no addresses.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use bytes::Bytes;
use model::{LeaderEpoch, NodeId, Offset, Timestamp};
use record_schemas::control::{
    ControlRecord, KRaftVersionFeature, KRaftVersionRecord, LeaderChangeMessage, LeaderChangeVoter,
    VotersRecord,
};

use super::batch::{self, BatchError, BatchStamp};
use crate::raft::types::{Entry, Membership, Payload, VoterId, epoch_of, log_id, membership_of, voters_of};
use crate::voters::{Endpoint, Voter, Voters};

/// The highest `kraft.version`: voters are in the log (KIP-853).
const KRAFT_VERSION_MAX: i16 = 1;

/// The leader ID in an entry that records static voters rather than a leader change.
const NO_LEADER: i32 = -1;

model::private_tags! {
    /// The epoch of a leader change. No checksum covers the epoch in the batch header.
    LEADER_CHANGE_EPOCH: u32 = 10_000 in ["LeaderChangeMessage"];
}

/// The bytes before that epoch: no granting voters, one tagged field, its tag as a varint, and its size.
const EPOCH_PREFIX: [u8; 5] =
    [1, 1, (LEADER_CHANGE_EPOCH & 0x7f) as u8 | 0x80, (LEADER_CHANGE_EPOCH >> 7) as u8, 4];

/// Encodes a locally proposed entry as a batch.
pub(super) fn encode_entry(
    entry: &Entry,
    base_offset: Offset,
    node: NodeId,
    voters: &[NodeId],
    now: Timestamp,
) -> io::Result<Bytes> {
    let stamp = BatchStamp { base_offset, epoch: epoch_of(&entry.id), timestamp: now };
    match &entry.payload {
        Payload::Blank => Ok(encode_leader_change(&stamp, node, voters)),
        // The batch depends on one that is not in the log: openraft rejects writes while the leader's lease has
        // expired, and accepts later ones of the same epoch. Its `expect_last_log_id` cannot detect this for
        // pipelined batches, because a voter change can take the log id that the rejected batch would have had.
        Payload::Proposed(proposal) if proposal.base_offset.is_some_and(|base| base != base_offset) => {
            Ok(encode_leader_change(&stamp, node, voters))
        }
        Payload::Proposed(proposal) => {
            let stamp = BatchStamp { timestamp: proposal.timestamp, ..stamp };
            Ok(encode_records(&stamp, &proposal.values))
        }
        Payload::Voters(membership) => {
            if membership.get_joint_config().len() != 1 {
                return Err(io::Error::other(
                    "cannot encode a joint configuration: voters must change one at a time",
                ));
            }
            // Each initial voter writes the first entry itself, so it must be identical on all of them.
            let timestamp = if entry.id.index() == 0 { Timestamp::new(0) } else { now };
            Ok(encode_control(&BatchStamp { timestamp, ..stamp }, &voters_records(&voters_of(membership))))
        }
        Payload::Stored => Err(io::Error::other("a stored entry has no batch")),
    }
}

fn encode_leader_change(stamp: &BatchStamp, leader: NodeId, voters: &[NodeId]) -> Bytes {
    let (key, value) = control_pair(&leader_change(Some(leader), voters));
    let fields = value.strip_suffix(&[1_u8, 0]).expect("it has no granting voters and no tagged fields");
    let epoch = stamp.epoch.get().to_be_bytes();
    encode_pairs(stamp, &[(key, [fields, EPOCH_PREFIX.as_slice(), epoch.as_slice()].concat())])
}

/// Whether a control batch is the leader change of an epoch other than `epoch`. Kafka and 0.4 do not record that.
pub(super) fn has_wrong_epoch(bytes: &[u8], epoch: LeaderEpoch) -> bool {
    let mut is_wrong = false;
    let read = batch::read(bytes, |key, value| {
        if let ControlRecord::LeaderChange(_) = decode_control(key, value)?
            && let Some((fields, recorded)) = value.split_last_chunk::<4>()
        {
            is_wrong |= fields.ends_with(&EPOCH_PREFIX) && i32::from_be_bytes(*recorded) != epoch.get();
        }
        Ok(())
    });
    read.is_ok() && is_wrong
}

/// Decodes one batch into an entry.
pub(super) fn decode_entry(index: u64, bytes: Bytes) -> Result<Entry, BatchError> {
    let header = batch::check(&bytes)?;
    let payload = if header.is_control { control_payload(&bytes)? } else { Payload::Stored };
    Ok(Entry { id: log_id(header.epoch, index), payload, batch: Some(bytes) })
}

fn control_payload(bytes: &[u8]) -> Result<Payload, BatchError> {
    let mut payload = Payload::Blank;
    batch::read(bytes, |key, value| {
        if let Some(voters) = voters_in(decode_control(key, value)?)? {
            payload = Payload::Voters(membership_of(&voters));
        }
        Ok(())
    })?;
    Ok(payload)
}

/// A control record from its key and value.
pub(crate) fn decode_control(key: Option<&[u8]>, value: &[u8]) -> Result<ControlRecord, BatchError> {
    ControlRecord::from_key_value(key.unwrap_or_default(), value)
        .map_err(|error| BatchError::Value(error.to_string()))
}

/// A data batch of framed values.
pub(crate) fn encode_records(stamp: &BatchStamp, values: &[Vec<u8>]) -> Bytes {
    batch::build(stamp, false, values.iter().map(|value| (None, value.as_slice())))
}

/// A control batch.
pub(crate) fn encode_control(stamp: &BatchStamp, records: &[ControlRecord]) -> Bytes {
    let pairs: Vec<([u8; 4], Vec<u8>)> = records.iter().map(control_pair).collect();
    encode_pairs(stamp, &pairs)
}

/// A control record's key and value.
pub(crate) fn control_pair(record: &ControlRecord) -> ([u8; 4], Vec<u8>) {
    let mut value = Vec::new();
    record.to_value(&mut value).expect("version 0 supports every field that is written here");
    (record.to_key(), value)
}

/// A control batch of keys and values.
pub(crate) fn encode_pairs(stamp: &BatchStamp, pairs: &[([u8; 4], Vec<u8>)]) -> Bytes {
    batch::build(stamp, true, pairs.iter().map(|(key, value)| (Some(key.as_slice()), value.as_slice())))
}

fn leader_change(leader: Option<NodeId>, voters: &[NodeId]) -> ControlRecord {
    let voter = |id: &NodeId| LeaderChangeVoter { voter_id: id.get(), ..Default::default() };
    ControlRecord::LeaderChange(LeaderChangeMessage {
        version: 0,
        leader_id: leader.map_or(NO_LEADER, NodeId::get),
        voters: voters.iter().map(voter).collect(),
        granting_voters: Vec::new(),
    })
}

/// Returns the KRaftVersion record and the voters record, as stored in the log and in snapshots.
pub(crate) fn voters_records(voters: &Voters) -> [ControlRecord; 2] {
    // Static voters have no directory, and that is what `kraft.version` 0 means.
    let is_static = voters.are_static();
    let version = |kraft_version| KRaftVersionRecord { version: 0, kraft_version };
    if is_static {
        let ids: Vec<NodeId> = voters.0.keys().copied().collect();
        [ControlRecord::KRaftVersion(version(0)), leader_change(None, &ids)]
    } else {
        let version = version(KRAFT_VERSION_MAX);
        [ControlRecord::KRaftVersion(version), ControlRecord::KRaftVoters(voters_record(voters))]
    }
}

/// Encodes a voter set for a survey response, as the value of a VotersRecord.
pub(crate) fn record_of_voters(voters: &Voters) -> Vec<u8> {
    control_pair(&ControlRecord::KRaftVoters(voters_record(voters))).1
}

/// Decodes a voter set that [`record_of_voters`] encoded.
pub(crate) fn voters_of_record(value: &[u8]) -> Result<Voters, BatchError> {
    let key = ControlRecord::KRaftVoters(VotersRecord::default()).to_key();
    let voters = voters_in(decode_control(Some(&key), value)?)?;
    voters.ok_or_else(|| BatchError::Value("no set of voters".to_owned()))
}

fn voters_record(voters: &Voters) -> VotersRecord {
    let endpoint = |endpoint: &Endpoint| record_schemas::control::Endpoint {
        name: endpoint.listener.clone(),
        host: endpoint.host.clone(),
        port: endpoint.port,
    };
    let voter = |(id, voter): (&NodeId, &Voter)| record_schemas::control::Voter {
        voter_id: id.get(),
        voter_directory_id: voter.directory,
        endpoints: voter.endpoints.iter().map(endpoint).collect(),
        kraft_version_feature: KRaftVersionFeature {
            min_supported_version: 0,
            max_supported_version: KRAFT_VERSION_MAX,
        },
    };
    VotersRecord { version: 0, voters: voters.0.iter().map(voter).collect() }
}

/// Returns the voter set in `record`, if it has one.
pub(crate) fn voters_in(record: ControlRecord) -> Result<Option<Voters>, BatchError> {
    match record {
        ControlRecord::KRaftVoters(record) => voters_from(record).map(Some),
        ControlRecord::LeaderChange(change) if change.leader_id == NO_LEADER => {
            let ids = change.voters.iter().map(|voter| NodeId::new(voter.voter_id));
            non_empty_voters(ids.map(|id| (id, Voter::default())).collect()).map(Some)
        }
        _ => Ok(None),
    }
}

fn voters_from(record: VotersRecord) -> Result<Voters, BatchError> {
    let mut voters = BTreeMap::new();
    for voter in record.voters {
        let endpoints = voter
            .endpoints
            .into_iter()
            .map(|endpoint| Endpoint { listener: endpoint.name, host: endpoint.host, port: endpoint.port })
            .collect();
        let id = NodeId::new(voter.voter_id);
        voters.insert(id, Voter { directory: voter.voter_directory_id, endpoints });
    }
    non_empty_voters(voters)
}

fn non_empty_voters(voters: BTreeMap<NodeId, Voter>) -> Result<Voters, BatchError> {
    if voters.is_empty() {
        return Err(BatchError::Value("the voter set is empty".to_owned()));
    }
    Ok(Voters(voters))
}

/// The voters' ids of a membership.
pub(crate) fn ids_of(membership: &Membership) -> Vec<NodeId> {
    let ids: BTreeSet<VoterId> = membership.voter_ids().collect();
    ids.into_iter().map(VoterId::node).collect()
}

#[cfg(test)]
mod tests {
    use model::{DirectoryId, Uuid};

    use super::{ControlRecord, voters_in, voters_records};
    use crate::voters::{Voter, Voters};

    fn check(text: &str, directory: DirectoryId, kraft_version: i16, has_addresses: bool) {
        let mut voters = Voters::parse_static(text, "CONTROLLER").expect("voters");
        voters.0.values_mut().for_each(|voter| voter.directory = directory);
        let [version, voters_record] = voters_records(&voters);
        assert!(matches!(&version, ControlRecord::KRaftVersion(it) if it.kraft_version == kraft_version));
        assert_eq!(voters_in(version), Ok(None));
        if !has_addresses {
            voters.0.values_mut().for_each(|voter| *voter = Voter::default());
        }
        assert_eq!(voters_in(voters_record), Ok(Some(voters)));
    }

    #[test]
    fn static_voters_are_encoded_as_ids_only() {
        check("1@a:1,2@b:2", Uuid::from_u128(5), 1, true);
        check("1@a:1,2@b:2", DirectoryId::ZERO, 0, false);
    }
}
