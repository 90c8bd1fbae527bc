//! Fault tests for quorums of one and three voters.

mod damage;
mod health;
mod lost_disks;
mod standalone;
mod voters;

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use disk::{Crash, Disk, MemDisk};
use model::{LeaderEpoch, NodeId, Offset, Uuid};
use net::pipe::PipeNetwork;

use super::Quorum;
use crate::options::QuorumTuning;
use crate::testbed::{
    RecordingStateMachine, RunningQuorumNode, TestQuorum, TestQuorumNode, checkpoints, copy_of, record, run,
    small, until_ready,
};

#[test]
fn single_node_recovers_its_log_after_a_crash() {
    run(async {
        let network = PipeNetwork::new();
        let mut node = TestQuorumNode::new(1, "1@n1:9093", &network);
        let running = node.start().await;
        let epoch = until_ready(&running.quorum).await;
        for number in 0..10 {
            let offset = running.quorum.append(epoch, None, vec![record(number), record(number + 100)]).await;
            // Two voter records and one leader change precede the records.
            assert_eq!(offset, Ok(Offset::new(4 + 2 * number)));
        }
        let seen = running.machine.ids();
        assert_eq!(seen.len(), 20);
        node.kill(running).await;
        let running = node.start().await;
        let epoch = until_ready(&running.quorum).await;
        assert_eq!((running.machine.ids(), epoch.get()), (seen, 2));
    });
}

#[test]
fn append_in_wrong_epoch_reports_the_leader() {
    run(async {
        let network = PipeNetwork::new();
        let mut node = TestQuorumNode::new(1, "1@n1:9093", &network);
        let running = node.start().await;
        let epoch = until_ready(&running.quorum).await;
        let response = running.quorum.append(epoch.next(), None, vec![record(1)]).await;
        let leader = Some(NodeId::new(1));
        assert_eq!(response, Err(super::AppendError::NotLeader { leader, epoch }));
    });
}

#[test]
fn append_with_wrong_base_offset_is_rejected() {
    run(async {
        let network = PipeNetwork::new();
        let mut node = TestQuorumNode::new(1, "1@n1:9093", &network);
        let running = node.start().await;
        let epoch = until_ready(&running.quorum).await;
        let first = running.quorum.append(epoch, None, vec![record(1), record(2)]).await.expect("appends");
        let (missed, here) = (first.plus(3), first.next());
        let displaced = running.quorum.append(epoch, Some(missed), vec![record(3)]).await;
        assert_eq!(displaced, Err(super::AppendError::OffsetMismatch { expected: missed, got: here }));
        let end = running.quorum.status().borrow().log_end;
        let last = running.quorum.append(epoch, Some(end), vec![record(4), record(5)]).await;
        assert_eq!(last, Ok(end.next()));
        assert_eq!(running.machine.ids(), [1, 2, 4, 5]);
        node.kill(running).await;
        let running = node.start().await;
        until_ready(&running.quorum).await;
        assert_eq!(running.machine.ids(), [1, 2, 4, 5], "the same after a restart");
    });
}

#[test]
fn three_nodes_agree_while_each_dies_in_turn() {
    run(async {
        let mut cluster = TestQuorum::start(QuorumTuning::default()).await;
        let mut written = Vec::new();
        for round in 0..6 {
            let (leader, _) = cluster.leader().await;
            let victim = if round % 2 == 0 { leader } else { (leader + 1) % 3 };
            for number in 0..5 {
                cluster.append(round * 100 + number).await;
                written.push(round * 100 + number);
            }
            cluster.kill(victim).await;
            cluster.append(round * 100 + 50).await;
            written.push(round * 100 + 50);
            cluster.start_node(victim).await;
        }
        let last = cluster.append(1000).await;
        written.push(1000);
        cluster.wait_applied(last).await;
        cluster.check_equal(&written);
    });
}

#[test]
fn a_killed_leader_is_replaced_within_half_a_second() {
    run(async {
        let mut cluster = TestQuorum::start(QuorumTuning::default()).await;
        for _ in 0..5 {
            let last = cluster.append(1).await;
            cluster.wait_applied(last).await;
            let (leader, epoch) = cluster.leader().await;
            let killed = tokio::time::Instant::now();
            cluster.kill(leader).await;
            let (next, next_epoch) = cluster.leader().await;
            let took = killed.elapsed();
            assert!(next != leader && next_epoch > epoch && took < Duration::from_millis(500), "{took:?}");
            cluster.start_node(leader).await;
        }
    });
}

#[test]
fn lagging_follower_installs_a_snapshot_and_the_tail() {
    run(async {
        let mut cluster = TestQuorum::start(small()).await;
        cluster.append(0).await;
        let (leader, _) = cluster.leader().await;
        let offline = (leader + 1) % 3;
        cluster.kill(offline).await;
        for number in 1..100 {
            cluster.append(number).await;
        }
        // A voter that is down does not keep the leader from purging its log.
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert!(
            cluster.running[leader].as_ref().expect("up").quorum.status().borrow().log_start
                > Offset::new(50)
        );
        cluster.start_node(offline).await;
        let last = cluster.append(100).await;
        cluster.wait_applied(last).await;
        let written: Vec<i64> = (0..=100).collect();
        cluster.check_equal(&written);
        for node in &cluster.nodes {
            assert!((1..=2).contains(&checkpoints(node).len()), "{:?}", checkpoints(node));
        }
        // The log before the older snapshot is deleted; all nodes restart from a snapshot and the tail.
        for at in 0..3 {
            assert!(
                cluster.running[at].as_ref().expect("up").quorum.status().borrow().log_start > Offset::ZERO
            );
            cluster.kill(at).await;
        }
        for at in 0..3 {
            cluster.start_node(at).await;
        }
        let last = cluster.append(101).await;
        cluster.wait_applied(last).await;
        cluster.check_equal(&(0..=101).collect::<Vec<i64>>());
    });
}

#[test]
fn corrupt_snapshot_falls_back_to_the_older_one_and_missing_ones_fail_startup() {
    run(async {
        let network = PipeNetwork::new();
        let mut node = TestQuorumNode { tuning: small(), ..TestQuorumNode::new(1, "1@n1:9093", &network) };
        let running = node.start().await;
        let epoch = until_ready(&running.quorum).await;
        for number in 0..100 {
            running.quorum.append(epoch, None, vec![record(number)]).await.expect("appends");
        }
        node.kill(running).await;
        let dir = Path::new("/data/__cluster_metadata-0");
        let names = checkpoints(&node);
        assert_eq!(names.len(), 2);
        node.disk.flip(&dir.join(&names[1]), 150, 4).expect("there is such a byte");
        let running = node.start().await;
        until_ready(&running.quorum).await;
        assert_eq!(running.machine.ids(), (0..100).collect::<Vec<i64>>());
        node.kill(running).await;
        for name in checkpoints(&node) {
            node.disk.remove_file(&dir.join(name)).expect("it is there");
        }
        let error = Quorum::open(node.options(), RecordingStateMachine::default())
            .await
            .err()
            .expect("refused")
            .to_string();
        assert!(error.contains("no readable snapshot") && error.contains("kastle quorum recover"), "{error}");
    });
}

#[test]
fn a_leader_that_resigns_hands_over_without_an_election_timeout() {
    run(async {
        let cluster = TestQuorum::start(QuorumTuning::default()).await;
        let last = cluster.append(1).await;
        cluster.wait_applied(last).await;
        let (leader, epoch) = cluster.leader().await;
        let started = tokio::time::Instant::now();
        cluster.running[leader].as_ref().expect("up").quorum.resign().await;
        let (next, next_epoch) = cluster.leader().await;
        assert!(next != leader && next_epoch > epoch);
        assert!(started.elapsed() < Duration::from_millis(300), "{:?}", started.elapsed());
    });
}

/// Regression test for simulation seed 33: a controller that had resigned without a successor became active
/// again and again in the same epoch.
#[test]
fn resigned_leader_is_not_ready_even_without_a_successor() {
    run(async {
        let cluster = TestQuorum::start(QuorumTuning::default()).await;
        let last = cluster.append(1).await;
        cluster.wait_applied(last).await;
        let (leader, epoch) = cluster.leader().await;
        cluster.nodes[leader].network.isolate(&format!("n{}", leader + 1));
        let quorum = cluster.running[leader].as_ref().expect("up").quorum.clone();
        quorum.resign().await;
        let status = quorum.status().borrow().clone();
        assert_eq!((status.epoch, status.is_leader_ready), (epoch, false));
        let rejected = quorum.append(epoch, None, vec![record(2)]).await;
        assert!(matches!(rejected, Err(super::AppendError::NotLeader { .. })), "{rejected:?}");
    });
}

#[test]
fn without_a_majority_an_append_ends_at_its_deadline() {
    run(async {
        let mut cluster = TestQuorum::start(QuorumTuning::default()).await;
        cluster.append(1).await;
        let (leader, epoch) = cluster.leader().await;
        cluster.kill((leader + 1) % 3).await;
        cluster.kill((leader + 2) % 3).await;
        let quorum = &cluster.running[leader].as_ref().expect("up").quorum;
        let started = tokio::time::Instant::now();
        let response = quorum.append(epoch, None, vec![record(2)]).await;
        assert!(matches!(response, Err(super::AppendError::TimedOut { .. })), "{response:?}");
        assert!(started.elapsed() < Duration::from_secs(11));
    });
}

#[test]
fn observers_read_what_is_committed_and_are_described() {
    run(async {
        let cluster = TestQuorum::start(QuorumTuning::default()).await;
        let last = cluster.append(1).await;
        cluster.wait_applied(last).await;
        let (leader, epoch) = cluster.leader().await;
        let quorum = &cluster.running[leader].as_ref().expect("up").quorum;
        let from = |offset, fetched: Option<i32>| super::MetadataReadParams {
            offset: Offset::new(offset),
            last_fetched_epoch: fetched.map(LeaderEpoch::new),
            current_leader_epoch: None,
            bytes_max: 1 << 20,
            replica: Some((NodeId::new(9), Uuid::from_u128(9))),
        };
        let read = quorum.read(&from(0, None)).expect("this node leads");
        let super::ReadOutcome::Batches(bytes) = read.outcome else { panic!("{read:?}") };
        let batches = records::batch::Batches::new(&bytes)
            .map(|batch| batch.expect("well formed").header.next_offset());
        assert_eq!(batches.last(), Some(read.high_watermark));
        let diverging = quorum.read(&from(2, Some(epoch.get() + 7))).expect("this node leads").outcome;
        assert!(matches!(diverging, super::ReadOutcome::Diverging { .. }), "{diverging:?}");
        let end = quorum.read(&from(last.get() + 1, Some(epoch.get()))).expect("this node leads").outcome;
        assert_eq!(end, super::ReadOutcome::Batches(Bytes::new()));
        let described = quorum.describe().await.expect("this node leads");
        assert_eq!(
            described.voters.iter().map(|voter| voter.log_end).collect::<Vec<_>>(),
            vec![Some(last.next()); 3]
        );
        assert_eq!((described.observers.len(), described.observers[0].log_end), (1, Some(last.next())));
        let other = &cluster.running[(leader + 1) % 3].as_ref().expect("up").quorum;
        let rejected = other.read(&from(0, None)).expect_err("it follows");
        assert_eq!(rejected.code(), model::ErrorCode::NotLeaderOrFollower);
    });
}

/// Appends until the disk stops. Returns the number of acknowledged records.
async fn append_until_the_disk_stops(node: &mut TestQuorumNode) -> i64 {
    let Ok(quorum) = Quorum::open(node.options(), RecordingStateMachine::default()).await else { return 0 };
    let mut status = quorum.status();
    let ready = status.wait_for(|status| status.is_leader_ready || status.failure.is_some()).await;
    let Ok(epoch) = ready.map(|status| status.epoch) else { return 0 };
    let mut acknowledged = 0;
    while acknowledged < 60 && quorum.append(epoch, None, vec![record(acknowledged)]).await.is_ok() {
        acknowledged += 1;
    }
    quorum.shutdown().await;
    acknowledged
}

/// Stops the disk after every possible number of operations while the node votes, appends, snapshots and
/// purges. After the power loss, the next start must have every acknowledged record.
#[test]
fn power_loss_at_any_step_loses_no_acknowledged_record() {
    run(async {
        let mut finished = false;
        for stop in 0.. {
            if finished {
                assert!(stop > 100, "the run had too few steps to be meaningful");
                return;
            }
            let network = PipeNetwork::new();
            let mut node =
                TestQuorumNode { tuning: small(), ..TestQuorumNode::new(1, "1@n1:9093", &network) };
            for dir in ["/data", "/"] {
                node.disk.create_dir_all(Path::new(dir)).expect("memory");
                node.disk.sync_dir(Path::new(dir)).expect("memory");
            }
            node.disk.stop_after(stop);
            let acknowledged = append_until_the_disk_stops(&mut node).await;
            finished = acknowledged == 60;
            let torn = usize::try_from(stop % 97).expect("small");
            node.disk.crash(if stop % 2 == 0 { Crash::Power } else { Crash::TornPower { keep: torn } });
            let running = node.start().await;
            until_ready(&running.quorum).await;
            let seen = running.machine.ids();
            let expected: Vec<i64> = (0..seen.len() as i64).collect();
            assert_eq!(seen, expected, "stop {stop}");
            assert!(seen.len() as i64 >= acknowledged, "stop {stop}: {} of {acknowledged}", seen.len());
            node.kill(running).await;
        }
    });
}

/// Starts `node` on a disk that stops after `stop` operations, waits until it has applied `last` or failed,
/// and ends it with `crash`. Returns whether the disk stopped.
async fn follow_until_the_disk_stops(
    node: &mut TestQuorumNode,
    stop: u64,
    crash: Crash,
    last: Offset,
) -> bool {
    node.disk.stop_after(stop);
    let mut is_over = true;
    if let Ok(running) = node.try_start().await {
        let mut status = running.quorum.status();
        let over = status.wait_for(|status| status.high_watermark > last || status.failure.is_some());
        let over = tokio::time::timeout(Duration::from_secs(30), over).await;
        // A follower that cannot store the leader's snapshot returns an error, and the leader keeps retrying.
        is_over = over.is_ok();
        node.end(running).await;
    }
    let stopped = node.disk.create_dir_all(Path::new("/probe")).is_err();
    assert!(is_over || stopped, "it did not catch up within 30 s");
    node.disk.crash(crash);
    stopped
}

/// Returns the disks of three nodes, the last of which was down while the others wrote and purged, and the
/// written records.
async fn disks_with_lagging_follower() -> (Vec<MemDisk>, Vec<i64>) {
    let mut cluster = TestQuorum::start(small()).await;
    let last = cluster.append(0).await;
    cluster.wait_applied(last).await;
    cluster.kill(2).await;
    let mut written = vec![0];
    for round in 1..10 {
        for number in round * 100..round * 100 + 40 {
            cluster.append(number).await;
            written.push(number);
        }
        let purged =
            |running: &RunningQuorumNode| running.quorum.status().borrow().log_start > Offset::new(20);
        if cluster.up().all(purged) {
            cluster.kill(0).await;
            cluster.kill(1).await;
            return (cluster.nodes.iter().map(|node| copy_of(&node.disk)).collect(), written);
        }
        // The leader purges between two attempts to reach the dead follower.
        tokio::time::sleep(Duration::from_secs(2)).await;
    }
    panic!("the log was never purged");
}

/// A lagging follower installs the leader's snapshot, and its disk stops after every possible number of
/// operations. After the power loss, it must converge with the others.
#[test]
fn power_loss_at_any_step_of_snapshot_install_converges() {
    run(async {
        let (disks, mut written) = disks_with_lagging_follower().await;
        written.push(-1);
        let torn = |keep| Crash::TornPower { keep };
        for crashes in [[Crash::Power; 3], [torn(20), torn(usize::MAX), Crash::Process]] {
            let mut stop = 0;
            loop {
                let mut cluster = TestQuorum::from_disks(&disks, small());
                cluster.start_node(0).await;
                cluster.start_node(1).await;
                let last = cluster.append(-1).await;
                let crash = crashes[usize::try_from(stop % 3).expect("small")];
                let stopped = follow_until_the_disk_stops(&mut cluster.nodes[2], stop, crash, last).await;
                cluster.start_node(2).await;
                cluster.wait_applied(last).await;
                cluster.check_equal(&written);
                let log_start = cluster.running[2].as_ref().expect("up").quorum.status().borrow().log_start;
                assert!(
                    log_start > Offset::new(20),
                    "stop {stop} {crash:?}: it caught up without a snapshot"
                );
                for at in 0..3 {
                    cluster.kill(at).await;
                }
                if !stopped {
                    break;
                }
                stop += 1;
            }
            assert!(stop > 20, "{crashes:?}: {stop} steps are too few for a snapshot");
        }
    });
}

#[test]
fn commit_of_a_later_epoch_than_the_sender_is_rejected() {
    use private_rpc::quorum::{AppendRequest, AppendResponse, LogId, Vote};
    use prost::Message;
    run(async {
        let cluster = TestQuorum::start(QuorumTuning::default()).await;
        let last = cluster.append(0).await;
        cluster.wait_applied(last).await;
        let (at, epoch) = cluster.leader().await;
        let quorum = |at: usize| &cluster.running[at % 3].as_ref().expect("up").quorum;
        let (leader, follower) = (quorum(at), quorum(at + 1));
        for (ahead, is_rejected) in [(0, false), (1, true)] {
            let request = AppendRequest {
                route: Some(leader.shared.peers.route_to(follower.node(), None)),
                vote: Some(Vote { epoch: epoch.get(), node: leader.node().get(), elected: true }),
                committed: Some(LogId { epoch: epoch.get() + ahead, index: 1 }),
                ..Default::default()
            };
            let body =
                follower.handle_rpc(wire::api::quorum::APPEND_ENTRIES, request.encode_to_vec().into()).await;
            let response = AppendResponse::decode(&body.expect("it runs")[..]).expect("a response");
            assert_eq!(response.refusal.is_some(), is_rejected);
        }
    });
}

#[test]
fn random_requests_do_not_stop_the_quorum() {
    run(async {
        let network = PipeNetwork::new();
        let mut node = TestQuorumNode::new(1, "1@n1:9093", &network);
        let running = node.start().await;
        let epoch = until_ready(&running.quorum).await;
        fastrand::seed(7);
        for round in 0..2_000 {
            let key = 20_000 + round % 5;
            let body: Vec<u8> = (0..fastrand::usize(..200)).map(|_| fastrand::u8(..)).collect();
            running.quorum.handle_rpc(key, body.into()).await.expect("it runs");
        }
        assert!(running.quorum.append(epoch, None, vec![record(1)]).await.is_ok());
        node.kill(running).await;
    });
}

#[test]
fn partitioned_leader_is_replaced_and_steps_down_on_return() {
    run(async {
        let cluster = TestQuorum::start(QuorumTuning::default()).await;
        let last = cluster.append(1).await;
        cluster.wait_applied(last).await;
        let (old, old_epoch) = cluster.leader().await;
        let network = cluster.nodes[old].network.clone();
        network.isolate(&format!("n{}", old + 1));
        let lost = cluster.running[old].as_ref().expect("up").quorum.clone();
        let waiting =
            tokio::task::spawn_local(async move { lost.append(old_epoch, None, vec![record(2)]).await });
        let others = [(old + 1) % 3, (old + 2) % 3];
        let deadline = tokio::time::Instant::now() + Duration::from_secs(10);
        let new = loop {
            assert!(tokio::time::Instant::now() < deadline, "no new leader was elected");
            tokio::time::sleep(Duration::from_millis(10)).await;
            let leads = |at: &&usize| {
                cluster.running[**at].as_ref().expect("up").quorum.status().borrow().is_leader_ready
            };
            if let Some(new) = others.iter().find(leads) {
                break *new;
            }
        };
        let quorum = &cluster.running[new].as_ref().expect("up").quorum;
        let epoch = quorum.status().borrow().epoch;
        assert!(epoch > old_epoch);
        let last = quorum.append(epoch, None, vec![record(3)]).await.expect("two of three are a majority");
        network.heal(&format!("n{}", old + 1));
        cluster.wait_applied(last).await;
        cluster.check_equal(&[1, 3]);
        let unacknowledged = waiting.await.expect("it ends");
        assert!(unacknowledged.is_err(), "{unacknowledged:?}");
    });
}

#[test]
fn partitioned_follower_causes_no_election_on_return() {
    run(async {
        let cluster = TestQuorum::start(QuorumTuning::default()).await;
        let last = cluster.append(1).await;
        cluster.wait_applied(last).await;
        let (leader, epoch) = cluster.leader().await;
        let offline = (leader + 1) % 3;
        let network = cluster.nodes[offline].network.clone();
        network.isolate(&format!("n{}", offline + 1));
        tokio::time::sleep(Duration::from_secs(30)).await;
        network.heal(&format!("n{}", offline + 1));
        let last = cluster.append(2).await;
        cluster.wait_applied(last).await;
        assert_eq!(cluster.leader().await, (leader, epoch));
        cluster.check_equal(&[1, 2]);
    });
}

#[test]
fn follower_stops_and_reports_a_disk_failure() {
    run(async {
        for delay in 0..60 {
            let cluster = TestQuorum::start(small()).await;
            let last = cluster.append(0).await;
            cluster.wait_applied(last).await;
            let (leader, epoch) = cluster.leader().await;
            let follower = (leader + 1) % 3;
            let quorum = cluster.running[follower].as_ref().expect("up").quorum.clone();
            let leading = cluster.running[leader].as_ref().expect("up").quorum.clone();
            // Append concurrently, so that the others commit some records before this follower syncs them.
            let appending = (1..20).map(|number| {
                let leading = leading.clone();
                tokio::task::spawn_local(
                    async move { leading.append(epoch, None, vec![record(number)]).await },
                )
            });
            let appending: Vec<_> = appending.collect();
            for _ in 0..delay {
                tokio::task::yield_now().await;
            }
            cluster.nodes[follower].disk.fail_next_sync();
            for append in appending {
                append.await.expect("it ends").expect("two of three are a majority");
            }
            cluster.append(20).await;
            let stopped = tokio::time::timeout(Duration::from_secs(10), quorum.stopped()).await;
            stopped.expect("the quorum stops after a failed sync");
            let failure = quorum.status().borrow().failure.clone();
            assert!(failure.is_some(), "after {delay} steps: the failure was not reported");
            for running in cluster.up() {
                running.quorum.shutdown().await;
            }
        }
    });
}
