//! `kastle cluster unregister-controller`: deletes the registration of a controller that is no longer a voter.
//! A stale registration would block feature upgrades.

use clap::Args;
use model::ErrorCode;
use serde_json::json;
use wire::messages::UnregisterControllerRequest;

use crate::change::ChangeArguments;
use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, Failure, print_line};
use crate::legacy::check;
use crate::{output, quorum_describe};
use client::Destination;

#[derive(Args)]
pub struct Arguments {
    /// Node id of the controller.
    #[arg(long, value_name = "NODE")]
    id: i32,
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    target: ConnectionArguments,
}

pub fn run(arguments: &Arguments) -> CommandResult {
    let (id, change) = (arguments.id, arguments.change);
    let action = format!("unregister controller {id}");
    run_with_client(&arguments.target, async |mut cluster| {
        let reject = |cause: &str| Err(Failure::rejected(format!("cannot {action}: {cause}")));
        if quorum_describe::fetch(&mut cluster).await?.current_voters.iter().any(|it| it.replica_id.0 == id) {
            return reject("it is a voter; use `kastle quorum remove`");
        }
        change
            .confirm(&format!("Unregister controller {id}? Feature upgrades will no longer consider it."))?;
        if !change.dry_run {
            let request = UnregisterControllerRequest::default().with_controller_id(id);
            let response = cluster.call(Destination::Any, request).await?;
            if ErrorCode::from_code(response.error_code) == ErrorCode::ControllerIdNotRegistered {
                return reject("it is not registered; for a broker, use `kastle brokers remove`");
            }
            check(&action, response.error_code, response.error_message.as_deref())?;
        }
        match arguments.target.json {
            true => output::json(&change.mark(json!({ "unregistered": id })))?,
            false => print_line(format_args!(
                "{} controller {id}",
                change.verb("unregistered", "would unregister")
            ))?,
        }
        change.note_dry_run();
        Ok(())
    })
}
