//! `kastle users list`.

use clap::Args;
use client::ClusterClient;
use client::users::{User, describe_all, mechanism};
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
    run_with_client(&arguments.target, async |mut cluster| list(&mut cluster, arguments.target.json).await)
}

async fn list(cluster: &mut ClusterClient, as_json: bool) -> CommandResult {
    let users = describe_all(cluster).await?;
    if as_json {
        let one = |user: &User| {
            let credentials = user.credential_infos.iter();
            let credentials = credentials
                .map(|it| json!({"mechanism": mechanism(it.mechanism), "iterations": it.iterations}));
            json!({"user": user.user.as_str(), "credentials": credentials.collect::<Vec<_>>()})
        };
        return output::json(&users.iter().map(one).collect());
    }
    let row = |user: User| {
        let names = user.credential_infos.iter().map(|it| mechanism(it.mechanism));
        vec![user.user.to_string(), output::list(names)]
    };
    output::table(&["USER", "MECHANISMS"], users.into_iter().map(row).collect())
}
