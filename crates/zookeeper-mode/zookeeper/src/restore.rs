//! Rollback to ZooKeeper: computes the writes that make a tree match the metadata records, so that Kafka
//! resumes with all changes made since the migration.
//!
//! Only differences are written. So a rollback can be interrupted and repeated, and unchanged znodes stay as
//! Kafka wrote them.
//!
//! Whatever the old Kafka or ZooKeeper would reject is left out and reported, so that no write fails halfway.
//!
//! Changed partitions are restored without a leader. Kafka's controller elects one from the ISR at startup
//! and bumps the leader epoch, so no broker continues in the epoch of a former leader.

mod acls;
mod configs;
mod topics;

use std::collections::BTreeMap;

use model::ClusterId;
use record_schemas::metadata::{DelegationTokenRecord, MetadataRecord, ProducerIdsRecord};
use serde_json::{Value, json};

use crate::fence::controller_epoch;
use crate::finding::Finding;
use crate::release::KafkaRelease;
use crate::translate::{TranslateError, cluster_id};
use crate::tree::{Znode, ZnodeTree};

/// The size limit of a znode's path and data: ZooKeeper's default `jute.maxbuffer`, less the rest of the request.
const ZNODE_BYTES_MAX: usize = (1 << 20) - 1024;

/// Inputs that are not in the metadata records.
#[derive(Clone, Debug, Default)]
pub struct RestoreOptions {
    /// `password.encoder.secret`, which is used to encrypt, followed by `password.encoder.old.secret`.
    pub password_secrets: Vec<String>,
    /// The same for single brokers, whose secrets may differ. An entry replaces `password_secrets` for that broker.
    pub broker_secrets: BTreeMap<i32, Vec<String>>,
    /// The oldest release that must understand the result. By default, the tree decides.
    pub release: Option<KafkaRelease>,
    /// Fresh random bytes for each call, from which the salts of encrypted passwords are derived.
    pub random: [u8; 32],
}

/// A change to one znode.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ZnodeWrite {
    /// Creates the znode, or sets its data.
    Put { path: String, data: Vec<u8> },
    /// Deletes the znode. Earlier writes have deleted its children.
    Delete { path: String },
}

/// The writes and findings of a rollback.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestorePlan {
    /// The writes in the order in which they must be applied. Parents are created before their children.
    pub writes: Vec<ZnodeWrite>,
    /// Metadata that the old Kafka cannot use. The writes must not be applied if a finding is a blocker.
    pub findings: Vec<Finding>,
}

/// An error that prevents a rollback to this tree.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    #[error(transparent)]
    Tree(#[from] TranslateError),
    #[error(
        "ZooKeeper has cluster ID {found}, but the metadata records belong to cluster {expected}; use the \
         ensemble that the cluster was migrated from"
    )]
    ClusterIdMismatch { found: ClusterId, expected: ClusterId },
    #[error(
        "the metadata records have no topics but ZooKeeper has {topics}, so the rollback would delete \
         every topic; use the records of the migrated cluster"
    )]
    Empty { topics: usize },
    #[error(
        "Kafka brokers are still running: {}; stop them, or wait until their ZooKeeper sessions expire",
        brokers.join(", ")
    )]
    BrokersRunning { brokers: Vec<String> },
    #[error("/controller_epoch is missing or not a number; repair it with zkCli.sh")]
    ControllerEpoch,
}

/// Computes the writes that make `tree` match `records`, which must be the complete state, as in a metadata
/// snapshot.
pub fn restore(
    tree: &ZnodeTree,
    cluster: &ClusterId,
    records: &[MetadataRecord],
    options: &RestoreOptions,
) -> Result<RestorePlan, RestoreError> {
    let found = cluster_id(tree)?;
    if found != *cluster {
        return Err(RestoreError::ClusterIdMismatch { found, expected: cluster.clone() });
    }
    // A persistent registration was restored from a backup, and belongs to no running broker.
    let registered = tree.children("/brokers/ids").filter(|(_, znode)| znode.ephemeral_owner != 0);
    let brokers: Vec<String> = registered.map(|(id, _)| id.to_owned()).collect();
    if !brokers.is_empty() {
        return Err(RestoreError::BrokersRunning { brokers });
    }
    let topics = tree.children("/brokers/topics").count();
    if topics > 0 && !records.iter().any(|record| matches!(record, MetadataRecord::Topic(_))) {
        return Err(RestoreError::Empty { topics });
    }
    let controller_epoch = controller_epoch(tree).ok_or(RestoreError::ControllerEpoch)?;
    let release = options.release.unwrap_or_else(|| KafkaRelease::of_tree(tree));
    let mut restorer =
        Restorer { tree, options, release, controller_epoch, desired: BTreeMap::new(), findings: Vec::new() };
    restorer.topics(records);
    restorer.configs(records);
    restorer.acls(records);
    restorer.producer_ids_and_tokens(records);
    Ok(restorer.finish())
}

/// Collects the desired state of each znode.
struct Restorer<'a> {
    tree: &'a ZnodeTree,
    options: &'a RestoreOptions,
    release: KafkaRelease,
    /// The epoch of the last ZooKeeper-mode controller. Kafka would elect no leader for a partition with a
    /// higher one.
    controller_epoch: i32,
    desired: BTreeMap<String, DesiredZnode>,
    findings: Vec<Finding>,
}

enum DesiredZnode {
    /// The znode must exist; its data does not matter.
    Exists,
    Json(Value),
    Absent,
}

impl Restorer<'_> {
    fn set_json(&mut self, path: impl Into<String>, value: Value) {
        self.desired.insert(path.into(), DesiredZnode::Json(value));
    }

    /// Requires `path` and all its ancestors to exist.
    fn ensure_path(&mut self, path: &str) {
        let ends = path.match_indices('/').skip(1).map(|(end, _)| end).chain([path.len()]);
        for end in ends {
            self.desired.entry(path[..end].to_owned()).or_insert(DesiredZnode::Exists);
        }
    }

    fn producer_ids_and_tokens(&mut self, records: &[MetadataRecord]) {
        for record in records {
            match record {
                MetadataRecord::ProducerIds(record) => self.producer_ids(record),
                MetadataRecord::DelegationToken(record) => self.token(record),
                _ => {}
            }
        }
        let is_token = |id: &str| {
            records.iter().any(
                |record| matches!(record, MetadataRecord::DelegationToken(token) if token.token_id == id),
            )
        };
        let removed = self.tree.children("/delegation_token/tokens").filter(|(id, _)| !is_token(id));
        let removed: Vec<String> = removed.map(|(id, _)| format!("/delegation_token/tokens/{id}")).collect();
        self.desired.extend(removed.into_iter().map(|path| (path, DesiredZnode::Absent)));
    }

    /// Writes a token in version 3, or in version 1 for a release that skips tokens of any other version.
    fn token(&mut self, record: &DelegationTokenRecord) {
        let (path, mut token) =
            (format!("/delegation_token/tokens/{}", record.token_id), crate::znode::token::write(record));
        if self.release < KafkaRelease::new(3, 3)
            && !has_json(self.tree.get(&path), &token)
            && let Some(fields) = token.as_object_mut()
        {
            fields.insert("version".to_owned(), json!(1));
            fields.remove("tokenRequester");
            if record.requester != record.owner {
                self.findings.push(Finding::warning(
                    format!("delegation token {}", record.token_id),
                    format!("Kafka {} does not store that {} requested it", self.release, record.requester),
                    "its owner and its renewers can still renew it",
                ));
            }
        }
        self.ensure_path("/delegation_token/tokens");
        self.set_json(path, token);
    }

    /// Writes a block that ends just before the next producer ID, so that the next allocation starts there.
    fn producer_ids(&mut self, record: &ProducerIdsRecord) {
        const BLOCK: i64 = 1000;
        let end = record.next_producer_id - 1;
        if end >= 0 {
            let start = (end + 1 - BLOCK).max(0).to_string();
            let block = json!({"version": 1, "broker": record.broker_id, "block_start": start, "block_end": end.to_string()});
            self.set_json("/latest_producer_id_block", block);
        }
    }

    /// Returns the differences from the tree: first deletes, children before parents, then puts, parents
    /// before children.
    fn finish(mut self) -> RestorePlan {
        let (mut deletions, mut writes) = (Vec::new(), Vec::new());
        // A larger znode proves that the servers' limit was raised.
        let sizes = self.tree.iter().map(|(path, znode)| path.len() + znode.data.len());
        let bytes_max = sizes.fold(ZNODE_BYTES_MAX, usize::max);
        for (path, desired) in self.desired {
            let existing = self.tree.get(&path);
            match desired {
                DesiredZnode::Absent if existing.is_some() => deletions.push(ZnodeWrite::Delete { path }),
                DesiredZnode::Json(_) if !is_valid_path(&path) => self.findings.push(Finding::warning(
                    format!("znode {path:?}"),
                    "ZooKeeper does not allow this name, so its ACLs, quotas or credentials are dropped",
                    "create them under another name, or review the access that they controlled",
                )),
                DesiredZnode::Exists if existing.is_none() && is_valid_path(&path) => {
                    writes.push(ZnodeWrite::Put { path, data: Vec::new() })
                }
                DesiredZnode::Json(value) if !has_json(existing, &value) => {
                    let data = value.to_string().into_bytes();
                    if path.len() + data.len() > bytes_max {
                        self.findings.push(Finding::blocker(
                            format!("znode {path}"),
                            format!("it would have {} bytes, and ZooKeeper accepts at most {bytes_max}", data.len()),
                            "start Kastle, and remove some of its ACLs or configs, or the topic if it has too many partitions",
                        ));
                    }
                    writes.push(ZnodeWrite::Put { path, data });
                }
                _ => {}
            }
        }
        deletions.reverse();
        deletions.append(&mut writes);
        RestorePlan { writes: deletions, findings: self.findings }
    }
}

/// Whether ZooKeeper accepts a path. It rejects surrogates, and so all characters outside the basic plane.
fn is_valid_path(path: &str) -> bool {
    let is_illegal = |it: char| it.is_control() || matches!(it, '\u{e000}'..='\u{f8ff}' | '\u{fff0}'..);
    !path.contains(is_illegal) && path.split('/').skip(1).all(|name| !matches!(name, "" | "." | ".."))
}

/// Whether a znode holds this JSON value, ignoring key order and whitespace.
fn has_json(znode: Option<&Znode>, value: &Value) -> bool {
    let existing = znode.and_then(|znode| serde_json::from_slice::<Value>(&znode.data).ok());
    existing.as_ref() == Some(value)
}

#[cfg(test)]
mod tests;
