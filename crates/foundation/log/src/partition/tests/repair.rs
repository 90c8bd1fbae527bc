//! Tests for rebuilding corrupt checkpoints and snapshots, and for gaps between segments.

use disk::{OpenMode, read_file};

use super::*;
use crate::epochs::FILE_NAME as EPOCHS;

/// Writes a log with four leader epochs in several segments, and a producer snapshot at the end.
fn log_with_four_epochs() -> MemDisk {
    let disk = MemDisk::new();
    let mut log = new_log(&disk, 300);
    for epoch in [0, 2, 3, 7] {
        log.begin_epoch(LeaderEpoch::new(epoch));
        (0..4).for_each(|_| append(&mut log, 3, epoch).expect("no fault"));
    }
    let producer = BatchProducer { id: ProducerId::new(7), epoch: ProducerEpoch::new(0), base_sequence: 0 };
    let bytes = producer_batch(log.end_offset().get(), 1, Some(producer));
    let appended = log.append_as_leader(&bytes, LeaderEpoch::new(7), Timestamp::new(0), &RULES);
    appended.expect("no fault");
    log.close().expect("no fault");
    disk
}

const END: i64 = 49;

/// Returns the end offset of each epoch.
fn ends(log: &mut Log) -> Vec<Option<(i32, i64)>> {
    let mut end = |epoch| {
        log.end_offset_for_epoch(LeaderEpoch::new(epoch)).map(|(epoch, end)| (epoch.get(), end.get()))
    };
    (0..9).map(&mut end).collect()
}

fn replace(disk: &MemDisk, path: &Path, bytes: &[u8]) {
    let file = disk.open(path, OpenMode::ReadWrite).expect("no fault");
    file.truncate(0).and_then(|()| file.write_at(bytes, 0)).expect("no fault");
}

/// Replaces one file's contents and opens the log after a clean and an unclean shutdown. Returns each log
/// with its repairs.
fn open_with(name: &str, bytes: &[u8]) -> Vec<(Log, Vec<String>)> {
    let opened = [true, false].map(|is_clean| {
        let disk = log_with_four_epochs();
        replace(&disk, &Path::new(DIR).join(name), bytes);
        let recovery_point = Offset::new(END);
        let mut log = reopen(
            &disk,
            300,
            RecoveryParams { clean_shutdown: is_clean, recovery_point, ..RecoveryParams::default() },
        );
        assert_contains(&mut log, 0, END);
        let before = ends(&mut log);
        let repairs = log.take_repairs();
        log.flush().expect("no fault");
        let mut reopened = reopen(
            &disk,
            300,
            RecoveryParams { clean_shutdown: is_clean, recovery_point, ..RecoveryParams::default() },
        );
        assert_eq!(before, ends(&mut reopened));
        (log, repairs)
    });
    opened.into()
}

fn content(name: &str) -> Vec<u8> {
    read_file(&log_with_four_epochs(), &Path::new(DIR).join(name), 1_000).expect("it exists")
}

#[test]
fn corrupt_epoch_checkpoint_is_rebuilt_from_the_batches() {
    let original = content(EPOCHS);
    assert_eq!(String::from_utf8_lossy(&original), "0\n4\n0 0\n2 12\n3 24\n7 36\n");
    let expected = ends(&mut open_with(EPOCHS, &original)[0].0);
    assert_eq!(expected[5], Some((3, 36)));
    let check = |bytes: &[u8], expect_repair: bool| {
        let text = String::from_utf8_lossy(bytes);
        for (mut log, messages) in open_with(EPOCHS, bytes) {
            assert_eq!(ends(&mut log), expected, "{text:?}: {messages:?}");
            assert!(messages.iter().all(|messages| messages.contains(EPOCHS)), "{messages:?}");
            assert!(!messages.is_empty() || !expect_repair, "{text:?} was accepted");
        }
    };
    (0..original.len()).for_each(|len| check(&original[..len], true));
    for (at, bit) in (0..original.len()).flat_map(|at| (0..8).map(move |bit| (at, bit))) {
        let mut flipped = original.clone();
        flipped[at] ^= 1 << bit;
        // A flip that only moves the start of the first epoch is harmless and may go unreported.
        check(&flipped, false);
    }
    for text in ["what is this", "0\n2\n3 0\n2 12\n", "0\n1\n3 -4\n", "0\n1\n7 0\n", "0\n2\n0 0\n7 12\n"] {
        check(text.as_bytes(), true);
    }
}

#[test]
fn corrupt_producer_snapshot_is_reported_and_removed() {
    let name = format!("{END:020}.snapshot");
    let original = content(&name);
    for at in (0..original.len()).step_by(5) {
        let mut flipped = original.clone();
        flipped[at] ^= 1;
        let opened = open_with(&name, &flipped);
        let (clean, messages) = &opened[0];
        assert!(messages.len() == 1 && messages[0].contains(&name), "flipped at {at}: {messages:?}");
        // After a crash, the state is rebuilt from the batches anyway.
        let (killed, messages) = &opened[1];
        assert!(messages.is_empty(), "{messages:?}");
        assert!([clean, killed].iter().all(|log| log.producers().states().count() == 1));
    }
}

/// Writes two segments: the first ends at offset 4 and the second starts at 10.
fn with_a_gap(is_compacted: bool) -> MemDisk {
    let disk = MemDisk::new();
    let mut log = new_log(&disk, 10_000);
    append(&mut log, 4, 0).expect("no fault");
    if is_compacted {
        let path = Path::new(DIR).join("00000000000000000000.log");
        let mut bytes = read_file(&disk, &path, 1_000).expect("it exists");
        // Simulate that the cleaner removed a last record at offset 4 and kept the last offset delta.
        bytes[26] += 1;
        let crc = crc32c::crc32c(&bytes[21..]);
        bytes[17..21].copy_from_slice(&crc.to_be_bytes());
        replace(&disk, &path, &bytes);
    }
    log.roll(Offset::new(10)).expect("no fault");
    let file = disk.open(&Path::new(DIR).join("00000000000000000010.log"), OpenMode::ReadWrite);
    let mut bytes = batch(10, 3);
    records::batch::patch::set_offset_and_epoch(&mut bytes, Offset::new(10), LeaderEpoch::new(0));
    file.expect("created").write_at(&bytes, 0).expect("no fault");
    disk
}

#[test]
fn gap_between_segments_is_kept_unless_records_may_have_been_lost() {
    let check = |is_compacted, params: RecoveryParams, end: i64| {
        let log = reopen(&with_a_gap(is_compacted), 10_000, params);
        assert_eq!(log.end_offset(), Offset::new(end), "compacted: {is_compacted}, {params:?}");
    };
    let at = Offset::new;
    check(false, RecoveryParams::default(), 4);
    check(false, RecoveryParams { recovery_point: at(4), ..RecoveryParams::default() }, 4);
    check(false, RecoveryParams { first_dirty: at(9), ..RecoveryParams::default() }, 4);
    check(false, RecoveryParams { first_dirty: at(10), ..RecoveryParams::default() }, 13);
    check(false, RecoveryParams { recovery_point: at(10), ..RecoveryParams::default() }, 13);
    check(false, RecoveryParams { clean_shutdown: true, ..RecoveryParams::default() }, 13);
    check(true, RecoveryParams::default(), 13);
}

#[test]
fn suspect_gap_is_kept_by_a_leader_and_truncated_by_a_follower() {
    let check = |params: RecoveryParams, action: fn(&mut Log), verified_end: i64, end: i64| {
        let mut log = reopen(&with_a_gap(true), 10_000, params);
        action(&mut log);
        assert_eq!(
            (log.trusted_end_offset().get(), log.end_offset().get()),
            (verified_end, end),
            "{params:?}"
        );
        assert!(log.recovery_point() <= log.trusted_end_offset(), "{params:?}");
    };
    let synced =
        |offset: i64| RecoveryParams { recovery_point: Offset::new(offset), ..RecoveryParams::default() };
    check(synced(9), |_| {}, 5, 13);
    check(synced(9), |log| log.truncate_suspect().expect("no fault"), 5, 5);
    check(synced(9), |log| log.begin_epoch(LeaderEpoch::new(1)), 13, 13);
    check(synced(10), |_| {}, 13, 13);
    check(RecoveryParams { start_offset: Offset::new(7), ..synced(5) }, |_| {}, 7, 13);
    check(RecoveryParams { start_offset: Offset::new(10), ..synced(5) }, |_| {}, 13, 13);
}
