//! The source of a Kafka cluster's metadata: KRaft controllers, a running ZooKeeper, or ZooKeeper's files.

use std::path::{Path, PathBuf};

use ::zookeeper::ClientOptions;
use config::Properties;
use migrate::running::location::ZooKeeperLocation;

use super::{ClusterArguments, migration_error};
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
        let file = cluster.nodes.configs.first().ok_or_else(|| migration_error("no --config was given"))?;
        let properties = properties(file)?;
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
        let jaas = cluster.nodes.jaas.as_deref();
        let options = ClientOptions::from_properties(&properties, jaas).map_err(migration_error)?;
        Ok(Self::ZooKeeper(Box::new(ZooKeeperLocation { connect, files, options })))
    }
}

/// Returns the location of the running ZooKeeper at `connect`, with the client settings in a broker's `file`.
pub fn location_of(connect: &str, file: &Path, jaas: Option<&Path>) -> CommandResult<ZooKeeperLocation> {
    let options = ClientOptions::from_properties(&properties(file)?, jaas).map_err(migration_error)?;
    Ok(ZooKeeperLocation { connect: connect.to_owned(), files: None, options })
}

fn properties(file: &Path) -> CommandResult<Properties> {
    Ok(migrate::KafkaNode::read(&disk::RealDisk, file).map_err(migration_error)?.properties)
}
