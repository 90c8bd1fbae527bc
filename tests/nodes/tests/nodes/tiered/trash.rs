//! Restores from the trash that involve the remote storage.

use std::path::Path;
use std::time::Duration;

use disk::{Disk, read_file, write_atomically};
use private_rpc::diagnosis::TrashQuery;
use private_rpc::operations::{PurgeTrash, RestoreRecords, RestoreTopic};
use tokio::time::{Instant, sleep, sleep_until};

use super::faulty::{self, Fault, RETRIES, objects, remove_all, stalls};
use super::{CONFIGS, EARLIEST, TIERED, read, start_tiered, wait_for_local_start, write};
use crate::restored_offsets::{delete, restore};
use crate::support::records::{configure, delete_records, leader, offset_at, wait_for_isr};
use crate::support::{Client, Cluster, run, trash};

/// Time for the leader to finish its tiering steps.
const SETTLE: Duration = Duration::from_secs(2);

fn query() -> TrashQuery {
    TrashQuery { topic: "t".to_owned(), ..TrashQuery::default() }
}

/// Returns a cluster whose topic `t` has 30 records, most of them only in the remote storage, and a client of its leader.
async fn start() -> (Cluster, Client) {
    let (cluster, _, client, _) = start_tiered(2, TIERED, &CONFIGS).await;
    write(&client, 0..30).await;
    wait_for_local_start(&client, 20).await;
    sleep(SETTLE).await;
    (cluster, client)
}

/// Checks that `t` is restored only if missing records are allowed. Returns its log start offset.
async fn restore_with_missing(client: &Client) -> i64 {
    let rejected = client.invoke(RestoreTopic { query: query() }).await.expect_err("records are missing");
    assert!(rejected.to_string().contains("--allow-missing"), "{rejected}");
    let query = TrashQuery { allows_missing: true, ..query() };
    client.invoke(RestoreTopic { query }).await.expect("the topic is restored");
    sleep(SETTLE).await;
    offset_at(client, "t", EARLIEST).await
}

#[test]
fn a_topic_with_an_empty_folder_works_and_keeps_a_segment_that_returns() {
    run(async {
        let (cluster, client) = start().await;
        delete(&client, "t").await;
        let first = objects(&cluster, ".segment").remove(0);
        let bytes = read_file(&cluster.shared, &first, 1 << 20).expect("it exists");
        for suffix in [".segment", ".manifest", "end-of-listing"] {
            remove_all(&cluster, suffix);
        }
        let start = restore_with_missing(&client).await;
        assert!((20..30).contains(&start), "{start}");
        write_atomically(&cluster.shared, &first, &bytes).expect("writable");
        write(&client, 30..50).await;
        wait_for_local_start(&client, 40).await;
        read(&client, leader(&client, "t").await.1, start, 50).await;
        assert_eq!(stalls(&client).await, "");
        assert!(cluster.shared.exists(&first).expect("no fault"));
        delete(&client, "t").await;
        restore(&client, "t", "u").await;
        sleep(SETTLE).await;
        assert!(cluster.shared.exists(&first).expect("no fault"));
        cluster.stop_all().await;
    });
}

#[test]
fn a_topic_that_has_lost_only_its_manifest_returns_with_all_records() {
    run(async {
        let (cluster, client) = start().await;
        delete(&client, "t").await;
        remove_all(&cluster, ".manifest");
        assert_eq!(restore_with_missing(&client).await, 0);
        read(&client, leader(&client, "t").await.1, 0, 30).await;
        cluster.stop_all().await;
    });
}

#[test]
fn a_restored_log_names_its_folder_for_a_quorum_recovery() {
    run(async {
        let (cluster, client) = start().await;
        let old = wire::messages::from_wire_uuid(leader(&client, "t").await.1);
        delete(&client, "t").await;
        restore(&client, "t", "u").await;
        sleep(SETTLE).await;
        let file = read_file(cluster.disk(2), Path::new("/data/u-0/kastle-remote-folder"), 512);
        assert_eq!(String::from_utf8_lossy(&file.expect("it exists")), format!("t-{old} 1 true\n"));
        cluster.stop_all().await;
    });
}

/// Restores the records of `t` into `u`, and checks that they outlast the trash. Returns their end offset.
async fn check_copy(client: &Client) -> i64 {
    let query = TrashQuery { target: "u".to_owned(), ..query() };
    let plan = client.invoke(RestoreRecords { query }).await.expect("the records are restored");
    sleep(SETTLE).await;
    configure(client, 4, "", "log.trash.retention.ms", "0").await;
    sleep(SETTLE).await;
    let end = plan.partitions[0].end_offset;
    read(client, leader(client, "u").await.1, 0, end).await;
    assert_eq!(stalls(client).await, "");
    end
}

#[test]
fn deleted_remote_records_return_in_a_new_topic_with_or_without_local_ones() {
    for deleted in [10, 30] {
        run(async {
            let (cluster, client) = start().await;
            assert_eq!(delete_records(&client, "t", deleted, 5_000).await, format!("low {deleted}"));
            sleep(SETTLE).await;
            assert!(check_copy(&client).await >= deleted);
            assert_eq!(offset_at(&client, "t", EARLIEST).await, deleted);
            cluster.stop_all().await;
        });
    }
}

#[test]
fn diverged_segments_before_a_hole_return_in_a_new_topic() {
    run(async {
        let (cluster, client) = start().await;
        delete(&client, "t").await;
        cluster.shared.remove_file(&objects(&cluster, ".segment")[2]).expect("it exists");
        let start = restore_with_missing(&client).await;
        read(&client, leader(&client, "t").await.1, start, 30).await;
        assert!((1..start).contains(&check_copy(&client).await));
        cluster.stop_all().await;
    });
}

#[test]
fn an_entry_expires_only_after_its_copy_is_complete() {
    run(async {
        let (cluster, store, _, _) = faulty::start(&CONFIGS).await;
        let client = cluster.client(2).await;
        write(&client, 0..30).await;
        wait_for_local_start(&client, 20).await;
        assert_eq!(delete_records(&client, "t", 10, 5_000).await, "low 10");
        sleep(SETTLE).await;
        store.set(Fault::WritesVanish(".segment"));
        let query = TrashQuery { target: "u".to_owned(), ..query() };
        let plan = client.invoke(RestoreRecords { query }).await.expect("the records are restored");
        configure(&client, 4, "", "log.trash.retention.ms", "1000").await;
        sleep(5 * SETTLE).await;
        store.set(Fault::None);
        sleep(RETRIES).await;
        read(&client, leader(&client, "u").await.1, 0, plan.partitions[0].end_offset).await;
        assert!(trash::entries(&client).await.is_empty());
        cluster.stop_all().await;
    });
}

/// Restores deleted records of `t` into `u`, and takes `steps` during the copy. Checks that `u` gets all records, and
/// that the first segment of `t` is erased afterwards.
fn check_during_copy(steps: &'static [&'static str]) {
    run(async move {
        let (cluster, store, _, _) = faulty::start(&CONFIGS).await;
        let client = cluster.client(2).await;
        write(&client, 0..30).await;
        wait_for_local_start(&client, 20).await;
        // The copy also needs the live segment with this offset.
        assert_eq!(delete_records(&client, "t", 10, 5_000).await, "low 10");
        sleep(SETTLE).await;
        let first = objects(&cluster, ".segment").remove(0);
        store.set(Fault::WritesVanish(".segment"));
        let request = RestoreRecords { query: TrashQuery { target: "u".to_owned(), ..query() } };
        let plan = client.invoke(request).await.expect("the records are restored");
        for &step in steps {
            assert!(cluster.shared.exists(&first).expect("no fault"), "before {step}");
            match step {
                "purge" => {
                    client.invoke(PurgeTrash { query: query() }).await.expect("the trash is purged");
                }
                "expire" => {
                    configure(&client, 4, "", "log.trash.retention.ms", "1000").await;
                }
                "trash off" => {
                    configure(&client, 4, "", "log.trash.retention.ms", "0").await;
                }
                "disable" => {
                    configure(&client, 2, "t", "remote.log.delete.on.disable", "true").await;
                    configure(&client, 2, "t", "remote.storage.enable", "false").await;
                }
                "delete records" => assert_eq!(delete_records(&client, "t", 20, 5_000).await, "low 20"),
                _ => delete(&client, step.strip_prefix("delete ").expect("a known step")).await,
            }
            sleep(RETRIES).await;
        }
        store.set(Fault::None);
        sleep(RETRIES).await;
        if !steps.contains(&"delete u") {
            let (node, id) = leader(&client, "u").await;
            read(&cluster.client(node).await, id, 0, plan.partitions[0].end_offset).await;
        }
        assert!(!cluster.shared.exists(&first).expect("no fault"), "{steps:?}");
        cluster.stop_all().await;
    });
}

#[test]
fn a_purge_waits_until_a_copy_is_complete_or_its_topic_is_deleted() {
    check_during_copy(&["purge"]);
    check_during_copy(&["purge", "delete u"]);
}

#[test]
fn the_folder_of_a_deleted_topic_is_cleared_after_a_copy() {
    check_during_copy(&["delete t", "purge"]);
    check_during_copy(&["delete t", "expire"]);
    check_during_copy(&["trash off", "delete t"]);
}

#[test]
fn live_segments_stay_for_a_copy_while_the_trash_is_off() {
    check_during_copy(&["trash off", "disable"]);
    check_during_copy(&["trash off", "delete records"]);
}

#[test]
fn a_new_leader_completes_the_retention_of_an_outage_and_a_restore_undoes_it() {
    for (next, other) in [(2, 3), (3, 2)] {
        run(async {
            let (mut cluster, store, client, id) = faulty::start(&CONFIGS).await;
            let second = cluster.client(2).await;
            write(&second, 0..20).await;
            wait_for_local_start(&second, 12).await;
            store.set(Fault::WritesFail(".segment"));
            write(&second, 20..80).await;
            sleep(SETTLE).await;
            store.set(Fault::Hangs);
            configure(&client, 2, "t", "retention.bytes", "1500").await;
            wait_for_local_start(&second, 45).await;
            sleep(SETTLE).await;
            configure(&client, 2, "t", "retention.bytes", "-1").await;
            configure(&client, 2, "t", "local.retention.bytes", "1000000").await;
            sleep(SETTLE).await;
            cluster.stop(other).await;
            cluster.restart(next).await;
            wait_for_isr(&client, "t", &format!("{next} [{next}]")).await;
            store.set(Fault::None);
            cluster.boot(other).await;
            sleep(RETRIES).await;
            // The preferred replica may lead again by now.
            let successor = cluster.client(leader(&client, "t").await.0).await;
            assert_eq!(stalls(&successor).await, "");
            let start = offset_at(&successor, "t", EARLIEST).await;
            assert!(start >= 45, "{start}");
            read(&successor, id, start, 80).await;
            successor.invoke(RestoreRecords { query: query() }).await.expect("the records are restored");
            sleep(RETRIES).await;
            read(&cluster.client(leader(&client, "t").await.0).await, id, 0, 80).await;
            cluster.stop_all().await;
        });
    }
}

#[test]
fn a_limit_that_is_corrected_during_an_outage_removes_no_remote_segment() {
    run(async {
        let (cluster, store, client, id) = faulty::start(&CONFIGS).await;
        let second = cluster.client(2).await;
        write(&second, 0..60).await;
        wait_for_local_start(&second, 50).await;
        store.set(Fault::WritesFail(".segment"));
        write(&second, 60..66).await;
        sleep(5 * SETTLE).await;
        store.set(Fault::Hangs);
        for bytes in ["3000", "-1"] {
            configure(&client, 2, "t", "retention.bytes", bytes).await;
            sleep(5 * SETTLE).await;
        }
        store.set(Fault::None);
        sleep(RETRIES).await;
        read(&second, id, 0, 66).await;
        cluster.stop_all().await;
    });
}

#[test]
fn the_segments_of_a_lost_manifest_go_to_the_trash_when_tiering_is_disabled() {
    run(async {
        let (cluster, client) = start().await;
        let before = objects(&cluster, ".segment");
        remove_all(&cluster, ".manifest");
        configure(&client, 2, "t", "remote.log.delete.on.disable", "true").await;
        configure(&client, 2, "t", "remote.storage.enable", "false").await;
        sleep(RETRIES).await;
        assert_eq!(objects(&cluster, ".segment"), before);
        assert!(check_copy(&client).await >= 20);
        sleep(5 * SETTLE).await;
        assert!(objects(&cluster, ".segment").iter().all(|it| !before.contains(it)));
        cluster.stop_all().await;
    });
}

#[test]
fn a_new_leader_that_only_followed_the_retention_of_an_outage_completes_it() {
    run(async {
        let (mut cluster, store, client, id) = faulty::start(&CONFIGS).await;
        let second = cluster.client(2).await;
        write(&second, 0..20).await;
        wait_for_local_start(&second, 12).await;
        cluster.stop(3).await;
        wait_for_isr(&client, "t", "2 [2]").await;
        sleep(SETTLE).await;
        let before = objects(&cluster, ".segment");
        store.set(Fault::WritesFail(".segment"));
        write(&second, 20..80).await;
        sleep(SETTLE).await;
        store.set(Fault::Hangs);
        configure(&client, 2, "t", "retention.bytes", "1500").await;
        wait_for_local_start(&second, 45).await;
        sleep(SETTLE).await;
        configure(&client, 2, "t", "retention.bytes", "-1").await;
        cluster.boot(3).await;
        sleep(10 * SETTLE).await;
        wait_for_isr(&client, "t", "2 [2, 3]").await;
        let third = faulty::fail_over(&mut cluster, &client).await;
        store.set(Fault::None);
        sleep(RETRIES).await;
        assert_eq!(stalls(&third).await, "");
        let start = offset_at(&third, "t", EARLIEST).await;
        assert!(start >= 45, "{start}");
        read(&third, id, start, 80).await;
        assert!(before.iter().all(|path| objects(&cluster, ".segment").contains(path)));
        cluster.stop_all().await;
    });
}

#[test]
fn a_stall_names_the_missing_records_that_the_local_trash_has() {
    run(async {
        let (mut cluster, client, second, _) = start_tiered(3, TIERED, &CONFIGS).await;
        write(&second, 0..30).await;
        wait_for_local_start(&second, 20).await;
        sleep(SETTLE).await;
        assert_eq!(delete_records(&second, "t", 30, 5_000).await, "low 30");
        sleep(SETTLE).await;
        remove_all(&cluster, ".manifest");
        faulty::fail_over(&mut cluster, &client).await;
        faulty::check_stalled(&cluster, 3, "up to offset 30 are in the trash. Run `kastle trash restore t`")
            .await;
        cluster.stop_all().await;
    });
}

#[test]
fn the_upload_of_a_crashed_leader_is_erased_once_listed_segments_have_its_records() {
    run(async {
        let (mut cluster, client, second, id) = start_tiered(3, TIERED, &CONFIGS).await;
        write(&second, 0..30).await;
        sleep(SETTLE).await;
        let first = objects(&cluster, ".segment").remove(0);
        let repeated = first.with_file_name("00000000000000000000-0000000000-0000000000001.segment");
        let bytes = read_file(&cluster.shared, &first, 1 << 20).expect("it exists");
        write_atomically(&cluster.shared, &repeated, &bytes).expect("writable");
        let third = faulty::fail_over(&mut cluster, &client).await;
        write(&third, 30..50).await;
        sleep(SETTLE).await;
        assert!(!cluster.shared.exists(&repeated).expect("no fault"));
        assert!(trash::entries(&third).await.iter().all(|it| !it.is_remote));
        read(&third, id, 0, 50).await;
        cluster.stop_all().await;
    });
}

#[test]
fn an_incomplete_listing_postpones_the_clearing_of_a_folder() {
    run(async {
        let (mut cluster, store, _, _) = faulty::start(&CONFIGS).await;
        // Every broker clears the folder, so node 1 needs the faulty store too.
        cluster.restart(1).await;
        sleep(5 * SETTLE).await;
        let client = cluster.client(leader(&cluster.client(1).await, "t").await.0).await;
        write(&client, 0..30).await;
        sleep(SETTLE).await;
        delete(&client, "t").await;
        let before = objects(&cluster, ".segment");
        assert!(!before.is_empty());
        store.set(Fault::Lists(|_| false));
        client.invoke(PurgeTrash { query: query() }).await.expect("the trash is purged");
        sleep(RETRIES).await;
        assert_eq!(objects(&cluster, ".segment"), before);
        store.set(Fault::None);
        sleep(RETRIES).await;
        assert!(objects(&cluster, ".segment").is_empty());
        cluster.stop_all().await;
    });
}

#[test]
fn a_leader_that_briefly_misses_a_raised_retention_expires_no_remote_segment() {
    run(async {
        let configs =
            [&CONFIGS[..], &[("message.timestamp.type", "LogAppendTime"), ("retention.ms", "60000")]];
        let (cluster, _, controller, _) = faulty::start(&configs.concat()).await;
        let (client, due) = (cluster.client(2).await, Instant::now() + Duration::from_secs(60));
        write(&client, 0..30).await;
        wait_for_local_start(&client, 20).await;
        sleep_until(due - SETTLE).await;
        cluster.network.partition(&cluster.host(1), &cluster.host(2));
        configure(&controller, 2, "t", "retention.ms", "-1").await;
        sleep_until(due + 2 * SETTLE).await;
        cluster.network.heal_partition(&cluster.host(1), &cluster.host(2));
        sleep(Duration::from_secs(20)).await;
        let (node, id) = leader(&controller, "t").await;
        read(&cluster.client(node).await, id, 0, 30).await;
    });
}

#[test]
fn a_late_removal_of_remote_segments_names_the_change_of_retention() {
    run(async {
        let (cluster, _, client, _) = start_tiered(2, TIERED, &CONFIGS).await;
        configure(&client, 4, "", "log.trash.retention.ms", "30000").await;
        configure(&client, 2, "t", "message.timestamp.type", "LogAppendTime").await;
        sleep(SETTLE).await;
        write(&client, 0..30).await;
        configure(&client, 2, "t", "retention.ms", "60000").await;
        wait_for_local_start(&client, 20).await;
        while offset_at(&client, "t", EARLIEST).await < 20 {
            sleep(Duration::from_secs(14)).await;
        }
        sleep(SETTLE).await;
        let entries = trash::describe(&client).await.join(", ");
        assert!(entries.contains("retention-changed 0..") && !entries.contains("expired"), "{entries}");
        cluster.stop_all().await;
    });
}

#[test]
fn an_interrupted_deletion_of_an_expired_topic_finishes() {
    run(async {
        let (mut cluster, store, _, _) = faulty::start(&CONFIGS).await;
        cluster.restart(1).await;
        sleep(5 * SETTLE).await;
        let client = cluster.client(leader(&cluster.client(1).await, "t").await.0).await;
        write(&client, 0..30).await;
        wait_for_local_start(&client, 20).await;
        sleep(SETTLE).await;
        delete(&client, "t").await;
        store.set(Fault::ClearsPartly);
        configure(&client, 4, "", "log.trash.retention.ms", "1000").await;
        sleep(RETRIES).await;
        let counts = || [".segment", ".manifest", "end-of-listing"].map(|it| objects(&cluster, it).len());
        assert_eq!(counts(), [0, 0, 1]);
        store.set(Fault::None);
        sleep(RETRIES).await;
        assert_eq!(counts(), [0; 3]);
        cluster.stop_all().await;
    });
}

#[test]
fn a_restore_repairs_the_log_before_it_moves_the_remote_copy_to_the_trash() {
    run(async {
        let (cluster, _, client, id) = start_tiered(2, TIERED, &[CONFIGS[1]]).await;
        write(&client, 0..20).await;
        assert_eq!(delete_records(&client, "t", 6, 5_000).await, "low 6");
        configure(&client, 2, "t", CONFIGS[0].0, CONFIGS[0].1).await;
        sleep(RETRIES).await;
        let uploaded = objects(&cluster, ".segment").remove(1);
        cluster.disk(2).flip(Path::new("/data/t-0/00000000000000000009.log"), 66, 1).expect("it exists");
        client.invoke(RestoreRecords { query: query() }).await.expect("the records are restored");
        sleep(RETRIES).await;
        read(&client, id, 0, 20).await;
        assert!(cluster.shared.exists(&uploaded).expect("no fault"));
    });
}
