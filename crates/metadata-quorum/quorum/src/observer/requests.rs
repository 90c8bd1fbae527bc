//! Builds Fetch and FetchSnapshot requests for the metadata log, and extracts the relevant parts of the
//! responses.

use std::time::Duration;

use bytes::Bytes;
use model::{
    ClusterId, DirectoryId, ErrorCode, LeaderEpoch, METADATA_TOPIC, METADATA_TOPIC_ID, NodeId, Offset,
};
use net::{Connection, SendError};
use wire::messages::{
    self, BrokerId, FetchRequest, FetchResponse, FetchSnapshotRequest, FetchSnapshotResponse, RequestKind,
    ResponseKind, fetch_request, fetch_response, fetch_snapshot_request, fetch_snapshot_response,
};

use super::ObserverOptions;
use crate::snapshot_id::SnapshotId;

const FETCH_VERSION: i16 = 17;
const FETCH_SNAPSHOT_VERSION: i16 = 1;
/// The `max_wait_ms` of a fetch.
const MAX_WAIT: Duration = Duration::from_millis(500);

/// The identity and limits of the fetching node.
#[derive(Clone, Debug)]
pub(super) struct MetadataFetchContext {
    pub(super) node: NodeId,
    /// The replica ID in requests; -1 for an anonymous fetch.
    pub(super) replica: BrokerId,
    pub(super) directory: DirectoryId,
    pub(super) cluster: ClusterId,
    pub(super) timeout: Duration,
    /// The maximum size of a Fetch response.
    pub(super) fetch_bytes: i32,
    /// The maximum size of a FetchSnapshot response.
    pub(super) snapshot_bytes: i32,
}

impl MetadataFetchContext {
    pub(super) fn new(options: &ObserverOptions) -> Self {
        Self {
            node: options.node,
            replica: BrokerId(if options.is_anonymous { -1 } else { options.node.get() }),
            directory: if options.is_anonymous { DirectoryId::ZERO } else { options.directory },
            cluster: options.cluster.clone(),
            timeout: options.tuning.fetch_timeout,
            fetch_bytes: i32::try_from(options.tuning.fetch_bytes).unwrap_or(i32::MAX),
            snapshot_bytes: i32::try_from(options.tuning.fetch_snapshot_bytes).unwrap_or(i32::MAX),
        }
    }
}

/// The leader information in a response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ReportedLeader {
    pub(super) leader: Option<NodeId>,
    pub(super) epoch: Option<LeaderEpoch>,
    pub(super) addresses: Vec<(NodeId, String, u16)>,
}

/// The result of a successful fetch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum MetadataFetchResult {
    Batches { bytes: Bytes, high_watermark: Offset },
    Diverging { epoch: LeaderEpoch, end_offset: Offset },
    Snapshot(SnapshotId),
}

/// A chunk of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct FetchedChunk {
    pub(super) size: u64,
    pub(super) position: u64,
    pub(super) bytes: Bytes,
}

/// The reason that a request failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum MetadataFetchError {
    #[error(transparent)]
    Send(#[from] SendError),
    #[error("the controller returned {0:?}")]
    Code(ErrorCode),
    #[error("this node's principal lacks ClusterAction; add it to super.users on the controllers")]
    Unauthorized,
    #[error("the controller's response is not for the metadata log")]
    Other,
}

/// The result of a request, and the leader information that was returned even on failure.
pub(super) type ResultWithLeader<T> = (Result<T, MetadataFetchError>, ReportedLeader);

fn check_error_code(code: i16) -> Result<(), MetadataFetchError> {
    match ErrorCode::from_code(code) {
        ErrorCode::None => Ok(()),
        ErrorCode::ClusterAuthorizationFailed => Err(MetadataFetchError::Unauthorized),
        code => Err(MetadataFetchError::Code(code)),
    }
}

/// Fetches the log from `offset` on.
pub(super) async fn fetch(
    connection: &Connection,
    fetch_context: &MetadataFetchContext,
    epoch: LeaderEpoch,
    offset: Offset,
    last_fetched_epoch: LeaderEpoch,
) -> ResultWithLeader<MetadataFetchResult> {
    let partition = fetch_request::FetchPartition::default()
        .with_partition(0)
        .with_current_leader_epoch(epoch.get())
        .with_fetch_offset(offset.get())
        .with_last_fetched_epoch(last_fetched_epoch.get())
        .with_partition_max_bytes(fetch_context.fetch_bytes)
        .with_replica_directory_id(messages::to_wire_uuid(fetch_context.directory));
    let topic = fetch_request::FetchTopic::default()
        .with_topic_id(messages::to_wire_uuid(METADATA_TOPIC_ID))
        .with_partitions(vec![partition]);
    let replica = fetch_request::ReplicaState::default().with_replica_id(fetch_context.replica);
    let request = FetchRequest::default()
        .with_cluster_id(Some(messages::text(fetch_context.cluster.as_str())))
        .with_replica_state(replica.with_replica_epoch(-1))
        .with_max_wait_ms(MAX_WAIT.as_millis() as i32)
        .with_min_bytes(1)
        .with_max_bytes(fetch_context.fetch_bytes)
        .with_session_epoch(-1)
        .with_topics(vec![topic]);
    let sent =
        connection.send(FETCH_VERSION, RequestKind::Fetch(request), fetch_context.timeout + MAX_WAIT).await;
    match sent {
        Err(error) => (Err(error.into()), ReportedLeader::default()),
        Ok(ResponseKind::Fetch(response)) => read_fetch(response),
        Ok(_) => (Err(MetadataFetchError::Other), ReportedLeader::default()),
    }
}

fn read_fetch(mut response: FetchResponse) -> ResultWithLeader<MetadataFetchResult> {
    let address = |endpoint: &fetch_response::NodeEndpoint| {
        let port = u16::try_from(endpoint.port).ok()?;
        Some((NodeId::new(endpoint.node_id.0), endpoint.host.to_string(), port))
    };
    let addresses = response.node_endpoints.iter().filter_map(address).collect();
    let reported = ReportedLeader { addresses, ..ReportedLeader::default() };
    if let Err(error) = check_error_code(response.error_code) {
        return (Err(error), reported);
    }
    let partition = response.responses.pop().and_then(|mut topic| topic.partitions.pop());
    let Some(partition) = partition else { return (Err(MetadataFetchError::Other), reported) };
    let reported = ReportedLeader {
        leader: NodeId::from_wire(partition.current_leader.leader_id.0),
        epoch: LeaderEpoch::from_wire(partition.current_leader.leader_epoch),
        ..reported
    };
    (check_error_code(partition.error_code).map(|()| read_partition(partition)), reported)
}

fn read_partition(partition: fetch_response::PartitionData) -> MetadataFetchResult {
    let snapshot = (Offset::from_wire(partition.snapshot_id.end_offset), partition.snapshot_id.epoch);
    let diverging =
        (LeaderEpoch::from_wire(partition.diverging_epoch.epoch), partition.diverging_epoch.end_offset);
    match (snapshot, diverging) {
        ((Some(end_offset), epoch), _) if epoch >= 0 => {
            MetadataFetchResult::Snapshot(SnapshotId { end_offset, epoch: LeaderEpoch::new(epoch) })
        }
        (_, (Some(epoch), end_offset)) => {
            MetadataFetchResult::Diverging { epoch, end_offset: Offset::new(end_offset.max(0)) }
        }
        _ => MetadataFetchResult::Batches {
            bytes: partition.records.unwrap_or_default(),
            high_watermark: Offset::new(partition.high_watermark.max(0)),
        },
    }
}

/// Fetches the chunk of snapshot `id` at `position`.
pub(super) async fn fetch_snapshot(
    connection: &Connection,
    fetch_context: &MetadataFetchContext,
    epoch: LeaderEpoch,
    id: SnapshotId,
    position: u64,
) -> ResultWithLeader<FetchedChunk> {
    let snapshot_id = fetch_snapshot_request::SnapshotId::default()
        .with_end_offset(id.end_offset.get())
        .with_epoch(id.epoch.get());
    let partition = fetch_snapshot_request::PartitionSnapshot::default()
        .with_partition(0)
        .with_current_leader_epoch(epoch.get())
        .with_snapshot_id(snapshot_id)
        .with_position(position as i64)
        .with_replica_directory_id(messages::to_wire_uuid(fetch_context.directory));
    let topic = fetch_snapshot_request::TopicSnapshot::default()
        .with_name(messages::topic(METADATA_TOPIC))
        .with_partitions(vec![partition]);
    let request = FetchSnapshotRequest::default()
        .with_cluster_id(Some(messages::text(fetch_context.cluster.as_str())))
        .with_replica_id(fetch_context.replica)
        .with_max_bytes(fetch_context.snapshot_bytes)
        .with_topics(vec![topic]);
    let sent = connection
        .send(FETCH_SNAPSHOT_VERSION, RequestKind::FetchSnapshot(request), fetch_context.timeout)
        .await;
    match sent {
        Err(error) => (Err(error.into()), ReportedLeader::default()),
        Ok(ResponseKind::FetchSnapshot(response)) => read_snapshot(response),
        Ok(_) => (Err(MetadataFetchError::Other), ReportedLeader::default()),
    }
}

fn read_snapshot(mut response: FetchSnapshotResponse) -> ResultWithLeader<FetchedChunk> {
    let address = |endpoint: &fetch_snapshot_response::NodeEndpoint| {
        (NodeId::new(endpoint.node_id.0), endpoint.host.to_string(), endpoint.port)
    };
    let reported = ReportedLeader {
        addresses: response.node_endpoints.iter().map(address).collect(),
        ..ReportedLeader::default()
    };
    if let Err(error) = check_error_code(response.error_code) {
        return (Err(error), reported);
    }
    let partition = response.topics.pop().and_then(|mut topic| topic.partitions.pop());
    let Some(partition) = partition else { return (Err(MetadataFetchError::Other), reported) };
    let reported = ReportedLeader {
        leader: NodeId::from_wire(partition.current_leader.leader_id.0),
        epoch: LeaderEpoch::from_wire(partition.current_leader.leader_epoch),
        ..reported
    };
    let chunk = || FetchedChunk {
        size: partition.size.max(0) as u64,
        position: partition.position.max(0) as u64,
        bytes: partition.unaligned_records.clone(),
    };
    (check_error_code(partition.error_code).map(|()| chunk()), reported)
}
