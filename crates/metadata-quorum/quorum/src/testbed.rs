//! A test harness for in-process quorums of one and three voters: a recording state machine, in-memory disks
//! and network, and a listener that serves voters and observers.

pub(crate) mod faults;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes};
use disk::{Crash, Disk, MemDisk, OpenMode};
use locks::Mutex;
use model::{LeaderEpoch, NodeId, Offset, Timestamp, Uuid};
use net::pipe::PipeNetwork;
use net::{Faults, Network, SystemClock};
use record_schemas::metadata::{MetadataRecord, ProducerIdsRecord};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use wire::api::quorum as keys;
use wire::header::RequestHeader;
use wire::messages::{
    ApiKey, BrokerId, FetchRequest, FetchResponse, FetchSnapshotRequest, FetchSnapshotResponse, RequestKind,
    ResponseKind, fetch_response, fetch_snapshot_response, from_wire_uuid,
};

use crate::errors::OpenError;
use crate::format::write_voters;
use crate::machine::{CommittedBatch, LoadedSnapshot, StateMachine};
use crate::options::{Blocking, QuorumOptions, QuorumTuning, VoterSource};
use crate::quorum::{MetadataReadParams, Quorum, ReadOutcome};
use crate::snapshot_id::SnapshotId;
use crate::voters::{Endpoint, Voter, Voters};

/// A state machine that stores every applied record, for comparison between nodes.
#[derive(Clone, Default)]
pub(crate) struct RecordingStateMachine(Arc<Mutex<Vec<MetadataRecord>>>);

impl RecordingStateMachine {
    pub(crate) fn ids(&self) -> Vec<i64> {
        self.0.lock().expect("the lock is not poisoned").iter().map(number).collect()
    }
}

impl StateMachine for RecordingStateMachine {
    fn apply(&mut self, batch: &CommittedBatch) {
        self.0.lock().expect("the lock is not poisoned").extend(batch.records.iter().cloned());
    }

    fn snapshot(&self) -> Box<dyn FnOnce() -> Vec<MetadataRecord> + Send> {
        let records = self.0.lock().expect("the lock is not poisoned").clone();
        Box::new(move || records)
    }

    fn restore(&mut self, snapshot: &LoadedSnapshot) {
        self.0.lock().expect("the lock is not poisoned").clone_from(&snapshot.records);
    }
}

pub(crate) fn record(number: i64) -> MetadataRecord {
    MetadataRecord::ProducerIds(ProducerIdsRecord { broker_id: 1, broker_epoch: 1, next_producer_id: number })
}

pub(crate) fn number(record: &MetadataRecord) -> i64 {
    match record {
        MetadataRecord::ProducerIds(ids) => ids.next_producer_id,
        MetadataRecord::Topic(_) => -1,
        other => panic!("tests never write {other:?}"),
    }
}

/// A test node, whose disk survives restarts.
pub(crate) struct TestQuorumNode {
    pub(crate) id: i32,
    pub(crate) voters: Voters,
    pub(crate) disk: MemDisk,
    pub(crate) network: PipeNetwork,
    pub(crate) tuning: QuorumTuning,
    pub(crate) starts: u64,
    /// Whether the voters come from formatting, with their directory IDs.
    pub(crate) is_dynamic: bool,
    /// The number of times that its disk was replaced by one with a new directory ID.
    pub(crate) generation: u128,
    /// Its host name, `n1` for node 1 unless it has moved.
    pub(crate) host: String,
    /// The hosts in `controller.quorum.bootstrap.servers`.
    pub(crate) bootstrap: Vec<String>,
}

/// A running node.
pub(crate) struct RunningQuorumNode {
    pub(crate) quorum: Quorum,
    pub(crate) machine: RecordingStateMachine,
    pub(crate) serving: tokio::task::JoinHandle<()>,
}

impl TestQuorumNode {
    pub(crate) fn new(id: i32, voters: &str, network: &PipeNetwork) -> Self {
        let voters = Voters::parse_static(voters, "CONTROLLER").expect("written by the test");
        let (disk, network, tuning) = (MemDisk::new(), network.clone(), QuorumTuning::default());
        let (host, bootstrap) = (format!("n{id}"), (1..=3).map(|id| format!("n{id}")).collect());
        Self {
            id,
            voters,
            disk,
            network,
            tuning,
            starts: 0,
            is_dynamic: false,
            generation: 0,
            host,
            bootstrap,
        }
    }

    /// Replaces the disk with one that is formatted with the same command.
    pub(crate) fn replace_disk(&mut self) {
        self.disk = MemDisk::new();
        if self.is_dynamic {
            let directory = |id: &NodeId| Uuid::from_u128(1000 + id.get() as u128);
            let mut voters = self.voters.clone();
            voters.0.iter_mut().for_each(|(id, voter)| voter.directory = directory(id));
            let written = write_voters(&self.disk, Path::new("/data"), &voters, Timestamp::new(1));
            written.expect("the disk is empty");
        }
    }

    /// Replaces the disk with one that is formatted to join a quorum: a new directory ID and no initial
    /// voters.
    pub(crate) fn format_as_joiner(&mut self) {
        (self.disk, self.is_dynamic) = (MemDisk::new(), true);
        self.generation += 1;
    }

    /// A new disk that is formatted with `--standalone`.
    pub(crate) fn format_standalone(&mut self) {
        self.format_as_joiner();
        let voters = Voters([self.as_voter()].into());
        let written = write_voters(&self.disk, Path::new("/data"), &voters, Timestamp::new(1));
        written.expect("the disk is empty");
    }

    /// Returns the directory ID.
    pub(crate) fn directory(&self) -> Uuid {
        Uuid::from_u128(1000 * (1 + self.generation) + self.id as u128)
    }

    /// Returns this node's entry in a voter set.
    pub(crate) fn as_voter(&self) -> (NodeId, Voter) {
        let (listener, host) = ("CONTROLLER".to_owned(), self.host.clone());
        let endpoint = Endpoint { listener, host, port: 9093 };
        (NodeId::new(self.id), Voter { directory: self.directory(), endpoints: vec![endpoint] })
    }

    pub(crate) fn options(&self) -> QuorumOptions {
        QuorumOptions {
            node: NodeId::new(self.id),
            directory: self.directory(),
            cluster: Uuid::from_u128(77).into(),
            log_dir: PathBuf::from("/data"),
            voters: if self.is_dynamic {
                VoterSource::Formatted
            } else {
                VoterSource::Static(self.voters.clone())
            },
            bootstrap: self.bootstrap.iter().map(|host| (host.clone(), 9093)).collect(),
            address: self.as_voter().1.endpoints.pop(),
            listener: "CONTROLLER".to_owned(),
            disk: Arc::new(self.disk.clone()),
            network: Arc::new(self.network.host(&self.host)),
            clock: Arc::new(SystemClock::new()),
            seed: self.id as u64 * 1000 + self.starts,
            blocking: Blocking::Inline,
            faults: Faults::default(),
            tuning: self.tuning.clone(),
        }
    }

    pub(crate) async fn start(&mut self) -> RunningQuorumNode {
        self.try_start().await.expect("opens")
    }

    pub(crate) async fn try_start(&mut self) -> Result<RunningQuorumNode, OpenError> {
        self.starts += 1;
        let machine = RecordingStateMachine::default();
        let quorum = Quorum::open(self.options(), machine.clone()).await?;
        let host = self.network.host(&self.host);
        let serving = tokio::task::spawn_local(serve(host, quorum.clone()));
        Ok(RunningQuorumNode { quorum, machine, serving })
    }

    /// Simulates a power loss, which discards unsynced data.
    pub(crate) async fn kill(&self, running: RunningQuorumNode) {
        self.end(running).await;
        self.disk.crash(Crash::Power);
    }

    /// Kills the process without crashing its disk.
    pub(crate) async fn end(&self, running: RunningQuorumNode) {
        self.network.kill(&self.host);
        running.serving.abort();
        running.quorum.shutdown().await;
    }
}

/// Runs a controller listener that serves voters and observers.
pub(crate) async fn serve(network: impl Network + 'static, quorum: Quorum) {
    let mut listener = network.bind("0.0.0.0:9093").await.expect("the port is free");
    while let Ok(stream) = listener.accept().await {
        let quorum = quorum.clone();
        tokio::task::spawn_local(async move {
            let Ok((mut read, mut write)) = stream.split() else { return };
            while let Ok(length) = read.read_u32().await {
                let mut frame = vec![0; length as usize];
                if read.read_exact(&mut frame).await.is_err() {
                    return;
                }
                let Some(response) = handle_request(&quorum, Bytes::from(frame)).await else { return };
                if write.write_all(&response).await.is_err() {
                    return;
                }
            }
        });
    }
}

/// Returns the response frame for `frame`, or `None` to close the connection.
async fn handle_request(quorum: &Quorum, mut frame: Bytes) -> Option<Vec<u8>> {
    let header = RequestHeader::decode(&mut frame).ok()?;
    let id = header.correlation_id;
    let mut out = Vec::new();
    if keys::is_private(header.api_key) {
        let body = quorum.handle_rpc(header.api_key, frame).await.ok()?;
        out.put_u32(body.len() as u32 + 4);
        out.put_i32(id);
        out.put_slice(&body);
        return Some(out);
    }
    let response = match *wire::request::decode(&header, frame).ok()? {
        RequestKind::Fetch(request) => fetch(quorum, &request).await,
        RequestKind::FetchSnapshot(request) => fetch_snapshot(quorum, &request),
        _ => return None,
    };
    let api = ApiKey::try_from(header.api_key).ok()?;
    wire::response::encode(id, api, header.api_version, &response, &mut out).ok()?;
    Some(out)
}

async fn fetch(quorum: &Quorum, request: &FetchRequest) -> ResponseKind {
    let partition = &request.topics[0].partitions[0];
    let from = MetadataReadParams {
        offset: Offset::new(partition.fetch_offset),
        last_fetched_epoch: LeaderEpoch::from_wire(partition.last_fetched_epoch),
        current_leader_epoch: LeaderEpoch::from_wire(partition.current_leader_epoch),
        bytes_max: 1_000,
        replica: Some((
            NodeId::new(request.replica_state.replica_id.0),
            from_wire_uuid(partition.replica_directory_id),
        )),
    };
    let mut read = quorum.read(&from);
    if matches!(&read, Ok(read) if read.outcome == ReadOutcome::Batches(Bytes::new())) {
        let mut status = quorum.status();
        let more = status.wait_for(|status| status.high_watermark > from.offset);
        let _ = tokio::time::timeout(Duration::from_millis(300), more).await;
        read = quorum.read(&from);
    }
    let mut data = fetch_response::PartitionData::default();
    let status = quorum.status().borrow().clone();
    data.current_leader.leader_id = BrokerId(status.leader.map_or(-1, NodeId::get));
    data.current_leader.leader_epoch = status.epoch.get();
    match read {
        Err(error) => data.error_code = error.code().code(),
        Ok(read) => {
            data.high_watermark = read.high_watermark.get();
            match read.outcome {
                ReadOutcome::Batches(bytes) => data.records = Some(bytes),
                ReadOutcome::Diverging { epoch, end_offset } => {
                    data.diverging_epoch.epoch = epoch.get();
                    data.diverging_epoch.end_offset = end_offset.get();
                }
                ReadOutcome::Snapshot(id) => {
                    data.snapshot_id.end_offset = id.end_offset.get();
                    data.snapshot_id.epoch = id.epoch.get();
                }
            }
        }
    }
    let topic = fetch_response::FetchableTopicResponse::default().with_partitions(vec![data]);
    ResponseKind::Fetch(FetchResponse::default().with_responses(vec![topic]))
}

fn fetch_snapshot(quorum: &Quorum, request: &FetchSnapshotRequest) -> ResponseKind {
    let partition = &request.topics[0].partitions[0];
    let id = SnapshotId {
        end_offset: Offset::new(partition.snapshot_id.end_offset),
        epoch: LeaderEpoch::new(partition.snapshot_id.epoch),
    };
    let mut data = fetch_snapshot_response::PartitionSnapshot::default();
    let status = quorum.status().borrow().clone();
    data.current_leader.leader_id = BrokerId(status.leader.map_or(-1, NodeId::get));
    data.current_leader.leader_epoch = status.epoch.get();
    match quorum.read_snapshot(id, partition.position, 700, None) {
        Err(error) => data.error_code = error.code().code(),
        Ok(chunk) => {
            data.size = chunk.size as i64;
            data.position = partition.position;
            data.unaligned_records = chunk.bytes;
        }
    }
    let topic = fetch_snapshot_response::TopicSnapshot::default().with_partitions(vec![data]);
    ResponseKind::FetchSnapshot(FetchSnapshotResponse::default().with_topics(vec![topic]))
}

pub(crate) async fn until_ready(quorum: &Quorum) -> LeaderEpoch {
    let mut status = quorum.status();
    let ready = status.wait_for(|status| status.is_leader_ready);
    let ready = tokio::time::timeout(Duration::from_secs(20), ready).await;
    ready.expect("leads within 20 s").expect("runs").epoch
}

/// Runs a test on virtual time.
pub(crate) fn run(test: impl Future<Output = ()>) {
    let filter = tracing_subscriber::EnvFilter::from_default_env();
    let _ = tracing_subscriber::fmt().with_env_filter(filter).with_test_writer().try_init();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build();
    let local = tokio::task::LocalSet::new();
    runtime.expect("a runtime").block_on(local.run_until(test));
}

pub(crate) const THREE: &str = "1@n1:9093,2@n2:9093,3@n3:9093";

/// Three nodes, some of them up.
pub(crate) struct TestQuorum {
    pub(crate) nodes: Vec<TestQuorumNode>,
    pub(crate) running: Vec<Option<RunningQuorumNode>>,
}

impl TestQuorum {
    pub(crate) async fn start(tuning: QuorumTuning) -> Self {
        let mut cluster = Self::formatted(tuning, false);
        for index in 0..3 {
            cluster.start_node(index).await;
        }
        cluster
    }

    /// Three nodes that never ran.
    pub(crate) fn formatted(tuning: QuorumTuning, is_dynamic: bool) -> Self {
        let network = PipeNetwork::new();
        let node = |id| {
            let mut node = TestQuorumNode {
                tuning: tuning.clone(),
                is_dynamic,
                ..TestQuorumNode::new(id, THREE, &network)
            };
            node.replace_disk();
            node
        };
        Self { nodes: (1..=3).map(node).collect(), running: vec![None, None, None] }
    }

    /// Three nodes that are down, with copies of `disks`.
    pub(crate) fn from_disks(disks: &[MemDisk], tuning: QuorumTuning) -> Self {
        let network = PipeNetwork::new();
        let node = |(id, disk)| TestQuorumNode {
            disk: copy_of(disk),
            tuning: tuning.clone(),
            ..TestQuorumNode::new(id, THREE, &network)
        };
        Self { nodes: (1..).zip(disks).map(node).collect(), running: vec![None, None, None] }
    }

    pub(crate) async fn start_node(&mut self, index: usize) {
        let running = self.nodes[index].start().await;
        self.running[index] = Some(running);
    }

    pub(crate) async fn kill(&mut self, index: usize) {
        let running = self.running[index].take().expect("it is up");
        self.nodes[index].kill(running).await;
    }

    pub(crate) fn up(&self) -> impl Iterator<Item = &RunningQuorumNode> {
        self.running.iter().flatten()
    }

    /// Waits for a ready leader, and returns its index and epoch.
    pub(crate) async fn leader(&self) -> (usize, LeaderEpoch) {
        let deadline = tokio::time::Instant::now() + Duration::from_secs(20);
        while tokio::time::Instant::now() < deadline {
            for (index, running) in self.running.iter().enumerate() {
                let status = running.as_ref().map(|running| running.quorum.status().borrow().clone());
                if let Some(status) = status.filter(|status| status.is_leader_ready) {
                    return (index, status.epoch);
                }
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        let seen: Vec<_> = self.up().map(|running| running.quorum.status().borrow().clone()).collect();
        panic!("no leader was elected: {seen:#?}");
    }

    pub(crate) async fn append(&self, number: i64) -> Offset {
        let (index, epoch) = self.leader().await;
        let quorum = &self.running[index].as_ref().expect("it leads").quorum;
        quorum.append(epoch, None, vec![record(number)]).await.expect("a majority is up")
    }

    /// Waits until every node that is up has applied `offset`.
    pub(crate) async fn wait_applied(&self, offset: Offset) {
        for running in self.up() {
            let mut status = running.quorum.status();
            let applied = status.wait_for(|status| status.high_watermark > offset);
            let applied = tokio::time::timeout(Duration::from_secs(30), applied).await;
            applied.expect("catches up within 30 s").expect("runs");
        }
    }

    pub(crate) fn check_equal(&self, expected: &[i64]) {
        for running in self.up() {
            assert_eq!(running.machine.ids(), expected, "node {}", running.quorum.node());
        }
    }
}

/// Snapshots and segments so small that a few appends make several.
pub(crate) fn small() -> QuorumTuning {
    QuorumTuning {
        bytes_between_snapshots: 2_000,
        segment_bytes: 1_000,
        batches_behind_snapshot: 3,
        ..QuorumTuning::default()
    }
}

/// Another disk with the same files, all of them durable.
pub(crate) fn copy_of(disk: &MemDisk) -> MemDisk {
    let copy = MemDisk::new();
    for (path, len) in disk.files() {
        let bytes = disk::read_file(disk, &path, len).expect("memory");
        let dir = path.parent().expect("an absolute path");
        copy.create_dir_all(dir).expect("memory");
        let file = copy.open(&path, OpenMode::ReadWrite).expect("memory");
        file.write_at(&bytes, 0).and_then(|()| file.sync()).expect("memory");
        dir.ancestors().try_for_each(|dir| copy.sync_dir(dir)).expect("memory");
    }
    copy
}

pub(crate) fn checkpoints(node: &TestQuorumNode) -> Vec<String> {
    let files = node.disk.list(Path::new("/data/__cluster_metadata-0")).expect("memory");
    files.into_iter().map(|entry| entry.name).filter(|name| name.ends_with(".checkpoint")).collect()
}
