//! `kastle groups list`: collects the groups that each broker coordinates.

use clap::Args;
use client::groups::observe;
use client::{ClusterClient, FanOut};
use serde_json::json;
use wire::messages::list_groups_response::ListedGroup;

use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, print_note};
use crate::output;

const STATES: [&str; 8] = [
    "Stable",
    "Empty",
    "PreparingRebalance",
    "CompletingRebalance",
    "Assigning",
    "Reconciling",
    "NotReady",
    "Dead",
];
const TYPES: [&str; 4] = ["classic", "consumer", "share", "streams"];

#[derive(Args)]
pub struct Arguments {
    /// List only groups in these states, such as Stable or Empty.
    #[arg(long, value_name = "STATE", value_delimiter = ',')]
    state: Vec<String>,
    /// List only groups of these types: classic, consumer, share, streams.
    #[arg(long = "type", value_name = "TYPE", value_delimiter = ',')]
    kind: Vec<String>,
    #[command(flatten)]
    target: ConnectionArguments,
}

pub fn run(arguments: &Arguments) -> CommandResult {
    // Not an error, because a newer cluster may have more states and types.
    for (option, values, known) in
        [("--state", &arguments.state, &STATES[..]), ("--type", &arguments.kind, &TYPES[..])]
    {
        for value in values.iter().filter(|value| !known.iter().any(|it| it.eq_ignore_ascii_case(value))) {
            print_note(format_args!(
                "{option} {value} is unknown; the known values are {}",
                known.join(", ")
            ));
        }
    }
    run_with_client(&arguments.target, |cluster| list(cluster, arguments))
}

async fn list(cluster: ClusterClient, arguments: &Arguments) -> CommandResult {
    let matches = |filter: &[String], value: &str| {
        filter.is_empty() || filter.iter().any(|it| it.eq_ignore_ascii_case(value))
    };
    let mut brokers = FanOut::sequential(cluster);
    let mut groups = observe::listing(&mut brokers).await?;
    groups.retain(|_, (_, group)| {
        matches(&arguments.state, &group.group_state) && matches(&arguments.kind, &group.group_type)
    });
    let to_json = |(name, (node, group)): (&String, &(i32, ListedGroup))| {
        json!({
            "group": name, "type": group.group_type.as_str(), "state": group.group_state.as_str(),
            "protocol": group.protocol_type.as_str(), "coordinator": node,
        })
    };
    let row = |(name, (node, group)): (&String, &(i32, ListedGroup))| {
        let protocol = if group.protocol_type.is_empty() { "-" } else { group.protocol_type.as_str() };
        [name.as_str(), &*group.group_type, &*group.group_state, protocol, &node.to_string()]
            .map(str::to_owned)
            .into()
    };
    let header = ["GROUP", "TYPE", "STATE", "PROTOCOL", "COORDINATOR"];
    output::json_or_table(arguments.target.json, groups.iter(), to_json, &header, row)?;
    Ok(brokers.check()?)
}
