//! The partition of one case, and its acknowledged writes.
//!
//! Each batch has one record. Half of the keys are unique, so every segment has records that compaction retains. In
//! `__consumer_offsets`, a key is a group and a value is its committed offset.

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use client::groups::committed;
use client::offsets::NamedPartition;
use model::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Timestamp};
use net::Connection;
use records::batch::{BatchBuilder, BatchHeader, BatchProducer, NewRecord};
use wire::messages::fetch_request::{FetchPartition, FetchTopic};
use wire::messages::fetch_response::PartitionData;
use wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use wire::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use wire::messages::{
    ApiRequest, FetchRequest, ProduceRequest, TransactionalId, WriteTxnMarkersRequest, text, topic,
};

use crate::clients::{Clients, SOURCE, check_code, retry, send};
use crate::files::{self, Batch, KeyValue, Segment};
use crate::table::{Case, TopicKind};
use crate::testbed::{SPARE, Testbed};

/// The topic for which the groups commit offsets.
pub const CONSUMED_TOPIC: &str = "consumed";
/// The value of every aborted record.
pub const ABORTED: &str = "aborted";
const PRODUCER_ID: i64 = 7_000;

pub struct Workload {
    pub case: Case,
    pub name: NamedPartition,
    /// The committed records, in order.
    pub written: Vec<KeyValue>,
    /// No batch from this offset on is compacted before the fault.
    pub dirty_start: i64,
    /// The leader's batches before the fault, by base offset.
    pub original: BTreeMap<i64, BatchHeader>,
    /// The number of partitions of `__consumer_offsets`.
    group_partitions: i32,
    sequence: i32,
    /// The connection of the last request, if that succeeded.
    connection: Option<Connection>,
}

impl Workload {
    pub fn new(case: Case, name: NamedPartition, group_partitions: i32) -> Self {
        let (written, original) = (Vec::new(), BTreeMap::new());
        Self {
            case,
            name,
            written,
            dirty_start: 0,
            original,
            group_partitions,
            sequence: 0,
            connection: None,
        }
    }

    pub fn dir(&self, bed: &impl Testbed, node: i32) -> PathBuf {
        bed.log_dir(node).1.join(format!("{}-{}", self.name.topic, self.name.partition))
    }

    pub fn segments(&self, bed: &impl Testbed, node: i32) -> Result<Vec<Segment>> {
        files::read_log(bed.log_dir(node).0, &self.dir(bed, node))
            .with_context(|| format!("cannot read the log of node {node}"))
    }

    pub fn batches(&self, bed: &impl Testbed, node: i32) -> Result<Vec<Batch>> {
        Ok(self.segments(bed, node)?.into_iter().flat_map(|it| it.batches).collect())
    }

    /// Commits `count` more records.
    pub async fn write(&mut self, clients: &Clients, time: Timestamp, count: usize) -> Result<()> {
        let mut admin = clients.admin(SPARE)?;
        for _ in 0..count {
            let number = self.written.len();
            let key = if number.is_multiple_of(2) { format!("k{number}") } else { "hot".to_owned() };
            let mut record = (key, Some(number.to_string()));
            match self.case.kind {
                TopicKind::Internal => {
                    record.0 = self.group(&record.0);
                    let offsets =
                        BTreeMap::from([(NamedPartition::new(CONSUMED_TOPIC, 0), i64::try_from(number)?)]);
                    retry(async || Ok(committed::commit(&mut admin, &record.0, &offsets).await?)).await?;
                }
                TopicKind::Transactional if number.is_multiple_of(5) => {
                    self.produce(clients, time, &record, Some(true)).await?;
                    self.produce(clients, time, &(record.0.clone(), Some(ABORTED.to_owned())), Some(false))
                        .await?;
                }
                _ => {
                    if number % 10 == 9 {
                        record = (format!("k{}", number - 7), None);
                    }
                    self.produce(clients, time, &record, None).await?;
                }
            }
            self.written.push(record);
        }
        Ok(())
    }

    /// Like [`Self::write`]. A mirror copies each record separately, so that its segments have the same size.
    pub async fn fill(&mut self, clients: &Clients, time: Timestamp, count: usize) -> Result<()> {
        if self.case.kind != TopicKind::Mirrored {
            return Box::pin(self.write(clients, time, count)).await;
        }
        let leader = clients.connect(clients.placement(&self.name).await?.leader).await?;
        for _ in 0..count {
            let offset = i64::try_from(self.written.len())?;
            Box::pin(self.write(clients, time, 1)).await?;
            retry(async || {
                ensure!(
                    self.fetch(&leader, offset).await?.high_watermark > offset,
                    "the mirror lacks offset {offset}"
                );
                Ok(())
            })
            .await?;
        }
        Ok(())
    }

    /// Sends one fetch with `read_committed`.
    pub async fn fetch(&self, leader: &Connection, offset: i64) -> Result<PartitionData> {
        let data = FetchPartition::default()
            .with_partition(self.name.partition)
            .with_fetch_offset(offset)
            .with_partition_max_bytes(1 << 20);
        let data = FetchTopic::default().with_topic(topic(&self.name.topic)).with_partitions(vec![data]);
        let request = FetchRequest::default().with_max_wait_ms(500).with_min_bytes(1).with_isolation_level(1);
        let response = send(leader, 12, request.with_session_epoch(-1).with_topics(vec![data])).await?;
        let data = response
            .responses
            .into_iter()
            .flat_map(|it| it.partitions)
            .next()
            .context("an empty response")?;
        check_code(&format!("fetch offset {offset}"), data.error_code)?;
        Ok(data)
    }

    /// Returns a group of this partition whose name starts with `key`.
    fn group(&self, key: &str) -> String {
        let java_hash =
            |name: &str| name.bytes().fold(0_i32, |hash, it| hash.wrapping_mul(31).wrapping_add(it.into()));
        let mut names = ('a'..='z').map(|suffix| format!("{key}{suffix}"));
        names
            .find(|it| java_hash(it).abs() % self.group_partitions == self.name.partition)
            .expect("at most 26 partitions")
    }

    /// Writes a record, in a transaction of its own if it has an `outcome`.
    async fn produce(
        &mut self,
        clients: &Clients,
        timestamp: Timestamp,
        (key, value): &KeyValue,
        outcome: Option<bool>,
    ) -> Result<()> {
        let mut builder = BatchBuilder::new(Offset::ZERO, LeaderEpoch::new(0));
        if outcome.is_some() {
            let (id, epoch) = (ProducerId::new(PRODUCER_ID), ProducerEpoch::new(0));
            builder = builder.producer(BatchProducer { id, epoch, base_sequence: self.sequence }, true);
            self.sequence += 1;
        }
        let (key, value) = (Some(key.as_bytes()), value.as_deref().map(str::as_bytes));
        // A mirrored topic compacts only records that are 10 minutes old.
        let age_ms = if self.case.kind == TopicKind::Mirrored { 900_000 } else { 0 };
        let timestamp = Timestamp::new(timestamp.get() - age_ms);
        builder.push(&NewRecord { timestamp, key, value, ..NewRecord::default() });
        let mut bytes = Vec::new();
        builder.finish(&mut bytes).expect("no codec");
        let data = PartitionProduceData::default().with_records(Some(bytes.into()));
        let data =
            TopicProduceData::default().with_name(topic(&self.name.topic)).with_partition_data(vec![data]);
        let mut request =
            ProduceRequest::default().with_acks(-1).with_timeout_ms(10_000).with_topic_data(vec![data]);
        request.transactional_id = outcome.map(|_| TransactionalId(text("x")));
        self.send_write(clients, 11, request, |it| it.responses[0].partition_responses[0].error_code).await?;

        let Some(commit) = outcome else { return Ok(()) };
        let target = WritableTxnMarkerTopic::default().with_name(topic(&self.name.topic));
        let marker = WritableTxnMarker::default()
            .with_producer_id(PRODUCER_ID.into())
            .with_transaction_result(commit)
            .with_topics(vec![target.with_partition_indexes(vec![0])]);
        let request = WriteTxnMarkersRequest::default().with_markers(vec![marker]);
        self.send_write(clients, 1, request, |it| it.markers[0].topics[0].partitions[0].error_code).await
    }

    async fn send_write<R: ApiRequest + Clone>(
        &mut self,
        clients: &Clients,
        version: i16,
        request: R,
        code: fn(&R::Response) -> i16,
    ) -> Result<()> {
        retry(async || {
            let connection = match self.connection.take() {
                Some(connection) => connection,
                None if self.case.kind == TopicKind::Mirrored => clients.connect(SOURCE).await?,
                None => clients.connect(clients.placement(&self.name).await?.leader).await?,
            };
            check_code("write", code(&send(&connection, version, request.clone()).await?))?;
            self.connection = Some(connection);
            Ok(())
        })
        .await
    }
}
