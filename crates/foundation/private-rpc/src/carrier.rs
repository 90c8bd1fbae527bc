//! The Kafka messages whose tagged fields carry operations. Kafka ignores the field, and neither request changes anything.
//!
//! Every listener serves DescribeCluster. Brokers forward ListPartitionReassignments to the active controller, and its
//! response can say NOT_CONTROLLER.

use wire::messages::{
    DescribeClusterRequest, DescribeClusterResponse, ListPartitionReassignmentsRequest,
    ListPartitionReassignmentsResponse, RequestKind, ResponseKind, text,
};

model::private_tags! {
    /// A request or a reply in the standard encoding.
    pub(crate) OPERATION: i32 = 0x4b50 in [
        "DescribeClusterRequest",
        "DescribeClusterResponse",
        "ListPartitionReassignmentsRequest",
        "ListPartitionReassignmentsResponse",
    ];
}

pub(crate) fn node_request(tag: i32, field: Vec<u8>) -> RequestKind {
    DescribeClusterRequest::default().with_unknown_tagged_field(tag, field.into()).into()
}

/// Returns a response without the list of nodes.
pub(crate) fn node_response(cluster_id: &str, tag: i32, field: Vec<u8>) -> ResponseKind {
    let response = DescribeClusterResponse::default().with_cluster_id(text(cluster_id));
    response.with_unknown_tagged_field(tag, field.into()).into()
}

pub(crate) fn controller_request(tag: i32, field: Vec<u8>) -> RequestKind {
    let request = ListPartitionReassignmentsRequest::default().with_topics(Some(Vec::new()));
    request.with_unknown_tagged_field(tag, field.into()).into()
}

pub(crate) fn controller_response(tag: i32, field: Vec<u8>) -> ResponseKind {
    let response = ListPartitionReassignmentsResponse::default().with_error_message(None);
    response.with_unknown_tagged_field(tag, field.into()).into()
}
