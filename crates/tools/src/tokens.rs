//! `kastle tokens`: what somebody hands to others for some days, so that they can log in as that user (KIP-48).

mod create;
mod end;
mod list;

use clap::Subcommand;
use wire::messages::describe_delegation_token_response::DescribedDelegationToken;
use wire::messages::{Bytes, DescribeDelegationTokenRequest};

use crate::client::{Cluster, To, answer, check};
use crate::failure::{Failure, Outcome};

#[derive(Subcommand)]
pub enum Command {
    /// Make a token; its id and password are a name and a password to log in with.
    Create(create::Arguments),
    /// List the tokens that you own or renew, with their passwords.
    List(list::Arguments),
    /// Have a token end later, though never after its longest life.
    Renew(end::Arguments),
    /// Have a token end now, or in a while.
    Expire(end::Arguments),
}

pub fn run(command: Command) -> Outcome {
    match command {
        Command::Create(arguments) => create::run(&arguments),
        Command::List(arguments) => list::run(&arguments),
        Command::Renew(arguments) => end::renew(&arguments),
        Command::Expire(arguments) => end::expire(&arguments),
    }
}

/// All that whoever asks may see.
async fn all(cluster: &mut Cluster) -> Outcome<Vec<DescribedDelegationToken>> {
    let request = DescribeDelegationTokenRequest::default().with_owners(None);
    let response = answer!(DescribeDelegationToken, cluster.ask(To::Any, request).await?);
    check("list the tokens", response.error_code, None).map(|()| response.tokens)
}

/// The password by which requests name a token.
async fn password(cluster: &mut Cluster, id: &str) -> Outcome<Bytes> {
    let token = all(cluster).await?.into_iter().find(|token| token.token_id.as_str() == id);
    token.map(|token| token.hmac).ok_or_else(|| {
        Failure::refused(format!(
            "cannot change {id}: you have no such token; `kastle tokens list` shows yours"
        ))
    })
}
