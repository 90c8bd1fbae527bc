//! The programs to run: Kafka's jars with a JVM, Kastle binaries, Nisshi, and this program as the floor.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};

use crate::server::{ServerKind, build};

/// The flags of Kafka's own start script, `kafka-server-start.sh`.
const JVM: &[&str] = &[
    "-Xmx1G",
    "-Xms1G",
    "-server",
    "-XX:+UseG1GC",
    "-XX:MaxGCPauseMillis=20",
    "-XX:InitiatingHeapOccupancyPercent=35",
    "-XX:+ExplicitGCInvokesConcurrent",
    "-XX:MaxInlineLevel=15",
    "-Djava.awt.headless=true",
    "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
    // The level of Kafka's own `log4j2.yaml`, at which it logs denied operations.
    "-Dorg.slf4j.simpleLogger.log.kafka.authorizer.logger=info",
];
const CLUSTER_ID: &str = "AAAAAAAAQACAAAAAAAAAAA";

/// The locations of all programs.
#[derive(Default)]
pub struct Software {
    libs: PathBuf,
    kastle: PathBuf,
    baseline: PathBuf,
    floor: PathBuf,
    nisshi: PathBuf,
}

impl Software {
    /// Finds, downloads or builds the programs that `kinds` and `baseline` need.
    pub fn find(kinds: &[ServerKind], baseline: Option<&str>) -> Result<Self> {
        ensure!(
            !cfg!(debug_assertions),
            "an unoptimized build gives meaningless results; use cargo run --release"
        );
        let mut software = Self::floor_only()?;
        if kinds.contains(&ServerKind::Kafka) {
            check_java()?;
            software.libs = needs::jars::KAFKA.fetch()?;
        }
        if kinds.contains(&ServerKind::Nisshi) {
            let binary = std::env::var_os("NISSHI_BINARY").context(
                "cannot run Nisshi: NISSHI_BINARY is not set; install it with \
                 cargo install nisshi --version 0.8.1 --locked --no-default-features --features libsql",
            )?;
            software.nisshi = std::path::absolute(binary)?;
        }
        if let Some(name) = baseline {
            software.baseline = build::baseline(name)?;
        }
        if kinds.contains(&ServerKind::Kastle) {
            software.kastle = build::current()?;
        }
        Ok(software)
    }

    /// Returns only the floor, which needs no setup.
    pub fn floor_only() -> Result<Self> {
        Ok(Self { floor: std::env::current_exe()?, ..Self::default() })
    }

    fn kastle(&self, kind: ServerKind) -> Command {
        Command::new(if kind == ServerKind::Baseline { &self.baseline } else { &self.kastle })
    }

    fn java(&self) -> Command {
        let mut java = Command::new("java");
        java.args(JVM).arg("-cp").arg(format!("{}/*", self.libs.display()));
        java
    }

    /// Formats a node's storage.
    pub fn format(&self, kind: ServerKind, config: &Path) -> Result<()> {
        let mut command = match kind {
            ServerKind::Floor | ServerKind::Nisshi => return Ok(()),
            ServerKind::Kafka => {
                let mut java = self.java();
                java.args(["kafka.tools.StorageTool", "format"]);
                java
            }
            ServerKind::Kastle | ServerKind::Baseline => {
                let mut kastle = self.kastle(kind);
                kastle.args(["storage", "format"]);
                kastle
            }
        };
        command.args(["--cluster-id", CLUSTER_ID, "--config"]).arg(config);
        let output = command.output().with_context(|| format!("cannot run {command:?}"))?;
        let text = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "cannot format for {}:\n{text}", kind.name());
        Ok(())
    }

    /// Returns the command that runs a node.
    pub fn node(&self, kind: ServerKind, config: &Path, port: u16, data: &Path) -> Command {
        match kind {
            ServerKind::Kafka => {
                let mut java = self.java();
                java.arg("kafka.Kafka").arg(config);
                java
            }
            ServerKind::Kastle | ServerKind::Baseline => {
                let mut kastle = self.kastle(kind);
                kastle.arg("start").arg(config);
                kastle
            }
            ServerKind::Floor => {
                let mut floor = Command::new(&self.floor);
                floor.args(["floor", "--port", &port.to_string(), "--dir"]).arg(data);
                floor
            }
            ServerKind::Nisshi => {
                let (mut nisshi, url) = (Command::new(&self.nisshi), format!("tcp://127.0.0.1:{port}"));
                nisshi.args(["broker", "--listener-url", &url, "--advertised-listener-url", &url]);
                // The path of the database is always relative to the working directory.
                nisshi.args(["--storage-engine", "sqlite://nisshi.db"]).current_dir(data);
                nisshi
            }
        }
    }
}

fn check_java() -> Result<()> {
    if needs::runs(Path::new("java"), &["-version"]) {
        return Ok(());
    }
    bail!(
        "cannot run Kafka: there is no `java`; install a Java runtime of version 17 or later \
         (Debian: apt install openjdk-17-jre-headless), or measure without it: --servers kastle,floor"
    )
}
