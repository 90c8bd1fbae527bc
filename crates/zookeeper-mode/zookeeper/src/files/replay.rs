//! Replays transactions on top of a snapshot, as a ZooKeeper server does at startup.

use std::collections::{BTreeMap, BTreeSet};

use super::log::{ZkTransaction, ZnodeChange};
use crate::scope::{ChrootScope, PathOwner};
use crate::tree::{Znode, ZnodeTree};

/// The cluster's znodes as of one zxid.
pub(super) struct TxnReplay {
    scope: ChrootScope,
    tree: ZnodeTree,
    zxid: i64,
    /// The paths of the ephemeral znodes, by session ID.
    ephemerals: BTreeMap<i64, BTreeSet<String>>,
}

/// The transactions between these two zxids are missing.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ZxidGap {
    pub after: i64,
    pub before: i64,
}

impl TxnReplay {
    /// Starts from a snapshot that contains all transactions up to `zxid`, and possibly some later ones.
    pub fn new(scope: ChrootScope, zxid: i64) -> Self {
        Self { scope, tree: ZnodeTree::default(), zxid, ephemerals: BTreeMap::new() }
    }

    pub fn zxid(&self) -> i64 {
        self.zxid
    }

    pub fn into_tree(self) -> ZnodeTree {
        self.tree
    }

    pub fn put(&mut self, path: &str, znode: Znode) {
        match self.scope.classify(path) {
            PathOwner::Kafka(path) => {
                if znode.ephemeral_owner != 0 {
                    self.ephemerals.entry(znode.ephemeral_owner).or_default().insert(path.to_owned());
                }
                self.tree.insert(path, znode);
            }
            PathOwner::Foreign(path) => self.tree.insert(path, Znode::default()),
            PathOwner::Outside => {}
        }
    }

    /// Applies a transaction, unless the snapshot already covers its zxid.
    pub fn apply(&mut self, transaction: ZkTransaction) -> Result<(), ZxidGap> {
        let ZkTransaction { zxid, time, session, changes } = transaction;
        if zxid <= self.zxid {
            return Ok(());
        }
        // The upper 32 bits are the leader epoch. The lower 32 bits are a counter that restarts in each
        // epoch.
        let is_next = zxid == self.zxid + 1 || zxid >> 32 > self.zxid >> 32 && zxid as u32 <= 1;
        if !is_next {
            return Err(ZxidGap { after: self.zxid, before: zxid });
        }
        self.zxid = zxid;
        for change in changes {
            self.apply_change(change, session, time);
        }
        Ok(())
    }

    fn apply_change(&mut self, change: ZnodeChange, session: i64, time: i64) {
        match change {
            // The fuzzy snapshot already has this znode, possibly from a later create that follows a delete
            // in the log.
            ZnodeChange::Create { path, .. } if self.find(&path).is_some() => {}
            ZnodeChange::Create { path, data, is_ephemeral } => {
                let ephemeral_owner = if is_ephemeral { session } else { 0 };
                let znode = Znode { data, version: 0, czxid: self.zxid, mtime: time, ephemeral_owner };
                self.put(&path, znode);
            }
            ZnodeChange::SetData { path, data, version } => {
                if let PathOwner::Kafka(path) = self.scope.classify(&path)
                    && let Some(znode) = self.tree.get_mut(path)
                {
                    *znode = Znode { data, version, mtime: time, ..*znode };
                }
            }
            ZnodeChange::Delete { path } => {
                if let PathOwner::Kafka(path) | PathOwner::Foreign(path) = self.scope.classify(&path) {
                    self.tree.remove(path);
                }
            }
            ZnodeChange::CloseSession => {
                for path in self.ephemerals.remove(&session).unwrap_or_default() {
                    // The znode may have been deleted and recreated by another session.
                    if self.tree.get(&path).is_some_and(|znode| znode.ephemeral_owner == session) {
                        self.tree.remove(&path);
                    }
                }
            }
        }
    }

    fn find(&self, path: &str) -> Option<&Znode> {
        match self.scope.classify(path) {
            PathOwner::Kafka(path) | PathOwner::Foreign(path) => self.tree.get(path),
            PathOwner::Outside => None,
        }
    }
}
