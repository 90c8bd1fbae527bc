//! `kastle topics delete NAME...`.

use clap::Args;
use model::{ErrorCode, OFFSETS_TOPIC, SHARE_GROUPS_TOPIC, TRANSACTIONS_TOPIC, TopicId};
use private_rpc::diagnosis::TrashQuery;
use serde_json::json;
use wire::messages::delete_topics_request::DeleteTopicState;
use wire::messages::{DeleteTopicsRequest, from_wire_uuid, topic};

use crate::change::{ChangeArguments, describe_names};
use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, Failure, print_line, print_note, record_failure};
use crate::legacy::response_error;
use crate::topics::TIMEOUT_MS;
use crate::trash::{self, Estimate, Removal, TrashError, TrashRetention, notes};
use crate::{configs, output};
use client::{ClusterClient, Destination};

/// The internal topics, and the state that is lost with each.
const INTERNAL_TOPICS: [(&str, &str); 3] = [
    (OFFSETS_TOPIC, "the committed offsets of all groups"),
    (TRANSACTIONS_TOPIC, "the state of all transactions"),
    (SHARE_GROUPS_TOPIC, "the state of all share groups"),
];

const PROTECTION: &str = "deletion.protection.enable";

/// The result for one topic: its name, ID, error code and error message.
type TopicResult = (String, TopicId, i16, Option<String>);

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
    target: ConnectionArguments,
}

pub fn run(arguments: &Arguments) -> CommandResult {
    run_with_client(&arguments.target, |cluster| delete(cluster, arguments))
}

async fn delete(mut cluster: ClusterClient, arguments: &Arguments) -> CommandResult {
    let (names, change) = (&arguments.names, arguments.change);
    let controller = cluster.controller().await?;
    let estimate = preview(&mut cluster, arguments).await;
    confirm(names, change)?;
    let results = match change.dry_run {
        true => look_up(&mut cluster, names).await?,
        false => send(&mut cluster, controller, names).await?,
    };
    let mut outcome = Ok(());
    let mut deleted = Vec::new();
    for (name, id, code, message) in results {
        match ErrorCode::from_code(code) {
            ErrorCode::None => {
                if arguments.purge
                    && !change.dry_run
                    && let Err(failure) = purge(&mut cluster, &name, id).await
                {
                    record_failure(&mut outcome, failure);
                }
                deleted.push(name);
            }
            ErrorCode::UnknownTopicOrPartition if arguments.if_exists => {}
            ErrorCode::PolicyViolation if message.as_deref().is_some_and(|it| it.contains(PROTECTION)) => {
                let text = format!(
                    "cannot delete {name}: it is protected (POLICY_VIOLATION); if you mean to delete it, run `kastle configs unset --topic {name} {PROTECTION}`"
                );
                record_failure(&mut outcome, Failure::rejected(text));
            }
            code => record_failure(
                &mut outcome,
                response_error(&format!("delete {name}"), code, message.as_deref()),
            ),
        }
    }
    if arguments.target.json {
        output::json(&change.mark(notes::with_estimate(json!({"deleted": deleted}), estimate.as_ref())))?;
    } else {
        for name in &deleted {
            print_line(format_args!("{} {name}", change.verb("deleted", "would delete")))?;
        }
    }
    if !change.dry_run && !arguments.purge {
        notes::print_undo(&mut cluster, "kastle topics restore", &deleted).await;
    }
    change.note_dry_run();
    outcome
}

async fn preview(cluster: &mut ClusterClient, arguments: &Arguments) -> Option<Estimate> {
    if !arguments.change.dry_run && !arguments.change.will_prompt() {
        return None;
    }
    let mut estimate = Box::pin(trash::estimate(cluster, Removal::Topics(&arguments.names))).await;
    if arguments.purge {
        estimate.trash = TrashRetention::Never;
    }
    print_note(estimate.describe());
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
        Err(TrashError::Rejected { code: ErrorCode::UnknownTopicOrPartition, .. }) => {}
        Err(error) => return Err(error.into_failure(&action)),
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

/// Predicts the results from the metadata, because DeleteTopics cannot only validate.
async fn look_up(cluster: &mut ClusterClient, names: &[String]) -> CommandResult<Vec<TopicResult>> {
    let topics = cluster.metadata(Some(names), false).await?.topics.into_iter();
    // A deletion does not require the permission to describe configs.
    let protections = configs::topic_values(cluster, names, PROTECTION).await.unwrap_or_default();
    let results = topics.map(|it| {
        let (name, id) =
            (it.name.map(|name| name.to_string()).unwrap_or_default(), from_wire_uuid(it.topic_id));
        if matches!(protections.get(&name), Some(Ok(value)) if value.eq_ignore_ascii_case("true")) {
            return (name, id, ErrorCode::PolicyViolation.code(), Some(PROTECTION.to_owned()));
        }
        let code = if it.error_code == ErrorCode::LeaderNotAvailable.code() { 0 } else { it.error_code };
        (name, id, code, None)
    });
    Ok(results.collect())
}

async fn send(
    cluster: &mut ClusterClient,
    controller: Destination,
    names: &[String],
) -> CommandResult<Vec<TopicResult>> {
    // Versions up to 5 list the topics in `topic_names`, later ones in `topics`.
    let request = DeleteTopicsRequest::default().with_timeout_ms(TIMEOUT_MS);
    let version = cluster.version_for(controller, &request.clone().into()).await?;
    let request = if version >= 6 {
        let one = |name: &String| DeleteTopicState::default().with_name(Some(topic(name)));
        request.with_topics(names.iter().map(one).collect())
    } else {
        request.with_topic_names(names.iter().map(|name| topic(name)).collect())
    };
    let response = cluster.call(controller, request).await?;
    let results = response.responses.into_iter().map(|it| {
        let message = it.error_message.map(|message| message.to_string());
        (
            it.name.map(|name| name.to_string()).unwrap_or_default(),
            from_wire_uuid(it.topic_id),
            it.error_code,
            message,
        )
    });
    Ok(results.collect())
}
