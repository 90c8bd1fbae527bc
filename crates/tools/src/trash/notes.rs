//! The notes of commands that remove records: the estimate before the change, and the way to undo it afterwards.

use net::{Clock, SystemClock};
use record_formats::time;
use record_schemas::diagnosis::TrashListing;
use serde_json::Value;

use crate::change::ChangeArguments;
use crate::failure::print_note;
use crate::trash::estimate::{Estimate, Removal, TrashRetention, estimate, retention};
use client::ClusterClient;

/// Prints and returns the estimate in a dry run or before a prompt. Other runs do not wait for one.
pub async fn preview(
    cluster: &mut ClusterClient,
    change: ChangeArguments,
    removal: Removal<'_>,
) -> Option<Estimate> {
    if !change.dry_run && !change.will_prompt() {
        return None;
    }
    let estimate = Box::pin(estimate(cluster, removal)).await;
    print_note(estimate.describe());
    Some(estimate)
}

/// Adds the estimate to a JSON result, as `removes`.
pub fn with_estimate(mut result: Value, estimate: Option<&Estimate>) -> Value {
    if let Some(estimate) = estimate {
        result["removes"] = estimate.to_json();
    }
    result
}

/// Says until when `command` undoes the deletion in `topics`, unless the cluster has no trash.
pub async fn print_undo(cluster: &mut ClusterClient, command: &str, topics: &[String]) {
    let name = match topics {
        [] => return,
        [name] => name,
        _ => "TOPIC",
    };
    match Box::pin(retention(cluster)).await {
        TrashRetention::For(duration) => {
            let until = SystemClock::new()
                .wall()
                .get()
                .saturating_add(i64::try_from(duration.as_millis()).unwrap_or(i64::MAX));
            print_note(format_args!(
                "to undo this, run `{command} {name}` before {}",
                time::seconds_text(until)
            ));
        }
        TrashRetention::Unknown => {
            print_note(format_args!(
                "`{command} {name}` undoes this for as long as `kastle trash list` shows the records"
            ));
        }
        TrashRetention::Never => {}
    }
}

/// Names the brokers that a purge does not reach at once.
pub fn print_pending_purge(listing: &TrashListing) {
    for id in &listing.unreachable {
        print_note(format_args!(
            "broker {id} is unreachable: its entries are not counted, and are erased when it returns"
        ));
    }
    for id in &listing.outdated {
        print_note(format_args!(
            "broker {id} runs Kafka or an earlier release, and does not erase its stray logs"
        ));
    }
}
