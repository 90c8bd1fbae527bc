//! Runs the invariant checkers on a simulated cluster: kills violate no invariant, and are counted in the
//! coverage.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use checker::coverage::{Coverage, Event};
use checker::invariants::{Invariants, RestartCause};
use kastle_sim::cluster::SimCluster;
use kastle_sim::observe::{NodeLogs, NodeObserver};
use kastle_sim::spec::SimClusterSpec;
use kastle_sim::workload::queue::{ClientEnv, StopSignal, Workload, WorkloadOptions};
use model::{Millis, NodeId};
use net::{Network, VirtualClock};
use server::Node;
use tokio::runtime::{Builder, RngSeed};
use tokio::task::LocalSet;
use tokio::time::{Instant, sleep};
use world::network::SimNetwork;

#[derive(Default)]
struct Checkers {
    observers: BTreeMap<NodeId, NodeObserver>,
    invariants: Invariants,
    coverage: Coverage,
}

impl Checkers {
    fn on_step(&mut self, at: Millis, id: NodeId, node: Option<&Node>) {
        let Some(node) = node else {
            if self.observers.remove(&id).is_some() {
                self.invariants.restarted(at, id, RestartCause::Process);
                self.coverage.restarted(id);
            }
            return;
        };
        let observer = self.observers.entry(id).or_insert_with(|| NodeObserver::new(id, node));
        if let Some(view) = observer.update(node) {
            self.invariants.observe(at, view, &NodeLogs(node));
            self.coverage.observe(view);
        }
    }
}

async fn run_cluster(seed: u64, checkers: Rc<RefCell<Checkers>>) {
    let mut rng = fastrand::Rng::with_seed(seed);
    let (start, spec) = (Instant::now(), SimClusterSpec::random(seed, &mut rng));
    let network = SimNetwork::new(rng.u64(..), spec.links);
    let observing = checkers.clone();
    let on_step = Rc::new(move |id: NodeId, node: Option<&Node>| {
        observing.borrow_mut().on_step(Millis::default().after(start.elapsed()), id, node);
    });
    let cluster = SimCluster::new(rng.u64(..), spec, network.clone(), on_step);
    let running = tokio::task::spawn_local(cluster.network.run());
    cluster.spec.nodes().for_each(|id| cluster.boot(id));
    let env = ClientEnv {
        network: Arc::new(move |host| Arc::new(network.host(host)) as Arc<dyn Network>),
        bootstrap: cluster.spec.nodes().map(|id| (SimClusterSpec::host(id), 9092)).collect(),
        clock: Arc::new(VirtualClock::starting_at(cluster.spec.wall_at_start)),
        history: Arc::default(),
    };
    let workload = Workload::new(WorkloadOptions::random(&mut rng), env, rng.u64(..));
    let stop = StopSignal::new();
    let _clients = workload.start(&stop);
    sleep(Duration::from_secs(8)).await;
    for id in [1, 2, 3, 1, 2, 3].map(NodeId::new) {
        cluster.kill(id);
        checkers.borrow_mut().on_step(Millis::default().after(start.elapsed()), id, None);
        sleep(Duration::from_secs(2)).await;
        cluster.boot(id);
        sleep(Duration::from_secs(6)).await;
    }
    stop.set();
    running.abort();
}

#[test]
#[ignore = "needs an optimized build; run `cargo sim-test`"]
fn kills_violate_no_invariant_and_are_counted() {
    for seed in 0..2_u64 {
        let mut bytes = [0; 32];
        bytes[..8].copy_from_slice(&seed.to_be_bytes());
        let mut builder = Builder::new_current_thread();
        let runtime = builder.enable_time().start_paused(true).rng_seed(RngSeed::from_bytes(&bytes)).build();
        let checkers: Rc<RefCell<Checkers>> = Rc::default();
        LocalSet::new().block_on(&runtime.expect("a runtime"), run_cluster(seed, checkers.clone()));
        let checkers = checkers.borrow();
        assert_eq!(checkers.invariants.violations(), [], "seed {seed}");
        assert!(checkers.invariants.compared() > 100, "seed {seed}: {}", checkers.invariants.compared());
        let counts = &checkers.coverage;
        assert_eq!(counts.get(Event::Restart), 6, "seed {seed}");
        for event in [Event::RaftElection, Event::PartitionElection, Event::IsrShrink, Event::IsrExpand] {
            assert!(counts.get(event) > 0, "seed {seed} shows no {event}:\n{counts}");
        }
    }
}
