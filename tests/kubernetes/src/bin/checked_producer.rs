//! A librdkafka producer that remembers every acknowledged record, and on request reads all of them back.
//!
//! It is a separate process because it must run in the Kubernetes cluster's network. Its arguments are the bootstrap
//! servers and an existing topic. Each line on stdin starts a check, which prints the number of verified records. A
//! record that is lost, changed, duplicated or rejected ends the process with an error.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use needs::wait::{Wait, eventually, unmet};
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::KafkaError;
use rdkafka::producer::{BaseRecord, DeliveryResult, Producer, ProducerContext, ThreadedProducer};
use rdkafka::{ClientConfig, ClientContext, Message, Offset, TopicPartitionList};

/// The pause between two records.
const INTERVAL: Duration = Duration::from_millis(50);
/// Time for a check, even on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(300);
/// Time for one consumer. One that started while the brokers were unreachable may never connect.
const READ_TIMEOUT: Duration = Duration::from_secs(30);

/// The value at each partition and offset.
type Records = BTreeMap<(i32, i64), Vec<u8>>;

#[derive(Default)]
struct Deliveries {
    acknowledged: Mutex<Records>,
    failure: Mutex<Option<String>>,
}

impl ClientContext for Deliveries {}

impl ProducerContext for Deliveries {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, (): ()) {
        let failure = match result {
            Ok(record) => {
                let (position, value) =
                    ((record.partition(), record.offset()), record.payload().unwrap_or_default());
                let earlier = self.acknowledged.lock().unwrap().insert(position, value.to_vec());
                earlier.map(|_| format!("two records were acknowledged at {position:?}"))
            }
            Err((error, _)) => Some(format!("a record was rejected: {error}")),
        };
        if let Some(failure) = failure {
            self.failure.lock().unwrap().get_or_insert(failure);
        }
    }
}

fn main() -> Result<()> {
    let [_, servers, topic] = &std::env::args().collect::<Vec<_>>()[..] else {
        bail!("usage: SERVERS TOPIC")
    };
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", servers).set("reconnect.backoff.max.ms", "1000");
    // A recreated Service has another address, and its old one drops packets.
    config.set("socket.connection.setup.timeout.ms", "5000").set("socket.timeout.ms", "10000");
    let mut settings = config.clone();
    settings
        .set("enable.idempotence", "true")
        .set("message.timeout.ms", "0")
        .set("request.timeout.ms", "10000");
    // As in Kafka, a producer snapshot has only the last batch. After all replicas have restarted, the retry of an
    // earlier batch is out of order instead of a duplicate, which is fatal to librdkafka.
    settings.set("max.in.flight", "1");
    let producer: ThreadedProducer<Deliveries> = settings.create_with_context(Deliveries::default())?;

    let (requests, checks) = channel();
    std::thread::spawn(move || std::io::stdin().lines().try_for_each(|_| requests.send(())));
    let produced = produce(&producer, &checks, &config, topic);
    match producer.client().fatal_error() {
        Some((code, reason)) => bail!("the producer failed with {code}: {reason}"),
        None => produced,
    }
}

fn produce(
    producer: &ThreadedProducer<Deliveries>,
    checks: &Receiver<()>,
    config: &ClientConfig,
    topic: &str,
) -> Result<()> {
    for number in 0_u64.. {
        let value = format!("record {number}");
        producer.send(BaseRecord::to(topic).key(&value).payload(&value)).map_err(|(error, _)| error)?;
        match checks.recv_timeout(INTERVAL) {
            Err(RecvTimeoutError::Timeout) => continue,
            Err(RecvTimeoutError::Disconnected) => break,
            Ok(()) => producer.flush(TIMEOUT).context("the cluster does not acknowledge the records")?,
        }
        if let Some(failure) = producer.context().failure.lock().unwrap().take() {
            bail!(failure);
        }
        let acknowledged = producer.context().acknowledged.lock().unwrap().clone();
        ensure!(acknowledged.len() as u64 == number + 1, "not every record was acknowledged");
        eventually(Wait::from(TIMEOUT).every_ms(0).fail_fast(), || {
            let records = read_all(config, topic, &acknowledged)?;
            compare(&acknowledged, &records).map_err(|error| unmet(format!("the same records: {error}")))
        })?;
        println!("{}", acknowledged.len());
    }
    Ok(())
}

fn read_all(config: &ClientConfig, topic: &str, acknowledged: &Records) -> Result<Records> {
    let mut config = config.clone();
    config.set("group.id", "unused").set("enable.auto.commit", "false").set("enable.partition.eof", "true");
    let consumer: BaseConsumer = config.set("fetch.wait.max.ms", "100").create()?;
    let mut unread: BTreeSet<i32> = acknowledged.keys().map(|&(partition, _)| partition).collect();
    let mut assignment = TopicPartitionList::new();
    for &partition in &unread {
        assignment.add_partition_offset(topic, partition, Offset::Beginning)?;
    }
    consumer.assign(&assignment)?;
    let (mut records, deadline) = (Records::new(), Instant::now() + READ_TIMEOUT);
    while !unread.is_empty() && Instant::now() < deadline {
        match consumer.poll(INTERVAL) {
            Some(Ok(it)) => {
                drop(records.insert((it.partition(), it.offset()), it.payload().unwrap_or_default().to_vec()))
            }
            // A new leader may report an earlier end until its followers have fetched.
            Some(Err(KafkaError::PartitionEOF(partition))) => {
                let last = acknowledged.range(..(partition + 1, 0)).next_back();
                if last.is_none_or(|(position, _)| records.contains_key(position)) {
                    unread.remove(&partition);
                }
            }
            Some(Err(_)) | None => {}
        }
    }
    Ok(records)
}

fn compare(acknowledged: &Records, stored: &Records) -> Result<()> {
    if let Some((position, value)) =
        acknowledged.iter().find(|(position, value)| stored.get(position) != Some(value))
    {
        bail!("{} was acknowledged at {position:?}, and is lost", String::from_utf8_lossy(value));
    }
    ensure!(
        stored.len() == acknowledged.len(),
        "{} records are duplicates",
        stored.len() - acknowledged.len()
    );
    Ok(())
}
