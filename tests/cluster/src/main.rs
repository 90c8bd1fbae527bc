//! `kastle-cluster`: the cluster tests at full size, with the figures they come to.
//!
//! Run in release mode: `cargo run --release -p kastle-cluster -- chaos`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, ensure};
use clap::{Parser, Subcommand};
use kastle_cluster::work::trouble::Trouble;
use kastle_cluster::work::{
    chaos, copier, exactly_once, failover, metadata_disk, quorum_lost, scale, silence, startup,
};
use kastle_cluster::{Cluster, Failure, Shape};

/// Clusters of real processes on this machine: killed, measured, read back.
#[derive(Parser)]
#[command(version)]
struct Arguments {
    #[command(subcommand)]
    work: Work,
}

#[derive(Subcommand)]
enum Work {
    /// Records at acks=all while nodes are killed, or worse; everything acknowledged is read back.
    Chaos {
        /// Records to deliver.
        #[arg(long, default_value_t = 1_000_000)]
        records: u64,
        /// What happens meanwhile.
        #[arg(long, value_enum, default_value_t = Trouble::Kill)]
        trouble: Trouble,
        /// How often.
        #[arg(long, default_value_t = 10)]
        strikes: u32,
        /// Seconds between one and the next.
        #[arg(long, default_value_t = 5)]
        interval: u64,
        /// Start the cluster with this older binary, and upgrade each node when it restarts.
        #[arg(long, value_name = "BINARY")]
        upgrade_from: Option<PathBuf>,
    },
    /// kill -9 of a node that leads a third of the partitions: time to the last new leader. With --silent a node
    /// is paused or cut off instead, in every part that it can have: time to the next acknowledged record.
    Failover {
        /// Topics of 10 partitions.
        #[arg(long, default_value_t = 1_000)]
        topics: usize,
        /// Kill the node whose controller is active.
        #[arg(long, conflicts_with = "silent")]
        controller: bool,
        /// Have a node fall silent, and live.
        #[arg(long, conflicts_with = "topics")]
        silent: bool,
        /// How often, each on a fresh cluster.
        #[arg(long, default_value_t = 3)]
        rounds: usize,
    },
    /// All controllers but one are killed: records go on, the metadata stands still until they return.
    QuorumLost {
        /// How often.
        #[arg(long, default_value_t = 2)]
        rounds: usize,
        /// Seconds without a quorum.
        #[arg(long, default_value_t = 300)]
        away: u64,
    },
    /// The disk of a metadata log fails, of a voter or of a broker apart: the node ends and names it.
    MetadataDisk {
        /// How often, each on a fresh cluster: in each of three ways on either.
        #[arg(long, default_value_t = 12)]
        rounds: usize,
    },
    /// format, start and first produce; resident memory of the idle node.
    Startup {
        /// How often, each on a fresh directory.
        #[arg(long, default_value_t = 5)]
        rounds: usize,
    },
    /// Topics of 10 partitions on one node: created, and served again after kill -9.
    Scale {
        /// Topics, created in calls of 100.
        #[arg(long, default_value_t = 1_000)]
        topics: usize,
    },
    /// librdkafka copies records in transactions while it, its coordinator and nodes are killed.
    ExactlyOnce {
        /// Records to copy.
        #[arg(long, default_value_t = 100_000)]
        records: u64,
        /// Kills.
        #[arg(long, default_value_t = 12)]
        strikes: u32,
        /// Seconds between one and the next.
        #[arg(long, default_value_t = 5)]
        interval: u64,
    },
    /// One of those who copy.
    #[command(hide = true)]
    Copier {
        /// The cluster.
        bootstrap: String,
        /// The partition of the source.
        partition: i32,
    },
    /// librdkafka writes with each codec and reads everything back.
    Codecs {
        /// Records a codec.
        #[arg(long, default_value_t = 10_000)]
        records: usize,
    },
}

fn main() -> Result<()> {
    // For what waits for answers itself; the rest has threads.
    let runtime = tokio::runtime::Runtime::new()?;
    match Arguments::parse().work {
        Work::Chaos { records, trouble, strikes, interval, upgrade_from } => {
            let interval = Duration::from_secs(interval);
            run_chaos(
                &chaos::Chaos { records, trouble, strikes, interval, idempotent: true },
                upgrade_from.as_deref(),
            )
        }
        Work::ExactlyOnce { records, strikes, interval } => {
            let interval = Duration::from_secs(interval);
            run_exactly_once(&exactly_once::ExactlyOnce { records, strikes, interval })
        }
        Work::Copier { bootstrap, partition } => {
            copier::copy(exactly_once::Job { bootstrap: &bootstrap, partition })
        }
        Work::Failover { silent: true, rounds, .. } => runtime.block_on(run_silence(rounds)),
        Work::Failover { topics, controller, rounds, .. } => {
            runtime.block_on(run_failover(topics, controller, rounds))
        }
        Work::QuorumLost { rounds, away } => {
            let away = Duration::from_secs(away);
            println!("{:#?}", quorum_lost::run(quorum_lost::QuorumLost { rounds, away })?);
            Ok(())
        }
        Work::MetadataDisk { rounds } => run_metadata_disk(rounds),
        Work::Startup { rounds } => runtime.block_on(run_startup(rounds)),
        Work::Scale { topics } => runtime.block_on(run_scale(topics)),
        Work::Codecs { records } => {
            kastle_cluster::work::codecs::run(&Cluster::start(Shape::of(3))?, records)?;
            println!("{records} records with each codec came back as they were sent");
            Ok(())
        }
    }
}

fn run_chaos(chaos: &chaos::Chaos, release: Option<&Path>) -> Result<()> {
    let outcome = chaos::run_from(chaos, release)?;
    println!("{outcome:#?}");
    ensure!(
        outcome.lost == 0 && outcome.duplicates == 0 && outcome.conflicts == 0 && outcome.failed == 0,
        "the cluster broke its promise"
    );
    Ok(())
}

fn run_metadata_disk(rounds: usize) -> Result<()> {
    for round in 0..rounds {
        metadata_disk::run(Failure::ALL[round % 3], round / 3 % 2 == 0)?;
    }
    println!("{rounds} nodes ended and named the directory");
    Ok(())
}

fn run_exactly_once(work: &exactly_once::ExactlyOnce) -> Result<()> {
    let outcome = exactly_once::run(work, copier::command(&std::env::current_exe()?))?;
    println!("{outcome:#?}");
    ensure!(outcome.holds(), "not exactly once");
    Ok(())
}

async fn run_failover(topics: usize, controller: bool, rounds: usize) -> Result<()> {
    let topics = scale::Topics { count: topics, partitions: 10, per_call: 100 };
    for _ in 0..rounds {
        let outcome = failover::run(topics, controller).await?;
        println!("{} partitions have a new leader after {} ms", outcome.led, outcome.took.as_millis());
    }
    Ok(())
}

async fn run_silence(rounds: usize) -> Result<()> {
    for _ in 0..rounds {
        silence::run(&silence::Part::ALL, &silence::Silence::ALL, |outcome| println!("{outcome}")).await?;
    }
    let silence::Stalled { stalls, moves } = silence::stall(rounds).await?;
    println!("{stalls} stalls of a second: {moves} brokers fenced or controllers elected");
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
    let outcome = scale::run(scale::Topics { count: topics, partitions: 10, per_call: 100 }).await?;
    println!(
        "created in {} ms, {} MiB resident, first produce {} ms after the restart; with a record in each {} MiB and {} \
         open files; its metrics with two groups a topic: {} ms, {} KiB",
        outcome.created.as_millis(),
        outcome.resident_bytes >> 20,
        outcome.restarted.as_millis(),
        outcome.resident_bytes_written >> 20,
        outcome.open_files,
        outcome.scraped.as_millis(),
        outcome.page_bytes >> 10
    );
    Ok(())
}
