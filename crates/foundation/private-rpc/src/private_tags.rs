//! The tagged fields that carry Kastle's own requests and responses inside Kafka's.
//!
//! DescribeCluster carries two kinds of private requests. Add a new one as an operation of [`DIAGNOSIS`], which has a
//! schema and error codes. [`CONSOLE`] gets no new requests: it has the three that nodes of version 0.3 also use.

model::private_tags! {
    /// A request to one node, and its response ([`crate::diagnosis`]).
    pub DIAGNOSIS: i32 = 0x4b44 in ["DescribeClusterRequest", "DescribeClusterResponse"];
    /// A JSON request of a web console to another node, and its response (`server/src/console_protocol.rs`).
    pub CONSOLE: i32 = 0x4b55 in ["DescribeClusterRequest", "DescribeClusterResponse"];
    /// Requests the status of the balancer in place of the reassignments, and returns it.
    pub BALANCER_STATUS: i32 = 0x4b42 in ["ListPartitionReassignmentsRequest", "ListPartitionReassignmentsResponse"];
    /// A restore or a purge. Its request is one that brokers forward to the active controller.
    pub TRASH_CHANGE: i32 = 0x4b54 in ["DeleteTopicsRequest"];
    /// A change of a mirror, carried in the same way.
    pub MIRROR_CHANGE: i32 = 0x4b4e in ["DeleteTopicsRequest"];
    /// A reservation of schema IDs, carried in the same way.
    pub SCHEMA_ID_RESERVATION: i32 = 0x4b4f in ["DeleteTopicsRequest"];
}
