//! Kafka's jars: those that the environment names, else those of a list, fetched once.
//!
//! A list holds a SHA-256 and a path on Maven Central for every jar that the broker and
//! the tools of a release need. What was fetched is used only when it is what the list says.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use sha2::{Digest, Sha256};

use crate::classes::{self, Metadata};

/// A release of Kafka that tests run.
#[derive(Clone, Copy, Debug)]
pub struct Release {
    version: &'static str,
    /// The variable that may name a directory with its jars.
    libs: &'static str,
    list: &'static str,
    metadata: Metadata,
}

/// What nodes are compared with.
pub const KAFKA: Release = Release {
    version: "4.4.0",
    libs: "KASTLE_KAFKA_LIBS",
    list: include_str!("../kafka.artifacts"),
    metadata: Metadata::KRaft,
};
/// The last one that keeps its metadata in ZooKeeper, with ZooKeeper itself.
pub const KAFKA_3: Release = Release {
    version: "3.9.2",
    libs: "KASTLE_KAFKA_3_LIBS",
    list: include_str!("../kafka-3.9.artifacts"),
    metadata: Metadata::ZooKeeper,
};

/// For a JVM that is cheap to start rather than fast in the long run. Most of what Java would compile in its first second
/// never runs again.
pub const BRIEF: &[&str] = &[
    "-XX:+UseSerialGC",
    "-XX:TieredStopAtLevel=1",
    "-XX:CompileThresholdScaling=5",
    "-XX:+PerfDisableSharedMem",
    "-Xshare:auto",
];

const CENTRAL: &str = "https://repo1.maven.org/maven2";
/// How they are had, and what runs them.
const HOW: &str = "cargo run -p kastle-needs";
const HOW_JAVA: &str = "apt-get install default-jre-headless (17 or later)";

/// A jar of the list.
struct Artifact {
    sha256: &'static str,
    path: &'static str,
}

impl Artifact {
    fn file(&self) -> &'static str {
        self.path.rsplit('/').next().unwrap_or(self.path)
    }
}

/// The jars of [`KAFKA`], if they are here.
pub fn find() -> Result<Option<PathBuf>> {
    KAFKA.find()
}

impl Release {
    /// The directory with the jars, if they are here and so is Java; else it is `missing`.
    pub fn find(self) -> Result<Option<PathBuf>> {
        let Some(()) = crate::program(Path::new("java"), &["-version"], HOW_JAVA)? else { return Ok(None) };
        if let Some(libs) = self.named()? {
            return Ok(Some(libs));
        }
        let dir = self.fetched();
        match self.list().all(|artifact| dir.join(artifact.file()).is_file()) {
            true => Ok(Some(dir)),
            false => crate::missing(&format!("Kafka's jars ({}) are not here", self.version), HOW),
        }
    }

    /// The directory with the jars, which are fetched where they are not here.
    pub fn fetch(self) -> Result<PathBuf> {
        if let Some(libs) = self.named()? {
            return Ok(libs);
        }
        let dir = self.fetched();
        fs::create_dir_all(&dir)?;
        for artifact in self.list() {
            let file = dir.join(artifact.file());
            if !file.is_file() {
                self.bring(&artifact, &file)?;
            }
        }
        Ok(dir)
    }

    /// Prepares the fetched jars for JVMs that start often; needs Java.
    pub fn prepare(self) -> Result<()> {
        let (jars, archive) = (self.fetched(), self.archive());
        if !jars.is_dir() || archive.is_file() {
            return Ok(());
        }
        eprintln!("preparing the classes of Kafka {}", self.version);
        classes::archive(self.metadata, &jars, &archive)
    }

    /// What a JVM is told that runs these jars: nothing unless they were prepared.
    pub fn prepared(self) -> Vec<String> {
        let archive = self.archive();
        let are_these = std::env::var_os(self.libs).is_none() && archive.is_file();
        if are_these { classes::flags_to_use(&archive) } else { Vec::new() }
    }

    fn archive(self) -> PathBuf {
        workspace().join("target").join(format!("kafka-{}.jsa", self.version))
    }

    /// What the environment names, a path that is meant from the workspace's directory.
    fn named(self) -> Result<Option<PathBuf>> {
        let name = self.libs;
        let Some(libs) = std::env::var_os(name) else { return Ok(None) };
        let libs = workspace().join(libs);
        ensure!(libs.is_dir(), "{name} names {}, which is no directory; without it: {HOW}", libs.display());
        // Without it Kafka logs nothing, and the log is how it is known to serve.
        let mut files = fs::read_dir(&libs)?.flatten();
        if !files.any(|entry| entry.file_name().to_string_lossy().starts_with("slf4j-simple")) {
            bail!("{} has no slf4j-simple jar, and Kafka does not log without", libs.display());
        }
        Ok(Some(libs))
    }

    /// Where they are once they were fetched.
    fn fetched(self) -> PathBuf {
        workspace().join("target").join(format!("kafka-{}", self.version))
    }

    fn list(self) -> impl Iterator<Item = Artifact> {
        let lines = self.list.lines().filter(|line| !line.starts_with('#'));
        lines.filter_map(|line| line.split_once(' ')).map(|(sha256, path)| Artifact { sha256, path })
    }

    /// Under another name until it is what it should be.
    fn bring(self, artifact: &Artifact, file: &Path) -> Result<()> {
        let url = format!("{CENTRAL}/{}", artifact.path);
        eprintln!("fetching {url}");
        let part = file.with_extension("part");
        let mut curl = Command::new("curl");
        curl.args(["--fail", "--silent", "--show-error", "--location", "--retry", "3", "--output"]);
        let status = curl.arg(&part).arg(&url).status();
        let how = format!(
            "Kafka's jars come from Maven Central: that needs `curl` and the network. Where there is none, \
             copy the jars of a Kafka {} and slf4j-simple to a directory and name it in {}",
            self.version, self.libs
        );
        let fetched = status.as_ref().is_ok_and(|status| status.success());
        ensure!(fetched, "cannot fetch {url} ({status:?}). {how}");
        let content = fs::read(&part).with_context(|| format!("curl left no {}", part.display()))?;
        let sha256: String = Sha256::digest(&content).iter().map(|byte| format!("{byte:02x}")).collect();
        ensure!(sha256 == artifact.sha256, "{url} has the SHA-256 {sha256}, not {}", artifact.sha256);
        Ok(fs::rename(part, file)?)
    }
}

fn workspace() -> PathBuf {
    let workspace = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    workspace.canonicalize().unwrap_or(workspace)
}

#[cfg(test)]
mod tests {
    use super::{KAFKA, KAFKA_3, Release};

    fn check(release: Release, expected: &[&str]) {
        let mut files: Vec<&str> = release.list().map(|artifact| artifact.file()).collect();
        assert!(expected.iter().all(|file| files.contains(file)), "{files:?}");
        assert!(
            release.list().all(|artifact| artifact.sha256.len() == 64 && artifact.path.ends_with(".jar"))
        );
        let count = files.len();
        files.sort_unstable();
        files.dedup();
        assert_eq!(files.len(), count);
    }

    #[test]
    fn each_list_names_each_jar_once_with_its_checksum() {
        check(KAFKA, &["kafka_2.13-4.4.0.jar", "kafka-tools-4.4.0.jar"]);
        check(KAFKA_3, &["kafka_2.13-3.9.2.jar", "kafka-tools-3.9.2.jar", "zookeeper-3.8.4.jar"]);
    }
}
