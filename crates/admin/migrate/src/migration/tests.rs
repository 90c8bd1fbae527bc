//! Tests migrations that are interrupted at every step, on in-memory disks.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use controller::bootstrap::default_records;
use disk::{Crash, Disk, MemDisk, read_file, write_atomically};
use model::{LeaderEpoch, NodeId, Offset, Timestamp, Uuid};
use quorum::migration::{InitialQuorumState, write_initial_state};
use quorum::{Voter, Voters};
use record_schemas::metadata::{MetadataRecord, PartitionRecord, TopicRecord};
use zookeeper::{Severity, Znode, ZnodeTree};

use super::{OfflineMigration, OfflineMigrationError, has_run, read_nodes};
use crate::from_zookeeper::ZooKeeperSource;
use crate::journal::MigrationJournal;
use crate::node::KafkaNode;
use crate::rollback::Rollback;
use crate::verify::verify;

const FILES: [&str; 2] = ["/e/1.properties", "/e/2.properties"];
const TOPIC: Uuid = Uuid::from_u128(9_000);

type Contents = BTreeMap<PathBuf, Vec<u8>>;

fn put(disk: &MemDisk, path: &str, text: &str) {
    let path = Path::new(path);
    let dir = path.parent().expect("an absolute path");
    disk.create_dir_all(dir).expect("memory");
    write_atomically(disk, path, text.as_bytes()).expect("memory");
    dir.ancestors().try_for_each(|dir| disk.sync_dir(dir)).expect("memory");
}

/// Builds two stopped KRaft nodes with a topic on both. The second controller is lagging.
fn kraft_nodes() -> MemDisk {
    let disk = MemDisk::new();
    let voters = Voters([1, 2].map(|id| (NodeId::new(id), Voter::default())).into());
    let topic = TopicRecord { name: "orders".to_owned(), topic_id: TOPIC, origin: None };
    let partition = PartitionRecord {
        partition_id: 0,
        topic_id: TOPIC,
        replicas: vec![1, 2],
        isr: vec![1, 2],
        leader: 1,
        leader_epoch: 0,
        partition_epoch: 0,
        ..Default::default()
    };
    let records: Vec<MetadataRecord> =
        default_records().into_iter().chain([topic.into(), partition.into()]).collect();
    for (id, end) in [(1, 40), (2, 30)] {
        let journal_home = format!("/d{id}");
        put(
            &disk,
            &format!("/e/{id}.properties"),
            &format!(
                "process.roles=broker,controller\nnode.id={id}\nlog.dirs={journal_home}\n\
                 controller.quorum.voters=1@a:9093,2@b:9093\ncontroller.listener.names=CONTROLLER\n\
                 listeners=PLAINTEXT://:9092,CONTROLLER://:9093\n"
            ),
        );
        let directory = Uuid::from_u128(100 + id);
        put(
            &disk,
            &format!("{journal_home}/meta.properties"),
            &format!("version=1\nnode.id={id}\ncluster.id=abc\ndirectory.id={directory}\n"),
        );
        put(&disk, &format!("{journal_home}/.kafka_cleanshutdown"), "{}");
        put(
            &disk,
            &format!("{journal_home}/orders-0/partition.metadata"),
            &format!("version: 0\ntopic_id: {TOPIC}"),
        );
        put(&disk, &format!("{journal_home}/orders-0/00000000000000000000.log"), "");
        let (epoch, end) = (LeaderEpoch::new(3), Offset::new(end));
        let log = InitialQuorumState {
            epoch,
            end,
            timestamp: Timestamp::new(5),
            voters: &voters,
            records: &records,
        };
        write_initial_state(&disk, Path::new(&journal_home), &log).expect("memory");
    }
    disk
}

/// Builds two stopped ZooKeeper-mode brokers with a topic on both. One has a copy of a metadata log from
/// Kafka's own migration.
fn brokers() -> MemDisk {
    let disk = MemDisk::new();
    for id in [1, 2] {
        let lines = format!(
            "broker.id={id}\nzookeeper.connect=z:2181\nlog.dirs=/d{id}\nlisteners=PLAINTEXT://127.0.0.1:909{id}\n"
        );
        put(&disk, &format!("/e/{id}.properties"), &lines);
        put(
            &disk,
            &format!("/d{id}/meta.properties"),
            &format!("version=0\nbroker.id={id}\ncluster.id=abc\n"),
        );
        put(&disk, &format!("/d{id}/.kafka_cleanshutdown"), "{}");
        put(&disk, &format!("/d{id}/orders-0/00000000000000000000.log"), "");
    }
    put(&disk, "/d2/__cluster_metadata-0/00000000000000000000.log", "a copy");
    disk
}

/// Returns the znodes of those brokers.
fn tree() -> ZnodeTree {
    let topic = format!(r#"{{"version":3,"partitions":{{"0":[1,2]}},"topic_id":"{TOPIC}"}}"#);
    let state = r#"{"version":1,"leader":1,"leader_epoch":4,"controller_epoch":2,"isr":[1,2]}"#;
    let znodes = [
        ("/cluster/id", r#"{"version":"1","id":"abc"}"#),
        ("/brokers/topics/orders", &topic),
        ("/brokers/topics/orders/partitions/0/state", state),
    ];
    let znode = |data: &str| Znode { data: data.as_bytes().to_vec(), ..Znode::default() };
    znodes.into_iter().map(|(path, data)| (path.to_owned(), znode(data))).collect()
}

fn contents(disk: &MemDisk) -> Contents {
    let files = disk.files().into_iter().filter(|(path, _)| !path.ends_with(".lock"));
    files.map(|(path, len)| (path.clone(), read_file(disk, &path, len).expect("memory"))).collect()
}

fn migrate_kraft(disk: &MemDisk) -> Result<(), OfflineMigrationError> {
    let files = FILES.map(PathBuf::from);
    let migration = OfflineMigration::prepare_kraft(disk, &files, &mut || Uuid::from_u128(1_000))?;
    assert_eq!(migration.findings, []);
    migration.execute(disk, &mut |_| {})
}

fn migrate_zookeeper(disk: &MemDisk) -> Result<(), OfflineMigrationError> {
    let nodes = read_nodes(disk, &FILES.map(PathBuf::from), &mut || Uuid::from_u128(1_000))?;
    let migration = OfflineMigration::prepare_zookeeper(nodes, &ZooKeeperSource::for_test(&tree()))?;
    let subjects: Vec<&str> = migration.findings.iter().map(|finding| finding.subject.as_str()).collect();
    assert_eq!(subjects, ["voters"], "the only finding is that two voters tolerate no failure");
    migration.execute(disk, &mut |_| {})
}

fn roll_back(disk: &MemDisk) -> Result<(), OfflineMigrationError> {
    Rollback::prepare(disk, &FILES.map(PathBuf::from))?.execute(disk, &mut |_| {})
}

/// Runs `action` on copies of `disk` with a power loss at each step in turn, and checks that repeating it
/// gives the same result.
fn interrupt(
    disk: &MemDisk,
    action: fn(&MemDisk) -> Result<(), OfflineMigrationError>,
    mut check: impl FnMut(u64, &MemDisk),
) {
    let uninterrupted = disk.deep_copy();
    let before = uninterrupted.operations();
    action(&uninterrupted).expect("no fault is injected");
    let steps = uninterrupted.operations() - before;
    assert!(steps > 20, "it has {steps} steps");
    for step in 0..steps {
        let interrupted = disk.deep_copy();
        interrupted.stop_after(step);
        action(&interrupted).expect_err("the power failed");
        interrupted.crash(Crash::Power);
        check(step, &interrupted);
        action(&interrupted).unwrap_or_else(|error| panic!("stopped after {step}: {error}"));
        let (expected, got) = (contents(&uninterrupted), contents(&interrupted));
        let differs = expected.iter().find(|(path, bytes)| got.get(*path) != Some(bytes));
        assert_eq!(differs.map(|(path, _)| path), None, "stopped after {step}");
        assert_eq!(got.len(), expected.len(), "stopped after {step}: {:?}", got.keys());
    }
}

#[test]
fn interrupted_migration_resumes_with_the_same_result() {
    interrupt(&kraft_nodes(), migrate_kraft, |step, disk| {
        // A node's new configuration file exists only once everything else is written.
        for id in [1, 2] {
            let is_ready = disk.exists(Path::new(&format!("/e/{id}.kastle.properties"))).expect("memory");
            let state = format!("/d{id}/__cluster_metadata-0/00000000000000000040-0000000003.checkpoint");
            assert!(!is_ready || disk.exists(Path::new(&state)).expect("memory"), "stopped after {step}");
        }
    });
}

#[test]
fn the_new_file_turns_off_records_and_changes_in_the_console() {
    let disk = kraft_nodes();
    migrate_kraft(&disk).expect("no fault is injected");
    let node = KafkaNode::read(&disk, Path::new("/e/1.kastle.properties")).expect("the file is valid");
    assert_eq!(
        ["console.records.enable", "console.changes.enable"].map(|key| node.value(key)),
        [Some("false"); 2]
    );
}

#[test]
fn interrupted_rollback_resumes_with_the_same_result() {
    let kraft_nodes = kraft_nodes();
    let before = contents(&kraft_nodes);
    let migrated = kraft_nodes.deep_copy();
    migrate_kraft(&migrated).expect("no fault is injected");
    interrupt(&migrated, roll_back, |_, _| {});
    roll_back(&migrated).expect("no fault is injected");
    let after = contents(&migrated);
    for (path, bytes) in &before {
        let is_metadata = path.to_string_lossy().contains("__cluster_metadata-0");
        assert!(is_metadata || after.get(path) == Some(bytes), "{} has changed", path.display());
    }
    let new: Vec<_> = after.keys().filter(|path| !before.contains_key(*path)).collect();
    assert!(new.iter().all(|path| path.to_string_lossy().contains("__cluster_metadata-0")), "{new:?}");
}

#[test]
fn interrupted_zookeeper_migration_and_rollback_resume_with_the_same_result() {
    let brokers = brokers();
    let before = contents(&brokers);
    interrupt(&brokers, migrate_zookeeper, |_, _| {});
    let migrated = brokers.deep_copy();
    migrate_zookeeper(&migrated).expect("no fault is injected");
    for journal_home in ["/d1", "/d2"] {
        // As if Kastle had run.
        put(&migrated, &format!("{journal_home}/.kastle_running"), "1");
        let node = KafkaNode::read(&migrated, Path::new(&format!("/e/{}.properties", &journal_home[2..])))
            .expect("readable");
        assert!(has_run(&migrated, &node).expect("memory"));
    }
    interrupt(&migrated, roll_back, |_, _| {});
    roll_back(&migrated).expect("no fault is injected");
    let mut after = contents(&migrated);
    // `partition.metadata` may remain, because Kafka would write the same content.
    after.retain(|path, _| !path.ends_with("partition.metadata"));
    let deleted = "/d2/__cluster_metadata-0/00000000000000000000.log";
    let expected: Contents = before.into_iter().filter(|(path, _)| path != Path::new(deleted)).collect();
    assert_eq!(after, expected);
}

#[test]
fn repeated_zookeeper_migration_without_a_journal_retains_the_metadata_log() {
    let disk = brokers();
    migrate_zookeeper(&disk).expect("no fault is injected");
    for dir in ["/d1", "/d2"] {
        put(&disk, &format!("{dir}/.kastle_running"), "1");
        put(&disk, &format!("{dir}/__cluster_metadata-0/00000000000000000099.log"), "later topics");
        MigrationJournal::remove(&disk, Path::new(dir)).expect("memory");
    }
    let before = contents(&disk);
    migrate_zookeeper(&disk).expect("the nodes are skipped");
    assert_eq!(contents(&disk), before);
}

#[test]
fn migration_fails_on_a_full_disk_and_resumes_with_space() {
    let disk = kraft_nodes();
    disk.set_capacity(Some(disk.used_bytes() + 200));
    migrate_kraft(&disk).expect_err("the disk is full");
    disk.set_capacity(None);
    migrate_kraft(&disk).expect("the disk has space");
}

#[test]
fn metadata_older_than_the_logs_blocks_the_migration() {
    let disk = kraft_nodes();
    put(&disk, "/d2/orders-0/leader-epoch-checkpoint", "0\n1\n7 0\n");
    let migration =
        OfflineMigration::prepare_kraft(&disk, &FILES.map(PathBuf::from), &mut || Uuid::from_u128(1_000));
    let findings = migration.expect("preparing succeeds").findings;
    let messages: Vec<String> = findings.iter().map(ToString::to_string).collect();
    assert!(
        messages.len() == 1 && messages[0].contains("node 2: its logs of orders-0 have later leader epochs"),
        "{messages:?}"
    );
    assert_eq!(findings[0].severity, Severity::Blocker);
}

#[test]
fn recreated_topic_is_not_reported_as_corrupt() {
    let disk = kraft_nodes();
    migrate_kraft(&disk).expect("no fault is injected");
    let messages = || {
        let reports = verify(&disk, &FILES.map(PathBuf::from)).expect("readable");
        let findings = reports.into_iter().flat_map(|report| report.findings);
        findings.map(|finding| format!("{} {finding}", finding.severity)).collect::<Vec<_>>()
    };
    assert_eq!(messages(), Vec::<String>::new());
    let other = Uuid::from_u128(9_001);
    put(&disk, "/d1/orders-0/partition.metadata", &format!("version: 0\ntopic_id: {other}"));
    let messages = messages();
    assert!(
        messages.len() == 1
            && messages[0].starts_with("warning partition orders-0: node 1 has another topic"),
        "{messages:?}"
    );
}
