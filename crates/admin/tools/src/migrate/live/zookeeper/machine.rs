//! The brokers whose files a command was given, and their ZooKeeper.

use std::path::{Path, PathBuf};

use disk::RealDisk;
use migrate::live::zookeeper::{ZooKeeperCluster, has_switched, unformatted_dirs};
use migrate::running::location::ZooKeeperLocation;
use migrate::running::znodes;
use migrate::{KafkaNode, MigrationJournal, SourceMode};
use rustix::fs::{Access, access};

use crate::failure::{CommandResult, Failure};
use crate::migrate::{NodeArguments, migration_error, source};

pub struct Machine {
    /// Each broker's file under Kafka, also if its file under Kastle was given.
    pub nodes: Vec<KafkaNode>,
    /// The journals of the brokers that are being migrated.
    pub journals: Vec<MigrationJournal>,
    /// The command's arguments, with the files of `nodes`.
    pub arguments: NodeArguments,
}

/// Returns the metadata if the brokers have joined a cluster that still stores it in ZooKeeper.
pub fn image_before_switch(nodes: &NodeArguments) -> Option<metadata::Image> {
    let machine = Machine::read(nodes).ok()?;
    let has_joined = machine.journals.iter().any(|it| it.live.is_some() && it.origin != SourceMode::Kraft);
    if !has_joined || machine.switched_count().ok()? > 0 {
        return None;
    }
    Some(machine.cluster(&machine.location().ok()?).ok()?.image)
}

impl Machine {
    pub fn read(arguments: &NodeArguments) -> CommandResult<Self> {
        let (mut nodes, mut journals) = (Vec::new(), Vec::new());
        for file in &arguments.configs {
            let mut node = KafkaNode::read(&RealDisk, file).map_err(migration_error)?;
            let journal = migrate::read_journal(&RealDisk, file).map_err(migration_error)?;
            if let Some(journal) =
                journal.as_ref().filter(|it| !node.is_zookeeper_mode() && it.old_file.exists())
            {
                node = KafkaNode::read(&RealDisk, &journal.old_file).map_err(migration_error)?;
            }
            nodes.push(node);
            journals.extend(journal);
        }
        let configs: Vec<PathBuf> = nodes.iter().map(|node| node.file.clone()).collect();
        Ok(Self {
            nodes,
            journals,
            arguments: NodeArguments { configs, jaas: arguments.jaas.clone(), json: arguments.json },
        })
    }

    /// Returns the file with which Kastle runs the first broker, if there is one.
    pub fn kastle_file(&self) -> Option<PathBuf> {
        let journaled = self.journals.first().map(|journal| journal.new_file.clone());
        journaled.into_iter().chain([self.nodes[0].new_file()]).find(|file| file.exists())
    }

    /// Reads the Kastle file of one of the brokers, if it has joined.
    pub fn kastle_node(&self, node: &KafkaNode) -> CommandResult<Option<KafkaNode>> {
        let journal = self.journals.iter().find(|it| it.identities.contains_key(&node.metadata_dir));
        let own = if node.is_zookeeper_mode() { node.new_file() } else { node.file.clone() };
        let file = journal.map(|it| it.new_file.clone()).into_iter().chain([own]).find(|file| file.exists());
        file.map(|file| KafkaNode::read(&RealDisk, &file)).transpose().map_err(migration_error)
    }

    /// Fails with advice if a directory has no `meta.properties`.
    pub fn check_formatted(&self) -> CommandResult {
        for node in &self.nodes {
            if let Some(dir) = unformatted_dirs(&RealDisk, node).first() {
                return Err(migration_error(format!(
                    "{} has no meta.properties; mount its disk or correct log.dirs. For a new disk or a new broker, run: \
                     kastle migrate format --config {}",
                    dir.display(),
                    node.file.display()
                )));
            }
        }
        Ok(())
    }

    /// Fails unless this user may change the files of the brokers that have joined.
    pub fn check_writable(&self) -> CommandResult {
        for journal in &self.journals {
            let dirs = journal.identities.keys().map(PathBuf::as_path).chain(journal.new_file.parent());
            dirs.filter(|dir| dir.exists()).try_for_each(check_writable)?;
        }
        Ok(())
    }

    /// Returns the location of ZooKeeper. The Kastle file comes first, because it is the one that gets later edits.
    pub fn location(&self) -> CommandResult<ZooKeeperLocation> {
        let kastle = self.kastle_file().map(|file| KafkaNode::read(&RealDisk, &file)).transpose();
        let kastle =
            kastle.map_err(migration_error)?.filter(|node| node.value("zookeeper.connect").is_some());
        let node = kastle.as_ref().unwrap_or(&self.nodes[0]);
        let journaled = self.journals.iter().find_map(|journal| match &journal.origin {
            SourceMode::ZooKeeper(connect) => Some(connect.as_str()),
            SourceMode::Kraft => None,
        });
        let connect = node.value("zookeeper.connect").or(journaled).ok_or_else(|| {
            Failure::usage(format!(
                "{} has no zookeeper.connect; pass a broker's server.properties",
                node.file.display()
            ))
        })?;
        source::location_of(connect, &node.file, self.arguments.jaas.as_deref())
    }

    /// Reads the cluster from ZooKeeper.
    pub fn cluster(&self, location: &ZooKeeperLocation) -> CommandResult<ZooKeeperCluster> {
        let (tree, kastle) = znodes::with_session(location, async |client| znodes::read(client).await)?;
        ZooKeeperCluster::new(tree, kastle, &self.nodes).map_err(migration_error)
    }

    /// Returns the number of brokers that have recorded a successful switch.
    pub fn switched_count(&self) -> CommandResult<usize> {
        let switched = self.nodes.iter().map(|node| has_switched(&RealDisk, node).map(usize::from));
        switched.sum::<Result<usize, _>>().map_err(migration_error)
    }
}

/// Fails unless this user may create files in `dir`, or may create `dir`.
pub fn check_writable(dir: &Path) -> CommandResult {
    let existing = dir.ancestors().find(|dir| dir.exists()).unwrap_or(Path::new("."));
    access(existing, Access::WRITE_OK).map_err(|cause| {
        Failure::rejected(format!(
            "cannot write {}: {cause}; run this command as its owner or as root",
            existing.display()
        ))
    })
}
