//! Tests the quorum's reports about voters that are down, have lost their disks or have moved.

use std::time::Duration;

use model::{ErrorCode, NodeId};
use tokio::time::sleep;
use wire::quorum::VoterHealth;

use crate::change::{VoterChange, VoterError};
use crate::options::QuorumTuning;
use crate::quorum::Quorum;
use crate::testbed::{TestQuorum, run};

/// Longer than a voter may be unresponsive and count as in sync.
const LONG: Duration = Duration::from_secs(8);

/// A node's index and its new host.
type Move = (usize, &'static str);

impl TestQuorum {
    fn quorum(&self, at: usize) -> &Quorum {
        &self.running[at].as_ref().expect("it is up").quorum
    }

    /// Returns the indexes of the leader and the two followers.
    async fn roles(&self) -> (usize, usize, usize) {
        let (leader, _) = self.leader().await;
        (leader, (leader + 1) % 3, (leader + 2) % 3)
    }

    async fn healths(&self) -> Vec<VoterHealth> {
        let described = self.quorum(self.leader().await.0).describe().await.expect("it leads");
        described.voters.iter().map(|voter| described.health(voter)).collect()
    }

    async fn start_on_new_disk(&mut self, at: usize) {
        self.kill(at).await;
        self.nodes[at].format_as_joiner();
        self.start_node(at).await;
    }

    /// Restarts nodes on other hosts, with `bootstrap` as their bootstrap servers.
    async fn move_to(&mut self, moves: &[Move], bootstrap: &[&str]) {
        for (at, _) in moves {
            self.kill(*at).await;
        }
        for (at, host) in moves {
            self.nodes[*at].host = (*host).to_owned();
            self.nodes[*at].bootstrap = bootstrap.iter().map(|host| (*host).to_owned()).collect();
            self.start_node(*at).await;
        }
    }
}

#[test]
fn a_voter_on_a_new_disk_is_not_in_sync_and_the_others_must_not_stop() {
    run(async {
        let mut cluster = TestQuorum::with_three_voters(QuorumTuning::default()).await;
        let (leader, lost, other) = cluster.roles().await;
        sleep(LONG).await;
        for at in 0..3 {
            assert_eq!(cluster.quorum(at).restart_risk().await, None);
        }
        let (node, old) = cluster.nodes[lost].as_voter();
        cluster.start_on_new_disk(lost).await;
        sleep(LONG).await;
        assert_eq!(cluster.healths().await[lost], VoterHealth::NewDirectory(cluster.nodes[lost].directory()));
        for at in [leader, other] {
            let risk = cluster.quorum(at).restart_risk().await.expect("the majority needs it");
            assert!(
                risk.contains(&format!("1 of 3 voters left; voters that are not in sync: {node}")),
                "{risk}"
            );
        }
        assert_eq!(cluster.quorum(lost).restart_risk().await, None, "it does not vote");
        let wrong = cluster.remove(other).await;
        assert!(matches!(wrong, Err(VoterError::NoMajority { .. })), "{wrong:?}");
        cluster.change(VoterChange::Remove { node, directory: old.directory }).await.expect("two are left");
        let risk = cluster.quorum(other).restart_risk().await.expect("both are needed");
        assert!(risk.contains("it takes three voters"), "{risk}");
        cluster.add(lost).await.expect("it has caught up");
        sleep(Duration::from_secs(1)).await;
        assert_eq!(cluster.healths().await, [VoterHealth::InSync; 3]);
        assert_eq!(cluster.quorum(leader).describe().await.expect("it leads").observers, []);
        assert_eq!(cluster.quorum(other).restart_risk().await, None);
    });
}

#[test]
fn a_voter_that_has_just_stopped_does_not_count_toward_the_majority() {
    run(async {
        let mut cluster = TestQuorum::with_three_voters(QuorumTuning::default()).await;
        let (leader, down, other) = cluster.roles().await;
        sleep(LONG).await;
        cluster.kill(down).await;
        let wrong = cluster.remove(other).await;
        assert!(matches!(wrong, Err(VoterError::NoMajority { .. })), "{wrong:?}");
        for at in [leader, other] {
            assert!(cluster.quorum(at).restart_risk().await.is_some());
        }
        sleep(LONG).await;
        assert_eq!(cluster.healths().await[down], VoterHealth::Unresponsive);
    });
}

#[test]
fn a_static_voter_that_waits_for_its_log_does_not_count_toward_the_majority() {
    run(async {
        let mut cluster = TestQuorum::start(QuorumTuning::default()).await;
        let last = cluster.append(0).await;
        cluster.wait_applied(last).await;
        let (leader, lost, other) = cluster.roles().await;
        assert_eq!(cluster.quorum(leader).restart_risk().await, None);
        cluster.kill(other).await;
        cluster.kill(lost).await;
        cluster.nodes[lost].replace_disk();
        cluster.start_node(lost).await;
        sleep(LONG).await;
        let risk = cluster.quorum(leader).restart_risk().await.expect("it has the only log that runs");
        assert!(risk.contains("0 of 3 voters left"), "{risk}");
    });
}

#[test]
fn wrongly_mounted_disk_is_forgotten_when_the_voter_returns() {
    run(async {
        let mut cluster = TestQuorum::with_three_voters(QuorumTuning::default()).await;
        let (_, at, _) = cluster.roles().await;
        let (disk, generation) = (cluster.nodes[at].disk.clone(), cluster.nodes[at].generation);
        cluster.start_on_new_disk(at).await;
        sleep(LONG).await;
        cluster.kill(at).await;
        (cluster.nodes[at].disk, cluster.nodes[at].generation) = (disk, generation);
        cluster.start_node(at).await;
        sleep(Duration::from_secs(1)).await;
        assert_eq!(cluster.healths().await, [VoterHealth::InSync; 3]);
    });
}

#[test]
fn a_partitioned_leader_does_not_respond_from_its_stale_voters() {
    run(async {
        let cluster = TestQuorum::with_three_voters(QuorumTuning::default()).await;
        let (stale, one, other) = cluster.roles().await;
        let (node, voter) = cluster.nodes[stale].as_voter();
        cluster.nodes[stale].network.isolate(&cluster.nodes[stale].host);
        sleep(LONG).await;
        let leader = [one, other].into_iter().find(|at| cluster.quorum(*at).current().is_leader_ready);
        let remove = VoterChange::Remove { node, directory: voter.directory };
        cluster
            .quorum(leader.expect("a new leader"))
            .change_voters(remove, true, LONG)
            .await
            .expect("two are left");
        let response =
            cluster.quorum(stale).change_voters(VoterChange::Add { node, voter }, true, LONG).await;
        assert_ne!(response.expect_err("it has no majority").code(), ErrorCode::DuplicateVoter);
    });
}

#[test]
fn voters_at_new_addresses_rejoin_while_nothing_is_written() {
    let old = ["n1", "n2", "n3"];
    let cases: [(&[Move], &[&str]); 5] = [
        (&[(1, "m2")], &old),
        (&[(0, "m1")], &old),
        (&[(1, "m2"), (2, "m3")], &old),
        (&[(1, "n3"), (2, "n2")], &old),
        (&[(0, "m1"), (1, "m2"), (2, "m3")], &["m1", "m2", "m3"]),
    ];
    for (moves, bootstrap) in cases {
        run(async {
            let mut cluster = TestQuorum::with_three_voters(QuorumTuning::default()).await;
            let last = cluster.append(0).await;
            cluster.wait_applied(last).await;
            cluster.move_to(moves, bootstrap).await;
            cluster.wait_applied(last).await;
            sleep(LONG).await;
            assert_eq!(cluster.healths().await, [VoterHealth::InSync; 3], "{moves:?}");
            for (at, _) in moves {
                let (node, voter) = cluster.nodes[*at].as_voter();
                cluster.change(VoterChange::Move { node, voter }).await.expect("the address is persisted");
            }
        });
    }
}

#[test]
fn an_advertised_address_that_does_not_work_is_not_used() {
    run(async {
        let mut cluster = TestQuorum::with_three_voters(QuorumTuning::default()).await;
        let (_, at, _) = cluster.roles().await;
        cluster.kill(at).await;
        let mut options = cluster.nodes[at].options();
        options.address.as_mut().expect("it advertises one").port += 1;
        let quorum =
            Quorum::open(options, crate::testbed::RecordingStateMachine::default()).await.expect("opens");
        let host = cluster.nodes[at].network.host(&cluster.nodes[at].host);
        tokio::task::spawn_local(crate::testbed::serve(host, quorum));
        sleep(4 * LONG).await;
        assert_eq!(cluster.healths().await, [VoterHealth::InSync; 3]);
    });
}

#[test]
fn a_controller_that_does_not_vote_restarts_while_nothing_is_written() {
    run(async {
        let mut cluster = TestQuorum::with_one_voter(QuorumTuning::default()).await;
        let last = cluster.append(0).await;
        cluster.wait_applied(last).await;
        sleep(LONG).await;
        cluster.kill(1).await;
        cluster.start_node(1).await;
        cluster.wait_applied(last).await;
        assert_eq!(cluster.quorum(1).current().leader, Some(NodeId::new(1)));
    });
}
