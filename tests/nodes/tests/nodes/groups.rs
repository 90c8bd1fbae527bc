//! Consumer groups on running nodes: responses to members, offsets, and coordinator failover.

use std::path::PathBuf;
use std::time::Duration;

use model::ErrorCode;
use private_rpc::rebalances::{REBALANCES, Rebalances};
use wire::messages::delete_topics_request::DeleteTopicState;
use wire::messages::metadata_request::MetadataRequestTopic;
use wire::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use wire::messages::offset_commit_response::OffsetCommitResponsePartition;
use wire::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use wire::messages::{
    ApiVersionsRequest, Bytes, ConsumerGroupHeartbeatRequest, DeleteGroupsRequest, DeleteTopicsRequest,
    DescribeGroupsRequest, GroupId, HeartbeatRequest, ListGroupsRequest, MetadataRequest,
    OffsetCommitRequest, OffsetFetchRequest, ResponseKind, text, topic,
};

use crate::support::groups::{TestGroup, find_coordinator};
use crate::support::records::{batch, create, leader, produce};
use crate::support::{Client, Cluster, run};

/// Few offsets partitions and no initial rebalance delay.
const FEW_PARTITIONS: &str = "offsets.topic.num.partitions=4\ngroup.initial.rebalance.delay.ms=0\n";
const SINGLE_NODE: &str = "offsets.topic.num.partitions=4\noffsets.topic.replication.factor=1\ngroup.initial.rebalance.delay.ms=0\n";

async fn start_cluster(size: i32, extra: &'static str) -> (Cluster, Client) {
    let cluster = Cluster::start_configured(size, size, extra).await;
    let client = cluster.client(1).await;
    create(&client, "t", 3, size.min(3) as i16, &[]).await;
    leader(&client, "t").await;
    (cluster, client)
}

#[test]
fn member_joins_heartbeats_commits_and_fetches_offsets() {
    run(async {
        let (cluster, _client) = start_cluster(1, SINGLE_NODE).await;
        let mut group = TestGroup::new("g");
        group.join(&cluster).await;
        assert_eq!(group.generation, 1);
        assert_eq!(group.heartbeat(&cluster).await, ErrorCode::None);
        assert_eq!(group.commit(&cluster, "t", &[(0, 5), (2, 7)]).await, "t-0 NONE t-2 NONE");
        assert_eq!(group.offsets(&cluster, "t", &[0, 1, 2]).await, "5 -1 7");
        group.generation = 9;
        assert_eq!(group.heartbeat(&cluster).await, ErrorCode::IllegalGeneration);
        assert_eq!(group.commit(&cluster, "t", &[(0, 6)]).await, "t-0 ILLEGAL_GENERATION");
        group.generation = 1;
        assert_eq!(group.leave(&cluster).await, ErrorCode::None);
        assert_eq!(group.heartbeat(&cluster).await, ErrorCode::UnknownMemberId);
        assert_eq!(group.offsets(&cluster, "t", &[0, 1, 2]).await, "5 -1 7");
        cluster.stop_all().await;
    });
}

#[test]
fn a_distant_consumer_keeps_the_configured_heartbeat_interval() {
    run(async {
        let (cluster, _client) = start_cluster(1, SINGLE_NODE).await;
        // Loads the coordinator.
        TestGroup::new("g").join(&cluster).await;
        for (group, round_trip_ms, is_shortened) in [("near", 1, true), ("far", 1_200, false)] {
            let client = cluster.client(1).await;
            let software = ApiVersionsRequest::default()
                .with_client_software_name(text("librdkafka"))
                .with_client_software_version(text("2.12.1"));
            client.send(3, software).await;
            tokio::time::sleep(Duration::from_millis(round_trip_ms)).await;
            let join = ConsumerGroupHeartbeatRequest::default()
                .with_group_id(GroupId(text(group)))
                .with_member_id(text("m"))
                .with_rebalance_timeout_ms(10_000)
                .with_subscribed_topic_names(Some(vec![topic("t")]))
                .with_topic_partitions(Some(Vec::new()));
            let ResponseKind::ConsumerGroupHeartbeat(joined) = client.send(1, join).await else {
                panic!("not a heartbeat response")
            };
            assert_eq!(
                (joined.error_code, joined.heartbeat_interval_ms < 5_000),
                (0, is_shortened),
                "{group}"
            );
        }
        cluster.stop_all().await;
    });
}

#[test]
fn rebalance_reasons_are_returned_on_request() {
    run(async {
        let (cluster, client) = start_cluster(1, SINGLE_NODE).await;
        let (mut one, mut two) = (TestGroup::new("g"), TestGroup::new("h"));
        one.join(&cluster).await;
        two.join(&cluster).await;
        assert_eq!(two.leave(&cluster).await, ErrorCode::None);
        let groups = ["g", "h"].map(|id| GroupId(text(id))).to_vec();
        let request = DescribeGroupsRequest::default().with_groups(groups);
        let ResponseKind::DescribeGroups(plain) = client.send(6, request.clone()).await else {
            panic!("unexpected response type")
        };
        assert!(plain.groups.iter().all(|group| group.unknown_tagged_fields.is_empty()));
        let with_tag = request.with_unknown_tagged_field(REBALANCES, Bytes::new());
        // Before version 5 there are no tagged fields.
        client.send(4, with_tag.clone()).await;
        let ResponseKind::DescribeGroups(described) = client.send(6, with_tag).await else {
            panic!("unexpected response type")
        };
        for group in &described.groups {
            let described =
                Rebalances::from_bytes(&group.unknown_tagged_fields[&REBALANCES]).expect("the field decodes");
            let described: Vec<&str> =
                described.rebalances.iter().map(|described| described.reason.as_str()).collect();
            let expected: &[&str] = match group.group_id.as_str() {
                "g" => &["a member joined"],
                _ => &["a member joined", "a member left"],
            };
            assert_eq!(described, expected);
        }
        cluster.stop_all().await;
    });
}

#[test]
fn unknown_partitions_are_rejected_individually() {
    run(async {
        let (cluster, _client) = start_cluster(1, SINGLE_NODE).await;
        let group = TestGroup::new("g");
        assert_eq!(
            group.commit(&cluster, "t", &[(7, 1), (0, 1)]).await,
            "t-7 UNKNOWN_TOPIC_OR_PARTITION t-0 NONE"
        );
        assert_eq!(group.commit(&cluster, "u", &[(0, 1)]).await, "u-0 UNKNOWN_TOPIC_OR_PARTITION");
        assert_eq!(
            group.delete_offsets(&cluster, "t", &[0, 9]).await,
            "t-9 UNKNOWN_TOPIC_OR_PARTITION t-0 NONE"
        );
        assert_eq!(group.offsets(&cluster, "t", &[0]).await, "-1");
        cluster.stop_all().await;
    });
}

/// The batch CRC does not cover the base offset. A flipped bit there must not make the coordinator silently
/// skip the batches that follow.
#[test]
fn coordinator_loads_a_log_with_a_corrupt_offset_only_after_its_repair() {
    // Byte 0 moves the offset far past the log end; byte 7 moves it among the next batches.
    for byte in [0, 7] {
        run(async {
            let (mut cluster, _client) = start_cluster(3, FEW_PARTITIONS).await;
            let mut group = TestGroup::new("g");
            for offset in 1..=8 {
                assert_eq!(group.commit(&cluster, "t", &[(0, offset)]).await, "t-0 NONE");
            }
            let first = group.coordinator(&cluster).await;
            let others = [first % 3 + 1, (first + 1) % 3 + 1];
            for disk in others.map(|node| cluster.disk(node)) {
                disk.flip(&written_log(disk).0, byte, 4).expect("within the file");
            }
            cluster.kill_for_restart(first);
            group.bootstrap_node = others[0];
            tokio::time::sleep(Duration::from_secs(5)).await;
            group.coordinator(&cluster).await;
            assert_eq!(group.commit_once(&cluster, "t", &[(0, 9)]).await, "t-0 NOT_COORDINATOR");
            cluster.boot(first).await;
            cluster.ready(first).await;
            tokio::time::sleep(Duration::from_secs(60)).await;
            cluster.kill(first);
            assert_eq!(group.offsets(&cluster, "t", &[0]).await, "8");
        });
    }
}

#[test]
fn coordinator_skips_no_commit_whose_base_offset_was_lowered() {
    run(async {
        // Each read of the coordinator has one batch.
        let (mut cluster, _client) =
            start_cluster(3, format!("{FEW_PARTITIONS}offsets.load.buffer.size=1\n").leak()).await;
        let mut group = TestGroup::new("g");
        assert_eq!(group.commit(&cluster, "t", &[(0, 1)]).await, "t-0 NONE");
        assert_eq!(group.commit(&cluster, "t", &[(0, 2), (1, 2)]).await, "t-0 NONE t-1 NONE");
        assert_eq!(group.commit(&cluster, "t", &[(1, 3)]).await, "t-1 NONE");
        let first = group.coordinator(&cluster).await;
        let others = [first % 3 + 1, (first + 1) % 3 + 1];
        for disk in others.map(|node| cluster.disk(node)) {
            let (log, len) = written_log(disk);
            let bytes = disk::read_file(disk, &log, len).expect("it exists");
            let second = ::records::batch::BatchHeader::parse(&bytes).expect("a batch").size_bytes;
            disk.flip(&log, second as u64 + 7, 1).expect("within the file");
        }
        cluster.kill_for_restart(first);
        group.bootstrap_node = others[0];
        tokio::time::sleep(Duration::from_secs(5)).await;
        cluster.boot(first).await;
        tokio::time::sleep(Duration::from_secs(30)).await;
        assert_eq!(group.offsets(&cluster, "t", &[0, 1]).await, "2 3");
    });
}

/// Returns the segment of `__consumer_offsets` that has records, and its size.
fn written_log(disk: &disk::MemDisk) -> (PathBuf, u64) {
    let is_written = |(path, len): &(PathBuf, u64)| {
        let path = path.to_string_lossy();
        *len > 0 && path.contains("/__consumer_offsets-") && path.ends_with(".log")
    };
    disk.files().into_iter().find(is_written).expect("commits were written")
}

#[test]
fn group_continues_after_a_coordinator_failover() {
    run(async {
        let (mut cluster, _client) = start_cluster(3, FEW_PARTITIONS).await;
        let mut group = TestGroup::new("g");
        group.join(&cluster).await;
        assert_eq!(group.commit(&cluster, "t", &[(0, 41), (1, 42)]).await, "t-0 NONE t-1 NONE");
        let first = group.coordinator(&cluster).await;
        cluster.kill(first);
        group.bootstrap_node = first % 3 + 1;
        assert_eq!(group.offsets(&cluster, "t", &[0, 1]).await, "41 42");
        assert_ne!(group.coordinator(&cluster).await, first);
        assert_eq!(
            group.heartbeat(&cluster).await,
            ErrorCode::None,
            "the member and its generation are kept"
        );
        assert_eq!(group.commit(&cluster, "t", &[(0, 43)]).await, "t-0 NONE");
        assert_eq!(group.offsets(&cluster, "t", &[0, 1]).await, "43 42");
    });
}

#[test]
fn groups_are_loaded_after_a_full_restart() {
    run(async {
        let (mut cluster, client) = start_cluster(1, SINGLE_NODE).await;
        let mut groups: Vec<TestGroup> =
            (0..20).map(|number| TestGroup::new(&format!("group-{number}"))).collect();
        for (number, group) in (0..).zip(&mut groups) {
            group.join(&cluster).await;
            assert_eq!(group.commit(&cluster, "t", &[(0, number)]).await, "t-0 NONE");
            assert_eq!(group.commit(&cluster, "t", &[(0, 100 + number)]).await, "t-0 NONE");
        }
        drop(client);
        cluster.stop(1).await;
        cluster.boot(1).await;
        cluster.ready(1).await;
        for (number, group) in (0..).zip(&groups) {
            assert_eq!(group.offsets(&cluster, "t", &[0]).await, (100 + number).to_string());
            assert_eq!(group.heartbeat(&cluster).await, ErrorCode::None);
        }
        cluster.stop_all().await;
    });
}

#[test]
fn pending_join_gets_not_coordinator_when_the_coordinator_stops() {
    run(async {
        let extra = "offsets.topic.num.partitions=1\ngroup.initial.rebalance.delay.ms=30000\n";
        let (mut cluster, _client) = start_cluster(3, extra).await;
        let group = TestGroup::new("g");
        let coordinator = group.coordinator(&cluster).await;
        let client = cluster.client(coordinator).await;
        // Version 3 does not require a member id first, so the join waits for more members.
        let joining = client.try_send(3, group.join_request(""));
        let (joined, ()) = tokio::join!(joining, async {
            tokio::time::sleep(Duration::from_secs(1)).await;
            cluster.stop(coordinator).await;
        });
        match joined {
            Some(ResponseKind::JoinGroup(response)) => {
                assert_eq!(ErrorCode::from_code(response.error_code), ErrorCode::NotCoordinator);
            }
            other => panic!("{other:?}"),
        }
        cluster.stop_all().await;
    });
}

#[test]
fn coordinator_is_unavailable_with_fewer_brokers_than_replicas() {
    run(async {
        let cluster = Cluster::start_configured(1, 2, FEW_PARTITIONS).await;
        let client = cluster.client(1).await;
        for version in 0..=6 {
            assert_eq!(
                find_coordinator(&client, version, 0, "g").await,
                Err(ErrorCode::CoordinatorNotAvailable),
                "{version}"
            );
        }
        assert_eq!(find_coordinator(&client, 4, 1, "tx").await, Err(ErrorCode::CoordinatorNotAvailable));
        assert_eq!(find_coordinator(&client, 6, 2, "s").await, Err(ErrorCode::InvalidRequest));
        cluster.stop_all().await;
    });
}

#[test]
fn every_version_finds_the_same_coordinator_and_other_brokers_reject_requests() {
    run(async {
        let (cluster, client) = start_cluster(3, FEW_PARTITIONS).await;
        let group = TestGroup::new("g");
        let coordinator = group.coordinator(&cluster).await;
        for version in 0..=6 {
            assert_eq!(find_coordinator(&client, version, 0, "g").await, Ok(coordinator), "{version}");
        }
        assert!(
            find_coordinator(&client, 4, 1, "a-transaction").await.is_ok(),
            "the transaction state topic is created too"
        );
        let other = cluster.client(coordinator % 3 + 1).await;
        let request = HeartbeatRequest::default().with_group_id(GroupId(text("g"))).with_member_id(text("m"));
        match other.send(4, request).await {
            ResponseKind::Heartbeat(response) => {
                assert_eq!(ErrorCode::from_code(response.error_code), ErrorCode::NotCoordinator);
            }
            other => panic!("{other:?}"),
        }
        cluster.stop_all().await;
    });
}

#[test]
fn internal_topics_are_marked_and_closed_to_producers() {
    run(async {
        let (cluster, client) = start_cluster(1, SINGLE_NODE).await;
        TestGroup::new("g").coordinator(&cluster).await;
        let requested = MetadataRequestTopic::default().with_name(Some(topic("__consumer_offsets")));
        let request = MetadataRequest::default().with_topics(Some(vec![requested]));
        let ResponseKind::Metadata(response) = client.send(12, request).await else {
            panic!("unexpected response type")
        };
        assert!(response.topics[0].is_internal);
        assert_eq!(response.topics[0].partitions.len(), 4);
        let written = produce(&client, "__consumer_offsets", -1, batch(&["mine"], None)).await;
        assert_eq!(written, Err(ErrorCode::InvalidTopicException));
        cluster.stop_all().await;
    });
}

#[test]
fn commit_below_min_isr_is_neither_acknowledged_nor_visible() {
    run(async {
        let extra =
            "offsets.topic.num.partitions=6\noffsets.topic.replication.factor=2\nmin.insync.replicas=2\n";
        let mut cluster = Cluster::start_configured(1, 3, extra).await;
        let client = cluster.client(1).await;
        create(&client, "t", 1, 3, &[]).await;
        leader(&client, "t").await;
        // Finds a group whose coordinator's only follower is not the only voter.
        let (group, follower) = {
            let mut matching = None;
            for number in 0..20 {
                let id = format!("g{number}");
                let group = TestGroup::new(&id);
                let coordinator = group.coordinator(&cluster).await;
                let replicas = replicas_of(&client, model::partition_for(&id, 6)).await;
                matching = replicas
                    .into_iter()
                    .find(|node| *node != coordinator && *node != 1)
                    .map(|it| (group, it));
                if matching.is_some() {
                    break;
                }
            }
            matching.expect("some partition has such replicas")
        };
        assert_eq!(group.commit(&cluster, "t", &[(0, 1)]).await, "t-0 NONE");
        cluster.stop(follower).await;
        assert_eq!(group.commit_once(&cluster, "t", &[(0, 2)]).await, "t-0 COORDINATOR_NOT_AVAILABLE");
        assert_eq!(group.offsets(&cluster, "t", &[0]).await, "1");
        cluster.boot(follower).await;
        cluster.ready(follower).await;
        assert_eq!(group.offsets(&cluster, "t", &[0]).await, "1");
        assert_eq!(group.commit(&cluster, "t", &[(0, 4)]).await, "t-0 NONE");
        assert_eq!(group.offsets(&cluster, "t", &[0]).await, "4");
        cluster.stop_all().await;
    });
}

/// Returns the replicas of a `__consumer_offsets` partition.
async fn replicas_of(client: &Client, partition: i32) -> Vec<i32> {
    let requested = MetadataRequestTopic::default().with_name(Some(topic("__consumer_offsets")));
    let request = MetadataRequest::default().with_topics(Some(vec![requested]));
    let ResponseKind::Metadata(response) = client.send(12, request).await else {
        panic!("unexpected response type")
    };
    let mut partitions = response.topics[0].partitions.iter();
    let matching = partitions.find(|it| it.partition_index == partition).expect("the partition exists");
    matching.replica_nodes.iter().map(|node| node.0).collect()
}

#[test]
fn offsets_of_a_deleted_topic_are_removed() {
    run(async {
        let (cluster, client) = start_cluster(1, SINGLE_NODE).await;
        create(&client, "gone", 1, 1, &[]).await;
        leader(&client, "gone").await;
        let group = TestGroup::new("g");
        assert_eq!(group.commit(&cluster, "gone", &[(0, 5)]).await, "gone-0 NONE");
        assert_eq!(group.commit(&cluster, "t", &[(0, 6)]).await, "t-0 NONE");
        let deleted = DeleteTopicState::default().with_name(Some(topic("gone")));
        let request = DeleteTopicsRequest::default().with_topics(vec![deleted]).with_timeout_ms(5_000);
        client.send(6, request).await;
        tokio::time::sleep(Duration::from_millis(200)).await;
        assert_eq!(group.offsets(&cluster, "gone", &[0]).await, "-1");
        assert_eq!(group.offsets(&cluster, "t", &[0]).await, "6");
        cluster.stop_all().await;
    });
}

#[test]
fn groups_of_several_partitions_are_listed_described_fetched_and_deleted_together() {
    run(async {
        let (cluster, client) = start_cluster(1, SINGLE_NODE).await;
        let names = ["a", "b", "c", "d", "e"];
        for (offset, name) in (0..).zip(names) {
            assert_eq!(TestGroup::new(name).commit(&cluster, "t", &[(0, offset)]).await, "t-0 NONE");
        }
        let ResponseKind::ListGroups(response) = client.send(5, ListGroupsRequest::default()).await else {
            panic!("unexpected response type")
        };
        let mut listed: Vec<&str> = response.groups.iter().map(|group| group.group_id.as_str()).collect();
        listed.sort_unstable();
        assert_eq!(listed, names);
        let ids = || names.map(|name| GroupId(text(name))).to_vec();
        let request = DescribeGroupsRequest::default().with_groups(ids());
        let request = request.with_include_authorized_operations(true);
        let ResponseKind::DescribeGroups(response) = client.send(5, request).await else {
            panic!("unexpected response type")
        };
        assert_eq!(response.groups.len(), 5);
        assert!(response.groups.iter().all(|group| group.group_state.as_str() == "Empty"));
        assert!(response.groups.iter().all(|group| group.authorized_operations == 0b1101_0100_1000));
        let requested = ids().into_iter().map(|id| OffsetFetchRequestGroup::default().with_group_id(id));
        let request = OffsetFetchRequest::default().with_groups(requested.collect());
        let all = request.groups.iter().map(|group| group.clone().with_topics(None)).collect();
        let ResponseKind::OffsetFetch(response) = client.send(8, request.with_groups(all)).await else {
            panic!("unexpected response type")
        };
        let mut sum = 0;
        for group in &response.groups {
            sum += group.topics[0].partitions[0].committed_offset;
        }
        assert_eq!((response.groups.len(), sum), (5, 1 + 2 + 3 + 4));
        let request = DeleteGroupsRequest::default().with_groups_names(ids());
        let ResponseKind::DeleteGroups(response) = client.send(2, request).await else {
            panic!("unexpected response type")
        };
        assert!(response.results.iter().all(|result| result.error_code == 0), "{response:?}");
        assert_eq!(response.results.len(), 5);
        let ResponseKind::ListGroups(response) = client.send(5, ListGroupsRequest::default()).await else {
            panic!("unexpected response type")
        };
        assert!(response.groups.is_empty(), "{response:?}");
        let nothing = client.send(5, DescribeGroupsRequest::default()).await;
        assert!(matches!(nothing, ResponseKind::DescribeGroups(response) if response.groups.is_empty()));
        cluster.stop_all().await;
    });
}

/// Formats each partition of the first group, in response order, as `IS_UNKNOWN_ID INDEX OFFSET CODE`.
fn format_offsets(response: ResponseKind) -> String {
    let ResponseKind::OffsetFetch(response) = response else { panic!("unexpected response type") };
    let group = &response.groups[0];
    assert_eq!(group.error_code, 0);
    let parts = group.topics.iter().flat_map(|topic| topic.partitions.iter().map(|it| (topic.topic_id, it)));
    let parts = parts.map(|(id, it)| {
        let code = ErrorCode::from_code(it.error_code).name();
        format!("{} {} {} {code}", id.as_u128() == 99, it.partition_index, it.committed_offset)
    });
    parts.collect::<Vec<_>>().join(", ")
}

#[test]
fn offsets_are_committed_and_fetched_by_topic_ids() {
    run(async {
        let (cluster, client) = start_cluster(1, SINGLE_NODE).await;
        let group = TestGroup::new("g");
        assert_eq!(group.commit(&cluster, "t", &[(1, 4)]).await, "t-1 NONE");
        let (_, id) = leader(&client, "t").await;
        let unknown_id = wire::messages::WireUuid::from_u128(99);
        let partition = |index: i32, offset: i64| {
            OffsetCommitRequestPartition::default().with_partition_index(index).with_committed_offset(offset)
        };
        let topic = |id, partitions| {
            OffsetCommitRequestTopic::default().with_topic_id(id).with_partitions(partitions)
        };
        let topics =
            vec![topic(unknown_id, vec![partition(0, 1)]), topic(id, vec![partition(0, 5), partition(9, 5)])];
        let request = OffsetCommitRequest::default().with_group_id(GroupId(text("g"))).with_topics(topics);
        let ResponseKind::OffsetCommit(response) = client.send(10, request).await else {
            panic!("unexpected response type")
        };
        let mut codes: Vec<(bool, i32, &str)> = Vec::new();
        for topic in &response.topics {
            assert!(topic.topic_id == id || topic.topic_id == unknown_id, "{response:?}");
            let one = |it: &OffsetCommitResponsePartition| {
                (topic.topic_id == id, it.partition_index, ErrorCode::from_code(it.error_code).name())
            };
            codes.extend(topic.partitions.iter().map(one));
        }
        codes.sort_unstable();
        let expected =
            [(false, 0, "UNKNOWN_TOPIC_ID"), (true, 0, "NONE"), (true, 9, "UNKNOWN_TOPIC_OR_PARTITION")];
        assert_eq!(codes, expected);
        assert_eq!(group.offsets(&cluster, "t", &[0, 1]).await, "5 4");
        let requested = |id, indexes: &[i32]| {
            OffsetFetchRequestTopics::default().with_topic_id(id).with_partition_indexes(indexes.to_vec())
        };
        let fetch = |topics| {
            let group = OffsetFetchRequestGroup::default().with_group_id(GroupId(text("g")));
            OffsetFetchRequest::default().with_groups(vec![group.with_topics(topics)])
        };
        let some = fetch(Some(vec![requested(unknown_id, &[3]), requested(id, &[0, 2])]));
        let expected = "false 0 5 NONE, false 2 -1 NONE, true 3 -1 UNKNOWN_TOPIC_ID";
        assert_eq!(format_offsets(client.send(10, some).await), expected);
        assert_eq!(format_offsets(client.send(10, fetch(None)).await), "false 0 5 NONE, false 1 4 NONE");
        cluster.stop_all().await;
    });
}
