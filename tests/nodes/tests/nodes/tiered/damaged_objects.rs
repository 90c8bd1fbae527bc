//! Local retention deletes no records whose remote copy was damaged after its upload.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use disk::{Disk, MemDisk, read_file, write_atomically};
use tokio::time::sleep;

use super::faulty::{Fault, RETRIES, check_stalled, fail_over, objects, stalls, start};
use super::missing_objects::check_resumed;
use super::{CONFIGS, EARLIEST_LOCAL, TIERED, read, segments, start_tiered, write};
use crate::support::records::{configure, fetch, offset_at, wait_for_isr};
use crate::support::run;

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
