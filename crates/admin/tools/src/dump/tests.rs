//! Tests the dump of every file type, with valid, corrupt and truncated input.

use std::path::{Path, PathBuf};

use model::{LeaderEpoch, Offset, Timestamp};
use record_schemas::metadata::{
    ClientQuotaRecord, ConfigRecord, EntityData, FeatureLevelRecord, MetadataRecord, NoOpRecord, TopicRecord,
    UserScramCredentialRecord,
};
use records::batch::{BatchBuilder, NewRecord};
use records::codec::Codec;

use super::{DumpError, DumpWriter, FileKind, dump};

/// Writes `bytes` to a file called `name` and returns its dump, followed by `! reason` if it is corrupt.
fn dump_to_string(name: &str, bytes: &[u8], json: bool) -> String {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join(name);
    std::fs::create_dir_all(path.parent().expect("the path has a parent")).expect("creatable");
    std::fs::write(&path, bytes).expect("writable");
    let mut out = DumpWriter { writer: Vec::new(), json, with_records: true, show_secrets: false };
    let corruption = match dump(&path, &mut out) {
        Ok(()) => String::new(),
        Err(DumpError::Corrupt(reason)) => format!("! {reason}\n"),
        Err(DumpError::Io(error)) => panic!("{error}"),
    };
    let text = String::from_utf8(out.writer).expect("text");
    let lines: Vec<&str> = text.lines().filter(|line| json || line.starts_with(' ')).map(str::trim).collect();
    format!("{}\n{corruption}", lines.join("\n"))
}

fn check(name: &str, bytes: &[u8], expected: &[&str]) {
    let text = dump_to_string(name, bytes, false);
    for part in expected {
        assert!(text.contains(part), "missing: {part}\nin: {text}");
    }
}

/// Key and value.
type KeyValue<'a> = (Option<&'a [u8]>, Option<&'a [u8]>);

fn batch(codec: Codec, records: &[KeyValue<'_>]) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Offset::new(7), LeaderEpoch::new(3)).codec(codec, None);
    for (key, value) in records {
        builder.push(&NewRecord {
            timestamp: Timestamp::new(1_000),
            key: *key,
            value: *value,
            headers: &[(b"h", Some(b"v")), (b"n", None)],
        });
    }
    let mut bytes = Vec::new();
    builder.finish(&mut bytes).expect("small");
    bytes
}

#[test]
fn segment_dump_shows_batches_and_records_for_every_codec() {
    for codec in Codec::ALL {
        let bytes = batch(codec, &[(Some(b"k"), Some(b"some value")), (None, None)]);
        check(
            "t-0/00000000000000000007.log",
            &bytes,
            &[
                "batch 7..8 epoch=3 count=2 position=0",
                &format!("codec={codec}"),
                "7 timestamp=1000 key=\"k\" value=\"some value\" h=v n=null",
                "8 timestamp=1000 key=null value=null",
            ],
        );
    }
}

#[test]
fn metadata_records_are_decoded() {
    let record = MetadataRecord::FeatureLevel(FeatureLevelRecord {
        name: "metadata.version".to_owned(),
        feature_level: 30,
    });
    let mut value = Vec::new();
    record.to_value(30, &mut value).expect("encodable");
    let bytes = batch(Codec::None, &[(None, Some(&value)), (None, Some(b"junk"))]);
    let expected =
        ["FeatureLevelRecord {\"feature_level\":30,\"name\":\"metadata.version\"}", "8 undecodable"];
    check("__cluster_metadata-0/00000000000000000007.log", &bytes, &expected);
    check("bootstrap.checkpoint", &bytes, &expected);
    let json = dump_to_string("bootstrap.checkpoint", &bytes, true);
    for line in json.lines().filter(|line| !line.is_empty()) {
        serde_json::from_str::<serde_json::Value>(line).expect("each line is an object");
    }
}

fn metadata_batch(record: impl Into<MetadataRecord>) -> Vec<u8> {
    let mut value = Vec::new();
    record.into().to_value(30, &mut value).expect("encodable");
    batch(Codec::None, &[(None, Some(&value))])
}

#[test]
fn the_json_of_metadata_records_is_stable() {
    let check = |bytes: Vec<u8>, expected: &str| {
        let json = dump_to_string("bootstrap.checkpoint", &bytes, true);
        assert!(json.contains(expected), "{json}");
    };
    check(metadata_batch(NoOpRecord::default()), r#"{"data":"NoOpRecord","kind":"NoOp","offset":7,"#);
    let topic = TopicRecord { name: "t".to_owned(), topic_id: model::Uuid::from_u128(1), origin: None };
    check(
        metadata_batch(topic),
        r#"{"name":"t","origin":null,"topic_id":"AAAAAAAAAAAAAAAAAAAAAQ"},"kind":"TopicRecord""#,
    );
    for (value, expected) in [(1024.0, "1024.0"), (f64::INFINITY, "\"inf\""), (f64::NAN, "\"NaN\"")] {
        let entity = vec![EntityData { entity_type: "user".to_owned(), entity_name: None }];
        let quota =
            ClientQuotaRecord { entity, value: record_schemas::Float64::new(value), ..Default::default() };
        let fields =
            r#"{"entity":[{"entity_name":null,"entity_type":"user"}],"key":"","remove":false,"value":"#;
        check(metadata_batch(quota), &format!("{fields}{expected}}}"));
    }
}

#[test]
fn secrets_are_hidden_even_in_a_segment_outside_its_directory() {
    let config = |resource_type, name: &str| {
        let (name, value) = (name.to_owned(), Some("MARKER".to_owned()));
        metadata_batch(ConfigRecord { resource_type, resource_name: "1".to_owned(), name, value })
    };
    let key = b"MARKER".to_vec();
    let scram = UserScramCredentialRecord { stored_key: key.clone(), server_key: key, ..Default::default() };
    let records = [
        (metadata_batch(scram), false),
        (config(4, "ssl.key.password"), false),
        (config(4, "listener.name.a.ssl.keystore.key"), false),
        (config(4, "listener.name.a.scram-sha-256.sasl.jaas.config"), false),
        (config(4, "plugin.api.key"), false),
        (config(4, "listener.name.a.ssl.keystore.location"), true),
        (config(4, "log.cleanup.policy"), true),
        (config(2, "cleanup.policy"), true),
    ];
    for (bytes, is_shown) in records {
        for (file, json) in
            [("bootstrap.checkpoint", false), ("0.checkpoint", true), ("0.log", false), ("0.log", true)]
        {
            let text = dump_to_string(file, &bytes, json);
            assert_eq!(text.contains("MARKER") || text.contains("[77,65,"), is_shown, "{text}");
            assert_eq!(text.contains("[hidden]"), !is_shown, "{text}");
        }
    }
}

#[test]
fn formatted_directory_can_be_dumped() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let voters = quorum::Voters::parse_initial("1@h:9093:JEXY6aqzQY-32P5TStzaFg", "C").expect("well-formed");
    quorum::format::write_voters(&disk::RealDisk, dir.path(), &voters, Timestamp::new(5)).expect("writable");
    let name = "__cluster_metadata-0/00000000000000000000-0000000000.checkpoint";
    let bytes = std::fs::read(dir.path().join(name)).expect("written");
    check(
        name,
        &bytes,
        &["control", "SnapshotHeader", "KRaftVersion", "Voters", "\"h\"", "9093", "SnapshotFooter"],
    );
}

#[test]
fn corruption_is_reported_with_its_position_after_valid_batches() {
    let valid = batch(Codec::None, &[(None, Some(b"v"))]);
    let at = valid.len();
    let mut torn = [valid.clone(), valid.clone()].concat();
    torn.truncate(2 * at - 1);
    check(
        "t-0/0.log",
        &torn,
        &["batch 7..7", &format!("! at byte {at}: a batch of {at} bytes is truncated")],
    );
    let mut flipped = [valid.clone(), valid.clone()].concat();
    flipped[2 * at - 1] ^= 1;
    check("t-0/0.log", &flipped, &["batch 7..7", &format!("! at byte {at}: "), "CRC"]);
    check("t-0/0.log", &[flipped, valid.clone()].concat(), &[&format!("position={}", 2 * at), "CRC"]);
    let mut long = valid.clone();
    long[8..12].copy_from_slice(&i32::MAX.to_be_bytes());
    check("t-0/0.log", &long, &["! at byte 0: a batch declares 2147483659 bytes"]);
    check("t-0/0.log", &[valid.as_slice(), &[0; 100]].concat(), &["batch 7..7"]);
    assert!(
        !dump_to_string("t-0/0.log", &[valid, vec![0; 100]].concat(), false).contains('!'),
        "trailing zeros are preallocated space"
    );
}

#[test]
fn truncated_files_never_panic() {
    let segment = batch(Codec::Gzip, &[(Some(b"k"), Some(b"value"))]);
    for length in 0..segment.len() {
        dump_to_string("t-0/0.log", &segment[..length], false);
        dump_to_string("0.snapshot", &segment[..length], false);
        dump_to_string("0.index", &segment[..length], false);
        dump_to_string("0.timeindex", &segment[..length], false);
    }
}

#[test]
fn indexes_show_absolute_offsets() {
    let offsets =
        [[5_u32, 100], [9, 300]].concat().iter().flat_map(|word| word.to_be_bytes()).collect::<Vec<_>>();
    check("00000000000000000100.index", &offsets, &["offset=105 position=100", "offset=109 position=300"]);
    check("00000000000000000100.index", &offsets[..13], &["offset=105", "! 5 trailing bytes after entry 1"]);
    let swapped = [&offsets[8..], &offsets[..8]].concat();
    check("0.index", &swapped, &["! entry 1 is out of order"]);
    let mut times = 1_000_i64.to_be_bytes().to_vec();
    times.extend_from_slice(&5_u32.to_be_bytes());
    check("00000000000000000100.timeindex", &times, &["timestamp=1000 offset=105"]);
}

#[test]
fn producer_snapshots_show_every_producer() {
    let mut bytes = log::producers::ProducerStateManager::default().encode();
    check("0.snapshot", &bytes, &[""]);
    assert!(
        !dump_to_string("0.snapshot", &bytes, false).contains('!'),
        "the CRC must match the one that the log writes"
    );
    bytes[9] = 1;
    check("0.snapshot", &bytes, &["! CRC mismatch"]);
}

#[test]
fn text_files_are_printed_unchanged() {
    check("leader-epoch-checkpoint", b"0\n1\n2 10\n", &["0\n1\n2 10"]);
    check("recovery-point-offset-checkpoint", b"0\n1\na 0 1\n", &["a 0 1"]);
    check("meta.properties", b"node.id=1\n", &["node.id=1"]);
}

#[test]
fn file_type_is_derived_from_the_path() {
    let kind = |name: &str| FileKind::from_path(Path::new(name));
    assert_eq!(kind("/d/__cluster_metadata-0/00000000000000000000.log"), Some(FileKind::Metadata));
    assert_eq!(kind("/d/t-0/00000000000000000000.log.deleted"), Some(FileKind::Records));
    assert_eq!(kind("/d/t-0/what"), None);
    assert_eq!(FileKind::from_path(&PathBuf::from("/")), None);
}
