//! `kastle tokens list`.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use client::ClusterClient;
use client::tokens::{Token, describe_all};
use record_formats::time;
use serde_json::json;

use crate::failure::CommandResult;
use crate::output;

pub async fn run(mut cluster: ClusterClient, as_json: bool) -> CommandResult {
    let tokens = describe_all(&mut cluster).await?;
    show(&tokens, as_json)
}

pub(super) fn show(tokens: &[Token], as_json: bool) -> CommandResult {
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
    output::json_or_table(as_json, tokens, to_json, &header, row)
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
