//! Builds a follower's requests: incremental Fetch, and ListOffsets for partitions whose offset is out of
//! range.
//!
//! The follower keeps a fetch session with the leader (KIP-227), and sends only the partitions whose position
//! changed. An idle partition costs one version comparison and no bytes on the wire. If the leader's session
//! cache is full, every request is a full fetch.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::{BrokerEpoch, ErrorCode, LeaderEpoch, Millis, NodeId, Offset, PartitionIndex};
use wire::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic, ReplicaState};
use wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use wire::messages::{
    BrokerId, FetchRequest, FetchResponse, ListOffsetsRequest, from_wire_uuid, to_wire_uuid, topic,
};

use crate::partitions::partition::{Partition, PartitionKey};
use crate::replication::fetchers::topic_names::SessionTopicNames;
use crate::replication::fetchers::{FollowedPartition, ReplicaFetcher};

/// The first Fetch version that identifies topics by ID (KIP-516).
const TOPIC_IDS_VERSION: i16 = 13;
/// The first Fetch version with the follower's broker epoch (KIP-903).
const REPLICA_STATE_VERSION: i16 = 15;

/// A partition's position in a fetch request.
#[derive(Clone)]
pub(super) struct FetchPosition {
    pub(super) partition: Arc<Partition>,
    /// The current leader epoch.
    pub(super) epoch: LeaderEpoch,
    /// The fetch offset, which is the log end offset.
    pub(super) offset: Offset,
}

/// The state of a partition that was last sent to the leader.
struct SessionPartition {
    position: FetchPosition,
    log_start: Offset,
    last_epoch: Option<LeaderEpoch>,
    /// The partition's version when it was last checked.
    version: u64,
}

/// The follower's side of a fetch session.
#[derive(Default)]
pub(super) struct FollowerSession {
    /// 0 means no session.
    id: i32,
    /// The epoch of the next request. 0 opens a session, and closes the one with the same ID.
    epoch: i32,
    /// The partitions in the session, or in the last full request.
    sent: BTreeMap<PartitionKey, SessionPartition>,
    /// Empty unless the leader needs topic names.
    names: SessionTopicNames,
}

/// The partitions of the next fetch request.
pub(super) struct FetchBatch {
    topics: Vec<FetchTopic>,
    forgotten: Vec<ForgottenTopic>,
    /// The number of partitions in the session after this request.
    pub(super) partitions: usize,
    /// The earliest end of a backoff among the omitted partitions.
    pub(super) next: Option<Millis>,
}

/// The wait time and size limits of a fetch request.
#[derive(Clone, Copy)]
pub(super) struct FetchLimits {
    pub(super) wait_ms: i32,
    pub(super) bytes_min: i32,
    pub(super) bytes_max: i32,
}

impl FollowerSession {
    /// Makes the next request a full fetch, because the leader's session state is unknown.
    pub(super) fn restart(&mut self) {
        self.epoch = 0;
        self.sent.clear();
    }

    /// Resets the session after the leader has evicted it.
    fn reset(&mut self) {
        self.id = 0;
        self.restart();
    }

    /// Updates the session from a response. Returns false if the leader rejected the request, so that a new
    /// session is needed.
    pub(super) fn handle_response(&mut self, response: &FetchResponse) -> bool {
        match ErrorCode::from_code(response.error_code) {
            ErrorCode::FetchSessionIdNotFound => self.reset(),
            ErrorCode::InvalidFetchSessionEpoch | ErrorCode::FetchSessionTopicIdError => self.restart(),
            ErrorCode::None if response.session_id == 0 => {
                (self.id, self.epoch) = (0, 0);
                return true;
            }
            ErrorCode::None => {
                self.id = response.session_id;
                self.epoch = self.epoch.checked_add(1).unwrap_or(1);
                return true;
            }
            _ => self.restart(),
        }
        false
    }

    /// Returns the requested positions of the partitions in a response.
    pub(super) fn requested_positions(
        &self,
        response: &FetchResponse,
    ) -> BTreeMap<PartitionKey, FetchPosition> {
        let keys = response.responses.iter().flat_map(|topic| {
            let id = from_wire_uuid(topic.topic_id);
            topic.partitions.iter().map(move |it| (id, PartitionIndex::new(it.partition_index)))
        });
        keys.filter_map(|key| Some((key, self.sent.get(&key)?.position.clone()))).collect()
    }

    /// Collects the partitions of `fetcher` for the next request, omitting those that are backing off. A full
    /// fetch starts at `first` and wraps around, so that no partition is always last.
    pub(super) fn collect_partitions(
        &mut self,
        fetcher: &ReplicaFetcher,
        first: Option<PartitionKey>,
        now: Millis,
        partition_bytes_max: i32,
        delayed_until: impl Fn(&FollowedPartition) -> Option<Millis>,
    ) -> FetchBatch {
        if self.epoch == 0 {
            self.sent.clear();
        }
        let mut batch = FetchBatch { topics: Vec::new(), forgotten: Vec::new(), partitions: 0, next: None };
        let followed = fetcher.lock();
        let (before, after) = match first.filter(|_| self.epoch == 0) {
            Some(first) => (Some(followed.range(..first)), followed.range(first..)),
            None => (None, followed.range(..)),
        };
        for (&key, followed) in after.chain(before.into_iter().flatten()) {
            if let Some(not_before) = delayed_until(followed).filter(|&not_before| not_before > now) {
                batch.next = Some(batch.next.map_or(not_before, |next| next.min(not_before)));
                continue;
            }
            if self.add_if_changed(&mut batch, key, followed, partition_bytes_max) {
                batch.partitions += 1;
            }
        }
        if self.sent.len() > batch.partitions {
            let is_included = |key: &PartitionKey| {
                let followed = followed.get(key)?;
                let is_delayed = delayed_until(followed).is_some_and(|not_before| not_before > now);
                (!is_delayed && followed.partition.peek().log.is_some()).then_some(())
            };
            self.forget_removed(&mut batch, |key| is_included(key).is_some());
        }
        batch
    }

    /// Adds a partition to `batch` if its position has changed. Returns false if it has no log.
    fn add_if_changed(
        &mut self,
        batch: &mut FetchBatch,
        key: PartitionKey,
        followed: &FollowedPartition,
        bytes_max: i32,
    ) -> bool {
        let FollowedPartition { partition, epoch, .. } = followed;
        let sent = self
            .sent
            .get_mut(&key)
            .filter(|sent| Arc::ptr_eq(&sent.position.partition, partition) && sent.position.epoch == *epoch);
        if sent.as_ref().is_some_and(|sent| sent.version == partition.version()) {
            return true;
        }
        let state = partition.peek();
        let Some(log) = &state.log else { return false };
        let (offset, log_start, last_epoch) =
            (log.end_offset(), log.start_offset(), log.last_fetched_epoch());
        let version = partition.version();
        drop(state);
        if let Some(sent) = sent
            && (sent.position.offset, sent.log_start, sent.last_epoch) == (offset, log_start, last_epoch)
        {
            sent.version = version;
            return true;
        }
        let data = FetchPartition::default()
            .with_partition(key.1.get())
            .with_current_leader_epoch(epoch.get())
            .with_fetch_offset(offset.get())
            .with_last_fetched_epoch(last_epoch.map_or(-1, LeaderEpoch::get))
            .with_log_start_offset(log_start.get())
            .with_partition_max_bytes(bytes_max);
        let id = to_wire_uuid(key.0);
        match batch.topics.last_mut().filter(|last| last.topic_id == id) {
            Some(last) => last.partitions.push(data),
            None => batch.topics.push(FetchTopic::default().with_topic_id(id).with_partitions(vec![data])),
        }
        let position = FetchPosition { partition: partition.clone(), epoch: *epoch, offset };
        self.sent.insert(key, SessionPartition { position, log_start, last_epoch, version });
        true
    }

    fn forget_removed(&mut self, batch: &mut FetchBatch, is_included: impl Fn(&PartitionKey) -> bool) {
        let forgotten = &mut batch.forgotten;
        self.sent.retain(|key, _| {
            let stays = is_included(key);
            if !stays {
                let id = to_wire_uuid(key.0);
                match forgotten.last_mut().filter(|last: &&mut ForgottenTopic| last.topic_id == id) {
                    Some(last) => last.partitions.push(key.1.get()),
                    None => forgotten
                        .push(ForgottenTopic::default().with_topic_id(id).with_partitions(vec![key.1.get()])),
                }
            }
            stays
        });
        batch.partitions = self.sent.len();
    }

    /// Builds the Fetch request of follower `node_id`.
    pub(super) fn request(
        &self,
        batch: FetchBatch,
        node_id: NodeId,
        epoch: Option<BrokerEpoch>,
        limits: FetchLimits,
    ) -> FetchRequest {
        let state = ReplicaState::default()
            .with_replica_id(BrokerId(node_id.get()))
            .with_replica_epoch(epoch.map_or(-1, BrokerEpoch::get));
        FetchRequest::default()
            .with_replica_state(state)
            .with_max_wait_ms(limits.wait_ms)
            .with_min_bytes(limits.bytes_min)
            .with_max_bytes(limits.bytes_max)
            .with_session_id(self.id)
            .with_session_epoch(self.epoch)
            .with_topics(batch.topics)
            .with_forgotten_topics_data(batch.forgotten)
    }

    /// Converts a request to an older `version`. Returns `None` if that needs a new session.
    pub(super) fn convert_request(
        &mut self,
        mut request: FetchRequest,
        version: i16,
    ) -> Option<FetchRequest> {
        if version < REPLICA_STATE_VERSION {
            request.replica_id = std::mem::take(&mut request.replica_state).replica_id;
        }
        let sent = &self.sent;
        let name_of = |key: PartitionKey| Some(sent.get(&key)?.position.partition.name.topic.clone());
        if version < TOPIC_IDS_VERSION && !self.names.add_names(&mut request, name_of) {
            self.restart();
            return None;
        }
        Some(request)
    }

    /// Converts a response of an older `version` to the newest.
    pub(super) fn convert_response(&self, mut response: FetchResponse, version: i16) -> FetchResponse {
        if version < TOPIC_IDS_VERSION {
            self.names.add_ids(&mut response);
        }
        response
    }
}

/// Builds a ListOffsets request for the log start (-2) or end (-1). For a follower, the end is the log end
/// offset and not the high watermark.
pub(super) fn list_offsets(
    node_id: NodeId,
    out_of_range: &[FetchPosition],
    timestamp: i64,
) -> ListOffsetsRequest {
    let mut topics: Vec<ListOffsetsTopic> = Vec::new();
    for position in out_of_range {
        let name = position.partition.name.topic.as_str();
        let data = ListOffsetsPartition::default()
            .with_partition_index(position.partition.key.1.get())
            .with_current_leader_epoch(position.epoch.get())
            .with_timestamp(timestamp);
        match topics.last_mut().filter(|last| last.name.as_str() == name) {
            Some(last) => last.partitions.push(data),
            None => {
                topics.push(ListOffsetsTopic::default().with_name(topic(name)).with_partitions(vec![data]))
            }
        }
    }
    ListOffsetsRequest::default().with_replica_id(BrokerId(node_id.get())).with_topics(topics)
}
