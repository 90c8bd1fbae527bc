//! `kastle users list`.

use client::ClusterClient;
use client::users::{User, describe_all, mechanism};
use serde_json::{Value, json};

use crate::failure::CommandResult;
use crate::output;

pub async fn run(mut cluster: ClusterClient, as_json: bool) -> CommandResult {
    let users = describe_all(&mut cluster).await?;
    output::json_or_table(as_json, &users, to_json, &["USER", "MECHANISMS"], row)
}

fn to_json(user: &User) -> Value {
    let credentials = user.credential_infos.iter();
    let credentials =
        credentials.map(|it| json!({"mechanism": mechanism(it.mechanism), "iterations": it.iterations}));
    json!({"user": user.user.as_str(), "credentials": credentials.collect::<Value>()})
}

fn row(user: &User) -> Vec<String> {
    let names = user.credential_infos.iter().map(|it| mechanism(it.mechanism));
    vec![user.user.to_string(), output::list(names)]
}
