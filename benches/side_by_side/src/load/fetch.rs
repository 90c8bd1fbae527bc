//! Fetch load that repeatedly reads previously produced data. The records are discarded in the kernel.

use std::io::{Read, Write};
use std::ops::Range;
use std::sync::Barrier;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use records::batch::Batches;

use crate::load::frames::{FETCH_PARTITION_HEAD, FetchFrame, fetched_bytes};
use crate::load::produce::RunTotals;
use crate::load::stream::LoadStream;
use crate::server::BenchCluster;

/// One connection, which reads its partitions from start to end in a loop, or at random offsets.
#[derive(Clone, Debug)]
pub struct FetchConnection {
    /// The leader's port.
    pub port: u16,
    /// The topic.
    pub name: String,
    /// The partitions of each request.
    pub indexes: Range<i32>,
    /// `max.partition.fetch.bytes`.
    pub partition_bytes: i32,
    /// Whether each request is for random offsets.
    pub is_random: bool,
    /// Size of each stored batch.
    pub batch_bytes: u64,
    /// Records per stored batch.
    pub batch_records: u64,
    /// Number of stored batches in each partition.
    pub batches: u64,
}

impl FetchConnection {
    /// Returns the size of its partitions.
    pub fn stored_bytes(&self) -> u64 {
        self.indexes.len() as u64 * self.batches * self.batch_bytes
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
    let mut frame =
        FetchFrame::new(&connection.name, connection.indexes.clone(), connection.partition_bytes)?;
    let mut head = vec![0; frame.response_head];
    let mut scratch = vec![0; 1 << 20];
    let mut totals = RunTotals::default();
    let mut random = fastrand::Rng::with_seed(u64::try_from(connection.indexes.start)?);
    let mut next_batches: Vec<(i32, u64)> = connection.indexes.clone().map(|index| (index, 0)).collect();
    while totals.bytes < bytes && start_time.elapsed() < limit {
        for (position, (index, batch)) in next_batches.iter_mut().enumerate() {
            if connection.is_random {
                *batch = random.u64(..connection.batches);
            }
            frame.set_index(position, *index);
            frame.set_offset(position, i64::try_from(*batch * connection.batch_records)?);
        }
        stream.write_all(&frame.bytes)?;
        let (records_before, mut head) = (totals.records, head.as_mut_slice());
        let mut served = 0;
        for (position, (index, batch)) in next_batches.iter_mut().enumerate() {
            stream.read_exact(head).context("no response")?;
            let size = fetched_bytes(head, *index)?;
            served = if size > 0 { position + 1 } else { served };
            head = &mut head[..FETCH_PARTITION_HEAD];
            if totals.bytes == 0 && size > 0 {
                verify(&mut stream, size)?;
            } else {
                discard(&mut stream, size, &mut scratch)?;
            }
            let complete_batches = size as u64 / connection.batch_bytes;
            totals.bytes += size as u64;
            totals.records += complete_batches * connection.batch_records;
            *batch = (*batch + complete_batches) % connection.batches;
        }
        ensure!(totals.records > records_before, "a Fetch response has no complete batch");
        totals.requests += 1;
        // Like the Java consumer, start the next request with the partitions that got nothing.
        next_batches.rotate_left(served);
    }
    Ok(totals)
}

/// Discards the next `count` bytes.
fn discard(stream: &mut LoadStream, mut count: usize, scratch: &mut [u8]) -> Result<()> {
    while count > 0 {
        let max = scratch.len().min(count);
        let dropped = stream.discard(&mut scratch[..max])?;
        ensure!(dropped > 0, "the server closed a connection");
        count -= dropped;
    }
    Ok(())
}

/// Reads and validates the first records, so that a server cannot be fast by returning wrong data.
fn verify(stream: &mut LoadStream, count: usize) -> Result<()> {
    let mut records = vec![0; count];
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
