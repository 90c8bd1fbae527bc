//! The steps of a live migration, with a module for each mode in which Kafka runs.

pub mod kraft;
mod status;
pub mod zookeeper;

use disk::RealDisk;
use migrate::live::Phase;
use migrate::{KafkaNode, NodeMigrationState, NodeMigrationStatus};

use super::deletions::MigratedBrokers;
use super::rollback::RollbackArguments;
use super::{
    ConnectionOverrides, FinalizeArguments, LiveArguments, NodeArguments, PreflightArguments,
    StatusArguments, migration_error, steps,
};
use crate::failure::CommandResult;
use status::{Observation, Observer};

/// Runs `kastle migrate preflight --live`.
pub fn preflight(arguments: &PreflightArguments) -> CommandResult {
    if is_zookeeper_mode(&arguments.cluster.nodes)? {
        zookeeper::preflight(arguments)
    } else {
        kraft::preflight(arguments)
    }
}

/// Runs `kastle migrate status`.
pub fn status(arguments: &StatusArguments) -> CommandResult {
    let LiveArguments { nodes, connection } = &arguments.live;
    let is_requested =
        arguments.wait.is_some() || arguments.query_cluster || connection.bootstrap_server.is_some();
    if is_requested || is_live(nodes)? {
        return status::run(arguments, observer(nodes, connection), migrated_brokers);
    }
    // The files of a broker that never joined do not tell whether Kafka or Kastle runs on them.
    let local = migrate::status(&RealDisk, &nodes.configs).unwrap_or_default();
    let is_unclear = |node: &NodeMigrationStatus| {
        node.is_running
            && matches!(node.migration_state, NodeMigrationState::NotMigrated | NodeMigrationState::Finalized)
    };
    if local.iter().any(is_unclear) && !is_zookeeper_mode(nodes)? {
        let observed = observer(nodes, connection).and_then(|mut observe| observe());
        if let Some(observed) =
            observed.ok().filter(|it| !matches!(it.cluster.phase, Phase::Switching | Phase::Switched))
        {
            return status::print(nodes, &observed.local, Some(&observed.cluster), &migrated_brokers(nodes));
        }
    }
    steps::status(nodes)
}

/// Runs `kastle migrate verify`.
pub fn verify(arguments: &LiveArguments) -> CommandResult {
    let LiveArguments { nodes, connection } = arguments;
    super::verify::run(nodes, &migrated_brokers(nodes))?;
    if nodes.json || !is_live(nodes)? {
        return Ok(());
    }
    match observer(nodes, connection).and_then(|mut observe| observe()) {
        Ok(observed) => status::print_verdict(&observed.cluster),
        Err(failure) => {
            status::print_unknown(&failure);
            Ok(())
        }
    }
}

/// Runs `kastle migrate rollback`.
pub fn roll_back(arguments: &RollbackArguments) -> CommandResult {
    let nodes = &arguments.step.nodes;
    match (is_live(nodes)?, is_zookeeper_mode(nodes)?) {
        (false, _) => super::rollback::run(arguments),
        (true, true) => zookeeper::roll_back(arguments),
        (true, false) => kraft::roll_back(arguments),
    }
}

/// Runs `kastle migrate finalize`.
pub fn finalize(arguments: &FinalizeArguments) -> CommandResult {
    let nodes = &arguments.step.nodes;
    match (is_live(nodes)?, is_zookeeper_mode(nodes)?) {
        (false, _) => steps::finalize(&arguments.step),
        (true, true) => zookeeper::finalize(arguments),
        (true, false) => kraft::finalize(arguments),
    }
}

/// Reads the deletion holds of the nodes, and the metadata of the current phase.
pub fn migrated_brokers(nodes: &NodeArguments) -> MigratedBrokers {
    MigratedBrokers::read(nodes, || zookeeper::image_before_switch(nodes))
}

/// Returns a function that observes the nodes and their cluster each time it is called.
fn observer<'a>(
    nodes: &'a NodeArguments,
    connection: &'a ConnectionOverrides,
) -> CommandResult<Observer<'a>> {
    if !is_zookeeper_mode(nodes)? {
        return Ok(status::confirming(kraft::status(nodes, connection)?));
    }
    Ok(status::confirming(|| {
        let cluster = zookeeper::status(nodes, connection)?;
        Ok(Observation {
            local: migrate::status(&RealDisk, &nodes.configs).map_err(migration_error)?,
            cluster,
        })
    }))
}

/// Whether Kafka ran in ZooKeeper mode on the first node.
pub fn is_zookeeper_mode(nodes: &NodeArguments) -> CommandResult<bool> {
    let first = nodes.configs.first().ok_or_else(|| migration_error("no --config was given"))?;
    Ok(match migrate::read_journal(&RealDisk, first) {
        Ok(Some(journal)) => journal.origin != migrate::SourceMode::Kraft,
        _ => {
            let node = KafkaNode::read(&RealDisk, first).map_err(migration_error)?;
            node.is_zookeeper_mode() || node.value(config::LIVE_MIGRATION) == Some("true")
        }
    })
}

/// Whether one of the nodes is in a live migration.
fn is_live(nodes: &NodeArguments) -> CommandResult<bool> {
    // The steps of an offline migration report a file that cannot be read.
    for node in migrate::live::processes(&RealDisk, &nodes.configs).unwrap_or_default() {
        let journal = migrate::read_journal(&RealDisk, &node.file).map_err(migration_error)?;
        if journal.is_some_and(|journal| journal.live.is_some()) {
            return Ok(true);
        }
    }
    Ok(false)
}
