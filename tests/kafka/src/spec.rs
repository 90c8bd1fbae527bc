//! The description of a Kafka cluster, from which its properties files are written.

use std::path::PathBuf;

use cluster::Cluster;

/// The `process.roles` of a node. Every node in ZooKeeper mode is a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Only a broker.
    Broker,
    /// Only a controller.
    Controller,
    /// A broker and a controller.
    Combined,
}

/// The location of a cluster's metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Quorum {
    /// A ZooKeeper server, which starts with the cluster.
    ZooKeeper,
    /// The cluster's controllers, listed in `controller.quorum.voters`.
    Static,
    /// The cluster's controllers, listed in `controller.quorum.bootstrap.servers` (KIP-853).
    Dynamic,
    /// Other controllers, with this value of `controller.quorum.voters`.
    External(String),
}

/// The topology and configuration of a Kafka cluster.
///
/// Each file gets the node's ID, roles, quorum and listeners, and then `properties`. In `listeners` and `properties`,
/// `{id}` is the node ID, `{dir}` the cluster's directory, `{port}` the client port, `{port+1}` and `{port+2}` the
/// ports after it, and `{spare_port}` an unrelated free port.
#[derive(Clone, Debug)]
pub struct KafkaSpec {
    /// The location of the metadata.
    pub quorum: Quorum,
    /// The ID and the role of each node.
    pub nodes: Vec<(i32, Role)>,
    /// The path of each properties file in the cluster's directory, with `{id}`.
    pub file: &'static str,
    /// The host of the controller listeners and of the bootstrap servers.
    pub host: &'static str,
    /// The listeners of a broker.
    pub listeners: &'static str,
    /// The other properties, which must include `log.dirs`.
    pub properties: String,
    /// An existing directory to use instead of a temporary one.
    pub dir: Option<PathBuf>,
    /// The path at the end of `zookeeper.connect`.
    pub chroot: &'static str,
    /// Additional lines for ZooKeeper's config file.
    pub zookeeper_properties: &'static str,
    /// A JVM flag for ZooKeeper.
    pub zookeeper_flag: Option<String>,
}

impl KafkaSpec {
    /// Returns a cluster of plaintext nodes with these roles, and IDs from 1.
    pub fn new(quorum: Quorum, roles: &[Role], properties: &str) -> Self {
        Self {
            quorum,
            nodes: (1..).zip(roles.iter().copied()).collect(),
            file: "b{id}.properties",
            host: "127.0.0.1",
            listeners: "PLAINTEXT://127.0.0.1:{port}",
            properties: properties.to_owned(),
            dir: None,
            chroot: "",
            zookeeper_properties: "",
            zookeeper_flag: None,
        }
    }

    /// Returns a cluster of brokers in ZooKeeper mode.
    pub fn zookeeper(brokers: usize, properties: &str) -> Self {
        Self::new(Quorum::ZooKeeper, &vec![Role::Broker; brokers], properties)
    }

    /// Returns one combined KRaft node with the file `server.properties`.
    pub fn combined(properties: &str) -> Self {
        Self { file: "server.properties", ..Self::new(Quorum::Static, &[Role::Combined], properties) }
    }

    /// Returns broker `id` of a Kastle cluster, with the log directory `data`.
    pub fn joining(cluster: &Cluster, id: i32, properties: &str) -> Self {
        let properties = format!("{PLAINTEXT}log.dirs={{dir}}/data\n{properties}");
        let spec = Self::new(Quorum::External(cluster.voters()), &[], &properties);
        Self { nodes: vec![(id, Role::Broker)], ..spec }
    }
}

/// The protocol map of a KRaft cluster without security.
pub const PLAINTEXT: &str = "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT\n";
