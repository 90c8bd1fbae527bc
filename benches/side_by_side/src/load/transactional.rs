//! A transactional producer. Retriable errors are retried after a backoff, as clients do.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, bail};
use client::coordinator::Coordinator;
use model::{ErrorCode, LeaderEpoch, Offset, ProducerEpoch, ProducerId, Timestamp};
use records::batch::{BatchBuilder, BatchProducer, NewRecord};
use wire::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use wire::messages::{
    AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest, ProduceRequest, RequestKind,
    ResponseKind, TransactionalId, text, topic,
};

use crate::load::raw::RawConnection;
use crate::server::await_coordinator;

const VALUE_BYTES: usize = 100;
const TRANSACTION_TIMEOUT_MS: i32 = 60_000;
const PRODUCE_TIMEOUT_MS: i32 = 30_000;
const INIT_PRODUCER_ID: i16 = 5;
/// The last version for clients; later ones are for brokers.
const ADD_PARTITIONS: i16 = 3;
/// Time limit for retries. The internal topic may have to be created first.
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_BACKOFF: Duration = Duration::from_millis(1);

/// The request versions and behavior of one transaction protocol.
#[derive(Clone, Copy, Debug)]
pub struct TxnProtocol {
    produce: i16,
    end: i16,
    /// Whether the producer adds its partition itself and keeps its epoch.
    is_older: bool,
}

/// The protocol of KIP-890.
pub const NEWER: TxnProtocol = TxnProtocol { produce: 12, end: 5, is_older: false };
/// The protocol before it.
pub const OLDER: TxnProtocol = TxnProtocol { produce: 11, end: 4, is_older: true };

/// A producer with its own connection.
pub struct TxnConnection {
    /// Its ID and epoch for the next transaction.
    pub producer: BatchProducer,
    /// Number of retried requests.
    pub retries: u64,
    client: RawConnection,
    id: TransactionalId,
    protocol: TxnProtocol,
}

impl TxnConnection {
    /// Connects to the coordinator at `port`, and gets a producer ID and epoch.
    pub fn begin(port: u16, id: &str, protocol: TxnProtocol) -> Result<Self> {
        let mut client = RawConnection::connect(port)?;
        await_coordinator(port, Coordinator::Transaction, id)?;
        let id = TransactionalId(text(id));
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(id.clone()))
            .with_transaction_timeout_ms(TRANSACTION_TIMEOUT_MS);
        let deadline = Instant::now() + RETRY_TIMEOUT;
        loop {
            let ResponseKind::InitProducerId(response) = client.call(INIT_PRODUCER_ID, request.clone())?
            else {
                bail!("unexpected response to InitProducerId");
            };
            match ErrorCode::from_code(response.error_code) {
                ErrorCode::None => {
                    let producer = BatchProducer {
                        id: ProducerId::new(response.producer_id.0),
                        epoch: ProducerEpoch::new(response.producer_epoch),
                        base_sequence: 0,
                    };
                    return Ok(Self { client, id, protocol, producer, retries: 0 });
                }
                code if code.is_retriable() && Instant::now() < deadline => std::thread::sleep(RETRY_BACKOFF),
                code => bail!("InitProducerId failed: {}", code.name()),
            }
        }
    }

    /// Commits one record to partition 0 of `name`.
    pub fn transact(&mut self, name: &str) -> Result<()> {
        if self.protocol.is_older {
            self.send_with_retries(ADD_PARTITIONS, self.add(name))?;
        }
        self.send_with_retries(self.protocol.produce, self.write(name)?)?;
        self.commit()
    }

    /// Commits the open transaction.
    pub fn commit(&mut self) -> Result<()> {
        let ResponseKind::EndTxn(response) = self.send_with_retries(self.protocol.end, self.end())? else {
            bail!("unexpected response to EndTxn");
        };
        if self.protocol.is_older {
            self.producer.base_sequence += 1;
        } else {
            self.producer = BatchProducer {
                id: ProducerId::new(response.producer_id.0),
                epoch: ProducerEpoch::new(response.producer_epoch),
                base_sequence: 0,
            };
        }
        Ok(())
    }

    /// Sends a request, retrying transient errors until it succeeds.
    fn send_with_retries(&mut self, version: i16, request: RequestKind) -> Result<ResponseKind> {
        let deadline = Instant::now() + RETRY_TIMEOUT;
        loop {
            let response = self.client.call(version, request.clone())?;
            match code_of(&response)? {
                ErrorCode::None => return Ok(response),
                code if is_transient(code) && Instant::now() < deadline => {
                    self.retries += 1;
                    std::thread::sleep(RETRY_BACKOFF);
                }
                code => bail!("the request failed: {}", code.name()),
            }
        }
    }

    fn add(&self, name: &str) -> RequestKind {
        let topics = AddPartitionsToTxnTopic::default().with_name(topic(name)).with_partitions(vec![0]);
        AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(self.id.clone())
            .with_v3_and_below_producer_id(self.producer.id.get().into())
            .with_v3_and_below_producer_epoch(self.producer.epoch.get())
            .with_v3_and_below_topics(vec![topics])
            .into()
    }

    fn write(&self, name: &str) -> Result<RequestKind> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH)?;
        let timestamp = Timestamp::new(i64::try_from(now.as_millis())?);
        let mut builder = BatchBuilder::new(Offset::ZERO, LeaderEpoch::new(-1)).producer(self.producer, true);
        builder.push(&NewRecord { timestamp, value: Some(&[7; VALUE_BYTES]), ..NewRecord::default() });
        let mut batch = Vec::new();
        builder.finish(&mut batch)?;
        let data = PartitionProduceData::default().with_records(Some(batch.into()));
        let data = TopicProduceData::default().with_name(topic(name)).with_partition_data(vec![data]);
        let request = ProduceRequest::default().with_transactional_id(Some(self.id.clone())).with_acks(-1);
        Ok(request.with_timeout_ms(PRODUCE_TIMEOUT_MS).with_topic_data(vec![data]).into())
    }

    fn end(&self) -> RequestKind {
        EndTxnRequest::default()
            .with_transactional_id(self.id.clone())
            .with_producer_id(self.producer.id.get().into())
            .with_producer_epoch(self.producer.epoch.get())
            .with_committed(true)
            .into()
    }
}

fn code_of(response: &ResponseKind) -> Result<ErrorCode> {
    let code = match response {
        ResponseKind::EndTxn(response) => Some(response.error_code),
        ResponseKind::Produce(response) => {
            let mut partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
            partitions.next().map(|partition| partition.error_code)
        }
        ResponseKind::AddPartitionsToTxn(response) => {
            let mut topics = response.results_by_topic_v3_and_below.iter();
            let partition = topics.next().and_then(|topic| topic.results_by_partition.first());
            partition.map(|partition| partition.partition_error_code)
        }
        other => bail!("unexpected response: {other:?}"),
    };
    code.map(ErrorCode::from_code).context("the response has no partition")
}

/// Whether a client retries the error: the previous transaction is still completing, or the coordinator is
/// not ready.
fn is_transient(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::ConcurrentTransactions
            | ErrorCode::NotEnoughReplicas
            | ErrorCode::CoordinatorLoadInProgress
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::NotCoordinator
    )
}
