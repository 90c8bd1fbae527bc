//! Tests that the copy of an entry checks the disk space for each segment that it cannot just link.

use std::path::Path;
use std::sync::Arc;

use model::{Offset, TrashCause, Uuid};

use super::gaps::{delete_below, open_compacted};
use super::{because, last_entry, open_at, partition, write_log};
use crate::ClosedLog;
use crate::partition::tests::{DIR, options};
use crate::testing::erase;
use crate::trash::{NewLog, Trash};

/// Returns the least free space with which the last entry is restored.
fn needed_bytes(trash: &Arc<Trash>) -> Option<u64> {
    (0..1_000).find(|free| {
        let new = NewLog {
            partition: &partition("new"),
            topic_id: Uuid::from_u128(2_000),
            config: options(150),
            continues_topic: false,
            start: Offset::ZERO,
            leader_epoch: None,
            free_bytes: &|| *free,
        };
        let restored = trash.restore(&last_entry(trash), Some(Path::new(DIR)), &new);
        restored.inspect_err(|error| assert!(error.is_full(), "{error}")).is_ok()
    })
}

#[test]
fn a_copy_needs_space_for_only_its_own_part_of_its_last_segment() {
    for (end, log_start, expected) in [(1, 1, 69), (1, 2, 69), (2, 2, 0)] {
        let (mut log, trash) = open_at(&write_log(|_| ()), 0).expect("no fault");
        delete_below(&mut log, &[end]);
        log.advance_start_offset(Offset::new(log_start), &erase()).expect("no fault");
        assert_eq!(needed_bytes(&trash), Some(expected));
    }
}

#[test]
fn a_copy_that_ends_in_a_gap_needs_space_for_the_segment_with_its_last_record() {
    let (mut log, trash) = open_compacted(0);
    delete_below(&mut log, &[4]);
    assert_eq!(needed_bytes(&trash), Some(2 * 69));
}

#[test]
fn a_copy_does_not_link_the_active_segment_of_a_topic_that_may_be_restored() {
    for (cause, expected) in [(TrashCause::TopicDeleted, 2 * 69), (TrashCause::Reassigned, 0)] {
        let (log, trash) = open_at(&write_log(|_| ()), 0).expect("no fault");
        let closed = ClosedLog::Open(Box::new(log), Offset::new(6));
        trash.dispose_log(&partition("t"), closed, &because(cause)).expect("no fault");
        assert_eq!(needed_bytes(&trash), Some(expected));
    }
}
