//! Expired records of tiered topics, and those that may not be uploaded, wait in the trash.

use std::path::Path;
use std::time::Duration;

use disk::{Disk, read_file, write_atomically};
use private_rpc::diagnosis::TrashQuery;
use private_rpc::operations::RestoreRecords;
use tokio::time::sleep;

use super::faulty::{self, Fault};
use super::{CONFIGS, TIERED, read, start_tiered, wait_for_local_start, write};
use crate::support::records::{configure, create_on, delete_records, leader, wait_for_isr};
use crate::support::{Cluster, formatted, run, trash};

#[test]
fn expired_segments_return_once_retention_is_raised() {
    for (bytes, cause) in [("1500", "expired"), ("1000", "expired-on-arrival")] {
        run(async {
            let configs = [&CONFIGS[..], &[("retention.bytes", bytes)]].concat();
            let (cluster, client, leader, id) = start_tiered(3, TIERED, &configs).await;
            // Each segment is uploaded before it expires.
            for offset in 0..40 {
                write(&leader, offset..offset + 1).await;
                sleep(Duration::from_millis(200)).await;
            }
            let entries = trash::entries(&client).await;
            assert!(matches!(&entries[..], [it] if it.is_remote && it.cause == cause), "{entries:?}");
            let restore =
                || RestoreRecords { query: TrashQuery { topic: "t".to_owned(), ..Default::default() } };
            assert!(client.invoke(restore()).await.is_err(), "they would expire again");
            configure(&client, 2, "t", "retention.bytes", "-1").await;
            sleep(Duration::from_secs(1)).await;
            assert!(client.invoke(restore()).await.expect("a plan").is_in_place);
            sleep(Duration::from_secs(2)).await;
            read(&leader, id, 0, 40).await;
            cluster.stop_all().await;
        });
    }
}

#[test]
fn records_that_arrive_while_a_single_nodes_clock_is_ahead_stay_for_their_retention() {
    const DAY_MS: i64 = 86_400_000;
    for (configs, lead_days) in [(&CONFIGS[..], 8), (&CONFIGS[..], 100), (&CONFIGS[1..2], 100)] {
        run(async {
            let mut cluster = Cluster::start_configured(1, 1, TIERED).await;
            let client = cluster.client(1).await;
            create_on(&client, "t", &[1], configs).await;
            wait_for_isr(&client, "t", "1 [1]").await;
            let (_, id) = leader(&client, "t").await;
            cluster.set_clock_error(1, lead_days * DAY_MS);
            sleep(Duration::from_secs(3)).await;
            write(&client, 0..20).await;
            sleep(Duration::from_secs(3)).await;
            if configs.contains(&CONFIGS[0]) {
                wait_for_local_start(&client, 12).await;
            }
            read(&client, id, 0, 20).await;

            cluster.stop(1).await;
            cluster.boot(1).await;
            sleep(Duration::from_secs(60)).await;
            let client = cluster.client(1).await;
            read(&client, id, 0, 20).await;
            assert_eq!(trash::describe(&client).await, [""; 0]);
            cluster.stop_all().await;
        });
    }
}

#[test]
fn a_follower_erases_the_records_that_its_leader_has_uploaded() {
    run(async {
        let (cluster, client, leader, _) = start_tiered(3, TIERED, &CONFIGS).await;
        for offset in 0..20 {
            write(&leader, offset..offset + 1).await;
            sleep(Duration::from_millis(200)).await;
        }
        wait_for_local_start(&leader, 12).await;
        assert!(!cluster.disk(3).exists(Path::new("/data/t-0/00000000000000000000.log")).expect("no fault"));
        assert_eq!(trash::describe(&client).await, [""; 0]);
        cluster.stop_all().await;
    });
}

#[test]
fn a_follower_keeps_the_records_that_a_leader_without_tiering_has_deleted() {
    run(async {
        let (mut cluster, client, _, _) = start_tiered(3, TIERED, &CONFIGS).await;
        cluster.extra = "";
        cluster.restart(3).await;
        wait_for_isr(&client, "t", "2 [2, 3]").await;
        cluster.extra = TIERED;
        cluster.restart(2).await;
        wait_for_isr(&client, "t", "3 [2, 3]").await;
        let leader = cluster.client(3).await;
        write(&leader, 0..20).await;
        assert_eq!(delete_records(&leader, "t", 9, 5_000).await, "low 9");
        let entries = trash::describe(&client).await;
        assert!(entries.iter().any(|it| it == "2 followed-leader 0..9"), "{entries:?}");
        cluster.stop_all().await;
    });
}

#[test]
fn records_that_expire_before_their_upload_continue_the_remote_ones_in_the_trash() {
    run(async {
        let configs = [&CONFIGS[..], &[("retention.bytes", "1500")]].concat();
        let (cluster, store, client, _) = faulty::start(&configs).await;
        let leader = cluster.client(2).await;
        write(&leader, 0..15).await;
        wait_for_local_start(&leader, 9).await;
        store.set(Fault::Hangs);
        write(&leader, 15..50).await;
        wait_for_local_start(&leader, 24).await;
        store.set(Fault::None);
        let entries = trash::entries(&client).await;
        let mut local = entries.iter().filter(|it| !it.is_remote && it.cause == "expired");
        assert!(local.any(|it| it.start_offset <= 15 && it.is_contiguous), "{entries:?}");
        cluster.stop_all().await;
    });
}

#[test]
fn a_leader_records_the_time_of_records_that_expire_before_their_upload() {
    run(async {
        let limits = [("retention.ms", "30000"), ("message.timestamp.type", "LogAppendTime")];
        let (cluster, store, _, _) = faulty::start(&[&CONFIGS[..], &limits].concat()).await;
        let leader = cluster.client(2).await;
        write(&leader, 0..15).await;
        wait_for_local_start(&leader, 9).await;
        store.set(Fault::Hangs);
        write(&leader, 15..20).await;
        sleep(Duration::from_secs(70)).await;
        wait_for_local_start(&leader, 20).await;
        let path = Path::new("/data/t-0/last-deleted-timestamp");
        let text = read_file(cluster.disk(2), path, 64).expect("it exists");
        assert!(text.starts_with(b"00000000000000000020 "), "{text:?}");
        store.set(Fault::None);
        cluster.stop_all().await;
    });
}

#[test]
fn a_rebuilt_replica_learns_the_arrivals_of_records_that_are_only_remote() {
    run(async {
        let configs = [&CONFIGS[..], &[("retention.ms", "3600000")]].concat();
        let (mut cluster, client, leader, _) = start_tiered(3, TIERED, &configs).await;
        sleep(Duration::from_secs(70)).await;
        write(&leader, 0..30).await;
        wait_for_local_start(&leader, 20).await;
        cluster.stop(3).await;
        cluster.replace_disk(3, formatted(3));
        cluster.boot(3).await;
        sleep(Duration::from_secs(10)).await;
        wait_for_isr(&client, "t", "2 [2, 3]").await;
        let arrivals = |node| read_file(cluster.disk(node), Path::new("/data/t-0/kastle-arrivals"), 4_096);
        assert_eq!(arrivals(3).expect("it was adopted"), arrivals(2).expect("it was noted"));
        cluster.stop_all().await;
    });
}

#[test]
fn a_rebuilt_replica_learns_from_the_next_leader_that_records_expired_before_their_upload() {
    run(async {
        let limits = [("retention.ms", "150000"), ("message.timestamp.type", "LogAppendTime")];
        let (mut cluster, store, client, id) = faulty::start(&[&CONFIGS[..], &limits].concat()).await;
        let leader = cluster.client(2).await;
        write(&leader, 0..15).await;
        wait_for_local_start(&leader, 9).await;
        store.set(Fault::Hangs);
        write(&leader, 15..20).await;
        sleep(Duration::from_secs(190)).await;
        wait_for_local_start(&leader, 20).await;
        write(&leader, 20..25).await;
        faulty::fail_over(&mut cluster, &client).await;
        cluster.replace_disk(2, formatted(2));
        cluster.boot(2).await;
        sleep(Duration::from_secs(10)).await;
        wait_for_isr(&client, "t", "3 [2, 3]").await;
        cluster.stop(3).await;
        store.set(Fault::None);
        sleep(Duration::from_secs(90)).await;
        let rebuilt = cluster.client(2).await;
        let stalls = faulty::stalls(&rebuilt).await;
        assert!(!stalls.contains("are stalled"), "{stalls}");
        read(&rebuilt, id, 20, 25).await;
        cluster.stop_all().await;
    });
}

#[test]
fn an_expired_manifest_does_not_hide_newer_records_that_another_storage_received() {
    run(async {
        let limits = [("retention.ms", "200000"), ("message.timestamp.type", "LogAppendTime")];
        let (mut cluster, _, leader, _) = start_tiered(2, TIERED, &[&CONFIGS[..], &limits].concat()).await;
        write(&leader, 0..20).await;
        sleep(Duration::from_secs(150)).await;
        let manifest = faulty::objects(&cluster, ".manifest").pop().expect("a manifest");
        let text = read_file(&cluster.shared, &manifest, 1 << 20).expect("it exists");
        let older = faulty::objects(&cluster, ".segment");
        write(&leader, 20..40).await;
        wait_for_local_start(&leader, 30).await;
        cluster.stop(2).await;
        faulty::remove_all(&cluster, ".manifest");
        write_atomically(&cluster.shared, &manifest, &text).expect("writable");
        for path in faulty::objects(&cluster, ".segment").iter().filter(|it| !older.contains(it)) {
            cluster.shared.remove_file(path).expect("it exists");
        }
        sleep(Duration::from_secs(60)).await;
        cluster.boot(2).await;
        cluster.ready(2).await;
        faulty::check_stalled(&cluster, 2, "the manifest ends at offset").await;
        // A new replica lacks this file.
        cluster.disk(2).remove_file(Path::new("/data/t-0/last-deleted-timestamp")).expect("it exists");
        faulty::check_stalled(&cluster, 2, "the manifest ends at offset").await;
        sleep(Duration::from_secs(120)).await;
        let stalls = faulty::stalls(&cluster.client(2).await).await;
        assert!(!stalls.contains("are stalled"), "the first local record has expired: {stalls}");
        cluster.stop_all().await;
    });
}

#[test]
fn segments_that_a_step_of_the_time_removed_stay_in_the_trash_until_they_expire() {
    run(async {
        let settings = format!("{TIERED}log.trash.retention.ms=10000\n").leak();
        let limits = [("message.timestamp.type", "LogAppendTime"), ("retention.ms", "90000")];
        let (mut cluster, client, leader, _) =
            start_tiered(2, settings, &[&CONFIGS[..], &limits].concat()).await;
        write(&leader, 0..20).await;
        wait_for_local_start(&leader, 10).await;
        for node in [1, 2] {
            cluster.set_clock_error(node, 3_600_000);
        }
        sleep(Duration::from_secs(60)).await;
        let entries = trash::entries(&client).await;
        let first = entries.iter().find(|it| it.start_offset == 0);
        assert!(first.is_some_and(|it| it.is_remote && it.cause == "clock-in-doubt"), "{entries:?}");
        sleep(Duration::from_secs(60)).await;
        assert_eq!(trash::describe(&client).await, [""; 0]);
        cluster.stop_all().await;
    });
}
