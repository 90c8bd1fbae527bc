//! Closed-loop produce load from many connections that each have one request in flight.

use std::io::Write;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::load::frames::ProduceFrame;
use crate::load::produce::{ProduceConnection, RunTotals};
use crate::load::responses::ResponseBuffer;
use crate::load::stream::{READ_TIMEOUT, dial};
use crate::load::tasks;
use crate::server::BenchCluster;

/// Runs the load in plaintext for `duration`.
pub fn drive(
    cluster: &BenchCluster<'_>,
    connections: &[ProduceConnection],
    duration: Duration,
) -> Result<RunTotals> {
    let mut responses = ResponseBuffer::new();
    let connect = |connection: &ProduceConnection| {
        // Waiting for a response keeps the server's listen queue from overflowing, which would cost 1 s.
        let mut stream = dial(connection.port)?;
        stream.write_all(&connection.frames[0].bytes)?;
        while responses.pop().is_none() {
            responses.fill(&stream)?;
        }
        Ok((stream, connection.frames.clone()))
    };
    let streams = connections.iter().map(connect).collect::<Result<Vec<_>>>()?;
    let (cpu_before, start_time) = (cluster.cpu_seconds()?, Instant::now());
    let task = |stream, frames| run(stream, frames, start_time + duration);
    let finished = tasks::for_each(streams, task, duration + READ_TIMEOUT)?;
    let mut totals = RunTotals {
        seconds: start_time.elapsed().as_secs_f64(),
        cpu_seconds: cluster.cpu_seconds()? - cpu_before,
        ..RunTotals::default()
    };
    finished.into_iter().for_each(|(_, each)| totals += each);
    Ok(totals)
}

/// Returns the stream too, so that closing it is not measured.
async fn run(
    mut stream: TcpStream,
    frames: Vec<ProduceFrame>,
    end: Instant,
) -> Result<(TcpStream, RunTotals)> {
    let (mut totals, mut response) = (RunTotals::default(), Vec::new());
    for frame in frames.iter().cycle() {
        let send_time = Instant::now();
        if send_time >= end {
            break;
        }
        stream.write_all(&frame.bytes).await?;
        // A read that does not fill the buffer shows that the socket is empty, which saves a system call.
        response.clear();
        response.reserve(frame.response_bytes() + 1);
        while response.len() < frame.response_bytes() {
            let read = stream.read_buf(&mut response).await.context("no response")?;
            ensure!(read > 0, "the server closed a connection");
        }
        frame.check(&response)?;
        totals.count(frame, send_time.elapsed());
    }
    Ok((stream, totals))
}
