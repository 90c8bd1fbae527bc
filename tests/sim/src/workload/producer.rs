//! Producers with `acks=all`, idempotent or not, that retry like librdkafka.
//!
//! A producer works in bursts: up to five pipelined batches for each of a few partitions. Unacknowledged
//! batches are retried in order with the same sequence numbers, until all are settled or
//! `delivery.timeout.ms` expires. Without idempotence only one batch per partition is in flight, because
//! retries could reorder them.
//!
//! Outcomes follow Jepsen: acknowledged only on a successful response, rejected only if no attempt can have
//! appended anything, and otherwise unknown.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use checker::history::{OpId, SendOutcome};
use model::{ErrorCode, LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use net::Clock;
use records::batch::{BatchBuilder, BatchProducer as ProducerTag, NewRecord};
use records::codec::Codec;
use tokio::time::Instant;
use wire::api::ApiKey;
use wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use wire::messages::{
    Bytes, InitProducerIdRequest, ProduceRequest, ProduceResponse, ResponseKind, WireUuid, topic,
};

use crate::workload::client::{
    PRODUCE_IDS_FROM, PartitionName, PendingResponse, RequestFailure, SimClient, await_response,
    start_request,
};
use crate::workload::queue::StopSignal;
use crate::workload::record::{Recorder, SendMode};
use crate::workload::shared::{RecordContent, SharedState};

/// `max.in.flight.requests.per.connection`. Brokers deduplicate that many batches (KIP-98).
const IN_FLIGHT_MAX: usize = 5;
/// Range of the random `delivery.timeout.ms`.
const DELIVERY_TIMEOUT_MS: (u64, u64) = (8_000, 15_000);
const SEND_PAUSE_MS_MAX: u64 = 1_000;
const RECORDS_PER_BATCH: u64 = 6;
const PARTITIONS_PER_BURST: usize = 3;
/// The first version that supports zstd (KIP-110).
const ZSTD_FROM: i16 = 7;
/// Number of InitProducerId attempts before a burst is skipped.
const PRODUCER_ID_ATTEMPTS: u32 = 8;

/// Options of a producer.
#[derive(Clone, Copy, Debug)]
pub struct SimProducerOptions {
    /// `enable.idempotence`.
    pub is_idempotent: bool,
    /// Average pause between bursts.
    pub think: Duration,
    /// Whether it takes a new producer ID for each burst, and pauses between the requests in flight. The state of a
    /// partition can then change between the first batches of a producer.
    pub is_short_lived: bool,
}

/// One producer.
pub struct SimProducer {
    client: SimClient,
    recorder: Recorder,
    shared: Arc<Mutex<SharedState>>,
    clock: Arc<dyn Clock>,
    options: SimProducerOptions,
    delivery_timeout: Duration,
    idempotence: Option<IdempotenceState>,
}

/// The state of an idempotent producer.
struct IdempotenceState {
    id: ProducerId,
    epoch: ProducerEpoch,
    next_sequence: BTreeMap<PartitionName, i32>,
}

struct PendingBatch {
    key: PartitionName,
    values: Vec<u64>,
    bytes: Bytes,
    codec: Codec,
    op: OpId,
    state: BatchState,
    /// The reason why an attempt may have appended it, or `None` if none has.
    uncertainty: Option<String>,
    /// The last definite error.
    last_error: Option<ErrorCode>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum BatchState {
    Pending,
    Settled,
    /// It will not be retried.
    Abandoned,
}

/// The classification of a response, or of its absence, for one batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ProduceResult {
    Acked {
        base: Option<i64>,
    },
    /// Retry. `is_uncertain` is whether this attempt may have appended it.
    Retry {
        is_uncertain: bool,
    },
    /// Its sequence number is out of order, which is expected if an earlier batch failed.
    OutOfSequence,
    Fatal {
        is_uncertain: bool,
    },
}

/// The input from which a [`ProduceResult`] was derived.
#[derive(Clone, Debug, PartialEq, Eq)]
enum ResultCause {
    Response(ErrorCode),
    NoResponse(String),
}

/// A request in flight, with the indexes of its batches.
struct InFlightProduce {
    pending: PendingResponse,
    batches: Vec<usize>,
}

impl SimProducer {
    /// Creates a producer.
    pub fn new(
        mut client: SimClient,
        recorder: Recorder,
        shared: Arc<Mutex<SharedState>>,
        clock: Arc<dyn Clock>,
        options: SimProducerOptions,
    ) -> Self {
        let delivery = client.rng.u64(DELIVERY_TIMEOUT_MS.0..=DELIVERY_TIMEOUT_MS.1);
        let delivery_timeout = Duration::from_millis(delivery);
        Self { client, recorder, shared, clock, options, delivery_timeout, idempotence: None }
    }

    /// Produces until `stop` is set.
    pub async fn run(mut self, stop: StopSignal) {
        while !stop.is_set() {
            let max = u64::try_from(self.options.think.as_millis()).unwrap_or(u64::MAX).max(1) * 2;
            tokio::time::sleep(Duration::from_millis(self.client.rng.u64(1..=max))).await;
            self.client.refresh_if_stale().await;
            if self.ensure_producer_id().await {
                self.burst().await;
                self.idempotence.take_if(|_| self.options.is_short_lived);
            }
        }
    }

    /// Gets a producer ID if one is needed. Returns whether the producer can send.
    async fn ensure_producer_id(&mut self) -> bool {
        let mut attempt = 0;
        while self.options.is_idempotent && self.idempotence.is_none() {
            if attempt == PRODUCER_ID_ATTEMPTS {
                return false;
            }
            self.idempotence = self.init_producer_id().await;
            if self.idempotence.is_none() {
                self.client.back_off(attempt).await;
            }
            attempt += 1;
        }
        true
    }

    async fn init_producer_id(&mut self) -> Option<IdempotenceState> {
        let request = InitProducerIdRequest::default().with_transaction_timeout_ms(60_000);
        let request = request.with_producer_id((-1).into()).with_producer_epoch(-1);
        // An empty transactional ID is invalid, and not the same as null.
        let request = request.with_transactional_id(None);
        let ResponseKind::InitProducerId(response) =
            self.client.send_to_any(ApiKey::InitProducerId, request).await.ok()?
        else {
            return None;
        };
        if response.error_code != 0 {
            self.recorder.count_error(ErrorCode::from_code(response.error_code));
        }
        let id = ProducerId::from_wire(response.producer_id.0).filter(|_| response.error_code == 0)?;
        let epoch = ProducerEpoch::new(response.producer_epoch);
        Some(IdempotenceState { id, epoch, next_sequence: BTreeMap::new() })
    }

    async fn burst(&mut self) {
        let mut batches = self.random_batches();
        let deadline = Instant::now() + self.delivery_timeout;
        let mut attempt = 0;
        while batches.iter().any(|batch| batch.state == BatchState::Pending) && Instant::now() < deadline {
            self.abandon_deleted(&mut batches);
            self.client.refresh_if_stale().await;
            let requests_in_flight = self.send_round(&mut batches).await;
            let any_acked = self.await_responses(requests_in_flight, &mut batches).await;
            let is_done = batches.iter().all(|batch| batch.state != BatchState::Pending);
            if !is_done && !any_acked {
                self.client.back_off(attempt).await;
                attempt += 1;
            }
        }
        self.settle_rest(&mut batches);
    }

    /// Records the remaining batches as rejected or unknown. Either leaves a gap in the sequence, so the
    /// producer takes a new ID and restarts at 0.
    fn settle_rest(&mut self, batches: &mut [PendingBatch]) {
        for batch in batches.iter_mut().filter(|batch| batch.state != BatchState::Settled) {
            let outcome = match batch.uncertainty.take() {
                Some(uncertainty) => SendOutcome::Unknown(uncertainty),
                // A batch without any error response was never sent.
                None => SendOutcome::Rejected(batch.last_error.unwrap_or(ErrorCode::NetworkException)),
            };
            self.recorder.send_ended(batch.op, outcome);
            self.idempotence = None;
        }
    }

    fn abandon_deleted(&self, batches: &mut [PendingBatch]) {
        let shared = self.shared.lock().expect("the lock is not poisoned");
        for batch in batches.iter_mut().filter(|batch| shared.is_deleting(&batch.key.0)) {
            if batch.state == BatchState::Pending {
                batch.state = BatchState::Abandoned;
            }
        }
    }

    fn random_batches(&mut self) -> Vec<PendingBatch> {
        let mut keys = self.shared.lock().expect("the lock is not poisoned").partitions();
        let rng = &mut self.client.rng;
        rng.shuffle(&mut keys);
        keys.truncate(if rng.u8(..3) > 0 { 1 } else { rng.usize(1..=PARTITIONS_PER_BURST) });
        let mut batches = Vec::new();
        for key in keys {
            let rng = &mut self.client.rng;
            let count = if rng.u8(..3) > 0 && !self.options.is_short_lived {
                1
            } else {
                rng.usize(2..=IN_FLIGHT_MAX)
            };
            for _ in 0..count {
                batches.push(self.random_batch(&key));
            }
        }
        batches
    }

    fn random_batch(&mut self, key: &PartitionName) -> PendingBatch {
        let rng = &mut self.client.rng;
        let count = rng.u64(1..=RECORDS_PER_BATCH);
        // Use the slow codecs in only a few batches, which covers them well enough.
        let codec = match rng.u8(..16) {
            0 => Codec::Gzip,
            1 => Codec::Zstd,
            2..=3 => Codec::Snappy,
            4..=5 => Codec::Lz4,
            _ => Codec::None,
        };
        let mut shared = self.shared.lock().expect("the lock is not poisoned");
        let values: Vec<u64> = (0..count).map(|_| shared.next_value()).collect();
        drop(shared);
        let tag = self.idempotence.as_mut().map(|idempotence| (idempotence.next_tag(key, count), false));
        let bytes = encode(key, &values, codec, tag, self.clock.wall());
        let mode = self.idempotence.as_ref().map_or(SendMode::OneInFlight, IdempotenceState::mode);
        let op = self.recorder.send_began(key, &values, mode);
        let (key, state) = (key.clone(), BatchState::Pending);
        PendingBatch { key, values, bytes, codec, op, state, uncertainty: None, last_error: None }
    }

    /// Sends the pending batches: the first of every partition, then the second, and so on.
    async fn send_round(&mut self, batches: &mut [PendingBatch]) -> Vec<InFlightProduce> {
        let mut requests: BTreeMap<(usize, i32), Vec<usize>> = BTreeMap::new();
        let mut before: BTreeMap<PartitionName, usize> = BTreeMap::new();
        for (index, batch) in
            batches.iter().enumerate().filter(|(_, batch)| batch.state == BatchState::Pending)
        {
            let position = before.entry(batch.key.clone()).or_insert(0);
            match self.client.leader(&batch.key) {
                _ if *position > 0 && !self.options.is_idempotent => {}
                Some(leader) => requests.entry((*position, leader.node)).or_default().push(index),
                None => self.client.invalidate_metadata(),
            }
            *position += 1;
        }
        let mut requests_in_flight = Vec::new();
        // Try each node only once, because connecting to a dead one can take the whole connect timeout.
        let mut links = BTreeMap::new();
        for ((position, node), chosen) in requests {
            if position == 1 && self.options.is_short_lived {
                tokio::time::sleep(Duration::from_millis(self.client.rng.u64(..=SEND_PAUSE_MS_MAX))).await;
            }
            if let Entry::Vacant(entry) = links.entry(node) {
                entry.insert(self.client.link_to(node).await.ok());
            }
            let Some(link) = &links[&node] else { continue };
            let needs_zstd = chosen.iter().any(|&index| batches[index].codec == Codec::Zstd);
            let has_ids = chosen.iter().all(|&index| self.client.topic_id(&batches[index].key.0).is_some());
            let at_least = if needs_zstd { ZSTD_FROM } else { 0 };
            let at_most = if has_ids { i16::MAX } else { PRODUCE_IDS_FROM - 1 };
            let Some(version) = link.version(ApiKey::Produce, at_least, at_most) else { continue };
            let request = self.request(batches, &chosen);
            for &index in &chosen {
                self.recorder.send_attempted(batches[index].op);
            }
            let response = start_request(link, version, request, self.client.request_timeout);
            requests_in_flight.push(InFlightProduce { pending: response, batches: chosen });
        }
        requests_in_flight
    }

    fn request(&mut self, batches: &[PendingBatch], chosen: &[usize]) -> ProduceRequest {
        let mut topics: Vec<TopicProduceData> = Vec::new();
        for &index in chosen {
            let batch = &batches[index];
            let records = Some(batch.bytes.clone());
            let data = PartitionProduceData::default().with_index(batch.key.1).with_records(records);
            match topics.iter_mut().find(|existing| existing.name.0.as_str() == batch.key.0) {
                Some(existing) => existing.partition_data.push(data),
                None => topics.push(
                    TopicProduceData::default()
                        .with_name(topic(&batch.key.0))
                        .with_topic_id(self.client.topic_id(&batch.key.0).unwrap_or_default())
                        .with_partition_data(vec![data]),
                ),
            }
        }
        let request_timeout_ms = i32::try_from(self.client.request_timeout.as_millis()).unwrap_or(i32::MAX);
        let timeout = self.client.rng.i32(request_timeout_ms / 2..=request_timeout_ms);
        ProduceRequest::default().with_acks(-1).with_timeout_ms(timeout).with_topic_data(topics)
    }

    /// Awaits the responses in request order. Returns whether any batch was acknowledged.
    async fn await_responses(
        &mut self,
        requests_in_flight: Vec<InFlightProduce>,
        batches: &mut [PendingBatch],
    ) -> bool {
        let mut any_acked = false;
        let mut results = BTreeMap::new();
        for in_flight in requests_in_flight {
            let response = await_response(in_flight.pending).await;
            for index in in_flight.batches {
                let classified = match &response {
                    Ok(ResponseKind::Produce(response)) => {
                        self.classify_response(response, &batches[index].key)
                    }
                    Ok(_) => {
                        let cause = ResultCause::NoResponse("a response of another API".to_owned());
                        (ProduceResult::Retry { is_uncertain: true }, cause)
                    }
                    Err(failed) => {
                        self.client.invalidate_metadata();
                        let is_uncertain = !matches!(failed, RequestFailure::NotSent(_));
                        (ProduceResult::Retry { is_uncertain }, ResultCause::NoResponse(failed.to_string()))
                    }
                };
                results.insert(index, classified);
            }
        }
        // Process in batch order, so that a rejection is known before those that it causes.
        for (&index, &(mut result, ref cause)) in &results {
            batches[index].record_attempt(result, cause);
            // librdkafka takes the acknowledgement of a batch for that of all earlier ones.
            let mut later =
                results.range(index + 1..).filter(|(other, _)| batches[**other].key == batches[index].key);
            let is_overtaken =
                later.next().is_some_and(|(_, (it, _))| matches!(it, ProduceResult::Acked { .. }));
            if is_overtaken
                && matches!((result, cause), (ProduceResult::Retry { .. }, ResultCause::Response(_)))
            {
                result = ProduceResult::Acked { base: None };
            }
            any_acked |= self.apply(index, result, batches);
        }
        any_acked
    }

    fn apply(&mut self, index: usize, result: ProduceResult, batches: &mut [PendingBatch]) -> bool {
        let has_earlier = |state| {
            batches[..index].iter().any(|earlier| earlier.key == batches[index].key && earlier.state == state)
        };
        let (waits, follows_abandoned) =
            (has_earlier(BatchState::Pending), has_earlier(BatchState::Abandoned));
        let batch = &mut batches[index];
        match result {
            ProduceResult::Acked { base } => {
                batch.state = BatchState::Settled;
                self.recorder.send_ended(batch.op, SendOutcome::Acked(base.map(Offset::new)));
                let mut shared = self.shared.lock().expect("the lock is not poisoned");
                shared.acked(&batch.key, base, &batch.values);
                return true;
            }
            ProduceResult::OutOfSequence if waits => {}
            ProduceResult::OutOfSequence => {
                if !follows_abandoned {
                    self.recorder
                        .comment(&format!("{}-{} rejected a sequence number", batch.key.0, batch.key.1));
                }
                batch.state = BatchState::Abandoned;
            }
            // After an earlier batch was abandoned, this sequence number can never fit.
            ProduceResult::Retry { .. } if !(follows_abandoned && self.options.is_idempotent) => {}
            ProduceResult::Retry { .. } | ProduceResult::Fatal { .. } => batch.state = BatchState::Abandoned,
        }
        false
    }

    fn classify_response(
        &mut self,
        response: &ProduceResponse,
        key: &PartitionName,
    ) -> (ProduceResult, ResultCause) {
        let id = self.client.topic_id(&key.0);
        let matches =
            |name: &str, topic_id: WireUuid| name == key.0 || (name.is_empty() && Some(topic_id) == id);
        let topics = response.responses.iter().filter(|one| matches(one.name.0.as_str(), one.topic_id));
        let Some(result_of_partition) =
            topics.flat_map(|one| &one.partition_responses).find(|one| one.index == key.1)
        else {
            let problem = format!("a Produce response lacks {}-{}", key.0, key.1);
            self.recorder.comment(&problem);
            return (ProduceResult::Retry { is_uncertain: true }, ResultCause::NoResponse(problem));
        };
        let code = ErrorCode::from_code(result_of_partition.error_code);
        let result = classify_error(code, result_of_partition.base_offset);
        if code != ErrorCode::None {
            self.recorder.count_error(code);
        }
        if !matches!(result, ProduceResult::Acked { .. }) {
            self.client.invalidate_metadata();
            let hint = &result_of_partition.current_leader;
            self.client.apply_leader_hint(key, hint.leader_id.0, hint.leader_epoch);
        }
        (result, ResultCause::Response(code))
    }
}

impl PendingBatch {
    /// Records whether an attempt may have appended the batch, or why it was rejected.
    fn record_attempt(&mut self, result: ProduceResult, cause: &ResultCause) {
        let is_uncertain = matches!(result, ProduceResult::Retry { is_uncertain } | ProduceResult::Fatal { is_uncertain } if is_uncertain);
        match cause {
            ResultCause::Response(code) if is_uncertain => self.uncertainty = Some(code.to_string()),
            ResultCause::Response(code) => self.last_error = Some(*code),
            ResultCause::NoResponse(reason) if is_uncertain => self.uncertainty = Some(reason.clone()),
            ResultCause::NoResponse(_) => {}
        }
    }
}

impl IdempotenceState {
    fn mode(&self) -> SendMode {
        SendMode::Idempotent(self.id, self.epoch)
    }

    /// Returns the producer fields for the next batch of `count` records.
    fn next_tag(&mut self, key: &PartitionName, count: u64) -> ProducerTag {
        let next = self.next_sequence.entry(key.clone()).or_insert(0);
        let base_sequence = *next;
        *next += i32::try_from(count).expect("batches are small");
        ProducerTag { id: self.id, epoch: self.epoch, base_sequence }
    }
}

/// Classifies an error code. Most errors are uncertain, because a leader can lose its leadership, its disk or
/// its replicas after the append.
pub(super) fn classify_error(code: ErrorCode, base_offset: i64) -> ProduceResult {
    use ErrorCode as E;
    match code {
        E::None => ProduceResult::Acked { base: (base_offset >= 0).then_some(base_offset) },
        E::DuplicateSequenceNumber => ProduceResult::Acked { base: None },
        E::OutOfOrderSequenceNumber | E::UnknownProducerId | E::InvalidProducerEpoch | E::ProducerFenced => {
            ProduceResult::OutOfSequence
        }
        E::NotEnoughReplicas | E::CorruptMessage | E::ThrottlingQuotaExceeded => {
            ProduceResult::Retry { is_uncertain: false }
        }
        E::MessageTooLarge
        | E::RecordListTooLarge
        | E::InvalidRecord
        | E::InvalidTimestamp
        | E::InvalidRequiredAcks
        | E::InvalidTopicException
        | E::UnsupportedCompressionType
        | E::UnsupportedVersion
        | E::UnsupportedForMessageFormat => ProduceResult::Fatal { is_uncertain: false },
        other if other.is_retriable() => ProduceResult::Retry { is_uncertain: true },
        _ => ProduceResult::Fatal { is_uncertain: true },
    }
}

/// Encodes a batch of `values`, optionally with producer fields and the transactional flag.
pub(super) fn encode(
    key: &PartitionName,
    values: &[u64],
    codec: Codec,
    tag: Option<(ProducerTag, bool)>,
    timestamp: model::Timestamp,
) -> Bytes {
    let mut builder = BatchBuilder::new(Offset::ZERO, LeaderEpoch::new(-1)).codec(codec, None);
    if let Some((tag, is_transactional)) = tag {
        builder = builder.producer(tag, is_transactional);
    }
    for &value in values {
        let content = RecordContent::derive(key, value);
        let header = [(b"h".as_slice(), content.header.as_deref())];
        builder.push(&NewRecord {
            timestamp,
            key: content.key.as_deref(),
            value: Some(&content.value),
            headers: if content.header.is_some() { &header } else { &[] },
        });
    }
    let mut bytes = Vec::new();
    builder.finish(&mut bytes).expect("compression succeeds");
    bytes.into()
}

#[cfg(test)]
mod tests {
    use model::ErrorCode;

    use super::{ProduceResult, classify_error};

    #[test]
    fn only_errors_before_the_append_are_definite_rejections() {
        let certain = ProduceResult::Retry { is_uncertain: false };
        let uncertain = ProduceResult::Retry { is_uncertain: true };
        let classify = |code| classify_error(code, -1);
        assert_eq!(classify_error(ErrorCode::None, 7), ProduceResult::Acked { base: Some(7) });
        assert_eq!(classify(ErrorCode::DuplicateSequenceNumber), ProduceResult::Acked { base: None });
        assert_eq!(classify(ErrorCode::NotEnoughReplicas), certain);
        for code in [
            ErrorCode::NotEnoughReplicasAfterAppend,
            ErrorCode::RequestTimedOut,
            ErrorCode::NotLeaderOrFollower,
            ErrorCode::KafkaStorageError,
            ErrorCode::UnknownTopicOrPartition,
        ] {
            assert_eq!(classify(code), uncertain, "{code:?}");
        }
        assert_eq!(classify(ErrorCode::UnknownServerError), ProduceResult::Fatal { is_uncertain: true });
        assert_eq!(classify(ErrorCode::MessageTooLarge), ProduceResult::Fatal { is_uncertain: false });
        assert_eq!(classify(ErrorCode::OutOfOrderSequenceNumber), ProduceResult::OutOfSequence);
    }
}
