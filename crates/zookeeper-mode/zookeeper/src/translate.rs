//! Translates a tree of znodes to metadata records (KIP-631, KIP-866).
//!
//! The order is that of Kafka's own migration: topics, each with its configs and then its partitions; broker
//! configs; credentials and quotas; producer IDs; ACLs; delegation tokens. A znode that cannot be translated
//! becomes a blocking [`Finding`] instead of an error, so that one run reports all problems.

mod acls;
mod brokers;
mod configs;
mod entities;
mod preflight;
mod tokens;
mod topics;

use std::collections::BTreeMap;

use model::{ClusterId, NodeId};
use record_schemas::metadata::{MetadataRecord, ProducerIdsRecord};
use serde::de::DeserializeOwned;

pub use self::brokers::registered_brokers;
pub(crate) use self::configs::{BROKER, TOPIC, is_password, topic_config};
use self::preflight::PreflightNames;
use crate::finding::Finding;
use crate::tree::ZnodeTree;
use crate::znode::producer_ids::ProducerIdBlockZnode;
use crate::znode::registration::ZkBrokerRegistration;
use crate::znode::{ClusterIdZnode, read};

/// Inputs from the brokers' configuration.
#[derive(Clone, Debug, Default)]
pub struct TranslateOptions {
    /// `password.encoder.secret`, followed by `password.encoder.old.secret`.
    pub password_secrets: Vec<String>,
}

/// A cluster's state as metadata records.
#[derive(Clone, Debug, PartialEq)]
pub struct Translation {
    pub cluster: ClusterId,
    /// Every broker that is running, has a replica or has a per-broker config.
    pub brokers: BTreeMap<NodeId, ZkBroker>,
    pub records: Vec<MetadataRecord>,
    /// Sorted by severity, blockers first.
    pub findings: Vec<Finding>,
}

/// A broker of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ZkBroker {
    /// Present while the broker is running.
    pub registration: Option<ZkBrokerRegistration>,
}

/// The tree does not contain a valid Kafka cluster.
#[derive(Debug, thiserror::Error)]
pub enum TranslateError {
    #[error(
        "/cluster/id does not exist, so no Kafka cluster has used this chroot; use the chroot at the end \
         of the brokers' `zookeeper.connect`"
    )]
    NoCluster,
    #[error("/cluster/id cannot be read: {0}")]
    ClusterId(String),
}

/// Translates the cluster in `tree`.
pub fn translate(tree: &ZnodeTree, options: &TranslateOptions) -> Result<Translation, TranslateError> {
    let cluster = cluster_id(tree)?;
    let mut translator = Translator {
        tree,
        options,
        cluster,
        brokers: BTreeMap::new(),
        records: Vec::new(),
        findings: Vec::new(),
        preflight_names: PreflightNames::default(),
    };
    translator.brokers();
    translator.topics();
    translator.broker_configs();
    translator.entities();
    translator.producer_ids();
    translator.acls();
    translator.tokens();
    translator.preflight();
    let Translator { cluster, brokers, records, mut findings, .. } = translator;
    findings.sort_by_key(|finding| finding.severity);
    Ok(Translation { cluster, brokers, records, findings })
}

/// Reads the cluster ID from `/cluster/id`.
pub(crate) fn cluster_id(tree: &ZnodeTree) -> Result<ClusterId, TranslateError> {
    let znode = tree.get("/cluster/id").ok_or(TranslateError::NoCluster)?;
    let stored: Option<ClusterIdZnode> =
        read(&znode.data).map_err(|error| TranslateError::ClusterId(error.to_string()))?;
    let id = stored.ok_or_else(|| TranslateError::ClusterId("it is empty".to_owned()))?.id;
    id.parse().map_err(|error: model::ClusterIdError| TranslateError::ClusterId(error.to_string()))
}

/// The state of a translation in progress.
struct Translator<'a> {
    tree: &'a ZnodeTree,
    options: &'a TranslateOptions,
    cluster: ClusterId,
    brokers: BTreeMap<NodeId, ZkBroker>,
    records: Vec<MetadataRecord>,
    findings: Vec<Finding>,
    preflight_names: PreflightNames,
}

impl Translator<'_> {
    /// Parses the znode at `path`. Returns `None` if it is missing, empty or invalid; invalid data also adds
    /// a finding.
    fn read<T: DeserializeOwned>(&mut self, path: &str) -> Option<T> {
        let data = &self.tree.get(path)?.data;
        read(data).unwrap_or_else(|error| {
            self.report_invalid(path, error);
            None
        })
    }

    /// Like `read`, but empty data also adds a finding.
    fn read_required<T: DeserializeOwned>(&mut self, path: &str) -> Option<T> {
        if self.tree.get(path).is_some_and(|znode| znode.data.is_empty()) {
            self.report_invalid(path, "it is empty");
        }
        self.read(path)
    }

    fn report_invalid(&mut self, path: &str, reason: impl ToString) {
        let description = format!("its data cannot be read: {}", reason.to_string());
        self.findings.push(Finding::blocker(
            format!("znode {path}"),
            description,
            "repair or delete it with zkCli.sh",
        ));
    }

    fn producer_ids(&mut self) {
        const PATH: &str = "/latest_producer_id_block";
        let Some(block) = self.read::<ProducerIdBlockZnode>(PATH) else { return };
        match block.block_end.parse::<i64>().ok().and_then(|end| end.checked_add(1)) {
            Some(next_producer_id) => self.records.push(
                ProducerIdsRecord { broker_id: block.broker, broker_epoch: -1, next_producer_id }.into(),
            ),
            None => self.report_invalid(PATH, format!("'{}' is not a producer id", block.block_end)),
        }
    }
}

#[cfg(test)]
mod tests;
