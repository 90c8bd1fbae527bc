//! The state of a running cluster, as read from ZooKeeper.

use std::collections::{BTreeMap, BTreeSet};

use metadata::{Image, MetadataDelta};
use model::{ClusterId, NodeId, Offset};
use serde_json::Value;
use zk_mode::{Plan, Switch, SwitchState};
use zookeeper::{Finding, TranslateOptions, ZkBrokerEndpoint, ZnodeTree, is_fenced, translate};

use crate::from_zookeeper::secrets_of;
use crate::import::ImportError;
use crate::live::status::Software;
use crate::node::KafkaNode;
use crate::roles;

/// The znodes below `/kastle` that the commands use.
#[derive(Clone, Debug, Default)]
pub struct KastleZnodes {
    /// The plan, from the first `join` to the last `leave`.
    pub plan: Option<Plan>,
    /// The version of the plan's znode, which grows when the voters change.
    pub plan_version: i32,
    /// The latest attempt to switch.
    pub switch: Option<Switch>,
    /// The brokers that have joined, whether or not they run.
    pub joined: BTreeSet<NodeId>,
}

/// A broker that has a ZooKeeper session.
#[derive(Clone, Debug)]
pub struct RegisteredBroker {
    /// The program that it runs.
    pub software: Software,
    /// Its advertised listeners.
    pub endpoints: Vec<ZkBrokerEndpoint>,
    /// Its rack.
    pub rack: Option<String>,
}

/// A cluster in ZooKeeper mode.
pub struct ZooKeeperCluster {
    /// Kafka's znodes.
    pub tree: ZnodeTree,
    /// Kastle's znodes.
    pub kastle: KastleZnodes,
    /// The registered brokers.
    pub brokers: BTreeMap<NodeId, RegisteredBroker>,
    pub(super) id: ClusterId,
    /// The metadata, with the current leaders and ISRs.
    pub image: Image,
    /// The brokers that have a replica.
    pub(super) assigned: BTreeSet<NodeId>,
    /// The name of the inter-broker listener.
    pub(super) listener: String,
    /// The findings of the translation, which are worded for a stopped cluster.
    pub(super) findings: Vec<Finding>,
}

impl KastleZnodes {
    /// Returns the state of the latest attempt to switch.
    pub fn switch_state(&self) -> Option<SwitchState> {
        self.switch.as_ref().map(|switch| switch.state)
    }
}

impl ZooKeeperCluster {
    /// Interprets the znodes. `nodes` are the brokers of this machine, of which there is at least one.
    pub fn new(tree: ZnodeTree, kastle: KastleZnodes, nodes: &[KafkaNode]) -> Result<Self, ImportError> {
        let options = TranslateOptions { password_secrets: secrets_of(nodes.iter()) };
        let translation =
            translate(&tree, &options).map_err(|error| ImportError::Replay(error.to_string()))?;
        let (mut image, mut delta) = (Image::default(), MetadataDelta::default());
        for record in &translation.records {
            let replayed = image.replay(Offset::ZERO, record, &mut delta);
            replayed.map_err(|error| ImportError::Replay(error.to_string()))?;
        }
        let known = translation.brokers.keys().copied();
        let assigned = known.filter(|id| image.partition_count_on(*id) > 0).collect();
        let registered = translation.brokers.into_iter().filter_map(|(id, broker)| {
            let path = format!("/brokers/ids/{id}");
            let registration =
                broker.registration.filter(|_| tree.get(&path).is_some_and(|it| it.ephemeral_owner != 0))?;
            let software =
                if json(&tree, &path)["kastle"].is_null() { Software::Kafka } else { Software::Kastle };
            Some((
                id,
                RegisteredBroker { software, endpoints: registration.endpoints, rack: registration.rack },
            ))
        });
        let brokers = registered.collect();
        let (listener, ..) = roles::inter_broker_listener(&nodes[0], &roles::listeners(&nodes[0]));
        let (id, findings) = (translation.cluster, translation.findings);
        Ok(Self { tree, kastle, brokers, id, image, assigned, listener, findings })
    }

    /// Returns the address of a registered broker's inter-broker listener.
    pub fn address(&self, id: NodeId) -> Option<(String, u16)> {
        let mut endpoints = self.brokers.get(&id)?.endpoints.iter();
        let endpoint = endpoints.find(|endpoint| endpoint.listener.eq_ignore_ascii_case(&self.listener))?;
        Some((endpoint.host.clone(), endpoint.port))
    }

    /// Returns the number of partitions.
    pub fn partition_count(&self) -> usize {
        self.image.partition_count()
    }

    /// Returns the registered broker that is the controller.
    pub fn controller(&self) -> Option<NodeId> {
        let id = i32::try_from(json(&self.tree, "/controller")["brokerid"].as_i64()?).ok()?;
        NodeId::from_wire(id).filter(|id| self.brokers.contains_key(id))
    }

    /// Whether Kastle's quorum stores the metadata. A rollback removes the fence before it removes `/kastle`.
    pub fn is_switched(&self) -> bool {
        self.kastle.switch_state() == Some(SwitchState::Switched) && is_fenced(&self.tree)
    }

    /// Returns the version of the plan with which a registered broker was started. Kafka and Kastle 0.3 report none.
    pub fn plan_version_of(&self, id: NodeId) -> Option<i64> {
        json(&self.tree, &format!("/brokers/ids/{id}"))["kastle"]["plan_version"].as_i64()
    }

    /// Returns the registered Kastle brokers that were not started with the current voters.
    pub fn outdated_brokers(&self) -> Vec<NodeId> {
        let kastle = self.brokers.keys().copied().filter(|id| self.software(*id) == Software::Kastle);
        kastle
            .filter(|id| self.plan_version_of(*id).unwrap_or(0) != i64::from(self.kastle.plan_version))
            .collect()
    }

    /// Whether a broker that has joined will never run `leave`: it runs Kafka on a new disk, or has been removed.
    pub fn has_dropped_out(&self, id: NodeId) -> bool {
        match self.brokers.get(&id) {
            Some(broker) => broker.software == Software::Kafka,
            None => !self.assigned.contains(&id) && !self.is_voter(id),
        }
    }

    pub(super) fn is_voter(&self, id: NodeId) -> bool {
        self.kastle.plan.iter().flat_map(|plan| &plan.voters).any(|voter| voter.id == id.get())
    }

    /// Returns the steps that remove a broker that is lost.
    pub(super) fn removal_advice(&self, id: NodeId) -> String {
        let drain = format!("move its replicas with `kastle brokers drain {id} --execute`");
        let voters = "choose other voters with `kastle migrate voters --voters`".to_owned();
        let steps = [self.assigned.contains(&id).then_some(drain), self.is_voter(id).then_some(voters)];
        let steps: Vec<String> = steps.into_iter().flatten().collect();
        format!("if broker {id} is lost for good, {}", steps.join(", and "))
    }

    /// Returns the program of a broker, which need not be running.
    pub(super) fn software(&self, id: NodeId) -> Software {
        match self.brokers.get(&id) {
            Some(broker) => broker.software,
            None if self.kastle.joined.contains(&id) => Software::Kastle,
            None => Software::Kafka,
        }
    }
}

/// Parses a znode. A missing or invalid one is null.
pub(super) fn json(tree: &ZnodeTree, path: &str) -> Value {
    tree.get(path).and_then(|znode| serde_json::from_slice(&znode.data).ok()).unwrap_or_default()
}
