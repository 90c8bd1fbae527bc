//! The source of a Kafka cluster's metadata: KRaft controllers, a running ZooKeeper, or ZooKeeper's files.

use std::path::{Path, PathBuf};

use ::zookeeper::ClientOptions;
use config::Properties;
use migrate::running::location::ZooKeeperLocation;

use super::{ClusterArguments, NodeArguments, migration_error};
use crate::failure::{CommandResult, Failure};

/// The metadata source of a Kafka cluster.
pub enum MetadataSource {
    /// KRaft controllers.
    Kraft,
    /// ZooKeeper.
    ZooKeeper(Box<ZooKeeperLocation>),
}

impl MetadataSource {
    /// Determines the source from the arguments, or else from the first node's properties file.
    pub fn detect(cluster: &ClusterArguments) -> CommandResult<Self> {
        let (file, properties) = first_file(&cluster.nodes)?;
        let value = |key: &str| {
            let entry = properties.get(key).map(|entry| entry.value.trim().to_owned());
            entry.filter(|value| !value.is_empty())
        };
        if cluster.kraft || cluster.zookeeper.is_none() && value("process.roles").is_some() {
            return Ok(Self::Kraft);
        }
        let configured = value("zookeeper.connect").ok_or_else(|| {
            Failure::usage(format!(
                "{} sets neither process.roles nor zookeeper.connect; specify ZooKeeper with --zookeeper, \
                 or the Kafka brokers' server.properties with --config",
                file.display()
            ))
        });
        let argument = cluster.zookeeper.as_ref();
        let files = argument.map(PathBuf::from).filter(|path| path.exists());
        let connect = match (argument, &files) {
            (Some(connect), None) => connect.clone(),
            // ZooKeeper's files do not identify the cluster's chroot, so take it from `zookeeper.connect`.
            _ => configured?,
        };
        let options = options(&cluster.nodes, &properties)?;
        Ok(Self::ZooKeeper(Box::new(ZooKeeperLocation { connect, files, options })))
    }
}

/// Returns the location for nodes that were migrated from `connect`.
pub fn location_of(connect: &str, nodes: &NodeArguments) -> CommandResult<ZooKeeperLocation> {
    let options = options(nodes, &first_file(nodes)?.1)?;
    Ok(ZooKeeperLocation { connect: connect.to_owned(), files: None, options })
}

/// Builds the ZooKeeper client options from the first broker's properties.
fn options(nodes: &NodeArguments, properties: &Properties) -> CommandResult<ClientOptions> {
    ClientOptions::from_properties(properties, nodes.jaas.as_deref()).map_err(migration_error)
}

fn first_file(nodes: &NodeArguments) -> CommandResult<(&Path, Properties)> {
    let first = nodes.configs.first().ok_or_else(|| migration_error("no --config was given"))?;
    Ok((first, migrate::KafkaNode::read(&disk::RealDisk, first).map_err(migration_error)?.properties))
}
