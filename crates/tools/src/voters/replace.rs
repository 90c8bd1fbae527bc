//! `kastle quorum replace`: replaces a voter's directory id after its disk was replaced.

use clap::Args;
use quorum::VoterHealth;

use crate::change::ChangeArguments;
use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, Failure};
use crate::voters::{QuorumState, add, print_result, remove};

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
    let (node, as_json, change) = (arguments.node, arguments.target.json, arguments.change);
    run_with_client(&arguments.target, |mut cluster| async move {
        let quorum = QuorumState::fetch_with_observer(&mut cluster, node).await?;
        if matches!(quorum.health(node), Some(VoterHealth::InSync | VoterHealth::Lagging)) {
            return Err(Failure::rejected(format!(
                "cannot replace controller {node}: it is already a voter with its current directory; there \
                 is nothing to do"
            )));
        }
        // Validate the addition before removing the old voter.
        let request = quorum.add_request(node)?;
        let directory = request.voter_directory_id;
        change.confirm(&format!(
            "Remove the old directory of controller {node} from the voters, and add its new one?"
        ))?;
        // If there is no such voter, an earlier run of this command removed it.
        let old = quorum.voter(node);
        if change.dry_run {
            old.map(|_| quorum.check_removal(node)).transpose()?;
        } else {
            if let Some(voter) = old {
                remove(&mut cluster, node, voter.replica_directory_id).await?;
            }
            add(&mut cluster, request).await?;
        }
        let mut voters: Vec<i32> = quorum.partition.current_voters.iter().map(|it| it.replica_id.0).collect();
        voters.push(node);
        voters.sort_unstable();
        voters.dedup();
        print_result(
            &format!("{} the directory of controller {node}", change.verb("replaced", "would replace")),
            node,
            directory,
            &voters,
            as_json,
            change,
        )
    })
}
