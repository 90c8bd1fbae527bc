//! Checks that a leader's log continues the history that this node has seen committed.
//!
//! Raft guarantees that only while a majority keeps its disks. A controller that is formatted with
//! `--standalone` again, or restored from a backup, leads a different history under the same cluster ID. In
//! time its epochs and offsets pass the real ones, so comparing them is not enough. On each new connection, a
//! fetching node therefore requests the last batch that it knows to be committed ([`CommittedBatchId`]), and follows
//! the controller only if offset, epoch and timestamp match. A leader that has deleted that part of its log
//! returns a snapshot instead, which must share a topic ID or a broker registration with this node's metadata
//! ([`Lineage`]).
//!
//! Both checks use plain Fetch requests, so they work with Kafka's controllers too.

mod checkpoint;

use std::collections::BTreeSet;
use std::io;

use bytes::Bytes;
use model::{LeaderEpoch, Offset, Timestamp, Uuid};
use record_schemas::metadata::MetadataRecord;

use crate::applier::decode_batch;
use crate::snapshot::SnapshotFile;
use crate::snapshot_id::SnapshotId;
use crate::store::{check_batch, total_length};
use crate::voters::Voters;
pub(crate) use checkpoint::{CommitCheckpoint, FILE as COMMIT_FILE, read as read_commit_checkpoint};

/// Identifies a committed batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CommittedBatchId {
    /// The offset after its last record.
    pub(crate) end: Offset,
    pub(crate) epoch: LeaderEpoch,
    /// Distinguishes batches of different histories. Unknown after a snapshot that Kafka wrote.
    pub(crate) timestamp: Option<Timestamp>,
}

impl CommittedBatchId {
    /// The last batch that `snapshot` contains.
    pub(crate) fn from_snapshot(snapshot: &SnapshotFile) -> Self {
        let timestamp = snapshot.has_raft_position.then_some(snapshot.timestamp);
        Self { end: snapshot.id.end_offset, epoch: snapshot.id.epoch, timestamp }
    }

    /// The offset of its last record.
    pub(crate) fn last_offset(&self) -> Offset {
        self.end.plus(-1)
    }

    /// Whether `batches` begin with this batch.
    pub(crate) fn is_first_of(&self, batches: &[u8]) -> bool {
        let first = total_length(batches).ok().and_then(|length| check_batch(batches.get(..length)?).ok());
        first.is_some_and(|header| {
            (header.base_offset.plus(i64::from(header.records)), header.epoch) == (self.end, self.epoch)
                && self.timestamp.is_none_or(|timestamp| timestamp == header.timestamp)
        })
    }

    /// Whether a snapshot with this id can contain the batch.
    pub(crate) fn may_be_in(&self, id: SnapshotId) -> bool {
        id.end_offset >= self.end && id.epoch >= self.epoch
    }
}

/// The parts of a history that another history cannot have by chance.
#[derive(Debug, Default)]
pub(crate) struct Lineage {
    /// Topic ids, and incarnation ids with the broker epoch that they were given.
    ids: BTreeSet<(Uuid, i64)>,
    /// Whether one of them is known to be committed. A descendant need not have any of the others.
    has_committed_id: bool,
    voters: Option<Voters>,
}

impl Lineage {
    /// Collects this node's lineage from its latest snapshot and its log, which is committed at least up to
    /// `committed`. `read` returns whole batches from an offset on, and none at the end of the log.
    pub(crate) fn from_local_log(
        snapshot: Option<SnapshotFile>,
        voters: Option<Voters>,
        committed: Offset,
        read: impl Fn(Offset) -> io::Result<Bytes>,
    ) -> io::Result<Self> {
        let mut lineage = Self { voters, ..Self::default() };
        let mut at = Offset::ZERO;
        if let Some(snapshot) = snapshot {
            lineage
                .ids
                .extend(snapshot.load().map_err(io::Error::other)?.records.iter().filter_map(lineage_id));
            at = snapshot.id.end_offset;
            lineage.has_committed_id = !lineage.ids.is_empty();
        }
        let mut batches = Bytes::new();
        loop {
            lineage.has_committed_id |= at <= committed && !lineage.ids.is_empty();
            if batches.is_empty() {
                batches = read(at)?;
            }
            let Ok(length) = total_length(&batches) else { break };
            let (batch, _) = decode_batch(&batches.split_to(length.min(batches.len())), at)?;
            lineage.ids.extend(batch.records.iter().filter_map(lineage_id));
            at = batch.last_offset.next();
        }
        Ok(lineage)
    }

    /// Checks that a leader's `snapshot` can descend from this history. The inner error says why it cannot.
    pub(crate) fn check(&self, snapshot: &SnapshotFile) -> io::Result<Result<(), &'static str>> {
        let content = snapshot.load().map_err(io::Error::other)?;
        let has_first_voters =
            content.head.position.and_then(|at| at.voters).is_some_and(|(_, index)| index == 0);
        Ok(self.compare(content.head.voters.as_ref().filter(|_| has_first_voters), &content.records))
    }

    /// `first_voters` are the snapshot's voters, if they never changed.
    fn compare(&self, first_voters: Option<&Voters>, records: &[MetadataRecord]) -> Result<(), &'static str> {
        if first_voters.zip(self.voters.as_ref()).is_some_and(|(theirs, ours)| theirs != ours) {
            return Err("its snapshot has different initial voters");
        }
        // A descendant has this node's own registration, unless that was removed along with every topic.
        if !self.has_committed_id || records.iter().filter_map(lineage_id).any(|id| self.ids.contains(&id)) {
            return Ok(());
        }
        Err("its snapshot has none of the topics and registrations that this node knows")
    }
}

pub(crate) fn lineage_id(record: &MetadataRecord) -> Option<(Uuid, i64)> {
    match record {
        MetadataRecord::Topic(topic) => Some((topic.topic_id, 0)),
        MetadataRecord::RegisterBroker(broker) => Some((broker.incarnation_id, broker.broker_epoch)),
        _ => None,
    }
}
