//! The sources of a broker's configs: its file, the cluster-wide dynamic defaults and its own dynamic
//! configs.
//!
//! Dynamic configs override the file, and per-broker configs override cluster-wide defaults. Synonyms
//! (`log.retention.ms`, `.minutes`, `.hours`) are resolved together, source by source, as in Kafka.
//!
//! For a setting that deletes data, the value that the cluster has agreed on replaces the broker's own.

use std::collections::BTreeMap;

use config_types::Overrides;
use model::AgreedValues;

use crate::key::{Default, Scope, Value};
use crate::{legacy, table};

/// The source of a value, numbered as in DescribeConfigs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(i8)]
pub enum Source {
    /// Set on the topic.
    DynamicTopic = 1,
    /// Set on the broker at run time.
    DynamicBroker = 2,
    /// Set for all brokers at run time.
    DynamicDefaultBroker = 3,
    /// From `server.properties`.
    StaticBroker = 4,
    /// The built-in default.
    Default = 5,
    /// Set on a client metrics subscription.
    ClientMetrics = 7,
    /// Set on a group.
    Group = 8,
}

/// A broker's values, source by source.
#[derive(Clone, Copy, Debug)]
pub struct Layers<'a> {
    /// Set on this broker at run time.
    pub broker: &'a Overrides,
    /// Set for all brokers at run time.
    pub cluster: &'a Overrides,
    /// From `server.properties`: [`crate::NodeConfig::file`].
    pub file: &'a Overrides,
    /// Replaces `broker` and `file` for its keys.
    pub agreed: &'a AgreedValues,
}

/// Empty overrides, to borrow.
static NONE: Overrides = BTreeMap::new();
static NO_AGREEMENT: AgreedValues = BTreeMap::new();

impl<'a> Layers<'a> {
    /// Layers the per-broker and cluster-wide dynamic configs, if there are any, over a file.
    pub fn new(broker: Option<&'a Overrides>, cluster: Option<&'a Overrides>, file: &'a Overrides) -> Self {
        Self {
            broker: broker.unwrap_or(&NONE),
            cluster: cluster.unwrap_or(&NONE),
            file,
            agreed: &NO_AGREEMENT,
        }
    }

    /// Adds the values that the cluster has agreed on.
    pub fn with_agreed(self, agreed: &'a AgreedValues) -> Self {
        Self { agreed, ..self }
    }

    /// Returns the layers of a file without dynamic configs.
    pub fn from_file(file: &'a Overrides) -> Self {
        Self::new(None, None, file)
    }

    /// Returns empty layers, which resolve to the defaults.
    pub fn defaults() -> Self {
        Self::from_file(&NONE)
    }

    /// Returns the effective value of a broker key, if it has one.
    pub fn value(&self, name: &'static str) -> Option<Value> {
        let found = self.candidates(&broker_synonyms(name));
        found.into_iter().find_map(|(_, name, text)| table::find(Scope::Broker, name)?.parse(text).ok())
    }

    /// Returns the effective value of a numeric broker key, if it has one.
    pub fn number(&self, name: &'static str) -> Option<i64> {
        match self.value(name) {
            Some(Value::Number(number)) => Some(number),
            _ => None,
        }
    }

    /// Returns the source, name and text of every value of `names`, in order of precedence.
    pub(crate) fn candidates<'n>(&self, names: &[&'n str]) -> Vec<(Source, &'n str, &'a str)> {
        let own = self.own_candidates(names);
        let Some((name, agreed)) = names.first().and_then(|&name| Some((name, self.agreed.get(name)?)))
        else {
            return own;
        };
        let mut found =
            Vec::from_iter(agreed.broker_override.as_deref().map(|it| (Source::DynamicBroker, name, it)));
        found.extend(own.iter().filter(|(source, ..)| *source == Source::DynamicDefaultBroker).copied());
        found.push((Source::StaticBroker, name, agreed.value.as_str()));
        // A broker that agrees shows the same sources and synonyms as Kafka.
        if first_canonical(&found) == first_canonical(&own) { own } else { found }
    }

    fn own_candidates<'n>(&self, names: &[&'n str]) -> Vec<(Source, &'n str, &'a str)> {
        let sources = [
            (Source::DynamicBroker, self.broker),
            (Source::DynamicDefaultBroker, self.cluster),
            (Source::StaticBroker, self.file),
        ];
        let mut found = Vec::new();
        for (source, values) in sources {
            let set = names.iter().filter_map(|&name| Some((source, name, values.get(name)?.as_str())));
            found.extend(set);
        }
        for &name in names {
            if let Some(Default::Text(text)) = table::find(Scope::Broker, name).map(|key| key.default) {
                found.push((Source::Default, name, text));
            }
        }
        found
    }
}

/// Returns the [`canonical_text`] of the first valid candidate. A time is in milliseconds.
pub(crate) fn first_canonical(candidates: &[(Source, &str, &str)]) -> Option<String> {
    candidates.iter().find_map(|&(_, name, text)| {
        let value = legacy::parse_stored(table::find(Scope::Broker, name)?, text)?;
        // For these, a value below -1 has a meaning of its own.
        if name.starts_with("log.local.retention.") || name == "compression.zstd.level" {
            return Some(value.to_string());
        }
        let unit = ["retention.ms", "segment.ms"]
            .into_iter()
            .flat_map(topic_synonyms)
            .find(|(synonym, _)| *synonym == name);
        Some(canonical_text(scale(value, unit.map_or(1, |(_, factor)| *factor))))
    })
}

/// Formats a limit or a policy so that values with the same effect have the same text.
pub(crate) fn canonical_text(value: Value) -> String {
    match value {
        Value::Number(number) => number.max(-1).to_string(),
        Value::List(mut items) => {
            items.sort_unstable();
            items.join(",")
        }
        other => other.to_string(),
    }
}

/// Converts a value to the topic key's unit. -1 means no limit in every unit.
pub(crate) fn scale(value: Value, factor: i64) -> Value {
    match value {
        Value::Number(number) if number > 0 => Value::Number(number.saturating_mul(factor)),
        other => other,
    }
}

/// Returns the broker keys that a topic key falls back to, each with the factor that converts it to the topic
/// key's unit.
pub(crate) fn topic_synonyms(name: &str) -> &'static [(&'static str, i64)] {
    const MINUTE: i64 = 60_000;
    const HOUR: i64 = 60 * MINUTE;
    match name {
        "cleanup.policy" => &[("log.cleanup.policy", 1)],
        "compression.gzip.level" => &[("compression.gzip.level", 1)],
        "compression.lz4.level" => &[("compression.lz4.level", 1)],
        "compression.type" => &[("compression.type", 1)],
        "compression.zstd.level" => &[("compression.zstd.level", 1)],
        "delete.retention.ms" => &[("log.cleaner.delete.retention.ms", 1)],
        "file.delete.delay.ms" => &[("log.segment.delete.delay.ms", 1)],
        "flush.messages" => &[("log.flush.interval.messages", 1)],
        "flush.ms" => &[("log.flush.interval.ms", 1), ("log.flush.scheduler.interval.ms", 1)],
        "index.interval.bytes" => &[("log.index.interval.bytes", 1)],
        "local.retention.bytes" => &[("log.local.retention.bytes", 1)],
        "local.retention.ms" => &[("log.local.retention.ms", 1)],
        "max.compaction.lag.ms" => &[("log.cleaner.max.compaction.lag.ms", 1)],
        "max.decompressed.message.bytes" => &[("max.decompressed.message.bytes", 1)],
        "max.message.bytes" => &[("message.max.bytes", 1)],
        "message.timestamp.after.max.ms" => &[("log.message.timestamp.after.max.ms", 1)],
        "message.timestamp.before.max.ms" => &[("log.message.timestamp.before.max.ms", 1)],
        "message.timestamp.type" => &[("log.message.timestamp.type", 1)],
        "min.cleanable.dirty.ratio" => &[("log.cleaner.min.cleanable.ratio", 1)],
        "min.compaction.lag.ms" => &[("log.cleaner.min.compaction.lag.ms", 1)],
        "min.insync.replicas" => &[("min.insync.replicas", 1)],
        "preallocate" => &[("log.preallocate", 1)],
        "remote.copy.lag.bytes" => &[("log.remote.copy.lag.bytes", 1)],
        "remote.copy.lag.ms" => &[("log.remote.copy.lag.ms", 1)],
        "retention.bytes" => &[("log.retention.bytes", 1)],
        "retention.ms" => {
            &[("log.retention.ms", 1), ("log.retention.minutes", MINUTE), ("log.retention.hours", HOUR)]
        }
        "segment.bytes" => &[("log.segment.bytes", 1)],
        "segment.index.bytes" => &[("log.index.size.max.bytes", 1)],
        "segment.jitter.ms" => &[("log.roll.jitter.ms", 1), ("log.roll.jitter.hours", HOUR)],
        "segment.ms" => &[("log.roll.ms", 1), ("log.roll.hours", HOUR)],
        "unclean.leader.election.enable" => &[("unclean.leader.election.enable", 1)],
        _ => &[],
    }
}

/// Returns a broker key and its fallback keys, in order of precedence.
pub(crate) fn broker_synonyms(name: &'static str) -> Vec<&'static str> {
    match name {
        "log.retention.ms" => vec![name, "log.retention.minutes", "log.retention.hours"],
        "log.roll.ms" => vec![name, "log.roll.hours"],
        "log.roll.jitter.ms" => vec![name, "log.roll.jitter.hours"],
        "log.flush.interval.ms" => vec![name, "log.flush.scheduler.interval.ms"],
        _ => vec![name],
    }
}
