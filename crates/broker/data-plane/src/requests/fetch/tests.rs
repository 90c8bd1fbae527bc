//! Long polling, and fetches that share a thread while the disk hangs.

use std::sync::Arc;

use disk::MemDisk;
use log::LogConfig;
use model::{Millis, Offset, PartitionIndex, Timestamp};
use net::{Blocking, Chunk, HandlerResult, Reply};
use wire::messages::fetch_request::{FetchPartition, FetchTopic};
use wire::messages::{FetchRequest, topic as topic_name};

use crate::partitions::partition::Partition;
use crate::tests::{
    Harness, TOPIC, batch, disk, partition, request_context, run, stall_first_segment, topic,
};

/// Appends `value` as the leader.
fn write(partition: &Partition, value: &str) {
    let now = Timestamp::new(1_700_000_000_000);
    let batch = batch(now, value);
    let mut state = partition.write();
    let rules = state.settings.rules(now);
    let written = state.append_with(Millis::new(0), None, false, |log, epoch| {
        log.append_as_leader(&batch, epoch, now, &rules)
    });
    written.expect("no fault");
}

/// Fetches partition 0 from `offset`.
async fn fetch(harness: &Harness, offset: Offset) -> HandlerResult {
    fetch_within(harness, offset, SizeLimits { min: 1, max: 500, of_partition: 500 }).await
}

/// The size limits of a fetch.
#[derive(Clone, Copy, Debug)]
struct SizeLimits {
    min: i32,
    max: i32,
    of_partition: i32,
}

async fn fetch_within(harness: &Harness, offset: Offset, bytes: SizeLimits) -> HandlerResult {
    let data = FetchPartition::default().with_fetch_offset(offset.get());
    let data = data.with_partition_max_bytes(bytes.of_partition);
    let topic = FetchTopic::default().with_topic(topic_name("t")).with_partitions(vec![data]);
    let request = FetchRequest::default()
        .with_max_wait_ms(60_000)
        .with_min_bytes(bytes.min)
        .with_max_bytes(bytes.max)
        .with_session_epoch(-1)
        .with_topics(vec![topic]);
    harness.data.handle(request_context(12), Box::new(request.into())).await
}

/// Whether a response contains `value`.
fn contains(reply: Reply, value: &str) -> bool {
    let Reply::Body(chunks) = reply else { panic!("a fetch response has a body") };
    let has_value = |bytes: &[u8]| bytes.windows(value.len()).any(|window| window == value.as_bytes());
    chunks.iter().any(|chunk| match chunk {
        Chunk::Bytes(bytes) => has_value(bytes),
        Chunk::File { file, offset, len } => {
            let mut bytes = vec![0; *len];
            file.read_at(&mut bytes, *offset).expect("no fault");
            has_value(&bytes)
        }
    })
}

/// Opens a data plane that leads partition 0 of a topic, and returns both.
async fn open_as_leader(disk: &MemDisk) -> (Harness, Arc<Partition>) {
    let mut harness = Harness::open_with(disk, true, Blocking::Threads).await;
    harness.apply_records(vec![topic(TOPIC, "t"), partition(TOPIC, 0, &[1], 1)]).await;
    let partition = harness.data.plane.partition((TOPIC, PartitionIndex::new(0))).expect("it exists");
    (harness, partition)
}

#[test]
fn a_cold_read_does_not_block_other_fetches() {
    run(async {
        let disk = disk();
        let (harness, partition) = open_as_leader(&disk).await;
        let small = LogConfig { segment_bytes: 1_000, index_interval_bytes: 100, ..LogConfig::default() };
        partition.write().log.as_mut().expect("it is online").set_config(small);
        (0..60).for_each(|number| write(&partition, &format!("old-{number:02}")));
        assert!(harness.data.stop().await);
        let (harness, partition) = open_as_leader(&disk).await;

        // The first round also loads the indexes; the second reads only batches.
        for (round, offset) in [(0, 0), (1, 3)] {
            let release = stall_first_segment(&disk);
            let HandlerResult::Later(cold) = fetch(&harness, Offset::new(offset)).await else {
                panic!("it did not wait")
            };
            let cold = tokio::spawn(cold);
            tokio::task::yield_now().await;
            let new = format!("new-{round}");
            let end = partition.peek().log.as_ref().expect("it is online").end_offset();
            write(&partition, &new);
            let HandlerResult::Now(hot) = fetch(&harness, end).await else {
                panic!("recent records are served at once")
            };
            assert!(contains(hot, &new) && !cold.is_finished());
            release.send(()).expect("the cold read blocked the shared thread");
            assert!(contains(cold.await.expect("no panic"), &format!("old-{offset:02}")));
        }
    });
}

#[test]
fn a_response_that_cannot_grow_does_not_wait() {
    run(async {
        let (harness, partition) = open_as_leader(&disk()).await;
        // Batches of 77 bytes each, so that no limit is reached exactly.
        (0..20).for_each(|number| write(&partition, &format!("record-{number:02}")));
        let waits = async |offset, min, max, of_partition| {
            let response =
                fetch_within(&harness, Offset::new(offset), SizeLimits { min, max, of_partition }).await;
            matches!(response, HandlerResult::Later(_))
        };
        assert!(!waits(0, 10_000, 1_000, 1_000).await, "the minimum is capped at fetch.max.bytes");
        assert!(!waits(0, 1_000, 1_000, 1_000).await, "another batch does not fit");
        assert!(!waits(0, 1_000, 50_000, 1_000).await, "another batch exceeds the partition limit");
        assert!(waits(15, 1_000, 1_000, 1_000).await, "the available data fits, and is below the minimum");
        assert!(waits(0, 2_000, 50_000, 1_000).await, "other partitions may supply the rest");
        let small = LogConfig { segment_bytes: 400, ..LogConfig::default() };
        partition.write().log.as_mut().expect("it is online").set_config(small);
        (20..30).for_each(|number| write(&partition, &format!("record-{number:02}")));
        assert!(!waits(19, 1_000, 1_000, 1_000).await, "an inactive segment does not grow");
    });
}

#[test]
fn a_response_copies_its_records_while_other_responses_hold_too_many_files() {
    run(async {
        let disk = disk();
        let (harness, partition) = open_as_leader(&disk).await;
        let value = "x".repeat(20_000);
        write(&partition, &value);
        let holds_file = async || {
            let HandlerResult::Now(Reply::Body(chunks)) = fetch(&harness, Offset::ZERO).await else {
                panic!("no records")
            };
            let is_file = chunks.iter().any(|chunk| matches!(chunk, Chunk::File { .. }));
            assert!(contains(Reply::Body(chunks), &value));
            is_file
        };
        assert!(holds_file().await);
        let file = disk::Disk::open(&disk, "/other".as_ref(), disk::OpenMode::ReadWrite).expect("no fault");
        let held: Vec<_> = std::iter::from_fn(|| harness.data.plane.lent_files.lend(&file)).collect();
        assert!(!holds_file().await);
        drop(held);
        assert!(holds_file().await);
    });
}
