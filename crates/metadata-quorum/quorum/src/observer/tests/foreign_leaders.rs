//! Tests an observer whose only controller is temporarily replaced by one with a different history.

use std::path::Path;
use std::time::Duration;

use disk::{Crash, Disk, MemDisk};
use model::{Offset, Uuid};
use net::pipe::PipeNetwork;
use record_schemas::metadata::{MetadataRecord, TopicRecord};
use tokio::time::sleep;

use super::{TestObserver, wait_applied};
use crate::observer::ControllerSource;
use crate::options::QuorumTuning;
use crate::testbed::{RunningQuorumNode, TestQuorumNode, copy_of, record, run, small, until_ready};

const LONG: Duration = Duration::from_secs(10);

/// The controller with a different history.
#[derive(Clone, Copy, Debug)]
struct ForeignController {
    /// Whether it starts from a backup of the real controller rather than an empty disk.
    is_restored: bool,
    /// The number of starts, each of which bumps the epoch. The real controller is in epoch 2.
    starts: u32,
    /// The number of records. The real controller has 10 before the backup and 10 after it.
    records: i64,
    takes_snapshots: bool,
}

/// The event on the observer before the foreign controller starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ObserverEvent {
    Runs,
    Restarts,
    LosesPower,
    /// It has no `last-committed` file.
    IsUpgraded,
}

async fn write(running: &RunningQuorumNode, records: impl IntoIterator<Item = MetadataRecord>) -> Offset {
    let (epoch, mut last) = (until_ready(&running.quorum).await, Offset::ZERO);
    for record in records {
        last = running.quorum.append(epoch, None, vec![record]).await.expect("it is the only voter");
    }
    last
}

fn topic(id: u128) -> MetadataRecord {
    MetadataRecord::Topic(TopicRecord {
        name: "orders".to_owned(),
        topic_id: Uuid::from_u128(id),
        origin: None,
    })
}

async fn start_foreign_controller(
    node: &mut TestQuorumNode,
    foreign: ForeignController,
) -> RunningQuorumNode {
    // Batches differ by their wall-clock timestamps, which the test does not pause.
    std::thread::sleep(Duration::from_millis(2));
    node.tuning = if foreign.takes_snapshots { small() } else { QuorumTuning::default() };
    for _ in 1..foreign.starts {
        let running = node.start().await;
        until_ready(&running.quorum).await;
        node.end(running).await;
    }
    let running = node.start().await;
    write(&running, [topic(2)].into_iter().chain((0..foreign.records).map(|it| record(1_000 + it)))).await;
    running
}

async fn check(foreign: ForeignController, event: ObserverEvent) {
    let (network, case) = (PipeNetwork::new(), format!("{foreign:?}, {event:?}"));
    let mut node = TestQuorumNode::new(1, "1@n1:9093", &network);
    let running = node.start().await;
    write(&running, [topic(1)].into_iter().chain((0..10).map(record))).await;
    node.end(running).await;
    let backup = copy_of(&node.disk);
    let running = node.start().await;
    let controllers = ControllerSource::Bootstrap(vec![("n1".to_owned(), 9093)]);
    let observer_node = TestObserver {
        disk: MemDisk::new(),
        network: network.clone(),
        controllers,
        tuning: QuorumTuning::default(),
    };
    let (mut observer, mut machine) = observer_node.start().await;
    wait_applied(&observer, write(&running, (10..20).map(record)).await).await;
    node.end(running).await;
    if event != ObserverEvent::Runs {
        observer.shutdown().await;
    }
    match event {
        ObserverEvent::LosesPower => observer_node.disk.crash(Crash::Power),
        ObserverEvent::IsUpgraded => {
            observer_node
                .disk
                .remove_file(Path::new("/data/__cluster_metadata-0/last-committed"))
                .expect("it was written");
        }
        ObserverEvent::Runs | ObserverEvent::Restarts => {}
    }
    // Keep the observer disconnected until the foreign log has grown.
    sleep(Duration::from_secs(1)).await;
    network.isolate("n9");
    let real = std::mem::replace(&mut node.disk, if foreign.is_restored { backup } else { MemDisk::new() });
    let running = start_foreign_controller(&mut node, foreign).await;
    network.heal("n9");
    if event != ObserverEvent::Runs {
        (observer, machine) = observer_node.start().await;
    }
    let mut status = observer.status();
    let has_leader =
        tokio::time::timeout(LONG, status.wait_for(|status| status.leader.is_some())).await.is_ok();
    assert!(!has_leader && observer.current().failure.is_none(), "{case}: {:?}", observer.current());
    assert!(machine.ids().iter().all(|id| *id < 1_000), "{case}");
    node.end(running).await;
    (node.disk, node.tuning) = (real, QuorumTuning::default());
    let running = node.start().await;
    wait_applied(&observer, write(&running, [record(20)]).await).await;
    assert_eq!(machine.ids(), (-1..=20).collect::<Vec<i64>>(), "{case}");
    observer.shutdown().await;
    node.end(running).await;
}

#[test]
fn reformatted_controller_is_not_followed_at_any_epoch_or_offset() {
    run(async {
        for event in [
            ObserverEvent::Runs,
            ObserverEvent::Restarts,
            ObserverEvent::LosesPower,
            ObserverEvent::IsUpgraded,
        ] {
            for starts in [1, 2, 5] {
                for (records, takes_snapshots) in [(0, false), (40, false), (120, true)] {
                    check(ForeignController { is_restored: false, starts, records, takes_snapshots }, event)
                        .await;
                }
            }
        }
    });
}

#[test]
fn a_controller_that_was_restored_from_a_backup_is_not_followed() {
    run(async {
        for event in [ObserverEvent::Runs, ObserverEvent::Restarts] {
            for (starts, records) in [(1, 0), (1, 40), (4, 40)] {
                check(
                    ForeignController { is_restored: true, starts, records, takes_snapshots: false },
                    event,
                )
                .await;
            }
        }
    });
}

#[test]
fn a_leader_that_deleted_the_last_committed_batch_is_followed_through_its_snapshot() {
    run(async {
        let network = PipeNetwork::new();
        let mut node = TestQuorumNode { tuning: small(), ..TestQuorumNode::new(1, "1@n1:9093", &network) };
        let running = node.start().await;
        let controllers = ControllerSource::Bootstrap(vec![("n1".to_owned(), 9093)]);
        let observer_node =
            TestObserver { disk: MemDisk::new(), network, controllers, tuning: QuorumTuning::default() };
        let (observer, _) = observer_node.start().await;
        let seen = write(&running, [topic(1)]).await;
        wait_applied(&observer, seen).await;
        observer.shutdown().await;
        let last = write(&running, (0..120).map(record)).await;
        sleep(LONG).await;
        assert!(running.quorum.current().log_start > seen);
        let (observer, machine) = observer_node.start().await;
        wait_applied(&observer, last).await;
        assert_eq!(machine.ids(), (-1..120).collect::<Vec<i64>>());
    });
}
