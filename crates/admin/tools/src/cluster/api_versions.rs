//! `kastle cluster api-versions`: lists the API versions that each node supports.

use clap::Args;
use client::ClusterClient;
use client::nodes::ClusterNodes;
use serde_json::json;
use wire::messages::ApiKey;

use crate::connection::ConnectionArguments;
use crate::failure::{CommandResult, record_failure};
use crate::output;

#[derive(Args)]
pub struct Arguments {
    /// Show only these nodes. Defaults to all that are running.
    #[arg(long, alias = "broker", value_name = "NODES", value_delimiter = ',')]
    node_id: Vec<i32>,
    #[command(flatten)]
    pub target: ConnectionArguments,
}

pub async fn run(mut cluster: ClusterClient, arguments: &Arguments) -> CommandResult {
    let nodes = ClusterNodes::fetch(&mut cluster).await?;
    let (mut apis, mut outcome) = (Vec::new(), Ok(()));
    for id in if arguments.node_id.is_empty() { nodes.running() } else { arguments.node_id.clone() } {
        match nodes.client(&cluster, id)?.api_versions().await {
            Ok(response) => apis.extend(response.api_keys.into_iter().map(|api| (id, api))),
            Err(error) => record_failure(&mut outcome, error.into()),
        }
    }
    let name =
        |key: i16| ApiKey::try_from(key).map_or_else(|()| "unknown".to_owned(), |key| format!("{key:?}"));
    if arguments.target.json {
        let objects = apis.iter().map(|(node, it)| {
                json!({ "node": node, "key": it.api_key, "name": name(it.api_key), "min": it.min_version, "max": it.max_version })
            });
        return output::json(&objects.collect()).and(outcome);
    }
    let rows = apis.iter().map(|(node, it)| {
        let [key, min, max] = [it.api_key, it.min_version, it.max_version].map(|number| number.to_string());
        vec![node.to_string(), key, name(it.api_key), min, max]
    });
    output::table(&["NODE", "KEY", "API", "MIN", "MAX"], rows.collect()).and(outcome)
}
