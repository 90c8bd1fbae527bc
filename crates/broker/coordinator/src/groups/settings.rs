//! The configs of the group coordinator.

use std::time::Duration;

use model::Bounded;

/// The directions in which a non-empty group may migrate between the classic and the consumer protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MigrationPolicy {
    /// Neither.
    Disabled,
    /// From the classic protocol to the consumer protocol.
    Upgrade,
    /// From the consumer protocol to the classic protocol.
    Downgrade,
    /// Both.
    Bidirectional,
}

impl MigrationPolicy {
    /// Parses a value of `group.consumer.migration.policy`, ignoring case.
    pub fn from_name(name: &str) -> Option<Self> {
        let policies = [
            ("disabled", Self::Disabled),
            ("upgrade", Self::Upgrade),
            ("downgrade", Self::Downgrade),
            ("bidirectional", Self::Bidirectional),
        ];
        policies
            .into_iter()
            .find(|(policies, _)| policies.eq_ignore_ascii_case(name))
            .map(|(_, policy)| policy)
    }

    /// Whether a classic group may become a consumer group.
    pub fn upgrades(self) -> bool {
        matches!(self, Self::Upgrade | Self::Bidirectional)
    }

    /// Whether a consumer group may become a classic group.
    pub fn downgrades(self) -> bool {
        matches!(self, Self::Downgrade | Self::Bidirectional)
    }
}

/// The settings of consumer groups (KIP-848), with Kafka's defaults. Group configs are clamped to the bounds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerSettings {
    /// Whether `group.coordinator.rebalance.protocols` includes `consumer`.
    pub is_enabled: bool,
    /// `group.consumer.session.timeout.ms`.
    pub session_timeout: Bounded,
    /// `group.consumer.heartbeat.interval.ms`.
    pub heartbeat_interval: Bounded,
    /// `group.consumer.assignment.interval.ms`: the minimum time between two target assignments (KIP-1263).
    pub assignment_interval: Bounded,
    /// `group.consumer.regex.refresh.interval.ms`: the interval for resolving regular expressions without a
    /// metadata change.
    pub regex_refresh_interval: Duration,
    /// `group.consumer.max.size`.
    pub members_max: usize,
    /// `group.consumer.assignors`. The first is the default. Only `uniform` and `range` exist.
    pub assignors: Vec<String>,
    /// `group.consumer.migration.policy`.
    pub migration: MigrationPolicy,
}

/// The defaults that consumer, share and streams groups have in common.
const SESSION_TIMEOUT: Bounded = Bounded::from_secs(45, 45, 60);
const HEARTBEAT_INTERVAL: Bounded = Bounded::from_secs(5, 5, 15);
const ASSIGNMENT_INTERVAL: Bounded = Bounded::from_secs(1, 0, 15);

impl Default for ConsumerSettings {
    fn default() -> Self {
        Self {
            is_enabled: true,
            session_timeout: SESSION_TIMEOUT,
            heartbeat_interval: HEARTBEAT_INTERVAL,
            assignment_interval: ASSIGNMENT_INTERVAL,
            regex_refresh_interval: Duration::from_secs(600),
            members_max: i32::MAX as usize,
            assignors: vec!["uniform".to_owned(), "range".to_owned()],
            migration: MigrationPolicy::Bidirectional,
        }
    }
}

/// The settings of share groups (KIP-932), with Kafka's defaults. Group configs are clamped to the bounds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareSettings {
    /// `group.share.session.timeout.ms`.
    pub session_timeout: Bounded,
    /// `group.share.heartbeat.interval.ms`.
    pub heartbeat_interval: Bounded,
    /// `group.share.assignment.interval.ms`: the minimum time between two target assignments (KIP-1263).
    pub assignment_interval: Bounded,
    /// `group.share.max.size`.
    pub members_max: usize,
}

impl Default for ShareSettings {
    fn default() -> Self {
        Self {
            session_timeout: SESSION_TIMEOUT,
            heartbeat_interval: HEARTBEAT_INTERVAL,
            assignment_interval: ASSIGNMENT_INTERVAL,
            members_max: 200,
        }
    }
}

/// The settings of streams groups (KIP-1071), with Kafka's defaults. Group configs are clamped to the bounds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamsSettings {
    /// Whether `group.coordinator.rebalance.protocols` includes `streams`.
    pub is_enabled: bool,
    /// `group.streams.session.timeout.ms`.
    pub session_timeout: Bounded,
    /// `group.streams.heartbeat.interval.ms`.
    pub heartbeat_interval: Bounded,
    /// `group.streams.assignment.interval.ms`: the minimum time between two target assignments (KIP-1263).
    pub assignment_interval: Bounded,
    /// `group.streams.task.offset.interval.ms`: how often members report their task offsets.
    pub task_offset_interval: Bounded,
    /// `group.streams.initial.rebalance.delay.ms`: how long an empty group waits for more members.
    pub initial_rebalance_delay: Duration,
    /// `group.streams.num.standby.replicas`: the number of standby tasks for each stateful task.
    pub standby_replicas: Bounded<u32>,
    /// `group.streams.acceptable.recovery.lag`: the maximum lag at which a standby counts as caught up.
    pub acceptable_recovery_lag: u64,
    /// `group.streams.rack.aware.assignment.tags`.
    pub rack_aware_tags: Vec<String>,
    /// `group.streams.max.size`.
    pub members_max: usize,
}

impl Default for StreamsSettings {
    fn default() -> Self {
        Self {
            is_enabled: true,
            session_timeout: SESSION_TIMEOUT,
            heartbeat_interval: HEARTBEAT_INTERVAL,
            assignment_interval: ASSIGNMENT_INTERVAL,
            task_offset_interval: Bounded::from_secs(60, 15, u64::MAX),
            initial_rebalance_delay: Duration::from_secs(3),
            standby_replicas: Bounded { default: 0, min: 0, max: 2 },
            acceptable_recovery_lag: 10_000,
            rack_aware_tags: Vec::new(),
            members_max: i32::MAX as usize,
        }
    }
}

/// The settings of the group coordinator, with Kafka's defaults.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupSettings {
    /// `group.initial.rebalance.delay.ms`: how long an empty group waits for more members.
    pub initial_rebalance_delay: Duration,
    /// `group.min.session.timeout.ms`.
    pub session_timeout_min: Duration,
    /// `group.max.session.timeout.ms`.
    pub session_timeout_max: Duration,
    /// `group.max.size`.
    pub members_max: usize,
    /// `offset.metadata.max.bytes`; Kafka counts UTF-16 units.
    pub offset_metadata_max: usize,
    /// `offsets.retention.minutes`.
    pub offsets_retention: Duration,
    /// `offsets.retention.check.interval.ms`.
    pub offsets_retention_check: Duration,
    /// `offsets.commit.timeout.ms`: how long a response waits for its records to be committed.
    pub commit_timeout: Duration,
    /// The settings of consumer groups.
    pub consumer: ConsumerSettings,
    /// The settings of share groups.
    pub share: ShareSettings,
    /// The settings of streams groups.
    pub streams: StreamsSettings,
}

impl Default for GroupSettings {
    fn default() -> Self {
        Self {
            initial_rebalance_delay: Duration::from_secs(3),
            session_timeout_min: Duration::from_secs(6),
            session_timeout_max: Duration::from_secs(1800),
            members_max: i32::MAX as usize,
            offset_metadata_max: 4096,
            offsets_retention: Duration::from_secs(7 * 24 * 3600),
            offsets_retention_check: Duration::from_secs(600),
            commit_timeout: Duration::from_secs(5),
            consumer: ConsumerSettings::default(),
            share: ShareSettings::default(),
            streams: StreamsSettings::default(),
        }
    }
}
