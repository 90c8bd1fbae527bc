//! The internal topics of the coordinators: creation on first use, and coordinator lookup.
//!
//! As in Kafka, a topic is only created once there are as many live brokers as its replication factor. Until
//! then the controller rejects it, and FindCoordinator returns COORDINATOR_NOT_AVAILABLE.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cluster_link::{ControllerLink, PublishedMetadata, VersionedImage};
use config::{InternalTopicConfig, NodeConfig};
use coordinator::shares;
use metadata::Image;
use model::{
    ErrorCode, NodeId, OFFSETS_TOPIC, PartitionIndex, SHARE_GROUPS_TOPIC, TRANSACTIONS_TOPIC, partition_for,
};
use tokio::sync::Mutex;
use tokio::time::Instant;
use wire::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use wire::messages::{CreateTopicsRequest, ResponseKind, text, topic};

/// The maximum time that a request waits for the topic to be created.
const CREATION_TIMEOUT: Duration = Duration::from_secs(2);
/// The backoff before a failed creation is retried.
const RETRY_BACKOFF: Duration = Duration::from_millis(250);
/// A CreateTopics version with error messages.
const CREATE_TOPICS_VERSION: i16 = 7;

/// The topic in which a coordinator stores its state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum InternalTopic {
    /// `__consumer_offsets`: groups and their offsets.
    Offsets,
    /// `__transaction_state`: transactions.
    Transactions,
    /// `__share_group_state`: the delivery state of share groups.
    ShareStates,
}

impl InternalTopic {
    /// All internal topics.
    pub const ALL: [Self; 3] = [Self::Offsets, Self::Transactions, Self::ShareStates];

    /// Returns the topic name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Offsets => OFFSETS_TOPIC,
            Self::Transactions => TRANSACTIONS_TOPIC,
            Self::ShareStates => SHARE_GROUPS_TOPIC,
        }
    }

    /// Returns the internal topic called `name`, if there is one.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|topic| topic.name() == name)
    }

    /// Returns the topic's entry in a CreateTopics request.
    pub fn creatable(self, config: &NodeConfig) -> CreatableTopic {
        let (topic_config, cleanup, configs) = match self {
            Self::Offsets => {
                (&config.groups.topic, "compact", vec![("compression.type", "producer".to_owned())])
            }
            Self::Transactions => (
                &config.transaction_log.topic,
                "compact",
                vec![
                    ("compression.type", "uncompressed".to_owned()),
                    ("min.insync.replicas", config.transaction_log.min_isr.to_string()),
                    ("unclean.leader.election.enable", "false".to_owned()),
                ],
            ),
            // No compaction and no retention: the share coordinator itself deletes the records below the
            // oldest snapshot that it needs.
            Self::ShareStates => (
                &config.share_coordinator.topic,
                "delete",
                vec![
                    ("compression.type", "producer".to_owned()),
                    ("min.insync.replicas", config.share_coordinator.min_isr.to_string()),
                    ("retention.bytes", "-1".to_owned()),
                    ("retention.ms", "-1".to_owned()),
                ],
            ),
        };
        let InternalTopicConfig { partitions, replication_factor, segment_bytes, .. } = topic_config;
        let common = [("cleanup.policy", cleanup.to_owned()), ("segment.bytes", segment_bytes.to_string())];
        let configs = common.into_iter().chain(configs).map(|(key, value)| {
            CreatableTopicConfig::default().with_name(text(key)).with_value(Some(text(&value)))
        });
        CreatableTopic::default()
            .with_name(topic(self.name()))
            .with_num_partitions(*partitions)
            .with_replication_factor(*replication_factor)
            .with_configs(configs.collect())
    }

    /// Returns the partition count, or `None` if the topic does not exist.
    pub fn partitions(self, image: &Image) -> Option<i32> {
        let count = image.topic(self.name())?.partitions().count();
        Some(i32::try_from(count).unwrap_or(i32::MAX))
    }

    /// Normalizes a FindCoordinator key for hashing. Returns `None` if it is not a valid key for this topic.
    pub fn normalize_key(self, key: &str) -> Option<String> {
        match self {
            Self::Offsets | Self::Transactions => Some(key.to_owned()),
            Self::ShareStates => shares::ShareCoordinatorKey::parse(key).map(|key| key.to_string()),
        }
    }

    /// Returns the coordinator of `key`, or `None` if the topic does not exist or the partition has no
    /// leader.
    pub fn coordinator(self, image: &Image, key: &str) -> Option<NodeId> {
        let topic = image.topic(self.name())?;
        let index = partition_for(key, self.partitions(image)?);
        topic.partition(PartitionIndex::new(index))?.leader
    }
}

/// Creates internal topics on demand.
pub struct InternalTopics {
    controllers: ControllerLink,
    published: PublishedMetadata,
    config: Arc<NodeConfig>,
    /// The time of each topic's last failed creation. The task that holds the lock sends the request for all
    /// waiters.
    failed_at: BTreeMap<InternalTopic, Mutex<Option<Instant>>>,
}

impl InternalTopics {
    /// Creates an instance that takes the topic settings from `config`.
    pub fn new(controllers: ControllerLink, published: PublishedMetadata, config: Arc<NodeConfig>) -> Self {
        let failed_at = InternalTopic::ALL.map(|topic| (topic, Mutex::new(None))).into();
        Self { controllers, published, config, failed_at }
    }

    /// Creates the topic if necessary, and returns metadata that contains it. Fails if the topic does not
    /// appear within the timeout.
    pub async fn ensure(&self, topic: InternalTopic) -> Result<Arc<VersionedImage>, ErrorCode> {
        let exists = |versioned: &VersionedImage| versioned.image.topic(topic.name()).is_some();
        let versioned = self.published.get();
        if exists(&versioned) {
            return Ok(versioned);
        }
        let deadline = Instant::now() + CREATION_TIMEOUT;
        // The first caller sends the request. The others wait for the lock and see its result.
        let mut failed_at = self.failed_at[&topic].lock().await;
        let is_backing_off = failed_at.is_some_and(|at: Instant| at.elapsed() < RETRY_BACKOFF);
        if !exists(&self.published.get()) {
            if is_backing_off || !self.create(topic, deadline).await {
                if !is_backing_off {
                    *failed_at = Some(Instant::now());
                }
                return Err(ErrorCode::CoordinatorNotAvailable);
            }
            *failed_at = None;
        }
        drop(failed_at);
        let mut published = self.published.clone();
        match tokio::time::timeout_at(deadline, published.wait_for(exists)).await {
            Ok(Some(versioned)) => Ok(versioned),
            Ok(None) | Err(_) => Err(ErrorCode::CoordinatorNotAvailable),
        }
    }

    /// Sends CreateTopics to the controller. Returns whether the topic now exists.
    async fn create(&self, topic: InternalTopic, deadline: Instant) -> bool {
        let request = CreateTopicsRequest::default()
            .with_topics(vec![topic.creatable(&self.config)])
            .with_timeout_ms(i32::try_from(CREATION_TIMEOUT.as_millis()).unwrap_or(i32::MAX));
        let name = topic.name();
        match self.controllers.request(CREATE_TOPICS_VERSION, request, deadline).await {
            Ok(ResponseKind::CreateTopics(response)) => {
                let Some(result) = response.topics.first() else { return false };
                let code = ErrorCode::from_code(result.error_code);
                let exists = matches!(code, ErrorCode::None | ErrorCode::TopicAlreadyExists);
                if !exists {
                    let reason = result.error_message.as_deref().unwrap_or_default();
                    tracing::warn!(topic = name, %code, reason, "the controller rejected the creation of an internal topic; it is retried on next \
                         use");
                }
                exists
            }
            Ok(_) => false,
            Err(error) => {
                tracing::info!(topic = name, %error, "cannot create an internal topic; it is retried on next use");
                false
            }
        }
    }
}
