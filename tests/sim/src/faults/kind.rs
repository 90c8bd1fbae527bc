//! The kinds of fault, and the random choice of those that a run uses.

use std::fmt;

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FaultKind {
    /// One process is killed.
    KillOne,
    /// A majority of the processes is killed.
    KillMajority,
    /// All processes are killed at once.
    KillAll,
    /// One machine loses power.
    PowerOne,
    /// Several machines, up to all, lose power at once.
    PowerMany,
    /// One process is down for long, while the others do a rolling restart. It returns to a leader whose log
    /// starts after its own end.
    LongOutage,
    /// One process is paused for a while.
    Pause,
    /// One process or all of them are paused for up to 1 s, as on an overloaded machine.
    Stall,
    /// One node is isolated from the others.
    PartitionOne,
    /// A ring partition: each node reaches a majority, but none reaches all.
    PartitionRing,
    /// One node's outbound traffic is blocked, while it still receives.
    PartitionOneWay,
    /// The clients cannot reach one node.
    PartitionClients,
    /// All segments are delayed.
    Delay,
    /// The nodes are 300 ms of round trip apart, and connections take as long to set up as with TLS and SCRAM.
    SlowLinks,
    /// Segments are dropped at random and retransmitted.
    Loss,
    /// A wall clock jumps by up to 1 h.
    ClockJump,
    /// A clock runs fast or slow.
    ClockDrift,
    /// A disk takes up to 2 s per operation.
    DiskSlow,
    /// A disk is full.
    DiskFull,
    /// A disk is read-only.
    DiskReadOnly,
    /// A sync fails and its dirty data is lost.
    SyncFails,
    /// A bit of a partition's log flips, in a batch that another replica has.
    BitFlip,
    /// Logs of a node get one of the faults of a run with damage. Only such runs have it.
    ReplicaDamaged,
    /// A rolling restart of all nodes, with controlled shutdowns.
    RollingRestart,
    /// A voter's disk is replaced with an empty one, after some of the other voters were isolated.
    DiskLost,
    /// A voter's disk is replaced, and it leads a second quorum for a while. Needs a dynamic quorum.
    FormattedStandalone,
    /// The quorum loses its majority and is rebuilt from the surviving logs. Only runs that name it have it.
    MajorityLost,
    /// A bit of a node's metadata log, snapshots or vote flips, at the same moment as in `DiskLost`. Only runs that name
    /// it have it.
    MetadataDamaged,
    /// Partition logs of one node are removed while all nodes are down.
    LogsRemoved,
    /// The active controller is killed between the batches of a decision about a restarting broker. Needs
    /// small metadata batches.
    SplitFailover,
    /// A voter is removed and rejoins automatically. Needs a dynamic quorum.
    VoterLeaves,
    /// An operator removes, adds and replaces voters while leaders fail. Needs a dynamic quorum.
    VoterChanges,
    /// Some or all voters restart with new controller listener addresses. Needs a dynamic quorum.
    VoterMoves,
    /// One node or all of them cannot reach the remote storage. Needs tiered topics.
    StoreOutage,
    /// Remote storage requests are slow, fail, take effect despite an error, or take effect much later.
    StoreFails,
    /// The remote storage returns empty, truncated and stale listings, and drops writes that it acknowledged.
    StoreLies,
    /// One node reaches another folder of the remote storage: a typo, or an unmounted directory.
    StoreMisplaced,
}

impl FaultKind {
    /// All kinds.
    pub const ALL: [Self; 37] = [
        Self::KillOne,
        Self::KillMajority,
        Self::KillAll,
        Self::PowerOne,
        Self::PowerMany,
        Self::LongOutage,
        Self::Pause,
        Self::Stall,
        Self::PartitionOne,
        Self::PartitionRing,
        Self::PartitionOneWay,
        Self::PartitionClients,
        Self::Delay,
        Self::SlowLinks,
        Self::Loss,
        Self::ClockJump,
        Self::ClockDrift,
        Self::DiskSlow,
        Self::DiskFull,
        Self::DiskReadOnly,
        Self::SyncFails,
        Self::BitFlip,
        Self::RollingRestart,
        Self::DiskLost,
        Self::FormattedStandalone,
        Self::MajorityLost,
        Self::MetadataDamaged,
        Self::ReplicaDamaged,
        Self::LogsRemoved,
        Self::SplitFailover,
        Self::VoterLeaves,
        Self::VoterChanges,
        Self::VoterMoves,
        Self::StoreOutage,
        Self::StoreFails,
        Self::StoreLies,
        Self::StoreMisplaced,
    ];

    /// Kinds that affect the remote storage.
    pub const STORE_FAULTS: [Self; 4] =
        [Self::StoreOutage, Self::StoreFails, Self::StoreLies, Self::StoreMisplaced];

    /// Kinds that need a dynamic quorum.
    pub const VOTER_FAULTS: [Self; 3] = [Self::VoterLeaves, Self::VoterChanges, Self::VoterMoves];

    /// Kinds that an operator who only uses the trash must also cope with.
    pub const TRASH_FAULTS: [Self; 3] = [Self::PowerOne, Self::DiskFull, Self::DiskReadOnly];

    /// Kinds that the schema registry must also cope with. Its topic syncs every write, so it survives any power loss.
    pub const SCHEMA_FAULTS: [Self; 3] = [Self::PowerOne, Self::PowerMany, Self::DiskFull];

    /// Kinds that both clusters of a mirror must also cope with.
    pub const MIRROR_FAULTS: [Self; 2] = [Self::PowerOne, Self::DiskFull];

    /// Kinds that a run with damaged replicas must also cope with.
    pub const DAMAGE_FAULTS: [Self; 2] = [Self::PowerOne, Self::DiskFull];

    /// Kinds that leave the disks intact. After them, ZooKeeper mode guarantees as much as the quorum.
    const LOSSLESS: [Self; 16] = [
        Self::KillOne,
        Self::KillMajority,
        Self::KillAll,
        Self::LongOutage,
        Self::Pause,
        Self::Stall,
        Self::PartitionOne,
        Self::PartitionRing,
        Self::PartitionOneWay,
        Self::PartitionClients,
        Self::Delay,
        Self::Loss,
        Self::ClockJump,
        Self::ClockDrift,
        Self::DiskSlow,
        Self::RollingRestart,
    ];

    /// Kinds that are enabled by the cluster spec instead of being chosen at random.
    const SPEC_DEPENDENT: [Self; 14] = [
        Self::LogsRemoved,
        Self::SplitFailover,
        Self::VoterLeaves,
        Self::VoterChanges,
        Self::VoterMoves,
        Self::SlowLinks,
        Self::FormattedStandalone,
        Self::MajorityLost,
        Self::MetadataDamaged,
        Self::ReplicaDamaged,
        Self::StoreOutage,
        Self::StoreFails,
        Self::StoreLies,
        Self::StoreMisplaced,
    ];

    /// Kinds that permit data loss or postpone other disk faults, so a run with them proves less.
    const LOSSY: [Self; 2] = [Self::PowerMany, Self::BitFlip];

    /// Kinds that must not cause any failover.
    pub const TOLERABLE: [Self; 8] = [
        Self::Stall,
        Self::PartitionClients,
        Self::ClockJump,
        Self::ClockDrift,
        Self::StoreOutage,
        Self::StoreFails,
        Self::StoreLies,
        Self::StoreMisplaced,
    ];

    /// Chooses the kinds of a run, each with the same probability. Lossy kinds are eligible in only one run
    /// in five.
    pub fn random_subset(rng: &mut fastrand::Rng) -> Vec<Self> {
        let probability = [0.2, 0.5, 0.9][rng.usize(..3)];
        let lossy = rng.u8(..5) == 0;
        let mut kinds: Vec<Self> = Self::ALL
            .into_iter()
            .filter(|kind| {
                !Self::SPEC_DEPENDENT.contains(kind)
                    && (lossy || !Self::LOSSY.contains(kind))
                    && rng.f64() < probability
            })
            .collect();
        if kinds.is_empty() {
            kinds.push(Self::KillOne);
        }
        kinds
    }

    /// Whether a run with an operator can have this kind.
    pub fn suits_operator(self) -> bool {
        Self::LOSSLESS.contains(&self) || matches!(self, Self::StoreOutage | Self::StoreFails)
    }

    /// Whether a run with an odd node can have this kind. A second wrong clock is outside the fault model.
    pub fn suits_odd_node(self) -> bool {
        self.suits_operator() && !matches!(self, Self::ClockJump | Self::ClockDrift)
    }

    /// Chooses the kinds of a run in ZooKeeper mode or with an operator.
    pub fn random_lossless_subset(rng: &mut fastrand::Rng) -> Vec<Self> {
        let mut kinds = Self::random_subset(rng);
        kinds.retain(|kind| Self::LOSSLESS.contains(kind));
        kinds
    }

    /// Returns its name on the command line and in reports.
    pub fn name(self) -> &'static str {
        match self {
            Self::KillOne => "kill-one",
            Self::KillMajority => "kill-majority",
            Self::KillAll => "kill-all",
            Self::PowerOne => "power-one",
            Self::PowerMany => "power-many",
            Self::LongOutage => "long-outage",
            Self::Pause => "pause",
            Self::Stall => "stall",
            Self::PartitionOne => "partition-one",
            Self::PartitionRing => "partition-ring",
            Self::PartitionOneWay => "partition-one-way",
            Self::PartitionClients => "partition-clients",
            Self::Delay => "delay",
            Self::SlowLinks => "slow-links",
            Self::Loss => "loss",
            Self::ClockJump => "clock-jump",
            Self::ClockDrift => "clock-drift",
            Self::DiskSlow => "disk-slow",
            Self::DiskFull => "disk-full",
            Self::DiskReadOnly => "disk-read-only",
            Self::SyncFails => "sync-fails",
            Self::BitFlip => "bit-flip",
            Self::ReplicaDamaged => "replica-damaged",
            Self::RollingRestart => "rolling-restart",
            Self::DiskLost => "disk-lost",
            Self::FormattedStandalone => "formatted-standalone",
            Self::MajorityLost => "majority-lost",
            Self::MetadataDamaged => "metadata-damaged",
            Self::LogsRemoved => "logs-removed",
            Self::SplitFailover => "split-failover",
            Self::VoterLeaves => "voter-leaves",
            Self::VoterChanges => "voter-changes",
            Self::VoterMoves => "voter-moves",
            Self::StoreOutage => "store-outage",
            Self::StoreFails => "store-fails",
            Self::StoreLies => "store-lies",
            Self::StoreMisplaced => "store-misplaced",
        }
    }
}

impl fmt::Display for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl std::str::FromStr for FaultKind {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Self::ALL.into_iter().find(|kind| kind.name() == text).ok_or_else(|| {
            let names: Vec<&str> = Self::ALL.iter().map(|kind| kind.name()).collect();
            format!("unknown fault '{text}'; valid faults are {}", names.join(", "))
        })
    }
}
