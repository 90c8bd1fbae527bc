//! Which topic a group's dead letters go to, and whether it takes any.
//!
//! Asked anew before each attempt: all of it can be changed at run time.

use config::{Layers, Overrides, TopicConfig, Value};
use metadata::{ConfigResource, Image, ResourceKind};
use model::{ErrorCode, NodeId, PartitionIndex};

use crate::settings::layers;

/// The topic's own word that it is meant for dead letters.
pub const ENABLED: &str = "errors.deadletterqueue.group.enable";
/// Where a group says which topic it wants.
const NAME: &str = "errors.deadletterqueue.topic.name";
const COPIES: &str = "errors.deadletterqueue.copy.record.enable";
const PREFIX: &str = "errors.deadletterqueue.topic.name.prefix";
const CREATES: &str = "errors.deadletterqueue.auto.create.topics.enable";

/// Why records do not get to a dead-letter queue.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Undeliverable {
    /// It was taken back meanwhile.
    #[error("the group names no dead-letter topic any more ({NAME})")]
    NoName,
    /// Such names are the brokers' own.
    #[error("a dead-letter topic's name does not begin with __, that of the group is {0}")]
    Internal(String),
    /// Anybody who may alter a group could have records written to any topic.
    #[error("topic {0} takes no dead letters; set {ENABLED}=true on it")]
    Disabled(String),
    /// Nobody made the topic, and brokers may not.
    #[error(
        "there is no topic {0}; create it with {ENABLED}=true, or have brokers do so with {CREATES}=true"
    )]
    Missing(String),
    /// The operator wants such topics to be known by their names.
    #[error(
        "a dead-letter topic's name begins with {prefix:?} here ({PREFIX}), that of the group is {topic}"
    )]
    Misnamed {
        /// As the group has it.
        topic: String,
        /// As it should begin.
        prefix: String,
    },
    /// The topic's leader, or the controller, does not take it.
    #[error("topic {topic} did not take them: {code}")]
    Refused {
        /// The topic.
        topic: String,
        /// What was answered.
        code: ErrorCode,
    },
}

impl Undeliverable {
    /// Whether it may be otherwise soon.
    pub fn is_passing(&self) -> bool {
        matches!(self, Self::Refused { code, .. } if code.is_retriable())
    }

    /// Whether the batch was rejected for its size.
    pub fn is_too_large(&self) -> bool {
        matches!(self, Self::Refused { code: ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge, .. })
    }

    /// Whether the batch was rejected for its content, so that the topic may accept other records.
    pub fn is_about_records(&self) -> bool {
        use ErrorCode as E;
        self.is_too_large()
            || matches!(
                self,
                Self::Refused { code: E::InvalidRecord | E::InvalidTimestamp | E::CorruptMessage, .. }
            )
    }
}

/// A group's queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Queue {
    /// The topic.
    pub topic: String,
    /// It is there; else it has to be made.
    pub exists: bool,
    /// Records go there with their keys, values and headers, not only with where they came from.
    pub copies: bool,
    /// The most that the topic takes at once.
    pub batch_bytes_max: usize,
}

/// The topic that `group` names; `None` where it has no dead-letter queue.
pub fn name<'a>(image: &'a Image, group: &str) -> Option<&'a str> {
    let name = image.configs(&of_group(group))?.get(NAME)?.trim();
    (!name.is_empty()).then_some(name)
}

fn of_group(group: &str) -> ConfigResource {
    ConfigResource { kind: ResourceKind::GROUP, name: group.into() }
}

impl Queue {
    /// The queue of `group`, as this broker knows it now.
    pub fn of(image: &Image, node: NodeId, file: &Overrides, group: &str) -> Result<Self, Undeliverable> {
        let none = Overrides::new();
        let configs = |resource: &ConfigResource| image.configs(resource).unwrap_or(&none);
        let layers = layers(image, node, file);
        let own = configs(&of_group(group));
        let topic = name(image, group).ok_or(Undeliverable::NoName)?;
        let of_topic = configs(&ConfigResource::topic(topic));
        let exists = image.topic(topic).is_some();
        judge(topic, exists, of_topic, &layers)?;
        Ok(Self {
            topic: topic.to_owned(),
            exists,
            copies: own.get(COPIES).is_some_and(|value| value.trim() == "true"),
            batch_bytes_max: TopicConfig::resolve(of_topic, &layers).batch_bytes_max as usize,
        })
    }

    /// Where records of a partition of that number go, if there is anything of the topic.
    pub fn partition(&self, image: &Image, source: PartitionIndex) -> Option<(PartitionIndex, NodeId)> {
        let topic = image.topic(&self.topic)?;
        let count = i32::try_from(topic.partitions().count()).ok().filter(|count| *count > 0)?;
        let index = PartitionIndex::new(source.get() % count);
        Some((index, topic.partition(index)?.leader?))
    }
}

/// Whether a topic of that name may be a dead-letter queue, in Kafka's order.
fn judge(topic: &str, exists: bool, own: &Overrides, layers: &Layers<'_>) -> Result<(), Undeliverable> {
    let is_true = |value: &String| value.trim() == "true";
    if topic.starts_with("__") {
        return Err(Undeliverable::Internal(topic.to_owned()));
    }
    if exists && !own.get(ENABLED).is_some_and(is_true) {
        return Err(Undeliverable::Disabled(topic.to_owned()));
    }
    if !exists && layers.value(CREATES) != Some(Value::Bool(true)) {
        return Err(Undeliverable::Missing(topic.to_owned()));
    }
    match layers.value(PREFIX) {
        Some(Value::Text(prefix)) if !topic.starts_with(&prefix) => {
            Err(Undeliverable::Misnamed { topic: topic.to_owned(), prefix })
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use config::{Layers, Overrides};

    use super::judge;

    fn overrides(text: &str) -> Overrides {
        let pairs = text.split_whitespace().filter_map(|pair| pair.split_once('='));
        pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    }

    /// As Kafka 4.4.0 judges them.
    fn check(topic: &str, own: Option<&str>, broker: &str, expected: &str) {
        let (file, own, exists) = (overrides(broker), overrides(own.unwrap_or("")), own.is_some());
        let told = judge(topic, exists, &own, &Layers::of_file(&file)).map_err(|error| error.to_string());
        let told = told.err().unwrap_or_else(|| "fine".to_owned());
        assert!(told.contains(expected), "{topic}: {told}");
    }

    #[test]
    fn only_a_topic_that_is_meant_for_it_takes_dead_letters() {
        let enabled = "errors.deadletterqueue.group.enable=true";
        let creates = "errors.deadletterqueue.auto.create.topics.enable=true";
        check("dlq.jobs", Some(enabled), "", "fine");
        check("dlq.jobs", Some(""), "", "takes no dead letters");
        check("dlq.jobs", None, "", "there is no topic");
        check("dlq.jobs", None, creates, "fine");
        check("__jobs", Some(enabled), "", "does not begin with __");
        check("jobs", Some(enabled), "", "begins with \"dlq.\"");
        check("jobs", Some(enabled), "errors.deadletterqueue.topic.name.prefix=", "fine");
    }
}
