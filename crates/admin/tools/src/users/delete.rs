//! `kastle users delete NAME...`.

use auth::sasl::Scram;
use clap::Args;
use client::{ClusterClient, users};

use crate::change::{ChangeArguments, describe_names};
use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, Failure, print_line};

#[derive(Args)]
pub struct Arguments {
    /// Users to delete.
    #[arg(required = true)]
    names: Vec<String>,
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    target: ConnectionArguments,
}

pub fn run(arguments: &Arguments) -> CommandResult {
    run_with_client(&arguments.target, async |mut cluster| {
        delete(&mut cluster, &arguments.names, arguments.change).await
    })
}

async fn delete(cluster: &mut ClusterClient, names: &[String], change: ChangeArguments) -> CommandResult {
    let mut existing = users::describe_all(cluster).await?;
    existing.retain(|user| names.iter().any(|name| *name == user.user.as_str()));
    if let Some(unknown) = names.iter().find(|name| !existing.iter().any(|user| user.user.as_str() == **name))
    {
        let message = format!("cannot delete {unknown}: there is no such user; see `kastle users list`");
        return Err(Failure::rejected(message));
    }
    change.confirm(&format!("Delete {}?", describe_names("user", names)))?;
    if !change.dry_run {
        users::delete(cluster, &existing, &Scram::ALL).await?;
    }
    let verb = change.verb("deleted", "would delete");
    names.iter().try_for_each(|name| print_line(format_args!("{verb} {name}")))?;
    change.note_dry_run();
    Ok(())
}
