//! AssignReplicasToDirs (KIP-858): a broker reports the log directory of its replicas.

use metadata::{DIRECTORY_MIGRATING, DIRECTORY_UNASSIGNED, Image, PartitionRegistration};
use model::{DirectoryId, ErrorCode, NodeId, PartitionIndex};
use record_schemas::metadata::{ChangeCause, MetadataRecord};
use wire::messages::assign_replicas_to_dirs_response::{DirectoryData, PartitionData, TopicData};
use wire::messages::{AssignReplicasToDirsRequest, AssignReplicasToDirsResponse, WireUuid, from_wire_uuid};

use crate::cause::set_cause;
use crate::decision::Decision;
use crate::fence::{BrokerEvent, TopicElectionConfig, update_partitions};
use crate::partition_change::{DataLoss, PartitionChangeBuilder};
use crate::requests::heartbeat::{StaleBroker, check_broker_epoch};
use crate::view::{ControllerView, TopicIdPartition};

/// The reason an assignment is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AssignReplicaError {
    /// The topic does not exist.
    #[error("the topic is unknown")]
    UnknownTopic,
    /// The partition does not exist.
    #[error("the partition is unknown")]
    UnknownPartition,
    /// The broker is not a replica of the partition.
    #[error("the broker is not a replica of the partition")]
    NotReplica,
}

impl AssignReplicaError {
    /// Returns the error code for the broker.
    pub fn code(self) -> ErrorCode {
        match self {
            Self::UnknownTopic => ErrorCode::UnknownTopicId,
            Self::UnknownPartition => ErrorCode::UnknownTopicOrPartition,
            Self::NotReplica => ErrorCode::NotLeaderOrFollower,
        }
    }
}

/// Records the directory of each replica. A replica in an offline directory loses its leadership and ISR
/// membership.
pub fn decide(
    view: &ControllerView<'_>,
    request: &AssignReplicasToDirsRequest,
) -> Result<Decision<AssignReplicasToDirsResponse>, StaleBroker> {
    let broker = check_broker_epoch(view, *request.broker_id, request.broker_epoch)?;
    let mut records = Vec::new();
    let mut offline: Vec<TopicIdPartition> = Vec::new();
    let mut directories = Vec::with_capacity(request.directories.len());
    for requested in &request.directories {
        let directory = from_wire_uuid(requested.id);
        let is_online = broker.log_dirs.contains(&directory);
        let mut topics = Vec::with_capacity(requested.topics.len());
        for topic in &requested.topics {
            let responses = topic.partitions.iter().map(|partition| {
                let partition_id = to_partition_id(topic.topic_id, partition.partition_index);
                let lookup = find(view.image, partition_id, broker.id);
                if let Ok(lookup) = lookup {
                    let has_records = wire::inventory::has_records(partition);
                    records.extend(assign(view, partition_id, lookup, broker.id, directory, has_records));
                    offline.extend((!is_online).then_some(partition_id));
                }
                let code = lookup.err().map_or(ErrorCode::None, AssignReplicaError::code);
                PartitionData::default()
                    .with_partition_index(partition.partition_index)
                    .with_error_code(code.code())
            });
            let responses = responses.collect();
            topics.push(TopicData::default().with_topic_id(topic.topic_id).with_partitions(responses));
        }
        directories.push(DirectoryData::default().with_id(requested.id).with_topics(topics));
    }
    let first_offline = records.len();
    update_partitions(view, BrokerEvent::Deactivated(broker.id), offline, &mut records);
    set_cause(&mut records[first_offline..], ChangeCause::LogDirOffline, Some(broker.id));
    Ok(Decision::new(records, AssignReplicasToDirsResponse::default().with_directories(directories)))
}

/// Builds the error response for a stale broker epoch.
pub fn error_response(error: &StaleBroker) -> AssignReplicasToDirsResponse {
    AssignReplicasToDirsResponse::default().with_error_code(error.code().code())
}

fn to_partition_id(topic: WireUuid, index: i32) -> TopicIdPartition {
    (from_wire_uuid(topic), PartitionIndex::new(index))
}

fn find(
    image: &Image,
    (topic, index): TopicIdPartition,
    node: NodeId,
) -> Result<&PartitionRegistration, AssignReplicaError> {
    let topic = image.topic_by_id(topic).ok_or(AssignReplicaError::UnknownTopic)?;
    let partition = topic.partition(index).ok_or(AssignReplicaError::UnknownPartition)?;
    if partition.replicas.contains(&node) { Ok(partition) } else { Err(AssignReplicaError::NotReplica) }
}

/// Returns the record for an assignment, or `None` if nothing changes.
fn assign(
    view: &ControllerView<'_>,
    partition_id: TopicIdPartition,
    partition: &PartitionRegistration,
    node: NodeId,
    directory: DirectoryId,
    has_records: bool,
) -> Option<MetadataRecord> {
    let topic = view.image.topic_by_id(partition_id.0)?;
    let mut change = PartitionChangeBuilder::new(
        partition,
        TopicElectionConfig::for_topic(view, topic).for_partition(partition),
    );
    change.directories.insert(node, directory);
    let before =
        partition.directory(node).filter(|dir| ![DIRECTORY_UNASSIGNED, DIRECTORY_MIGRATING].contains(dir));
    let is_offline = |dir| view.image.broker(node).is_some_and(|broker| !broker.log_dirs.contains(&dir));
    let is_recreated = !has_records && before.is_some_and(|before| before != directory && is_offline(before));
    change.loss = is_recreated.then_some((node, DataLoss::Directory));
    let record =
        change.build(partition_id, |node, dir| view.can_lead(node, dir), |node| view.default_dir(node));
    let mut record = record.map(MetadataRecord::from);
    if is_recreated {
        set_cause(record.as_mut_slice(), ChangeCause::ReplicaRecreated, Some(node));
    }
    record
}

#[cfg(test)]
mod tests {
    use wire::messages::assign_replicas_to_dirs_request::{DirectoryData, PartitionData, TopicData};
    use wire::messages::{AssignReplicasToDirsRequest, BrokerId, to_wire_uuid};

    use super::decide;
    use crate::testing::{assert_lines, cluster, directory, topic_id};

    /// Assigns broker 1's replica of `partition_id` to `dir`.
    #[track_caller]
    fn check(partition_id: &str, dir: i32, expected: &str) {
        let spec = "
            broker 1 dirs=1,8
            broker 2
            t-0 replicas=1,2 isr=1,2 leader=1
            t-1 replicas=2 isr=2 leader=2
            t-2 replicas=1 isr=1
            ";
        check_in(spec, partition_id, dir, expected);
    }

    #[track_caller]
    fn check_in(spec: &str, partition_id: &str, dir: i32, expected: &str) {
        let mut cluster = cluster(spec);
        let (topic, index) = partition_id.rsplit_once('-').expect("topic-partition");
        let partition = PartitionData::default().with_partition_index(index.parse().expect("an index"));
        let topic = TopicData::default()
            .with_topic_id(to_wire_uuid(topic_id(topic)))
            .with_partitions(vec![partition]);
        let directory =
            DirectoryData::default().with_id(to_wire_uuid(directory(dir))).with_topics(vec![topic]);
        let request = AssignReplicasToDirsRequest::default()
            .with_broker_id(BrokerId(1))
            .with_broker_epoch(101)
            .with_directories(vec![directory]);
        let decision = decide(&cluster.view(), &request).expect("a current broker epoch");
        let (records, response) = cluster.apply(decision);
        let code = response.directories[0].topics[0].partitions[0].error_code;
        assert_lines(&format!("{records}\n-> {}", model::ErrorCode::from_code(code)), expected);
    }

    #[test]
    fn changed_directory_is_recorded() {
        check("t-0", 8, "t-0 directories\n -> NONE");
        check("t-0", 1, "-> NONE");
    }

    #[test]
    fn replica_in_an_offline_directory_leaves_the_isr() {
        check("t-0", 9, "t-0 leader=2 directories\n t-0 leader=2 isr=2\n -> NONE");
    }

    #[test]
    fn reassigned_replica_is_elected_if_the_partition_is_offline() {
        check("t-2", 8, "t-2 leader=1 directories\n -> NONE");
    }

    /// Both brokers lost power, and broker 1 also lost its disk.
    #[test]
    fn replica_on_a_new_disk_yields_to_one_with_data() {
        let spec = "
            feature eligible.leader.replicas.version=1
            config broker - min.insync.replicas=2
            broker 1 dirs=8
            broker 2
            t-0 replicas=1,2 isr= last=1,2
            t-1 replicas=1 isr= last=1
            ";
        check_in(spec, "t-0", 8, "t-0 last=2 recovering=1 directories\n -> NONE");
        check_in(spec, "t-1", 8, "t-1 leader=1 isr=1 last= recovering=1 directories\n -> NONE");
    }

    #[test]
    fn unknown_or_foreign_partition_is_rejected() {
        check("t-1", 8, "-> NOT_LEADER_OR_FOLLOWER");
        check("t-7", 8, "-> UNKNOWN_TOPIC_OR_PARTITION");
        check("u-0", 8, "-> UNKNOWN_TOPIC_ID");
    }
}
