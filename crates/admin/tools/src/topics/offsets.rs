//! `kastle topics offsets NAME`: shows each partition's log start offset, local log start offset, end of the
//! uploaded range, and high watermark.

use clap::Args;
use client::ClusterClient;
use client::topics::logs::tier_offsets;
use serde_json::{Value, json};

use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::CommandResult;
use crate::output;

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
    let offsets = tier_offsets(&mut cluster, &arguments.name).await?;
    let rows = offsets
        .into_iter()
        .map(|(partition, it)| (partition, [it.start, it.local_start, it.remote_end, it.end]));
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
