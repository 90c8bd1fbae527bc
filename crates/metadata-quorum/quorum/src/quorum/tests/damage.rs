//! Tests the repair of a voter's damaged metadata log.

use std::path::Path;
use std::time::Duration;

use disk::{Crash, Disk};
use model::Offset;
use net::pipe::PipeNetwork;
use tokio::time::{sleep, timeout};

use super::lost_disks;
use crate::damage::VERIFY_INTERVAL;
use crate::options::QuorumTuning;
use crate::quorum::{MetadataReadParams, Quorum, ReadOutcome};
use crate::recovery::MetadataLogCopy;
use crate::testbed::faults::{LOG, LogFault, copies};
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
fn only_voter_repairs_its_log_from_memory_and_otherwise_refuses_to_start() {
    run(async {
        let mut node = TestQuorumNode::new(1, "1@n1:9093", &PipeNetwork::new());
        node.bootstrap.clear();
        let running = node.start().await;
        let epoch = until_ready(&running.quorum).await;
        running.quorum.append(epoch, None, vec![record(0)]).await.expect("it leads");
        LogFault::PAYLOAD.apply(&node.disk);
        sleep(VERIFY_INTERVAL + Duration::from_secs(5)).await;
        running.quorum.append(epoch, None, vec![record(1)]).await.expect("it still leads");
        node.kill(running).await;
        let running = node.start().await;
        until_ready(&running.quorum).await;
        assert_eq!(running.machine.ids(), [0, 1]);
        node.end(running).await;
        LogFault::PAYLOAD.apply(&node.disk);
        check_refuses(&mut node, "knows no other voter").await;
    });
}

#[test]
fn unreadable_recovery_point_is_replaced() {
    run(async {
        let (mut cluster, [_, at, _]) = cluster_with(QuorumTuning::default(), false, 5).await;
        let running = cluster.running[at].take().expect("it is up");
        cluster.nodes[at].end(running).await;
        cluster.nodes[at].disk.fail_reads(&Path::new(LOG).join("recovery-point"), 0..1).expect("it exists");
        check_rejoins(&mut cluster, at, 5).await;
        assert!(copies(&cluster.nodes[at].disk).is_empty());
    });
}

#[test]
fn added_voter_that_lost_its_log_directory_catches_up_before_it_votes() {
    run(async {
        let mut cluster = TestQuorum::with_three_voters(QuorumTuning::default()).await;
        cluster.wait_applied(cluster.append(0).await).await;
        sleep(Duration::from_secs(3)).await;
        cluster.kill(1).await;
        cluster.nodes[1].disk.remove_dir_all(Path::new(LOG)).expect("it exists");
        cluster.start_node(1).await;
        assert!(quorum_at(&cluster, 1).is_catching_up());
        cluster.kill(1).await;
        check_rejoins(&mut cluster, 1, 1).await;
    });
}

/// A lower epoch in the leader change keeps the epochs in order.
#[test]
fn flipped_epoch_that_has_only_its_leader_change_is_damage() {
    run(async {
        let mut node = TestQuorumNode::new(1, "1@n1:9093", &PipeNetwork::new());
        node.bootstrap.clear();
        let running = node.start().await;
        let epoch = until_ready(&running.quorum).await;
        let (_, last) = running.quorum.store().bounds();
        let first = running.quorum.read_log(Offset::ZERO, last, 1).expect("it is intact");
        node.end(running).await;
        LogFault::Flip(first.len() as u64 + 15, u8::try_from(epoch.get()).expect("small")).apply(&node.disk);
        check_refuses(&mut node, "without a leader change").await;
    });
}

#[test]
fn running_voter_repairs_its_files_from_memory() {
    let others = [LogFault::SegmentsMissing, LogFault::VoteFlipped];
    for (number, fault) in LogFault::COMMON.into_iter().chain(others).enumerate() {
        run(async {
            let (mut cluster, roles) = cluster_with(small(), false, 100).await;
            let (at, leader) = (roles[number % 2], cluster.leader().await);
            fault.apply(&cluster.nodes[at].disk);
            quorum_at(&cluster, at).store().request_verification();
            sleep(Duration::from_secs(20)).await;
            let quorum = quorum_at(&cluster, at);
            assert_eq!((quorum.damage(), quorum.current().failure), (None, None), "{fault:?}");
            assert_eq!((copies(&cluster.nodes[at].disk).len(), cluster.leader().await), (1, leader));
            cluster.kill(at).await;
            check_rejoins(&mut cluster, at, 100).await;
            assert_eq!(copies(&cluster.nodes[at].disk).len(), 1, "{fault:?}");
        });
    }
}

/// A directory in the place of the vote's temporary file makes the repair from memory fail.
#[test]
fn running_voter_stops_for_a_repair_only_when_the_others_are_a_majority() {
    run(async {
        let (mut cluster, [_, at, other]) = cluster_with(small(), false, 100).await;
        cluster.kill(other).await;
        let (disk, obstacle) = (cluster.nodes[at].disk.clone(), Path::new(LOG).join("quorum-state.tmp"));
        disk.create_dir_all(&obstacle).expect("memory");
        LogFault::EPOCH.apply(&disk);
        let quorum = quorum_at(&cluster, at).clone();
        assert!(timeout(VERIFY_INTERVAL, quorum.stopped()).await.is_err());
        assert!(quorum.damage().is_some());
        cluster.start_node(other).await;
        timeout(Duration::from_secs(30), quorum.stopped()).await.expect("it stops");
        cluster.kill(at).await;
        disk.remove_dir_all(&obstacle).expect("it exists");
        check_rejoins(&mut cluster, at, 100).await;
    });
}

#[test]
fn leader_serves_no_flipped_epoch_and_offers_a_snapshot_instead() {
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
        sleep(Duration::from_secs(5)).await;
        let read = quorum_at(&cluster, leader).read(&from).expect("it still leads");
        assert!(matches!(read.outcome, ReadOutcome::Snapshot(_)));
        cluster.kill(leader).await;
        check_rejoins(&mut cluster, leader, 5).await;
    });
}

#[test]
fn leader_that_cannot_read_an_entry_for_a_follower_sends_a_snapshot() {
    for is_follower_needed in [false, true] {
        run(async {
            let (mut cluster, [leader, lagging, other]) =
                cluster_with(QuorumTuning::default(), false, 5).await;
            cluster.kill(lagging).await;
            cluster.wait_applied(cluster.append(5).await).await;
            if is_follower_needed {
                cluster.kill(other).await;
            }
            let disk = cluster.nodes[leader].disk.clone();
            let len = disk.file_len(&Path::new(LOG).join("00000000000000000000.log")).expect("it exists");
            LogFault::Flip(len - 1, 1).apply(&disk);
            cluster.start_node(lagging).await;
            cluster.wait_applied(cluster.append(6).await).await;
            sleep(Duration::from_secs(20)).await;
            cluster.check_equal(&(0..=6).collect::<Vec<i64>>());
            let quorum = quorum_at(&cluster, leader);
            assert_eq!((quorum.damage(), quorum.current().failure, copies(&disk).len()), (None, None, 1));
        });
    }
}

/// No other voter has the entry, so the damaged one must also replicate it.
#[test]
fn voter_keeps_running_when_an_entry_is_damaged_before_it_is_applied() {
    for is_restarted in [false, true] {
        run(async {
            let (mut cluster, [at, first, second]) = cluster_with(QuorumTuning::default(), false, 5).await;
            let (_, epoch) = cluster.leader().await;
            cluster.kill(first).await;
            cluster.kill(second).await;
            let append = quorum_at(&cluster, at).append(epoch, None, vec![record(5)]);
            assert!(timeout(Duration::from_millis(50), append).await.is_err());
            if is_restarted {
                cluster.kill(at).await;
                cluster.start_node(at).await;
            }
            let disk = cluster.nodes[at].disk.clone();
            let len = disk.file_len(&Path::new(LOG).join("00000000000000000000.log")).expect("it exists");
            LogFault::Flip(len - 1, 1).apply(&disk);
            cluster.start_node(first).await;
            sleep(Duration::from_secs(30)).await;
            cluster.check_equal(&(0..=5).collect::<Vec<i64>>());
            let quorum = quorum_at(&cluster, at);
            assert_eq!((quorum.damage(), quorum.current().failure, copies(&disk).len()), (None, None, 1));
            cluster.start_node(second).await;
            cluster.kill(at).await;
            check_rejoins(&mut cluster, at, 6).await;
            assert_eq!(copies(&disk).len(), 1);
        });
    }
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

#[test]
fn rolled_back_voter_elects_no_lagging_voter_while_all_are_up() {
    for seed in 0..8 {
        run(async {
            let (mut cluster, [leader, at, lagging]) = cluster_with(QuorumTuning::default(), false, 5).await;
            let earlier = copy_of(&cluster.nodes[at].disk);
            cluster.kill(lagging).await;
            cluster.append(5).await;
            cluster.kill(at).await;
            cluster.kill(leader).await;
            cluster.nodes[at].disk = earlier;
            for index in [at, lagging, leader] {
                cluster.nodes[index].starts += seed;
                cluster.start_node(index).await;
                sleep(Duration::from_millis(100)).await;
            }
            cluster.wait_applied(cluster.append(6).await).await;
            cluster.check_equal(&(0..=6).collect::<Vec<i64>>());
        });
    }
}

#[test]
fn last_leader_rejoins_after_a_rolled_back_voter_has_started_before_it() {
    for (seed, delay_ms) in (0..).zip([100, 900, 1_500, 3_000, 30_000]) {
        run(async {
            let (mut cluster, [leader, at, other]) = cluster_with(QuorumTuning::default(), false, 5).await;
            let earlier = copy_of(&cluster.nodes[at].disk);
            cluster.wait_applied(cluster.append(5).await).await;
            for index in [at, other, leader] {
                cluster.kill(index).await;
            }
            cluster.nodes[at].disk = earlier;
            for index in [at, other] {
                cluster.nodes[index].starts += seed;
                cluster.start_node(index).await;
                sleep(Duration::from_millis(delay_ms)).await;
            }
            check_rejoins(&mut cluster, leader, 6).await;
        });
    }
}
