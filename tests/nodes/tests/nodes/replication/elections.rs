//! Elections for offline partitions: the ELR outlasts config changes, and an unclean election compares the logs.

use std::path::Path;
use std::time::Duration;

use disk::Disk;
use model::ErrorCode;
use wire::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use wire::messages::{AlterPartitionReassignmentsRequest, ElectLeadersRequest, ResponseKind, topic};

use crate::support::content::{RecordWriter, latest_values, read_committed};
use crate::support::records::{
    batch, configure, create_on, delete_records, fetch, leader, leader_and_isr, produce, reassign,
    wait_for_isr,
};
use crate::support::{Client, Cluster, run};

const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const UNCLEAN: &str = "unclean.leader.election.enable";

async fn write(cluster: &Cluster, node: i32, value: &str) {
    let written = produce(&cluster.client(node).await, "t", -1, batch(&[value], None)).await;
    assert!(written.is_ok(), "{value}: {written:?}");
}

async fn start(cluster: &mut Cluster, nodes: &[i32]) {
    for &node in nodes {
        cluster.boot(node).await;
        cluster.ready(node).await;
    }
}

/// Waits for this leader and ISR, and checks the leader's records.
async fn check(cluster: &Cluster, client: &Client, isr: &str, records: &str) {
    wait_for_isr(client, "t", isr).await;
    let (node, id) = leader(client, "t").await;
    assert_eq!(fetch(&cluster.client(node).await, id, 0, 0).await, records);
}

async fn elect_unclean(client: &Client) -> Vec<ErrorCode> {
    let request = ElectLeadersRequest::default()
        .with_election_type(1)
        .with_topic_partitions(None)
        .with_timeout_ms(30_000);
    let ResponseKind::ElectLeaders(response) = client.send(2, request).await else {
        panic!("unexpected response type")
    };
    let results = response.replica_election_results.iter().flat_map(|topic| &topic.partition_result);
    results.map(|result| ErrorCode::from_code(result.error_code)).collect()
}

/// Stops the replicas of `t` in turn, each after one more record: node 4 has `a`, 5 has `a b`, and 6 has `a b c`.
/// Nodes 1 to 3 are the voters.
async fn offline_partition() -> Cluster {
    let mut cluster = Cluster::start_with(3, 6).await;
    let client = cluster.client(1).await;
    create_on(&client, "t", &[4, 5, 6], &[]).await;
    for (isr, value, node) in [("4 [4, 5, 6]", "a", 4), ("5 [5, 6]", "b", 5), ("6 [6]", "c", 6)] {
        wait_for_isr(&cluster.client(node).await, "t", isr).await;
        write(&cluster, node, value).await;
        cluster.stop(node).await;
    }
    wait_for_isr(&client, "t", "-1 []").await;
    cluster
}

#[test]
fn offline_partition_keeps_its_elr_when_the_min_isr_changes() {
    run(async {
        let mut cluster = offline_partition().await;
        let client = cluster.client(1).await;
        configure(&client, BROKER, "", "min.insync.replicas", "2").await;
        configure(&client, TOPIC, "t", "min.insync.replicas", "1").await;
        // Node 5 stays down, so only the ELR shows that node 6 may lead.
        start(&mut cluster, &[4, 6]).await;
        check(&cluster, &client, "6 [4, 6]", "@0 a @1 b @2 c hw=3").await;
    });
}

#[test]
fn elr_member_is_not_elected_after_a_lower_min_isr_let_it_fall_behind() {
    run(async {
        let mut cluster = Cluster::start_with(1, 3).await;
        let client = cluster.client(1).await;
        create_on(&client, "t", &[2, 3], &[("min.insync.replicas", "2")]).await;
        wait_for_isr(&client, "t", "2 [2, 3]").await;
        write(&cluster, 2, "a").await;
        cluster.stop(3).await;
        cluster.stop(2).await;
        configure(&client, TOPIC, "t", "min.insync.replicas", "1").await;
        start(&mut cluster, &[2]).await;
        wait_for_isr(&cluster.client(2).await, "t", "2 [2]").await;
        write(&cluster, 2, "b").await;
        cluster.stop(2).await;
        start(&mut cluster, &[3]).await;
        tokio::time::sleep(Duration::from_secs(6)).await;
        assert_eq!(leader_and_isr(&client, "t").await, "-1 []");
        start(&mut cluster, &[2]).await;
        check(&cluster, &client, "2 [2, 3]", "@0 a @1 b hw=2").await;
    });
}

#[test]
fn replica_that_has_deleted_the_point_of_divergence_copies_the_new_records() {
    // Node 6 returns with only its last record, or with none.
    for start_offset in [3, 4] {
        run(async {
            let mut cluster = offline_partition().await;
            let client = cluster.client(1).await;
            start(&mut cluster, &[6]).await;
            wait_for_isr(&cluster.client(6).await, "t", "6 [6]").await;
            write(&cluster, 6, "d").await;
            delete_records(&cluster.client(6).await, "t", start_offset, 5_000).await;
            cluster.stop(6).await;
            start(&mut cluster, &[4]).await;
            assert_eq!(elect_unclean(&client).await, [ErrorCode::None]);
            wait_for_isr(&cluster.client(4).await, "t", "4 [4]").await;
            for value in ["w", "x", "y", "z"] {
                write(&cluster, 4, value).await;
            }
            start(&mut cluster, &[6]).await;
            wait_for_isr(&client, "t", "4 [4, 6]").await;
            cluster.stop(4).await;
            wait_for_isr(&cluster.client(6).await, "t", "6 [6]").await;
            check(&cluster, &client, "6 [6]", "@0 a @1 w @2 x @3 y @4 z hw=5").await;
        });
    }
}

#[test]
fn replica_that_shares_no_record_with_its_leader_forgets_the_producers_of_its_own() {
    // Node 3 ends at the leader's log start offset, or diverges above it.
    for abandoned in [2, 4] {
        run(async {
            let unverified = "transaction.partition.verification.enable=false";
            let mut cluster = Cluster::start_configured(1, 3, unverified).await;
            let client = cluster.client(1).await;
            create_on(&client, "t", &[3, 2], &[]).await;
            wait_for_isr(&cluster.client(3).await, "t", "3 [2, 3]").await;
            write(&cluster, 3, "a").await;
            cluster.stop(2).await;
            let old_leader = cluster.client(3).await;
            let mut writer = RecordWriter::new(&old_leader, "t");
            for _ in 0..abandoned {
                writer.put(Some(7), "open", Some("transaction")).await;
            }
            cluster.stop(3).await;
            start(&mut cluster, &[2]).await;
            assert_eq!(elect_unclean(&client).await, [ErrorCode::None]);
            let new_leader = cluster.client(2).await;
            wait_for_isr(&new_leader, "t", "2 [2]").await;
            let mut writer = RecordWriter::new(&new_leader, "t");
            for key in ["x", "y", "z"] {
                writer.put(None, key, Some("new")).await;
            }
            delete_records(&new_leader, "t", 3, 5_000).await;
            start(&mut cluster, &[3]).await;
            wait_for_isr(&client, "t", "2 [2, 3]").await;
            cluster.stop(2).await;
            let old_leader = cluster.client(3).await;
            wait_for_isr(&old_leader, "t", "3 [3]").await;
            let consumed = read_committed(&old_leader, leader(&client, "t").await.1, 3).await;
            assert_eq!(Vec::from_iter(consumed.records.keys().copied()), [3], "{abandoned}");
        });
    }
}

/// Whether a file of `node` whose path contains `part` has the bytes of `value`.
fn has_copy(cluster: &Cluster, node: i32, part: &str, value: &str) -> bool {
    let disk = cluster.disk(node);
    disk.files().iter().filter(|(path, _)| path.to_string_lossy().contains(part)).any(|(path, len)| {
        String::from_utf8_lossy(&disk::read_file(disk, path, *len).expect("no fault")).contains(value)
    })
}

/// Returns a cluster in which node 3 is stopped, and only the leader, node 2, has the last record.
async fn with_one_complete_replica() -> Cluster {
    let mut cluster = Cluster::start_with(1, 3).await;
    create_on(&cluster.client(1).await, "t", &[2, 3], &[]).await;
    wait_for_isr(&cluster.client(2).await, "t", "2 [2, 3]").await;
    write(&cluster, 2, "a").await;
    cluster.stop(3).await;
    write(&cluster, 2, "only here").await;
    cluster
}

async fn elect_stale_replica(cluster: &mut Cluster) {
    wait_for_isr(&cluster.client(1).await, "t", "-1 []").await;
    start(cluster, &[3]).await;
    assert_eq!(elect_unclean(&cluster.client(1).await).await, [ErrorCode::None]);
    wait_for_isr(&cluster.client(3).await, "t", "3 [3]").await;
}

#[test]
fn replica_that_missed_an_unclean_election_sets_its_records_aside() {
    // The leader still has the point of divergence, starts at the end of the other log, or starts after it.
    for leader_start in [0, 2, 3] {
        run(async {
            let mut cluster = with_one_complete_replica().await;
            // Its high watermark is not checkpointed yet.
            cluster.kill_for_restart(2);
            elect_stale_replica(&mut cluster).await;
            for value in ["x", "y", "z"] {
                write(&cluster, 3, value).await;
            }
            delete_records(&cluster.client(3).await, "t", leader_start, 5_000).await;
            start(&mut cluster, &[2]).await;
            wait_for_isr(&cluster.client(1).await, "t", "3 [2, 3]").await;
            assert!(has_copy(&cluster, 2, "__kastle_trash-", "only here"), "{leader_start}");
        });
    }
}

#[test]
fn replica_that_missed_an_unclean_election_and_a_reassignment_becomes_stray() {
    run(async {
        let mut cluster = with_one_complete_replica().await;
        ["n1", "n3"].into_iter().for_each(|other| cluster.network.partition("n2", other));
        tokio::time::sleep(Duration::from_secs(10)).await;
        elect_stale_replica(&mut cluster).await;
        reassign(&cluster.client(1).await, "t", &[3]).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        ["n1", "n3"].into_iter().for_each(|other| cluster.network.heal_partition("n2", other));
        tokio::time::sleep(Duration::from_secs(90)).await;
        assert!(has_copy(&cluster, 2, "-stray/", "only here"));
    });
}

#[test]
fn replica_copies_the_values_again_that_it_compacted_in_favor_of_lost_records() {
    run(async {
        let mut cluster = Cluster::start_configured(1, 3, "log.cleaner.backoff.ms=200").await;
        let client = cluster.client(2).await;
        let configs = [
            ("cleanup.policy", "compact"),
            ("internal.segment.bytes", "250"),
            ("min.cleanable.dirty.ratio", "0.01"),
        ];
        create_on(&client, "t", &[2, 3], &configs).await;
        wait_for_isr(&client, "t", "2 [2, 3]").await;
        let mut writer = RecordWriter::new(&client, "t");
        writer.put(None, "key", Some("surviving")).await;
        writer.put(None, "other", Some("unchanged")).await;
        let expected = writer.latest();
        cluster.stop(3).await;
        for _ in 0..20 {
            writer.put(None, "key", Some("lost")).await;
        }
        tokio::time::sleep(Duration::from_secs(70)).await;
        assert!(!has_copy(&cluster, 2, "t-0/", "surviving"));
        cluster.stop(2).await;
        elect_stale_replica(&mut cluster).await;
        start(&mut cluster, &[2]).await;
        let client = cluster.client(2).await;
        wait_for_isr(&client, "t", "3 [2, 3]").await;
        cluster.stop(3).await;
        wait_for_isr(&client, "t", "2 [2]").await;
        let consumed = read_committed(&client, leader(&client, "t").await.1, 0).await;
        assert_eq!(latest_values(&consumed.records), expected);
    });
}

#[test]
fn reassignment_waits_while_the_leader_lacks_an_oldest_segment_that_no_manifest_lists() {
    for is_repaired in [true, false] {
        run(async {
            let mut cluster = Cluster::start_with(1, 3).await;
            let client = cluster.client(1).await;
            create_on(&client, "t", &[2, 3], &[("internal.segment.bytes", "100")]).await;
            wait_for_isr(&cluster.client(2).await, "t", "2 [2, 3]").await;
            for value in ["oldest", "second", "third"] {
                write(&cluster, 2, value).await;
            }
            cluster.stop(3).await;
            cluster.stop(2).await;
            cluster.disk(2).remove_file(Path::new("/data/t-0/00000000000000000000.log")).expect("it exists");
            cluster
                .disk(2)
                .remove_file(&Path::new("/data/t-0").join(log::integrity::MANIFEST_FILE))
                .expect("it exists");
            start(&mut cluster, &[2]).await;
            reassign(&client, "t", &[2, 1]).await;
            tokio::time::sleep(Duration::from_secs(90)).await;
            assert!(has_copy(&cluster, 3, "t-0/", "oldest") && !has_copy(&cluster, 1, "t-0/", "second"));
            if is_repaired {
                start(&mut cluster, &[3]).await;
                tokio::time::sleep(Duration::from_secs(40)).await;
            } else {
                delete_records(&cluster.client(2).await, "t", 1, 5_000).await;
            }
            tokio::time::sleep(Duration::from_secs(20)).await;
            assert!(leader_and_isr(&client, "t").await.ends_with("[1, 2]"));
            assert_eq!([1, 2].map(|node| has_copy(&cluster, node, "t-0/", "oldest")), [is_repaired; 2]);
        });
    }
}

#[test]
fn reassignment_completes_when_its_target_is_elected_uncleanly() {
    run(async {
        let mut cluster = Cluster::start_with(1, 3).await;
        let client = cluster.client(1).await;
        create_on(&client, "t", &[2], &[]).await;
        wait_for_isr(&cluster.client(2).await, "t", "2 [2]").await;
        write(&cluster, 2, "only here").await;
        cluster.stop(2).await;
        reassign(&client, "t", &[3]).await;
        assert_eq!(elect_unclean(&client).await, [ErrorCode::None]);
        tokio::time::sleep(Duration::from_secs(1)).await;
        start(&mut cluster, &[2]).await;
        tokio::time::sleep(Duration::from_secs(5)).await;
        let entries = cluster.disk(2).list(Path::new("/data")).expect("no fault");
        assert!(entries.iter().any(|entry| entry.name.ends_with("-stray")), "node 2 was still a replica");
    });
}

#[test]
fn replica_that_is_removed_while_no_other_can_lead_becomes_stray() {
    run(async {
        let mut cluster = Cluster::start_with(1, 4).await;
        let client = cluster.client(1).await;
        create_on(&client, "t", &[2], &[(UNCLEAN, "true")]).await;
        cluster.stop(4).await;
        reassign(&client, "t", &[3, 4]).await;
        wait_for_isr(&client, "t", "2 [2, 3]").await;
        cluster.stop(2).await;
        wait_for_isr(&cluster.client(3).await, "t", "3 [3]").await;
        write(&cluster, 3, "only here").await;
        let cancel = ReassignableTopic::default()
            .with_name(topic("t"))
            .with_partitions(vec![ReassignablePartition::default().with_replicas(None)]);
        client.send(0, AlterPartitionReassignmentsRequest::default().with_topics(vec![cancel])).await;
        tokio::time::sleep(Duration::from_secs(90)).await;
        assert!(has_copy(&cluster, 3, "-stray/", "only here"));
    });
}

#[test]
fn requested_unclean_election_chooses_the_longest_log() {
    run(async {
        let mut cluster = offline_partition().await;
        let client = cluster.client(1).await;
        assert_eq!(elect_unclean(&client).await, [ErrorCode::EligibleLeadersNotAvailable]);
        start(&mut cluster, &[4, 5]).await;
        assert_eq!(elect_unclean(&client).await, [ErrorCode::None]);
        check(&cluster, &client, "5 [4, 5]", "@0 a @1 b hw=2").await;
    });
}

#[test]
fn enabling_unclean_elections_chooses_the_longest_log_across_a_controller_failover() {
    run(async {
        let mut cluster = offline_partition().await;
        start(&mut cluster, &[4, 5]).await;
        let client = cluster.client(4).await;
        configure(&client, TOPIC, "t", UNCLEAN, "true").await;
        assert_eq!(leader_and_isr(&client, "t").await, "-1 []", "the election waits for node 6");
        let controller = cluster.controller().await;
        cluster.kill(controller);
        check(&cluster, &client, "5 [4, 5]", "@0 a @1 b hw=2").await;
    });
}

/// Restarts a voter with a file that enables unclean elections.
async fn enable_in_file(cluster: &mut Cluster, voter: i32) {
    cluster.stop(voter).await;
    cluster.extra = "unclean.leader.election.enable=true\n";
    start(cluster, &[voter]).await;
    cluster.extra = "";
}

#[test]
fn the_active_controllers_file_enables_no_unclean_election_against_the_other_voters() {
    run(async {
        let mut cluster = offline_partition().await;
        enable_in_file(&mut cluster, 1).await;
        for attempt in 0..10 {
            tokio::time::sleep(Duration::from_secs(3)).await;
            let active = cluster.controller().await;
            if active == 1 {
                break;
            }
            // The third voter misses a record, so only node 1 can succeed the active controller.
            let third = 5 - active;
            cluster.stop(third).await;
            configure(&cluster.client(1).await, TOPIC, "t", "retention.ms", &format!("9999999{attempt}"))
                .await;
            cluster.kill_for_restart(active);
            start(&mut cluster, &[third, active]).await;
        }
        assert_eq!(cluster.controller().await, 1);
        start(&mut cluster, &[4]).await;
        tokio::time::sleep(Duration::from_secs(10)).await;
        let client = cluster.client(4).await;
        assert_eq!(leader_and_isr(&client, "t").await, "-1 []");
        for voter in [2, 3] {
            enable_in_file(&mut cluster, voter).await;
        }
        check(&cluster, &client, "4 [4]", "@0 a hw=1").await;
    });
}

#[test]
fn first_broker_to_return_is_not_elected_over_one_that_follows_shortly() {
    run(async {
        let mut cluster = offline_partition().await;
        let client = cluster.client(1).await;
        configure(&client, BROKER, "", UNCLEAN, "true").await;
        start(&mut cluster, &[4]).await;
        tokio::time::sleep(Duration::from_secs(2)).await;
        start(&mut cluster, &[5]).await;
        check(&cluster, &client, "5 [4, 5]", "@0 a @1 b hw=2").await;
    });
}

#[test]
fn later_leader_epoch_wins_over_a_longer_log() {
    run(async {
        let mut cluster = Cluster::start_with(1, 4).await;
        let client = cluster.client(1).await;
        create_on(&client, "t", &[2, 3, 4], &[]).await;
        wait_for_isr(&client, "t", "2 [2, 3, 4]").await;
        write(&cluster, 2, "a").await;
        let second = cluster.client(2).await;
        ["n3", "n4"].into_iter().for_each(|follower| cluster.network.partition("n2", follower));
        let uncommitted = produce(&second, "t", 1, batch(&["x", "y", "z"], None)).await;
        assert_eq!(uncommitted, Ok(1));
        cluster.kill_for_restart(2);
        ["n3", "n4"].into_iter().for_each(|follower| cluster.network.heal_partition("n2", follower));
        wait_for_isr(&cluster.client(3).await, "t", "3 [3, 4]").await;
        write(&cluster, 3, "b").await;
        cluster.stop(3).await;
        cluster.stop(4).await;
        start(&mut cluster, &[2, 3]).await;
        assert_eq!(elect_unclean(&client).await, [ErrorCode::None]);
        check(&cluster, &client, "3 [2, 3]", "@0 a @1 b hw=2").await;
    });
}

#[test]
fn requested_election_goes_on_without_an_unresponsive_replica() {
    run(async {
        let mut cluster = offline_partition().await;
        let client = cluster.client(1).await;
        start(&mut cluster, &[4, 5]).await;
        cluster.network.isolate("n5");
        assert_eq!(elect_unclean(&client).await, [ErrorCode::None]);
        check(&cluster, &client, "4 [4]", "@0 a hw=1").await;
    });
}

/// The last leader had not synced its log, but a follower had.
#[test]
fn longest_log_is_elected_after_all_replicas_lost_power() {
    run(async {
        let mut cluster = Cluster::start_with(1, 3).await;
        let client = cluster.client(1).await;
        create_on(&client, "t", &[2, 3], &[("min.insync.replicas", "2")]).await;
        wait_for_isr(&client, "t", "2 [2, 3]").await;
        write(&cluster, 2, "a").await;
        // A clean shutdown syncs the log.
        cluster.stop(3).await;
        start(&mut cluster, &[3]).await;
        wait_for_isr(&client, "t", "2 [2, 3]").await;
        cluster.lose_power(3);
        wait_for_isr(&client, "t", "2 [2]").await;
        cluster.lose_power(2);
        wait_for_isr(&client, "t", "-1 []").await;
        start(&mut cluster, &[3, 2]).await;
        check(&cluster, &client, "3 [2, 3]", "@0 a hw=1").await;
    });
}

#[test]
fn a_backup_that_is_copied_over_a_cleanly_stopped_broker_does_not_lead() {
    check_backup_with_marker(str::to_owned);
}

#[test]
fn a_backup_under_the_shutdown_marker_of_an_earlier_release_does_not_lead() {
    check_backup_with_marker(|text| text.rsplit_once(',').expect("the checksum is last").0.to_owned() + "}");
}

fn check_backup_with_marker(edit: fn(&str) -> String) {
    run(async {
        let mut cluster = Cluster::start_with(1, 4).await;
        let client = cluster.client(1).await;
        create_on(&client, "t", &[2, 3, 4], &[("min.insync.replicas", "2")]).await;
        wait_for_isr(&cluster.client(2).await, "t", "2 [2, 3, 4]").await;
        write(&cluster, 2, "a").await;
        tokio::time::sleep(Duration::from_secs(70)).await;
        let backup = cluster.disk(2).deep_copy();
        write(&cluster, 2, "b").await;
        for node in [4, 3, 2] {
            cluster.stop(node).await;
        }
        let marker = Path::new("/data/.kafka_cleanshutdown");
        let current = disk::read_file(cluster.disk(2), marker, 1_000).expect("it exists");
        let edited = edit(&String::from_utf8_lossy(&current));
        disk::write_atomically(&backup, marker, edited.as_bytes()).expect("no fault");
        cluster.replace_disk(2, backup);
        start(&mut cluster, &[2, 3, 4]).await;
        check(&cluster, &client, "3 [2, 3, 4]", "@0 a @1 b hw=2").await;
    });
}
