//! Settings of the balancer: the dynamic configs `balancer.*`.

use std::time::Duration;

use crate::key::{Scope, Value};
use crate::layers::Layers;
use crate::table;

/// The key of [`BalancerMode`].
pub const BALANCER_MODE: &str = "balancer.mode";
/// The key of the throttle, which is the only one that brokers read.
pub const BALANCER_RATE: &str = "balancer.max.bytes.per.second";

/// `balancer.mode`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BalancerMode {
    /// No load is measured.
    Off,
    /// Moves are only planned.
    Recommend,
    /// Moves are planned and run.
    Automatic,
}

/// `balancer.*`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BalancerConfig {
    /// `balancer.mode`.
    pub mode: BalancerMode,
    /// `balancer.broker.timeout.ms`.
    pub broker_timeout: Duration,
    /// `balancer.window.ms`.
    pub window: Duration,
    /// `balancer.disk.threshold.percent`.
    pub disk_threshold_percent: u64,
    /// `balancer.imbalance.percent`.
    pub imbalance_percent: u64,
    /// `balancer.imbalance.min.bytes`.
    pub imbalance_min_bytes: u64,
    /// `balancer.imbalance.min.bytes.per.second`.
    pub imbalance_min_rate: u64,
    /// `balancer.max.bytes.per.second`, or `replica.move.max.bytes.per.second` if that is lower.
    pub rate_max: u64,
    /// `balancer.moves.per.broker`.
    pub moves_per_broker: u64,
    /// `balancer.missing.brokers.percent`.
    pub missing_brokers_percent: u64,
    /// `balancer.excluded.topics`.
    pub excluded_topics: Vec<String>,
}

impl BalancerMode {
    /// All modes.
    pub const ALL: [Self; 3] = [Self::Off, Self::Recommend, Self::Automatic];

    /// Returns the value of the config.
    pub fn name(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::Recommend => "recommend",
            Self::Automatic => "automatic",
        }
    }
}

impl BalancerConfig {
    /// Resolves the settings.
    pub fn resolve(layers: &Layers<'_>) -> Self {
        let number = |key| layers.number(key).expect("the key has a default").unsigned_abs();
        let mode = layers.value(BALANCER_MODE).expect("the key has a default").to_string();
        let mode = BalancerMode::ALL.into_iter().find(|it| it.name().eq_ignore_ascii_case(&mode));
        Self {
            mode: mode.expect("the key accepts only the modes"),
            broker_timeout: Duration::from_millis(number("balancer.broker.timeout.ms")),
            window: Duration::from_millis(number("balancer.window.ms")),
            disk_threshold_percent: number("balancer.disk.threshold.percent"),
            imbalance_percent: number("balancer.imbalance.percent"),
            imbalance_min_bytes: number("balancer.imbalance.min.bytes"),
            imbalance_min_rate: number("balancer.imbalance.min.bytes.per.second"),
            rate_max: number(BALANCER_RATE).min(number("replica.move.max.bytes.per.second")),
            moves_per_broker: number("balancer.moves.per.broker"),
            missing_brokers_percent: number("balancer.missing.brokers.percent"),
            excluded_topics: match layers.value("balancer.excluded.topics") {
                Some(Value::List(entries)) => entries,
                _ => Vec::new(),
            },
        }
    }

    /// Whether an entry of `balancer.excluded.topics` selects `topic`.
    pub fn matches(entry: &str, topic: &str) -> bool {
        entry.strip_suffix('*').map_or(entry == topic, |prefix| topic.starts_with(prefix))
    }

    /// Whether the balancer must not move `topic`.
    pub fn excludes(&self, topic: &str) -> bool {
        self.excluded_topics.iter().any(|entry| Self::matches(entry, topic))
    }
}

/// Rejects a dynamic config that would have no effect, because it would seem to stop the balancer.
pub(crate) fn check_change(name: &str, for_all: bool) -> Result<(), String> {
    let problem = match table::find(Scope::Broker, name) {
        _ if !name.starts_with("balancer.") => return Ok(()),
        None => "is not a config of the balancer",
        Some(_) if for_all || name == BALANCER_RATE => return Ok(()),
        Some(_) => "can be set only for all brokers, because the active controller reads it",
    };
    Err(format!("{name} {problem}"))
}
