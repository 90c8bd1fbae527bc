//! Local retention deletes no records whose remote copy was damaged after its upload.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::Duration;

use disk::{Disk, MemDisk, read_file, write_atomically};
use private_rpc::diagnosis::{TrashQuery, fault_kind};
use private_rpc::operations::{DescribeNode, RestoreRecords};
use tiering::names::SegmentId;
use tiering::{Manifest, RemoteSegment};
use tokio::time::sleep;

use super::faulty::{Fault, RETRIES, check_stalled, fail_over, objects, stalls, start};
use super::missing_objects::check_resumed;
use super::{CONFIGS, EARLIEST_LOCAL, TIERED, read, segments, start_tiered, write};
use crate::support::records::{
    batch, configure, create_on, delete_records, fetch, offset_at, produce, wait_for_isr,
};
use crate::support::{Cluster, run, trash};

const UPLOAD_TIME: Duration = Duration::from_secs(5);

#[test]
fn a_damaged_segment_is_uploaded_again_before_its_local_copy_is_deleted() {
    type Damage = fn(&MemDisk, &[PathBuf]) -> io::Result<()>;
    let damages: [Damage; 6] = [
        |store, objects| store.flip(&objects[1], 7, 1),
        |store, objects| store.flip(&objects[1], 66, 1),
        |store, objects| store.flip(&objects[1], store.file_len(&objects[1])? - 1, 1),
        |store, objects| store.fail_reads(&objects[1], 66..67),
        |store, objects| write_atomically(store, &objects[1], &read_file(store, &objects[0], 1 << 20)?),
        |store, objects| write_atomically(store, &objects[1], &read_file(store, &objects[2], 1 << 20)?),
    ];
    for damage in damages {
        for fails_over in [false, true] {
            run(async move {
                let (mut cluster, _, client, id) = start(&CONFIGS[..2]).await;
                let mut leader = cluster.client(2).await;
                write(&leader, 0..20).await;
                sleep(UPLOAD_TIME).await;
                damage(&cluster.shared, &objects(&cluster, ".segment")).expect("they exist");
                if fails_over {
                    leader = fail_over(&mut cluster, &client).await;
                }
                configure(&client, 2, "t", CONFIGS[2].0, CONFIGS[2].1).await;
                sleep(RETRIES).await;
                check_resumed(&leader, id, 20).await;
            });
        }
    }
}

#[test]
fn the_log_and_its_remote_copy_repair_each_other() {
    run(async {
        let (mut cluster, _, client, id) = start(&CONFIGS[..2]).await;
        let leader = cluster.client(2).await;
        write(&leader, 0..20).await;
        sleep(UPLOAD_TIME).await;
        cluster.stop(3).await;
        cluster.shared.flip(&objects(&cluster, ".segment")[0], 66, 1).expect("it exists");
        cluster.disk(2).flip(Path::new("/data/t-0/00000000000000000003.log"), 66, 1).expect("it exists");
        configure(&client, 2, "t", CONFIGS[2].0, CONFIGS[2].1).await;
        check_resumed(&leader, id, 20).await;
    });
}

#[test]
fn a_store_that_damages_every_upload_is_reported_and_does_not_fill_up() {
    run(async {
        let (cluster, store, _, id) = start(&CONFIGS).await;
        let leader = cluster.client(2).await;
        store.set(Fault::ReadsZeros);
        write(&leader, 0..20).await;
        check_stalled(&cluster, 2, "like the earlier uploads").await;
        let before = segments(&cluster);
        sleep(RETRIES).await;
        assert_eq!((segments(&cluster), offset_at(&leader, "t", EARLIEST_LOCAL).await), (before, 0));
        store.set(Fault::None);
        check_resumed(&leader, id, 20).await;
    });
}

#[test]
fn a_log_is_repaired_before_disabled_tiering_removes_its_remote_copy() {
    run(async {
        let (cluster, client, leader, id) = start_tiered(2, TIERED, &CONFIGS[..2]).await;
        write(&leader, 0..20).await;
        sleep(UPLOAD_TIME).await;
        cluster.disk(2).flip(Path::new("/data/t-0/00000000000000000003.log"), 66, 1).expect("it exists");
        configure(&client, 2, "t", "remote.log.delete.on.disable", "true").await;
        configure(&client, 2, "t", "remote.storage.enable", "false").await;
        sleep(RETRIES).await;
        read(&leader, id, 0, 20).await;
        assert_eq!(stalls(&leader).await, "");
    });
}

#[test]
fn the_object_of_another_segment_is_not_served() {
    for other in [0, 2] {
        run(async move {
            let (cluster, _, leader, id) = start_tiered(2, TIERED, &CONFIGS).await;
            write(&leader, 0..20).await;
            sleep(RETRIES).await;
            let objects = objects(&cluster, ".segment");
            let bytes = read_file(&cluster.shared, &objects[other], 1 << 20).expect("it exists");
            write_atomically(&cluster.shared, &objects[1], &bytes).expect("no fault");
            assert_eq!(fetch(&leader, id, 3, 500).await, "KAFKA_STORAGE_ERRORhw=-1");
        });
    }
}

#[test]
fn a_remote_segment_is_verified_again_for_each_local_one() {
    run(async {
        let (mut cluster, _, client, id) = start(&CONFIGS[..1]).await;
        cluster.stop(3).await;
        let first = cluster.client(2).await;
        write(&first, 0..20).await;
        // Only node 3 divides these records into small segments.
        configure(&client, 2, "t", CONFIGS[1].0, CONFIGS[1].1).await;
        sleep(UPLOAD_TIME).await;
        write(&first, 20..22).await;
        cluster.extra = format!("{TIERED}replica.fetch.max.bytes=100\n").leak();
        cluster.boot(3).await;
        sleep(RETRIES).await;
        wait_for_isr(&client, "t", "2 [2, 3]").await;
        let leader = fail_over(&mut cluster, &client).await;
        configure(&client, 2, "t", CONFIGS[2].0, "1000").await;
        sleep(RETRIES).await;
        let start = offset_at(&leader, "t", EARLIEST_LOCAL).await;
        assert!((1..15).contains(&start), "{start}");
        cluster.shared.flip(&objects(&cluster, ".segment")[0], 1_200, 1).expect("it exists");
        configure(&client, 2, "t", CONFIGS[2].0, CONFIGS[2].1).await;
        sleep(RETRIES).await;
        assert!(offset_at(&leader, "t", EARLIEST_LOCAL).await > start);
        read(&leader, id, start, 22).await;
    });
}

#[test]
fn the_object_of_another_topic_with_equal_offsets_and_size_is_not_served() {
    run(async {
        let (cluster, client, leader, id) = start_tiered(2, TIERED, &CONFIGS).await;
        create_on(&client, "u", &[2], &CONFIGS).await;
        wait_for_isr(&leader, "u", "2 [2]").await;
        write(&leader, 0..20).await;
        for offset in 0..20 {
            assert_eq!(produce(&leader, "u", -1, batch(&["xx"], None)).await, Ok(offset));
        }
        sleep(RETRIES).await;
        let mut first = objects(&cluster, ".segment");
        first.retain(|it| it.to_string_lossy().contains("/00000000000000000000-"));
        let bytes = read_file(&cluster.shared, &first[1], 1 << 20).expect("it exists");
        assert_eq!(cluster.shared.file_len(&first[0]).expect("it exists"), bytes.len() as u64);
        write_atomically(&cluster.shared, &first[0], &bytes).expect("no fault");
        assert_eq!(fetch(&leader, id, 0, 500).await, "KAFKA_STORAGE_ERRORhw=-1");
    });
}

#[test]
fn an_unlisted_segment_stays_if_the_listed_copy_of_its_records_is_damaged() {
    run(async {
        let (mut cluster, client, leader, _) = start_tiered(3, TIERED, &CONFIGS).await;
        write(&leader, 0..20).await;
        sleep(UPLOAD_TIME).await;
        let listed = objects(&cluster, ".segment").remove(0);
        let unlisted = listed.with_file_name("00000000000000000000-0000000000-0000000000001.segment");
        let bytes = read_file(&cluster.shared, &listed, 1 << 20).expect("it exists");
        write_atomically(&cluster.shared, &unlisted, &bytes).expect("no fault");
        cluster.shared.flip(&listed, 66, 1).expect("it exists");
        write(&fail_over(&mut cluster, &client).await, 20..30).await;
        sleep(UPLOAD_TIME).await;
        assert!(cluster.shared.exists(&unlisted).expect("no fault"));
        cluster.shared.flip(&listed, 66, 1).expect("it exists");
        sleep(RETRIES).await;
        assert!(!cluster.shared.exists(&unlisted).expect("no fault"));
    });
}

#[test]
fn delete_records_does_not_wait_for_a_backlog_of_verifications() {
    run(async {
        let (cluster, store, client, _) = start(&CONFIGS[..2]).await;
        let leader = cluster.client(2).await;
        write(&leader, 0..60).await;
        sleep(UPLOAD_TIME).await;
        store.set(Fault::ReadsSlowly);
        configure(&client, 2, "t", CONFIGS[2].0, CONFIGS[2].1).await;
        sleep(3 * UPLOAD_TIME).await;
        assert_eq!(delete_records(&leader, "t", 1, 15_000).await, "low 1");
        assert!((3..30).contains(&offset_at(&leader, "t", EARLIEST_LOCAL).await));
    });
}

/// Lets local retention delete most of 20 records while node 3 is stopped.
async fn retain_without_follower(cluster: &mut Cluster) {
    let leader = cluster.client(2).await;
    write(&leader, 0..20).await;
    cluster.stop(3).await;
    configure(&leader, 2, "t", CONFIGS[2].0, CONFIGS[2].1).await;
    sleep(RETRIES).await;
    assert_eq!(offset_at(&leader, "t", EARLIEST_LOCAL).await, 15);
}

#[test]
fn a_returning_follower_keeps_the_last_intact_copy_and_a_restore_serves_it() {
    for (index, first) in [(0, 0), (1, 3), (4, 12)] {
        run(async move {
            let (mut cluster, _, client, _) = start(&CONFIGS[..2]).await;
            retain_without_follower(&mut cluster).await;
            cluster.shared.flip(&objects(&cluster, ".segment")[index], 66, 1).expect("it exists");
            cluster.boot(3).await;
            sleep(RETRIES).await;
            let facts = cluster.client(3).await.invoke(DescribeNode {}).await.expect("the facts");
            let reported = facts.records.expect("it is a broker").trash;
            assert!(reported.iter().any(|it| it.start_offset == first), "{reported:?}");
            let query = TrashQuery { topic: "t".to_owned(), ..TrashQuery::default() };
            client.invoke(RestoreRecords { query }).await.expect("the records are restored");
            sleep(UPLOAD_TIME).await;
            let (node, id) = crate::support::records::leader(&client, "t-restored").await;
            read(&cluster.client(node).await, id, first, first + 3).await;
        });
    }
}

#[test]
fn a_returning_follower_erases_only_the_records_that_it_has_checked_in_time() {
    for (fault, keeps_records) in [(Fault::None, false), (Fault::ReadsSlowly, true)] {
        run(async move {
            let (mut cluster, store, client, _) = start(&CONFIGS[..2]).await;
            retain_without_follower(&mut cluster).await;
            store.set(fault);
            cluster.boot(3).await;
            sleep(RETRIES).await;
            let entries = trash::describe(&client).await;
            assert_eq!(!entries.is_empty(), keeps_records, "{entries:?}");
        });
    }
}

#[test]
fn a_follower_in_the_isr_downloads_only_the_last_chunk_that_it_deletes() {
    run(async {
        let (cluster, store, client, _) = start(&CONFIGS).await;
        let leader = cluster.client(2).await;
        write(&leader, 0..20).await;
        sleep(RETRIES).await;
        store.downloads.store(0, Ordering::Relaxed);
        write(&leader, 20..23).await;
        sleep(UPLOAD_TIME).await;
        // The other download is the leader's.
        assert_eq!(store.downloads.load(Ordering::Relaxed), 2);
        assert_eq!(trash::describe(&client).await, [""; 0]);
    });
}

#[test]
fn the_manifest_of_another_topic_deletes_and_hides_no_records() {
    run(async {
        let (mut cluster, _, client, id) = start(&CONFIGS).await;
        let leader = cluster.client(2).await;
        create_on(&client, "u", &[2], &CONFIGS).await;
        wait_for_isr(&leader, "u", "2 [2]").await;
        write(&leader, 0..20).await;
        for offset in 0..20 {
            assert_eq!(produce(&leader, "u", -1, batch(&["xx"], None)).await, Ok(offset));
        }
        sleep(UPLOAD_TIME).await;
        assert_eq!(delete_records(&leader, "u", 12, 5_000).await, "low 12");
        let manifests = objects(&cluster, ".manifest");
        let bytes = read_file(&cluster.shared, manifests.last().expect("of u"), 1 << 20).expect("it exists");
        let copy = manifests[0].with_file_name("0000000000-0000000099.manifest");
        write_atomically(&cluster.shared, &copy, &bytes).expect("no fault");
        let leader = fail_over(&mut cluster, &client).await;
        check_stalled(&cluster, 3, "another partition").await;
        cluster.shared.remove_file(&copy).expect("it exists");
        sleep(RETRIES).await;
        read(&leader, id, 0, 20).await;
    });
}

#[test]
fn the_segments_before_a_manifest_without_an_owner_are_kept_and_reported() {
    run(async {
        let config = format!("{TIERED}log.trash.retention.ms=10000\n").leak();
        let (mut cluster, client, leader, _) = start_tiered(3, config, &CONFIGS).await;
        write(&leader, 0..20).await;
        sleep(UPLOAD_TIME).await;
        let stored = objects(&cluster, ".segment");
        let own_manifests = objects(&cluster, ".manifest");
        let copy = stored[0].with_file_name("0000000000-0000000099.manifest");
        write_atomically(&cluster.shared, &copy, b"remote log 1\nstart 15\ncrc32c 7c74aa17\n")
            .expect("no fault");
        let leader = fail_over(&mut cluster, &client).await;
        check_stalled(&cluster, 3, "the newest manifest omits or contradicts").await;
        own_manifests.iter().for_each(|it| cluster.shared.remove_file(it).expect("it exists"));
        sleep(RETRIES).await;
        assert_eq!(objects(&cluster, ".segment")[..5], stored[..5]);
        let facts = leader.invoke(DescribeNode {}).await.expect("the facts").records.expect("it is a broker");
        assert!(facts.faults.iter().any(|it| it.kind == fault_kind::REMOTE_DIVERGED));
    });
}

#[test]
fn the_folder_of_another_topic_from_an_earlier_release_is_not_served() {
    run(async {
        let (mut cluster, _, client, id) = start(&CONFIGS).await;
        let leader = cluster.client(2).await;
        create_on(&client, "u", &[2], &CONFIGS).await;
        wait_for_isr(&leader, "u", "2 [2]").await;
        write(&leader, 0..20).await;
        for offset in 0..20 {
            assert_eq!(produce(&leader, "u", -1, batch(&["xx"], None)).await, Ok(offset));
        }
        sleep(UPLOAD_TIME).await;
        let manifests = objects(&cluster, ".manifest");
        let (own, foreign) = (&manifests[0], manifests.last().expect("of u"));
        let content = |path: &Path| read_file(&cluster.shared, path, 1 << 20).expect("it exists");
        let source = Manifest::decode(&content(foreign)).expect("it is valid");
        let (mut ownerless, mut copies) = (Manifest::default(), Vec::new());
        for segment in source.segments() {
            let id = SegmentId { attempt: 1, ..segment.id };
            ownerless.add(RemoteSegment { id, ..*segment }, source.epochs());
            copies.push((id.to_string(), content(&foreign.with_file_name(segment.id.to_string()))));
        }
        copies.push(("0000000000-0000000099.manifest".to_owned(), ownerless.encode().into()));
        for (name, bytes) in &copies {
            write_atomically(&cluster.shared, &own.with_file_name(name), bytes).expect("no fault");
        }
        let leader = fail_over(&mut cluster, &client).await;
        check_stalled(&cluster, 3, "the newest manifest omits or contradicts").await;
        for (name, _) in &copies {
            cluster.shared.remove_file(&own.with_file_name(name)).expect("it exists");
        }
        sleep(RETRIES).await;
        read(&leader, id, 0, 20).await;
    });
}
