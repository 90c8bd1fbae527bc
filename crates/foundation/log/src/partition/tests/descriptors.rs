//! Tests for a log in a process that runs out of file descriptors.

use super::*;
use crate::partition::SYNC_FILES_MAX;

/// Creates a log with one unsynced record per segment.
fn rolled(disk: &MemDisk, segments: i64) -> Log {
    let mut log = new_log(disk, 100);
    (0..segments).for_each(|_| append(&mut log, 1, 0).expect("no fault"));
    assert_eq!(log.segment_count() as i64, segments);
    log
}

fn after_power_loss(disk: &MemDisk, log: &Log) -> Log {
    let disk = disk.clone();
    disk.crash(Crash::Power);
    reopen(
        &disk,
        100,
        RecoveryParams {
            recovery_point: log.recovery_point(),
            start_offset: log.start_offset(),
            ..RecoveryParams::default()
        },
    )
}

#[test]
fn many_segments_are_synced_in_rounds_of_few_files() {
    let disk = MemDisk::new();
    let mut log = rolled(&disk, 500);
    while let Some(unsynced) = log.prepare_sync().expect("no fault") {
        // The last segment of a round adds up to four files.
        assert!(unsynced.files.len() < SYNC_FILES_MAX + 4, "{} files", unsynced.files.len());
        log.complete_sync(unsynced.sync()).expect("no fault");
    }
    assert_eq!(log.recovery_point().get(), 500);
    assert_contains(&mut after_power_loss(&disk, &log), 0, 500);
}

#[test]
fn recovery_point_covers_only_the_completed_round() {
    let disk = MemDisk::new();
    let mut log = rolled(&disk, 50);
    let unsynced = log.prepare_sync().expect("no fault").expect("nothing is synced");
    log.complete_sync(unsynced.sync()).expect("no fault");
    let durable = log.recovery_point().get();
    assert!((1..50).contains(&durable), "{durable}");
    assert_contains(&mut after_power_loss(&disk, &log), 0, durable);
}

/// Runs `operation` on a log of 20 records, with descriptors running out at each call in turn, and retries it
/// afterwards. The log must then contain the records from `start` to `end`, and a new flushed record must
/// survive a power loss.
fn check(operation: impl Fn(&mut Log) -> Result<(), LogError>, start: i64, end: i64) {
    for calls in 0.. {
        let disk = MemDisk::new();
        let mut log = new_log(&disk, 200);
        (0..20).for_each(|_| append(&mut log, 1, 0).expect("no fault"));
        log.flush().expect("no fault");
        log.release();
        log.recovery_point = Offset::ZERO;
        log.dir_unsynced = true;
        disk.exhaust_descriptors_after(Some(calls));
        let result = operation(&mut log);
        disk.exhaust_descriptors_after(None);
        assert!(!log.is_poisoned(), "after {calls} calls: {result:?}");
        if let Err(error) = &result {
            assert!(error.is_exhausted(), "{error}");
            // The log is unchanged if its manifest could not be written.
            let start = if log.end_offset().get() == 20 { 0 } else { start };
            assert_eq!(
                read_all(&mut log, start).len() as i64,
                log.end_offset().get() - start,
                "the log has no gap"
            );
            // A follower does not truncate again if its log is already short enough.
            if log.end_offset().get() != end {
                operation(&mut log).expect("descriptors are available again");
            }
        }
        append(&mut log, 1, 1).expect("descriptors are available again");
        log.flush().expect("descriptors are available again");
        assert_contains(&mut after_power_loss(&disk, &log), start, end + 1);
        if result.is_ok() {
            assert!(calls > 0, "the operation needs descriptors");
            return;
        }
    }
}

#[test]
fn sync_without_descriptors_is_retried() {
    check(Log::flush, 0, 20);
    check(Log::close, 0, 20);
}

#[test]
fn truncation_without_descriptors_is_completed_by_the_next_write() {
    check(|log| log.truncate_to(Offset::new(7)), 0, 7);
    check(|log| log.truncate_to(Offset::new(8)), 0, 8);
    check(|log| log.truncate_fully_and_start_at(Offset::new(30)), 30, 30);
}

#[test]
fn roll_without_descriptors_rejects_only_its_batch() {
    let roll = |log: &mut Log| match append(log, 1, 0) {
        Err(AppendError::Log(error)) => Err(error),
        other => other.map_err(|error| panic!("{error}")),
    };
    check(roll, 0, 21);
}
