//! Closed-loop produce load: each connection keeps a fixed number of requests in flight until the work is
//! done.

use std::collections::VecDeque;
use std::io::{IoSlice, Write};
use std::ops::{AddAssign, Range};
use std::sync::Barrier;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use records::batch::BatchProducer;

use crate::load::frames::ProduceFrame;
use crate::load::idempotent::append_sequenced;
use crate::load::responses::ResponseBuffer;
use crate::load::stream::LoadStream;
use crate::load::transactional::{NEWER, TxnConnection};
use crate::server::BenchCluster;

/// The Java producer's default `max.in.flight.requests.per.connection`.
pub const IN_FLIGHT: usize = 5;

/// One connection and the requests that it sends in a loop.
#[derive(Clone, Debug)]
pub struct ProduceConnection {
    /// The leader's port.
    pub port: u16,
    /// The requests, sent round-robin.
    pub frames: Vec<ProduceFrame>,
}

/// The conditions that end a run.
#[derive(Clone, Copy, Debug, Default)]
pub struct RunBounds {
    /// Number of requests to send.
    pub requests: u64,
    /// Minimum duration, for which a fast server gets more requests.
    pub min_duration: Duration,
    /// Maximum duration.
    pub limit: Duration,
}

/// The rule by which a connection sends its next requests.
#[derive(Clone, Copy, Debug)]
pub enum Pipelining {
    /// Replaces each completed request at once, to keep [`IN_FLIGHT`] in flight.
    Continuous,
    /// Sends this many with one write, and waits for all their responses. The server then finds the same
    /// requests in each read, however slowly it runs.
    Bursts(usize),
}

/// The totals of a run.
#[derive(Debug, Default)]
pub struct RunTotals {
    /// Completed requests.
    pub requests: u64,
    /// Records in those requests.
    pub records: u64,
    /// Total size of their batches.
    pub bytes: u64,
    /// Time from the first request to the last response.
    pub seconds: f64,
    /// Server CPU time during the run.
    pub cpu_seconds: f64,
    /// For each Produce request, the time from the start of its write until its response.
    pub latencies: Vec<Duration>,
}

/// State shared by all connections.
struct ProduceProgress {
    remaining: AtomicI64,
    barrier: Barrier,
    bounds: RunBounds,
    pipelining: Pipelining,
}

/// The sending side of one connection.
struct RequestWriter<'a> {
    stream: LoadStream,
    frames: &'a [ProduceFrame],
    /// Set if the frames are idempotent. Each run has new producers, whose sequence numbers start at 0.
    producer: Option<BatchProducer>,
    sequenced: Vec<u8>,
    /// Set if the frames are transactional.
    transaction: Option<TxnConnection>,
}

impl RunBounds {
    /// Returns the bounds of a run that lasts `duration`.
    pub fn lasting(duration: Duration) -> Self {
        Self { requests: 0, min_duration: duration, limit: duration }
    }
}

impl RunTotals {
    /// Adds a completed Produce request.
    pub fn count(&mut self, frame: &ProduceFrame, latency: Duration) {
        self.requests += 1;
        self.records += frame.records;
        self.bytes += frame.batch_bytes;
        self.latencies.push(latency);
    }

    /// Returns the records per second.
    pub fn records_per_second(&self) -> f64 {
        self.records as f64 / self.seconds
    }

    /// Returns the completed requests per second.
    pub fn requests_per_second(&self) -> f64 {
        self.requests as f64 / self.seconds
    }

    /// Returns the server CPU time per request, in microseconds.
    pub fn cpu_micros_per_request(&self) -> f64 {
        self.cpu_seconds * 1e6 / self.requests as f64
    }

    /// Returns the server CPU time per GB of batches.
    pub fn cpu_seconds_per_gigabyte(&self) -> f64 {
        self.cpu_seconds * 1e9 / self.bytes as f64
    }
}

impl AddAssign for RunTotals {
    fn add_assign(&mut self, other: Self) {
        self.requests += other.requests;
        self.records += other.records;
        self.bytes += other.bytes;
        self.seconds += other.seconds;
        self.cpu_seconds += other.cpu_seconds;
        self.latencies.extend(other.latencies);
    }
}

/// Runs the load on all connections until `bounds` ends it.
pub fn drive(
    cluster: &BenchCluster<'_>,
    connections: &[ProduceConnection],
    bounds: RunBounds,
) -> Result<RunTotals> {
    drive_with(cluster, connections, bounds, Pipelining::Continuous)
}

/// Runs like [`drive`], with the given pipelining.
pub fn drive_with(
    cluster: &BenchCluster<'_>,
    connections: &[ProduceConnection],
    bounds: RunBounds,
    pipelining: Pipelining,
) -> Result<RunTotals> {
    let shared = &ProduceProgress {
        remaining: AtomicI64::new(i64::try_from(bounds.requests).unwrap_or(i64::MAX)),
        barrier: Barrier::new(connections.len() + 1),
        bounds,
        pipelining,
    };
    let writers = connections.iter().map(|connection| RequestWriter::connect(cluster, connection));
    let writers = writers.collect::<Result<Vec<_>>>()?;
    let mut totals = RunTotals::default();
    let cpu_before = cluster.cpu_seconds()?;
    std::thread::scope(|scope| -> Result<()> {
        let threads: Vec<_> =
            writers.into_iter().map(|writer| scope.spawn(move || run(writer, shared))).collect();
        // Read first, because this thread may not get a CPU for a while after the barrier.
        let start_time = Instant::now();
        shared.barrier.wait();
        for thread in threads {
            totals += thread.join().expect("a produce thread does not panic")?;
        }
        totals.seconds = start_time.elapsed().as_secs_f64();
        Ok(())
    })?;
    totals.cpu_seconds = cluster.cpu_seconds()? - cpu_before;
    ensure!(totals.requests > 0, "no request completed");
    Ok(totals)
}

fn run(mut writer: RequestWriter<'_>, shared: &ProduceProgress) -> Result<RunTotals> {
    let (mut responses, mut totals) = (ResponseBuffer::new(), RunTotals::default());
    let (mut sent, mut acknowledged, mut send_times) = (0, 0, VecDeque::new());
    shared.barrier.wait();
    let start_time = Instant::now();
    loop {
        let free = match shared.pipelining {
            Pipelining::Continuous => IN_FLIGHT - (sent - acknowledged),
            Pipelining::Bursts(size) if sent == acknowledged => size,
            Pipelining::Bursts(_) => 0,
        };
        let send_time = start_time.elapsed();
        let claimed = shared.claim_requests(free, send_time);
        send_times.extend(std::iter::repeat_n(send_time, claimed));
        writer.write(sent..sent + claimed)?;
        sent += claimed;
        if sent == acknowledged {
            if let Some(transaction) = writer.transaction.as_mut().filter(|_| sent > 0) {
                transaction.commit()?;
            }
            return Ok(totals);
        }
        responses.fill(&mut writer.stream)?;
        let receive_time = start_time.elapsed();
        while let Some(response) = responses.pop() {
            let send_time = send_times.pop_front().context("a response without a request")?;
            let frame = &writer.frames[acknowledged % writer.frames.len()];
            frame.check(response)?;
            acknowledged += 1;
            totals.count(frame, receive_time - send_time);
        }
    }
}

impl ProduceProgress {
    /// Claims up to `count` of the remaining requests, and returns the number to send.
    fn claim_requests(&self, count: usize, elapsed: Duration) -> usize {
        if elapsed >= self.bounds.limit {
            return 0;
        }
        let remaining = self.remaining.fetch_sub(count as i64, Ordering::Relaxed);
        if elapsed < self.bounds.min_duration { count } else { count.min(remaining.max(0) as usize) }
    }
}

impl<'a> RequestWriter<'a> {
    fn connect(cluster: &BenchCluster<'_>, connection: &'a ProduceConnection) -> Result<Self> {
        let (port, frames) = (connection.port, &connection.frames);
        let id = frames[0].transactional_id.as_deref();
        let transaction = id.map(|id| TxnConnection::begin(port, id, NEWER)).transpose()?;
        let producer = match &transaction {
            Some(transaction) => Some(transaction.producer),
            None => frames[0].is_idempotent.then(|| cluster.new_producer()).transpose()?,
        };
        Ok(Self { stream: cluster.dial(port)?, frames, producer, sequenced: Vec::new(), transaction })
    }

    /// Sends the requests with these numbers, with one write if the socket accepts it.
    fn write(&mut self, numbers: Range<usize>) -> Result<()> {
        let frame = |number: usize| &self.frames[number % self.frames.len()];
        if let Some(producer) = self.producer {
            self.sequenced.clear();
            for number in numbers {
                let repetition = (number / self.frames.len()) as u64;
                append_sequenced(frame(number), producer, repetition, &mut self.sequenced);
            }
            return Ok(self.stream.write_all(&self.sequenced)?);
        }
        let mut slices: Vec<IoSlice<'_>> = numbers.map(|number| IoSlice::new(&frame(number).bytes)).collect();
        let mut slices = slices.as_mut_slice();
        while !slices.is_empty() {
            let written = self.stream.write_vectored(slices)?;
            ensure!(written > 0, "the server stopped reading");
            IoSlice::advance_slices(&mut slices, written);
        }
        Ok(())
    }
}
