//! Resolves and validates a group's dead-letter topic.
//!
//! This runs before each attempt, because all of the configs can change at run time.

use config::{Layers, Overrides, TopicConfig, Value};
use metadata::{ConfigResource, Image, ResourceKind};
use model::{ErrorCode, NodeId, PartitionIndex};

use crate::settings::layers;

/// The topic config that allows its use as a dead-letter queue.
pub const ENABLE_KEY: &str = "errors.deadletterqueue.group.enable";
/// The group config that names the dead-letter topic.
const TOPIC_NAME_KEY: &str = "errors.deadletterqueue.topic.name";
const COPY_RECORD_KEY: &str = "errors.deadletterqueue.copy.record.enable";
const PREFIX_KEY: &str = "errors.deadletterqueue.topic.name.prefix";
const AUTO_CREATE_KEY: &str = "errors.deadletterqueue.auto.create.topics.enable";

/// The reason why records cannot be written to a dead-letter queue.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DlqError {
    /// The group's config was removed in the meantime.
    #[error("the group no longer has a dead-letter topic ({TOPIC_NAME_KEY})")]
    NoName,
    /// The name is reserved for internal topics.
    #[error("the group's dead-letter topic {0} must not begin with __")]
    Internal(String),
    /// The topic has not opted in. Otherwise, a principal that may alter a group could write to any topic.
    #[error("topic {0} is not enabled as a dead-letter queue; set {ENABLE_KEY}=true on it")]
    Disabled(String),
    /// The topic does not exist, and automatic creation is disabled.
    #[error(
        "dead-letter topic {0} does not exist; create it with {ENABLE_KEY}=true, or set {AUTO_CREATE_KEY}=true on the \
         brokers"
    )]
    Missing(String),
    /// The name lacks the prefix that the operator requires.
    #[error("the group's dead-letter topic {topic} must begin with {prefix:?} ({PREFIX_KEY})")]
    Misnamed {
        /// The group's dead-letter topic.
        topic: String,
        /// The required prefix.
        prefix: String,
    },
    /// The topic's leader or the controller returned an error.
    #[error("cannot write to dead-letter topic {topic}: {code}")]
    Rejected {
        /// The topic.
        topic: String,
        /// The error code.
        code: ErrorCode,
    },
}

impl DlqError {
    /// Whether a retry may succeed.
    pub fn is_retriable(&self) -> bool {
        matches!(self, Self::Rejected { code, .. } if code.is_retriable())
    }

    /// Whether the batch was rejected for its size.
    pub fn is_too_large(&self) -> bool {
        matches!(
            self,
            Self::Rejected { code: ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge, .. }
        )
    }

    /// Whether the batch was rejected for its content, so that the topic may accept other records.
    pub fn is_about_records(&self) -> bool {
        use ErrorCode as E;
        self.is_too_large()
            || matches!(
                self,
                Self::Rejected { code: E::InvalidRecord | E::InvalidTimestamp | E::CorruptMessage, .. }
            )
    }
}

/// The dead-letter queue of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DlqTopic {
    /// The topic.
    pub topic: String,
    /// Whether the topic exists. If not, it must be created.
    pub exists: bool,
    /// Whether DLQ records include the source record's key, value and headers.
    pub copies_records: bool,
    /// The topic's `max.message.bytes`.
    pub batch_bytes_max: usize,
}

/// Returns the dead-letter topic of `group`, or `None` if it has none.
pub fn name<'a>(image: &'a Image, group: &str) -> Option<&'a str> {
    let name = image.configs(&group_resource(group))?.get(TOPIC_NAME_KEY)?.trim();
    (!name.is_empty()).then_some(name)
}

fn group_resource(group: &str) -> ConfigResource {
    ConfigResource { kind: ResourceKind::GROUP, name: group.into() }
}

impl DlqTopic {
    /// Resolves the DLQ of `group` from the current configs.
    pub fn resolve(image: &Image, node: NodeId, file: &Overrides, group: &str) -> Result<Self, DlqError> {
        let none = Overrides::new();
        let configs = |resource: &ConfigResource| image.configs(resource).unwrap_or(&none);
        let layers = layers(image, node, file);
        let overridden = configs(&group_resource(group));
        let topic = name(image, group).ok_or(DlqError::NoName)?;
        let of_topic = configs(&ConfigResource::topic(topic));
        let exists = image.topic(topic).is_some();
        validate_topic(topic, exists, of_topic, &layers)?;
        Ok(Self {
            topic: topic.to_owned(),
            exists,
            copies_records: overridden.get(COPY_RECORD_KEY).is_some_and(|value| value.trim() == "true"),
            batch_bytes_max: TopicConfig::resolve(of_topic, &layers).batch_bytes_max as usize,
        })
    }

    /// Returns the DLQ partition for a source partition and its leader, if it has one.
    pub fn partition(&self, image: &Image, source: PartitionIndex) -> Option<(PartitionIndex, NodeId)> {
        let topic = image.topic(&self.topic)?;
        let count = i32::try_from(topic.partitions().count()).ok().filter(|count| *count > 0)?;
        let index = PartitionIndex::new(source.get() % count);
        Some((index, topic.partition(index)?.leader?))
    }
}

/// Validates a dead-letter topic, with the checks in Kafka's order.
fn validate_topic(
    topic: &str,
    exists: bool,
    overridden: &Overrides,
    layers: &Layers<'_>,
) -> Result<(), DlqError> {
    let is_true = |value: &String| value.trim() == "true";
    if topic.starts_with("__") {
        return Err(DlqError::Internal(topic.to_owned()));
    }
    if exists && !overridden.get(ENABLE_KEY).is_some_and(is_true) {
        return Err(DlqError::Disabled(topic.to_owned()));
    }
    if !exists && layers.value(AUTO_CREATE_KEY) != Some(Value::Bool(true)) {
        return Err(DlqError::Missing(topic.to_owned()));
    }
    match layers.value(PREFIX_KEY) {
        Some(Value::Text(prefix)) if !topic.starts_with(&prefix) => {
            Err(DlqError::Misnamed { topic: topic.to_owned(), prefix })
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use config::{Layers, Overrides};

    use super::validate_topic;

    fn overrides(text: &str) -> Overrides {
        let pairs = text.split_whitespace().filter_map(|pair| pair.split_once('='));
        pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    }

    /// The expected results match Kafka 4.4.0.
    fn check(topic: &str, overridden: Option<&str>, broker: &str, expected: &str) {
        let (file, overridden, exists) =
            (overrides(broker), overrides(overridden.unwrap_or("")), overridden.is_some());
        let result = validate_topic(topic, exists, &overridden, &Layers::from_file(&file))
            .map_err(|error| error.to_string());
        let result = result.err().unwrap_or_else(|| "fine".to_owned());
        assert!(result.contains(expected), "{topic}: {result}");
    }

    #[test]
    fn only_an_enabled_and_well_named_topic_is_valid() {
        let enabled = "errors.deadletterqueue.group.enable=true";
        let creates = "errors.deadletterqueue.auto.create.topics.enable=true";
        check("dlq.jobs", Some(enabled), "", "fine");
        check("dlq.jobs", Some(""), "", "is not enabled as a dead-letter queue");
        check("dlq.jobs", None, "", "does not exist");
        check("dlq.jobs", None, creates, "fine");
        check("__jobs", Some(enabled), "", "must not begin with __");
        check("jobs", Some(enabled), "", "must begin with \"dlq.\"");
        check("jobs", Some(enabled), "errors.deadletterqueue.topic.name.prefix=", "fine");
    }
}
