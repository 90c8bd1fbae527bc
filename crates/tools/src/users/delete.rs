//! `kastle users delete NAME...`.

use auth::sasl::Scram;
use clap::Args;
use wire::messages::AlterUserScramCredentialsRequest;
use wire::messages::alter_user_scram_credentials_request::ScramCredentialDeletion;
use wire::messages::describe_user_scram_credentials_response::DescribeUserScramCredentialsResult;

use crate::change::{ChangeArguments, describe_names};
use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, Failure, print_line};
use client::ClusterClient;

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
    let mut existing = super::list::describe_all(cluster).await?;
    existing.retain(|user| names.iter().any(|name| *name == user.user.as_str()));
    if let Some(unknown) = names.iter().find(|name| !existing.iter().any(|user| user.user.as_str() == **name))
    {
        let message = format!("cannot delete {unknown}: there is no such user; see `kastle users list`");
        return Err(Failure::rejected(message));
    }
    change.confirm(&format!("Delete {}?", describe_names("user", names)))?;
    if !change.dry_run {
        delete_credentials(cluster, &existing, &Scram::ALL).await?;
    }
    let verb = change.verb("deleted", "would delete");
    names.iter().try_for_each(|name| print_line(format_args!("{verb} {name}")))?;
    change.note_dry_run();
    Ok(())
}

/// Deletes the credentials that these users have for the mechanisms, in the order of `scrams`.
pub async fn delete_credentials(
    cluster: &mut ClusterClient,
    existing: &[DescribeUserScramCredentialsResult],
    scrams: &[Scram],
) -> CommandResult {
    // A user may appear only once per request, so send one request per mechanism.
    for scram in scrams {
        let number = scram.code();
        let has_mechanism = |user: &&DescribeUserScramCredentialsResult| {
            user.credential_infos.iter().any(|credential| credential.mechanism == number)
        };
        let delete = |user: &DescribeUserScramCredentialsResult| {
            ScramCredentialDeletion::default().with_name(user.user.clone()).with_mechanism(number)
        };
        let deletions: Vec<_> = existing.iter().filter(has_mechanism).map(delete).collect();
        if !deletions.is_empty() {
            let request = AlterUserScramCredentialsRequest::default().with_deletions(deletions);
            super::alter(cluster, request, "delete").await?;
        }
    }
    Ok(())
}
