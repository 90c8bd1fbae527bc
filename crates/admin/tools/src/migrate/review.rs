//! Completes the findings about a cluster: startup checks, changes in behavior, and brokers that are missing.

use std::collections::BTreeSet;

use ::zookeeper::ZnodeTree;
use metadata::Image;
use migrate::running::location::ZooKeeperLocation;
pub use migrate::startup::planned;
use migrate::startup::{self, KafkaState, PlannedNode};
use migrate::{
    ClusterImport, DeadBrokers, Finding, KafkaNode, KraftSurvey, MigratingNode, OfflineMigration,
    SourceRelease, ZooKeeperSurvey, check_behavior, running_brokers,
};
use model::NodeId;

use super::{ClusterArguments, effective, migration_error};
use crate::failure::CommandResult;

/// Returns the brokers that the operator has declared dead.
pub fn dead_brokers(cluster: &ClusterArguments) -> DeadBrokers {
    let ids = cluster.dead_brokers.iter().copied().map(NodeId::new).collect();
    DeadBrokers { ids, accepts_data_loss: cluster.accept_data_loss }
}

/// Pairs each node of a migration with the changes to its file.
pub fn migrating(nodes: &[MigratingNode]) -> Vec<PlannedNode<'_>> {
    nodes.iter().map(|node| (node.directories.node, &node.old, &node.changes[..])).collect()
}

/// Reviews stopped nodes. `dead` is `None` if they are only a part of the cluster.
pub fn stopped(migration: &mut OfflineMigration, dead: Option<&DeadBrokers>) -> CommandResult {
    let nodes = migrating(&migration.nodes);
    add(&mut migration.findings, &nodes, Some(&migration.import), dead, KafkaState::Stopped);
    dead.map_or(Ok(()), |dead| dead.exclude(&mut migration.import, &migration.nodes)).map_err(migration_error)
}

/// Reviews stopped nodes of a running cluster.
pub fn joining(migration: &mut OfflineMigration) {
    let nodes = migrating(&migration.nodes);
    // When `join` is repeated, the controller of a split node may already hold its port.
    let is_split =
        nodes.iter().any(|(_, node, _)| migrate::live::is_split(&disk::RealDisk, &node.metadata_dir));
    let state = if is_split { KafkaState::MayRun } else { KafkaState::Stopped };
    add(&mut migration.findings, &nodes, Some(&migration.import), None, state);
}

/// Reviews Kafka's running controllers as the switch will once they are stopped.
pub fn before_switch(controllers: &[&KafkaNode], import: &ClusterImport) -> Vec<Finding> {
    let changes: Vec<_> =
        controllers.iter().map(|node| migrate::live::switch_changes(node, import)).collect();
    let nodes = controllers.iter().zip(&changes);
    let nodes: Vec<_> = nodes.filter_map(|(node, changes)| Some((node.id?, *node, &changes[..]))).collect();
    let mut findings = Vec::new();
    add(&mut findings, &nodes, Some(import), None, KafkaState::MayRun);
    findings
}

/// Reviews a ZooKeeper-mode cluster whose brokers may be running or on other machines.
pub fn zookeeper_survey(survey: &mut ZooKeeperSurvey, dead: &DeadBrokers) -> CommandResult {
    let nodes = planned(&survey.nodes, Some(&survey.import));
    add(&mut survey.findings, &nodes, Some(&survey.import), Some(dead), KafkaState::MayRun);
    dead.exclude(&mut survey.import, &[]).map_err(migration_error)
}

/// Reviews a KRaft cluster whose nodes may be running or on other machines.
pub fn kraft_survey(survey: &mut KraftSurvey, dead: &DeadBrokers) {
    let nodes = planned(&survey.nodes, survey.import.as_ref());
    add(&mut survey.findings, &nodes, survey.import.as_ref(), Some(dead), KafkaState::MayRun);
}

/// Compares the dead brokers with the sessions in ZooKeeper. In the files of a stopped ZooKeeper, sessions never expire.
pub fn dead_sessions(
    findings: &mut Vec<Finding>,
    tree: &ZnodeTree,
    location: &ZooKeeperLocation,
    dead: &DeadBrokers,
) {
    for id in dead.ids.iter().filter(|id| running_brokers(tree).any(|running| running == id.to_string())) {
        let subject = format!("broker {id}");
        findings.retain(|finding| finding.subject != subject);
        if location.files.is_none() {
            let remedy = "stop it, and wait until its ZooKeeper session has expired";
            findings.push(Finding::blocker(
                subject,
                "it is named by --dead-brokers, but it is running",
                remedy,
            ));
        }
    }
}

fn add(
    findings: &mut Vec<Finding>,
    nodes: &[PlannedNode<'_>],
    import: Option<&ClusterImport>,
    dead: Option<&DeadBrokers>,
    state: KafkaState,
) {
    let image: Option<&Image> = import.map(|import| &import.image);
    let release = match image {
        Some(image) if !nodes.iter().any(|(_, node, _)| node.is_zookeeper_mode()) => {
            SourceRelease::of_kraft(image)
        }
        _ => SourceRelease::Kafka3,
    };
    let named: Vec<(NodeId, &KafkaNode)> = nodes.iter().map(|(id, node, _)| (*id, *node)).collect();
    if let Some((import, dead)) = import.zip(dead) {
        findings.extend(dead.check(import, &named.iter().map(|(id, _)| *id).collect::<BTreeSet<_>>()));
    }
    findings.extend(startup::check_nodes(nodes, image, state));
    findings.extend(super::deletions::predict(nodes, image));
    findings.extend(effective::check(nodes, image));
    findings.extend(check_behavior(&named, image, release));
    findings.sort_by_key(|finding| finding.severity);
}
