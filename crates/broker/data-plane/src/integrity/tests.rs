//! Tests of detection on a sole replica, whose damage no repair can end.

use std::path::{Path, PathBuf};
use std::time::Duration;

use disk::{Disk, MemDisk};
use log::trash::{Disposal, Reason};
use model::{Offset, TrashCause};
use tokio::time::sleep;

use crate::faults::FaultKind;
use crate::tests::compacted::{append_tombstones, compaction_configs};
use crate::tests::{Harness, TOPIC, disk, partition, run, topic};

/// Opens a broker whose log has nine segments with one record each.
async fn open(disk: &MemDisk, config: &str) -> Harness {
    let mut harness = Harness::open_configured(disk, &format!("log.retention.ms=-1\n{config}")).await;
    let segment_bytes = compaction_configs("t").remove(1);
    harness.apply_records(vec![topic(TOPIC, "t"), partition(TOPIC, 0, &[1], 1), segment_bytes]).await;
    let replica = harness.data.plane.partitions().remove(0);
    let mut state = replica.write();
    let log = state.log.as_mut().expect("it is online");
    while log.end_offset() < Offset::new(9) {
        append_tombstones(log);
    }
    harness
}

fn segment(base: i64) -> PathBuf {
    format!("/a/t-0/{base:020}.log").into()
}

/// Returns the first offset of each reported range.
fn reported(harness: &Harness) -> Vec<i64> {
    harness.data.plane.integrity.reported().values().flatten().map(|it| it.offsets.start.get()).collect()
}

#[test]
fn damage_is_reported_from_the_first_metadata_until_the_log_start_passes_it() {
    run(async {
        let disk = disk();
        assert!(open(&disk, "").await.data.stop().await);
        disk.remove_file(&segment(0)).expect("it exists");
        let harness = open(&disk, "").await;
        assert_eq!(reported(&harness), [0]);
        assert!(harness.data.replica_faults().iter().any(|it| it.kind == FaultKind::SegmentMissing));
        let disposal = Disposal::Trash(Reason::new(TrashCause::RecordsDeleted, ""));
        let replica = harness.data.plane.partitions().remove(0);
        replica
            .write()
            .log
            .as_mut()
            .expect("it is online")
            .advance_start_offset(Offset::new(1), &disposal)
            .expect("no fault");
        sleep(Duration::from_secs(2)).await;
        assert!(reported(&harness).is_empty());
    });
}

#[test]
fn both_commands_find_each_kind_of_damage_and_no_directory_fails() {
    for is_sample in [false, true] {
        run(async {
            let disk = disk();
            let harness = open(&disk, "").await;
            disk.flip(&segment(1), 65, 1).expect("it exists");
            disk.remove_file(&segment(3)).expect("it exists");
            disk.fail_reads(&segment(5), 0..10).expect("it exists");
            if is_sample {
                harness.data.validate_records(Duration::from_secs(5)).await;
            } else {
                let progress = harness.data.verify_replicas(Some(TOPIC), None).await;
                assert!(progress.next.is_none() && progress.errors.is_empty(), "{progress:?}");
            }
            assert_eq!(reported(&harness), [1, 3, 5]);
            assert!(harness.data.stop().await);
        });
    }
}

#[test]
fn damage_ends_at_startup_if_the_file_was_restored() {
    run(async {
        let disk = disk();
        let harness = open(&disk, "").await;
        disk.flip(&segment(1), 65, 1).expect("it exists");
        harness.data.verify_replicas(Some(TOPIC), None).await;
        assert_eq!(reported(&harness), [1]);
        assert!(harness.data.stop().await);
        disk.flip(&segment(1), 65, 1).expect("it exists");
        let harness = open(&disk, "").await;
        sleep(Duration::from_secs(2)).await;
        assert!(reported(&harness).is_empty());
    });
}

#[test]
fn a_removed_directory_becomes_damage_that_survives_a_restart() {
    run(async {
        let disk = disk();
        let harness = open(&disk, "").await;
        disk.remove_dir_all(Path::new("/a/t-0")).expect("it exists");
        harness.data.validate_records(Duration::from_secs(5)).await;
        assert!(harness.data.stop().await);
        assert_eq!(reported(&open(&disk, "").await), Vec::from_iter(0..9));
    });
}

#[test]
fn the_scrub_keeps_its_rate_and_continues_after_a_restart() {
    // Each segment takes 16 s.
    const CONFIG: &str = "log.scrub.interval.ms=1000\nlog.scrub.max.bytes.per.second=16384\n";
    run(async {
        let disk = disk();
        let harness = open(&disk, CONFIG).await;
        disk.flip(&segment(7), 65, 1).expect("it exists");
        sleep(Duration::from_secs(80)).await;
        assert!(
            reported(&harness).is_empty() && harness.data.inspect_integrity().scrub_completed_at.is_none()
        );
        assert!(harness.data.stop().await);

        let harness = open(&disk, CONFIG).await;
        sleep(Duration::from_secs(80)).await;
        assert_eq!(reported(&harness), [7]);
        assert!(harness.data.stop().await);

        let harness = open(&disk, "log.scrub.interval.ms=-1\n").await;
        sleep(Duration::from_secs(30)).await;
        let stats = harness.data.inspect_integrity();
        assert!(stats.scrub_completed_at.is_some() && stats.scrubbed_bytes == 0, "{stats:?}");
    });
}

#[test]
fn header_checks_are_limited_to_16_mib_per_second() {
    let state = crate::partitions::integrity_state::IntegrityState::default();
    let admitted = |ms| (0..100).filter(|_| state.admits_read_check(model::Millis::new(ms), 1 << 20)).count();
    assert_eq!([0, 0, 512, 60_000].map(admitted), [16, 0, 8, 16]);
}
