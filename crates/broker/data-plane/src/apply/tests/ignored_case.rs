//! Topics whose names differ only in case, on a file system that ignores it.

use std::path::Path;
use std::time::Duration;

use disk::MemDisk;
use model::{PartitionIndex, TopicId, Uuid};
use record_schemas::metadata::{MetadataRecord, RemoveTopicRecord};

use super::produce;
use crate::tests::{Harness, disk, names, partition, request_context, run, topic};

/// The older topic has the higher ID, so a restart applies it last.
const UPPER: TopicId = Uuid::from_u128(12);
const LOWER: TopicId = Uuid::from_u128(11);

/// Creates a topic with one partition for each of the two log directories.
fn create(id: TopicId) -> Vec<MetadataRecord> {
    let name = if id == UPPER { "Orders" } else { "orders" };
    vec![topic(id, name), partition(id, 0, &[1], 1), partition(id, 1, &[1], 1)]
}

fn delete(topic_id: TopicId) -> Vec<MetadataRecord> {
    vec![RemoveTopicRecord { topic_id, deletion: None }.into()]
}

/// Starts with a record in `/a/Orders-0`, and with an empty `/b/Orders-1`.
async fn start() -> (MemDisk, Harness) {
    let disk = disk();
    disk.ignore_case();
    for file in ["/a/meta.properties", "/b/meta.properties"] {
        disk::write_atomically(&disk, Path::new(file), b"").expect("no fault");
    }
    let harness = open(&disk, create(UPPER)).await;
    harness.data.handle(request_context(9), Box::new(produce("Orders"))).await;
    (disk, harness)
}

async fn open(disk: &MemDisk, records: Vec<MetadataRecord>) -> Harness {
    let mut harness = Harness::open(disk, false).await;
    harness.apply_records(records).await;
    harness
}

/// Returns the log end offsets of a topic, with `None` for an offline partition.
fn ends(harness: &Harness, id: TopicId) -> Vec<Option<i64>> {
    let partitions = harness.data.plane.partitions_of(id);
    partitions.iter().map(|it| it.peek().log.as_ref().map(|log| log.end_offset().get())).collect()
}

#[test]
fn the_second_topic_stays_offline_and_never_affects_the_first() {
    run(async {
        let (disk, mut harness) = start().await;
        harness.apply_records(create(LOWER)).await;
        assert_eq!(ends(&harness, LOWER), [None, None]);
        drop(harness);
        let mut harness = open(&disk, [create(UPPER), create(LOWER)].concat()).await;
        assert_eq!(ends(&harness, LOWER), [None, None]);
        harness.apply_records(delete(LOWER)).await;
        assert_eq!(ends(&harness, UPPER), [Some(1), Some(0)]);
        assert_eq!([names(&disk, "/a"), names(&disk, "/b")], [["Orders-0"], ["Orders-1"]]);
    });
}

#[test]
fn the_name_of_a_deleted_topic_is_free_at_once() {
    run(async {
        let (_, mut harness) = start().await;
        harness.apply_records([delete(UPPER), create(LOWER)].concat()).await;
        assert_eq!(ends(&harness, LOWER), [Some(0), Some(0)]);
    });
}

#[test]
fn the_name_of_a_topic_that_was_deleted_during_a_restart_is_free() {
    run(async {
        let (disk, harness) = start().await;
        drop(harness);
        let harness = open(&disk, [create(UPPER), delete(UPPER), create(LOWER)].concat()).await;
        assert_eq!(ends(&harness, LOWER), [Some(0), Some(0)]);
        assert!(names(&disk, "/a")[0].ends_with("-stray"));
    });
}

#[test]
fn a_move_does_not_replace_the_empty_log_of_the_other_topic() {
    run(async {
        let (disk, mut harness) = start().await;
        let second_only =
            vec![topic(LOWER, "orders"), partition(LOWER, 0, &[2], 2), partition(LOWER, 1, &[1], 1)];
        harness.apply_records(second_only).await;
        let plane = &harness.data.plane;
        let moved = plane.partition((LOWER, PartitionIndex::new(1))).expect("it is hosted");
        plane.moves.request(moved.key, moved.name.clone(), 1);
        while !plane.moves.all().is_empty() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        assert_eq!(names(&disk, "/a"), ["Orders-0", "orders-1"]);
        assert_eq!(names(&disk, "/b"), ["Orders-1"]);
    });
}
