//! Tests of what a quorum recovery needs from logs: their ends, and the records that followers truncate after it.

use disk::{Disk, MemDisk, OpenMode};
use model::recovery::PARTITION_EPOCH_GAP;
use model::{LeaderEpoch, Offset};

use super::{append, new_log};
use crate::LogEnd;

fn end(epoch: i32, offset: i64) -> LogEnd {
    LogEnd { epoch: Some(LeaderEpoch::new(epoch)), offset: Offset::new(offset) }
}

#[test]
fn log_end_is_found_from_any_recovery_point_without_a_write() {
    let disk = MemDisk::new();
    let mut log = new_log(&disk, 1_000);
    (0..40).for_each(|number| append(&mut log, 3, number / 10).expect("appends"));
    let writes = disk.operations();
    for synced in 0..=130 {
        assert_eq!(
            LogEnd::read(&disk, log.dir(), Offset::new(synced)).expect("reads"),
            end(3, 120),
            "{synced}"
        );
    }
    assert_eq!(disk.operations(), writes);
}

#[test]
fn log_end_excludes_a_corrupt_batch_above_the_recovery_point() {
    let disk = MemDisk::new();
    let mut log = new_log(&disk, 1 << 20);
    (0..4).for_each(|epoch| append(&mut log, 3, epoch).expect("appends"));
    let path = log.dir().join("00000000000000000000.log");
    let len = disk.file_len(&path).expect("exists");
    disk.flip(&path, len - 1, 1).expect("exists");
    assert_eq!(LogEnd::read(&disk, log.dir(), Offset::ZERO).expect("reads").offset, Offset::new(9));
    disk.open(&path, OpenMode::WriteExisting).and_then(|file| file.truncate(len * 3 / 8)).expect("exists");
    assert_eq!(LogEnd::read(&disk, log.dir(), Offset::ZERO).expect("reads").offset, Offset::new(3));
}

#[test]
fn only_a_truncation_across_a_quorum_recovery_moves_records_to_the_trash() {
    for (leader_epoch, files) in [(8, 0), (7 + PARTITION_EPOCH_GAP, 1)] {
        let disk = MemDisk::new();
        let (mut log, trash) = super::trash::log_with_trash(&disk, 1 << 20);
        (0..4).for_each(|_| append(&mut log, 3, 7).expect("appends"));
        log.become_follower(LeaderEpoch::new(leader_epoch), None).expect("follows");
        log.truncate_to(Offset::new(6)).expect("truncates");
        // The log has caught up with the recovery, so the next truncation is an ordinary one.
        append(&mut log, 3, leader_epoch).expect("appends");
        log.truncate_to(Offset::new(6)).expect("truncates");
        assert_eq!(trash.entries(|_| true).len(), files);
    }
}
