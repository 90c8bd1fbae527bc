//! Tests of a stalled or lagging broker in an idle cluster on ZooKeeper.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use model::NodeId;
use net::Clock;
use server::Node;
use tokio::runtime::{Builder, RngSeed};
use tokio::task::{LocalSet, spawn_local};
use tokio::time::{Instant, sleep, sleep_until};
use world::network::SimNetwork;

use super::ensemble::tree::Op;
use super::kafka::KafkaBroker;
use super::znodes::{self, PartitionState, Registration};
use super::{Migration, SETTLE_TIMEOUT};
use crate::cluster::SimCluster;
use crate::monitor::RunMonitor;
use crate::spec::SimClusterSpec;
use crate::workload::record::offsets_partition;

/// Longer than a broker takes to find that its disk hangs.
const HANG: Duration = Duration::from_secs(35);

fn run(test: impl Future<Output = ()>) {
    let mut builder = Builder::new_current_thread();
    let runtime = builder.enable_time().start_paused(true).rng_seed(RngSeed::from_bytes(&[0; 32])).build();
    let runtime = runtime.expect("a runtime without IO can always be built");
    LocalSet::new().block_on(&runtime, test);
}

/// Starts three nodes under Kafka's controller, with the internal topics.
async fn start() -> Migration {
    let mut rng = fastrand::Rng::with_seed(0);
    let spec = SimClusterSpec { voters: 3, nodes: 3, ..SimClusterSpec::random(0, &mut rng) };
    let mut spec = spec.on_zookeeper(&mut rng);
    spec.zookeeper.as_mut().expect("it is on ZooKeeper").starts_with_kafka = true;
    let network = SimNetwork::new(0, spec.links);
    let monitor = Rc::new(RefCell::new(RunMonitor::new(Instant::now(), &spec)));
    let cluster = Rc::new(SimCluster::new(0, spec, network, Rc::new(|_: NodeId, _: Option<&Node>| ())));
    spawn_local(cluster.network.run());
    let mut migration =
        Migration::new(cluster.clone(), monitor, Rc::default(), None).expect("it is on ZooKeeper");
    migration.start().await;
    cluster.spec.nodes().for_each(|id| cluster.boot(id));
    assert!(migration.settle().await);
    migration
}

/// Returns whether `node` is registered, and whether it is in the ISR of the offsets partition.
fn membership(migration: &Migration, node: NodeId) -> (bool, bool) {
    let tree = migration.ensemble.tree();
    let state = PartitionState::read(&tree, &(offsets_partition().topic.to_string(), 0)).expect("it exists");
    (Registration::read_all(&tree).contains_key(&node.get()), state.isr.contains(&node.get()))
}

/// Hangs the disk of the interim controller, or of a broker under Kafka's controller.
async fn check_hang(is_controller: bool) {
    let migration = Box::pin(start()).await;
    if is_controller {
        migration.kafka.iter().for_each(KafkaBroker::stop);
    }
    sleep(Duration::from_secs(5)).await;
    let controller = znodes::controller_id(&migration.ensemble.tree()).expect("one is elected");
    let node = NodeId::new(if is_controller { controller } else { 1 });
    assert_eq!(membership(&migration, node), (true, true));
    let (sessions, end) = (migration.ensemble.sessions_of(node), Instant::now() + HANG);

    migration.cluster.machine(node).disk.set_stuck_until(end);
    sleep_until(end - Duration::from_secs(1)).await;
    assert_eq!(membership(&migration, node), (false, false));
    assert_ne!(znodes::controller_id(&migration.ensemble.tree()), Some(node.get()));

    assert!(migration.wait_until(SETTLE_TIMEOUT, |it| membership(it, node) == (true, true)).await);
    assert!(migration.settle().await);
    assert_eq!(migration.ensemble.sessions_of(node), sessions, "it neither restarted nor lost its session");
}

#[test]
fn a_stalled_broker_deletes_its_registration_and_returns() {
    for is_controller in [false, true] {
        run(check_hang(is_controller));
    }
}

#[test]
fn a_confirmation_includes_the_config_changes_that_a_lagging_server_withholds() {
    run(async {
        let (migration, id) = (Box::pin(start()).await, NodeId::new(1));
        sleep(Duration::from_secs(5)).await;
        migration.ensemble.change_faults(id, |it| it.lag = HANG);
        let ops = vec![
            Op::create("/config/brokers/1", r#"{"version":1,"config":{"log.retention.bytes":"987654321"}}"#),
            Op::create(
                "/config/changes/config_change_0000009999",
                r#"{"version":2,"entity_path":"brokers/1"}"#,
            ),
        ];
        let session = migration.ensemble.open_session(NodeId::new(2), HANG);
        migration.ensemble.multi(session, ops).expect("the znodes are new");
        sleep(Duration::from_secs(5)).await;
        let node = migration.cluster.machine(id).node().expect("it runs");
        assert_eq!(node.metadata_status(), Some(model::MetadataStatus::Current));
        let metadata = node.metadata();
        let mut limits = metadata.image.all_configs().filter_map(|(_, it)| it.get("log.retention.bytes"));
        assert!(limits.any(|it| it.contains("987654321")));
    });
}

/// The saved time and the registration would leave a clock that is ahead in doubt, and the broker would stamp by it.
#[test]
fn the_brokers_outvote_a_wrong_clock_on_zookeeper() {
    const EIGHT_DAYS_MS: i64 = 8 * 24 * 3_600_000;
    run(async {
        let migration = Box::pin(start()).await;
        let cluster = &migration.cluster;
        // Each broker is the collector once, because a restart gives it the newest registration.
        for id in cluster.spec.nodes() {
            let machine = cluster.machine(id);
            let check_stamp = |event| {
                let stamp = machine.node().expect("it runs").user_access().record_timestamp();
                let error_ms = stamp.get() - (machine.clock.wall().get() - EIGHT_DAYS_MS);
                assert!(error_ms.abs() < 5_000, "node {id} is off by {error_ms} ms after a {event}");
            };
            sleep(Duration::from_secs(3)).await;
            machine.clock.jump(EIGHT_DAYS_MS);
            sleep(Duration::from_secs(3)).await;
            check_stamp("jump");
            cluster.kill(id);
            cluster.boot(id);
            assert!(migration.wait_until(SETTLE_TIMEOUT, |_| machine.is_serving()).await);
            check_stamp("restart");
            cluster.correct_clock(id);
            assert!(migration.settle().await);
        }
    });
}
