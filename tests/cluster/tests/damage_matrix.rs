//! The damage matrix of `tests/matrix` on real processes: a sample by `KASTLE_MATRIX_SEED`, or the cases in `KASTLE_MATRIX`.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use anyhow::{Result, bail, ensure};
use client::Address;
use disk::{Disk, RealDisk};
use kastle_cluster::{Cluster, ClusterSpec};
use matrix::table::{self, Fault};
use matrix::{NODES, Testbed};
use model::Timestamp;
use needs::wait::block_on;
use net::{Network, TcpNetwork};

const SAMPLED_CLUSTERS: usize = 2;

#[test]
fn a_sample_of_the_damage_matrix_is_repaired() -> Result<()> {
    let seed = std::env::var("KASTLE_MATRIX_SEED").map_or(Ok(1), |it| it.parse::<u64>())?;
    let (mut cases, count) =
        table::requested().map_or_else(|| (table::product(), SAMPLED_CLUSTERS), |it| (it, usize::MAX));
    cases.retain(|case| case.fault != Fault::ReadError);
    let mut failures = Vec::new();
    for group in table::sample(cases, seed, count) {
        failures.extend(block_on(matrix::run::<Processes>(&group)));
    }
    ensure!(
        failures.is_empty(),
        "seed {seed}; KASTLE_MATRIX=CASE repeats one case:\n{}",
        failures.join("\n")
    );
    Ok(())
}

struct Processes {
    cluster: Cluster,
    source: Option<Cluster>,
}

fn address_of(cluster: &Cluster, id: i32) -> Address {
    let node = cluster.nodes.iter().find(|it| it.id == id).expect("the node exists");
    ("127.0.0.1".to_owned(), node.client_port)
}

impl Testbed for Processes {
    async fn create(config: &str) -> Result<Self> {
        let spec = ClusterSpec { voters: Some(1), ..ClusterSpec::new(NODES) };
        let mut cluster = Cluster::prepare(
            spec.with(config).with("http.listener=\nremote.log.storage.location={dir}/remote"),
        )?;
        fs::create_dir(cluster.dir().join("remote"))?;
        cluster.format()?;
        cluster.spawn_all()?;
        Ok(Self { cluster, source: None })
    }

    async fn create_source(&mut self, config: &str) -> Result<Address> {
        let source = Cluster::start(ClusterSpec::new(1).with(config).with("http.listener="))?;
        Ok(address_of(self.source.insert(source), 1))
    }

    fn network(&self) -> Arc<dyn Network> {
        Arc::new(TcpNetwork)
    }

    fn address(&self, node: i32) -> Address {
        address_of(&self.cluster, node)
    }

    fn time(&self) -> Timestamp {
        Timestamp::new(
            i64::try_from(UNIX_EPOCH.elapsed().expect("after 1970").as_millis()).expect("in range"),
        )
    }

    fn log_dir(&self, node: i32) -> (&dyn Disk, PathBuf) {
        (&RealDisk, self.cluster.data_dir(node))
    }

    async fn start(&mut self, nodes: &[i32]) -> Result<()> {
        nodes.iter().try_for_each(|&node| self.cluster.node(node).spawn())?;
        nodes.iter().try_for_each(|&node| self.cluster.node(node).await_serving())
    }

    async fn stop(&mut self, node: i32) -> Result<()> {
        self.cluster.node(node).stop().map(drop)
    }

    fn kill(&mut self, node: i32) -> Result<()> {
        self.cluster.node(node).kill()
    }

    fn snapshot(&mut self, node: i32) -> Result<()> {
        let data = self.cluster.data_dir(node);
        self.cluster.node(node).pause()?;
        let copied = Command::new("cp").arg("-a").arg(&data).arg(data.with_extension("snapshot")).status()?;
        ensure!(copied.success(), "cannot copy {}", data.display());
        self.cluster.node(node).resume()
    }

    fn roll_back(&mut self, node: i32) -> Result<()> {
        let data = self.cluster.data_dir(node);
        fs::remove_dir_all(&data)?;
        Ok(fs::rename(data.with_extension("snapshot"), data)?)
    }

    fn fail_reads(&mut self, _: i32, _: &Path, _: Range<u64>) -> Result<()> {
        bail!("read errors need an in-memory disk")
    }
}

impl Drop for Processes {
    /// Prints the nodes' problems, which the test harness shows after a failure.
    fn drop(&mut self) {
        for node in &self.cluster.nodes {
            for line in node.log().lines().filter(|it| !it.contains("INFO")) {
                eprintln!("node {}: {line}", node.id);
            }
        }
    }
}
