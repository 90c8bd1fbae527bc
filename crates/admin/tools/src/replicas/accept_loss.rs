//! `kastle replicas accept-loss TOPIC:PARTITION`: gives up the damaged records that have no intact copy.
//!
//! The request names the confirmed offsets, so the broker rejects it if the loss has changed since.

use clap::Args;
use client::ClusterClient;
use client::replicas::accept_loss;
use private_rpc::operations::AcceptLoss;
use serde_json::{Value, json};

use crate::change::ChangeArguments;
use crate::connection::ConnectionArguments;
use crate::failure::{CommandResult, Failure};
use crate::output;

#[derive(Args)]
pub struct Arguments {
    /// Partition with the damaged records.
    #[arg(value_name = "TOPIC:PARTITION", value_parser = parse_partition)]
    partition: (String, i32),
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    pub target: ConnectionArguments,
}

pub async fn run(mut cluster: ClusterClient, arguments: &Arguments) -> CommandResult {
    let ((topic, partition), change) = (&arguments.partition, arguments.change);
    let request =
        |ranges, is_dry_run| AcceptLoss { topic: topic.clone(), partition: *partition, ranges, is_dry_run };
    let ranges = accept_loss(&mut cluster, request(Vec::new(), true)).await?.ranges;
    let offsets: Vec<String> = ranges.iter().map(|it| output::offsets(&(it.start..it.end))).collect();
    let loss = format!("the loss of {} in {topic}-{partition}", offsets.join(", "));
    let question = format!(
        "Consumers will skip the lost records, and transactions whose outcome is lost will be aborted. This cannot be \
         undone. Accept {loss}?"
    );
    change.require_confirmation(&format!("accept {loss}"), &question)?;
    let listed: Value =
        ranges.iter().map(|it| json!({"startOffset": it.start, "endOffset": it.end})).collect();
    if !change.dry_run {
        let pending = accept_loss(&mut cluster, request(ranges, false)).await?.pending;
        if !pending.is_empty() {
            return Err(Failure::rejected(format!(
                "cannot confirm that {loss} is stored: {pending}; the broker continues unless it restarts. Repeat \
                 the command if `kastle doctor` still reports the damage"
            )));
        }
    }
    let json =
        arguments.target.json.then(|| json!({"topic": topic, "partition": partition, "ranges": listed}));
    change.print_result(&format!("{} {loss}", change.verb("accepted", "would accept")), json)
}

fn parse_partition(text: &str) -> Result<(String, i32), String> {
    let parsed =
        text.split_once(':').and_then(|(topic, index)| Some((topic.to_owned(), index.parse::<i32>().ok()?)));
    let valid = parsed.filter(|(topic, index)| !topic.is_empty() && *index >= 0);
    valid.ok_or_else(|| "expected one partition, such as orders:0".to_owned())
}
