//! Tests of how a follower applies a Fetch response.

use std::collections::BTreeMap;

use model::{LeaderEpoch, NodeId, Offset, PartitionIndex, Timestamp, TrashCause};
use records::batch::{BatchBuilder, NewRecord};
use wire::messages::fetch_response::{EpochEndOffset, FetchableTopicResponse, PartitionData};
use wire::messages::{FetchResponse, to_wire_uuid};

use super::{CLEANER_OFFSET, FetchPosition, advances_many_starts, checkpoint, process_all};
use crate::partitions::removal_facts::TOMBSTONE_END;
use crate::tests::compacted::{append_tombstones, compaction_configs};
use crate::tests::{Harness, TOPIC, batch, change_leader, disk, partition, run, topic};

const LEADER: NodeId = NodeId::new(2);

/// Applies a response to the only partition, and returns its high watermark and log end offset.
fn apply_response(harness: &Harness, data: PartitionData) -> (i64, i64) {
    let key = (TOPIC, PartitionIndex::new(0));
    let plane = &harness.data.plane;
    let partition = plane.partition(key).expect("it exists");
    let end = || partition.peek().log.as_ref().map_or(Offset::ZERO, log::Log::end_offset);
    let epoch = partition.peek().replica.leader_epoch().expect("it follows");
    let position = FetchPosition { partition: partition.clone(), epoch, offset: end() };
    let topic = FetchableTopicResponse::default().with_topic_id(to_wire_uuid(TOPIC));
    let response = FetchResponse::default().with_responses(vec![topic.with_partitions(vec![data])]);
    process_all(plane, LEADER, &BTreeMap::from([(key, position)]), response);
    let high_watermark = partition.peek().replica.high_watermark();
    (high_watermark.get(), end().get())
}

#[test]
fn a_deletion_in_many_partitions_is_not_applied_on_a_connection_thread() {
    run(async {
        let mut harness = Harness::open(&disk(), true).await;
        let partitions = (0..20).map(|index| partition(TOPIC, index, &[1, 2], 2));
        harness.apply_records([topic(TOPIC, "t")].into_iter().chain(partitions).collect()).await;
        let positions = BTreeMap::from_iter(harness.data.plane.partitions().into_iter().map(|partition| {
            (partition.key, FetchPosition { partition, epoch: LeaderEpoch::new(0), offset: Offset::ZERO })
        }));
        for (advanced, expected) in [(0, false), (16, false), (17, true)] {
            let data = (0..20).map(|index| {
                let start = i64::from(index < advanced);
                PartitionData::default().with_partition_index(index).with_log_start_offset(start)
            });
            let topic = FetchableTopicResponse::default().with_topic_id(to_wire_uuid(TOPIC));
            let response =
                FetchResponse::default().with_responses(vec![topic.with_partitions(data.collect())]);
            assert_eq!(advances_many_starts(&response, &positions), expected);
        }
    });
}

#[test]
fn the_high_watermark_is_ignored_in_a_diverging_response() {
    run(async {
        let mut harness = Harness::open(&disk(), true).await;
        harness.apply_records(vec![topic(TOPIC, "t"), partition(TOPIC, 0, &[1, 2], 2)]).await;
        let mut records = Vec::new();
        for offset in 0..5 {
            let mut batch = BatchBuilder::new(Offset::new(offset), LeaderEpoch::new(0));
            batch.push(&NewRecord { timestamp: Timestamp::new(1), ..NewRecord::default() });
            batch.finish(&mut records).expect("no codec");
        }
        let response = PartitionData::default().with_high_watermark(1);
        assert_eq!(apply_response(&harness, response.clone().with_records(Some(records.into()))), (1, 5));
        let ends = EpochEndOffset::default().with_epoch(0).with_end_offset(3);
        let response = response.with_high_watermark(9);
        assert_eq!(apply_response(&harness, response.clone().with_diverging_epoch(ends)), (1, 3));
        assert_eq!(apply_response(&harness, response), (3, 3));
        assert!(harness.data.stop().await);
    });
}

#[test]
fn records_of_an_earlier_leader_are_not_committed_by_a_leader_that_starts_after_them() {
    run(async {
        let mut harness = Harness::open(&disk(), true).await;
        harness.apply_records(vec![topic(TOPIC, "t"), partition(TOPIC, 0, &[1, 2], 2)]).await;
        let (mut batch, mut records) = (BatchBuilder::new(Offset::ZERO, LeaderEpoch::new(0)), Vec::new());
        batch.push(&NewRecord::default());
        batch.finish(&mut records).expect("no codec");
        assert_eq!(
            apply_response(&harness, PartitionData::default().with_records(Some(records.into()))),
            (0, 1)
        );
        harness.apply_records(vec![change_leader(TOPIC, 0, 2)]).await;
        let response = PartitionData::default().with_high_watermark(5).with_log_start_offset(1);
        assert_eq!(apply_response(&harness, response), (0, 1));
    });
}

#[test]
fn a_copy_continues_until_later_tombstones_are_removed_and_an_isr_member_retains_its_log() {
    run(async {
        let mut harness = Harness::open(&disk(), true).await;
        harness.apply_records(vec![topic(TOPIC, "t"), partition(TOPIC, 0, &[1, 2], 2)]).await;
        for (offset, tombstone_end, expected) in [(0, 7_i64, 1), (1, 7, 2), (2, 6, 3), (3, 7, 3)] {
            let mut records = Vec::new();
            let mut batch = BatchBuilder::new(Offset::new(offset), LeaderEpoch::new(0));
            batch.push(&NewRecord { timestamp: Timestamp::new(1), ..NewRecord::default() });
            batch.finish(&mut records).expect("no codec");
            let mut data = PartitionData::default().with_records(Some(records.into()));
            data.unknown_tagged_fields.insert(TOMBSTONE_END, tombstone_end.to_be_bytes().to_vec().into());
            assert_eq!(apply_response(&harness, data), (0, expected));
        }
    });
}

#[test]
fn a_truncation_ignores_a_cleaner_checkpoint_beyond_the_closed_segments() {
    // With a valid checkpoint, the follower retains its log until it may copy it again.
    for (cleaned_end, expected_end) in [(2, 3), (3, 1), (900, 1)] {
        run(async {
            let disk = disk();
            let mut harness = Harness::open(&disk, true).await;
            harness.apply_records(vec![topic(TOPIC, "t"), partition(TOPIC, 0, &[1, 2], 2)]).await;
            harness.apply_records(compaction_configs("t")).await;
            let plane = &harness.data.plane;
            let replica = plane.partitions().remove(0);
            {
                let mut state = replica.write();
                let log = state.log.as_mut().expect("it is online");
                append_tombstones(log);
                log.observe_restart(LeaderEpoch::new(1), LeaderEpoch::new(0));
            }
            let dir = &plane.dirs.all[replica.peek().dir].0;
            let offsets = BTreeMap::from([(replica.name.clone(), Offset::new(cleaned_end))]);
            checkpoint::write(&disk, dir, CLEANER_OFFSET, &offsets).expect("no fault");
            let ends = EpochEndOffset::default().with_epoch(0).with_end_offset(1);
            let response = PartitionData::default().with_diverging_epoch(ends);
            assert_eq!(apply_response(&harness, response), (0, expected_end), "checkpoint {cleaned_end}");
        });
    }
}

#[test]
fn a_truncation_goes_to_the_trash_if_the_metadata_does_not_track_restarts() {
    run(async {
        let mut harness = Harness::open(&disk(), true).await;
        harness.apply_records(vec![topic(TOPIC, "t"), partition(TOPIC, 0, &[1, 2, 3], 2)]).await;
        let records = Some(bytes::Bytes::copy_from_slice(&batch(Timestamp::new(1), "v")));
        assert_eq!(apply_response(&harness, PartitionData::default().with_records(records)), (0, 1));
        harness.apply_records(vec![change_leader(TOPIC, 0, 3)]).await;
        let plane = &harness.data.plane;
        let replica = plane.partitions().remove(0);
        replica.write().log.as_mut().expect("it is online").truncate_to(Offset::ZERO).expect("no fault");
        assert!(plane.trash.dirs.iter().any(|dir| dir.has(|it| it.reason.cause == TrashCause::Replaced)));
    });
}
