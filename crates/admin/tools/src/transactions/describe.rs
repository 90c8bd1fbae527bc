//! `kastle transactions describe ID...`: shows the producer, state and partitions of transactional ids.

use clap::Args;
use client::ClusterClient;
use client::transactions::coordinators;
use serde_json::{Value, json};
use wire::messages::describe_transactions_response::TransactionState;

use crate::connection::ConnectionArguments;
use crate::failure::{CommandResult, Failure, print_line};
use crate::output;
use crate::units::now_ms;

#[derive(Args)]
pub struct Arguments {
    /// Transactional ids to describe.
    #[arg(required = true)]
    ids: Vec<String>,
    #[command(flatten)]
    pub target: ConnectionArguments,
}

pub async fn run(mut cluster: ClusterClient, arguments: &Arguments) -> CommandResult {
    let (mut described, mut outcome) = (Vec::new(), Ok(()));
    for id in &arguments.ids {
        let Some((node, state)) = coordinators::describe(&mut cluster, id).await? else {
            let advice = "see `kastle transactions list`";
            outcome = Err(Failure::rejected(format!(
                "cannot describe {id}: there is no such transactional id; {advice}"
            )));
            continue;
        };
        match arguments.target.json {
            true => described.push(to_json(node, &state)),
            false => show(node, &state)?,
        }
    }
    if arguments.target.json {
        output::json(&Value::Array(described))?;
    }
    outcome
}

fn partitions(state: &TransactionState) -> Vec<String> {
    let names = state.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| format!("{}-{partition}", topic.topic.as_str()))
    });
    names.collect()
}

/// Returns the start time of the transaction, if there is one.
fn start_time(state: &TransactionState) -> Option<i64> {
    Some(state.transaction_start_time_ms).filter(|start_time| *start_time >= 0)
}

fn to_json(node: i32, state: &TransactionState) -> Value {
    json!({
        "transactionalId": state.transactional_id.as_str(), "coordinator": node,
        "producerId": state.producer_id.0, "producerEpoch": state.producer_epoch,
        "state": state.transaction_state.as_str(), "timeoutMs": state.transaction_timeout_ms,
        "startTimestamp": start_time(state), "partitions": partitions(state),
    })
}

fn show(node: i32, state: &TransactionState) -> CommandResult {
    let id = state.transactional_id.as_str();
    let (producer, epoch) = (state.producer_id.0, state.producer_epoch);
    print_line(format_args!(
        "{id}  state {}  coordinator {node}  producer {producer}  epoch {epoch}  timeout {} ms",
        state.transaction_state.as_str(),
        state.transaction_timeout_ms,
    ))?;
    if let Some(start_time) = start_time(state) {
        print_line(format_args!("  started {} ms ago", now_ms().saturating_sub(start_time)))?;
    }
    let partitions = partitions(state);
    if !partitions.is_empty() {
        print_line(format_args!("  partitions {}", output::list(partitions)))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use wire::messages::describe_transactions_response::{TopicData, TransactionState};
    use wire::messages::{TransactionalId, text, topic};

    use super::to_json;

    #[test]
    fn json_lists_partitions_and_has_null_for_a_missing_start_time() {
        let data = TopicData::default().with_topic(topic("t")).with_partitions(vec![0, 3]);
        let state = TransactionState::default()
            .with_transactional_id(TransactionalId(text("x")))
            .with_transaction_state(text("Ongoing"))
            .with_transaction_start_time_ms(-1)
            .with_topics(vec![data]);
        let json = to_json(2, &state);
        assert_eq!(json["partitions"].to_string(), r#"["t-0","t-3"]"#);
        assert!(json["startTimestamp"].is_null());
        assert_eq!(json["coordinator"], 2);
    }
}
