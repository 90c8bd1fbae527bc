//! Tests of edge cases in the translation. `tests/golden.rs` compares the common cases with Kafka's own
//! migration.

use model::NodeId;
use record_schemas::metadata::{MetadataRecord, PartitionRecord};

use super::{TranslateError, TranslateOptions, Translation, translate};
use crate::finding::Severity;
use crate::tree::{Znode, ZnodeTree};

/// Builds a tree from lines of a path and its data. Each znode has version 3 and czxid 7.
fn tree(znodes: &str) -> ZnodeTree {
    let znode = |line: &str| {
        let (path, data) = line.trim().split_once(' ').unwrap_or((line.trim(), ""));
        let data = data.as_bytes().to_vec();
        (path.to_owned(), Znode { data, version: 3, czxid: 7, ..Znode::default() })
    };
    let cluster = r#"/cluster/id {"version":"1","id":"c"}"#;
    znodes.lines().chain([cluster]).filter(|line| !line.trim().is_empty()).map(znode).collect()
}

fn translated(znodes: &str) -> Translation {
    translate(&tree(znodes), &TranslateOptions::default()).expect("a cluster")
}

/// Checks the partition records, and that each finding starts with the expected text.
fn check(znodes: &str, partitions: &[&str], findings: &[&str]) -> Translation {
    let translation = translated(znodes);
    let actual: Vec<String> = translation.records.iter().filter_map(partition).collect();
    assert_eq!(actual, partitions);
    let actual: Vec<String> = translation
        .findings
        .iter()
        .map(|finding| format!("{} {}: {}", finding.severity, finding.subject, finding.description))
        .collect();
    let is_expected = |(actual, expected): (&String, &&str)| actual.starts_with(expected);
    let is_same = actual.len() == findings.len() && actual.iter().zip(findings).all(is_expected);
    assert!(is_same, "{actual:#?}");
    translation
}

fn partition(record: &MetadataRecord) -> Option<String> {
    let MetadataRecord::Partition(record) = record else { return None };
    let PartitionRecord { partition_id, replicas, isr, leader, leader_epoch, partition_epoch, .. } = record;
    let mut text = format!(
        "{partition_id}: {replicas:?} isr={isr:?} leader={leader} epoch={leader_epoch}/{partition_epoch}"
    );
    for (name, replicas) in [("adding", &record.adding_replicas), ("removing", &record.removing_replicas)] {
        if !replicas.is_empty() {
            text += &format!(" {name}={replicas:?}");
        }
    }
    if record.leader_recovery_state != 0 {
        text += " recovering";
    }
    Some(text)
}

#[test]
fn a_missing_cluster_is_an_error_but_a_cluster_without_topics_is_not() {
    let nothing = translate(&ZnodeTree::default(), &TranslateOptions::default());
    assert!(matches!(nothing, Err(TranslateError::NoCluster)));
    assert!(check("", &[], &[]).records.is_empty());
}

#[test]
fn offline_recovering_and_reassigning_partitions_keep_their_state() {
    check(
        r#"/brokers/topics/t {"version":3,"topic_id":"AAAAAAAAQACAAAAAAAAAAA","partitions":{"0":[1],"1":[2],"10":[3,4]},"adding_replicas":{"10":[4]},"removing_replicas":{"10":[3]}}
           /brokers/topics/t/partitions/0/state {"version":1,"leader":-1,"leader_epoch":5,"controller_epoch":2,"isr":[1]}
           /brokers/topics/t/partitions/1/state {"version":1,"leader":2,"leader_epoch":6,"controller_epoch":2,"isr":[2],"leader_recovery_state":1}
           /brokers/topics/t/partitions/10/state {"version":1,"leader":3,"leader_epoch":7,"controller_epoch":2,"isr":[3]}"#,
        &[
            "0: [1] isr=[1] leader=-1 epoch=5/3",
            "1: [2] isr=[2] leader=2 epoch=6/3 recovering",
            "10: [3, 4] isr=[3] leader=3 epoch=7/3 adding=[4] removing=[3]",
        ],
        &["warning partitions: being reassigned: t-10"],
    );
}

#[test]
fn a_partition_without_state_is_led_by_its_first_replica() {
    check(
        r#"/brokers/topics/t {"version":3,"topic_id":"AAAAAAAAQACAAAAAAAAAAA","partitions":{"0":[3,1]}}"#,
        &["0: [3, 1] isr=[3, 1] leader=3 epoch=0/0"],
        &[],
    );
}

#[test]
fn a_topic_without_an_id_gets_a_deterministic_one() {
    let znodes = r#"/brokers/topics/t {"version":1,"partitions":{"0":[1]}}"#;
    let expected = &["0: [1] isr=[1] leader=1 epoch=0/0"];
    let translation = check(
        znodes,
        expected,
        &[
            "info topics: their znodes have no topic ID, so the migration takes it from their logs or assigns one: t",
        ],
    );
    assert_eq!(translation, translated(znodes));
    assert_eq!(translation.brokers.keys().copied().collect::<Vec<_>>(), [NodeId::new(1)]);
}

#[test]
fn findings_are_grouped_and_partition_health_is_checked_only_while_brokers_run() {
    let mut znodes = r#"/brokers/topics/t {"version":3,"topic_id":"AAAAAAAAQACAAAAAAAAAAA","partitions":{"0":[1,2],"1":[2,1]}}
        /brokers/topics/t/partitions/0/state {"version":1,"leader":-1,"leader_epoch":5,"controller_epoch":2,"isr":[1]}
        /brokers/topics/t/partitions/1/state {"version":1,"leader":2,"leader_epoch":6,"controller_epoch":2,"isr":[2]}
        /config/topics/t {"version":1,"config":{"message.format.version":"2.8","remote.storage.enable":"true"}}
        /admin/reassign_partitions {}
        /brokers/topics/t/priority
        /migration
        /elsewhere"#
        .to_owned();
    let partitions = ["0: [1, 2] isr=[1] leader=-1 epoch=5/3", "1: [2, 1] isr=[2] leader=2 epoch=6/3"];
    let blocker = "error topics: tiered storage is enabled, and its migration is not supported: t";
    let warnings = [
        "warning znode /admin/reassign_partitions",
        "warning znodes: unknown to Kafka and not migrated: /brokers/topics/t/priority",
    ];
    let infos = ["info znodes: not owned by Kafka and left unchanged: /elsewhere"];
    check(&znodes, &partitions, &[blocker, warnings[0], warnings[1], infos[0]]);
    znodes += "\n/brokers/ids/2 {\"version\":1,\"host\":\"h\",\"port\":9092}";
    let running =
        ["warning partitions: without a leader: t-0", "warning partitions: under-replicated: t-0, t-1"];
    check(&znodes, &partitions, &[blocker, running[0], running[1], warnings[0], warnings[1], infos[0]]);
}

#[test]
fn a_cluster_in_kafkas_own_migration_is_rejected() {
    let migration = |offset: i64| {
        format!(r#"/migration {{"version":0,"kraft_controller_id":3000,"kraft_metadata_offset":{offset}}}"#)
    };
    check(&migration(-1), &[], &["warning cluster: Kafka's own migration to KRaft was prepared"]);
    check(&migration(900), &[], &["error cluster: Kafka's own migration to KRaft has copied"]);
}

#[test]
fn a_topic_marked_for_deletion_is_skipped() {
    check(
        r#"/admin/delete_topics/gone
           /brokers/topics/gone {"version":1,"partitions":{"0":[1]}}"#,
        &[],
        &["warning topic gone: it is marked for deletion"],
    );
}

#[test]
fn each_invalid_znode_is_reported_and_the_rest_is_translated() {
    check(
        r#"/brokers/topics/good {"version":3,"topic_id":"AAAAAAAAQACAAAAAAAAAAA","partitions":{"0":[1]}}
           /brokers/topics/id {"version":3,"topic_id":"short","partitions":{"0":[1]}}
           /brokers/topics/json {"version":3
           /brokers/ids/x {}
           /config/topics/good {"version":1,"config":{"a":["b"]}}
           /config/users/alice {"version":1,"config":{"SCRAM-SHA-256":"x","producer_byte_rate":"fast"}}
           /config/clients/%zz {"version":1,"config":{"producer_byte_rate":"1"}}
           /kafka-acl/Topic/t {"version":1,"acls":[{"principal":"User:a","permissionType":"Maybe","operation":"Read","host":"*"}]}
           /latest_producer_id_block {"version":1,"broker":1,"block_start":"0","block_end":"many"}"#,
        &["0: [1] isr=[1] leader=1 epoch=0/0"],
        &[
            "error znode /brokers/ids/x: its data cannot be read: 'x' is not a broker id",
            "error znode /config/topics/good: its data cannot be read: the value of 'a'",
            "error znode /brokers/topics/id: its data cannot be read: 'short' has 5 characters",
            "error znode /brokers/topics/json: its data cannot be read: EOF",
            "error znode /config/users/alice: its data cannot be read: SCRAM-SHA-256",
            "error znode /config/users/alice: its data cannot be read: producer_byte_rate is 'fast'",
            "error znode /config/clients/%zz: its data cannot be read: its name",
            "error znode /latest_producer_id_block: its data cannot be read: 'many'",
            "error znode /kafka-acl/Topic/t: its data cannot be read: Entry",
        ],
    );
}

#[test]
fn an_encrypted_password_without_its_secret_blocks_the_migration() {
    let sample = include_str!("../passwords/samples.txt").lines().next().expect("a sample");
    let znodes = format!(
        r#"/config/brokers/<default> {{"version":1,"config":{{"listener.name.x.ssl.key.password":"{sample}"}}}}"#
    );
    let blocked = translated(&znodes);
    assert_eq!(blocked.findings.first().map(|finding| finding.severity), Some(Severity::Blocker));
    let options = TranslateOptions { password_secrets: vec!["secret ä𝄞".to_owned()] };
    let translation = translate(&tree(&znodes), &options).expect("a cluster");
    let Some(MetadataRecord::Config(record)) = translation.records.first() else {
        panic!("{translation:?}");
    };
    assert_eq!((record.resource_name.as_str(), record.value.as_deref()), ("", Some("pass:,=ß𝄞")));
}
