//! Reads the registrations of running brokers. They yield no records: each broker registers with the new
//! quorum itself.

use std::collections::BTreeMap;

use model::NodeId;

use super::Translator;
use crate::tree::ZnodeTree;
use crate::znode::registration::ZkBrokerRegistration;

const IDS: &str = "/brokers/ids";

/// Returns the valid registrations in `tree`.
pub fn registered_brokers(tree: &ZnodeTree) -> BTreeMap<NodeId, ZkBrokerRegistration> {
    let registered = tree.children(IDS).filter_map(|(name, znode)| {
        Some((NodeId::new(name.parse().ok()?), ZkBrokerRegistration::read(&znode.data, znode.czxid).ok()?))
    });
    registered.collect()
}

impl Translator<'_> {
    pub(super) fn brokers(&mut self) {
        for (name, znode) in self.tree.children(IDS) {
            let registration = match name.parse() {
                Ok(id) => ZkBrokerRegistration::read(&znode.data, znode.czxid).map(|read| (id, read)),
                Err(_) => Err(format!("'{name}' is not a broker id")),
            };
            match registration {
                Ok((id, registration)) => self.broker(id).registration = Some(registration),
                // A registration without a session is a leftover, and nothing of it is migrated.
                Err(_) if znode.ephemeral_owner == 0 && name.parse::<i32>().is_ok() => {}
                Err(reason) => self.report_invalid(&format!("{IDS}/{name}"), reason),
            }
        }
    }

    /// Returns the broker with this ID, and adds it to the cluster if necessary.
    pub(super) fn broker(&mut self, id: i32) -> &mut super::ZkBroker {
        self.brokers.entry(NodeId::new(id)).or_default()
    }
}
