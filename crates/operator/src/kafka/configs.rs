//! Describes and alters the dynamic configs of topics and brokers.

use std::collections::BTreeMap;

use config::Source;
use model::{ErrorCode, NodeId, TopicName};
use wire::messages::describe_configs_request::DescribeConfigsResource;
use wire::messages::describe_configs_response::DescribeConfigsResult;
use wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use wire::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest, text};

use super::client::{Admin, BATCH_MAX, call};
use super::error::{KafkaError, Outcomes, check, ignoring};
use super::topics::topic_name;

/// Lists the log directories that get no new replicas (KIP-1066), or `*` for all.
pub(super) const CORDONED: &str = "cordoned.log.dirs";

const MIN_ISR: &str = "min.insync.replicas";
/// The resource types.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
/// The operations of IncrementalAlterConfigs.
const SET: i8 = 0;
const DELETE: i8 = 1;

/// A key with its new value, or with `None` to delete it.
pub type ConfigChange = (String, Option<String>);

/// The effective value of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigValue {
    /// The value; `None` if it is absent or secret.
    pub value: Option<String>,
    /// The number of its [`Source`].
    pub source: i8,
}

/// The configs of a topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopicConfigs {
    /// The values that are set on the topic.
    pub overrides: BTreeMap<String, String>,
    /// The effective `min.insync.replicas`.
    pub min_isr: usize,
}

impl Admin {
    /// Returns the configs of a broker, or the cluster-wide dynamic defaults for `None`.
    pub async fn broker_configs(
        &self,
        node: Option<NodeId>,
    ) -> Result<BTreeMap<String, ConfigValue>, KafkaError> {
        match node {
            Some(id) => self.broker(id).await?.own_configs(node, None).await,
            None => self.own_configs(None, None).await,
        }
    }

    /// Changes the dynamic configs of a broker, or the cluster-wide defaults for `None`.
    pub async fn alter_broker_configs(
        &self,
        node: Option<NodeId>,
        changes: &[ConfigChange],
    ) -> Result<(), KafkaError> {
        // A running broker validates its own change. Any broker forwards one for a broker that is down or removed.
        let running = match node {
            Some(node) => self.brokers().await?.brokers.remove(&node).filter(|broker| !broker.is_fenced),
            None => None,
        };
        let admin = running.map_or_else(|| self.clone(), |broker| self.at(&broker.host, broker.port));
        let resource = alterable(BROKER, &node.map(|node| node.to_string()).unwrap_or_default(), changes);
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        let results = call!(admin, IncrementalAlterConfigs, request).responses;
        results
            .iter()
            .try_for_each(|it| check("alter the broker configs", it.error_code, it.error_message.as_deref()))
    }

    /// Stops or resumes the placement of new replicas on a broker. One that has never registered gets none anyway.
    pub async fn set_cordoned(&self, node: NodeId, is_cordoned: bool) -> Result<(), KafkaError> {
        let change = (CORDONED.to_owned(), is_cordoned.then(|| "*".to_owned()));
        ignoring(ErrorCode::BrokerIdNotRegistered, self.alter_broker_configs(Some(node), &[change]).await)
    }

    /// Sets the `min.insync.replicas` of a topic.
    pub async fn set_min_isr(&self, topic: &TopicName, min_isr: usize) -> Result<(), KafkaError> {
        let changes = [(topic.clone(), vec![(MIN_ISR.to_owned(), Some(min_isr.to_string()))])];
        self.alter_topic_configs(&changes).await?.into_values().collect()
    }

    /// Whether any of the topics has tiered storage.
    pub async fn is_any_tiered(&self, names: &[TopicName]) -> Result<bool, KafkaError> {
        const KEY: &str = "remote.storage.enable";
        let topics = self.describe_topics(names, Some(KEY)).await?;
        Ok(topics
            .values()
            .any(|it| it.overrides.get(KEY).is_some_and(|it| it.trim().eq_ignore_ascii_case("true"))))
    }

    /// Returns the effective `min.insync.replicas` of those of the topics that exist.
    pub async fn min_isr(&self, names: &[TopicName]) -> Result<BTreeMap<TopicName, usize>, KafkaError> {
        let configs = self.describe_topics(names, Some(MIN_ISR)).await?;
        Ok(configs.into_iter().map(|(name, configs)| (name, configs.min_isr)).collect())
    }

    /// Returns the configs of those of the topics that exist.
    pub async fn topic_configs(
        &self,
        names: &[TopicName],
    ) -> Result<BTreeMap<TopicName, TopicConfigs>, KafkaError> {
        self.describe_topics(names, None).await
    }

    /// Changes the configs of topics. The changes of one topic are atomic.
    pub async fn alter_topic_configs(
        &self,
        changes: &[(TopicName, Vec<ConfigChange>)],
    ) -> Result<Outcomes<TopicName>, KafkaError> {
        let mut outcomes = Outcomes::new();
        for batch in changes.chunks(BATCH_MAX) {
            let resources = batch.iter().map(|(name, changes)| alterable(TOPIC, name.as_str(), changes));
            let request = IncrementalAlterConfigsRequest::default().with_resources(resources.collect());
            for result in call!(self, IncrementalAlterConfigs, request).responses {
                let outcome =
                    check("alter the topic's configs", result.error_code, result.error_message.as_deref());
                outcomes.insert(topic_name(&result.resource_name)?, outcome);
            }
        }
        Ok(outcomes)
    }

    /// Describes one key or all keys. `node` must be the responding broker, or `None`.
    pub(super) async fn own_configs(
        &self,
        node: Option<NodeId>,
        key: Option<&str>,
    ) -> Result<BTreeMap<String, ConfigValue>, KafkaError> {
        let resource = describable(BROKER, &node.map(|node| node.to_string()).unwrap_or_default(), key);
        let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
        let mut configs = BTreeMap::new();
        for result in call!(self, DescribeConfigs, request).results {
            check("describe the broker configs", result.error_code, result.error_message.as_deref())?;
            configs.extend(result.configs.iter().map(|it| {
                let value = it.value.as_ref().map(ToString::to_string);
                (it.name.to_string(), ConfigValue { value, source: it.config_source })
            }));
        }
        Ok(configs)
    }

    async fn describe_topics(
        &self,
        names: &[TopicName],
        key: Option<&str>,
    ) -> Result<BTreeMap<TopicName, TopicConfigs>, KafkaError> {
        let mut topics = BTreeMap::new();
        for batch in names.chunks(BATCH_MAX) {
            let resources = batch.iter().map(|name| describable(TOPIC, name.as_str(), key)).collect();
            let request = DescribeConfigsRequest::default().with_resources(resources);
            for result in call!(self, DescribeConfigs, request).results {
                if result.error_code != ErrorCode::UnknownTopicOrPartition.code() {
                    check("describe the topic configs", result.error_code, result.error_message.as_deref())?;
                    topics.insert(topic_name(&result.resource_name)?, topic_configs(&result));
                }
            }
        }
        Ok(topics)
    }
}

fn topic_configs(result: &DescribeConfigsResult) -> TopicConfigs {
    let own = result.configs.iter().filter(|it| it.config_source == Source::DynamicTopic as i8);
    let min_isr = result.configs.iter().find(|it| it.name.as_str() == MIN_ISR);
    TopicConfigs {
        overrides: own
            .map(|it| (it.name.to_string(), it.value.as_deref().unwrap_or("").to_owned()))
            .collect(),
        min_isr: min_isr.and_then(|it| it.value.as_deref()?.trim().parse().ok()).unwrap_or(1),
    }
}

fn describable(kind: i8, name: &str, key: Option<&str>) -> DescribeConfigsResource {
    let resource = DescribeConfigsResource::default().with_resource_type(kind).with_resource_name(text(name));
    resource.with_configuration_keys(key.map(|key| vec![text(key)]))
}

fn alterable(kind: i8, name: &str, changes: &[ConfigChange]) -> AlterConfigsResource {
    let configs = changes.iter().map(|(key, value)| {
        AlterableConfig::default()
            .with_name(text(key))
            .with_config_operation(if value.is_some() { SET } else { DELETE })
            .with_value(value.as_deref().map(text))
    });
    let resource = AlterConfigsResource::default().with_resource_type(kind).with_resource_name(text(name));
    resource.with_configs(configs.collect())
}
