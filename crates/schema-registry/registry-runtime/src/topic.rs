//! Finds, creates and protects `_schemas`.

use std::time::Duration;

use config::{DELETION_PROTECTION, Overrides};
use metadata::{ConfigResource, Image, ResourceKind};
use model::{ErrorCode, LeaderEpoch, NodeId, PartitionIndex, SCHEMAS_TOPIC, TopicId};
use registry::RegistryErrorCode::{NoLeader, Storage};
use tokio::time::Instant;
use wire::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use wire::messages::{
    CreateTopicsRequest, IncrementalAlterConfigsRequest, RequestKind, ResponseKind, text, topic,
};

use crate::state::{Result, SchemaRegistry};

/// The limit for a request to the controller, and again for its result to arrive in the metadata.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(3);

/// The configs of the registry's topic. Each write is synced, because records elsewhere depend on it.
const CONFIGS: [(&str, &str); 5] = [
    ("cleanup.policy", "compact"),
    (DELETION_PROTECTION, "true"),
    ("flush.messages", "1"),
    ("max.message.bytes", "16777216"),
    ("unclean.leader.election.enable", "false"),
];

/// The leader of `_schemas`, according to the metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Leadership {
    pub(crate) topic: TopicId,
    pub(crate) node: NodeId,
    pub(crate) epoch: LeaderEpoch,
}

/// Returns the topic's leader. An error with the code `NoLeader` is temporary.
pub(crate) fn leadership(image: &Image) -> Result<Leadership> {
    check_trash(image)?;
    let topic =
        image.topic(SCHEMAS_TOPIC).ok_or_else(|| NoLeader.error("the topic _schemas does not exist yet"))?;
    let count = topic.partition_count();
    if count > 1 {
        return Err(Storage.error(format_args!(
            "the topic _schemas has {count} partitions, but a schema registry needs exactly one"
        )));
    }
    let partition = topic.partition(PartitionIndex::new(0));
    let leadership = partition
        .and_then(|it| Some(Leadership { topic: topic.id, node: it.leader?, epoch: it.leader_epoch }));
    leadership.ok_or_else(|| NoLeader.error("the topic _schemas has no leader; run `kastle doctor`"))
}

/// Fails while the deleted topic of any registry can be restored, because another topic would give its IDs to other schemas.
pub(crate) fn check_trash(image: &Image) -> Result {
    let mut deleted = image.deleted_topics().filter(|it| it.name == SCHEMAS_TOPIC && it.is_restorable());
    // One that a client created by mistake has no cleanup policy.
    if !deleted.any(|it| it.partitions.len() == 1 && it.configs.iter().any(|it| it.name == "cleanup.policy"))
    {
        return Ok(());
    }
    Err(Storage.error(
        "the topic _schemas was deleted, and new schemas would reuse its IDs; restore it with `kastle topics restore \
         _schemas`, under that name. A new registry starts only once it has left the trash",
    ))
}

pub(crate) fn configs(image: &Image) -> Option<&Overrides> {
    image.configs(&ConfigResource::topic(SCHEMAS_TOPIC))
}

/// Whether the registry has created the topic or taken it over.
pub(crate) fn is_own(image: &Image) -> bool {
    configs(image).is_some_and(|it| config::is_registry_topic(SCHEMAS_TOPIC, it.keys()))
}

/// Whether the topic has all configs that the registry sets. A user may have changed their values.
pub(crate) fn is_configured(image: &Image) -> bool {
    configs(image).is_some_and(|it| CONFIGS.iter().all(|(key, _)| it.contains_key(*key)))
}

pub(crate) fn check_cleanup_policy(image: &Image) -> Result {
    match configs(image)
        .and_then(|it| it.get("cleanup.policy"))
        .is_some_and(|policy| policy.trim() == "compact")
    {
        true => Ok(()),
        false => Err(Storage.error(
            "retention can delete the schemas in the topic _schemas; set its cleanup.policy to compact",
        )),
    }
}

/// An acknowledged write must survive the loss of a broker, and a write must be possible without one.
fn min_isr(replicas: usize) -> &'static str {
    if replicas >= 3 { "2" } else { "1" }
}

impl SchemaRegistry {
    /// Creates the topic unless it exists. Only the controller can tell that it does not, because the metadata may lag.
    pub(crate) async fn ensure_topic(&self) -> Result {
        let versioned = self.options.published.get();
        if versioned.image.topic(SCHEMAS_TOPIC).is_some() {
            return Ok(());
        }
        check_trash(&versioned.image)?;
        let factor = self.options.config.groups.topic.replication_factor;
        let own = [
            ("min.insync.replicas", min_isr(usize::from(factor.unsigned_abs()))),
            ("segment.bytes", "67108864"),
        ];
        let configs = CONFIGS.into_iter().chain(own).map(|(key, value)| {
            CreatableTopicConfig::default().with_name(text(key)).with_value(Some(text(value)))
        });
        let creatable = CreatableTopic::default()
            .with_name(topic(SCHEMAS_TOPIC))
            .with_num_partitions(1)
            .with_replication_factor(factor)
            .with_configs(configs.collect());
        let request = CreateTopicsRequest::default().with_topics(vec![creatable]).with_timeout_ms(3_000);
        let action = "create the topic _schemas with offsets.topic.replication.factor replicas";
        self.change(action, (7, request.into()), |image| image.topic(SCHEMAS_TOPIC).is_some()).await
    }

    /// Sets the configs of a topic that something else has created. Fails if retention could delete schemas.
    pub(crate) async fn protect_topic(&self) -> Result {
        let versioned = self.options.published.get();
        let image = &versioned.image;
        if is_configured(image) {
            return check_cleanup_policy(image);
        }
        let partition = image.topic(SCHEMAS_TOPIC).and_then(|it| it.partition(PartitionIndex::new(0)));
        let min_isr = ("min.insync.replicas", min_isr(partition.map_or(0, |it| it.replicas.len())));
        let is_missing = |(key, _): &(&str, &str)| configs(image).is_none_or(|it| !it.contains_key(*key));
        let changes = (CONFIGS.into_iter().chain(Some(min_isr).filter(is_missing))).map(|(key, value)| {
            AlterableConfig::default().with_name(text(key)).with_value(Some(text(value)))
        });
        let resource = AlterConfigsResource::default()
            .with_resource_type(ResourceKind::TOPIC.0)
            .with_resource_name(text(SCHEMAS_TOPIC))
            .with_configs(changes.collect());
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        self.change("protect the topic _schemas", (1, request.into()), is_configured).await?;
        tracing::info!(
            "the schema registry has taken over the topic _schemas, and protects it from deletion"
        );
        Ok(())
    }

    /// Sends a request to the controller, and waits until the metadata has its result.
    async fn change(
        &self,
        action: &str,
        (version, request): (i16, RequestKind),
        is_done: fn(&Image) -> bool,
    ) -> Result {
        let response =
            self.options.controllers.request(version, request, Instant::now() + CHANGE_TIMEOUT).await;
        let result =
            match response.map_err(|error| NoLeader.error(format_args!("cannot {action}: {error}")))? {
                ResponseKind::CreateTopics(it) => {
                    it.topics.into_iter().next().map(|it| (it.error_code, it.error_message))
                }
                ResponseKind::IncrementalAlterConfigs(it) => {
                    it.responses.into_iter().next().map(|it| (it.error_code, it.error_message))
                }
                _ => None,
            };
        let (code, message) = result.unwrap_or((ErrorCode::UnknownServerError.code(), None));
        let code = ErrorCode::from_code(code);
        if !matches!(code, ErrorCode::None | ErrorCode::TopicAlreadyExists) {
            let kind = if code.is_retriable() { NoLeader } else { Storage };
            return Err(
                kind.error(format_args!("cannot {action}: {}", message.as_deref().unwrap_or(code.name())))
            );
        }
        let mut published = self.options.published.clone();
        match tokio::time::timeout(CHANGE_TIMEOUT, published.wait_for(|it| is_done(&it.image))).await {
            Ok(Some(_)) => Ok(()),
            _ => Err(NoLeader.error(format_args!("cannot {action}: this broker's metadata lags"))),
        }
    }
}
