//! Finds the ID of a broker whose file has none, because ZooKeeper generated it. No directory is locked, so the
//! broker may be running.
//!
//! The files of such brokers are often identical, so a `meta.properties` on this machine counts only if it can belong
//! to no other file.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use config::Properties;
use disk::{Disk, read_file};
use log::dirs::identity::META_PROPERTIES;
use model::NodeId;
use zookeeper::ZkBrokerRegistration;

use crate::directories::META_BYTES_MAX;
use crate::node::KafkaNode;
use crate::roles;

/// The identity in a `meta.properties` of either mode.
pub(crate) struct StoredIdentity {
    pub node: NodeId,
    /// Missing if only Kafka 2.3 or older has used the directory.
    pub cluster: Option<String>,
}

/// Reads the `meta.properties` in `dir`.
pub(crate) fn stored_identity(disk: &dyn Disk, dir: &Path) -> std::io::Result<StoredIdentity> {
    let bytes = read_file(disk, &dir.join(META_PROPERTIES), META_BYTES_MAX)?;
    let fields = Properties::parse(META_PROPERTIES, &bytes).map_err(std::io::Error::other)?;
    let field = |key: &str| fields.get(key).map(|entry| entry.value.trim());
    let node = field("node.id").or(field("broker.id")).and_then(|id| NodeId::from_wire(id.parse().ok()?));
    let node = node.ok_or_else(|| std::io::Error::other("it has no valid node ID"))?;
    Ok(StoredIdentity { node, cluster: field("cluster.id").map(str::to_owned) })
}

/// Returns the node ID that the directories of `node` have on this machine.
pub fn stored_id(disk: &dyn Disk, node: &KafkaNode) -> Option<NodeId> {
    node.all_dirs().iter().find_map(|dir| stored_identity(disk, dir).ok()).map(|identity| identity.node)
}

/// Returns the ID of each node, or else the first file whose ID is unknown. `brokers` has the registrations.
pub(crate) fn resolve_ids(
    disk: &dyn Disk,
    nodes: &[KafkaNode],
    brokers: &BTreeMap<NodeId, ZkBrokerRegistration>,
) -> Result<Vec<NodeId>, PathBuf> {
    let known: Vec<Option<NodeId>> =
        nodes.iter().map(|node| node.id.or_else(|| registered_id(node, brokers))).collect();
    let resolve = |(node, id): (&KafkaNode, &Option<NodeId>)| {
        let unknown = nodes.iter().zip(&known).filter(|(_, id)| id.is_none());
        let is_only_file = unknown.filter(|(other, _)| other.log_dirs == node.log_dirs).count() == 1;
        let stored = || stored_id(disk, node).filter(|id| is_only_file && !known.contains(&Some(*id)));
        id.or_else(stored).ok_or_else(|| node.file.clone())
    };
    nodes.iter().zip(&known).map(resolve).collect()
}

/// Returns the only running broker that advertises an address of `node`.
fn registered_id(node: &KafkaNode, brokers: &BTreeMap<NodeId, ZkBrokerRegistration>) -> Option<NodeId> {
    let advertised = roles::advertised_listeners(node);
    let mut matching = brokers.iter().filter(|(_, broker)| {
        let endpoints: Vec<(&str, u16)> =
            broker.endpoints.iter().map(|it| (it.host.as_str(), it.port)).collect();
        endpoints.len() == advertised.len()
            && advertised.iter().all(|(_, host, port)| endpoints.contains(&(host.as_str(), *port)))
    });
    let (id, _) = matching.next()?;
    matching.next().is_none().then_some(*id)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use disk::{Disk, MemDisk, write_atomically};
    use model::NodeId;
    use zookeeper::{ZkBrokerEndpoint, ZkBrokerRegistration};

    use super::resolve_ids;
    use crate::node::KafkaNode;

    /// Resolves files on the machine of broker 1001, while broker 1002 runs on host `b`.
    fn resolve(files: &[&str]) -> Option<Vec<i32>> {
        let disk = MemDisk::new();
        disk.create_dir_all(Path::new("/d")).expect("memory");
        write_atomically(&disk, Path::new("/d/meta.properties"), b"version=0\nbroker.id=1001")
            .expect("memory");
        let read =
            |text: &&str| KafkaNode::from_bytes(Path::new("/s"), format!("log.dirs=/d\n{text}").into_bytes());
        let nodes: Vec<KafkaNode> = files.iter().map(|text| read(text).expect("a valid file")).collect();
        let [listener, host, security_protocol] = ["PLAINTEXT", "b", "PLAINTEXT"].map(str::to_owned);
        let endpoints = vec![ZkBrokerEndpoint { listener, host, port: 9092, security_protocol }];
        let registration = ZkBrokerRegistration { endpoints, rack: None, epoch: 1 };
        let ids = resolve_ids(&disk, &nodes, &[(NodeId::new(1002), registration)].into());
        Some(ids.ok()?.into_iter().map(NodeId::get).collect())
    }

    #[test]
    fn a_generated_id_comes_from_the_registration_or_the_directory() {
        assert_eq!(resolve(&["listeners=PLAINTEXT://b:9092", "", "broker.id=3"]), Some(vec![1002, 1001, 3]));
    }

    #[test]
    fn a_directory_that_may_belong_to_another_file_is_not_used() {
        assert_eq!(resolve(&["", ""]), None);
        assert_eq!(resolve(&["broker.id=1001", ""]), None);
    }
}
