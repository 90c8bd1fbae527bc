//! Planted bugs, for the tests of the tests.
//!
//! Each names one rule of safety that the code would break if the mutant were planted.
//! The simulation plants one at a time and must notice. Only under the feature
//! `mutants`, which no product crate turns on, can anything be planted: elsewhere
//! [`Mutant::is_planted`] is a constant `false` and its branch is never compiled.

/// A rule that may be broken on purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mutant {
    /// A partition log says that it synced, and did not.
    PartitionSyncSkipped,
    /// The metadata log says that it synced, and did not.
    QuorumSyncSkipped,
    /// A vote counts without being on disk.
    VoteNotPersisted,
    /// A voter that lost its disk votes before it has its log back.
    WipedVoterVotes,
    /// A voter whose disk is new counts as the one that the voters name.
    ReplacedDiskVotes,
    /// A voter change is acknowledged before it is committed.
    VoterChangeAckedEarly,
    /// A leader decides on a voter change without confirming that it still leads.
    StaleLeaderChangesVoters,
    /// A voter that rejects the leader's requests is described as in sync.
    RejectingVoterInSync,
    /// The address that a voter announces is not used.
    AnnouncedAddressIgnored,
    /// The leader advises replacing a voter that was an observer before.
    HealthyVoterBlamed,
    /// A node fetches from a quorum leader without checking that the leader's log continues its own.
    ForeignLeaderFollowed,
    /// The response to a quorum heartbeat is discarded when it arrives after the next heartbeat is due.
    LateHeartbeatDropped,
    /// A leader that restarts goes on leading its old term.
    LeaderRestored,
    /// A log that an installed snapshot made obsolete is not cleared.
    LastPurgedDropped,
    /// A snapshot lacks the configurations.
    SnapshotIncomplete,
    /// `acks=all` is answered before the replicas have the record.
    AckedBeforeWatermark,
    /// `min.insync.replicas` does not hold writes back.
    MinIsrIgnored,
    /// A proposed in-sync set counts before the controller has committed it.
    IsrCountedBeforeCommitted,
    /// Consumers read up to the log's end.
    ReadAboveWatermark,
    /// The controller obeys a leader that was deposed, and one that speaks of a past state.
    LeaderEpochUnchecked,
    /// A follower whose history left the leader's is not told to cut its log.
    DivergenceIgnored,
    /// A new follower cuts its log at its own watermark, as before KIP-101.
    TruncatedByWatermark,
    /// Fenced and restarted replicas may join the in-sync set.
    FenceIgnored,
    /// Any living replica may be elected, in sync or not.
    ElectedUncleanly,
    /// A producer's sequence numbers are not looked at.
    SequenceUnchecked,
    /// A log that is opened again does not remember its producers.
    ProducersForgotten,
    /// A follower appends what it fetched without a look at the checksum.
    ChecksumUnchecked,
    /// A broker that crashed claims to have stopped in order.
    CleanShutdownClaimed,
    /// A replica whose log is gone stays eligible, and leads with an empty one.
    MissingLogLeads,
    /// A registration that spans several batches is committed before the previous run's leaderships are removed.
    RegisteredBeforeCleanup,
    /// Readers of committed data are let into transactions that are open.
    StableAheadOfTransaction,
    /// The epochs of transactional batches and of markers are not looked at.
    TransactionEpochUnchecked,
    /// Partitions are told how a transaction ended before the record that decides it is committed.
    MarkedBeforeCommitted,
    /// What was committed in a transaction for a topic counts for the next one of its name.
    OffsetsOutliveTopics,
    /// Compaction drops the last record of a key, and keeps those before it.
    LatestCompacted,
    /// Compaction drops deletions that a replica which is away has yet to copy.
    DeletionsForgotten,
    /// What a share group did is acknowledged before it is committed.
    ShareStateAnsweredEarly,
    /// Who leaves a share group gives back what others have, too.
    SharedRecordsConfused,
    /// The end of a share session takes back the delivery count of the records that it had acquired.
    ShareDeliveryUncounted,
    /// A share group starts a partition that was added to its topic at `share.auto.offset.reset`.
    ShareAddedPartitionSkipped,
    /// A tiered topic's records leave the disks before they are in the remote storage.
    UncopiedDeleted,
    /// What a deposed leader writes in the remote storage counts.
    DeposedManifestCounts,
    /// Records of a tiered topic are reported as deleted before the remote storage knows.
    DeletionNotStored,
    /// The records of a topic that is not tiered any more are removed while its manifest names them.
    RemovedWhileNamed,
    /// A missing or outdated manifest is taken as proof that the records below the local log were deleted.
    MissingManifestTrusted,
    /// A listing that lacks the object just written is trusted.
    IncompleteListingTrusted,
    /// A broker uploads to a location that lacks its cluster's marker.
    LocationUnchecked,
}

impl Mutant {
    /// All of them.
    pub const ALL: [Self; 47] = [
        Self::PartitionSyncSkipped,
        Self::QuorumSyncSkipped,
        Self::VoteNotPersisted,
        Self::WipedVoterVotes,
        Self::ReplacedDiskVotes,
        Self::VoterChangeAckedEarly,
        Self::StaleLeaderChangesVoters,
        Self::RejectingVoterInSync,
        Self::AnnouncedAddressIgnored,
        Self::HealthyVoterBlamed,
        Self::ForeignLeaderFollowed,
        Self::LateHeartbeatDropped,
        Self::LeaderRestored,
        Self::LastPurgedDropped,
        Self::SnapshotIncomplete,
        Self::AckedBeforeWatermark,
        Self::MinIsrIgnored,
        Self::IsrCountedBeforeCommitted,
        Self::ReadAboveWatermark,
        Self::LeaderEpochUnchecked,
        Self::DivergenceIgnored,
        Self::TruncatedByWatermark,
        Self::FenceIgnored,
        Self::ElectedUncleanly,
        Self::SequenceUnchecked,
        Self::ProducersForgotten,
        Self::ChecksumUnchecked,
        Self::CleanShutdownClaimed,
        Self::MissingLogLeads,
        Self::RegisteredBeforeCleanup,
        Self::StableAheadOfTransaction,
        Self::TransactionEpochUnchecked,
        Self::MarkedBeforeCommitted,
        Self::OffsetsOutliveTopics,
        Self::LatestCompacted,
        Self::DeletionsForgotten,
        Self::ShareStateAnsweredEarly,
        Self::SharedRecordsConfused,
        Self::ShareDeliveryUncounted,
        Self::ShareAddedPartitionSkipped,
        Self::UncopiedDeleted,
        Self::DeposedManifestCounts,
        Self::DeletionNotStored,
        Self::RemovedWhileNamed,
        Self::MissingManifestTrusted,
        Self::IncompleteListingTrusted,
        Self::LocationUnchecked,
    ];

    /// Whether this rule is broken on the current thread.
    #[cfg(not(feature = "mutants"))]
    #[inline(always)]
    pub const fn is_planted(self) -> bool {
        false
    }

    /// Whether this rule is broken on the current thread.
    #[cfg(feature = "mutants")]
    pub fn is_planted(self) -> bool {
        planted::PLANTED.get() == Some(self)
    }

    /// Breaks this rule alone on the current thread; `None` keeps them all.
    #[cfg(feature = "mutants")]
    pub fn plant(mutant: Option<Self>) {
        planted::PLANTED.set(mutant);
    }
}

#[cfg(feature = "mutants")]
mod planted {
    use std::cell::Cell;

    use super::Mutant;

    thread_local! {
        pub static PLANTED: Cell<Option<Mutant>> = const { Cell::new(None) };
    }
}
