//! `kastle brokers uncordon NODE`: allows a drained broker to receive replicas again.

use clap::Args;
use client::ClusterClient;
use client::reassignments::cordons;
use model::NodeId;
use serde_json::json;

use crate::change::ChangeArguments;
use crate::connection::ConnectionArguments;
use crate::failure::{CommandResult, Failure};

#[derive(Args)]
pub struct Arguments {
    /// Node id of the broker.
    node: i32,
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    pub target: ConnectionArguments,
}

pub async fn run(mut cluster: ClusterClient, arguments: &Arguments) -> CommandResult {
    let (node, change) = (arguments.node, arguments.change);
    if !cluster.unfenced_brokers().await?.contains(&NodeId::new(node)) {
        return Err(Failure::rejected(format!(
            "cannot uncordon broker {node}: it is not registered or is fenced; see `kastle brokers list`"
        )));
    }
    let json = arguments.target.json.then(|| json!({ "uncordoned": node }));
    if change.dry_run {
        return change.print_result(&format!("would uncordon broker {node}"), json);
    }
    cordons::set_and_wait(&mut cluster, NodeId::new(node), false).await?;
    let line = format!("uncordoned broker {node}; run `kastle brokers balance` to assign replicas to it");
    change.print_result(&line, json)
}
