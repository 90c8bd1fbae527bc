//! The servers under test: obtaining them, and starting, stopping and measuring their nodes.

mod admin;
mod build;
mod cgroup;
mod cluster;
pub mod cpu;
pub mod files;
mod process;
mod security;
mod software;
mod tracer;

pub use admin::{await_coordinator, client_for, total_end_offset};
pub use cluster::{BenchCluster, ClusterProfile, WarmUpOutcome};
pub use cpu::own_cpu_seconds;
pub use process::ServerProcess;
pub use security::{ClientListener, PASSWORD, USER};
pub use software::Software;
pub use tracer::{EventCounts, Tracer, TracerTool};

/// A server under test.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum, serde::Serialize, serde::Deserialize,
)]
#[serde(rename_all = "lowercase")]
pub enum ServerKind {
    /// Apache Kafka 4.4.0.
    Kafka,
    /// Kastle from this checkout.
    Kastle,
    /// Another Kastle build, selected by `--baseline`.
    #[value(skip)]
    Baseline,
    /// The minimal server, which shows the limit of the machine.
    Floor,
    /// Nisshi, formerly Tansu, on SQLite: the binary in `NISSHI_BINARY`.
    Nisshi,
}

impl ServerKind {
    /// Returns its name in tables.
    pub fn name(self) -> &'static str {
        match self {
            Self::Kafka => "Kafka 4.4.0",
            Self::Kastle => "Kastle",
            Self::Baseline => "baseline",
            Self::Floor => "floor",
            Self::Nisshi => "Nisshi",
        }
    }
}
