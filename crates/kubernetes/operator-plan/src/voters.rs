//! Changes the voters of the quorum, one at a time (KIP-853).
//!
//! Voters are added before others are removed, failed voters leave before healthy ones, and the active
//! controller leaves last. A voter whose volume was replaced is removed, and then added with its new directory.

use diagnosis::health::majority;
use model::NodeId;

use crate::inputs::Inputs;
use crate::lifecycle;
use crate::membership::MemberPhase;
use crate::observed::{ClusterState, VoterProgress};
use crate::safety::{failed_voters, is_voting};
use crate::step::{Activity, Reason, Step};

/// Returns the next voter change.
pub(crate) fn change(inputs: Inputs<'_>) -> Option<Activity> {
    let cluster = inputs.cluster().filter(|_| inputs.membership.is_formed)?;
    let voters = &cluster.quorum.voters;
    let phase = |node: &NodeId| inputs.membership.members.get(node).map(|member| member.phase);
    let staying = inputs.membership.in_phase(MemberPhase::Active).filter(|(_, it)| it.roles.is_controller());
    let staying: Vec<NodeId> = staying.map(|(node, _)| node).collect();

    let lost = voters
        .iter()
        .filter(|(node, it)| it.progress == VoterProgress::DirectoryLost && phase(node).is_some());
    let replaced = lost.map(|(&node, _)| remove(inputs, cluster, node, "because it lost its volume"));
    let added =
        staying.iter().filter(|node| !voters.contains_key(node)).map(|&node| add(inputs, cluster, node));

    let mut leaving: Vec<NodeId> = voters.keys().copied().collect();
    leaving.retain(|node| phase(node).is_some_and(|phase| phase != MemberPhase::Active));
    leaving.sort_by_key(|&node| (is_voting(inputs, cluster, node), node == cluster.quorum.leader));
    let unavailable = staying.iter().find(|&&node| !is_voting(inputs, cluster, node));
    let removed = leaving.first().map(|&node| match unavailable {
        Some(other) if is_voting(inputs, cluster, node) => wait(
            node,
            format!("controller {node} leaves the quorum once controller {other} is an in-sync voter"),
        ),
        _ => remove(inputs, cluster, node, "to scale down"),
    });

    let mut changes: Vec<Activity> = replaced.chain(added).chain(removed).collect();
    changes.sort_by_key(|change| change.step.is_none());
    changes.into_iter().next()
}

fn add(inputs: Inputs<'_>, cluster: &ClusterState, node: NodeId) -> Activity {
    assert!(!cluster.quorum.voters.contains_key(&node), "a voter is added again");
    if !inputs.is_settled(node) {
        return wait(
            node,
            format!("a controller cannot join the quorum yet: {}", inputs.describe_unready(node)),
        );
    }
    if !cluster.quorum.observers.contains(&node) {
        return wait(node, format!("controller {node} joins the quorum once it replicates the metadata log"));
    }
    let (voters, failed) = (cluster.quorum.voters.len() + 1, failed_voters(inputs, cluster, node));
    if let Some(other) = failed.first().filter(|_| voters - failed.len() < majority(voters)) {
        return wait(node, format!("controller {node} joins the quorum once voter {other} is in sync"));
    }
    Activity::step(Reason::ChangingVoters, Step::AddVoter(node), format!("adding voter {node}")).on(node)
}

fn remove(inputs: Inputs<'_>, cluster: &ClusterState, node: NodeId, purpose: &str) -> Activity {
    let (voters, failed) = (cluster.quorum.voters.len() - 1, failed_voters(inputs, cluster, node));
    if voters - failed.len() < majority(voters) {
        return wait(
            node,
            format!("voter {node} cannot be removed until a majority of the others is in sync"),
        );
    }
    if inputs.membership.initial_voters.contains(&node) {
        return lifecycle::forget_initial_voters(inputs, Reason::ChangingVoters);
    }
    let step = Step::RemoveVoter(node, cluster.quorum.voters[&node].directory);
    Activity::step(Reason::ChangingVoters, step, format!("removing voter {node} {purpose}")).on(node)
}

fn wait(node: NodeId, message: String) -> Activity {
    Activity::wait(Reason::ChangingVoters, message).on(node)
}
