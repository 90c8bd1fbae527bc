//! `kastle quorum add`: makes an observing controller a voter.

use clap::Args;
use quorum::VoterHealth;

use crate::change::ChangeArguments;
use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, Failure};
use crate::voters::{QuorumState, add, print_result};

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
    let (node, as_json, change) = (arguments.node, arguments.target.json, arguments.change);
    run_with_client(&arguments.target, |mut cluster| async move {
        let quorum = QuorumState::fetch_with_observer(&mut cluster, node).await?;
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
        let request = quorum.add_request(node)?;
        let directory = request.voter_directory_id;
        if !change.dry_run {
            add(&mut cluster, request).await?;
        }
        let mut voters: Vec<i32> = quorum.partition.current_voters.iter().map(|it| it.replica_id.0).collect();
        voters.push(node);
        voters.sort_unstable();
        print_result(
            &format!("{} controller {node}", change.verb("added", "would add")),
            node,
            directory,
            &voters,
            as_json,
            change,
        )
    })
}
