//! Throughput of single-record transactions, with producers that begin, write and commit in a loop.
//!
//! Both protocols are measured: KIP-890, where Produce adds the partition and EndTxn returns the next epoch,
//! and the older one of librdkafka, with AddPartitionsToTxn first. Retriable errors are retried after a
//! backoff, as clients do.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, bail, ensure};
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
use crate::report::Measurement;
use crate::scenario::{Scale, Scenario, warm_up};
use crate::server::{BenchCluster, await_coordinator};

const TOPIC: &str = "transactional";
/// Minimum number of producers in the warm-up. One makes too few calls for a JVM to compile the code.
const WARM_UP_PRODUCERS: usize = 16;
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
struct TxnProtocol {
    produce: i16,
    end: i16,
    /// Whether the producer adds its partition itself and keeps its epoch.
    is_older: bool,
}

const NEWER: TxnProtocol = TxnProtocol { produce: 12, end: 5, is_older: false };
const OLDER: TxnProtocol = TxnProtocol { produce: 11, end: 4, is_older: true };

/// Returns scenarios with one producer and with many.
pub fn scenarios() -> Vec<Scenario> {
    let scenario = |name, description, producers: usize, protocol| {
        Scenario::shared(name, description, 1, move |cluster, scale| run(cluster, scale, producers, protocol))
    };
    vec![
        scenario("txn-1", "one node, one producer, transactions of one record (KIP-890)", 1, NEWER),
        scenario("txn-50", "the same, 50 producers at once, one partition", 50, NEWER),
        scenario("txn-old-1", "one producer, transactions with the protocol before KIP-890", 1, OLDER),
        scenario("txn-old-50", "the same, 50 producers at once, one partition", 50, OLDER),
    ]
}

fn run(
    cluster: &mut BenchCluster<'_>,
    scale: &Scale,
    producers: usize,
    protocol: TxnProtocol,
) -> Result<Vec<Measurement>> {
    let port = cluster.create_topic(TOPIC, 1, &[])?[0];
    let mut connections = Vec::with_capacity(producers);
    for number in 0..producers.max(WARM_UP_PRODUCERS) {
        connections.push(TxnConnection::begin(port, &format!("transaction-{number}"), protocol)?);
    }
    warm_up::until_steady(cluster, scale, |_, window| {
        Ok(drive(&mut connections, window)?.0 as f64 / window.as_secs_f64())
    })?;
    connections.truncate(producers);
    let (cpu_before, start_time) = (cluster.cpu_seconds()?, Instant::now());
    let (committed, retries) = drive(&mut connections, scale.min_duration())?;
    let (elapsed, cpu) = (start_time.elapsed().as_secs_f64(), cluster.cpu_seconds()? - cpu_before);
    cluster.delete_topic(TOPIC)?;
    ensure!(committed > 0, "no transaction was committed");
    Ok(vec![
        Measurement::new("transactions/s", committed as f64 / elapsed),
        Measurement::new("CPU µs per transaction", cpu * 1e6 / committed as f64),
        Measurement::note("retries per transaction", retries as f64 / committed as f64),
    ])
}

/// Commits on all producers for `duration`. Returns the numbers of transactions and of retries.
fn drive(connections: &mut [TxnConnection], duration: Duration) -> Result<(u64, u64)> {
    let until = Instant::now() + duration;
    let run_producer = |connection: &mut TxnConnection| -> Result<(u64, u64)> {
        let (mut committed, before) = (0, connection.retries);
        while Instant::now() < until {
            connection.transact()?;
            committed += 1;
        }
        Ok((committed, connection.retries - before))
    };
    std::thread::scope(|scope| {
        let running: Vec<_> =
            connections.iter_mut().map(|connection| scope.spawn(move || run_producer(connection))).collect();
        running.into_iter().try_fold((0, 0), |(committed, retries), connection| {
            let (new_commits, new_retries) =
                connection.join().map_err(|_| anyhow::anyhow!("a producer panicked"))??;
            Ok((committed + new_commits, retries + new_retries))
        })
    })
}

/// A producer with its own connection.
struct TxnConnection {
    client: RawConnection,
    id: TransactionalId,
    protocol: TxnProtocol,
    producer: BatchProducer,
    retries: u64,
}

impl TxnConnection {
    fn begin(port: u16, id: &str, protocol: TxnProtocol) -> Result<Self> {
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

    fn transact(&mut self) -> Result<()> {
        if self.protocol.is_older {
            self.send_with_retries(ADD_PARTITIONS, self.add())?;
        }
        self.send_with_retries(self.protocol.produce, self.write()?)?;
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

    fn add(&self) -> RequestKind {
        let topics = AddPartitionsToTxnTopic::default().with_name(topic(TOPIC)).with_partitions(vec![0]);
        AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(self.id.clone())
            .with_v3_and_below_producer_id(self.producer.id.get().into())
            .with_v3_and_below_producer_epoch(self.producer.epoch.get())
            .with_v3_and_below_topics(vec![topics])
            .into()
    }

    fn write(&self) -> Result<RequestKind> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH)?;
        let timestamp = Timestamp::new(i64::try_from(now.as_millis())?);
        let mut builder = BatchBuilder::new(Offset::ZERO, LeaderEpoch::new(-1)).producer(self.producer, true);
        builder.push(&NewRecord { timestamp, value: Some(&[7; VALUE_BYTES]), ..NewRecord::default() });
        let mut batch = Vec::new();
        builder.finish(&mut batch)?;
        let data = PartitionProduceData::default().with_records(Some(batch.into()));
        let data = TopicProduceData::default().with_name(topic(TOPIC)).with_partition_data(vec![data]);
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
