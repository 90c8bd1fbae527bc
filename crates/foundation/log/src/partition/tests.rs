//! Log tests: basic operations, randomized operations, and crashes at every step.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use disk::{Crash, Disk, MemDisk};
use model::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Timestamp, Uuid};
use records::batch::{BatchBuilder, BatchProducer, Batches, NewRecord, ValidationRules};

use super::{AppendError, LeaderAppendRules, Log, RecoveryParams, RetentionLimits};
use crate::error::LogError;
use crate::options::LogConfig;
use crate::testing::erase;

mod closed;
mod coalesce;
mod corruption;
mod descriptors;
mod disk_full;
pub(super) mod integrity;
mod mirror;
mod no_timestamp;
mod offsets;
mod old_formats;
mod overlap;
mod preallocation;
mod quorum_recovery;
mod recovery;
mod repair;
mod tail;
pub(super) mod trash;
mod unverified;

const DIR: &str = "/data/t-0";
const RULES: LeaderAppendRules = LeaderAppendRules {
    batch: ValidationRules {
        batch_bytes_max: 1 << 20,
        decompressed_bytes_max: 1 << 20,
        requires_keys: false,
        timestamps: None,
        is_rewritten: false,
    },
    log_append_time: false,
};

fn options(segment_bytes: u32) -> LogConfig {
    LogConfig { segment_bytes, index_interval_bytes: 100, ..LogConfig::default() }
}

fn topic_id() -> Uuid {
    Uuid::from_u128(1_000)
}

fn new_log(disk: &MemDisk, segment_bytes: u32) -> Log {
    Log::create(Arc::new(disk.clone()), PathBuf::from(DIR), options(segment_bytes), Some(topic_id()))
        .expect("no fault")
}

fn reopen(disk: &MemDisk, segment_bytes: u32, params: RecoveryParams) -> Log {
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    Log::open(disk, PathBuf::from(DIR), options(segment_bytes), params).expect("opens").0
}

/// Builds a batch of `count` records. Record `i` has `first + i` as its value and its timestamp.
fn batch(first: i64, count: i64) -> Vec<u8> {
    producer_batch(first, count, None)
}

fn producer_batch(first: i64, count: i64, producer: Option<BatchProducer>) -> Vec<u8> {
    encode_batch(first, count, producer, false)
}

fn encode_batch(first: i64, count: i64, producer: Option<BatchProducer>, is_transactional: bool) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Offset::ZERO, LeaderEpoch::new(0));
    if let Some(producer) = producer {
        builder = builder.producer(producer, is_transactional);
    }
    for number in first..first + count {
        let value = number.to_string();
        builder.push(&NewRecord {
            timestamp: Timestamp::new(number),
            value: Some(value.as_bytes()),
            ..NewRecord::default()
        });
    }
    let mut bytes = Vec::new();
    builder.finish(&mut bytes).expect("no codec");
    bytes
}

/// Appends a batch whose values are its offsets.
fn append(log: &mut Log, count: i64, epoch: i32) -> Result<(), AppendError> {
    let first = log.end_offset().get();
    let bytes = batch(first, count);
    log.append_as_leader(&bytes, LeaderEpoch::new(epoch), Timestamp::new(first), &RULES).map(|_| ())
}

/// Reads all values from `from` on in small fetches, and asserts that each equals its offset.
fn read_all(log: &mut Log, from: i64) -> Vec<i64> {
    let mut values = Vec::new();
    let mut next = Offset::new(from);
    while let Some(slice) = log.read(next, 150, log.end_offset(), true).expect("in range") {
        let bytes = slice.read().expect("no fault");
        for batch in Batches::new(&bytes) {
            let batch = batch.expect("complete batches only");
            batch.check_crc().expect("as appended");
            for record in batch.records(1 << 20).expect("no codec").iter() {
                let record = record.expect("as appended");
                let value = std::str::from_utf8(record.value.expect("a value")).expect("a number");
                assert_eq!(value, record.offset.to_string());
                values.push(record.offset.get());
            }
            next = batch.header.next_offset();
        }
    }
    values
}

fn assert_contains(log: &mut Log, from: i64, end: i64) {
    assert_eq!((log.start_offset().get(), log.end_offset().get()), (from, end));
    assert_eq!(read_all(log, from), (from..end).collect::<Vec<_>>());
}

#[test]
fn appended_records_are_read_across_segments() {
    let disk = MemDisk::new();
    let mut log = new_log(&disk, 300);
    for count in [1, 5, 2, 9, 1, 1, 30, 4] {
        append(&mut log, count, 0).expect("no fault");
    }
    assert_contains(&mut log, 0, 53);
    assert!(log.segments.len() > 3);
    log.close().expect("no fault");
    let mut log = reopen(
        &disk,
        300,
        RecoveryParams {
            clean_shutdown: true,
            recovery_point: Offset::new(53),
            start_offset: Offset::ZERO,
            ..RecoveryParams::default()
        },
    );
    assert_eq!(log.topic_id(), Some(topic_id()));
    assert_contains(&mut log, 0, 53);
}

#[test]
fn read_from_inside_a_batch_returns_the_whole_batch() {
    let disk = MemDisk::new();
    let mut log = new_log(&disk, 1 << 20);
    append(&mut log, 10, 0).expect("no fault");
    append(&mut log, 10, 0).expect("no fault");
    let slice = log.read(Offset::new(15), 1, Offset::new(20), true).expect("in range").expect("some data");
    let bytes = slice.read().expect("no fault");
    let first = Batches::new(&bytes).next().expect("one").expect("complete");
    assert_eq!(first.header.base_offset, Offset::new(10));
    let too_small = log.read(Offset::new(15), 1, Offset::new(20), false).expect("in range");
    assert!(too_small.is_none(), "the size limit applies without at_least_one");
}

#[test]
fn read_ends_below_its_upper_bound() {
    let disk = MemDisk::new();
    let mut log = new_log(&disk, 200);
    for _ in 0..10 {
        append(&mut log, 3, 0).expect("no fault");
    }
    for upper in 0..=30 {
        let mut next = Offset::ZERO;
        while let Some(slice) = log.read(next, 1 << 20, Offset::new(upper), true).expect("in range") {
            let bytes = slice.read().expect("no fault");
            next = Batches::new(&bytes).last().expect("some").expect("complete").header.next_offset();
        }
        assert_eq!(next.get(), upper / 3 * 3, "up to {upper}");
    }
    assert!(matches!(log.read(Offset::new(31), 1, Offset::new(31), true), Err(LogError::OutOfRange { .. })));
}

#[test]
fn records_are_found_by_timestamp() {
    let disk = MemDisk::new();
    let mut log = new_log(&disk, 300);
    for _ in 0..20 {
        append(&mut log, 3, 0).expect("no fault");
    }
    for timestamp in [0, 1, 17, 30, 59] {
        let found = log.find_timestamp(Timestamp::new(timestamp)).expect("no fault").expect("a match");
        assert_eq!((found.offset.get(), found.timestamp.get()), (timestamp, timestamp));
    }
    assert_eq!(log.find_timestamp(Timestamp::new(60)).expect("no fault"), None);
    assert_eq!(log.find_max_timestamp().expect("no fault").map(|found| found.offset.get()), Some(59));
}

#[test]
fn truncation_rounds_down_to_a_batch_and_removes_later_epochs() {
    for end in 0..=20 {
        let disk = MemDisk::new();
        let mut log = new_log(&disk, 250);
        for epoch in 0..10 {
            append(&mut log, 2, epoch).expect("no fault");
        }
        log.truncate_to(Offset::new(end)).expect("no fault");
        let retained = end / 2 * 2;
        assert_contains(&mut log, 0, retained);
        assert_eq!(
            log.latest_epoch().map(LeaderEpoch::get),
            (retained > 0).then(|| (retained as i32 - 1) / 2)
        );
        append(&mut log, 2, 20).expect("no fault");
        assert_contains(&mut log, 0, retained + 2);
    }
}

#[test]
fn retention_deletes_whole_segments_below_the_high_watermark() {
    let disk = MemDisk::new();
    let mut log = new_log(&disk, 250);
    for _ in 0..30 {
        append(&mut log, 2, 0).expect("no fault");
    }
    let by_size = RetentionLimits { bytes: Some(300), age: None };
    log.delete_old_segments(&by_size, Timestamp::new(0), Offset::ZERO, &erase()).expect("no fault");
    assert_eq!(log.start_offset(), Offset::ZERO, "nothing is committed");
    log.delete_old_segments(&by_size, Timestamp::new(0), log.end_offset(), &erase()).expect("no fault");
    assert!(log.size_bytes() >= 300 && log.start_offset() > Offset::ZERO);
    let start = log.start_offset().get();
    assert_contains(&mut log, start, 60);
    let by_age = RetentionLimits { bytes: None, age: Some(Duration::from_millis(1_000)) };
    log.delete_old_segments(&by_age, Timestamp::new(5_000), log.end_offset(), &erase()).expect("no fault");
    assert_contains(&mut log, 60, 60);
    log.close().expect("no fault");
    let params = RecoveryParams {
        clean_shutdown: true,
        recovery_point: Offset::new(60),
        start_offset: Offset::new(60),
        ..RecoveryParams::default()
    };
    let mut log = reopen(&disk, 250, params);
    append(&mut log, 2, 0).expect("no fault");
    assert_contains(&mut log, 60, 62);
}

#[test]
fn segments_below_the_start_offset_are_deleted_including_the_active_one() {
    let disk = MemDisk::new();
    let mut log = new_log(&disk, 250);
    for _ in 0..5 {
        append(&mut log, 2, 0).expect("no fault");
    }
    log.advance_start_offset(Offset::new(7), &erase()).expect("in range");
    let size = log.size_bytes();
    assert_eq!(
        log.delete_segments_below_start().expect("no fault"),
        0,
        "the first segment is still partly readable"
    );
    log.advance_start_offset(log.end_offset(), &erase()).expect("in range");
    assert_eq!(log.delete_segments_below_start().expect("no fault"), 1);
    assert_eq!((log.size_bytes(), size > 0), (0, true));
    append(&mut log, 2, 0).expect("no fault");
    assert_contains(&mut log, 10, 12);
}

#[test]
fn follower_appends_only_batches_that_continue_its_log() {
    let (leader_disk, follower_disk) = (MemDisk::new(), MemDisk::new());
    let mut leader = new_log(&leader_disk, 1 << 20);
    let mut follower = new_log(&follower_disk, 200);
    for epoch in [3, 3, 5] {
        append(&mut leader, 4, epoch).expect("no fault");
    }
    let slice =
        leader.read(Offset::ZERO, 1 << 20, leader.end_offset(), true).expect("in range").expect("some data");
    let bytes = slice.read().expect("no fault");
    let partial_len = bytes.len() - 1;
    follower
        .append_as_follower(&bytes[..partial_len], Timestamp::new(0))
        .expect("complete batches")
        .expect("two of them");
    assert_eq!(follower.end_offset(), Offset::new(8));
    let again = follower.append_as_follower(&bytes, Timestamp::new(0));
    assert!(matches!(again, Err(AppendError::Gap { .. })), "{again:?}");
    assert_eq!(follower.last_fetched_epoch(), Some(LeaderEpoch::new(3)));
    assert_contains(&mut follower, 0, 8);
    follower.truncate_fully_and_start_at(Offset::new(100)).expect("no fault");
    assert_contains(&mut follower, 100, 100);
}

#[test]
fn duplicate_batch_is_detected_after_clean_and_unclean_restarts() {
    let producer =
        |base_sequence| BatchProducer { id: ProducerId::new(7), epoch: ProducerEpoch::new(0), base_sequence };
    for is_clean in [true, false] {
        let disk = MemDisk::new();
        let mut log = new_log(&disk, 200);
        for number in 0..6 {
            let bytes = producer_batch(number, 1, Some(producer(number as i32)));
            log.append_as_leader(&bytes, LeaderEpoch::new(0), Timestamp::new(0), &RULES).expect("in order");
        }
        if is_clean {
            log.close().expect("no fault");
        }
        drop(log);
        disk.crash(Crash::Process);
        let params = RecoveryParams {
            clean_shutdown: is_clean,
            recovery_point: Offset::new(if is_clean { 6 } else { 0 }),
            start_offset: Offset::ZERO,
            ..RecoveryParams::default()
        };
        let mut log = reopen(&disk, 200, params);
        let bytes = producer_batch(5, 1, Some(producer(5)));
        let again = log.append_as_leader(&bytes, LeaderEpoch::new(0), Timestamp::new(0), &RULES);
        let again = again.expect("a duplicate");
        assert!(again.is_duplicate && again.first_offset == Offset::new(5), "clean: {is_clean}");
    }
}

/// Creates a log with four batches in one segment, and returns it with the position of each batch.
fn four_batches(disk: &MemDisk) -> (Log, Vec<u64>) {
    let mut log = new_log(disk, 1 << 20);
    let mut positions = Vec::new();
    for _ in 0..4 {
        positions.push(log.size_bytes());
        append(&mut log, 3, 0).expect("no fault");
    }
    (log, positions)
}

#[test]
fn torn_tail_is_truncated_to_the_last_complete_batch() {
    let (log, positions) = four_batches(&MemDisk::new());
    for len in 0..log.size_bytes() {
        let disk = MemDisk::new();
        let (log, _) = four_batches(&disk);
        log.segment_file(0).expect("open").truncate(len).expect("no fault");
        drop(log);
        let mut log = reopen(&disk, 1 << 20, RecoveryParams::default());
        let complete = positions.iter().filter(|&&start| start > 0 && start <= len).count();
        assert_contains(&mut log, 0, 3 * i64::try_from(complete).expect("a small number"));
        append(&mut log, 3, 1).expect("the log accepts appends");
    }
}

#[test]
fn bit_flip_after_the_recovery_point_truncates_the_log() {
    let path = Path::new(DIR).join("00000000000000000000.log");
    let (log, positions) = four_batches(&MemDisk::new());
    for position in 0..log.size_bytes() {
        let disk = MemDisk::new();
        drop(four_batches(&disk));
        disk.flip(&path, position, 0x10).expect("exists");
        let mut log = reopen(&disk, 1 << 20, RecoveryParams::default());
        let hit = positions.partition_point(|&start| start <= position) - 1;
        let within = position - positions[hit];
        // The CRC does not cover the base offset and the leader epoch. Only their order and range are
        // checked.
        if (8..12).contains(&within) || within >= 16 {
            assert_contains(&mut log, 0, 3 * i64::try_from(hit).expect("a small number"));
        }
        assert!(log.end_offset().get() <= i64::from(i32::MAX) + 1, "flip at {position}");
    }
}

/// Runs `scenario` with a crash at every step. The recovered log must contain all flushed records and be a
/// prefix of the appended ones.
fn crash_everywhere(crash: Crash, scenario: impl Fn(&MemDisk, &mut i64) -> Option<()>) {
    for step in 0.. {
        let disk = MemDisk::new();
        disk.create_dir_all(Path::new(DIR)).expect("no fault");
        disk.sync_dir(Path::new(DIR)).expect("no fault");
        disk.stop_after(step);
        let mut flushed = 0;
        let finished = scenario(&disk, &mut flushed).is_some();
        disk.crash(crash);
        let params = RecoveryParams { recovery_point: Offset::new(flushed), ..RecoveryParams::default() };
        let mut log = reopen(&disk, 300, params);
        let end = log.end_offset().get();
        assert!(end >= flushed, "step {step}: {flushed} records were flushed, but only {end} remain");
        let start = log.start_offset().get();
        assert_contains(&mut log, start, end);
        append(&mut log, 2, 99).expect("the log accepts appends");
        assert_contains(&mut log, start, end + 2);
        if finished {
            return;
        }
    }
}

fn append_roll_and_flush(disk: &MemDisk, flushed: &mut i64) -> Option<()> {
    let mut log = Log::create(Arc::new(disk.clone()), PathBuf::from(DIR), options(300), None).ok()?;
    for round in 0..12 {
        append(&mut log, 3, round / 4).ok()?;
        if round % 3 == 2 {
            log.flush().ok()?;
            *flushed = log.end_offset().get();
        }
    }
    log.close().ok()?;
    *flushed = log.end_offset().get();
    Some(())
}

fn truncate_and_append(disk: &MemDisk, flushed: &mut i64) -> Option<()> {
    append_roll_and_flush(disk, &mut 0)?;
    let mut log =
        Log::open(Arc::new(disk.clone()), PathBuf::from(DIR), options(300), RecoveryParams::default())
            .ok()?
            .0;
    log.truncate_to(Offset::new(9)).ok()?;
    append(&mut log, 3, 50).ok()?;
    log.flush().ok()?;
    *flushed = log.end_offset().get();
    Some(())
}

fn delete_the_oldest(disk: &MemDisk, flushed: &mut i64) -> Option<()> {
    append_roll_and_flush(disk, flushed)?;
    let params = RecoveryParams { recovery_point: Offset::new(*flushed), ..RecoveryParams::default() };
    let mut log = Log::open(Arc::new(disk.clone()), PathBuf::from(DIR), options(300), params).ok()?.0;
    log.advance_start_offset(Offset::new(20), &erase()).ok()?;
    append(&mut log, 3, 50).ok()?;
    log.flush().ok()?;
    *flushed = log.end_offset().get();
    log.delete_old_segments(
        &RetentionLimits { bytes: Some(0), age: None },
        Timestamp::new(0),
        log.end_offset(),
        &erase(),
    )
    .ok()?;
    append(&mut log, 3, 50).ok()?;
    log.flush().ok()?;
    *flushed = log.end_offset().get();
    Some(())
}

#[test]
fn crash_at_any_step_preserves_flushed_records() {
    for crash in [Crash::Process, Crash::Power, Crash::TornPower { keep: 70 }] {
        crash_everywhere(crash, append_roll_and_flush);
        crash_everywhere(crash, truncate_and_append);
        crash_everywhere(crash, delete_the_oldest);
    }
}

#[test]
fn failed_sync_poisons_the_log() {
    let disk = MemDisk::new();
    let mut log = new_log(&disk, 300);
    append(&mut log, 3, 0).expect("no fault");
    disk.fail_next_sync();
    assert!(log.flush().is_err());
    let error = append(&mut log, 3, 0).expect_err("poisoned");
    assert_eq!(error.code().name(), "KAFKA_STORAGE_ERROR");
    assert!(log.flush().is_err(), "a second sync could succeed without writing the lost bytes");
}

/// Background writeback can fail at any time, and only open descriptors see the error.
#[test]
fn writeback_error_on_an_idle_log_fails_the_next_sync() {
    let disk = MemDisk::new();
    let mut log = new_log(&disk, 10_000);
    append(&mut log, 1, 0).expect("no fault");
    log.release();
    disk.lose_unsynced(&PathBuf::from(DIR).join("00000000000000000000.log")).expect("it exists");
    append(&mut log, 1, 0).expect("no fault");
    assert!(log.flush().is_err(), "records reported as durable would not survive a power loss");
    assert!(log.is_poisoned());
}

#[test]
fn full_disk_rejects_appends_until_space_is_freed() {
    let disk = MemDisk::new();
    let mut log = new_log(&disk, 1 << 20);
    append(&mut log, 3, 0).expect("no fault");
    disk.set_capacity(Some(log.size_bytes() + 60));
    assert!(append(&mut log, 3, 0).is_err());
    assert_contains(&mut log, 0, 3);
    disk.set_capacity(None);
    append(&mut log, 3, 0).expect("space is available again");
    assert_contains(&mut log, 0, 6);
}

#[test]
fn random_operations_match_a_simple_model() {
    for seed in 0..60 {
        let mut random = fastrand::Rng::with_seed(seed);
        let disk = MemDisk::new();
        let mut log = new_log(&disk, 400);
        let mut end = 0;
        for _ in 0..60 {
            match random.u8(0..10) {
                0 => {
                    log.truncate_to(Offset::new(random.i64(log.start_offset().get()..=end)))
                        .expect("no fault");
                    end = log.end_offset().get();
                }
                1 => {
                    log.close().expect("no fault");
                    let params = RecoveryParams {
                        clean_shutdown: true,
                        recovery_point: log.end_offset(),
                        start_offset: log.start_offset(),
                        ..RecoveryParams::default()
                    };
                    drop(log);
                    log = reopen(&disk, 400, params);
                }
                2 => {
                    let params = RecoveryParams {
                        clean_shutdown: false,
                        recovery_point: log.recovery_point(),
                        start_offset: log.start_offset(),
                        ..RecoveryParams::default()
                    };
                    drop(log);
                    disk.crash(Crash::Process);
                    log = reopen(&disk, 400, params);
                }
                3 => log.flush().expect("no fault"),
                4 => log
                    .advance_start_offset(Offset::new(random.i64(log.start_offset().get()..=end)), &erase())
                    .expect("in range"),
                5 => log.release(),
                _ => {
                    let count = random.i64(1..6);
                    append(&mut log, count, i32::try_from(end / 10).expect("small")).expect("no fault");
                    end += count;
                }
            }
            assert_eq!(log.end_offset().get(), end, "seed {seed}");
            let start = log.start_offset().get();
            let read = read_all(&mut log, start);
            assert!(read.first().is_none_or(|&first| first <= start) && read.is_sorted(), "seed {seed}");
            assert_eq!(
                read.iter().filter(|&&value| value >= start).count() as i64,
                end - start,
                "seed {seed}"
            );
        }
    }
}

#[test]
fn wrong_max_timestamp_is_corrected_before_the_append() {
    let disk = MemDisk::default();
    let mut log = new_log(&disk, 1 << 20);
    let mut bytes = batch(0, 3);
    records::batch::patch::set_max_timestamp(&mut bytes, Timestamp::new(i64::MAX));
    log.append_as_leader(&bytes, LeaderEpoch::new(1), Timestamp::new(0), &RULES).expect("corrected");
    let stored = log.read(Offset::ZERO, 1 << 20, log.end_offset(), true).expect("in range").expect("a batch");
    let stored = stored.read().expect("no fault");
    let stored = Batches::new(&stored).next().expect("one").expect("well formed");
    stored.check_crc().expect("the CRC was recomputed");
    assert_eq!(stored.header.max_timestamp, Timestamp::new(2));
}
