//! A librdkafka producer of numbered records, and a consumer in a group, which run on the topic `t` during moves.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use kastle_cluster::{Cluster, Member};
use needs::wait::{Wait, eventually, require};
use rdkafka::consumer::Consumer;
use rdkafka::producer::{
    BaseProducer, BaseRecord, DeliveryResult, Producer, ProducerContext, ThreadedProducer,
};
use rdkafka::{ClientConfig, ClientContext, Message};

const INTERVAL: Duration = Duration::from_millis(2);
const FLUSH_TIMEOUT: Duration = Duration::from_secs(120);

/// The running clients.
pub struct Traffic {
    acks: &'static str,
    shared: Arc<Shared>,
    producer: JoinHandle<Result<()>>,
    consumer: JoinHandle<Result<()>>,
}

#[derive(Default)]
struct Shared {
    is_moving: AtomicBool,
    stops_producer: AtomicBool,
    stops_consumer: AtomicBool,
    /// The acknowledged keys with their latencies, and whether they were sent during the moves.
    acked: Mutex<Vec<(String, Duration, bool)>>,
    errors: Mutex<Vec<String>>,
    consumed: Mutex<BTreeSet<String>>,
}

struct Recorder(Arc<Shared>);

impl ClientContext for Recorder {}

impl ProducerContext for Recorder {
    type DeliveryOpaque = Box<(String, Instant, bool)>;

    fn delivery(&self, result: &DeliveryResult<'_>, sent: Self::DeliveryOpaque) {
        let (key, sent_at, is_moving) = *sent;
        match result {
            Ok(_) => self.0.acked.lock().expect("no panic").push((key, sent_at.elapsed(), is_moving)),
            Err((error, _)) => self.0.errors.lock().expect("no panic").push(error.to_string()),
        }
    }
}

/// Produces `bytes` of records without keys, evenly to all partitions.
pub fn fill(cluster: &Cluster, topic: &str, bytes: u64) -> Result<()> {
    let producer: BaseProducer = config(cluster)
        .set("sticky.partitioning.linger.ms", "0")
        .set("enable.idempotence", "true")
        .create()?;
    let value = [b'x'; 10_000];
    for _ in 0..bytes / value.len() as u64 {
        producer.send(BaseRecord::<(), _>::to(topic).payload(&value[..])).map_err(|(error, _)| error)?;
    }
    Ok(producer.flush(FLUSH_TIMEOUT)?)
}

fn config(cluster: &Cluster) -> ClientConfig {
    ClientConfig::new().set("bootstrap.servers", cluster.bootstrap()).set("log_level", "0").clone()
}

impl Traffic {
    /// Starts the clients, and waits until a record has arrived.
    pub fn start(cluster: &Cluster, acks: &'static str) -> Result<Self> {
        let shared = Arc::<Shared>::default();
        let producer = config(cluster)
            .set("acks", acks)
            .set("linger.ms", "1")
            .create_with_context(Recorder(shared.clone()))?;
        let consumer = consumer(cluster, &format!("live-{acks}"))?;
        let (producing, consuming) = (shared.clone(), shared.clone());
        let traffic = Self {
            acks,
            producer: thread::spawn(move || produce(&producer, acks, &producing)),
            consumer: thread::spawn(move || consume(&consumer, &consuming)),
            shared,
        };
        eventually(Wait::secs(60), || {
            require(!traffic.shared.consumed.lock().expect("no panic").is_empty(), "a record")
        })?;
        Ok(traffic)
    }

    /// Counts all further latencies as during the moves.
    pub fn begin_moves(&self) {
        self.shared.is_moving.store(true, Ordering::Relaxed);
    }

    /// Stops the clients. Checks that no write failed, and that the consumer and a new one get every acknowledged record.
    pub fn finish(self, cluster: &Cluster, scenario: &str) -> Result<()> {
        let Self { acks, shared, producer, consumer } = self;
        shared.stops_producer.store(true, Ordering::Relaxed);
        join(producer)?;
        let (acked, errors) =
            (shared.acked.lock().expect("no panic"), shared.errors.lock().expect("no panic"));
        ensure!(errors.is_empty(), "{} writes failed: {}", errors.len(), errors[0]);
        let (again, rereader) =
            (Arc::<Shared>::default(), self::consumer(cluster, &format!("again-{acks}"))?);
        let reading = again.clone();
        for (state, thread) in
            [(&shared, consumer), (&again, thread::spawn(move || consume(&rereader, &reading)))]
        {
            eventually(Wait::secs(90).every_ms(200), || {
                let consumed = state.consumed.lock().expect("no panic");
                let missing = acked.iter().find(|(key, ..)| !consumed.contains(key));
                require(missing.is_none(), format!("the record {missing:?}"))
            })?;
            state.stops_consumer.store(true, Ordering::Relaxed);
            join(thread)?;
        }
        let [before, during] = [false, true].map(|is_moving| {
            let mut latencies = Vec::from_iter(acked.iter().filter(|it| it.2 == is_moving).map(|it| it.1));
            latencies.sort_unstable();
            latencies.get(latencies.len() * 99 / 100).copied().unwrap_or_default()
        });
        println!(
            "{scenario}, acks={acks}: {} records, p99 {before:.1?} before and {during:.1?} during the moves",
            acked.len()
        );
        Ok(())
    }
}

fn join(thread: JoinHandle<Result<()>>) -> Result<()> {
    thread.join().map_err(|_| anyhow!("a client panicked"))?
}

fn produce(producer: &ThreadedProducer<Recorder>, acks: &str, shared: &Shared) -> Result<()> {
    // The first requests also connect and fetch metadata.
    producer.client().fetch_metadata(Some("t"), FLUSH_TIMEOUT)?;
    for number in (0..u64::MAX).take_while(|_| !shared.stops_producer.load(Ordering::Relaxed)) {
        let key = format!("{acks}-{number}");
        let sent = Box::new((key.clone(), Instant::now(), shared.is_moving.load(Ordering::Relaxed)));
        producer
            .send(BaseRecord::with_opaque_to("t", sent).key(&key).payload(&[b'x'; 100][..]))
            .map_err(|(error, _)| error)?;
        thread::sleep(INTERVAL);
    }
    Ok(producer.flush(FLUSH_TIMEOUT)?)
}

fn consumer(cluster: &Cluster, group: &str) -> Result<Member> {
    let consumer = Member::new(config(cluster).set("group.id", group).set("auto.offset.reset", "earliest"))?;
    consumer.subscribe(&["t"])?;
    Ok(consumer)
}

fn consume(consumer: &Member, shared: &Shared) -> Result<()> {
    while !shared.stops_consumer.load(Ordering::Relaxed) {
        if let Some(Ok(record)) = consumer.poll(Duration::from_millis(100))
            && let Some(key) = record.key()
        {
            shared.consumed.lock().expect("no panic").insert(String::from_utf8(key.to_vec())?);
        }
    }
    Ok(())
}
