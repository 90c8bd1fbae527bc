//! A member of a share group (KIP-932).
//!
//! Each [`Round`] polls the leaders in turn. The caller processes and acknowledges each [`Delivery`] before it fetches
//! the next one, so the member holds no records between two requests.

use std::collections::BTreeMap;
use std::time::Duration;

use model::ErrorCode;
use records::batch::Record;
use tokio::time::Instant;
use wire::messages::share_acknowledge_request::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
};
use wire::messages::share_fetch_request::{FetchPartition, FetchTopic};
use wire::messages::{
    ShareAcknowledgeRequest, ShareFetchRequest, ShareFetchResponse, ShareGroupHeartbeatRequest, StrBytes,
    WireUuid, fetch_response, share_fetch_response, text, topic,
};

use super::coordinator::{GroupCoordinator, Notify};
use super::subscription::{REFRESH_INTERVAL, Routes, Subscription, topic_names};
use crate::error::{Resource, Result};
use crate::fetch::{CorruptBatch, for_each_record};
use crate::offsets::NamedPartition;
use crate::{ClusterClient, Destination, RETRY_BACKOFF, RETRY_TIMEOUT};

/// The acknowledgement type of an offset without a record.
const GAP: i8 = 0;
/// The member or session epoch that leaves the group or closes the session.
const FINAL_EPOCH: i32 = -1;
/// The acquire mode that returns no more records than requested, from ShareFetch version 2 on (KIP-1206).
const RECORD_LIMIT: i8 = 1;
const FETCH_RECORDS_MAX: u64 = 500;
const FETCH_BYTES: i32 = 8 << 20;
/// The time for which all leaders together may wait for new records.
const FETCH_WAIT_MS: i32 = 250;
/// Assignments arrive in heartbeat responses, so the member does not wait for the group's longer interval.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);

/// A topic's id and a partition's index.
type PartitionKey = (WireUuid, i32);

/// The outcome of the delivery of a record.
#[derive(Clone, Copy)]
pub enum AcknowledgeType {
    Accept = 1,
    /// Makes the record available for another delivery.
    Release = 2,
    Reject = 3,
}

/// The membership, the assignment and the share sessions of a share consumer.
pub struct ShareConsumer {
    cluster: ClusterClient,
    subscription: Subscription,
    routes: Routes,
    refreshed_at: Instant,
    coordinator: GroupCoordinator,
    member_id: StrBytes,
    /// Zero until the member has joined.
    member_epoch: i32,
    next_heartbeat: Instant,
    assigned: Vec<PartitionKey>,
    /// The partitions and the next epoch of the session with each leader.
    sessions: BTreeMap<i32, (Vec<PartitionKey>, i32)>,
    /// The time of the last record, assignment or error.
    last_activity: Instant,
    /// The time of the first of the current run of rounds with an error.
    failing_since: Option<Instant>,
}

/// One request to each leader of an assigned partition.
pub struct Round {
    /// The leaders that were not polled yet, with their partitions.
    pending: BTreeMap<i32, BTreeMap<PartitionKey, NamedPartition>>,
    /// Zero if the member has no partition.
    pub leader_count: usize,
    /// The time without activity before the first request.
    idle: Duration,
    /// The last retriable error.
    error: Option<ErrorCode>,
}

/// The records that one leader has acquired for this member.
pub struct Delivery {
    leader: i32,
    partitions: BTreeMap<PartitionKey, NamedPartition>,
    response: ShareFetchResponse,
    acknowledgements: Vec<AcknowledgeTopic>,
}

impl ShareConsumer {
    /// Starts with the `routes` that `subscription` resolves to. `member_id` must be unique.
    pub fn new(
        cluster: ClusterClient,
        (subscription, routes): (Subscription, Routes),
        group: &str,
        member_id: &str,
        notify: Notify,
    ) -> Self {
        Self {
            cluster,
            subscription,
            routes,
            refreshed_at: Instant::now(),
            coordinator: GroupCoordinator::new(group, notify),
            member_id: text(member_id),
            member_epoch: 0,
            next_heartbeat: Instant::now(),
            assigned: Vec::new(),
            sessions: BTreeMap::new(),
            last_activity: Instant::now(),
            failing_since: None,
        }
    }

    /// Closes the sessions, which releases their records, and leaves the group.
    pub async fn leave(&mut self) -> Result {
        for leader in std::mem::take(&mut self.sessions).into_keys() {
            // A session that cannot be closed ends with its connection.
            let _ = self.cluster.call(Destination::Node(leader), self.acknowledgement(FINAL_EPOCH)).await;
        }
        if self.member_epoch == 0 {
            return Ok(());
        }
        let request = self.heartbeat_request().with_member_epoch(FINAL_EPOCH);
        self.coordinator.send(&mut self.cluster, "leave", request).await.map(drop)
    }

    /// Updates the assignment, and starts a round over its leaders.
    pub async fn start_round(&mut self) -> Result<Round> {
        self.heartbeat().await?;
        let pending = self.by_leader();
        Ok(Round { leader_count: pending.len(), pending, idle: self.last_activity.elapsed(), error: None })
    }

    /// Acquires up to `records_max` records from the next leader. Returns `None` after the round's last one.
    pub async fn next_delivery(&mut self, round: &mut Round, records_max: u64) -> Result<Option<Delivery>> {
        let Some((leader, partitions)) = round.pending.pop_first() else { return Ok(None) };
        let wait_ms = FETCH_WAIT_MS / round.leader_count as i32;
        let response = self.fetch(leader, partitions.keys().copied().collect(), wait_ms, records_max).await?;
        Ok(Some(Delivery { leader, partitions, response, acknowledgements: Vec::new() }))
    }

    /// Sends the acknowledgements of a delivery. Then fails if its response has an error that is not retriable.
    pub async fn acknowledge(&mut self, round: &mut Round, delivery: Delivery) -> Result {
        let Delivery { leader, partitions, response, acknowledgements } = delivery;
        if !acknowledgements.is_empty() {
            self.send_acknowledgements(leader, acknowledgements).await?;
            self.last_activity = Instant::now();
        }
        let mut results =
            vec![(Resource::group(&self.coordinator.group), response.error_code, &response.error_message)];
        for it in &response.responses {
            for data in it.partitions.iter().filter(|data| data.error_code != 0) {
                let Some(id) = partitions.get(&(it.topic_id, data.partition_index)) else { continue };
                results.push((
                    Resource::Partition(id.topic.clone(), id.partition),
                    data.error_code,
                    &data.error_message,
                ));
            }
        }
        let mut first_error = None;
        for (resource, code, message) in results {
            match ErrorCode::from_code(code) {
                ErrorCode::None => {}
                code if code.is_retriable() => first_error = first_error.or(Some(code)),
                code => return Err(resource.error("read", code, message.as_deref())),
            }
        }
        round.error = first_error.or(round.error);
        Ok(())
    }

    /// Backs off and refreshes the leaders after an error, and fails if errors last for the retry timeout. Returns the
    /// time for which no record was available.
    pub async fn finish_round(&mut self, round: &Round) -> Result<Duration> {
        if let Some(code) = round.error {
            self.last_activity = Instant::now();
            if self.failing_since.get_or_insert_with(Instant::now).elapsed() >= RETRY_TIMEOUT {
                return Err(self.coordinator.error("read for", code, None));
            }
        } else {
            self.failing_since = None;
        }
        if round.error.is_some() || round.leader_count == 0 {
            tokio::time::sleep(RETRY_BACKOFF).await;
        }
        if round.error.is_some() || self.refreshed_at.elapsed() >= REFRESH_INTERVAL {
            // Unavailable metadata shows as errors of the next requests.
            if let Ok(routes) = self.subscription.resolve(&mut self.cluster).await {
                self.routes = routes;
            }
            self.refreshed_at = Instant::now();
        }
        // The time must have passed before the last requests, which may have been delayed.
        Ok(round.idle.min(self.last_activity.elapsed()))
    }

    fn heartbeat_request(&self) -> ShareGroupHeartbeatRequest {
        let request = ShareGroupHeartbeatRequest::default().with_group_id(self.coordinator.group_id());
        request.with_member_id(self.member_id.clone()).with_member_epoch(self.member_epoch)
    }

    /// Sends a heartbeat if one is due.
    pub async fn heartbeat(&mut self) -> Result {
        if Instant::now() < self.next_heartbeat {
            return Ok(());
        }
        let topics = topic_names(&self.routes).iter().map(|name| topic(name)).collect::<Vec<_>>();
        // A member cannot join without a topic.
        if topics.is_empty() && self.member_epoch == 0 {
            return Ok(());
        }
        let request = self.heartbeat_request().with_subscribed_topic_names(Some(topics));
        let (code, response) = self.coordinator.send(&mut self.cluster, "join", request).await?;
        self.next_heartbeat = Instant::now() + HEARTBEAT_INTERVAL;
        match code {
            ErrorCode::None => self.member_epoch = response.member_epoch,
            ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch => {
                (self.member_epoch, self.assigned) = (0, Vec::new())
            }
            code => return Err(self.coordinator.error("join", code, response.error_message.as_deref())),
        }
        if let Some(assignment) = response.assignment {
            let topics = assignment.topic_partitions.iter();
            let mut assigned: Vec<_> =
                topics.flat_map(|it| it.partitions.iter().map(|index| (it.topic_id, *index))).collect();
            assigned.sort_unstable();
            if assigned != self.assigned {
                (self.assigned, self.last_activity) = (assigned, Instant::now());
            }
        }
        Ok(())
    }

    fn by_leader(&self) -> BTreeMap<i32, BTreeMap<PartitionKey, NamedPartition>> {
        let mut by_leader: BTreeMap<i32, BTreeMap<_, _>> = BTreeMap::new();
        for (partition_id, route) in &self.routes {
            let key = (route.topic, partition_id.partition);
            if self.assigned.binary_search(&key).is_ok() {
                by_leader.entry(route.leader).or_default().insert(key, partition_id.clone());
            }
        }
        by_leader
    }

    /// Sends a ShareFetch request. Other partitions than last time, or an error, start a new session.
    async fn fetch(
        &mut self,
        leader: i32,
        keys: Vec<PartitionKey>,
        wait_ms: i32,
        records_max: u64,
    ) -> Result<ShareFetchResponse> {
        let epoch =
            self.sessions.remove(&leader).filter(|(known, _)| *known == keys).map_or(0, |(_, epoch)| epoch);
        let topics = keys.chunk_by(|one, next| one.0 == next.0).filter(|_| epoch == 0).map(|chunk| {
            let partitions =
                chunk.iter().map(|(_, index)| FetchPartition::default().with_partition_index(*index));
            FetchTopic::default().with_topic_id(chunk[0].0).with_partitions(partitions.collect())
        });
        let records = records_max.min(FETCH_RECORDS_MAX) as i32;
        let request = ShareFetchRequest::default()
            .with_group_id(Some(self.coordinator.group_id()))
            .with_member_id(Some(self.member_id.clone()))
            .with_share_session_epoch(epoch)
            .with_max_wait_ms(wait_ms)
            .with_min_bytes(1)
            .with_max_bytes(FETCH_BYTES)
            .with_max_records(records)
            .with_batch_size(records)
            .with_share_acquire_mode(RECORD_LIMIT)
            .with_topics(topics.collect());
        let response = match self.cluster.call(Destination::Node(leader), request).await {
            Ok(response) => response,
            Err(error) if error.is_unreachable() => {
                ShareFetchResponse::default().with_error_code(ErrorCode::NetworkException.code())
            }
            Err(error) => return Err(error),
        };
        if response.error_code == 0 {
            self.sessions.insert(leader, (keys, next_epoch(epoch)));
        }
        Ok(response)
    }

    fn acknowledgement(&self, epoch: i32) -> ShareAcknowledgeRequest {
        let request = ShareAcknowledgeRequest::default().with_group_id(Some(self.coordinator.group_id()));
        request.with_member_id(Some(self.member_id.clone())).with_share_session_epoch(epoch)
    }

    async fn send_acknowledgements(&mut self, leader: i32, topics: Vec<AcknowledgeTopic>) -> Result {
        let Some((keys, epoch)) = self.sessions.remove(&leader) else { return Ok(()) };
        let request = self.acknowledgement(epoch).with_topics(topics);
        let code = match self.cluster.call(Destination::Node(leader), request).await {
            Ok(response) => {
                if response.error_code == 0 {
                    self.sessions.insert(leader, (keys, next_epoch(epoch)));
                }
                let mut codes =
                    response.responses.iter().flat_map(|it| &it.partitions).map(|it| it.error_code);
                ErrorCode::from_code(codes.find(|code| *code != 0).unwrap_or(response.error_code))
            }
            Err(error) if error.is_unreachable() => ErrorCode::NetworkException,
            Err(error) => return Err(error),
        };
        if code.is_error() {
            (self.coordinator.notify)(format!(
                "cannot acknowledge the last records: {}; they may be delivered again",
                code.name()
            ));
        }
        Ok(())
    }
}

impl Delivery {
    /// Passes each acquired record to `process`, which returns its acknowledgement. Only the last call takes effect.
    pub fn for_each_record(
        &mut self,
        mut process: impl FnMut(&NamedPartition, &Record<'_>) -> AcknowledgeType,
    ) -> Result<(), CorruptBatch> {
        self.acknowledgements.clear();
        for it in &self.response.responses {
            let mut partitions = Vec::new();
            for data in it.partitions.iter().filter(|data| !data.acquired_records.is_empty()) {
                let Some(id) = self.partitions.get(&(it.topic_id, data.partition_index)) else { continue };
                let batches = acknowledgement_batches(id, data, |record| process(id, record))?;
                let partition = AcknowledgePartition::default().with_partition_index(id.partition);
                partitions.push(partition.with_acknowledgement_batches(batches));
            }
            if !partitions.is_empty() {
                let topic = AcknowledgeTopic::default().with_topic_id(it.topic_id);
                self.acknowledgements.push(topic.with_partitions(partitions));
            }
        }
        Ok(())
    }
}

/// Processes the acquired records of one partition. Acquired offsets after the last complete batch are released.
fn acknowledgement_batches(
    partition_id: &NamedPartition,
    data: &share_fetch_response::PartitionData,
    mut process: impl FnMut(&Record<'_>) -> AcknowledgeType,
) -> Result<Vec<AcknowledgementBatch>, CorruptBatch> {
    let ranges: BTreeMap<i64, i64> =
        data.acquired_records.iter().map(|it| (it.first_offset, it.last_offset)).collect();
    let mut types = BTreeMap::new();
    let batches = fetch_response::PartitionData::default().with_records(data.records.clone());
    let end = for_each_record(partition_id, &batches, 0, |record| {
        let offset = record.offset.get();
        if ranges.range(..=offset).next_back().is_some_and(|(_, last)| offset <= *last) {
            types.insert(offset, process(record) as i8);
        }
        true
    })?;
    let release = AcknowledgeType::Release as i8;
    let kind = |offset| types.get(&offset).copied().unwrap_or(if offset < end { GAP } else { release });
    let batches = ranges.iter().map(|(&first, &last)| {
        let batch = AcknowledgementBatch::default().with_first_offset(first).with_last_offset(last);
        batch.with_acknowledge_types((first..=last).map(kind).collect())
    });
    Ok(batches.collect())
}

fn next_epoch(epoch: i32) -> i32 {
    epoch.checked_add(1).unwrap_or(1)
}
