//! Faults between the plan of a restore and the first leader of its new topic.

use std::time::Duration;

use disk::{Disk, OpenMode};
use private_rpc::diagnosis::{RestorePlan, TrashQuery, fault_kind};
use private_rpc::operations::{CommitRestore, DescribeNode, PurgeTrash, RestoreRecords, RestoreTopic};
use wire::messages::ElectLeadersRequest;

use crate::corrupt_entries::{POSITIONS, check_restored, check_served, segment_in_trash, start};
use crate::restored_offsets::{delete, restore};
use crate::support::records::{
    batch, configure, delete_records, leader_and_isr, produce, reassign, wait_for_isr,
};
use crate::support::{Cluster, run, trash};

/// Deletes `t`, and returns a verified plan that restores it from broker 2.
async fn delete_and_plan(cluster: &Cluster) -> RestorePlan {
    let client = cluster.client(1).await;
    delete(&client, "t").await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    let query = TrashQuery { topic: "t".to_owned(), is_dry_run: true, ..TrashQuery::default() };
    let plan = client.invoke(RestoreTopic { query }).await.expect("a plan");
    assert_eq!(plan.partitions[0].holders[0], 2);
    plan
}

pub async fn commit(cluster: &Cluster, plan: RestorePlan) {
    let controller = cluster.client_at(1, 9093).await;
    controller.invoke(CommitRestore { plan }).await.expect("the topic is restored");
    tokio::time::sleep(Duration::from_secs(1)).await;
}

async fn remove_last_record(cluster: &Cluster, broker: i32) {
    let segment = segment_in_trash(cluster, broker, 2).await;
    let file = cluster.disk(broker).open(&segment, OpenMode::WriteExisting).expect("it exists");
    file.truncate(0).expect("no fault");
}

#[test]
fn a_copy_that_is_damaged_after_its_verification_truncates_no_other() {
    for base in 0..3 {
        run(async {
            let cluster = start(&[2, 3, 4]).await;
            let plan = delete_and_plan(&cluster).await;
            let segment = segment_in_trash(&cluster, 2, base).await;
            match base {
                2 => cluster.disk(2).flip(&segment, POSITIONS[3], 1).expect("it exists"),
                _ => cluster.disk(2).remove_file(&segment).expect("it exists"),
            }
            commit(&cluster, plan).await;
            wait_for_isr(&cluster.client(1).await, "t", "3 [2, 3, 4]").await;
            check_restored(&cluster, 2).await;
            cluster.stop_all().await;
        });
    }
}

#[test]
fn the_other_replicas_serve_the_topic_if_its_source_crashes_or_hangs() {
    for hangs in [false, true] {
        run(async {
            let mut cluster = start(&[2, 3, 4]).await;
            let plan = delete_and_plan(&cluster).await;
            match hangs {
                true => cluster.hang_disk(2, Duration::from_secs(60)),
                false => cluster.kill(2),
            }
            commit(&cluster, plan).await;
            wait_for_isr(&cluster.client(1).await, "t", "3 [3, 4]").await;
            check_served(&cluster, "t", 3).await;
            assert_eq!(produce(&cluster.client(3).await, "t", -1, batch(&["a"], None)).await, Ok(3));
            cluster.stop_all().await;
        });
    }
}

#[test]
fn the_election_waits_for_brokers_that_are_slow_to_open_their_copies() {
    run(async {
        let cluster = start(&[2, 3]).await;
        let plan = delete_and_plan(&cluster).await;
        remove_last_record(&cluster, 2).await;
        // A log query times out after 5 s.
        for broker in [2, 3, 4] {
            cluster.hang_disk(broker, Duration::from_secs(7));
        }
        commit(&cluster, plan).await;
        wait_for_isr(&cluster.client(1).await, "t", "3 [2, 3]").await;
        check_served(&cluster, "t", 3).await;
        cluster.stop_all().await;
    });
}

#[test]
fn restored_records_that_the_leader_lacks_do_not_expire() {
    run(async {
        let mut cluster = start(&[2, 3]).await;
        let client = cluster.client(1).await;
        let plan = delete_and_plan(&cluster).await;
        let segment = segment_in_trash(&cluster, 3, 2).await;
        cluster.disk(3).flip(&segment, POSITIONS[3], 1).expect("it exists");
        cluster.stop(2).await;
        commit(&cluster, plan).await;
        wait_for_isr(&client, "t", "3 [3]").await;
        cluster.boot(2).await;
        wait_for_isr(&client, "t", "3 [2, 3]").await;
        tokio::time::sleep(Duration::from_secs(5)).await;
        let entries = trash::describe(&client).await;
        assert!(entries.contains(&"2 stray 2..3".to_owned()), "{entries:?}");
        cluster.stop_all().await;
    });
}

#[test]
fn an_unused_copy_is_not_erased_while_the_partition_is_offline() {
    run(async {
        let mut cluster = start(&[2, 3]).await;
        let client = cluster.client(1).await;
        let plan = delete_and_plan(&cluster).await;
        remove_last_record(&cluster, 3).await;
        cluster.stop(2).await;
        commit(&cluster, plan).await;
        client
            .invoke(PurgeTrash { query: TrashQuery { topic: "t".to_owned(), ..TrashQuery::default() } })
            .await
            .expect("a purge");
        assert!(leader_and_isr(&client, "t").await.starts_with("-1"));
        assert_eq!(trash::describe(&client).await, ["3 topic-deleted 0..3"]);
        cluster.stop_all().await;
    });
}

#[test]
fn an_unused_copy_does_not_expire_after_an_unclean_election() {
    run(async {
        let cluster = start(&[2, 3]).await;
        let client = cluster.client(1).await;
        let plan = delete_and_plan(&cluster).await;
        let segment = segment_in_trash(&cluster, 2, 2).await;
        cluster.disk(2).flip(&segment, POSITIONS[3], 1).expect("it exists");
        remove_last_record(&cluster, 3).await;
        commit(&cluster, plan).await;
        check_served(&cluster, "t", 2).await;
        let entries = trash::describe(&client).await;
        assert!(entries.contains(&"3 stray 0..3".to_owned()), "{entries:?}");
        cluster.stop_all().await;
    });
}

#[test]
fn a_replica_that_cannot_open_its_copy_retries_without_a_restart() {
    for (replicas, failing, leader) in [(vec![2], 2, 2), (vec![2, 3], 2, 3), (vec![2, 3], 3, 2)] {
        run(async {
            let cluster = start(&replicas).await;
            let plan = delete_and_plan(&cluster).await;
            cluster.disk(failing).exhaust_descriptors_after(Some(0));
            commit(&cluster, plan).await;
            tokio::time::sleep(Duration::from_secs(15)).await;
            cluster.disk(failing).exhaust_descriptors_after(None);
            tokio::time::sleep(Duration::from_secs(10)).await;
            let client = cluster.client(1).await;
            wait_for_isr(&client, "t", &format!("{leader} {replicas:?}")).await;
            check_served(&cluster, "t", 3).await;
            assert!(trash::entries(&client).await.is_empty());
            cluster.stop_all().await;
        });
    }
}

/// Deletes four records of `t`, and returns a plan that restores them as `u`, with its source.
async fn trim_and_plan(cluster: &Cluster) -> (RestorePlan, i32) {
    let client = cluster.client(2).await;
    // The last deleted record shares a segment with a live one.
    assert_eq!(produce(&client, "t", -1, batch(&["a", "b"], None)).await, Ok(3));
    assert_eq!(delete_records(&client, "t", 4, 5_000).await, "low 4");
    plan_new_topic(cluster).await
}

pub async fn plan_new_topic(cluster: &Cluster) -> (RestorePlan, i32) {
    let query = TrashQuery {
        topic: "t".to_owned(),
        target: "u".to_owned(),
        is_dry_run: true,
        ..TrashQuery::default()
    };
    let plan = cluster.client(1).await.invoke(RestoreRecords { query }).await.expect("a plan");
    let source = plan.partitions[0].holders[0];
    (plan, source)
}

#[test]
fn a_new_topic_gets_its_records_from_a_source_that_crashed_before_it_opened_them() {
    run(async {
        let mut cluster = start(&[2, 3, 4]).await;
        let (plan, source) = trim_and_plan(&cluster).await;
        cluster.disk(source).exhaust_descriptors_after(Some(0));
        commit(&cluster, plan).await;
        // A log query times out after 5 s.
        tokio::time::sleep(Duration::from_secs(6)).await;
        cluster.disk(source).exhaust_descriptors_after(None);
        cluster.kill_for_restart(source);
        cluster.boot(source).await;
        wait_for_isr(&cluster.client(1).await, "u", &format!("{source} [2, 3, 4]")).await;
        check_served(&cluster, "u", 4).await;
        cluster.stop_all().await;
    });
}

#[test]
fn a_new_topic_gets_its_records_if_their_topic_is_deleted_meanwhile() {
    for restored_as in [None, Some("t"), Some("v")] {
        run(async {
            let mut cluster = start(&[2, 3, 4]).await;
            let client = cluster.client(1).await;
            let (plan, source) = trim_and_plan(&cluster).await;
            cluster.stop(source).await;
            commit(&cluster, plan).await;
            delete(&client, "t").await;
            if let Some(name) = restored_as {
                restore(&client, "t", name).await;
            }
            cluster.boot(source).await;
            tokio::time::sleep(Duration::from_secs(3)).await;
            client.invoke(PurgeTrash { query: TrashQuery::default() }).await.expect("a purge");
            wait_for_isr(&client, "u", &format!("{source} [2, 3, 4]")).await;
            check_served(&cluster, "u", 4).await;
            cluster.stop_all().await;
        });
    }
}

#[test]
fn a_new_topic_without_its_source_retains_the_other_entries_and_reports_an_empty_leader() {
    run(async {
        let mut cluster = start(&[2, 3]).await;
        let client = cluster.client(1).await;
        let (plan, source) = trim_and_plan(&cluster).await;
        let other = if source == 2 { 3 } else { 2 };
        cluster.stop(source).await;
        commit(&cluster, plan).await;
        client.invoke(PurgeTrash { query: TrashQuery::default() }).await.expect("a purge");
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert!(trash::entries(&client).await.iter().any(|it| it.broker_id == other));
        configure(&client, 2, "u", "unclean.leader.election.enable", "true").await;
        wait_for_isr(&client, "u", &format!("{other} [{other}]")).await;
        assert!(is_reported(&cluster, other).await);
        cluster.stop_all().await;
    });
}

#[test]
fn a_new_topic_gets_its_records_if_their_topic_has_left_the_source_meanwhile() {
    run(async {
        let mut cluster = start(&[2, 3]).await;
        let client = cluster.client(1).await;
        let (plan, source) = trim_and_plan(&cluster).await;
        cluster.stop(source).await;
        commit(&cluster, plan).await;
        reassign(&client, "t", &[4]).await;
        wait_for_isr(&client, "t", "4 [4]").await;
        cluster.boot(source).await;
        wait_for_isr(&client, "u", &format!("{source} [2, 3]")).await;
        check_served(&cluster, "u", 4).await;
        assert!(!is_reported(&cluster, source).await);
        cluster.stop_all().await;
    });
}

#[test]
fn a_new_topic_whose_entry_is_shortened_after_its_verification_is_reported() {
    for (replicas, base) in [(vec![2], 1), (vec![2, 3], 1), (vec![2, 3], 0)] {
        run(async {
            let cluster = start(&replicas).await;
            assert_eq!(delete_records(&cluster.client(2).await, "t", 2, 5_000).await, "low 2");
            let (plan, source) = plan_new_topic(&cluster).await;
            let segment = segment_in_trash(&cluster, source, base).await;
            match base {
                0 => cluster.disk(source).remove_file(&segment).expect("it exists"),
                _ => cluster.disk(source).flip(&segment, POSITIONS[3], 1).expect("it exists"),
            }
            commit(&cluster, plan).await;
            check_served(&cluster, "u", base).await;
            assert!(is_reported(&cluster, source).await);
            cluster.stop_all().await;
        });
    }
}

#[test]
fn a_new_topic_that_is_deleted_before_it_got_its_records_returns_with_a_warning() {
    run(async {
        let mut cluster = start(&[2, 3]).await;
        let client = cluster.client(1).await;
        let (plan, source) = trim_and_plan(&cluster).await;
        cluster.stop(source).await;
        commit(&cluster, plan).await;
        delete(&client, "u").await;
        let query = TrashQuery { topic: "u".to_owned(), ..TrashQuery::default() };
        let plan = client.invoke(RestoreTopic { query }).await.expect("the topic is restored");
        assert!(plan.warnings.iter().any(|it| it.contains("may lack records")), "{plan:?}");
        cluster.stop_all().await;
    });
}

#[test]
fn a_new_topic_from_a_whole_log_that_has_lost_a_segment_is_reported() {
    for base in [0, 1] {
        run(async {
            let cluster = start(&[2]).await;
            let client = cluster.client(1).await;
            reassign(&client, "t", &[3]).await;
            wait_for_isr(&client, "t", "3 [3]").await;
            let segment = segment_in_trash(&cluster, 2, base).await;
            let (plan, source) = plan_new_topic(&cluster).await;
            cluster.disk(source).remove_file(&segment).expect("it exists");
            commit(&cluster, plan).await;
            assert!(is_reported(&cluster, source).await);
            cluster.stop_all().await;
        });
    }
}

#[test]
fn a_gap_in_an_earlier_entry_of_a_new_topic_is_reported_under_its_next_leader_too() {
    run(async {
        let cluster = start(&[2, 3]).await;
        let client = cluster.client(2).await;
        assert_eq!(delete_records(&client, "t", 2, 5_000).await, "low 2");
        let segments = [segment_in_trash(&cluster, 2, 1).await, segment_in_trash(&cluster, 3, 1).await];
        let (plan, source) = trim_and_plan(&cluster).await;
        let (segment, other) = if source == 2 { (&segments[0], 3) } else { (&segments[1], 2) };
        cluster.disk(source).remove_file(segment).expect("it exists");
        commit(&cluster, plan).await;
        wait_for_isr(&client, "u", &format!("{source} [2, 3]")).await;
        assert!(is_reported(&cluster, source).await);
        reassign(&client, "u", &[other, source]).await;
        client.send(2, ElectLeadersRequest::default().with_topic_partitions(None)).await;
        wait_for_isr(&client, "u", &format!("{other} [2, 3]")).await;
        assert!(is_reported(&cluster, source).await);
        cluster.stop_all().await;
    });
}

/// Whether `broker` reports that `u` lacks restored records.
async fn is_reported(cluster: &Cluster, broker: i32) -> bool {
    tokio::time::sleep(Duration::from_secs(1)).await;
    let facts = cluster.client(broker).await.invoke(DescribeNode {}).await.expect("the facts");
    facts
        .records
        .expect("a broker")
        .faults
        .iter()
        .any(|it| it.topic == "u" && it.kind == fault_kind::SUPERSEDED)
}
