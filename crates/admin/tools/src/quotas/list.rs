//! `kastle quotas list`.

use clap::Args;
use client::ClusterClient;
use client::quotas::{self, Quota};
use serde_json::{Map, json};

use super::EntityArguments;
use crate::connection::ConnectionArguments;
use crate::failure::CommandResult;
use crate::output;

#[derive(Args)]
pub struct Arguments {
    #[command(flatten)]
    entity: EntityArguments,
    #[command(flatten)]
    pub target: ConnectionArguments,
}

pub async fn run(mut cluster: ClusterClient, arguments: &Arguments) -> CommandResult {
    let entries = quotas::describe(&mut cluster, &arguments.entity.components(), false).await?;
    if arguments.target.json {
        return output::json(&entries.iter().map(to_json).collect());
    }
    output::table(&["USER", "CLIENT ID", "IP", "QUOTA", "VALUE"], entries.iter().flat_map(rows).collect())
}

/// Returns one row per quota. The default entity is shown as `<default>`, as by Kafka's tools.
fn rows(quota: &Quota) -> Vec<Vec<String>> {
    let name = |kind: &str| {
        quota.entity.get(kind).map_or("-", |name| name.as_deref().unwrap_or("<default>")).to_owned()
    };
    let rows = quota.limits.iter().map(|(key, value)| {
        vec![name("user"), name("client-id"), name("ip"), key.clone(), value.to_string()]
    });
    rows.collect()
}

fn to_json(quota: &Quota) -> serde_json::Value {
    let limits: Map<_, _> = quota.limits.iter().map(|(key, value)| (key.clone(), json!(value))).collect();
    json!({"entity": quota.entity, "limits": limits})
}
