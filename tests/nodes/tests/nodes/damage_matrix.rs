//! The damage matrix of `tests/matrix` on in-process clusters: all pairs of values, or the cases in `KASTLE_MATRIX`.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result, anyhow};
use client::Address;
use disk::{Disk, MemDisk};
use matrix::table::{self, Event};
use matrix::{NODES, Testbed};
use model::Timestamp;
use net::Network;

use crate::support::mounted::MOUNT;
use crate::support::{Cluster, run};

#[test]
fn damage_is_repaired_without_another_event() {
    check(Event::Nothing);
}

#[test]
fn damage_is_repaired_after_more_writes() {
    check(Event::Writes);
}

#[test]
fn damage_is_repaired_after_a_leader_change() {
    check(Event::LeaderChange);
}

#[test]
fn damage_is_repaired_during_a_drain() {
    check(Event::Drain);
}

#[test]
fn damage_is_repaired_during_a_balancer_move() {
    check(Event::BalancerMove);
}

#[test]
fn damage_is_repaired_during_an_upload() {
    check(Event::Upload);
}

#[test]
fn damage_is_repaired_during_a_compaction() {
    check(Event::Compaction);
}

#[test]
fn damage_is_repaired_after_all_nodes_were_killed() {
    check(Event::AllKilled);
}

#[test]
fn damage_is_repaired_after_a_kill_during_the_repair() {
    check(Event::KillDuringRepair);
}

fn check(event: Event) {
    let mut cases = table::requested().unwrap_or_else(table::all_pairs);
    cases.retain(|case| case.event == event);
    let mut failures = Vec::new();
    for group in table::clusters(&cases) {
        run(async { failures.extend(matrix::run::<InProcess>(&group).await) });
    }
    assert!(failures.is_empty(), "KASTLE_MATRIX=CASE repeats one case:\n{}", failures.join("\n"));
}

struct InProcess {
    cluster: Cluster,
    source: Option<Cluster>,
    snapshot: Option<MemDisk>,
    read_errors: Vec<(i32, PathBuf, Range<u64>)>,
}

impl Testbed for InProcess {
    async fn create(config: &str) -> Result<Self> {
        let config = format!("{config}\nremote.log.storage.location={MOUNT}\n").leak();
        let cluster = Box::pin(Cluster::start_configured(1, NODES, config)).await;
        Ok(Self { cluster, source: None, snapshot: None, read_errors: Vec::new() })
    }

    async fn create_source(&mut self, config: &str) -> Result<Address> {
        let source = Box::pin(self.cluster.start_beside(1, config.to_owned().leak())).await;
        Ok((self.source.insert(source).host(1), 9092))
    }

    fn network(&self) -> Arc<dyn Network> {
        Arc::new(self.cluster.network.host("client"))
    }

    fn address(&self, node: i32) -> Address {
        (self.cluster.host(node), 9092)
    }

    fn time(&self) -> Timestamp {
        Timestamp::new(1_700_000_000_000)
    }

    fn log_dir(&self, node: i32) -> (&dyn Disk, PathBuf) {
        (self.cluster.disk(node), "/data".into())
    }

    async fn start(&mut self, nodes: &[i32]) -> Result<()> {
        for &node in nodes {
            Box::pin(self.cluster.try_boot(node)).await.map_err(|error| anyhow!("node {node}: {error}"))?;
        }
        for &node in nodes {
            self.cluster.ready(node).await;
        }
        Ok(())
    }

    async fn stop(&mut self, node: i32) -> Result<()> {
        Box::pin(self.cluster.stop(node)).await;
        Ok(())
    }

    fn kill(&mut self, node: i32) -> Result<()> {
        self.cluster.kill_for_restart(node);
        // The node restarts on a copy of its disk, which has no faults.
        let disk = self.cluster.disk(node);
        for (_, path, bytes) in self.read_errors.iter().filter(|it| it.0 == node) {
            if disk.exists(path)? {
                disk.fail_reads(path, bytes.clone())?;
            }
        }
        Ok(())
    }

    fn snapshot(&mut self, node: i32) -> Result<()> {
        self.snapshot = Some(self.cluster.disk(node).deep_copy());
        Ok(())
    }

    fn roll_back(&mut self, node: i32) -> Result<()> {
        self.cluster.replace_disk(node, self.snapshot.take().context("no snapshot")?);
        Ok(())
    }

    fn fail_reads(&mut self, node: i32, path: &Path, bytes: Range<u64>) -> Result<()> {
        self.read_errors.push((node, path.to_owned(), bytes.clone()));
        Ok(self.cluster.disk(node).fail_reads(path, bytes)?)
    }
}
