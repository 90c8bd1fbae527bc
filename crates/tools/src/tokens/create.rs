//! `kastle tokens create`.

use clap::Args;
use wire::messages::create_delegation_token_request::CreatableRenewers;
use wire::messages::describe_delegation_token_response::{
    DescribedDelegationToken, DescribedDelegationTokenRenewer,
};
use wire::messages::{CreateDelegationTokenRequest, text};

use crate::change::ChangeArguments;
use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, Failure};
use crate::legacy::check;
use crate::tokens::list;
use crate::units;
use client::Destination;

const USER: &str = "User";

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
    let renewer = |name: &String| {
        CreatableRenewers::default().with_principal_type(text(USER)).with_principal_name(text(name))
    };
    let request = CreateDelegationTokenRequest::default()
        .with_owner_principal_type(arguments.user.as_ref().map(|_| text(USER)))
        .with_owner_principal_name(arguments.user.as_deref().map(text))
        .with_renewers(arguments.renewer.iter().map(renewer).collect())
        .with_max_lifetime_ms(parse_duration("create a token", arguments.lifetime.as_deref())?.unwrap_or(-1));
    run_with_client(&arguments.target, async |mut cluster| {
        if arguments.change.dry_run {
            // Fails if tokens are disabled, or if this connection may not manage them.
            super::describe_all(&mut cluster).await?;
            let json = arguments.target.json.then(|| serde_json::json!([]));
            return arguments.change.print_result("would create a token", json);
        }
        let response = cluster.call(Destination::Any, request).await?;
        check("create a token", response.error_code, None)?;
        let token = DescribedDelegationToken::default()
            .with_principal_name(response.principal_name)
            .with_expiry_timestamp(response.expiry_timestamp_ms)
            .with_max_timestamp(response.max_timestamp_ms)
            .with_token_id(response.token_id)
            .with_hmac(response.hmac)
            .with_renewers(arguments.renewer.iter().map(|name| described_renewer(name)).collect());
        list::show(&[token], arguments.target.json)
    })
}

fn described_renewer(name: &str) -> DescribedDelegationTokenRenewer {
    DescribedDelegationTokenRenewer::default().with_principal_type(text(USER)).with_principal_name(text(name))
}

/// Parses an optional duration into milliseconds.
pub(super) fn parse_duration(action: &str, text: Option<&str>) -> CommandResult<Option<i64>> {
    let Some(text) = text else { return Ok(None) };
    units::span_ms(text).map(Some).ok_or_else(|| {
        Failure::usage(format!("cannot {action}: {text} is not a duration; use a value such as 12h or 7d"))
    })
}
