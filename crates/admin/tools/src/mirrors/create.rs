//! `kastle mirrors create`, `reverse` and `alter`.

use std::time::Duration;

use clap::Args;
use client::{ClusterClient, FanOut};
use mirror::option;
use mirror::status::{state_name, topics_with};
use private_rpc::diagnosis::{MirrorEntry, MirrorRequest, MirrorResponse};
use private_rpc::operations::MirrorAction;
use serde_json::json;

use super::describe::wait_for_copy;
use super::selection::Selection;
use super::settings::SettingArguments;
use super::state::{print_diverged, truncate};
use crate::change::{ChangeArguments, describe_names, is_interactive};
use crate::connection::ConnectionArguments;
use crate::failure::{CommandResult, Failure, print_line, print_note};
use crate::output::{self, count};
use crate::progress::Progress;

/// The wait for the leaders to compare their logs with the source's.
const COMPARISON_TIMEOUT: Duration = Duration::from_secs(300);

#[derive(Args)]
pub struct Arguments {
    /// Name of the new mirror.
    name: String,
    #[command(flatten)]
    settings: SettingArguments,
    /// Wait until the first copy is complete, and show its progress.
    #[arg(long)]
    wait: bool,
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    pub target: ConnectionArguments,
}

#[derive(Args)]
pub struct ReverseArguments {
    #[command(flatten)]
    pub common: Arguments,
    /// Move the records that the source lacks to the trash without asking. Until then, their partitions are not copied.
    #[arg(long)]
    truncate: bool,
}

#[derive(Args)]
pub struct AlterArguments {
    /// Name of the mirror.
    name: String,
    #[command(flatten)]
    settings: SettingArguments,
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    pub target: ConnectionArguments,
}

pub async fn create(mut cluster: ClusterClient, arguments: &Arguments) -> CommandResult {
    let response = send(&mut cluster, arguments, &arguments.request(false)?).await?;
    arguments.print(&response)?;
    arguments.finish(&mut cluster).await
}

pub async fn reverse(
    cluster: ClusterClient,
    ReverseArguments { common, truncate: may_truncate }: &ReverseArguments,
) -> CommandResult {
    let mut brokers = FanOut::sequential(cluster);
    let (mut request, change) = (common.request(true)?, common.change);
    // These topics may have more history than their source. The options that were given come later, and win.
    let defaults = [(option::OWN_RETENTION, "true"), (option::LOCAL_CONFIGS, "retention.bytes,retention.ms")];
    request.options.splice(
        ..0,
        defaults.map(|(name, value)| MirrorEntry { name: name.to_owned(), value: value.to_owned() }),
    );
    if !change.dry_run && !change.yes {
        let preview =
            send(&mut brokers.client, common, &MirrorRequest { is_dry_run: true, ..request.clone() }).await?;
        let topics =
            describe_names("topic", &Vec::from_iter(preview.topics.iter().map(|it| it.name.clone())));
        change.require_confirmation(
            &format!("make {topics} read-only"),
            &format!("Make {topics} read-only in this cluster?"),
        )?;
    }
    let response = send(&mut brokers.client, common, &request).await?;
    common.print(&response)?;
    if change.dry_run {
        return Ok(());
    }
    let (selection, progress) = (common.selection(), Progress::spinner("comparing the logs"));
    let status =
        selection.wait_for(&mut brokers.client, COMPARISON_TIMEOUT, |it| !it.needs_comparison).await?;
    drop(progress);
    if status.partitions.iter().any(|it| it.needs_comparison) {
        return Err(Failure::rejected(format!(
            "some logs are not compared yet; see `kastle mirrors describe {}`",
            common.name
        )));
    }
    if !topics_with(&status, |it| state_name(it) == "failed").is_empty() {
        // `--yes` was the answer to another question, given before these records were known.
        let advice = format!(
            "those partitions are not copied until you run `kastle mirrors resume {} --truncate`",
            common.name
        );
        print_diverged(&status);
        if !may_truncate && !is_interactive() {
            return Err(Failure::rejected(advice));
        }
        let change = ChangeArguments { yes: *may_truncate, ..change };
        truncate(&mut brokers, &selection, &status, change)
            .await
            .map_err(|failure| failure.with_hint(&advice))?;
    }
    common.finish(&mut brokers.client).await
}

pub async fn alter(
    mut cluster: ClusterClient,
    AlterArguments { name, settings, change, target }: &AlterArguments,
) -> CommandResult {
    let (source, options) = (settings.source()?, settings.options());
    if source.is_empty() && options.is_empty() {
        return Err(Failure::usage("there is nothing to change; see `kastle mirrors alter --help`"));
    }
    let request = MirrorRequest {
        name: name.clone(),
        source,
        options,
        is_dry_run: change.dry_run,
        ..MirrorRequest::default()
    };
    client::mirrors::change(&mut cluster, MirrorAction::Alter, &request, &format!("change mirror {name}"))
        .await?;
    change.print_result(
        &format!("{} mirror {name}", change.verb("changed", "would change")),
        target.json.then(|| json!({"name": name})),
    )
}

async fn send(
    cluster: &mut ClusterClient,
    arguments: &Arguments,
    request: &MirrorRequest,
) -> CommandResult<MirrorResponse> {
    let (_progress, action) =
        (Progress::spinner("checking the source"), format!("create mirror {}", arguments.name));
    Ok(client::mirrors::change(cluster, MirrorAction::Create, request, &action).await?)
}

impl Arguments {
    fn request(&self, takes_over: bool) -> CommandResult<MirrorRequest> {
        let source = self.settings.source()?;
        if source.is_empty() {
            return Err(Failure::usage("name the source with --source-config FILE or --source HOST:PORT"));
        }
        let (name, options, is_dry_run) = (self.name.clone(), self.settings.options(), self.change.dry_run);
        Ok(MirrorRequest { name, source, options, is_dry_run, takes_over, ..MirrorRequest::default() })
    }

    fn selection(&self) -> Selection {
        Selection { name: self.name.clone(), topics: Vec::new(), target: self.target.clone() }
    }

    /// Prints the result, and fails if a topic could not be added.
    fn print(&self, MirrorResponse { topics, notes, blockers, .. }: &MirrorResponse) -> CommandResult {
        notes.iter().for_each(print_note);
        if !blockers.is_empty() {
            blockers.iter().for_each(print_note);
            return Err(Failure::rejected(format!(
                "created mirror {}, but without {}",
                self.name,
                count(blockers.len(), "topic")
            )));
        }
        if !self.target.json && !topics.is_empty() {
            let rows = topics
                .iter()
                .map(|it| vec![it.name.clone(), it.partitions.to_string(), it.offsets.to_string()]);
            output::table(&["TOPIC", "PARTITIONS", "OFFSETS"], rows.collect())?;
            print_line("")?;
        }
        let line = format!(
            "{} mirror {} with {}",
            self.change.verb("created", "would create"),
            self.name,
            count(topics.len(), "topic")
        );
        let topics = Vec::from_iter(
            topics
                .iter()
                .map(|it| json!({"topic": it.name, "partitions": it.partitions, "offsets": it.offsets})),
        );
        self.change.print_result(
            &line,
            self.target.json.then(|| json!({"name": self.name, "topics": topics, "notes": notes})),
        )
    }

    async fn finish(&self, cluster: &mut ClusterClient) -> CommandResult {
        if self.wait && !self.change.dry_run {
            wait_for_copy(cluster, &self.selection()).await
        } else {
            Ok(())
        }
    }
}
