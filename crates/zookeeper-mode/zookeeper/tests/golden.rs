//! Compares the translation of an exported Kafka 3.9.2 cluster with the records from Kafka's own migration.
//!
//! `fixtures/kafka-3.9.2.jsonl` is the export, and `fixtures/kafka-3.9.2.records` has the record values in
//! hex. `tests/kafka/main.rs` repeats the comparison against Kafka itself if its jars are installed.

use std::collections::BTreeMap;

use kastle_zookeeper::{Severity, TranslateOptions, Translation, ZnodeTree, translate};
use record_schemas::metadata::MetadataRecord;

const EXPORT: &str = include_str!("fixtures/kafka-3.9.2.jsonl");
const RECORDS: &str = include_str!("fixtures/kafka-3.9.2.records");

fn translated() -> Translation {
    let tree = ZnodeTree::read_export(EXPORT.as_bytes()).expect("an export");
    let options = TranslateOptions { password_secrets: vec!["topsecret".to_owned()] };
    translate(&tree, &options).expect("a cluster")
}

/// Counts the occurrences of each record. ACL IDs are ignored, because Kafka generates them randomly.
fn counted(records: impl Iterator<Item = MetadataRecord>) -> BTreeMap<String, usize> {
    let mut counted = BTreeMap::new();
    for mut record in records {
        if let MetadataRecord::AccessControlEntry(entry) = &mut record {
            entry.id = model::Uuid::ZERO;
        }
        *counted.entry(format!("{record:?}")).or_default() += 1;
    }
    counted
}

fn from_hex(line: &str) -> MetadataRecord {
    let digits = |at| u8::from_str_radix(&line[at..at + 2], 16).expect("hex");
    let value: Vec<u8> = (0..line.len()).step_by(2).map(digits).collect();
    MetadataRecord::from_value(&value).expect("a record")
}

#[test]
fn the_records_match_kafkas_own_migration() {
    let actual = counted(translated().records.into_iter());
    let expected = counted(RECORDS.lines().map(from_hex));
    let missing: Vec<_> =
        expected.iter().filter(|(record, count)| actual.get(*record) != Some(count)).collect();
    let extra: Vec<_> =
        actual.iter().filter(|(record, count)| expected.get(*record) != Some(count)).collect();
    assert!(missing.is_empty() && extra.is_empty(), "missing: {missing:#?}\nextra: {extra:#?}");
}

#[test]
fn the_fixture_has_no_blocking_findings() {
    let translation = translated();
    assert_eq!(translation.brokers.len(), 3);
    let findings: Vec<String> = translation.findings.iter().map(ToString::to_string).collect();
    assert!(
        translation.findings.iter().all(|finding| finding.severity != Severity::Blocker),
        "{findings:#?}"
    );
}
