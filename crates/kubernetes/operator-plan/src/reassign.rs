//! Moves partitions off the brokers that leave and onto those that were added, and keeps the replication factor of
//! the internal topics in line with the number of brokers.
//!
//! No plan is stored. When no reassignment is in progress, the rest is planned from the current layout, and its
//! first moves start. The controller removes a replica only after the new one is in sync.

use model::{NodeId, TopicName};
use reassignment::{BrokerAvailability, PartitionMove, ReassignmentGoal};

use crate::desired::{NodeRoles, Replication};
use crate::inputs::Inputs;
use crate::membership::MemberPhase;
use crate::observed::ClusterState;
use crate::step::{Activity, Reason, Step, named};

/// The number of moves that start together whatever their size, as in `kastle brokers balance`.
const LARGE_MOVES_MAX: usize = 8;
/// Further moves start with them up to this total, so that thousands of small partitions take few rounds.
const ROUND_BYTES_MAX: u64 = 1 << 30;
/// The most moves of one round. Each one is a metadata change and a new replica.
const ROUND_MOVES_MAX: usize = 200;

/// Selects among the moves of a plan.
type MoveFilter = fn(&PartitionMove) -> bool;

/// Empties the brokers that are being decommissioned.
pub(crate) fn drain(inputs: Inputs<'_>) -> Option<Activity> {
    let cluster = inputs.cluster()?;
    let reason = Reason::ScalingDown;
    let leaving = inputs.membership.in_phase(MemberPhase::Draining).filter(|(_, it)| it.roles.is_broker());
    let mut leaving: Vec<NodeId> = leaving.map(|(node, _)| node).collect();
    // Cordoning before the replacements run would prevent the creation of topics.
    if let Some(waiting) = wait_for_brokers(inputs, cluster, reason).filter(|_| !leaving.is_empty()) {
        return Some(waiting);
    }
    if let Some(&node) = leaving.iter().find(|&&node| cluster.broker(node) == BrokerAvailability::Active) {
        return Some(Activity::step(reason, Step::Cordon(node), format!("cordoning broker {node}")).on(node));
    }
    // A move to a broker that is down would never finish.
    let is_stuck = |node: NodeId| leaving.contains(&node) && cluster.broker(node) == BrokerAvailability::Down;
    let stuck = cluster.reassignments.values().filter(|ongoing| ongoing.adding().any(is_stuck));
    let stuck: Vec<PartitionMove> = stuck.cloned().collect();
    if !stuck.is_empty() {
        let message = format!("canceling {} reassignments to brokers that are down and leave", stuck.len());
        return Some(Activity::step(reason, Step::CancelReassignments(stuck), message));
    }
    leaving.retain(|&node| cluster.replicas_on(node) > 0);
    let &first = leaving.first()?;
    if let Some(activity) = lower_replication(inputs, cluster) {
        return Some(activity.on(first));
    }
    let replicas: usize = leaving.iter().map(|&node| cluster.replicas_on(node)).sum();
    let task = format!("draining {} ({replicas} replicas left)", named(&leaving));
    let goal = ReassignmentGoal::Drain(leaving);
    let activity = next_round(cluster, (&goal, keeps_factor), (reason, &task), Step::Reassign)
        .unwrap_or_else(|| {
            let offline = goal.unmet(&cluster.layout).first().map(ToString::to_string).unwrap_or_default();
            Activity::wait(reason, format!("{task}: {offline} has no leader; start its brokers"))
        });
    Some(activity.on(first))
}

/// Adds replicas to the internal topics that were created when the cluster had fewer brokers.
pub(crate) fn raise_replication(inputs: Inputs<'_>) -> Option<Activity> {
    let cluster = inputs
        .cluster()
        .filter(|_| inputs.membership.current().all(|it| it.1.phase == MemberPhase::Active))?;
    let reason = Reason::Replicating;
    let mut topics = inputs.desired.internal_topics.iter();
    let topic = topics.find(|(topic, wanted)| factors(cluster, topic).any(|it| it < wanted.factor.get()))?;
    wait_for_brokers(inputs, cluster, reason)
        .or_else(|| replicate(cluster, topic, |it| it.to.len() > it.from.len(), reason))
}

/// Gives new brokers their share of the partitions.
pub(crate) fn rebalance(inputs: Inputs<'_>) -> Option<Activity> {
    let (membership, reason) = (inputs.membership, Reason::Rebalancing);
    if !membership.needs_rebalance {
        return None;
    }
    let mut finished = membership.clone();
    finished.needs_rebalance = false;
    if !inputs.desired.rebalances {
        return Some(Activity::step(reason, Step::Save(finished), "rebalancing is turned off".to_owned()));
    }
    let cluster =
        inputs.cluster().filter(|_| membership.current().all(|it| it.1.phase == MemberPhase::Active))?;
    wait_for_brokers(inputs, cluster, reason)
        .or_else(|| {
            next_round(
                cluster,
                (&ReassignmentGoal::Balance, keeps_factor),
                (reason, "rebalancing"),
                Step::Reassign,
            )
        })
        .or_else(|| {
            let message = "the partitions are balanced; electing their preferred leaders".to_owned();
            Some(Activity::step(reason, Step::ElectLeaders(finished), message))
        })
}

/// Removes the replicas of the internal topics for which too few brokers remain.
fn lower_replication(inputs: Inputs<'_>, cluster: &ClusterState) -> Option<Activity> {
    let (brokers, reason) = (inputs.desired.count(NodeRoles::is_broker), Reason::ScalingDown);
    let mut topics = inputs.desired.internal_topics.iter();
    let (topic, wanted) = topics.find(|(topic, _)| factors(cluster, topic).any(|it| it > brokers))?;
    // The replicas that stay are chosen from the ISR, in which a failed broker remains for a while.
    let partitions = cluster.layout.partitions.iter().filter(|(name, _)| name.topic == *topic);
    let has_failed =
        |node: &&NodeId| !inputs.is_settled(**node) || cluster.broker(**node) == BrokerAvailability::Down;
    if let Some(node) = partitions.flat_map(|(_, partition)| &partition.isr).find(has_failed) {
        let message = format!("{topic} keeps its replicas while broker {node} is unavailable and in its ISR");
        return Some(Activity::wait(reason, message));
    }
    replicate(cluster, (topic, wanted), |it| it.to.len() < it.from.len(), reason)
}

fn replicate(
    cluster: &ClusterState,
    (topic, wanted): (&TopicName, &Replication),
    is_wanted: MoveFilter,
    reason: Reason,
) -> Option<Activity> {
    let goal = ReassignmentGoal::SetReplicationFactor(vec![topic.clone()], wanted.factor);
    let task = format!("changing the replication factor of {topic} to {}", wanted.factor);
    next_round(cluster, (&goal, is_wanted), (reason, &task), |moves| Step::Replicate(moves, wanted.min_isr))
}

/// Returns the number of replicas of each partition of a topic.
fn factors<'a>(cluster: &'a ClusterState, topic: &'a TopicName) -> impl Iterator<Item = usize> + 'a {
    let names = cluster.layout.partitions.keys().filter(move |name| name.topic == *topic);
    names.map(|name| cluster.settled_replicas(name).len())
}

fn keeps_factor(planned: &PartitionMove) -> bool {
    assert_eq!(planned.from.len(), planned.to.len(), "a move changes the replication factor");
    true
}

/// Waits for the brokers that stay, because a plan would overload the others.
fn wait_for_brokers(inputs: Inputs<'_>, cluster: &ClusterState, reason: Reason) -> Option<Activity> {
    let mut staying = inputs.membership.in_phase(MemberPhase::Active).filter(|(_, it)| it.roles.is_broker());
    let (node, _) =
        staying.find(|it| !inputs.is_settled(it.0) || cluster.broker(it.0) == BrokerAvailability::Down)?;
    let cause = match inputs.is_ready(node) {
        true => format!("broker {node} is fenced or unreachable"),
        false => inputs.describe_unready(node),
    };
    Some(Activity::wait(reason, format!("partitions cannot be reassigned yet: {cause}")).on(node))
}

/// Starts the next moves toward `goal`, or waits for those in progress. `None` if no move is left.
fn next_round(
    cluster: &ClusterState,
    (goal, is_wanted): (&ReassignmentGoal, MoveFilter),
    (reason, task): (Reason, &str),
    step: impl FnOnce(Vec<PartitionMove>) -> Step,
) -> Option<Activity> {
    if let Some((name, _)) = cluster.reassignments.first_key_value() {
        let count = cluster.reassignments.len();
        return Some(Activity::wait(
            reason,
            format!("{task}: waiting for {count} reassignments, including {name}"),
        ));
    }
    let mut moves = match reassignment::plan(&cluster.layout, goal) {
        Ok(moves) => moves,
        Err(error) => return Some(Activity::wait(reason, format!("{task}: {error}"))),
    };
    moves.retain(is_wanted);
    let total = moves.len();
    let mut bytes = 0_u64;
    let small = moves.iter().take(ROUND_MOVES_MAX).take_while(|planned| {
        bytes = bytes.saturating_add(planned.copy_bytes());
        bytes <= ROUND_BYTES_MAX
    });
    let count = small.count().max(LARGE_MOVES_MAX);
    moves.truncate(count);
    let message = format!("{task}: reassigning {} of {total} partitions", moves.len());
    (total > 0).then(|| Activity::step(reason, step(moves), message))
}
