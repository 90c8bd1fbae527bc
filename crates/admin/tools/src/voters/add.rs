//! `kastle quorum add`: makes an observing controller a voter.

use clap::Args;
use client::quorum::voters::{self, Voters};
use model::NodeId;
use wire::quorum::VoterHealth;

use crate::change::ChangeArguments;
use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, Failure};
use crate::quorum_describe::with_advice;
use crate::voters::{candidate, print_result};

#[derive(Args)]
pub struct Arguments {
    /// Node id of the controller. It must be running, on a directory formatted with --no-initial-controllers.
    node: i32,
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    target: ConnectionArguments,
}

pub fn run(arguments: &Arguments) -> CommandResult {
    let (node, as_json, change) = (NodeId::new(arguments.node), arguments.target.json, arguments.change);
    run_with_client(&arguments.target, |mut cluster| async move {
        let quorum = with_advice(Voters::fetch_with_candidate(&mut cluster, node)).await?;
        if let Some(health) = quorum.health(node) {
            let advice = match health {
                VoterHealth::NewDirectory(_) => {
                    format!("it has a new disk: run `kastle quorum replace {node}`")
                }
                VoterHealth::InSync => "there is nothing to do".to_owned(),
                VoterHealth::Unresponsive | VoterHealth::Lagging => {
                    "it is not in sync: see `kastle cluster check`".to_owned()
                }
            };
            return Err(Failure::rejected(format!(
                "cannot add controller {node}: it is already a voter; {advice}"
            )));
        }
        let candidate = candidate(&quorum, node)?;
        let directory = candidate.directory;
        if !change.dry_run {
            voters::add(&mut cluster, candidate).await?;
        }
        let voters = quorum.ids().chain([node]);
        print_result(change.verb("added", "would add"), (node, directory), voters, as_json, change)
    })
}
