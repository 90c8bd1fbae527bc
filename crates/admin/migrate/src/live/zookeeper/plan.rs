//! Chooses the voters of the future quorum, and derives a node's new configuration from that plan.
//!
//! The choice depends only on what the brokers advertise, so `preflight` finds the same plan on every machine.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use model::NodeId;
use zk_mode::{Plan, PlannedVoter};
use zookeeper::ZkBrokerEndpoint;

use super::cluster::{RegisteredBroker, ZooKeeperCluster};
use crate::live::status::Software;
use crate::migration::OfflineMigrationError;
use crate::node::{KafkaNode, NodeWithId};
use crate::rewrite::PropertyChange;
use crate::roles::{self, PlannedEndpoint};

/// Parses `ID@HOST:PORT`.
pub fn parse_voter(text: &str) -> Result<PlannedVoter, String> {
    let parse = || {
        let (id, address) = text.trim().split_once('@')?;
        let (host, port) = address.rsplit_once(':')?;
        let host = host.trim_start_matches('[').trim_end_matches(']').to_owned();
        let voter = PlannedVoter { id: id.parse().ok()?, host, port: port.parse().ok()? };
        (voter.id >= 0 && voter.port > 0 && !roles::is_wildcard(&voter.host)).then_some(voter)
    };
    parse().ok_or_else(|| "expected ID@HOST:PORT".to_owned())
}

/// Formats voters as in `controller.quorum.voters`.
pub fn voters_text(voters: &[PlannedVoter]) -> String {
    let text =
        |voter: &PlannedVoter| format!("{}@{}:{}", voter.id, roles::bracketed(&voter.host), voter.port);
    voters.iter().map(text).collect::<Vec<_>>().join(",")
}

/// Returns the registration that a broker's file yields.
pub(super) fn registration_of(node: &KafkaNode, hostname: &str) -> RegisteredBroker {
    let protocols = roles::protocols(node);
    let endpoint = |(listener, host, port): (String, String, u16)| ZkBrokerEndpoint {
        security_protocol: protocols.get(&listener).unwrap_or(&listener).clone(),
        host: if roles::is_wildcard(&host) { hostname.to_owned() } else { host },
        listener,
        port,
    };
    let endpoints = roles::advertised_listeners(node).into_iter().map(endpoint).collect();
    RegisteredBroker {
        software: Software::Kafka,
        endpoints,
        rack: node.value("broker.rack").map(str::to_owned),
    }
}

/// Plans the quorum from the registered brokers and the `local` ones. The protocol version is left empty.
pub(super) fn choose(
    cluster: &ZooKeeperCluster,
    local: &[NodeWithId<'_>],
    hostname: &str,
) -> Result<Plan, OfflineMigrationError> {
    let mut brokers = cluster.brokers.clone();
    for (id, node) in local {
        brokers.entry(*id).or_insert_with(|| registration_of(node, hostname));
    }
    let files = brokers.iter().map(|(id, broker)| Ok((*id, file_of(broker, &cluster.listener)?)));
    let files = files.collect::<Result<Vec<_>, OfflineMigrationError>>()?;
    let named: Vec<NodeWithId<'_>> = files.iter().map(|(id, node)| (*id, node)).collect();
    let endpoints = roles::endpoint(&named, hostname, |_, _| true)?;
    let first = endpoints.values().next().expect("there is a local broker");
    // A listener that is not advertised also occupies its name.
    let taken: BTreeSet<String> =
        local.iter().flat_map(|(_, node)| roles::listeners(node)).map(|it| it.0).collect();
    let mut controller_listener = first.listener.clone();
    while taken.contains(&controller_listener) {
        controller_listener.insert_str(0, "KRAFT_");
    }
    let voter = |(id, at): (&NodeId, &PlannedEndpoint)| PlannedVoter {
        id: id.get(),
        host: at.host.clone(),
        port: at.port,
    };
    Ok(Plan {
        version: 1,
        inter_broker_protocol: String::new(),
        voters: endpoints.iter().map(voter).collect(),
        controller_listener,
        security_protocol: first.protocol.clone(),
    })
}

/// Returns a file with the settings that a registration reveals.
fn file_of(broker: &RegisteredBroker, inter_broker: &str) -> Result<KafkaNode, OfflineMigrationError> {
    let list = |item: fn(&ZkBrokerEndpoint) -> String| {
        broker.endpoints.iter().map(item).collect::<Vec<_>>().join(",")
    };
    let listeners = list(|at| format!("{}://{}:{}", at.listener, roles::bracketed(&at.host), at.port));
    let protocols = list(|at| format!("{}:{}", at.listener, at.security_protocol));
    let rack = config::escape_value(broker.rack.as_deref().unwrap_or_default());
    let text = format!(
        "listeners={listeners}\nlistener.security.protocol.map={protocols}\n\
         inter.broker.listener.name={inter_broker}\nbroker.rack={rack}\n"
    );
    Ok(KafkaNode::from_bytes(Path::new("/brokers/ids"), text.into_bytes())?)
}

/// Whether a node needs `key` only while it runs on ZooKeeper.
pub(super) fn is_zookeeper_key(key: &str) -> bool {
    key.starts_with("zookeeper.")
        || key.starts_with("password.encoder.")
        || key == "control.plane.listener.name"
}

/// Returns the changes that give node `id` its roles in `plan`, and keep it on ZooKeeper until the switch.
pub(super) fn changes(id: NodeId, node: &KafkaNode, plan: &Plan) -> Vec<PropertyChange> {
    let (_, bind, _) = roles::inter_broker_listener(node, &roles::listeners(node));
    let endpoint = |voter: &PlannedVoter| PlannedEndpoint {
        bind: bind.clone(),
        host: voter.host.clone(),
        port: voter.port,
        protocol: plan.security_protocol.clone(),
        listener: plan.controller_listener.clone(),
    };
    let endpoints: BTreeMap<NodeId, PlannedEndpoint> =
        plan.voters.iter().map(|voter| (NodeId::new(voter.id), endpoint(voter))).collect();
    let mut changes = roles::changes(id, node, &endpoints);
    changes.retain(|change| !is_zookeeper_key(&change.key));
    let reason = "run on ZooKeeper until `kastle migrate switch`";
    changes.push(PropertyChange::set(config::LIVE_MIGRATION, "true", reason));
    changes
}
