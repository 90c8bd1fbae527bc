//! Tests the checks before and after a migration on log directories with a history, on in-memory disks.

use std::path::{Path, PathBuf};

use disk::{Disk, MemDisk, OpenMode, read_file, write_atomically};
use log::partition_metadata;
use model::{LeaderEpoch, Offset, Timestamp, TopicId, Uuid};
use node_setup::format::random_id;
use records::batch::{BatchBuilder, NewRecord};
use zookeeper::{Severity, Znode, ZnodeTree, ZnodeWrite};

use super::{OfflineMigration, read_nodes};
use crate::from_zookeeper::{ZooKeeperSource, import_zookeeper, survey_zookeeper};
use crate::inventory::segment_path;
use crate::{topic_id_writes, verify};

const FILES: [&str; 2] = ["/e/1.properties", "/e/2.properties"];
const ID: TopicId = Uuid::from_u128(9_000);
const OTHER_ID: TopicId = Uuid::from_u128(9_001);
const CHECKPOINTS: [&str; 2] = ["recovery-point-offset-checkpoint", "replication-offset-checkpoint"];

/// Two stopped brokers, each with the offsets 0 to 30 of `t-0` in three segments.
struct Cluster {
    disk: MemDisk,
    isr: &'static str,
    znode_id: Option<TopicId>,
}

impl Cluster {
    fn new(isr: &'static str) -> Self {
        let cluster = Self { disk: MemDisk::new(), isr, znode_id: Some(ID) };
        for id in [1, 2] {
            let lines = format!(
                "broker.id={id}\nzookeeper.connect=z:2181\nlog.dirs=/d{id},/x{id}\nlisteners=PLAINTEXT://127.0.0.1:909{id}\n"
            );
            cluster.put(format!("/e/{id}.properties"), lines);
            for dir in [format!("/d{id}"), format!("/x{id}")] {
                cluster.put(
                    format!("{dir}/meta.properties"),
                    format!("version=0\nbroker.id={id}\ncluster.id=abc\n"),
                );
                cluster.put(format!("{dir}/.kafka_cleanshutdown"), "");
                cluster.put(format!("{dir}/log-start-offset-checkpoint"), "0\n0\n");
            }
            cluster.checkpoint(&format!("/d{id}"), [30, 30]);
            for base in [0, 10, 20] {
                cluster.segment(&format!("/d{id}/t-0"), base, 10, 1);
            }
            cluster.set_id(id, ID);
        }
        cluster
    }

    fn put(&self, path: impl AsRef<Path>, bytes: impl AsRef<[u8]>) {
        self.disk.create_dir_all(path.as_ref().parent().expect("an absolute path")).expect("memory");
        write_atomically(&self.disk, path.as_ref(), bytes.as_ref()).expect("memory");
    }

    /// Writes a segment with one batch per record. Different `epoch`s stand for different records.
    fn segment(&self, dir: &str, base: i64, count: i64, epoch: i32) {
        let mut bytes = Vec::new();
        for offset in base..base + count {
            let mut builder = BatchBuilder::new(Offset::new(offset), LeaderEpoch::new(epoch));
            builder.push(&NewRecord { timestamp: Timestamp::new(epoch.into()), ..NewRecord::default() });
            builder.finish(&mut bytes).expect("no codec");
        }
        self.put(segment_path(Path::new(dir), Offset::new(base), "log"), bytes);
        self.put(segment_path(Path::new(dir), Offset::new(base), "index"), "");
    }

    fn remove_segment(&self, dir: &str, base: i64, extensions: &[&str]) {
        for extension in extensions {
            self.disk
                .remove_file(&segment_path(Path::new(dir), Offset::new(base), extension))
                .expect("it exists");
        }
    }

    fn remove(&self, dir: &str) {
        self.disk.remove_dir_all(Path::new(dir)).expect("it exists");
    }

    fn empty(&self, dir: &str) {
        self.remove(dir);
        self.disk.create_dir_all(Path::new(dir)).expect("memory");
    }

    /// Sets the recovery point and the high watermark.
    fn checkpoint(&self, dir: &str, offsets: [i64; 2]) {
        for (name, offset) in CHECKPOINTS.into_iter().zip(offsets) {
            self.put(format!("{dir}/{name}"), format!("0\n1\nt 0 {offset}\n"));
        }
    }

    fn set_id(&self, node: i32, id: TopicId) {
        partition_metadata::write(&self.disk, Path::new(&format!("/d{node}/t-0")), id).expect("memory");
    }

    fn id(&self, node: i32) -> Option<TopicId> {
        let dir = PathBuf::from(format!("/d{node}/t-0"));
        partition_metadata::read(&self.disk, &dir, &self.disk.list(&dir).expect("it exists")).expect("valid")
    }

    fn tree(&self) -> ZnodeTree {
        let id = self.znode_id.map(|id| format!(r#","topic_id":"{id}""#)).unwrap_or_default();
        let state = format!(
            r#"{{"version":1,"leader":-1,"leader_epoch":4,"controller_epoch":2,"isr":[{}]}}"#,
            self.isr
        );
        let znodes = [
            ("/cluster/id", r#"{"version":"1","id":"abc"}"#.to_owned()),
            ("/brokers/topics/t", format!(r#"{{"version":1,"partitions":{{"0":[1,2]}}{id}}}"#)),
            ("/brokers/topics/t/partitions/0/state", state),
        ];
        let znode = |data: String| Znode { data: data.into_bytes(), ..Znode::default() };
        znodes.into_iter().map(|(path, data)| (path.to_owned(), znode(data))).collect()
    }

    fn prepare(&self) -> OfflineMigration {
        let nodes = read_nodes(&self.disk, &FILES.map(PathBuf::from), &mut random_id).expect("readable");
        OfflineMigration::prepare_zookeeper(nodes, &ZooKeeperSource::for_test(&self.tree()))
            .expect("a valid cluster")
    }

    /// Prepares the migration of one node, with an import that was created on `importer`.
    fn adopt(&self, node: usize, importer: &MemDisk) -> OfflineMigration {
        let survey =
            import_zookeeper(importer, &ZooKeeperSource::for_test(&self.tree()), &FILES.map(PathBuf::from));
        let (imports, files) = (vec![survey.expect("a valid cluster").import], [FILES[node - 1].into()]);
        OfflineMigration::prepare_from_imports(&self.disk, imports, &files, &mut random_id).expect("readable")
    }

    /// Returns a disk that has only the configuration files.
    fn other_machine(&self) -> MemDisk {
        let disk = self.disk.deep_copy();
        ["/d1", "/x1", "/d2", "/x2"]
            .iter()
            .for_each(|dir| disk.remove_dir_all(Path::new(dir)).expect("it exists"));
        disk
    }

    /// Executes a migration, and returns the topic's ID.
    fn execute(&self, migration: OfflineMigration) -> TopicId {
        migration.execute(&self.disk, &mut |_| {}).unwrap_or_else(|_| panic!("{:?}", migration.findings));
        migration.import.image.topic("t").expect("it is imported").id
    }
}

/// Checks that the most severe finding about `t` has this severity and contains `part`.
#[track_caller]
fn check(migration: &OfflineMigration, severity: Severity, part: &str) {
    let mut findings = migration.findings.iter().filter(|finding| finding.to_string().contains("t-0"));
    let is_expected =
        findings.next().is_some_and(|it| it.severity == severity && it.to_string().contains(part));
    assert!(is_expected, "{:#?}", migration.findings);
}

#[track_caller]
fn check_change(isr: &'static str, change: impl Fn(&Cluster), severity: Severity, part: &str) {
    let cluster = Cluster::new(isr);
    change(&cluster);
    check(&cluster.prepare(), severity, part);
}

/// Migrates, applies `change` as if Kastle had run, and checks the first finding of `verify`.
#[track_caller]
fn check_verify(cluster: &Cluster, change: impl Fn(&Cluster), expected: &str) {
    let cluster = Cluster { disk: cluster.disk.deep_copy(), ..*cluster };
    cluster.execute(cluster.prepare());
    for dir in ["/d1", "/d2"] {
        cluster.put(format!("{dir}/.kastle_running"), "1");
    }
    change(&cluster);
    let reports = verify(&cluster.disk, &FILES.map(PathBuf::from)).expect("readable");
    let findings = reports.iter().flat_map(|report| &report.findings);
    let actual: String = findings.map(|it| format!("{} {}", it.severity, it.description)).collect();
    assert!(actual.starts_with(expected) && actual.is_empty() == expected.is_empty(), "{actual}");
}

#[test]
fn partition_without_a_complete_log_blocks_the_migration() {
    let blocker = Severity::Blocker;
    check_change(
        "1",
        |it| it.remove("/d1/t-0"),
        blocker,
        "checkpointed offset 30; node 2 has it up to offset 30",
    );
    check_change("1", |it| it.empty("/d1/t-0"), blocker, "/d1/t-0 has no segment");
    check_change("1", |it| it.segment("/d1/t-0", 20, 4, 1), blocker, "ends at offset 24, but Kafka");
    check_change(
        "1,2",
        |it| ["/d1/t-0", "/d2/t-0"].into_iter().for_each(|dir| it.remove(dir)),
        blocker,
        "no other in-sync",
    );
    let recreate = |it: &Cluster| {
        it.empty("/d1/t-0");
        it.segment("/d1/t-0", 0, 0, 1);
        it.checkpoint("/d1", [0, 0]);
    };
    check_change("1", recreate, blocker, "ends at offset 0; node 2 has it");
    let future = format!("/x1/t-0.{:032x}-future", 7);
    let interrupt_move =
        |it: &Cluster| it.disk.rename(Path::new("/d1/t-0"), Path::new(&future)).expect("memory");
    check_change("1", interrupt_move, blocker, "-future may have its records");
    check_change("1", |it| it.segment("/x1/t-0", 0, 3, 1), blocker, "and in /x1/t-0 (end offset 3)");
}

#[test]
fn lost_replica_is_accepted_only_if_it_cannot_lead_and_another_has_the_log() {
    check_change("2", |it| it.remove("/d1/t-0"), Severity::Warning, "will be replicated");
    check_change("1,2", |it| it.remove("/d1/t-0"), Severity::Warning, "will be replicated");
    let wipe = |it: &Cluster| {
        it.empty("/d1/t-0");
        CHECKPOINTS.iter().for_each(|name| it.put(format!("/d1/{name}"), ""));
    };
    check_change("1,2", wipe, Severity::Blocker, "could become their leader");
    let cluster = Cluster::new("1,2");
    cluster.remove("/d1/t-0");
    check(
        &cluster.adopt(1, &cluster.other_machine()),
        Severity::Blocker,
        "no other in-sync replica is known",
    );
}

#[test]
fn outdated_checkpoints_and_a_torn_tail_do_not_block() {
    let cluster = Cluster::new("1");
    cluster.checkpoint("/x1", [99, 99]);
    cluster.checkpoint("/d1", [20, 35]);
    cluster.disk.remove_file(Path::new("/d1/.kafka_cleanshutdown")).expect("it exists");
    let file = cluster
        .disk
        .open(&segment_path(Path::new("/d1/t-0"), Offset::new(20), "log"), OpenMode::WriteExisting);
    file.and_then(|file| file.truncate(file.len()? - 3)).expect("memory");
    cluster.execute(cluster.prepare());
}

#[test]
fn znode_without_an_id_takes_it_from_the_logs() {
    let cluster = Cluster { znode_id: None, ..Cluster::new("2") };
    cluster.set_id(1, OTHER_ID);
    assert_eq!(cluster.adopt(2, &cluster.disk).import.image.topic("t").map(|topic| topic.id), Some(ID));
    let migration = cluster.prepare();
    check(&migration, Severity::Warning, "not in sync, so they will be renamed to -stray");
    assert_eq!((cluster.execute(migration), cluster.id(1), cluster.id(2)), (ID, Some(OTHER_ID), Some(ID)));
    let writes =
        topic_id_writes(&cluster.disk, &FILES.map(PathBuf::from), &cluster.tree()).expect("readable");
    let [ZnodeWrite::Put { data, .. }] = &writes[..] else { panic!("{writes:?}") };
    assert!(String::from_utf8_lossy(data).contains(&format!(r#""topic_id":"{ID}""#)));
}

#[test]
fn logs_get_the_derived_id_if_the_import_cannot_read_them() {
    let cluster = Cluster { znode_id: None, ..Cluster::new("1,2") };
    let importer = cluster.other_machine();
    for node in [1, 2, 1] {
        let id = cluster.execute(cluster.adopt(node, &importer));
        assert!(id != ID && cluster.id(node as i32) == Some(id));
    }
}

#[test]
fn in_sync_log_with_another_id_blocks_until_the_operator_decides() {
    for znode_id in [Some(ID), None] {
        let cluster = Cluster { znode_id, ..Cluster::new("1,2") };
        cluster.set_id(2, OTHER_ID);
        check(&cluster.prepare(), Severity::Blocker, "| xargs rm; if they belong to a deleted topic");
        let survey = survey_zookeeper(
            &cluster.disk,
            &ZooKeeperSource::for_test(&cluster.tree()),
            &FILES.map(PathBuf::from),
        );
        let findings = survey.expect("a valid cluster").findings;
        assert!(
            findings[0].remedy.contains("KAFKA-14190"),
            "a preflight finds it while Kafka runs: {findings:?}"
        );
    }
}

#[test]
fn damaged_partition_metadata_is_rewritten() {
    let text = format!("version: 0\ntopic_id: {ID}");
    let zero = format!("version: 0\ntopic_id: {}", Uuid::ZERO);
    for damaged in (0..text.len()).map(|len| &text[..len]).chain([zero.as_str(), "\0\0\0"]) {
        let cluster = Cluster::new("1");
        cluster.put("/d1/t-0/partition.metadata", damaged);
        assert_eq!(Some(cluster.execute(cluster.prepare())), cluster.id(1), "{damaged}");
    }
}

#[test]
fn verify_finds_missing_records() {
    let (cluster, both) = (Cluster::new("1"), &["log", "index"]);
    check_verify(&cluster, |_| {}, "");
    check_verify(&cluster, |it| it.remove("/d1/t-0"), "error node 1 no longer has it");
    check_verify(&cluster, |it| it.set_id(1, OTHER_ID), "error node 1 has another topic");
    check_verify(&cluster, |it| it.segment("/d1/t-0", 20, 9, 1), "error on node 1 it ends at offset 29");
    check_verify(&cluster, |it| it.segment("/d2/t-0", 20, 9, 1), "error on node 2 it ends at offset 29");
    check_verify(
        &cluster,
        |it| it.segment("/d1/t-0", 20, 12, 5),
        "error on node 1 its batch before offset 30",
    );
    check_verify(
        &cluster,
        |it| it.segment("/d1/t-0", 10, 9, 1),
        "error on node 1 /d1/t-0/00000000000000000010.log has",
    );
    check_verify(
        &cluster,
        |it| it.remove_segment("/d1/t-0", 10, both),
        "error on node 1 /d1/t-0/00000000000000000010.log is",
    );
    check_verify(
        &cluster,
        |it| it.remove_segment("/d1/t-0", 0, &["log"]),
        "error on node 1 /d1/t-0/00000000000000000000.log is",
    );
    // Only Kafka's checkpoint shows this loss.
    cluster.disk.remove_file(Path::new("/d1/.kafka_cleanshutdown")).expect("it exists");
    cluster.checkpoint("/d1", [20, 35]);
    check_verify(
        &cluster,
        |it| it.checkpoint("/d1", [30, 30]),
        "error on node 1 it ends at offset 30, but had records up to 35",
    );
}

#[test]
fn verify_accepts_retention_compaction_and_a_followers_truncation() {
    let (cluster, both) = (Cluster::new("1"), &["log", "index"]);
    check_verify(&cluster, |it| it.remove_segment("/d1/t-0", 0, both), "");
    let compact = |it: &Cluster| {
        it.remove_segment("/d1/t-0", 10, both);
        it.segment("/d1/t-0", 0, 1, 1);
        it.put("/d1/cleaner-offset-checkpoint", "0\n1\nt 0 20\n");
    };
    check_verify(&cluster, compact, "");
    // Node 2 was an earlier leader, and has two records that were never committed.
    cluster.segment("/d2/t-0", 20, 12, 1);
    check_verify(
        &cluster,
        |it| it.segment("/d2/t-0", 20, 10, 1),
        "info node 2 has truncated its offsets 30 to 32",
    );
    check_verify(&cluster, |it| it.segment("/d2/t-0", 20, 15, 5), "");
    // They were committed, but Kafka elected node 1 uncleanly.
    cluster.checkpoint("/d2", [32, 32]);
    check_verify(&cluster, |it| it.segment("/d2/t-0", 20, 10, 1), "info node 2 has truncated");
}

#[test]
fn verify_reads_the_inventory_of_earlier_releases() {
    let shorten = |it: &Cluster| {
        let path = Path::new("/d1/kastle-migration.inventory");
        let text = String::from_utf8(read_file(&it.disk, path, 1 << 10).expect("it exists")).expect("text");
        it.put(path, text.split(' ').take(9).collect::<Vec<_>>().join(" ") + "\n");
    };
    check_verify(&Cluster::new("1"), shorten, "");
    let shorten_and_truncate = |it: &Cluster| {
        shorten(it);
        it.segment("/d1/t-0", 20, 9, 1);
    };
    check_verify(&Cluster::new("1"), shorten_and_truncate, "error on node 1 it ends at offset 29");
}

#[test]
fn finalize_keeps_the_set_aside_files_of_a_node_that_lacks_records() {
    let cluster = Cluster::new("1,2");
    cluster.execute(cluster.prepare());
    let file = |dir: &str| Path::new(dir).join("t-0.00000000000000000020.log.truncated-1.set-aside");
    for dir in ["/d1", "/d2"] {
        cluster.put(format!("{dir}/.kastle_running"), "1");
        cluster.put(file(dir), "records");
    }
    cluster.segment("/d1/t-0", 20, 9, 1);
    let finalization = crate::Finalization::prepare(&cluster.disk, &FILES.map(PathBuf::from)).expect("ready");
    finalization.execute(&cluster.disk, &mut |_| {}).expect("memory");
    assert_eq!(["/d1", "/d2"].map(|dir| cluster.disk.exists(&file(dir)).expect("memory")), [true, false]);
}
