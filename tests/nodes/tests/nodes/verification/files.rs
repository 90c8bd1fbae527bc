//! Misplaced, unreadable and lost files neither mislead nor stop the clients.

use ::records::batch::patch::set_offset_and_epoch;
use log::integrity::INTENTS_FILE;
use model::LeaderEpoch;
use private_rpc::operations::AcceptLoss;

use super::*;
use crate::support::trash;

#[test]
fn the_log_of_another_partition_or_topic_does_not_lead() {
    for is_other_topic in [false, true] {
        run(async move {
            let (mut cluster, id) =
                start(&[2, 3], "min.insync.replicas=2\nauto.leader.rebalance.enable=false\n").await;
            cluster.stop(3).await;
            cluster.stop(2).await;
            let (disk, path) = (cluster.disk(2), Path::new(LOG).join("partition.metadata"));
            let own = String::from_utf8(read_file(disk, &path, 100).expect("it exists")).expect("text");
            let other = match is_other_topic {
                true => own.replace(&from_wire_uuid(id).to_string(), "b3RoZXItdG9waWMtaWQxMg"),
                false => own.replace("partition: 0 48674bc7", "partition: 1 ba0cc8c4"),
            };
            assert_ne!(own, other);
            disk::write_atomically(disk, &path, other.as_bytes()).expect("no fault");
            for node in [2, 3] {
                cluster.boot(node).await;
                sleep(Duration::from_secs(30)).await;
            }
            let client = cluster.client(3).await;
            assert_eq!(leader_and_isr(&client, "t").await, if is_other_topic { "3 [2, 3]" } else { "3 [3]" });
            assert!(fetch(&client, id, 0, 0).await.starts_with("@0 a"));
        });
    }
}

#[test]
fn an_unreadable_segment_moves_to_the_trash() {
    run(async {
        let (cluster, _) = start(&[2, 3], "").await;
        cluster.disk(3).fail_reads(Path::new(SECOND_SEGMENT), 65..66).expect("it exists");
        let client = cluster.client(2).await;
        assert_eq!(delete_records(&client, "t", 2, 5_000).await, "low 2");
        sleep(Duration::from_secs(400)).await;
        assert!(!cluster.disk(3).exists(Path::new(SECOND_SEGMENT)).expect("no fault"));
        assert!(trash::entries(&client).await.iter().any(|it| it.broker_id == 3 && it.bytes > 0));
    });
}

#[test]
fn a_fetch_at_a_lost_segment_returns_the_next_records() {
    run(async {
        let (cluster, id) = start(&[2], "").await;
        cluster.disk(2).remove_file(Path::new(SECOND_SEGMENT)).expect("it exists");
        verify(&cluster).await;
        let client = cluster.client(2).await;
        let request =
            AcceptLoss { topic: "t".to_owned(), partition: 0, ranges: Vec::new(), is_dry_run: false };
        client.invoke(request).await.expect("no copy exists");
        assert_eq!(fetch(&client, id, 1, 0).await, "@2 a hw=3");
    });
}

#[test]
fn a_stray_segment_goes_to_the_trash() {
    run(async {
        let (mut cluster, id) = start(&[2], "").await;
        cluster.stop(2).await;
        let stray = Path::new(LOG).join("00000000000000000009.log");
        disk::write_atomically(cluster.disk(2), &stray, &batch(&["x"], None)).expect("no fault");
        cluster.boot(2).await;
        sleep(Duration::from_secs(30)).await;
        let client = cluster.client(2).await;
        assert_eq!(fetch(&client, id, 2, 0).await, "@2 a hw=3");
        assert!(matches!(&trash::entries(&client).await[..], [it] if it.cause == "stray" && it.bytes > 0));
    });
}

#[test]
fn the_oldest_segments_are_repaired_although_the_files_that_listed_them_are_gone() {
    run(async {
        let (mut cluster, id) = start(&[2, 3], "").await;
        cluster.stop(2).await;
        for name in ["00000000000000000000.log", "leader-epoch-checkpoint", MANIFEST_FILE] {
            cluster.disk(2).remove_file(&Path::new(LOG).join(name)).expect("it exists");
        }
        cluster.boot(2).await;
        sleep(Duration::from_secs(60)).await;
        assert_eq!(fetch(&cluster.client(2).await, id, 0, 0).await, "@0 a hw=3");
    });
}

#[test]
fn a_leader_without_any_record_of_its_start_takes_it_from_its_follower() {
    for start_offset in [0, 1, 2] {
        run(async move {
            let (mut cluster, id) = start(&[2, 3], "").await;
            let deleted = delete_records(&cluster.client(2).await, "t", start_offset, 5_000).await;
            assert_eq!(deleted, format!("low {start_offset}"));
            cluster.stop(3).await;
            cluster.stop(2).await;
            for (path, _) in cluster.disk(2).files() {
                let name = path.file_name().expect("a file").to_string_lossy();
                let stays = name.starts_with("00000000000000000002.") || name == "partition.metadata";
                if (path.starts_with(LOG) && !stays) || name == "log-start-offset-checkpoint" {
                    cluster.disk(2).remove_file(&path).expect("it exists");
                }
            }
            for node in [2, 3] {
                cluster.boot(node).await;
                sleep(Duration::from_secs(60)).await;
            }
            for node in [2, 3] {
                let fetched = fetch(&cluster.client(node).await, id, start_offset, 0).await;
                assert!(fetched.starts_with(&format!("@{start_offset} a")), "{node}: {fetched}");
                assert_eq!(faults(&cluster, node).await, [0; 0]);
            }
        });
    }
}

#[test]
fn a_sole_replica_skips_an_unlisted_gap_only_after_its_loss_is_accepted() {
    run(async {
        let (mut cluster, id) = start(&[2], "").await;
        cluster.stop(2).await;
        for path in [Path::new(SECOND_SEGMENT), &Path::new(LOG).join(MANIFEST_FILE)] {
            cluster.disk(2).remove_file(path).expect("it exists");
        }
        cluster.boot(2).await;
        sleep(Duration::from_secs(30)).await;
        let client = cluster.client(2).await;
        assert_eq!(fetch(&client, id, 1, 0).await, "CORRUPT_MESSAGEhw=-1");
        let request =
            AcceptLoss { topic: "t".to_owned(), partition: 0, ranges: Vec::new(), is_dry_run: false };
        client.invoke(request).await.expect("no copy exists");
        assert!(fetch(&client, id, 1, 0).await.ends_with("@2 a hw=3"));
    });
}

#[test]
fn a_log_with_only_its_active_segment_gets_the_records_of_earlier_epochs_back() {
    for (is_empty, leads) in [(false, false), (false, true), (true, false), (true, true)] {
        run(async move {
            let (mut cluster, id) = start(&[2, 3], "").await;
            for node in [2, 3] {
                cluster.stop(node).await;
                cluster.boot(node).await;
                sleep(Duration::from_secs(10)).await;
            }
            if !is_empty {
                assert_eq!(produce(&cluster.client(2).await, "t", -1, batch(&["a"], None)).await, Ok(3));
            }
            let stopped: &[i32] = if leads { &[2, 3] } else { &[2] };
            for node in stopped.iter().rev() {
                cluster.stop(*node).await;
            }
            let (disk, active) = (cluster.disk(2), Path::new(LOG).join("00000000000000000003.log"));
            disk.open(&active, OpenMode::ReadWrite).expect("no fault");
            for (path, _) in disk.files() {
                if path.starts_with(LOG) && path != active && !path.ends_with("partition.metadata") {
                    disk.remove_file(&path).expect("it exists");
                }
            }
            for node in stopped {
                cluster.boot(*node).await;
                sleep(Duration::from_secs(40)).await;
            }
            for node in [2, 3] {
                let fetched = fetch(&cluster.client(node).await, id, 0, 0).await;
                assert!(fetched.starts_with("@0 a"), "{is_empty} {leads} {node}: {fetched}");
            }
        });
    }
}

#[test]
fn the_longer_segment_of_another_log_wins_no_election_after_all_brokers_were_killed() {
    for (epoch, starts_twice) in [(0, false), (1, true), (50, false)] {
        run(async move {
            let mut cluster = Cluster::start_configured(1, 4, "min.insync.replicas=2\n").await;
            let client = cluster.client(2).await;
            create_on(&client, "t", &[2, 3, 4], &[("retention.ms", "-1")]).await;
            wait_for_isr(&client, "t", "2 [2, 3, 4]").await;
            assert_eq!(produce(&client, "t", -1, batch(&["a"], None)).await, Ok(0));
            let (_, id) = leader(&client, "t").await;
            for node in [4, 3, 2] {
                cluster.kill_for_restart(node);
                sleep(Duration::from_secs(15)).await;
            }
            let foreign = [0, 1].map(|offset| {
                let mut bytes = batch(&["x"], None).to_vec();
                set_offset_and_epoch(&mut bytes, Offset::new(offset), LeaderEpoch::new(epoch));
                bytes
            });
            let path = Path::new(LOG).join("00000000000000000000.log");
            disk::write_atomically(cluster.disk(2), &path, &foreign.concat()).expect("no fault");
            if starts_twice {
                cluster.boot(2).await;
                cluster.ready(2).await;
                cluster.stop(2).await;
            }
            for node in 2..=4 {
                cluster.boot(node).await;
                sleep(Duration::from_secs(30)).await;
            }
            for node in 2..=4 {
                assert_eq!(fetch(&cluster.client(node).await, id, 0, 0).await, "@0 a hw=1", "epoch {epoch}");
            }
            assert_eq!(trash::describe(&cluster.client(1).await).await, ["2 truncated 0..2"]);
        });
    }
}

#[test]
fn a_sole_replica_reports_oldest_segments_that_vanished_with_the_files_that_listed_them() {
    run(async {
        let (mut cluster, id) = start(&[2], "").await;
        cluster.stop(2).await;
        for name in ["00000000000000000000.log", "leader-epoch-checkpoint", MANIFEST_FILE] {
            cluster.disk(2).remove_file(&Path::new(LOG).join(name)).expect("it exists");
        }
        cluster.boot(2).await;
        sleep(Duration::from_secs(60)).await;
        assert_eq!(faults(&cluster, 2).await, [fault_kind::SEGMENT_MISSING]);
        assert_eq!(fetch(&cluster.client(2).await, id, 0, 0).await, "CORRUPT_MESSAGEhw=-1");
    });
}

#[test]
fn flipped_epochs_in_two_logs_without_manifests_are_repaired() {
    check_flipped_epochs(false);
}

#[test]
fn flipped_epochs_are_repaired_during_a_migration_too() {
    check_flipped_epochs(true);
}

fn check_flipped_epochs(is_migrating: bool) {
    run(async {
        let mut cluster = Cluster::start_configured(1, 3, "min.insync.replicas=2\n").await;
        let client = cluster.client(2).await;
        for name in ["t", "u"] {
            create_on(&client, name, &[2, 3], &[("retention.ms", "-1")]).await;
            wait_for_isr(&client, name, "2 [2, 3]").await;
            assert_eq!(produce(&client, name, -1, batch(&["a"], None)).await, Ok(0));
        }
        for node in [3, 2] {
            cluster.kill_for_restart(node);
            sleep(Duration::from_secs(15)).await;
        }
        if is_migrating {
            let journal = Path::new("/data").join(log::trash::MIGRATION_JOURNAL);
            disk::write_atomically(cluster.disk(2), &journal, b"{}").expect("no fault");
        }
        for dir in ["/data/t-0", "/data/u-0"].map(Path::new) {
            cluster.disk(2).flip(&dir.join("00000000000000000000.log"), 15, 64).expect("it exists");
            for name in [MANIFEST_FILE, INTENTS_FILE] {
                _ = cluster.disk(2).remove_file(&dir.join(name));
            }
        }
        for node in [2, 3] {
            cluster.boot(node).await;
            sleep(Duration::from_secs(30)).await;
        }
        assert_eq!(cluster.node(2).log_work().integrity.detections, 2);
        for name in ["t", "u"] {
            let (node, id) = leader(&cluster.client(2).await, name).await;
            assert_eq!(fetch(&cluster.client(node).await, id, 0, 0).await, "@0 a hw=1");
        }
        assert!(faults(&cluster, 2).await.is_empty());
    });
}
