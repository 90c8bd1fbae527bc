//! `kastle tokens`: manages delegation tokens, short-lived credentials that authenticate as their owner
//! (KIP-48).

mod create;
mod expiry;
mod list;

use clap::Subcommand;
use wire::messages::describe_delegation_token_response::DescribedDelegationToken;
use wire::messages::{Bytes, DescribeDelegationTokenRequest};

use crate::failure::{CommandResult, Failure};
use crate::legacy::check;
use client::{ClusterClient, Destination};

#[derive(Subcommand)]
pub enum Command {
    /// Create a delegation token. Clients use its id and password (HMAC) as SCRAM credentials.
    Create(create::Arguments),
    /// List the tokens that you own or can renew, including their passwords.
    List(list::Arguments),
    /// Extend a token's expiry time, up to its maximum lifetime.
    Renew(expiry::Arguments),
    /// Expire a token now or after a delay.
    Expire(expiry::Arguments),
}

pub fn run(command: Command) -> CommandResult {
    match command {
        Command::Create(arguments) => create::run(&arguments),
        Command::List(arguments) => list::run(&arguments),
        Command::Renew(arguments) => expiry::renew(&arguments),
        Command::Expire(arguments) => expiry::expire(&arguments),
    }
}

/// Returns all tokens that the principal may describe.
async fn describe_all(cluster: &mut ClusterClient) -> CommandResult<Vec<DescribedDelegationToken>> {
    let request = DescribeDelegationTokenRequest::default().with_owners(None);
    let response = cluster.call(Destination::Any, request).await?;
    check("list the tokens", response.error_code, None).map(|()| response.tokens)
}

/// Looks up a token's HMAC, which identifies it in renew and expire requests.
async fn find_hmac(cluster: &mut ClusterClient, id: &str) -> CommandResult<Bytes> {
    let token = describe_all(cluster).await?.into_iter().find(|token| token.token_id.as_str() == id);
    token.map(|token| token.hmac).ok_or_else(|| {
        Failure::rejected(format!(
            "cannot change token {id}: it does not exist or is not visible to you; see `kastle tokens list`"
        ))
    })
}
