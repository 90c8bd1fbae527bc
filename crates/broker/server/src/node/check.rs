//! The steps of a node's startup that open key stores, keytabs and the remote storage, without the node.
//!
//! A migration runs them while Kafka still serves. They call the same functions as the startup, write nothing and
//! open no connection.

use std::sync::Arc;

use config::NodeConfig;
use disk::Disk;
use net::{Blocking, Network};

use crate::node::{StartError, setup};

/// Returns every error with which these steps would refuse the start. Must be called inside a runtime.
pub fn check_startup(
    config: &NodeConfig,
    network: &Arc<dyn Network>,
    disk: Arc<dyn Disk>,
) -> Vec<StartError> {
    let listeners = config.listeners.iter();
    let mut errors: Vec<StartError> =
        listeners.filter_map(|listener| setup::listener_security(config, network, listener).err()).collect();
    let to_brokers = config.roles.is_broker().then_some(&config.security.to_brokers);
    for security in [&config.security.to_controllers].into_iter().chain(to_brokers) {
        errors.extend(setup::connector(network, security).err());
    }
    if let Some(remote) = &config.remote {
        let opened = remote_storage::open(&remote.location, disk, Blocking::Threads);
        errors.extend(opened.err().map(|source| StartError::RemoteStorage { source }));
    }
    errors
}
