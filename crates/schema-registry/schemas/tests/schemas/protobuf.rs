//! Tests of Protobuf's texts, imports, errors and compatibility rules.

use kastle_schemas::SchemaType::Protobuf;
use kastle_schemas::{Policy, Schema};

use crate::support::{assert_invalid, check_changes, parse_new, summary, valid};

const UNORDERED: &str = r#"
    // A comment
    syntax='proto3'; import "google/type/date.proto"; package shop; import 'confluent/meta.proto';
    option java_package = "com." "shop"; option go_package = "shop";
    enum State { NEW = 0; DONE = 2; PAID = 1 [deprecated = true]; }
    message Order {
      message Item {} /* Another comment */
      oneof payment { string iban = 9; string card = 0x8; }
      repeated Item items = 2 [(confluent.field_meta).tags = "PII", json_name = "lines"];
      map<string, State> states = 3; optional google.type.Date day = 1; reserved "old", 20 to max, 4;
    }"#;

fn proto3(definitions: &str) -> Schema {
    valid(Protobuf, &format!("syntax = 'proto3'; {definitions}"), &[])
}

#[test]
fn the_canonical_text_has_confluents_layout() {
    let expected = r#"syntax = "proto3";
package shop;

import "google/type/date.proto";
import "confluent/meta.proto";

option go_package = "shop";
option java_package = "com.shop";

message Order {
  reserved 20 to max;
  reserved 4;
  reserved "old";

  repeated Item items = 2 [
    (confluent.field_meta) = {
      tags: [
        "PII"
      ]
    },
    json_name = "lines"
  ];
  map<string, State> states = 3;
  optional google.type.Date day = 1;

  oneof payment {
    string iban = 9;
    string card = 8;
  }

  message Item {}
}
enum State {
  NEW = 0;
  DONE = 2;
  PAID = 1 [deprecated = true];
}
"#;
    assert_eq!(valid(Protobuf, UNORDERED, &[]).canonical_text(), expected);
}

#[test]
fn normalization_sorts_and_qualifies_all_but_messages() {
    let normalized = valid(Protobuf, UNORDERED, &[]).normalized_text();
    let parts = [
        "meta.proto",
        "date.proto",
        "reserved 4",
        "20 to",
        ".google.type.Date day",
        ".shop.Order.Item items",
    ];
    let parts = parts.into_iter().chain(["map<string, .shop.State>", "card", "iban", "NEW", "PAID", "DONE"]);
    assert!(parts.map(|part| normalized.find(part).expect(part)).is_sorted(), "{normalized}");
    assert_ne!(
        proto3("message A {} message B {}").normalized_text(),
        proto3("message B {} message A {}").normalized_text()
    );
}

#[test]
fn record_names_are_the_messages_without_map_entries() {
    assert_eq!(valid(Protobuf, UNORDERED, &[]).record_names(), ["shop.Order", "shop.Order.Item"]);
    let forwarding =
        valid(Protobuf, "syntax = 'proto3'; import public 'order.proto';", &[("order.proto", UNORDERED)]);
    assert_eq!(forwarding.record_names(), ["shop.Order", "shop.Order.Item"]);
}

#[test]
fn what_other_registries_store_is_accepted() {
    let connect = proto3("package db-1.public; message Row { bool deleted = 1; bool __deleted = 2; }");
    assert_eq!(connect.record_names(), ["db-1.public.Row"]);
    let undefined =
        proto3("import 'rules.proto'; message A { string a = 1 [(rules).string = { min_len: 1 }]; }");
    assert!(undefined.canonical_text().contains("[(rules).string = {\n    min_len: 1\n  }]"));
}

#[test]
fn a_type_must_come_from_an_imported_file() {
    let references = [
        ("a.proto", "syntax = 'proto3'; package a; message A {}"),
        ("public.proto", "import public 'a.proto';"),
        ("chain.proto", "import public 'public.proto';"),
        ("private.proto", "import 'a.proto';"),
    ];
    for (import, is_visible) in [("a", true), ("chain", true), ("private", false), ("missing", false)] {
        let text = format!("syntax = 'proto3'; import '{import}.proto'; message B {{ a.A a = 1; }}");
        assert_eq!(parse_new(Protobuf, &text, &references).is_ok(), is_visible, "{import}");
    }
}

#[test]
fn an_import_of_an_existing_file_is_not_read() {
    let file = tempfile::NamedTempFile::new().expect("a temporary file");
    std::fs::write(&file, "message A {}").expect("the schema is written");
    let text = format!("import '{}'; message B {{ optional A a = 1; }}", file.path().display());
    assert_invalid(Protobuf, &text, "message 'B': field 'a': type 'A' is not defined");
}

#[test]
fn an_error_names_the_position_or_the_field() {
    for (body, expected) in [
        ("\n  int32 a = 1 }", "invalid Protobuf at line 2, column 15: expected ';', found '}'"),
        ("int32 a = 1 [b = 'c];", "expected a valid string"),
        ("int32 a = 1; int32 b = 1;", "message 'M': the fields 'a' and 'b' both have the number 1"),
        ("int32 a = 1; oneof o { int32 a = 2; }", "the name 'a' is defined twice"),
        ("map<int32, int32> a = 1; message AEntry {}", "the name 'AEntry' is defined twice"),
        ("int32 a-b = 1;", "invalid name 'a-b'"),
        ("int32 a = 0;", "field 'a': the number must be from 1"),
        ("int32 a = 19000;", "not from 19000 to 19999"),
        ("int32 a = 2; reserved 1 to 3;", "field 'a': the number 2 is reserved"),
        ("int32 a = 2; reserved 'a';", "the name 'a' is reserved"),
        ("reserved 3 to 1;", "ends before it starts"),
        ("required int32 a = 1;", "only proto2 has required fields"),
        ("map<float, int32> a = 1;", "the key of a map must be"),
        ("oneof o { repeated int32 a = 1; }", "cannot have a label"),
        ("oneof o {}", "oneof 'o' has no fields"),
        ("enum E { A = 1; }", "enum 'E': in proto3, the first value must be 0"),
        ("enum E {}", "needs at least one value"),
        ("google.protobuf.Timestamp a = 1;", "type 'google.protobuf.Timestamp' is not defined"),
    ] {
        assert_invalid(Protobuf, &format!("syntax = 'proto3'; message M {{ {body} }}"), expected);
    }
    assert_invalid(Protobuf, "message M { int32 a = 1; }", "proto2 needs the label");
    assert_invalid(Protobuf, "syntax = 'proto4';", "unknown syntax 'proto4'");
    assert_invalid(Protobuf, " ", "the schema is empty");
    assert_invalid(Protobuf, "Cv//", "nor a valid FileDescriptorProto");
}

#[test]
fn fields_are_matched_by_number() {
    check_changes(
        |body| proto3(&format!("message M {{ {body} }} message A {{}} message B {{}} enum E {{ ZERO = 0; }}")),
        Policy::Strict,
        "
        int32 a = 1; string b = 2; => uint64 renamed = 1; double c = 3; => ok
        bool a = 1; sint32 b = 2; string c = 3; fixed64 d = 4; => E a = 1; sint64 b = 2; bytes c = 3; sfixed64 d = 4; => ok
        int32 a = 1; => sint32 a = 1; => M.a FIELD_SCALAR_KIND_CHANGED
        float a = 1; => double a = 1; => M.a FIELD_SCALAR_KIND_CHANGED
        bytes a = 1; => A a = 1; => M.a FIELD_KIND_CHANGED
        A a = 1; => B a = 1; => M.a FIELD_NAMED_TYPE_CHANGED
        optional string a = 1; A b = 2; => repeated string a = 1; repeated A b = 2; => ok
        repeated int32 a = 1; => optional int32 a = 1; => M.a FIELD_NUMERIC_LABEL_CHANGED
        map<string, int32> a = 1; => map<string, int64> b = 1; => ok
        map<string, int32> a = 1; => map<string, string> a = 1; => M.a.value FIELD_SCALAR_KIND_CHANGED
        message N { M m = 1; int32 a = 2; } => message N { M m = 1; string a = 2; } => M.N.a FIELD_SCALAR_KIND_CHANGED
        message N {} => enum N { NONE = 0; } => M.N MESSAGE_REMOVED
        int32 a = 1; => oneof o { int32 a = 1; int32 b = 2; } => ok
        oneof o { int32 a = 1; int32 b = 2; } => oneof p { int32 a = 1; } int32 b = 2; => ok
        oneof o { int32 a = 1; int32 b = 2; } => int32 c = 3; => ok
        oneof o { int32 a = 1; int32 b = 2; } => oneof p { int32 a = 1; } => M.b ONEOF_FIELD_REMOVED
        int32 a = 1; int32 b = 2; => oneof o { int32 a = 1; int32 b = 2; } => M.b MULTIPLE_FIELDS_MOVED_TO_ONEOF
        oneof o { int32 a = 1; } int32 b = 2; => oneof o { int32 a = 1; int32 b = 2; } => M.b FIELD_MOVED_TO_EXISTING_ONEOF
        ",
    );
}

#[test]
fn packages_and_required_fields_must_stay() {
    check_changes(
        |text| valid(Protobuf, text, &[]),
        Policy::Strict,
        "
        package a; message M {} => package b; message M {} => package PACKAGE_CHANGED
        message M {} message N {} => message O {} message N {} message M {} => ok
        message M {} => message M { required int32 a = 1; } => M.a REQUIRED_FIELD_ADDED
        message M { optional string a = 1; } => message M { required string a = 1; } => M.a REQUIRED_FIELD_ADDED
        message M { required int32 a = 1; } => message M {} => M.a REQUIRED_FIELD_REMOVED
        message M { required int32 a = 1; } => edition = '2023'; message M { int32 a = 1 [features.field_presence = LEGACY_REQUIRED]; } => ok
        message M {} => edition = '2023'; message M { int32 a = 1 [features = { field_presence: LEGACY_REQUIRED }]; } => M.a REQUIRED_FIELD_ADDED
        message M { optional M m = 1; } => edition = '2023'; option features.message_encoding = DELIMITED; message M { M m = 1; } => M.m FIELD_NAMED_TYPE_CHANGED
        ",
    );
}

#[test]
fn imported_messages_are_compared_too() {
    let with = |imported| {
        valid(Protobuf, "import 'a.proto'; message M { optional A a = 1; }", &[("a.proto", imported)])
    };
    let writer = with("message A { optional int32 id = 1; } message Unused {}");
    assert_eq!(summary(&with("message A { optional int64 id = 1; }"), &writer, Policy::Strict), "");
    assert_eq!(
        summary(&with("message A { optional string id = 1; }"), &writer, Policy::Strict),
        "M.a.id FIELD_SCALAR_KIND_CHANGED"
    );
}
