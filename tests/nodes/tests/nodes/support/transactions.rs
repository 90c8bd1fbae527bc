//! A transactional producer for both protocol versions, and a read_committed consumer that skips aborted
//! records.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::{ErrorCode, LeaderEpoch, Offset, ProducerEpoch, ProducerId, Timestamp};
use records::batch::{BatchBuilder, BatchProducer, Batches, EndMarker, NewRecord};
use wire::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use wire::messages::fetch_request::{FetchPartition, FetchTopic};
use wire::messages::metadata_request::MetadataRequestTopic;
use wire::messages::offset_fetch_request::OffsetFetchRequestTopic;
use wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use wire::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use wire::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, Bytes, DescribeTransactionsRequest, EndTxnRequest,
    FetchRequest, GroupId, InitProducerIdRequest, ListTransactionsRequest, MetadataRequest,
    OffsetFetchRequest, ProduceRequest, RequestKind, ResponseKind, TransactionalId, TxnOffsetCommitRequest,
    text, topic,
};

use super::Cluster;
use super::groups::find_coordinator;

/// The number of attempts while a coordinator or leader moves, loads or is busy.
const TRIES: usize = 300;
const PAUSE: Duration = Duration::from_millis(50);
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;

/// The transaction protocol version that a client uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TxnProtocol {
    /// The client sends AddPartitionsToTxn itself, as librdkafka does.
    V1,
    /// Leaders add the partitions and every EndTxn bumps the epoch (KIP-890), as with the Java client.
    V2,
}

pub const PROTOCOLS: [TxnProtocol; 2] = [TxnProtocol::V1, TxnProtocol::V2];

/// A transactional producer.
pub struct TxnProducer {
    pub id: String,
    pub kind: TxnProtocol,
    pub producer_id: i64,
    pub epoch: i16,
    pub timeout_ms: i32,
    /// The bootstrap nodes, tried in turn.
    pub nodes: Vec<i32>,
    sequences: BTreeMap<(String, i32), i32>,
    added: BTreeSet<(String, i32)>,
}

fn is_retriable(code: ErrorCode) -> bool {
    use ErrorCode as E;
    matches!(
        code,
        E::CoordinatorLoadInProgress
            | E::CoordinatorNotAvailable
            | E::NotCoordinator
            | E::ConcurrentTransactions
            | E::NotLeaderOrFollower
            | E::NotEnoughReplicas
            | E::NotEnoughReplicasAfterAppend
            | E::UnknownTopicOrPartition
            | E::RequestTimedOut
    )
}

/// Returns the error code of a response, or the first error if it has several codes.
pub fn error_code(response: &ResponseKind) -> ErrorCode {
    use ResponseKind as K;
    let code = match response {
        K::InitProducerId(response) => response.error_code,
        K::EndTxn(response) => response.error_code,
        K::AddOffsetsToTxn(response) => response.error_code,
        K::OffsetFetch(response) => response.error_code,
        K::ListTransactions(response) => response.error_code,
        K::DescribeTransactions(response) => {
            first_error(response.transaction_states.iter().map(|state| state.error_code))
        }
        K::AddPartitionsToTxn(response) => {
            let topics = response.results_by_topic_v3_and_below.iter();
            let partitions = topics.flat_map(|topic| &topic.results_by_partition);
            first_error(partitions.map(|it| it.partition_error_code))
        }
        K::TxnOffsetCommit(response) => {
            let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            first_error(partitions.map(|it| it.error_code))
        }
        K::Produce(response) => {
            let partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
            first_error(partitions.map(|it| it.error_code))
        }
        other => panic!("{other:?}"),
    };
    ErrorCode::from_code(code)
}

fn first_error(mut codes: impl Iterator<Item = i16>) -> i16 {
    codes.find(|code| *code != 0).unwrap_or(0)
}

/// Finds the coordinator of `key` through any reachable node of `nodes`.
pub async fn coordinator(cluster: &Cluster, nodes: &[i32], kind: i8, key: &str) -> i32 {
    for attempt in 0..TRIES {
        if let Some(client) = cluster.try_client(nodes[attempt % nodes.len()]).await {
            match tokio::time::timeout(Duration::from_secs(5), find_coordinator(&client, 4, kind, key)).await
            {
                Ok(Ok(node)) => return node,
                Ok(Err(code)) => assert!(is_retriable(code), "{code}"),
                Err(_) => {}
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
    panic!("no coordinator for {key}");
}

/// Sends a request to the coordinator of `key`, retrying on retriable errors.
async fn send_to_coordinator(
    cluster: &Cluster,
    nodes: &[i32],
    (kind, key): (i8, &str),
    version: i16,
    request: impl Into<RequestKind>,
) -> ResponseKind {
    let request = request.into();
    for _ in 0..TRIES {
        let node = coordinator(cluster, nodes, kind, key).await;
        if let Some(client) = cluster.try_client(node).await
            && let Some(response) = client.try_send(version, request.clone()).await
            && !is_retriable(error_code(&response))
        {
            return response;
        }
        tokio::time::sleep(PAUSE).await;
    }
    panic!("the coordinator of {key} is unavailable for {request:?}");
}

/// Finds the leader of a partition through any reachable node of `nodes`.
async fn leader(cluster: &Cluster, nodes: &[i32], name: &str, index: i32) -> Option<i32> {
    for &node in nodes {
        let Some(client) = cluster.try_client(node).await else { continue };
        let request_topic = MetadataRequestTopic::default().with_name(Some(topic(name)));
        let request = MetadataRequest::default().with_topics(Some(vec![request_topic]));
        let Some(ResponseKind::Metadata(response)) = client.try_send(12, request).await else { continue };
        let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        let partition = partitions.find(|it| it.partition_index == index && it.leader_id.0 >= 0);
        if let Some(partition) = partition {
            return Some(partition.leader_id.0);
        }
    }
    None
}

impl TxnProducer {
    pub fn new(id: &str, kind: TxnProtocol) -> Self {
        Self {
            id: id.to_owned(),
            kind,
            producer_id: -1,
            epoch: -1,
            timeout_ms: 60_000,
            nodes: vec![1, 2, 3],
            sequences: BTreeMap::new(),
            added: BTreeSet::new(),
        }
    }

    /// Returns a producer whose coordinator is not the node `excluded`.
    pub async fn not_coordinated_by(cluster: &Cluster, excluded: i32, kind: TxnProtocol) -> Self {
        for number in 0..50 {
            let producer = Self::new(&format!("x-{number}"), kind);
            if producer.coordinator(cluster).await != excluded {
                return producer;
            }
        }
        panic!("node {excluded} is the coordinator of every transactional id");
    }

    pub async fn coordinator(&self, cluster: &Cluster) -> i32 {
        coordinator(cluster, &self.nodes, TRANSACTION, &self.id).await
    }

    fn name(&self) -> TransactionalId {
        TransactionalId(text(&self.id))
    }

    async fn send_to_coordinator(
        &self,
        cluster: &Cluster,
        version: i16,
        request: impl Into<RequestKind>,
    ) -> ResponseKind {
        send_to_coordinator(cluster, &self.nodes, (TRANSACTION, &self.id), version, request).await
    }

    /// Sends InitProducerId, which fences any earlier producer with this transactional id.
    pub async fn init(&mut self, cluster: &Cluster) -> ErrorCode {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(self.name()))
            .with_transaction_timeout_ms(self.timeout_ms)
            .with_producer_id((-1).into())
            .with_producer_epoch(-1);
        let ResponseKind::InitProducerId(response) = self.send_to_coordinator(cluster, 5, request).await
        else {
            panic!("unexpected response type")
        };
        self.reset_identity(response.producer_id.0, response.producer_epoch);
        ErrorCode::from_code(response.error_code)
    }

    fn reset_identity(&mut self, producer: i64, epoch: i16) {
        (self.producer_id, self.epoch) = (producer, epoch);
        self.sequences.clear();
        self.added.clear();
    }

    /// Adds a partition to the transaction, unless the leader does that or it was already added.
    pub async fn add(&mut self, cluster: &Cluster, name: &str, index: i32) -> ErrorCode {
        let partition = (name.to_owned(), index);
        if self.kind == TxnProtocol::V2 || self.added.contains(&partition) {
            return ErrorCode::None;
        }
        let request_topic =
            AddPartitionsToTxnTopic::default().with_name(topic(name)).with_partitions(vec![index]);
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(self.name())
            .with_v3_and_below_producer_id(self.producer_id.into())
            .with_v3_and_below_producer_epoch(self.epoch)
            .with_v3_and_below_topics(vec![request_topic]);
        let code = error_code(&self.send_to_coordinator(cluster, 3, request).await);
        if code == ErrorCode::None {
            self.added.insert(partition);
        }
        code
    }

    /// Sends one record in the transaction, retrying until it is appended or fails permanently.
    pub async fn send(&mut self, cluster: &Cluster, name: &str, index: i32, value: &str) -> ErrorCode {
        let added = self.add(cluster, name, index).await;
        if added != ErrorCode::None {
            return added;
        }
        let sequence = *self.sequences.get(&(name.to_owned(), index)).unwrap_or(&0);
        let code = self.produce(cluster, name, index, self.request(name, index, sequence, value)).await;
        if code == ErrorCode::None {
            self.sequences.insert((name.to_owned(), index), sequence + 1);
        }
        code
    }

    fn batch(&self, base_sequence: i32, value: &str) -> Bytes {
        let (id, epoch) = (ProducerId::new(self.producer_id), ProducerEpoch::new(self.epoch));
        let producer = BatchProducer { id, epoch, base_sequence };
        let mut builder = BatchBuilder::new(Offset::ZERO, LeaderEpoch::new(0)).producer(producer, true);
        let timestamp = Timestamp::new(1_700_000_000_000);
        builder.push(&NewRecord { timestamp, value: Some(value.as_bytes()), ..NewRecord::default() });
        let mut bytes = Vec::new();
        builder.finish(&mut bytes).expect("no codec");
        bytes.into()
    }

    /// Returns the version and the request for one record with `sequence`.
    pub fn request(&self, name: &str, index: i32, sequence: i32, value: &str) -> (i16, ProduceRequest) {
        let records = self.batch(sequence, value);
        let data = PartitionProduceData::default().with_index(index).with_records(Some(records));
        let data = TopicProduceData::default().with_name(topic(name)).with_partition_data(vec![data]);
        let request = ProduceRequest::default()
            .with_transactional_id(Some(self.name()))
            .with_acks(-1)
            .with_timeout_ms(5_000)
            .with_topic_data(vec![data]);
        (if self.kind == TxnProtocol::V2 { 12 } else { 11 }, request)
    }

    async fn produce(
        &self,
        cluster: &Cluster,
        name: &str,
        index: i32,
        (version, request): (i16, ProduceRequest),
    ) -> ErrorCode {
        for _ in 0..TRIES {
            if let Some(node) = leader(cluster, &self.nodes, name, index).await
                && let Some(client) = cluster.try_client(node).await
                && let Some(response) = client.try_send(version, request.clone()).await
                && !is_retriable(error_code(&response))
            {
                return error_code(&response);
            }
            tokio::time::sleep(PAUSE).await;
        }
        panic!("no leader for {name}-{index}");
    }

    /// Commits an offset of partition 0 in the transaction.
    pub async fn commit_offset(
        &mut self,
        cluster: &Cluster,
        group: &str,
        name: &str,
        offset: i64,
    ) -> ErrorCode {
        if self.kind == TxnProtocol::V1 {
            let request = AddOffsetsToTxnRequest::default()
                .with_transactional_id(self.name())
                .with_producer_id(self.producer_id.into())
                .with_producer_epoch(self.epoch)
                .with_group_id(GroupId(text(group)));
            let added = error_code(&self.send_to_coordinator(cluster, 3, request).await);
            if added != ErrorCode::None {
                return added;
            }
        }
        self.commit_offset_without_add(cluster, group, name, offset).await
    }

    /// Like `commit_offset`, without sending AddOffsetsToTxn first.
    pub async fn commit_offset_without_add(
        &self,
        cluster: &Cluster,
        group: &str,
        name: &str,
        offset: i64,
    ) -> ErrorCode {
        let request = self.offsets_request(group, &[(name, offset)]);
        let version = if self.kind == TxnProtocol::V2 { 5 } else { 3 };
        error_code(&send_to_coordinator(cluster, &self.nodes, (GROUP, group), version, request).await)
    }

    /// Builds a TxnOffsetCommit request for partition 0 of each topic.
    pub fn offsets_request(&self, group: &str, offsets: &[(&str, i64)]) -> TxnOffsetCommitRequest {
        let topics = offsets.iter().map(|(name, offset)| {
            let partition = TxnOffsetCommitRequestPartition::default().with_committed_offset(*offset);
            TxnOffsetCommitRequestTopic::default().with_name(topic(name)).with_partitions(vec![partition])
        });
        TxnOffsetCommitRequest::default()
            .with_transactional_id(self.name())
            .with_group_id(GroupId(text(group)))
            .with_producer_id(self.producer_id.into())
            .with_producer_epoch(self.epoch)
            .with_topics(topics.collect())
    }

    /// Commits or aborts the transaction, retrying on retriable errors.
    pub async fn end(&mut self, cluster: &Cluster, commit: bool) -> ErrorCode {
        let version = if self.kind == TxnProtocol::V2 { 5 } else { 4 };
        let request = EndTxnRequest::default()
            .with_transactional_id(self.name())
            .with_producer_id(self.producer_id.into())
            .with_producer_epoch(self.epoch)
            .with_committed(commit);
        let ResponseKind::EndTxn(response) = self.send_to_coordinator(cluster, version, request).await else {
            panic!("unexpected response type")
        };
        let code = ErrorCode::from_code(response.error_code);
        if code == ErrorCode::None {
            self.added.clear();
            if self.kind == TxnProtocol::V2 {
                self.reset_identity(response.producer_id.0, response.producer_epoch);
            }
        }
        code
    }

    /// Describes the transaction as `STATE PRODUCER/EPOCH TOPIC-PARTITION...`.
    pub async fn describe(&self, cluster: &Cluster) -> String {
        let request = DescribeTransactionsRequest::default().with_transactional_ids(vec![self.name()]);
        let ResponseKind::DescribeTransactions(response) =
            self.send_to_coordinator(cluster, 0, request).await
        else {
            panic!("unexpected response type")
        };
        let state = &response.transaction_states[0];
        let mut description =
            format!("{} {}/{}", state.transaction_state.as_str(), state.producer_id.0, state.producer_epoch);
        for topic in &state.topics {
            topic
                .partitions
                .iter()
                .for_each(|index| description += &format!(" {}-{index}", topic.topic.as_str()));
        }
        description
    }

    /// Waits until the transaction is in `state`.
    pub async fn wait_for_state(&self, cluster: &Cluster, state: &str) {
        let mut description = String::new();
        for _ in 0..TRIES {
            description = self.describe(cluster).await;
            if description.split(' ').next() == Some(state) {
                return;
            }
            tokio::time::sleep(PAUSE).await;
        }
        panic!("the transaction does not reach {state}: {description}");
    }
}

/// Lists the transactions of `nodes` as sorted `ID STATE` entries.
pub async fn list_transactions(cluster: &Cluster, nodes: &[i32]) -> Vec<String> {
    let mut all = Vec::new();
    for &node in nodes {
        let client = cluster.client(node).await;
        let ResponseKind::ListTransactions(response) =
            client.send(2, ListTransactionsRequest::default()).await
        else {
            panic!("unexpected response type")
        };
        assert_eq!(response.error_code, 0);
        let states = response.transaction_states.iter();
        all.extend(
            states.map(|it| format!("{} {}", it.transactional_id.as_str(), it.transaction_state.as_str())),
        );
    }
    all.sort();
    all
}

/// Fetches a group's offset in partition 0 with `require_stable`. Returns the offset or the error.
pub async fn stable_offset(
    cluster: &Cluster,
    nodes: &[i32],
    group: &str,
    name: &str,
) -> Result<i64, ErrorCode> {
    let request_topic =
        OffsetFetchRequestTopic::default().with_name(topic(name)).with_partition_indexes(vec![0]);
    let request = OffsetFetchRequest::default()
        .with_group_id(GroupId(text(group)))
        .with_topics(Some(vec![request_topic]))
        .with_require_stable(true);
    let ResponseKind::OffsetFetch(response) =
        send_to_coordinator(cluster, nodes, (GROUP, group), 7, request).await
    else {
        panic!("unexpected response type")
    };
    let partition = &response.topics[0].partitions[0];
    match ErrorCode::from_code(partition.error_code) {
        ErrorCode::None => Ok(partition.committed_offset),
        code => Err(code),
    }
}

/// Reads a partition with read_committed. Returns its records and last stable offset, or `None` if it is
/// unavailable.
pub async fn try_read(
    cluster: &Cluster,
    nodes: &[i32],
    name: &str,
    index: i32,
) -> Option<(Vec<(i64, String)>, i64)> {
    let node = leader(cluster, nodes, name, index).await?;
    let client = cluster.try_client(node).await?;
    let (mut values, mut offset) = (Vec::new(), 0);
    loop {
        let data = FetchPartition::default()
            .with_partition(index)
            .with_fetch_offset(offset)
            .with_current_leader_epoch(-1)
            .with_partition_max_bytes(1 << 20);
        let data = FetchTopic::default().with_topic(topic(name)).with_partitions(vec![data]);
        let request = FetchRequest::default()
            .with_max_bytes(1 << 20)
            .with_isolation_level(1)
            .with_session_epoch(-1)
            .with_topics(vec![data]);
        let Some(ResponseKind::Fetch(response)) = client.try_send(12, request).await else { return None };
        let response = response.responses.first()?.partitions.first()?.clone();
        if response.error_code != 0 {
            return None;
        }
        let before = offset;
        let mut pending_aborts: Vec<(i64, i64)> = response
            .aborted_transactions
            .iter()
            .flatten()
            .map(|aborted| (aborted.first_offset, aborted.producer_id.0))
            .collect();
        pending_aborts.sort_unstable();
        let mut pending_aborts = pending_aborts.into_iter().peekable();
        let mut aborted = BTreeSet::new();
        for batch in Batches::new(response.records.as_deref().unwrap_or_default()) {
            let batch = batch.expect("a complete batch");
            while let Some((_, producer)) =
                pending_aborts.next_if(|(first_offset, _)| *first_offset <= batch.header.last_offset().get())
            {
                aborted.insert(producer);
            }
            offset = batch.header.next_offset().get();
            let producer = batch.header.producer_id;
            if batch.header.is_control() {
                if EndMarker::read(&batch).is_some_and(|marker| !marker.commit) {
                    aborted.remove(&producer);
                }
                continue;
            }
            if batch.header.is_transactional() && aborted.contains(&producer) {
                continue;
            }
            for record in batch.records(1 << 20).expect("decodable").iter() {
                let record = record.expect("well-formed");
                let value = String::from_utf8_lossy(record.value.expect("a value")).into_owned();
                values.push((record.offset.get(), value));
            }
        }
        if offset == before {
            return Some((values, response.last_stable_offset));
        }
    }
}

/// Returns the values of partition 0 that a read_committed consumer sees.
pub async fn read(cluster: &Cluster, nodes: &[i32], name: &str) -> Vec<String> {
    for _ in 0..TRIES {
        if let Some((values, _)) = try_read(cluster, nodes, name, 0).await {
            return values.into_iter().map(|(_, value)| value).collect();
        }
        tokio::time::sleep(PAUSE).await;
    }
    panic!("topic {name} is unavailable");
}

/// Waits until a read_committed consumer sees exactly these values.
pub async fn wait_for_values(cluster: &Cluster, nodes: &[i32], name: &str, expected: &[&str]) {
    let mut actual = Vec::new();
    for _ in 0..TRIES {
        actual = read(cluster, nodes, name).await;
        if actual == expected {
            return;
        }
        tokio::time::sleep(PAUSE).await;
    }
    panic!("read {actual:?}, expected {expected:?}");
}
