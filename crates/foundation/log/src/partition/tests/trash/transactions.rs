//! Tests that restored transactions keep their outcome if the log's indexes and snapshots no longer have them.

use std::sync::Arc;

use disk::{Disk, MemDisk, OpenMode};
use model::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Timestamp, TrashCause};
use records::batch::{BatchBuilder, BatchProducer, EndMarker, NewRecord};

use super::{because, last_entry, log_with_trash, open_at, open_trash, partition, path, restore_as_new};
use crate::ClosedLog;
use crate::partition::tests::integrity::{checkpoint, restart, verify};
use crate::partition::{Log, RecoveryParams};
use crate::segment::{LOG_SUFFIX, SNAPSHOT_SUFFIX, TRANSACTION_INDEX_SUFFIX, file_name};
use crate::testing::erase;
use crate::trash::Trash;

/// Writes segment 0 with a batch each of the producers 0 and 1, and segment 2 with the abort marker of producer 0.
fn write_transactions(log: &mut Log) {
    let (epoch, leader_epoch, now) = (ProducerEpoch::new(0), LeaderEpoch::new(0), Timestamp::new(0));
    for id in [0, 1].map(ProducerId::new) {
        let producer = BatchProducer { id, epoch, base_sequence: 0 };
        let mut builder = BatchBuilder::new(log.end_offset(), leader_epoch).producer(producer, true);
        builder.push(&NewRecord { value: Some(b"x"), ..NewRecord::default() });
        let mut bytes = Vec::new();
        builder.finish(&mut bytes).expect("no codec");
        log.append_as_follower(&bytes, now).expect("no fault");
    }
    log.roll(log.end_offset()).expect("no fault");
    write_marker(log, 2, 0, false);
}

fn write_marker(log: &mut Log, offset: i64, producer: i64, commit: bool) {
    let (marker, now) = (EndMarker { commit, coordinator_epoch: 0 }, Timestamp::new(0));
    let position = (Offset::new(offset), LeaderEpoch::new(0));
    let bytes = marker.to_batch(ProducerId::new(producer), ProducerEpoch::new(0), now, position);
    log.append_as_follower(&bytes, now).expect("no fault");
}

/// Deletes segment 0 of `write_transactions`, and reopens the log without the snapshot that has its transactions.
fn open_without_first_snapshot() -> (Log, Arc<Trash>) {
    let disk = MemDisk::new();
    let (mut log, _trash) = log_with_trash(&disk, 1_000);
    write_transactions(&mut log);
    log.advance_start_offset(Offset::new(2), &because(TrashCause::RecordsDeleted)).expect("no fault");
    log.flush().expect("no fault");
    disk.remove_file(&path(2, SNAPSHOT_SUFFIX)).expect("it exists");
    open_at(&disk, 2).expect("no fault")
}

#[test]
fn a_verification_finds_an_abort_of_an_earlier_segment_if_only_the_segment_files_remain() {
    let disk = MemDisk::new();
    let (mut log, _trash) = log_with_trash(&disk, 1_000);
    write_transactions(&mut log);
    log.roll(log.end_offset()).expect("no fault");
    write_marker(&mut log, 3, 1, true);
    log.close().expect("no fault");
    for file in disk.list(&log.dir).expect("no fault").iter().filter(|it| !it.name.ends_with(LOG_SUFFIX)) {
        disk.remove_file(&log.dir.join(&file.name)).expect("it exists");
    }
    let params = RecoveryParams { clean_shutdown: true, synced_prefix: None, ..checkpoint(&log) };
    let mut log = restart(&log, params);
    assert_eq!(verify(&mut log), []);
    assert_outcomes(&mut log, true);
}

#[test]
fn a_copy_does_not_commit_a_transaction_that_the_log_has_forgotten() {
    let (mut log, trash) = open_without_first_snapshot();
    log.roll(log.end_offset()).expect("no fault");
    write_marker(&mut log, 3, 7, true);
    write_marker(&mut log, 6, 1, false);
    for start in [3, 4].map(Offset::new) {
        log.advance_start_offset(start, &because(TrashCause::RecordsDeleted)).expect("no fault");
    }
    let copy = restore_as_new(&trash, &last_entry(&trash), 0).expect("no fault");
    assert_eq!(copy.producers().first_open_transaction(), Some(Offset::new(1)));
}

#[test]
fn a_copy_rebuilds_an_index_that_lacks_an_aborted_transaction() {
    let (mut log, trash) = open_without_first_snapshot();
    log.roll(log.end_offset()).expect("no fault");
    write_marker(&mut log, 3, 1, true);
    assert!(log.aborted_between(Offset::new(2), Offset::new(4)).expect("no fault").is_empty());
    log.delete_segments_below(Offset::new(4), &because(TrashCause::RecordsDeleted)).expect("no fault");
    assert_outcomes(&mut restore_as_new(&trash, &last_entry(&trash), 0).expect("no fault"), true);
}

#[test]
fn transactions_return_in_place_after_the_producer_snapshot_was_lost() {
    let (mut log, trash) = open_without_first_snapshot();
    let mut entry = last_entry(&trash);
    log.update_outcomes(&mut entry);
    assert_eq!([0, 1].map(|id| entry.recorded_outcome(ProducerId::new(id), entry.end)), [Some(false), None]);
    log.close().expect("no fault");
    log.restore_start(Offset::ZERO).expect("no fault");
    let end = log.end_offset();
    assert_eq!(log.aborted_between(Offset::ZERO, end).expect("no fault").len(), 1);
    assert_eq!(log.last_stable_offset(end), Offset::new(1));
    log.reload_producers(end).expect("no fault");
    assert_eq!(log.last_stable_offset(end), Offset::new(1));
}

#[test]
fn an_extended_compaction_entry_lists_an_aborted_transaction_until_its_marker() {
    let (mut log, trash) = log_with_trash(&MemDisk::new(), 1_000);
    write_transactions(&mut log);
    let both = [0, 1].map(ProducerId::new).to_vec();
    for (segments, (start, end, aborted)) in log.segments.chunks(1).zip([(0, 2, both), (2, 3, Vec::new())]) {
        let removed = log.removed(Offset::new(start), Offset::new(end), Some(aborted));
        log.trash
            .clear_compacted(&removed, segments, &because(TrashCause::CompactionChanged))
            .expect("no fault");
    }
    assert_eq!(last_entry(&trash).uncommitted, Some(vec![ProducerId::new(1)]));
}

/// Asserts that a copy of `write_transactions` has no open transaction, and that producer 1 has this outcome.
fn assert_outcomes(copy: &mut Log, commit: bool) {
    let aborted = copy.aborted_between(Offset::ZERO, copy.end_offset()).expect("no fault");
    let aborted: Vec<_> = aborted.iter().map(|it| it.producer.get()).collect();
    assert_eq!(aborted, if commit { vec![0] } else { vec![0, 1] });
    assert_eq!(copy.producers().open_transaction_count(), 0);
}

#[test]
fn a_copy_gets_the_outcome_of_a_marker_after_a_gap_of_compaction() {
    for commit in [true, false] {
        let (mut log, trash) = log_with_trash(&MemDisk::new(), 1_000);
        write_transactions(&mut log);
        log.advance_start_offset(Offset::new(2), &because(TrashCause::RecordsDeleted)).expect("no fault");
        write_marker(&mut log, 5, 1, commit);
        write_marker(&mut log, 6, 1, !commit);
        let mut entry = last_entry(&trash);
        log.update_outcomes(&mut entry);
        assert_outcomes(&mut restore_as_new(&trash, &entry, 0).expect("no fault"), commit);
    }
}

#[test]
fn a_copy_gets_the_outcome_of_a_marker_that_is_no_longer_local() {
    for (commit, last_start) in [(true, 2), (false, 2), (true, 3), (false, 3)] {
        let disk = MemDisk::new();
        let (mut log, _trash) = log_with_trash(&disk, 1_000);
        write_transactions(&mut log);
        log.roll(log.end_offset()).expect("no fault");
        for start in [2, last_start].map(Offset::new) {
            log.advance_start_offset(start, &because(TrashCause::RecordsDeleted)).expect("no fault");
        }
        write_marker(&mut log, 3, 1, commit);
        log.delete_segments_below(Offset::new(4), &erase()).expect("no fault");
        let trash = open_trash(&disk);
        let first = trash.entries(|it| it.start == Offset::ZERO).remove(0);
        assert_outcomes(&mut restore_as_new(&trash, &first, 0).expect("no fault"), commit);
    }
}

#[test]
fn a_restore_does_not_reopen_a_transaction_whose_marker_was_compacted() {
    let disk = MemDisk::new();
    let (mut log, _trash) = log_with_trash(&disk, 1_000);
    write_transactions(&mut log);
    for (offset, producer) in [(3, 1), (4, 7), (5, 7)] {
        log.roll(log.end_offset()).expect("no fault");
        write_marker(&mut log, offset, producer, true);
    }
    log.advance_start_offset(Offset::new(2), &erase()).expect("no fault");
    disk.open(&path(3, LOG_SUFFIX), OpenMode::ReadWrite).and_then(|it| it.truncate(0)).expect("no fault");
    log.segments[1].size = 0;
    disk.remove_file(&path(4, SNAPSHOT_SUFFIX)).expect("it exists");
    log.restore_start(Offset::new(2)).expect("no fault");
    let end = log.end_offset();
    assert_eq!(log.last_stable_offset(end), end);
    assert_eq!(log.aborted_between(Offset::new(2), end).expect("no fault").len(), 1);
    log.reload_producers(end).expect("no fault");
    assert_eq!(log.last_stable_offset(end), end);
}

#[test]
fn a_restore_rebuilds_a_transaction_index_that_the_entry_has_lost() {
    for is_whole in [false, true] {
        let disk = MemDisk::new();
        let (mut log, trash) = log_with_trash(&disk, 1_000);
        write_transactions(&mut log);
        log.roll(log.end_offset()).expect("no fault");
        write_marker(&mut log, 3, 1, true);
        log.flush().expect("no fault");
        let lose_index = || {
            let index = last_entry(&trash).path.join(file_name(Offset::new(2), TRANSACTION_INDEX_SUFFIX));
            disk.remove_file(&index).expect("it exists");
        };
        if is_whole {
            let closed = ClosedLog::Open(Box::new(log), Offset::new(4));
            trash.dispose_log(&partition("t"), closed, &because(TrashCause::TopicDeleted)).expect("no fault");
            lose_index();
            log = restore_as_new(&trash, &last_entry(&trash), 0).expect("no fault");
        } else {
            log.delete_segments_below(Offset::new(3), &because(TrashCause::RecordsDeleted))
                .expect("no fault");
            lose_index();
            log.restore_start(Offset::ZERO).expect("no fault");
        }
        assert_outcomes(&mut log, true);
    }
}
