//! `kastle quorum replace`: a controller whose disk is new takes its own place among the voters.

use clap::Args;
use quorum::VoterHealth;

use crate::client::{Target, converse};
use crate::failure::{Failure, Outcome};
use crate::voters::{Quorum, add, remove, tell};

#[derive(Args)]
pub struct Arguments {
    /// The controller's node id. It runs already, on a new directory formatted with --no-initial-controllers.
    node: i32,
    #[command(flatten)]
    target: Target,
}

pub fn run(arguments: &Arguments) -> Outcome {
    let (node, as_json) = (arguments.node, arguments.target.json);
    converse(&arguments.target, |mut cluster| async move {
        let quorum = Quorum::ask_with(&mut cluster, node).await?;
        if matches!(quorum.health(node), Some(VoterHealth::InSync | VoterHealth::Lagging)) {
            return Err(Failure::refused(format!(
                "cannot replace controller {node}: it votes with the disk that it has; there is nothing to do"
            )));
        }
        // Before anything is taken away.
        let request = quorum.addition(node)?;
        let directory = request.voter_directory_id;
        // Without a voter, an earlier run of this command has removed it.
        if let Some(voter) = quorum.voter(node) {
            remove(&mut cluster, node, voter.replica_directory_id).await?;
        }
        add(&mut cluster, request).await?;
        let mut voters: Vec<i32> = quorum.partition.current_voters.iter().map(|it| it.replica_id.0).collect();
        voters.push(node);
        voters.sort_unstable();
        voters.dedup();
        tell(&format!("controller {node} votes with its new disk"), node, directory, &voters, as_json)
    })
}
