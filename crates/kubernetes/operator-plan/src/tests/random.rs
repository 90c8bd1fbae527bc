//! Seeded sequences of spec changes, reverts, failures and operator restarts. When they end, the cluster must converge.
//!
//! `KASTLE_SEEDS` sets the number of sequences.

use std::collections::BTreeSet;

use fastrand::Rng;
use model::{NodeId, OFFSETS_TOPIC};

use super::steps::Violation;
use super::world::{Defect, Revision, World};
use super::{desired, settle};
use crate::{
    Desired, MemberPhase, NodeRoles, Observed, PodPhase, Step, VolumeState, VoterProgress, check, plan,
};

const SEEDS: u64 = 150;
const TICKS: usize = 250;
const TOPICS_MAX: usize = 8;
/// The ticks after which a change no longer advances, as far as a revert is concerned.
const IDLE_TICKS: usize = 60;
const DEFECTS: [Defect; 4] = [Defect::Crashes, Defect::NeverReady, Defect::Unschedulable, Defect::Rejected];

/// A mistake that an operator could make, planted by hiding the relevant fact from the plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bug {
    IgnoresIsr,
    TrustsEveryVoter,
    ReadsPodsFromCache,
    IgnoresActiveController,
    SkipsDrain,
    KeepsInitialVoters,
    NeverReplacesVoter,
}

#[test]
fn no_step_does_harm_and_every_sequence_converges() {
    let mut kinds = BTreeSet::new();
    for seed in 0..seeds() {
        if let Err(violation) = run(seed, None, &mut kinds) {
            panic!("seed {seed}: {violation}");
        }
    }
    // Few sequences cancel a reassignment, so that step has its own test.
    kinds.remove("CancelReassignments");
    assert_eq!(kinds.len(), 18, "the sequences must reach every kind of step: {kinds:?}");
}

#[test]
fn a_change_can_be_reverted_at_any_step() {
    for seed in 0..seeds() / 3 {
        for steps in 0.. {
            match revert_after(seed, steps) {
                Ok(true) => {}
                Ok(false) => break,
                Err(violation) => panic!("seed {seed}, reverted after {steps} steps: {violation}"),
            }
        }
    }
}

#[test]
fn planted_bugs_are_found() {
    let bugs = [
        (Bug::IgnoresIsr, "below its minimum ISR"),
        (Bug::TrustsEveryVoter, "lost the majority"),
        (Bug::ReadsPodsFromCache, "was down"),
        (Bug::IgnoresActiveController, "restarted the active controller"),
        (Bug::SkipsDrain, "with a replica"),
        (Bug::KeepsInitialVoters, "still formatted"),
        (Bug::NeverReplacesVoter, "does not converge"),
    ];
    for (bug, symptom) in bugs {
        let mut violations = (0..SEEDS).filter_map(|seed| run(seed, Some(bug), &mut BTreeSet::new()).err());
        assert!(violations.any(|violation| violation.contains(symptom)), "no sequence finds {bug:?}");
    }
}

fn seeds() -> u64 {
    std::env::var("KASTLE_SEEDS").map_or(SEEDS, |count| count.parse().unwrap())
}

/// Changes a ready cluster, usually for the worse, and restores its spec after a number of steps. Returns whether the
/// change had that many.
fn revert_after(seed: u64, steps: usize) -> Result<bool, Violation> {
    let (mut rng, is_small) = (Rng::with_seed(seed), seed.is_multiple_of(2));
    let original = Desired { metadata_version_max: Some(0), ..desired(sizes(&mut rng, is_small)) };
    let original = if seed.is_multiple_of(6) { resized(&original, [1, 0, 0]) } else { original };
    let mut world = World::new(rng.u64(..), original.clone());
    settle(&mut world, |_, _| {})?;
    let factor = original.count(NodeRoles::is_broker).min(3);
    world.create_named(OFFSETS_TOPIC, factor, 1);
    (0..3).for_each(|_| world.create_topic(rng.usize(1..=factor), 2));

    if rng.u8(..4) > 0 {
        world.desired = resized(&original, sizes(&mut rng, is_small));
    }
    world.desired.dynamic_config.insert("key".to_owned(), "typo".to_owned());
    let defect = rng.choice(DEFECTS).unwrap();
    let unused = original.pools.iter().find(|pool| pool.replicas == 0);
    match (rng.u8(..5), unused) {
        (0, _) => world.revision.number = 1,
        (1..3, Some(pool)) => world.defective_pool = Some((pool.name.clone(), defect)),
        _ => world.revision = Revision { number: 1, defect: Some(defect) },
    }
    let (mut taken, mut idle) = (0, 0);
    while taken < steps && idle < IDLE_TICKS {
        world.tick();
        idle += 1;
        if let Some(step) = plan(&world.desired, &world.membership, &world.observe()).step() {
            world.execute(step, false).map_err(|violation| format!("{violation}: {step:?}"))?;
            world.refresh();
            (taken, idle) = (taken + 1, 0);
        }
    }
    // A removed pool keeps its defect.
    (world.desired, world.revision) = (original, Revision::default());
    settle(&mut world, |_, _| {})?;
    check_converged(&world).map(|()| taken == steps)
}

fn resized(spec: &Desired, sizes: [usize; 3]) -> Desired {
    let Desired { pools, internal_topics, .. } = desired(sizes);
    Desired { pools, internal_topics, ..spec.clone() }
}

fn run(seed: u64, bug: Option<Bug>, kinds: &mut BTreeSet<&'static str>) -> Result<(), Violation> {
    // A small cluster has quorums and partitions that cannot survive a restart, and loses no volume.
    let is_small = seed.is_multiple_of(4);
    let mut rng = Rng::with_seed(seed);
    let mut world = World::new(rng.u64(..), desired(sizes(&mut rng, is_small)));
    let mut cache = world.observe();
    for _ in 0..TICKS {
        world.tick();
        if world.membership.is_formed {
            change_spec(&mut world, is_small);
            inject_fault(&mut world, is_small);
        }
        let mut observed = world.observe();
        let mut membership = world.membership.clone();
        assert_eq!(check(&world.desired, &membership, &observed.nodes), Ok(()));
        if bug == Some(Bug::KeepsInitialVoters) && membership.is_formed {
            membership.initial_voters.clear();
        }
        plant(bug, &mut observed, &mut cache, &world);
        if rng.u8(..10) == 0 {
            observed.failures.extend(rng.choice(kinds.iter()).map(|&kind| (kind, "injected".to_owned())));
        }
        let planned = plan(&world.desired, &membership, &observed);
        let victim = rng.choice(world.membership.running().map(|(node, _)| node).collect::<Vec<_>>());
        if planned.allows_eviction && rng.u8(..15) == 0 {
            world.disrupt(victim.unwrap())?;
        } else if let Some(step) = planned.step().filter(|_| rng.u8(..8) > 0) {
            kinds.insert(step.kind());
            let is_saved = bug != Some(Bug::KeepsInitialVoters) || !matches!(step, Step::Save(_));
            let initial_voters = world.membership.initial_voters.clone();
            world
                .execute(step, rng.u8(..5) == 0)
                .map_err(|violation| format!("{violation}: {step:?}, {observed:?}"))?;
            if !is_saved {
                world.membership.initial_voters = initial_voters;
            }
        }
    }
    world.desired.is_stopped = false;
    if world.revision.defect.is_some() {
        world.revision = Revision { number: world.revision.number + 1, defect: None };
    }
    world.nodes.values_mut().for_each(|node| node.is_broken = false);
    settle(&mut world, |observed, world| plant(bug, observed, &mut cache, world))?;
    check_converged(&world)
}

/// Returns the numbers of combined nodes, brokers and controllers.
fn sizes(rng: &mut Rng, is_small: bool) -> [usize; 3] {
    let (brokers, controllers) = if is_small { (2, 1) } else { (3, 3) };
    let combined = rng.usize(..=controllers + 2);
    let mut rest = |minimum: usize| minimum.saturating_sub(combined) + rng.usize(..2);
    [combined, rest(brokers), rest(controllers)]
}

fn change_spec(world: &mut World, is_small: bool) {
    let number = world.revision.number + 1;
    match world.rng.u16(..400) {
        0..4 => world.desired = resized(&world.desired, sizes(&mut world.rng, is_small)),
        4..9 => world.revision = Revision { number, defect: None },
        9..11 => world.revision = Revision { number, defect: world.rng.choice(DEFECTS) },
        11 => world.desired.is_stopped = true,
        12..30 => world.desired.is_stopped = false,
        30..33 => {
            drop(world.desired.dynamic_config.insert(format!("key{}", world.rng.u8(..3)), number.to_string()))
        }
        33..35 => drop(world.desired.dynamic_config.pop_first()),
        35..38 => world.desired.deletes_volumes ^= true,
        38 => world.nodes.values_mut().for_each(|node| {
            node.volume =
                node.volume.map(|it| if it == VolumeState::Bound { VolumeState::Undersized } else { it });
        }),
        90..100 if world.partitions.keys().all(|name| name.topic.as_str() != OFFSETS_TOPIC) => {
            world.create_named(OFFSETS_TOPIC, if is_small { 1 } else { 2 }, 1);
        }
        100..250 if world.partitions.len() < TOPICS_MAX => {
            let factor = if is_small { world.rng.usize(1..=2) } else { world.rng.usize(2..=3) };
            let min_isr = world.rng.usize(1..=3);
            world.create_topic(factor, min_isr);
        }
        _ => {}
    }
}

fn inject_fault(world: &mut World, is_small: bool) {
    let nodes: Vec<NodeId> = world.membership.running().map(|(node, _)| node).collect();
    let node = world.rng.choice(nodes.clone()).unwrap();
    match world.rng.u16(..200) {
        0..4 if world.runs(node) => {
            world.set_phase(node, PodPhase::Down);
            world.node(node).is_broken = world.rng.bool();
        }
        4..16 => world.nodes.values_mut().for_each(|node| node.is_broken = false),
        16..24 => {
            let lagging = world.rng.choice(world.partitions.values_mut()).filter(|it| it.isr.len() > 1);
            lagging.and_then(|partition| partition.isr.pop_last());
            world.refresh();
        }
        24..44 if !is_small && !world.desired.is_stopped && is_redundant(world, &nodes) => {
            world.node(node).volume = Some(VolumeState::Deleting);
            if world.rng.bool() {
                world.set_phase(node, PodPhase::Terminating);
            }
        }
        _ => {}
    }
}

/// Whether the cluster survives the loss of any volume.
fn is_redundant(world: &World, nodes: &[NodeId]) -> bool {
    let is_intact =
        |node: &NodeId| world.serves(*node) && world.nodes[node].volume != Some(VolumeState::Deleting);
    nodes.iter().all(is_intact)
        && world.voters.len() >= 3
        && world.voters.keys().all(|&node| world.votes(node))
        && world.partitions.values().all(|it| it.target.is_none() && it.isr.len() == it.replicas.len())
}

fn plant(bug: Option<Bug>, observed: &mut Observed, cache: &mut Observed, world: &World) {
    let (Some(bug), Ok(cluster)) = (bug, &mut observed.cluster) else { return };
    let (voters, partitions) = (cluster.quorum.voters.values_mut(), cluster.layout.partitions.values_mut());
    match bug {
        Bug::IgnoresIsr => partitions.for_each(|partition| partition.isr = partition.replicas.clone()),
        Bug::TrustsEveryVoter => {
            voters.for_each(|voter| voter.progress = VoterProgress::InSync);
            let pods = observed.nodes.values_mut().filter_map(|node| node.pod.as_mut());
            pods.filter(|pod| !pod.is_outdated).for_each(|pod| pod.phase = PodPhase::Ready);
        }
        Bug::ReadsPodsFromCache => {
            for (node, state) in &mut observed.nodes {
                std::mem::swap(&mut state.pod, &mut cache.nodes.entry(*node).or_default().pod);
            }
        }
        Bug::IgnoresActiveController => cluster.quorum.leader = NodeId::new(99),
        Bug::SkipsDrain => {
            let is_active =
                |node: &NodeId| world.membership.in_phase(MemberPhase::Active).any(|it| it.0 == *node);
            cluster.layout.partitions.retain(|_, partition| partition.replicas.iter().all(is_active));
        }
        Bug::KeepsInitialVoters => {}
        Bug::NeverReplacesVoter => voters
            .filter(|voter| voter.progress == VoterProgress::DirectoryLost)
            .for_each(|voter| voter.progress = VoterProgress::OutOfSync),
    }
}

/// Compares the true state with the spec.
fn check_converged(world: &World) -> Result<(), Violation> {
    let with_role = |has_role: fn(NodeRoles) -> bool| -> BTreeSet<NodeId> {
        world.membership.current().filter(|(_, it)| has_role(it.roles)).map(|(node, _)| node).collect()
    };
    let size = |name: &str| world.membership.current().filter(|(_, member)| member.pool == name).count();
    let pods = world.nodes.values().filter_map(|node| node.pod.as_ref());
    let checks = [
        ("pool sizes", world.desired.pools.iter().all(|pool| size(&pool.name) == pool.replicas)),
        ("pod count", pods.clone().count() == world.membership.current().count()),
        ("pods", pods.clone().all(|pod| pod.revision == world.revision && pod.phase == PodPhase::Ready)),
        ("voters", world.voters.keys().eq(&with_role(NodeRoles::is_controller))),
        ("votes", world.voters.keys().all(|&node| world.votes(node))),
        ("brokers", world.registered == with_role(NodeRoles::is_broker) && world.cordoned.is_empty()),
        (
            "internal topics",
            world.partitions.iter().all(|(name, partition)| {
                let wanted = world.desired.internal_topics.get(&name.topic);
                wanted.is_none_or(|wanted| partition.replicas.len() >= wanted.factor.get())
            }),
        ),
        ("config", world.config == world.desired.dynamic_config),
        ("metadata.version", world.metadata_version == world.revision.number),
        (
            "volumes",
            world.membership.current().all(|it| world.nodes[&it.0].volume == Some(VolumeState::Bound)),
        ),
    ];
    checks
        .into_iter()
        .try_for_each(|(name, holds)| if holds { Ok(()) } else { Err(format!("ready with wrong {name}")) })
}
