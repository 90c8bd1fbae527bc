//! Tests of Protobuf schemas as registries store them, and of the message indexes of different serializers.

use serde_json::Value;

use super::{decode, decode_with, sample, samples};
use crate::{Reference, Schema};

/// Makes numbers comparable with Google's mapping, in which 64-bit integers are strings.
fn with_floats(value: Value) -> Value {
    match value {
        Value::Object(members) => members.into_iter().map(|(key, value)| (key, with_floats(value))).collect(),
        Value::Array(items) => items.into_iter().map(with_floats).collect(),
        Value::Number(number) => number.as_f64().into(),
        Value::String(text) => text.parse::<i32>().map_or(text.into(), |number| f64::from(number).into()),
        other => other,
    }
}

#[test]
fn descriptors_and_texts_give_the_json_of_googles_implementation() {
    let samples = samples();
    for name in ["protobuf-types", "protobuf-editions", "protobuf-legacy", "protobuf-known"] {
        let (bytes, from_descriptor) = sample(name);
        let from_text = Schema::compile("PROTOBUF", samples["sources"][name].as_str().expect("a text"), &[]);
        for schema in [from_descriptor, from_text.expect(name)] {
            let decoded = decode(&bytes, &schema);
            let json = serde_json::from_str(&decoded.text).unwrap_or_else(|_| panic!("{name}: {decoded:?}"));
            assert_eq!(with_floats(json), with_floats(samples["mappings"][name].clone()), "{name}");
        }
    }
}

#[test]
fn indexes_find_the_nested_message_whether_or_not_they_count_map_entries() {
    let nested = "enum E { A = 0; } message First { string first = 1; } message Second { int32 second = 2; }";
    let with_map = format!(
        "syntax = 'proto3'; package a.b; message Outer {{ map<string, string> labels = 1; {nested} }}"
    );
    let with_group =
        format!("message Outer {{ optional group G = 1 {{ optional string g = 1; }} {nested} }}");
    let with_entry = format!(
        "syntax = 'proto3'; message Outer {{ repeated .Outer.LabelsEntry labels = 1;
           message LabelsEntry {{ option map_entry = true; string key = 1; string value = 2; }} {nested} }}"
    );
    let (first, second) = ((&b"\x0a\x01x"[..], r#"{"first":"x"}"#), (&b"\x10\x07"[..], r#"{"second":7}"#));
    for (source, indexes) in
        [(&with_map, &[[0, 1], [1, 2]][..]), (&with_entry, &[[0, 1], [1, 2]]), (&with_group, &[[0, 1]])]
    {
        for (index, (fields, text)) in indexes.iter().flat_map(|it| it.iter().zip([first, second])) {
            let decoded = decode_with("PROTOBUF", source, &[&[4, 0, 2 * index], fields].concat());
            assert_eq!(decoded.text, text, "index {index} in {source}");
        }
    }
    // A value that fits several messages has the one that the text declares at its index.
    assert_eq!(decode_with("PROTOBUF", &with_map, &[4, 0, 2]).text, r#"{"second":0}"#);
    assert_eq!(decode_with("PROTOBUF", &with_entry, &[4, 0, 2]).text, r#"{"first":""}"#);
    assert!(decode_with("PROTOBUF", &with_map, &[4, 0, 6]).error.is_some());
    let entries = b"\0\x0a\x03\x0a\x01c\x0a\x03\x0a\x01a\x0a\x03\x0a\x01b";
    assert_eq!(decode_with("PROTOBUF", &with_entry, entries).text, r#"{"labels":{"a":"","b":"","c":""}}"#);
}

#[test]
fn fields_are_shown_by_number_whether_or_not_they_are_in_a_oneof() {
    let source = "syntax = 'proto3'; message M { int32 c = 3; oneof o { int32 a = 1; } int32 b = 2; }";
    assert_eq!(decode_with("PROTOBUF", source, &[0, 8, 1]).text, r#"{"a":1,"b":0,"c":0}"#);
}

#[test]
fn schemas_that_protoc_rejects_and_registries_accept_work() {
    let source = r#"syntax = "proto3"; package shop-db.public.orders;
        import "buf/validate/validate.proto"; import "confluent/types/decimal.proto";
        message Value {
          string deleted = 1 [(buf.validate.field).string = { in: ["]", "}"] }];
          string __deleted = 2;
          A a = 3; B b = 4; confluent.type.Decimal price = 5; repeated Pair pairs = 6;
          enum A { UNKNOWN = 0; } enum B { UNKNOWN = 0; ON = 1; YES = 1; }
          message Pair { option map_entry = true; Pair key = 1; }
        }"#;
    assert_eq!(
        decode_with("PROTOBUF", source, b"\0\x12\x01t\x20\x01\x2a\x02\x18\x02\x32\x00").text,
        r#"{"deleted":"","__deleted":"t","a":"UNKNOWN","b":"ON","price":{"value":"","precision":0,"scale":2},"pairs":[{}]}"#
    );
}

#[test]
fn public_imports_are_followed() {
    let references = [
        ("a.proto", "import public 'b.proto';"),
        ("b.proto", "import public 'c.proto'; import public 'a.proto';"),
        ("c.proto", "package c; message C { optional int32 n = 1; }"),
    ];
    let references = references.map(|(name, source)| Reference { name: name.into(), source: source.into() });
    for (source, fields, text) in [
        ("import 'a.proto'; message M { optional c.C c = 1; }", &[0x0a, 2, 8, 1][..], r#"{"c":{"n":1}}"#),
        ("import public 'c.proto';", &[8, 1], r#"{"n":1}"#),
    ] {
        let schema = Schema::compile("PROTOBUF", source, &references).expect(source);
        assert_eq!(decode(&[&[0, 0, 0, 0, 1, 0], fields].concat(), &schema).text, text);
    }
}

#[test]
fn a_part_without_a_json_form_does_not_hide_the_message() {
    let source =
        "syntax = 'proto3'; import 'google/protobuf/any.proto'; import 'google/protobuf/timestamp.proto';
        message M { google.protobuf.Any any = 1; google.protobuf.Timestamp at = 2; }";
    let payload = b"\0\x0a\x0d\x0a\x07x/Other\x12\x02\x08\x05\x12\x07\x08\x80\x80\x80\x80\x80\x20";
    assert_eq!(
        decode_with("PROTOBUF", source, payload).text,
        r#"{"any":{"@type":"x/Other","value":"CAU="},"at":{"seconds":1099511627776,"nanos":0}}"#
    );
}

#[test]
fn fields_that_the_schema_lacks_are_named() {
    let source = "syntax = 'proto3'; message M { int32 n = 1; M m = 2; }";
    assert_eq!(
        decode_with("PROTOBUF", source, b"\0\x12\x02\x38\x01\x40\x01\x40\x02").text,
        r#"{"n":0,"m":{"n":0,"@unknown_fields":[7],"@unknown_bytes":"OAE="},"@unknown_fields":[8],"@unknown_bytes":"QAFAAg=="}"#
    );
}

#[test]
fn a_value_that_would_take_too_much_memory_is_not_decoded() {
    let source = "message M { repeated M m = 1; repeated int32 n = 2; optional string s = 3; repeated group G = 4 {} }";
    let error = |fields: &[u8]| decode_with("PROTOBUF", source, &[&[0], fields].concat()).error;
    let field = |key: u8, content: &[u8]| {
        let mut field = vec![key];
        prost::encoding::encode_varint(content.len() as u64, &mut field);
        [&field, content].concat()
    };
    let messages = b"\x0a\0".repeat(100_000);
    for fields in
        [&messages, &field(0x0a, &messages), &field(0x12, &vec![1; 600_000]), &b"\x23\x24".repeat(100_000)]
    {
        assert!(error(fields).is_some_and(|it| it.contains("too many fields")));
    }
    assert_eq!(error(&[&field(0x1a, &messages), &messages[..2_000]].concat()), None);
}
