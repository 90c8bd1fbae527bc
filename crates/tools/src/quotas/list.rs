//! `kastle quotas list`.

use clap::Args;
use model::ErrorCode;
use serde_json::{Map, json};
use wire::messages::describe_client_quotas_request::ComponentData;
use wire::messages::describe_client_quotas_response::EntryData;
use wire::messages::{DescribeClientQuotasRequest, text};

use super::EntityArguments;
use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::CommandResult;
use crate::legacy::response_error;
use crate::output;
use client::{ClusterClient, Destination};

/// The match types of a filter component: an exact name, or the default entity.
const MATCH_EXACT: i8 = 0;
const MATCH_DEFAULT: i8 = 1;

#[derive(Args)]
pub struct Arguments {
    #[command(flatten)]
    entity: EntityArguments,
    #[command(flatten)]
    target: ConnectionArguments,
}

pub fn run(arguments: &Arguments) -> CommandResult {
    run_with_client(&arguments.target, async |mut cluster| {
        let entries = describe_quotas(&mut cluster, &arguments.entity.components(), false).await?;
        if arguments.target.json {
            return output::json(&entries.iter().map(to_json).collect());
        }
        output::table(&["USER", "CLIENT ID", "IP", "QUOTA", "VALUE"], entries.iter().flat_map(rows).collect())
    })
}

/// Returns the quota keys that are set on exactly this entity.
pub(super) async fn quota_keys(
    cluster: &mut ClusterClient,
    entity: &[(&str, Option<&str>)],
) -> CommandResult<Vec<String>> {
    let entries = describe_quotas(cluster, entity, true).await?;
    Ok(entries.iter().flat_map(|entry| &entry.values).map(|value| value.key.to_string()).collect())
}

/// Returns the quotas of the entities with these parts, and unless `is_strict`, any further parts.
pub async fn describe_quotas(
    cluster: &mut ClusterClient,
    entity: &[(&str, Option<&str>)],
    is_strict: bool,
) -> CommandResult<Vec<EntryData>> {
    let component = |(kind, name): &(&str, Option<&str>)| {
        let match_type = if name.is_some() { MATCH_EXACT } else { MATCH_DEFAULT };
        let component = ComponentData::default().with_entity_type(text(kind)).with_match_type(match_type);
        component.with_match(name.map(text))
    };
    let components = entity.iter().map(component).collect();
    let request = DescribeClientQuotasRequest::default().with_components(components).with_strict(is_strict);
    let response = cluster.call(Destination::Any, request).await?;
    match ErrorCode::from_code(response.error_code) {
        ErrorCode::None => Ok(response.entries.unwrap_or_default()),
        code => Err(response_error("list the quotas", code, response.error_message.as_deref())),
    }
}

/// Returns one row per quota. The default entity is shown as `<default>`, as by Kafka's tools.
fn rows(entry: &EntryData) -> Vec<Vec<String>> {
    let name = |kind: &str| {
        let part = entry.entity.iter().find(|part| part.entity_type.as_str() == kind);
        part.map_or_else(
            || "-".to_owned(),
            |part| part.entity_name.as_ref().map_or_else(|| "<default>".to_owned(), ToString::to_string),
        )
    };
    let row = |(key, value): (String, f64)| {
        vec![name("user"), name("client-id"), name("ip"), key, value.to_string()]
    };
    entry.values.iter().map(|value| row((value.key.to_string(), value.value))).collect()
}

fn to_json(entry: &EntryData) -> serde_json::Value {
    let entity: Map<String, serde_json::Value> = entry
        .entity
        .iter()
        .map(|part| (part.entity_type.to_string(), json!(part.entity_name.as_deref())))
        .collect();
    let limits: Map<String, serde_json::Value> =
        entry.values.iter().map(|value| (value.key.to_string(), json!(value.value))).collect();
    json!({"entity": entity, "limits": limits})
}
