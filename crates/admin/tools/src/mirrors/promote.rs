//! `kastle mirrors promote` and `kastle mirrors failover`.

use std::time::Duration;

use clap::Args;
use client::groups::{description, observe};
use client::{ClusterClient, FanOut};
use mirror::status::{Summary, by_topic, is_copying, state, topics_with};
use private_rpc::diagnosis::{MirrorPartitionStatus, MirrorStatus};
use private_rpc::operations::MirrorAction;
use record_schemas::metadata::MirrorState;
use tokio::time::{Instant, sleep};

use super::describe::duration;
use super::selection::{POLL_INTERVAL, Selection};
use super::state::print;
use crate::change::{ChangeArguments, describe_names};
use crate::failure::{CommandResult, Failure, print_note};
use crate::output::count;
use crate::progress::Progress;
use crate::units::{now_ms, parse_duration_or_seconds};

/// The wait for the leaders to make the topics writable, which goes on without the command.
const COMPLETION_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Args)]
pub struct Arguments {
    /// Longest wait for the source's clients to stop and for the copy to complete. The mirror continues after it.
    #[arg(long, value_name = "DURATION", default_value = "2m", value_parser = parse_duration_or_seconds)]
    timeout: Duration,
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    pub selection: Selection,
}

#[derive(Args)]
pub struct FailoverArguments {
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    pub selection: Selection,
}

pub async fn promote(
    mut cluster: ClusterClient,
    Arguments { timeout, change, selection }: &Arguments,
) -> CommandResult {
    let (mut status, name) = (selection.status(&mut cluster).await?, &selection.name);
    change.confirm(&format!(
        "Stop copying {}, and accept writes?",
        describe_names("topic", &topics_with(&status, is_copying))
    ))?;
    let (request, action) = (selection.request(change.dry_run), format!("promote mirror {name}"));
    let (progress, deadline) = (Progress::spinner("checking the source"), Instant::now() + *timeout);
    let response = loop {
        let response = client::mirrors::promote(&mut cluster, &request).await?;
        match response.blockers.first() {
            Some(blocker) if !change.dry_run && Instant::now() < deadline => progress.set_message(blocker),
            _ => break response,
        }
        sleep(POLL_INTERVAL).await;
        status = selection.status(&mut cluster).await?;
    };
    drop(progress);
    response.notes.iter().chain(&response.blockers).for_each(print_note);
    if !response.blockers.is_empty() {
        return Err(Failure::rejected(format!(
            "cannot {action} yet; it continues to copy, and the topics stay read-only"
        )));
    }
    let mut cluster = warn_of_members(cluster, &status).await;
    complete(&mut cluster, selection, *change, &status).await
}

/// Names the local groups that read the topics already. A member never fetches its synced offset again.
async fn warn_of_members(cluster: ClusterClient, status: &MirrorStatus) -> ClusterClient {
    let (mut brokers, topics) = (FanOut::sequential(cluster), topics_with(status, is_copying));
    // A promotion needs no access to the groups.
    let ids = Vec::from_iter(observe::listing(&mut brokers).await.unwrap_or_default().into_keys());
    for id in description::consuming(&mut brokers.client, &ids, &topics).await.unwrap_or_default() {
        print_note(format_args!(
            "group '{id}' already has members here, which continue from their own positions"
        ));
    }
    brokers.client
}

pub async fn fail_over(
    mut cluster: ClusterClient,
    FailoverArguments { change, selection }: &FailoverArguments,
) -> CommandResult {
    let status = selection.status(&mut cluster).await?;
    by_topic(&status).filter(|all| is_copying(&all[0])).for_each(|all| print_note(losses(all)));
    print_note(match status.offsets_synced_at {
        ..0 => "group offsets may not have been synced; a group without any starts at its auto.offset.reset"
            .to_owned(),
        time => format!("the group offsets are those of {} ago", duration(Some(now_ms() - time))),
    });
    status.notes.iter().for_each(print_note);
    let topics = describe_names("topic", &topics_with(&status, is_copying));
    let question =
        format!("Records that are not copied yet stay behind. Stop copying {topics}, and accept writes?");
    change.require_confirmation(&format!("fail over {topics}"), &question)?;
    let action = format!("fail over mirror {}", selection.name);
    client::mirrors::change(
        &mut cluster,
        MirrorAction::FailOver,
        &selection.request(change.dry_run),
        &action,
    )
    .await?;
    complete(&mut cluster, selection, *change, &status).await
}

/// Describes what the failover of a topic leaves behind.
fn losses(partitions: &[MirrorPartitionStatus]) -> String {
    let summary = Summary::of(partitions);
    let lag = match summary.last_contact {
        Some((lag, contact)) => format!(
            "the lag was {} at the last contact, {} ago",
            count(lag, "offset"),
            duration(Some(now_ms() - contact))
        ),
        None => "the lag is unknown".to_owned(),
    };
    let aborted = match summary.open_transactions {
        0 => String::new(),
        open => format!("; {} will be aborted", count(open, "open transaction")),
    };
    let missed = match partitions.iter().map(|it| it.missed_offsets).sum::<i64>() {
        0 => String::new(),
        missed => format!("; the copy has missed {}", count(missed, "offset")),
    };
    format!("{}: {lag}{missed}{aborted}", partitions[0].topic)
}

async fn complete(
    cluster: &mut ClusterClient,
    selection: &Selection,
    change: ChangeArguments,
    before: &MirrorStatus,
) -> CommandResult {
    let is_read_only = |it: &MirrorPartitionStatus| state(it) != MirrorState::Promoted;
    if !change.dry_run {
        let _progress = Progress::spinner("ending the source's transactions");
        let status = selection.wait_for(cluster, COMPLETION_TIMEOUT, |it| !is_read_only(it)).await?;
        let waiting = topics_with(&status, is_read_only);
        if !waiting.is_empty() {
            return Err(Failure::rejected(format!(
                "the promotion of {} completes once each partition has a leader and min.insync.replicas; run `kastle doctor`",
                describe_names("topic", &waiting)
            )));
        }
    }
    print(selection, change, change.verb("promoted", "would promote"), &topics_with(before, is_read_only))
}
