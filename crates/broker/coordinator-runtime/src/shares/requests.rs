//! A common interface for the five share state APIs.
//!
//! Their messages have the same structure (a group, topics and partitions), and differ only in the
//! per-partition data.

use model::{ErrorCode, TopicId};
use wire::messages::{
    DeleteShareGroupStateRequest, InitializeShareGroupStateRequest, ReadShareGroupStateRequest,
    ReadShareGroupStateSummaryRequest, RequestKind, ResponseKind, WriteShareGroupStateRequest,
    delete_share_group_state_request, delete_share_group_state_response, from_wire_uuid,
    initialize_share_group_state_request, initialize_share_group_state_response,
    read_share_group_state_request, read_share_group_state_response, read_share_group_state_summary_request,
    read_share_group_state_summary_response, text, to_wire_uuid, write_share_group_state_request,
    write_share_group_state_response,
};

/// The per-partition data of a share state request.
pub trait ShareStateRequest: Clone + Send + Sync + 'static {
    /// The per-partition data of the response.
    type PartitionResult: Send + 'static;

    /// The API version to send.
    const VERSION: i16;

    /// Returns the partition index.
    fn partition(&self) -> i32;

    /// Builds a request for the given partitions of a group.
    fn build_request<'a>(group: &str, partitions: impl Iterator<Item = (TopicId, &'a Self)>) -> RequestKind;

    /// Returns the topic, partition, error code and data of each partition in a response.
    fn parse_response(response: ResponseKind) -> Vec<(TopicId, i32, ErrorCode, Self::PartitionResult)>;
}

macro_rules! share_state_request {
    ($api:ident $version:expr, $request:ident, $request_module:ident $of_topic:ident, $response_module:ident) => {
        impl ShareStateRequest for $request_module::PartitionData {
            type PartitionResult = $response_module::PartitionResult;

            const VERSION: i16 = $version;

            fn partition(&self) -> i32 {
                self.partition
            }

            fn build_request<'a>(
                group: &str,
                partitions: impl Iterator<Item = (TopicId, &'a Self)>,
            ) -> RequestKind {
                let topics = partitions.map(|(topic, data)| {
                    $request_module::$of_topic::default()
                        .with_topic_id(to_wire_uuid(topic))
                        .with_partitions(vec![data.clone()])
                });
                $request::default().with_group_id(text(group)).with_topics(topics.collect()).into()
            }

            fn parse_response(
                response: ResponseKind,
            ) -> Vec<(TopicId, i32, ErrorCode, Self::PartitionResult)> {
                let ResponseKind::$api(response) = response else { return Vec::new() };
                let topics = response.results.into_iter().flat_map(|topic| {
                    let id = from_wire_uuid(topic.topic_id);
                    topic.partitions.into_iter().map(move |result| (id, result))
                });
                let read = topics.map(|(id, result)| {
                    (id, result.partition, ErrorCode::from_code(result.error_code), result)
                });
                read.collect()
            }
        }
    };
}

share_state_request! {
    InitializeShareGroupState 0, InitializeShareGroupStateRequest,
    initialize_share_group_state_request InitializeStateData, initialize_share_group_state_response
}
share_state_request! {
    ReadShareGroupState 0, ReadShareGroupStateRequest,
    read_share_group_state_request ReadStateData, read_share_group_state_response
}
share_state_request! {
    WriteShareGroupState 1, WriteShareGroupStateRequest,
    write_share_group_state_request WriteStateData, write_share_group_state_response
}
share_state_request! {
    DeleteShareGroupState 0, DeleteShareGroupStateRequest,
    delete_share_group_state_request DeleteStateData, delete_share_group_state_response
}
share_state_request! {
    ReadShareGroupStateSummary 1, ReadShareGroupStateSummaryRequest,
    read_share_group_state_summary_request ReadStateSummaryData, read_share_group_state_summary_response
}
