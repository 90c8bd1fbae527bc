//! Stored configs that Kafka 2 and 3 accepted, and Kafka 4 does not.
//!
//! A migration copies topic configs and dynamic broker configs unchanged, so that a rollback finds the
//! originals. They keep their effect, are described, and can be deleted. No request can set them again.

use crate::key::{Key, Kind, Scope, Value};

/// The limit on record timestamps in both directions, which KIP-937 split into two keys.
pub const TIMESTAMP_DIFFERENCE: &str = "message.timestamp.difference.max.ms";
/// The broker's default for [`TIMESTAMP_DIFFERENCE`].
pub const LOG_TIMESTAMP_DIFFERENCE: &str = "log.message.timestamp.difference.max.ms";

/// The topic configs that Kafka 4 removed. Each has a broker default, with the prefix `log.`.
const REMOVED: [(&str, Kind); 3] = [
    ("message.downconversion.enable", Kind::Bool),
    ("message.format.version", Kind::String),
    (TIMESTAMP_DIFFERENCE, Kind::Long),
];

/// The smallest segment size of Kafka 3.
const SEGMENT_BYTES_MIN: i64 = 14;

/// Returns the type of a topic config, or of its broker default, that Kafka 4 removed.
pub fn removed_kind(scope: Scope, name: &str) -> Option<Kind> {
    let name = match scope {
        Scope::Topic => name,
        Scope::Broker => name.strip_prefix("log.")?,
        Scope::Group | Scope::Client => return None,
    };
    REMOVED.iter().find(|(removed, _)| *removed == name).map(|(_, kind)| *kind)
}

/// Parses a stored value, which may be in the wider range of an older Kafka.
pub fn parse_stored(key: &Key, text: &str) -> Option<Value> {
    key.parse(text).ok().or_else(|| match (key.name, i64::from(text.trim().parse::<i32>().ok()?)) {
        ("segment.bytes" | "log.segment.bytes", bytes @ SEGMENT_BYTES_MIN..) => Some(Value::Number(bytes)),
        // Kafka 2 flushes after every append with either value.
        ("flush.messages", 0) => Some(Value::Number(1)),
        _ => None,
    })
}

/// Whether [`TIMESTAMP_DIFFERENCE`] is the fallback of this topic key.
pub(crate) fn is_timestamp_limit(name: &str) -> bool {
    matches!(name, "message.timestamp.before.max.ms" | "message.timestamp.after.max.ms")
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use config_types::Overrides;

    use crate::layers::{Layers, Source};
    use crate::topic::TopicConfig;
    use crate::{alter, describe};

    const OLD: &str = "segment.bytes=100000 message.format.version=2.8 confluent.placement.constraints=none \
                       segment.index.bytes=0 min.compaction.lag.ms=9 max.compaction.lag.ms=5";

    fn set(text: &str) -> Overrides {
        let pairs = text.split_whitespace().filter_map(|pair| pair.split_once('='));
        pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    }

    #[test]
    fn the_timestamp_difference_limits_both_directions() {
        let limits = |topic: &str, cluster: &str, file: &str| {
            let expand = |text: &str, prefix: &str| -> Overrides {
                let key = |name: String| format!("{prefix}message.timestamp.{name}.max.ms");
                set(text).into_iter().map(|(name, value)| (key(name), value)).collect()
            };
            let (cluster, file) = (expand(cluster, "log."), expand(file, "log."));
            let config = TopicConfig::resolve(&expand(topic, ""), &Layers::new(None, Some(&cluster), &file));
            [config.timestamp_before_max, config.timestamp_after_max].map(|limit| limit.as_millis() as i64)
        };
        assert_eq!(limits("difference=5", "difference=6", "after=7"), [5, 5]);
        assert_eq!(limits("difference=5 after=3", "", ""), [5, 3]);
        assert_eq!(limits("difference=5 after=9223372036854775807", "", ""), [5, 5]);
        assert_eq!(limits("", "difference=6 before=2", "after=7"), [2, 6]);
        assert_eq!(limits("after=3", "difference=6", ""), [6, 3]);
        // As in Kafka 4, the key has no effect in a file.
        assert_eq!(limits("", "", "difference=6"), [i64::MAX, 3_600_000]);
    }

    #[test]
    fn values_below_the_minimum_of_kafka_4_keep_their_effect() {
        let config = TopicConfig::resolve(&set("segment.bytes=100000 flush.messages=0"), &Layers::defaults());
        assert_eq!((config.segment_bytes, config.flush_records), (100_000, 1));
        let (cluster, file) = (set("log.segment.bytes=5000"), set(""));
        let config = TopicConfig::resolve(&set("segment.ms=0"), &Layers::new(None, Some(&cluster), &file));
        assert_eq!((config.segment_bytes, config.segment_age_max), (5000, Duration::from_secs(7 * 86_400)));
    }

    #[test]
    fn every_stored_topic_config_is_described_as_stored() {
        let described = describe::topic(&set(OLD), &Layers::defaults());
        let own = described.into_iter().filter(|entry| entry.source == Source::DynamicTopic);
        let own: Overrides = own.filter_map(|entry| Some((entry.name.into_owned(), entry.value?))).collect();
        assert_eq!(own, set(OLD));
    }

    #[test]
    fn removed_broker_configs_are_described() {
        let described = describe::cluster(&set("log.message.timestamp.difference.max.ms=5 plugin.secret=x"));
        let values: Vec<_> = described.iter().map(|entry| (&*entry.name, entry.value.as_deref())).collect();
        assert_eq!(values, [(super::LOG_TIMESTAMP_DIFFERENCE, Some("5"))]);
    }

    #[test]
    fn only_what_a_request_changes_is_validated() {
        let topic = |change: &str| {
            alter::topic(&set(OLD), &set(&format!("{OLD} {change}")), &Layers::defaults()).is_ok()
        };
        assert!(topic("retention.ms=5") && topic("max.compaction.lag.ms=10"));
        for invalid in
            ["segment.bytes=100001", "message.format.version=3.0", "max.compaction.lag.ms=6", "a=b"]
        {
            assert!(!topic(invalid), "{invalid}");
        }
        let old = "removed=1 consumer.session.timeout.ms=1";
        let group =
            |change: &str| alter::group(&set(old), &set(&format!("{old} {change}")), &set("")).is_ok();
        assert!(group("share.auto.offset.reset=earliest") && group("consumer.session.timeout.ms=50000"));
        assert!(!group("consumer.session.timeout.ms=2") && !group("share.session.timeout.ms=1"));
    }
}
