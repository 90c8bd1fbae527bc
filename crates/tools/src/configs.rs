//! Reading and changing the configs of a topic or of brokers.

use model::NodeId;
use wire::messages::describe_configs_request::DescribeConfigsResource;
use wire::messages::describe_configs_response::DescribeConfigsResourceResult;
use wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use wire::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest, text};

use crate::client::{Cluster, To, answer, check};
use crate::failure::Outcome;

/// The resource type of a topic.
pub const TOPIC: i8 = 2;
/// That of a broker, by its id, and of all brokers, without a name.
pub const BROKER: i8 = 4;

const SET: i8 = 0;
const DELETE: i8 = 1;

/// Whose configs: a type and a name.
pub type Resource<'a> = (i8, &'a str);

/// Sets `key`, or takes it back to its default.
pub fn change(key: &str, value: Option<&str>) -> AlterableConfig {
    let operation = if value.is_some() { SET } else { DELETE };
    AlterableConfig::default()
        .with_name(text(key))
        .with_config_operation(operation)
        .with_value(value.map(text))
}

/// Makes the changes, which is to do `deed`.
pub async fn alter(
    cluster: &mut Cluster,
    to: To,
    (kind, name): Resource<'_>,
    changes: Vec<AlterableConfig>,
    deed: &str,
) -> Outcome {
    let resource = AlterConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(text(name))
        .with_configs(changes);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let response = answer!(IncrementalAlterConfigs, cluster.ask(to, request).await?);
    response.responses.iter().try_for_each(|it| check(deed, it.error_code, it.error_message.as_deref()))
}

/// One key, or all.
pub async fn describe(
    cluster: &mut Cluster,
    to: To,
    (kind, name): Resource<'_>,
    key: Option<&str>,
) -> Outcome<Vec<DescribeConfigsResourceResult>> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(text(name))
        .with_configuration_keys(key.map(|key| vec![text(key)]));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let response = answer!(DescribeConfigs, cluster.ask(to, request).await?);
    let deed = format!("describe the configs of {}{name}", if kind == BROKER { "broker " } else { "" });
    let mut configs = Vec::new();
    for result in response.results {
        check(&deed, result.error_code, result.error_message.as_deref())?;
        configs.extend(result.configs);
    }
    Ok(configs)
}

/// What a broker goes by, wherever it was set; empty for a key that it does not have.
pub async fn of_broker(cluster: &mut Cluster, node: NodeId, key: &str) -> Outcome<String> {
    let configs = describe(cluster, To::Node(node.get()), (BROKER, &node.to_string()), Some(key)).await?;
    Ok(configs.first().and_then(|config| config.value.as_deref()).unwrap_or_default().to_owned())
}
