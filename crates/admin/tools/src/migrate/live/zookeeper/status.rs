//! The state of the cluster: from ZooKeeper until the switch, and from the brokers afterward.

use client::{Address, ClusterClient};
use migrate::live::ClusterStatus;
use migrate::live::zookeeper::{ZooKeeperCluster, switched_status};
use migrate::running::{block_on, brokers};
use node_setup::config_file;

use super::machine::Machine;
use crate::failure::{CommandResult, Failure};
use crate::migrate::live::kraft::ClusterObserver;
use crate::migrate::{ConnectionOverrides, NodeArguments};

pub fn status(nodes: &NodeArguments, overrides: &ConnectionOverrides) -> CommandResult<ClusterStatus> {
    let machine = Machine::read(nodes)?;
    if machine.switched_count()? == 0 {
        let cluster = machine.cluster(&machine.location()?)?;
        if !cluster.is_switched() {
            return on_zookeeper(&cluster);
        }
    }
    on_quorum(&machine, overrides)
}

/// Returns the status after the switch. It comes from the metadata log, which needs only ClusterAction: a Metadata
/// response would omit the topics that the brokers' principal may not describe.
pub fn on_quorum(machine: &Machine, overrides: &ConnectionOverrides) -> CommandResult<ClusterStatus> {
    let mut client = quorum_client(machine, overrides)?;
    let node = machine.kastle_node(&machine.nodes[0])?;
    let own_credentials = ConnectionOverrides::default();
    let cluster = ClusterObserver::open(node.as_slice(), &own_credentials)?.observe_active()?;
    let voters = cluster.controllers.iter().map(|node| (node.id, node.is_in_sync)).collect();
    Ok(switched_status(&block_on(brokers::on_quorum(&mut client))?, &voters, &cluster.image))
}

/// Returns the status before the switch.
pub fn on_zookeeper(cluster: &ZooKeeperCluster) -> CommandResult<ClusterStatus> {
    let voters = cluster.running_voters().map(|voter| (voter.host.clone(), voter.port));
    let registered = cluster.brokers.keys().filter_map(|id| cluster.address(*id));
    block_on(async {
        let (voters, serving) = tokio::join!(brokers::reachable(voters), brokers::serving(registered));
        Ok(cluster.status(&(&voters | &serving)))
    })
}

/// Creates a client that connects to the machine's first node.
pub fn quorum_client(machine: &Machine, overrides: &ConnectionOverrides) -> CommandResult<ClusterClient> {
    let file = machine.kastle_file().ok_or_else(|| {
        Failure::rejected(
            "the cluster has been switched, and this broker has not joined; use the file of a Kastle node",
        )
    })?;
    let config = config_file::load(&file, &[], "query the cluster")?;
    let own = config.advertised.iter().filter(|listener| listener.name == config.inter_broker_listener);
    let addresses: Vec<Address> = own.map(|listener| (listener.host.clone(), listener.port)).collect();
    overrides.client(&config, &addresses)
}
