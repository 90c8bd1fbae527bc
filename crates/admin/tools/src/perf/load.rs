//! Generates the records of `perf produce` and `perf latency`, on one thread per producer.
//!
//! At a fixed rate, a record's latency is measured from the time at which it was due, not from when it was sent. A
//! stalled broker therefore shows in the latency of every record that it delayed.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use client::produce::{Batch, Sender, SenderOptions};
use client::{ClusterClient, TopicLeaders};
use futures_util::FutureExt;
use locks::{Mutex, MutexGuard};
use model::Timestamp;
use net::{Clock, SystemClock};
use record_formats::time;
use records::batch::NewRecord;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::connection::run_with_existing_client;
use crate::failure::{CommandResult, Failure, print_note};
use crate::interrupt::Interrupt;
use crate::perf::report::{LimitArguments, Measurements};
use crate::produce::options;
use crate::size;

/// The header with the run's id and the time at which the record was due.
const MARK_HEADER: &[u8] = b"kastle-perf";
/// The largest record or batch, which is above any practical `max.message.bytes`.
const BYTES_MAX: u64 = 64 << 20;
/// The limits of one round of requests.
const ROUND_BATCHES_MAX: usize = 16;
const ROUND_BYTES: usize = 4 << 20;
/// The size of a record without its value.
const RECORD_OVERHEAD_BYTES: usize = 10;
/// Values start within this many random bytes, which is more than the window of the usual codecs.
const POOL_BYTES: usize = 4 << 20;
/// The longest sleep, after which a producer checks whether it must stop.
const SLEEP_MAX: Duration = Duration::from_millis(100);
/// The time after the end of a run in which the records that were due before it are still sent.
const OVERTIME: Duration = Duration::from_secs(1);
/// The share of the requested rate below which the report says that it was missed.
const RATE_SHARE_MIN: f64 = 0.9;

/// The records to generate.
#[derive(Clone, Copy)]
pub struct Load {
    pub limits: LimitArguments,
    /// Records per second, or `None` for as many as possible.
    pub rate: Option<f64>,
    pub record_bytes: usize,
    pub batch_bytes: usize,
    pub sender: SenderOptions,
    /// Marks the records, so that a consumer can measure their latency.
    pub marker: Option<Marker>,
}

/// Writes a record's due time into a header, and reads it back.
#[derive(Clone, Copy)]
pub struct Marker {
    pub run_id: [u8; 16],
    pub origin: Instant,
}

/// The running producers. They stop when this is dropped.
pub struct Producers {
    shared: Arc<SharedState>,
    threads: Vec<JoinHandle<CommandResult>>,
}

struct SharedState {
    measured: Mutex<Measurements>,
    must_stop: AtomicBool,
    interrupt: Interrupt,
}

/// The state of one producer.
struct Generator {
    load: Load,
    partitions: Vec<i32>,
    next_partition: usize,
    /// Random capital letters, like the payload of Kafka's tool, so that compression ratios are comparable.
    pool: Vec<u8>,
    start: Instant,
    generated: u64,
}

/// Parses the size of a record or a batch.
pub fn parse_size(text: &str) -> Result<usize, String> {
    let bytes = config::units::parse_bytes(text)?;
    if bytes > BYTES_MAX { Err("the maximum is 64MiB".to_owned()) } else { Ok(bytes as usize) }
}

/// Parses records per second. Kafka's -1 and 0 mean no limit.
pub fn parse_rate(text: &str) -> Result<f64, String> {
    let rate = text
        .trim_end_matches("/s")
        .parse::<f64>()
        .ok()
        .filter(|rate| *rate == -1.0 || *rate == 0.0 || (0.001..1e12).contains(rate));
    rate.ok_or_else(|| "expected a number of records per second".to_owned())
}

impl Load {
    /// Describes the amount of data for a question or a dry run.
    pub fn describe(&self) -> String {
        let each = size::text(self.record_bytes as u64);
        match self.expected_records() {
            Some(count) => format!(
                "{count} records of {each} ({})",
                size::text(count.saturating_mul(self.record_bytes as u64))
            ),
            None => format!(
                "records of {each} for {}",
                time::format_duration(self.limits.duration.unwrap_or_default())
            ),
        }
    }

    pub fn expected_records(&self) -> Option<u64> {
        let by_rate = self
            .rate
            .zip(self.limits.duration)
            .map(|(rate, duration)| (rate * duration.as_secs_f64()).ceil() as u64);
        self.limits.records.into_iter().chain(by_rate).min()
    }

    /// Says so if a run of at least a second missed its rate.
    pub fn note_missed_rate(&self, measured: &Measurements) {
        let achieved = measured.records_per_second();
        if let Some(rate) =
            self.rate.filter(|rate| achieved < rate * RATE_SHARE_MIN && measured.records as f64 >= *rate)
        {
            print_note(format_args!(
                "reached {achieved:.0} of {rate} records/s; the latencies include the wait to be sent"
            ));
        }
    }

    /// Returns the part of the load for one of `count` producers.
    fn share(mut self, index: u64, count: u64) -> Self {
        self.limits.records =
            self.expected_records().map(|records| records / count + u64::from(index < records % count));
        Self { rate: self.rate.map(|rate| rate / count as f64), ..self }
    }

    /// Returns the time between the first record and record `index` at the fixed rate.
    fn delay(&self, index: u64) -> Duration {
        self.rate.map_or(Duration::ZERO, |rate| Duration::from_secs_f64(index as f64 / rate))
    }
}

impl Marker {
    /// Returns the time at which the record with this header was due, if it belongs to this run.
    pub fn read(&self, key: &[u8], value: Option<&[u8]>) -> Option<Instant> {
        let micros = value.filter(|_| key == MARK_HEADER)?.strip_prefix(&self.run_id)?;
        self.origin.checked_add(Duration::from_micros(u64::from_be_bytes(micros.try_into().ok()?)))
    }

    fn write(&self, due: Instant) -> Vec<u8> {
        [&self.run_id[..], &((due - self.origin).as_micros() as u64).to_be_bytes()].concat()
    }
}

impl Producers {
    pub fn start(
        cluster: &ClusterClient,
        topic: (&str, &TopicLeaders),
        load: Load,
        count: u64,
        interrupt: &Interrupt,
    ) -> Self {
        let (measured, must_stop) = Default::default();
        let shared = Arc::new(SharedState { measured, must_stop, interrupt: interrupt.clone() });
        let spawn = |index| {
            let (cluster, name, leaders, shared) =
                (cluster.fork(), topic.0.to_owned(), topic.1.clone(), shared.clone());
            tokio::task::spawn_blocking(move || {
                let outcome = run_with_existing_client(cluster, async |cluster| {
                    let partitions = leaders.leaders.keys().copied().collect();
                    let sender = Sender::start(cluster, &name, leaders, load.sender).await?;
                    Generator::new(load.share(index, count), partitions, index).run(sender, &shared).await
                });
                shared.must_stop.fetch_or(outcome.is_err(), Ordering::Relaxed);
                outcome
            })
        };
        let threads = (0..count).map(spawn).collect();
        Self { shared, threads }
    }

    /// Returns the records that were acknowledged so far.
    pub fn measured(&self) -> Measurements {
        self.shared.measured().clone()
    }

    /// Returns whether all producers have finished, or the failure of one.
    pub async fn have_finished(&mut self) -> CommandResult<bool> {
        while let Some(at) = self.threads.iter().position(JoinHandle::is_finished) {
            self.threads
                .swap_remove(at)
                .await
                .map_err(|error| Failure::rejected(format!("a producer failed: {error}")))??;
        }
        Ok(self.threads.is_empty())
    }
}

impl Drop for Producers {
    fn drop(&mut self) {
        self.shared.must_stop.store(true, Ordering::Relaxed);
    }
}

impl SharedState {
    fn measured(&self) -> MutexGuard<'_, Measurements> {
        self.measured.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Generator {
    fn new(load: Load, partitions: Vec<i32>, index: u64) -> Self {
        let needed =
            load.limits.records.map_or(u64::MAX, |records| records.saturating_mul(load.record_bytes as u64));
        let mut state = index;
        let letters = std::iter::repeat_with(|| {
            // Knuth's linear congruential generator.
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            b'A' + ((state >> 33) % 26) as u8
        });
        let pool = letters.take(needed.min(POOL_BYTES as u64) as usize + load.record_bytes).collect();
        Self { load, partitions, next_partition: index as usize, pool, start: Instant::now(), generated: 0 }
    }

    async fn run(mut self, mut sender: Sender, shared: &SharedState) -> CommandResult {
        sender.connect().await;
        self.start = Instant::now();
        let records = self.load.limits.records.unwrap_or(u64::MAX);
        let overtime = if self.load.rate.is_some() { OVERTIME } else { Duration::ZERO };
        let duration =
            self.load.limits.duration.map_or(Duration::MAX, |duration| duration.saturating_add(overtime));
        let must_stop = || shared.must_stop.load(Ordering::Relaxed) || shared.interrupt.has_occurred();
        while self.generated < records && self.start.elapsed() < duration && !must_stop() {
            let elapsed = self.start.elapsed();
            let due =
                self.load.rate.map_or(records, |rate| records.min((elapsed.as_secs_f64() * rate) as u64 + 1));
            if due > self.generated {
                sender.send(self.round(due)).await?;
            } else {
                // The runtime's timers have a resolution of 1 ms, which would add to every latency.
                let wait = self.load.delay(self.generated).saturating_sub(elapsed).min(SLEEP_MAX);
                sender
                    .run_until(tokio::task::spawn_blocking(move || std::thread::sleep(wait)).map(drop))
                    .await?;
            }
            self.measure(&mut sender, shared);
        }
        options::finish(&mut sender).await?;
        self.measure(&mut sender, shared);
        Ok(())
    }

    /// Returns batches for the next partitions, with records up to number `due`.
    fn round(&mut self, due: u64) -> Vec<Batch> {
        let Load { record_bytes, batch_bytes, rate, marker, .. } = self.load;
        let per_batch = (batch_bytes / (record_bytes + RECORD_OVERHEAD_BYTES)).max(1) as u64;
        let timestamp: Timestamp = SystemClock::new().wall();
        let (mut batches, mut bytes) = (Vec::new(), 0);
        while self.generated < due
            && batches.len() < self.partitions.len().min(ROUND_BATCHES_MAX)
            && bytes < ROUND_BYTES
        {
            let created =
                if rate.is_some() { self.start + self.load.delay(self.generated) } else { Instant::now() };
            let mut batch = Batch::new(self.partitions[self.next_partition % self.partitions.len()], created);
            let end = due.min(self.generated + per_batch);
            for index in self.generated..end {
                let value =
                    &self.pool[(index as usize).wrapping_mul(record_bytes) % POOL_BYTES..][..record_bytes];
                let mark = marker.map(|marker| marker.write(self.start + self.load.delay(index)));
                let header = mark.as_deref().map(|mark| (MARK_HEADER, Some(mark)));
                batch.records.push(&NewRecord {
                    timestamp,
                    key: None,
                    value: Some(value),
                    headers: header.as_slice(),
                });
            }
            (self.generated, self.next_partition) = (end, self.next_partition + 1);
            bytes += batch.records.size_bytes();
            batches.push(batch);
        }
        batches
    }

    fn measure(&self, sender: &mut Sender, shared: &SharedState) {
        let mut measured = shared.measured();
        for batch in sender.take_acknowledged() {
            measured.records += batch.count;
            measured.bytes += batch.count * self.load.record_bytes as u64;
            if self.load.rate.is_none() {
                measured.add_latency(batch.created, batch.at, batch.count);
                continue;
            }
            (0..batch.count)
                .for_each(|index| measured.add_latency(batch.created + self.load.delay(index), batch.at, 1));
        }
    }
}
