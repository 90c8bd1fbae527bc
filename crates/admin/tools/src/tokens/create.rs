//! `kastle tokens create`.

use clap::Args;
use client::tokens;

use crate::change::ChangeArguments;
use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, Failure};
use crate::tokens::list;
use crate::units;

#[derive(Args)]
pub struct Arguments {
    /// Owner of the token. Defaults to you; another user requires the CreateTokens permission.
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// Additional user who may renew the token. Can be repeated.
    #[arg(long, value_name = "NAME")]
    renewer: Vec<String>,
    /// Maximum lifetime, such as 12h or 7d. Defaults to the cluster's delegation.token.max.lifetime.ms.
    #[arg(long, value_name = "DURATION")]
    lifetime: Option<String>,
    #[command(flatten)]
    change: ChangeArguments,
    #[command(flatten)]
    target: ConnectionArguments,
}

pub fn run(arguments: &Arguments) -> CommandResult {
    let lifetime = parse_duration("create a token", arguments.lifetime.as_deref())?;
    run_with_client(&arguments.target, async |mut cluster| {
        if arguments.change.dry_run {
            // Fails if tokens are disabled, or if this connection may not manage them.
            tokens::describe_all(&mut cluster).await?;
            let json = arguments.target.json.then(|| serde_json::json!([]));
            return arguments.change.print_result("would create a token", json);
        }
        let token =
            tokens::create(&mut cluster, arguments.user.as_deref(), &arguments.renewer, lifetime).await?;
        list::show(&[token], arguments.target.json)
    })
}

/// Parses an optional duration into milliseconds.
pub(super) fn parse_duration(action: &str, text: Option<&str>) -> CommandResult<Option<i64>> {
    let Some(text) = text else { return Ok(None) };
    units::span_ms(text).map(Some).ok_or_else(|| {
        Failure::usage(format!("cannot {action}: {text} is not a duration; use a value such as 12h or 7d"))
    })
}
