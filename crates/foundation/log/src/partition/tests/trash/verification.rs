//! Tests the verification of entries.

use disk::{Disk, MemDisk};
use model::{Offset, TrashCause};

use super::{
    DIR, append, because, last_entry, log_with_trash, open_at, open_trash, partition, read, write_log,
};
use crate::ClosedLog;
use crate::dirs::log_dir::TRASH_ENTRY_FILE;
use crate::segment::file_name;
use crate::trash::{Trash, Verification};

/// Verifies the last entry of `trash`.
pub(super) fn is_corrupt(trash: &Trash, tail_bytes: u64) -> bool {
    let mut verification = Verification::new(last_entry(trash), None, tail_bytes);
    while verification.remaining_bytes() > 0 {
        trash.verify_next(&mut verification).expect("no fault");
    }
    last_entry(trash).is_corrupt.expect("it is verified")
}

#[test]
fn a_changed_byte_is_found_in_the_requested_part_and_after_the_recovery_point() {
    for (recovery_point, tail_bytes, first_verified) in [(6, u64::MAX, 0), (6, 0, 4), (3, 0, 2)] {
        let disk = write_log(|_| ());
        let (mut log, trash) = open_at(&disk, 0).expect("no fault");
        log.recovery_point = Offset::new(recovery_point);
        let log = ClosedLog::Open(Box::new(log), Offset::new(6));
        trash.dispose_log(&partition("t"), log, &because(TrashCause::TopicDeleted)).expect("no fault");
        for base in [0, 2, 4] {
            let file = last_entry(&trash).path.join(file_name(Offset::new(base), ".log"));
            for position in 0..disk.file_len(&file).expect("it exists") {
                for expected in [base >= first_verified, false] {
                    disk.flip(&file, position, 0x10).expect("no fault");
                    assert_eq!(is_corrupt(&trash, tail_bytes), expected, "segment {base}, byte {position}");
                }
            }
        }
    }
}

#[test]
fn an_entry_without_an_intact_description_is_held_with_the_offsets_of_its_segments() {
    let disk = write_log(|_| ());
    let (log, trash) = open_at(&disk, 0).expect("no fault");
    let log = ClosedLog::Open(Box::new(log), Offset::new(6));
    trash.dispose_log(&partition("t"), log, &because(TrashCause::TopicDeleted)).expect("no fault");
    let file = last_entry(&trash).path.join(TRASH_ENTRY_FILE);
    let text = String::from_utf8_lossy(&read(&disk, &file)).replace("start_offset=0", "start_offset=4");
    disk::write_atomically(&disk, &file, text.as_bytes()).expect("no fault");
    let entry = last_entry(&open_trash(&disk));
    assert_eq!((entry.reason.cause, entry.start.get(), entry.end.get()), (TrashCause::Stray, 0, 6));
}

#[test]
fn a_changed_byte_in_the_description_changes_no_entry() {
    let disk = write_log(|_| ());
    let (mut log, trash) = open_at(&disk, 0).expect("no fault");
    log.advance_start_offset(Offset::new(3), &because(TrashCause::RecordsDeleted)).expect("no fault");
    let file = last_entry(&trash).path.join(TRASH_ENTRY_FILE);
    for position in 0..disk.file_len(&file).expect("it exists") {
        let damaged = disk.deep_copy();
        damaged.flip(&file, position, 0x01).expect("no fault");
        let entry = last_entry(&open_trash(&damaged));
        let found = (entry.reason.cause, entry.start.get(), entry.end.get(), entry.topic_id);
        assert_eq!(found, (TrashCause::RecordsDeleted, 0, 3, log.topic_id()), "byte {position}");
    }
}

#[test]
fn a_log_with_an_invalid_topic_id_is_corrupt() {
    let disk = write_log(|_| ());
    let (log, trash) = open_at(&disk, 0).expect("no fault");
    let log = ClosedLog::Open(Box::new(log), Offset::new(6));
    trash.dispose_log(&partition("t"), log, &because(TrashCause::TopicDeleted)).expect("no fault");
    assert!(!is_corrupt(&trash, 0));
    disk.flip(&last_entry(&trash).path.join(crate::partition_metadata::FILE_NAME), 25, 0x80)
        .expect("no fault");
    assert!(is_corrupt(&trash, 0));
}

#[test]
fn a_verification_takes_short_steps_and_follows_a_segment_that_leaves_the_log() {
    let (mut log, trash) = log_with_trash(&MemDisk::new(), 69 * 400);
    (0..500).for_each(|_| append(&mut log, 1, 0).expect("no fault"));
    let deleted = because(TrashCause::RecordsDeleted);
    log.advance_start_offset(Offset::new(300), &deleted).expect("no fault");
    let mut verification = Verification::new(last_entry(&trash), Some(DIR.into()), u64::MAX);
    // The first step lists the segments.
    (0..2).for_each(|_| trash.verify_next(&mut verification).expect("no fault"));
    assert!(verification.remaining_bytes() > 0);

    log.advance_start_offset(Offset::new(450), &deleted).expect("no fault");
    log.delete_segments_below_start().expect("no fault");
    while verification.remaining_bytes() > 0 {
        trash.verify_next(&mut verification).expect("no fault");
    }
    assert_eq!(trash.entries(|it| it.start == Offset::ZERO)[0].is_corrupt, Some(false));
}
