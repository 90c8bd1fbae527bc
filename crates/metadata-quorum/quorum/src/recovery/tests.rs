//! Tests that a quorum is rebuilt from any of its copies, and that the old quorum cannot interfere.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use disk::{Crash, Disk, MemDisk};
use model::recovery::METADATA_OFFSET_GAP;
use model::{NodeId, Offset, Timestamp, Uuid};
use net::pipe::PipeNetwork;
use net::{Blocking, Faults, SystemClock};
use tokio::time::{Instant, sleep};

use super::{MetadataLogCopy, install, log_dir, most_advanced, recovered_position};
use crate::change::VoterChange;
use crate::migration::{InitialQuorumState, QuorumMigrationError};
use crate::observer::{ControllerSource, Observer, ObserverOptions};
use crate::options::QuorumTuning;
use crate::testbed::{
    RecordingStateMachine, TestQuorum, TestQuorumNode, copy_of, number, record, run, small,
};
use crate::voters::Voters;

const DIR: &str = "/data";

/// Creates `count` formatted voters.
fn quorum_of(count: i32, is_dynamic: bool) -> TestQuorum {
    let network = PipeNetwork::new();
    let voters: Vec<String> = (1..=count).map(|id| format!("{id}@n{id}:9093")).collect();
    let node = |id| {
        let mut node = TestQuorumNode::new(id, &voters.join(","), &network);
        node.bootstrap = (1..=count).map(|id| format!("n{id}")).collect();
        (node.is_dynamic, node.tuning) = (is_dynamic, small());
        node.replace_disk();
        node
    };
    TestQuorum { nodes: (1..=count).map(node).collect(), running: (0..count).map(|_| None).collect() }
}

/// Runs a quorum, and returns disks whose logs all differ: the one at index `i` has the records below `20 + i`.
async fn staggered_disks(count: i32, is_dynamic: bool) -> Vec<MemDisk> {
    let (mut cluster, mut disks) = (quorum_of(count, is_dynamic), Vec::new());
    for index in 0..cluster.nodes.len() {
        cluster.start_node(index).await;
    }
    for number in 0..19 + i64::from(count) {
        cluster.wait_applied(cluster.append(number).await).await;
        if number >= 19 {
            disks.push(copy_of(&cluster.nodes[disks.len()].disk));
        }
    }
    stop_all(&mut cluster).await;
    disks
}

fn with_disks(disks: &[MemDisk], is_dynamic: bool) -> TestQuorum {
    let mut cluster = quorum_of(i32::try_from(disks.len()).expect("few"), is_dynamic);
    cluster.nodes.iter_mut().zip(disks).for_each(|(node, disk)| node.disk = copy_of(disk));
    cluster
}

async fn stop_all(cluster: &mut TestQuorum) {
    for index in 0..cluster.nodes.len() {
        if cluster.running[index].is_some() {
            cluster.kill(index).await;
        }
    }
}

fn read(disk: &MemDisk) -> MetadataLogCopy {
    MetadataLogCopy::read(disk, Path::new(DIR)).expect("reads")
}

fn numbers(copy: &MetadataLogCopy) -> Vec<i64> {
    copy.log.records.iter().map(|(_, record)| number(record)).collect()
}

/// Makes `voter` the only voter of a quorum with the most advanced log of `disks`.
fn recover(voter: &TestQuorumNode, disks: &[&MemDisk]) -> Result<Option<PathBuf>, QuorumMigrationError> {
    let copies: Vec<MetadataLogCopy> = disks.iter().map(|disk| read(disk)).collect();
    let copies: Vec<&MetadataLogCopy> = copies.iter().collect();
    let chosen = copies[most_advanced(&copies).expect("one history")];
    let id = recovered_position(&copies).expect("no overflow");
    let records: Vec<_> = chosen.log.records.iter().map(|(_, record)| record.clone()).collect();
    let (voters, timestamp) = (Voters([voter.as_voter()].into()), Timestamp::new(voter.id.into()));
    let state = InitialQuorumState {
        epoch: id.epoch,
        end: id.end_offset,
        timestamp,
        voters: &voters,
        records: &records,
    };
    install(&voter.disk, Path::new(DIR), &state)
}

async fn until(what: &str, condition: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !condition() {
        assert!(Instant::now() < deadline, "{what}");
        sleep(Duration::from_millis(100)).await;
    }
}

/// Recovers from each non-empty subset of the voters. The others return with new disks or with their old ones, which
/// may be ahead, and all become voters again.
fn check_every_subset(count: i32, is_dynamic: bool) {
    run(async {
        let disks = staggered_disks(count, is_dynamic).await;
        for subset in 1..1_usize << count {
            let survivors: Vec<usize> = (0..disks.len()).filter(|index| subset >> index & 1 == 1).collect();
            let (mut cluster, voter) = (with_disks(&disks, is_dynamic), survivors[0]);
            let sources: Vec<&MemDisk> = survivors.iter().map(|&index| &disks[index]).collect();
            recover(&cluster.nodes[voter], &sources).expect("installs");
            for index in
                (0..disks.len()).filter(|index| !survivors.contains(index) && (subset + index) % 3 == 0)
            {
                cluster.nodes[index].format_as_joiner();
                cluster.nodes[index].is_dynamic = is_dynamic;
            }
            for index in 0..disks.len() {
                cluster.start_node((voter + index) % disks.len()).await;
            }
            cluster.wait_applied(cluster.append(100).await).await;
            let leader = cluster.running[voter].as_ref().expect("up").quorum.clone();
            until("all logs are complete", || cluster.up().all(|it| !it.quorum.is_catching_up())).await;
            for (node, voter) in cluster.nodes.iter().map(TestQuorumNode::as_voter) {
                if node != leader.node() {
                    let added =
                        leader.change_voters(VoterChange::Add { node, voter }, true, Duration::from_secs(20));
                    added.await.unwrap_or_else(|error| panic!("{survivors:?}: node {node}: {error}"));
                }
            }
            cluster.kill(voter).await;
            cluster.wait_applied(cluster.append(101).await).await;
            let newest = i64::try_from(survivors[survivors.len() - 1]).expect("few");
            cluster.check_equal(&(0..20 + newest).chain([100, 101]).collect::<Vec<_>>());
            stop_all(&mut cluster).await;
        }
    });
}

#[test]
fn every_subset_of_three_voters_recovers() {
    check_every_subset(3, false);
    check_every_subset(3, true);
}

#[test]
fn every_subset_of_five_static_voters_recovers() {
    check_every_subset(5, false);
}

#[test]
fn every_subset_of_five_dynamic_voters_recovers() {
    check_every_subset(5, true);
}

async fn start_observer(cluster: &TestQuorum, disk: &MemDisk) -> (Observer, RecordingStateMachine) {
    let options = ObserverOptions {
        node: NodeId::new(9),
        is_anonymous: false,
        directory: Uuid::from_u128(9),
        cluster: cluster.nodes[0].options().cluster,
        log_dir: PathBuf::from(DIR),
        controllers: ControllerSource::Bootstrap(cluster.nodes[0].options().bootstrap),
        listener: "CONTROLLER".to_owned(),
        disk: Arc::new(disk.clone()),
        network: Arc::new(cluster.nodes[0].network.host("n9")),
        clock: Arc::new(SystemClock::new()),
        blocking: Blocking::Inline,
        faults: Faults::default(),
        tuning: QuorumTuning::default(),
    };
    let machine = RecordingStateMachine::default();
    (Observer::open(options, machine.clone()).await.expect("opens"), machine)
}

#[test]
fn returning_majority_is_not_followed_and_then_adopts_the_recovered_log() {
    for is_dynamic in [false, true] {
        run(async {
            let disks = staggered_disks(3, is_dynamic).await;
            let mut cluster = with_disks(&disks, is_dynamic);
            recover(&cluster.nodes[0], &[&disks[0]]).expect("installs");
            cluster.start_node(0).await;
            cluster.append(100).await;
            // The broker's copy is ahead of the one that was recovered.
            let broker_disk = copy_of(&disks[2]);
            let (broker, applied) = start_observer(&cluster, &broker_disk).await;
            let recovered: Vec<i64> = (0..20).chain([100]).collect();
            until("the broker converges", || applied.ids() == recovered).await;
            let backup =
                MetadataLogCopy::read(&broker_disk, Path::new("/data/__cluster_metadata.before-recovery.1"));
            assert_eq!(numbers(&backup.expect("reads")), (0..22).collect::<Vec<_>>());

            cluster.kill(0).await;
            cluster.start_node(1).await;
            cluster.start_node(2).await;
            cluster.append(666).await;
            sleep(Duration::from_secs(10)).await;
            assert_eq!((applied.ids(), broker.current().leader), (recovered.clone(), None));

            cluster.start_node(0).await;
            until("the old voters converge", || cluster.up().all(|it| it.machine.ids() == recovered)).await;
            cluster.wait_applied(cluster.append(101).await).await;
            until("the broker follows", || applied.ids().last() == Some(&101)).await;
            cluster.check_equal(&applied.ids());
            assert!(cluster.up().all(|it| it.quorum.voters().0.len() == 1));
        });
    }
}

#[test]
fn results_of_a_second_recovery_stop_instead_of_splitting_the_cluster() {
    run(async {
        let disks = staggered_disks(3, true).await;
        let mut cluster = with_disks(&disks, true);
        (0..2).for_each(|index| drop(recover(&cluster.nodes[index], &[&disks[index]]).expect("installs")));
        cluster.nodes[2].disk = copy_of(&cluster.nodes[1].disk);
        cluster.start_node(0).await;
        cluster.append(100).await;
        for index in [2, 1] {
            cluster.start_node(index).await;
            let quorum = cluster.running[index].as_ref().expect("up").quorum.clone();
            until("it stops", || quorum.current().failure.is_some_and(|it| it.contains("from another")))
                .await;
        }
        cluster.append(101).await;
    });
}

/// Returns voters of which the first two have each recovered the quorum from their own log.
fn recovered_twice(disks: &[MemDisk]) -> TestQuorum {
    let cluster = with_disks(disks, true);
    (0..2).for_each(|index| drop(recover(&cluster.nodes[index], &[&disks[index]]).expect("installs")));
    cluster
}

fn failure(cluster: &TestQuorum, index: usize) -> String {
    cluster.running[index].as_ref().expect("up").quorum.current().failure.unwrap_or_default()
}

#[test]
fn only_one_of_two_recoveries_that_start_together_leads() {
    run(async {
        let disks = staggered_disks(3, true).await;
        for order in [[0, 1], [1, 0]] {
            let mut cluster = recovered_twice(&disks);
            for index in order {
                cluster.start_node(index).await;
            }
            until("one stops", || (0..2).any(|index| failure(&cluster, index).contains("from another")))
                .await;
            let stopped = usize::from(failure(&cluster, 0).is_empty());
            assert_eq!(read(&cluster.nodes[stopped].disk).log.end.get(), METADATA_OFFSET_GAP, "it never led");
            cluster.kill(stopped).await;
            cluster.append(100).await;
            stop_all(&mut cluster).await;
        }
    });
}

#[test]
fn recovery_that_has_led_stops_when_it_finds_another() {
    run(async {
        let disks = staggered_disks(3, true).await;
        let mut cluster = recovered_twice(&disks);
        cluster.start_node(0).await;
        cluster.append(100).await;
        cluster.kill(0).await;
        cluster.start_node(1).await;
        cluster.append(200).await;
        cluster.start_node(0).await;
        until("the one that restarts stops", || failure(&cluster, 0).contains("delete nothing")).await;
        cluster.kill(0).await;
        cluster.append(201).await;

        // Node 1 does not know node 2, so it leads, and only the one that is running can notice.
        cluster.nodes[0].bootstrap.truncate(1);
        cluster.start_node(0).await;
        until("the one that runs stops", || failure(&cluster, 1).contains("delete nothing")).await;
    });
}

#[test]
fn copy_of_another_history_is_not_chosen_despite_its_higher_epoch() {
    run(async {
        let real = read(&staggered_disks(3, true).await[0]);
        let mut other = quorum_of(1, true);
        for number in 0..4 {
            other.start_node(0).await;
            other.append(number).await;
            other.kill(0).await;
        }
        let foreign = read(&other.nodes[0].disk);
        assert!(foreign.log.position() > real.log.position());
        assert_ne!(most_advanced(&[&real, &foreign]), Some(1));
    });
}

#[test]
fn damaged_copy_is_read_up_to_the_damage_and_replaced() {
    run(async {
        let mut cluster = with_disks(&staggered_disks(3, true).await, true);
        let (disk, log) = (cluster.nodes[2].disk.clone(), log_dir(Path::new(DIR)));
        let segments =
            disk.files().into_iter().filter(|(path, _)| path.extension().is_some_and(|it| it == "log"));
        let (last, len) = segments.max().expect("it has a segment");
        disk.flip(&last, len - 1, 1)
            .and_then(|()| disk.flip(&log.join("quorum-state"), 3, 1))
            .expect("exist");
        assert_eq!((numbers(&read(&disk)).len(), read(&disk).damage.len()), (21, 1));
        recover(&cluster.nodes[2], &[&disk]).expect("installs");
        cluster.start_node(2).await;
        cluster.append(21).await;
        cluster.check_equal(&(0..22).collect::<Vec<_>>());
    });
}

#[test]
fn power_loss_at_any_step_loses_nothing_and_the_recovery_can_be_repeated() {
    run(async {
        let disks = staggered_disks(3, true).await;
        for steps in 0.. {
            let mut cluster = with_disks(&disks, true);
            let disk = cluster.nodes[0].disk.clone();
            disk.stop_after(steps);
            let is_done = recover(&cluster.nodes[0], &[&disks[0], &disks[1]]).is_ok();
            disk.crash(Crash::Power);
            let (now, backup) = (read(&disk), Path::new("/data/__cluster_metadata.before-recovery.1"));
            let old = if now.log.end < Offset::new(1_000) {
                now
            } else {
                MetadataLogCopy::read(&disk, backup).expect("reads")
            };
            assert_eq!(numbers(&old), (0..20).collect::<Vec<_>>(), "after {steps} steps");
            // The node can start in any of these states.
            cluster.start_node(0).await;
            cluster.kill(0).await;

            recover(&cluster.nodes[0], &[&disk, &disks[1]]).expect("installs");
            assert!(disk.exists(backup).expect("memory"));
            cluster.start_node(0).await;
            let (_, epoch) = cluster.leader().await;
            let quorum = &cluster.running[0].as_ref().expect("up").quorum;
            quorum.append(epoch, None, vec![record(21)]).await.expect("commits");
            cluster.check_equal(&(0..22).collect::<Vec<_>>());
            cluster.kill(0).await;
            if is_done {
                break;
            }
        }
    });
}
