//! Tests for recovery from corrupt indexes, stale snapshots and gaps, and for syncs that race with other
//! operations.

use std::collections::BTreeSet;

use disk::{OpenMode, PowerLossModel};

use super::*;
use crate::producers::ProducerStateManager;
use crate::segment::{LOG_SUFFIX, file_name};
use crate::testing::erase;

const SUFFIXES: [&str; 2] = ["index", "timeindex"];

/// Creates at least three segments with several index entries each. Values and timestamps equal the offsets.
fn indexed(disk: &MemDisk) -> Log {
    let mut log = new_log(disk, 900);
    for _ in 0..30 {
        append(&mut log, 2, 0).expect("no fault");
    }
    assert!(log.segments.len() >= 3);
    log.close().expect("no fault");
    log
}

fn index_files(disk: &MemDisk) -> Vec<PathBuf> {
    let names = disk.list(Path::new(DIR)).expect("no fault").into_iter().map(|entry| entry.name);
    let is_index = |name: &String| SUFFIXES.iter().any(|suffix| name.ends_with(&format!(".{suffix}")));
    names.filter(is_index).map(|name| Path::new(DIR).join(name)).collect()
}

/// Reopens the log after a clean and an unclean shutdown, and checks lookups by offset and by timestamp.
fn check_serves_all(context: &str, make: impl Fn() -> MemDisk) {
    for is_clean in [true, false] {
        let params = RecoveryParams {
            clean_shutdown: is_clean,
            recovery_point: Offset::new(60),
            start_offset: Offset::ZERO,
            ..RecoveryParams::default()
        };
        let mut log = reopen(&make(), 900, params);
        assert_contains(&mut log, 0, 60);
        for time in (0..60).step_by(7) {
            let found = log.find_timestamp(Timestamp::new(time)).expect("no fault").expect("a match");
            assert_eq!(found.offset.get(), time, "{context}, clean: {is_clean}");
        }
        let newest = log.find_max_timestamp().expect("no fault").map(|found| found.offset.get());
        assert_eq!(newest, Some(59), "{context}, clean: {is_clean}");
        let retention = RetentionLimits { bytes: None, age: Some(Duration::from_millis(100)) };
        assert_eq!(
            log.delete_old_segments(&retention, Timestamp::new(100), Offset::new(60), &erase())
                .expect("no fault"),
            0
        );
        append(&mut log, 2, 1).expect("the log accepts appends");
        log.truncate_to(Offset::new(41)).expect("no fault");
        assert_contains(&mut log, 0, 40);
    }
}

#[test]
fn index_with_a_bit_flip_serves_every_record() {
    let disk = MemDisk::new();
    indexed(&disk);
    for path in index_files(&disk) {
        for position in 0..disk.file_len(&path).expect("exists") {
            for bits in [0x01, 0x80] {
                check_serves_all(&format!("{} flipped at {position}", path.display()), || {
                    let disk = MemDisk::new();
                    indexed(&disk);
                    disk.flip(&path, position, bits).expect("exists");
                    disk
                });
            }
        }
    }
}

#[test]
fn truncated_or_missing_index_serves_every_record() {
    let disk = MemDisk::new();
    indexed(&disk);
    for path in index_files(&disk) {
        for len in 0..disk.file_len(&path).expect("exists") {
            check_serves_all(&format!("{} truncated to {len} bytes", path.display()), || {
                let disk = MemDisk::new();
                indexed(&disk);
                let file = disk.open(&path, OpenMode::ReadWrite).expect("exists");
                file.truncate(len).expect("no fault");
                disk
            });
        }
        check_serves_all("missing", || {
            let disk = MemDisk::new();
            indexed(&disk);
            disk.remove_file(&path).expect("exists");
            disk
        });
    }
}

#[test]
fn zero_padded_indexes_from_kafka_serve_every_record() {
    check_serves_all("zero padding", || {
        let disk = MemDisk::new();
        indexed(&disk);
        for path in index_files(&disk) {
            let len = disk.file_len(&path).expect("exists");
            let file = disk.open(&path, OpenMode::ReadWrite).expect("exists");
            file.truncate(len + 240).expect("no fault");
        }
        disk
    });
}

#[test]
fn sync_started_before_a_truncation_does_not_advance_the_recovery_point() {
    let mut log = new_log(&MemDisk::new(), 1 << 20);
    for _ in 0..5 {
        append(&mut log, 2, 0).expect("no fault");
    }
    let unsynced = log.prepare_sync().expect("not poisoned").expect("ten records");
    log.truncate_to(Offset::new(4)).expect("no fault");
    for _ in 0..5 {
        append(&mut log, 2, 1).expect("no fault");
    }
    log.complete_sync(unsynced.sync()).expect("it succeeded");
    assert_eq!(log.recovery_point(), Offset::ZERO);
}

#[test]
fn background_sync_makes_segments_epochs_and_directory_entries_durable() {
    let disk = MemDisk::new();
    let mut log = new_log(&disk, 300);
    for epoch in 0..12 {
        append(&mut log, 2, epoch).expect("no fault");
    }
    let unsynced = log.prepare_sync().expect("not poisoned").expect("some data");
    append(&mut log, 2, 12).expect("an append while the sync runs");
    log.complete_sync(unsynced.sync()).expect("no fault");
    assert_eq!(log.recovery_point(), Offset::new(24));
    let recovery_point = log.recovery_point();
    drop(log);
    disk.crash(Crash::Power);
    let mut log = reopen(&disk, 300, RecoveryParams { recovery_point, ..RecoveryParams::default() });
    assert_contains(&mut log, 0, 24);
    let mut ends = |epoch| log.end_offset_for_epoch(LeaderEpoch::new(epoch)).map(|(_, end)| end.get());
    assert_eq!([ends(0), ends(5), ends(11)], [Some(2), Some(12), Some(24)]);
}

#[test]
fn truncation_into_a_gap_ends_the_log_at_the_requested_offset() {
    let mut log = new_log(&MemDisk::new(), 1 << 20);
    append(&mut log, 2, 0).expect("no fault");
    let mut builder = BatchBuilder::new(Offset::new(50), LeaderEpoch::new(0));
    builder.push(&NewRecord { value: Some(b"50"), ..NewRecord::default() });
    let mut bytes = Vec::new();
    builder.finish(&mut bytes).expect("no codec");
    log.append_as_follower(&bytes, Timestamp::new(0)).expect("compaction leaves gaps");
    assert_eq!(log.end_offset(), Offset::new(51));
    log.truncate_to(Offset::new(20)).expect("no fault");
    assert_eq!(log.end_offset(), Offset::new(20));
    assert_eq!(read_all(&mut log, 0), [0, 1]);
}

#[test]
fn records_lost_between_segments_truncate_the_log() {
    let disk = MemDisk::new();
    let mut log = new_log(&disk, 300);
    (0..12).for_each(|_| append(&mut log, 2, 0).expect("no fault"));
    let base = log.segments[2].base_offset;
    // Simulate that the page cache wrote the later segments, but not the last batch of this one.
    let size = log.segments[1].size;
    let batch_len = batch(base.get() - 2, 2).len() as u64;
    log.segment_file(1).expect("exists").truncate(u64::from(size) - batch_len).expect("no fault");
    drop(log);
    let opened = Log::open(Arc::new(disk.clone()), DIR.into(), options(300), RecoveryParams::default());
    let (mut log, report) = opened.expect("opens");
    assert!(report.is_some_and(|report| report.reason.contains(&format!("starts at offset {base}"))));
    assert_contains(&mut log, 0, base.get() - 2);
}

#[test]
fn only_an_incomplete_final_batch_is_reported_as_torn() {
    let is_torn = |corruption: &dyn Fn(&MemDisk, &Path, u64)| {
        let disk = MemDisk::new();
        let mut log = new_log(&disk, 10_000);
        (0..3).for_each(|_| append(&mut log, 2, 0).expect("no fault"));
        let path = Path::new(DIR).join(file_name(Offset::ZERO, LOG_SUFFIX));
        corruption(&disk, &path, u64::from(log.segments[0].size));
        drop(log);
        let opened =
            Log::open(Arc::new(disk.clone()), DIR.into(), options(10_000), RecoveryParams::default());
        opened.expect("opens").1.expect("recovery truncated the log").is_torn
    };
    let truncate = |disk: &MemDisk, path: &Path, size: u64| {
        disk.open(path, OpenMode::ReadWrite).and_then(|file| file.truncate(size - 1)).expect("no fault");
    };
    let flip = |disk: &MemDisk, path: &Path, size: u64| disk.flip(path, size - 1, 1).expect("exists");
    assert!(is_torn(&truncate), "an incomplete write was never acknowledged");
    assert!(!is_torn(&flip), "a complete batch may have been acknowledged");
}

#[test]
fn batch_with_an_offset_past_the_log_end_is_reported_as_corrupt() {
    let disk = MemDisk::new();
    let mut log = new_log(&disk, 10_000);
    (0..3).for_each(|_| append(&mut log, 2, 0).expect("no fault"));
    let path = Path::new(DIR).join(file_name(Offset::ZERO, LOG_SUFFIX));
    // Reads of recent writes trust the page cache until the log has been idle.
    log.release();
    disk.flip(&path, 1, 1).expect("exists");
    let error =
        log.read(Offset::ZERO, 1_000, log.end_offset(), true).err().expect("the read fails").to_string();
    assert!(
        error.contains("the batch at position 0 has offset 281474976710656, but the log end offset is 6"),
        "{error}"
    );
}

#[test]
fn segment_rolls_when_its_index_is_full_or_it_is_too_old() {
    let disk = MemDisk::new();
    let full = LogConfig { index_bytes_max: 48, index_interval_bytes: 0, ..LogConfig::default() };
    let mut log = Log::create(Arc::new(disk.clone()), DIR.into(), full, None).expect("no fault");
    (0..12).for_each(|_| append(&mut log, 2, 0).expect("no fault"));
    assert!(log.segments.len() > 2);
    assert!(log.segments.iter().all(|segment| segment.index_bytes() <= 48));

    let disk = MemDisk::new();
    let old = LogConfig { segment_age: Duration::from_millis(10), ..LogConfig::default() };
    let mut log = Log::create(Arc::new(disk.clone()), DIR.into(), old.clone(), None).expect("no fault");
    (0..4).for_each(|_| append(&mut log, 2, 0).expect("no fault"));
    log.close().expect("no fault");
    drop(log);
    let params = RecoveryParams {
        clean_shutdown: true,
        recovery_point: Offset::new(8),
        start_offset: Offset::ZERO,
        ..RecoveryParams::default()
    };
    let mut log = Log::open(Arc::new(disk.clone()), DIR.into(), old, params).expect("opens").0;
    (0..4).for_each(|_| append(&mut log, 2, 0).expect("no fault"));
    assert_eq!(log.segments.len(), 2, "the segment's age survives a restart");
}

#[test]
fn a_segment_rolls_on_time_after_the_clock_is_set_back() {
    let options = LogConfig { segment_age: Duration::from_millis(10), ..LogConfig::default() };
    let mut log = Log::create(Arc::new(MemDisk::new()), DIR.into(), options, None).expect("no fault");
    for (now, segments) in [(1_000_000, 1), (100, 1), (110, 1), (111, 2)] {
        log.append_as_leader(&batch(0, 1), LeaderEpoch::new(0), Timestamp::new(now), &RULES)
            .expect("no fault");
        assert_eq!(log.segments.len(), segments, "at {now}");
    }
}

/// Without jitter, partitions that were created together would all roll at the same time.
#[test]
fn jitter_spreads_segment_rolls() {
    let (segment_age, segment_jitter) = (Duration::from_millis(1_000), Duration::from_millis(600));
    let options = LogConfig { segment_age, segment_jitter, ..LogConfig::default() };
    let ages = (0..20).map(|partition| {
        let dir = format!("/data/t-{partition}").into();
        let mut log = Log::create(Arc::new(MemDisk::new()), dir, options.clone(), None).expect("no fault");
        let mut append_at = |now: i64| {
            let now = Timestamp::new(now);
            log.append_as_leader(&batch(0, 1), LeaderEpoch::new(0), now, &RULES).expect("no fault");
            log.segments.len() > 1
        };
        append_at(0);
        (1..).find(|now| append_at(*now)).expect("the segment rolls eventually")
    });
    let ages: BTreeSet<i64> = ages.collect();
    assert!(ages.len() > 10 && ages.iter().all(|age| (400..=1_001).contains(age)), "{ages:?}");
}

#[test]
fn snapshot_above_the_log_end_is_removed() {
    let disk = MemDisk::new();
    drop(four_batches(&disk));
    for offset in [3, 6, 12, 13, 400] {
        let path = Path::new(DIR).join(format!("{offset:020}.snapshot"));
        let file = disk.open(&path, OpenMode::ReadWrite).expect("no fault");
        file.write_at(&ProducerStateManager::default().encode(), 0).expect("no fault");
    }
    reopen(&disk, 1 << 20, RecoveryParams::default());
    let names = disk.list(Path::new(DIR)).expect("no fault").into_iter().map(|entry| entry.name);
    let remaining: Vec<_> = names.filter(|name| name.ends_with(".snapshot")).collect();
    assert_eq!(remaining, ["00000000000000000012.snapshot"]);
}

/// Calls every mutating operation, ignoring errors.
fn run_all_operations(log: &mut Log) {
    for round in 0..4 {
        (0..5).for_each(|_| drop(append(log, 2, round)));
        let _ = log.flush();
        let _ = log.truncate_to(Offset::new(log.end_offset().get() - 3));
        let _ = append(log, 2, round);
        let _ = log.advance_start_offset(Offset::new(log.start_offset().get() + 4), &erase());
        let _ = log.delete_old_segments(
            &RetentionLimits { bytes: Some(300), age: None },
            Timestamp::new(0),
            log.end_offset(),
            &erase(),
        );
        let _ = log.find_max_timestamp();
        if round == 2 {
            let _ = log.truncate_fully_and_start_at(log.end_offset().plus(10));
        }
    }
    let _ = log.close();
}

#[test]
fn io_error_at_any_step_leaves_a_log_that_reopens() {
    for step in 0.. {
        let disk = MemDisk::new();
        let mut log = new_log(&disk, 300);
        let started = disk.operations();
        disk.fail_after(step);
        run_all_operations(&mut log);
        let operations = disk.operations() - started;
        let point = log.recovery_point();
        drop(log);
        disk.crash(Crash::Power);
        let disk: Arc<dyn Disk> = Arc::new(disk);
        let params = RecoveryParams { recovery_point: point, ..RecoveryParams::default() };
        if let Ok((mut log, _)) = Log::open(disk.clone(), DIR.into(), options(300), params) {
            assert!(
                log.end_offset() >= point,
                "step {step}: {point} was durable, but the log ends at {}",
                log.end_offset()
            );
            let (start, end) = (log.start_offset().get(), log.end_offset().get());
            assert_contains(&mut log, start, end);
        } else {
            assert!(!disk.exists(Path::new(DIR)).expect("no fault"), "step {step}: the log cannot be opened");
        }
        if step > operations {
            return;
        }
    }
}

#[test]
fn idle_log_uses_less_than_1_kib() {
    let size = size_of::<Log>() + size_of::<crate::segment::LogSegment>() + DIR.len();
    assert!(size < 1_024, "{size} bytes");
}

/// A power loss that preserves all directory changes and the first `keep` bytes of each write.
struct TornWrites {
    keep: usize,
}

impl PowerLossModel for TornWrites {
    fn surviving_bytes(&mut self, len: usize, _later: usize) -> usize {
        self.keep.min(len)
    }

    fn resize_survives(&mut self) -> bool {
        true
    }

    fn surviving_dir_changes(&mut self, changes: usize) -> usize {
        changes
    }
}

#[test]
fn unsynced_records_never_survive_without_their_topic_id() {
    let mut survived = 0;
    for (keep, changes) in (0..200).step_by(7).flat_map(|keep| (0..12).map(move |changes| (keep, changes))) {
        let disk = MemDisk::new();
        let mut log = new_log(&disk, 1 << 20);
        disk.stop_after(changes);
        let _ = append(&mut log, 2, 0);
        drop(log);
        disk.lose_power(&mut TornWrites { keep });
        disk.crash(Crash::Process);
        let log = reopen(&disk, 1 << 20, RecoveryParams::default());
        if log.end_offset() > Offset::ZERO {
            assert_eq!(log.topic_id(), Some(topic_id()), "{keep} bytes after {changes} changes");
            survived += 1;
        }
    }
    assert!(survived > 0, "no records survived, so nothing was tested");
}

#[test]
fn topic_id_is_durable_before_the_first_record_and_after_close() {
    for appends in [true, false] {
        let disk = MemDisk::new();
        let mut log = new_log(&disk, 1 << 20);
        if appends {
            append(&mut log, 2, 0).expect("no fault");
        } else {
            log.close().expect("no fault");
        }
        drop(log);
        disk.crash(Crash::Power);
        let log = reopen(&disk, 1 << 20, RecoveryParams::default());
        assert_eq!(log.topic_id(), Some(topic_id()), "appends: {appends}");
    }
}

/// Appends and syncs a new segment in a log that was truncated to four records, and checks that a power loss
/// does not undo the truncation.
fn check_truncation_is_durable(disk: &MemDisk, mut log: Log) {
    log.set_config(options(1));
    append(&mut log, 3, 9).expect("no fault");
    log.flush().expect("no fault");
    assert_eq!((log.recovery_point(), log.segment_count()), (Offset::new(7), 2));
    drop(log);
    let logs = || disk.files().into_iter().filter(|(path, _)| path.extension().is_some_and(|it| it == "log"));
    let before: Vec<_> = logs().collect();
    disk.crash(Crash::Power);
    assert_eq!(logs().collect::<Vec<_>>(), before, "the truncated records reappeared");
}

#[test]
fn truncation_survives_a_power_loss_after_the_next_segment_is_synced() {
    let disk = MemDisk::new();
    let mut log = new_log(&disk, 1 << 20);
    for round in 0..4 {
        append(&mut log, 2, round).expect("no fault");
    }
    log.flush().expect("no fault");
    log.truncate_to(Offset::new(4)).expect("no fault");
    check_truncation_is_durable(&disk, log);
}

#[test]
fn recovery_truncation_survives_a_power_loss_after_the_next_segment_is_synced() {
    let disk = MemDisk::new();
    let mut log = new_log(&disk, 1 << 20);
    for round in 0..2 {
        append(&mut log, 2, round).expect("no fault");
    }
    log.flush().expect("no fault");
    drop(log);
    let path = Path::new(DIR).join(file_name(Offset::ZERO, LOG_SUFFIX));
    let file = disk.open(&path, OpenMode::ReadWrite).expect("it exists");
    file.write_at(&[0; 100], file.len().expect("no fault")).expect("no fault");
    file.sync().expect("no fault");
    let params = RecoveryParams { recovery_point: Offset::new(4), ..RecoveryParams::default() };
    check_truncation_is_durable(&disk, reopen(&disk, 1 << 20, params));
}
