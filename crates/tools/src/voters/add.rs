//! `kastle quorum add`: one more controller votes.

use clap::Args;
use quorum::VoterHealth;

use crate::client::{Target, converse};
use crate::failure::{Failure, Outcome};
use crate::voters::{Quorum, add, tell};

#[derive(Args)]
pub struct Arguments {
    /// The controller's node id. It runs already, on a directory formatted with --no-initial-controllers.
    node: i32,
    #[command(flatten)]
    target: Target,
}

pub fn run(arguments: &Arguments) -> Outcome {
    let (node, as_json) = (arguments.node, arguments.target.json);
    converse(&arguments.target, |mut cluster| async move {
        let quorum = Quorum::ask_with(&mut cluster, node).await?;
        if let Some(health) = quorum.health(node) {
            let advice = match health {
                VoterHealth::NewDirectory(_) => {
                    format!("its disk is new: `kastle quorum replace {node}` has the new one take its place")
                }
                VoterHealth::InSync => "there is nothing to do".to_owned(),
                VoterHealth::Unresponsive | VoterHealth::Lagging => {
                    "it is not in sync: see `kastle cluster check`".to_owned()
                }
            };
            return Err(Failure::refused(format!(
                "cannot add controller {node}: it votes already; {advice}"
            )));
        }
        let request = quorum.addition(node)?;
        let directory = request.voter_directory_id;
        add(&mut cluster, request).await?;
        let mut voters: Vec<i32> = quorum.partition.current_voters.iter().map(|it| it.replica_id.0).collect();
        voters.push(node);
        voters.sort_unstable();
        tell(&format!("controller {node} votes"), node, directory, &voters, as_json)
    })
}
