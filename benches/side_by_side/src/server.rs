//! The servers that are compared: where they come from, how their nodes are started, stopped and measured.

mod build;
mod cluster;
mod guard;
mod process;
mod software;

pub use cluster::Cluster;
pub use process::own_cpu_seconds;
pub use software::Software;

/// A server that takes part.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub enum Kind {
    /// Apache Kafka 4.4.0.
    Kafka,
    /// This broker.
    Kastle,
    /// Another build of it, which `--baseline` names.
    #[value(skip)]
    Baseline,
    /// The least that could do.
    Floor,
}

impl Kind {
    /// Its name in tables.
    pub fn name(self) -> &'static str {
        match self {
            Self::Kafka => "Kafka 4.4.0",
            Self::Kastle => "Kastle",
            Self::Baseline => "baseline",
            Self::Floor => "floor",
        }
    }
}
