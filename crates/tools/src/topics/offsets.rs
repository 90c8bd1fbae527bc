//! `kastle topics offsets NAME`: shows each partition's log start offset, local log start offset, end of the
//! uploaded range, and high watermark.

use std::collections::BTreeMap;

use clap::Args;
use model::ErrorCode;
use serde_json::{Value, json};
use wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use wire::messages::{BrokerId, ListOffsetsRequest, topic};

use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::CommandResult;
use crate::legacy::response_error;
use crate::output;
use client::{ClusterClient, Destination};

/// The special ListOffsets timestamp of each column.
const START: i64 = -2;
const LOCAL: i64 = -4;
const TIERED: i64 = -5;
const END: i64 = -1;

#[derive(Args)]
pub struct Arguments {
    /// Topic name.
    name: String,
    #[command(flatten)]
    target: ConnectionArguments,
}

pub fn run(arguments: &Arguments) -> CommandResult {
    run_with_client(&arguments.target, |cluster| show(cluster, arguments))
}

async fn show(mut cluster: ClusterClient, arguments: &Arguments) -> CommandResult {
    let leaders = cluster.partitions(&arguments.name, false).await?.leaders;
    let mut columns = Vec::new();
    for time in [START, LOCAL, TIERED, END] {
        columns.push(list_offsets(&mut cluster, &arguments.name, &leaders, time).await?);
    }
    let row = |partition: &i32| {
        let [start, local, tiered, end] =
            [0, 1, 2, 3].map(|at| columns[at].get(partition).copied().unwrap_or(-1));
        // The broker returns the last offset in remote storage; the column shows the next one.
        (*partition, [start, local, if tiered < 0 { start } else { tiered + 1 }, end])
    };
    let rows = leaders.keys().map(row);
    if arguments.target.json {
        let objects = rows.map(|(partition, [start, local, copied, end])| {
            json!({ "partition": partition, "start": start, "local": local, "copied": copied, "end": end })
        });
        return output::json(&Value::Array(objects.collect()));
    }
    let line = |(partition, offsets): (i32, [i64; 4])| {
        std::iter::once(partition.to_string()).chain(offsets.map(|offset| offset.to_string())).collect()
    };
    output::table(&["PARTITION", "START", "LOCAL", "COPIED", "END"], rows.map(line).collect())
}

/// Fetches one column from the partitions' leaders.
async fn list_offsets(
    cluster: &mut ClusterClient,
    name: &str,
    leaders: &BTreeMap<i32, i32>,
    time: i64,
) -> CommandResult<BTreeMap<i32, i64>> {
    let mut offsets = BTreeMap::new();
    for (&partition, &leader) in leaders {
        let entry = ListOffsetsPartition::default().with_partition_index(partition).with_timestamp(time);
        let entry = ListOffsetsTopic::default().with_name(topic(name)).with_partitions(vec![entry]);
        let request = ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![entry]);
        let response = cluster.call(Destination::Node(leader), request).await?;
        for result in response.topics.into_iter().flat_map(|topic| topic.partitions) {
            let code = ErrorCode::from_code(result.error_code);
            if code.is_error() {
                return Err(response_error(&format!("find the offsets of {name}-{partition}"), code, None));
            }
            offsets.insert(partition, result.offset);
        }
    }
    Ok(offsets)
}
