//! The test harness, and tests of how metadata records affect partition roles and the files on disk.

pub(super) mod compacted;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak, mpsc};
use std::time::Duration;

use auth::{Peer, RequestContext};
use cluster_link::{
    BrokerDescription, BrokerLifecycle, ControllerLink, ControllerLocation, LifecycleTimeouts,
    MetadataLoader, MetadataSubscription,
};
use config::{NodeConfig, Properties};
use disk::{Disk, MemDisk, OpenMode};
use locks::watch;
use log::dirs::{DirGuard, RunningMarker};
use model::{LeaderEpoch, NodeId, Offset, PartitionIndex, Timestamp, TopicId, Uuid};
use net::pipe::PipeNetwork;
use net::{ConnectOptions, Faults, NetworkThreads, VirtualClock};
use quorum::{Blocking, CommittedBatch, StateMachine};
use record_schemas::metadata::{
    ConfigRecord, MetadataRecord, PartitionChangeRecord, PartitionRecord, RemoveTopicRecord, TopicRecord,
};
use records::batch::{BatchBuilder, NewRecord};
use remote_storage::Directory;
use replica::ReplicaRole;
use tokio_util::sync::CancellationToken;
use wire::api::{ApiKey, ListenerKind};

use crate::partitions::partition::Partition;
use crate::{DataPlane, DataPlaneOptions, DirOptions};

const ME: NodeId = NodeId::new(1);
const DIR_A: Uuid = Uuid::from_u128(500);
const DIR_B: Uuid = Uuid::from_u128(600);
pub(super) const TOPIC: TopicId = Uuid::from_u128(77);

/// A data plane and the metadata log that drives it.
pub(super) struct Harness {
    pub(super) data: Arc<DataPlane>,
    replay: MetadataLoader,
    steps: MetadataSubscription,
    /// Log directories that failed.
    offline_dirs: watch::Receiver<BTreeSet<Uuid>>,
    end: Offset,
    /// Keeps unused channels open.
    _channels: (BrokerLifecycle, watch::Sender<Offset>, watch::Sender<ControllerLocation>),
}

fn config(extra: &str) -> NodeConfig {
    let text = "process.roles=broker\nnode.id=1\nlog.dirs=/a,/b\nlisteners=PLAINTEXT://n1:9092\n\
                controller.listener.names=CONTROLLER\ncontroller.quorum.bootstrap.servers=n9:9093\n";
    let text = format!("{text}{extra}");
    let properties = Properties::parse("test.properties", text.as_bytes()).expect("well-formed");
    NodeConfig::from_properties(&properties).unwrap_or_else(|error| panic!("{error}"))
}

pub(super) fn disk() -> MemDisk {
    let disk = MemDisk::new();
    for dir in ["/a", "/b"] {
        disk.create_dir_all(Path::new(dir)).expect("the disk is empty");
    }
    disk
}

impl Harness {
    pub(super) async fn open(disk: &MemDisk, was_clean: bool) -> Self {
        Self::open_with(disk, was_clean, Blocking::Inline).await
    }

    pub(super) async fn open_with(disk: &MemDisk, was_clean: bool, blocking: Blocking) -> Self {
        Self::open_in(disk, was_clean, blocking, &["/a", "/b"], Weak::new(), "").await
    }

    /// Opens with `extra` lines in the properties file.
    pub(super) async fn open_configured(disk: &MemDisk, extra: &str) -> Self {
        Self::open_in(disk, true, Blocking::Inline, &["/a", "/b"], Weak::new(), extra).await
    }

    /// Opens with only `dirs` of `/a` and `/b` available.
    async fn open_in(
        disk: &MemDisk,
        was_clean: bool,
        blocking: Blocking,
        dirs: &[&str],
        guard: Weak<DirGuard>,
        extra: &str,
    ) -> Self {
        let network = Arc::new(PipeNetwork::new().host("n1"));
        let (replay, readers) = MetadataLoader::new();
        let steps = readers.published.subscribe();
        let (location, located) = watch::channel(ControllerLocation::default());
        let link = ControllerLink::new(network.clone(), ConnectOptions::default(), located, None);
        let (applied, reached) = watch::channel(Offset::ZERO);
        let describe = BrokerDescription {
            node: ME,
            cluster: Uuid::from_u128(9).into(),
            incarnation: Uuid::from_u128(8),
            listeners: Vec::new(),
            features: BTreeMap::new(),
            rack: None,
            log_dirs: Vec::new(),
            previous_epoch: None,
            settings: Default::default(),
        };
        let second = Duration::from_secs(1);
        let pace = LifecycleTimeouts {
            heartbeat_interval: second,
            registration_timeout: second,
            shutdown_timeout: Some(second),
            dir_failure_timeout: second,
        };
        let leave = CancellationToken::new();
        let (offline, offline_dirs) = watch::channel(BTreeSet::new());
        let (cordoned, cordoned_dirs) = watch::channel(BTreeSet::new());
        let (lifecycle, broker) = BrokerLifecycle::new(
            describe,
            link.clone(),
            reached,
            offline_dirs.clone(),
            cordoned_dirs,
            pace,
            leave,
        );
        let ids = [("/a", DIR_A), ("/b", DIR_B)].map(|(dir, id)| (PathBuf::from(dir), id));
        let is_available = |dir: &PathBuf| dirs.iter().any(|it| Path::new(it) == dir);
        let options = DataPlaneOptions {
            node: ME,
            cluster: Uuid::from_u128(9).into(),
            config: Arc::new(config(extra)),
            network,
            store: Some(Arc::new(Directory::new(Arc::new(disk.clone()), Blocking::Inline, "/store".into()))),
            clock: Arc::new(VirtualClock::starting_at(Timestamp::new(1_700_000_000_000))),
            blocking,
            threads: NetworkThreads::none(),
            faults: Faults::default(),
            published: readers.published,
            controllers: link,
            broker,
            seed: 3,
            was_clean,
            lost_power: false,
        };
        let paths = vec![PathBuf::from("/a"), PathBuf::from("/b")];
        let dirs = DirOptions {
            all: ids.iter().filter(|(dir, _)| is_available(dir)).cloned().collect(),
            absent: ids.iter().map(|(dir, _)| dir.clone()).filter(|dir| !is_available(dir)).collect(),
            guard,
            disk: Arc::new(disk.clone()),
            running: RunningMarker::new(Arc::new(disk.clone()), paths, None),
            offline,
            cordoned,
        };
        let data = DataPlane::open(options, dirs).await.expect("the directories can be read");
        // The metadata is current, but the broker stays fenced, so that each test decides when stray logs are renamed.
        data.plane.progress.send_modify(|progress| progress.has_caught_up = true);
        let reporter = lifecycle.reporter();
        reporter.confirm_metadata(tokio::time::Instant::now());
        tokio::spawn(async move {
            loop {
                tokio::time::sleep(second).await;
                reporter.confirm_metadata(tokio::time::Instant::now());
            }
        });
        Self {
            data,
            replay,
            steps,
            offline_dirs,
            end: Offset::ZERO,
            _channels: (lifecycle, applied, location),
        }
    }

    /// Publishes and fully applies one batch of metadata records.
    pub(super) async fn apply_records(&mut self, records: Vec<MetadataRecord>) {
        self.publish(records);
        self.step().await;
        while self.data.process_backlog().await {}
    }

    /// Publishes and fully applies records that were derived from ZooKeeper.
    pub(super) async fn apply_from_zookeeper(
        &mut self,
        records: &[MetadataRecord],
        view: cluster_link::ZooKeeperView,
    ) {
        self.end = self.end.next();
        self.replay
            .apply_from_zookeeper(records, view, self.end, Timestamp::new(0))
            .expect("the records replay");
        self.step().await;
        while self.data.process_backlog().await {}
    }

    /// Publishes one batch of the log without applying it.
    pub(super) fn publish(&mut self, records: Vec<MetadataRecord>) {
        let base_offset = self.end;
        self.end = base_offset.plus(i64::try_from(records.len()).expect("few"));
        let last_offset = Offset::new(self.end.get() - 1);
        let (epoch, timestamp) = (LeaderEpoch::new(1), Timestamp::new(0));
        self.replay.apply(&CommittedBatch { base_offset, last_offset, epoch, timestamp, records });
    }

    /// Applies the published records, without processing the backlog.
    pub(super) async fn step(&self) {
        let step = self.steps.next().await;
        self.data.apply(&step).await;
    }

    /// Returns one line per partition, such as `t-0 leads 3`.
    pub(super) fn roles(&self) -> Vec<String> {
        self.data.plane.partitions().iter().map(|partition| describe(partition)).collect()
    }
}

fn describe(partition: &Partition) -> String {
    let state = partition.write();
    let role = match state.replica.role() {
        ReplicaRole::Leader(leader) => format!("leads {}", leader.leader_epoch()),
        ReplicaRole::Follower(follower) => format!("follows {} in {}", follower.leader(), follower.epoch()),
        ReplicaRole::Offline => "waits".to_owned(),
    };
    let log = if state.log.is_some() { "" } else { " without a log" };
    format!("{} {role}{log}", partition.name)
}

pub(super) fn topic(id: TopicId, name: &str) -> MetadataRecord {
    TopicRecord { name: name.to_owned(), topic_id: id, origin: None }.into()
}

pub(super) fn partition(topic: TopicId, index: i32, replicas: &[i32], leader: i32) -> MetadataRecord {
    PartitionRecord {
        partition_id: index,
        topic_id: topic,
        replicas: replicas.to_vec(),
        isr: replicas.to_vec(),
        leader,
        leader_epoch: 0,
        partition_epoch: 0,
        ..PartitionRecord::default()
    }
    .into()
}

pub(super) fn change_leader(topic: TopicId, index: i32, leader: i32) -> MetadataRecord {
    PartitionChangeRecord { partition_id: index, topic_id: topic, leader, ..PartitionChangeRecord::default() }
        .into()
}

pub(super) fn run(test: impl Future<Output = ()>) {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_time().start_paused(true).build().expect("a runtime");
    // With a paused clock, a hung test would advance time forever.
    let in_time = runtime.block_on(async { tokio::time::timeout(Duration::from_secs(600), test).await });
    in_time.expect("the test timed out");
}

/// Stalls IO on the files of the segment at offset 0 until the returned sender is used. Sending fails if the stall timed out, which means
/// that it blocked the test's thread.
pub(super) fn stall_first_segment(disk: &MemDisk) -> mpsc::Sender<()> {
    let is_first = |path: &PathBuf| path.to_string_lossy().contains("/00000000000000000000.");
    let paths: Vec<PathBuf> = disk.files().into_iter().map(|(path, _)| path).filter(is_first).collect();
    assert!(paths.len() >= 3, "{paths:?}");
    let (disk, (release, released)) = (disk.clone(), mpsc::channel());
    let (begin, begun) = mpsc::channel();
    std::thread::spawn(move || {
        disk.stall(&paths, || {
            begin.send(()).expect("the test waits for it");
            let _ = released.recv_timeout(Duration::from_secs(10));
        });
    });
    begun.recv().expect("it begins");
    release
}

/// Returns a request context with the given API version.
pub(super) fn request_context(version: i16) -> RequestContext {
    RequestContext::new(ApiKey::Produce, version, Peer::internal(ListenerKind::Broker))
}

pub(super) fn names(disk: &MemDisk, dir: &str) -> Vec<String> {
    let entries = disk.list(Path::new(dir)).expect("it exists");
    entries.into_iter().filter(|entry| entry.is_dir).map(|entry| entry.name).collect()
}

/// A batch of one record.
pub(super) fn batch(timestamp: Timestamp, value: &str) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Offset::ZERO, LeaderEpoch::new(0));
    builder.push(&NewRecord { timestamp, value: Some(value.as_bytes()), ..NewRecord::default() });
    let mut batch = Vec::new();
    builder.finish(&mut batch).expect("no codec");
    batch
}

#[test]
fn partition_roles_follow_the_metadata() {
    run(async {
        let mut harness = Harness::open(&disk(), true).await;
        harness
            .apply_records(vec![
                topic(TOPIC, "t"),
                partition(TOPIC, 0, &[1, 2], 1),
                partition(TOPIC, 1, &[2, 1], 2),
                partition(TOPIC, 2, &[2, 3], 2),
            ])
            .await;
        assert_eq!(harness.roles(), ["t-0 leads 0", "t-1 follows 2 in 0"]);
        harness.apply_records(vec![change_leader(TOPIC, 0, 2), change_leader(TOPIC, 1, 1)]).await;
        assert_eq!(harness.roles(), ["t-0 follows 2 in 1", "t-1 leads 1"]);
        harness.apply_records(vec![change_leader(TOPIC, 0, -1)]).await;
        assert_eq!(harness.roles(), ["t-0 waits", "t-1 leads 1"]);
        assert!(harness.data.stop().await);
    });
}

#[test]
fn a_deleted_topics_directories_go_to_the_trash_at_once() {
    run(async {
        let disk = disk();
        let mut harness = Harness::open(&disk, true).await;
        harness
            .apply_records(vec![
                topic(TOPIC, "t"),
                partition(TOPIC, 0, &[1], 1),
                partition(TOPIC, 1, &[1], 1),
            ])
            .await;
        assert_eq!((names(&disk, "/a"), names(&disk, "/b")), (vec!["t-0".into()], vec!["t-1".into()]));
        harness.apply_records(vec![RemoveTopicRecord { topic_id: TOPIC, deletion: None }.into()]).await;
        assert!(harness.roles().is_empty());
        let trashed = |dir| names(&disk, &format!("{dir}/{}", names(&disk, dir)[0])).len();
        let again = Uuid::from_u128(78);
        harness.apply_records(vec![topic(again, "t"), partition(again, 0, &[1], 1)]).await;
        assert_eq!((["/a", "/b"].map(trashed), harness.roles().len()), ([1, 1], 1));
        assert!(harness.data.stop().await);
    });
}

#[test]
fn a_log_of_an_earlier_topic_with_the_same_name_becomes_a_stray() {
    run(async {
        let disk = disk();
        let mut harness = Harness::open(&disk, true).await;
        harness.apply_records(vec![topic(TOPIC, "t"), partition(TOPIC, 0, &[1], 1)]).await;
        assert!(harness.data.stop().await);
        let mut harness = Harness::open(&disk, true).await;
        let again = Uuid::from_u128(78);
        harness.apply_records(vec![topic(again, "t"), partition(again, 0, &[1], 1)]).await;
        assert_eq!(harness.roles(), ["t-0 leads 0"]);
        let names = names(&disk, "/a");
        assert!(names.len() == 2 && names.iter().any(|name| name.ends_with("-stray")), "{names:?}");
        assert!(harness.data.stop().await);
    });
}

#[test]
fn a_log_that_cannot_be_opened_keeps_only_its_own_partition_offline() {
    run(async {
        let disk = disk();
        for index in 0..2 {
            let dir = PathBuf::from(format!("/a/t-{index}"));
            disk.create_dir_all(&dir).expect("no fault");
            log::partition_metadata::write(&disk, &dir, TOPIC).expect("no fault");
        }
        let of_other_partition = format!("version: 0\ntopic_id: {TOPIC}\npartition: 0 48674bc7");
        disk::write_atomically(&disk, Path::new("/a/t-1/partition.metadata"), of_other_partition.as_bytes())
            .expect("no fault");
        let mut harness = Harness::open(&disk, true).await;
        harness
            .apply_records(vec![
                topic(TOPIC, "t"),
                partition(TOPIC, 0, &[1], 1),
                partition(TOPIC, 1, &[1], 1),
            ])
            .await;
        assert_eq!(harness.roles(), ["t-0 leads 0", "t-1 waits without a log"]);
        assert!(!harness.data.stop().await, "a broken log prevents a clean shutdown");
    });
}

/// Writes a log of two segments with one record each. The first is compacted and ends at 2; the second starts
/// at 9.
fn write_log_with_gap(disk: &MemDisk, dir: &str) {
    disk.create_dir_all(Path::new(dir)).expect("no fault");
    log::partition_metadata::write(disk, Path::new(dir), TOPIC).expect("no fault");
    for (segment, offset) in [(0, 1), (9, 9)] {
        let mut builder = BatchBuilder::new(Offset::new(offset), LeaderEpoch::new(0));
        let timestamp = Timestamp::new(1);
        builder.push(&NewRecord { timestamp, key: Some(b"k"), value: Some(b"v"), headers: &[] });
        let mut bytes = Vec::new();
        builder.finish(&mut bytes).expect("nothing is compressed");
        let path = PathBuf::from(format!("{dir}/{segment:020}.log"));
        disk.open(&path, OpenMode::ReadWrite).expect("no fault").write_at(&bytes, 0).expect("no fault");
    }
}

#[test]
fn a_truncated_tail_is_reported_at_each_start_until_the_broker_has_registered() {
    run(async {
        let disk = disk();
        write_log_with_gap(&disk, "/a/t-0");
        disk.remove_file(Path::new("/a/t-0/00000000000000000009.log")).expect("no fault");
        let segment =
            disk.open(Path::new("/a/t-0/00000000000000000000.log"), OpenMode::ReadWrite).expect("it exists");
        segment.write_at(b"?", segment.len().expect("no fault") - 2).expect("no fault");
        for (registers, reported) in [(false, 1), (true, 1), (false, 0)] {
            let mut harness = Harness::open(&disk, false).await;
            assert_eq!(harness.data.damaged_logs().len(), reported);
            if registers {
                harness.apply_records(vec![topic(TOPIC, "t"), partition(TOPIC, 0, &[1, 2], 2)]).await;
            }
            harness.data.stop().await;
        }
    });
}

#[test]
fn only_a_follower_truncates_at_a_suspect_gap() {
    run(async {
        let disk = disk();
        (0..3).for_each(|index| write_log_with_gap(&disk, &format!("/a/t-{index}")));
        // The last partition has no leader, so its gap is still suspect after the restart.
        for _ in 0..2 {
            let mut harness = Harness::open(&disk, false).await;
            assert!(!harness.data.damaged_logs().is_empty(), "the broker must report a possible loss");
            let roles = [1, 2, -1].into_iter().enumerate();
            let roles = roles.map(|(index, leader)| partition(TOPIC, index as i32, &[1, 2], leader));
            harness.apply_records(std::iter::once(topic(TOPIC, "t")).chain(roles).collect()).await;
            let ends = harness.data.plane.partitions().into_iter().map(|partition| {
                let state = partition.write();
                let log = state.log.as_ref().expect("it can be read");
                (log.trusted_end_offset().get(), log.end_offset().get())
            });
            assert_eq!(ends.collect::<Vec<_>>(), [(10, 10), (2, 2), (2, 10)]);
            assert!(!harness.data.stop().await, "a suspect log prevents a clean shutdown");
        }
    });
}

#[test]
fn config_changes_reach_existing_partitions() {
    run(async {
        let mut harness = Harness::open(&disk(), true).await;
        harness.apply_records(vec![topic(TOPIC, "t"), partition(TOPIC, 0, &[1], 1)]).await;
        let set = |kind, resource: &str, name: &str, value: &str| {
            let (resource_name, name) = (resource.to_owned(), name.to_owned());
            ConfigRecord { resource_type: kind, resource_name, name, value: Some(value.to_owned()) }.into()
        };
        let sizes = |harness: &Harness| {
            let partition = harness.data.plane.partition((TOPIC, PartitionIndex::new(0))).expect("it exists");
            let settings = partition.write().settings.clone();
            (settings.topic.batch_bytes_max, settings.topic.min_insync_replicas)
        };
        harness.apply_records(vec![set(4, "", "message.max.bytes", "5000")]).await;
        assert_eq!(sizes(&harness), (5_000, 1));
        harness
            .apply_records(vec![
                set(2, "t", "max.message.bytes", "700"),
                set(2, "t", "min.insync.replicas", "2"),
            ])
            .await;
        assert_eq!(sizes(&harness), (700, 2));
        assert!(harness.data.stop().await);
    });
}

#[test]
fn partitions_are_reassigned_when_the_number_of_fetchers_changes() {
    run(async {
        let mut harness = Harness::open(&disk(), true).await;
        let roles = (0..4).map(|index| partition(TOPIC, index, &[1, 2, 3], if index < 3 { 2 } else { 3 }));
        harness.apply_records(std::iter::once(topic(TOPIC, "t")).chain(roles).collect()).await;
        let assignments = |harness: &Harness| {
            harness.data.applier.try_lock().expect("no step is in progress").fetchers.describe_assignments()
        };
        assert_eq!(assignments(&harness), ["2/0: t-0 t-1 t-2", "3/0: t-3"], "one is the default");
        let set = |value: Option<&str>| {
            let (resource_name, name) = (String::new(), "num.replica.fetchers".to_owned());
            ConfigRecord { resource_type: 4, resource_name, name, value: value.map(str::to_owned) }.into()
        };
        harness.apply_records(vec![set(Some("2"))]).await;
        assert_eq!(assignments(&harness), ["2/0: t-0 t-2", "2/1: t-1", "3/1: t-3"]);
        harness.apply_records(vec![change_leader(TOPIC, 1, 1), change_leader(TOPIC, 2, 3)]).await;
        assert_eq!(assignments(&harness), ["2/0: t-0", "3/0: t-2", "3/1: t-3"]);
        harness.apply_records(vec![set(None)]).await;
        assert_eq!(assignments(&harness), ["2/0: t-0", "3/0: t-2 t-3"]);
        assert!(harness.data.stop().await);
    });
}

#[test]
fn a_failed_directory_takes_its_partitions_offline_and_is_reported() {
    run(async {
        let disk = disk();
        let mut harness = Harness::open(&disk, true).await;
        let roles = (0..4).map(|index| partition(TOPIC, index, &[1], 1));
        harness.apply_records(std::iter::once(topic(TOPIC, "t")).chain(roles).collect()).await;
        let failing = harness.data.plane.partition((TOPIC, PartitionIndex::new(1))).expect("it exists");
        failing.write().fail();
        harness.offline_dirs.changed().await.expect("the data plane lives");
        assert_eq!(*harness.offline_dirs.borrow(), BTreeSet::from([DIR_B]), "the directory's id");
        assert_eq!(harness.data.offline_dirs(), 1);
        let expected = ["t-0 leads 0", "t-1 waits without a log", "t-2 leads 0", "t-3 waits without a log"];
        assert_eq!(harness.roles(), expected);
        let created = (4..6).map(|index| partition(TOPIC, index, &[1], 1));
        harness.apply_records(created.collect()).await;
        assert_eq!(
            harness.roles()[4..],
            ["t-4 leads 0", "t-5 leads 0"],
            "new replicas go to the online directory"
        );
        assert_eq!(names(&disk, "/b").len(), 2);
        assert!(!harness.data.stop().await);
    });
}

/// Returns the record of a partition that is assigned to `directory`.
fn partition_in_dir(index: i32, directory: Uuid) -> MetadataRecord {
    let record = PartitionRecord {
        partition_id: index,
        topic_id: TOPIC,
        replicas: vec![1],
        isr: vec![1],
        leader: 1,
        leader_epoch: 0,
        partition_epoch: 0,
        directories: vec![directory],
        ..PartitionRecord::default()
    };
    record.into()
}

#[test]
fn a_replica_in_an_unavailable_directory_is_not_recreated() {
    run(async {
        let disk = disk();
        let mut harness = Harness::open_in(&disk, false, Blocking::Inline, &["/a"], Weak::new(), "").await;
        harness
            .apply_records(vec![
                topic(TOPIC, "t"),
                partition_in_dir(0, DIR_A),
                partition_in_dir(1, DIR_B),
                partition_in_dir(2, Uuid::ZERO),
            ])
            .await;
        assert_eq!(harness.roles(), ["t-0 leads 0", "t-1 waits without a log", "t-2 leads 0"]);
        assert_eq!(names(&disk, "/a"), ["t-0", "t-2"]);
        assert!(!harness.data.stop().await);
        let mut harness = Harness::open(&disk, false).await;
        harness.apply_records(vec![topic(TOPIC, "t"), partition_in_dir(1, DIR_B)]).await;
        assert_eq!(
            (harness.roles(), names(&disk, "/b")),
            (vec!["t-1 leads 0".to_owned()], vec!["t-1".to_owned()])
        );
    });
}

#[test]
fn an_unmounted_directory_fails_and_is_not_recreated() {
    run(async {
        let (disk, b) = (disk(), Path::new("/b"));
        disk.open(&b.join("meta.properties"), OpenMode::ReadWrite).expect("no fault");
        let lock = Disk::lock(&disk, &b.join(".lock")).expect("it is not locked");
        let guard = Arc::new(DirGuard::new(Arc::new(disk.clone()), vec![(b.to_owned(), lock)]));
        let dirs = ["/a", "/b"];
        let mut harness =
            Harness::open_in(&disk, true, Blocking::Inline, &dirs, Arc::downgrade(&guard), "").await;
        harness
            .apply_records(vec![topic(TOPIC, "t"), partition_in_dir(0, DIR_A), partition_in_dir(1, DIR_B)])
            .await;
        disk.rename(b, Path::new("/unmounted")).expect("no fault");
        harness.apply_records(vec![partition(TOPIC, 2, &[1], 1), partition(TOPIC, 3, &[1], 1)]).await;
        harness.offline_dirs.changed().await.expect("the data plane lives");
        assert_eq!(*harness.offline_dirs.borrow(), BTreeSet::from([DIR_B]));
        assert!(!disk.exists(b).expect("no fault"), "it would be on the wrong disk");
        assert_eq!(harness.roles()[..2], ["t-0 leads 0", "t-1 waits without a log"]);
        assert!(!harness.data.stop().await);
        assert!(!disk.exists(b).expect("no fault"));
    });
}

fn load_options(disk: &MemDisk, was_clean: bool) -> crate::LoadOptions {
    let (disk, dirs): (Arc<dyn Disk>, Vec<_>) = (Arc::new(disk.clone()), vec!["/a".into(), "/b".into()]);
    let context = log::trash::TrashContext::new(disk.clone(), dirs.clone(), Timestamp::default, 0);
    let trash = dirs.iter().map(|dir| log::trash::Trash::open(context.clone(), dir, TOPIC)).collect();
    let options = log::LogConfig::default();
    crate::LoadOptions {
        disk,
        dirs,
        trash,
        remote_dir: None,
        options,
        was_clean,
        lost_power: false,
        threads: 1,
    }
}

#[test]
fn a_start_without_file_descriptors_fails_no_log_directory() {
    let disk = disk();
    (0..3).for_each(|index| write_log_with_gap(&disk, &format!("/a/t-{index}")));
    let lines = log::checkpoint::CheckpointOffsets::new();
    log::checkpoint::write(&disk, Path::new("/a"), log::checkpoint::LOG_START, &lines).expect("no fault");
    for calls in 0.. {
        let disk = disk.deep_copy();
        disk.create_dir_all(Path::new("/b")).expect("no fault");
        let plan = load_options(&disk, false);
        disk.exhaust_descriptors_after(Some(calls));
        match crate::storage::open::open_all(&plan) {
            Err(error) => assert!(matches!(error, crate::DataPlaneError::OutOfDescriptors(_)), "{error}"),
            Ok(opened) => {
                assert!(calls > 0 && opened.failed.is_empty(), "after {calls} calls");
                assert_eq!(opened.logs.values().filter(|loaded| loaded.log.is_ok()).count(), 3);
                break;
            }
        }
    }
}

#[test]
fn directories_that_a_start_deletes_go_to_the_trash_only_during_a_migration() {
    for (is_migrating, expected) in [(false, 0), (true, 2)] {
        let disk = disk();
        disk.create_dir_all(Path::new("/a/t-0")).expect("no fault");
        for suffix in ["delete", "future"] {
            let dir = Path::new("/b").join(format!("t-0.0123456789abcdef0123456789abcdef-{suffix}"));
            disk.create_dir_all(&dir).expect("no fault");
            disk::write_atomically(&disk, &dir.join("00000000000000000000.log"), b"records")
                .expect("no fault");
        }
        if is_migrating {
            let journal = Path::new("/a").join(log::trash::MIGRATION_JOURNAL);
            disk::write_atomically(&disk, &journal, b"{}").expect("no fault");
        }
        let plan = load_options(&disk, true);
        assert!(crate::storage::open::open_all(&plan).expect("no fault").failed.is_empty());
        assert!(
            disk.list(Path::new("/b")).expect("no fault").iter().all(|entry| !entry.name.starts_with("t-0"))
        );
        assert_eq!(log::trash::migration_files(&disk, Path::new("/b")).expect("no fault").len(), expected);
    }
}

#[test]
fn a_sync_without_file_descriptors_fails_no_log_directory() {
    run(async {
        for calls in 0.. {
            let disk = disk();
            write_log_with_gap(&disk, "/a/t-0");
            let mut harness = Harness::open(&disk, false).await;
            harness.apply_records(vec![topic(TOPIC, "t"), partition(TOPIC, 0, &[1], 1)]).await;
            let (plane, end) = (&harness.data.plane, Offset::new(10));
            let partition = plane.partition((TOPIC, PartitionIndex::new(0))).expect("it exists");
            disk.exhaust_descriptors_after(Some(calls));
            let first = crate::partitions::durability::sync_to(plane, &partition, end).await;
            disk.exhaust_descriptors_after(None);
            crate::partitions::durability::sync_to(plane, &partition, end)
                .await
                .expect("descriptors are back");
            assert_eq!((harness.roles(), harness.data.offline_dirs()), (vec!["t-0 leads 0".to_owned()], 0));
            assert!(harness.data.stop().await);
            if first.is_ok() {
                assert!(calls > 0);
                break;
            }
        }
    });
}

/// The limit is generous, because tests run unoptimized and in parallel. The measured times are printed.
#[test]
fn thousands_of_partitions_are_created_and_change_leaders_quickly() {
    run(async {
        let disk = disk();
        let mut harness = Harness::open(&disk, true).await;
        let mut records = vec![topic(TOPIC, "t")];
        records.extend((0..10_000).map(|index| {
            partition(TOPIC, index, &[1 + index % 3, 1 + (index + 1) % 3, 1 + (index + 2) % 3], 1 + index % 3)
        }));
        let start = std::time::Instant::now();
        harness.apply_records(records).await;
        let created = start.elapsed();
        let led_count =
            |harness: &Harness| harness.roles().iter().filter(|role| role.contains("leads")).count();
        assert_eq!(led_count(&harness), 3_334);
        let start = std::time::Instant::now();
        harness
            .apply_records(
                (0..10_000)
                    .filter(|index| index % 3 == 1)
                    .map(|index| change_leader(TOPIC, index, 1))
                    .collect(),
            )
            .await;
        let moved = start.elapsed();
        assert_eq!(led_count(&harness), 6_667);
        println!("created 10,000 partitions in {created:?}, changed 3,333 leaders in {moved:?}");
        assert!(created + moved < Duration::from_secs(20));
    });
}
