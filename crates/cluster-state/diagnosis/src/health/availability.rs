//! Checks that the nodes are running, and that the quorum has a majority.

use crate::health::observation::{
    AddressOutcome, ClusterObservation, NodeObservation, QuorumObservation, VoterState,
};
use crate::health::report::{Check, HealthReport};
use crate::health::restart::{Outage, majority};
use crate::text;

const MAJORITY_FIX: &str = "start the controllers that are down. If all are running, check their disks and the network, \
                            and read their logs and those of the brokers. \
                            If a majority is lost for good, or was restored from a backup, see `kastle quorum recover`";

/// The state of a broker, as the controller and the observer see it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BrokerState {
    /// It is unfenced, and responds.
    Serving,
    /// It responds, but is fenced, so it leads no partition.
    Fenced,
    /// It is unfenced, but does not respond to the observer.
    Unresponsive,
    /// It is fenced, and does not respond.
    Down,
}

/// The ability of a quorum with a leader to commit. A leader without a majority still describes the quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QuorumHealth {
    /// All voters are in sync, or enough to spare one.
    Healthy,
    /// A voter has failed, and the next failure costs the majority.
    AtRisk,
    /// It cannot commit.
    NoMajority,
}

impl BrokerState {
    /// Combines the controller's view and the observer's.
    pub fn new(is_fenced: bool, responds: bool) -> Self {
        match (is_fenced, responds) {
            (false, true) => Self::Serving,
            (true, true) => Self::Fenced,
            (false, false) => Self::Unresponsive,
            (true, false) => Self::Down,
        }
    }
}

impl QuorumHealth {
    /// Classifies the voters. A cluster on ZooKeeper has none.
    pub fn of(voters: &[(i32, VoterState)]) -> Self {
        match voters_in_sync(voters) {
            in_sync if in_sync == voters.len() => Self::Healthy,
            in_sync if in_sync < majority(voters.len()) => Self::NoMajority,
            in_sync if Outage::Optional.spares_voter(voters.len(), in_sync - 1) => Self::Healthy,
            _ => Self::AtRisk,
        }
    }
}

pub(super) fn check(cluster: &ClusterObservation, report: &mut HealthReport) {
    cluster.nodes.iter().for_each(|node| check_node(cluster, node, report));
    match report.input(Check::Quorum, None, &cluster.quorum) {
        Some(QuorumObservation::Voters(voters)) => check_voters(cluster, voters, report),
        Some(QuorumObservation::NoLeader) => check_missing_leader(cluster, report),
        None => {}
    }
}

fn check_node(cluster: &ClusterObservation, node: &NodeObservation, report: &mut HealthReport) {
    let id = node.id;
    if cluster.is_down(node) {
        let cause = cluster.addresses.iter().filter(|it| it.node == id).find_map(|it| match &it.outcome {
            AddressOutcome::Failed(cause) => Some(format!(" ({cause})")),
            _ => None,
        });
        report.error(
            (Check::Nodes, "node-down"),
            &[id],
            format!("node {id} is down or cut off from the cluster{}", cause.unwrap_or_default()),
            &node_down_fix(cluster, node),
        );
    } else if node.is_fenced {
        report.error(
            (Check::Nodes, "broker-fenced"),
            &[id],
            format!("broker {id} is running but fenced, so it leads no partition"),
            &format!(
                "check that it can reach the controllers. `kastle metadata history --broker {id}` shows why it was fenced"
            ),
        );
    }
}

/// Names only those commands that the cluster accepts in its current state.
fn node_down_fix(cluster: &ClusterObservation, node: &NodeObservation) -> String {
    const START: &str = "start it, or read its log";
    let id = node.id;
    let voters = match &cluster.quorum {
        Ok(QuorumObservation::Voters(voters)) if QuorumHealth::of(voters) != QuorumHealth::NoMajority => {
            &voters[..]
        }
        Ok(_) => return START.to_owned(),
        Err(_) => &[],
    };
    if node.is_broker && cluster.partitions().any(|it| !it.has_leader) {
        return format!(
            "{START}. Keep its disks: they may have the only complete copy of the offline partitions"
        );
    }
    let is_voter = voters.iter().any(|(voter, _)| *voter == id);
    if is_voter && cluster.has_static_quorum() {
        return format!(
            "{START}. If it is gone for good, start a node with the same configuration on a new disk, after \
             `kastle storage format`: a static quorum cannot remove a voter"
        );
    }
    let mut steps = Vec::from_iter(is_voter.then(|| format!("run `kastle quorum remove {id}`")));
    if node.is_broker {
        let (down, running): (Vec<_>, Vec<_>) = cluster.brokers().partition(|broker| cluster.is_down(broker));
        if cluster.partitions().any(|it| !it.copying_to.is_empty()) {
            steps.push("run `kastle brokers moves --cancel`".to_owned());
        }
        let factor = cluster.partitions().map(|it| it.expected_isr()).max().unwrap_or(0);
        if factor > running.len() {
            let missing = text::count(factor - running.len(), "broker");
            steps.push(format!("add {missing} to keep the replication factor of {factor}"));
        }
        steps.push(format!(
            "run `kastle brokers drain {} --execute`",
            text::list(down.iter().map(|it| it.id))
        ));
        steps.push(format!("run `kastle brokers remove {id}`"));
    }
    match steps.is_empty() {
        true => START.to_owned(),
        false => format!("{START}. If it is gone for good, {}", steps.join(", then ")),
    }
}

/// Tells a quorum without a leader from one whose leader the brokers reject.
fn check_missing_leader(cluster: &ClusterObservation, report: &mut HealthReport) {
    const KIND: (Check, &str) = (Check::Quorum, "no-active-controller");
    const EFFECT: &str = "so topics cannot change and leaders cannot fail over";
    let views = || cluster.nodes.iter().filter_map(|node| Some((node, node.quorum()?)));
    let leader = views().find(|(node, view)| view.leader_id == node.id).map(|(node, _)| node.id);
    let brokers = || views().filter(|(node, _)| node.is_broker && !node.is_controller);
    // A broker has relayed the leader's facts, so the network is not the cause.
    let newest = brokers()
        .max_by_key(|(_, view)| view.metadata_end)
        .filter(|_| brokers().all(|it| it.1.leader_id < 0));
    let Some((leader, (broker, _))) = leader.zip(newest) else {
        return report.error(KIND, &[], format!("no active controller responds, {EFFECT}"), MAJORITY_FIX);
    };
    let message = format!(
        "controller {leader} leads the quorum, but no broker follows it, {EFFECT}. This happens while its disk hangs, \
         and after the controllers were restored from a backup or formatted again"
    );
    let fix = format!(
        "check the disk and the log of controller {leader} first. \
         Only if the brokers log `not following a quorum leader` or `it is behind` do they have the newer metadata: keep \
         their disks. Unless you can start the controllers on their current disks, stop all nodes, run \
         `kastle quorum recover --config NODE_{leader}_CONFIG OTHER_CONFIGS --log-from NODE_{}_CONFIG`, and start node \
         {leader} and then the others. docs/operations/controllers.md describes this for nodes on several machines",
        broker.id
    );
    report.error(KIND, &[leader], message, &fix);
}

fn voters_in_sync(voters: &[(i32, VoterState)]) -> usize {
    voters.iter().filter(|(_, state)| *state == VoterState::InSync).count()
}

fn check_voters(cluster: &ClusterObservation, voters: &[(i32, VoterState)], report: &mut HealthReport) {
    for &(id, state) in voters {
        let is_down = cluster.nodes.iter().any(|node| node.id == id && cluster.is_down(node));
        let (code, problem, fix) = match state {
            VoterState::InSync => continue,
            VoterState::Unresponsive if is_down => continue,
            VoterState::Unresponsive => (
                "voter-unresponsive",
                "does not respond to the active controller".to_owned(),
                "check its controller listener and its log".to_owned(),
            ),
            VoterState::Lagging(records) => (
                "voter-lagging",
                format!("lags {records} records behind the metadata log"),
                "check its disk and its network".to_owned(),
            ),
            VoterState::NewDirectory => (
                "voter-disk-replaced",
                "has a new disk and cannot vote".to_owned(),
                format!("run `kastle quorum replace {id}`"),
            ),
        };
        report.error((Check::Quorum, code), &[id], format!("controller {id} {problem}"), &fix);
    }
    let (in_sync, health) = (voters_in_sync(voters), QuorumHealth::of(voters));
    if health == QuorumHealth::NoMajority {
        let message = format!(
            "the quorum has lost its majority: only {in_sync} of {} voters are in sync, so topics cannot change and \
             leaders cannot fail over",
            voters.len()
        );
        report.error((Check::Quorum, "no-active-controller"), &[], message, MAJORITY_FIX);
    } else if health == QuorumHealth::AtRisk {
        report.warn(
            (Check::Quorum, "quorum-at-risk"),
            &[],
            format!(
                "only {in_sync} of {} voters are in sync, so the quorum cannot lose another",
                voters.len()
            ),
            "restore the other voters, and stop no controller until then",
        );
    } else if voters.len() == 2 || (voters.len() == 1 && cluster.brokers().count() >= 3) {
        report.warn(
            (Check::Quorum, "too-few-voters"),
            &[],
            format!(
                "the quorum has {}, so no leader can fail over while a controller is down",
                text::count(voters.len(), "voter")
            ),
            match cluster.has_static_quorum() {
                true => "make the quorum dynamic with `kastle features upgrade --feature kraft.version=1`. Then run three \
                         controllers; `kastle quorum add` adds one",
                false => "run three controllers; `kastle quorum add` adds one",
            },
        );
    }
}
