//! Encodes what the decoders write, and JSON that does not match its schema.

use registry::SchemaId;

use super::{decode_with, resolve_sample, samples};
use crate::{Encoder, Framed, RecordField, Reference, STACK_BYTES, SchemaIdentifier};

const AVRO: &str = r#"{"type":"record","name":"A","fields":[
    {"name":"n","type":"int"},
    {"name":"f","type":"float","default":0},
    {"name":"raw","type":"bytes","default":"\u00ff"},
    {"name":"u","type":["null","string",{"type":"array","items":"A"}],"default":"x"},
    {"name":"at","type":["null",{"type":"long","logicalType":"timestamp-millis"}],"default":null},
    {"name":"d","type":{"type":"fixed","name":"D","size":2,"logicalType":"decimal","precision":4,"scale":2},"default":"\u0000\u0001"}]}"#;
const PROTOBUF: &str = "syntax = 'proto3'; import 'google/protobuf/timestamp.proto'; message M {
    uint32 line_count = 1; oneof o { string a = 2; bytes b = 3; } map<int32, M> m = 4; repeated E e = 5;
    google.protobuf.Timestamp at = 6; enum E { OFF = 0; ON = 1; } }";
const JSON: &str = r##"{"$id":"https://example.com/a/order.json","additionalProperties":false,
    "examples":1,"definitions":{"List<T>":{"items":{"$ref":"../item.json"}}},
    "properties":{"items":{"$ref":"#/definitions/List<T>"}}}"##;

fn encode(kind: &str, source: &str, json: &str) -> Result<Vec<u8>, String> {
    let item =
        Reference { name: "../item.json".into(), source: r#"{"properties":{"n":{"maximum":9}}}"#.into() };
    let encoder = Encoder::compile(SchemaId(1), kind, source, &[item], None).expect("a valid schema");
    encoder.encode(json.as_bytes()).map_err(|error| error.to_string())
}

fn with_stack(check: fn()) {
    let thread = std::thread::Builder::new().stack_size(STACK_BYTES / 2).spawn(check);
    thread.expect("a thread").join().expect("the check passes");
}

#[test]
fn decoded_values_are_encoded_as_by_confluents_serializers() {
    with_stack(check_samples);
}

fn check_samples() {
    let mut changed = Vec::new();
    for name in samples()["values"].as_object().expect("an object").keys() {
        let (bytes, resolver) = resolve_sample(name);
        let schema = resolver.compile().expect(name);
        let decode = |bytes| {
            schema.to_json(&Framed::parse(RecordField::Value, bytes, []).expect("an ID")).expect(name)
        };
        let Some((SchemaIdentifier::Id(id), _)) = SchemaIdentifier::split(&bytes) else { panic!("{name}") };
        let json = decode(&bytes);
        let encoded = resolver
            .encoder(id, json.message.as_deref())
            .expect(name)
            .encode(json.text.as_bytes())
            .expect(name);
        assert_eq!(decode(&encoded).text, json.text, "{name}");
        changed.extend((encoded != bytes).then(|| name.clone()));
    }
    // This sample has a map whose keys are not sorted.
    assert_eq!(changed, ["avro"]);
}

#[test]
fn other_spellings_and_defaults_are_accepted() {
    for (kind, source, json, expected) in [
        ("AVRO", AVRO, r#"{"n":1}"#, r#"{"n":1,"f":0.0,"raw":"ff","u":{"string":"x"},"at":null,"d":"0.01"}"#),
        (
            "AVRO",
            AVRO,
            r#"{"d":-1.100,"at":"+10000-01-01T01:00:00+01:00","u":null,"raw":"","f":"-Infinity","n":1}"#,
            r#"{"n":1,"f":"-inf","raw":"","u":null,"at":"+10000-01-01T00:00:00Z","d":"-1.10"}"#,
        ),
        (
            "PROTOBUF",
            PROTOBUF,
            r#"{"lineCount":"7","a":null,"b":"","e":[1,"OFF",5],"@unknown_bytes":"OAE="}"#,
            r#"{"line_count":7,"b":"","m":{},"e":["ON","OFF",5],"@unknown_fields":[7],"@unknown_bytes":"OAE="}"#,
        ),
        (
            "JSON",
            JSON,
            r#" {"items":[{"x":1.000000000000000000001}]}"#,
            r#"{"items":[{"x":1.000000000000000000001}]}"#,
        ),
    ] {
        assert_eq!(decode_with(kind, source, &encode(kind, source, json).expect(json)[5..]).text, expected);
    }
}

#[test]
fn data_that_would_be_lost_or_changed_is_rejected_with_its_field() {
    let avro = [
        (r#"{"m":1}"#, "field m: the schema has no such field"),
        ("{}", "field n: it is missing"),
        (r#"{"n":1,"n":2}"#, "field n: it appears twice"),
        (r#"{"n":1} 2"#, "it is not valid JSON"),
        (r#"{"n":2147483648}"#, "field n: expected an integer from -2147483648 to 2147483647"),
        (r#"{"n":1,"u":{"array":[{"n":1},{"n":1.5}]}}"#, "field u[1].n: expected an integer"),
        (r#"{"n":1,"u":"x"}"#, r#"field u: expected {"TYPE": value} with one of the types string, array"#),
        (r#"{"n":1,"f":1e39}"#, "field f: expected a number in the range"),
        (r#"{"n":1,"f":1e-50}"#, "field f: expected a number in the range"),
        (r#"{"n":1,"raw":"xy"}"#, "field raw: expected bytes in hexadecimal"),
        (r#"{"n":1,"d":"100"}"#, "field d: expected at most 4 digits"),
        (r#"{"n":1,"d":1e999999999}"#, "field d: expected a decimal"),
        (r#"{"n":1,"at":"2026-01-31T08:30:00.0001Z"}"#, "field at: expected a time with at most 3"),
        (r#"{"n":1,"at":"2026-01-31T08:30:00"}"#, "field at: expected a time such as"),
    ];
    let protobuf = [
        (r#"{"m":{"1":{"x":null}}}"#, "field m.1.x: the schema has no such field"),
        (r#"{"line_count":-1}"#, "field line_count: expected an integer from 0"),
        (r#"{"line_count":1,"lineCount":2}"#, "field line_count: it cannot be set together with lineCount"),
        (r#"{"a":"","b":""}"#, "field b: it cannot be set together with a"),
        (r#"{"m":{"1":{},"01":{}}}"#, "field m.01: expected a key without"),
        (r#"{"e":["ON","on"]}"#, "field e[1]: expected one of OFF, ON"),
        (r#"{"at":"2026-01-31T08:30:00.0000000001Z"}"#, "field at: expected a time"),
        (r#"{"@unknown_fields":[7]}"#, "field @unknown_fields: the schema has no such field"),
        (r#"{"@unknown_bytes":"CAE="}"#, "field @unknown_bytes: expected fields that the schema lacks"),
    ];
    let json = [
        (r#"{"items":[{"n":10}]}"#, "field items[0].n: the value is greater"),
        (r#"{"x":1}"#, "Additional properties"),
    ];
    for (kind, source, cases) in
        [("AVRO", AVRO, &avro[..]), ("PROTOBUF", PROTOBUF, &protobuf), ("JSON", JSON, &json)]
    {
        for (json, start) in cases {
            let error = encode(kind, source, json).expect_err(json);
            assert!(error.starts_with(start), "{json}: {error}");
        }
    }
}

#[test]
fn nested_input_and_recursive_defaults_cannot_exhaust_the_stack() {
    with_stack(|| {
        let record =
            r#"{"type":"record","name":"A","fields":[{"name":"a","type":["A","null"],"default":{}}]}"#;
        let nested = |depth| format!("{}null{}", r#"{"a":"#.repeat(depth), "}".repeat(depth));
        for (kind, source) in [("AVRO", record), ("PROTOBUF", "message A { optional A a = 1; }")] {
            encode(kind, source, &nested(500)).expect("it is within the limit");
            assert!(encode(kind, source, &nested(100_000)).expect_err(kind).contains("nested"));
        }
        assert!(encode("AVRO", record, "{}").expect_err("it is endless").contains("default"));
    });
}

#[test]
fn a_well_known_value_that_json_would_change_is_not_decoded_for_a_copy() {
    let nan = [&[0x11][..], &f64::NAN.to_le_bytes()].concat();
    let minus_one = [&[0x08, 1, 0x10][..], &[0xff; 9], &[1]].concat();
    for (file, name, valid, changed) in [
        ("struct", "Value", &[0x20, 1][..], &nan[..]),
        ("struct", "Value", &[0x08, 0], &[]),
        ("duration", "Duration", &[0x08, 1, 0x10, 1], &minus_one),
        ("timestamp", "Timestamp", &[0x08, 1], &[0x08, 1, 0x18, 1]),
        ("field_mask", "FieldMask", b"\x0a\x03a.b", b"\x0a\x03a,b"),
        ("any", "Any", b"\x0a\x02/x\x12\x01\xff", b"\x0a\x1c/google.protobuf.StringValue\x12\x01\xff"),
    ] {
        let source = format!(
            "syntax = 'proto3'; import 'google/protobuf/{file}.proto'; message M {{ repeated google.protobuf.{name} a = 1; }}"
        );
        let schema = crate::Schema::compile("PROTOBUF", &source, &[]).expect("a valid schema");
        let decodes = |value: &[u8]| {
            let bytes = [&[0, 0, 0, 0, 1, 0, 0x0a, value.len() as u8][..], value].concat();
            schema
                .to_json(&Framed::parse(RecordField::Value, &bytes, []).expect("an ID"))
                .map(drop)
                .map_err(|it| it.to_string())
        };
        assert_eq!(decodes(valid), Ok(()), "{name}");
        assert!(decodes(changed).is_err_and(|it| it.contains("cannot represent")), "{name}");
    }
}
