//! `kastle transactions find-hanging`: finds open transactions that no coordinator will complete (KIP-664).
//!
//! The candidates are open transactions whose producer has been idle for longer than the maximum transaction
//! timeout. One that cannot be verified is not listed, because a script may abort all that are. It fails the command.

use std::time::Duration;

use clap::Args;
use client::transactions::hanging;
use client::transactions::producers::{self, OpenTransaction};
use client::{ClusterClient, FanOut, Resource};
use serde_json::{Value, json};

use crate::connection::ConnectionArguments;
use crate::failure::{CommandResult, Failure, print_line, record_failure};
use crate::output;
use crate::units::now_ms;

#[derive(Args)]
pub struct Arguments {
    /// Search only this topic.
    #[arg(long)]
    topic: Option<String>,
    /// Search only this partition of the topic.
    #[arg(long, requires = "topic")]
    partition: Option<i32>,
    /// Search only the partitions that this broker leads.
    #[arg(long, value_name = "ID")]
    broker: Option<i32>,
    /// Ignore transactions with a write within this time: milliseconds, or a duration such as 15m. Use the brokers'
    /// transaction.max.timeout.ms.
    #[arg(long, value_name = "MS", default_value = "900000", value_parser = crate::units::parse_duration)]
    max_timeout: Duration,
    #[command(flatten)]
    pub target: ConnectionArguments,
}

pub async fn run(cluster: ClusterClient, arguments: &Arguments) -> CommandResult {
    let mut brokers = FanOut::sequential(cluster);
    let candidates = find_candidates(&mut brokers, arguments).await?;
    let unclaimed = hanging::unclaimed(&mut brokers, candidates).await?;
    brokers.check()?;
    let (mut hanging, mut outcome) = (Vec::new(), Ok(()));
    for it in unclaimed {
        let (id, start, _) = it.transaction.key();
        match it.doubt {
            None => hanging.push(it.transaction),
            Some(doubt) => {
                let action = format!("verify that the transaction at offset {start} of {id} hangs");
                record_failure(&mut outcome, Failure::rejected(format!("cannot {action}: {doubt}")));
            }
        }
    }
    if arguments.target.json {
        output::json(&hanging.iter().map(to_json).collect())?;
    } else if !hanging.is_empty() {
        let header =
            ["TOPIC", "PARTITION", "START-OFFSET", "PRODUCER-ID", "EPOCH", "COORDINATOR-EPOCH", "IDLE-MS"];
        output::table(&header, hanging.iter().map(row).collect())?;
    } else if outcome.is_ok() {
        print_line("none")?;
    }
    outcome
}

async fn find_candidates(brokers: &mut FanOut, arguments: &Arguments) -> CommandResult<Vec<OpenTransaction>> {
    let names = arguments.topic.clone().map(|name| [name].into());
    let topics = brokers.topics(names.as_ref()).await?;
    if let Some((name, code)) = topics.errors.first_key_value() {
        return Err(Resource::topic(name).error("describe the topic", *code, None).into());
    }
    let selected = topics.routes.into_iter().map(|(id, route)| (id, route.leader)).filter(|(id, leader)| {
        *leader >= 0
            && arguments.partition.is_none_or(|selected| selected == id.partition)
            && arguments.broker.is_none_or(|broker| broker == *leader)
    });
    let max_timeout_ms = i64::try_from(arguments.max_timeout.as_millis()).unwrap_or(i64::MAX);
    let cutoff = now_ms().saturating_sub(max_timeout_ms);
    let (mut open, error) = producers::open_transactions(brokers, &selected.collect()).await;
    error.map_or(brokers.check(), Err)?;
    open.retain(|it| it.producer.last_timestamp < cutoff);
    Ok(open)
}

fn to_json(open: &OpenTransaction) -> Value {
    let producer = &open.producer;
    json!({
        "topic": open.id.topic, "partition": open.id.partition, "startOffset": producer.current_txn_start_offset,
        "producerId": producer.producer_id.0, "producerEpoch": producer.producer_epoch,
        "coordinatorEpoch": producer.coordinator_epoch, "lastTimestamp": producer.last_timestamp,
    })
}

fn row(open: &OpenTransaction) -> Vec<String> {
    let producer = &open.producer;
    vec![
        open.id.topic.clone(),
        open.id.partition.to_string(),
        producer.current_txn_start_offset.to_string(),
        producer.producer_id.0.to_string(),
        producer.producer_epoch.to_string(),
        producer.coordinator_epoch.to_string(),
        now_ms().saturating_sub(producer.last_timestamp).to_string(),
    ]
}
