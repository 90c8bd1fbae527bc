//! `kastle quorum remove`: removes a controller from the voters.

use clap::Args;
use model::ErrorCode;
use quorum::VoterHealth;
use wire::messages::UnregisterControllerRequest;

use crate::change::ChangeArguments;
use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, Failure};
use crate::legacy::check;
use crate::voters::{QuorumState, print_result, remove};
use client::Destination;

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
    let (node, as_json, change) = (arguments.node, arguments.target.json, arguments.change);
    run_with_client(&arguments.target, |mut cluster| async move {
        let quorum = QuorumState::fetch(&mut cluster).await?;
        let Some(voter) = quorum.voter(node) else {
            let voters = quorum.partition.current_voters.iter().map(|it| it.replica_id.0);
            return Err(Failure::rejected(format!(
                "cannot remove controller {node}: it is not a voter; the voters are {}",
                crate::output::list(voters)
            )));
        };
        let directory = voter.replica_directory_id;
        change.confirm(&format!("Remove controller {node} from the voters?"))?;
        match change.dry_run {
            true => quorum.check_removal(node)?,
            false => remove(&mut cluster, node, directory).await?,
        }
        // A stale registration would block upgrades to feature levels that it does not support.
        if !change.dry_run && quorum.health(node) == Some(VoterHealth::Unresponsive) {
            let request = UnregisterControllerRequest::default().with_controller_id(node);
            let response = cluster.call(Destination::Any, request).await?;
            let is_unknown =
                ErrorCode::from_code(response.error_code) == ErrorCode::ControllerIdNotRegistered;
            let code = if is_unknown { 0 } else { response.error_code };
            check(&format!("unregister controller {node}"), code, response.error_message.as_deref())?;
        }
        let others = quorum.partition.current_voters.iter().map(|it| it.replica_id.0);
        let others: Vec<i32> = others.filter(|id| *id != node).collect();
        print_result(
            &format!("{} controller {node}", change.verb("removed", "would remove")),
            node,
            directory,
            &others,
            as_json,
            change,
        )
    })
}
