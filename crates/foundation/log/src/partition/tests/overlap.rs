//! Tests for a truncation that did not reach the disk, so that the truncated records overlap their
//! replacements.

use disk::{OpenMode, PowerLossModel};

use super::*;
use crate::segment::{LOG_SUFFIX, file_name};

/// A power loss that preserves all writes and directory changes, but no unsynced change of length.
struct LoseResizes;

impl PowerLossModel for LoseResizes {
    fn surviving_bytes(&mut self, len: usize, _later: usize) -> usize {
        len
    }

    fn surviving_dir_changes(&mut self, changes: usize) -> usize {
        changes
    }
}

/// Returns the base offset and the epoch of each batch.
fn batches(log: &mut Log) -> Vec<(i64, i32)> {
    let mut result = Vec::new();
    let mut next = log.start_offset();
    while let Some(slice) = log.read(next, 1, log.end_offset(), true).expect("in range") {
        let bytes = slice.read().expect("no fault");
        for batch in Batches::new(&bytes) {
            let header = batch.expect("complete batches only").header;
            result.push((header.base_offset.get(), header.leader_epoch.get()));
            next = header.next_offset();
        }
    }
    result
}

/// Writes four batches of two records in epoch 3, truncates the last two, and appends a new segment in
/// `epoch`. Returns the first segment's contents before the truncation.
fn truncate_and_append(disk: &MemDisk, epoch: i32) -> Vec<u8> {
    let mut log = new_log(disk, 1 << 20);
    for _ in 0..4 {
        append(&mut log, 2, 3).expect("no fault");
    }
    let before = disk::read_file(disk, &first_segment(), 1 << 20).expect("it exists");
    log.truncate_to(Offset::new(4)).expect("no fault");
    log.set_config(options(1));
    append(&mut log, 3, epoch).expect("no fault");
    assert_eq!(log.segment_count(), 2);
    before
}

fn first_segment() -> PathBuf {
    Path::new(DIR).join(file_name(Offset::ZERO, LOG_SUFFIX))
}

#[test]
fn truncation_is_durable_before_new_records_are_written() {
    let disk = MemDisk::new();
    truncate_and_append(&disk, 9);
    disk.lose_power(&mut LoseResizes);
    disk.crash(Crash::Process);
    let mut log = reopen(&disk, 1 << 20, RecoveryParams::default());
    assert_eq!(log.take_repairs(), Vec::<String>::new());
    assert_eq!(batches(&mut log), [(0, 3), (2, 3), (4, 9)]);
}

#[test]
fn segment_removed_by_truncation_does_not_reappear() {
    let disk = MemDisk::new();
    let mut log = new_log(&disk, 1);
    for _ in 0..4 {
        append(&mut log, 2, 3).expect("no fault");
    }
    log.flush().expect("no fault");
    log.truncate_to(Offset::new(4)).expect("no fault");
    disk.crash(Crash::Power);
    assert_eq!(reopen(&disk, 1, RecoveryParams::default()).end_offset(), Offset::new(4));
}

/// Restores the first segment to its state before the truncation, and checks the result of recovery.
fn check_lost_truncation(epoch: i32, expected: &[(i64, i32)]) {
    let disk = MemDisk::new();
    let before = truncate_and_append(&disk, epoch);
    let file = disk.open(&first_segment(), OpenMode::ReadWrite).expect("it exists");
    file.write_at(&before, 0).expect("no fault");
    for _ in 0..2 {
        let mut log = reopen(&disk, 1 << 20, RecoveryParams::default());
        assert_eq!(batches(&mut log), expected);
    }
}

#[test]
fn overlap_is_resolved_in_favor_of_the_later_epoch() {
    check_lost_truncation(9, &[(0, 3), (2, 3), (4, 9)]);
    check_lost_truncation(3, &[(0, 3), (2, 3), (4, 3)]);
    check_lost_truncation(2, &[(0, 3), (2, 3)]);
}
