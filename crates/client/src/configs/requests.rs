//! DescribeConfigs and IncrementalAlterConfigs requests.

use std::collections::BTreeMap;

use model::NodeId;
use wire::messages::describe_configs_request::DescribeConfigsResource;
use wire::messages::describe_configs_response::{DescribeConfigsResourceResult, DescribeConfigsResult};
use wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use wire::messages::{
    DescribeConfigsRequest, DescribeConfigsResponse, IncrementalAlterConfigsRequest,
    ListConfigResourcesRequest, text,
};

use crate::batch::{Outcomes, batches};
use crate::cluster_client::{ClusterClient, Destination};
use crate::configs::edit::{DELETE, Edit};
use crate::configs::entity::EntityType;
use crate::error::{Error, Resource, Result};

/// The config source `DYNAMIC_TOPIC_CONFIG`.
pub const TOPIC_SOURCE: i8 = EntityType::Topic.own_source();
/// The number of configs that one response should have at most. They take about 20 MB when decoded.
const CONFIGS_PER_RESPONSE: usize = 100_000;
/// The approximate number of configs of a topic or group.
const CONFIGS_PER_RESOURCE: usize = 40;

/// The configs of one resource.
pub type Configs = Vec<DescribeConfigsResourceResult>;

/// The contents of a description. The default is all keys, without details.
#[derive(Clone, Copy, Debug, Default)]
pub struct DescribeOptions<'a> {
    /// Empty for all keys.
    pub keys: &'a [&'a str],
    pub synonyms: bool,
    pub documentation: bool,
}

/// Returns the effective value of `key`, unless it is absent or secret.
pub fn value<'a>(configs: &'a [DescribeConfigsResourceResult], key: &str) -> Option<&'a str> {
    configs.iter().find(|it| it.name.as_str() == key)?.value.as_deref()
}

/// Describes one resource. A broker describes only itself.
pub async fn describe(
    cluster: &mut ClusterClient,
    to: Destination,
    (kind, name): (EntityType, &str),
    options: DescribeOptions<'_>,
) -> Result<Configs> {
    let mut response = cluster.call(to, describe_request(kind, &[name.to_owned()], options)).await?;
    configs_of(kind, response.results.pop().ok_or_else(Error::unexpected_response)?)
}

/// Returns a broker's effective value of `key`, or an empty string if it has no such key.
pub async fn broker_value(cluster: &mut ClusterClient, node: NodeId, key: &str) -> Result<String> {
    let (name, options) = (node.to_string(), DescribeOptions { keys: &[key], ..DescribeOptions::default() });
    let configs =
        describe(cluster, Destination::Node(node.get()), (EntityType::Broker, &name), options).await?;
    Ok(value(&configs, key).unwrap_or_default().to_owned())
}

/// Describes many resources of one type in a few requests, and passes each name and result to `each`.
pub async fn describe_each<E: From<Error>>(
    cluster: &mut ClusterClient,
    (kind, names): (EntityType, &[String]),
    options: DescribeOptions<'_>,
    mut each: impl FnMut(String, Result<Configs>) -> Result<(), E>,
) -> Result<(), E> {
    let configs = if options.keys.is_empty() { CONFIGS_PER_RESOURCE } else { options.keys.len() };
    // Synonyms and documentation make a config several times larger.
    let weight = if options.synonyms || options.documentation { 5 } else { 1 };
    for names in names.chunks((CONFIGS_PER_RESPONSE / (configs * weight)).max(1)) {
        let mut results =
            cluster.call(Destination::Any, describe_request(kind, names, options)).await?.results;
        results.sort_by(|one, other| one.resource_name.cmp(&other.resource_name));
        results.into_iter().try_for_each(|it| each(it.resource_name.to_string(), configs_of(kind, it)))?;
    }
    Ok(())
}

/// Describes these keys of many topics, or all keys if there are none.
pub async fn describe_topics(
    cluster: &mut ClusterClient,
    names: &[String],
    keys: &[&str],
) -> Result<Outcomes<String, Configs>> {
    let (options, mut outcomes) = (DescribeOptions { keys, ..DescribeOptions::default() }, Vec::new());
    describe_each::<Error>(cluster, (EntityType::Topic, names), options, |name, configs| {
        outcomes.push((name, configs));
        Ok(())
    })
    .await?;
    Ok(Outcomes(outcomes))
}

/// Returns the effective value of `key` for each of the topics, or the failure to describe it.
pub async fn topic_values(
    cluster: &mut ClusterClient,
    names: &[String],
    key: &str,
) -> Result<BTreeMap<String, Result<String>>> {
    let topics = describe_topics(cluster, names, &[key]).await?.into_iter();
    let only_value = |configs: Configs| value(&configs, key).unwrap_or_default().to_owned();
    Ok(topics.map(|(name, configs)| (name, configs.map(only_value))).collect())
}

/// Lists all topics, or the groups or subscriptions that have configs. Returns `None` if the broker is too old to
/// list groups.
pub async fn list_names(cluster: &mut ClusterClient, kind: EntityType) -> Result<Option<Vec<String>>> {
    let mut names: Vec<String> = if kind == EntityType::Topic {
        let topics = cluster.metadata(None, false).await?.topics;
        topics.iter().filter_map(|topic| Some(topic.name.as_ref()?.to_string())).collect()
    } else {
        // Version 0 lists only subscriptions, and cannot encode a type.
        let mut request = ListConfigResourcesRequest::default();
        cluster.api_versions().await?;
        if cluster.version_for(Destination::Any, &request.clone().into()).await? > 0 {
            request.resource_types.push(kind.resource_type());
        } else if kind == EntityType::Group {
            return Ok(None);
        }
        let response = cluster.call(Destination::Any, request).await?;
        Resource::Cluster.check("list the resources with configs", response.error_code, None)?;
        response.config_resources.iter().map(|it| it.resource_name.to_string()).collect()
    };
    names.sort_unstable();
    Ok(Some(names))
}

/// Applies the edits of one resource atomically. In errors, the resource's name follows `action`.
pub async fn alter(
    cluster: &mut ClusterClient,
    to: Destination,
    (kind, name): (EntityType, &str),
    edits: &[Edit],
    validate_only: bool,
    action: &str,
) -> Result {
    let request = IncrementalAlterConfigsRequest::default()
        .with_resources(vec![alterable(kind, name, edits)])
        .with_validate_only(validate_only);
    let result = cluster.call(to, request).await?.responses.pop().ok_or_else(Error::unexpected_response)?;
    kind.resource(name).check(action, result.error_code, result.error_message.as_deref())
}

/// Applies edits to many topics in a few requests. In errors, the topic's name follows `action`.
pub async fn alter_topics(
    cluster: &mut ClusterClient,
    edits: BTreeMap<String, Vec<Edit>>,
    action: &str,
) -> Result<Outcomes<String>> {
    let resources: Vec<_> =
        edits.iter().map(|(name, edits)| alterable(EntityType::Topic, name, edits)).collect();
    let mut outcomes = Vec::new();
    for batch in batches(&resources, |it| it.configs.len()) {
        let request = IncrementalAlterConfigsRequest::default().with_resources(batch.to_vec());
        for it in cluster.call(Destination::Any, request).await?.responses {
            let checked =
                Resource::topic(&it.resource_name).check(action, it.error_code, it.error_message.as_deref());
            outcomes.push((it.resource_name.to_string(), checked));
        }
    }
    Ok(Outcomes(outcomes))
}

/// Waits until all reachable brokers show the values that `edits` set or delete. A timeout is not an error.
pub async fn await_topic_edits(cluster: &ClusterClient, name: &str, edits: &[Edit]) {
    let shows_edits = |response: &DescribeConfigsResponse| {
        response.results.iter().flat_map(|result| &result.configs).all(|config| {
            // The topic's synonym has the text as it was set.
            let own = config.synonyms.iter().find(|it| it.source == TOPIC_SOURCE);
            let edit = edits.iter().find(|it| it.key == config.name.as_str());
            edit.is_none_or(|edit| match edit.operation {
                DELETE => own.is_none(),
                _ => own.is_some_and(|own| own.value.as_deref() == Some(edit.value.as_str())),
            })
        })
    };
    let options = DescribeOptions { synonyms: true, ..DescribeOptions::default() };
    cluster.await_on_all(describe_request(EntityType::Topic, &[name.to_owned()], options), shows_edits).await;
}

pub(crate) fn describe_request(
    kind: EntityType,
    names: &[String],
    options: DescribeOptions<'_>,
) -> DescribeConfigsRequest {
    let keys = options.keys;
    let resource = |name: &String| {
        DescribeConfigsResource::default()
            .with_resource_type(kind.resource_type())
            .with_resource_name(text(name))
            .with_configuration_keys((!keys.is_empty()).then(|| keys.iter().map(|key| text(key)).collect()))
    };
    DescribeConfigsRequest::default()
        .with_resources(names.iter().map(resource).collect())
        .with_include_synonyms(options.synonyms)
        .with_include_documentation(options.documentation)
}

fn configs_of(kind: EntityType, result: DescribeConfigsResult) -> Result<Configs> {
    let action = match kind {
        EntityType::Topic => "describe the configs of".to_owned(),
        _ => format!("describe the configs of {}", kind.noun()),
    };
    kind.resource(&result.resource_name).check(
        &action,
        result.error_code,
        result.error_message.as_deref(),
    )?;
    Ok(result.configs)
}

fn alterable(kind: EntityType, name: &str, edits: &[Edit]) -> AlterConfigsResource {
    let config = |edit: &Edit| {
        AlterableConfig::default()
            .with_name(text(&edit.key))
            .with_config_operation(edit.operation)
            .with_value((edit.operation != DELETE).then(|| text(&edit.value)))
    };
    AlterConfigsResource::default()
        .with_resource_type(kind.resource_type())
        .with_resource_name(text(name))
        .with_configs(edits.iter().map(config).collect())
}
