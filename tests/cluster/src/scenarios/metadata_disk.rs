//! Fails the disk of a node's metadata log. The node must exit and name the directory.

use anyhow::{Result, ensure};
use needs::wait::{Wait, eventually, unmet};

use crate::cluster::{Cluster, ClusterSpec};
use crate::disk::DiskFailure;
use crate::scenarios::quorum_lost::create;

/// Time limit for the node to exit.
const EXIT: Wait = Wait::secs(60).every_ms(100).fail_fast();

/// Runs the scenario on a voter, or on a broker-only node.
pub fn run(failure: DiskFailure, is_voter: bool) -> Result<()> {
    let spec = if is_voter { ClusterSpec::new(3) } else { ClusterSpec::new(2).with_controllers(1) };
    let mut cluster = Cluster::start(spec.with_disks().with("metadata.log.dir={disk}"))?;
    let dir = cluster.disks[0].dir().display().to_string();
    cluster.disks[0].fail(failure)?;
    let mut topics = 0;
    eventually(EXIT, || {
        if !cluster.nodes[0].is_running()? {
            return Ok(());
        }
        // A metadata change makes the node write to the disk.
        create(&cluster, &format!("topic-{topics}"))?;
        topics += 1;
        Err(unmet(format!(
            "{failure:?}: the node exits after {topics} new topics:\n{}",
            cluster.nodes[0].log()
        )))
    })?;
    let log = cluster.nodes[0].log();
    let last = log.lines().last().unwrap_or_default();
    ensure!(last.contains(&dir), "{failure:?}: the node's last log line does not name {dir}: {last}");
    Ok(())
}
