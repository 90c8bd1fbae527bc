//! Tests the detection of dead and unresponsive brokers, on an in-memory network in virtual time.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use model::{BrokerEpoch, NodeId};
use net::pipe::{PipeNetwork, serve_api_versions};
use net::task::Tasks;
use net::{Faults, Network};
use tokio::time::{Instant, advance, sleep};

use super::{BrokerFailureKind, LivenessMonitor, ProbeTarget};

const SESSION_TIMEOUT: Duration = Duration::from_secs(2);
const LOCAL_NODE: i32 = 1;

/// The liveness monitor of controller 1, and its network.
struct LivenessFixture {
    network: PipeNetwork,
    liveness: LivenessMonitor,
}

/// A fake broker that responds to probes unless it is paused.
struct FakeBroker {
    is_paused: Arc<AtomicBool>,
}

fn host(id: i32) -> String {
    format!("n{id}")
}

fn fixture() -> LivenessFixture {
    let network = PipeNetwork::new();
    let liveness = LivenessMonitor::new(
        NodeId::new(LOCAL_NODE),
        Arc::new(network.host("n1")),
        SESSION_TIMEOUT,
        Tasks::new(Faults::default()),
    );
    LivenessFixture { network, liveness }
}

impl LivenessFixture {
    async fn broker(&self, id: i32) -> FakeBroker {
        let mut listener = self.network.host(&host(id)).bind(":9092").await.expect("a free port");
        let is_paused = Arc::new(AtomicBool::new(false));
        let paused = is_paused.clone();
        tokio::spawn(async move {
            while let Ok(stream) = listener.accept().await {
                tokio::spawn(serve_api_versions(stream, paused.clone()));
            }
        });
        FakeBroker { is_paused }
    }

    fn watch(&mut self, ids: &[i32]) {
        let target = |&id: &i32| {
            (NodeId::new(id), ProbeTarget { epoch: BrokerEpoch::new(7), host: host(id), port: 9092 })
        };
        self.liveness.set_targets(ids.iter().map(target).collect::<BTreeMap<_, _>>());
    }

    /// Checks which brokers have failed after `after` milliseconds.
    async fn check(&self, after: u64, expected: &str) {
        sleep(Duration::from_millis(after)).await;
        let failed = self.liveness.failed_brokers().into_iter();
        let actual: Vec<String> =
            failed.map(|failed| format!("{} {:?}", failed.broker, failed.kind)).collect();
        assert_eq!(actual.join(", "), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn dead_process_is_detected_at_once() {
    let mut fixture = fixture();
    fixture.broker(2).await;
    fixture.watch(&[2]);
    fixture.check(5_000, "").await;
    fixture.network.kill("n2");
    fixture.check(20, "2 Dead").await;
}

#[tokio::test(start_paused = true)]
async fn paused_process_fails_after_the_session_timeout_and_recovers() {
    let mut fixture = fixture();
    let broker = fixture.broker(2).await;
    fixture.watch(&[2]);
    fixture.check(5_000, "").await;
    broker.is_paused.store(true, Ordering::Relaxed);
    fixture.check(1_400, "").await;
    fixture.check(700, "2 Unresponsive").await;
    broker.is_paused.store(false, Ordering::Relaxed);
    fixture.check(1_000, "").await;
}

#[tokio::test(start_paused = true)]
async fn long_partition_is_detected_and_a_short_one_is_not() {
    let mut fixture = fixture();
    fixture.broker(2).await;
    fixture.watch(&[2]);
    fixture.check(5_000, "").await;
    for _ in 0..5 {
        fixture.network.isolate("n2");
        fixture.check(1_000, "").await;
        fixture.network.heal("n2");
        fixture.check(1_000, "").await;
    }
    fixture.network.isolate("n2");
    fixture.check(2_100, "2 Unresponsive").await;
}

/// Waits for each change notification, to measure the exact time of detection.
#[tokio::test(start_paused = true)]
async fn detection_takes_at_most_the_session_timeout() {
    for offset in (0..500).step_by(60) {
        let mut fixture = fixture();
        let broker = fixture.broker(2).await;
        fixture.watch(&[2]);
        fixture.check(5_000 + offset, "").await;
        broker.is_paused.store(true, Ordering::Relaxed);
        let start = Instant::now();
        while fixture.liveness.failed_brokers().is_empty() {
            fixture.liveness.changed().await;
        }
        let elapsed = start.elapsed().as_millis();
        assert!((1_500..=2_010).contains(&elapsed), "{elapsed} ms");
        assert_eq!(fixture.liveness.failed_brokers()[0].kind, BrokerFailureKind::Unresponsive);
    }
}

#[tokio::test(start_paused = true)]
async fn local_stall_fails_no_broker() {
    let mut fixture = fixture();
    fixture.broker(2).await;
    fixture.watch(&[2]);
    fixture.check(5_000, "").await;
    for stall in [1, 3, 60] {
        advance(Duration::from_secs(stall)).await;
        fixture.check(0, "").await;
        fixture.check(700, "").await;
    }
}

#[tokio::test(start_paused = true)]
async fn partitioned_controller_reports_no_broker() {
    let mut fixture = fixture();
    for id in [LOCAL_NODE, 2, 3] {
        fixture.broker(id).await;
    }
    fixture.watch(&[LOCAL_NODE, 2, 3]);
    fixture.check(5_000, "").await;
    fixture.network.isolate("n2");
    fixture.check(2_500, "2 Unresponsive").await;
    fixture.network.isolate("n3");
    fixture.check(2_500, "").await;
    fixture.network.heal("n3");
    fixture.check(2_000, "2 Unresponsive").await;
}

#[tokio::test(start_paused = true)]
async fn newly_active_controller_uses_earlier_probe_results() {
    let mut fixture = fixture();
    let broker = fixture.broker(2).await;
    fixture.watch(&[2]);
    fixture.check(5_000, "").await;
    broker.is_paused.store(true, Ordering::Relaxed);
    fixture.check(2_100, "2 Unresponsive").await;
    fixture.liveness.on_activation();
    fixture.watch(&[2]);
    fixture.liveness.changed().await;
    fixture.check(0, "2 Unresponsive").await;
}

#[tokio::test(start_paused = true)]
async fn broker_that_died_before_activation_is_detected() {
    let mut fixture = fixture();
    fixture.network.host("n2");
    fixture.liveness.on_activation();
    fixture.watch(&[2]);
    fixture.check(10, "2 Dead").await;
}

#[tokio::test(start_paused = true)]
async fn heartbeating_broker_with_a_refusing_port_is_not_failed() {
    let mut fixture = fixture();
    fixture.network.host("n2");
    fixture.liveness.on_activation();
    fixture.liveness.contacted(NodeId::new(2));
    fixture.watch(&[2]);
    fixture.check(30_000, "").await;
}

#[tokio::test(start_paused = true)]
async fn broker_that_never_responded_is_not_failed() {
    let mut fixture = fixture();
    let broker = fixture.broker(2).await;
    broker.is_paused.store(true, Ordering::Relaxed);
    fixture.watch(&[2]);
    fixture.check(60_000, "").await;
}
