//! Clients that run throughout a live migration: an idempotent producer, a transactional producer and a
//! consumer group, each in librdkafka and in Java (`java/LiveWorkload.java`).
//!
//! In each round, a producer writes the round's number to every partition of its topic. Every fifth
//! transaction is aborted. A reader therefore knows the next value of each partition, and notices any record
//! that is lost, duplicated, reordered, or aborted but visible.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use kastle_kafka_tests::{BackgroundTool, Kafka};
use needs::wait::{Wait, block_on, eventually, require};
use rdkafka::admin::{AdminClient, AdminOptions, NewTopic, TopicReplication};
use rdkafka::client::DefaultClientContext;
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::{KafkaError, KafkaResult};
use rdkafka::producer::{FutureProducer, FutureRecord, Producer};
use rdkafka::{Message, Offset, TopicPartitionList};

/// The prefix of all topics, groups and transactional IDs, for ACLs.
pub const PREFIX: &str = "live-";
/// The idempotent and the transactional topic of librdkafka, then those of Java.
const TOPICS: [&str; 4] = ["live-c", "live-c-txn", "live-java", "live-java-txn"];
const JAVA_SOURCE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/java/LiveWorkload.java");
const PARTITIONS: i32 = 3;
const ABORT_EVERY: u64 = 5;
const PAUSE: Duration = Duration::from_millis(250);
const TIMEOUT: Duration = Duration::from_secs(300);

/// Client properties, including `bootstrap.servers`. The tests' librdkafka has SASL/PLAIN, but no TLS or SCRAM.
pub type ClientSettings = Vec<(String, String)>;

/// Returns the settings of a client without authentication.
pub fn plaintext(bootstrap: &str) -> ClientSettings {
    vec![("bootstrap.servers".to_owned(), bootstrap.to_owned())]
}

/// The running clients. They are stopped on drop.
pub struct Workload {
    java: BackgroundTool,
    stop_file: PathBuf,
    /// Exists while a Kafka broker may be the transaction coordinator.
    kafka_file: PathBuf,
    settings: ClientSettings,
    shared: Arc<Shared>,
    producers: Vec<JoinHandle<()>>,
    consumer: Option<JoinHandle<()>>,
}

/// The state of the librdkafka clients.
#[derive(Default)]
struct Shared {
    /// The last round that was written to each topic, and committed if it is transactional.
    written: [AtomicU64; 2],
    /// The last round that was read from all partitions of each topic.
    read: [AtomicU64; 2],
    longest_round_ms: AtomicU64,
    stop_producers: AtomicBool,
    stop_consumer: AtomicBool,
    failure: Mutex<Option<String>>,
}

/// The last round written to and read from each of `TOPICS`.
#[derive(Debug)]
struct Progress {
    written: [u64; 4],
    read: [u64; 4],
    longest_round: Duration,
}

impl Workload {
    /// Creates the topics on three brokers, starts the clients, and waits until they all work. `kafka` supplies
    /// the Java client, and `dir` gets its files.
    pub fn start(
        kafka: &Kafka,
        dir: &Path,
        java: &ClientSettings,
        librdkafka: &ClientSettings,
    ) -> Result<Self> {
        create_topics(librdkafka)?;
        let (properties, stop_file) = (dir.join("workload.properties"), dir.join("workload.stop"));
        let lines: Vec<String> = java.iter().map(|(key, value)| format!("{key}={value}")).collect();
        fs::write(&properties, lines.join("\n"))?;
        let kafka_file = dir.join("workload.kafka-may-coordinate");
        let paths = [&properties, &stop_file, &kafka_file].map(|path| path.display().to_string());
        let arguments: [&str; 5] = [&paths[0], &paths[1], TOPICS[2], TOPICS[3], &paths[2]];
        let java = kafka.start(JAVA_SOURCE, &arguments, &dir.join("workload.log"))?;
        let shared = Arc::new(Shared::default());
        let spawn = |client: fn(&ClientSettings, &Shared) -> Result<()>| {
            let (settings, shared) = (librdkafka.clone(), shared.clone());
            std::thread::spawn(move || {
                if let Err(error) = client(&settings, &shared) {
                    *shared.failure.lock().expect("the lock is not poisoned") = Some(format!("{error:#}"));
                }
            })
        };
        let producers = vec![
            spawn(|settings, shared| produce(settings, shared, 0)),
            spawn(|settings, shared| produce(settings, shared, 1)),
        ];
        let consumer = Some(spawn(consume));
        let workload =
            Self { java, stop_file, kafka_file, settings: librdkafka.clone(), shared, producers, consumer };
        workload.await_progress()?;
        Ok(workload)
    }

    /// Lets the Java client continue with a new producer after a fatal error of EndTxn, which Kafka's deposed
    /// coordinator can return if partition leaders start the transactions (KIP-890). librdkafka starts them itself.
    pub fn tolerate_kafka_coordinator(&self) -> Result<()> {
        Ok(fs::write(&self.kafka_file, "")?)
    }

    /// Waits until the Java client has recovered from that error, which it causes itself when it is first tolerated.
    pub fn await_new_producer(&self) -> Result<()> {
        self.await_state(|_| self.java.text().contains("new producer in round"))?;
        self.await_progress()
    }

    /// Makes that error a failure again, from the next transaction on.
    pub fn expect_kastle_coordinator(&self) -> Result<()> {
        Ok(fs::remove_file(&self.kafka_file)?)
    }

    /// Waits until the groups have read a round that each producer began after this call. Fails if a client has.
    pub fn await_progress(&self) -> Result<()> {
        let before = self.progress()?.written;
        self.await_state(|now| now.read.iter().zip(before).all(|(read, before)| *read > before + 1)).map(drop)
    }

    /// Stops the clients once the groups have read everything, and reads all topics again from their start.
    /// Returns the longest time that a producer waited for one round.
    pub fn finish(mut self) -> Result<Duration> {
        fs::write(&self.stop_file, "")?;
        self.shared.stop_producers.store(true, Relaxed);
        self.await_state(|_| {
            self.producers.iter().all(JoinHandle::is_finished) && self.java.text().ends_with("done\n")
        })?;
        let end = self.await_state(|now| now.read == now.written)?;
        self.shared.stop_consumer.store(true, Relaxed);
        self.consumer
            .take()
            .map(JoinHandle::join)
            .transpose()
            .map_err(|_| anyhow!("the consumer panicked"))?;
        self.progress()?;
        read_again(&self.settings, end.written).context("reading the topics again")?;
        Ok(end.longest_round)
    }

    fn await_state(&self, is_reached: impl Fn(&Progress) -> bool) -> Result<Progress> {
        eventually(Wait::from(TIMEOUT).every_ms(250).fail_fast(), || {
            let progress = self.progress()?;
            let expected = format!("the clients of {TOPICS:?} get past {progress:?}");
            require(is_reached(&progress), expected).map(|()| progress)
        })
    }

    fn progress(&self) -> Result<Progress> {
        if let Some(failure) = &*self.shared.failure.lock().expect("the lock is not poisoned") {
            bail!("a librdkafka client failed: {failure}");
        }
        let text = self.java.text();
        if let Some(at) = text.find("FAILED").or(text.find("error: ")) {
            bail!("a Java client failed: {}", &text[at..]);
        }
        let complete = &text[..text.rfind('\n').unwrap_or(0)];
        let numbers = |line: &str| {
            let words = line.strip_prefix("progress ")?.split(' ');
            <[u64; 5]>::try_from(words.filter_map(|word| word.parse().ok()).collect::<Vec<_>>()).ok()
        };
        let java = complete.lines().rev().find_map(numbers).unwrap_or_default();
        let Shared { written, read, longest_round_ms, .. } = &*self.shared;
        Ok(Progress {
            written: [written[0].load(Relaxed), written[1].load(Relaxed), java[0], java[1]],
            read: [read[0].load(Relaxed), read[1].load(Relaxed), java[2], java[3]],
            longest_round: Duration::from_millis(longest_round_ms.load(Relaxed).max(java[4])),
        })
    }
}

impl Drop for Workload {
    fn drop(&mut self) {
        self.shared.stop_producers.store(true, Relaxed);
        self.shared.stop_consumer.store(true, Relaxed);
    }
}

fn client(settings: &ClientSettings) -> ClientConfig {
    let mut config = ClientConfig::new();
    config.extend(settings.iter().cloned());
    config.set("reconnect.backoff.max.ms", "1000");
    config
}

/// Waits until each broker knows the others. If a Metadata response lacks a broker, librdkafka fails its requests to it.
fn await_brokers(settings: &ClientSettings) -> Result<()> {
    for address in client(settings).get("bootstrap.servers").context("no brokers")?.split(',') {
        eventually(Wait::secs(60), || {
            let admin: AdminClient<DefaultClientContext> =
                client(settings).set("bootstrap.servers", address).create()?;
            let known = admin.inner().fetch_metadata(None, TIMEOUT / 10)?.brokers().len();
            require(known >= 3, format!("{address} knows all brokers"))
        })?;
    }
    Ok(())
}

fn create_topics(settings: &ClientSettings) -> Result<()> {
    await_brokers(settings)?;
    let admin: AdminClient<DefaultClientContext> = client(settings).create()?;
    let topic =
        |name| NewTopic::new(name, PARTITIONS, TopicReplication::Fixed(3)).set("min.insync.replicas", "2");
    let (topics, options) = (TOPICS.map(topic), AdminOptions::new().operation_timeout(Some(TIMEOUT / 10)));
    for result in block_on(admin.create_topics(&topics, &options))? {
        result.map_err(|(topic, code)| anyhow!("cannot create {topic}: {code}"))?;
    }
    Ok(())
}

fn is_transactional(topic: usize) -> bool {
    topic % 2 == 1
}

fn produce(settings: &ClientSettings, shared: &Shared, topic: usize) -> Result<()> {
    let (mut config, timeout) = (client(settings), TIMEOUT.as_millis().to_string());
    config.set("enable.idempotence", "true").set("message.timeout.ms", &timeout);
    if is_transactional(topic) {
        config.set("transactional.id", TOPICS[topic]).set("transaction.timeout.ms", &timeout);
    }
    let producer: FutureProducer = config.create()?;
    if is_transactional(topic) {
        retry(|| producer.init_transactions(TIMEOUT))?;
    }
    for round in (1..).take_while(|_| !shared.stop_producers.load(Relaxed)) {
        let (started, value) = (Instant::now(), u64::to_string(&round));
        if is_transactional(topic) {
            producer.begin_transaction()?;
        }
        let record = |index| FutureRecord::<(), _>::to(TOPICS[topic]).partition(index).payload(&value);
        let sent =
            (0..PARTITIONS).map(|index| producer.send_result(record(index)).map_err(|(error, _)| error));
        for delivery in sent.collect::<KafkaResult<Vec<_>>>()? {
            block_on(delivery)?.map_err(|(error, _)| error).context(TOPICS[topic])?;
        }
        if is_transactional(topic) && round % ABORT_EVERY == 0 {
            retry(|| producer.abort_transaction(TIMEOUT))?;
        } else {
            if is_transactional(topic) {
                retry(|| producer.commit_transaction(TIMEOUT))?;
            }
            shared.written[topic].store(round, Relaxed);
        }
        // The first round also waits for the internal topics.
        if round > 1 {
            shared.longest_round_ms.fetch_max(u64::try_from(started.elapsed().as_millis())?, Relaxed);
        }
        std::thread::sleep(PAUSE);
    }
    Ok(())
}

/// Repeats a transactional call for as long as librdkafka asks the application to.
fn retry(call: impl Fn() -> KafkaResult<()>) -> KafkaResult<()> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        match call() {
            Err(KafkaError::Transaction(error)) if error.is_retriable() && Instant::now() < deadline => {}
            result => return result,
        }
    }
}

fn consumer(settings: &ClientSettings) -> KafkaResult<cluster::Member> {
    cluster::Member::new(
        client(settings)
            .set("group.id", TOPICS[0])
            .set("auto.offset.reset", "earliest")
            .set("isolation.level", "read_committed")
            .set("auto.commit.interval.ms", "1000"),
    )
}

fn consume(settings: &ClientSettings, shared: &Shared) -> Result<()> {
    let (consumer, mut positions) = (consumer(settings)?, Positions::default());
    consumer.subscribe(&TOPICS[..2])?;
    while !shared.stop_consumer.load(Relaxed) {
        positions.poll(&consumer)?;
        for (topic, read) in shared.read.iter().enumerate() {
            read.store(positions.last_round(topic), Relaxed);
        }
    }
    Ok(())
}

/// Checks that the topics still have exactly the rounds up to `written`.
fn read_again(settings: &ClientSettings, written: [u64; 4]) -> Result<()> {
    let mut settings = settings.clone();
    settings.push(("enable.auto.commit".to_owned(), "false".to_owned()));
    let (consumer, mut positions) = (consumer(&settings)?, Positions::default());
    let mut all = TopicPartitionList::new();
    TOPICS.iter().for_each(|topic| all.add_partition_range(topic, 0, PARTITIONS - 1));
    all.set_all_offsets(Offset::Beginning)?;
    consumer.assign(&all)?;
    let deadline = Instant::now() + TIMEOUT;
    while [0, 1, 2, 3].map(|topic| positions.last_round(topic)) != written {
        ensure!(Instant::now() < deadline, "read {:?}, but the last rounds are {written:?}", positions.0);
        positions.poll(&consumer)?;
    }
    Ok(())
}

/// The offset and the round of the last record, by topic and partition.
#[derive(Default)]
struct Positions(BTreeMap<(usize, i32), (i64, u64)>);

impl Positions {
    /// Reads one record, if there is one, and checks that it is the expected one.
    fn poll(&mut self, consumer: &BaseConsumer) -> Result<()> {
        let message = match consumer.poll(PAUSE) {
            Some(Ok(message)) => message,
            // librdkafka also reports each lost connection, which it restores itself.
            None | Some(Err(KafkaError::MessageConsumption(_))) => return Ok(()),
            Some(Err(error)) => return Err(error.into()),
        };
        let topic = TOPICS.iter().position(|name| *name == message.topic()).context("an unknown topic")?;
        let (offset, round) = self.0.entry((topic, message.partition())).or_insert((-1, 0));
        // After a rebalance, a group reads again from its committed offset.
        if message.offset() <= *offset {
            return Ok(());
        }
        let expected = *round + 1 + u64::from(is_transactional(topic) && (*round + 1) % ABORT_EVERY == 0);
        let found = String::from_utf8_lossy(message.payload().unwrap_or_default());
        let (name, partition) = (message.topic(), message.partition());
        (*offset, *round) = (message.offset(), expected);
        ensure!(found == expected.to_string(), "{name}-{partition} has {found} at {offset}, not {expected}");
        Ok(())
    }

    /// Returns the last round that was read from all partitions of `topic`.
    fn last_round(&self, topic: usize) -> u64 {
        let last = |partition| self.0.get(&(topic, partition)).map_or(0, |(_, round)| *round);
        (0..PARTITIONS).map(last).min().unwrap_or(0)
    }
}
