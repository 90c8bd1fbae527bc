//! Tests the verification of entries.

use disk::Disk;
use model::{Offset, TrashCause};

use super::{because, last_entry, open_at, open_trash, partition, read, write_log};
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
fn an_entry_with_a_changed_description_is_held_with_the_offsets_of_its_segments() {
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
