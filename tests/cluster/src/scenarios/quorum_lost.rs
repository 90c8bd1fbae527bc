//! Loses the metadata quorum for a while, in a cluster with dedicated controllers.
//!
//! All controllers but one are killed. Records are continuously produced with `acks=all` and read back, and
//! no metadata change may be acknowledged. Then the controllers are restarted.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use client::Destination;
use needs::wait::{Wait, block_on, eventually, require};
use rdkafka::config::ClientConfig;
use rdkafka::consumer::BaseConsumer;
use rdkafka::message::Message;
use rdkafka::producer::{FutureProducer, FutureRecord};
use wire::messages::create_topics_request::CreatableTopic;
use wire::messages::{CreateTopicsRequest, topic};

use crate::cluster::{Cluster, ClusterSpec};
use crate::scenarios::reader::reader;

const TOPIC: &str = "going-on";
const PARTITIONS: i32 = 3;
const CONTROLLERS: i32 = 3;
/// Timeout of a metadata change.
const CHANGE_TIMEOUT_MS: i32 = 2_000;
/// Time limit for the response to it.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);
/// Time limit for one record, with or without a quorum.
const RECORD_TIMEOUT: Duration = Duration::from_secs(30);
/// Time limit for the quorum to recover.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);

/// Parameters of a run.
#[derive(Clone, Copy, Debug)]
pub struct QuorumLostParams {
    /// Number of outages.
    pub rounds: usize,
    /// Duration of each outage.
    pub outage: Duration,
}

/// Result of one round.
#[derive(Clone, Copy, Debug)]
pub struct QuorumLostOutcome {
    /// Records that were written and read while there was no quorum.
    pub records: u64,
    /// The highest end-to-end latency of a record.
    pub slowest: Duration,
    /// Metadata changes attempted during the outage, none of which was acknowledged.
    pub rejected: u64,
    /// Time from restarting the controllers until a topic was created.
    pub recovery_time: Duration,
}

/// Runs all rounds on one cluster. The active controller survives in even rounds and is killed in odd ones.
pub fn run(params: QuorumLostParams) -> Result<Vec<QuorumLostOutcome>> {
    let mut cluster = Cluster::start(ClusterSpec::new(3).with_controllers(CONTROLLERS))?;
    ensure!(create(&cluster, TOPIC)?, "{TOPIC} was not created");
    let clients = Clients::new(&cluster.bootstrap())?;
    // An idempotent producer needs a producer ID first, and those are allocated by the controller.
    clients.round_trip(0)?;
    (0..params.rounds).map(|round| run_round(&mut cluster, &clients, round, params.outage)).collect()
}

fn run_round(
    cluster: &mut Cluster,
    clients: &Clients,
    round: usize,
    outage: Duration,
) -> Result<QuorumLostOutcome> {
    let active = block_on(cluster.controller())?;
    let first = cluster.brokers().len() as i32 + 1;
    let survivor = if round.is_multiple_of(2) { active } else { first + (active - first + 1) % CONTROLLERS };
    let (round_trips, stop) = (AtomicU64::new(0), AtomicBool::new(false));
    std::thread::scope(|scope| {
        let traffic = scope.spawn(|| clients.run_round_trips(&round_trips, &stop));
        let outcome = (|| {
            for id in (first..first + CONTROLLERS).filter(|&id| id != survivor) {
                cluster.node(id).kill()?;
            }
            let before = round_trips.load(Ordering::Relaxed);
            let rejected = expect_changes_to_fail(cluster, round, outage)?;
            let records = round_trips.load(Ordering::Relaxed) - before;
            let recovery_time = restore_quorum(cluster, round)?;
            anyhow::Ok(QuorumLostOutcome { records, slowest: Duration::ZERO, rejected, recovery_time })
        })();
        stop.store(true, Ordering::Relaxed);
        let slowest = traffic.join().map_err(|_| anyhow::anyhow!("the writer panicked"))??;
        Ok(QuorumLostOutcome { slowest, ..outcome? })
    })
}

/// Tries to create topics for the duration of the outage. Returns the number of attempts, all of which must
/// fail.
fn expect_changes_to_fail(cluster: &Cluster, round: usize, outage: Duration) -> Result<u64> {
    let start = Instant::now();
    let mut rejected = 0;
    while start.elapsed() < outage {
        let name = format!("never-{round}-{rejected}");
        ensure!(!create(cluster, &name)?, "{name} was created without a quorum");
        rejected += 1;
    }
    Ok(rejected)
}

fn restore_quorum(cluster: &mut Cluster, round: usize) -> Result<Duration> {
    let start = Instant::now();
    cluster.spawn_all()?;
    eventually(Wait::from(RECOVERY_TIMEOUT).every_ms(0).fail_fast(), || {
        require(create(cluster, &format!("again-{round}"))?, "the restarted controllers create a topic")
    })?;
    Ok(start.elapsed())
}

/// Sends CreateTopics with a short timeout, and returns whether it succeeded. A broker must respond in any case.
pub(super) fn create(cluster: &Cluster, name: &str) -> Result<bool> {
    let created = CreatableTopic::default()
        .with_name(topic(name))
        .with_num_partitions(PARTITIONS)
        .with_replication_factor(-1);
    let request =
        CreateTopicsRequest::default().with_topics(vec![created]).with_timeout_ms(CHANGE_TIMEOUT_MS);
    let response =
        block_on(cluster.client()?.with_request_timeout(RESPONSE_TIMEOUT).call(Destination::Any, request))?;
    Ok(response.topics.iter().all(|topic| topic.error_code == 0))
}

struct Clients {
    producer: FutureProducer,
    consumer: BaseConsumer,
}

impl Clients {
    fn new(bootstrap: &str) -> Result<Self> {
        let producer = ClientConfig::new()
            .set("bootstrap.servers", bootstrap)
            .set("enable.idempotence", "true")
            .set("linger.ms", "0")
            .set("message.timeout.ms", RECORD_TIMEOUT.as_millis().to_string())
            .create()?;
        Ok(Self { producer, consumer: reader(bootstrap, TOPIC, PARTITIONS)? })
    }

    /// Produces and reads back one record at a time until `stop` is set. Returns the highest latency.
    fn run_round_trips(&self, round_trips: &AtomicU64, stop: &AtomicBool) -> Result<Duration> {
        let mut slowest = Duration::ZERO;
        while !stop.load(Ordering::Relaxed) {
            let start = Instant::now();
            self.round_trip(round_trips.load(Ordering::Relaxed) as i32 % PARTITIONS)?;
            slowest = slowest.max(start.elapsed());
            round_trips.fetch_add(1, Ordering::Relaxed);
        }
        Ok(slowest)
    }

    fn round_trip(&self, partition: i32) -> Result<()> {
        let record = FutureRecord::<(), _>::to(TOPIC).partition(partition).payload("on and on");
        let delivered = block_on(self.producer.send(record, RECORD_TIMEOUT)).map_err(|(reason, _)| reason);
        let written = delivered.context("cannot produce a record")?;
        loop {
            let read = self.consumer.poll(RECORD_TIMEOUT).context("timed out waiting for a record")?;
            match read {
                Ok(read) if (read.partition(), read.offset()) == (written.partition, written.offset) => {
                    return Ok(());
                }
                Ok(_) | Err(rdkafka::error::KafkaError::PartitionEOF(_)) => {}
                Err(error) => return Err(error).context("cannot consume a record"),
            }
        }
    }
}
