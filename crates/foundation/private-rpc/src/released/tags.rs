//! The tagged fields of the released encodings.

model::private_tags! {
    /// A request to one node, and its response.
    pub(super) DIAGNOSIS: i32 = 0x4b44 in ["DescribeClusterRequest", "DescribeClusterResponse"];
    /// A JSON request of a web console to another node, and its response.
    pub(super) CONSOLE: i32 = 0x4b55 in ["DescribeClusterRequest", "DescribeClusterResponse"];
    /// Requests the status of the balancer in place of the reassignments, and returns it.
    pub(super) BALANCER_STATUS: i32 = 0x4b42 in ["ListPartitionReassignmentsRequest", "ListPartitionReassignmentsResponse"];
    /// A restore or a purge. Its request is one that brokers forward to the active controller.
    pub(super) TRASH_CHANGE: i32 = 0x4b54 in ["DeleteTopicsRequest"];
    /// A change of a mirror, carried in the same way.
    pub(super) MIRROR_CHANGE: i32 = 0x4b4e in ["DeleteTopicsRequest"];
    /// A reservation of schema IDs, carried in the same way.
    pub(super) SCHEMA_ID_RESERVATION: i32 = 0x4b4f in ["DeleteTopicsRequest"];
}
