//! `kastle quorum replace`: replaces a voter's directory id after its disk was replaced.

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
    /// Node id of the controller. It must be running, on a new directory formatted with
    /// --no-initial-controllers.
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
        if matches!(quorum.health(node), Some(VoterHealth::InSync | VoterHealth::Lagging)) {
            return Err(Failure::rejected(format!(
                "cannot replace controller {node}: it is already a voter with its current directory; there \
                 is nothing to do"
            )));
        }
        // Validate the addition before removing the old voter.
        let candidate = candidate(&quorum, node)?;
        let directory = candidate.directory;
        change.confirm(&format!(
            "Remove the old directory of controller {node} from the voters, and add its new one?"
        ))?;
        // If there is no such voter, an earlier run of this command removed it.
        let old = quorum.directory(node);
        if change.dry_run {
            old.map(|_| quorum.check_removal(node)).transpose()?;
        } else {
            if let Some(old) = old {
                voters::remove(&mut cluster, node, old).await?;
            }
            voters::add(&mut cluster, candidate).await?;
        }
        let verb = change.verb("replaced the directory of", "would replace the directory of");
        print_result(verb, (node, directory), quorum.ids().chain([node]), as_json, change)
    })
}
