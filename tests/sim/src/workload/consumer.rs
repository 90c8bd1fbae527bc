//! Consumers with manual assignment, which long-poll the leaders without fetch sessions.
//!
//! A consumer verifies everything: each batch's CRC, each record's content against its number and partition,
//! and that offsets are contiguous, because these topics are not compacted. It resets like
//! `auto.offset.reset=earliest`, checks for truncation after a leader change (KIP-320), and records both in
//! the history.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use checker::history::{OpId, PartitionPoll, ReadRecord};
use model::{ErrorCode, LeaderEpoch, Offset};
use records::batch::{Batches, Record};
use wire::api::ApiKey;
use wire::messages::fetch_request::{FetchPartition, FetchTopic};
use wire::messages::fetch_response::PartitionData;
use wire::messages::{FetchRequest, FetchResponse, ResponseKind, topic};

use crate::workload::client::{
    FETCH_IDS_FROM, NO_EPOCH, PartitionName, PendingResponse, SimClient, await_response, start_request,
};
use crate::workload::queue::StopSignal;
use crate::workload::record::{Recorder, partition};
use crate::workload::shared::{RecordContent, SharedState};

mod offsets;

/// The first version that supports zstd (KIP-110).
const ZSTD_FROM: i16 = 10;
/// The first version with the current leader epoch (KIP-320).
const EPOCH_FROM: i16 = 9;
/// Larger than any decompressed batch of the workload.
const DECOMPRESSED_BYTES_MAX: usize = 1 << 20;
/// Maximum random pause between polls.
const THINK_MS: u64 = 300;
const WAIT_MS: (i32, i32) = (50, 500);

/// One consumer.
pub struct SimConsumer {
    client: SimClient,
    recorder: Recorder,
    shared: Arc<Mutex<SharedState>>,
    positions: BTreeMap<PartitionName, ConsumerPosition>,
    /// Whether a response has shown that a version with zstd support is needed.
    needs_zstd: bool,
}

/// A consumer's position in a partition.
#[derive(Clone, Copy, Debug, Default)]
struct ConsumerPosition {
    /// The next offset to read, or `None` until the log start offset has been looked up.
    next: Option<i64>,
    /// The leader epoch of the last batch read, or -1.
    read_epoch: i32,
    /// The leader epoch in which the position was last validated.
    validated: i32,
}

impl ConsumerPosition {
    fn unset() -> Self {
        Self { next: None, read_epoch: -1, validated: -1 }
    }

    fn at(next: i64) -> Self {
        Self { next: Some(next), ..Self::unset() }
    }
}

struct InFlightFetch {
    pending: PendingResponse,
    /// The requested partitions, each with the leader epoch in the request.
    requested: BTreeMap<PartitionName, Option<LeaderEpoch>>,
}

impl SimConsumer {
    /// Creates a consumer without an assignment.
    pub fn new(client: SimClient, recorder: Recorder, shared: Arc<Mutex<SharedState>>) -> Self {
        Self { client, recorder, shared, positions: BTreeMap::new(), needs_zstd: false }
    }

    /// Consumes until `stop` is set.
    pub async fn run(mut self, stop: StopSignal) {
        while !stop.is_set() {
            tokio::time::sleep(Duration::from_millis(self.client.rng.u64(1..=THINK_MS))).await;
            self.client.refresh_if_stale().await;
            if self.positions.is_empty() || self.client.rng.u8(..60) == 0 {
                self.assign_randomly();
            }
            if self.client.rng.u8(..50) == 0 {
                self.list_random_offset().await;
            }
            let wait_ms = self.client.rng.i32(WAIT_MS.0..=WAIT_MS.1);
            self.poll(wait_ms).await;
        }
    }

    /// Assigns partitions, each to be read from its beginning.
    pub fn assign(&mut self, keys: impl IntoIterator<Item = PartitionName>) {
        self.positions = keys.into_iter().map(|key| (key, ConsumerPosition::unset())).collect();
        let assigned: Vec<(PartitionName, Option<i64>)> =
            self.positions.keys().map(|key| (key.clone(), None)).collect();
        self.recorder.assigned(&assigned);
    }

    /// Applies a group assignment. A partition without an offset starts at the beginning.
    pub fn subscribe(&mut self, positions: Vec<(PartitionName, Option<i64>)>) {
        self.recorder.subscribed(&positions);
        let to_position = |(key, at): (PartitionName, Option<i64>)| {
            (key, at.map_or_else(ConsumerPosition::unset, ConsumerPosition::at))
        };
        self.positions = positions.into_iter().map(to_position).collect();
    }

    /// Stops reading the assigned partitions that are not in `keys`.
    pub fn retain(&mut self, keys: &[PartitionName]) {
        self.positions.retain(|key, _| keys.contains(key));
    }

    /// Returns the next offset of an assigned partition, if it is known.
    pub fn position(&self, key: &PartitionName) -> Option<i64> {
        self.positions.get(key)?.next
    }

    /// Returns the underlying client, for other requests.
    pub fn client(&mut self) -> &mut SimClient {
        &mut self.client
    }

    /// Assigns a random subset of the partitions, each at its beginning, its current position or an earlier
    /// one.
    fn assign_randomly(&mut self) {
        let keys = self.shared.lock().expect("the lock is not poisoned").partitions();
        let rng = &mut self.client.rng;
        let mut positions = BTreeMap::new();
        for key in keys {
            if rng.u8(..3) == 0 {
                continue;
            }
            let current = self.positions.get(&key).and_then(|position| position.next);
            let position = match (current, rng.u8(..4)) {
                (Some(next), 1 | 2) => ConsumerPosition::at(next),
                (Some(next), 3) => ConsumerPosition::at(rng.i64(0..=next)),
                _ => ConsumerPosition::unset(),
            };
            positions.insert(key, position);
        }
        self.positions = positions;
        let assigned: Vec<(PartitionName, Option<i64>)> =
            self.positions.iter().map(|(key, position)| (key.clone(), position.next)).collect();
        self.recorder.assigned(&assigned);
    }

    /// Fetches once from each leader of an assigned partition. Returns whether any record arrived.
    pub async fn poll(&mut self, wait_ms: i32) -> bool {
        self.unassign_deleted();
        self.client.refresh_if_stale().await;
        self.resolve_positions().await;
        let (op, fetches) = self.send(wait_ms).await;
        let Some(op) = op else {
            self.client.back_off(1).await;
            return false;
        };
        let mut runs = Vec::new();
        for fetch in fetches {
            match await_response(fetch.pending).await {
                Ok(ResponseKind::Fetch(response)) => {
                    self.handle_response(&response, &fetch.requested, &mut runs)
                }
                _ => self.client.invalidate_metadata(),
            }
        }
        let mut shared = self.shared.lock().expect("the lock is not poisoned");
        for (key, run) in &runs {
            run.records.iter().for_each(|read| shared.record_read(key, read.offset.get(), read.value));
        }
        drop(shared);
        let runs: Vec<PartitionPoll> = runs.into_iter().map(|(_, run)| run).collect();
        let has_records = runs.iter().any(|run| !run.records.is_empty());
        self.recorder.poll_ended(op, runs);
        has_records
    }

    fn unassign_deleted(&mut self) {
        let shared = self.shared.lock().expect("the lock is not poisoned");
        self.positions.retain(|key, _| !shared.is_deleting(&key.0));
    }

    /// Sends the fetches. The poll is recorded with the first one, because its response may arrive before the
    /// next leader is connected.
    async fn send(&mut self, wait_ms: i32) -> (Option<OpId>, Vec<InFlightFetch>) {
        let mut by_leader: BTreeMap<i32, Vec<PartitionName>> = BTreeMap::new();
        for (key, position) in &self.positions {
            match self.client.leader(key) {
                Some(leader) if position.next.is_some() => {
                    by_leader.entry(leader.node).or_default().push(key.clone());
                }
                Some(_) => {}
                None => self.client.invalidate_metadata(),
            }
        }
        let (mut op, mut fetches) = (None, Vec::new());
        for (node, keys) in by_leader {
            let Ok(link) = self.client.link_to(node).await else { continue };
            let has_ids = keys.iter().all(|key| self.client.topic_id(&key.0).is_some());
            let at_most = if has_ids { i16::MAX } else { FETCH_IDS_FROM - 1 };
            let at_least = if self.needs_zstd { ZSTD_FROM } else { 0 };
            let Some(version) = link.version(ApiKey::Fetch, at_least, at_most) else { continue };
            let epoch = |key: &PartitionName| self.client.epoch(key, version, EPOCH_FROM);
            let requested = keys.into_iter().map(|key| (key.clone(), epoch(&key))).collect();
            let request = self.request(&requested, wait_ms);
            op.get_or_insert_with(|| self.recorder.poll_began());
            let response = start_request(&link, version, request, self.client.request_timeout);
            fetches.push(InFlightFetch { pending: response, requested });
        }
        (op, fetches)
    }

    fn request(
        &mut self,
        requested: &BTreeMap<PartitionName, Option<LeaderEpoch>>,
        wait_ms: i32,
    ) -> FetchRequest {
        let partition_bytes = 1 << self.client.rng.u8(9..=16);
        let mut topics: Vec<FetchTopic> = Vec::new();
        for (key, epoch) in requested {
            let next = self.positions[key].next.expect("only resolved positions are fetched");
            let data = FetchPartition::default()
                .with_partition(key.1)
                .with_fetch_offset(next)
                .with_current_leader_epoch(epoch.unwrap_or(NO_EPOCH).get())
                .with_partition_max_bytes(partition_bytes);
            match topics.iter_mut().find(|existing| existing.topic.0.as_str() == key.0) {
                Some(existing) => existing.partitions.push(data),
                None => topics.push(
                    FetchTopic::default()
                        .with_topic(topic(&key.0))
                        .with_topic_id(self.client.topic_id(&key.0).unwrap_or_default())
                        .with_partitions(vec![data]),
                ),
            }
        }
        FetchRequest::default()
            .with_max_wait_ms(wait_ms)
            .with_min_bytes(1)
            .with_max_bytes(partition_bytes.saturating_mul(4))
            .with_session_epoch(-1)
            .with_topics(topics)
    }

    fn handle_response(
        &mut self,
        response: &FetchResponse,
        requested: &BTreeMap<PartitionName, Option<LeaderEpoch>>,
        runs: &mut Vec<(PartitionName, PartitionPoll)>,
    ) {
        if response.error_code != 0 {
            self.recorder.count_error(ErrorCode::from_code(response.error_code));
            self.client.invalidate_metadata();
            return;
        }
        for topic_response in &response.responses {
            let name = match topic_response.topic.0.as_str() {
                "" => self.client.topic_of(topic_response.topic_id).map(str::to_owned),
                name => Some(name.to_owned()),
            };
            let Some(name) = name else { continue };
            for data in &topic_response.partitions {
                let key = (name.clone(), data.partition_index);
                if let Some(&epoch) = requested.get(&key) {
                    self.handle_partition(key, epoch, data, runs);
                }
            }
        }
    }

    fn handle_partition(
        &mut self,
        key: PartitionName,
        epoch: Option<LeaderEpoch>,
        data: &PartitionData,
        runs: &mut Vec<(PartitionName, PartitionPoll)>,
    ) {
        let next = self.positions[&key].next.expect("only resolved positions are fetched");
        let code = ErrorCode::from_code(data.error_code);
        if code != ErrorCode::None {
            self.recorder.count_error(code);
        }
        match code {
            ErrorCode::None => {
                let records = self.decode(&key, next, data.records.as_deref().unwrap_or_default());
                let (from, high_watermark) = (Offset::new(next), Offset::from_wire(data.high_watermark));
                let run = PartitionPoll { partition: partition(&key), from, high_watermark, epoch, records };
                runs.push((key, run));
            }
            ErrorCode::OffsetOutOfRange => {
                self.recorder.reset(&key, next, data.log_start_offset, data.high_watermark, epoch);
                self.positions.insert(key, ConsumerPosition::unset());
            }
            ErrorCode::UnsupportedCompressionType => self.needs_zstd = true,
            ErrorCode::CorruptMessage => {
                self.recorder.corrupt(&key, next, "the leader returned CORRUPT_MESSAGE");
                self.client.invalidate_metadata();
            }
            _ => {
                self.client.invalidate_metadata();
                let hint = &data.current_leader;
                self.client.apply_leader_hint(&key, hint.leader_id.0, hint.leader_epoch);
            }
        }
    }

    /// Decodes the records from `next` on, and records any corruption in the history.
    fn decode(&mut self, key: &PartitionName, next: i64, bytes: &[u8]) -> Vec<ReadRecord> {
        let mut decoder = RecordDecoder { next, epoch: NO_EPOCH, records: Vec::new() };
        let mut batches = Batches::new(bytes);
        let corruption = batches.try_for_each(|batch| {
            // The request's size limit may truncate the last batch.
            let Ok(batch) = batch else { return Ok(()) };
            batch.check_crc().map_err(|_| checker::history::WRONG_CHECKSUM.to_owned())?;
            decoder.epoch = batch.header.leader_epoch;
            let records = batch.records(DECOMPRESSED_BYTES_MAX).map_err(|error| error.to_string())?;
            for record in records.iter() {
                decoder.push(key, &record.map_err(|error| error.to_string())?)?;
            }
            Ok(())
        });
        if let Err(corruption) = corruption {
            let corruption: String = corruption;
            self.recorder.corrupt(key, decoder.next, &corruption);
        }
        if let Some(position) = self.positions.get_mut(key) {
            position.next = Some(decoder.next);
            position.read_epoch = position.read_epoch.max(decoder.epoch.get());
        }
        decoder.records
    }
}

struct RecordDecoder {
    next: i64,
    /// The leader epoch of the current batch.
    epoch: LeaderEpoch,
    records: Vec<ReadRecord>,
}

impl RecordDecoder {
    fn push(&mut self, key: &PartitionName, record: &Record<'_>) -> Result<(), String> {
        let offset = record.offset.get();
        if offset < self.next {
            // A batch is returned whole, even if it starts before the fetch offset.
            return if self.records.is_empty() {
                Ok(())
            } else {
                Err(format!("offset {offset} is repeated"))
            };
        }
        if offset > self.next {
            return Err(format!("offset {offset} follows {}: a gap", self.next));
        }
        let number = record.value.and_then(RecordContent::number);
        let number = number.ok_or_else(|| format!("offset {offset} has a value that was never sent"))?;
        let epoch = LeaderEpoch::from_wire(self.epoch.get());
        self.records.push(ReadRecord { offset: record.offset, value: number, epoch });
        self.next = offset + 1;
        let header = record.headers.clone().next();
        let actual = RecordContent {
            key: record.key.map(<[u8]>::to_vec),
            value: record.value.unwrap_or_default().to_vec(),
            header: header.and_then(|header| header.value.map(<[u8]>::to_vec)),
        };
        let is_intact = actual == RecordContent::derive(key, number);
        is_intact.then_some(()).ok_or_else(|| {
            format!("offset {offset} holds {number}, but is corrupt or belongs to another partition")
        })
    }
}

#[cfg(test)]
mod tests {
    use checker::history::ReadRecord;
    use model::{LeaderEpoch, Offset};
    use records::batch::{BatchBuilder, Batches, NewRecord};

    use super::{NO_EPOCH, RecordContent, RecordDecoder};

    /// Decodes a batch of partition t-0 with the records `numbers`, starting at `base`.
    fn check(decoder: &mut RecordDecoder, base: i64, numbers: &[u64]) -> Result<(), String> {
        let (key, mut bytes) = (("t".to_owned(), 0), Vec::new());
        let mut builder = BatchBuilder::new(Offset::new(base), LeaderEpoch::new(0));
        for &number in numbers {
            let content = RecordContent::derive(&key, number);
            let header = [(b"h".as_slice(), content.header.as_deref())];
            builder.push(&NewRecord {
                key: content.key.as_deref(),
                value: Some(&content.value),
                headers: if content.header.is_some() { &header } else { &[] },
                ..NewRecord::default()
            });
        }
        builder.finish(&mut bytes).expect("no codec");
        let batch = Batches::new(&bytes).next().expect("one").expect("whole");
        let records = batch.records(1 << 20).expect("plain");
        records.iter().try_for_each(|record| decoder.push(&key, &record.expect("whole")))
    }

    #[test]
    fn records_before_the_position_are_skipped_and_a_gap_is_detected() {
        let mut decoder = RecordDecoder { next: 2, epoch: LeaderEpoch::new(6), records: Vec::new() };
        assert_eq!(check(&mut decoder, 0, &[10, 11, 12, 13]), Ok(()));
        let epoch = Some(LeaderEpoch::new(6));
        let read = |offset, value| ReadRecord { offset: Offset::new(offset), value, epoch };
        assert_eq!(decoder.records, [read(2, 12), read(3, 13)]);
        assert_eq!(check(&mut decoder, 5, &[14]), Err("offset 5 follows 4: a gap".to_owned()));
        assert_eq!(check(&mut decoder, 3, &[13]), Err("offset 3 is repeated".to_owned()));
    }

    #[test]
    fn a_record_of_another_partition_is_detected() {
        let mut decoder = RecordDecoder { next: 0, epoch: NO_EPOCH, records: Vec::new() };
        let key = ("t".to_owned(), 1);
        let mut bytes = Vec::new();
        let mut builder = BatchBuilder::new(Offset::ZERO, LeaderEpoch::new(0));
        let misplaced = RecordContent::derive(&key, 3).value;
        builder.push(&NewRecord { value: Some(&misplaced), ..NewRecord::default() });
        builder.finish(&mut bytes).expect("no codec");
        let batch = Batches::new(&bytes).next().expect("one").expect("whole");
        let records = batch.records(1 << 20).expect("plain");
        let record = records.iter().next().expect("one").expect("whole");
        assert_eq!(decoder.push(&key, &record), Ok(()));
        decoder.next = 0;
        assert!(decoder.push(&("t".to_owned(), 0), &record).is_err());
    }
}
