//! `kastle users delete NAME...`.

use auth::sasl::Scram;
use clap::Args;
use client::{ClusterClient, users};

use crate::change::{ChangeArguments, describe_names};
use crate::connection::ConnectionArguments;
use crate::failure::{CommandResult, Failure};

#[derive(Args)]
pub struct Arguments {
    /// Users to delete.
    #[arg(required = true)]
    names: Vec<String>,
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    pub target: ConnectionArguments,
}

pub async fn run(mut cluster: ClusterClient, arguments: &Arguments) -> CommandResult {
    let (names, change) = (&arguments.names, arguments.change);
    let mut existing = users::describe_all(&mut cluster).await?;
    existing.retain(|user| names.iter().any(|name| *name == user.user.as_str()));
    if let Some(unknown) = names.iter().find(|name| !existing.iter().any(|user| user.user.as_str() == **name))
    {
        let message = format!("cannot delete {unknown}: there is no such user; see `kastle users list`");
        return Err(Failure::rejected(message));
    }
    change.confirm(&format!("Delete {}?", describe_names("user", names)))?;
    if !change.dry_run {
        users::delete(&mut cluster, &existing, &Scram::ALL).await?;
    }
    let verb = change.verb("deleted", "would delete");
    change.print_results(names.iter().map(|name| format!("{verb} {name}")), None)
}
