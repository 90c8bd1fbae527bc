//! Requests the configs of running Kafka nodes and of their topics.

use std::time::Duration;

use client::{Address, ClusterClient, Destination, Error, Resource, Result};
use config::{ClientSecurity, Layers, NodeConfig, Overrides, Source};
use metadata::{ConfigResource, Image};
use model::NodeId;
use node_setup::config_file;
use tokio::runtime::Runtime;
use wire::messages::describe_configs_request::DescribeConfigsResource;
use wire::messages::describe_configs_response::{DescribeConfigsResourceResult, DescribeConfigsResult};
use wire::messages::{DescribeConfigsRequest, text};

use crate::Finding;
use crate::effective::{KafkaConfigs, KafkaValue, TopicDifferences};
use crate::startup::PlannedNode;
use crate::step_error::{StepResult, migration_error};

/// The source of the configs of a running node.
const RUNNING: &str = "at the last preflight check Kafka ran";
const TOPIC_RESOURCE: i8 = 2;
const BROKER_RESOURCE: i8 = 4;
const TOPICS_PER_REQUEST: usize = 500;
const TIMEOUT: Duration = Duration::from_secs(30);

/// A connection to the brokers.
pub struct ConfigClient {
    /// The client, or the reason why no broker can be reached.
    brokers: Result<ClusterClient>,
    runtime: Runtime,
}

impl ConfigClient {
    /// Connects as the brokers among `nodes` would: to `addresses`, to the brokers of `image`, or else to themselves.
    /// `bootstrap` and `given` replace their addresses and security settings.
    pub fn new(
        nodes: &[PlannedNode<'_>],
        image: Option<&Image>,
        addresses: &[Address],
        bootstrap: Option<&str>,
        given: Option<ClientSecurity>,
    ) -> StepResult<Self> {
        let runtime =
            tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(migration_error)?;
        let configs =
            nodes.iter().filter(|(_, node, _)| node.is_broker).filter_map(|it| future_config(it).ok());
        let configs: Vec<NodeConfig> = configs.collect();
        let connect = async {
            let listener = &configs.first().ok_or_else(invalid_file)?.inter_broker_listener;
            let registered = image.into_iter().flat_map(Image::brokers).filter(|it| !it.fenced);
            let registered = registered.flat_map(|it| &it.listeners).filter(|it| it.name == *listener);
            let all = addresses.iter().cloned().chain(registered.map(|it| (it.host.clone(), it.port)));
            let mut all: Vec<String> = all.map(|(host, port)| format!("{host}:{port}")).collect();
            if all.is_empty() {
                all.extend(configs.iter().filter_map(|config| address(config, listener)));
            }
            let bootstrap = bootstrap.map_or_else(|| all.join(","), str::to_owned);
            // The key stores of a node on another machine may be missing here.
            let securities = given.iter().chain(configs.iter().map(|config| &config.security.to_brokers));
            let clients = securities.map(|security| ClusterClient::new(&bootstrap, security));
            let client = clients.reduce(Result::or).unwrap_or_else(|| Err(invalid_file()))?;
            let mut client = client.with_request_timeout(TIMEOUT);
            client.metadata(Some(&[]), false).await?;
            Ok(client)
        };
        Ok(Self { brokers: runtime.block_on(connect), runtime })
    }

    /// Returns the static configs of a broker or a controller.
    pub fn node(&mut self, planned @ &(id, node, _): &PlannedNode<'_>) -> Result<KafkaConfigs> {
        if node.is_broker {
            return static_configs(self.send(id, request(BROKER_RESOURCE, &[&id.to_string()]))?);
        }
        let config = future_config(planned)?;
        let voter = config.quorum.voters.iter().find(|voter| voter.id == id);
        let address = voter.map(|voter| format!("{}:{}", voter.host, voter.port));
        let address = address.or_else(|| self::address(&config, config.controller_listener_names.first()?));
        static_configs(self.runtime.block_on(async {
            let client =
                ClusterClient::new(&address.ok_or_else(invalid_file)?, &config.security.to_controllers)?;
            let request = request(BROKER_RESOURCE, &[&id.to_string()]);
            client.with_request_timeout(TIMEOUT).call(Destination::Any, request).await.map(|it| it.results)
        })?)
    }

    /// Returns the static configs of the first running broker that `is_peer`.
    pub fn peer(&mut self, is_peer: impl Fn(NodeId) -> bool) -> Option<KafkaConfigs> {
        let ids = self.brokers.as_ref().ok()?.node_ids().into_iter().map(NodeId::new);
        ids.filter(|id| is_peer(*id)).find_map(|id| {
            let configs =
                static_configs(self.send(id, request(BROKER_RESOURCE, &[&id.to_string()])).ok()?).ok()?;
            let source = format!("no preflight check has seen this node running, and broker {id} runs");
            Some(KafkaConfigs { source, ..configs })
        })
    }

    /// Compares the configs that a broker applies to each topic with those that Kastle will apply.
    pub fn compare_topics(&mut self, &(id, node, changes): &PlannedNode<'_>, image: &Image) -> Vec<Finding> {
        let (file, none) = (node.with_changes(changes).properties.to_overrides(), Overrides::new());
        let dynamic =
            [ConfigResource::broker(id), ConfigResource::all_brokers()].map(|it| image.configs(&it));
        let broker = Layers::new(dynamic[0], dynamic[1], &file);
        // Only the node's machine can resolve its placeholders.
        let is_comparable = node.is_broker && !file.values().any(|value| value.contains("${"));
        let topics: Vec<_> = image.topics().filter(|_| is_comparable).map(|topic| &topic.name).collect();
        let (mut differences, mut missing) = (TopicDifferences::default(), topics.len());
        for topics in topics.chunks(TOPICS_PER_REQUEST) {
            let names: Vec<&str> = topics.iter().map(|name| name.as_str()).collect();
            let Ok(results) = self.send(id, request(TOPIC_RESOURCE, &names)) else { break };
            for result in results.into_iter().filter(|result| result.error_code == 0) {
                let Some(name) = topics.iter().find(|it| it.as_str() == result.resource_name.as_str()) else {
                    continue;
                };
                let described = result.configs.into_iter();
                let described = described.filter_map(|it| Some((it.name.to_string(), it.value?.to_string())));
                let overrides = image.configs(&ConfigResource::topic(name.as_str())).unwrap_or(&none);
                differences.add((name.as_str(), overrides), &described.collect(), &broker, node);
                missing = missing.saturating_sub(1);
            }
        }
        let description =
            format!("it did not describe {missing} topics, whose stored configs are migrated unchecked");
        differences
            .findings(id)
            .chain((missing > 0).then(|| Finding::info(format!("node {id}"), description)))
            .collect()
    }

    fn send(&mut self, id: NodeId, request: DescribeConfigsRequest) -> Result<Vec<DescribeConfigsResult>> {
        let client = self.brokers.as_mut().map_err(|error| error.clone())?;
        if !client.node_ids().contains(&id.get()) {
            return Err(Error::Unavailable("it is not among the running brokers".to_owned()));
        }
        Ok(self.runtime.block_on(client.call(Destination::Node(id.get()), request))?.results)
    }
}

fn future_config((_, node, changes): &PlannedNode<'_>) -> Result<NodeConfig> {
    config_file::validate(node.with_changes(changes).properties).map_err(|_| invalid_file())
}

fn invalid_file() -> Error {
    Error::Invalid("the file has no valid connection settings".to_owned())
}

fn address(config: &NodeConfig, listener: &str) -> Option<String> {
    let listener = config.advertised.iter().chain(&config.listeners).find(|it| it.name == listener)?;
    Some(format!(
        "{}:{}",
        if listener.host.is_empty() { &config.host } else { &listener.host },
        listener.port
    ))
}

fn request(kind: i8, names: &[&str]) -> DescribeConfigsRequest {
    let resource = DescribeConfigsResource::default().with_resource_type(kind).with_configuration_keys(None);
    let resources = names.iter().map(|name| resource.clone().with_resource_name(text(name)));
    DescribeConfigsRequest::default()
        .with_resources(resources.collect())
        .with_include_synonyms(kind == BROKER_RESOURCE)
}

fn static_configs(results: Vec<DescribeConfigsResult>) -> Result<KafkaConfigs> {
    let result = results.first().ok_or_else(Error::unexpected_response)?;
    Resource::Cluster.check("describe them", result.error_code, result.error_message.as_deref())?;
    let values = result.configs.iter().filter_map(|it| Some((it.name.to_string(), static_value(it)?)));
    let mut configs = KafkaConfigs::listed(RUNNING, values.collect());
    // Kafka lists this key of its authorizer only if it is set.
    let open_by_default = configs.values.entry("allow.everyone.if.no.acl.found".to_owned());
    open_by_default.or_insert(KafkaValue::Effective("false".to_owned()));
    Ok(configs)
}

/// Returns the static value, also behind a dynamic one, because it applies again once that is deleted.
fn static_value(entry: &DescribeConfigsResourceResult) -> Option<KafkaValue> {
    let own =
        entry.synonyms.iter().find(|it| it.name == entry.name && it.source == Source::StaticBroker as i8);
    match own.map(|own| &own.value) {
        Some(Some(value)) => Some(KafkaValue::Set(value.to_string())),
        Some(None) => Some(KafkaValue::Hidden),
        None => (entry.config_source == Source::Default as i8 && !entry.is_sensitive)
            .then(|| KafkaValue::Effective(entry.value.as_deref().unwrap_or_default().to_owned())),
    }
}
