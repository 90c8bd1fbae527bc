//! Open-loop produce load on several connections, with the latency of each acknowledgement.
//!
//! Latency is measured from when a request was due, and requests are sent regardless of outstanding responses,
//! which avoids coordinated omission. One thread serves all connections, and sends all due requests of a
//! connection with one write, because it shares the CPUs with the servers.

use std::io::{ErrorKind, Write};
use std::net::TcpStream;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use crate::load::frames::ProduceFrame;
use crate::load::latencies::Latencies;
use crate::load::produce::ProduceConnection;
use crate::load::responses::ResponseBuffer;
use crate::load::schedule::Schedule;
use crate::load::stream::dial;
use crate::server::BenchCluster;

/// Time limit for the next response after the last request was due.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(60);
/// Time for the servers to accept the connections before the first request is due.
const START_DELAY: Duration = Duration::from_millis(50);

/// The result of a run.
pub struct OpenLoopRun {
    /// Server CPU time per request, in microseconds.
    pub cpu_micros: f64,
    start_time: Instant,
    schedule: Schedule,
    /// For each request in order, the time from when it was due until its response.
    latencies: Vec<Duration>,
    /// For each request in order, the part of that time before the generator sent it.
    send_delays: Vec<Duration>,
}

/// The state of one connection. Of `n` connections, number `c` sends requests `c`, `c + n`, and so on.
struct OpenLoopConnection<'a> {
    stream: &'a TcpStream,
    frames: &'a [ProduceFrame],
    /// Due requests that the socket has not accepted completely. The schedule bounds their size.
    unsent: Vec<u8>,
    unsent_start: usize,
    queued: usize,
    acknowledged: usize,
    responses: ResponseBuffer,
}

impl OpenLoopRun {
    /// Returns the completed requests per second, which is below the scheduled rate if a backlog built up.
    pub fn per_second(&self) -> f64 {
        let last_latency = self.latencies.last().copied().unwrap_or_default();
        self.latencies.len() as f64 / (self.schedule.due(self.latencies.len()) + last_latency).as_secs_f64()
    }

    /// Returns the latencies of all requests.
    pub fn latencies(&self) -> Latencies {
        Latencies::new(self.latencies.clone())
    }

    /// Returns the latencies of the requests that were due during `period`.
    pub fn latencies_during(&self, period: Range<Instant>) -> Latencies {
        let count = |time: Instant| {
            self.schedule.due_by(time.saturating_duration_since(self.start_time)).min(self.latencies.len())
        };
        Latencies::new(self.latencies[count(period.start)..count(period.end)].to_vec())
    }

    /// Returns how late the generator sent the requests, mostly because it waited for a CPU.
    pub fn send_delays(&self) -> Latencies {
        Latencies::new(self.send_delays.clone())
    }
}

/// Sends all requests of `schedule` in plaintext, and waits for their responses.
pub fn drive(
    cluster: &BenchCluster<'_>,
    connections: &[ProduceConnection],
    schedule: Schedule,
) -> Result<OpenLoopRun> {
    drive_until(cluster, connections, schedule, &AtomicBool::new(false))
}

/// Runs like [`drive`], but sends no more requests once `stop` is set.
pub fn drive_until(
    cluster: &BenchCluster<'_>,
    connections: &[ProduceConnection],
    schedule: Schedule,
    stop: &AtomicBool,
) -> Result<OpenLoopRun> {
    let streams = connections.iter().map(|connection| dial(connection.port)).collect::<Result<Vec<_>>>()?;
    streams.iter().try_for_each(|stream| stream.set_nonblocking(true))?;
    let mut connections: Vec<OpenLoopConnection<'_>> = connections
        .iter()
        .zip(&streams)
        .map(|(connection, stream)| OpenLoopConnection::new(stream, &connection.frames))
        .collect();
    std::thread::sleep(START_DELAY);
    let cpu_before = cluster.cpu_seconds()?;
    // The run has its own thread, because servers that this thread starts later would inherit its timer slack.
    let mut result = std::thread::scope(|scope| {
        scope.spawn(|| run(&mut connections, schedule, stop)).join().expect("the generator does not panic")
    })?;
    result.cpu_micros = (cluster.cpu_seconds()? - cpu_before) * 1e6 / result.latencies.len() as f64;
    Ok(result)
}

fn run(
    connections: &mut [OpenLoopConnection<'_>],
    schedule: Schedule,
    stop: &AtomicBool,
) -> Result<OpenLoopRun> {
    // The default timer slack of 50 µs would be a large part of the latency.
    crate::os::minimize_timer_slack()?;
    let (count, mut total) = (connections.len(), schedule.requests());
    // Filled in advance, so that no page fault delays the run.
    let (mut latencies, mut send_delays) = (vec![Duration::MAX; total], vec![Duration::MAX; total]);
    let (mut queued, mut acknowledged) = (0, 0);
    let mut sockets = Vec::with_capacity(count);
    let start_time = Instant::now();
    loop {
        if stop.load(Ordering::Relaxed) {
            total = queued;
        }
        if acknowledged == total {
            break;
        }
        let elapsed = start_time.elapsed();
        while queued < schedule.due_by(elapsed).min(total) {
            connections[queued % count].queue();
            send_delays[queued] = elapsed.saturating_sub(schedule.due(queued));
            queued += 1;
        }
        connections.iter_mut().try_for_each(OpenLoopConnection::send)?;
        sockets.clear();
        sockets.extend(connections.iter().map(OpenLoopConnection::interest));
        let next_due = (queued < total).then(|| schedule.due(queued).saturating_sub(start_time.elapsed()));
        let ready = poll(&mut sockets, Some(&Timespec::try_from(next_due.unwrap_or(DRAIN_TIMEOUT))?))?;
        ensure!(ready > 0 || next_due.is_some(), "no response within {DRAIN_TIMEOUT:?}");
        for (index, connection) in connections.iter_mut().enumerate() {
            if sockets[index].revents().difference(PollFlags::OUT).is_empty() {
                continue;
            }
            let (responses, elapsed) = (connection.receive()?, start_time.elapsed());
            for number in responses.map(|position| position * count + index) {
                latencies[number] = elapsed.saturating_sub(schedule.due(number));
                acknowledged += 1;
            }
        }
    }
    latencies.truncate(total);
    send_delays.truncate(total);
    Ok(OpenLoopRun { cpu_micros: 0.0, start_time, schedule, latencies, send_delays })
}

impl<'a> OpenLoopConnection<'a> {
    fn new(stream: &'a TcpStream, frames: &'a [ProduceFrame]) -> Self {
        let responses = ResponseBuffer::new();
        Self { stream, frames, unsent: Vec::new(), unsent_start: 0, queued: 0, acknowledged: 0, responses }
    }

    fn queue(&mut self) {
        self.unsent.extend_from_slice(&self.frames[self.queued % self.frames.len()].bytes);
        self.queued += 1;
    }

    /// Writes as much of the queued requests as the socket accepts.
    fn send(&mut self) -> Result<()> {
        if self.unsent.is_empty() {
            return Ok(());
        }
        match self.stream.write(&self.unsent[self.unsent_start..]) {
            Ok(written) => self.unsent_start += written,
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            Err(error) => return Err(error.into()),
        }
        if self.unsent_start == self.unsent.len() {
            self.unsent.clear();
            self.unsent_start = 0;
        }
        Ok(())
    }

    fn interest(&self) -> PollFd<'a> {
        let flags = if self.unsent.is_empty() { PollFlags::IN } else { PollFlags::IN | PollFlags::OUT };
        PollFd::new(self.stream, flags)
    }

    /// Reads and checks responses. Returns their positions among the requests of this connection.
    fn receive(&mut self) -> Result<Range<usize>> {
        let first = self.acknowledged;
        self.responses.fill(self.stream)?;
        while let Some(response) = self.responses.pop() {
            ensure!(self.acknowledged < self.queued, "a response without a request");
            self.frames[self.acknowledged % self.frames.len()].check(response)?;
            self.acknowledged += 1;
        }
        Ok(first..self.acknowledged)
    }
}
