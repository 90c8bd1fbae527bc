//! Tests of plans, from nodes on in-memory disks.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use disk::{Disk, MemDisk, OpenMode, write_atomically};
use log::dirs::identity::{META_PROPERTIES, MetaProperties};
use log::epochs::LeaderEpochCache;
use log::partition_metadata;
use log::remote_folder::RemoteFolder;
use metadata::{ConfigResource, Image};
use model::{DirectoryId, LeaderEpoch, NodeId, Offset, PartitionIndex, Timestamp, Uuid};
use quorum::Voters;
use quorum::migration::{InitialQuorumState, write_initial_state};
use record_schemas::metadata::{
    BeginTransactionRecord, DeletedTopic, FeatureLevelRecord, MetadataRecord, PartitionRecord,
    ProducerIdsRecord, RegisterBrokerRecord, TopicRecord, TrashPurge,
};
use records::batch::{BatchBuilder, NewRecord};

use crate::plan::replay;
use crate::{NodeDirs, RecoveryError, RecoveryOptions, RecoveryPlan, Survivor, export};

const DIR: &str = "/data";
const ORDERS: u128 = 500;

fn directory(node: i32) -> DirectoryId {
    Uuid::from_u128(1_000 + u128::from(node.unsigned_abs()))
}

/// Four brokers, and `orders-0` on 1, 2 and 3 in leader epoch 5, whose leader is the first of `isr`.
fn cluster(isr: &[i32]) -> Vec<MetadataRecord> {
    let feature =
        |name: &str, feature_level| FeatureLevelRecord { name: name.to_owned(), feature_level }.into();
    let mut records = vec![feature("metadata.version", 27), feature("eligible.leader.replicas.version", 1)];
    for broker_id in 1..=4 {
        let (log_dirs, incarnation_id) = (vec![directory(broker_id)], directory(broker_id));
        let broker =
            RegisterBrokerRecord { broker_id, incarnation_id, log_dirs, fenced: false, ..Default::default() };
        records.push(broker.into());
    }
    let topic_id = Uuid::from_u128(ORDERS);
    let partition = PartitionRecord {
        partition_id: 0,
        topic_id,
        replicas: vec![1, 2, 3],
        directories: (1..=3).map(directory).collect(),
        isr: isr.to_vec(),
        leader: isr[0],
        leader_epoch: 5,
        partition_epoch: 9,
        ..Default::default()
    };
    let ids = ProducerIdsRecord { broker_id: 1, broker_epoch: 0, next_producer_id: 3_000 };
    records.extend([
        TopicRecord { name: "orders".to_owned(), topic_id, origin: None }.into(),
        partition.into(),
        ids.into(),
    ]);
    records
}

fn voters() -> Voters {
    Voters::parse_initial(&format!("1@n1:9093:{}", directory(1)), "CONTROLLER").expect("well-formed")
}

struct TestNode(i32, Arc<MemDisk>);

impl TestNode {
    fn new(id: i32) -> Self {
        let (disk, cluster) = (MemDisk::new(), Uuid::from_u128(77).into());
        disk.create_dir_all(Path::new(DIR)).expect("memory");
        let meta = MetaProperties { cluster, node: NodeId::new(id), directory: directory(id) };
        write_atomically(&disk, &Path::new(DIR).join(META_PROPERTIES), meta.to_text().as_bytes())
            .expect("memory");
        Self(id, Arc::new(disk))
    }

    fn with_metadata(self, end: i64, records: &[MetadataRecord]) -> Self {
        let (epoch, end, timestamp) = (LeaderEpoch::new(3), Offset::new(end), Timestamp::new(1));
        let state = InitialQuorumState { epoch, end, timestamp, voters: &voters(), records };
        write_initial_state(self.1.as_ref(), Path::new(DIR), &state).expect("memory");
        self
    }

    /// Adds a log of `end` records, all of `epoch`.
    fn with_log(self, name: &str, topic: u128, epoch: i32, end: i64) -> Self {
        let (dir, mut bytes) = (Path::new(DIR).join(name), Vec::new());
        self.1.create_dir_all(&dir).expect("memory");
        partition_metadata::write(self.1.as_ref(), &dir, Uuid::from_u128(topic)).expect("memory");
        let mut batch = BatchBuilder::new(Offset::ZERO, LeaderEpoch::new(epoch));
        for _ in 0..end {
            batch.push(&NewRecord { timestamp: Timestamp::new(1), key: None, value: None, headers: &[] });
        }
        batch.finish(&mut bytes).expect("nothing is compressed");
        let segment = self.1.open(&dir.join("00000000000000000000.log"), OpenMode::ReadWrite);
        segment.and_then(|file| file.write_at(&bytes, 0)).expect("memory");
        self
    }

    /// Writes the leader epoch checkpoint of `orders-0`.
    fn with_epochs(self, starts: &[(i32, i64)]) -> Self {
        let mut epochs = LeaderEpochCache::default();
        starts.iter().for_each(|&(epoch, start)| epochs.assign(LeaderEpoch::new(epoch), Offset::new(start)));
        epochs.persist(self.1.as_ref(), &Path::new(DIR).join("orders-0")).expect("memory");
        self
    }

    fn read(&self) -> Survivor {
        self.read_as(Some(NodeId::new(self.0)))
    }

    fn read_as(&self, node: Option<NodeId>) -> Survivor {
        let (name, dir) = (format!("node {}", self.0), PathBuf::from(DIR));
        let dirs = NodeDirs { name, node, metadata_dir: dir.clone(), dirs: vec![dir] };
        Survivor::read(self.1.as_ref(), &dirs, &|| ()).expect("reads")
    }
}

fn options(lost: &[i32]) -> RecoveryOptions {
    let lost = lost.iter().copied().map(NodeId::new).collect();
    RecoveryOptions { voters: voters(), lost, log_from: None, now: Timestamp::new(2) }
}

/// Plans with all brokers other than `nodes` declared lost.
fn plan(nodes: &[TestNode]) -> (RecoveryPlan, Image) {
    let survivors: Vec<Survivor> = nodes.iter().map(TestNode::read).collect();
    let plan = RecoveryPlan::new(&survivors, &options(&[1, 2, 3, 4])).expect("plans");
    let image = replay(plan.records.iter()).expect("replays");
    (plan, image)
}

fn describe(image: &Image, topic: &str, index: i32) -> String {
    let partition =
        image.topic(topic).and_then(|it| it.partition(PartitionIndex::new(index))).expect("exists");
    let ids = |nodes: &[NodeId]| nodes.iter().map(NodeId::to_string).collect::<Vec<_>>().join(",");
    assert_eq!((partition.leader, partition.elr.len()), (None, 0));
    format!(
        "replicas={} isr={} epoch={}",
        ids(&partition.replicas),
        ids(&partition.isr),
        partition.leader_epoch
    )
}

/// `logs` has the broker, the epoch and the end offset of each surviving replica of `orders-0`.
#[track_caller]
fn check(isr: &[i32], logs: &[(i32, i32, i64)], expected: &str) {
    let node = |&(id, epoch, end)| {
        TestNode::new(id).with_metadata(50, &cluster(isr)).with_log("orders-0", ORDERS, epoch, end)
    };
    let (plan, image) = plan(&logs.iter().map(node).collect::<Vec<_>>());
    let offline = if plan.partitions.offline.is_empty() { "" } else { " offline" };
    assert_eq!(describe(&image, "orders", 0) + offline, expected);
}

#[test]
fn deleted_topics_and_purges_are_forgotten() {
    let mut records = cluster(&[1, 2, 3]);
    let deleted =
        DeletedTopic { topic_id: Uuid::from_u128(501), name: "old".to_owned(), ..Default::default() };
    records.extend([deleted.into(), TrashPurge { time: 1, ..Default::default() }.into()]);
    let (plan, image) = plan(&[TestNode::new(1).with_metadata(50, &records)]);
    let counts = |image: &Image| (image.deleted_topics().count(), image.purges().count());
    assert_eq!((counts(&plan.surviving), counts(&image)), ((1, 1), (0, 0)));
}

#[test]
fn a_remote_folder_belongs_to_the_latest_topic_that_was_restored_with_it() {
    let folder = format!("orders-{}", Uuid::from_u128(ORDERS));
    for (name, first_leader_epoch, owner) in [("orders", 6, 501), ("renamed", 6, 501), ("earlier", 3, ORDERS)]
    {
        let log = format!("{name}-0");
        let node = TestNode::new(1).with_metadata(50, &cluster(&[1, 2, 3])).with_log(&log, 501, 2, 10);
        let file = RemoteFolder { name: folder.clone(), first_leader_epoch, is_tiered: true };
        file.persist(node.1.as_ref(), &Path::new(DIR).join(log)).expect("memory");
        let (_, image) = plan(&[node]);
        let users: Vec<_> =
            image.topics().filter(|it| it.remote_folder() == folder).map(|it| it.id).collect();
        assert_eq!(users, [Uuid::from_u128(owner)], "{name}");
        let configs = image.configs(&ConfigResource::topic(name)).expect("the topic is restored");
        assert_eq!(configs.contains_key("remote.storage.enable"), owner == 501);
    }
}

#[test]
fn only_the_most_advanced_replica_can_be_elected() {
    // Equal logs: the preferred replica.
    check(&[2, 1, 3], &[(3, 5, 10), (2, 5, 10), (1, 5, 10)], "replicas=1,2,3 isr=1 epoch=101005");
    // The ISR shrank in the lost metadata.
    check(&[2, 1, 3], &[(1, 5, 4), (2, 5, 10), (3, 5, 9)], "replicas=1,2,3 isr=2 epoch=101005");
    // The leader lost its tail with the power.
    check(&[1], &[(1, 4, 4), (2, 4, 10)], "replicas=1,2,3 isr=2 epoch=101005");
    // A replica outside the known ISR was elected, and the old leader has a longer, uncommitted tail.
    check(&[1], &[(1, 5, 30), (3, 8, 12)], "replicas=1,2,3 isr=3 epoch=101008");
    // The partition was moved.
    check(&[1, 2], &[(1, 5, 10), (4, 7, 20)], "replicas=1,2,3,4 isr=4 epoch=101007");
    // A deposed leader's uncommitted records have a later epoch than the committed ones.
    check(&[1, 3], &[(2, 4, 6), (3, 3, 10)], "replicas=1,2,3 isr=3 epoch=101005");
    // A replica that was moved away long ago.
    check(&[1], &[(1, 5, 10), (4, 2, 99)], "replicas=1,2,3 isr=1 epoch=101005");
}

#[test]
fn log_without_local_records_or_epochs_is_ranked_by_its_length() {
    for (isr, emptied_at, best) in
        [(&[1][..], 1_000, 1), (&[1, 2], 1_000, 1), (&[2], 1_000, 1), (&[1, 2], 50, 2)]
    {
        let node =
            |id, end| TestNode::new(id).with_metadata(50, &cluster(isr)).with_log("orders-0", ORDERS, 5, end);
        let nodes = [node(1, 1), node(2, 100)];
        let segment = |base: i64| Path::new(DIR).join(format!("orders-0/{base:020}.log"));
        nodes[0].1.remove_file(&segment(0)).expect("memory");
        write_atomically(nodes[0].1.as_ref(), &segment(emptied_at), b"").expect("memory");
        let (_, image) = plan(&nodes);
        assert_eq!(
            describe(&image, "orders", 0),
            format!("replicas=1,2,3 isr={best} epoch=101005"),
            "{isr:?}"
        );
        // The ranks of the logs that the brokers then report.
        let partition =
            image.topic("orders").and_then(|it| it.partition(PartitionIndex::new(0))).expect("exists");
        let logs = partition.recovered_logs().expect("it has no leader yet");
        let complete = [(-1, emptied_at), (5, 100)].map(|end| logs.rank(end) >= logs.required());
        assert_eq!(complete, [best == 1, best == 2], "{isr:?}");
    }
}

#[test]
fn stale_replica_does_not_replace_a_lost_isr() {
    check(&[3, 2], &[(1, 2, 10)], "replicas=1,2,3 isr=3 epoch=101005 offline");
    check(&[3, 2], &[(1, 5, 10)], "replicas=1,2,3 isr=3 epoch=101005 offline");
    check(&[3, 2], &[(1, 6, 10)], "replicas=1,2,3 isr=1 epoch=101006");
    // An unclean election can choose the broker to which an idle partition was moved.
    check(&[3, 2], &[(4, 5, 10)], "replicas=1,2,3,4 isr=3 epoch=101005 offline");
}

#[test]
fn stale_replica_does_not_replace_an_isr_whose_directory_was_not_read() {
    // The directory in its place is empty, or has an old log.
    for node in [TestNode::new(3).with_metadata(50, &cluster(&[3])), replica(3, &[3], 2, 5)] {
        let mut without_disk = node.read();
        without_disk.replicas.iter_mut().for_each(|log| log.directory = directory(99));
        without_disk.directories = vec![directory(99)];
        let plan = RecoveryPlan::new(&[replica(1, &[3], 5, 10).read(), without_disk], &options(&[2, 4]))
            .expect("plans");
        assert_eq!(
            describe(&replay(plan.records.iter()).expect("replays"), "orders", 0),
            "replicas=1,2,3 isr=3 epoch=101005"
        );
        assert_eq!(plan.partitions.offline.len(), 1);
    }
}

/// A node with `end` records of `epoch` in `orders-0`, whose ISR is `isr`.
fn replica(id: i32, isr: &[i32], epoch: i32, end: i64) -> TestNode {
    TestNode::new(id).with_metadata(50, &cluster(isr)).with_log("orders-0", ORDERS, epoch, end)
}

/// Plans from node 1 and `copies`, and returns the log ends that are expected of the replicas of `orders-0`.
fn expected_ends(survivor: &TestNode, copies: &[TestNode]) -> String {
    let survivors: Vec<_> =
        [survivor.read()].into_iter().chain(copies.iter().map(|it| it.read_as(None))).collect();
    let plan = RecoveryPlan::new(&survivors, &options(&[2, 3, 4])).expect("plans");
    let image = replay(plan.records.iter()).expect("replays");
    let partition = image.partition(Uuid::from_u128(ORDERS), PartitionIndex::new(0)).expect("exists");
    let logs = partition.recovered_logs().into_iter().flat_map(|it| &it.replicas);
    let ends = logs.map(|log| format!("{}={}:{}", log.broker_id, log.leader_epoch, log.end_offset));
    let warning = plan.partitions.only_in_copies.iter().map(|_| "only in copies".to_owned());
    ends.chain(warning).collect::<Vec<_>>().join(" ")
}

#[test]
fn expected_log_ends_are_stored_and_records_that_only_copies_have_are_reported() {
    let isr = &[3, 2, 1];
    let survivor = replica(1, isr, 4, 10).with_epochs(&[(4, 0)]);
    assert_eq!(expected_ends(&survivor, &[replica(3, isr, 4, 12)]), "3=4:12 2=4:12 1=4:10 only in copies");
    // The leader has written nothing in its epoch.
    let leader = replica(3, isr, 4, 10).with_epochs(&[(4, 0), (5, 10)]);
    assert_eq!(expected_ends(&survivor, &[leader, replica(2, isr, 4, 7)]), "3=4:10 2=4:7 1=4:10");
    // The whole ISR is lost, or a replica outside it.
    assert_eq!(expected_ends(&replica(1, &[3], 4, 10), &[]), "3=4:11 1=4:10 2=-1:1");
}

#[test]
fn old_backup_of_the_leader_does_not_outrank_a_replica_that_continues_it() {
    let survivor = replica(1, &[3], 4, 90).with_epochs(&[(2, 0), (4, 20)]);
    assert_eq!(expected_ends(&survivor, &[replica(3, &[3], 2, 10)]), "1=4:90 3=2:10 2=-1:1");
    // From offset 20 on, the survivor has other records than the leader.
    assert_eq!(expected_ends(&survivor, &[replica(3, &[3], 2, 30)]), "3=2:30 1=2:0 2=-1:1 only in copies");
}

#[test]
fn second_recovery_prefers_a_disk_that_the_first_did_not_see() {
    let nodes = [replica(1, &[1, 2], 5, 30), replica(3, &[1, 2], 7, 12)];
    plan(&nodes[..1]).0.install(nodes[0].1.as_ref(), Path::new(DIR)).expect("installs");
    assert_eq!(describe(&plan(&nodes).1, "orders", 0), "replicas=1,2,3 isr=3 epoch=202005");
}

#[test]
fn brokers_are_fenced_and_no_counter_is_reused() {
    let mut records = cluster(&[1]);
    records.push(BeginTransactionRecord::default().into());
    records.push(
        TopicRecord { name: "unfinished".to_owned(), topic_id: Uuid::from_u128(9), origin: None }.into(),
    );
    let (plan, image) = plan(&[TestNode::new(1).with_metadata(50, &records)]);
    assert!(image.brokers().all(|broker| broker.fenced));
    assert_eq!((image.topic_count(), image.is_in_transaction()), (1, false));
    assert_eq!(image.next_producer_id().get(), 1_000_003_000);
    assert_eq!((plan.position.end_offset.get(), plan.position.epoch.get()), (1_000_000_000_000, 1_000_000));
}

#[test]
fn topics_and_partitions_that_exist_only_on_disk_are_restored_without_retention() {
    let mut older = cluster(&[1]);
    older.push(
        TopicRecord { name: "deleted".to_owned(), topic_id: Uuid::from_u128(700), origin: None }.into(),
    );
    let nodes = [
        TestNode::new(1).with_metadata(50, &cluster(&[1])).with_log("orders-1", 800, 0, 5),
        TestNode::new(2).with_log("new-2", 600, 1, 7).with_log("orders-2", ORDERS, 0, 3),
        TestNode::new(3).with_log("new-2", 600, 1, 9).with_log("new-2000000000", 600, 1, 9),
        TestNode::new(4).with_metadata(40, &older).with_log("deleted-0", 700, 0, 5),
    ];
    nodes[1].1.create_dir_all(&Path::new(DIR).join("new-3")).expect("memory");
    let (plan, image) = plan(&nodes);
    assert_eq!(describe(&image, "new", 2), "replicas=2,3 isr=3 epoch=101001");
    assert_eq!(describe(&image, "new", 1), "replicas=3,2 isr=3 epoch=101000");
    assert_eq!(describe(&image, "orders", 2), "replicas=2 isr=2 epoch=101000");
    let counts: Vec<_> = image.topics().map(|topic| (topic.name.as_str(), topic.partition_count())).collect();
    assert_eq!(counts, [("new", 4), ("orders", 3)], "new-3 was never written");
    let configs = image.configs(&ConfigResource::topic("new")).expect("it has configs");
    assert_eq!([&configs["retention.ms"], &configs["retention.bytes"]], ["-1", "-1"]);
    let stray: Vec<String> =
        plan.partitions.stray.iter().map(|(node, name)| format!("{node}:{name}")).collect();
    assert_eq!(stray, ["1:orders-1", "3:new-2000000000", "4:deleted-0"]);
}

#[test]
fn later_recovery_from_the_same_backup_issues_other_producer_ids() {
    let first_id = |now| {
        let options = RecoveryOptions { now: Timestamp::new(now), ..options(&[2, 3, 4]) };
        let plan = RecoveryPlan::new(&[replica(1, &[1], 5, 10).read()], &options).expect("plans");
        replay(plan.records.iter()).expect("replays").next_producer_id().get()
    };
    assert_eq!(first_id(1_800_000_001_000) - first_id(1_800_000_000_000), 1_000_000);
}

#[test]
fn topic_that_was_created_again_replaces_its_predecessor_if_all_replicas_were_read() {
    let node = |id| TestNode::new(id).with_metadata(50, &cluster(&[1])).with_log("orders-0", 800, 0, 5);
    let topic_id = |nodes: &[TestNode]| plan(nodes).1.topic("orders").map(|topic| topic.id);
    assert_eq!(topic_id(&[1, 2, 3].map(node)), Some(Uuid::from_u128(800)));
    assert_eq!(topic_id(&[1, 2].map(node)), Some(Uuid::from_u128(ORDERS)));
    assert_eq!(topic_id(&[node(1), node(2), replica(3, &[1], 5, 1)]), Some(Uuid::from_u128(ORDERS)));
}

#[test]
fn voters_with_round_ids_use_different_leader_epochs() {
    let partitions = [100, 200, 1_000, 2_000].map(|id| {
        let voters = Voters(voters().0.into_values().map(|voter| (NodeId::new(id), voter)).collect());
        let plan = RecoveryPlan::new(
            &[replica(1, &[1], 5, 10).read()],
            &RecoveryOptions { voters, ..options(&[2, 3, 4]) },
        )
        .expect("plans");
        describe(&replay(plan.records.iter()).expect("replays"), "orders", 0)
    });
    assert!((1..4).all(|at| !partitions[..at].contains(&partitions[at])), "{partitions:?}");
}

#[test]
fn second_recovery_keeps_the_result_of_the_first() {
    let nodes = [
        TestNode::new(1).with_metadata(50, &cluster(&[1])).with_log("orders-0", ORDERS, 5, 4),
        TestNode::new(2).with_metadata(40, &cluster(&[1])).with_log("orders-0", ORDERS, 6, 9),
    ];
    plan(&nodes).0.install(nodes[0].1.as_ref(), Path::new(DIR)).expect("installs");
    let (plan, image) = plan(&nodes);
    assert_eq!(describe(&image, "orders", 0), "replicas=1,2,3 isr=2 epoch=202006");
    assert_eq!((plan.chosen, plan.position.end_offset.get()), (0, 2_000_000_000_000));
}

#[test]
fn incomplete_or_contradictory_sources_are_rejected() {
    let error =
        |survivors: &[Survivor], lost| RecoveryPlan::new(survivors, &options(lost)).expect_err("fails");
    let first = TestNode::new(1).with_metadata(50, &cluster(&[1])).read();
    let message = error(std::slice::from_ref(&first), &[3]).to_string();
    assert!(message.contains("`--lost 2,4`"), "{message}");
    assert!(matches!(error(&[TestNode::new(1).read()], &[]), RecoveryError::NoMetadata));

    let foreign = Survivor { cluster: Uuid::from_u128(78).into(), ..TestNode::new(2).read() };
    assert!(matches!(error(&[first.clone(), foreign], &[3, 4]), RecoveryError::OtherCluster { .. }));

    let formatted_again = [first, TestNode::new(2).with_metadata(90, &cluster(&[1])[..2]).read()];
    assert!(matches!(error(&formatted_again, &[3, 4]), RecoveryError::Conflict(_)));
    let chosen = RecoveryOptions { log_from: Some(0), ..options(&[3, 4]) };
    assert_eq!(RecoveryPlan::new(&formatted_again, &chosen).expect("plans").surviving.topic_count(), 1);
}

#[test]
fn export_round_trips_and_any_truncation_is_detected() {
    let node = TestNode::new(2).with_metadata(50, &cluster(&[1])).with_log("orders-0", ORDERS, 5, 4);
    let node = node.with_epochs(&[(5, 0)]);
    let (disk, path, original) = (node.1.as_ref(), Path::new("/node2.export"), node.read());
    export::write(disk, &original, Path::new(DIR), path).expect("writes");
    let read = export::read(disk, path).expect("reads");
    assert!(export::is_export(disk, path) && read.is_complete);
    assert_eq!(
        (read.node, read.replicas, read.copy.log),
        (original.node, original.replicas, original.copy.log)
    );
    for len in (0..disk.file_len(path).expect("exists")).rev() {
        disk.open(path, OpenMode::WriteExisting).and_then(|file| file.truncate(len)).expect("memory");
        assert!(matches!(export::read(disk, path), Err(RecoveryError::Export { .. })), "{len}");
    }
}

#[test]
fn a_foreign_directory_with_the_name_of_a_partition_is_not_a_replica() {
    let node = TestNode::new(1).with_log("orders-0", ORDERS, 5, 3);
    node.1.create_dir_all(&Path::new(DIR).join("backup-2024/photos")).expect("memory");
    let survivor = node.read();
    let names: Vec<String> = survivor.replicas.iter().map(|it| it.partition.to_string()).collect();
    assert_eq!(names, ["orders-0"]);
    assert!(survivor.is_complete, "{:?}", survivor.problems);
}
