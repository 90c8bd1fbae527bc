//! Writes the records that a share group has given up on to its dead-letter queue (DLQ, KIP-1191).
//!
//! [`queue`] resolves and validates the DLQ topic, and [`record`] builds the DLQ records.
//!
//! A failed write is retried a few times. After that the records are dropped, so that the group does not
//! stall.
//!
//! A failure that concerns one record affects only that record. If it is too large, it is written without its
//! copied parts, as in Kafka; if it is invalid, it is skipped and reported.

mod queue;
mod record;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use cluster_link::{BrokerConnections, ControllerLink, PublishedMetadata, VersionedImage};
use config::NodeConfig;
use futures_util::future::BoxFuture;
use model::{ErrorCode, NodeId, Offset, PartitionIndex};
use net::Clock;
use tokio::time::{Instant, sleep, timeout_at};
use wire::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use wire::messages::{CreateTopicsRequest, ProduceRequest, ResponseKind, text, topic};

use crate::options::DataPlaneOptions;
pub use crate::share::dlq::queue::name;
use crate::share::dlq::queue::{DlqError, DlqTopic, ENABLE_KEY};
use crate::share::dlq::record::{DlqRecord, encode};
pub use crate::share::dlq::record::{PendingDlqRecords, SourceRecords};

/// Attempts per batch.
const ATTEMPTS: u32 = 5;
/// Initial retry backoff. It doubles with each attempt.
const RETRY_BACKOFF: Duration = Duration::from_secs(1);
/// The timeout of one attempt.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// The last Produce version with topic names.
const PRODUCE_VERSION: i16 = 12;
const CREATE_TOPICS_VERSION: i16 = 7;

/// The result of one write to a dead-letter queue.
pub enum DlqProgress {
    /// This many records were written.
    Written(usize),
    /// The copy of the source record at this offset is too large, and is retried with a part left out.
    Shrunk(Offset),
    /// The topic rejected the DLQ record for the source record at this offset.
    Rejected(Offset, DlqError),
}

/// Produces records to dead-letter queues.
pub struct DlqWriter {
    node: NodeId,
    config: Arc<NodeConfig>,
    published: PublishedMetadata,
    controllers: ControllerLink,
    clock: Arc<dyn Clock>,
    peers: BrokerConnections,
}

impl DlqWriter {
    /// Creates the writer of this broker.
    pub fn new(options: &DataPlaneOptions) -> Self {
        Self {
            node: options.node,
            config: options.config.clone(),
            published: options.published.clone(),
            controllers: options.controllers.with_own_connection(),
            clock: options.clock.clone(),
            peers: options.broker_connections("brings-dead-letters"),
        }
    }

    /// Writes `pending_records` to the DLQ of `group`. `originals` reads the source records if the group
    /// copies them. `report` gets the result of each batch and of each rejected record. An error concerns the
    /// topic, and is the reason why the rest was not written.
    pub async fn deliver(
        &self,
        group: &str,
        source: PartitionIndex,
        mut pending_records: PendingDlqRecords,
        originals: impl Fn(Range<Offset>) -> BoxFuture<'static, SourceRecords>,
        report: impl Fn(DlqProgress),
    ) -> Result<(), DlqError> {
        let mut loaded = SourceRecords::default();
        while let Some(next) = pending_records.next().cloned() {
            let queue = self.queue(group)?;
            if queue.copies_records && !loaded.range.contains(&next.start) {
                loaded = originals(next).await;
            }
            let batch = pending_records.take(queue.batch_bytes_max, queue.copies_records.then_some(&loaded));
            self.write(group, source, batch, &report).await?;
        }
        Ok(())
    }

    fn queue(&self, group: &str) -> Result<DlqTopic, DlqError> {
        DlqTopic::resolve(&self.published.get().image, self.node, &self.config.file, group)
    }

    /// Writes one batch. A topic rejects a batch as a whole, so it is halved until the invalid records are alone.
    async fn write(
        &self,
        group: &str,
        source: PartitionIndex,
        batch: Vec<DlqRecord>,
        report: &impl Fn(DlqProgress),
    ) -> Result<(), DlqError> {
        // The last one is written next.
        let mut pending = vec![batch];
        while let Some(mut batch) = pending.pop() {
            let error = match self.send(group, source, &batch).await {
                Ok(()) => {
                    report(DlqProgress::Written(batch.len()));
                    continue;
                }
                Err(error) if error.is_about_records() => error,
                Err(error) => return Err(error),
            };
            if batch.len() > 1 {
                let second = batch.split_off(batch.len() / 2);
                pending.extend([second, batch]);
            } else if error.is_too_large() && batch[0].shrink() {
                report(DlqProgress::Shrunk(batch[0].offset));
                pending.push(batch);
            } else {
                report(DlqProgress::Rejected(batch[0].offset, error));
            }
        }
        Ok(())
    }

    async fn send(&self, group: &str, source: PartitionIndex, batch: &[DlqRecord]) -> Result<(), DlqError> {
        let mut backoff = RETRY_BACKOFF;
        for _ in 1..ATTEMPTS {
            match self.try_send(group, source, batch).await {
                Err(error) if error.is_retriable() && !error.is_about_records() => {
                    tracing::debug!(node = %self.node, group, %error, "retrying a write to the dead-letter queue");
                    sleep(backoff).await;
                    backoff *= 2;
                }
                result => return result,
            }
        }
        self.try_send(group, source, batch).await
    }

    async fn try_send(
        &self,
        group: &str,
        source: PartitionIndex,
        batch: &[DlqRecord],
    ) -> Result<(), DlqError> {
        let queue = self.queue(group)?;
        let rejected = |code| DlqError::Rejected { topic: queue.topic.clone(), code };
        let versioned = match queue.exists {
            true => self.published.get(),
            false => self.create(&queue.topic).await.map_err(rejected)?,
        };
        let (index, leader) =
            queue.partition(&versioned.image, source).ok_or(rejected(ErrorCode::LeaderNotAvailable))?;
        // Each attempt has its own timestamp: an earlier one may be older than `message.timestamp.before.max.ms` by now.
        let batch = bytes::Bytes::from(encode(batch, self.clock.agreed().stamp));
        // Not left to the leader, which closes the connection on a request above `socket.request.max.bytes`.
        if batch.len() > queue.batch_bytes_max {
            return Err(rejected(ErrorCode::MessageTooLarge));
        }
        let data = PartitionProduceData::default().with_index(index.get()).with_records(Some(batch));
        let data = TopicProduceData::default().with_name(topic(&queue.topic)).with_partition_data(vec![data]);
        let request = ProduceRequest::default()
            .with_acks(-1)
            .with_timeout_ms(i32::try_from(REQUEST_TIMEOUT.as_millis()).unwrap_or(i32::MAX))
            .with_topic_data(vec![data]);
        let link = self.peers.connection(&versioned.image, leader).await;
        let link = link.map_err(|_| rejected(ErrorCode::NetworkException))?;
        let response = link.send(PRODUCE_VERSION, request, REQUEST_TIMEOUT).await;
        let Ok(ResponseKind::Produce(response)) = response else {
            return Err(rejected(ErrorCode::NetworkException));
        };
        let result = response.responses.iter().flat_map(|topic| &topic.partition_responses).next();
        match result.map(|it| ErrorCode::from_code(it.error_code)) {
            Some(ErrorCode::None) => Ok(()),
            code => Err(rejected(code.unwrap_or(ErrorCode::UnknownServerError))),
        }
    }

    /// Creates the topic with the default partition count and replication factor, and returns the metadata
    /// that includes it.
    async fn create(&self, name: &str) -> Result<Arc<VersionedImage>, ErrorCode> {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        // DLQ records carry their write time, regardless of the brokers' default timestamp type.
        let configs = [(ENABLE_KEY, "true"), ("message.timestamp.type", "CreateTime")];
        let configs = configs.map(|(key, value)| {
            CreatableTopicConfig::default().with_name(text(key)).with_value(Some(text(value)))
        });
        let new_topic = CreatableTopic::default()
            .with_name(topic(name))
            .with_num_partitions(self.config.topics.auto_create_partitions)
            .with_replication_factor(self.config.topics.auto_create_replication_factor)
            .with_configs(configs.into());
        let request = CreateTopicsRequest::default().with_topics(vec![new_topic]).with_timeout_ms(30_000);
        let response = self.controllers.request(CREATE_TOPICS_VERSION, request, deadline).await;
        let Ok(ResponseKind::CreateTopics(response)) = response else {
            return Err(ErrorCode::NetworkException);
        };
        let result = response.topics.first().map(|it| ErrorCode::from_code(it.error_code));
        match result {
            Some(ErrorCode::None | ErrorCode::TopicAlreadyExists) => {}
            code => return Err(code.unwrap_or(ErrorCode::UnknownServerError)),
        }
        let mut published = self.published.clone();
        let is_led = |versioned: &VersionedImage| {
            let topic = versioned.image.topic(name);
            topic.is_some_and(|topic| topic.partitions().all(|(_, partition)| partition.leader.is_some()))
        };
        match timeout_at(deadline, published.wait_for(is_led)).await {
            Ok(Some(versioned)) => Ok(versioned),
            Ok(None) | Err(_) => Err(ErrorCode::LeaderNotAvailable),
        }
    }
}
