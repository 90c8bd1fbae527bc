//! `kastle mirrors pause`, `resume` and `delete`.

use std::time::Duration;

use clap::Args;
use client::groups::{description, observe, reset};
use client::offsets::{NamedPartition, Offsets};
use client::{ClusterClient, FanOut};
use mirror::status::{is_copying, state, state_name, topics_with};
use private_rpc::diagnosis::{MirrorPartitionStatus, MirrorRequest, MirrorStatus};
use private_rpc::operations::MirrorAction;
use record_schemas::metadata::MirrorState;
use serde_json::json;

use super::selection::Selection;
use crate::change::{ChangeArguments, describe_names};
use crate::connection::ConnectionArguments;
use crate::failure::{CommandResult, Failure, print_note};

/// The wait for the leaders to apply a change, or to compare their logs again.
const APPLY_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Args)]
pub struct Arguments {
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    pub selection: Selection,
}

#[derive(Args)]
pub struct ResumeArguments {
    /// Move the records of failed partitions that the source lacks to the trash, and copy the source's instead.
    #[arg(long)]
    truncate: bool,
    #[command(flatten)]
    pub common: Arguments,
}

#[derive(Args)]
pub struct DeleteArguments {
    /// Name of the mirror.
    name: String,
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    pub target: ConnectionArguments,
}

pub async fn pause(mut cluster: ClusterClient, arguments: &Arguments) -> CommandResult {
    let Arguments { change, selection } = arguments;
    let topics = topics_with(&selection.status(&mut cluster).await?, is_copying);
    send(&mut cluster, MirrorAction::Pause, "pause", &selection.request(change.dry_run)).await?;
    selection
        .wait_for(&mut cluster, APPLY_TIMEOUT, |it| change.dry_run || state(it) != MirrorState::Mirroring)
        .await?;
    print(selection, *change, change.verb("paused", "would pause"), &topics)
}

pub async fn resume(
    cluster: ClusterClient,
    ResumeArguments { truncate: may_truncate, common }: &ResumeArguments,
) -> CommandResult {
    let mut brokers = FanOut::sequential(cluster);
    let Arguments { change, selection } = common;
    let status = selection.status(&mut brokers.client).await?;
    let has_failed = |it: &MirrorPartitionStatus| state_name(it) == "failed";
    if *may_truncate && status.partitions.iter().any(has_failed) {
        print_diverged(&status);
        truncate(&mut brokers, selection, &status, *change).await?;
    }
    let missed = topics_with(&status, |it| is_copying(it) && it.missed_offsets > 0);
    if !missed.is_empty() {
        print_note(format_args!("this dismisses the missed offsets of {}", describe_names("topic", &missed)));
    }
    send(&mut brokers.client, MirrorAction::Resume, "resume", &selection.request(change.dry_run)).await?;
    if !change.dry_run {
        let is_decided = |it: &MirrorPartitionStatus| {
            !is_copying(it) || (state_name(it) != "paused" && !it.needs_comparison)
        };
        let after = selection.wait_for(&mut brokers.client, APPLY_TIMEOUT, is_decided).await?;
        if let Some(problem) =
            mirror::problems::problems(&after).into_iter().find(|it| it.kind == "mirror-failed")
        {
            return Err(Failure::rejected(problem.message).with_hint(&problem.fix));
        }
    }
    print(selection, *change, change.verb("resumed", "would resume"), &topics_with(&status, is_copying))
}

pub async fn delete(
    mut cluster: ClusterClient,
    DeleteArguments { name, change, target }: &DeleteArguments,
) -> CommandResult {
    let request =
        MirrorRequest { name: name.clone(), is_dry_run: change.dry_run, ..MirrorRequest::default() };
    change.confirm(&format!("Delete mirror {name}? Its topics stay."))?;
    send(&mut cluster, MirrorAction::Delete, "delete", &request).await?;
    change.print_result(
        &format!("{} mirror {name}", change.verb("deleted", "would delete")),
        target.json.then(|| json!({"name": name})),
    )
}

/// Names the records of the failed partitions that the source lacks.
pub fn print_diverged(status: &MirrorStatus) {
    for it in status.partitions.iter().filter(|it| state_name(it) == "failed") {
        let last = if it.end_offset > it.diverged_at {
            (it.end_offset - 1).to_string()
        } else {
            "the end".to_owned()
        };
        print_note(format_args!(
            "{}-{}: offsets {} to {last} must be replaced by the source's",
            it.topic, it.partition, it.diverged_at
        ));
    }
}

/// Has those records removed, after a confirmation.
pub async fn truncate(
    brokers: &mut FanOut,
    selection: &Selection,
    status: &MirrorStatus,
    change: ChangeArguments,
) -> CommandResult {
    let question = "This may be the only copy of those records. Move them to the trash?";
    change.require_confirmation("move those records to the trash", question)?;
    let topics = topics_with(status, |it| state_name(it) == "failed");
    let request = MirrorRequest { truncates: true, topics, ..selection.request(change.dry_run) };
    if !change.dry_run {
        send(
            &mut brokers.client,
            MirrorAction::Resume,
            "truncate the topics of",
            &MirrorRequest { is_dry_run: true, ..request.clone() },
        )
        .await?;
        prepare_groups(brokers, status, &request.topics).await?;
    }
    send(&mut brokers.client, MirrorAction::Resume, "truncate the topics of", &request).await?;
    selection
        .wait_for(&mut brokers.client, APPLY_TIMEOUT, |it| change.dry_run || state_name(it) != "failed")
        .await
        .map(drop)
}

/// Makes groups read the records that replace those of the failed partitions. The coordinator lowers all offsets but a share group's.
async fn prepare_groups(brokers: &mut FanOut, status: &MirrorStatus, topics: &[String]) -> CommandResult {
    let failed = status.partitions.iter().filter(|it| state_name(it) == "failed");
    let limits =
        Offsets::from_iter(failed.map(|it| (NamedPartition::new(&it.topic, it.partition), it.diverged_at)));
    let groups = observe::listing(brokers).await?;
    brokers.check()?;
    let consuming =
        description::consuming(&mut brokers.client, &Vec::from_iter(groups.keys().cloned()), topics).await?;
    if !consuming.is_empty() {
        return Err(Failure::rejected(format!(
            "stop the members of {} first, or they would skip the new records",
            describe_names("group", &consuming)
        )));
    }
    for (id, _) in groups.iter().filter(|(_, (_, it))| it.protocol_type.as_str() == "share") {
        let mut starts = reset::current_offsets(&mut brokers.client, id, true).await?;
        starts.retain(|partition, start| {
            limits.get(partition).inspect(|limit| *start = (*start).min(**limit)).is_some()
        });
        if !starts.is_empty() {
            reset::apply(&mut brokers.client, id, true, &starts).await?;
        }
    }
    Ok(())
}

/// Prints that a change has affected `topics`.
pub fn print(selection: &Selection, change: ChangeArguments, verb: &str, topics: &[String]) -> CommandResult {
    let line = if topics.is_empty() {
        "no topic is left to change".to_owned()
    } else {
        format!("{verb} {}", describe_names("topic", topics))
    };
    change
        .print_result(&line, selection.target.json.then(|| json!({"name": selection.name, "topics": topics})))
}

async fn send(
    cluster: &mut ClusterClient,
    operation: MirrorAction,
    verb: &str,
    request: &MirrorRequest,
) -> CommandResult {
    client::mirrors::change(cluster, operation, request, &format!("{verb} mirror {}", request.name)).await?;
    Ok(())
}
