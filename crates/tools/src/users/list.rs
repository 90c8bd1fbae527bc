//! `kastle users list`.

use clap::Args;
use model::ErrorCode;
use serde_json::json;
use wire::messages::DescribeUserScramCredentialsRequest;
use wire::messages::describe_user_scram_credentials_response::DescribeUserScramCredentialsResult;

use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::CommandResult;
use crate::legacy::response_error;
use crate::output;
use client::{ClusterClient, Destination};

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
        let one = |user: &DescribeUserScramCredentialsResult| {
            let credentials = user.credential_infos.iter();
            let credentials = credentials
                .map(|it| json!({"mechanism": mechanism(it.mechanism), "iterations": it.iterations}));
            json!({"user": user.user.as_str(), "credentials": credentials.collect::<Vec<_>>()})
        };
        return output::json(&users.iter().map(one).collect());
    }
    let row = |user: DescribeUserScramCredentialsResult| {
        let names = user.credential_infos.iter().map(|it| mechanism(it.mechanism));
        vec![user.user.to_string(), output::list(names)]
    };
    output::table(&["USER", "MECHANISMS"], users.into_iter().map(row).collect())
}

/// Returns all SCRAM users.
pub async fn describe_all(
    cluster: &mut ClusterClient,
) -> CommandResult<Vec<DescribeUserScramCredentialsResult>> {
    let request = DescribeUserScramCredentialsRequest::default().with_users(None);
    let response = cluster.call(Destination::Any, request).await?;
    match ErrorCode::from_code(response.error_code) {
        ErrorCode::None => Ok(response.results),
        code => Err(response_error("list the users", code, response.error_message.as_deref())),
    }
}

/// Returns the name of a SCRAM mechanism.
pub fn mechanism(number: i8) -> String {
    let parsed = auth::sasl::Scram::from_code(number);
    parsed.map_or_else(|| format!("mechanism {number}"), |scram| scram.mechanism().to_string())
}
