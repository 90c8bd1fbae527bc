//! Kafka's classes as a JVM maps them (class data sharing): with them it starts in half of the processor time.
//!
//! Which classes are worth it is learnt from a broker and a tool that run once. A JVM ignores
//! an archive that fits neither it nor the jars any more.

use std::collections::HashSet;
use std::fs::{self, File};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use crate::ports::free_port;

/// Any will do: nothing of the cluster is kept.
const CLUSTER_ID: &str = "AAAAAAAAAAAAAAAAAAAAAQ";
/// Archives leave out what they cannot hold, and tell of each class.
const SILENT: &str = "-Xlog:cds=off";
/// An archive is mapped where it was made for: at another address each JVM would rewrite all of it.
const IN_PLACE: &str = "-XX:ArchiveRelocationMode=0";
/// A server that does not answer after this long never will.
const SERVES_WITHIN: Duration = Duration::from_secs(180);

/// Where a broker has its metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Metadata {
    /// In itself: it is its own controller.
    KRaft,
    /// In a ZooKeeper.
    ZooKeeper,
}

/// Makes `archive` of what a broker and a tool load of the jars in a directory.
pub fn archive(metadata: Metadata, jars: &Path, archive: &Path) -> Result<()> {
    let dir = archive.with_extension("training");
    if dir.exists() {
        // Whoever was interrupted left a cluster there.
        fs::remove_dir_all(&dir)?;
    }
    fs::create_dir_all(&dir)?;
    let mut training = Training { jars: format!("{}/*", jars.display()), dir, lists: Vec::new() };
    training.run(metadata)?;
    // Under another name until it is whole.
    let (list, part) = (training.dir.join("classes"), training.dir.join("archive"));
    fs::write(&list, training.classes()?)?;
    let mut dump = Command::new("java");
    dump.args(["-Xshare:dump", SILENT]);
    dump.arg(flag("SharedClassListFile", &list)).arg(flag("SharedArchiveFile", &part));
    succeed(dump.args(["-cp", &training.jars]))?;
    fs::rename(&part, archive)?;
    Ok(fs::remove_dir_all(training.dir)?)
}

/// Has a JVM use an archive, and say nothing where it cannot.
pub fn flags_to_use(archive: &Path) -> Vec<String> {
    let plain = [SILENT, "-XX:+UnlockDiagnosticVMOptions", IN_PLACE].map(str::to_owned);
    plain.into_iter().chain([flag("SharedArchiveFile", archive)]).collect()
}

fn flag(name: &str, path: &Path) -> String {
    format!("-XX:{name}={}", path.display())
}

fn succeed(command: &mut Command) -> Result<()> {
    let output = command.stdin(Stdio::null()).output()?;
    let told = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?} ended with {}:\n{told}", output.status);
    Ok(())
}

/// Programs that run once, each with a list of what it loaded.
struct Training {
    jars: String,
    dir: PathBuf,
    lists: Vec<PathBuf>,
}

impl Training {
    fn run(&mut self, metadata: Metadata) -> Result<()> {
        let (clients, other) = (free_port()?, free_port()?);
        let config = self.config(metadata, clients, other)?;
        let _zookeeper = match metadata {
            Metadata::KRaft => {
                let format = ["kafka.tools.StorageTool", "format", "-t", CLUSTER_ID, "-c", &config];
                succeed(&mut self.java(&format))?;
                None
            }
            Metadata::ZooKeeper => {
                let data = self.dir.join("zookeeper").display().to_string();
                let main = "org.apache.zookeeper.server.ZooKeeperServerMain";
                let program = ["-Dzookeeper.admin.enableServer=false", main, &other.to_string(), &data];
                Some(self.serve(&program, other)?)
            }
        };
        let _broker = self.serve(&["kafka.Kafka", &config], clients)?;
        let address = format!("127.0.0.1:{clients}");
        let create = ["--bootstrap-server", &address, "--create", "--topic", "orders"];
        succeed(&mut self.java(&[&["org.apache.kafka.tools.TopicCommand"], &create[..]].concat()))
    }

    /// Writes the `server.properties` of a broker at the port `clients`; its ZooKeeper or controller is at `other`.
    fn config(&self, metadata: Metadata, clients: u16, other: u16) -> Result<String> {
        let own = match metadata {
            Metadata::KRaft => format!(
                "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@127.0.0.1:{other}\n\
                 controller.listener.names=CONTROLLER\n\
                 listeners=PLAINTEXT://127.0.0.1:{clients},CONTROLLER://127.0.0.1:{other}\n"
            ),
            Metadata::ZooKeeper => format!(
                "broker.id=1\nzookeeper.connect=127.0.0.1:{other}\nlisteners=PLAINTEXT://127.0.0.1:{clients}\n"
            ),
        };
        let path = self.dir.join("server.properties");
        fs::write(&path, format!("{own}log.dirs={}\n", self.dir.join("logs").display()))?;
        Ok(path.display().to_string())
    }

    fn java(&mut self, arguments: &[&str]) -> Command {
        let list = self.dir.join(format!("classes-{}", self.lists.len()));
        let mut java = Command::new("java");
        java.args(["-Xmx256m", "-XX:TieredStopAtLevel=1"]).arg(flag("DumpLoadedClassList", &list));
        java.args(["-cp", &self.jars]).args(arguments);
        self.lists.push(list);
        java
    }

    /// Starts a server and returns once its port is open.
    fn serve(&mut self, arguments: &[&str], port: u16) -> Result<Server> {
        let log = self.dir.join(format!("log-{}", self.lists.len()));
        let file = File::create(&log)?;
        let mut java = self.java(arguments);
        let process = java.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file).spawn()?;
        let mut server = Server(process);
        let begun = Instant::now();
        while TcpStream::connect(("127.0.0.1", port)).is_err() {
            let is_over = server.0.try_wait()?.is_some() || begun.elapsed() > SERVES_WITHIN;
            ensure!(!is_over, "{arguments:?} does not serve:\n{}", fs::read_to_string(&log)?);
            sleep(Duration::from_millis(100));
        }
        Ok(server)
    }

    /// What any of them loaded, once each.
    fn classes(&self) -> Result<String> {
        let lists: Result<Vec<String>> =
            self.lists.iter().map(|list| fs::read_to_string(list).context("a JVM wrote no list")).collect();
        let mut seen = HashSet::new();
        Ok(lists?
            .iter()
            .flat_map(|list| list.lines())
            .filter(|&line| seen.insert(line))
            .fold(String::new(), |all, line| all + line + "\n"))
    }
}

/// A server that is asked to stop when this value ends: a JVM completes its list when it stops in order.
struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        // What goes wrong here shows in the list that is missing.
        let _ = Command::new("kill").args(["-TERM", &self.0.id().to_string()]).status();
        let _ = self.0.wait();
    }
}
