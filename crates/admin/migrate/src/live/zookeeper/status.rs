//! The phase of the migration, what is safe to do next, and the way back.

use std::collections::{BTreeMap, BTreeSet};

use metadata::Image;
use model::NodeId;
use zk_mode::{PlannedVoter, SwitchState, paths, switch};
use zookeeper::summarize;

use super::cluster::ZooKeeperCluster;
use crate::live::status::{ClusterNode, ClusterStatus, NodeRole, Phase, Software};
use crate::roles;

const LEAVE: &str = "stop Kastle on one broker, run `kastle migrate leave` there, and start Kafka";

/// The replicas that are out of sync.
#[derive(Debug, Default)]
struct PartitionHealth {
    partitions: Vec<String>,
    brokers: BTreeSet<NodeId>,
}

impl PartitionHealth {
    /// Inspects all partitions. `has_state` says whether a controller has ever elected a leader for one.
    fn new(image: &Image, has_state: impl Fn(&str, i32) -> bool) -> Self {
        let mut health = Self::default();
        for topic in image.topics() {
            for (index, it) in topic.partitions() {
                let has_leader = it.leader.is_some() && has_state(topic.name.as_str(), index.get());
                let mut behind =
                    it.replicas.iter().filter(|id| !has_leader || !it.isr.contains(id)).peekable();
                if behind.peek().is_some() {
                    health.partitions.push(format!("{}-{index}", topic.name));
                    health.brokers.extend(behind);
                }
            }
        }
        health
    }

    fn broker(&self, id: NodeId, software: Software, is_running: bool) -> ClusterNode {
        let is_in_sync = is_running && !self.brokers.contains(&id);
        ClusterNode { id, role: NodeRole::Broker, software: Some(software), is_running, is_in_sync }
    }

    fn reason(&self) -> Option<String> {
        (!self.partitions.is_empty())
            .then(|| format!("replicas are out of sync: {}", summarize(&self.partitions)))
    }
}

impl ZooKeeperCluster {
    /// Returns the voters that run Kastle with the current plan, and so listen on their controller port.
    pub fn running_voters(&self) -> impl Iterator<Item = &PlannedVoter> {
        let outdated = self.outdated_brokers();
        let runs_kastle = move |id| {
            !outdated.contains(&id) && self.brokers.get(&id).is_some_and(|it| it.software == Software::Kastle)
        };
        self.kastle
            .plan
            .iter()
            .flat_map(|plan| &plan.voters)
            .filter(move |voter| runs_kastle(NodeId::new(voter.id)))
    }

    /// Returns the status before the switch. `reachable` are the addresses that accept connections, among those of
    /// the registered brokers and the running voters. A killed broker stays registered until its session expires.
    pub fn status(&self, reachable: &BTreeSet<(String, u16)>) -> ClusterStatus {
        let health = PartitionHealth::new(&self.image, |topic, index| {
            self.tree.get(&paths::state(topic, index)).is_some()
        });
        let needed = self.needed_brokers();
        let is_running = |id| self.address(id).is_some_and(|address| reachable.contains(&address));
        let all = needed.union(&self.kastle.joined);
        let mut nodes: Vec<ClusterNode> =
            all.map(|id| health.broker(*id, self.software(*id), is_running(*id))).collect();
        let phase = self.phase(&needed);
        let stopped = needed.iter().filter(|id| !is_running(**id));
        let mut waiting_for: Vec<String> = stopped.map(|id| format!("broker {id} is not running")).collect();
        waiting_for.extend(health.reason());
        match phase {
            Phase::Switching => waiting_for.push("the switch is in progress".to_owned()),
            _ if self.controller().is_none() => waiting_for.push("there is no controller".to_owned()),
            _ => {}
        }
        let mut blocked = Vec::new();
        for PlannedVoter { id, host, port } in self.running_voters() {
            let (id, is_running) = (NodeId::new(*id), reachable.contains(&(host.clone(), *port)));
            let software = Some(Software::Kastle);
            nodes.push(ClusterNode {
                id,
                role: NodeRole::Controller,
                software,
                is_running,
                is_in_sync: is_running,
            });
            if !is_running {
                blocked.push(format!(
                    "{host}:{port}, the controller port of node {id}, is unreachable from here"
                ));
            }
        }
        let (mut next, back) = self.steps(phase, &needed);
        if phase == Phase::Brokers {
            waiting_for.extend(blocked);
        } else if !blocked.is_empty() {
            next += &format!("; before the switch, check the firewall: {}", blocked.join("; "));
        }
        let steps = self.outdated_voters().into_iter().chain([next]).chain(self.absent_brokers());
        let next = steps.collect::<Vec<_>>().join("; ");
        ClusterStatus { phase, nodes, waiting_for, next, back: back.to_owned() }
    }

    /// Returns the reason against a switch if a broker runs with other voters than the planned ones.
    pub fn outdated_voters(&self) -> Option<String> {
        let ids: Vec<String> = self.outdated_brokers().iter().map(ToString::to_string).collect();
        (!ids.is_empty()).then(|| switch::outdated_voters(&summarize(&ids)))
    }

    /// Returns advice for each broker that the switch needs, and that is not registered.
    pub fn absent_brokers(&self) -> Vec<String> {
        let absent = self.needed_brokers().into_iter().filter(|id| !self.brokers.contains_key(id));
        absent.map(|id| self.removal_advice(id)).collect()
    }

    fn needed_brokers(&self) -> BTreeSet<NodeId> {
        let voters = self.kastle.plan.iter().flat_map(|plan| &plan.voters).map(|voter| NodeId::new(voter.id));
        voters.chain(self.assigned.iter().copied()).chain(self.brokers.keys().copied()).collect()
    }

    fn phase(&self, brokers: &BTreeSet<NodeId>) -> Phase {
        let kastle = brokers.iter().filter(|id| self.software(**id) == Software::Kastle).count();
        match self.kastle.switch_state() {
            Some(SwitchState::Preparing) => Phase::Switching,
            _ if kastle == 0 => Phase::Kafka,
            _ if kastle == brokers.len() => Phase::Brokers,
            _ => Phase::Mixed,
        }
    }

    /// Returns the next step and the way back.
    fn steps(&self, phase: Phase, brokers: &BTreeSet<NodeId>) -> (String, &'static str) {
        // The controller goes last, so that it moves only once.
        let controller = self.controller();
        let kafka = brokers.iter().filter(|id| self.software(**id) == Software::Kafka);
        let replace =
            kafka.min_by_key(|id| (self.brokers.contains_key(id), Some(**id) == controller)).map(|id| {
                format!("stop Kafka on broker {id}, run `kastle migrate join --yes` there, and start Kastle")
            });
        match phase {
            Phase::Kafka => (replace.unwrap_or_else(|| "start Kafka".to_owned()), "nothing has changed"),
            Phase::Mixed => (replace.unwrap_or_default(), LEAVE),
            Phase::Brokers => (
                "run `kastle migrate switch`, when you no longer need to return brokers one at a time"
                    .to_owned(),
                LEAVE,
            ),
            Phase::Switching | Phase::Switched => (
                "wait for the outcome of the switch".to_owned(),
                "the nodes abort a switch that does not complete",
            ),
        }
    }
}

/// Returns the status after the switch. `brokers` says whether each broker runs on the quorum, and `voters` whether
/// each voter has caught up.
pub fn switched_status(
    brokers: &BTreeMap<NodeId, bool>,
    voters: &BTreeMap<NodeId, bool>,
    image: &Image,
) -> ClusterStatus {
    let health = PartitionHealth::new(image, |_, _| true);
    let mut nodes: Vec<ClusterNode> =
        brokers.iter().map(|(id, is_running)| health.broker(*id, Software::Kastle, *is_running)).collect();
    let stopped = brokers.iter().filter(|(_, is_running)| !**is_running);
    let mut waiting_for: Vec<String> =
        stopped.map(|(id, _)| format!("broker {id} is not running on Kastle's quorum")).collect();
    waiting_for.extend(health.reason());
    for (&id, &has_caught_up) in voters {
        let is_running = brokers.get(&id).copied().unwrap_or(has_caught_up);
        let (software, is_in_sync) = (Some(Software::Kastle), is_running && has_caught_up);
        nodes.push(ClusterNode { id, role: NodeRole::Controller, software, is_running, is_in_sync });
        if !has_caught_up {
            waiting_for.push(format!("controller {id} has not caught up"));
        }
    }
    let mut next = "run `kastle migrate finalize` on every machine, and then shut down ZooKeeper".to_owned();
    if roles::check_failover(voters.len(), brokers.len()).is_some() {
        next.insert_str(
            0,
            "add controllers until there are three, because the quorum cannot tolerate any failure; ",
        );
    }
    ClusterStatus {
        phase: Phase::Switched,
        nodes,
        waiting_for,
        next,
        back: "stop all nodes and run `kastle migrate rollback`, until the migration is finalized".to_owned(),
    }
}
