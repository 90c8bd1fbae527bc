//! `kastle topics offsets NAME`: shows each partition's log start offset, local log start offset, end of the
//! uploaded range, and high watermark.

use clap::Args;
use client::ClusterClient;
use client::topics::logs::tier_offsets;
use serde_json::json;

use crate::connection::ConnectionArguments;
use crate::failure::CommandResult;
use crate::output;

#[derive(Args)]
pub struct Arguments {
    /// Topic name.
    name: String,
    #[command(flatten)]
    pub target: ConnectionArguments,
}

pub async fn run(mut cluster: ClusterClient, arguments: &Arguments) -> CommandResult {
    let offsets = tier_offsets(&mut cluster, &arguments.name).await?;
    let rows = offsets
        .into_iter()
        .map(|(partition, it)| (partition, [it.start, it.local_start, it.remote_end, it.end]));
    let to_json = |(partition, [start, local, copied, end]): (i32, [i64; 4])| {
        json!({
            "partition": partition, "start": start, "local": local, "copied": copied, "end": end,
        })
    };
    let line = |(partition, offsets): (i32, [i64; 4])| {
        std::iter::once(partition.to_string()).chain(offsets.map(|offset| offset.to_string())).collect()
    };
    let header = ["PARTITION", "START", "LOCAL", "COPIED", "END"];
    output::json_or_table(arguments.target.json, rows, to_json, &header, line)
}
