//! Decodes the records of `__consumer_offsets` into JSON, with the field names of `proto/offsets.schema`.
//!
//! The macros destructure each record, so a field that is added to the schema does not compile until it is listed here.

use record_schemas::offsets::*;
use serde::Serialize;

use crate::json::{self, JsonWriter};
use crate::{FormatError, FormatResult};

/// A record or one of its fields.
trait WriteJson {
    fn write(&self, out: &mut JsonWriter) -> FormatResult;
}

macro_rules! record_types {
    ($($kind:ident { $($field:ident),* } => $value:ident)*) => {
        pub fn decode_key(key: &[u8]) -> FormatResult<String> {
            let key = Key::from_bytes(key).map_err(FormatError::new)?;
            json::write(|out| out.object(|out| match key {
                $(Key::$kind { $($field),* } => {
                    out.key("type")?.value(stringify!($kind))?;
                    $($field.write(out.key(stringify!($field))?)?;)*
                    Ok(())
                })*
            }))
        }

        /// The key has the type of the value.
        pub fn decode_value(key: &[u8], value: &[u8]) -> FormatResult<String> {
            json::write(|out| match Key::from_bytes(key).map_err(FormatError::new)? {
                $(Key::$kind { .. } => from_value::<$value>(value).map_err(FormatError::new)?.write(out),)*
            })
        }
    };
}

macro_rules! structs {
    ($($name:ident { $($field:ident),* })*) => {$(
        impl WriteJson for $name {
            fn write(&self, out: &mut JsonWriter) -> FormatResult {
                let Self { $($field),* } = self;
                out.object(|out| {
                    $($field.write(out.key(stringify!($field))?)?;)*
                    Ok(())
                })
            }
        }
    )*};
}

record_types! {
    OffsetCommit { group, topic, partition } => OffsetCommitValue
    GroupMetadata { group } => GroupMetadataValue
    ConsumerGroupMetadata { group } => ConsumerGroupMetadataValue
    ConsumerGroupPartitionMetadata { group } => ConsumerGroupPartitionMetadataValue
    ConsumerGroupMemberMetadata { group, member } => ConsumerGroupMemberMetadataValue
    ConsumerGroupTargetAssignmentMetadata { group } => ConsumerGroupTargetAssignmentMetadataValue
    ConsumerGroupTargetAssignmentMember { group, member } => ConsumerGroupTargetAssignmentMemberValue
    ConsumerGroupCurrentMemberAssignment { group, member } => ConsumerGroupCurrentMemberAssignmentValue
    ShareGroupMemberMetadata { group, member } => ShareGroupMemberMetadataValue
    ShareGroupMetadata { group } => ShareGroupMetadataValue
    ShareGroupTargetAssignmentMetadata { group } => ShareGroupTargetAssignmentMetadataValue
    ShareGroupTargetAssignmentMember { group, member } => ShareGroupTargetAssignmentMemberValue
    ShareGroupCurrentMemberAssignment { group, member } => ShareGroupCurrentMemberAssignmentValue
    ShareGroupStatePartitionMetadata { group } => ShareGroupStatePartitionMetadataValue
    ConsumerGroupRegularExpression { group, expression } => ConsumerGroupRegularExpressionValue
    StreamsGroupMetadata { group } => StreamsGroupMetadataValue
    StreamsGroupMemberMetadata { group, member } => StreamsGroupMemberMetadataValue
    StreamsGroupTargetAssignmentMetadata { group } => StreamsGroupTargetAssignmentMetadataValue
    StreamsGroupTargetAssignmentMember { group, member } => StreamsGroupTargetAssignmentMemberValue
    StreamsGroupCurrentMemberAssignment { group, member } => StreamsGroupCurrentMemberAssignmentValue
    StreamsGroupTopology { group } => StreamsGroupTopologyValue
}

structs! {
    OffsetCommitValue { offset, leader_epoch, metadata, commit_timestamp, expire_timestamp, topic_id }
    GroupMetadataValue { protocol_type, generation, protocol, leader, current_state_timestamp, members }
    MemberMetadata { member_id, group_instance_id, client_id, client_host, rebalance_timeout, session_timeout,
        subscription, assignment }
    ConsumerGroupMetadataValue { epoch, metadata_hash }
    ConsumerGroupPartitionMetadataValue { topics }
    TopicMetadata { topic_id, topic_name, num_partitions, partition_metadata }
    PartitionMetadata { partition, racks }
    ConsumerGroupMemberMetadataValue { instance_id, rack_id, client_id, client_host, subscribed_topic_names,
        subscribed_topic_regex, rebalance_timeout_ms, server_assignor, classic_member_metadata }
    ClassicMemberMetadata { session_timeout_ms, supported_protocols }
    ClassicProtocol { name, metadata }
    ConsumerGroupTargetAssignmentMetadataValue { assignment_epoch, assignment_timestamp }
    ConsumerGroupTargetAssignmentMemberValue { topic_partitions }
    TopicPartition { topic_id, partitions }
    ConsumerGroupCurrentMemberAssignmentValue { member_epoch, previous_member_epoch, state,
        assigned_partitions, partitions_pending_revocation }
    TopicPartitions { topic_id, partitions, assignment_epochs }
    ShareGroupMemberMetadataValue { rack_id, client_id, client_host, subscribed_topic_names }
    ShareGroupMetadataValue { epoch, metadata_hash }
    ShareGroupTargetAssignmentMetadataValue { assignment_epoch, assignment_timestamp }
    ShareGroupTargetAssignmentMemberValue { topic_partitions }
    ShareGroupCurrentMemberAssignmentValue { member_epoch, previous_member_epoch, state, assigned_partitions }
    ShareGroupStatePartitionMetadataValue { initializing_topics, initialized_topics, deleting_topics }
    TopicPartitionsInfo { topic_id, topic_name, partitions }
    TopicInfo { topic_id, topic_name }
    ConsumerGroupRegularExpressionValue { topics, version, timestamp }
    StreamsGroupMetadataValue { epoch, metadata_hash, validated_topology_epoch, last_assignment_configs,
        stored_description_topology_epoch, failed_description_topology_epoch }
    StreamsConfig { key, value }
    StreamsGroupMemberMetadataValue { instance_id, rack_id, client_id, client_host, rebalance_timeout,
        topology_epoch, process_id, user_endpoint, client_tags }
    StreamsEndpoint { host, port }
    StreamsGroupTargetAssignmentMetadataValue { assignment_epoch, assignment_timestamp }
    StreamsGroupTargetAssignmentMemberValue { active_tasks, standby_tasks, warmup_tasks }
    StreamsTasks { subtopology_id, partitions }
    StreamsGroupCurrentMemberAssignmentValue { member_epoch, previous_member_epoch, state, active_tasks,
        standby_tasks, warmup_tasks, active_tasks_pending_revocation, standby_tasks_pending_revocation,
        warmup_tasks_pending_revocation }
    StreamsTasksSince { subtopology_id, partitions, assignment_epochs }
    StreamsGroupTopologyValue { epoch, subtopologies }
    StreamsSubtopology { subtopology_id, source_topics, source_topic_regex, state_changelog_topics,
        repartition_sink_topics, repartition_source_topics, copartition_groups }
    StreamsTopic { name, partitions, replication_factor, topic_configs }
    StreamsCopartitionGroup { source_topics, source_topic_regex, repartition_source_topics }
}

/// A field that is written as it is.
trait Scalar: Serialize {}

impl Scalar for i8 {}
impl Scalar for i16 {}
impl Scalar for u16 {}
impl Scalar for i32 {}
impl Scalar for i64 {}
impl Scalar for String {}
impl Scalar for model::Uuid {}

impl<T: Scalar> WriteJson for T {
    fn write(&self, out: &mut JsonWriter) -> FormatResult {
        out.value(self)
    }
}

impl<T: WriteJson> WriteJson for Option<T> {
    fn write(&self, out: &mut JsonWriter) -> FormatResult {
        match self {
            Some(value) => value.write(out),
            None => out.value(()),
        }
    }
}

impl<T: WriteJson> WriteJson for Vec<T> {
    fn write(&self, out: &mut JsonWriter) -> FormatResult {
        out.array(|out| self.iter().try_for_each(|item| item.write(out)))
    }
}

/// The subscriptions and assignments of classic groups are opaque to the coordinator.
impl WriteJson for Vec<u8> {
    fn write(&self, out: &mut JsonWriter) -> FormatResult {
        out.value(hex::encode(self))
    }
}
