//! Inspects nodes that may be running. Nothing is written, and no lock is kept.
//!
//! Only what stays true while a broker writes is checked. The logs are compared with the metadata once it has stopped.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use disk::Disk;
use log::dirs::identity::{self, IdentityError, META_PROPERTIES};
use model::{ClusterId, NodeId};
use zookeeper::Finding;

use crate::broker_ids::{resolve_ids, stored_id, stored_identity};
use crate::import::ClusterImport;
use crate::kraft;
use crate::migration::OfflineMigrationError;
use crate::node::{KafkaNode, NodeWithId};
use crate::upgrade::{SourceRelease, upgrade_changes};

/// A KRaft cluster as described by its nodes' files, and by a copy of its metadata log.
pub struct KraftSurvey {
    /// The metadata, if a node on this machine has a copy.
    pub import: Option<ClusterImport>,
    /// The nodes, in the order given.
    pub nodes: Vec<(NodeId, KafkaNode)>,
    /// The findings.
    pub findings: Vec<Finding>,
}

/// Inspects a KRaft cluster, whose nodes may be running or on other machines.
pub fn survey_kraft(disk: &dyn Disk, files: &[PathBuf]) -> Result<KraftSurvey, OfflineMigrationError> {
    let read = files.iter().map(|file| KafkaNode::read(disk, file)).collect::<Result<Vec<_>, _>>()?;
    let ids = resolve_ids(disk, &read, &BTreeMap::new()).map_err(OfflineMigrationError::NoId)?;
    let nodes: Vec<(NodeId, KafkaNode)> = ids.into_iter().zip(read).collect();
    let named: Vec<NodeWithId<'_>> = nodes.iter().map(|(id, node)| (*id, node)).collect();
    check_distinct(&named)?;
    let mut findings = Vec::new();
    let import = match read_metadata(disk, &named) {
        Ok(mut import) => {
            let release = SourceRelease::of_kraft(&import.image);
            import.changes = named.iter().map(|(id, node)| (*id, upgrade_changes(node, release))).collect();
            findings.extend(kraft::check_import(&import));
            Some(import)
        }
        Err(cause) => {
            let remedy = "run this on the machine of a node, as its user";
            findings.push(Finding::warning(
                "the cluster's metadata",
                format!("not checked: {cause}"),
                remedy,
            ));
            None
        }
    };
    let cluster = import.as_ref().map(|import| &import.cluster);
    findings.extend(named.iter().flat_map(|(id, node)| check_directories(disk, *id, node, cluster)));
    Ok(KraftSurvey { import, nodes, findings })
}

/// Reads the copies of the metadata log on this machine. Brokers have one too.
fn read_metadata(disk: &dyn Disk, nodes: &[NodeWithId<'_>]) -> Result<ClusterImport, String> {
    let local = nodes.iter().filter(|(id, node)| stored_id(disk, node) == Some(*id));
    let local: Vec<_> =
        local.map(|(id, node)| (*id, KafkaNode { is_controller: true, ..(*node).clone() })).collect();
    let (_, first) = local.first().ok_or("no directory of these nodes is on this machine")?;
    let identity = stored_identity(disk, &first.metadata_dir).map_err(|error| error.to_string())?;
    let cluster =
        identity.cluster.and_then(|id| id.parse().ok()).ok_or("meta.properties has no cluster ID")?;
    let local: Vec<NodeWithId<'_>> = local.iter().map(|(id, node)| (*id, node)).collect();
    kraft::import(disk, &cluster, &local).map_err(|error| error.to_string())
}

/// Fails if two files belong to one node.
pub(crate) fn check_distinct(nodes: &[NodeWithId<'_>]) -> Result<(), OfflineMigrationError> {
    let mut files: BTreeMap<NodeId, &Path> = BTreeMap::new();
    for (id, node) in nodes {
        if let Some(first) = files.insert(*id, &node.file) {
            let (first, second) = (first.to_owned(), node.file.clone());
            return Err(OfflineMigrationError::DuplicateNode { first, second, id: *id });
        }
    }
    Ok(())
}

/// Whether another process has locked a directory of `node`. The caller must not hold these locks.
pub fn is_running(disk: &dyn Disk, node: &KafkaNode) -> bool {
    let used =
        node.all_dirs().into_iter().filter(|dir| disk.exists(&dir.join(identity::LOCK)).unwrap_or(false));
    matches!(identity::lock(disk, &used.collect::<Vec<_>>()), Err(IdentityError::Locked(_)))
}

/// Checks that the directories of a node on this machine all belong to it and to `cluster`, and hold each partition once.
pub(crate) fn check_directories(
    disk: &dyn Disk,
    id: NodeId,
    node: &KafkaNode,
    cluster: Option<&ClusterId>,
) -> Vec<Finding> {
    if stored_id(disk, node) != Some(id) {
        return Vec::new();
    }
    let (mut problems, mut partitions) = (Vec::new(), BTreeMap::new());
    for dir in node.all_dirs() {
        const OWN: &str = "point log.dirs at this node's own directories";
        let file = dir.join(META_PROPERTIES);
        let file = file.display();
        match stored_identity(disk, &dir) {
            Err(error) => problems.push((
                format!("cannot read {file}: {error}"),
                "repair or mount the disk, or remove it from log.dirs",
            )),
            Ok(stored) if stored.node != id => {
                problems.push((format!("{file} belongs to node {}", stored.node), OWN))
            }
            Ok(stored) => {
                let other =
                    stored.cluster.filter(|found| cluster.is_some_and(|cluster| cluster.as_str() != found));
                problems.extend(other.map(|found| (format!("{file} belongs to cluster {found}"), OWN)));
            }
        }
        let names = disk.list(&dir).unwrap_or_default().into_iter().map(|entry| entry.name);
        let is_partition =
            |name: &String| name.rsplit_once('-').is_some_and(|(_, index)| index.parse::<u32>().is_ok());
        for name in names.filter(is_partition) {
            if let Some(other) = partitions.insert(name.clone(), dir.clone()) {
                let description = format!("it has {name} in {} and in {}", other.display(), dir.display());
                problems.push((description, "remove the older copy"));
            }
        }
    }
    problems.into_iter().map(|(what, remedy)| Finding::blocker(format!("node {id}"), what, remedy)).collect()
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use disk::{Disk, MemDisk, write_atomically};
    use model::NodeId;

    use super::check_directories;
    use crate::node::KafkaNode;

    #[test]
    fn directories_are_checked_only_on_the_machine_of_their_node() {
        let disk = MemDisk::new();
        for (dir, meta) in
            [("/a", "broker.id=1\ncluster.id=abc"), ("/b", "broker.id=2"), ("/c", "node.id=1\ncluster.id=x")]
        {
            disk.create_dir_all(Path::new(dir)).expect("memory");
            write_atomically(&disk, &Path::new(dir).join("meta.properties"), meta.as_bytes())
                .expect("memory");
        }
        ["/a/t-0", "/c/t-0"].iter().for_each(|dir| disk.create_dir_all(Path::new(dir)).expect("memory"));
        let node =
            KafkaNode::from_bytes(Path::new("/s"), b"log.dirs=/a,/b,/c,/d".to_vec()).expect("a valid file");
        let found = |id| check_directories(&disk, NodeId::new(id), &node, "abc".parse().ok().as_ref());
        let expected =
            ["belongs to node 2", "belongs to cluster x", "t-0 in /a and in /c", "cannot read /d/meta"];
        assert_eq!(found(1).len(), expected.len(), "{:?}", found(1));
        for (finding, part) in found(1).iter().zip(expected) {
            assert!(finding.description.contains(part), "{finding}");
        }
        assert_eq!(found(3), []);
    }
}
