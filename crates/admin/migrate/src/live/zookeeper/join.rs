//! Prepares the conversion of the brokers on one machine.
//!
//! The conversion itself is that of the offline migration, without an initial snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use disk::Disk;
use metadata::ConfigResource;
use model::{LeaderEpoch, NodeId, Offset, Timestamp};
use quorum::{Voter, Voters};
use zk_mode::{Plan, PlannedVoter};
use zookeeper::{Finding, KafkaRelease, registered_brokers};

use super::checks::{self, BROKER_KEYS, BrokerSettings, PROTOCOL_VERSION};
use super::cluster::ZooKeeperCluster;
use super::plan;
use crate::broker_ids::resolve_ids;
use crate::from_zookeeper::{LISTENER_KEYS, ZooKeeperSurvey};
use crate::import::ClusterImport;
use crate::journal::{LiveStage, SourceMode};
use crate::migrating_node::MigratingNode;
use crate::migration::{OfflineMigration, OfflineMigrationError};
use crate::node::{KafkaNode, NodeWithId};
use crate::rewrite::{PropertyChange, distinct};
use crate::status::read_journal;
use crate::upgrade::{SourceRelease, upgrade_changes};
use crate::{replicas, survey};

/// The `metadata.version` of a node on ZooKeeper: 3.9-IV0.
const METADATA_VERSION: i16 = 21;

/// The inputs of a join besides the cluster and the brokers' files.
pub struct JoinOptions<'a> {
    /// `zookeeper.connect`.
    pub connect: &'a str,
    /// The host name by which other machines reach this one.
    pub hostname: &'a str,
    /// The voters that the operator has chosen; empty for the default.
    pub voters: &'a [PlannedVoter],
    /// A JAAS file that the new file must name, because the node would not find it otherwise.
    pub jaas: Option<&'a Path>,
}

/// The plan for the brokers of one machine, which may be running.
pub struct JoinSurvey {
    /// The brokers, the changes to their files, and the findings.
    pub survey: ZooKeeperSurvey,
    /// The stored plan, or the one that the first `join` stores.
    pub plan: Plan,
}

impl JoinSurvey {
    /// Plans and checks the brokers `nodes`. [`JoinSurvey::check_settings`] completes the result.
    pub fn new(
        disk: &dyn Disk,
        cluster: &ZooKeeperCluster,
        nodes: Vec<KafkaNode>,
        options: &JoinOptions<'_>,
    ) -> Result<Self, OfflineMigrationError> {
        let ids = resolve_ids(disk, &nodes, &registered_brokers(&cluster.tree))
            .map_err(OfflineMigrationError::NoId)?;
        let nodes: Vec<(NodeId, KafkaNode)> = ids.into_iter().zip(nodes).collect();
        survey::check_distinct(&nodes.iter().map(|(id, node)| (*id, node)).collect::<Vec<_>>())?;
        let upgraded: Vec<_> = nodes.iter().map(|(id, node)| upgrade(cluster, *id, node, options)).collect();
        let local: Vec<NodeWithId<'_>> =
            nodes.iter().zip(&upgraded).map(|((id, _), (node, _))| (*id, node)).collect();
        let (plan, mut findings) = agree_on_plan(cluster, &local, options)?;
        let mut changes = BTreeMap::new();
        for ((id, old), (node, upgrades)) in nodes.iter().zip(&upgraded) {
            changes.insert(
                *id,
                distinct(plan::changes(*id, node, &plan).into_iter().chain(upgrades.iter().cloned())),
            );
            findings.extend(checks::listeners(cluster, *id, &plan::registration_of(node, options.hostname)));
            findings.extend(survey::check_directories(disk, *id, old, Some(&cluster.id)));
            if read_journal(disk, &old.file)?.is_some_and(|journal| journal.live.is_none()) {
                let remedy = "continue that, or end it with `kastle migrate rollback`";
                findings.push(Finding::blocker(
                    format!("node {id}"),
                    "its offline migration has begun",
                    remedy,
                ));
            }
        }
        let mut import = ClusterImport {
            cluster: cluster.id.clone(),
            origin: SourceMode::ZooKeeper(options.connect.to_owned()),
            image: cluster.image.clone(),
            levels: BTreeMap::from([("metadata.version".to_owned(), METADATA_VERSION)]),
            epoch: LeaderEpoch::new(0),
            end: Offset::ZERO,
            timestamp: Timestamp::new(0),
            voters: Voters(
                plan.voters.iter().map(|voter| (NodeId::new(voter.id), Voter::default())).collect(),
            ),
            read: BTreeSet::new(),
            changes,
        };
        let named: Vec<NodeWithId<'_>> = nodes.iter().map(|(id, node)| (*id, node)).collect();
        findings.extend(replicas::check_local_topic_ids(disk, &mut import, &named)?);
        Ok(Self { survey: ZooKeeperSurvey { import, nodes, findings }, plan })
    }

    /// Checks the configs of the local brokers and of the `running` Kafka brokers, and the znodes. A new plan gets
    /// the lowest protocol version among them.
    pub fn check_settings(&mut self, cluster: &ZooKeeperCluster, running: &BTreeMap<NodeId, BrokerSettings>) {
        let from_file = |node: &KafkaNode| -> BrokerSettings {
            BROKER_KEYS
                .iter()
                .filter_map(|key| Some(((*key).to_owned(), node.value(key)?.to_owned())))
                .collect()
        };
        let files: Vec<(NodeId, BrokerSettings)> =
            self.survey.nodes.iter().map(|(id, node)| (*id, from_file(node))).collect();
        let all = || running.iter().chain(files.iter().map(|(id, settings)| (id, settings)));
        let versions =
            all().filter_map(|(_, settings)| settings.get(PROTOCOL_VERSION)?.parse::<KafkaRelease>().ok());
        let stored = self.plan.inter_broker_protocol.parse().ok();
        let protocol = stored.or(versions.min()).unwrap_or_else(|| KafkaRelease::of_tree(&cluster.tree));
        self.plan.inter_broker_protocol = protocol.to_string();
        let local = files.iter().map(|(id, _)| *id).collect();
        let found = all().flat_map(|(id, settings)| checks::broker(*id, settings, protocol));
        for finding in found.chain(checks::znodes(cluster, &local, protocol)) {
            if !self.survey.findings.contains(&finding) {
                self.survey.findings.push(finding);
            }
        }
        self.survey.findings.sort_by_key(|finding| finding.severity);
    }

    /// Checks the logs of the stopped brokers, and returns their conversion.
    pub fn into_migration(self, mut nodes: Vec<MigratingNode>) -> OfflineMigration {
        let ZooKeeperSurvey { import, mut findings, .. } = self.survey;
        for node in &mut nodes {
            node.changes = import.changes.get(&node.directories.node).cloned().unwrap_or_default();
            let mut found = replicas::check_joining(node, &import.image);
            found.retain(|finding| !findings.contains(finding));
            findings.extend(found);
        }
        findings.sort_by_key(|finding| finding.severity);
        OfflineMigration { import, nodes, findings, live: Some(LiveStage::Joined) }
    }
}

/// Returns a broker's file with the changes that keep its behavior, and those changes.
fn upgrade(
    cluster: &ZooKeeperCluster,
    id: NodeId,
    node: &KafkaNode,
    options: &JoinOptions<'_>,
) -> (KafkaNode, Vec<PropertyChange>) {
    let dynamic = cluster.image.configs(&ConfigResource::broker(id));
    let copy =
        |key| Some(PropertyChange::set(key, dynamic?.get(key)?.as_str(), "the broker's dynamic config"));
    let jaas = options.jaas.filter(|_| node.properties.jaas_file().is_none());
    let jaas = jaas.map(|file| {
        PropertyChange::set(config::JAAS_FILE, file.display().to_string(), "the credentials for ZooKeeper")
    });
    let release = SourceRelease::of_zookeeper(&cluster.tree);
    let changes = distinct(
        LISTENER_KEYS.into_iter().filter_map(copy).chain(jaas).chain(upgrade_changes(node, release)),
    );
    (node.with_changes(&changes), changes)
}

/// Returns the stored plan, or else a new one.
fn agree_on_plan(
    cluster: &ZooKeeperCluster,
    local: &[NodeWithId<'_>],
    options: &JoinOptions<'_>,
) -> Result<(Plan, Vec<Finding>), OfflineMigrationError> {
    let ids = local.iter().map(|(id, _)| *id).collect();
    let mut chosen = options.voters.to_vec();
    chosen.sort_by_key(|voter| voter.id);
    if let Some(stored) = &cluster.kastle.plan {
        let conflict = (!chosen.is_empty() && chosen != stored.voters).then(|| {
            let description = format!("the first `join` has chosen {}", plan::voters_text(&stored.voters));
            Finding::blocker(
                "--voters",
                description,
                "omit it, or change the voters with `kastle migrate voters`",
            )
        });
        return Ok((
            stored.clone(),
            conflict.into_iter().chain(cluster.check_failover(&ids, stored)).collect(),
        ));
    }
    let mut plan = plan::choose(cluster, local, options.hostname)?;
    if !chosen.is_empty() {
        plan.voters = chosen;
    }
    let findings = checks::new_plan(cluster, &ids, &plan, !options.voters.is_empty());
    Ok((plan, findings))
}

impl ZooKeeperCluster {
    /// Returns the warnings for returning the brokers `local` to Kafka.
    pub fn check_leaving(&self, local: &BTreeSet<NodeId>) -> Vec<Finding> {
        checks::out_of_sync(self, local).into_iter().collect()
    }
}
