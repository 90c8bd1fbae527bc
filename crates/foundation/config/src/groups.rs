//! Settings of the group and transaction coordinators, including their internal topics.
//!
//! The `coordinator` crate has its own settings types; `coordinator-runtime` converts these values to them.

use std::time::Duration;

use model::Bounded;

use crate::reader::Reader;

/// The compression codec for the records that a coordinator writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetsCodec {
    /// No compression.
    None,
    /// gzip (RFC 1952).
    Gzip,
    /// Snappy.
    Snappy,
    /// LZ4.
    Lz4,
    /// Zstandard.
    Zstd,
}

/// The settings of an internal topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InternalTopicConfig {
    /// `….num.partitions`.
    pub partitions: i32,
    /// `….replication.factor`.
    pub replication_factor: i16,
    /// `….segment.bytes`.
    pub segment_bytes: u32,
    /// `….load.buffer.size`: the read size when a coordinator loads the log.
    pub load_buffer_bytes: u32,
}

/// `group.*` and `offsets.*`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupsConfig {
    /// `offsets.topic.*`.
    pub topic: InternalTopicConfig,
    /// `offsets.topic.compression.codec`.
    pub codec: OffsetsCodec,
    /// `offsets.commit.timeout.ms`.
    pub commit_timeout: Duration,
    /// `offset.metadata.max.bytes`.
    pub metadata_bytes_max: u32,
    /// `offsets.retention.minutes`.
    pub retention: Duration,
    /// `offsets.retention.check.interval.ms`.
    pub retention_check_interval: Duration,
    /// `group.initial.rebalance.delay.ms`.
    pub initial_rebalance_delay: Duration,
    /// `group.min.session.timeout.ms`.
    pub session_timeout_min: Duration,
    /// `group.max.session.timeout.ms`.
    pub session_timeout_max: Duration,
    /// `group.max.size`.
    pub members_max: u32,
    /// `group.consumer.*`: groups of the new protocol (KIP-848).
    pub consumer: ConsumerGroupsConfig,
    /// `group.share.*`: share groups (KIP-932).
    pub share: ShareGroupsConfig,
    /// `group.streams.*`: streams groups (KIP-1071).
    pub streams: StreamsGroupsConfig,
}

/// `group.consumer.*`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerGroupsConfig {
    /// Whether `group.coordinator.rebalance.protocols` includes `consumer`.
    pub is_enabled: bool,
    /// `group.consumer.session.timeout.ms`.
    pub session_timeout: Bounded,
    /// `group.consumer.heartbeat.interval.ms`.
    pub heartbeat_interval: Bounded,
    /// `group.consumer.assignment.interval.ms`.
    pub assignment_interval: Bounded,
    /// `group.consumer.regex.refresh.interval.ms`.
    pub regex_refresh_interval: Duration,
    /// `group.consumer.max.size`.
    pub members_max: u32,
    /// `group.consumer.assignors`.
    pub assignors: Vec<String>,
    /// `group.consumer.migration.policy`.
    pub migration_policy: String,
}

/// The membership settings in `group.share.*`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareGroupsConfig {
    /// `group.share.session.timeout.ms`.
    pub session_timeout: Bounded,
    /// `group.share.heartbeat.interval.ms`.
    pub heartbeat_interval: Bounded,
    /// `group.share.assignment.interval.ms`.
    pub assignment_interval: Bounded,
    /// `group.share.max.size`.
    pub members_max: u32,
}

/// `group.streams.*`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamsGroupsConfig {
    /// Whether `group.coordinator.rebalance.protocols` includes `streams`.
    pub is_enabled: bool,
    /// `group.streams.session.timeout.ms`.
    pub session_timeout: Bounded,
    /// `group.streams.heartbeat.interval.ms`.
    pub heartbeat_interval: Bounded,
    /// `group.streams.assignment.interval.ms`.
    pub assignment_interval: Bounded,
    /// `group.streams.task.offset.interval.ms`.
    pub task_offset_interval: Bounded,
    /// `group.streams.initial.rebalance.delay.ms`.
    pub initial_rebalance_delay: Duration,
    /// `group.streams.num.standby.replicas`.
    pub standby_replicas: Bounded<u32>,
    /// `group.streams.acceptable.recovery.lag`.
    pub acceptable_recovery_lag: u64,
    /// `group.streams.rack.aware.assignment.tags`.
    pub rack_aware_tags: Vec<String>,
    /// `group.streams.max.size`.
    pub members_max: u32,
}

/// `transaction.state.log.*`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionLogConfig {
    /// The settings of `__transaction_state`.
    pub topic: InternalTopicConfig,
    /// `transaction.state.log.min.isr`.
    pub min_isr: u32,
}

/// Timeouts of transactions and transactional ids.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionsConfig {
    /// `transaction.max.timeout.ms`.
    pub timeout_max_ms: i32,
    /// `transactional.id.expiration.ms`.
    pub id_expiration: Duration,
    /// `transaction.abort.timed.out.transaction.cleanup.interval.ms`.
    pub abort_interval: Duration,
    /// `transaction.remove.expired.transaction.cleanup.interval.ms`.
    pub expiration_interval: Duration,
    /// `add.partitions.to.txn.retry.backoff.ms`.
    pub add_partitions_backoff: Duration,
    /// `add.partitions.to.txn.retry.backoff.max.ms`.
    pub add_partitions_timeout: Duration,
}

pub(crate) fn read(reader: &Reader<'_>) -> GroupsConfig {
    GroupsConfig {
        topic: InternalTopicConfig {
            partitions: partitions(reader, "offsets.topic.num.partitions"),
            replication_factor: factor(reader, "offsets.topic.replication.factor"),
            segment_bytes: reader.count_u32("offsets.topic.segment.bytes"),
            load_buffer_bytes: reader.count_u32("offsets.load.buffer.size"),
        },
        codec: codec(reader, "offsets.topic.compression.codec"),
        commit_timeout: reader.millis("offsets.commit.timeout.ms"),
        metadata_bytes_max: reader.count_u32("offset.metadata.max.bytes"),
        retention: Duration::from_secs(reader.count("offsets.retention.minutes").saturating_mul(60)),
        retention_check_interval: reader.millis("offsets.retention.check.interval.ms"),
        initial_rebalance_delay: reader.millis("group.initial.rebalance.delay.ms"),
        session_timeout_min: reader.millis("group.min.session.timeout.ms"),
        session_timeout_max: reader.millis("group.max.session.timeout.ms"),
        members_max: reader.count_u32("group.max.size"),
        consumer: read_consumer(reader),
        share: ShareGroupsConfig {
            session_timeout: bounded(reader, "share", "session.timeout"),
            heartbeat_interval: bounded(reader, "share", "heartbeat.interval"),
            assignment_interval: bounded(reader, "share", "assignment.interval"),
            members_max: reader.count_u32("group.share.max.size"),
        },
        streams: read_streams(reader),
    }
}

pub(crate) fn read_transaction_log(reader: &Reader<'_>) -> TransactionLogConfig {
    TransactionLogConfig {
        topic: InternalTopicConfig {
            partitions: partitions(reader, "transaction.state.log.num.partitions"),
            replication_factor: factor(reader, "transaction.state.log.replication.factor"),
            segment_bytes: reader.count_u32("transaction.state.log.segment.bytes"),
            load_buffer_bytes: reader.count_u32("transaction.state.log.load.buffer.size"),
        },
        min_isr: reader.count_u32("transaction.state.log.min.isr"),
    }
}

pub(crate) fn read_transactions(reader: &Reader<'_>) -> TransactionsConfig {
    TransactionsConfig {
        timeout_max_ms: i32::try_from(reader.count("transaction.max.timeout.ms")).unwrap_or(i32::MAX),
        id_expiration: reader.millis("transactional.id.expiration.ms"),
        abort_interval: reader.millis("transaction.abort.timed.out.transaction.cleanup.interval.ms"),
        expiration_interval: reader.millis("transaction.remove.expired.transaction.cleanup.interval.ms"),
        add_partitions_backoff: reader.millis("add.partitions.to.txn.retry.backoff.ms"),
        add_partitions_timeout: reader.millis("add.partitions.to.txn.retry.backoff.max.ms"),
    }
}

fn read_consumer(reader: &Reader<'_>) -> ConsumerGroupsConfig {
    let protocols = reader.list("group.coordinator.rebalance.protocols");
    ConsumerGroupsConfig {
        is_enabled: protocols.iter().any(|name| name == "consumer"),
        session_timeout: bounded(reader, "consumer", "session.timeout"),
        heartbeat_interval: bounded(reader, "consumer", "heartbeat.interval"),
        assignment_interval: bounded(reader, "consumer", "assignment.interval"),
        regex_refresh_interval: reader.millis("group.consumer.regex.refresh.interval.ms"),
        members_max: reader.count_u32("group.consumer.max.size"),
        assignors: reader.list("group.consumer.assignors").into_iter().map(assignor_name).collect(),
        migration_policy: reader.text("group.consumer.migration.policy").unwrap_or_default(),
    }
}

fn read_streams(reader: &Reader<'_>) -> StreamsGroupsConfig {
    let protocols = reader.list("group.coordinator.rebalance.protocols");
    StreamsGroupsConfig {
        is_enabled: protocols.iter().any(|name| name == "streams"),
        session_timeout: bounded(reader, "streams", "session.timeout"),
        heartbeat_interval: bounded(reader, "streams", "heartbeat.interval"),
        assignment_interval: bounded(reader, "streams", "assignment.interval"),
        task_offset_interval: Bounded {
            default: reader.millis("group.streams.task.offset.interval.ms"),
            min: reader.millis("group.streams.min.task.offset.interval.ms"),
            max: Duration::MAX,
        },
        initial_rebalance_delay: reader.millis("group.streams.initial.rebalance.delay.ms"),
        standby_replicas: Bounded {
            default: reader.count_u32("group.streams.num.standby.replicas"),
            min: 0,
            max: reader.count_u32("group.streams.max.standby.replicas"),
        },
        acceptable_recovery_lag: reader.count("group.streams.acceptable.recovery.lag"),
        rack_aware_tags: reader.list("group.streams.rack.aware.assignment.tags"),
        members_max: reader.count_u32("group.streams.max.size"),
    }
}

/// Reads `group.KIND.[min.|max.]NAME.ms`. [`crate::bounds`] checks that the three values are consistent.
fn bounded(reader: &Reader<'_>, kind: &str, name: &str) -> Bounded {
    let millis = |bound: &str| reader.millis(&format!("group.{kind}.{bound}{name}.ms"));
    Bounded { default: millis(""), min: millis("min."), max: millis("max.") }
}

pub(crate) fn partitions(reader: &Reader<'_>, key: &str) -> i32 {
    i32::try_from(reader.count_u32(key)).unwrap_or(i32::MAX)
}

pub(crate) fn factor(reader: &Reader<'_>, key: &str) -> i16 {
    i16::try_from(reader.count_u32(key)).unwrap_or(i16::MAX)
}

pub(crate) fn codec(reader: &Reader<'_>, key: &str) -> OffsetsCodec {
    match reader.number(key) {
        Some(1) => OffsetsCodec::Gzip,
        Some(2) => OffsetsCodec::Snappy,
        Some(3) => OffsetsCodec::Lz4,
        Some(4) => OffsetsCodec::Zstd,
        _ => OffsetsCodec::None,
    }
}

/// Returns the short name of an assignor, which may be given by its Kafka class name.
fn assignor_name(given: String) -> String {
    match given.rsplit_once('.') {
        Some((_, class)) => class.trim_end_matches("Assignor").to_lowercase(),
        None => given,
    }
}
