//! The kinds of faults, and which of them a run knows.

use std::fmt;

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// One process is killed.
    KillOne,
    /// A majority of the processes is killed.
    KillMajority,
    /// All processes are killed at once.
    KillAll,
    /// The plug of one machine is pulled.
    PowerOne,
    /// The plugs of several machines, up to all, are pulled at once.
    PowerMany,
    /// One process is away for long, while the others are restarted in order and go on without it: it
    /// comes back to a log that begins behind its own end.
    LongAway,
    /// One process is stopped for a while.
    Pause,
    /// One process, or each of them, stands still for up to a second: a machine that is short of time.
    Stall,
    /// One node is cut off from the others.
    PartitionOne,
    /// The nodes stand in a ring, and each reaches a majority, but none reaches all.
    PartitionRing,
    /// One node's words reach nobody, while it hears all.
    PartitionOneWay,
    /// The clients do not reach one node.
    PartitionClients,
    /// Every segment takes its time.
    Delay,
    /// The nodes are 300 ms of round trip apart, and connections take as long to set up as with TLS and SCRAM.
    SlowLinks,
    /// Segments are lost, and sent again.
    Loss,
    /// A wall clock jumps by up to an hour.
    ClockJump,
    /// A clock runs fast or slow.
    ClockDrift,
    /// A disk takes up to seconds for what it does.
    DiskSlow,
    /// A disk is full.
    DiskFull,
    /// A disk is read-only.
    DiskReadOnly,
    /// A sync fails, and what it should have written is gone.
    SyncFails,
    /// A bit of a partition's log flips.
    BitFlip,
    /// Every node is stopped in order and started again, one after the other.
    RollingRestart,
    /// A voter's disk dies and an empty one takes its place, after some of the others were away.
    DiskLost,
    /// A voter's disk dies, and it leads a second quorum for a while: in runs whose voters live in the metadata log.
    FormattedStandalone,
    /// While all nodes are down, somebody removes partition logs of one of them.
    LogsRemoved,
    /// The active controller is killed within a decision about a restarting broker: in runs with small metadata batches.
    SplitFailover,
    /// A voter is removed, and joins again by itself: in runs whose voters live in the metadata log.
    VoterLeaves,
    /// An operator removes, adds and replaces voters while leaders fail: there too.
    VoterChanges,
    /// One voter, several or all restart with their controller listeners at other addresses: there too.
    VoterMoves,
    /// One node, or every one, is cut off from the remote storage: in runs with tiered topics.
    StoreAway,
    /// The remote storage is slow, refuses, does what it says it did not, or does it much later: there too.
    StoreFails,
    /// The remote storage returns empty, truncated and stale listings, and drops writes that it acknowledged.
    StoreLies,
    /// One node reaches another folder of the remote storage: a typo, or an unmounted directory.
    StoreMisplaced,
}

impl Kind {
    /// All of them.
    pub const ALL: [Self; 34] = [
        Self::KillOne,
        Self::KillMajority,
        Self::KillAll,
        Self::PowerOne,
        Self::PowerMany,
        Self::LongAway,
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
        Self::LogsRemoved,
        Self::SplitFailover,
        Self::VoterLeaves,
        Self::VoterChanges,
        Self::VoterMoves,
        Self::StoreAway,
        Self::StoreFails,
        Self::StoreLies,
        Self::StoreMisplaced,
    ];

    /// Kinds that strike the remote storage.
    pub const OF_STORE: [Self; 4] =
        [Self::StoreAway, Self::StoreFails, Self::StoreLies, Self::StoreMisplaced];

    /// Kinds that need the voters in the metadata log.
    pub const OF_VOTERS: [Self; 3] = [Self::VoterLeaves, Self::VoterChanges, Self::VoterMoves];

    /// Kinds that the run's shape decides on: they are not drawn.
    const APART: [Self; 11] = [
        Self::LogsRemoved,
        Self::SplitFailover,
        Self::VoterLeaves,
        Self::VoterChanges,
        Self::VoterMoves,
        Self::SlowLinks,
        Self::FormattedStandalone,
        Self::StoreAway,
        Self::StoreFails,
        Self::StoreLies,
        Self::StoreMisplaced,
    ];

    /// Kinds by which records may be lost legally, so that a run with them proves less about records.
    const LOSSY: [Self; 2] = [Self::PowerMany, Self::BitFlip];

    /// Kinds after which nobody has to do without anybody.
    pub const BEARABLE: [Self; 8] = [
        Self::Stall,
        Self::PartitionClients,
        Self::ClockJump,
        Self::ClockDrift,
        Self::StoreAway,
        Self::StoreFails,
        Self::StoreLies,
        Self::StoreMisplaced,
    ];

    /// Draws the kinds of a run: each with the same chance, lossy ones in few runs.
    pub fn draw(rng: &mut fastrand::Rng) -> Vec<Self> {
        let chance = [0.2, 0.5, 0.9][rng.usize(..3)];
        let lossy = rng.u8(..5) == 0;
        let mut kinds: Vec<Self> = Self::ALL
            .into_iter()
            .filter(|kind| {
                !Self::APART.contains(kind) && (lossy || !Self::LOSSY.contains(kind)) && rng.f64() < chance
            })
            .collect();
        if kinds.is_empty() {
            kinds.push(Self::KillOne);
        }
        kinds
    }

    /// Its name on the command line and in stories.
    pub fn name(self) -> &'static str {
        match self {
            Self::KillOne => "kill-one",
            Self::KillMajority => "kill-majority",
            Self::KillAll => "kill-all",
            Self::PowerOne => "power-one",
            Self::PowerMany => "power-many",
            Self::LongAway => "long-away",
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
            Self::RollingRestart => "rolling-restart",
            Self::DiskLost => "disk-lost",
            Self::FormattedStandalone => "formatted-standalone",
            Self::LogsRemoved => "logs-removed",
            Self::SplitFailover => "split-failover",
            Self::VoterLeaves => "voter-leaves",
            Self::VoterChanges => "voter-changes",
            Self::VoterMoves => "voter-moves",
            Self::StoreAway => "store-away",
            Self::StoreFails => "store-fails",
            Self::StoreLies => "store-lies",
            Self::StoreMisplaced => "store-misplaced",
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl std::str::FromStr for Kind {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Self::ALL.into_iter().find(|kind| kind.name() == text).ok_or_else(|| {
            let names: Vec<&str> = Self::ALL.iter().map(|kind| kind.name()).collect();
            format!("no fault is named '{text}'; known are {}", names.join(", "))
        })
    }
}
