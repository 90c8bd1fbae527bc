//! A broker starts without one of its log directories. A partition whose only copy may be there must stay offline.

use std::path::Path;
use std::time::Duration;

use disk::{Corruption, Disk, MemDisk};
use private_rpc::diagnosis::{TrashQuery, fault_kind};
use private_rpc::operations::{DescribeNode, RestoreTopic};

use crate::restored_offsets::delete;
use crate::support::records::{
    batch, configure, create_on, fetch, leader, leader_and_isr, produce, reassign, wait_for_isr,
};
use crate::support::{Cluster, format_dir, run, trash};

/// The metadata log is in `/data`, and the partitions are created in `/b`.
const BOTH: &str = "log.dirs=/data,/b\ncordoned.log.dirs=/data";
const REMOVED: &str = "log.dirs=/data";
const MISTYPED: &str = "log.dirs=/data,/typo";
const MISTYPED_B: &str = "log.dirs=/data,/typo\ncordoned.log.dirs=/data";
const ALL_NEW: &str = "log.dirs=/typo";

/// Starts the controller 1 and the brokers 2 and 3, and writes record `a` to `t`.
async fn start(replicas: &[i32]) -> Cluster {
    let mut cluster = Cluster::start_with(1, 3).await;
    for id in [2, 3] {
        format_dir(cluster.disk(id), id, "/b", 20);
        format_dir(cluster.disk(id), id, "/typo", 30);
        restart(&mut cluster, id, BOTH).await;
    }
    let client = cluster.client(2).await;
    create_on(&client, "t", replicas, &[]).await;
    wait_for_isr(&client, "t", &format!("2 {replicas:?}")).await;
    assert_eq!(produce(&client, "t", -1, batch(&["a"], None)).await, Ok(0));
    tokio::time::sleep(Duration::from_secs(1)).await;
    cluster
}

async fn restart(cluster: &mut Cluster, id: i32, lines: &'static str) {
    cluster.stop(id).await;
    boot(cluster, id, lines).await;
}

async fn boot(cluster: &mut Cluster, id: i32, lines: &'static str) {
    cluster.extra = lines;
    cluster.boot(id).await;
    cluster.ready(id).await;
    tokio::time::sleep(Duration::from_secs(2)).await;
}

/// Replaces the directory `dir` with the one in `backup`.
fn restore(disk: &MemDisk, backup: &MemDisk, dir: &str) {
    disk.remove_dir_all(Path::new(dir)).expect("it exists");
    for (path, len) in backup.files().into_iter().filter(|(path, _)| path.starts_with(dir)) {
        disk.create_dir_all(path.parent().expect("a directory")).expect("no fault");
        let bytes = disk::read_file(backup, &path, len).expect("no fault");
        disk::write_atomically(disk, &path, &bytes).expect("no fault");
    }
}

async fn check_offline(cluster: &Cluster) {
    let state = leader_and_isr(&cluster.client(1).await, "t").await;
    assert!(state.starts_with("-1 "), "{state}");
}

async fn records(cluster: &Cluster) -> String {
    let (leader, id) = leader(&cluster.client(1).await, "t").await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    fetch(&cluster.client(leader).await, id, 0, 0).await
}

#[test]
fn the_only_replica_stays_offline_until_its_directory_returns() {
    for mistake in [REMOVED, MISTYPED, ALL_NEW] {
        run(async {
            let mut cluster = start(&[2]).await;
            for _ in 0..2 {
                restart(&mut cluster, 2, mistake).await;
                check_offline(&cluster).await;
            }
            restart(&mut cluster, 2, BOTH).await;
            assert_eq!(records(&cluster).await, "@0 a hw=1", "{mistake}");
            cluster.stop_all().await;
        });
    }
}

#[test]
fn a_deleted_log_does_not_expire_if_its_topic_was_restored_without_its_directory() {
    for (allows_missing, replica) in [(false, 2), (false, 3), (true, 2), (true, 3)] {
        run(async {
            let mut cluster = start(&[2]).await;
            let client = cluster.client(1).await;
            delete(&client, "t").await;
            tokio::time::sleep(Duration::from_secs(2)).await;
            restart(&mut cluster, 2, REMOVED).await;
            let query = TrashQuery { topic: "t".to_owned(), allows_missing, ..TrashQuery::default() };
            if !allows_missing {
                cluster.stop(2).await;
            }
            client.invoke(RestoreTopic { query }).await.expect("the topic is restored");
            if !allows_missing {
                boot(&mut cluster, 2, REMOVED).await;
            }
            wait_for_isr(&client, "t", "2 [2]").await;
            assert_eq!(produce(&cluster.client(2).await, "t", -1, batch(&["b"], None)).await, Ok(0));
            reassign(&client, "t", &[replica]).await;
            wait_for_isr(&client, "t", &format!("{replica} [{replica}]")).await;
            for _ in 0..2 {
                restart(&mut cluster, 2, BOTH).await;
                let entries = trash::entries(&client).await;
                let held = entries.iter().filter(|it| it.expires_at == -1);
                let held = Vec::from_iter(held.map(|it| (it.broker_id, it.cause.as_str(), it.end_offset)));
                assert_eq!(held, [(2, "stray", 1)]);
            }
            cluster.stop_all().await;
        });
    }
}

/// Gives the log in `/b` the ID of a topic that is not in the metadata. A recently deleted topic's log is removed earlier.
fn set_unknown_topic_id(cluster: &Cluster) {
    let earlier = b"version: 0\ntopic_id: EjRWeBI0VngSNFZ4EjRWeA";
    disk::write_atomically(cluster.disk(2), Path::new("/b/t-0/partition.metadata"), earlier)
        .expect("no fault");
}

#[test]
fn the_log_of_an_earlier_topic_does_not_replace_a_missing_directory() {
    for is_unknown in [false, true] {
        run(async {
            let mut cluster = start(&[2]).await;
            restart(&mut cluster, 2, MISTYPED_B).await;
            let client = cluster.client(2).await;
            delete(&client, "t").await;
            create_on(&client, "t", &[2], &[]).await;
            wait_for_isr(&client, "t", "2 [2]").await;
            assert_eq!(produce(&client, "t", -1, batch(&["b"], None)).await, Ok(0));
            tokio::time::sleep(Duration::from_secs(1)).await;
            if is_unknown {
                set_unknown_topic_id(&cluster);
            }
            restart(&mut cluster, 2, BOTH).await;
            check_offline(&cluster).await;
            restart(&mut cluster, 2, "log.dirs=/data,/b,/typo").await;
            assert_eq!(records(&cluster).await, "@0 b hw=1");
            cluster.stop_all().await;
        });
    }
}

#[test]
fn the_emptied_log_of_an_earlier_topic_does_not_supersede_a_new_replica() {
    run(async {
        let mut cluster = start(&[2]).await;
        let all = "log.dirs=/data,/b,/typo\ncordoned.log.dirs=/data";
        restart(&mut cluster, 2, all).await;
        cluster.stop(2).await;
        set_unknown_topic_id(&cluster);
        // The checkpoints still show that the log had a record.
        Corruption::Truncate(0).apply(cluster.disk(2), Path::new("/b/t-0/00000000000000000000.log"));
        boot(&mut cluster, 2, all).await;
        let client = cluster.client(2).await;
        wait_for_isr(&client, "t", "2 [2]").await;
        assert_eq!(produce(&client, "t", -1, batch(&["b"], None)).await, Ok(0));
        assert_eq!(records(&cluster).await, "@0 b hw=1");
        let facts = client.invoke(DescribeNode {}).await.expect("the facts");
        let faults = facts.records.expect("it is a broker").faults;
        assert!(faults.iter().all(|it| it.kind != fault_kind::SUPERSEDED), "{faults:?}");
        // If the earlier log were still counted, `/typo` would have fewer replicas and be chosen.
        assert!(cluster.disk(2).exists(Path::new("/b/t-0")).expect("no fault"));
        cluster.stop_all().await;
    });
}

#[test]
fn a_stale_replica_is_not_elected_while_the_complete_one_is_in_a_missing_directory() {
    for mistake in [REMOVED, MISTYPED] {
        run(async {
            let mut cluster = start(&[2, 3]).await;
            cluster.stop(3).await;
            assert_eq!(produce(&cluster.client(2).await, "t", -1, batch(&["b"], None)).await, Ok(1));
            restart(&mut cluster, 2, mistake).await;
            boot(&mut cluster, 3, BOTH).await;
            check_offline(&cluster).await;
            restart(&mut cluster, 2, BOTH).await;
            assert_eq!(records(&cluster).await, "@0 a @1 b hw=2", "{mistake}");
            cluster.stop_all().await;
        });
    }
}

/// The same happens if a move between directories completes while no controller is available.
#[test]
fn a_replica_whose_move_was_not_reported_waits_for_its_new_directory() {
    run(async {
        let mut cluster = start(&[2]).await;
        let all = "log.dirs=/data,/b,/typo";
        restart(&mut cluster, 2, all).await;
        cluster.stop(2).await;
        cluster.disk(2).rename(Path::new("/b/t-0"), Path::new("/typo/t-0")).expect("it exists");
        boot(&mut cluster, 2, BOTH).await;
        check_offline(&cluster).await;
        restart(&mut cluster, 2, BOTH).await;
        check_offline(&cluster).await;
        restart(&mut cluster, 2, all).await;
        assert_eq!(records(&cluster).await, "@0 a hw=1");
        cluster.stop_all().await;
    });
}

#[test]
fn a_replica_that_is_being_added_does_not_replace_a_missing_directory() {
    run(async {
        let mut cluster = start(&[2]).await;
        cluster.stop(3).await;
        reassign(&cluster.client(1).await, "t", &[3]).await;
        restart(&mut cluster, 2, ALL_NEW).await;
        boot(&mut cluster, 3, BOTH).await;
        tokio::time::sleep(Duration::from_secs(20)).await;
        check_offline(&cluster).await;
        restart(&mut cluster, 2, BOTH).await;
        wait_for_isr(&cluster.client(1).await, "t", "3 [3]").await;
        assert_eq!(records(&cluster).await, "@0 a hw=1");
        cluster.stop_all().await;
    });
}

/// A broker whose directories are all new reports its logs as lost, so the stale replica is elected.
#[test]
fn records_that_only_a_returning_directory_has_are_set_aside() {
    run(async {
        let mut cluster = start(&[2, 3]).await;
        cluster.stop(3).await;
        assert_eq!(produce(&cluster.client(2).await, "t", -1, batch(&["only here"], None)).await, Ok(1));
        restart(&mut cluster, 2, ALL_NEW).await;
        boot(&mut cluster, 3, BOTH).await;
        wait_for_isr(&cluster.client(1).await, "t", "3 [2, 3]").await;
        restart(&mut cluster, 2, BOTH).await;
        wait_for_isr(&cluster.client(1).await, "t", "3 [2, 3]").await;
        assert_eq!(trash::describe(&cluster.client(1).await).await, ["2 truncated 1..2"]);
        cluster.stop_all().await;
    });
}

/// A rollback of the block device keeps the file ID of the running marker, and with a min ISR of 1 no logs are compared.
#[test]
fn committed_records_are_set_aside_when_a_snapshot_of_a_running_broker_leads() {
    run(async {
        let mut cluster = start(&[2, 3]).await;
        let snapshot = cluster.disk(2).deep_copy();
        assert_eq!(produce(&cluster.client(2).await, "t", -1, batch(&["later"], None)).await, Ok(1));
        tokio::time::sleep(Duration::from_secs(1)).await;
        cluster.stop(3).await;
        cluster.stop(2).await;
        ["/data", "/b"].into_iter().for_each(|dir| restore(cluster.disk(2), &snapshot, dir));
        boot(&mut cluster, 2, BOTH).await;
        wait_for_isr(&cluster.client(1).await, "t", "2 [2]").await;
        boot(&mut cluster, 3, BOTH).await;
        wait_for_isr(&cluster.client(1).await, "t", "2 [2, 3]").await;
        assert_eq!(trash::describe(&cluster.client(1).await).await, ["3 truncated 1..2"]);
        cluster.stop_all().await;
    });
}

/// The other directory is current, and may have the marker of a clean shutdown.
#[test]
fn one_rolled_back_directory_of_two_does_not_lead() {
    for is_clean in [false, true] {
        run(async {
            let mut cluster = start(&[2, 3]).await;
            let client = cluster.client(1).await;
            configure(&client, 2, "t", "min.insync.replicas", "2").await;
            let snapshot = cluster.disk(2).deep_copy();
            assert_eq!(produce(&cluster.client(2).await, "t", -1, batch(&["b"], None)).await, Ok(1));
            cluster.kill_for_restart(3);
            wait_for_isr(&client, "t", "2 [2]").await;
            if is_clean {
                cluster.stop(2).await;
            }
            cluster.kill_for_restart(2);
            restore(cluster.disk(2), &snapshot, "/b");
            boot(&mut cluster, 2, BOTH).await;
            check_offline(&cluster).await;
            boot(&mut cluster, 3, BOTH).await;
            assert_eq!(records(&cluster).await, "@0 a @1 b hw=2");
            cluster.stop_all().await;
        });
    }
}

#[test]
fn a_topic_that_allows_unclean_elections_starts_again_empty() {
    for (replicas, mistake) in [(&[2][..], MISTYPED), (&[2], ALL_NEW), (&[2, 3], REMOVED), (&[2, 3], ALL_NEW)]
    {
        run(async {
            let mut cluster = start(replicas).await;
            cluster.stop(3).await;
            restart(&mut cluster, 2, mistake).await;
            boot(&mut cluster, 3, mistake).await;
            check_offline(&cluster).await;
            configure(&cluster.client(1).await, 2, "t", "unclean.leader.election.enable", "true").await;
            assert_eq!(records(&cluster).await, "hw=0", "{replicas:?} {mistake}");
            let (leader, _) = leader(&cluster.client(1).await, "t").await;
            wait_for_isr(&cluster.client(1).await, "t", &format!("{leader} {replicas:?}")).await;
            cluster.stop_all().await;
        });
    }
}

#[test]
fn a_replica_is_refilled_once_another_leads_and_both_logs_are_described_if_the_directory_returns() {
    run(async {
        let mut cluster = start(&[2, 3]).await;
        cluster.stop(2).await;
        assert_eq!(produce(&cluster.client(3).await, "t", -1, batch(&["b"], None)).await, Ok(1));
        cluster.stop(3).await;
        boot(&mut cluster, 2, REMOVED).await;
        assert!(!cluster.disk(2).exists(Path::new("/data/t-0")).expect("no fault"));
        boot(&mut cluster, 3, BOTH).await;
        wait_for_isr(&cluster.client(1).await, "t", "3 [2, 3]").await;
        cluster.stop(2).await;

        cluster.extra = BOTH;
        let error = cluster.try_boot(2).await.expect_err("the node must not start");
        let bytes = batch(&["a"], None).len();
        for line in [
            format!("/b/t-0: start offset 0, end offset 1, leader epoch 0, {bytes} bytes"),
            format!("/data/t-0: start offset 0, end offset 2, leader epoch 1, {} bytes", 2 * bytes),
        ] {
            assert!(error.contains(&line), "{error}");
        }
        assert!(!error.contains("remove") && !error.contains("delete"), "{error}");
        cluster.kill_for_restart(2);
        cluster.disk(2).rename(Path::new("/b/t-0"), Path::new("/b/t-0.old-stray")).expect("it exists");
        boot(&mut cluster, 2, BOTH).await;
        cluster.stop(3).await;
        assert_eq!(records(&cluster).await, "@0 a @1 b hw=2");
        assert!(cluster.disk(2).exists(Path::new("/b/t-0.old-stray")).expect("no fault"));
        cluster.stop_all().await;
    });
}

/// The directory has the clean shutdown marker of an earlier run, and must not pass for complete.
#[test]
fn a_directory_from_an_older_backup_does_not_lead_over_a_complete_replica() {
    run(async {
        let mut cluster = start(&[2, 3]).await;
        configure(&cluster.client(1).await, 2, "t", "min.insync.replicas", "2").await;
        cluster.stop(2).await;
        let backup = cluster.disk(2).deep_copy();
        boot(&mut cluster, 2, BOTH).await;
        wait_for_isr(&cluster.client(1).await, "t", "3 [2, 3]").await;
        assert_eq!(produce(&cluster.client(3).await, "t", -1, batch(&["b"], None)).await, Ok(1));
        cluster.stop(2).await;
        cluster.stop(3).await;
        restore(cluster.disk(2), &backup, "/b");
        let restored_first = "log.dirs=/b,/data\nmetadata.log.dir=/data";
        boot(&mut cluster, 2, restored_first).await;
        check_offline(&cluster).await;
        boot(&mut cluster, 3, BOTH).await;
        assert_eq!(records(&cluster).await, "@0 a @1 b hw=2");
        cluster.stop_all().await;
    });
}

/// With a min ISR of 1, only broker 2 is known to have all records when it stops last.
#[test]
fn the_last_leader_waits_for_the_other_replicas_if_it_returns_with_an_old_log() {
    // The directories of its last run, those that are then restored from a backup, and whether it is killed.
    let cases: [(_, &[&str], _); 4] = [
        (BOTH, &["/data", "/b"], false),
        (BOTH, &["/b"], false),
        (BOTH, &["/b"], true),
        (MISTYPED_B, &[], false),
    ];
    for (last_run, restored, is_killed) in cases {
        run(async {
            let mut cluster = start(&[2, 3]).await;
            cluster.stop(2).await;
            let backup = cluster.disk(2).deep_copy();
            boot(&mut cluster, 2, last_run).await;
            wait_for_isr(&cluster.client(1).await, "t", "3 [2, 3]").await;
            assert_eq!(produce(&cluster.client(3).await, "t", -1, batch(&["b"], None)).await, Ok(1));
            cluster.stop(3).await;
            wait_for_isr(&cluster.client(1).await, "t", "2 [2]").await;
            match is_killed {
                true => cluster.kill_for_restart(2),
                false => cluster.stop(2).await,
            }
            restored.iter().for_each(|dir| restore(cluster.disk(2), &backup, dir));
            boot(&mut cluster, 2, BOTH).await;
            tokio::time::sleep(Duration::from_secs(20)).await;
            check_offline(&cluster).await;
            boot(&mut cluster, 3, BOTH).await;
            assert_eq!(records(&cluster).await, "@0 a @1 b hw=2", "{last_run} {restored:?} {is_killed}");
            cluster.stop_all().await;
        });
    }
}

#[test]
fn a_stale_replica_does_not_lead_after_all_brokers_ran_with_wrong_directories() {
    for order in [[2, 3], [3, 2]] {
        run(async {
            let mut cluster = start(&[2, 3]).await;
            cluster.stop(3).await;
            assert_eq!(produce(&cluster.client(2).await, "t", -1, batch(&["b"], None)).await, Ok(1));
            cluster.stop(2).await;
            for id in order {
                boot(&mut cluster, id, ALL_NEW).await;
            }
            restart(&mut cluster, 3, BOTH).await;
            tokio::time::sleep(Duration::from_secs(20)).await;
            check_offline(&cluster).await;
            restart(&mut cluster, 2, BOTH).await;
            assert_eq!(records(&cluster).await, "@0 a @1 b hw=2", "{order:?}");
            cluster.stop_all().await;
        });
    }
}
