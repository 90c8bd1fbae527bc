//! The reason for which the controller changed a partition or fenced a broker.
//!
//! It is stored in tagged fields that Kafka ignores, and has no effect on replay. A record from Kafka or from an
//! earlier release has none. The codes are stored, so they must never change.

/// The event or request that led to a record. "The broker" is the one in the record's `cause_broker`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum ChangeCause {
    /// The broker's port refused the controller's connection.
    ConnectionRefused = 1,
    /// The broker did not respond to the controller's probes.
    BrokerUnresponsive = 2,
    /// The broker sent no heartbeat in time.
    SessionExpired = 3,
    /// The broker asked to be fenced.
    FenceRequested = 4,
    /// The broker asked to shut down.
    ControlledShutdown = 5,
    /// The broker caught up with the metadata log and was unfenced.
    BrokerUnfenced = 6,
    /// A new process of the broker registered, with the log intact.
    BrokerRestarted = 7,
    /// A new process of the broker registered, and could not prove that it has all its records.
    UncleanRestart = 8,
    /// A new process of the broker registered, and reported damage in the log.
    LogDamaged = 9,
    /// A new process of the broker registered without the log.
    LogMissing = 10,
    /// An UnregisterBroker request removed the broker.
    BrokerUnregistered = 11,
    /// The replica's log directory on the broker is offline.
    LogDirOffline = 12,
    /// The broker created an empty replica in place of one in a lost directory.
    ReplicaRecreated = 13,
    /// The broker, as the leader, sent AlterPartition.
    LeaderRequest = 14,
    /// An ElectLeaders request for the preferred leader.
    PreferredElection = 15,
    /// An ElectLeaders request for an unclean election.
    UncleanElection = 16,
    /// The periodic election of `auto.leader.rebalance.enable`.
    LeaderRebalance = 17,
    /// An election by `unclean.leader.election.enable`.
    UncleanElectionEnabled = 18,
    /// An AlterPartitionReassignments request with target replicas.
    Reassignment = 19,
    /// An AlterPartitionReassignments request without target replicas.
    ReassignmentCanceled = 20,
    /// A controller became active, and found the partition offline although the broker is unfenced.
    ControllerActivated = 21,
    /// A change of `min.insync.replicas` let the high watermark advance without the ELR.
    MinIsrChanged = 22,
    /// No replica was known to have all committed records, so the controller compared the available ones.
    NoCompleteReplica = 23,
    /// The balancer started or completed the move in the record.
    BalancerMove = 24,
    /// The balancer canceled the move in the record.
    BalancerCanceled = 25,
    /// The broker reported a hung or slow disk, or metadata that does not advance.
    BrokerDegraded = 26,
    /// The broker reported its replica as damaged.
    ReplicaDamaged = 27,
    /// The broker stopped reporting its replica as damaged.
    DamageEnded = 28,
    /// The complete replicas returned from unclean stops, so the controller compared their logs. The election is clean.
    LogsCompared = 29,
    /// A broker verified and synced its replica for a reassignment.
    ReplicaVerified = 30,
}

impl ChangeCause {
    const ALL: [Self; 30] = [
        Self::ConnectionRefused,
        Self::BrokerUnresponsive,
        Self::SessionExpired,
        Self::FenceRequested,
        Self::ControlledShutdown,
        Self::BrokerUnfenced,
        Self::BrokerRestarted,
        Self::UncleanRestart,
        Self::LogDamaged,
        Self::LogMissing,
        Self::BrokerUnregistered,
        Self::LogDirOffline,
        Self::ReplicaRecreated,
        Self::LeaderRequest,
        Self::PreferredElection,
        Self::UncleanElection,
        Self::LeaderRebalance,
        Self::UncleanElectionEnabled,
        Self::Reassignment,
        Self::ReassignmentCanceled,
        Self::ControllerActivated,
        Self::MinIsrChanged,
        Self::NoCompleteReplica,
        Self::BalancerMove,
        Self::BalancerCanceled,
        Self::BrokerDegraded,
        Self::ReplicaDamaged,
        Self::DamageEnded,
        Self::LogsCompared,
        Self::ReplicaVerified,
    ];

    /// Decodes a record's `cause`. Returns `None` if it has none, or one of a later release.
    pub fn from_code(code: i8) -> Option<Self> {
        Self::ALL.into_iter().find(|cause| *cause as i8 == code)
    }
}
