//! The loop of `consume --share-group` (KIP-932).
//!
//! The leaders are polled in turn. The records of each response are written to stdout and then acknowledged, so
//! the member holds no records between two requests. Acquired records that were not printed are released.

use std::collections::BTreeMap;
use std::time::Duration;

use model::ErrorCode;
use tokio::time::Instant;
use wire::messages::share_acknowledge_request::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
};
use wire::messages::share_fetch_request::{FetchPartition, FetchTopic};
use wire::messages::{
    ShareAcknowledgeRequest, ShareFetchRequest, ShareFetchResponse, ShareGroupHeartbeatRequest, StrBytes,
    WireUuid, fetch_response, share_fetch_response, text, topic,
};

use super::Arguments;
use crate::consume::consumer::REFRESH_INTERVAL;
use crate::consume::coordinator::GroupCoordinator;
use crate::consume::fetcher::for_each_record;
use crate::consume::printer::Printer;
use crate::consume::subscription::{Routes, Subscription, topic_names};
use crate::failure::{CommandResult, FailureKind, print_note};
use crate::interrupt::Interrupt;
use crate::legacy::{expect_response, response_error};
use crate::storage::random_id;
use client::offsets::NamedPartition;
use client::{ClusterClient, Destination, RETRY_BACKOFF, RETRY_TIMEOUT};

/// The acknowledgement types. A gap is an offset without a record.
const GAP: i8 = 0;
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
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
/// The time without an available record after which `--exit-at-end` exits.
const END_TIMEOUT: Duration = Duration::from_secs(3);

/// A topic's id and a partition's index.
type PartitionKey = (WireUuid, i32);

/// The state of a running `consume --share-group` command.
pub struct ShareConsumer<'a> {
    cluster: ClusterClient,
    arguments: &'a Arguments,
    subscription: Subscription,
    routes: Routes,
    printer: Printer,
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
}

impl<'a> ShareConsumer<'a> {
    pub fn new(
        cluster: ClusterClient,
        arguments: &'a Arguments,
        group: &str,
        (subscription, routes): (Subscription, Routes),
        printer: Printer,
    ) -> CommandResult<Self> {
        Ok(Self {
            cluster,
            arguments,
            subscription,
            routes,
            printer,
            coordinator: GroupCoordinator::new(group),
            member_id: text(&random_id()?.to_string()),
            member_epoch: 0,
            next_heartbeat: Instant::now(),
            assigned: Vec::new(),
            sessions: BTreeMap::new(),
            last_activity: Instant::now(),
        })
    }

    pub async fn run(mut self) -> CommandResult {
        let interrupt = Interrupt::listen()?;
        let outcome = interrupt.run(Box::pin(self.consume(&interrupt))).await;
        for leader in std::mem::take(&mut self.sessions).into_keys() {
            // A session that cannot be closed ends with its connection.
            let _ = self.cluster.send(Destination::Node(leader), self.acknowledgement(FINAL_EPOCH)).await;
        }
        if self.member_epoch == 0 {
            return outcome;
        }
        let request = self.heartbeat_request().with_member_epoch(FINAL_EPOCH);
        outcome.and(self.coordinator.send(&mut self.cluster, "leave", request.into()).await.map(drop))
    }

    async fn consume(&mut self, interrupt: &Interrupt) -> CommandResult {
        let (mut refreshed_at, mut failing_since) = (Instant::now(), None);
        while self.printer.remaining > 0 && !interrupt.has_occurred() {
            Box::pin(self.heartbeat()).await?;
            let (by_leader, mut error) = (self.by_leader(), ErrorCode::None);
            let idle = self.last_activity.elapsed();
            for (leader, partitions) in &by_leader {
                if self.printer.remaining > 0 {
                    let code =
                        Box::pin(self.poll(*leader, partitions, FETCH_WAIT_MS / by_leader.len() as i32))
                            .await?;
                    error = if code.is_error() { code } else { error };
                }
            }
            if error.is_error() {
                self.last_activity = Instant::now();
                if failing_since.get_or_insert_with(Instant::now).elapsed() >= RETRY_TIMEOUT {
                    return Err(response_error(&format!("read for {}", self.coordinator.group), error, None));
                }
            } else {
                failing_since = None;
            }
            if error.is_error() || by_leader.is_empty() {
                tokio::time::sleep(RETRY_BACKOFF).await;
            }
            if error.is_error() || refreshed_at.elapsed() >= REFRESH_INTERVAL {
                // Unavailable metadata shows as errors of the next requests.
                if let Ok(routes) = Box::pin(self.subscription.resolve(&mut self.cluster)).await {
                    self.routes = routes;
                }
                refreshed_at = Instant::now();
            }
            // The time must have passed before the last requests, which may have been delayed.
            let idle = idle.min(self.last_activity.elapsed());
            let is_at_end = self.arguments.exit_at_end && !by_leader.is_empty() && idle >= END_TIMEOUT;
            if is_at_end || self.arguments.timeout.is_some_and(|timeout| idle >= timeout) {
                break;
            }
        }
        Ok(())
    }

    fn heartbeat_request(&self) -> ShareGroupHeartbeatRequest {
        let request = ShareGroupHeartbeatRequest::default().with_group_id(self.coordinator.group_id());
        request.with_member_id(self.member_id.clone()).with_member_epoch(self.member_epoch)
    }

    async fn heartbeat(&mut self) -> CommandResult {
        if Instant::now() < self.next_heartbeat {
            return Ok(());
        }
        let topics = topic_names(&self.routes).iter().map(|name| topic(name)).collect::<Vec<_>>();
        // A member cannot join without a topic.
        if topics.is_empty() && self.member_epoch == 0 {
            return Ok(());
        }
        let request = self.heartbeat_request().with_subscribed_topic_names(Some(topics));
        let (code, response) = self.coordinator.send(&mut self.cluster, "join", request.into()).await?;
        let response = expect_response!(ShareGroupHeartbeat, response);
        self.next_heartbeat = Instant::now() + HEARTBEAT_INTERVAL;
        match code {
            ErrorCode::None => self.member_epoch = response.member_epoch,
            ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch => {
                (self.member_epoch, self.assigned) = (0, Vec::new())
            }
            code => {
                let action = format!("join {}", self.coordinator.group);
                return Err(response_error(&action, code, response.error_message.as_deref()));
            }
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

    /// Fetches, prints and acknowledges records of one leader. Returns a retriable error, if there was one.
    async fn poll(
        &mut self,
        leader: i32,
        partitions: &BTreeMap<PartitionKey, NamedPartition>,
        wait_ms: i32,
    ) -> CommandResult<ErrorCode> {
        let response = Box::pin(self.fetch(leader, partitions.keys().copied().collect(), wait_ms)).await?;
        let mut errors = vec![(self.coordinator.group.clone(), response.error_code, response.error_message)];
        let mut topics = Vec::new();
        for it in response.responses {
            let mut acknowledged = Vec::new();
            for data in it.partitions {
                let Some(partition_id) = partitions.get(&(it.topic_id, data.partition_index)) else {
                    continue;
                };
                if !data.acquired_records.is_empty() {
                    let partition =
                        AcknowledgePartition::default().with_partition_index(data.partition_index);
                    acknowledged
                        .push(partition.with_acknowledgement_batches(self.print(partition_id, &data)?));
                }
                errors.push((partition_id.to_string(), data.error_code, data.error_message));
            }
            if !acknowledged.is_empty() {
                topics.push(
                    AcknowledgeTopic::default().with_topic_id(it.topic_id).with_partitions(acknowledged),
                );
            }
        }
        while !self.printer.try_flush().await? {
            Box::pin(self.heartbeat()).await?;
        }
        if !topics.is_empty() {
            Box::pin(self.acknowledge(leader, topics)).await?;
            self.last_activity = Instant::now();
        }
        errors.retain(|(_, code, _)| *code != 0);
        if let Some((name, code, message)) =
            errors.iter().find(|it| !ErrorCode::from_code(it.1).is_retriable())
        {
            return Err(response_error(
                &format!("read {name}"),
                ErrorCode::from_code(*code),
                message.as_deref(),
            ));
        }
        Ok(errors.first().map_or(ErrorCode::None, |(_, code, _)| ErrorCode::from_code(*code)))
    }

    /// Sends a ShareFetch request. Other partitions than last time, or an error, start a new session.
    async fn fetch(
        &mut self,
        leader: i32,
        keys: Vec<PartitionKey>,
        wait_ms: i32,
    ) -> CommandResult<ShareFetchResponse> {
        let epoch =
            self.sessions.remove(&leader).filter(|(known, _)| *known == keys).map_or(0, |(_, epoch)| epoch);
        let topics = keys.chunk_by(|one, next| one.0 == next.0).filter(|_| epoch == 0).map(|chunk| {
            let partitions =
                chunk.iter().map(|(_, index)| FetchPartition::default().with_partition_index(*index));
            FetchTopic::default().with_topic_id(chunk[0].0).with_partitions(partitions.collect())
        });
        let records = self.printer.remaining.min(FETCH_RECORDS_MAX) as i32;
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
        let response = match self
            .cluster
            .send(Destination::Node(leader), request)
            .await
            .map_err(crate::failure::Failure::from)
        {
            Ok(response) => expect_response!(ShareFetch, response),
            Err(failure) if failure.kind == FailureKind::Unreachable => {
                ShareFetchResponse::default().with_error_code(ErrorCode::NetworkException.code())
            }
            Err(failure) => return Err(failure),
        };
        if response.error_code == 0 {
            self.sessions.insert(leader, (keys, next_epoch(epoch)));
        }
        Ok(response)
    }

    /// Adds the acquired records to the output, and returns their acknowledgements.
    fn print(
        &mut self,
        partition_id: &NamedPartition,
        data: &share_fetch_response::PartitionData,
    ) -> CommandResult<Vec<AcknowledgementBatch>> {
        let printed = match (self.arguments.reject, self.arguments.release) {
            (true, _) => REJECT,
            (_, true) => RELEASE,
            _ => ACCEPT,
        };
        let ranges: BTreeMap<i64, i64> =
            data.acquired_records.iter().map(|it| (it.first_offset, it.last_offset)).collect();
        let mut types = BTreeMap::new();
        let batches = fetch_response::PartitionData::default().with_records(data.records.clone());
        let end = for_each_record(partition_id, &batches, 0, &mut |record| {
            let offset = record.offset.get();
            if ranges.range(..=offset).next_back().is_some_and(|(_, last)| offset <= *last) {
                types.insert(offset, if self.printer.push(partition_id, record) { printed } else { RELEASE });
            }
            true
        })?;
        let kind = |offset| types.get(&offset).copied().unwrap_or(if offset < end { GAP } else { RELEASE });
        let batches = ranges.iter().map(|(&first, &last)| {
            let batch = AcknowledgementBatch::default().with_first_offset(first).with_last_offset(last);
            batch.with_acknowledge_types((first..=last).map(kind).collect())
        });
        Ok(batches.collect())
    }

    fn acknowledgement(&self, epoch: i32) -> ShareAcknowledgeRequest {
        let request = ShareAcknowledgeRequest::default().with_group_id(Some(self.coordinator.group_id()));
        request.with_member_id(Some(self.member_id.clone())).with_share_session_epoch(epoch)
    }

    async fn acknowledge(&mut self, leader: i32, topics: Vec<AcknowledgeTopic>) -> CommandResult {
        let Some((keys, epoch)) = self.sessions.remove(&leader) else { return Ok(()) };
        let request = self.acknowledgement(epoch).with_topics(topics);
        let code = match self
            .cluster
            .send(Destination::Node(leader), request)
            .await
            .map_err(crate::failure::Failure::from)
        {
            Ok(response) => {
                let response = expect_response!(ShareAcknowledge, response);
                if response.error_code == 0 {
                    self.sessions.insert(leader, (keys, next_epoch(epoch)));
                }
                let mut codes =
                    response.responses.iter().flat_map(|it| &it.partitions).map(|it| it.error_code);
                ErrorCode::from_code(codes.find(|code| *code != 0).unwrap_or(response.error_code))
            }
            Err(failure) if failure.kind == FailureKind::Unreachable => ErrorCode::NetworkException,
            Err(failure) => return Err(failure),
        };
        if code.is_error() {
            print_note(format_args!(
                "cannot acknowledge the last records: {}; they may be delivered again",
                code.name()
            ));
        }
        Ok(())
    }
}

fn next_epoch(epoch: i32) -> i32 {
    epoch.checked_add(1).unwrap_or(1)
}
