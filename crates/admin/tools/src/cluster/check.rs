//! `kastle cluster check`: the preset of `kastle doctor` that checks only the availability of nodes and partitions.
//!
//! Scripts poll it and match its output, so the words of its states and problems must not change.

use std::time::Duration;

use clap::Args;
use client::ClusterClient;
use client::health::{Availability, availability};
use diagnosis::health::{AddressObservation, QuorumObservation};
use serde_json::{Value, json};

use crate::cluster::problems;
use crate::connection::ConnectionArguments;
use crate::failure::{CommandResult, Failure, print_line, print_note};
use crate::output;

#[derive(Args)]
pub struct Arguments {
    /// Timeout for each node's response: milliseconds, or a duration such as 5s.
    #[arg(long, alias = "timeout", value_name = "MS", default_value = "2000", value_parser = crate::units::parse_duration)]
    timeout_ms: Duration,
    #[command(flatten)]
    pub target: ConnectionArguments,
}

pub async fn run(mut cluster: ClusterClient, arguments: &Arguments) -> CommandResult {
    let Availability { cluster, is_on_zookeeper, quorum, security_errors } =
        availability(&mut cluster, arguments.timeout_ms).await?;
    for (id, error) in security_errors {
        print_note(format_args!("node {id}: {}", Failure::from(error)));
    }
    let mut findings = match quorum {
        Err(error) => vec![Failure::from(error).to_string()],
        Ok(Some(quorum)) => problems::of_quorum(&quorum),
        Ok(None) if matches!(cluster.quorum, Ok(QuorumObservation::NoLeader)) => {
            vec![problems::no_controller(is_on_zookeeper)]
        }
        Ok(None) => Vec::new(),
    };
    let mut rows = Vec::new();
    for (node, AddressObservation { host, port, .. }) in cluster.nodes.iter().zip(&cluster.addresses) {
        let address = format!("{host}:{port}");
        let (state, problem) = problems::of_broker(node, &address);
        findings.extend(problem);
        rows.push((node.id, address, state));
    }
    findings.extend(problems::of_partitions(&cluster));
    for node in &cluster.nodes {
        findings.extend(node.stalled_uploads.iter().map(|stall| format!("node {}: {stall}", node.id)));
    }
    if arguments.target.json {
        let nodes =
            rows.iter().map(|(id, address, state)| json!({ "node": id, "address": address, "state": state }));
        output::json(&json!({ "nodes": nodes.collect::<Value>(), "problems": findings }))?;
    } else {
        let rows = rows.into_iter().map(|(id, address, state)| vec![id.to_string(), address, state]);
        output::table(&["NODE", "ADDRESS", "STATE"], rows.collect())?;
        findings.iter().try_for_each(print_line)?;
    }
    // The problems are printed already; only the exit status remains.
    if findings.is_empty() { Ok(()) } else { Err(Failure::rejected("")) }
}
