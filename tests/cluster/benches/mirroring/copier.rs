//! Runs a mirror or MirrorMaker 2.

use std::fs::{self, File};
use std::process::{Child, Command};

use anyhow::{Context, Result};
use kastle_cluster::{Cluster, run};
use rustix::process::{Pid, Signal, kill_process};

use crate::usage::Usage;

/// The options of `connect-mirror-maker.sh`.
const JAVA_FLAGS: [&str; 5] = [
    "-Xms256M",
    "-Xmx2G",
    "-XX:+UseG1GC",
    "-XX:MaxGCPauseMillis=20",
    "-XX:InitiatingHeapOccupancyPercent=35",
];
/// The same topic names, no heartbeats, and larger batches and fetches than the defaults, which are several times slower.
const PROPERTIES: &str = "clusters=source,target
source->target.enabled=true
source->target.topics=load,probe
replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy
emit.heartbeats.enabled=false
sync.topic.acls.enabled=false
sync.group.offsets.enabled=true
tasks.max=2
replication.factor=1
checkpoints.topic.replication.factor=1
heartbeats.topic.replication.factor=1
offset-syncs.topic.replication.factor=1
offset.storage.replication.factor=1
status.storage.replication.factor=1
config.storage.replication.factor=1
source.consumer.max.partition.fetch.bytes=8388608
source.consumer.max.poll.records=5000
source.consumer.receive.buffer.bytes=-1
target.producer.batch.size=131072
target.producer.buffer.memory=268435456
target.producer.send.buffer.bytes=-1
";

/// The program that copies.
#[derive(Clone, Copy, Debug)]
pub enum Product {
    Kastle,
    MirrorMaker,
}

impl Product {
    pub const ALL: [Self; 2] = [Self::Kastle, Self::MirrorMaker];
}

/// A running copy. MirrorMaker is killed on drop.
pub struct Copier {
    /// The destination's broker, and then MirrorMaker.
    processes: Vec<u32>,
    mirror_maker: Option<Child>,
}

impl Copier {
    pub fn start(product: Product, source: &str, local: &Cluster) -> Result<Self> {
        let (broker, target) = (local.nodes[0].pid().context("the broker does not run")?, local.bootstrap());
        let Product::MirrorMaker = product else {
            run(&["mirrors", "create", "m", "--source", source, "-b", &target])?;
            return Ok(Self { processes: vec![broker], mirror_maker: None });
        };
        let (file, log) = (local.dir().join("mm2.properties"), File::create(local.dir().join("mm2.log"))?);
        fs::write(
            &file,
            format!("{PROPERTIES}source.bootstrap.servers={source}\ntarget.bootstrap.servers={target}\n"),
        )?;
        let mut java = Command::new("java");
        java.args(JAVA_FLAGS).arg("-cp").arg(needs::jars::fetch_mirror_maker()?.join("*"));
        java.arg("org.apache.kafka.connect.mirror.MirrorMaker").arg(file).args(["--clusters", "target"]);
        let child = java.stdout(log.try_clone()?).stderr(log).spawn()?;
        Ok(Self { processes: vec![broker, child.id()], mirror_maker: Some(child) })
    }

    pub fn usage(&self) -> Result<Usage> {
        Usage::of(&self.processes)
    }

    /// Stops the copy while `work` runs.
    pub fn suspend<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        let signal = |signal| {
            let mut processes = self.processes.iter().filter_map(|it| Pid::from_raw(it.cast_signed()));
            processes.try_for_each(|it| kill_process(it, signal))
        };
        signal(Signal::STOP)?;
        let result = work();
        signal(Signal::CONT)?;
        result
    }
}

impl Drop for Copier {
    fn drop(&mut self) {
        if let Some(child) = &mut self.mirror_maker {
            // It may have exited already.
            let _ = child.kill().and(child.wait());
        }
    }
}
