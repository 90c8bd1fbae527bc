//! Unusual base offsets from a leader or a disk, which must not reach an assertion.

use super::*;
use crate::segment::{LOG_SUFFIX, file_name};

/// Too far from offset 0 for an index entry.
const FAR: i64 = 1 << 32;

/// Appends one record at `offset`, as fetched from a leader that compacted the earlier ones.
fn replicate(log: &mut Log, offset: i64) -> Result<(), AppendError> {
    let mut bytes = batch(offset, 1);
    bytes[..8].copy_from_slice(&offset.to_be_bytes());
    log.append_as_follower(&bytes, Timestamp::new(0)).map(drop)
}

#[test]
fn new_follower_keeps_its_start_offset_before_a_large_gap() {
    let disk = MemDisk::new();
    let mut log = new_log(&disk, 300);
    replicate(&mut log, FAR).expect("no fault");
    assert_eq!(read_all(&mut log, 0), [FAR]);
    log.close().expect("no fault");
    let mut log = reopen(&disk, 300, RecoveryParams { clean_shutdown: true, ..RecoveryParams::default() });
    assert_eq!(read_all(&mut log, 0), [FAR]);
}

#[test]
fn append_after_a_large_gap_is_retried_after_a_full_disk() {
    for free_bytes in 0..200 {
        let disk = MemDisk::new();
        let mut log = new_log(&disk, 300);
        replicate(&mut log, 0).expect("no fault");
        disk.set_capacity(Some(disk.used_bytes() + free_bytes));
        let result = replicate(&mut log, FAR);
        disk.set_capacity(None);
        log.flush().expect("no fault");
        result.or_else(|_| replicate(&mut log, FAR)).expect("no fault");
        assert_eq!(read_all(&mut log, 0), [0, FAR], "{free_bytes} bytes free");
    }
}

#[test]
fn truncation_into_a_batch_that_starts_below_its_segment_records_damage() {
    let disk = MemDisk::new();
    let mut log = new_log(&disk, 100);
    for _ in 0..3 {
        append(&mut log, 10, 0).expect("no fault");
    }
    // The base offset 10 becomes 8.
    disk.flip(&Path::new(DIR).join(file_name(Offset::new(10), LOG_SUFFIX)), 7, 2).expect("it exists");
    log.truncate_to(Offset::new(12)).expect("no other fault");
    assert!(matches!(&log.damage()[..], [it] if it.offsets == (Offset::new(10)..Offset::new(12))));
}
