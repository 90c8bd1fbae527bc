//! Tests that observers of a three-voter quorum stay consistent through node failures.

mod foreign_leaders;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use disk::{Crash, MemDisk};
use model::{LeaderEpoch, NodeId, Offset, Uuid};
use net::pipe::PipeNetwork;
use net::{Faults, SystemClock};

use super::controllers::ControllerSelector;
use super::{ControllerSource, Observer, ObserverOptions};
use crate::options::{Blocking, QuorumTuning};
use crate::testbed::faults::{LogFault, copies};
use crate::testbed::{RecordingStateMachine, THREE, TestQuorum, run, small};
use crate::voters::Voters;

/// An observer's disk and configuration, which survive restarts.
struct TestObserver {
    disk: MemDisk,
    network: PipeNetwork,
    controllers: ControllerSource,
    tuning: QuorumTuning,
}

impl TestObserver {
    fn for_cluster(cluster: &TestQuorum, controllers: ControllerSource) -> Self {
        let (network, tuning) = (cluster.nodes[0].network.clone(), cluster.nodes[0].tuning.clone());
        Self { disk: MemDisk::new(), network, controllers, tuning }
    }

    fn options(&self) -> ObserverOptions {
        ObserverOptions {
            node: NodeId::new(9),
            is_anonymous: false,
            directory: Uuid::from_u128(9),
            cluster: Uuid::from_u128(77).into(),
            log_dir: PathBuf::from("/data"),
            controllers: self.controllers.clone(),
            listener: "CONTROLLER".to_owned(),
            disk: Arc::new(self.disk.clone()),
            network: Arc::new(self.network.host("n9")),
            clock: Arc::new(SystemClock::new()),
            blocking: Blocking::Inline,
            faults: Faults::default(),
            tuning: self.tuning.clone(),
        }
    }

    async fn start(&self) -> (Observer, RecordingStateMachine) {
        let machine = RecordingStateMachine::default();
        (Observer::open(self.options(), machine.clone()).await.expect("opens"), machine)
    }
}

async fn wait_applied(observer: &Observer, offset: Offset) {
    let mut status = observer.status();
    let applied = status.wait_for(|status| status.high_watermark > offset);
    let applied = tokio::time::timeout(Duration::from_secs(30), applied).await;
    applied.expect("catches up within 30 s").expect("runs");
}

fn bootstrap() -> ControllerSource {
    ControllerSource::Bootstrap((1..=3).map(|id| (format!("n{id}"), 9093)).collect())
}

#[test]
fn leaderless_epoch_does_not_block_the_next_leader() {
    let (disk, network) = (MemDisk::new(), PipeNetwork::new());
    let observer_node =
        TestObserver { disk, network, controllers: bootstrap(), tuning: QuorumTuning::default() };
    let mut controllers = ControllerSelector::new(&observer_node.options());
    let mut report = |leader: Option<i32>, epoch| {
        controllers.update_leader(leader.map(NodeId::new), LeaderEpoch::new(epoch));
        let (leader, epoch) = controllers.leader_and_epoch();
        (leader.map(NodeId::get), epoch.get())
    };
    assert_eq!(report(Some(1), 7), (Some(1), 7));
    // A candidate that loses its disk before it receives any vote.
    assert_eq!(report(None, 11), (None, 7));
    assert_eq!(report(Some(2), 8), (Some(2), 8));
    assert_eq!(report(Some(1), 7), (Some(2), 8), "a stale leader is ignored");
}

#[test]
fn observer_advances_the_epoch_of_a_former_voter() {
    run(async {
        let mut cluster = TestQuorum::start(QuorumTuning::default()).await;
        let node = TestObserver::for_cluster(&cluster, bootstrap());
        let dir = crate::format::log_dir(&node.options().log_dir);
        disk::Disk::create_dir_all(&node.disk, &dir).expect("memory");
        crate::store::advance_epoch(&node.disk, &dir, LeaderEpoch::new(1)).expect("memory");
        let (observer, _) = node.start().await;
        let (first, _) = cluster.leader().await;
        cluster.kill(first).await;
        wait_applied(&observer, cluster.append(1).await).await;
        let (_, epoch) = cluster.leader().await;
        let vote = disk::read_file(&node.disk, &dir.join("quorum-state"), 1 << 10).expect("memory");
        assert!(epoch.get() > 1 && String::from_utf8_lossy(&vote).contains(&format!("Epoch\":{epoch},")));
    });
}

#[test]
fn observer_survives_leader_failures_and_restarts() {
    run(async {
        let mut cluster = TestQuorum::start(QuorumTuning::default()).await;
        let observer_node = TestObserver::for_cluster(&cluster, bootstrap());
        let (mut observer, mut machine) = observer_node.start().await;
        let mut written = Vec::new();
        for round in 0..4 {
            for number in 0..5 {
                let last = cluster.append(round * 10 + number).await;
                written.push(round * 10 + number);
                if number == 4 {
                    wait_applied(&observer, last).await;
                }
            }
            assert_eq!(machine.ids(), written);
            let (leader, _) = cluster.leader().await;
            cluster.kill(leader).await;
            if round % 2 == 0 {
                observer.shutdown().await;
                observer_node.disk.crash(Crash::Power);
                (observer, machine) = observer_node.start().await;
            }
            cluster.leader().await;
            cluster.start_node(leader).await;
        }
        let last = cluster.append(99).await;
        written.push(99);
        wait_applied(&observer, last).await;
        assert_eq!(machine.ids(), written);
        let leader = observer.status().borrow().leader;
        assert_eq!(leader.map(NodeId::get), Some(cluster.leader().await.0 as i32 + 1));
    });
}

#[test]
fn late_observer_fetches_a_snapshot_and_writes_its_own() {
    run(async {
        let cluster = TestQuorum::start(small()).await;
        for number in 0..100 {
            cluster.append(number).await;
        }
        let voters = Voters::parse_static(THREE, "CONTROLLER").expect("well formed");
        let observer_node = TestObserver::for_cluster(&cluster, ControllerSource::Static(voters));
        let (observer, machine) = observer_node.start().await;
        let mut last = Offset::ZERO;
        for number in 100..160 {
            last = cluster.append(number).await;
        }
        wait_applied(&observer, last).await;
        assert_eq!(machine.ids(), (0..160).collect::<Vec<i64>>());
        assert!(observer.status().borrow().log_start > Offset::ZERO);
        observer.shutdown().await;
        let (observer, machine) = observer_node.start().await;
        let last = cluster.append(160).await;
        wait_applied(&observer, last).await;
        assert_eq!(machine.ids(), (0..=160).collect::<Vec<i64>>());
    });
}

#[test]
fn observer_is_caught_up_only_as_of_its_last_complete_fetch() {
    run(async {
        let mut cluster = TestQuorum::start(QuorumTuning::default()).await;
        let node = TestObserver::for_cluster(&cluster, bootstrap());
        let (observer, _) = node.start().await;
        wait_applied(&observer, cluster.append(1).await).await;
        let idle_since = tokio::time::Instant::now();
        tokio::time::sleep(Duration::from_secs(3)).await;
        assert!(observer.caught_up_at() > Some(idle_since));
        for index in 0..3 {
            cluster.kill(index).await;
        }
        let killed_at = tokio::time::Instant::now();
        tokio::time::sleep(Duration::from_secs(3)).await;
        assert!(observer.caught_up_at() <= Some(killed_at));
    });
}

#[test]
fn observer_sets_damaged_files_aside_and_continues() {
    let stopped = LogFault::COMMON.map(|fault| (fault, false));
    let running =
        [LogFault::EPOCH, LogFault::SegmentsMissing, LogFault::SnapshotsFlipped].map(|it| (it, true));
    for (fault, is_running) in stopped.into_iter().chain(running) {
        run(async {
            let cluster = TestQuorum::start(small()).await;
            let node = TestObserver::for_cluster(&cluster, bootstrap());
            let (observer, _) = node.start().await;
            for number in 0..100 {
                wait_applied(&observer, cluster.append(number).await).await;
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
            fault.apply(&node.disk);
            if is_running {
                tokio::time::sleep(crate::damage::VERIFY_INTERVAL + Duration::from_secs(5)).await;
                assert_eq!((copies(&node.disk).len(), observer.current().failure), (1, None), "{fault:?}");
            }
            observer.shutdown().await;
            let (observer, machine) = node.start().await;
            wait_applied(&observer, cluster.append(100).await).await;
            assert_eq!(machine.ids(), (0..=100).collect::<Vec<i64>>(), "{fault:?}");
            assert_eq!(copies(&node.disk).len(), 1, "{fault:?}");
        });
    }
}
