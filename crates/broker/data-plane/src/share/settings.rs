//! Resolves a share group's settings from its own configs and this broker's defaults.
//!
//! A group's values are clamped to the operator's limits (`group.share.min.*`, `group.share.max.*`), which
//! may have changed since the values were set.

use std::time::Duration;

use config::{Layers, NodeConfig, Overrides};
use metadata::{ConfigResource, Image, ResourceKind};
use model::NodeId;
use share_partition::SharePartitionLimits;

use crate::settings::layers;
use crate::share::dlq;

/// The Kafka class name with which an operator disables dead-letter queues for all groups.
const NO_OP_DLQ_CLASS: &str = "org.apache.kafka.server.share.dlq.NoOpShareGroupDLQManager";

/// The start offset of a group that has never read the partition (`share.auto.offset.reset`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShareOffsetReset {
    /// The high watermark.
    Latest,
    /// The log start offset.
    Earliest,
    /// The first record that is at most this old.
    Age(Duration),
}

/// A group's settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShareGroupSettings {
    /// The limits on in-flight records and delivery attempts.
    pub limits: SharePartitionLimits,
    /// The duration of an acquisition lock.
    pub lock_duration: Duration,
    /// The offset reset strategy.
    pub reset: ShareOffsetReset,
    /// Whether the isolation level is `read_committed`.
    pub reads_committed: bool,
    /// Whether members may renew acquisition locks (KIP-1222).
    pub allows_renew: bool,
}

impl ShareGroupSettings {
    /// Returns the current settings of `group` on this broker.
    pub fn for_group(image: &Image, node: NodeId, config: &NodeConfig, group: &str) -> Self {
        let none = Overrides::new();
        let group_configs = image.configs(&ConfigResource { kind: ResourceKind::GROUP, name: group.into() });
        let mut settings = Self::resolve(group_configs.unwrap_or(&none), &layers(image, node, &config.file));
        let is_dlq_enabled = config.file.get("group.share.dlq.manager.class.name").map(String::as_str)
            != Some(NO_OP_DLQ_CLASS);
        settings.limits.has_dlq =
            is_dlq_enabled && image.has_share_dlq() && dlq::name(image, group).is_some();
        settings
    }

    fn resolve(group_configs: &Overrides, layers: &Layers<'_>) -> Self {
        let number = |key: &str, [broker_key, min, max]: [&'static str; 3]| {
            let set = group_configs.get(key).and_then(|value| value.trim().parse::<i64>().ok());
            let value = set.or_else(|| layers.number(broker_key)).unwrap_or_default();
            let (min, max) = (layers.number(min).unwrap_or(0), layers.number(max).unwrap_or(i64::MAX));
            value.max(min).min(max)
        };
        let lock_duration = number(
            "share.record.lock.duration.ms",
            [
                "group.share.record.lock.duration.ms",
                "group.share.min.record.lock.duration.ms",
                "group.share.max.record.lock.duration.ms",
            ],
        );
        let deliveries = number(
            "share.delivery.count.limit",
            [
                "group.share.delivery.count.limit",
                "group.share.min.delivery.count.limit",
                "group.share.max.delivery.count.limit",
            ],
        );
        let records_max = number(
            "share.partition.max.record.locks",
            [
                "group.share.partition.max.record.locks",
                "group.share.min.partition.max.record.locks",
                "group.share.max.partition.max.record.locks",
            ],
        );
        let text_of = |key: &str| group_configs.get(key).map(String::as_str);
        Self {
            limits: SharePartitionLimits {
                records_max,
                delivery_count_limit: i16::try_from(deliveries).unwrap_or(i16::MAX),
                has_dlq: false,
            },
            lock_duration: Duration::from_millis(u64::try_from(lock_duration).unwrap_or(0)),
            reset: text_of("share.auto.offset.reset")
                .map_or(ShareOffsetReset::Latest, ShareOffsetReset::parse),
            reads_committed: text_of("share.isolation.level") == Some("read_committed"),
            allows_renew: text_of("share.renew.acknowledge.enable") != Some("false"),
        }
    }
}

impl ShareOffsetReset {
    /// Parses a value that the controller has validated.
    fn parse(value: &str) -> Self {
        match value.strip_prefix("by_duration:") {
            Some(age) => Self::Age(parse_duration(age)),
            None if value == "earliest" => Self::Earliest,
            None => Self::Latest,
        }
    }
}

/// Parses an ISO 8601 duration such as `P1DT2H3M4.5S`.
fn parse_duration(text: &str) -> Duration {
    let mut sum = Duration::ZERO;
    let mut number = String::new();
    for letter in text.chars() {
        let seconds = match letter {
            '0'..='9' | '.' => {
                number.push(letter);
                continue;
            }
            'D' => 86_400.0,
            'H' => 3_600.0,
            'M' => 60.0,
            'S' => 1.0,
            _ => continue,
        };
        let part = number.parse::<f64>().unwrap_or(0.0) * seconds;
        sum = sum.saturating_add(Duration::try_from_secs_f64(part).unwrap_or(Duration::MAX));
        number.clear();
    }
    sum
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use config::{Layers, Overrides};

    use super::{ShareGroupSettings, ShareOffsetReset, parse_duration};

    fn overrides(text: &str) -> Overrides {
        let pairs = text.split_whitespace().filter_map(|pair| pair.split_once('='));
        pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    }

    fn settings(group_configs: &str, file: &str) -> ShareGroupSettings {
        ShareGroupSettings::resolve(&overrides(group_configs), &Layers::from_file(&overrides(file)))
    }

    #[test]
    fn a_group_without_configs_has_kafkas_defaults() {
        let settings = settings("", "");
        assert_eq!((settings.limits.records_max, settings.limits.delivery_count_limit), (2_000, 5));
        assert_eq!(
            (settings.lock_duration, settings.reset),
            (Duration::from_secs(30), ShareOffsetReset::Latest)
        );
        assert!(settings.allows_renew && !settings.reads_committed);
    }

    #[test]
    fn group_configs_are_clamped_to_the_operators_limits() {
        let group_configs = "share.record.lock.duration.ms=1000 share.delivery.count.limit=7 share.isolation.level=read_committed \
            share.auto.offset.reset=earliest share.renew.acknowledge.enable=false";
        let resolved = settings(group_configs, "group.share.partition.max.record.locks=300");
        assert_eq!((resolved.limits.records_max, resolved.limits.delivery_count_limit), (300, 7));
        assert_eq!(
            (resolved.lock_duration, resolved.reset),
            (Duration::from_secs(15), ShareOffsetReset::Earliest)
        );
        assert!(resolved.reads_committed && !resolved.allows_renew);
        let resolved = settings(group_configs, "group.share.min.record.lock.duration.ms=1000");
        assert_eq!(resolved.lock_duration, Duration::from_secs(1));
    }

    #[test]
    fn durations_have_days_hours_minutes_and_seconds() {
        assert_eq!(parse_duration("PT1H"), Duration::from_secs(3_600));
        assert_eq!(parse_duration("P2DT3M4.5S"), Duration::from_millis(172_984_500));
        assert_eq!(parse_duration("P"), Duration::ZERO);
    }
}
