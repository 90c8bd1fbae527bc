//! Compares the logs on disk with the cluster's metadata, and prepares them for the first start.
//!
//! Invariant: a migration is refused unless every replica that may become the first leader either has its log,
//! or will report the loss when it registers while another such replica is known to have the log.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use disk::Disk;
use log::partition_metadata;
use metadata::Image;
use model::{NodeId, Offset, TopicId, TopicName, TopicPartition};
use zookeeper::Finding;

use crate::assigned::{AssignedReplica, LogState, assigned_replicas};
use crate::baseline;
use crate::broker_ids::stored_identity;
use crate::directories::{DirectoriesError, inspect_unlocked};
use crate::import::{ClusterImport, ImportError};
use crate::inventory::{Leftover, ReplicaInventory};
use crate::migrating_node::MigratingNode;
use crate::node::NodeWithId;
use crate::topic_ids::take_from_logs;

/// The maximum number of partitions or directories that one finding lists.
const LISTED_MAX: usize = 5;

/// The intact replicas that are known, with their log end offsets.
type IntactReplicas<'a> = BTreeMap<&'a TopicPartition, BTreeMap<NodeId, Offset>>;

/// Reports the anomalies in the log directories of `nodes`, which belong to a stopped cluster.
pub fn check_replicas(nodes: &[MigratingNode], image: &Image) -> Vec<Finding> {
    let assigned: Vec<Vec<AssignedReplica<'_>>> =
        nodes.iter().map(|node| assigned_replicas(node, image)).collect();
    let mut intact = IntactReplicas::new();
    for (node, replicas) in nodes.iter().zip(&assigned) {
        for replica in replicas.iter().filter(|replica| replica.state == LogState::Intact) {
            intact.entry(&replica.partition).or_default().insert(node.directories.node, replica.end());
        }
    }
    nodes.iter().zip(&assigned).flat_map(|(node, replicas)| check_node(node, replicas, &intact)).collect()
}

/// Like [`check_replicas`], for one stopped broker of a running cluster. Each leader is taken to have its log.
pub fn check_joining(node: &MigratingNode, image: &Image) -> Vec<Finding> {
    let assigned = assigned_replicas(node, image);
    let mut intact = IntactReplicas::new();
    for replica in &assigned {
        let leader = replica.registration.leader.filter(|leader| *leader != node.directories.node);
        intact.extend(leader.map(|leader| (&replica.partition, BTreeMap::from([(leader, replica.end())]))));
    }
    check_node(node, &assigned, &intact)
}

/// Takes lost topic IDs from those logs of `nodes` that are on this machine, and reports the logs with another ID than
/// their topic. The brokers may be running.
pub fn check_local_topic_ids(
    disk: &dyn Disk,
    import: &mut ClusterImport,
    nodes: &[NodeWithId<'_>],
) -> Result<Vec<Finding>, ImportError> {
    let inspect = |&(id, node): &NodeWithId<'_>| {
        // Brokers on different machines often have the same paths, so only `meta.properties` identifies the owner.
        let cluster = Some(import.cluster.as_str());
        let is_own = |dir: &PathBuf| {
            stored_identity(disk, dir).is_ok_and(|it| it.node == id && it.cluster.as_deref() == cluster)
        };
        let directories =
            node.log_dirs.iter().all(is_own).then(|| inspect_unlocked(disk, id, node, &import.cluster))??;
        Some(MigratingNode { old: node.clone(), directories, changes: Vec::new() })
    };
    let local: Vec<MigratingNode> = nodes.iter().filter_map(inspect).collect();
    take_from_logs(import, &local)?;
    Ok(local.iter().flat_map(|node| check_foreign(node, &assigned_replicas(node, &import.image))).collect())
}

/// Saves the node's baseline, and writes `partition.metadata` for each log that lacks its topic's ID.
pub fn prepare_logs(disk: &dyn Disk, node: &MigratingNode, image: &Image) -> Result<(), DirectoriesError> {
    baseline::write(disk, node, image)?;
    let mut replicas = assigned_replicas(node, image);
    // In-sync logs come last. After an interruption, their IDs still identify the topic's other logs.
    replicas.sort_by_key(|replica| replica.complete.contains(&node.directories.node));
    for replica in replicas.iter().filter(|replica| replica.needs_id) {
        let Some(log) = replica.log else { continue };
        partition_metadata::write(disk, &log.path, replica.topic.id)
            .map_err(|source| DirectoriesError::Write { path: log.path.clone(), source })?;
    }
    Ok(())
}

fn check_node(
    node: &MigratingNode,
    assigned: &[AssignedReplica<'_>],
    intact: &IntactReplicas<'_>,
) -> Vec<Finding> {
    let subject = format!("node {}", node.directories.node);
    let mut findings = check_directories(node, &subject);
    findings.extend(check_access(node, &subject));
    findings.extend(check_duplicates(node));
    findings.extend(check_foreign(node, assigned));
    findings.extend(check_losses(node, assigned, intact));
    let is_ahead = |replica: &&AssignedReplica<'_>| {
        let epoch =
            replica.log.and_then(|log| log.epoch).filter(|_| !matches!(replica.state, LogState::Foreign(_)));
        epoch.is_some_and(|(epoch, _)| epoch > replica.registration.leader_epoch.get())
    };
    let ahead: Vec<_> = assigned.iter().filter(is_ahead).map(|replica| &replica.partition).collect();
    if !ahead.is_empty() {
        // The stale ISR may include replicas that lack records committed since.
        let message = format!("its logs of {} have later leader epochs than the metadata", summarize(&ahead));
        let remedy = "the metadata is from before Kafka's last run; import it again. If these logs belong to a \
             deleted topic of the same name, move them out of the log directory, and start and stop Kafka once";
        findings.push(Finding::blocker(&subject, message, remedy));
    }
    let names: BTreeSet<&TopicPartition> = assigned.iter().map(|replica| &replica.partition).collect();
    let strays: Vec<_> =
        node.directories.replicas().map(|(name, _)| name).filter(|name| !names.contains(name)).collect();
    if !strays.is_empty() {
        let message =
            format!("its logs of {} are not assigned to it in the cluster's metadata", summarize(&strays));
        findings.push(Finding::warning(&subject, message, "they will be renamed to -stray, and not deleted"));
    }
    findings
}

fn check_directories(node: &MigratingNode, subject: &str) -> Vec<Finding> {
    let mut findings = Vec::new();
    for dir in node.directories.all.iter().filter(|dir| node.old.log_dirs.contains(&dir.path)) {
        let (dir_name, inventory) = (dir.path.display(), &dir.inventory);
        if node.old.is_broker && !inventory.is_clean {
            let message = format!(
                "{dir_name} was not shut down cleanly: its logs will be recovered at the first start"
            );
            let remedy = "to avoid that, start Kafka again and shut it down cleanly";
            findings.push(Finding::warning(subject, message, remedy));
        }
        if !inventory.unusable_checkpoints.is_empty()
            && inventory.replicas.values().any(|log| log.end > Offset::ZERO)
        {
            let message = format!(
                "in {dir_name}, these checkpoints are missing, empty or corrupt, so the logs cannot be compared with \
                 them: {}",
                inventory.unusable_checkpoints.join(", ")
            );
            let remedy = "they will be recreated; without log-start-offset-checkpoint, records that were removed \
                 with DeleteRecords can reappear";
            findings.push(Finding::warning(subject, message, remedy));
        }
        for (kind, message) in [
            (Leftover::Delete, "deleted partitions, removed at the first start"),
            (Leftover::Future, "unfinished future replicas, which will be recreated"),
            (Leftover::Stray, "stray partitions, left unchanged"),
            (Leftover::Other, "other directories, left unchanged"),
        ] {
            let of_kind = inventory.leftovers.iter().filter(|(_, leftover)| *leftover == kind);
            let names: Vec<_> =
                of_kind.map(|(path, _)| path.file_name().unwrap_or_default().display()).collect();
            if !names.is_empty() {
                findings
                    .push(Finding::info(subject, format!("in {dir_name}, {message}: {}", summarize(&names))));
            }
        }
    }
    findings
}

/// Reports the logs that cannot be read or written.
fn check_access(node: &MigratingNode, subject: &str) -> Vec<Finding> {
    let unreadable = node.directories.all.iter().flat_map(|dir| &dir.inventory.unreadable);
    let remedy = "mount its disk, repair the link, or correct the permissions; move it out of the log directory only if the log is not needed";
    let mut findings: Vec<Finding> = unreadable
        .map(|(partition, cause)| {
            Finding::blocker(format!("partition {partition}"), format!("on {subject}, {cause}"), remedy)
        })
        .collect();
    let read_only: Vec<_> =
        node.directories.replicas().filter_map(|(_, log)| Some(log.read_only.as_ref()?.display())).collect();
    if !read_only.is_empty() {
        let message = format!("this user cannot write {}", summarize(&read_only));
        let remedy =
            "give the files to the user that runs the broker (chown), and migrate as that user or as root";
        findings.push(Finding::blocker(subject, message, remedy));
    }
    findings
}

/// Reports a partition with two directories, and a directory with two partitions.
fn check_duplicates(node: &MigratingNode) -> Vec<Finding> {
    let describe = |log: &ReplicaInventory| format!("{} (end offset {})", log.path.display(), log.end);
    let (mut by_name, mut by_target, mut findings) = (BTreeMap::new(), BTreeMap::new(), Vec::new());
    for (partition, log) in node.directories.replicas() {
        let subject = format!("partition {partition}");
        let (same_name, same_target) = (by_name.insert(partition, log), by_target.insert(&log.resolved, log));
        if let Some(other) = same_target {
            let message =
                format!("{} and {} are the same directory", other.path.display(), log.path.display());
            findings.push(Finding::blocker(subject, message, "remove or correct the symbolic link"));
        } else if let Some(other) = same_name {
            let message = format!(
                "node {} has it in {} and in {}",
                node.directories.node,
                describe(other),
                describe(log)
            );
            findings.push(Finding::blocker(subject, message, "move the older copy out of the log directory"));
        }
    }
    findings
}

/// Reports the logs that have another ID than their topic.
fn check_foreign(node: &MigratingNode, assigned: &[AssignedReplica<'_>]) -> Vec<Finding> {
    let mut groups: BTreeMap<(&TopicName, TopicId), Vec<&AssignedReplica<'_>>> = BTreeMap::new();
    for replica in assigned {
        if let LogState::Foreign(id) = replica.state {
            groups.entry((&replica.topic.name, id)).or_default().push(replica);
        }
    }
    let finding = |((name, id), replicas): ((&TopicName, TopicId), Vec<&AssignedReplica<'_>>)| {
        let (node_id, names) = (node.directories.node, replicas.iter().map(|replica| &replica.partition));
        let message = format!(
            "its ID is {}, but on node {node_id} the logs of {} have the topic ID {id}",
            replicas[0].topic.id,
            summarize(&names.collect::<Vec<_>>())
        );
        if !replicas.iter().any(|replica| replica.complete.contains(&node_id)) {
            let remedy =
                "these replicas are not in sync, so they will be renamed to -stray and replicated again";
            return Finding::warning(format!("topic {name}"), message, remedy);
        }
        let files =
            node.old.log_dirs.iter().map(|dir| format!("'{}'/{name}-*/partition.metadata", dir.display()));
        let keep = format!(
            "if they are this topic's logs, as after a tool removed the ID from its znode (KAFKA-14190), keep their \
             records with: grep -ls -e '{id}' {} | xargs rm; ",
            files.collect::<Vec<_>>().join(" ")
        );
        let remedy = format!(
            "{}if they belong to a deleted topic of the same name, move them out of the log directory, and start and \
             stop Kafka once",
            if node.old.is_zookeeper_mode() { keep.as_str() } else { "" }
        );
        Finding::blocker(format!("topic {name}"), message, remedy)
    };
    groups.into_iter().map(finding).collect()
}

/// The consequence of a log that is missing or has lost records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Loss {
    /// No other replica is known to have all committed records.
    Unrecoverable,
    /// Another replica has them, but the node cannot tell that its own log is incomplete, and could become leader.
    Undetectable,
    /// The log will be replicated from the leader.
    Replicated,
}

/// Reports the logs that are missing or have lost records.
fn check_losses(
    node: &MigratingNode,
    assigned: &[AssignedReplica<'_>],
    intact: &IntactReplicas<'_>,
) -> Vec<Finding> {
    let (id, none) = (node.directories.node, BTreeMap::new());
    let mut groups: BTreeMap<Loss, Vec<String>> = BTreeMap::new();
    for replica in assigned {
        let known = intact.get(&replica.partition).unwrap_or(&none);
        let longest = known
            .iter()
            .filter(|(other, end)| **other != id && **end > replica.end())
            .max_by_key(|(_, end)| **end);
        let is_complete = replica.complete.contains(&id);
        // Kafka recreates a missing log empty, and in ZooKeeper mode the replica stays in the ISR.
        let was_recreated = is_complete && replica.end() == Offset::ZERO && longest.is_some();
        let has_peer = known.keys().any(|other| *other != id && replica.complete.contains(other));
        match replica.state {
            LogState::Missing | LogState::Short => {}
            LogState::Intact if was_recreated && !has_peer => {}
            _ => continue,
        }
        let synced = replica.checkpointed.recovery_point.unwrap_or_default();
        let loss = match (is_complete, has_peer) {
            (true, false) => Loss::Unrecoverable,
            (true, true) if replica.log.is_some_and(|log| log.end >= synced) => Loss::Undetectable,
            _ => Loss::Replicated,
        };
        let elsewhere = longest.map(|(other, end)| format!("; node {other} has it up to offset {end}"));
        let details = describe_loss(node, replica) + &elsewhere.unwrap_or_default();
        groups.entry(loss).or_default().push(format!("{} ({details})", replica.partition));
    }
    let finding = |(loss, names): (Loss, Vec<String>)| {
        let (subject, message) =
            (format!("node {id}"), format!("it has no complete log of {}", summarize(&names)));
        match loss {
            Loss::Unrecoverable => Finding::blocker(
                subject,
                message + ", and no other in-sync replica is known to have one",
                "check log.dirs and that all disks are mounted, or restore the directory from another replica or a \
                 backup. To give up the records, or if an in-sync replica on another machine has them, start Kafka, \
                 wait until all replicas are in sync, and stop it",
            ),
            Loss::Undetectable => Finding::blocker(
                subject,
                message + ", but could become their leader",
                "move these directories out of the log directory, so that they are replicated from an in-sync replica",
            ),
            Loss::Replicated => Finding::warning(
                subject,
                message,
                "they will be replicated from an in-sync replica; if that is unexpected, check log.dirs and that all \
                 disks are mounted",
            ),
        }
    };
    groups.into_iter().map(finding).collect()
}

fn describe_loss(node: &MigratingNode, replica: &AssignedReplica<'_>) -> String {
    let reached = replica.checkpointed.end();
    let reached = if reached > Offset::ZERO {
        format!(", but Kafka checkpointed offset {reached}")
    } else {
        String::new()
    };
    let prefix = format!("{}.", replica.partition);
    let leftovers = node.directories.all.iter().flat_map(|dir| &dir.inventory.leftovers);
    let mut renamed = leftovers
        .map(|(path, _)| path)
        .filter(|path| path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(&prefix)));
    match replica.log {
        Some(log) if log.segments.is_empty() => format!("{} has no segment{reached}", log.path.display()),
        Some(log) => format!("{} ends at offset {}{reached}", log.path.display(), log.end),
        None => {
            let hint = renamed.next().map(|path| format!("; {} may have its records", path.display()));
            format!("no log directory has it{reached}{}", hint.unwrap_or_default())
        }
    }
}

/// Lists the first few `names`.
pub(crate) fn summarize(names: &[impl ToString]) -> String {
    let listed: Vec<String> = names.iter().take(LISTED_MAX).map(ToString::to_string).collect();
    match names.len().saturating_sub(LISTED_MAX) {
        0 => listed.join(", "),
        more => format!("{} and {more} more", listed.join(", ")),
    }
}
