//! `kastle brokers uncordon NODE`: a broker that was drained takes replicas again.

use clap::Args;
use model::NodeId;
use serde_json::json;

use crate::client::{Target, converse};
use crate::failure::{Failure, Outcome, say};
use crate::output;
use crate::reassign::cordon;

#[derive(Args)]
pub struct Arguments {
    /// The broker's node id.
    node: i32,
    #[command(flatten)]
    target: Target,
}

pub fn run(arguments: &Arguments) -> Outcome {
    let node = arguments.node;
    converse(&arguments.target, async |mut cluster| {
        if !cluster.serving().await?.contains(&NodeId::new(node)) {
            return Err(Failure::refused(format!(
                "cannot uncordon broker {node}: none of that id serves; `kastle brokers list` shows what there is"
            )));
        }
        cordon::lift(&mut cluster, NodeId::new(node)).await?;
        if arguments.target.json {
            return output::json(&json!({ "uncordoned": node }));
        }
        say(format_args!("broker {node} takes replicas again; `kastle brokers balance` gives it its share"))
    })
}
