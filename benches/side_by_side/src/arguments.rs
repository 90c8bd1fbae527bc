//! Command-line arguments.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use clap::{Parser, Subcommand};

use crate::scenario::Scale;
use crate::server::ServerKind;

/// Benchmark Kastle, Apache Kafka 4.4.0 and a minimal server (the floor) with the same workloads.
#[derive(Parser)]
#[command(version)]
pub struct Arguments {
    /// Run only the scenario with this name, or those that start with it. Can be repeated.
    #[arg(long = "scenario", value_name = "NAME")]
    pub scenarios: Vec<String>,
    /// List the scenarios and exit.
    #[arg(long)]
    pub list: bool,
    /// Run a tenth of each workload, in one round.
    #[arg(long)]
    pub short: bool,
    /// Number of runs per server; results are medians with their range. Defaults to 3, or 1 with --short.
    #[arg(long)]
    pub rounds: Option<usize>,
    /// Time limit of each warm-up. Defaults to 120, or 3 with --short.
    #[arg(long, value_name = "SECONDS")]
    warm_up_max: Option<u64>,
    /// Free memory to touch before the runs, or 0 for none. Defaults to 10, or 3 with --short.
    #[arg(long, value_name = "GIB")]
    touch_gib: Option<u16>,
    /// Servers to measure.
    #[arg(long, value_delimiter = ',', default_value = "kafka,kastle,floor")]
    servers: Vec<ServerKind>,
    /// Also measure another Kastle: a commit of this repository, which is built, or the path of a binary.
    #[arg(long, value_name = "COMMIT|BINARY")]
    pub baseline: Option<String>,
    /// Size of each record's value.
    #[arg(long, default_value_t = 100)]
    pub value_bytes: usize,
    /// Directory for the servers' data, which is deleted at the end. Defaults to `target/side_by_side`.
    #[arg(long)]
    pub dir: Option<PathBuf>,
    /// Include the slow scenarios with 50,000 partitions, and Kafka in `sparse`.
    #[arg(long)]
    pub huge: bool,
    /// Print JSON instead of a table.
    #[arg(long)]
    pub json: bool,
    /// Also write the JSON to this file, and update it during the run.
    #[arg(long, value_name = "FILE")]
    pub save: Option<PathBuf>,
    /// Measure nothing, and report the results in this JSON file. Can be repeated to add further rounds.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["scenarios", "list", "short", "rounds", "servers", "baseline"])]
    pub from: Vec<PathBuf>,
    /// Write the plots to this directory, as SVG files.
    #[arg(long, value_name = "DIR")]
    pub plot: Option<PathBuf>,
    /// An internal subcommand.
    #[command(subcommand)]
    pub part: Option<InternalCommand>,
}

/// Subcommands that this program runs as child processes.
#[derive(Subcommand)]
pub enum InternalCommand {
    /// Run the floor server.
    #[command(hide = true)]
    Floor {
        /// Port on 127.0.0.1.
        #[arg(long)]
        port: u16,
        /// Directory for its files.
        #[arg(long)]
        dir: PathBuf,
    },
}

impl Arguments {
    /// Returns the servers to measure.
    pub fn kinds(&self) -> Vec<ServerKind> {
        self.servers.iter().copied().chain(self.baseline.is_some().then_some(ServerKind::Baseline)).collect()
    }

    /// Returns the workload size.
    pub fn scale(&self) -> Scale {
        let warm_up_max = Duration::from_secs(self.warm_up_max.unwrap_or(if self.short { 3 } else { 120 }));
        Scale { short: self.short, value_bytes: self.value_bytes, warm_up_max }
    }

    /// Returns the size of the memory to touch. The default covers three JVMs and the largest topic.
    pub fn touched_bytes(&self) -> u64 {
        u64::from(self.touch_gib.unwrap_or(if self.short { 3 } else { 10 })) << 30
    }

    /// Returns the number of rounds.
    pub fn rounds(&self) -> usize {
        self.rounds.unwrap_or(if self.short { 1 } else { 3 }).max(1)
    }

    /// Creates the data directory of this run.
    pub fn data_dir(&self) -> Result<tempfile::TempDir> {
        let parent = self.dir.clone().unwrap_or_else(|| target_dir().join("side_by_side"));
        std::fs::create_dir_all(&parent).with_context(|| format!("cannot create {}", parent.display()))?;
        Ok(tempfile::Builder::new().prefix("run").tempdir_in(parent)?)
    }
}

/// Returns the workspace's `target` directory.
pub fn target_dir() -> PathBuf {
    let workspace = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    workspace.canonicalize().unwrap_or(workspace).join("target")
}
