//! Tests appends that wait for the partition lock, or for metadata to be applied.

use std::time::Duration;

use futures_util::FutureExt;
use model::{ErrorCode, Timestamp};
use record_schemas::metadata::{ConfigRecord, PartitionChangeRecord};
use tokio::runtime::Handle;
use wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use wire::messages::{ProduceRequest, RequestKind, ResponseKind, topic as topic_name};

use crate::partitions::traffic::TrafficCounter;
use crate::tests::{Harness, TOPIC, batch, change_leader, disk, partition, request_context, run, topic};

fn request() -> Box<RequestKind> {
    let data = PartitionProduceData::default().with_records(Some(batch(Timestamp::new(1), "v").into()));
    let data = TopicProduceData::default().with_name(topic_name("t")).with_partition_data(vec![data]);
    Box::new(ProduceRequest::default().with_acks(1).with_topic_data(vec![data]).into())
}

#[test]
fn a_leader_accepts_no_records_while_it_cannot_apply_a_newer_leader_epoch() {
    run(async {
        let isr_change =
            PartitionChangeRecord { topic_id: TOPIC, isr: Some(vec![1]), ..PartitionChangeRecord::default() };
        for (change, expected) in [
            (isr_change.into(), ErrorCode::None),
            (change_leader(TOPIC, 0, 1), ErrorCode::NotLeaderOrFollower),
            (change_leader(TOPIC, 0, 2), ErrorCode::NotLeaderOrFollower),
        ] {
            let mut harness = Harness::open(&disk(), true).await;
            harness.apply_records(vec![topic(TOPIC, "t"), partition(TOPIC, 0, &[1, 2], 1)]).await;
            harness.publish(vec![change]);
            let response = harness.data.handle(request_context(9), request()).await.response().await;
            let Some(ResponseKind::Produce(response)) = response else { panic!("no Produce response") };
            assert_eq!(response.responses[0].partition_responses[0].error_code, expected.code());
        }
    });
}

#[test]
fn a_leader_hint_names_the_leader_at_the_time_of_sending() {
    run(async {
        let mut harness = Harness::open(&disk(), true).await;
        harness.apply_records(vec![topic(TOPIC, "t"), partition(TOPIC, 0, &[1, 2], 1)]).await;
        harness.publish(vec![change_leader(TOPIC, 0, 2)]);
        let response = harness.data.handle(request_context(10), request()).await.response().await;
        let Some(ResponseKind::Produce(response)) = response else { panic!("no Produce response") };
        let hint = |harness: &Harness, version, code: ErrorCode| {
            let mut response = response.clone();
            response.responses[0].partition_responses[0].error_code = code.code();
            crate::add_leader_hints(
                &mut response,
                version,
                &harness.data.plane.options.published.get().image,
                "PLAINTEXT",
            );
            let leader = &response.responses[0].partition_responses[0].current_leader;
            (leader.leader_id.0, leader.leader_epoch)
        };
        let rejected = ErrorCode::from_code(response.responses[0].partition_responses[0].error_code);
        assert_eq!(hint(&harness, 10, rejected), (2, 1));
        assert_eq!(hint(&harness, 9, rejected), (-1, -1));
        assert_eq!(hint(&harness, 10, ErrorCode::None), (-1, -1));
        harness.publish(vec![change_leader(TOPIC, 0, 1)]);
        assert_eq!(hint(&harness, 10, rejected), (1, 2));
        harness.publish(vec![change_leader(TOPIC, 0, -1)]);
        assert_eq!(hint(&harness, 10, rejected), (-1, -1));
    });
}

#[test]
fn log_append_time_is_read_under_the_partition_lock() {
    run(async {
        let mut harness = Harness::open(&disk(), true).await;
        let config = ConfigRecord {
            resource_type: 2,
            resource_name: "t".to_owned(),
            name: "message.timestamp.type".to_owned(),
            value: Some("LogAppendTime".to_owned()),
        };
        harness.apply_records(vec![topic(TOPIC, "t"), partition(TOPIC, 0, &[1], 1), config.into()]).await;
        let (partition, runtime) = (harness.data.plane.partitions().remove(0), Handle::current());
        let data = harness.data.clone();
        let locked = partition.write();
        let producer = std::thread::spawn(move || {
            runtime.block_on(async { data.handle(request_context(9), request()).await.response().await })
        });
        while partition.traffic.get(TrafficCounter::Produced) == 0 && !producer.is_finished() {
            std::thread::yield_now();
        }
        // The first poll advances the paused clock.
        tokio::time::advance(Duration::from_secs(1)).now_or_never();
        let released_at = harness.data.plane.options.clock.wall();
        drop(locked);
        let Ok(Some(ResponseKind::Produce(response))) = producer.join() else {
            panic!("no Produce response")
        };
        assert_eq!(response.responses[0].partition_responses[0].log_append_time_ms, released_at.get());
    });
}
