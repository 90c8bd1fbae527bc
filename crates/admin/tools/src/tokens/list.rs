//! `kastle tokens list`.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use clap::Args;
use client::tokens::{Token, describe_all};
use record_formats::time;
use serde_json::json;

use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::CommandResult;
use crate::output;

#[derive(Args)]
pub struct Arguments {
    #[command(flatten)]
    target: ConnectionArguments,
}

pub fn run(arguments: &Arguments) -> CommandResult {
    run_with_client(&arguments.target, async |mut cluster| {
        let tokens = describe_all(&mut cluster).await?;
        show(&tokens, arguments.target.json)
    })
}

pub(super) fn show(tokens: &[Token], as_json: bool) -> CommandResult {
    if as_json {
        return output::json(&tokens.iter().map(to_json).collect());
    }
    let row = |token: &Token| {
        vec![
            token.token_id.to_string(),
            token.principal_name.to_string(),
            output::list(renewers(token)),
            time::text(token.expiry_timestamp),
            time::text(token.max_timestamp),
            STANDARD.encode(&token.hmac),
        ]
    };
    let header = ["TOKEN", "OWNER", "RENEWERS", "EXPIRES", "MAX-EXPIRY", "PASSWORD"];
    output::table(&header, tokens.iter().map(row).collect())
}

fn renewers(token: &Token) -> impl Iterator<Item = &str> {
    token.renewers.iter().map(|renewer| renewer.principal_name.as_str())
}

fn to_json(token: &Token) -> serde_json::Value {
    json!({
        "token": token.token_id.as_str(),
        "owner": token.principal_name.as_str(),
        "renewers": renewers(token).collect::<Vec<_>>(),
        "expires": token.expiry_timestamp,
        "ends": token.max_timestamp,
        "password": STANDARD.encode(&token.hmac),
    })
}
