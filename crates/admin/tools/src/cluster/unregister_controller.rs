//! `kastle cluster unregister-controller`: deletes the registration of a controller that is no longer a voter.
//! A stale registration would block feature upgrades.

use clap::Args;
use client::ClusterClient;
use model::ErrorCode;
use serde_json::json;

use crate::change::ChangeArguments;
use crate::connection::ConnectionArguments;
use crate::failure::{CommandResult, Failure};
use crate::quorum_describe;

#[derive(Args)]
pub struct Arguments {
    /// Node id of the controller.
    #[arg(long, value_name = "NODE")]
    id: i32,
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    pub target: ConnectionArguments,
}

pub async fn run(mut cluster: ClusterClient, arguments: &Arguments) -> CommandResult {
    let (id, change) = (arguments.id, arguments.change);
    let action = format!("unregister controller {id}");
    let reject = |cause: &str| Err(Failure::rejected(format!("cannot {action}: {cause}")));
    if quorum_describe::fetch(&mut cluster).await?.description.voters.iter().any(|it| it.id.get() == id) {
        return reject("it is a voter; use `kastle quorum remove`");
    }
    change.confirm(&format!("Unregister controller {id}? Feature upgrades will no longer consider it."))?;
    if !change.dry_run {
        match client::nodes::unregister_controller(&mut cluster, id).await {
            Err(error) if error.code() == Some(ErrorCode::ControllerIdNotRegistered) => {
                return reject("it is not registered; for a broker, use `kastle brokers remove`");
            }
            outcome => outcome?,
        }
    }
    let line = format!("{} controller {id}", change.verb("unregistered", "would unregister"));
    change.print_result(&line, arguments.target.json.then(|| json!({ "unregistered": id })))
}
