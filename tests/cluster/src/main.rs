//! `kastle-cluster`: runs the cluster scenarios at full size and prints their results.
//!
//! Run it in release mode: `cargo run --release -p kastle-cluster -- chaos`.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::{Parser, Subcommand};
use kastle_cluster::scenarios::faults::Fault;
use kastle_cluster::scenarios::{
    chaos, copier, exactly_once, failover, metadata_disk, quorum_lost, scale, startup, unresponsive, upgrade,
};
use kastle_cluster::{Cluster, ClusterSpec, DiskFailure, released_binary};

/// Run fault and performance scenarios on clusters of real processes on this machine.
#[derive(Parser)]
#[command(version)]
struct Arguments {
    #[command(subcommand)]
    work: Scenario,
}

#[derive(Subcommand)]
enum Scenario {
    /// Produce with acks=all while faults are injected, then verify that every acknowledged record can be
    /// read.
    Chaos {
        /// Number of records to produce.
        #[arg(long, default_value_t = 1_000_000)]
        records: u64,
        /// Fault to inject.
        #[arg(long, value_enum, default_value_t = Fault::Kill)]
        fault: Fault,
        /// Number of times to inject the fault.
        #[arg(long, default_value_t = 10)]
        rounds: u32,
        /// Seconds between faults.
        #[arg(long, default_value_t = 5)]
        interval: u64,
        /// Start the cluster with this older binary, and upgrade each node when it restarts.
        #[arg(long, value_name = "BINARY")]
        upgrade_from: Option<PathBuf>,
    },
    /// Upgrade three nodes one at a time under acks=all load, and compare the commands of both releases at each
    /// stage. Exits with 1 on a difference or a lost record.
    Upgrade {
        /// Earlier release: a binary, or a commit, which is built first. KASTLE_BINARY selects the new one.
        #[arg(long, value_name = "BINARY_OR_COMMIT")]
        from: String,
        /// Compare the commands of this file instead of tests/cluster/src/scenarios/upgrade/script.txt.
        #[arg(long, value_name = "FILE")]
        script: Option<PathBuf>,
        /// Print the result as JSON.
        #[arg(long)]
        json: bool,
    },
    /// Kill a node that leads a third of the partitions, and measure the time until all of them have a new
    /// leader. With --unresponsive, pause or isolate a node in each role instead, and measure the time until the
    /// next acknowledged record.
    Failover {
        /// Number of topics, with 10 partitions each.
        #[arg(long, default_value_t = 1_000)]
        topics: usize,
        /// Kill the node of the active controller.
        #[arg(long, conflicts_with = "unresponsive")]
        controller: bool,
        /// Make a node unresponsive instead of killing it.
        #[arg(long, conflicts_with = "topics")]
        unresponsive: bool,
        /// Number of rounds, each on a new cluster.
        #[arg(long, default_value_t = 3)]
        rounds: usize,
    },
    /// Kill all controllers but one, and verify that producing and consuming continue while metadata changes
    /// fail.
    QuorumLost {
        /// Number of rounds.
        #[arg(long, default_value_t = 2)]
        rounds: usize,
        /// Seconds without a quorum.
        #[arg(long, default_value_t = 300)]
        outage: u64,
    },
    /// Fail the metadata log's disk on a voter or a broker-only node, and verify that the node exits and
    /// names the directory.
    MetadataDisk {
        /// Number of rounds, each on a new cluster. They cycle through three failure modes and both kinds of
        /// node.
        #[arg(long, default_value_t = 12)]
        rounds: usize,
    },
    /// Measure the time to format, start and produce a first record, and the idle node's resident memory.
    Startup {
        /// Number of rounds, each in a new directory.
        #[arg(long, default_value_t = 5)]
        rounds: usize,
    },
    /// Measure how fast one node creates many topics of 10 partitions, and serves them again after kill -9.
    Scale {
        /// Number of topics, created 100 per request.
        #[arg(long, default_value_t = 1_000)]
        topics: usize,
    },
    /// Copy records in transactions with librdkafka while the copiers, their coordinators and other nodes are
    /// killed.
    ExactlyOnce {
        /// Number of records to copy.
        #[arg(long, default_value_t = 100_000)]
        records: u64,
        /// Number of kills.
        #[arg(long, default_value_t = 12)]
        rounds: u32,
        /// Seconds between kills.
        #[arg(long, default_value_t = 5)]
        interval: u64,
    },
    /// Run one copier process of exactly-once.
    #[command(hide = true)]
    Copier {
        /// Bootstrap servers.
        bootstrap: String,
        /// Source partition to copy.
        partition: i32,
    },
    /// Produce with each compression codec using librdkafka, and verify the records.
    Codecs {
        /// Number of records per codec.
        #[arg(long, default_value_t = 10_000)]
        records: usize,
    },
}

fn main() -> Result<()> {
    // Only the async scenarios use this runtime; the others run on threads.
    let runtime = tokio::runtime::Runtime::new()?;
    match Arguments::parse().work {
        Scenario::Chaos { records, fault, rounds, interval, upgrade_from } => {
            let interval = Duration::from_secs(interval);
            run_chaos(
                &chaos::ChaosParams { records, fault, rounds, interval, idempotent: true },
                upgrade_from.as_deref(),
            )
        }
        Scenario::Upgrade { from, script, json } => run_upgrade(&from, script.as_deref(), json),
        Scenario::ExactlyOnce { records, rounds, interval } => {
            let interval = Duration::from_secs(interval);
            run_exactly_once(&exactly_once::ExactlyOnceParams { records, rounds, interval })
        }
        Scenario::Copier { bootstrap, partition } => {
            copier::copy(exactly_once::CopierJob { bootstrap: &bootstrap, partition })
        }
        Scenario::Failover { unresponsive: true, rounds, .. } => runtime.block_on(run_unresponsive(rounds)),
        Scenario::Failover { topics, controller, rounds, .. } => {
            runtime.block_on(run_failover(topics, controller, rounds))
        }
        Scenario::QuorumLost { rounds, outage } => {
            let outage = Duration::from_secs(outage);
            println!("{:#?}", quorum_lost::run(quorum_lost::QuorumLostParams { rounds, outage })?);
            Ok(())
        }
        Scenario::MetadataDisk { rounds } => run_metadata_disk(rounds),
        Scenario::Startup { rounds } => runtime.block_on(run_startup(rounds)),
        Scenario::Scale { topics } => runtime.block_on(run_scale(topics)),
        Scenario::Codecs { records } => {
            kastle_cluster::scenarios::codecs::run(&Cluster::start(ClusterSpec::new(3))?, records)?;
            println!("{records} records per codec were read back unchanged");
            Ok(())
        }
    }
}

fn run_chaos(chaos: &chaos::ChaosParams, release: Option<&Path>) -> Result<()> {
    let outcome = chaos::run_from(chaos, release)?;
    println!("{outcome:#?}");
    ensure!(outcome.is_intact(), "records were lost, duplicated, overwritten or not delivered");
    Ok(())
}

fn run_upgrade(from: &str, script: Option<&Path>, json: bool) -> Result<()> {
    let script = match script {
        Some(path) => {
            std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?
        }
        None => upgrade::SCRIPT.to_owned(),
    };
    let script = upgrade::Script::parse(&script)?;
    let start = Instant::now();
    let progress = |message: &str| eprintln!("{:>4} s  {message}", start.elapsed().as_secs());
    let report = upgrade::run(&released_binary(from)?, &script, &progress)?;
    if json {
        println!("{:#}", report.to_json());
    } else {
        print!("{report}");
    }
    ensure!(report.has_passed(), "the releases differ, or records were lost, duplicated or not delivered");
    Ok(())
}

fn run_metadata_disk(rounds: usize) -> Result<()> {
    for round in 0..rounds {
        metadata_disk::run(DiskFailure::ALL[round % 3], round / 3 % 2 == 0)?;
    }
    println!("{rounds} nodes exited and named the failed directory");
    Ok(())
}

fn run_exactly_once(params: &exactly_once::ExactlyOnceParams) -> Result<()> {
    let outcome = exactly_once::run(params, copier::command(&std::env::current_exe()?))?;
    println!("{outcome:#?}");
    ensure!(outcome.is_exactly_once(), "the records were not copied exactly once");
    Ok(())
}

async fn run_failover(topics: usize, controller: bool, rounds: usize) -> Result<()> {
    let topics = scale::TopicsSpec { count: topics, partitions: 10, per_call: 100 };
    for _ in 0..rounds {
        let outcome = failover::run(topics, controller).await?;
        println!("{} partitions have a new leader after {} ms", outcome.led, outcome.elapsed.as_millis());
    }
    Ok(())
}

async fn run_unresponsive(rounds: usize) -> Result<()> {
    for _ in 0..rounds {
        unresponsive::run(&unresponsive::VictimRole::ALL, &unresponsive::Unresponsiveness::ALL, |outcome| {
            println!("{outcome}")
        })
        .await?;
    }
    let unresponsive::StallOutcome { stalls, failovers } = unresponsive::stall(rounds).await?;
    println!("{stalls} pauses of 1 s caused {failovers} broker fencings or controller elections");
    Ok(())
}

async fn run_startup(rounds: usize) -> Result<()> {
    for _ in 0..rounds {
        let outcome = startup::run().await?;
        let mebibytes = outcome.resident_bytes >> 20;
        println!("first produce after {} ms, {mebibytes} MiB resident", outcome.first_produce.as_millis());
    }
    Ok(())
}

async fn run_scale(topics: usize) -> Result<()> {
    let outcome = scale::run(scale::TopicsSpec { count: topics, partitions: 10, per_call: 100 }).await?;
    println!(
        "created in {} ms, {} MiB resident, first produce {} ms after the restart; with a record in each \
         partition: {} MiB and {} open files; metrics scrape with two groups per topic: {} ms, {} KiB",
        outcome.created.as_millis(),
        outcome.resident_bytes >> 20,
        outcome.restarted.as_millis(),
        outcome.resident_bytes_written >> 20,
        outcome.open_files,
        outcome.scraped.as_millis(),
        outcome.scrape_bytes >> 10
    );
    Ok(())
}
