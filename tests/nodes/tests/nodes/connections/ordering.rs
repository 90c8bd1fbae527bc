//! Requests that are sent together appear to run one at a time, and all that take effect get their responses.

use std::time::Duration;

use bytes::{Buf, Bytes};
use model::ErrorCode::{
    NotEnoughReplicas, NotLeaderOrFollower, OutOfOrderSequenceNumber, UnknownTopicOrPartition,
};
use net::{Network, Stream};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use wire::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use wire::messages::{
    ApiVersionsRequest, OffsetCommitRequest, OffsetFetchRequest, RequestKind, ResponseKind, text, topic,
};

use crate::support::groups::TestGroup;
use crate::support::records::{
    batch, configure, create_on, fetch, leader, offset_at, produce, produce_request, reassign, wait_for_isr,
};
use crate::support::{Client, Cluster, run};

/// Starts three nodes, with topics whose leader is node 1. A write with `acks=all` waits for node 2.
async fn start(topics: &[&str]) -> (Cluster, Client) {
    let cluster = Cluster::start(3).await;
    let client = cluster.client(1).await;
    for name in topics {
        create_on(&client, name, &[1, 2], &[("max.message.bytes", "300")]).await;
        leader(&client, name).await;
    }
    (cluster, client)
}

fn produce_frame(name: &str, acks: i16, records: Bytes) -> Vec<u8> {
    let (request, mut frame): (RequestKind, _) = (produce_request(name, acks, records).into(), Vec::new());
    wire::client::encode_request(1, None, request.api(), 9, &request, &mut frame).expect("it is valid");
    frame
}

/// Sends `bytes` to node 1, closes the sending side, and returns the number of responses.
async fn count_responses(cluster: &Cluster, bytes: &[u8]) -> usize {
    let stream = cluster.network.host("client").connect("n1", 9092).await;
    let (mut read, mut write) = stream.and_then(Stream::split).expect("the node listens");
    // A large first request makes the node read the following ones together.
    let first = produce_frame("missing", 1, batch(&[&"x".repeat(4_000)], None));
    write.write_all(&[&first, bytes].concat()).await.expect("the node reads");
    write.shutdown().await.expect("the connection is open");
    let mut received = Vec::new();
    read.read_to_end(&mut received).await.expect("the node closes the connection");
    let (mut rest, mut count) = (&received[..], 0);
    while rest.has_remaining() {
        let length = rest.get_u32() as usize;
        rest.advance(length);
        count += 1;
    }
    count - 1
}

#[test]
fn reads_see_the_write_before_them_and_not_the_one_behind_them() {
    run(async {
        let (cluster, client) = start(&["t"]).await;
        let (_, id) = leader(&client, "t").await;
        let write = |value| produce(&client, "t", -1, batch(&[value], None));
        let results = tokio::join!(
            biased;
            write("a"),
            offset_at(&client, "t", -1),
            write("b"),
            fetch(&client, id, 1, 0),
            fetch(&client, id, 2, 500),
            write("c"),
        );
        assert_eq!(results, (Ok(0), 1, Ok(1), "@1 b hw=2".to_owned(), "hw=2".to_owned(), Ok(2)));
        cluster.stop_all().await;
    });
}

#[test]
fn a_consumer_sees_the_last_of_its_pipelined_commits() {
    run(async {
        let (cluster, _) = start(&["t"]).await;
        let group = TestGroup::new("g");
        assert_eq!(group.commit(&cluster, "t", &[(0, 0)]).await, "t-0 NONE");
        let client = cluster.client(group.coordinator(&cluster).await).await;
        let commit = |offset| {
            let partition = OffsetCommitRequestPartition::default().with_committed_offset(offset);
            let committed =
                OffsetCommitRequestTopic::default().with_name(topic("t")).with_partitions(vec![partition]);
            let request = OffsetCommitRequest::default().with_group_id(group.id.clone());
            client.send(9, request.with_generation_id_or_member_epoch(-1).with_topics(vec![committed]))
        };
        let all = OffsetFetchRequest::default().with_group_id(group.id.clone()).with_topics(None);
        let (_, _, offsets, _) = tokio::join!(biased; commit(7), commit(3), client.send(7, all), commit(9));
        let ResponseKind::OffsetFetch(offsets) = offsets else { panic!("unexpected response type") };
        assert_eq!(offsets.topics[0].partitions[0].committed_offset, 3);
        cluster.stop_all().await;
    });
}

#[test]
fn requests_before_the_end_of_a_connection_get_responses_and_later_ones_have_no_effect() {
    run(async {
        let (cluster, client) = start(&["a", "m", "z"]).await;
        let valid = |name, acks| produce_frame(name, acks, batch(&["v"], None));
        // The first batch of a producer sets its sequence number, so that a gap can follow.
        assert_eq!(produce(&client, "m", -1, batch(&["v"], Some((7, 0)))).await, Ok(0));
        let behind = [valid("m", 0), valid("a", 0), valid("z", 1), valid("m", -1)].concat();
        let closing = [
            ("no body", [&11u32.to_be_bytes()[..], &valid("m", 1)[4..15]].concat()),
            ("unknown API", vec![0, 0, 0, 10, 3, 231, 0, 0, 0, 0, 0, 1, 255, 255]),
            ("negative length", vec![255; 4]),
            ("acks=0, unknown topic", valid("missing", 0)),
            ("acks=0, too large", produce_frame("m", 0, batch(&[&"x".repeat(400)], None))),
            ("acks=0, sequence gap", produce_frame("m", 0, batch(&["v"], Some((7, 5))))),
        ];
        let closing = closing.into_iter().map(|(name, frame)| (name, [frame, behind.clone()].concat()));
        let endings = [("half-close", Vec::new()), ("partial frame", valid("m", 1)[..20].to_vec())];
        for (round, (name, ending)) in (1..).zip(endings.into_iter().chain(closing)) {
            let before = [valid("z", -1), valid("a", -1), valid("m", -1), valid("m", 0)].concat();
            assert_eq!(count_responses(&cluster, &[before, ending].concat()).await, 3, "{name}");
            tokio::time::sleep(Duration::from_secs(1)).await;
            let end = |name| offset_at(&client, name, -1);
            assert_eq!(
                [end("a").await, end("m").await, end("z").await],
                [round, 1 + 2 * round, round],
                "{name}"
            );
        }
        cluster.stop_all().await;
    });
}

#[test]
fn produce_requests_are_appended_while_earlier_ones_wait_for_replication() {
    run(async {
        let (cluster, client) = start(&["t"]).await;
        create_on(&client, "alone", &[1], &[]).await;
        leader(&client, "alone").await;
        cluster.network.partition("n1", "n2");
        let observer = cluster.client(1).await;
        let waiting = produce(&client, "t", -1, batch(&["a"], None));
        let later = async {
            tokio::time::sleep(Duration::from_millis(10)).await;
            produce(&client, "alone", 1, batch(&["b"], None)).await
        };
        let observed = async {
            tokio::time::sleep(Duration::from_millis(100)).await;
            let ends = [offset_at(&observer, "t", -1).await, offset_at(&observer, "alone", -1).await];
            cluster.network.heal_partition("n1", "n2");
            ends
        };
        assert_eq!(tokio::join!(waiting, later, observed), (Ok(0), Ok(0), [0, 1]));
        cluster.stop_all().await;
    });
}

/// librdkafka reports all earlier batches as delivered once a later one is acknowledged.
#[test]
fn a_batch_does_not_overtake_a_rejected_one_of_its_producer() {
    run(async {
        let mut cluster = Cluster::start_with(1, 2).await;
        let client = cluster.client(1).await;
        let send = async |producer, sequence| {
            produce(&client, "t", -1, batch(&["a"], Some((producer, sequence)))).await
        };
        // Each producer writes three records.
        let check = async |producer: i64, code| {
            assert_eq!([send(producer, 1).await, send(producer, 2).await], [Err(code); 2]);
            for sequence in 0..3 {
                assert_eq!(send(producer, sequence).await, Ok(3 * producer + i64::from(sequence)));
            }
        };
        assert_eq!(send(0, 0).await, Err(UnknownTopicOrPartition));
        create_on(&client, "t", &[2], &[("min.insync.replicas", "2")]).await;
        wait_for_isr(&client, "t", "2 [2]").await;
        assert_eq!(send(1, 0).await, Err(NotLeaderOrFollower));
        reassign(&client, "t", &[2, 1]).await;
        wait_for_isr(&client, "t", "2 [1, 2]").await;
        cluster.stop(2).await;
        wait_for_isr(&client, "t", "1 [1]").await;
        assert_eq!(send(2, 0).await, Err(NotEnoughReplicas));
        configure(&client, 2, "t", "min.insync.replicas", "1").await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        for (producer, code) in (0..).zip([UnknownTopicOrPartition, NotLeaderOrFollower, NotEnoughReplicas]) {
            check(producer, code).await;
        }
    });
}

/// After OUT_OF_ORDER_SEQUENCE_NUMBER, librdkafka bumps its epoch and sends duplicates to all partitions.
#[test]
fn librdkafka_may_retry_once_after_a_gap_in_its_sequence_numbers() {
    run(async {
        let cluster = Cluster::start(1).await;
        let (client, other) = (cluster.client(1).await, cluster.client(1).await);
        let software = ApiVersionsRequest::default()
            .with_client_software_name(text("librdkafka"))
            .with_client_software_version(text("2.12.1"));
        client.send(3, software).await;
        create_on(&client, "t", &[1], &[]).await;
        leader(&client, "t").await;
        let send =
            async |client, sequence| produce(client, "t", -1, batch(&["a"], Some((0, sequence)))).await;
        assert_eq!(send(&client, 0).await, Ok(0));
        assert_eq!(send(&other, 2).await, Err(OutOfOrderSequenceNumber));
        assert_eq!([send(&client, 2).await, send(&client, 3).await], [Err(NotLeaderOrFollower); 2]);
        for sequence in 1..4 {
            assert_eq!(send(&client, sequence).await, Ok(i64::from(sequence)));
        }
        for code in [NotLeaderOrFollower, OutOfOrderSequenceNumber, OutOfOrderSequenceNumber] {
            assert_eq!(send(&client, 5).await, Err(code), "a gap that remains is reported");
        }
    });
}

/// A request that reaches a closed socket resets the connection, which discards the responses in transit.
#[test]
fn a_stopping_node_keeps_reading_from_a_producer_after_its_last_response() {
    run(async {
        let (mut cluster, _) = start(&["t"]).await;
        let stream = cluster.network.host("client").connect("n1", 9092).await;
        let (mut read, mut write) = stream.and_then(Stream::split).expect("the node listens");
        let request = produce_frame("t", 1, batch(&["a"], None));
        write.write_all(&request).await.expect("the node reads");
        read.read_u32().await.expect("a response");
        let produce_late = async {
            read.read_to_end(&mut Vec::new()).await.expect("the node closes its side");
            tokio::time::sleep(Duration::from_millis(100)).await;
            write.write_all(&request).await.expect("the node still reads");
        };
        tokio::join!(cluster.stop(1), produce_late);
    });
}
