//! Tests of single situations in the model of `world`. `random` combines them.

mod random;
mod steps;
mod world;

use std::num::NonZeroUsize;

use model::{NodeId, OFFSETS_TOPIC, TopicName};

use self::steps::Violation;
use self::world::{Defect, Revision, VOLUME, World};
use crate::{
    Desired, DesiredPool, NodeRoles, Observed, PodPhase, Reason, Replication, Step, VolumeState, check, plan,
};

/// Enough for any sequence to converge.
const SETTLE_TICKS_MAX: usize = 1500;

/// Returns pools with these numbers of combined nodes, brokers and controllers.
fn desired(sizes: [usize; 3]) -> Desired {
    let pools = [
        ("nodes", NodeRoles::Combined),
        ("brokers", NodeRoles::Broker),
        ("controllers", NodeRoles::Controller),
    ];
    let pool = |((name, roles), replicas): ((&str, NodeRoles), usize)| DesiredPool {
        name: name.to_owned(),
        roles,
        replicas,
        volumes: vec![VOLUME.to_owned()],
    };
    let factor = NonZeroUsize::new((sizes[0] + sizes[1]).clamp(1, 3)).unwrap();
    let replication = Replication { factor, min_isr: Some((factor.get() - 1).max(1)) };
    Desired {
        pools: pools.into_iter().zip(sizes).map(pool).collect(),
        internal_topics: [(TopicName::new(OFFSETS_TOPIC).unwrap(), replication)].into(),
        rebalances: true,
        ..Desired::default()
    }
}

/// Runs the operator until the cluster is ready, and returns the messages of its steps.
fn settle(
    world: &mut World,
    mut distort: impl FnMut(&mut Observed, &World),
) -> Result<Vec<String>, Violation> {
    let (mut messages, mut last) = (Vec::new(), String::new());
    for _ in 0..SETTLE_TICKS_MAX {
        world.tick();
        let mut observed = world.observe();
        distort(&mut observed, world);
        let Some(activity) = plan(&world.desired, &world.membership, &observed).activity else {
            world.refresh();
            if world.observe() == observed {
                return Ok(messages);
            }
            continue;
        };
        if let Some(step) = &activity.step {
            world.execute(step, false).map_err(|violation| format!("{violation}: {step:?}"))?;
            world.refresh();
            messages.push(activity.message.clone());
        }
        last = format!("{:?}: {}", activity.reason, activity.message);
        if activity.message.split([' ', ',']).any(|word| word == "delete") {
            return Err(format!("advised a deletion: {last}"));
        }
    }
    Err(format!("the cluster does not converge: {last}"))
}

/// Returns a ready cluster with topics of these replication factors and minimum ISRs.
fn cluster(sizes: [usize; 3], topics: &[(usize, usize)]) -> World {
    let mut world = World::new(1, desired(sizes));
    steps(&mut world);
    topics.iter().for_each(|&(factor, min_isr)| world.create_topic(factor, min_isr));
    world
}

fn steps(world: &mut World) -> Vec<String> {
    settle(world, |_, _| {}).unwrap()
}

/// Checks that the operator ends up waiting, with a message that has all these parts.
#[track_caller]
fn check_blocked(world: &mut World, parts: &[&str]) {
    let message = settle(world, |_, _| {}).unwrap_err();
    assert!(
        message.contains("does not converge") && parts.iter().all(|it| message.contains(it)),
        "{message}"
    );
}

fn node(id: i32) -> NodeId {
    NodeId::new(id)
}

#[test]
fn a_new_cluster_gets_volumes_and_starts_at_once() {
    let expected = [
        "creating the volumes of nodes 0, 1, 2",
        "starting nodes 0, 1, 2",
        "the quorum has elected a leader",
    ];
    assert_eq!(steps(&mut World::new(1, desired([3, 0, 0]))), expected);
}

#[test]
fn an_upgrade_restarts_a_broken_pod_first_and_the_active_controller_last() {
    let mut world = cluster([3, 0, 0], &[(3, 2)]);
    world.leader = Some(node(0));
    world.set_phase(node(2), PodPhase::Down);
    world.node(node(2)).pod.as_mut().unwrap().revision.defect = Some(Defect::Crashes);
    world.revision.number = 1;
    let expected = [
        "restarting node 2 to apply the spec (3 left)",
        "restarting node 1 to apply the spec (2 left)",
        "restarting node 0 to apply the spec (1 left)",
        "raising metadata.version from level 0 to 1",
    ];
    assert_eq!(steps(&mut world), expected);
}

#[test]
fn the_last_intact_replica_restarts_only_after_the_repair() {
    let mut world = cluster([3, 0, 0], &[(3, 2)]);
    world.revision.number = 1;
    let blocked = settle(&mut world, |observed, _| {
        if let Ok(state) = &mut observed.cluster {
            state.damaged =
                state.layout.partitions.keys().map(|it| (it.clone(), vec![node(0), node(1)])).collect();
        }
    });
    let message = blocked.unwrap_err();
    assert!(message.contains("node 2 restarts next") && message.contains("are damaged"), "{message}");
    assert!(steps(&mut world).iter().any(|it| it.starts_with("restarting node 2")));
}

#[test]
fn a_bad_image_stops_at_one_node_and_the_fix_is_rolled_out() {
    for (defect, cause) in [
        (Defect::Crashes, "is not ready: Down"),
        (Defect::NeverReady, "is not ready: Unready"),
        (Defect::Unschedulable, "is not ready: Unscheduled"),
        (Defect::Rejected, "has no pod: exceeded quota"),
    ] {
        let mut world = cluster([5, 0, 0], &[(3, 1)]);
        world.revision = Revision { number: 1, defect: Some(defect) };
        check_blocked(&mut world, &["restarts next (4 left)", cause, "correct or revert it"]);
        world.revision = Revision::default();
        assert_eq!(steps(&mut world).len(), usize::from(defect != Defect::Rejected));
    }
}

#[test]
fn a_cluster_that_is_down_with_a_bad_config_is_repaired() {
    let mut world = cluster([0, 3, 3], &[(3, 2)]);
    world.revision = Revision { number: 1, defect: Some(Defect::Crashes) };
    (0..6).filter(|id| *id != 3).for_each(|id| world.set_phase(node(id), PodPhase::Terminating));
    check_blocked(&mut world, &["is not ready"]);
    world.revision = Revision::default();
    assert_eq!(steps(&mut world).len(), 5);
}

#[test]
fn a_partition_that_survives_no_restart_does_not_block_one() {
    for topic in [(1, 1), (1, 2), (2, 2), (3, 3)] {
        let mut world = cluster([3, 0, 0], &[topic]);
        world.revision.number = 1;
        assert!(
            steps(&mut world).iter().any(|step| step.contains("topic0-0 has no more replicas")),
            "{topic:?}"
        );
    }
    let mut single = cluster([1, 0, 0], &[(1, 1)]);
    single.revision.number = 1;
    assert!(steps(&mut single)[0].contains("the quorum has fewer than three voters"));
}

#[test]
fn a_lagging_replica_is_named_and_forbids_evictions() {
    let mut world = cluster([3, 0, 0], &[(3, 2)]);
    assert!(plan(&world.desired, &world.membership, &world.observe()).allows_eviction);
    world.leader = Some(node(2));
    world.partitions.values_mut().for_each(|partition| partition.isr.retain(|it| *it != node(2)));
    world.refresh();
    assert!(!plan(&world.desired, &world.membership, &world.observe()).allows_eviction);
    world.revision.number = 1;
    let activity = plan(&world.desired, &world.membership, &world.observe()).activity.unwrap();
    let expected = "node 0 restarts next (3 left), but topic0-0 would have 1 of the 2 in-sync replicas that it needs, \
                    because its replica on node 2 is not in sync";
    assert_eq!((activity.message.as_str(), activity.node, activity.step), (expected, Some(node(0)), None));
}

#[test]
fn a_degraded_isr_member_forbids_evictions() {
    let world = cluster([3, 0, 0], &[(3, 2)]);
    let mut observed = world.observe();
    observed.cluster.as_mut().unwrap().degraded.insert(node(2));
    assert!(!plan(&world.desired, &world.membership, &observed).allows_eviction);
}

#[test]
fn nothing_restarts_while_only_the_operator_cannot_reach_the_cluster() {
    let mut world = cluster([3, 0, 0], &[(3, 2)]);
    world.revision.number = 1;
    let isolate = |observed: &mut Observed, _: &World| {
        (observed.cluster, observed.is_outage_lasting) = (Err("timeout".to_owned()), true);
    };
    assert!(settle(&mut world, isolate).is_err());
    assert!(world.nodes.values().all(|node| node.pod.as_ref().unwrap().revision.number == 0));
}

#[test]
fn new_brokers_get_replicas_and_leaving_ones_keep_their_volumes() {
    let mut world = cluster([3, 0, 0], &[(3, 2); 5]);
    world.desired = desired([5, 0, 0]);
    steps(&mut world);
    let hosted = |id| world.partitions.values().filter(|it| it.replicas.contains(&node(id))).count();
    assert_eq!(((0..5).map(hosted).collect::<Vec<_>>(), world.voters.len()), (vec![3; 5], 5));
    world.desired = desired([3, 0, 0]);
    steps(&mut world);
    assert_eq!((world.registered.len(), world.voters.len()), (3, 3));
    assert_eq!(world.nodes[&node(4)].volume, Some(VolumeState::Bound));
    world.desired.deletes_volumes = true;
    steps(&mut world);
    assert_ne!(world.nodes[&node(4)].volume, Some(VolumeState::Bound));
}

#[test]
fn nodes_that_never_started_or_died_can_be_removed() {
    let mut world = cluster([3, 0, 0], &[(3, 2); 5]);
    world.desired = desired([4, 0, 0]);
    steps(&mut world);
    world.set_phase(node(3), PodPhase::Down);
    (world.node(node(3)).is_broken, world.node(node(4)).is_broken) = (true, true);
    world.desired = desired([5, 0, 0]);
    check_blocked(&mut world, &["node 4", "is not ready"]);
    world.desired = desired([3, 0, 0]);
    steps(&mut world);
    assert_eq!((world.registered.len(), world.voters.len()), (3, 3));
}

#[test]
fn the_internal_topics_follow_the_number_of_brokers() {
    let mut world = cluster([1, 0, 0], &[(1, 1)]);
    world.create_named(OFFSETS_TOPIC, 1, 1);
    let mut check = |nodes, expected: [(usize, usize); 2]| {
        world.desired = desired([nodes, 0, 0]);
        steps(&mut world);
        assert_eq!(Vec::from_iter(world.partitions.values().map(|it| (it.isr.len(), it.min_isr))), expected);
    };
    check(2, [(2, 1), (1, 1)]);
    check(5, [(3, 2), (1, 1)]);
    check(1, [(1, 1), (1, 1)]);
}

#[test]
fn an_internal_topic_keeps_further_replicas_while_they_fit() {
    let mut world = cluster([5, 0, 0], &[]);
    world.create_named(OFFSETS_TOPIC, 4, 2);
    world.desired = desired([4, 0, 0]);
    steps(&mut world);
    assert_eq!(world.partitions.values().next().unwrap().replicas.len(), 4);
}

#[test]
fn an_internal_topic_is_not_reduced_to_a_broker_that_has_just_failed() {
    let mut world = cluster([1, 2, 0], &[]);
    world.create_named(OFFSETS_TOPIC, 3, 2);
    world.desired = desired([1, 0, 0]);
    world.membership = world.membership.with_phase(&[node(1), node(2)], crate::MemberPhase::Draining);
    world.cordoned.extend([node(1), node(2)]);
    world.refresh();
    let next = |world: &World| plan(&world.desired, &world.membership, &world.observe()).activity.unwrap();
    assert!(matches!(next(&world).step, Some(Step::Replicate(..))));
    world.set_phase(node(2), PodPhase::Down);
    assert!(next(&world).step.is_none() && next(&world).message.contains("broker 2 is unavailable"));
}

#[test]
fn a_pool_that_never_started_is_replaced_before_the_operator_has_seen_the_quorum() {
    let mut world = World::new(1, desired([0, 1, 1]));
    world.defective_pool = Some(("brokers".to_owned(), Defect::Unschedulable));
    check_blocked(&mut world, &["Creating", "node 0", "Unscheduled"]);
    world.desired = desired([1, 0, 1]);
    steps(&mut world);
    assert_eq!(Vec::from_iter(world.registered), [node(2)]);
}

#[test]
fn a_removal_is_reverted_only_once_the_cluster_responds() {
    let mut world = cluster([1, 1, 0], &[]);
    world.membership = world.membership.with_phase(&[node(1)], crate::MemberPhase::Draining);
    world.set_phase(node(0), PodPhase::Down);
    assert_eq!(plan(&world.desired, &world.membership, &world.observe()).step(), None);
    assert!(steps(&mut world).contains(&"keeping node 1 after all".to_owned()));
}

#[test]
fn an_unbound_claim_that_the_spec_no_longer_has_is_deleted() {
    let world = cluster([1, 0, 0], &[]);
    let mut observed = world.observe();
    observed.nodes.get_mut(&node(0)).unwrap().volumes.insert("data-1".to_owned(), VolumeState::Pending);
    assert_eq!(check(&world.desired, &world.membership, &observed.nodes), Ok(()));
    let step = Step::DeleteVolume(node(0), "data-1".to_owned());
    assert_eq!(plan(&world.desired, &world.membership, &observed).step(), Some(&step));
}

#[test]
fn the_advice_for_a_deleted_claim_of_the_only_node_saves_its_data() {
    let mut world = cluster([1, 0, 0], &[(1, 1)]);
    world.create_named(OFFSETS_TOPIC, 1, 1);
    world.node(node(0)).volume = Some(VolumeState::Deleting);
    check_blocked(&mut world, &["add controllers", "keep the pod main-0-0 running"]);
    world.desired = Desired { rebalances: false, ..desired([3, 0, 0]) };
    check_blocked(&mut world, &["topic0-0; raise the topic's replication factor"]);
    world.partitions.values_mut().last().unwrap().target = Some(vec![node(0), node(1)]);
    assert!(steps(&mut world).iter().any(|step| step.contains("replace its deleted volume")));
}

#[test]
fn a_reassignment_to_a_broker_that_died_and_leaves_is_canceled() {
    let mut world = cluster([3, 1, 0], &[]);
    world.cordoned.insert(node(3));
    world.create_topic(3, 2);
    world.partitions.values_mut().for_each(|partition| partition.target = Some([0, 1, 3].map(node).to_vec()));
    world.set_phase(node(3), PodPhase::Down);
    world.node(node(3)).is_broken = true;
    world.desired = desired([3, 0, 0]);
    assert!(steps(&mut world).iter().any(|step| step.starts_with("canceling 1 reassignments")));
}

#[test]
fn too_few_brokers_for_a_topic_change_nothing() {
    let mut world = cluster([3, 0, 0], &[(3, 2)]);
    world.desired = desired([2, 0, 0]);
    check_blocked(&mut world, &["ScaleDownRefused", "topic0 has 3 replicas, but only 2 brokers"]);
    assert_eq!((world.voters.len(), world.cordoned.len()), (3, 0));
}

#[test]
fn deleted_claims_are_replaced_one_at_a_time_and_never_the_last_copy() {
    let mut world = cluster([3, 0, 0], &[(3, 2)]);
    world.nodes.values_mut().for_each(|node| node.volume = Some(VolumeState::Deleting));
    assert_eq!(
        steps(&mut world).iter().filter(|step| step.contains("replace its deleted volume")).count(),
        3
    );
    world.create_topic(1, 1);
    let owner = world.partitions.values().last().unwrap().replicas[0];
    world.node(owner).volume = Some(VolumeState::Deleting);
    check_blocked(&mut world, &["no other broker has all records of topic1-0"]);
    world.desired.is_stopped = true;
    check_blocked(&mut world, &["stopping the node would destroy its data"]);
}

#[test]
fn a_cluster_that_lost_all_metadata_does_not_start_empty() {
    let mut world = cluster([0, 1, 3], &[(1, 1)]);
    for id in 1..4 {
        world.node(node(id)).volume = Some(VolumeState::Deleting);
        world.set_phase(node(id), PodPhase::Terminating);
    }
    check_blocked(&mut world, &["VolumesLost", "nodes 1, 2, 3"]);
}

#[test]
fn brokers_stop_before_controllers() {
    let mut world = cluster([0, 2, 1], &[]);
    world.desired.is_stopped = true;
    let step = |world: &World| plan(&world.desired, &world.membership, &world.observe()).activity.unwrap();
    assert_eq!(step(&world).message, "stopping nodes 0, 1");
    world.execute(&step(&world).step.unwrap(), false).unwrap();
    assert_eq!(step(&world).message, "waiting for node 0 to stop");
    check_blocked(&mut world, &["Stopped"]);
}

#[test]
fn only_the_configs_of_the_spec_are_deleted() {
    let mut world = cluster([1, 0, 0], &[]);
    world.config.insert("by.hand".to_owned(), "1".to_owned());
    world.desired.dynamic_config.insert("by.spec".to_owned(), "2".to_owned());
    assert_eq!(steps(&mut world)[1], "changing by.spec without a restart");
    world.desired.dynamic_config.clear();
    steps(&mut world);
    assert_eq!(Vec::from_iter(world.config.keys()), ["by.hand"]);
}

#[test]
fn a_failing_step_delays_no_other() {
    let mut world = cluster([3, 0, 0], &[]);
    world.node(node(0)).volume = Some(VolumeState::Undersized);
    world.desired.dynamic_config.insert("key".to_owned(), "1".to_owned());
    world.revision.number = 1;
    world.desired.metadata_version_max = Some(0);
    let fail = |observed: &mut Observed, _: &World| {
        observed
            .failures
            .extend([("GrowVolume", "forbidden".to_owned()), ("SetConfig", "invalid".to_owned())]);
    };
    assert!(settle(&mut world, fail).unwrap_err().ends_with("failed and will be retried: invalid"));
    assert!(world.nodes.values().all(|node| node.pod.as_ref().unwrap().revision.number == 1));
    assert_eq!(world.metadata_version, 0);
    let mut observed = world.observe();
    fail(&mut observed, &world);
    let planned = plan(&world.desired, &world.membership, &observed);
    assert_eq!(planned.activity.unwrap().reason, Reason::Reconfiguring);
    assert!(planned.warning.unwrap().ends_with("forbidden"));
}

#[test]
fn specs_that_would_lose_data_or_the_quorum_are_refused() {
    let world = cluster([3, 0, 0], &[]);
    let refusal = |change: fn(&mut Desired)| {
        let mut changed = desired([3, 1, 1]);
        change(&mut changed);
        check(&changed, &world.membership, &world.observe().nodes).unwrap_err().to_string()
    };
    assert!(refusal(|it| *it = desired([0, 3, 0])).contains("at least one controller"));
    assert!(refusal(|it| *it = desired([0, 0, 3])).contains("at least one broker"));
    assert!(refusal(|it| it.pools[0].roles = NodeRoles::Broker).contains("spec.pools[nodes].roles"));
    assert!(refusal(|it| it.pools[0].volumes.clear()).contains("removing the volume data-0"));
    assert!(refusal(|it| it.pools[0].name.push('2')).contains("the pool nodes, which is missing"));
}
