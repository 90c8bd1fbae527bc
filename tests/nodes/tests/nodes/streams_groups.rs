//! Streams groups on running nodes: task assignment, internal topic creation and coordinator failover.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use auth::{Authorizer, Operation, Principal, Resource, ResourceType};
use model::ErrorCode;
use wire::messages::streams_group_heartbeat_request::{Subtopology, TopicInfo, Topology};
use wire::messages::update_features_request::FeatureUpdateKey;
use wire::messages::{
    GroupId, ResponseKind, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
    UpdateFeaturesRequest, text, topic,
};

use crate::separate_roles::replica_counts;
use crate::support::groups::TestGroup;
use crate::support::records::{create, leader};
use crate::support::{Cluster, run};
use crate::user_access::{start_separate, stop_separate};

const FEW_PARTITIONS: &str = "offsets.topic.num.partitions=4\ngroup.streams.initial.rebalance.delay.ms=0\n\
                   group.streams.assignment.interval.ms=0\n";
const MISSING_SOURCE_TOPICS: i8 = 1;
const MISSING_INTERNAL_TOPICS: i8 = 3;
const CHANGELOG: &str = "g-counts-changelog";

async fn start_cluster() -> Cluster {
    let cluster = Cluster::start_configured(3, 3, FEW_PARTITIONS).await;
    cluster.client(1).await;
    cluster
}

/// Returns a topology that reads topic `t` and has one changelog topic.
fn topology() -> Topology {
    let counts = TopicInfo { name: topic(CHANGELOG), ..TopicInfo::default() };
    let subtopology = Subtopology {
        subtopology_id: text("0"),
        source_topics: vec![topic("t")],
        state_changelog_topics: vec![counts],
        ..Subtopology::default()
    };
    Topology { subtopologies: vec![subtopology], ..Topology::default() }
}

/// Sends one heartbeat for the group's only member. The response may be an error.
async fn try_heartbeat(cluster: &Cluster, group: &TestGroup, epoch: i32) -> StreamsGroupHeartbeatResponse {
    let is_joining = epoch == 0;
    let request = StreamsGroupHeartbeatRequest {
        group_id: GroupId(text("g")),
        member_id: text("m"),
        member_epoch: epoch,
        rebalance_timeout_ms: if is_joining { 10_000 } else { -1 },
        topology: is_joining.then(topology),
        // Null counts as empty in a join.
        active_tasks: None,
        standby_tasks: is_joining.then(Vec::new),
        warmup_tasks: is_joining.then(Vec::new),
        process_id: is_joining.then(|| text("p")),
        ..StreamsGroupHeartbeatRequest::default()
    };
    let code = |response: &ResponseKind| match response {
        ResponseKind::StreamsGroupHeartbeat(response) => response.error_code,
        other => panic!("{other:?}"),
    };
    match group.send(cluster, 1, request, code).await {
        ResponseKind::StreamsGroupHeartbeat(response) => response,
        other => panic!("{other:?}"),
    }
}

async fn heartbeat(cluster: &Cluster, group: &TestGroup, epoch: i32) -> StreamsGroupHeartbeatResponse {
    let response = try_heartbeat(cluster, group, epoch).await;
    assert_eq!(response.error_code, 0, "{response:?}");
    response
}

fn statuses(response: &StreamsGroupHeartbeatResponse) -> Vec<i8> {
    response.status.iter().flatten().map(|status| status.status_code).collect()
}

/// Heartbeats until the member has a task for each partition. Returns the member epoch and the status codes
/// received.
async fn join(cluster: &Cluster, group: &TestGroup) -> (i32, Vec<i8>) {
    let (mut epoch, mut status_codes) = (0, Vec::new());
    for _ in 0..200 {
        let response = heartbeat(cluster, group, epoch).await;
        epoch = response.member_epoch;
        status_codes.extend(statuses(&response));
        let tasks = response.active_tasks.into_iter().flatten();
        if tasks.flat_map(|tasks| tasks.partitions).collect::<Vec<_>>() == [0, 1, 2] {
            status_codes.dedup();
            return (epoch, status_codes);
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    panic!("the member is not assigned all tasks; statuses: {status_codes:?}")
}

#[test]
fn internal_topics_are_created_and_tasks_survive_a_coordinator_failover() {
    run(async {
        let mut cluster = start_cluster().await;
        let mut group = TestGroup::new("g");
        assert_eq!(statuses(&heartbeat(&cluster, &group, 0).await), [MISSING_SOURCE_TOPICS]);
        let client = cluster.client(1).await;
        create(&client, "t", 3, 3, &[]).await;
        let (epoch, received) = join(&cluster, &group).await;
        assert!(received.contains(&MISSING_INTERNAL_TOPICS), "{received:?}");
        leader(&client, CHANGELOG).await;
        drop(client);
        let first = group.coordinator(&cluster).await;
        cluster.kill(first);
        group.bootstrap_node = first % 3 + 1;
        let received = heartbeat(&cluster, &group, epoch).await;
        assert_eq!(
            (received.member_epoch, received.active_tasks),
            (epoch, None),
            "the assignment is unchanged"
        );
        assert_ne!(group.coordinator(&cluster).await, first);
        cluster.stop_all().await;
    });
}

#[test]
fn an_internal_topic_gets_the_replication_factor_of_the_brokers_file() {
    run(async {
        let broker =
            format!("{FEW_PARTITIONS}offsets.topic.replication.factor=1\ndefault.replication.factor=1\n");
        let cluster = start_separate("default.replication.factor=3\n", &broker).await;
        let client = cluster.client(2).await;
        create(&client, "t", 3, 1, &[]).await;
        let mut group = TestGroup::new("g");
        group.bootstrap_node = 2;
        join(&cluster, &group).await;
        assert_eq!(replica_counts(&client, CHANGELOG).await, [1, 1, 1]);
        stop_separate(cluster).await;
    });
}

/// Allows everything except creating topics other than `t`.
struct DenyCreate;

impl Authorizer for DenyCreate {
    fn permits(&self, _: &Principal, _: IpAddr, operation: Operation, resource: Resource<'_>) -> bool {
        operation != Operation::Create || resource.name == "t"
    }

    fn permits_any(&self, _: &Principal, _: IpAddr, _: Operation, _: ResourceType) -> bool {
        true
    }
}

#[test]
fn member_without_create_permission_gets_the_missing_topics_in_its_status() {
    run(async {
        let extra = concat!("offsets.topic.num.partitions=1\n", "offsets.topic.replication.factor=1\n");
        let cluster = Cluster::start_with_authorizer(1, 1, extra, Some(Arc::new(DenyCreate))).await;
        let group = TestGroup::new("g");
        create(&cluster.client(1).await, "t", 3, 1, &[]).await;
        let mut last_detail = String::new();
        for _ in 0..100 {
            let response = heartbeat(&cluster, &group, 0).await;
            let detail = response.status.iter().flatten().map(|status| status.status_detail.to_string());
            last_detail = detail.last().unwrap_or_default();
            if last_detail.contains(CHANGELOG) {
                break;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        let expected = format!(
            "Internal topics are missing: {CHANGELOG}; Unauthorized to CREATE on topics {CHANGELOG}."
        );
        assert_eq!(last_detail, expected);
        cluster.stop_all().await;
    });
}

#[test]
fn streams_groups_require_the_streams_version_feature() {
    run(async {
        let cluster = start_cluster().await;
        let group = TestGroup::new("g");
        let set = async |level: i16, kind: i8| {
            let update = FeatureUpdateKey::default()
                .with_feature(text("streams.version"))
                .with_max_version_level(level)
                .with_upgrade_type(kind);
            let request =
                UpdateFeaturesRequest::default().with_timeout_ms(10_000).with_feature_updates(vec![update]);
            match cluster.client(1).await.send(1, request).await {
                ResponseKind::UpdateFeatures(response) => assert_eq!(response.error_code, 0, "{response:?}"),
                other => panic!("{other:?}"),
            }
        };
        let (upgrade, downgrade) = (1, 2);
        for (level, kind, expected) in
            [(0, downgrade, ErrorCode::UnsupportedVersion), (1, upgrade, ErrorCode::None)]
        {
            set(level, kind).await;
            let mut code = ErrorCode::UnknownServerError;
            for _ in 0..100 {
                code = ErrorCode::from_code(try_heartbeat(&cluster, &group, 0).await.error_code);
                if code == expected {
                    break;
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            assert_eq!(code, expected, "streams.version={level}");
        }
        cluster.stop_all().await;
    });
}
