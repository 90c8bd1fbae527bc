//! The requests of a transactional producer. Each is retried until it succeeds, fails for good or times out.

use std::collections::BTreeMap;
use std::time::Duration;

use model::{ErrorCode, Offset, ProducerEpoch, ProducerId};
use tokio::time::Instant;
use wire::api::ApiKey;
use wire::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use wire::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use wire::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, Bytes, EndTxnRequest, GroupId, InitProducerIdRequest,
    ProduceRequest, ProducerId as WireProducerId, RequestKind, ResponseKind, TransactionalId,
    TxnOffsetCommitRequest, text, topic,
};

use super::{AckedBatch, AttemptResult, GROUP, StepResult, TxnClient, TxnSession, classify};
use crate::workload::client::{
    PRODUCE_IDS_FROM, PartitionName, PendingResponse, SimClient, await_response, start_request,
};
use crate::workload::coordinator::{CoordinatorKeyType, CoordinatorLookup};
use crate::workload::group::requests::{OFFSETS_IDS_FROM, fetch_request, parse_offsets};
use crate::workload::producer::{ProduceResult, classify_error};
use crate::workload::record::Recorder;

/// The first versions with the KIP-890 protocol.
const V2_END_FROM: i16 = 5;
const V2_PRODUCE_FROM: i16 = 12;
const V2_OFFSETS_FROM: i16 = 5;
/// The first version with transactions.
const PRODUCE_FROM: i16 = 3;
/// Later versions are only for brokers.
const ADD_PARTITIONS_TO: i16 = 3;
/// The first version of OffsetFetch with `require_stable`.
const FETCH_STABLE_FROM: i16 = 7;

/// Returns the version range for a session's protocol, starting at `min` or later.
fn versions(session: &TxnSession, min: i16, v2_from: i16) -> (i16, i16) {
    if session.uses_v2 { (v2_from, i16::MAX) } else { (min, v2_from - 1) }
}

impl TxnClient {
    fn transactional_id(&self) -> TransactionalId {
        TransactionalId(text(&self.name))
    }

    /// Counts and classifies a response, and invalidates the coordinator if it may have moved.
    fn handle_response(
        &mut self,
        key_type: CoordinatorKeyType,
        response: Option<ErrorCode>,
    ) -> AttemptResult {
        self.recorder.count_if_error(response.unwrap_or(ErrorCode::None));
        let result = classify(response);
        if result == (AttemptResult::Retry { is_uncertain: true }) {
            match key_type {
                CoordinatorKeyType::Transaction => self.coordinator.invalidate(),
                CoordinatorKeyType::Group => self.group.invalidate(),
            }
        }
        result
    }

    pub(super) async fn init_producer_id(&mut self, timeout_ms: i32) -> Option<(ProducerId, ProducerEpoch)> {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(self.transactional_id()))
            .with_transaction_timeout_ms(timeout_ms)
            .with_producer_id(WireProducerId(-1))
            .with_producer_epoch(-1);
        let versions = (ApiKey::InitProducerId, 0, i16::MAX);
        let reply =
            self.coordinator.send(&mut self.client, &self.recorder, versions, None, |_| request.into()).await;
        let Some(ResponseKind::InitProducerId(response)) = reply else { return None };
        let code = ErrorCode::from_code(response.error_code);
        if self.handle_response(CoordinatorKeyType::Transaction, Some(code)) != AttemptResult::Done {
            return None;
        }
        let id = ProducerId::from_wire(response.producer_id.0)?;
        Some((id, ProducerEpoch::new(response.producer_epoch)))
    }

    /// Adds partitions of a topic to the transaction.
    pub(in crate::workload) async fn add_partitions(
        &mut self,
        session: &TxnSession,
        topic_name: &str,
        partitions: Vec<i32>,
    ) -> StepResult {
        let added =
            AddPartitionsToTxnTopic::default().with_name(topic(topic_name)).with_partitions(partitions);
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(self.transactional_id())
            .with_v3_and_below_producer_id(WireProducerId(session.id.get()))
            .with_v3_and_below_producer_epoch(session.epoch.get())
            .with_v3_and_below_topics(vec![added]);
        let versions = (ApiKey::AddPartitionsToTxn, 0, ADD_PARTITIONS_TO);
        let error_of = |response: ResponseKind| {
            let ResponseKind::AddPartitionsToTxn(response) = response else { return None };
            let topics = response.results_by_topic_v3_and_below.iter();
            let codes = topics.flat_map(|topic| &topic.results_by_partition);
            let codes: Vec<i16> = codes.map(|it| it.partition_error_code).collect();
            // If one partition is rejected, the others only report `OPERATION_NOT_ATTEMPTED`.
            let errors = codes.iter().copied().filter(|code| *code != 0);
            let attempted = |code: &i16| ErrorCode::from_code(*code) != ErrorCode::OperationNotAttempted;
            let code = errors.clone().find(attempted).or(errors.clone().next()).unwrap_or(0);
            Some(ErrorCode::from_code(code))
        };
        self.send_with_retries(CoordinatorKeyType::Transaction, versions, request.into(), error_of).await
    }

    pub(in crate::workload) async fn add_offsets(&mut self, session: &TxnSession) -> StepResult {
        let request = AddOffsetsToTxnRequest::default()
            .with_transactional_id(self.transactional_id())
            .with_producer_id(WireProducerId(session.id.get()))
            .with_producer_epoch(session.epoch.get())
            .with_group_id(GroupId(text(GROUP)));
        let versions = (ApiKey::AddOffsetsToTxn, 0, i16::MAX);
        let error_of = |response: ResponseKind| {
            let ResponseKind::AddOffsetsToTxn(response) = response else { return None };
            Some(ErrorCode::from_code(response.error_code))
        };
        self.send_with_retries(CoordinatorKeyType::Transaction, versions, request.into(), error_of).await
    }

    pub(super) async fn commit_offset(
        &mut self,
        session: &TxnSession,
        key: &PartitionName,
        offset: i64,
    ) -> StepResult {
        self.send_offset_commit(session, key, offset).await.result()
    }

    /// Commits an offset. Returns whether it succeeded with no earlier attempt that may still arrive.
    pub(in crate::workload) async fn commit_offset_certainly(
        &mut self,
        session: &TxnSession,
        key: &PartitionName,
        offset: i64,
    ) -> bool {
        let retries = self.send_offset_commit(session, key, offset).await;
        retries.result() == StepResult::Done && !retries.is_uncertain
    }

    async fn send_offset_commit(
        &mut self,
        session: &TxnSession,
        key: &PartitionName,
        offset: i64,
    ) -> RetryState {
        let committed = TxnOffsetCommitRequestPartition::default()
            .with_partition_index(key.1)
            .with_committed_offset(offset)
            .with_committed_metadata(Some(text("")));
        let committed =
            TxnOffsetCommitRequestTopic::default().with_name(topic(&key.0)).with_partitions(vec![committed]);
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(self.transactional_id())
            .with_group_id(GroupId(text(GROUP)))
            .with_producer_id(WireProducerId(session.id.get()))
            .with_producer_epoch(session.epoch.get())
            .with_topics(vec![committed]);
        let (min, max) = versions(session, 0, V2_OFFSETS_FROM);
        let error_of = |response: ResponseKind| {
            let ResponseKind::TxnOffsetCommit(response) = response else { return None };
            let partition_result = response.topics.first().and_then(|topic| topic.partitions.first());
            partition_result.map(|partition_result| ErrorCode::from_code(partition_result.error_code))
        };
        let versions = (ApiKey::TxnOffsetCommit, min, max);
        self.run_retries(CoordinatorKeyType::Group, versions, request.into(), error_of).await
    }

    /// Retries until there is a final result or a timeout. `error_of` extracts the error code from a
    /// response.
    async fn send_with_retries(
        &mut self,
        key_type: CoordinatorKeyType,
        versions: (ApiKey, i16, i16),
        request: RequestKind,
        error_of: impl Fn(ResponseKind) -> Option<ErrorCode>,
    ) -> StepResult {
        self.run_retries(key_type, versions, request, error_of).await.result()
    }

    async fn run_retries(
        &mut self,
        key_type: CoordinatorKeyType,
        versions: (ApiKey, i16, i16),
        request: RequestKind,
        error_of: impl Fn(ResponseKind) -> Option<ErrorCode>,
    ) -> RetryState {
        let mut retries = RetryState::new();
        while retries.is_pending() {
            let coordinator = match key_type {
                CoordinatorKeyType::Transaction => &mut self.coordinator,
                CoordinatorKeyType::Group => &mut self.group,
            };
            let request = |_| request.clone();
            let reply = coordinator.send(&mut self.client, &self.recorder, versions, None, request).await;
            let result = self.handle_response(key_type, reply.and_then(&error_of));
            retries.apply(result, &mut self.client).await;
        }
        retries
    }

    pub(in crate::workload) async fn end_transaction(
        &mut self,
        session: &mut TxnSession,
        commit: bool,
    ) -> StepResult {
        let mut retries = RetryState::new();
        while retries.is_pending() {
            let response = self.send_end_txn(session, commit).await;
            let result = self.handle_response(CoordinatorKeyType::Transaction, response);
            retries.apply(result, &mut self.client).await;
        }
        retries.result()
    }

    /// Sends EndTxn once. With KIP-890, the response gives the session its next epoch.
    pub(super) async fn send_end_txn(&mut self, session: &mut TxnSession, commit: bool) -> Option<ErrorCode> {
        let request = EndTxnRequest::default()
            .with_transactional_id(self.transactional_id())
            .with_producer_id(WireProducerId(session.id.get()))
            .with_producer_epoch(session.epoch.get())
            .with_committed(commit);
        let (min, max) = versions(session, 0, V2_END_FROM);
        let versions = (ApiKey::EndTxn, min, max);
        let reply =
            self.coordinator.send(&mut self.client, &self.recorder, versions, None, |_| request.into()).await;
        let Some(ResponseKind::EndTxn(response)) = reply else { return None };
        let code = ErrorCode::from_code(response.error_code);
        if code == ErrorCode::None
            && session.uses_v2
            && let Some(id) = ProducerId::from_wire(response.producer_id.0)
        {
            session.adopt(id, ProducerEpoch::new(response.producer_epoch));
        }
        Some(code)
    }

    /// Writes one batch, retrying until it is acknowledged, fails for good, or `timeout` has passed after an
    /// attempt.
    pub(in crate::workload) async fn produce(
        &mut self,
        session: &TxnSession,
        key: &PartitionName,
        batch: Bytes,
        timeout: Duration,
    ) -> Option<AckedBatch> {
        let deadline = Instant::now() + timeout;
        let mut attempt = 0;
        loop {
            let pending = self.start_produce(session, key, batch.clone()).await;
            match self.await_produce(pending).await {
                Some(ProduceResult::Acked { base }) => {
                    return Some(AckedBatch { base: base.map(Offset::new) });
                }
                Some(ProduceResult::OutOfSequence | ProduceResult::Fatal { .. }) => return None,
                Some(ProduceResult::Retry { .. }) | None => {}
            }
            if Instant::now() >= deadline {
                return None;
            }
            self.client.invalidate_metadata();
            self.client.back_off(attempt).await;
            attempt += 1;
            self.client.refresh_if_stale().await;
        }
    }

    /// Sends batches without waiting for the responses in between. Returns whether each was acknowledged.
    pub(super) async fn produce_pipelined(
        &mut self,
        session: &TxnSession,
        batches: &[(PartitionName, Bytes)],
    ) -> Vec<bool> {
        let (mut sent, mut are_acked) = (Vec::new(), Vec::new());
        for (key, batch) in batches {
            sent.push(self.start_produce(session, key, batch.clone()).await);
        }
        for pending in sent {
            are_acked.push(matches!(self.await_produce(pending).await, Some(ProduceResult::Acked { .. })));
        }
        are_acked
    }

    async fn start_produce(
        &mut self,
        session: &TxnSession,
        key: &PartitionName,
        bytes: Bytes,
    ) -> Option<PendingResponse> {
        let leader = self.client.leader(key)?;
        let link = self.client.link_to(leader.node).await.ok()?;
        let id = self.client.topic_id(&key.0);
        let (min, max) = versions(session, PRODUCE_FROM, V2_PRODUCE_FROM);
        let max = if id.is_some() { max } else { max.min(PRODUCE_IDS_FROM - 1) };
        let version = link.version(ApiKey::Produce, min, max)?;
        let data = PartitionProduceData::default().with_index(key.1).with_records(Some(bytes));
        let data = TopicProduceData::default()
            .with_name(topic(&key.0))
            .with_topic_id(id.unwrap_or_default())
            .with_partition_data(vec![data]);
        let timeout_ms = i32::try_from(self.client.request_timeout.as_millis()).unwrap_or(i32::MAX);
        let request = ProduceRequest::default()
            .with_transactional_id(session.is_transactional.then(|| self.transactional_id()))
            .with_acks(-1)
            .with_timeout_ms(timeout_ms)
            .with_topic_data(vec![data]);
        Some(start_request(&link, version, request, self.client.request_timeout))
    }

    async fn await_produce(&mut self, pending: Option<PendingResponse>) -> Option<ProduceResult> {
        let Ok(ResponseKind::Produce(response)) = await_response(pending?).await else { return None };
        let result = response.responses.first().and_then(|topic| topic.partition_responses.first())?;
        let code = ErrorCode::from_code(result.error_code);
        self.recorder.count_if_error(code);
        Some(classify_error(code, result.base_offset))
    }
}

/// Fetches the group's offsets in a topic. Returns `None` while an open transaction may still change them.
pub(in crate::workload) async fn fetch_offsets(
    group: &mut CoordinatorLookup,
    client: &mut SimClient,
    recorder: &Recorder,
    topic_name: &str,
    partitions: i32,
) -> Option<BTreeMap<PartitionName, Option<Offset>>> {
    let by_topic = BTreeMap::from([(topic_name, (0..partitions).collect())]);
    let versions = (ApiKey::OffsetFetch, FETCH_STABLE_FROM, OFFSETS_IDS_FROM - 1);
    let request = |version| fetch_request(GROUP, &by_topic, version, true).into();
    let reply = group.send(client, recorder, versions, None, request).await;
    let Some(ResponseKind::OffsetFetch(response)) = reply else { return None };
    let (code, offsets) = parse_offsets(&response);
    recorder.count_if_error(code);
    let is_complete = code == ErrorCode::None && offsets.iter().all(|(_, code, _)| *code == ErrorCode::None);
    is_complete.then(|| offsets.into_iter().map(|(key, _, at)| (key, Offset::from_wire(at))).collect())
}

/// The retry state of one step.
struct RetryState {
    deadline: Instant,
    attempt: u32,
    is_uncertain: bool,
    outcome: Option<StepResult>,
}

impl RetryState {
    fn new() -> Self {
        Self { deadline: Instant::now() + super::TIMEOUT, attempt: 0, is_uncertain: false, outcome: None }
    }

    fn is_pending(&self) -> bool {
        self.outcome.is_none()
    }

    /// Applies the result of an attempt, and backs off if there will be another.
    async fn apply(&mut self, result: AttemptResult, client: &mut SimClient) {
        match result {
            AttemptResult::Done => self.outcome = Some(StepResult::Done),
            AttemptResult::Fatal => {
                self.outcome = Some(StepResult::Failed { is_uncertain: self.is_uncertain })
            }
            AttemptResult::Retry { is_uncertain } => {
                self.is_uncertain |= is_uncertain;
                if Instant::now() >= self.deadline {
                    self.outcome = Some(StepResult::Failed { is_uncertain: self.is_uncertain });
                    return;
                }
                client.refresh_if_stale().await;
                client.back_off(self.attempt).await;
                self.attempt += 1;
            }
        }
    }

    fn result(&self) -> StepResult {
        self.outcome.unwrap_or(StepResult::Failed { is_uncertain: self.is_uncertain })
    }
}
