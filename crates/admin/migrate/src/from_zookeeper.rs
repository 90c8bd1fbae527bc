//! Imports a stopped ZooKeeper-mode cluster from its znodes and its brokers' configuration files.
//!
//! No broker is running during the migration, so no partition has a leader. Every ISR member has all
//! committed records, and the first one to start should become the leader. So the ISR is imported as the
//! eligible leader replicas (ELR, KIP-966).

use std::collections::{BTreeMap, BTreeSet};
use std::net::TcpListener;
use std::path::PathBuf;

use controller::ControllerSettings;
use disk::Disk;
use metadata::{ConfigResource, Image, MetadataDelta};
use model::{LeaderEpoch, NodeId, Offset, Timestamp};
use quorum::{Voter, Voters};
use record_schemas::metadata::{MetadataRecord, PartitionRecord};
use zookeeper::{Finding, Severity, TranslateOptions, ZnodeTree, registered_brokers, translate};

use crate::broker_ids::resolve_ids;
use crate::import::{ClusterImport, ImportError};
use crate::journal::SourceMode;
use crate::migrating_node::MigratingNode;
use crate::migration::{OfflineMigration, OfflineMigrationError, with_ids};
use crate::node::{KafkaNode, NodeWithId};
use crate::rewrite::{PropertyChange, distinct};
use crate::upgrade::{SourceRelease, upgrade_changes};
use crate::{roles, survey};

/// The leader ID of a partition without a leader.
const NO_LEADER: i32 = -1;

/// The dynamic configs of a broker that its new file must have, because a KRaft node needs them before it has metadata.
pub const LISTENER_KEYS: [&str; 3] = ["listeners", "advertised.listeners", "listener.security.protocol.map"];

/// The source data of a ZooKeeper import.
pub struct ZooKeeperSource<'a> {
    /// All znodes, read after the last broker stopped.
    pub tree: &'a ZnodeTree,
    /// The `zookeeper.connect` from which they were read.
    pub connect: &'a str,
    /// The host name by which other machines reach this one.
    pub hostname: &'a str,
    /// The current time.
    pub now: Timestamp,
    /// Whether a controller could listen on a host and port: [`is_port_free`] on a real machine.
    pub is_port_free: fn(&str, u16) -> bool,
}

#[cfg(test)]
impl<'a> ZooKeeperSource<'a> {
    /// Returns a source that does not depend on this machine's clock or ports.
    pub(crate) fn for_test(tree: &'a ZnodeTree) -> Self {
        Self {
            tree,
            connect: "z:2181",
            hostname: "127.0.0.1",
            now: Timestamp::new(1),
            is_port_free: |_, _| true,
        }
    }
}

/// Imports the cluster. [`crate::DeadBrokers::check`] reports the brokers that are missing from `nodes`.
fn import(
    source: &ZooKeeperSource<'_>,
    nodes: &[NodeWithId<'_>],
) -> Result<(ClusterImport, Vec<Finding>), ImportError> {
    let options = TranslateOptions { password_secrets: secrets_of(nodes.iter().map(|(_, node)| *node)) };
    let translation =
        translate(source.tree, &options).map_err(|error| ImportError::Replay(error.to_string()))?;
    let mut findings = translation.findings;
    if source.tree.get(zk_mode::paths::KASTLE).is_some() {
        let remedy =
            "continue it with `kastle migrate join` or `switch`, or end it with `kastle migrate leave`";
        findings.push(Finding::blocker("cluster", "a live migration is in progress", remedy));
    }
    let image = replay(nodes, translation.records)?;
    let absent = translation.brokers.keys().filter(|id| nodes.iter().all(|(given, _)| given != *id));
    for id in absent.filter(|id| image.partition_count_on(**id) == 0) {
        report_leftover(source.tree, *id, &mut findings);
    }
    let changes = file_changes(source, nodes, &image)?;
    let controllers = roles::choose_controllers(nodes);
    findings.extend(roles::check_failover(controllers.len(), nodes.len()));
    let import = ClusterImport {
        cluster: translation.cluster,
        origin: SourceMode::ZooKeeper(source.connect.to_owned()),
        epoch: LeaderEpoch::new(0),
        // Choose the end offset as if each record of the state had been in the log.
        end: Offset::new(image.to_records().len() as i64),
        timestamp: source.now,
        voters: Voters(controllers.into_iter().map(|id| (id, Voter::default())).collect()),
        read: BTreeSet::new(),
        changes,
        levels: image.features().map(|(name, level)| (name.to_owned(), level)).collect(),
        image,
    };
    Ok((import, findings))
}

/// Reports a broker that has znodes, but no replica and no file. Unless it is running, nothing of it blocks.
fn report_leftover(tree: &ZnodeTree, id: NodeId, findings: &mut Vec<Finding>) {
    let subject = format!("broker {id}");
    if running_brokers(tree).any(|running| running == id.to_string()) {
        let remedy = "pass the configuration files of all brokers with --config";
        findings.push(Finding::blocker(
            subject,
            "it is running, and its configuration file was not given",
            remedy,
        ));
        return;
    }
    let config = format!("znode /config/brokers/{id}");
    for finding in findings.iter_mut().filter(|finding| finding.subject == config) {
        finding.severity = Severity::Warning;
        "it is not migrated".clone_into(&mut finding.remedy);
    }
    findings.push(Finding::info(
        subject,
        "it has znodes, but no replica and no configuration file, so it is left out",
    ));
}

/// Returns the changes to each broker's file.
fn file_changes(
    source: &ZooKeeperSource<'_>,
    nodes: &[NodeWithId<'_>],
    image: &Image,
) -> Result<BTreeMap<NodeId, Vec<PropertyChange>>, ImportError> {
    let release = SourceRelease::of_zookeeper(source.tree);
    let upgrade = |(id, node): &NodeWithId<'_>| {
        let dynamic = image.configs(&ConfigResource::broker(*id));
        let copy =
            |key| Some(PropertyChange::set(key, dynamic?.get(key)?.as_str(), "the broker's dynamic config"));
        let changes =
            distinct(LISTENER_KEYS.into_iter().filter_map(copy).chain(upgrade_changes(node, release)));
        (*id, node.with_changes(&changes), changes)
    };
    let upgraded: Vec<_> = nodes.iter().map(upgrade).collect();
    let named: Vec<NodeWithId<'_>> = upgraded.iter().map(|(id, node, _)| (*id, node)).collect();
    let endpoints = roles::endpoint(&named, source.hostname, source.is_port_free)?;
    let all = upgraded.iter().map(|(id, node, changes)| {
        (*id, distinct(roles::changes(*id, node, &endpoints).into_iter().chain(changes.iter().cloned())))
    });
    Ok(all.collect())
}

/// A cluster as described by ZooKeeper and its brokers' configuration files, without access to their
/// directories.
pub struct ZooKeeperSurvey {
    /// The resulting import.
    pub import: ClusterImport,
    /// The brokers, in the order given.
    pub nodes: Vec<(NodeId, KafkaNode)>,
    /// The findings, most severe first.
    pub findings: Vec<Finding>,
}

/// Inspects a cluster, whose brokers may be running.
pub fn survey_zookeeper(
    disk: &dyn Disk,
    source: &ZooKeeperSource<'_>,
    files: &[PathBuf],
) -> Result<ZooKeeperSurvey, OfflineMigrationError> {
    let read = files.iter().map(|file| KafkaNode::read(disk, file)).collect::<Result<Vec<_>, _>>()?;
    let ids =
        resolve_ids(disk, &read, &registered_brokers(source.tree)).map_err(OfflineMigrationError::NoId)?;
    let nodes: Vec<(NodeId, KafkaNode)> = ids.into_iter().zip(read).collect();
    let named: Vec<NodeWithId<'_>> = nodes.iter().map(|(id, node)| (*id, node)).collect();
    survey::check_distinct(&named)?;
    let (mut import, mut findings) = import(source, &named)?;
    findings.extend(crate::replicas::check_local_topic_ids(disk, &mut import, &named)?);
    let cluster = Some(&import.cluster);
    findings.extend(named.iter().flat_map(|(id, node)| survey::check_directories(disk, *id, node, cluster)));
    findings.sort_by_key(|finding| finding.severity);
    Ok(ZooKeeperSurvey { import, nodes, findings })
}

/// Like [`survey_zookeeper`], but for an actual migration: a running broker is a blocking finding.
pub fn import_zookeeper(
    disk: &dyn Disk,
    source: &ZooKeeperSource<'_>,
    files: &[PathBuf],
) -> Result<ZooKeeperSurvey, OfflineMigrationError> {
    let mut survey = survey_zookeeper(disk, source, files)?;
    survey.findings.splice(0..0, still_running(source.tree));
    Ok(survey)
}

/// Reports the brokers that were still running when `tree` was read. Each shutdown changes the ISR, and a
/// stale ISR member could become the first leader without the latest records.
pub fn still_running(tree: &ZnodeTree) -> Vec<Finding> {
    let finding = |id| {
        let remedy = "shut it down cleanly, or after a kill wait until its session has expired \
             (zookeeper.session.timeout.ms); then read ZooKeeper again";
        Finding::blocker(format!("broker {id}"), "it was still running when ZooKeeper was read", remedy)
    };
    running_brokers(tree).map(finding).collect()
}

/// Returns the IDs of the brokers that have a ZooKeeper session. A registration without one was restored from a backup
/// or created by hand.
pub fn running_brokers(tree: &ZnodeTree) -> impl Iterator<Item = &str> {
    let ephemeral = tree.iter().filter(|(_, znode)| znode.ephemeral_owner != 0);
    ephemeral.filter_map(|(path, _)| path.strip_prefix("/brokers/ids/"))
}

/// Returns the secrets that encrypt passwords in ZooKeeper, newest first.
pub fn secrets(disk: &dyn Disk, files: &[PathBuf]) -> Result<Vec<String>, OfflineMigrationError> {
    let read = files.iter().map(|file| KafkaNode::read(disk, file)).collect::<Result<Vec<_>, _>>()?;
    Ok(secrets_of(read.iter()))
}

impl OfflineMigration {
    /// Prepares the migration of a stopped ZooKeeper-mode cluster. `nodes` must have been locked before
    /// ZooKeeper was read, because its content changes until the last broker has stopped.
    pub fn prepare_zookeeper(
        nodes: Vec<MigratingNode>,
        source: &ZooKeeperSource<'_>,
    ) -> Result<Self, OfflineMigrationError> {
        let (mut import, findings) = import(source, &with_ids(&nodes))?;
        crate::topic_ids::take_from_logs(&mut import, &nodes)?;
        Self::prepare(import, nodes, findings)
    }
}

pub(crate) fn secrets_of<'a>(nodes: impl Iterator<Item = &'a KafkaNode> + Clone) -> Vec<String> {
    let keys = ["password.encoder.secret", "password.encoder.old.secret"];
    let mut secrets: Vec<String> = Vec::new();
    for secret in keys.iter().flat_map(|key| nodes.clone().filter_map(move |node| node.value(key))) {
        if !secrets.iter().any(|existing| existing == secret) {
            secrets.push(secret.to_owned());
        }
    }
    secrets
}

/// Features that let coordinators write record formats that Kafka before 3.5 cannot load. After a rollback,
/// any ZooKeeper-mode release must be able to load all groups and transactions, so these start at level 0.
const LATER_FORMATS: [&str; 4] = ["group.version", "share.version", "streams.version", "transaction.version"];

/// Builds the metadata image from the bootstrap features and the records translated from ZooKeeper.
fn replay(nodes: &[NodeWithId<'_>], records: Vec<MetadataRecord>) -> Result<Image, ImportError> {
    let static_configs = nodes.first().map(|(_, node)| node.properties.to_overrides()).unwrap_or_default();
    let settings = ControllerSettings { static_configs, ..ControllerSettings::default() };
    let mut features = controller::bootstrap::default_records();
    features.retain(|record| {
        !matches!(record, MetadataRecord::FeatureLevel(level) if LATER_FORMATS.contains(&level.name.as_str()))
    });
    let features = controller::bootstrap::decide(&Image::default(), &settings, &features).records;
    let (mut image, mut changes) = (Image::default(), MetadataDelta::default());
    for record in features.into_iter().chain(records.into_iter().map(without_leader)) {
        let replayed = image.replay(Offset::ZERO, &record, &mut changes);
        replayed.map_err(|error| ImportError::Replay(error.to_string()))?;
    }
    Ok(image)
}

fn without_leader(record: MetadataRecord) -> MetadataRecord {
    let MetadataRecord::Partition(mut record) = record else { return record };
    let in_sync = std::mem::take(&mut record.isr);
    record = PartitionRecord {
        leader: NO_LEADER,
        eligible_leader_replicas: Some(in_sync),
        partition_epoch: record.partition_epoch.saturating_add(1),
        ..record
    };
    record.into()
}

/// Whether the port is free. Also `true` for a remote host, where that cannot be checked.
pub fn is_port_free(host: &str, port: u16) -> bool {
    let host = if host.is_empty() { "0.0.0.0" } else { host };
    match TcpListener::bind((host, port)) {
        Ok(_) => true,
        Err(error) => error.kind() != std::io::ErrorKind::AddrInUse,
    }
}
