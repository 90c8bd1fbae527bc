//! Tests when voters with empty disks may vote, after a disk loss and in a new cluster.

use std::path::Path;
use std::time::Duration;

use disk::Crash;
use model::Offset;
use tokio::time::{Instant, sleep};

use crate::format::write_new_cluster;
use crate::options::QuorumTuning;
use crate::testbed::{TestQuorum, run, small};

/// Longer than any election takes.
const LONG: Duration = Duration::from_secs(30);

impl TestQuorum {
    /// The process dies and its disk is replaced.
    async fn lose_disk(&mut self, at: usize) {
        self.kill(at).await;
        self.nodes[at].replace_disk();
    }

    fn has_leader(&self) -> bool {
        self.up().any(|running| running.quorum.status().borrow().is_leader_ready)
    }

    /// Asserts that no running node is elected for a while.
    async fn assert_no_leader(&self) {
        let end = Instant::now() + LONG;
        while Instant::now() < end {
            assert!(!self.has_leader(), "a node was elected without the committed history");
            sleep(Duration::from_millis(50)).await;
        }
    }

    /// Waits until the node may vote again.
    pub(super) async fn wait_until_voting(&self, at: usize) {
        let quorum = &self.running[at].as_ref().expect("up").quorum;
        let deadline = Instant::now() + Duration::from_secs(5);
        while quorum.inspect().log.is_some_and(|log| log.catching_up) {
            assert!(Instant::now() < deadline, "it does not vote after 5 s");
            sleep(Duration::from_millis(50)).await;
        }
    }
}

/// Starts three voters that have all applied `count` records. Also returns the indexes of the leader and the
/// followers.
pub(super) async fn cluster_with(
    tuning: QuorumTuning,
    is_dynamic: bool,
    count: i64,
) -> (TestQuorum, [usize; 3]) {
    let mut cluster = TestQuorum::formatted(tuning, is_dynamic);
    for at in 0..3 {
        cluster.start_node(at).await;
    }
    let mut last = Offset::ZERO;
    for number in 0..count {
        last = cluster.append(number).await;
    }
    cluster.wait_applied(last).await;
    let (leader, _) = cluster.leader().await;
    (cluster, [leader, (leader + 1) % 3, (leader + 2) % 3])
}

#[test]
fn voter_with_lost_disk_catches_up_under_the_same_leader_and_votes() {
    run(async {
        for (tuning, is_dynamic) in
            [(QuorumTuning::default(), false), (small(), false), (QuorumTuning::default(), true)]
        {
            let (mut cluster, [leader, lost, other]) = cluster_with(tuning, is_dynamic, 100).await;
            let (_, epoch) = cluster.leader().await;
            cluster.lose_disk(lost).await;
            cluster.start_node(lost).await;
            cluster.wait_until_voting(lost).await;
            assert_eq!(cluster.leader().await, (leader, epoch), "the voter's return changed the leader");
            // With the third voter down, commits depend on the recovered one.
            cluster.kill(other).await;
            let last = cluster.append(100).await;
            cluster.wait_applied(last).await;
            cluster.check_equal(&(0..=100).collect::<Vec<i64>>());
            // An election also needs its vote now.
            cluster.start_node(other).await;
            cluster.kill(leader).await;
            cluster.append(101).await;
        }
    });
}

#[test]
fn a_leader_that_lost_its_disk_follows_the_next_one() {
    run(async {
        let (mut cluster, [leader, ..]) = cluster_with(QuorumTuning::default(), false, 10).await;
        cluster.lose_disk(leader).await;
        cluster.start_node(leader).await;
        let last = cluster.append(10).await;
        cluster.wait_applied(last).await;
        cluster.wait_until_voting(leader).await;
        cluster.check_equal(&(0..=10).collect::<Vec<i64>>());
    });
}

#[test]
fn two_empty_voters_never_replace_the_thirds_history() {
    run(async {
        for is_dynamic in [false, true] {
            let (mut cluster, [leader, first, second]) =
                cluster_with(QuorumTuning::default(), is_dynamic, 10).await;
            cluster.kill(leader).await;
            cluster.lose_disk(first).await;
            cluster.lose_disk(second).await;
            cluster.start_node(first).await;
            cluster.start_node(second).await;
            cluster.assert_no_leader().await;
            cluster.start_node(leader).await;
            let last = cluster.append(10).await;
            cluster.wait_applied(last).await;
            cluster.wait_until_voting(first).await;
            cluster.wait_until_voting(second).await;
            cluster.check_equal(&(0..=10).collect::<Vec<i64>>());
        }
    });
}

/// A record acknowledged by two of three voters is on one disk only once the other is lost. The third voter,
/// which was down, must not be elected with the empty voter's vote.
#[test]
fn lagging_voter_is_not_elected_by_a_voter_that_lost_its_disk() {
    run(async {
        let (mut cluster, [leader, lost, offline]) = cluster_with(QuorumTuning::default(), false, 1).await;
        cluster.kill(offline).await;
        for number in 1..10 {
            cluster.append(number).await;
        }
        cluster.lose_disk(lost).await;
        cluster.kill(leader).await;
        cluster.start_node(offline).await;
        cluster.start_node(lost).await;
        cluster.assert_no_leader().await;
        cluster.start_node(leader).await;
        let last = cluster.append(10).await;
        cluster.wait_applied(last).await;
        cluster.check_equal(&(0..=10).collect::<Vec<i64>>());
    });
}

/// As above, but the empty voter is killed at every step of its recovery.
#[test]
fn partial_log_is_not_treated_as_complete_after_a_restart() {
    run(async {
        let mut is_complete = false;
        for stop in (0..).step_by(7) {
            if is_complete {
                assert!(stop > 30, "{stop} steps are too few to be meaningful");
                return;
            }
            let (mut cluster, [leader, lost, offline]) = cluster_with(small(), false, 1).await;
            cluster.kill(offline).await;
            for number in 1..40 {
                cluster.append(number).await;
            }
            cluster.lose_disk(lost).await;
            cluster.start_node(offline).await;
            cluster.nodes[lost].disk.stop_after(stop);
            if let Ok(running) = cluster.nodes[lost].try_start().await {
                sleep(Duration::from_secs(3)).await;
                is_complete = running.quorum.inspect().log.is_some_and(|log| !log.catching_up);
                cluster.nodes[lost].end(running).await;
            }
            cluster.nodes[lost].disk.crash(Crash::Power);
            let last = cluster.append(40).await;
            cluster.wait_applied(last).await;
            cluster.kill(leader).await;
            cluster.start_node(lost).await;
            if is_complete {
                cluster.append(41).await;
            } else {
                sleep(Duration::from_secs(5)).await;
                cluster.start_node(leader).await;
                cluster.append(41).await;
            }
            let last = cluster.append(42).await;
            cluster.wait_applied(last).await;
            cluster.check_equal(&(0..=42).collect::<Vec<i64>>());
        }
    });
}

#[test]
fn new_cluster_needs_every_voter_once_unless_formatted_as_new() {
    run(async {
        for is_dynamic in [false, true] {
            let mut cluster = TestQuorum::formatted(QuorumTuning::default(), is_dynamic);
            cluster.start_node(0).await;
            cluster.start_node(2).await;
            cluster.assert_no_leader().await;
            cluster.start_node(1).await;
            cluster.append(1).await;

            let mut cluster = TestQuorum::formatted(QuorumTuning::default(), is_dynamic);
            for at in [0, 2] {
                write_new_cluster(&cluster.nodes[at].disk, Path::new("/data")).expect("memory");
                cluster.start_node(at).await;
            }
            cluster.append(1).await;
            // The third voter was formatted without `--new-cluster`, and finds an existing history.
            cluster.start_node(1).await;
            let last = cluster.append(2).await;
            cluster.wait_applied(last).await;
            cluster.wait_until_voting(1).await;
            cluster.check_equal(&[1, 2]);
        }
    });
}
