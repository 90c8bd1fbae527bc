//! `kastle mirrors verify`: has each leader compare its records with the source's.

use clap::Args;
use client::ClusterClient;
use mirror::status::by_topic;
use private_rpc::diagnosis::{MirrorPartitionStatus, MirrorRequest, MirrorVerification};
use serde_json::json;

use super::selection::Selection;
use crate::failure::{CommandResult, Failure, print_line};
use crate::output;
use crate::progress::Progress;

#[derive(Args)]
pub struct Arguments {
    #[command(flatten)]
    pub selection: Selection,
}

/// The result for one topic.
#[derive(Default)]
struct Verified {
    topic: String,
    records: i64,
    unmatched: i64,
    differences: Vec<String>,
}

pub async fn run(mut cluster: ClusterClient, Arguments { selection }: &Arguments) -> CommandResult {
    let status = selection.status(&mut cluster).await?;
    let progress = Progress::items(
        "comparing offsets",
        status.partitions.iter().map(|it| it.end_offset.max(0).unsigned_abs()).sum(),
    );
    let mut results = Vec::new();
    for partitions in by_topic(&status) {
        let mut verified = Verified { topic: partitions[0].topic.clone(), ..Verified::default() };
        for partition in partitions {
            verify(&mut cluster, (selection, partition), &mut verified, &progress).await?;
        }
        results.push(verified);
    }
    drop(progress);
    output::json_or_table(
        selection.target.json,
        &results,
        |it| json!({"topic": it.topic, "equal_records": it.records, "compacted_records": it.unmatched, "differences": it.differences}),
        &["TOPIC", "EQUAL-RECORDS", "COMPACTED", "DIFFERENCES"],
        |it| {
            vec![
                it.topic.clone(),
                it.records.to_string(),
                it.unmatched.to_string(),
                it.differences.len().to_string(),
            ]
        },
    )?;
    let differences = Vec::from_iter(results.iter().flat_map(|it| &it.differences));
    differences.iter().filter(|_| !selection.target.json).try_for_each(print_line)?;
    // The differences are printed already; only the exit status remains.
    if differences.is_empty() { Ok(()) } else { Err(Failure::rejected("")) }
}

async fn verify(
    cluster: &mut ClusterClient,
    (selection, partition): (&Selection, &MirrorPartitionStatus),
    verified: &mut Verified,
    progress: &Progress,
) -> CommandResult {
    let name = format!("{}-{}", partition.topic, partition.partition);
    if partition.leader < 0 {
        return Err(Failure::rejected(format!(
            "cannot verify {name}: it has no leader; run `kastle doctor`"
        )));
    }
    let mut request = MirrorRequest {
        topics: vec![partition.topic.clone()],
        partition: partition.partition,
        ..selection.request(false)
    };
    loop {
        let response =
            client::mirrors::verify(cluster, partition.leader, &request, &format!("verify {name}")).await;
        let MirrorVerification { next_offset, end_offset, records, unmatched, difference } = response?;
        progress.advance((next_offset - request.offset).max(0).unsigned_abs());
        (request.offset, verified.records, verified.unmatched) =
            (next_offset, verified.records + records, verified.unmatched + unmatched);
        if !difference.is_empty() {
            verified.differences.push(format!("{name}: {difference}"));
            return Ok(());
        }
        // The log may grow faster than it is compared.
        if next_offset >= end_offset || (0..=next_offset).contains(&partition.end_offset) {
            return Ok(());
        }
    }
}
