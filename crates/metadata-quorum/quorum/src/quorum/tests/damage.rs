//! Tests the repair of a voter's damaged metadata log.

use std::path::Path;
use std::time::Duration;

use disk::Crash;
use model::Offset;
use net::pipe::PipeNetwork;
use tokio::time::{sleep, timeout};

use super::lost_disks;
use crate::damage::VERIFY_INTERVAL;
use crate::options::QuorumTuning;
use crate::quorum::{MetadataReadParams, Quorum};
use crate::recovery::MetadataLogCopy;
use crate::testbed::faults::{LogFault, copies};
use crate::testbed::{TestQuorum, TestQuorumNode, copy_of, record, run, small, until_ready};

/// Starts three voters that have each replicated `count` records one by one, so that all have the same files.
async fn cluster_with(tuning: QuorumTuning, is_dynamic: bool, count: i64) -> (TestQuorum, [usize; 3]) {
    let (cluster, roles) = lost_disks::cluster_with(tuning, is_dynamic, 1).await;
    for number in 1..count {
        cluster.wait_applied(cluster.append(number).await).await;
    }
    sleep(Duration::from_secs(1)).await;
    (cluster, roles)
}

fn quorum_at(cluster: &TestQuorum, at: usize) -> &Quorum {
    &cluster.running[at].as_ref().expect("it is up").quorum
}

/// Starts the voter, and checks that it has all `count` records and forms a majority with one other.
async fn check_rejoins(cluster: &mut TestQuorum, at: usize, count: i64) {
    cluster.start_node(at).await;
    cluster.wait_applied(cluster.append(count).await).await;
    cluster.wait_until_voting(at).await;
    cluster.kill((at + 1) % 3).await;
    cluster.wait_applied(cluster.append(count + 1).await).await;
    cluster.check_equal(&(0..count + 2).collect::<Vec<i64>>());
}

async fn check_refuses(node: &mut TestQuorumNode, reason: &str) {
    let before = node.disk.files();
    let error = node.try_start().await.err().expect("refused").to_string();
    assert!(error.contains(reason) && error.contains("kastle quorum recover"), "{error}");
    assert_eq!(node.disk.files(), before);
}

#[test]
fn damaged_voter_keeps_its_files_and_rejoins() {
    for fault in LogFault::COMMON.into_iter().chain([LogFault::SegmentsMissing, LogFault::VoteFlipped]) {
        for (role, is_dynamic) in [(0, false), (0, true), (1, false), (1, true)] {
            run(async {
                let (mut cluster, roles) = cluster_with(small(), is_dynamic, 100).await;
                let (at, disk) = (roles[role], cluster.nodes[roles[role]].disk.clone());
                // A power loss would discard the recovery point.
                let running = cluster.running[at].take().expect("it is up");
                cluster.nodes[at].end(running).await;
                fault.apply(&disk);
                let read = |dir: &Path| MetadataLogCopy::read(&disk, dir).expect("memory").log.records;
                let before = read(Path::new("/data"));
                check_rejoins(&mut cluster, at, 100).await;
                let kept: Vec<_> = copies(&disk).iter().map(|dir| read(dir)).collect();
                assert_eq!(kept, [before], "{fault:?}");
            });
        }
    }
}

/// The first voter was formatted as the only one, and the second as none.
#[test]
fn repair_keeps_the_vote_and_ignores_the_formatted_voters() {
    for at in 0..2 {
        run(async {
            let mut cluster = TestQuorum::with_three_voters(QuorumTuning::default()).await;
            cluster.wait_applied(cluster.append(0).await).await;
            let running = cluster.running[at].take().expect("it is up");
            let vote = running.quorum.store().inspect().vote;
            cluster.nodes[at].end(running).await;
            LogFault::PAYLOAD.apply(&cluster.nodes[at].disk);
            cluster.start_node(at).await;
            assert!(quorum_at(&cluster, at).is_catching_up());
            assert_eq!(quorum_at(&cluster, at).store().inspect().vote, vote);
            cluster.kill(at).await;
            check_rejoins(&mut cluster, at, 1).await;
        });
    }
}

#[test]
fn repair_survives_a_power_loss_at_any_step() {
    for steps in (0..100).step_by(3) {
        run(async {
            let (mut cluster, [_, at, _]) = cluster_with(small(), true, 60).await;
            cluster.kill(at).await;
            let node = &mut cluster.nodes[at];
            LogFault::PAYLOAD.apply(&node.disk);
            node.disk.stop_after(steps);
            if let Ok(running) = node.try_start().await {
                sleep(Duration::from_secs(1)).await;
                node.end(running).await;
            }
            node.disk.crash(Crash::Power);
            check_rejoins(&mut cluster, at, 60).await;
            assert!(!copies(&cluster.nodes[at].disk).is_empty());
        });
    }
}

#[test]
fn damaged_majority_refuses_to_start() {
    run(async {
        let (mut cluster, [_, first, second]) = cluster_with(small(), false, 100).await;
        for at in [first, second] {
            cluster.kill(at).await;
            LogFault::PAYLOAD.apply(&cluster.nodes[at].disk);
        }
        for at in [first, second] {
            check_refuses(&mut cluster.nodes[at], "Too few other voters").await;
            assert!(copies(&cluster.nodes[at].disk).is_empty());
        }
    });
}

#[test]
fn only_voter_reports_damage_keeps_running_and_refuses_to_start() {
    run(async {
        let mut node = TestQuorumNode::new(1, "1@n1:9093", &PipeNetwork::new());
        node.bootstrap.clear();
        let running = node.start().await;
        let epoch = until_ready(&running.quorum).await;
        LogFault::PAYLOAD.apply(&node.disk);
        sleep(VERIFY_INTERVAL + Duration::from_secs(1)).await;
        assert!(running.quorum.damage().is_some());
        running.quorum.append(epoch, None, vec![record(0)]).await.expect("it still leads");
        node.end(running).await;
        check_refuses(&mut node, "knows no other voter").await;
    });
}

/// A lower epoch in the leader change keeps the epochs in order.
#[test]
fn epoch_that_begins_without_a_leader_change_is_damage() {
    run(async {
        let mut node = TestQuorumNode::new(1, "1@n1:9093", &PipeNetwork::new());
        node.bootstrap.clear();
        let running = node.start().await;
        let epoch = until_ready(&running.quorum).await;
        let last = running.quorum.append(epoch, None, vec![record(0)]).await.expect("it leads");
        let first = running.quorum.read_log(Offset::ZERO, last, 1).expect("it is intact");
        node.end(running).await;
        LogFault::Flip(first.len() as u64 + 15, u8::try_from(epoch.get()).expect("small")).apply(&node.disk);
        check_refuses(&mut node, "without a leader change").await;
    });
}

#[test]
fn running_voter_stops_for_a_repair_only_when_the_others_are_a_majority() {
    for fault in [LogFault::EPOCH, LogFault::SnapshotsMissing, LogFault::VoteFlipped] {
        run(async {
            let (mut cluster, [_, at, other]) = cluster_with(small(), false, 100).await;
            cluster.kill(other).await;
            sleep(Duration::from_secs(1)).await;
            fault.apply(&cluster.nodes[at].disk);
            let quorum = quorum_at(&cluster, at).clone();
            assert!(timeout(VERIFY_INTERVAL, quorum.stopped()).await.is_err());
            assert!(quorum.damage().is_some(), "{fault:?}");
            assert_eq!(cluster.up().filter(|it| it.quorum.damage().is_some()).count(), 1);
            cluster.start_node(other).await;
            timeout(Duration::from_secs(30), quorum.stopped()).await.expect("it stops");
            cluster.kill(at).await;
            check_rejoins(&mut cluster, at, 100).await;
        });
    }
}

#[test]
fn leader_serves_no_flipped_epoch_and_stops_for_a_repair() {
    run(async {
        let (mut cluster, [leader, ..]) = cluster_with(QuorumTuning::default(), false, 5).await;
        LogFault::EPOCH.apply(&cluster.nodes[leader].disk);
        let from = MetadataReadParams {
            offset: Offset::ZERO,
            last_fetched_epoch: None,
            current_leader_epoch: None,
            bytes_max: 1_000,
            replica: None,
        };
        quorum_at(&cluster, leader).read(&from).expect_err("the batch is damaged");
        timeout(Duration::from_secs(5), quorum_at(&cluster, leader).stopped()).await.expect("it stops");
        cluster.kill(leader).await;
        check_rejoins(&mut cluster, leader, 5).await;
    });
}

#[test]
fn leader_replicates_a_rolled_back_log_again() {
    run(async {
        let (mut cluster, [_, at, _]) = cluster_with(QuorumTuning::default(), false, 5).await;
        let earlier = copy_of(&cluster.nodes[at].disk);
        cluster.wait_applied(cluster.append(5).await).await;
        cluster.kill(at).await;
        cluster.nodes[at].disk = earlier;
        check_rejoins(&mut cluster, at, 6).await;
    });
}
