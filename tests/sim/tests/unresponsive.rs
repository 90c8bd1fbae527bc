//! Tests failure detection with default settings, in virtual time: an unresponsive node is fenced within 3 s,
//! and one that stalls for 1 s is not.

use std::rc::Rc;
use std::time::Duration;

use kastle_sim::cluster::SimCluster;
use kastle_sim::faults::FaultKind;
use kastle_sim::run::{RunOptions, run};
use kastle_sim::spec::SimClusterSpec;
use model::NodeId;
use server::Node;
use tokio::runtime::{Builder, RngSeed};
use tokio::task::LocalSet;
use tokio::time::{Instant, sleep};
use world::network::SimNetwork;

/// Time limit for fencing an unresponsive node.
const FENCING_TIMEOUT: Duration = Duration::from_secs(3);
const SEEDS: u64 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NodeFault {
    Paused,
    Isolated,
    OutboundBlocked,
    InboundBlocked,
}

/// Makes one of three combined nodes unresponsive, the active controller if `is_controller`. Returns the time
/// until it is fenced.
async fn time_to_fence(seed: u64, fault: NodeFault, is_controller: bool) -> Duration {
    let mut rng = fastrand::Rng::with_seed(seed);
    let spec = SimClusterSpec {
        has_default_timeouts: true,
        voters: 3,
        nodes: 3,
        ..SimClusterSpec::random(seed, &mut rng)
    };
    let network = SimNetwork::new(rng.u64(..), spec.links);
    let cluster =
        SimCluster::new(rng.u64(..), spec, network.clone(), Rc::new(|_: NodeId, _: Option<&Node>| ()));
    let running = tokio::task::spawn_local(network.run());
    cluster.spec.nodes().for_each(|id| cluster.boot(id));
    while !cluster.health_problems(|_, _| false).is_empty() {
        sleep(Duration::from_millis(100)).await;
    }
    sleep(Duration::from_millis(rng.u64(1_000..3_000))).await;
    let active = cluster.active_controller().expect("a healthy cluster has an active controller");
    let victim = cluster.spec.nodes().find(|&id| (id == active) == is_controller).expect("three nodes");
    inject(&cluster, victim, fault);
    let start = Instant::now();
    while !is_fenced_everywhere(&cluster, victim) {
        sleep(Duration::from_millis(1)).await;
    }
    running.abort();
    start.elapsed()
}

fn inject(cluster: &SimCluster, victim: NodeId, fault: NodeFault) {
    if fault == NodeFault::Paused {
        return cluster.pause(victim);
    }
    let host = SimClusterSpec::host(victim);
    for other in cluster.spec.nodes().filter(|&other| other != victim).map(SimClusterSpec::host) {
        if fault != NodeFault::InboundBlocked {
            cluster.network.block(&host, &other);
        }
        if fault != NodeFault::OutboundBlocked {
            cluster.network.block(&other, &host);
        }
    }
}

/// Whether every other node knows that `victim` is fenced, which removes it from all leaderships and ISRs.
fn is_fenced_everywhere(cluster: &SimCluster, victim: NodeId) -> bool {
    let others = cluster.machines.values().filter(|machine| machine.id != victim);
    let mut images = others.filter_map(|machine| Some(machine.node()?.metadata()));
    images.all(|metadata| metadata.image.broker(victim).is_some_and(|broker| broker.fenced))
}

#[test]
#[ignore = "needs an optimized build; run `cargo sim-test`"]
fn an_unresponsive_node_is_fenced_within_three_seconds() {
    for seed in 0..SEEDS {
        for kind in
            [NodeFault::Paused, NodeFault::Isolated, NodeFault::OutboundBlocked, NodeFault::InboundBlocked]
        {
            for is_controller in [false, true] {
                let mut bytes = [0; 32];
                bytes[..8].copy_from_slice(&seed.to_be_bytes());
                let mut builder = Builder::new_current_thread();
                let runtime =
                    builder.enable_time().start_paused(true).rng_seed(RngSeed::from_bytes(&bytes)).build();
                let runtime = runtime.expect("a runtime without IO can always be built");
                let elapsed = LocalSet::new().block_on(&runtime, time_to_fence(seed, kind, is_controller));
                println!("seed {seed}, {kind:?}, controller {is_controller}: {} ms", elapsed.as_millis());
                assert!(
                    elapsed < FENCING_TIMEOUT,
                    "seed {seed}, {kind:?}, controller {is_controller}: {elapsed:?}"
                );
            }
        }
    }
}

#[test]
#[ignore = "needs an optimized build; run `cargo sim-test`"]
fn a_short_stall_causes_no_failover() {
    let node_faults = FaultKind::TOLERABLE.into_iter().filter(|kind| !FaultKind::STORE_FAULTS.contains(kind));
    let options = RunOptions {
        length: Duration::from_secs(30),
        faults: Some(node_faults.collect()),
        ..RunOptions::default()
    };
    // These seeds keep the default timeouts.
    for seed in [2, 6] {
        let outcome = run(seed, &options);
        assert!(outcome.effects.stalls > 0, "seed {seed}");
        assert!(outcome.violations.is_empty(), "seed {seed}: {:#?}", outcome.violations);
    }
}
