//! `kastle tokens renew ID` and `kastle tokens expire ID`: change a token's expiry time.

use clap::Args;
use client::ClusterClient;
use client::tokens::{self, Token};
use record_formats::time;

use crate::change::ChangeArguments;
use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, Failure, print_line};
use crate::tokens::create::parse_duration;

#[derive(Args)]
pub struct Arguments {
    /// Token id.
    #[arg(allow_hyphen_values = true)]
    token: String,
    /// Time from now until the token expires, such as 12h or 7d. By default, `renew` uses the cluster's
    /// delegation.token.expiry.time.ms and `expire` takes effect immediately.
    #[arg(long, value_name = "DURATION")]
    after: Option<String>,
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    target: ConnectionArguments,
}

pub fn renew(arguments: &Arguments) -> CommandResult {
    let period = parse_duration("renew the token", arguments.after.as_deref())?;
    run_with_client(&arguments.target, async |mut cluster| {
        let token = find(&mut cluster, &arguments.token).await?;
        if arguments.change.dry_run {
            return arguments.change.print_result(&format!("would renew {}", arguments.token), None);
        }
        let expiry = tokens::renew(&mut cluster, token, period).await?;
        print_line(format_args!("{} expires at {}", arguments.token, time::text(expiry)))
    })
}

pub fn expire(arguments: &Arguments) -> CommandResult {
    let period = parse_duration("expire the token", arguments.after.as_deref())?;
    run_with_client(&arguments.target, async |mut cluster| {
        let token = find(&mut cluster, &arguments.token).await?;
        if arguments.change.dry_run {
            return arguments.change.print_result(&format!("would expire {}", arguments.token), None);
        }
        arguments
            .change
            .confirm(&format!("Expire token {}, and disconnect its clients?", arguments.token))?;
        let expiry = tokens::expire(&mut cluster, token, period).await?;
        match period {
            None => print_line(format_args!("{} has expired", arguments.token)),
            Some(_) => print_line(format_args!("{} expires at {}", arguments.token, time::text(expiry))),
        }
    })
}

async fn find(cluster: &mut ClusterClient, id: &str) -> CommandResult<Token> {
    let token = tokens::describe_all(cluster).await?.into_iter().find(|token| token.token_id.as_str() == id);
    token.ok_or_else(|| {
        Failure::rejected(format!(
            "cannot change token {id}: it does not exist or is not visible to you; see `kastle tokens list`"
        ))
    })
}
