//! Tests that a restore in place accepts the gaps of compaction, and no others.

use std::path::PathBuf;
use std::sync::Arc;

use disk::{Disk, MemDisk, OpenMode, write_atomically};
use model::{Offset, TrashCause};

use super::{because, last_entry, open_at, open_trash, partition, path, read, write_log};
use crate::dirs::log_dir::TRASH_ENTRY_FILE;
use crate::partition::tests::{DIR, append, options, topic_id};
use crate::partition::{Log, RecoveryParams};
use crate::segment::file_name;
use crate::trash::{LogTrash, Trash};

/// Opens a log whose segment 2 was compacted to `len` bytes.
fn open_compacted(len: u64) -> (Log, Arc<Trash>) {
    let disk = write_log(|disk| {
        disk.open(&path(2, ".log"), OpenMode::ReadWrite).and_then(|it| it.truncate(len)).expect("no fault");
    });
    let trash = open_trash(&disk);
    let params =
        RecoveryParams { recovery_point: Offset::new(6), first_dirty: Offset::new(4), ..Default::default() };
    let own = LogTrash::new(trash.clone(), partition("t"));
    (Log::open_with(Arc::new(disk), DIR.into(), options(150), params, own).expect("no fault").0, trash)
}

fn delete_below(log: &mut Log, starts: &[i64]) {
    for start in starts {
        log.advance_start_offset(Offset::new(*start), &because(TrashCause::RecordsDeleted))
            .expect("no fault");
    }
}

fn rewrite_as_release_0_4(disk: &MemDisk, trash: &Trash) {
    for entry in trash.entries(|_| true) {
        let file = entry.path.join(TRASH_ENTRY_FILE);
        let text = String::from_utf8(read(disk, &file)).expect("it is text");
        let old: String = text.split_inclusive('\n').filter(|it| !it.starts_with("next_bases=")).collect();
        write_atomically(disk, &file, old.as_bytes()).expect("no fault");
    }
}

#[test]
fn segments_whose_last_records_were_compacted_return_in_place() {
    for (len, starts) in [(69, vec![4]), (0, vec![4]), (0, vec![2, 4])] {
        let ((mut log, trash), start) = (open_compacted(len), Offset::new(4));
        delete_below(&mut log, &starts);
        assert!(!trash.entries(|_| true).iter().any(|it| trash.is_damaged(it)));
        assert_eq!(trash.contiguous_start(&partition("t"), topic_id(), start, start), Offset::ZERO);
        log.restore_start(Offset::ZERO).expect("no fault");
        assert_eq!(log.base_offsets().map(Offset::get).collect::<Vec<_>>(), [0, 2, 4]);
    }
}

#[test]
fn entries_of_release_0_4_return_in_place_up_to_a_lost_segment() {
    // The segments 0 and 2 are in two entries, and the last deleted record is in the log's segment 4.
    for (lost, expected) in [(None, 0), (Some(2), 4), (Some(4), 5)] {
        let disk = write_log(|_| ());
        let (mut log, trash) = open_at(&disk, 0).expect("no fault");
        delete_below(&mut log, &[2, 5]);
        log.close().expect("no fault");
        rewrite_as_release_0_4(&disk, &trash);
        if let Some(base) = lost {
            let name = file_name(Offset::new(base), ".log");
            let (file, _) = disk.files().into_iter().find(|it| it.0.ends_with(&name)).expect("it exists");
            disk.remove_file(&file).expect("no fault");
        }
        let (mut log, _) = open_at(&disk, 5).expect("no fault");
        append(&mut log, 1, 2).expect("no fault");
        log.restore_start(Offset::ZERO).expect("no fault");
        assert_eq!(log.start_offset().get(), expected);
    }
}

#[test]
fn segments_before_lost_records_do_not_return_in_place() {
    // The entry has the segments 0 and 2, and its last record is in the log's segment 4.
    for (base, remaining_bytes, expected) in [(4, None, 5), (2, None, 4), (2, Some(69), 4)] {
        let (disk, start) = (write_log(|_| ()), Offset::new(5));
        let (mut log, trash) = open_at(&disk, 0).expect("no fault");
        log.advance_start_offset(start, &because(TrashCause::RecordsDeleted)).expect("no fault");
        log.close().expect("no fault");
        let dir = if base == 4 { PathBuf::from(DIR) } else { last_entry(&trash).path };
        let file = dir.join(file_name(Offset::new(base), ".log"));
        let damaged = match remaining_bytes {
            Some(len) => disk.open(&file, OpenMode::ReadWrite).and_then(|it| it.truncate(len)),
            None => disk.remove_file(&file),
        };
        damaged.expect("it exists");
        let (mut log, trash) = open_at(&disk, 5).expect("no fault");
        append(&mut log, 1, 2).expect("no fault");
        let first = log.base_offsets().next().expect("a segment");
        assert_eq!(trash.contiguous_start(&partition("t"), topic_id(), first, start).get(), expected);
        log.restore_start(Offset::ZERO).expect("no fault");
        assert_eq!(log.start_offset().get(), expected);
    }
}
