//! Tests for the fast path that serves recent writes without searching the file.

use disk::MemDisk;
use model::Offset;

use super::{append, new_log};
use crate::partition::Log;

/// Asserts that every read returns the same with and without the fast path.
#[track_caller]
fn check(log: &mut Log) {
    let end = log.end_offset().get();
    for (from, upper) in (0..=end).flat_map(|from| (from..=end).map(move |upper| (from, upper))) {
        for (max_bytes, at_least_one) in [(1 << 20, false), (100, false), (10, false), (10, true)] {
            let read = |log: &mut Log| {
                let slice = log.read(Offset::new(from), max_bytes, Offset::new(upper), at_least_one);
                slice.expect("in range").map(|it| (it.position, it.len, it.has_more, it.end_offset))
            };
            let fast = read(log);
            let saved: Vec<_> =
                log.segments.iter_mut().map(|it| std::mem::take(&mut it.recent_writes)).collect();
            assert_eq!(fast, read(log), "{from}..{upper} in {max_bytes} bytes");
            log.segments.iter_mut().zip(saved).for_each(|(it, writes)| it.recent_writes = writes);
        }
    }
}

#[test]
fn fast_path_matches_the_file_search_across_rolls_and_truncations() {
    for segment_bytes in [300, 1 << 20] {
        let mut log = new_log(&MemDisk::new(), segment_bytes);
        for count in [1, 3, 1, 2, 9, 1, 1, 4].into_iter().chain([1; 12]) {
            let start = log.end_offset();
            append(&mut log, count, 0).expect("no fault");
            assert!(log.active_segment().recent_writes.position_of(start).is_some());
            check(&mut log);
        }
        while log.end_offset() > Offset::ZERO {
            log.truncate_to(log.end_offset().plus(-1)).expect("no fault");
            check(&mut log);
        }
    }
}
