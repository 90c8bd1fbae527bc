//! The share coordinator's state APIs. Share partition state survives coordinator failovers and log pruning.

use std::time::Duration;

use model::ErrorCode;
use wire::messages::initialize_share_group_state_request::{self as begin, InitializeStateData};
use wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use wire::messages::read_share_group_state_request::{self as read, ReadStateData};
use wire::messages::read_share_group_state_summary_request::{self as sum, ReadStateSummaryData};
use wire::messages::write_share_group_state_request::{self as write, StateBatch, WriteStateData};
use wire::messages::{
    BrokerId, InitializeShareGroupStateRequest, ListOffsetsRequest, ReadShareGroupStateRequest,
    ReadShareGroupStateSummaryRequest, RequestKind, ResponseKind, WireUuid, WriteShareGroupStateRequest,
    from_wire_uuid, text, topic,
};

use crate::support::groups::find_coordinator;
use crate::support::records::{create, leader};
use crate::support::{Cluster, run};

const STATE_TOPIC: &str = "__share_group_state";
/// The number of attempts while a coordinator moves or loads.
const TRIES: usize = 400;

/// A client for the state of group `g` in partition 0 of a topic.
struct ShareStateClient {
    topic: WireUuid,
    /// The node that receives FindCoordinator requests.
    bootstrap_node: i32,
}

impl ShareStateClient {
    async fn coordinator(&self, cluster: &Cluster) -> i32 {
        let key = format!("g:{}:0", from_wire_uuid(self.topic));
        for _ in 0..TRIES {
            match find_coordinator(&cluster.client(self.bootstrap_node).await, 6, 2, &key).await {
                Ok(node) => return node,
                Err(code) => assert_eq!(code, ErrorCode::CoordinatorNotAvailable),
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        panic!("no coordinator for {key}");
    }

    /// Sends a request to the coordinator, retrying until one is available, and formats the response.
    async fn send(&self, cluster: &Cluster, version: i16, request: impl Into<RequestKind>) -> String {
        let request = request.into();
        for _ in 0..TRIES {
            let node = self.coordinator(cluster).await;
            let response = match cluster.try_client(node).await {
                Some(client) => client.try_send(version, request.clone()).await,
                None => None,
            };
            match response.as_ref().map(format_response) {
                None | Some(Err(ErrorCode::NotCoordinator | ErrorCode::CoordinatorLoadInProgress)) => {}
                Some(Err(ErrorCode::CoordinatorNotAvailable)) => {}
                Some(Ok(text)) => return text,
                Some(Err(code)) => return code.name().to_owned(),
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        panic!("no response to {request:?}");
    }

    async fn initialize(&self, cluster: &Cluster, epoch: i32, start: i64) -> String {
        let data = begin::PartitionData::default().with_state_epoch(epoch).with_start_offset(start);
        let data = InitializeStateData::default().with_topic_id(self.topic).with_partitions(vec![data]);
        let request = InitializeShareGroupStateRequest::default().with_group_id(text("g"));
        self.send(cluster, 0, request.with_topics(vec![data])).await
    }

    async fn read(&self, cluster: &Cluster, leader_epoch: i32) -> String {
        let data = read::PartitionData::default().with_leader_epoch(leader_epoch);
        let data = ReadStateData::default().with_topic_id(self.topic).with_partitions(vec![data]);
        let request = ReadShareGroupStateRequest::default().with_group_id(text("g"));
        self.send(cluster, 0, request.with_topics(vec![data])).await
    }

    /// Writes offsets `first` to `last` as acknowledged, with the given leader epoch and start offset.
    async fn accept(
        &self,
        cluster: &Cluster,
        leader_epoch: i32,
        start: i64,
        first: i64,
        last: i64,
    ) -> String {
        let batch = StateBatch::default().with_first_offset(first).with_last_offset(last);
        let data = write::PartitionData::default()
            .with_state_epoch(1)
            .with_leader_epoch(leader_epoch)
            .with_start_offset(start)
            .with_state_batches(vec![batch.with_delivery_state(2).with_delivery_count(1)]);
        let data = data.with_delivery_complete_count(i32::try_from(last + 1 - start).expect("in range"));
        let data = WriteStateData::default().with_topic_id(self.topic).with_partitions(vec![data]);
        let request = WriteShareGroupStateRequest::default().with_group_id(text("g"));
        self.send(cluster, 1, request.with_topics(vec![data])).await
    }

    async fn read_summary(&self, cluster: &Cluster) -> String {
        let data = vec![sum::PartitionData::default()];
        let data = ReadStateSummaryData::default().with_topic_id(self.topic).with_partitions(data);
        let request = ReadShareGroupStateSummaryRequest::default().with_group_id(text("g"));
        self.send(cluster, 1, request.with_topics(vec![data])).await
    }
}

fn format_response(response: &ResponseKind) -> Result<String, ErrorCode> {
    let to_result = |code: i16, text: String| match ErrorCode::from_code(code) {
        ErrorCode::None => Ok(text),
        code => Err(code),
    };
    match response {
        ResponseKind::InitializeShareGroupState(it) => {
            to_result(it.results[0].partitions[0].error_code, "begun".to_owned())
        }
        ResponseKind::WriteShareGroupState(it) => {
            to_result(it.results[0].partitions[0].error_code, "written".to_owned())
        }
        ResponseKind::ReadShareGroupState(it) => {
            let it = &it.results[0].partitions[0];
            let batches = it.state_batches.iter().map(|batch| {
                format!(" {}-{}/{}", batch.first_offset, batch.last_offset, batch.delivery_state)
            });
            to_result(it.error_code, format!("from {}{}", it.start_offset, batches.collect::<String>()))
        }
        ResponseKind::ReadShareGroupStateSummary(it) => {
            let it = &it.results[0].partitions[0];
            let done = it.delivery_complete_count;
            to_result(
                it.error_code,
                format!("from {}, {done} done, leader {}", it.start_offset, it.leader_epoch),
            )
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn share_state_survives_coordinator_failovers() {
    run(async {
        let extra = "share.coordinator.state.topic.num.partitions=3\n";
        let mut cluster = Cluster::start_configured(3, 3, extra).await;
        create(&cluster.client(1).await, "t", 1, 3, &[]).await;
        let (_, topic) = leader(&cluster.client(1).await, "t").await;
        let mut state = ShareStateClient { topic, bootstrap_node: 1 };
        assert_eq!(state.read(&cluster, 0).await, "INVALID_REQUEST");
        assert_eq!(state.initialize(&cluster, 1, 10).await, "begun");
        assert_eq!(state.read(&cluster, 4).await, "from 10");
        for round in 0..3 {
            let first = 10 + 2 * round;
            assert_eq!(state.accept(&cluster, 4, 10, first, first).await, "written");
            let coordinator = state.coordinator(&cluster).await;
            state.bootstrap_node = 1 + coordinator % 3;
            cluster.kill_for_restart(coordinator);
            let all: String = (0..=round).map(|round| format!(" {0}-{0}/2", 10 + 2 * round)).collect();
            assert_eq!(state.read(&cluster, 4).await, format!("from 10{all}"));
            assert_eq!(state.accept(&cluster, 3, 10, 50, 50).await, "FENCED_LEADER_EPOCH");
            cluster.boot(coordinator).await;
            cluster.ready(coordinator).await;
        }
        assert_eq!(state.read_summary(&cluster).await, "from 10, 5 done, leader 4");
        cluster.stop_all().await;
    });
}

/// Returns the log start offset of the only `__share_group_state` partition.
async fn log_start(cluster: &Cluster) -> i64 {
    let data = ListOffsetsPartition::default().with_timestamp(-2);
    let data = ListOffsetsTopic::default().with_name(topic(STATE_TOPIC)).with_partitions(vec![data]);
    let request = ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![data]);
    let ResponseKind::ListOffsets(response) = cluster.client(1).await.send(7, request).await else {
        panic!("unexpected response type")
    };
    response.topics[0].partitions[0].offset
}

#[test]
fn pruned_state_topic_still_restores_the_state() {
    run(async {
        let extra = "share.coordinator.state.topic.num.partitions=1\n\
                     share.coordinator.state.topic.replication.factor=1\n\
                     share.coordinator.state.topic.min.isr=1\n\
                     share.coordinator.state.topic.prune.interval.ms=1000\n\
                     share.coordinator.snapshot.update.records.per.snapshot=3\n";
        let mut cluster = Cluster::start_configured(1, 1, extra).await;
        create(&cluster.client(1).await, "t", 1, 1, &[]).await;
        let (_, topic) = leader(&cluster.client(1).await, "t").await;
        let state = ShareStateClient { topic, bootstrap_node: 1 };
        assert_eq!(state.initialize(&cluster, 1, 0).await, "begun");
        for index in 0..10 {
            assert_eq!(state.accept(&cluster, 0, 0, 2 * index, 2 * index).await, "written");
        }
        // The snapshots are at offsets 0, 4 and 8.
        tokio::time::sleep(Duration::from_millis(1_500)).await;
        assert_eq!(log_start(&cluster).await, 8);
        cluster.kill_for_restart(1);
        cluster.boot(1).await;
        cluster.ready(1).await;
        let all: String = (0..10).map(|index| format!(" {0}-{0}/2", 2 * index)).collect();
        assert_eq!(state.read(&cluster, 0).await, format!("from 0{all}"));
        cluster.stop_all().await;
    });
}

#[test]
fn the_default_size_limit_deletes_no_share_state() {
    run(async {
        let extra = "share.coordinator.state.topic.num.partitions=1\n\
                     share.coordinator.state.topic.replication.factor=1\n\
                     share.coordinator.state.topic.min.isr=1\n\
                     log.retention.bytes=0\n\
                     log.retention.check.interval.ms=1000\n";
        let mut cluster = Cluster::start_configured(1, 1, extra).await;
        create(&cluster.client(1).await, "t", 1, 1, &[]).await;
        let (_, topic) = leader(&cluster.client(1).await, "t").await;
        let state = ShareStateClient { topic, bootstrap_node: 1 };
        assert_eq!(state.initialize(&cluster, 1, 10).await, "begun");
        tokio::time::sleep(Duration::from_secs(90)).await;
        assert_eq!(log_start(&cluster).await, 0);
        cluster.kill_for_restart(1);
        cluster.boot(1).await;
        cluster.ready(1).await;
        assert_eq!(state.read(&cluster, 0).await, "from 10");
        cluster.stop_all().await;
    });
}
