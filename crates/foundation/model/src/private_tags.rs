//! All tagged fields (KIP-482) that Kastle adds to Kafka's requests, responses and stored records. Kafka ignores them.
//!
//! Code uses the constants, and the schemas in `proto` use their names. A released tag never changes its number or its
//! meaning. `tests/codegen/tests/private_tags.rs` checks that no two fields of a struct share a tag.
//!
//! DescribeCluster carries two kinds of private requests. Add a new one as an operation of [`DIAGNOSIS`], which has a
//! schema and error codes. [`CONSOLE`] gets no new requests: it has the three that nodes of version 0.3 also use.

/// The lowest private tag. Kafka numbers the tags of each struct from 0.
pub const TAG_MIN: u32 = 9000;

/// One entry of the list.
#[derive(Debug, PartialEq, Eq)]
pub struct PrivateTag {
    /// The name of its constant.
    pub name: &'static str,
    /// Its number.
    pub tag: u32,
    /// The structs that have the field: `Record`, `Message` or `Message.NestedStruct`.
    pub structs: &'static [&'static str],
}

macro_rules! private_tags {
    ($($(#[$doc:meta])* $name:ident: $type:ty = $tag:literal in $structs:expr;)*) => {
        $($(#[$doc])* pub const $name: $type = $tag;)*

        /// Every private tag.
        pub const ALL: &[PrivateTag] = &[$(PrivateTag { name: stringify!($name), tag: $tag, structs: &$structs }),*];
    };
}

private_tags! {
    // Requests and responses.

    /// A request to one node, and its response (`private_rpc::diagnosis`).
    DIAGNOSIS: i32 = 0x4b44 in ["DescribeClusterRequest", "DescribeClusterResponse"];
    /// A JSON request of a web console to another node, and its response (`server/src/console_protocol.rs`).
    CONSOLE: i32 = 0x4b55 in ["DescribeClusterRequest", "DescribeClusterResponse"];
    /// The causes of a group's rebalances (`private_rpc::rebalances`).
    REBALANCES: i32 = 0x4b53 in [
        "DescribeGroupsRequest",
        "DescribeGroupsResponse.DescribedGroup",
        "ConsumerGroupDescribeRequest",
        "ConsumerGroupDescribeResponse.DescribedGroup",
        "ShareGroupDescribeRequest",
        "ShareGroupDescribeResponse.DescribedGroup",
        "StreamsGroupDescribeRequest",
        "StreamsGroupDescribeResponse.DescribedGroup",
    ];
    /// Requests the status of the balancer in place of the reassignments, and returns it.
    BALANCER_STATUS: i32 = 0x4b42 in ["ListPartitionReassignmentsRequest", "ListPartitionReassignmentsResponse"];
    /// A restore or a purge. Its request is one that brokers forward to the active controller.
    TRASH_CHANGE: i32 = 0x4b54 in ["DeleteTopicsRequest"];
    /// A change of a mirror, carried in the same way.
    MIRROR_CHANGE: i32 = 0x4b4e in ["DeleteTopicsRequest"];
    /// A reservation of schema IDs, carried in the same way.
    SCHEMA_ID_RESERVATION: i32 = 0x4b4f in ["DeleteTopicsRequest"];
    /// The retention of the broker's trash.
    TRASH_RETENTION: i32 = 0x4b54 in ["BrokerRegistrationRequest"];
    /// The logs that a broker found when it started (`wire::inventory`).
    INVENTORY_LOGS: i32 = 0x4b49 in ["BrokerRegistrationRequest"];
    /// The broker's previous epoch, and its damaged logs.
    INVENTORY_DAMAGE: i32 = 0x4b4a in ["BrokerRegistrationRequest"];
    /// The ends of the broker's logs.
    INVENTORY_ENDS: i32 = 0x4b4b in ["BrokerRegistrationRequest"];
    /// Marks a log as non-empty.
    HAS_RECORDS: i32 = 0x4b49 in ["AssignReplicasToDirsRequest.PartitionData"];
    /// The leader epoch of each partition of the topic, four bytes each (`wire::markers`).
    MARKER_EPOCHS: i32 = 0x4b4c in ["WriteTxnMarkersRequest.WritableTxnMarkerTopic"];
    /// The coordinator's attempt number, eight bytes.
    MARKER_ATTEMPT: i32 = 0x4b4d in ["WriteTxnMarkersRequest.WritableTxnMarkerTopic"];
    /// Stalled uploads of tiered topics (`wire::upload_stalls`).
    UPLOAD_STALLS: i32 = 9998 in ["DescribeLogDirsRequest", "DescribeLogDirsResponse"];
    /// The size of a partition in remote storage (`wire::remote_sizes`).
    REMOTE_SIZE: i32 = 9998 in ["DescribeLogDirsResponse.DescribeLogDirsPartition"];
    /// One of Kafka's fields, in the versions before the one that introduced it.
    BACKPORT: i32 = 9999 in [
        "AddRaftVoterRequest",
        "DescribeShareGroupOffsetsResponse.DescribeShareGroupOffsetsResponsePartition",
        "WriteTxnMarkersRequest.WritableTxnMarker",
    ];
    /// The first alias of a forwarded request's principal. Further aliases have the next tags.
    PRINCIPAL_ALIAS_FIRST: u32 = 10_000 in ["DefaultPrincipalData"];
    /// The last possible alias.
    PRINCIPAL_ALIAS_LAST: u32 = 10_007 in ["DefaultPrincipalData"];

    // Stored records.

    /// The retention of the broker's trash.
    BROKER_TRASH_RETENTION: u32 = 9000 in ["RegisterBrokerRecord"];
    /// The origin of a restored topic.
    TOPIC_ORIGIN: u32 = 9000 in ["TopicRecord"];
    /// The details of a deletion that moves the topic to the trash.
    TOPIC_DELETION: u32 = 9000 in ["RemoveTopicRecord"];
    /// The new state of a deleted topic.
    DELETED_TOPIC: u32 = 9000 in ["NoOpRecord"];
    /// A purge of the trash.
    TRASH_PURGE: u32 = 9001 in ["NoOpRecord"];
    /// The new definitions of mirrors.
    MIRRORS: u32 = 9002 in ["NoOpRecord"];
    /// The new states of mirrored topics.
    MIRRORED_TOPICS: u32 = 9003 in ["NoOpRecord"];
    /// The new states of mirrored partitions.
    MIRRORED_PARTITIONS: u32 = 9004 in ["NoOpRecord"];
    /// The highest IDs of the schema registry.
    SCHEMA_IDS: u32 = 9005 in ["NoOpRecord"];
    /// The cause of a change.
    CAUSE: u32 = 9000 in ["PartitionChangeRecord", "BrokerRegistrationChangeRecord"];
    /// The broker that the cause refers to.
    CAUSE_BROKER: u32 = 9001 in ["PartitionChangeRecord"];
    /// The logs that an unclean election compared.
    COMPARED_LOGS: u32 = 9002 in ["PartitionChangeRecord"];
    /// The logs that a quorum recovery found.
    RECOVERED_LOGS: u32 = 9003 in ["PartitionRecord", "PartitionChangeRecord"];
    /// The leader epoch of the last unclean election.
    UNCLEAN_EPOCH: u32 = 9004 in ["PartitionRecord"];
    /// A restore of the partition from the trash.
    PARTITION_RESTORE: u32 = 9005 in ["PartitionRecord", "PartitionChangeRecord"];
    /// The balancer's last move of the partition.
    BALANCER_MOVE: u32 = 9006 in ["PartitionRecord", "PartitionChangeRecord"];
    /// The Raft position of a snapshot (`quorum/src/snapshot/file.rs`).
    SNAPSHOT_POSITION: u32 = 10_000 in ["SnapshotHeaderRecord"];
}
