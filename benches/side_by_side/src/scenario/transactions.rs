//! Throughput of single-record transactions, with producers that begin, write and commit in a loop.
//!
//! Both protocols are measured: KIP-890, where Produce adds the partition and EndTxn returns the next epoch,
//! and the older one of librdkafka, with AddPartitionsToTxn first.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::load::transactional::{NEWER, OLDER, TxnConnection, TxnProtocol};
use crate::report::Measurement;
use crate::scenario::{Scale, Scenario, warm_up};
use crate::server::BenchCluster;

const TOPIC: &str = "transactional";
/// Minimum number of producers in the warm-up. One makes too few calls for a JVM to compile the code.
const WARM_UP_PRODUCERS: usize = 16;

/// Returns scenarios with one producer and with many.
pub fn scenarios() -> Vec<Scenario> {
    let scenario = |name, description, producers: usize, protocol| {
        Scenario::shared(name, description, 1, move |cluster, scale| run(cluster, scale, producers, protocol))
    };
    vec![
        scenario("txn-1", "one node, one producer, transactions of one record (KIP-890)", 1, NEWER),
        scenario("txn-50", "the same, 50 producers at once, one partition", 50, NEWER),
        scenario("txn-old-1", "one producer, transactions with the protocol before KIP-890", 1, OLDER),
        scenario("txn-old-50", "the same, 50 producers at once, one partition", 50, OLDER),
    ]
}

fn run(
    cluster: &mut BenchCluster<'_>,
    scale: &Scale,
    producers: usize,
    protocol: TxnProtocol,
) -> Result<Vec<Measurement>> {
    let port = cluster.create_topic(TOPIC, 1, &[])?[0];
    let mut connections = Vec::with_capacity(producers);
    for number in 0..producers.max(WARM_UP_PRODUCERS) {
        connections.push(TxnConnection::begin(port, &format!("transaction-{number}"), protocol)?);
    }
    warm_up::until_steady(cluster, scale, |_, window| {
        Ok(drive(&mut connections, window)?.0 as f64 / window.as_secs_f64())
    })?;
    connections.truncate(producers);
    let (cpu_before, start_time) = (cluster.cpu_seconds()?, Instant::now());
    let (committed, retries) = drive(&mut connections, scale.min_duration())?;
    let (elapsed, cpu) = (start_time.elapsed().as_secs_f64(), cluster.cpu_seconds()? - cpu_before);
    cluster.delete_topic(TOPIC)?;
    ensure!(committed > 0, "no transaction was committed");
    Ok(vec![
        Measurement::new("transactions/s", committed as f64 / elapsed),
        Measurement::new("CPU µs per transaction", cpu * 1e6 / committed as f64),
        Measurement::note("retries per transaction", retries as f64 / committed as f64),
    ])
}

/// Commits on all producers for `duration`. Returns the numbers of transactions and of retries.
fn drive(connections: &mut [TxnConnection], duration: Duration) -> Result<(u64, u64)> {
    let until = Instant::now() + duration;
    let run_producer = |connection: &mut TxnConnection| -> Result<(u64, u64)> {
        let (mut committed, before) = (0, connection.retries);
        while Instant::now() < until {
            connection.transact(TOPIC)?;
            committed += 1;
        }
        Ok((committed, connection.retries - before))
    };
    std::thread::scope(|scope| {
        let running: Vec<_> =
            connections.iter_mut().map(|connection| scope.spawn(move || run_producer(connection))).collect();
        running.into_iter().try_fold((0, 0), |(committed, retries), connection| {
            let (new_commits, new_retries) =
                connection.join().map_err(|_| anyhow::anyhow!("a producer panicked"))??;
            Ok((committed + new_commits, retries + new_retries))
        })
    })
}
