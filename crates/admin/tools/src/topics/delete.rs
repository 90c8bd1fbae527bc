//! `kastle topics delete NAME...`.

use clap::Args;
use client::ClusterClient;
use client::topics::{self, PROTECTION_KEY};
use client::trash::{self, Estimate, Removal, TrashRetention};
use model::{ErrorCode, OFFSETS_TOPIC, SHARE_GROUPS_TOPIC, TRANSACTIONS_TOPIC, TopicId};
use private_rpc::diagnosis::TrashQuery;
use serde_json::json;

use crate::change::{ChangeArguments, describe_names};
use crate::connection::ConnectionArguments;
use crate::failure::{CommandResult, Failure, print_note, record_failure};
use crate::trash::notes;

/// The internal topics, and the state that is lost with each.
const INTERNAL_TOPICS: [(&str, &str); 3] = [
    (OFFSETS_TOPIC, "the committed offsets of all groups"),
    (TRANSACTIONS_TOPIC, "the state of all transactions"),
    (SHARE_GROUPS_TOPIC, "the state of all share groups"),
];

#[derive(Args)]
pub struct Arguments {
    /// Topics to delete.
    #[arg(required = true)]
    names: Vec<String>,
    /// Ignore topics that do not exist.
    #[arg(long)]
    if_exists: bool,
    /// Erase the records at once instead of moving them to the trash. This cannot be undone.
    #[arg(long)]
    purge: bool,
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    pub target: ConnectionArguments,
}

pub async fn run(mut cluster: ClusterClient, arguments: &Arguments) -> CommandResult {
    let (names, change) = (&arguments.names, arguments.change);
    // Fail before the prompt if the cluster is unreachable.
    cluster.controller().await?;
    let estimate = preview(&mut cluster, arguments).await;
    confirm(names, change)?;
    let results = match change.dry_run {
        true => topics::predict_deletion(&mut cluster, names).await?,
        false => topics::delete(&mut cluster, names).await?,
    };
    let mut outcome = Ok(());
    let mut deleted = Vec::new();
    for (name, result) in results {
        match result {
            Ok(id) => {
                if arguments.purge
                    && !change.dry_run
                    && let Err(failure) = purge(&mut cluster, &name, id).await
                {
                    record_failure(&mut outcome, failure);
                }
                deleted.push(name);
            }
            Err(error) if arguments.if_exists && error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {
            }
            Err(error) if topics::is_protected(&error) => {
                let text = format!(
                    "cannot delete {name}: it is protected (POLICY_VIOLATION); if you mean to delete it, run `kastle configs set --topic {name} {PROTECTION_KEY}=false`"
                );
                record_failure(&mut outcome, Failure::rejected(text));
            }
            Err(error) => record_failure(&mut outcome, error.into()),
        }
    }
    let json =
        arguments.target.json.then(|| notes::with_estimate(json!({"deleted": deleted}), estimate.as_ref()));
    let verb = change.verb("deleted", "would delete");
    change.print_results(deleted.iter().map(|name| format!("{verb} {name}")), json)?;
    if !change.dry_run && !arguments.purge {
        notes::print_undo(&mut cluster, "kastle topics restore", &deleted).await;
    }
    outcome
}

async fn preview(cluster: &mut ClusterClient, arguments: &Arguments) -> Option<Estimate> {
    if !arguments.change.dry_run && !arguments.change.will_prompt() {
        return None;
    }
    let mut estimate = trash::estimate(cluster, Removal::Topics(&arguments.names)).await;
    if arguments.purge {
        estimate.trash = TrashRetention::Never;
    }
    print_note(notes::describe(&estimate));
    Some(estimate)
}

/// Erases the topic that was just deleted, but no earlier topic of the same name.
async fn purge(cluster: &mut ClusterClient, name: &str, topic_id: TopicId) -> CommandResult {
    let action = format!("purge {name} after its deletion");
    if topic_id.is_zero() {
        return Err(Failure::rejected(format!(
            "cannot {action}: its ID is unknown; see `kastle trash list {name}`"
        )));
    }
    match trash::purge(cluster, TrashQuery { topic: name.to_owned(), topic_id, ..TrashQuery::default() })
        .await
    {
        Ok(listing) => notes::print_pending_purge(&listing),
        // The trash is off.
        Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {}
        Err(error) => return Err(notes::failure(error.with_action(&action))),
    }
    Ok(())
}

fn confirm(names: &[String], change: ChangeArguments) -> CommandResult {
    let mut ordinary = Vec::new();
    for name in names {
        let Some((_, state)) = INTERNAL_TOPICS.iter().find(|(internal, _)| internal == name) else {
            ordinary.push(name.clone());
            continue;
        };
        print_note(format_args!("warning: {name} is an internal topic that stores {state}"));
        change.confirm_by_typing("Its clients lose that state at once.", name)?;
    }
    if ordinary.is_empty() {
        return Ok(());
    }
    change.confirm(&format!("Delete {} with all records?", describe_names("topic", &ordinary)))
}
