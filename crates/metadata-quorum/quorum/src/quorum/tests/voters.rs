//! Tests adding, removing and replacing voters while records are written.

use std::path::Path;
use std::time::Duration;

use model::{ErrorCode, NodeId, Timestamp};
use tokio::time::{Instant, sleep};

use crate::change::{VoterChange, VoterError};
use crate::format::write_voters;
use crate::options::QuorumTuning;
use crate::testbed::{TestQuorum, run, small};
use crate::voters::Voters;

/// Longer than any change takes.
const LONG: Duration = Duration::from_secs(10);

impl TestQuorum {
    /// Starts three controllers, of which only the first is a voter.
    pub(super) async fn with_one_voter(tuning: QuorumTuning) -> Self {
        let mut cluster = Self::formatted(tuning, false);
        for node in &mut cluster.nodes {
            node.format_as_joiner();
        }
        let voters = Voters([cluster.nodes[0].as_voter()].into());
        let written = write_voters(&cluster.nodes[0].disk, Path::new("/data"), &voters, Timestamp::new(1));
        written.expect("the disk is empty");
        for at in 0..3 {
            cluster.start_node(at).await;
        }
        cluster
    }

    /// Starts three controllers and adds them as voters one by one.
    pub(super) async fn with_three_voters(tuning: QuorumTuning) -> Self {
        let cluster = Self::with_one_voter(tuning).await;
        cluster.add(1).await.expect("the second votes");
        cluster.add(2).await.expect("the third votes");
        cluster
    }

    pub(super) async fn change(&self, change: VoterChange) -> Result<(), VoterError> {
        let (leader, _) = self.leader().await;
        self.running[leader].as_ref().expect("it leads").quorum.change_voters(change, true, LONG).await
    }

    pub(super) async fn add(&self, at: usize) -> Result<(), VoterError> {
        let (node, voter) = self.nodes[at].as_voter();
        self.change(VoterChange::Add { node, voter }).await
    }

    pub(super) async fn remove(&self, at: usize) -> Result<(), VoterError> {
        let (node, voter) = self.nodes[at].as_voter();
        self.change(VoterChange::Remove { node, directory: voter.directory }).await
    }

    /// Waits until every running node reports `voters`.
    async fn wait_for_voters(&self, voters: &str) {
        for running in self.up() {
            let deadline = Instant::now() + LONG;
            loop {
                let ids: Vec<String> = running.quorum.voters().0.keys().map(NodeId::to_string).collect();
                if ids.join(" ") == voters {
                    break;
                }
                assert!(
                    Instant::now() < deadline,
                    "node {} reports {ids:?}, expected {voters}",
                    running.quorum.node()
                );
                sleep(Duration::from_millis(50)).await;
            }
        }
    }
}

#[test]
fn quorum_grows_from_one_voter_and_survives_its_failure() {
    run(async {
        for tuning in [QuorumTuning::default(), small()] {
            let mut cluster = TestQuorum::with_one_voter(tuning).await;
            let mut last = cluster.append(0).await;
            for number in 1..60 {
                last = cluster.append(number).await;
            }
            // The others replicate as observers before they vote.
            cluster.wait_applied(last).await;
            cluster.add(1).await.expect("the second votes");
            cluster.add(2).await.expect("the third votes");
            cluster.wait_for_voters("1 2 3").await;
            cluster.kill(0).await;
            let last = cluster.append(60).await;
            cluster.wait_applied(last).await;
            cluster.check_equal(&(0..=60).collect::<Vec<i64>>());
            cluster.start_node(0).await;
            cluster.wait_for_voters("1 2 3").await;
            for at in 0..3 {
                cluster.kill(at).await;
            }
            for at in 0..3 {
                cluster.start_node(at).await;
            }
            let last = cluster.append(61).await;
            cluster.wait_applied(last).await;
            cluster.check_equal(&(0..=61).collect::<Vec<i64>>());
        }
    });
}

#[test]
fn removed_leader_steps_down_and_becomes_an_observer() {
    run(async {
        let mut cluster = TestQuorum::with_three_voters(QuorumTuning::default()).await;
        let (removed, _) = cluster.leader().await;
        cluster.remove(removed).await.expect("two are left");
        let others: Vec<String> = (0..3).filter(|at| *at != removed).map(|at| (at + 1).to_string()).collect();
        cluster.wait_for_voters(&others.join(" ")).await;
        let next = async {
            while cluster.leader().await.0 == removed {
                sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(1), next).await.expect("another one leads soon");
        let (leader, epoch) = cluster.leader().await;
        for number in 0..5 {
            let last = cluster.append(number).await;
            cluster.wait_applied(last).await;
        }
        cluster.kill(removed).await;
        cluster.start_node(removed).await;
        let last = cluster.append(5).await;
        cluster.wait_applied(last).await;
        sleep(3 * LONG).await;
        assert_eq!(cluster.leader().await, (leader, epoch), "the removed voter caused a leader change");
        cluster.check_equal(&(0..=5).collect::<Vec<i64>>());
        // The removed voter does not count toward the majority.
        let other = (0..3).find(|at| ![removed, leader].contains(at)).expect("the third");
        cluster.kill(other).await;
        let (at, epoch) = (leader, cluster.leader().await.1);
        let quorum = &cluster.running[at].as_ref().expect("up").quorum;
        assert!(quorum.append(epoch, None, vec![crate::testbed::record(6)]).await.is_err());
    });
}

#[test]
fn voter_removed_while_down_becomes_an_observer() {
    run(async {
        for tuning in [QuorumTuning::default(), small()] {
            let mut cluster = TestQuorum::with_three_voters(tuning).await;
            let (leader, _) = cluster.leader().await;
            let offline = (leader + 1) % 3;
            cluster.kill(offline).await;
            cluster.remove(offline).await.expect("two are left");
            for number in 0..50 {
                cluster.append(number).await;
            }
            let before = cluster.leader().await;
            cluster.start_node(offline).await;
            let last = cluster.append(50).await;
            cluster.wait_applied(last).await;
            cluster.check_equal(&(0..=50).collect::<Vec<i64>>());
            assert_eq!(cluster.leader().await, before);
            cluster.add(offline).await.expect("it may come back");
            cluster.wait_for_voters("1 2 3").await;
        }
    });
}

/// Regression test for simulation seed 1274: a removed controller that still considered itself a voter
/// reached an epoch above the next leader's, and could not follow it.
#[test]
fn voter_that_cannot_win_does_not_bump_the_epoch() {
    run(async {
        let mut cluster = TestQuorum::with_three_voters(QuorumTuning::default()).await;
        let (leader, epoch) = cluster.leader().await;
        let offline = (leader + 1) % 3;
        let (network, host) = (cluster.nodes[offline].network.clone(), format!("n{}", offline + 1));
        network.isolate(&host);
        cluster.remove(offline).await.expect("two are left");
        cluster.append(0).await;
        network.heal(&host);
        cluster.kill(leader).await;
        sleep(LONG).await;
        for running in cluster.up() {
            assert_eq!(running.quorum.status().borrow().epoch, epoch, "node {}", running.quorum.node());
        }
        cluster.start_node(leader).await;
        let last = cluster.append(1).await;
        cluster.wait_applied(last).await;
        cluster.check_equal(&[0, 1]);
    });
}

#[test]
fn voter_with_a_new_disk_replaces_itself() {
    run(async {
        let mut cluster = TestQuorum::with_three_voters(QuorumTuning::default()).await;
        for number in 0..20 {
            cluster.append(number).await;
        }
        let (leader, _) = cluster.leader().await;
        let lost = (leader + 1) % 3;
        let (node, old) = cluster.nodes[lost].as_voter();
        cluster.kill(lost).await;
        cluster.nodes[lost].format_as_joiner();
        cluster.start_node(lost).await;
        let last = cluster.append(20).await;
        cluster.wait_applied(last).await;
        let rejected = cluster.add(lost).await.expect_err("the old directory is still a voter");
        assert_eq!(rejected.code(), ErrorCode::DuplicateVoter);
        cluster.change(VoterChange::Remove { node, directory: old.directory }).await.expect("two are left");
        cluster.add(lost).await.expect("it has caught up");
        // With the third voter down, commits depend on the replaced one.
        cluster.kill((leader + 2) % 3).await;
        let last = cluster.append(21).await;
        cluster.wait_applied(last).await;
        cluster.check_equal(&(0..=21).collect::<Vec<i64>>());
    });
}

/// The new disk lacks what the old one acknowledged, so it must not help elect a lagging voter.
#[test]
fn a_new_disk_does_not_vote_for_the_old_one() {
    run(async {
        let mut cluster = TestQuorum::with_three_voters(QuorumTuning::default()).await;
        let last = cluster.append(0).await;
        cluster.wait_applied(last).await;
        let (leader, _) = cluster.leader().await;
        let (lost, offline) = ((leader + 1) % 3, (leader + 2) % 3);
        cluster.kill(offline).await;
        for number in 1..10 {
            cluster.append(number).await;
        }
        cluster.kill(lost).await;
        cluster.nodes[lost].format_as_joiner();
        cluster.kill(leader).await;
        cluster.start_node(offline).await;
        cluster.start_node(lost).await;
        let end = Instant::now() + 3 * LONG;
        while Instant::now() < end {
            let has_leader = cluster.up().any(|running| running.quorum.status().borrow().is_leader_ready);
            assert!(!has_leader, "a node was elected without the acknowledged records");
            sleep(Duration::from_millis(50)).await;
        }
        cluster.start_node(leader).await;
        let last = cluster.append(10).await;
        cluster.wait_applied(last).await;
        cluster.check_equal(&(0..=10).collect::<Vec<i64>>());
    });
}

#[test]
fn change_needs_a_live_majority_and_a_reachable_new_voter() {
    run(async {
        let mut cluster = TestQuorum::with_three_voters(QuorumTuning::default()).await;
        let (leader, _) = cluster.leader().await;
        let (dead, other) = ((leader + 1) % 3, (leader + 2) % 3);
        cluster.kill(dead).await;
        sleep(LONG).await;
        let rejected = cluster.remove(other).await.expect_err("the leader would be alone with a dead one");
        assert!(rejected.to_string().contains("no live majority"), "{rejected}");
        cluster.remove(dead).await.expect("a dead voter can be removed");
        let rejected = cluster.add(dead).await.expect_err("the node is down");
        assert!(matches!(rejected, VoterError::NotReady { .. }), "{rejected}");
        cluster.remove(other).await.expect("one voter is enough");
        cluster.remove(leader).await.expect_err("the last voter cannot be removed");
        let last = cluster.append(1).await;
        cluster.wait_applied(last).await;
    });
}

#[test]
fn static_voters_upgrade_to_a_dynamic_quorum() {
    run(async {
        let mut cluster = TestQuorum::start(QuorumTuning::default()).await;
        cluster.append(0).await;
        assert_eq!(cluster.remove(2).await, Err(VoterError::Static));
        let (leader, _) = cluster.leader().await;
        let offline = (leader + 1) % 3;
        cluster.kill(offline).await;
        let upgrade = async |cluster: &TestQuorum, validate_only| {
            let (leader, _) = cluster.leader().await;
            cluster.running[leader]
                .as_ref()
                .expect("up")
                .quorum
                .upgrade_to_dynamic_voters(validate_only, LONG)
                .await
        };
        assert!(
            matches!(upgrade(&cluster, false).await, Err(VoterError::NotReady { .. })),
            "one voter is down"
        );
        cluster.start_node(offline).await;
        upgrade(&cluster, true).await.expect("it can be done");
        assert!(!cluster.running[0].as_ref().expect("up").quorum.status().borrow().has_dynamic_voters);
        upgrade(&cluster, false).await.expect("all are up");
        let last = cluster.append(1).await;
        cluster.wait_applied(last).await;
        cluster.remove(offline).await.expect("they can change");
        cluster.add(offline).await.expect("and come back");
        // Their configurations still list static voters.
        for at in 0..3 {
            cluster.kill(at).await;
        }
        for at in 0..3 {
            cluster.start_node(at).await;
        }
        let last = cluster.append(2).await;
        cluster.wait_applied(last).await;
        cluster.check_equal(&[0, 1, 2]);
        assert!(cluster.up().all(|running| running.quorum.status().borrow().has_dynamic_voters));
    });
}

/// The disk is formatted with the original command, which lists a voter that has since been removed.
#[test]
fn voter_with_lost_disk_learns_the_current_voters() {
    run(async {
        let mut cluster = TestQuorum::formatted(QuorumTuning::default(), true);
        for at in 0..3 {
            cluster.start_node(at).await;
        }
        for number in 0..10 {
            cluster.append(number).await;
        }
        let (leader, _) = cluster.leader().await;
        let (removed, lost) = ((leader + 1) % 3, (leader + 2) % 3);
        cluster.kill(removed).await;
        cluster.remove(removed).await.expect("two voters remain");
        cluster.kill(lost).await;
        cluster.nodes[lost].replace_disk();
        cluster.start_node(lost).await;
        let last = cluster.append(10).await;
        cluster.wait_applied(last).await;
        cluster.check_equal(&(0..=10).collect::<Vec<i64>>());
    });
}
