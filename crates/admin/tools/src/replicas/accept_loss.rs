//! `kastle replicas accept-loss TOPIC:PARTITION`: gives up the damaged records that have no intact copy.
//!
//! The request names the confirmed offsets, so the broker rejects it if the loss has changed since.

use clap::Args;
use client::ClusterClient;
use client::replicas::accept_loss;
use private_rpc::diagnosis::{TrashEntry, TrashQuery};
use private_rpc::operations::{AcceptLoss, RepairRange};
use serde_json::{Value, json};

use crate::change::ChangeArguments;
use crate::connection::ConnectionArguments;
use crate::failure::{CommandResult, Failure, print_note};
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
    print_trash_copies(&mut cluster, topic, *partition, &ranges).await;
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

/// Names the trash entries that may have lost records. No repair reads them, because they may have diverged.
async fn print_trash_copies(cluster: &mut ClusterClient, topic: &str, partition: i32, lost: &[RepairRange]) {
    let query = TrashQuery { topic: topic.to_owned(), ..TrashQuery::default() };
    let listing = match Box::pin(client::trash::list(cluster, query)).await {
        Ok(listing) => listing,
        Err(error) => {
            return print_note(format_args!("warning: the trash was not searched for copies: {error}"));
        }
    };
    for entry in listing.entries.iter().filter(|it| may_have(it, partition, lost)) {
        print_note(format_args!(
            "warning: trash entry {} on broker {} ({}) may have some of these records; copy {} first",
            entry.id, entry.broker_id, entry.cause, entry.path
        ));
    }
    for broker in listing.unreachable {
        print_note(format_args!(
            "warning: broker {broker} is unreachable; its replicas and its trash may have these records"
        ));
    }
}

/// Whether an entry overlaps the `lost` offsets, or its own are unknown.
fn may_have(entry: &TrashEntry, partition: i32, lost: &[RepairRange]) -> bool {
    let (start, end) = (entry.start_offset, entry.end_offset);
    entry.partition == partition
        && ((end <= start && entry.bytes > 0) || lost.iter().any(|it| it.start < end && start < it.end))
}

fn parse_partition(text: &str) -> Result<(String, i32), String> {
    let parsed =
        text.split_once(':').and_then(|(topic, index)| Some((topic.to_owned(), index.parse::<i32>().ok()?)));
    let valid = parsed.filter(|(topic, index)| !topic.is_empty() && *index >= 0);
    valid.ok_or_else(|| "expected one partition, such as orders:0".to_owned())
}

#[cfg(test)]
mod tests {
    use model::Offset;

    use super::*;

    #[test]
    fn entries_with_lost_or_unknown_offsets_are_named() {
        let lost = [RepairRange::new(&(Offset::new(10)..Offset::new(20)))];
        let named =
            [(0, 0, 11), (0, -1, -1), (0, 0, 10), (1, 0, 11)].map(|(partition, start_offset, end_offset)| {
                may_have(
                    &TrashEntry { partition, start_offset, end_offset, bytes: 1, ..TrashEntry::default() },
                    0,
                    &lost,
                )
            });
        assert_eq!(named, [true, true, false, false]);
    }
}
