//! DescribeConfigs and IncrementalAlterConfigs requests.

use std::collections::BTreeMap;

use model::NodeId;
use wire::messages::describe_configs_request::DescribeConfigsResource;
use wire::messages::describe_configs_response::{DescribeConfigsResourceResult, DescribeConfigsResult};
use wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use wire::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest, text};

use crate::failure::CommandResult;
use crate::legacy::check;
use client::{ClusterClient, Destination};

/// The resource type of a topic.
pub const TOPIC: i8 = 2;
/// The resource type of a broker. The name is its id, or empty for the cluster-wide default.
pub const BROKER: i8 = 4;

pub const SET: i8 = 0;
pub const DELETE: i8 = 1;
pub const APPEND: i8 = 2;
pub const SUBTRACT: i8 = 3;

/// The config source `DYNAMIC_TOPIC_CONFIG`.
pub const TOPIC_SOURCE: i8 = 1;
/// The number of configs that one response should have at most. They take about 20 MB when decoded.
const CONFIGS_PER_RESPONSE: usize = 100_000;
/// The approximate number of configs of a topic or group.
const CONFIGS_PER_RESOURCE: usize = 40;
/// The number of topics that one request alters. Kafka's controller rejects more than 10,000 changes.
const TOPICS_PER_CHANGE: usize = 2_000;

/// A config resource: its type and name.
pub type ConfigResourceRef<'a> = (i8, &'a str);

/// Returns an operation that sets `key`, or deletes it if `value` is `None`.
pub fn change(key: &str, value: Option<&str>) -> AlterableConfig {
    let operation = if value.is_some() { SET } else { DELETE };
    AlterableConfig::default()
        .with_name(text(key))
        .with_config_operation(operation)
        .with_value(value.map(text))
}

/// Applies the changes with IncrementalAlterConfigs. `action` completes "cannot ..." in errors.
pub async fn alter(
    cluster: &mut ClusterClient,
    to: Destination,
    (kind, name): ConfigResourceRef<'_>,
    changes: Vec<AlterableConfig>,
    action: &str,
) -> CommandResult {
    let resource = AlterConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(text(name))
        .with_configs(changes);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let response = cluster.call(to, request).await?;
    response.responses.iter().try_for_each(|it| check(action, it.error_code, it.error_message.as_deref()))
}

/// Describes one key, or all keys if `key` is `None`.
pub async fn describe(
    cluster: &mut ClusterClient,
    to: Destination,
    (kind, name): ConfigResourceRef<'_>,
    key: Option<&str>,
) -> CommandResult<Vec<DescribeConfigsResourceResult>> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(text(name))
        .with_configuration_keys(key.map(|key| vec![text(key)]));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let response = cluster.call(to, request).await?;
    let action = format!("describe the configs of {}{name}", if kind == BROKER { "broker " } else { "" });
    let mut configs = Vec::new();
    for result in response.results {
        check(&action, result.error_code, result.error_message.as_deref())?;
        configs.extend(result.configs);
    }
    Ok(configs)
}

/// Returns a broker's effective value of `key`, or an empty string if it has no such key.
pub async fn broker_value(cluster: &mut ClusterClient, node: NodeId, key: &str) -> CommandResult<String> {
    let configs =
        describe(cluster, Destination::Node(node.get()), (BROKER, &node.to_string()), Some(key)).await?;
    Ok(configs.first().and_then(|config| config.value.as_deref()).unwrap_or_default().to_owned())
}

/// Describes many resources of one type in a few requests, and passes each result to `each`. An empty `keys`
/// selects all keys. `template` has the options of the requests.
pub async fn describe_each(
    cluster: &mut ClusterClient,
    (kind, names): (i8, &[String]),
    keys: &[&str],
    template: DescribeConfigsRequest,
    each: &mut dyn FnMut(DescribeConfigsResult) -> CommandResult,
) -> CommandResult {
    let resource = |name: &String| {
        DescribeConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(text(name))
            .with_configuration_keys((!keys.is_empty()).then(|| keys.iter().map(|key| text(key)).collect()))
    };
    let configs = if keys.is_empty() { CONFIGS_PER_RESOURCE } else { keys.len() };
    // Synonyms and documentation make a config several times larger.
    let weight = if template.include_synonyms || template.include_documentation { 5 } else { 1 };
    for names in names.chunks((CONFIGS_PER_RESPONSE / (configs * weight)).max(1)) {
        let request = template.clone().with_resources(names.iter().map(resource).collect());
        let mut results = cluster.call(Destination::Any, request).await?.results;
        results.sort_by(|one, other| one.resource_name.cmp(&other.resource_name));
        results.into_iter().try_for_each(&mut *each)?;
    }
    Ok(())
}

/// Returns the effective value of `key` for each of the topics, or the failure to describe it.
pub async fn topic_values(
    cluster: &mut ClusterClient,
    names: &[String],
    key: &str,
) -> CommandResult<BTreeMap<String, CommandResult<String>>> {
    let mut values = BTreeMap::new();
    let mut collect = |result: DescribeConfigsResult| {
        let name = result.resource_name.to_string();
        let value = result.configs.first().and_then(|it| it.value.as_deref()).unwrap_or_default().to_owned();
        let checked = check(
            &format!("describe the configs of {name}"),
            result.error_code,
            result.error_message.as_deref(),
        );
        values.insert(name, checked.map(|()| value));
        Ok(())
    };
    describe_each(cluster, (TOPIC, names), &[key], DescribeConfigsRequest::default(), &mut collect).await?;
    Ok(values)
}

/// Applies changes to many topics in a few requests. `action` completes "cannot ... TOPIC" in errors.
pub async fn alter_topics(
    cluster: &mut ClusterClient,
    changes: BTreeMap<String, Vec<AlterableConfig>>,
    action: &str,
) -> CommandResult {
    let resource = |(name, configs): (String, _)| {
        AlterConfigsResource::default()
            .with_resource_type(TOPIC)
            .with_resource_name(text(&name))
            .with_configs(configs)
    };
    for resources in changes.into_iter().map(resource).collect::<Vec<_>>().chunks(TOPICS_PER_CHANGE) {
        let request = IncrementalAlterConfigsRequest::default().with_resources(resources.to_vec());
        for it in cluster.call(Destination::Any, request).await?.responses {
            check(
                &format!("{action} {}", it.resource_name.as_str()),
                it.error_code,
                it.error_message.as_deref(),
            )?;
        }
    }
    Ok(())
}
