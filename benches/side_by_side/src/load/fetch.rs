//! Fetch load that repeatedly reads previously produced data. The records are discarded in the kernel.

use std::io::{Read, Write};
use std::sync::Barrier;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use records::batch::Batches;

use crate::load::frames::{FetchFrame, read_fetch_head};
use crate::load::produce::RunTotals;
use crate::load::stream::LoadStream;
use crate::server::BenchCluster;

/// One connection, which reads one partition from start to end in a loop.
#[derive(Clone, Debug)]
pub struct FetchConnection {
    /// The leader's port.
    pub port: u16,
    /// The topic.
    pub name: String,
    /// The partition.
    pub index: i32,
    /// Size of each stored batch.
    pub batch_bytes: u64,
    /// Records per stored batch.
    pub batch_records: u64,
    /// Number of stored batches.
    pub batches: u64,
}

impl FetchConnection {
    /// Returns the size of the partition.
    pub fn stored_bytes(&self) -> u64 {
        self.batches * self.batch_bytes
    }
}

/// Reads at least `bytes` on each connection, or until `limit` has passed.
pub fn drive(
    cluster: &BenchCluster<'_>,
    connections: &[FetchConnection],
    bytes: u64,
    limit: Duration,
) -> Result<RunTotals> {
    let barrier = &Barrier::new(connections.len() + 1);
    let streams =
        connections.iter().map(|connection| cluster.dial(connection.port)).collect::<Result<Vec<_>>>()?;
    let mut totals = RunTotals::default();
    let cpu_before = cluster.cpu_seconds()?;
    std::thread::scope(|scope| -> Result<()> {
        let spawn = |(connection, stream)| {
            scope.spawn(move || {
                barrier.wait();
                run(connection, stream, bytes, limit)
            })
        };
        let threads: Vec<_> = connections.iter().zip(streams).map(spawn).collect();
        let start_time = Instant::now();
        barrier.wait();
        for thread in threads {
            totals += thread.join().expect("a fetch thread does not panic")?;
        }
        totals.seconds = start_time.elapsed().as_secs_f64();
        Ok(())
    })?;
    totals.cpu_seconds = cluster.cpu_seconds()? - cpu_before;
    Ok(totals)
}

fn run(
    connection: &FetchConnection,
    mut stream: LoadStream,
    bytes: u64,
    limit: Duration,
) -> Result<RunTotals> {
    let start_time = Instant::now();
    let mut frame = FetchFrame::new(&connection.name, connection.index, 500)?;
    let mut head = vec![0; 4 + frame.response_head];
    let mut scratch = vec![0; 1 << 20];
    let mut totals = RunTotals::default();
    let mut batch = 0;
    while totals.bytes < bytes && start_time.elapsed() < limit {
        frame.set_offset(i64::try_from(batch * connection.batch_records)?);
        stream.write_all(&frame.bytes)?;
        stream.read_exact(&mut head).context("no response")?;
        let (error, partition_error, records) =
            read_fetch_head(&head, connection.name.len()).context("truncated Fetch response header")?;
        ensure!(
            (error, partition_error) == (0, 0),
            "Fetch failed with error {error} and partition error {partition_error}"
        );
        let records = u64::try_from(records)?;
        if totals.requests == 0 {
            verify(&mut stream, records)?;
        } else {
            discard(&mut stream, records, &mut scratch)?;
        }
        let complete_batches = records / connection.batch_bytes;
        ensure!(
            complete_batches > 0,
            "a response of {records} bytes has no complete batch of {} bytes",
            connection.batch_bytes
        );
        totals.requests += 1;
        totals.bytes += records;
        totals.records += complete_batches * connection.batch_records;
        batch += complete_batches;
        if batch >= connection.batches {
            batch = 0;
        }
    }
    Ok(totals)
}

/// Discards the next `count` bytes.
fn discard(stream: &mut LoadStream, mut count: u64, scratch: &mut [u8]) -> Result<()> {
    while count > 0 {
        let max = scratch.len().min(usize::try_from(count)?);
        let dropped = stream.discard(&mut scratch[..max])?;
        ensure!(dropped > 0, "the server closed a connection");
        count -= dropped as u64;
    }
    Ok(())
}

/// Reads and validates the first response, so that a server cannot be fast by returning wrong data.
fn verify(stream: &mut LoadStream, count: u64) -> Result<()> {
    let mut records = vec![0; usize::try_from(count)?];
    stream.read_exact(&mut records)?;
    let mut batches = 0;
    for batch in Batches::new(&records) {
        let Ok(batch) = batch else { break };
        batch.check_crc()?;
        batches += 1;
    }
    ensure!(batches > 0, "the response has no batch");
    Ok(())
}
