//! The interface to a cluster. Node 1 is the only voter, and has no replica until one moves there.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Result;
use client::Address;
use disk::Disk;
use model::Timestamp;
use net::Network;

/// The number of brokers.
pub const NODES: i32 = 4;
pub const SPARE: i32 = 1;
pub const LEADER: i32 = 2;
/// The follower that has the fault, and succeeds the leader.
pub const FOLLOWER: i32 = 3;
/// The follower that a move replaces.
pub const REPLACED: i32 = 4;
pub const REPLICAS: [i32; 3] = [LEADER, FOLLOWER, REPLACED];

/// A cluster of [`NODES`] brokers with remote storage.
#[allow(async_fn_in_trait, reason = "the futures stay on one thread")]
pub trait Testbed: Sized {
    /// Starts the cluster with these additional lines in each node's file.
    async fn create(config: &str) -> Result<Self>;
    /// Starts another cluster of one node, as the source of a mirror.
    async fn create_source(&mut self, config: &str) -> Result<Address>;
    fn network(&self) -> Arc<dyn Network>;
    fn address(&self, node: i32) -> Address;
    /// Returns a time that is close to the nodes' clocks, and not after them.
    fn time(&self) -> Timestamp;
    fn log_dir(&self, node: i32) -> (&dyn Disk, PathBuf);
    /// Starts the nodes in this order, and waits until all are ready.
    async fn start(&mut self, nodes: &[i32]) -> Result<()>;
    async fn stop(&mut self, node: i32) -> Result<()>;
    fn kill(&mut self, node: i32) -> Result<()>;
    /// Takes a snapshot of a running node's volume.
    fn snapshot(&mut self, node: i32) -> Result<()>;
    /// Replaces a stopped node's volume with the snapshot.
    fn roll_back(&mut self, node: i32) -> Result<()>;
    /// Makes reads of these bytes fail.
    fn fail_reads(&mut self, node: i32, path: &Path, bytes: Range<u64>) -> Result<()>;
}
