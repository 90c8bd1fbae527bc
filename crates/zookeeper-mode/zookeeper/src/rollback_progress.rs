//! The progress of a rollback that spans several machines, in the znode `/admin/kastle_rollback`.
//!
//! The znode is created after the metadata has been written, and deleted when the last node has returned. It tells the
//! later machines that ZooKeeper is current. Kafka ignores it.

use std::collections::BTreeSet;

use model::TopicId;
use serde::{Deserialize, Serialize};

use crate::client::{EnsembleError, open};
use crate::fence::{FenceError, controller_epoch, is_fenced};
use crate::options::ClientOptions;
use crate::tree::ZnodeTree;
use crate::wire::{CreateMode, Error, ZkClient, ZkOp};
use crate::znode::topic::TopicZnode;

const PATH: &str = "/admin/kastle_rollback";
/// Each failed attempt means that another machine succeeded, and a cluster has fewer machines than this.
const ATTEMPTS_MAX: usize = 1000;

/// The end of a metadata log. Of two logs, the greater has all committed records of both.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
pub struct MetadataPosition {
    pub epoch: i32,
    pub end: i64,
    /// The time of the last record, which tells the logs of two migrations apart.
    pub timestamp: i64,
}

/// The content of the znode.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct RollbackProgress {
    /// `/controller_epoch` when the metadata was written. Each new fence raises it.
    pub controller_epoch: i32,
    /// The position of the written metadata; `None` if Kastle never ran.
    pub position: Option<MetadataPosition>,
    /// The voters of Kastle's quorum.
    pub voters: BTreeSet<i32>,
    /// The nodes on which Kastle can still be started.
    pub pending: BTreeSet<i32>,
    /// The nodes that the rollback does not wait for, because they are lost or have never run Kastle.
    pub skipped: BTreeSet<i32>,
}

impl RollbackProgress {
    /// Reads the progress, unless it belongs to an earlier migration than the fence does.
    pub fn of_tree(tree: &ZnodeTree) -> Option<Self> {
        let progress: Self = serde_json::from_slice(&tree.get(PATH)?.data).ok()?;
        (!is_fenced(tree) || controller_epoch(tree) == Some(progress.controller_epoch)).then_some(progress)
    }

    /// Keeps the nodes that have returned according to `stored`, if another machine has just written the same metadata.
    pub fn after(mut self, stored: Option<Self>) -> Self {
        let is_same = |stored: &Self| {
            (stored.controller_epoch, stored.position) == (self.controller_epoch, self.position)
        };
        if let Some(stored) = stored.filter(is_same) {
            self.pending.retain(|id| stored.pending.contains(id));
        }
        self
    }

    /// Whether the remaining voters are too few to change the metadata again.
    pub fn is_final(&self) -> bool {
        self.voters.intersection(&self.pending).count() <= self.voters.len() / 2
    }

    /// Whether the written metadata includes all committed records of a node whose log ends at `position`.
    pub fn covers(&self, node: i32, position: Option<MetadataPosition>) -> bool {
        let is_older = position <= self.position
            && position.map(|it| it.timestamp) <= self.position.map(|it| it.timestamp);
        self.pending.contains(&node) && (is_older || self.skipped.contains(&node) && self.is_final())
    }
}

/// Atomically replaces the stored progress with the result of `change`, which is also returned. `None` stands for a
/// missing znode.
pub async fn update_rollback_progress(
    connect: &str,
    options: &ClientOptions,
    change: impl Fn(Option<RollbackProgress>) -> Option<RollbackProgress>,
) -> Result<Option<RollbackProgress>, FenceError> {
    let client = open(connect, options).await?;
    let result = update(&client, change).await;
    client.close().await;
    result
}

async fn update(
    client: &ZkClient,
    change: impl Fn(Option<RollbackProgress>) -> Option<RollbackProgress>,
) -> Result<Option<RollbackProgress>, FenceError> {
    for _ in 0..ATTEMPTS_MAX {
        let (old, version) = match client.get_data(PATH).await {
            Ok((data, stat)) => (serde_json::from_slice(&data).ok(), Some(stat.version)),
            Err(Error::NoNode) => (None, None),
            Err(source) => return Err(EnsembleError::for_path(PATH, source).into()),
        };
        let (new, path) = (change(old.clone()), PATH.to_owned());
        if new == old {
            return Ok(new);
        }
        let data = new.as_ref().map(|new| serde_json::to_vec(new).expect("it has only numbers"));
        let operation = match data {
            None => ZkOp::Delete { path, version },
            Some(data) if version.is_some() => ZkOp::SetData { path, data, version },
            Some(data) => ZkOp::Create { path, data, mode: CreateMode::Persistent },
        };
        match client.multi(&[operation]).await.map_err(|failure| failure.error) {
            Ok(_) => return Ok(new),
            Err(Error::BadVersion | Error::NodeExists | Error::NoNode) => {}
            Err(source) => return Err(EnsembleError::for_path(PATH, source).into()),
        }
    }
    Err(FenceError::ConcurrentChange)
}

impl ZnodeTree {
    /// Returns the ID in the znode of topic `name`.
    pub fn stored_topic_id(&self, name: &str) -> Option<TopicId> {
        let znode = self.get(&format!("/brokers/topics/{name}"))?;
        serde_json::from_slice::<TopicZnode>(&znode.data).ok()?.topic_id?.parse().ok()
    }

    /// Returns the brokers that have replicas.
    pub fn assigned_brokers(&self) -> BTreeSet<i32> {
        let znodes = self.children("/brokers/topics");
        let topics = znodes.filter_map(|(_, znode)| serde_json::from_slice::<TopicZnode>(&znode.data).ok());
        topics.flat_map(|topic| topic.partitions.into_values().flatten()).collect()
    }
}
