//! The table of served APIs: their versions, their listeners and the service that handles them.
//!
//! The table follows Apache Kafka 4.4. A node advertises exactly these versions, and rejects any other request before it
//! reads the body. Handlers match on [`RequestKind`](crate::messages::RequestKind) and end with
//! [`other_requests!`](crate::other_requests) instead of `_`, so a row without a handler does not compile.

pub use crate::messages::ApiKey;

/// The kind of a listener. A combined node has both.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ListenerKind {
    /// For clients and other brokers.
    Broker,
    /// For other controllers, and for brokers' requests to the controller.
    Controller,
}

/// The listeners that serve an API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listeners {
    /// Broker listeners only.
    Broker,
    /// Controller listeners only.
    Controller,
    /// Both kinds.
    Both,
}

impl Listeners {
    /// Whether `kind` is one of these listeners.
    pub const fn include(self, kind: ListenerKind) -> bool {
        matches!(
            (self, kind),
            (Self::Both, _)
                | (Self::Broker, ListenerKind::Broker)
                | (Self::Controller, ListenerKind::Controller)
        )
    }
}

/// The component that handles an API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Service {
    /// The broker's partitions. On a controller listener, Fetch reads the metadata log instead.
    Records,
    /// The group coordinator.
    Groups,
    /// The transaction coordinator.
    Transactions,
    /// The share coordinator.
    ShareStates,
    /// The node that receives the request, from its own metadata.
    Node,
    /// The active controller. Brokers forward these requests (KIP-590).
    Controller,
}

/// A served API.
#[derive(Clone, Copy, Debug)]
pub struct Api {
    /// The API key.
    pub key: ApiKey,
    /// Kafka's name for the API.
    pub name: &'static str,
    /// The lowest served version.
    pub min: i16,
    /// The highest served version.
    pub max: i16,
    /// The first version with compact lengths and tagged fields (KIP-482), if there is one.
    pub flexible_from: Option<i16>,
    /// The listeners that serve the API.
    pub listeners: Listeners,
    /// The component that handles the API.
    pub service: Service,
}

/// One entry of an ApiVersions response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Advertised {
    /// The API key.
    pub key: i16,
    /// The lowest version.
    pub min: i16,
    /// The highest version.
    pub max: i16,
}

macro_rules! served {
    ($($service:ident on $listeners:ident { $($name:ident $min:literal..=$max:literal;)* })*) => {
        /// Every served API, in key order.
        pub const SERVED: &[Api] = &sorted([
            $($(Api::new(ApiKey::$name, stringify!($name), $min, $max, Listeners::$listeners, Service::$service),)*)*
        ]);

        /// A pattern that matches the requests in one section of the API table, such as `Groups on Broker`.
        #[macro_export]
        macro_rules! requests {
            $(($service on $listeners) => { $($crate::messages::RequestKind::$name(_))|* };)*
        }
    };
}

served! {
    Records on Broker {
        Produce 3..=13;
        ListOffsets 1..=11;
        DeleteRecords 0..=2;
        OffsetForLeaderEpoch 2..=4;
        WriteTxnMarkers 1..=2;
        AlterReplicaLogDirs 1..=2;
        DescribeLogDirs 1..=5;
        DescribeProducers 0..=0;
        ShareFetch 1..=2;
        ShareAcknowledge 1..=2;
    }
    Records on Both {
        // Version 18 only adds a long-poll hint for Kafka's metadata voters (KIP-1166), which Kastle ignores. Kafka's
        // brokers send it without negotiating versions.
        Fetch 4..=18;
    }
    Groups on Broker {
        OffsetCommit 2..=10;
        OffsetFetch 1..=10;
        JoinGroup 0..=9;
        Heartbeat 0..=4;
        LeaveGroup 0..=5;
        SyncGroup 0..=5;
        DescribeGroups 0..=6;
        ListGroups 0..=5;
        TxnOffsetCommit 0..=6;
        DeleteGroups 0..=3;
        OffsetDelete 0..=0;
        ConsumerGroupHeartbeat 0..=1;
        ConsumerGroupDescribe 0..=1;
        ShareGroupHeartbeat 1..=1;
        ShareGroupDescribe 1..=1;
        StreamsGroupHeartbeat 0..=1;
        StreamsGroupDescribe 0..=1;
        DescribeShareGroupOffsets 0..=1;
        AlterShareGroupOffsets 0..=0;
        DeleteShareGroupOffsets 0..=0;
        StreamsGroupTopologyDescriptionUpdate 0..=0;
    }
    Transactions on Broker {
        // Version 6 (two-phase commit, KIP-939) is unstable in every Kafka release so far.
        InitProducerId 0..=5;
        AddPartitionsToTxn 0..=5;
        AddOffsetsToTxn 0..=4;
        EndTxn 0..=5;
        DescribeTransactions 0..=0;
        ListTransactions 0..=2;
    }
    ShareStates on Broker {
        InitializeShareGroupState 0..=0;
        ReadShareGroupState 0..=0;
        WriteShareGroupState 0..=1;
        DeleteShareGroupState 0..=0;
        ReadShareGroupStateSummary 0..=1;
    }
    Node on Broker {
        Metadata 0..=13;
        FindCoordinator 0..=6;
        DescribeDelegationToken 1..=3;
        DescribeClientQuotas 0..=1;
        DescribeUserScramCredentials 0..=0;
        // The two telemetry APIs are advertised only while a collector for client metrics is configured.
        GetTelemetrySubscriptions 0..=0;
        PushTelemetry 0..=0;
        ListConfigResources 0..=1;
        DescribeTopicPartitions 0..=0;
    }
    Node on Both {
        // The connection handles SASL during authentication. The handler gets only requests outside of it.
        SaslHandshake 0..=1;
        ApiVersions 0..=5;
        DescribeAcls 1..=3;
        DescribeConfigs 1..=4;
        SaslAuthenticate 0..=2;
        DescribeCluster 0..=2;
    }
    Controller on Both {
        CreateTopics 2..=7;
        DeleteTopics 1..=6;
        CreateAcls 1..=3;
        DeleteAcls 1..=3;
        AlterConfigs 0..=2;
        CreatePartitions 0..=3;
        CreateDelegationToken 1..=3;
        RenewDelegationToken 1..=2;
        ExpireDelegationToken 1..=2;
        ElectLeaders 0..=2;
        IncrementalAlterConfigs 0..=1;
        AlterPartitionReassignments 0..=1;
        ListPartitionReassignments 0..=0;
        AlterClientQuotas 0..=1;
        AlterUserScramCredentials 0..=0;
        DescribeQuorum 0..=2;
        UpdateFeatures 0..=2;
        UnregisterBroker 0..=0;
        AddRaftVoter 0..=1;
        RemoveRaftVoter 0..=0;
        UnregisterController 0..=0;
    }
    Controller on Controller {
        AlterPartition 2..=3;
        Envelope 0..=0;
        FetchSnapshot 0..=1;
        BrokerRegistration 0..=4;
        BrokerHeartbeat 0..=2;
        AllocateProducerIds 0..=0;
        ControllerRegistration 0..=0;
        AssignReplicasToDirs 0..=0;
        UpdateRaftVoter 0..=0;
    }
}

/// A pattern that matches the requests that have a schema but no row in the API table.
#[macro_export]
macro_rules! unserved_requests {
    () => {
        // Kastle's quorum has its own RPCs.
        $crate::messages::RequestKind::Vote(_)
            | $crate::messages::RequestKind::BeginQuorumEpoch(_)
            | $crate::messages::RequestKind::EndQuorumEpoch(_)
            // Control requests of ZooKeeper-mode clusters.
            | $crate::messages::RequestKind::LeaderAndIsr(_)
            | $crate::messages::RequestKind::StopReplica(_)
            | $crate::messages::RequestKind::UpdateMetadata(_)
            | $crate::messages::RequestKind::ControlledShutdown(_)
    };
}

/// A pattern that matches every request except those of the given [`Service`].
///
/// Use it as the last arm of a service's `match`. Unlike `_`, it makes the compiler report each API of the service
/// that has no arm.
#[macro_export]
macro_rules! other_requests {
    (Records) => { $crate::other_requests!(@any Groups Transactions ShareStates Node Controller) };
    (Groups) => { $crate::other_requests!(@any Records Transactions ShareStates Node Controller) };
    (Transactions) => { $crate::other_requests!(@any Records Groups ShareStates Node Controller) };
    (ShareStates) => { $crate::other_requests!(@any Records Groups Transactions Node Controller) };
    (Node) => { $crate::other_requests!(@any Records Groups Transactions ShareStates Controller) };
    (Controller) => { $crate::other_requests!(@any Records Groups Transactions ShareStates Node) };
    (@any $($service:ident)*) => { $($crate::other_requests!(@of $service))|* | $crate::unserved_requests!() };
    (@of Records) => { $crate::requests!(Records on Broker) | $crate::requests!(Records on Both) };
    (@of Node) => { $crate::requests!(Node on Broker) | $crate::requests!(Node on Both) };
    (@of Controller) => { $crate::requests!(Controller on Both) | $crate::requests!(Controller on Controller) };
    (@of $service:ident) => { $crate::requests!($service on Broker) };
}

/// The requests between brokers that a broker listener also serves while its node runs on ZooKeeper: those of Kafka's
/// controller, and those to Kastle's interim controller.
///
/// A Kafka broker keeps sending to the previous controller, which may run Kastle by now, until it gets NOT_CONTROLLER.
/// It never looks for another one if that node lacks the API or the version.
pub const ZOOKEEPER_APIS: [Advertised; 7] = [
    Advertised { key: ApiKey::LeaderAndIsr as i16, min: 0, max: 7 },
    Advertised { key: ApiKey::StopReplica as i16, min: 0, max: 4 },
    Advertised { key: ApiKey::UpdateMetadata as i16, min: 0, max: 8 },
    Advertised { key: ApiKey::ControlledShutdown as i16, min: 2, max: 3 },
    Advertised { key: ApiKey::AlterPartition as i16, min: 0, max: 3 },
    Advertised { key: ApiKey::AllocateProducerIds as i16, min: 0, max: 0 },
    Advertised { key: ApiKey::BrokerRegistration as i16, min: 0, max: 0 },
];

/// librdkafka detects broker features by Produce version 0 (KAFKA-18659), so it is advertised. Versions 0 to 2 are
/// still rejected.
const PRODUCE_ADVERTISED_MIN: i16 = 0;

/// The first version of OffsetCommit and OffsetFetch that identifies topics by ID (KIP-848).
pub const OFFSET_TOPIC_IDS_FROM: i16 = 10;
/// The first version of TxnOffsetCommit that identifies topics by ID (KIP-1319).
pub const TXN_OFFSET_TOPIC_IDS_FROM: i16 = 6;

/// The quorum's own RPCs, which only controller listeners serve and no listener advertises.
///
/// The bodies are protobuf messages. Requests have header version 1, responses header version 0.
pub mod quorum {
    /// Requests a vote or a pre-vote.
    pub const VOTE: i16 = 20_000;
    /// Replicates entries, or serves as a heartbeat.
    pub const APPEND_ENTRIES: i16 = 20_001;
    /// Transfers one chunk of a snapshot.
    pub const INSTALL_SNAPSHOT: i16 = 20_002;
    /// Transfers leadership.
    pub const TRANSFER_LEADER: i16 = 20_003;
    /// The only version of these RPCs.
    pub const VERSION: i16 = 0;

    /// Whether `key` is in the range reserved for these RPCs.
    pub const fn is_private(key: i16) -> bool {
        20_000 <= key && key < 20_100
    }
}

impl Api {
    /// Builds a row of the table at compile time.
    const fn new(
        key: ApiKey,
        name: &'static str,
        min: i16,
        max: i16,
        listeners: Listeners,
        service: Service,
    ) -> Self {
        let known = key.versions();
        assert!(*known.start() <= min && min <= max && max <= *known.end(), "a served version has no schema");
        Self { key, name, min, max, flexible_from: key.flexible_from(), listeners, service }
    }

    /// The served API with this key.
    pub fn of(key: ApiKey) -> Option<&'static Self> {
        Self::of_number(key as i16)
    }

    /// The served API with this numeric key.
    pub fn of_number(key: i16) -> Option<&'static Self> {
        SERVED.iter().find(|api| api.key as i16 == key)
    }

    /// Whether brokers forward the API to the active controller (KIP-590).
    pub fn is_forwarded(&self) -> bool {
        self.service == Service::Controller && self.listeners == Listeners::Both
    }

    /// Whether `version` is served.
    pub const fn serves(&self, version: i16) -> bool {
        self.min <= version && version <= self.max
    }

    /// The highest version that Kastle's own clients negotiate.
    pub const fn client_max(&self) -> i16 {
        match self.key {
            // These clients identify topics by name. Only a consumer's commit also has the IDs, and exceeds this limit.
            ApiKey::OffsetCommit | ApiKey::OffsetFetch => OFFSET_TOPIC_IDS_FROM - 1,
            ApiKey::TxnOffsetCommit => TXN_OFFSET_TOPIC_IDS_FROM - 1,
            // In version 5, older Kastle brokers leave out the tagged field of `crate::upload_stalls`.
            ApiKey::DescribeLogDirs => 4,
            _ => self.max,
        }
    }
}

/// The entries of a listener's ApiVersions response.
pub fn advertised(kind: ListenerKind) -> impl Iterator<Item = Advertised> {
    SERVED.iter().filter(move |api| api.listeners.include(kind)).map(|api| {
        let min = if api.key == ApiKey::Produce { PRODUCE_ADVERTISED_MIN } else { api.min };
        Advertised { key: api.key as i16, min, max: api.max }
    })
}

/// Kafka's name for an API, or its number if it is unknown.
pub fn name(key: i16) -> String {
    match ApiKey::try_from(key) {
        Ok(known) => format!("{known:?}"),
        Err(()) => format!("API {key}"),
    }
}

/// Sorts the table by key at compile time.
const fn sorted<const N: usize>(mut apis: [Api; N]) -> [Api; N] {
    let mut index = 1;
    while index < N {
        if index > 0 && apis[index - 1].key as i16 > apis[index].key as i16 {
            apis.swap(index - 1, index);
            index -= 1;
        } else {
            index += 1;
        }
    }
    apis
}

#[cfg(test)]
mod tests {
    use super::{ApiKey, ListenerKind, SERVED, advertised};

    /// The versions that Kafka 4.4.0 advertises on a broker listener when a client metrics plugin is configured.
    const KAFKA: &str = "0:0-13 1:4-18 2:1-11 3:0-13 8:2-10 9:1-10 10:0-6 11:0-9 12:0-4 13:0-5 14:0-5 15:0-6 16:0-5 \
        17:0-1 18:0-5 19:2-7 20:1-6 21:0-2 22:0-5 23:2-4 24:0-5 25:0-4 26:0-5 27:1-2 28:0-6 29:1-3 30:1-3 31:1-3 32:1-4 \
        33:0-2 34:1-2 35:1-5 36:0-2 37:0-3 38:1-3 39:1-2 40:1-2 41:1-3 42:0-3 43:0-2 44:0-1 45:0-1 46:0-0 47:0-0 48:0-1 \
        49:0-1 50:0-0 51:0-0 55:0-2 57:0-2 60:0-2 61:0-0 64:0-0 65:0-0 66:0-2 68:0-1 69:0-1 71:0-0 72:0-0 74:0-1 75:0-0 76:1-1 77:1-1 \
        78:1-2 79:1-2 80:0-1 81:0-0 83:0-0 84:0-0 85:0-1 86:0-0 87:0-1 88:0-1 89:0-1 90:0-1 91:0-0 92:0-0 93:0-0 94:0-0";

    #[test]
    fn a_broker_advertises_the_same_versions_as_kafka() {
        let entries =
            advertised(ListenerKind::Broker).map(|api| format!("{}:{}-{}", api.key, api.min, api.max));
        assert_eq!(entries.collect::<Vec<_>>(), KAFKA.split_whitespace().collect::<Vec<_>>());
    }

    #[test]
    fn each_api_has_one_row_and_the_rows_are_in_key_order() {
        assert!(SERVED.is_sorted_by(|one, next| (one.key as i16) < next.key as i16));
    }

    #[test]
    fn a_controller_does_not_advertise_broker_apis() {
        let keys: Vec<i16> = advertised(ListenerKind::Controller).map(|api| api.key).collect();
        assert!(!keys.contains(&(ApiKey::Produce as i16)));
        assert!(keys.contains(&(ApiKey::Envelope as i16)));
    }
}
