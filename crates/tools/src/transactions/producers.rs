//! Fetches the producer state of partitions with DescribeProducers (KIP-664).

use model::ErrorCode;
use wire::messages::DescribeProducersRequest;
use wire::messages::describe_producers_request::TopicRequest;
use wire::messages::describe_producers_response::{PartitionResponse, ProducerState};
use wire::messages::topic;

use crate::failure::CommandResult;
use crate::legacy::response_error;
use client::{ClusterClient, Destination};

/// Returns the active producers of each of these partitions, all of which `leader` must lead.
pub async fn describe(
    cluster: &mut ClusterClient,
    leader: i32,
    name: &str,
    partitions: Vec<i32>,
) -> CommandResult<Vec<(i32, Vec<ProducerState>)>> {
    let request_topic = TopicRequest::default().with_name(topic(name)).with_partition_indexes(partitions);
    let request = DescribeProducersRequest::default().with_topics(vec![request_topic]);
    let response = cluster.call(Destination::Node(leader), request).await?;
    let partitions = response.topics.into_iter().flat_map(|topic| topic.partitions);
    let results = partitions.map(|partition: PartitionResponse| {
        let (index, code) = (partition.partition_index, ErrorCode::from_code(partition.error_code));
        if code.is_error() {
            let action = format!("describe the producers of {name}-{index}");
            return Err(response_error(&action, code, partition.error_message.as_deref()));
        }
        Ok((index, partition.active_producers))
    });
    results.collect()
}
