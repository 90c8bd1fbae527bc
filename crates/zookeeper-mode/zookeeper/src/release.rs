//! Kafka releases, and the dynamic configs that each of them accepts.
//!
//! Kafka loads a topic with an unknown config key, but then rejects every change to that topic. An invalid value of a
//! known key stops the broker at startup.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::tree::ZnodeTree;

/// A Kafka release, without its patch level.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
pub struct KafkaRelease(u8, u8);

/// A text that names no Kafka release.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("'{0}' is not a Kafka version; expected one like 3.9 or 3.9.2")]
pub struct ReleaseParseError(String);

/// The reason why a release cannot use a config.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnsupportedConfig {
    #[error("Kafka {release} does not have the config {key}")]
    Key { release: KafkaRelease, key: String },
    #[error("Kafka {release} rejects the value '{value}' of {key}")]
    Value { release: KafkaRelease, key: String, value: String },
}

/// The values of a key in the releases before 4.0. Later releases have the rules of the `config` crate.
#[derive(Clone, Copy)]
enum Valid {
    Any,
    Bool,
    IntFrom(i32),
    LongFrom(i64),
    Ratio,
    OneOf(&'static [&'static str]),
    ListOf(&'static [&'static str]),
    /// A release that is not later than the broker's.
    Release,
}

const OLDEST: KafkaRelease = KafkaRelease::OLDEST;
/// Later than any release, for the keys that only Kastle has.
const NEVER: KafkaRelease = KafkaRelease(u8::MAX, 0);

/// Each topic config, with the first supported release that has it.
const TOPIC_KEYS: &[(&str, KafkaRelease, Valid)] = &[
    ("cleanup.policy", OLDEST, Valid::ListOf(&["compact", "delete"])),
    ("compression.gzip.level", KafkaRelease(3, 8), Valid::IntFrom(-1)),
    ("compression.lz4.level", KafkaRelease(3, 8), Valid::IntFrom(1)),
    (
        "compression.type",
        OLDEST,
        Valid::OneOf(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]),
    ),
    ("compression.zstd.level", KafkaRelease(3, 8), Valid::IntFrom(-131_072)),
    ("confluent.key.schema.validation", NEVER, Valid::Bool),
    ("confluent.key.subject.name.strategy", NEVER, Valid::Any),
    ("confluent.value.schema.validation", NEVER, Valid::Bool),
    ("confluent.value.subject.name.strategy", NEVER, Valid::Any),
    ("delete.retention.ms", OLDEST, Valid::LongFrom(0)),
    ("deletion.protection.enable", NEVER, Valid::OneOf(&["true", "false"])),
    ("errors.deadletterqueue.group.enable", KafkaRelease(4, 4), Valid::Bool),
    ("file.delete.delay.ms", OLDEST, Valid::LongFrom(0)),
    ("flush.messages", OLDEST, Valid::LongFrom(1)),
    ("flush.ms", OLDEST, Valid::LongFrom(0)),
    ("follower.replication.throttled.replicas", OLDEST, Valid::Any),
    ("index.interval.bytes", OLDEST, Valid::IntFrom(0)),
    ("internal.segment.bytes", KafkaRelease(4, 1), Valid::Any),
    ("leader.replication.throttled.replicas", OLDEST, Valid::Any),
    ("local.retention.bytes", KafkaRelease(3, 0), Valid::LongFrom(-2)),
    ("local.retention.ms", KafkaRelease(3, 0), Valid::LongFrom(-2)),
    ("max.compaction.lag.ms", OLDEST, Valid::LongFrom(1)),
    ("max.decompressed.message.bytes", KafkaRelease(4, 4), Valid::IntFrom(1)),
    ("max.message.bytes", OLDEST, Valid::IntFrom(0)),
    ("message.downconversion.enable", OLDEST, Valid::Bool),
    ("message.format.version", OLDEST, Valid::Release),
    ("message.timestamp.after.max.ms", KafkaRelease(3, 6), Valid::LongFrom(0)),
    ("message.timestamp.before.max.ms", KafkaRelease(3, 6), Valid::LongFrom(0)),
    ("message.timestamp.difference.max.ms", OLDEST, Valid::LongFrom(0)),
    ("message.timestamp.type", OLDEST, Valid::OneOf(&["CreateTime", "LogAppendTime"])),
    ("min.cleanable.dirty.ratio", OLDEST, Valid::Ratio),
    ("min.compaction.lag.ms", OLDEST, Valid::LongFrom(0)),
    ("min.insync.replicas", OLDEST, Valid::IntFrom(1)),
    ("preallocate", OLDEST, Valid::Bool),
    ("remote.copy.lag.bytes", KafkaRelease(4, 4), Valid::LongFrom(-1)),
    ("remote.copy.lag.ms", KafkaRelease(4, 4), Valid::LongFrom(-1)),
    ("remote.log.copy.disable", KafkaRelease(3, 9), Valid::Bool),
    ("remote.log.delete.on.disable", KafkaRelease(3, 9), Valid::Bool),
    // A broker without a tiered storage plugin does not start if a topic enables it.
    ("remote.storage.enable", KafkaRelease(3, 0), Valid::OneOf(&["false", "False", "FALSE"])),
    ("retention.bytes", OLDEST, Valid::LongFrom(i64::MIN)),
    ("retention.ms", OLDEST, Valid::LongFrom(-1)),
    ("segment.bytes", OLDEST, Valid::IntFrom(14)),
    ("segment.index.bytes", OLDEST, Valid::IntFrom(4)),
    ("segment.jitter.ms", OLDEST, Valid::LongFrom(0)),
    ("segment.ms", OLDEST, Valid::LongFrom(1)),
    ("unclean.leader.election.enable", OLDEST, Valid::Bool),
];

/// The prefixes of the dynamic broker configs that the oldest release lacks, each with a release that has them. The
/// first match applies.
const BROKER_PREFIXES: &[(&str, KafkaRelease)] = &[
    ("compression.gzip.", KafkaRelease(3, 8)),
    ("compression.lz4.", KafkaRelease(3, 8)),
    ("compression.zstd.", KafkaRelease(3, 8)),
    ("cordoned.log.dirs", KafkaRelease(4, 3)),
    ("errors.deadletterqueue.", KafkaRelease(4, 4)),
    ("follower.fetch.last.tiered.", KafkaRelease(4, 3)),
    ("group.", KafkaRelease(4, 3)),
    ("log.dir.reserve.bytes", NEVER),
    ("log.trash.", NEVER),
    ("log.local.retention.", KafkaRelease(3, 6)),
    ("log.message.timestamp.after.", KafkaRelease(3, 6)),
    ("log.message.timestamp.before.", KafkaRelease(3, 6)),
    ("log.remote.copy.", KafkaRelease(4, 4)),
    ("max.decompressed.", KafkaRelease(4, 4)),
    ("producer.id.expiration.ms", KafkaRelease(3, 4)),
    ("remote.log.storage.location.id", NEVER),
    ("remote.", KafkaRelease(3, 9)),
    ("replica.move.", NEVER),
    ("share.", KafkaRelease(4, 3)),
    ("transaction.partition.verification.", KafkaRelease(3, 6)),
];

impl KafkaRelease {
    /// The oldest release that a cluster can return to.
    pub const OLDEST: Self = Self(2, 8);

    pub const fn new(major: u8, minor: u8) -> Self {
        Self(major, minor)
    }

    /// Returns the oldest release that can have written `tree`.
    pub fn of_tree(tree: &ZnodeTree) -> Self {
        let feature =
            tree.get("/feature").and_then(|znode| serde_json::from_slice::<Value>(&znode.data).ok());
        let has_version_2 = feature.is_some_and(|feature| feature["version"] == 2);
        // `/feature` follows the inter-broker protocol version, but the authorizer's znodes follow the binaries.
        if has_version_2 || tree.get("/kafka-acl/User").is_some() { Self(3, 3) } else { Self::OLDEST }
    }

    /// Checks that this release accepts a topic config.
    pub fn check_topic_config(self, key: &str, value: &str) -> Result<(), UnsupportedConfig> {
        match TOPIC_KEYS.iter().find(|(name, since, _)| *name == key && *since <= self) {
            None => Err(UnsupportedConfig::Key { release: self, key: key.to_owned() }),
            Some((.., valid)) if self.accepts(*valid, value.trim()) => Ok(()),
            Some(_) => Err(self.invalid_value(key, value)),
        }
    }

    /// Checks that this release can apply a dynamic broker config that Kastle accepts.
    pub fn check_broker_config(self, key: &str, value: &str) -> Result<(), UnsupportedConfig> {
        match BROKER_PREFIXES.iter().find(|(prefix, _)| key.starts_with(prefix)) {
            Some((_, since)) if *since > self => {
                Err(UnsupportedConfig::Key { release: self, key: key.to_owned() })
            }
            _ if key == "log.message.format.version" && !self.accepts(Valid::Release, value.trim()) => {
                Err(self.invalid_value(key, value))
            }
            _ => Ok(()),
        }
    }

    fn invalid_value(self, key: &str, value: &str) -> UnsupportedConfig {
        UnsupportedConfig::Value { release: self, key: key.to_owned(), value: value.to_owned() }
    }

    fn accepts(self, valid: Valid, value: &str) -> bool {
        match valid {
            Valid::Any => true,
            Valid::Bool => value.eq_ignore_ascii_case("true") || value.eq_ignore_ascii_case("false"),
            Valid::IntFrom(min) => value.parse().is_ok_and(|number: i32| number >= min),
            Valid::LongFrom(min) => value.parse().is_ok_and(|number: i64| number >= min),
            Valid::Ratio => value.parse().is_ok_and(|ratio: f64| (0.0..=1.0).contains(&ratio)),
            Valid::OneOf(names) => names.contains(&value),
            Valid::ListOf(names) => {
                value.is_empty() || value.split(',').all(|item| names.contains(&item.trim()))
            }
            Valid::Release => value.parse().is_ok_and(|release: Self| release <= self),
        }
    }
}

impl FromStr for KafkaRelease {
    type Err = ReleaseParseError;

    /// Parses `3.9`, `3.9.2` or `3.9-IV0`.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut numbers = text.trim().split(['.', '-']).map(str::parse);
        match (numbers.next(), numbers.next()) {
            (Some(Ok(major)), Some(Ok(minor))) => Ok(Self(major, minor)),
            _ => Err(ReleaseParseError(text.to_owned())),
        }
    }
}

impl fmt::Display for KafkaRelease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.0, self.1)
    }
}

#[cfg(test)]
mod tests {
    use config::Scope;

    use super::{KafkaRelease, TOPIC_KEYS};

    fn check(release: &str, config: &str, outcome: &str) {
        let (key, value) = config.split_once('=').expect("KEY=VALUE");
        let checked = release.parse::<KafkaRelease>().expect("a release").check_topic_config(key, value);
        assert_eq!(checked.map_or_else(|error| error.to_string(), |()| "ok".to_owned()), outcome);
    }

    #[test]
    fn a_topic_config_needs_a_release_that_has_its_key_and_value() {
        check("2.8.2", "segment.bytes=1000", "ok");
        check("2.8-IV1", "cleanup.policy=compact, delete", "ok");
        check("3.7", "compression.lz4.level=3", "Kafka 3.7 does not have the config compression.lz4.level");
        check("3.8", "compression.lz4.level=3", "ok");
        check("2.8", "message.format.version=0.10.2-IV0", "ok");
        check(
            "2.8",
            "message.format.version=3.0",
            "Kafka 2.8 rejects the value '3.0' of message.format.version",
        );
        check(
            "3.9",
            "remote.storage.enable=true",
            "Kafka 3.9 rejects the value 'true' of remote.storage.enable",
        );
        check("3.9", "retention.ms=-2", "Kafka 3.9 rejects the value '-2' of retention.ms");
    }

    #[test]
    fn every_topic_config_of_kastle_has_a_first_release() {
        for key in config::keys(Scope::Topic) {
            assert!(TOPIC_KEYS.iter().any(|(name, ..)| *name == key.name), "{}", key.name);
        }
    }
}
