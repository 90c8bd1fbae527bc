//! `kastle transactions abort`: writes an abort marker to one partition.
//!
//! Use it only for a hanging transaction, which its coordinator will never complete and which blocks
//! `read_committed` consumers. A transaction that is merely open is completed by its producer or by its
//! timeout.

use clap::Args;
use model::ErrorCode;
use serde_json::json;
use wire::messages::describe_producers_response::ProducerState;
use wire::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use wire::messages::{ProducerId, WriteTxnMarkersRequest, topic};

use crate::change::ChangeArguments;
use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, Failure};
use crate::legacy::{check, response_error, unexpected_response};
use crate::transactions::producers;
use client::{ClusterClient, Destination};

#[derive(Args)]
pub struct Arguments {
    /// Topic of the hanging transaction.
    #[arg(long)]
    topic: String,
    /// Partition of the hanging transaction.
    #[arg(long)]
    partition: i32,
    /// First offset of the transaction, as shown by find-hanging.
    #[arg(long, value_name = "OFFSET")]
    start_offset: i64,
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    target: ConnectionArguments,
}

pub fn run(arguments: &Arguments) -> CommandResult {
    run_with_client(&arguments.target, |cluster| abort(cluster, arguments))
}

async fn abort(mut cluster: ClusterClient, arguments: &Arguments) -> CommandResult {
    let Arguments { topic: name, partition, start_offset, change, target } = arguments;
    let action = format!("abort the transaction at offset {start_offset} of {name}-{partition}");
    let routes = cluster.partitions(name, false).await?;
    let Some(&leader) = routes.leaders.get(partition) else {
        return Err(response_error(&action, ErrorCode::UnknownTopicOrPartition, None));
    };
    let producers = producers::describe(&mut cluster, leader, name, vec![*partition]).await?;
    let mut open = producers.into_iter().flat_map(|(_, producers)| producers);
    let Some(producer) = open.find(|producer| producer.current_txn_start_offset == *start_offset) else {
        return Err(Failure::rejected(format!(
            "cannot {action}: no open transaction starts at that offset; see `kastle transactions \
             find-hanging`"
        )));
    };
    let (id, epoch) = (producer.producer_id.0, producer.producer_epoch);
    let transaction =
        format!("{name}-{partition} from offset {start_offset} on, of producer {id} epoch {epoch}");
    change.confirm(&format!("Abort the transaction in {transaction}, and discard its records?"))?;
    if !change.dry_run {
        write_abort_marker(&mut cluster, leader, name, *partition, &producer).await?;
    }
    let aborted = json!({
        "topic": name, "partition": partition, "startOffset": start_offset, "producerId": id,
        "producerEpoch": epoch,
    });
    let line = format!("{}: {transaction}", change.verb("aborted", "would abort"));
    change.print_result(&line, target.json.then_some(aborted))
}

/// Aborts the open transaction of `producer` in a partition that `leader` leads.
pub async fn write_abort_marker(
    cluster: &mut ClusterClient,
    leader: i32,
    name: &str,
    partition: i32,
    producer: &ProducerState,
) -> CommandResult {
    let request = marker(name, partition, producer);
    let response = cluster.call(Destination::Node(leader), request).await?;
    let topics = response.markers.iter().flat_map(|marker| &marker.topics);
    let Some(written) = topics.flat_map(|topic| &topic.partitions).next() else {
        return Err(unexpected_response());
    };
    let start_offset = producer.current_txn_start_offset;
    let action = format!("abort the transaction at offset {start_offset} of {name}-{partition}");
    check(&action, written.error_code, None)
}

/// Builds the abort marker as Kafka's tool does: with the partition's last known coordinator epoch, or 0.
fn marker(name: &str, partition: i32, producer: &ProducerState) -> WriteTxnMarkersRequest {
    let marker_topic =
        WritableTxnMarkerTopic::default().with_name(topic(name)).with_partition_indexes(vec![partition]);
    let marker = WritableTxnMarker::default()
        .with_producer_id(ProducerId(producer.producer_id.0))
        .with_producer_epoch(i16::try_from(producer.producer_epoch).unwrap_or(i16::MAX))
        .with_transaction_result(false)
        .with_coordinator_epoch(producer.coordinator_epoch.max(0))
        .with_topics(vec![marker_topic]);
    WriteTxnMarkersRequest::default().with_markers(vec![marker])
}
