//! `kastle transactions list`.

use clap::Args;
use client::transactions::coordinators;
use client::{ClusterClient, FanOut};
use serde_json::{Value, json};
use wire::messages::list_transactions_response::TransactionState;
use wire::messages::{ListTransactionsRequest, ProducerId, text};

use crate::connection::ConnectionArguments;
use crate::failure::CommandResult;
use crate::output;

#[derive(Args)]
pub struct Arguments {
    /// List only transactions in this state, such as Ongoing. Can be repeated.
    #[arg(long, value_name = "STATE")]
    state: Vec<String>,
    /// List only transactions of this producer id. Can be repeated.
    #[arg(long, value_name = "ID")]
    producer_id: Vec<i64>,
    /// List only transactions that have been running for longer than this: milliseconds, or a duration such as 15m.
    #[arg(long, alias = "duration-filter", value_name = "MS", value_parser = |text: &str| text.parse().or_else(|_| crate::units::parse_millis(text)))]
    running_longer_than: Option<i64>,
    /// List only transactional ids that fully match this regular expression.
    #[arg(long, value_name = "REGEX")]
    id_pattern: Option<String>,
    #[command(flatten)]
    pub target: ConnectionArguments,
}

pub async fn run(cluster: ClusterClient, arguments: &Arguments) -> CommandResult {
    let request = ListTransactionsRequest::default()
        .with_state_filters(arguments.state.iter().map(|state| text(state)).collect())
        .with_producer_id_filters(arguments.producer_id.iter().copied().map(ProducerId).collect())
        .with_duration_filter(arguments.running_longer_than.unwrap_or(-1))
        .with_transactional_id_pattern(arguments.id_pattern.as_deref().map(text));
    let mut brokers = FanOut::sequential(cluster);
    let listed = coordinators::list(&mut brokers, request).await?.transactions;
    brokers.note_missing_coordinators("transactions", model::TRANSACTIONS_TOPIC).await;
    let header = ["TRANSACTIONAL-ID", "COORDINATOR", "PRODUCER-ID", "STATE"];
    output::json_or_table(arguments.target.json, listed.values(), to_json, &header, row)?;
    Ok(brokers.check()?)
}

fn to_json((node, state): &(i32, TransactionState)) -> Value {
    json!({
        "transactionalId": state.transactional_id.as_str(), "coordinator": node,
        "producerId": state.producer_id.0, "state": state.transaction_state.as_str(),
    })
}

fn row((node, state): &(i32, TransactionState)) -> Vec<String> {
    let id = state.transactional_id.to_string();
    vec![id, node.to_string(), state.producer_id.0.to_string(), state.transaction_state.to_string()]
}
