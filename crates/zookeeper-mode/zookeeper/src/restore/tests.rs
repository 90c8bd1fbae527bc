//! Round-trip tests: a restored tree translates to the records that it was restored from.

use model::{ClusterId, Uuid};
use record_schemas::metadata::{
    AccessControlEntryRecord, ConfigRecord, DelegationTokenRecord, MetadataRecord, PartitionRecord,
    ProducerIdsRecord, TopicRecord,
};

use super::{RestoreError, RestoreOptions, RestorePlan, ZnodeWrite, restore};
use crate::release::KafkaRelease;
use crate::translate::{TranslateOptions, Translation, translate};
use crate::tree::{Znode, ZnodeTree};

const EXPORT: &str = include_str!("../../tests/fixtures/kafka-3.9.2.jsonl");
const SECRET: &str = "topsecret";

fn secrets() -> Vec<String> {
    vec![SECRET.to_owned()]
}

fn fixture_tree() -> ZnodeTree {
    ZnodeTree::read_export(EXPORT.as_bytes()).expect("an export")
}

fn translated(tree: &ZnodeTree) -> Translation {
    translate(tree, &TranslateOptions { password_secrets: secrets() }).expect("a cluster")
}

fn restored(tree: &ZnodeTree, cluster: &ClusterId, records: &[MetadataRecord]) -> RestorePlan {
    let options =
        RestoreOptions { password_secrets: secrets(), random: [3; 32], ..RestoreOptions::default() };
    restore(tree, cluster, records, &options).expect("the rollback is possible")
}

/// Applies writes with a server's checks: a new znode needs its parent, and a deleted one must have no
/// children.
fn apply(tree: &mut ZnodeTree, writes: &[ZnodeWrite]) {
    for write in writes {
        match write {
            ZnodeWrite::Put { path, data } => {
                let parent = path.rsplit_once('/').expect("a path").0;
                assert!(parent.is_empty() || tree.get(parent).is_some(), "{path} has no parent");
                let version = tree.get(path).map_or(0, |znode| znode.version + 1);
                tree.insert(path.as_str(), Znode { data: data.clone(), version, ..Znode::default() });
            }
            ZnodeWrite::Delete { path } => {
                assert_eq!(tree.descendants(path).count(), 0, "{path} has children");
                assert!(tree.remove(path).is_some(), "{path} does not exist");
            }
        }
    }
}

/// Formats records without the fields that a rollback changes: partition epochs (znode versions), leaders, their
/// epochs and ACL IDs.
fn comparable(records: &[MetadataRecord]) -> Vec<String> {
    let normalize = |record: &MetadataRecord| match record.clone() {
        MetadataRecord::Partition(record) => {
            PartitionRecord { partition_epoch: 0, leader: 0, leader_epoch: 0, ..record }.into()
        }
        MetadataRecord::AccessControlEntry(mut record) => {
            record.id = Uuid::ZERO;
            record.into()
        }
        record => record,
    };
    let mut texts: Vec<String> = records.iter().map(|record| format!("{:?}", normalize(record))).collect();
    texts.sort();
    texts
}

#[test]
fn an_unchanged_cluster_needs_no_writes() {
    let tree = fixture_tree();
    let Translation { cluster, records, .. } = translated(&tree);
    assert_eq!(restored(&tree, &cluster, &records), RestorePlan::default());
}

#[test]
fn a_cluster_is_fully_restored_to_an_empty_tree() {
    let tree = fixture_tree();
    let Translation { cluster, records, .. } = translated(&tree);
    let retained = ["/cluster/id", "/controller_epoch", "/feature"];
    let mut empty: ZnodeTree =
        retained.iter().map(|&path| (path.to_owned(), tree.get(path).expect("there").clone())).collect();
    empty.insert("/cluster", Znode::default());
    let restoration = restored(&empty, &cluster, &records);
    apply(&mut empty, &restoration.writes);
    assert_eq!(comparable(&translated(&empty).records), comparable(&records));
    assert_eq!(restored(&empty, &cluster, &records).writes, [], "a second run writes nothing");
}

/// Deletes one topic and creates another, shrinks ISRs, and changes configs, ACLs and producer IDs.
fn change(records: &mut Vec<MetadataRecord>) {
    let topic_id = Uuid::from_u128(1 << 80);
    let deleted = records.iter().find_map(|record| match record {
        MetadataRecord::Topic(record) if record.name == "again" => Some(record.topic_id),
        _ => None,
    });
    let deleted = deleted.expect("a topic called again");
    records.retain(|record| match record {
        MetadataRecord::Topic(record) => record.topic_id != deleted,
        MetadataRecord::Partition(record) => record.topic_id != deleted,
        MetadataRecord::Config(record) => record.resource_name != "again" && record.name != "retention.ms",
        MetadataRecord::AccessControlEntry(record) => record.operation != 3,
        _ => true,
    });
    for record in records.iter_mut() {
        match record {
            MetadataRecord::Partition(record) if record.isr.len() > 1 => {
                record.isr.pop();
                record.leader_epoch += 3;
            }
            MetadataRecord::Config(record) if record.name.ends_with("password") => {
                record.value = Some("another".to_owned());
            }
            MetadataRecord::ProducerIds(ProducerIdsRecord { next_producer_id, .. }) => {
                *next_producer_id += 5000
            }
            _ => {}
        }
    }
    records.extend([
        TopicRecord { name: "new".to_owned(), topic_id, origin: None }.into(),
        PartitionRecord {
            partition_id: 0,
            topic_id,
            replicas: vec![1, 2],
            isr: vec![2],
            leader: 2,
            leader_epoch: 4,
            ..PartitionRecord::default()
        }
        .into(),
        ConfigRecord {
            resource_type: 2,
            resource_name: "new".to_owned(),
            name: "cleanup.policy".to_owned(),
            value: Some("compact".to_owned()),
        }
        .into(),
    ]);
}

#[test]
fn changes_since_the_migration_are_restored() {
    let mut tree = fixture_tree();
    let Translation { cluster, mut records, .. } = translated(&tree);
    change(&mut records);
    let restoration = restored(&tree, &cluster, &records);
    assert_eq!(restoration.findings, []);
    apply(&mut tree, &restoration.writes);
    assert_eq!(comparable(&translated(&tree).records), comparable(&records));
    assert_eq!(restored(&tree, &cluster, &records).writes, [], "a second run writes nothing");
}

#[test]
fn a_changed_partition_gets_an_in_sync_leader_in_a_new_epoch() {
    let mut tree = fixture_tree();
    let Translation { cluster, mut records, .. } = translated(&tree);
    change(&mut records);
    let writes = restored(&tree, &cluster, &records).writes;
    apply(&mut tree, &writes);
    let state = tree.get("/brokers/topics/new/partitions/0/state").expect("it was restored");
    let state: serde_json::Value = serde_json::from_slice(&state.data).expect("JSON");
    assert_eq!((&state["leader"], &state["leader_epoch"]), (&2.into(), &5.into()));
}

#[test]
fn a_rollback_interrupted_after_any_write_can_be_resumed() {
    let tree = fixture_tree();
    let Translation { cluster, mut records, .. } = translated(&tree);
    change(&mut records);
    let writes = restored(&tree, &cluster, &records).writes;
    assert!(writes.len() > 10, "{writes:?}");
    let data = |tree: &ZnodeTree| -> Vec<(String, Vec<u8>)> {
        tree.iter().map(|(path, znode)| (path.to_owned(), znode.data.clone())).collect()
    };
    let mut complete = tree.clone();
    apply(&mut complete, &writes);
    for applied in 0..writes.len() {
        let mut stopped = tree.clone();
        apply(&mut stopped, &writes[..applied]);
        let rest = restored(&stopped, &cluster, &records).writes;
        apply(&mut stopped, &rest);
        assert_eq!(data(&stopped), data(&complete), "stopped after {applied} of {writes:?}");
    }
}

#[test]
fn empty_records_another_cluster_and_running_brokers_are_rejected() {
    let tree = fixture_tree();
    let Translation { cluster, records, .. } = translated(&tree);
    let restore_error = |tree: &ZnodeTree, cluster: &ClusterId, records: &[MetadataRecord]| {
        restore(tree, cluster, records, &RestoreOptions::default()).expect_err("refused")
    };
    assert!(matches!(restore_error(&tree, &cluster, &[]), RestoreError::Empty { .. }));
    let other = "other".parse().expect("an id");
    assert!(matches!(restore_error(&tree, &other, &records), RestoreError::ClusterIdMismatch { .. }));
    let mut running = tree.clone();
    running.insert("/brokers/ids/1", Znode { ephemeral_owner: 1, ..Znode::default() });
    assert!(matches!(restore_error(&running, &cluster, &records), RestoreError::BrokersRunning { .. }));
}

/// Adds `added` to the fixture and restores it for Kafka 2.8. Checks the findings, and returns the written data.
fn check_added(added: Vec<MetadataRecord>, expected: &[&str]) -> String {
    let tree = fixture_tree();
    let Translation { cluster, mut records, .. } = translated(&tree);
    let options = RestoreOptions {
        password_secrets: secrets(),
        broker_secrets: [(9, Vec::new())].into(),
        release: Some(KafkaRelease::OLDEST),
        ..RestoreOptions::default()
    };
    let before = restore(&tree, &cluster, &records, &options).expect("the rollback is possible");
    records.extend(added);
    let plan = restore(&tree, &cluster, &records, &options).expect("the rollback is possible");
    let findings = plan.findings.iter().filter(|finding| !before.findings.contains(finding));
    let findings: Vec<String> = findings.map(|finding| format!("{} {finding}", finding.severity)).collect();
    assert_eq!(findings.len(), expected.len(), "{findings:#?}");
    for (finding, start) in findings.iter().zip(expected) {
        assert!(finding.starts_with(start), "{finding}");
    }
    let text = |write: &ZnodeWrite| match write {
        ZnodeWrite::Put { data, .. } => String::from_utf8_lossy(data).into_owned(),
        ZnodeWrite::Delete { path } => path.clone(),
    };
    plan.writes.iter().filter(|write| !before.writes.contains(write)).map(text).collect()
}

fn config(resource_type: i8, resource: &str, name: &str, value: &str) -> MetadataRecord {
    let (resource_name, name, value) = (resource.to_owned(), name.to_owned(), Some(value.to_owned()));
    ConfigRecord { resource_type, resource_name, name, value }.into()
}

fn acl(resource_type: i8, name: &str, operation: i8, principal: &str) -> MetadataRecord {
    let record = AccessControlEntryRecord {
        resource_type,
        resource_name: name.to_owned(),
        pattern_type: 3,
        principal: principal.to_owned(),
        host: "*".to_owned(),
        operation,
        permission_type: 3,
        ..AccessControlEntryRecord::default()
    };
    record.into()
}

#[test]
fn metadata_that_the_old_kafka_lacks_is_dropped_with_a_warning() {
    let added = vec![
        config(2, "again", "compression.lz4.level", "3"),
        config(4, "", "group.consumer.assignment.interval.ms", "3"),
        config(4, "9", "listeners", "A://:1,CONTROLLER://:2"),
        config(32, "g", "consumer.session.timeout.ms", "50000"),
        config(16, "s", "metrics", "*"),
        acl(7, "User:b", 13, "User:a"),
        acl(5, "t", 15, "User:a"),
        acl(3, "..", 3, "User:a"),
        acl(3, "g\u{1f600}", 3, "User:a"),
    ];
    let expected = [
        "warning topic again: Kafka 2.8 does not have the config compression.lz4.level",
        "warning all brokers: Kafka 2.8 does not have",
        "warning broker 9: its dynamic config listeners",
        "warning group g:",
        "warning client metrics subscription s:",
        "warning ACL of User:a on User User:b",
        "warning ACL of User:a on TransactionalId t",
        "warning znode \"/kafka-acl/Group/..",
        "warning znode \"/kafka-acl/Group/g",
    ];
    assert_eq!(check_added(added, &expected), "");
}

#[test]
fn metadata_that_would_stop_kafka_or_a_write_blocks_the_rollback() {
    check_added(vec![config(2, "again", "message.format.version", "3.9")], &["error topic again"]);
    let password = config(4, "9", "listener.name.a.ssl.key.password", "p");
    check_added(vec![password], &["error znode /config/brokers/9"]);
    let acls = (0..15_000).map(|user| acl(2, "popular", 3, &format!("User:{user}")));
    check_added(acls.collect(), &["error znode /kafka-acl/Topic/popular"]);
}

#[test]
fn a_token_is_written_in_the_version_that_the_old_kafka_reads() {
    let (owner, requester) = ("User:a".to_owned(), "User:b".to_owned());
    let token = DelegationTokenRecord { owner, requester, token_id: "t".to_owned(), ..Default::default() };
    let written = check_added(vec![token.into()], &["warning delegation token t"]);
    assert!(written.contains(r#""version":1"#) && !written.contains("tokenRequester"), "{written}");
}
