//! Evaluates a running KRaft cluster: the phase of its migration, and whether a step is safe. Performs no IO.

use std::collections::BTreeSet;

use controller::settings::supported_features;
use metadata::{BrokerRegistration, ConfigResource, Image, PartitionRegistration};
use model::NodeId;
use quorum::migration::KASTLE_BROKER_FEATURE;
use zookeeper::Finding;

use super::status::{ClusterNode, ClusterStatus, NodeRole, Phase, Software};

/// The number of voters with which a quorum survives the restart of one.
const VOTERS_MIN: usize = 3;

/// The observed state of a running KRaft cluster.
#[derive(Clone, Debug, Default)]
pub struct KraftCluster {
    /// The committed metadata. Without an active controller, it is empty or outdated.
    pub image: Image,
    /// The active controller.
    pub leader: Option<NodeId>,
    /// The voters.
    pub controllers: Vec<ClusterNode>,
    /// The brokers that refuse connections or do not read them. The controller takes a while to fence them.
    pub stopped_brokers: BTreeSet<NodeId>,
}

impl KraftCluster {
    /// Returns the phase of the migration.
    pub fn phase(&self) -> Phase {
        let leader = self.controllers.iter().find(|controller| Some(controller.id) == self.leader);
        let has = |wanted| members(&self.image).any(|broker| software(broker) == wanted);
        match leader.and_then(|leader| leader.software) {
            None => Phase::Switching,
            Some(Software::Kastle) => Phase::Switched,
            Some(Software::Kafka) if !has(Software::Kastle) => Phase::Kafka,
            Some(Software::Kafka) if has(Software::Kafka) => Phase::Mixed,
            Some(Software::Kafka) => Phase::Brokers,
        }
    }

    /// Returns the program of the process that last registered as broker `id`.
    pub fn broker_software(&self, id: NodeId) -> Option<Software> {
        self.image.broker(id).map(software)
    }

    /// Returns the controllers that run `software`.
    pub fn controllers_with(&self, software: Software) -> Vec<NodeId> {
        self.controllers.iter().filter(|node| node.software == Some(software)).map(|node| node.id).collect()
    }

    /// Returns the status. `joined` are the brokers that are known to have been converted.
    pub fn status(&self, joined: &[NodeId]) -> ClusterStatus {
        let phase = self.phase();
        let brokers = self.image.brokers().filter(|_| phase != Phase::Switching);
        let nodes = brokers.map(|broker| self.broker_node(broker)).chain(self.controllers.clone()).collect();
        let mut waiting_for = self.waiting_for();
        if phase != Phase::Switching {
            let unregistered =
                joined.iter().filter(|id| self.broker_software(**id) != Some(Software::Kastle));
            waiting_for.extend(
                unregistered.map(|id| format!("broker {id} has joined, but Kastle has not started on it")),
            );
        }
        let (next, back) = self.advice(phase);
        ClusterStatus { phase, nodes, waiting_for, next, back: back.to_owned() }
    }

    fn broker_node(&self, broker: &BrokerRegistration) -> ClusterNode {
        let (id, is_running) = (broker.id, self.is_running(broker));
        let is_in_sync = is_running && self.image.partitions_on(id).all(|(_, _, it)| it.isr.contains(&id));
        let software = is_running.then(|| software(broker));
        ClusterNode { id, role: NodeRole::Broker, software, is_running, is_in_sync }
    }

    fn is_running(&self, broker: &BrokerRegistration) -> bool {
        !broker.fenced && !broker.in_controlled_shutdown && !self.stopped_brokers.contains(&broker.id)
    }

    /// Returns the reasons why stopping a node could make a partition or the quorum unavailable.
    fn waiting_for(&self) -> Vec<String> {
        let mut reasons: Vec<String> =
            self.controllers.iter().filter_map(|it| self.controller_problem(it)).collect();
        if self.phase() == Phase::Switching {
            reasons.insert(0, "no controller is active".to_owned());
            return reasons;
        }
        let stopped = members(&self.image).filter(|broker| !self.is_running(broker));
        reasons.extend(stopped.map(|broker| format!("broker {} is not running", broker.id)));
        let lagging = partitions(&self.image, |_, it| it.isr.len() < it.replicas.len());
        reasons.extend(lagging.map(|partitions| format!("replicas are out of sync in {partitions}")));
        reasons
    }

    fn controller_problem(&self, controller: &ClusterNode) -> Option<String> {
        let problem = match (controller.software, self.phase()) {
            (None, _) => "is not running",
            (_, Phase::Switching) => return None,
            (Some(Software::Kafka), Phase::Switched) => {
                "runs Kafka, and cannot vote with Kastle's controllers"
            }
            (Some(Software::Kastle), Phase::Kafka | Phase::Mixed | Phase::Brokers) => {
                "runs Kastle, and cannot vote with Kafka's controllers"
            }
            _ if controller.is_in_sync => return None,
            _ => "has not caught up",
        };
        Some(format!("controller {} {problem}", controller.id))
    }

    /// Returns the next step, and the way back.
    fn advice(&self, phase: Phase) -> (String, &'static str) {
        const LEAVE: &str =
            "stop one Kastle broker at a time, run `kastle migrate leave` for it, and start Kafka";
        const UNDO_SWITCH: &str =
            "stop all controllers, run `kastle migrate leave` for each, and start Kafka's controllers";
        let kafka = members(&self.image).find(|broker| software(broker) == Software::Kafka);
        let next = match (phase, kafka) {
            (Phase::Switching, _) => {
                "start all controllers with the same software; for Kastle, run `kastle migrate switch` for each first"
            }
            (_, Some(broker)) => &format!(
                "stop Kafka on one broker, such as {}, run `kastle migrate join --yes` for it, and start Kastle",
                broker.id
            ),
            (Phase::Switched, None) => {
                "when the way back is no longer needed, run `kastle migrate finalize` on each machine"
            }
            (_, None) => {
                "stop all of Kafka's controllers, run `kastle migrate switch` for each, and start Kastle's"
            }
        };
        let back = match phase {
            Phase::Kafka => "nothing to undo",
            Phase::Mixed | Phase::Brokers => LEAVE,
            Phase::Switching | Phase::Switched => UNDO_SWITCH,
        };
        (next.to_owned(), back)
    }

    /// Reports what would block a live migration, or interrupt clients during it.
    pub fn check_live(&self) -> Vec<Finding> {
        let mut findings = self.check_features();
        let combined = self.controllers.iter().find(|controller| self.image.broker(controller.id).is_some());
        if let Some(node) = combined.filter(|_| self.controllers.len() < VOTERS_MIN) {
            findings.push(Finding::blocker(
                format!("node {}", node.id),
                format!(
                    "it is a broker and one of only {} voters, so the quorum stops with it",
                    self.controllers.len()
                ),
                "stop the cluster and migrate it with `kastle migrate`",
            ));
        }
        let remedy = "wait until `kastle migrate status --wait` succeeds before you stop a node";
        findings.extend(
            self.waiting_for().into_iter().map(|reason| Finding::warning("the cluster", reason, remedy)),
        );
        if let Some(partitions) =
            partitions(&self.image, |topic, it| it.replicas.len() <= self.min_isr(topic))
        {
            findings.push(Finding::warning(
                "the cluster",
                format!("writes with acks=all fail while one broker is stopped in {partitions}"),
                "raise their replication factor above min.insync.replicas, as for any rolling restart",
            ));
        }
        findings
    }

    /// Reports what speaks against converting the stopped `brokers` now.
    pub(super) fn check_join(&self, brokers: &[NodeId]) -> Vec<Finding> {
        let mut findings = self.check_features();
        let is_stopped = |id: &NodeId| brokers.contains(id);
        let depends_on_them = |_: &str, it: &PartitionRegistration| {
            let mut current = it.isr.iter().chain(it.elr.iter()).peekable();
            !it.replicas.iter().all(is_stopped) && current.peek().is_some() && current.all(is_stopped)
        };
        if let Some(partitions) = partitions(&self.image, depends_on_them) {
            findings.push(Finding::blocker(
                "the cluster",
                format!("no other broker has an in-sync replica of {partitions}"),
                "start Kafka again, and wait until `kastle migrate status --wait` succeeds",
            ));
        }
        let lacks_another = |_: &str, it: &PartitionRegistration| {
            it.replicas.iter().any(|id| !is_stopped(id) && !it.isr.contains(id))
        };
        if let Some(partitions) = partitions(&self.image, lacks_another) {
            findings.push(Finding::warning(
                "the cluster",
                format!("replicas on other brokers are out of sync in {partitions}"),
                "start this node soon, and stop no other until `kastle migrate status --wait` succeeds",
            ));
        }
        findings
    }

    /// An offline migration lowers a feature to Kastle's highest level, but a running controller rejects the broker.
    fn check_features(&self) -> Vec<Finding> {
        let supported = supported_features();
        let too_high = self.image.features().filter_map(|(name, level)| {
            let max = supported.get(name).map(|range| range.max).filter(|max| level > *max)?;
            Some(Finding::blocker(
                name,
                format!(
                    "it is at level {level}, so the controllers reject Kastle's brokers, which support {max}"
                ),
                format!(
                    "run `kastle features downgrade --feature {name}={max}`, or migrate the stopped cluster"
                ),
            ))
        });
        too_high.collect()
    }

    /// Returns `min.insync.replicas` as far as the metadata has it.
    fn min_isr(&self, topic: &str) -> usize {
        let value = |resource: ConfigResource| {
            self.image.configs(&resource)?.get("min.insync.replicas")?.parse().ok()
        };
        value(ConfigResource::topic(topic)).or_else(|| value(ConfigResource::all_brokers())).unwrap_or(1)
    }
}

/// Reports the brokers that must join before the switch.
pub fn check_all_joined(image: &Image) -> Vec<Finding> {
    let finding = |broker: &BrokerRegistration| {
        let remedy = "replace it with `kastle migrate join` first, while Kafka's controllers run";
        Finding::blocker(format!("broker {}", broker.id), "it still runs Kafka", remedy)
    };
    members(image).filter(|broker| software(broker) == Software::Kafka).map(finding).collect()
}

/// Returns the brokers, except those that were decommissioned and never unregistered.
fn members(image: &Image) -> impl Iterator<Item = &BrokerRegistration> {
    image.brokers().filter(|broker| !broker.fenced || image.partition_count_on(broker.id) > 0)
}

fn software(broker: &BrokerRegistration) -> Software {
    if broker.features.contains_key(KASTLE_BROKER_FEATURE) { Software::Kastle } else { Software::Kafka }
}

/// Describes the partitions that match, if there are any.
fn partitions(image: &Image, matches: impl Fn(&str, &PartitionRegistration) -> bool) -> Option<String> {
    let all =
        image.topics().flat_map(|topic| topic.partitions().map(move |(index, it)| (&topic.name, index, it)));
    let mut matching = all.filter(|(topic, _, partition)| matches(topic.as_str(), partition));
    let (topic, index, _) = matching.next()?;
    Some(match matching.count() {
        0 => format!("partition {topic}-{index}"),
        others => format!("{} partitions, such as {topic}-{index}", others + 1),
    })
}

#[cfg(test)]
mod tests;
