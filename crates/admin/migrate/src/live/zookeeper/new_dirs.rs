//! Formats the log directories of a new broker, or those on a replaced disk, so that Kafka and Kastle both accept them.

use std::path::PathBuf;

use disk::{Disk, write_atomically};
use log::deletion_hold::DeletionHold;
use log::dirs::identity::META_PROPERTIES;
use model::{ClusterId, NodeId};
use node_setup::format::random_id;
use zookeeper::{Finding, summarize};

use super::cluster::ZooKeeperCluster;
use crate::broker_ids::stored_identity;
use crate::lost_journal::zookeeper_identity;
use crate::migration::{OfflineMigrationError, io};
use crate::node::KafkaNode;

/// The directories of one broker that have no `meta.properties`.
pub struct NewDirectories {
    id: NodeId,
    cluster: ClusterId,
    log_dirs: Vec<PathBuf>,
    /// The directories.
    pub dirs: Vec<PathBuf>,
    /// The reasons against formatting them.
    pub findings: Vec<Finding>,
}

impl NewDirectories {
    /// Inspects the directories of broker `id`.
    pub fn inspect(
        disk: &dyn Disk,
        cluster: &ZooKeeperCluster,
        (id, node): (NodeId, &KafkaNode),
        accepts_data_loss: bool,
    ) -> Self {
        let (subject, dirs) = (format!("broker {id}"), unformatted_dirs(disk, node));
        let mut findings = Vec::new();
        for dir in node.all_dirs().iter().filter(|dir| !dirs.contains(dir)) {
            let description = match stored_identity(disk, dir) {
                Ok(it) if it.node == id && it.cluster.iter().all(|it| it == cluster.id.as_str()) => continue,
                Ok(_) => format!("{} belongs to another broker or cluster", dir.display()),
                Err(error) => format!("cannot read {}: {error}", dir.join(META_PROPERTIES).display()),
            };
            findings.push(Finding::blocker(
                &subject,
                description,
                "check broker.id, log.dirs and zookeeper.connect",
            ));
        }
        // After the switch, ZooKeeper is out of date, and the controller detects empty replicas.
        if !dirs.is_empty() && !cluster.is_switched() {
            if cluster.brokers.contains_key(&id) {
                let remedy = "stop it and wait for zookeeper.session.timeout.ms, or give a new broker its own broker.id";
                findings.push(Finding::blocker(&subject, "it is registered in ZooKeeper", remedy));
            }
            findings.extend(check_losses(disk, cluster, (id, node), accepts_data_loss));
        }
        Self { id, cluster: cluster.id.clone(), log_dirs: node.log_dirs.clone(), dirs, findings }
    }

    /// Creates and formats the directories.
    pub fn format(&self, disk: &dyn Disk) -> Result<(), OfflineMigrationError> {
        for dir in &self.dirs {
            let text =
                format!("{}directory.id={}\n", zookeeper_identity(self.id, &self.cluster), random_id());
            disk.create_dir_all(dir).map_err(io(dir))?;
            if self.log_dirs.contains(dir) && self.log_dirs.iter().all(|dir| self.dirs.contains(dir)) {
                // No copy of the hold is left, and no log shows which settings Kafka applied.
                DeletionHold::default().write(disk, dir).map_err(io(dir))?;
            }
            write_atomically(disk, &dir.join(META_PROPERTIES), text.as_bytes()).map_err(io(dir))?;
        }
        Ok(())
    }
}

/// Returns the directories of `node` that have no `meta.properties`.
pub fn unformatted_dirs(disk: &dyn Disk, node: &KafkaNode) -> Vec<PathBuf> {
    let is_unformatted = |dir: &PathBuf| matches!(disk.exists(&dir.join(META_PROPERTIES)), Ok(false));
    node.all_dirs().into_iter().filter(is_unformatted).collect()
}

/// Reports the partitions that the broker would lead with an empty log, which the other replicas would then match.
pub fn check_losses(
    disk: &dyn Disk,
    cluster: &ZooKeeperCluster,
    (id, node): (NodeId, &KafkaNode),
    accepts_data_loss: bool,
) -> Option<Finding> {
    let has_log =
        |name: &String| node.log_dirs.iter().any(|dir| disk.exists(&dir.join(name)).unwrap_or(false));
    let is_running_peer = |other: &NodeId| *other != id && cluster.brokers.contains_key(other);
    let partitions = cluster.image.partitions_on(id);
    let led = partitions.filter(|(.., it)| it.isr.contains(&id) && !it.isr.iter().any(is_running_peer));
    let names = led.map(|(topic, index, _)| format!("{}-{index}", topic.name));
    let lost: Vec<String> = names.filter(|name| !has_log(name)).collect();
    lost.first()?;
    let (subject, names) = (format!("broker {id}"), summarize(&lost));
    let description =
        format!("no other in-sync replica of {names} is running, so all their records would be lost");
    let remedy = "mount the disk, or start the other replicas and elect one with `kastle leaders elect --unclean \
                  TOPIC:PARTITION`; if there is none, pass --accept-data-loss";
    Some(match accepts_data_loss {
        true => Finding::warning(subject, description, ""),
        false => Finding::blocker(subject, description, remedy),
    })
}
