//! Tests a voter that loses its disk and is formatted with `--standalone` again.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::change::VoterChange;
use crate::options::QuorumTuning;
use crate::testbed::{RunningQuorumNode, TestQuorum, record, run, small, until_ready};

const LONG: Duration = Duration::from_secs(20);

async fn check_stops(running: &RunningQuorumNode, evidence: &str) {
    timeout(LONG, running.quorum.stopped()).await.expect("it stops by itself");
    let failure = running.quorum.current().failure.expect("the failure is reported");
    assert!(failure.contains(evidence) && failure.contains("--no-initial-controllers"), "{failure}");
}

#[test]
fn writes_nothing_while_a_bootstrap_server_knows_the_cluster() {
    run(async {
        let mut cluster = TestQuorum::with_three_voters(QuorumTuning::default()).await;
        cluster.kill(0).await;
        cluster.nodes[0].format_standalone();
        for _ in 0..2 {
            let running = cluster.nodes[0].start().await;
            check_stops(&running, "of this cluster's quorum").await;
            assert_eq!(running.quorum.store().last(), None);
            cluster.nodes[0].end(running).await;
        }
    });
}

/// The others were down at its first start. With one of them up it is contacted by a candidate, with both by either.
#[test]
fn stops_when_contacted_by_other_voters_which_keep_their_log() {
    run(async {
        for (others, tuning) in [(1, QuorumTuning::default()), (2, QuorumTuning::default()), (1, small())] {
            let mut cluster = TestQuorum::with_three_voters(tuning).await;
            let last = cluster.append(1).await;
            cluster.wait_applied(last).await;
            sleep(LONG).await;
            for at in 0..3 {
                cluster.kill(at).await;
            }
            cluster.nodes[0].format_standalone();
            for _ in 0..4 {
                let running = cluster.nodes[0].start().await;
                let epoch = until_ready(&running.quorum).await;
                for number in 100..130 {
                    running.quorum.append(epoch, None, vec![record(number)]).await.expect("it is alone");
                }
                cluster.nodes[0].end(running).await;
            }
            let running = cluster.nodes[0].start().await;
            for at in 1..=others {
                cluster.start_node(at).await;
            }
            check_stops(&running, "existing quorum has contacted it").await;
            cluster.nodes[0].end(running).await;
            for at in others + 1..3 {
                cluster.start_node(at).await;
            }
            let last = cluster.append(2).await;
            cluster.wait_applied(last).await;
            cluster.check_equal(&[1, 2]);
        }
    });
}

/// It was removed, so no voter contacts it. The playbook goes on to add the others.
#[test]
fn cannot_add_a_voter_of_the_real_quorum() {
    run(async {
        let mut cluster = TestQuorum::with_three_voters(QuorumTuning::default()).await;
        cluster.remove(0).await.expect("two are left");
        sleep(LONG).await;
        for at in 0..3 {
            cluster.kill(at).await;
        }
        cluster.nodes[0].format_standalone();
        let running = cluster.nodes[0].start().await;
        until_ready(&running.quorum).await;
        cluster.start_node(1).await;
        sleep(LONG).await;
        let (node, voter) = cluster.nodes[1].as_voter();
        let added = running.quorum.change_voters(VoterChange::Add { node, voter }, true, LONG).await;
        let error = added.expect_err("it is rejected").to_string();
        assert!(error.contains("belongs to another quorum"), "{error}");
    });
}
