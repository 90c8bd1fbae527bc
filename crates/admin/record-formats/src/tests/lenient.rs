//! Schemas that the built-in registry rejects, and whose records are decoded because another registry may have them.

use schemas::SchemaType;

use super::{decode, decode_with};
use crate::{Reference, Schema};

#[track_caller]
fn check(kind: SchemaType, source: &str, payload: &[u8], expected: &str) {
    assert_eq!(decode_with(kind.name(), source, payload).text, expected, "{source}");
    assert!(schemas::Schema::parse(kind, source, &[]).is_err(), "the registry accepts {source}");
}

#[test]
fn avro_rules_that_do_not_affect_the_encoding_are_ignored() {
    for (source, expected) in [
        (r#"{"type":{"type":"int"}}"#, "1"),
        (r#"["null","null"]"#, "null"),
        (r#"{"type":"fixed","name":"F","size":"1"}"#, r#""02""#),
        (r#"{"type":"fixed","name":"int","size":1}"#, r#""02""#),
        (r#"{"type":"fixed","name":"F","size":1,"aliases":null}"#, r#""02""#),
        (r#"{"type":"enum","name":"E","symbols":["A","B"],"default":"C"}"#, r#""B""#),
        (r#"{"type":"enum","name":"E","symbols":["A","A","B"]}"#, r#""A""#),
        (r#"["null",{"type":"record","name":"R"}]"#, "{}"),
    ] {
        check(SchemaType::Avro, source, &[2], expected);
    }
    for (fields, expected) in [
        (r#"{"name":"a","type":"int","order":1},{"name":"b","type":"int","aliases":1}"#, r#"{"a":1,"b":2}"#),
        (
            r#"{"name":"a","type":"int"},{"name":"a","type":"null"},{"name":"b","type":"int"}"#,
            r#"{"a":1,"a":null,"b":2}"#,
        ),
        (
            r#"{"name":"a","type":"F"},{"name":"b","type":{"type":"fixed","name":".F","size":1}}"#,
            r#"{"a":"02","b":"04"}"#,
        ),
    ] {
        check(
            SchemaType::Avro,
            &format!(r#"{{"type":"record","name":"n.R","fields":[{fields}]}}"#),
            &[2, 4],
            expected,
        );
    }
}

#[test]
fn an_avro_schemas_own_definition_overrides_that_of_a_reference() {
    let source = |symbol| format!(r#"{{"type":"enum","name":"E","symbols":["{symbol}"]}}"#);
    let reference = Reference { name: "E".into(), source: source("OTHER") };
    let schema = Schema::compile("AVRO", &source("OWN"), &[reference]).expect("a valid schema");
    assert_eq!(decode(&[0, 0, 0, 0, 1, 0], &schema).text, r#""OWN""#);
}

#[test]
fn protobuf_rules_that_do_not_affect_the_encoding_are_ignored() {
    for statement in [
        "edition = '2026';",
        "package a; package b;",
        "import option 'a.proto';",
        "export message A { local enum E { B = 0; } }",
        "message Größe {}",
        "message A.B {}",
        "\u{a0}",
        "/* unterminated",
        "option (a) = $;",
        r"message A { int32 a = 1 [(b) = '\ud83d]', (c) = <d: 1, e: 2>]; }",
        "message A { int32 a = 1 }",
        "message A { reserved 1 2; }",
        "message message { message a = 1; }",
        "enum E { option = 0; }",
        "service S { rpc Get() {} }",
        &("message A {".repeat(100) + &"}".repeat(100)),
    ] {
        check(
            SchemaType::Protobuf,
            &format!("message M {{ int32 n = 1; }} {statement}"),
            &[0, 8, 1],
            r#"{"n":1}"#,
        );
    }
}
