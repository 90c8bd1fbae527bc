//! Compares a mirror with MirrorMaker 2, between two Kastle clusters of one node each. Linux only.
//!
//! `cargo bench -p kastle-cluster --bench mirroring [-- plain|distant|partitions]`
//!
//! Each round copies a backlog to a new cluster, and then measures the lag under a steady load. CPU and memory are those of
//! the destination's broker, and of MirrorMaker if it runs.

mod copier;
mod delay;
mod usage;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use kastle_cluster::{Cluster, ClusterSpec, run};
use needs::wait::{Wait, block_on, eventually, require};
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::producer::{BaseProducer, BaseRecord};
use rdkafka::{ClientConfig, Message, Offset, TopicPartitionList};

use self::copier::{Copier, Product};

const ROUNDS: usize = 3;
const RECORD_BYTES: u64 = 1_000;
const BACKLOG_RECORDS: u64 = 2_000_000;
/// The parts of the backlog between which the throughput is measured. The rest is startup and JIT compilation.
const MEASURED: [f64; 2] = [0.3, 0.95];
const LOAD_RATE: u64 = 10_000;
const LOAD_TIME: Duration = Duration::from_secs(12);
/// The start of the load, in which no lag is sampled.
const LOAD_WARM_UP: Duration = Duration::from_secs(2);
const PROBE_INTERVAL: Duration = Duration::from_millis(10);
const WAIT: Wait = Wait::secs(600);
const SINGLE: &str = "offsets.topic.replication.factor=1\nlog.trash.retention.ms=0";
const COLUMNS: [&str; 6] = ["MB/s", "CPU s/GB", "memory MB", "lag p50 ms", "lag p99 ms", "load CPU %"];

/// The name, the partitions and the round-trip time in milliseconds. `probe` has another partition, and MirrorMaker creates all in
/// one request, which may have 10,000.
const SCENARIOS: [(&str, u32, u64); 3] = [("plain", 12, 0), ("distant", 12, 100), ("partitions", 9_999, 0)];

fn main() -> Result<()> {
    let selected = Vec::from_iter(std::env::args().skip(1).filter(|it| !it.starts_with('-')));
    println!(
        "{:26}{}",
        format!("median of {ROUNDS}"),
        String::from_iter(COLUMNS.map(|it| format!("{it:>12}")))
    );
    for (name, partitions, round_trip_ms) in SCENARIOS {
        if !selected.is_empty() && !selected.iter().any(|it| it == name) {
            continue;
        }
        let mut results = Product::ALL.map(|_| Vec::new());
        for round in 1..=ROUNDS {
            for (product, results) in Product::ALL.into_iter().zip(&mut results) {
                let result = measure(product, partitions, Duration::from_millis(round_trip_ms));
                let result = result.with_context(|| format!("{name}, {product:?}"))?;
                eprintln!("{name}, round {round} of {ROUNDS}, {product:?}: {result:.2?}");
                results.push(result);
            }
        }
        for (product, results) in Product::ALL.into_iter().zip(results) {
            let medians =
                (0..COLUMNS.len()).map(|column| quantile(results.iter().map(|it| it[column]).collect(), 0.5));
            println!(
                "{:26}{}",
                format!("{name}, {product:?}"),
                String::from_iter(medians.map(|it| format!("{it:>12.2}")))
            );
        }
    }
    Ok(())
}

fn measure(product: Product, partitions: u32, round_trip: Duration) -> Result<[f64; COLUMNS.len()]> {
    let (source, link) = delay::start_source(SINGLE, round_trip)?;
    let (local, theirs) = (Cluster::start(ClusterSpec::new(1).with(SINGLE))?, source.bootstrap());
    let kastle = |line: &str| run(&Vec::from_iter(line.split(' ').chain(["-b", &theirs])));
    kastle("topics create probe")?;
    kastle(&format!("topics create load --partitions {partitions}"))?;
    // The topics exist on both sides before the records, so that their creation is not measured.
    let copier = Copier::start(product, &link, &local)?;
    let mut probe = Probe::new(&theirs, &local.bootstrap())?;
    kastle(&format!("perf produce load --records {partitions} --record-size 1 --batch-size 100"))?;
    await_copy(&local, partitions.into())?;
    copier.suspend(|| {
        kastle(&format!("perf produce load --records {BACKLOG_RECORDS} --record-size {RECORD_BYTES}"))
    })?;
    let (bytes, before) = ((BACKLOG_RECORDS * RECORD_BYTES) as f64, copier.usage()?.written);
    let [first, last] = MEASURED.map(|part| {
        eventually(WAIT.every_ms(5), || {
            let usage = copier.usage()?;
            require(usage.written - before >= part * bytes, "the backlog is copied").map(|()| usage)
        })
    });
    let (first, last) = (first?, last?);
    await_copy(&local, BACKLOG_RECORDS + u64::from(partitions))?;
    let load = format!(
        "perf produce load --rate {LOAD_RATE} --duration {} --record-size {RECORD_BYTES}",
        LOAD_TIME.as_secs()
    );
    let (lags, loaded) = std::thread::scope(|scope| {
        let producer = scope.spawn(|| kastle(&load));
        std::thread::sleep(LOAD_WARM_UP);
        let start = copier.usage()?;
        let lags = probe.sample(LOAD_TIME - LOAD_WARM_UP)?;
        let end = copier.usage()?;
        producer.join().expect("the producer does not panic")?;
        anyhow::Ok((lags, (end.cpu - start.cpu) / (end.time - start.time).as_secs_f64()))
    })?;
    let gigabytes = (last.written - first.written) / 1e9;
    Ok([
        1e3 * gigabytes / (last.time - first.time).as_secs_f64(),
        (last.cpu - first.cpu) / gigabytes,
        copier.usage()?.peak_memory / 1e6,
        quantile(lags.clone(), 0.5),
        quantile(lags, 0.99),
        100.0 * loaded,
    ])
}

/// Waits until the copy of `load` has exactly this many records.
fn await_copy(local: &Cluster, records: u64) -> Result<()> {
    let mut client = local.client()?;
    eventually(WAIT.every_ms(250), || {
        let partitions = block_on(client::offsets::partitions_of(&mut client, &["load".to_owned()].into()))?;
        let ends = block_on(client::offsets::list(
            &mut client,
            partitions.into_keys(),
            client::offsets::LATEST,
            false,
        ))?;
        require(ends.values().sum::<i64>().unsigned_abs() == records, "all records are copied")
    })
}

/// Measures the time from sending a record to the source until it is read from the copy.
struct Probe {
    producer: BaseProducer,
    consumer: BaseConsumer,
    started: Instant,
}

impl Probe {
    /// Returns once a first record has arrived.
    fn new(source: &str, copy: &str) -> Result<Self> {
        let mut config = ClientConfig::new();
        config.set("log_level", "0").set("socket.nagle.disable", "true");
        let producer = config.clone().set("bootstrap.servers", source).set("linger.ms", "0").create()?;
        eventually(WAIT, || run(&["topics", "describe", "probe", "-b", copy]))?;
        let consumer: BaseConsumer = config
            .set("bootstrap.servers", copy)
            .set("group.id", "probe")
            .set("enable.auto.commit", "false")
            .create()?;
        let mut assignment = TopicPartitionList::new();
        assignment.add_partition_offset("probe", 0, Offset::Beginning)?;
        consumer.assign(&assignment)?;
        let mut probe = Self { producer, consumer, started: Instant::now() };
        probe.sample(PROBE_INTERVAL).map(|_| probe)
    }

    /// Returns the lag of each record in milliseconds.
    fn sample(&mut self, length: Duration) -> Result<Vec<f64>> {
        let (count, start) = (length.div_duration_f64(PROBE_INTERVAL) as u32, Instant::now());
        let (mut sent, mut lags) = (0, Vec::new());
        while lags.len() < count as usize {
            ensure!(start.elapsed() < Duration::from_secs(300), "a probe does not arrive");
            if sent < count && start.elapsed() >= sent * PROBE_INTERVAL {
                let time = self.started.elapsed().as_secs_f64().to_be_bytes();
                self.producer
                    .send(BaseRecord::<(), _>::to("probe").payload(&time))
                    .map_err(|(error, _)| error)?;
                self.producer.poll(Duration::ZERO);
                sent += 1;
            }
            if let Some(record) = self.consumer.poll(Duration::from_millis(2)).transpose()? {
                let time = f64::from_be_bytes(record.payload().unwrap_or_default().try_into()?);
                lags.push(1e3 * (self.started.elapsed().as_secs_f64() - time));
            }
        }
        Ok(lags)
    }
}

fn quantile(mut values: Vec<f64>, part: f64) -> f64 {
    values.sort_by(f64::total_cmp);
    values[(part * values.len() as f64) as usize]
}
