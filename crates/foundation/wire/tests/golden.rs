//! Compares the generated codecs with bytes from Kafka's own message classes, and from older Kastle releases.
//!
//! `tests/codegen/KafkaSamples.java` writes the files in `golden`. `proto/README.md` has the commands.

use std::collections::BTreeSet;

use bytes::Bytes;
use kastle_wire::bounds;
use kastle_wire::messages::*;

const FILES: [&str; 2] = [include_str!("golden/kafka-3.txt"), include_str!("golden/kafka-4.txt")];

/// The message name, version, bytes and fields of each sample.
fn samples() -> impl Iterator<Item = (&'static str, i16, &'static str, &'static str)> {
    FILES.iter().flat_map(|file| file.lines()).filter(|line| !line.starts_with('#')).map(|line| {
        let mut parts = line.splitn(4, ' ');
        let mut part = || parts.next().expect("a sample has four parts");
        (part(), part().parse().expect("a version"), part(), part())
    })
}

/// Validates and decodes a body, checks that it encodes to the same bytes, and returns its fields as text.
fn round_trip(message: &str, version: i16, hex: &str) -> String {
    let byte = |at: usize| u8::from_str_radix(&hex[at..at + 2], 16).expect("hex digits");
    let mut body: Bytes = (0..hex.len()).step_by(2).map(byte).collect();
    let is_request = message.ends_with("Request");
    let name = message.trim_end_matches("Request").trim_end_matches("Response");
    let api = ApiKey::iter().find(|api| format!("{api:?}") == name).expect("a known API");
    let mut encoded = Vec::new();
    let debug = if is_request {
        bounds::check(api, version, &body).expect(message);
        let request = RequestKind::decode(api, &mut body, version).expect(message);
        request.encode(&mut encoded, version).expect(message);
        format!("{request:?}")
    } else {
        bounds::check_response(api, version, &body).expect(message);
        let response = ResponseKind::decode(api, &mut body, version).expect(message);
        response.encode(&mut encoded, version).expect(message);
        format!("{response:?}")
    };
    assert_eq!(model::hex(encoded), hex, "{message} {version}");
    // Remove the enum variant, and the fields that Kafka's definitions do not have.
    let fields = &debug[name.len() + 1..debug.len() - 1];
    fields.replace(", unknown_tagged_fields: {}", "").replace(", missing_internal_topics: []", "")
}

#[test]
fn generated_messages_decode_and_encode_like_kafkas() {
    for (message, version, hex, fields) in samples() {
        assert_eq!(round_trip(message, version, hex), fields, "{message} {version}");
    }
}

#[test]
fn every_generated_version_has_samples() {
    let covered: BTreeSet<(&str, i16)> = samples().map(|(message, version, ..)| (message, version)).collect();
    for api in codegen::api::load().apis.iter().filter(|api| !api.library) {
        for version in api.versions.clone() {
            for message in [api.request.root(), api.response.root()] {
                assert!(covered.contains(&(&message.name, version)), "{} {version}", message.name);
            }
        }
    }
}

/// Nodes are upgraded one at a time, so these tagged fields must keep their encoding.
#[test]
fn backported_fields_keep_the_encoding_of_older_kastle_releases() {
    let check = |message: &str, version: i16, hex: &[&str], field: &str| {
        let fields = round_trip(message, version, &hex.concat());
        assert!(fields.contains(field) && !fields.contains("unknown_tagged_fields"), "{fields}");
    };
    let id = "00000000000000000000000000000007";
    let heartbeat = ["00000001", "0000000000000002", "0000000000000003", "0000", "01", "0111", "02", id];
    check(
        "BrokerHeartbeatRequest",
        1,
        &heartbeat,
        "cordoned_log_dirs: Some([00000000-0000-0000-0000-000000000007])",
    );
    let markers = ["02", "0000000000000007", "0003", "01", "01", "00000009", "01", "8f4e01", "02", "00"];
    check("WriteTxnMarkersRequest", 1, &markers, "transaction_version: 2");
    let voter = ["00", "00002710", "00000004", id, "01", "01", "8f4e01", "00"];
    check("AddRaftVoterRequest", 0, &voter, "ack_when_committed: false");
    let partition =
        ["00000007", "0000000000000002", "00000000", "0000", "00", "01", "8f4e08", "0000000000000003"];
    let offsets = ["00000000", "020267", "020274", id, "02", &partition.concat(), "00", "00000000", "00"];
    check("DescribeShareGroupOffsetsResponse", 0, &offsets, "lag: 3");
}

#[test]
fn a_value_that_the_version_cannot_represent_is_an_error() {
    let check = |request: RequestKind, version: i16, error: &str| {
        assert_eq!(request.encode(&mut Vec::new(), version), Err(error.to_owned()));
    };
    let renewal = ShareFetchRequest::default().with_is_renew_ack(true);
    check(renewal.into(), 1, "ShareFetchRequest.is_renew_ack is set, but version 1 does not have it");
    let all_topics = OffsetFetchRequest::default().with_topics(None);
    check(all_topics.into(), 1, "OffsetFetchRequest.topics cannot be null in version 1");
    let long_name =
        DeleteGroupsRequest::default().with_groups_names(vec![GroupId(text(&"g".repeat(40_000)))]);
    check(long_name.into(), 1, "the length 40000 is too large to encode");
    check(DeleteGroupsRequest::default().into(), 4, "the message has versions 0 to 3");
}
