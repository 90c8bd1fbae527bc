//! Tests that each compaction pass gets the full retention of the trash, without a copy of its own.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use model::{Offset, Timestamp, TrashCause, Uuid};

use super::{LOG_DIR, because, open_at, partition, write_log};
use crate::testing::erase;
use crate::trash::{LogTrash, Trash, TrashContext};

/// Runs passes of `(time, start, end, is_protected)` over one segment each, with a retention of 100 ms and a restart before
/// each. Returns the start, end and time of the entries.
fn entries_after(passes: &[(i64, i64, i64, bool)]) -> Vec<(i64, i64, i64)> {
    let disk = write_log(|_| ());
    let (log, mut trash) = open_at(&disk, 0).expect("no fault");
    for &(time, start, end, is_protected) in passes {
        let context =
            TrashContext::new(Arc::new(disk.clone()), vec![LOG_DIR.into()], move || Timestamp::new(time), 0);
        context.update(Duration::from_millis(100), 0);
        trash = Trash::open(context, Path::new(LOG_DIR), Uuid::from_u128(5));
        let own = LogTrash::new(trash.clone(), partition("t"));
        let removed = log.removed(Offset::new(start), Offset::new(end), None);
        let decided = if is_protected { because(TrashCause::CompactionChanged) } else { erase() };
        // A routine pass merges two segments.
        let first = usize::try_from(start / 2).expect("not negative");
        let segments = &log.segments[first..=first + usize::from(!is_protected)];
        own.clear_compacted(&removed, segments, &own.disposal_of_merged(&removed, &decided))
            .expect("no fault");
    }
    let mut entries: Vec<_> =
        trash.entries(|_| true).iter().map(|it| (it.start.get(), it.end.get(), it.time.get())).collect();
    entries.sort_unstable();
    entries
}

#[test]
fn passes_renew_an_entry_for_one_period_and_then_start_another() {
    let passes = [1, 99, 101].map(|time| (time, 0, 2, true));
    assert_eq!(entries_after(&passes), [(0, 2, 99), (0, 2, 101)]);
}

#[test]
fn a_merged_segment_needs_entries_for_all_of_its_offsets() {
    let after_pass_at =
        |time| entries_after(&[(1, 4, 6, true), (50, 0, 2, true), (51, 2, 4, true), (time, 0, 6, true)]);
    assert_eq!(after_pass_at(60), [(0, 4, 60), (4, 6, 60)]);
    assert_eq!(after_pass_at(110), [(0, 4, 110), (0, 6, 110), (4, 6, 1)]);
}

#[test]
fn a_routine_merge_causes_no_second_copy() {
    assert_eq!(entries_after(&[(1, 0, 2, true), (2, 0, 4, false), (3, 0, 4, true)]), [(0, 4, 3)]);
    assert_eq!(entries_after(&[(1, 0, 2, true), (101, 0, 4, false)]), [(0, 2, 1)]);
}
