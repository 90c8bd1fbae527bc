//! The client of a single-partition topic whose records expire. It writes them, and polls the log start offset.
//!
//! A record is never retried, so that its offset and value identify one append for [`checker::retention`].

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use checker::retention::RetentionHistory;
use model::{ErrorCode, LeaderEpoch, Millis, NodeId, Offset, Timestamp};
use records::batch::{BatchBuilder, NewRecord};
use tokio::time::{Instant, sleep};
use wire::api::ApiKey;
use wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use wire::messages::{BrokerId, Bytes, ListOffsetsRequest, ProduceRequest, RequestKind, ResponseKind, topic};
use world::trace;

use crate::workload::client::{PRODUCE_IDS_FROM, SimClient, await_response, start_request};
use crate::workload::record::Recorder;

/// The first version of Produce with record batches. ListOffsets has it too.
const VERSION_MIN: i16 = 3;
const EARLIEST: i64 = -2;
const PRODUCE_TIMEOUT_MS: i32 = 2_000;

/// The producer of one topic.
pub struct ExpiringWriter {
    /// The topic.
    pub name: String,
    /// Its client.
    pub client: SimClient,
    /// The source of true time, and the counter of errors.
    pub recorder: Recorder,
    /// The results of its requests.
    pub history: Rc<RefCell<RetentionHistory>>,
    /// The start of the run.
    pub start_time: Instant,
    /// The value before its next one. No other topic has its values.
    pub last_value: u64,
    /// Whether its timestamps are in seconds by mistake.
    pub uses_seconds: bool,
    /// The age of its timestamps.
    pub backdating: Duration,
}

impl ExpiringWriter {
    /// Runs until it is aborted.
    pub async fn run(mut self) {
        loop {
            sleep(Duration::from_millis(self.client.rng.u64(300..=900))).await;
            self.client.refresh_if_stale().await;
            let written = self.write().await;
            let listed = self.list_start().await;
            if written.and(listed).is_none() {
                self.client.invalidate_metadata();
            }
        }
    }

    async fn write(&mut self) -> Option<()> {
        let sent = self.now();
        let data = PartitionProduceData::default().with_records(Some(self.next_batch()));
        let data = TopicProduceData::default().with_name(topic(&self.name)).with_partition_data(vec![data]);
        let request = ProduceRequest::default()
            .with_transactional_id(None)
            .with_acks(-1)
            .with_timeout_ms(PRODUCE_TIMEOUT_MS)
            .with_topic_data(vec![data]);
        let (leader, response) = self.send(ApiKey::Produce, PRODUCE_IDS_FROM - 1, request.into()).await?;
        let ResponseKind::Produce(response) = response else { return None };
        let result = response.responses.first()?.partition_responses.first()?;
        let code = ErrorCode::from_code(result.error_code);
        trace!("{}: node {leader} returns {code:?} and offset {}", self.name, result.base_offset);
        self.recorder.count_if_error(code);
        let offset = Offset::from_wire(result.base_offset).filter(|_| code == ErrorCode::None)?;
        self.history.borrow_mut().record_ack((offset, self.last_value), sent, self.now());
        Some(())
    }

    /// All records have the same key, so that any compaction removes some.
    fn next_batch(&mut self) -> Bytes {
        self.last_value += 1;
        let (value, wall) = (self.last_value.to_be_bytes(), self.recorder.wall());
        let millis = wall.get() - self.backdating.as_millis() as i64;
        let timestamp = Timestamp::new(if self.uses_seconds { millis / 1_000 } else { millis });
        let mut builder = BatchBuilder::new(Offset::ZERO, LeaderEpoch::new(-1));
        let (key, value) = (Some(b"k".as_slice()), Some(value.as_slice()));
        builder.push(&NewRecord { timestamp, key, value, headers: &[] });
        let mut bytes = Vec::new();
        builder.finish(&mut bytes).expect("the batch is not compressed");
        bytes.into()
    }

    async fn list_start(&mut self) -> Option<()> {
        let item = ListOffsetsPartition::default().with_timestamp(EARLIEST).with_current_leader_epoch(-1);
        let item = ListOffsetsTopic::default().with_name(topic(&self.name)).with_partitions(vec![item]);
        let request = ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![item]);
        let (leader, response) = self.send(ApiKey::ListOffsets, i16::MAX, request.into()).await?;
        let ResponseKind::ListOffsets(response) = response else { return None };
        let result = response.topics.first()?.partitions.first()?;
        let start = Offset::from_wire(result.offset).filter(|_| result.error_code == 0)?;
        trace!("{}: node {leader} starts the log at {start}", self.name);
        self.history.borrow_mut().record_start(self.now(), leader, start);
        Some(())
    }

    /// Sends a request to the leader, and returns the leader with its response.
    async fn send(
        &mut self,
        api: ApiKey,
        version_max: i16,
        request: RequestKind,
    ) -> Option<(NodeId, ResponseKind)> {
        let leader = self.client.leader(&(self.name.clone(), 0))?;
        let link = self.client.link_to(leader.node).await.ok()?;
        let version = link.version(api, VERSION_MIN, version_max)?;
        let pending = start_request(&link, version, request, self.client.request_timeout);
        Some((NodeId::new(leader.node), await_response(pending).await.ok()?))
    }

    fn now(&self) -> Millis {
        Millis::default().after(self.start_time.elapsed())
    }
}
