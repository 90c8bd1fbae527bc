//! Tests that restored transactions keep their outcome if the log's indexes and snapshots no longer have them.

use disk::{Disk, MemDisk};
use model::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Timestamp, TrashCause};
use records::batch::{BatchBuilder, BatchProducer, EndMarker, NewRecord};

use super::{because, last_entry, log_with_trash, open_at, path};
use crate::partition::Log;
use crate::segment::SNAPSHOT_SUFFIX;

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
    let marker = EndMarker { commit: false, coordinator_epoch: 0 };
    let bytes = marker.to_batch(ProducerId::new(0), epoch, now, (log.end_offset(), leader_epoch));
    log.append_as_follower(&bytes, now).expect("no fault");
}

#[test]
fn transactions_return_in_place_after_the_producer_snapshot_was_lost() {
    let disk = MemDisk::new();
    let (mut log, _trash) = log_with_trash(&disk, 1_000);
    write_transactions(&mut log);
    log.advance_start_offset(Offset::new(2), &because(TrashCause::RecordsDeleted)).expect("no fault");
    log.flush().expect("no fault");
    disk.remove_file(&path(2, SNAPSHOT_SUFFIX)).expect("it exists");
    let (mut log, trash) = open_at(&disk, 2).expect("no fault");
    let mut entry = last_entry(&trash);
    log.update_outcomes(&mut entry);
    assert_eq!(entry.uncommitted, Some([0, 1].map(ProducerId::new).to_vec()));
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
