//! `kastle quorum remove`: removes a controller from the voters.

use clap::Args;
use client::quorum::voters::{self, Voters};
use model::{ErrorCode, NodeId};
use wire::quorum::VoterHealth;

use crate::change::ChangeArguments;
use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, Failure};
use crate::quorum_describe::with_advice;
use crate::voters::print_result;

#[derive(Args)]
pub struct Arguments {
    /// Node id of the controller. If it is down, it is also unregistered; if it is running, it becomes an
    /// observer.
    node: i32,
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    target: ConnectionArguments,
}

pub fn run(arguments: &Arguments) -> CommandResult {
    let (node, as_json, change) = (NodeId::new(arguments.node), arguments.target.json, arguments.change);
    run_with_client(&arguments.target, |mut cluster| async move {
        let quorum = with_advice(Voters::fetch(&mut cluster)).await?;
        let Some(directory) = quorum.directory(node) else {
            return Err(Failure::rejected(format!(
                "cannot remove controller {node}: it is not a voter; the voters are {}",
                crate::output::list(quorum.ids())
            )));
        };
        change.confirm(&format!("Remove controller {node} from the voters?"))?;
        match change.dry_run {
            true => quorum.check_removal(node)?,
            false => voters::remove(&mut cluster, node, directory).await?,
        }
        // A stale registration would block upgrades to feature levels that it does not support.
        if !change.dry_run && quorum.health(node) == Some(VoterHealth::Unresponsive) {
            let outcome = client::nodes::unregister_controller(&mut cluster, node.get()).await;
            outcome.or_else(|error| error.ignore(ErrorCode::ControllerIdNotRegistered))?;
        }
        let others = quorum.ids().filter(|id| *id != node);
        print_result(change.verb("removed", "would remove"), (node, directory), others, as_json, change)
    })
}
