//! Open-loop load: single records at a fixed rate, with the end-to-end latency of each.
//!
//! Latency is measured from when a record was due, not from when it could be sent. A stalled server is
//! therefore charged for all records that were due meanwhile, which avoids coordinated omission.

use std::io::Write;
use std::net::TcpStream;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use records::batch::Batches;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use wire::messages::ApiVersionsRequest;

use crate::load::frames::{FETCH_BYTES, FetchFrame, ProduceFrame, fetched_bytes};
use crate::load::latencies::Latencies;
use crate::load::produce::ProduceConnection;
use crate::load::raw::RawConnection;
use crate::load::responses::ResponseBuffer;
use crate::load::schedule::Schedule;
use crate::load::stream::{LoadStream, READ_TIMEOUT, dial};
use crate::load::tasks;
use crate::server::{BenchCluster, client_for, total_end_offset};

/// Time for all threads to start before the first record is due.
const START_DELAY: Duration = Duration::from_millis(100);

/// The result of a run.
pub struct LatencyResult {
    /// The times from when a record was due until each consumer received it.
    pub latencies: Latencies,
    /// Records that each consumer received per second.
    pub per_second: f64,
    /// Server CPU time per record and consumer, in microseconds.
    pub cpu_micros: f64,
}

/// Produces the first frame of `connection`, which has one record for partition 0 of `name`, and consumes it
/// on each of `consumers` connections.
pub fn drive(
    cluster: &BenchCluster<'_>,
    connection: &ProduceConnection,
    name: &str,
    schedule: Schedule,
    consumers: usize,
) -> Result<LatencyResult> {
    let (port, frame) = (connection.port, &connection.frames[0]);
    let first_offset = total_end_offset(&mut client_for(port)?, name, 1)?;
    let (producing, fetch) = (dial(port)?, FetchFrame::new(name, 0..1, FETCH_BYTES)?);
    let connect = |_| {
        // Waiting for a response keeps the server's listen queue from overflowing, which would cost 1 s.
        let stream = dial(port)?;
        RawConnection::from_stream(LoadStream::Plain(stream.try_clone()?))
            .call(0, ApiVersionsRequest::default())?;
        Ok((stream, fetch.clone()))
    };
    let consuming = (0..consumers).map(connect).collect::<Result<Vec<_>>>()?;
    let cpu_before = cluster.cpu_seconds()?;
    let start_time = Instant::now() + START_DELAY;
    let latencies = std::thread::scope(|scope| {
        let producer = scope.spawn(|| send(&producing, frame, start_time, schedule));
        let acks = scope.spawn(|| count_acks(&producing, frame, schedule.requests()));
        let task = |stream, fetch| consume(stream, fetch, first_offset, start_time, schedule);
        let latencies = tasks::for_each(consuming, task, schedule.due(schedule.requests()) + READ_TIMEOUT);
        producer.join().expect("the producer does not panic")?;
        acks.join().expect("the acknowledgement reader does not panic")?;
        latencies
    })?
    .concat();
    let records = schedule.requests() as f64;
    Ok(LatencyResult {
        per_second: records / start_time.elapsed().as_secs_f64(),
        cpu_micros: (cluster.cpu_seconds()? - cpu_before) * 1e6 / latencies.len() as f64,
        latencies: Latencies::new(latencies),
    })
}

fn send(mut stream: &TcpStream, frame: &ProduceFrame, start_time: Instant, schedule: Schedule) -> Result<()> {
    // The default timer slack of 50 µs would dominate the measurement.
    crate::os::minimize_timer_slack()?;
    for number in 0..schedule.requests() {
        std::thread::sleep((start_time + schedule.due(number)).saturating_duration_since(Instant::now()));
        stream.write_all(&frame.bytes)?;
    }
    Ok(())
}

fn count_acks(stream: &TcpStream, frame: &ProduceFrame, requests: usize) -> Result<()> {
    let (mut responses, mut acknowledged) = (ResponseBuffer::new(), 0);
    while acknowledged < requests {
        responses.fill(stream)?;
        while let Some(response) = responses.pop() {
            frame.check(response)?;
            acknowledged += 1;
        }
    }
    Ok(())
}

async fn consume(
    stream: tokio::net::TcpStream,
    mut fetch: FetchFrame,
    first_offset: i64,
    start_time: Instant,
    schedule: Schedule,
) -> Result<Vec<Duration>> {
    let mut stream = BufReader::new(stream);
    let mut latencies = Vec::with_capacity(schedule.requests());
    let mut head = vec![0; fetch.response_head];
    let mut records = Vec::new();
    while latencies.len() < schedule.requests() {
        fetch.set_offset(0, first_offset + i64::try_from(latencies.len())?);
        stream.write_all(&fetch.bytes).await?;
        stream.read_exact(&mut head).await.context("no response")?;
        records.resize(fetched_bytes(&head, 0)?, 0);
        stream.read_exact(&mut records).await?;
        let elapsed = start_time.elapsed();
        for batch in Batches::new(&records) {
            let end = usize::try_from(batch?.header.next_offset().get() - first_offset)?;
            latencies
                .extend((latencies.len()..end).map(|number| elapsed.saturating_sub(schedule.due(number))));
        }
    }
    Ok(latencies)
}
