//! Checks the planned voters, and applies a change of them to the file of a broker that has joined.

use std::collections::BTreeSet;

use disk::Disk;
use model::NodeId;
use zk_mode::Plan;
use zookeeper::Finding;

use super::cluster::ZooKeeperCluster;
use super::plan::voters_text;
use crate::migration::{OfflineMigrationError, io};
use crate::node::KafkaNode;
use crate::rewrite::{self, PropertyChange};
use crate::roles;

/// The changes that give a broker's Kastle file the voters of a plan.
pub struct VoterUpdate {
    node: KafkaNode,
    changes: Vec<PropertyChange>,
    /// The host and port of the broker's controller listener, if it does not have that listener yet.
    pub new_listener: Option<(String, u16)>,
}

impl VoterUpdate {
    /// Compares the Kastle file `node` with `plan`. Its other settings stay, because the operator may have edited them.
    pub fn new(node: KafkaNode, plan: &Plan) -> Self {
        let (name, current) = (&plan.controller_listener, roles::listeners(&node));
        let own = plan.voters.iter().find(|voter| node.id == Some(NodeId::new(voter.id)));
        let (_, bind, _) = roles::inter_broker_listener(&node, &current);
        let port = current.iter().find(|(other, ..)| other == name).map(|(.., port)| *port);
        let new_listener = own.filter(|voter| Some(voter.port) != port).map(|voter| (bind, voter.port));
        let mut values = vec![
            ("process.roles", if own.is_some() { "broker,controller" } else { "broker" }.to_owned()),
            ("controller.quorum.voters", voters_text(&plan.voters)),
        ];
        if own.map(|voter| voter.port) != port {
            let old = node.raw_value("listeners").unwrap_or(roles::LISTENERS_DEFAULT).split(',');
            let others = old.filter(|it| !it.trim().to_uppercase().starts_with(&format!("{name}://")));
            let new =
                new_listener.iter().map(|(host, port)| format!("{name}://{}:{port}", roles::bracketed(host)));
            values.push(("listeners", others.map(str::to_owned).chain(new).collect::<Vec<_>>().join(",")));
        }
        values.retain(|(key, value)| node.raw_value(key) != Some(value));
        let change = |(key, value)| PropertyChange::set(key, value, "set by `kastle migrate voters`");
        Self { changes: values.into_iter().map(change).collect(), node, new_listener }
    }

    /// Rewrites the file, unless it is up to date.
    pub fn write(&self, disk: &dyn Disk) -> Result<(), OfflineMigrationError> {
        if self.changes.is_empty() {
            return Ok(());
        }
        let file = &self.node.file;
        rewrite::write(disk, file, file, &rewrite::rewrite(&self.node.bytes, "", &self.changes))
            .map_err(io(file))
    }
}

impl ZooKeeperCluster {
    /// Checks the voters of a plan that is not stored yet. `local` are the brokers of this machine.
    pub fn check_voters(&self, local: &BTreeSet<NodeId>, plan: &Plan) -> Vec<Finding> {
        let ids: BTreeSet<NodeId> = plan.voters.iter().map(|voter| NodeId::new(voter.id)).collect();
        let addresses: BTreeSet<_> = plan.voters.iter().map(|voter| (&voter.host, voter.port)).collect();
        let mut findings = Vec::new();
        if ids.len() < plan.voters.len() || addresses.len() < plan.voters.len() {
            findings.push(Finding::blocker(
                "--voters",
                "an ID or an address appears twice",
                "list each voter once",
            ));
        }
        for id in ids.difference(&self.members(local)).filter(|id| !self.kastle.joined.contains(id)) {
            let remedy = "list only brokers; add a dedicated controller after the switch";
            findings.push(Finding::blocker(
                "--voters",
                format!("{id} is not a broker of this cluster"),
                remedy,
            ));
        }
        findings.extend(self.check_failover(local, plan));
        findings
    }

    /// Warns if the quorum of `plan` cannot tolerate the failure of a broker, as the cluster does on ZooKeeper.
    pub fn check_failover(&self, local: &BTreeSet<NodeId>, plan: &Plan) -> Option<Finding> {
        roles::check_failover(plan.voters.len(), self.members(local).len())
    }

    fn members(&self, local: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        self.brokers.keys().chain(&self.assigned).chain(local).copied().collect()
    }
}
