//! A librdkafka producer in this process.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::producer::{BaseRecord, DeliveryResult, Producer, ProducerContext, ThreadedProducer};
use rdkafka::{ClientConfig, ClientContext};

use crate::load::latencies::Latencies;
use crate::report::Measurement;
use crate::scenario::clients::{ClientRun, TOPIC, stored_records};
use crate::scenario::{Scale, warm_up};
use crate::server::BenchCluster;

/// Time limit for the outstanding acknowledgements at the end of a run.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(60);
/// Pause while the client's queue is full, or while acknowledgements are outstanding.
const BACKOFF: Duration = Duration::from_millis(1);

/// Collects the delivery reports. Each record carries its send time, in microseconds since `start_time`.
struct DeliveryReports {
    start_time: Instant,
    latencies: Mutex<Vec<Duration>>,
    first_error: Mutex<Option<KafkaError>>,
}

/// Warms up and measures one producer.
pub fn measure(cluster: &mut BenchCluster<'_>, port: u16, scale: &Scale) -> Result<ClientRun> {
    let reports = DeliveryReports {
        start_time: Instant::now(),
        latencies: Mutex::default(),
        first_error: Mutex::default(),
    };
    let producer: ThreadedProducer<DeliveryReports> = ClientConfig::new()
        .set("bootstrap.servers", format!("127.0.0.1:{port}"))
        // This implies `acks=all`, and is the Java client's default.
        .set("enable.idempotence", "true")
        .create_with_context(reports)?;
    let mut value = vec![0; scale.value_bytes];
    fastrand::Rng::with_seed(5).fill(&mut value);
    warm_up::until_steady(cluster, scale, |cluster, window| {
        produce(cluster, &producer, &value, window).map(|run| run.records as f64 / run.seconds)
    })?;
    rustix::fs::sync();
    let before = stored_records(cluster)?;
    let run = produce(cluster, &producer, &value, 2 * scale.min_duration())?;
    let stored = stored_records(cluster)? - before;
    ensure!(stored == run.records, "the server stored {stored} records, but acknowledged {}", run.records);
    Ok(run)
}

/// Sends records for `duration`, and waits for their acknowledgements.
fn produce(
    cluster: &BenchCluster<'_>,
    producer: &ThreadedProducer<DeliveryReports>,
    value: &[u8],
    duration: Duration,
) -> Result<ClientRun> {
    let reports = producer.context();
    let (cpu_before, start) = (cluster.cpu_seconds()?, reports.start_time.elapsed());
    let (mut now, mut sent) = (start, 0);
    while now < start + duration {
        let record = BaseRecord::<(), _, _>::with_opaque_to(TOPIC, now.as_micros() as usize).payload(value);
        match producer.send(record) {
            Ok(()) => sent += 1,
            Err((KafkaError::MessageProduction(RDKafkaErrorCode::QueueFull), _)) => {
                std::thread::sleep(BACKOFF)
            }
            Err((error, _)) => bail!("librdkafka cannot send a record: {error}"),
        }
        now = reports.start_time.elapsed();
    }
    let latencies = reports.take(sent)?;
    Ok(ClientRun {
        records: sent as u64,
        seconds: (reports.start_time.elapsed() - start).as_secs_f64(),
        cpu_seconds: cluster.cpu_seconds()? - cpu_before,
        latencies: vec![Measurement::new("p99 ms", Latencies::new(latencies).percentile_ms(0.99))],
    })
}

impl DeliveryReports {
    /// Waits for `count` reports, and removes their latencies. `Producer::flush` would wait in steps of 100 ms.
    fn take(&self, count: usize) -> Result<Vec<Duration>> {
        let latencies = || self.latencies.lock().expect("the lock is not poisoned");
        let deadline = Instant::now() + DELIVERY_TIMEOUT;
        while latencies().len() < count {
            ensure!(Instant::now() < deadline, "records are not acknowledged after {DELIVERY_TIMEOUT:?}");
            std::thread::sleep(BACKOFF);
        }
        match self.first_error.lock().expect("the lock is not poisoned").take() {
            Some(error) => Err(error).context("librdkafka cannot deliver a record"),
            None => Ok(std::mem::take(&mut latencies())),
        }
    }
}

impl ClientContext for DeliveryReports {}

impl ProducerContext for DeliveryReports {
    type DeliveryOpaque = usize;

    fn delivery(&self, result: &DeliveryResult<'_>, sent_micros: usize) {
        if let Err((error, _)) = result {
            self.first_error.lock().expect("the lock is not poisoned").get_or_insert_with(|| error.clone());
        }
        let latency = self.start_time.elapsed().saturating_sub(Duration::from_micros(sent_micros as u64));
        self.latencies.lock().expect("the lock is not poisoned").push(latency);
    }
}
