//! Compares the codecs with records that Apache Kafka 4.3.1 wrote: the fields must match, and encode to the same bytes.

use kastle_record_schemas::control::ControlRecord;
use kastle_record_schemas::metadata::MetadataRecord;

/// One line of a golden file.
struct Sample<'a> {
    record: &'a str,
    version: i16,
    bytes: Vec<u8>,
    fields: &'a str,
}

fn samples(text: &str) -> Vec<Sample<'_>> {
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    lines.map(|line| sample(line).unwrap_or_else(|| panic!("not a sample: {line}"))).collect()
}

fn sample(line: &str) -> Option<Sample<'_>> {
    let mut parts = line.splitn(4, ' ');
    let (record, version) = (parts.next()?, parts.next()?.parse().ok()?);
    let digits = parts.next()?.as_bytes().chunks(2);
    let byte = |pair: &[u8]| u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok();
    Some(Sample { record, version, bytes: digits.map(byte).collect::<Option<_>>()?, fields: parts.next()? })
}

/// Strips the enum variant from the `Debug` output of a record.
fn inner(text: &str) -> &str {
    let (_, inner) = text.split_once('(').expect("a variant with a record");
    inner.strip_suffix(')').expect("closed after its record")
}

fn check_metadata(sample: &Sample<'_>) {
    let record = MetadataRecord::from_value(&sample.bytes).expect("Kafka wrote it");
    assert_eq!(record.name(), sample.record);
    assert_eq!(MetadataRecord::version_of(&sample.bytes), Ok(sample.version));
    // Kafka writes none of Kastle's own tagged fields.
    let own = [
        ", cause: 0",
        ", degraded_log_dirs: []",
        ", degraded_log_dirs: None",
        ", degraded_reason: \"\"",
        ", cause_broker: -1",
        ", compared_logs: []",
        ", recovered_logs: None",
        ", unclean_epoch: 0",
        ", restart_epoch: 0",
        ", damaged_replicas: []",
        ", damaged_replicas: None",
        ", verified_replicas: []",
        ", verified_replicas: None",
        ", unconfirmed_replicas: []",
        ", unconfirmed_replicas: None",
        ", restarted_log: None",
        ", unconfirmed_logs: []",
        ", origin: None",
        ", restore: None",
        ", balancer_move: None",
        ", deletion: None",
        ", trash_retention_ms: -1",
        ", settings: []",
        ", agreed_settings: []",
        ", earlier_settings: []",
        " { deleted_topic: None, purge: None, mirrors: [], mirrored_topics: [], mirrored_partitions: [], schema_ids: [] }",
    ];
    let fields = own.iter().fold(format!("{record:?}"), |fields, field| fields.replace(field, ""));
    assert_eq!(inner(&fields), sample.fields);
    let mut ours = Vec::new();
    record.to_value_in(sample.version, &mut ours).expect("a decoded record can be encoded");
    assert_eq!(ours, sample.bytes, "{} v{}", sample.record, sample.version);
}

fn check_control(sample: &Sample<'_>) {
    let key = [
        ("LeaderChangeMessage", 2),
        ("SnapshotHeaderRecord", 3),
        ("SnapshotFooterRecord", 4),
        ("KRaftVersionRecord", 5),
        ("VotersRecord", 6),
    ]
    .iter()
    .find_map(|(name, kind)| (*name == sample.record).then_some([0, 0, 0, *kind]))
    .expect("a control record");
    let record = ControlRecord::from_key_value(&key, &sample.bytes).expect("Kafka wrote it");
    assert_eq!(record.to_key(), key);
    assert_eq!(inner(&format!("{record:?}")), sample.fields);
    let mut ours = Vec::new();
    record.to_value(&mut ours).expect("a decoded record can be encoded");
    assert_eq!(ours, sample.bytes, "{} v{}", sample.record, sample.version);
}

#[test]
fn metadata_records_are_read_and_written_as_kafka_does() {
    samples(include_str!("golden/metadata.txt")).iter().for_each(check_metadata);
}

#[test]
fn control_records_are_read_and_written_as_kafka_does() {
    samples(include_str!("golden/control.txt")).iter().for_each(check_control);
}

#[test]
fn every_record_in_every_version_has_a_sample() {
    let samples = samples(include_str!("golden/metadata.txt"));
    for (_, name, versions) in MetadataRecord::TYPES {
        for version in versions.clone() {
            let found = samples.iter().filter(|sample| sample.record == *name && sample.version == version);
            assert!(found.count() >= 5, "{name} v{version}");
        }
    }
}
