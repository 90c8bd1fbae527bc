//! A cluster across regions, with default timeouts: 300 ms of round trip, and connections that take 1.8 s to set up.

use std::rc::Rc;
use std::time::Duration;

use kastle_sim::cluster::{MachineState, SimCluster};
use kastle_sim::spec::SimClusterSpec;
use model::{LeaderEpoch, NodeId, Offset};
use server::Node;
use tokio::runtime::{Builder, RngSeed};
use tokio::task::LocalSet;
use tokio::time::{sleep, timeout};
use world::network::SimNetwork;

const SEEDS: u64 = 4;
/// Time limit for a start or a failover, in virtual time.
const TIMEOUT: Duration = Duration::from_secs(30);

async fn until(description: &str, condition: impl Fn() -> bool) {
    let waiting = async {
        while !condition() {
            sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(TIMEOUT, waiting).await.unwrap_or_else(|_| panic!("timed out waiting until {description}"));
}

/// Returns the quorum's epoch and the metadata end offset. An election changes the first, and fencing a
/// broker the second.
fn state(cluster: &SimCluster) -> Option<(LeaderEpoch, Offset)> {
    let nodes = cluster.machines.values().filter_map(|machine| machine.node());
    nodes.map(|node| (node.inspect().quorum.status.epoch, node.metadata().end_offset)).max()
}

async fn check_stable(cluster: &SimCluster) {
    // Wait until the last controller has registered.
    sleep(Duration::from_secs(10)).await;
    let before = state(cluster);
    sleep(Duration::from_secs(40)).await;
    assert_eq!(state(cluster), before);
    for machine in cluster.machines.values().filter(|machine| machine.state() == MachineState::Running) {
        let node = machine.node().expect("the node is running");
        assert!(
            node.inspect().quorum.has_live_leader && node.inspect().broker.unfenced,
            "node {}",
            machine.id
        );
    }
}

async fn run_cluster(seed: u64) {
    let mut rng = fastrand::Rng::with_seed(seed);
    let is_dynamic = seed % 2 == 1;
    let spec = SimClusterSpec {
        has_default_timeouts: true,
        is_dynamic,
        voters: 3,
        nodes: 4,
        ..SimClusterSpec::random(seed, &mut rng)
    };
    let network = SimNetwork::new(rng.u64(..), spec.links);
    let cluster =
        SimCluster::new(rng.u64(..), spec, network.clone(), Rc::new(|_: NodeId, _: Option<&Node>| ()));
    let running = tokio::task::spawn_local(network.run());
    cluster.spread_across_regions();
    cluster.spec.nodes().for_each(|id| cluster.boot(id));
    until("every node is serving", || cluster.health_problems(|_, _| false).is_empty()).await;
    check_stable(&cluster).await;
    let leader = cluster.active_controller().expect("a healthy cluster has an active controller");
    if seed < SEEDS / 2 {
        cluster.kill(leader)
    } else {
        cluster.pause(leader)
    }
    let broker = cluster.machine(NodeId::new(4)).node().expect("the node is running");
    let is_fenced = |id| broker.metadata().image.broker(id).is_none_or(|it| it.fenced);
    until("the broker knows that the leader is fenced", || is_fenced(leader)).await;
    assert_eq!(cluster.spec.nodes().filter(|id| is_fenced(*id)).collect::<Vec<_>>(), [leader]);
    check_stable(&cluster).await;
    running.abort();
}

#[test]
#[ignore = "needs an optimized build; run `cargo sim-test`"]
fn a_cluster_across_regions_starts_keeps_its_leader_and_fails_over() {
    for seed in 0..SEEDS {
        let seeded = RngSeed::from_bytes(&seed.to_be_bytes());
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).rng_seed(seeded).build();
        LocalSet::new()
            .block_on(&runtime.expect("a runtime without IO can always be built"), run_cluster(seed));
    }
}
