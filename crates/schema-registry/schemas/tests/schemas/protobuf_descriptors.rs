//! Compares the descriptors that are read and written with those of `protox`, a Protobuf compiler.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kastle_schemas::SchemaType::Protobuf;
use prost::Message;
use prost_reflect::prost_types::{DescriptorProto, FileDescriptorProto};
use prost_reflect::{DescriptorPool, DynamicMessage, FileDescriptor};

use crate::support::{parse_stored, valid};

const OPTIONS: &str = r#"syntax = "proto2"; package rules; import "google/protobuf/descriptor.proto";
    enum Level { LOW = 0; HIGH = -1; }
    message Rule {
      optional string text = 1; repeated sint32 steps = 2 [packed = true]; optional Rule next = 3; optional float f = 4;
      optional double d = 5; optional fixed32 u = 6; optional sfixed64 s = 7; optional uint64 big = 8;
      optional bytes raw = 9; optional Level level = 10; optional int32 negative = 11; map<string, bool> flags = 12;
    }
    extend google.protobuf.FieldOptions { optional Rule rule = 5000; repeated string tag = 5001; }
    extend google.protobuf.MethodOptions { optional Level level = 5000; }
    message UsesOwnOption { optional int32 a = 1 [(tag) = "own"]; }"#;
const PROTO2: &str = r#"package rules.shop; import public "options.proto";
    option optimize_for = CODE_SIZE;
    message Defaults {
      required string text = 1 [default = "é\n\"\x01"]; optional bytes raw = 2 [default = "\377a\0"];
      optional int64 hexadecimal = 3 [default = -0x10]; optional float f = 4 [default = 1.50];
      optional double d = 5 [default = -inf]; optional double e = 6 [default = 1e30];
      optional Level level = 7 [default = HIGH]; optional bool flag = 8 [default = true];
      repeated group Part = 9 { optional int32 id = 1; }
      extensions 100 to 199, 1000 to max; reserved 10, 12 to 14; reserved "old";
      extend Defaults { optional int32 inner = 100; }
    }
    extend Defaults { optional Defaults outer = 101; repeated string names = 102; }
    enum Kind { option allow_alias = true; A = 1; B = 1; C = -5; reserved 7 to max; reserved "D"; }"#;
const PROTO3: &str = r#"syntax = "proto3"; package rules.shop;
    import "options.proto"; import "google/protobuf/timestamp.proto";
    option java_package = "com.shop"; option java_multiple_files = true;
    message Order {
      option deprecated = true;
      message Item { enum State { NEW = 0; } State state = 1; map<int32, Item> parts_by_id = 2; }
      optional string order_id = 1 [json_name = "id", (tag) = "a", (tag) = "b"];
      optional Item.State _state = 3;
      google.protobuf
        .Timestamp time = 4 [(rule).text = "x", (rule).next.level = HIGH];
      bytes all = 5 [(rules.rule) = { steps: [-1, 2] steps: 3, f: 0.1; d: 1e100 u: 4294967295 s: -9 negative: -1
        big: 18446744073709551615 raw: "\xff" next < text: 'y' > flags { key: "k" value: true } }];
      oneof payment { string card = 6; Order parent = 7; }
    }
    service Shop {
      rpc Get (Order) returns (stream Order.Item) { option (level) = HIGH; }
      rpc Put (stream .rules.shop.Order) returns (Order);
    }"#;
const REFERENCES: [(&str, &str); 1] = [("options.proto", OPTIONS)];

fn compile(text: &str, has_comments: bool) -> FileDescriptor {
    let dir = tempfile::tempdir().expect("a temporary directory");
    for (name, text) in [("options.proto", OPTIONS), ("default", text)] {
        std::fs::write(dir.path().join(name), text).expect("the file is written");
    }
    let mut compiler = protox::Compiler::new([dir.path()]).expect("a compiler");
    compiler
        .include_source_info(has_comments)
        .open_file("default")
        .unwrap_or_else(|error| panic!("{error:?}\n{text}"));
    compiler.descriptor_pool().get_file_by_name("default").expect("the file is compiled")
}

/// Returns the descriptor as text, including its custom options, but with defaults as values.
fn describe(file: &FileDescriptor) -> String {
    let descriptor = file
        .parent_pool()
        .get_message_by_name("google.protobuf.FileDescriptorProto")
        .expect("it is imported");
    let mut message = DynamicMessage::decode(descriptor, &*file.encode_to_vec()).expect("a valid descriptor");
    message.clear_field_by_name("source_code_info");
    let text = format!("{message:#}");
    let lines = text.lines().filter(|line| !line.contains("default_value:")).map(str::to_owned);
    let fields = file.messages().flat_map(|message| message.fields().collect::<Vec<_>>());
    let fields = fields.filter(|field| field.kind().as_message().is_none());
    let defaults = fields.map(|field| format!("{:?}", prost_reflect::Value::default_value_for_field(&field)));
    lines.chain(defaults).collect::<Vec<_>>().join("\n")
}

fn serialized(text: &str) -> Vec<u8> {
    STANDARD
        .decode(valid(Protobuf, text, &REFERENCES).formatted("serialized").expect("Protobuf has it"))
        .expect("base64")
}

#[test]
fn a_descriptor_and_its_text_have_the_same_normalized_text() {
    for (text, references) in [(OPTIONS, &[][..]), (PROTO2, &REFERENCES), (PROTO3, &REFERENCES)] {
        let descriptor = STANDARD.encode(compile(text, true).encode_to_vec());
        assert_eq!(
            valid(Protobuf, &descriptor, references).normalized_text(),
            valid(Protobuf, text, references).normalized_text()
        );
    }
}

#[test]
fn the_canonical_text_and_the_serialized_format_compile_to_the_original_descriptor() {
    for text in [PROTO2, PROTO3] {
        let original = compile(text, false);
        assert_eq!(
            describe(&compile(valid(Protobuf, text, &REFERENCES).canonical_text(), false)),
            describe(&original)
        );
        let mut pool = DescriptorPool::new();
        for file in original.parent_pool().files().filter(|file| *file != original) {
            pool.decode_file_descriptor_proto(&*file.encode_to_vec()).expect("a valid import");
        }
        pool.decode_file_descriptor_proto(&*serialized(text)).expect("a valid descriptor");
        assert_eq!(
            describe(&pool.get_file_by_name("default").expect("the file's name")),
            describe(&original)
        );
    }
}

#[test]
fn a_descriptor_keeps_the_indexes_of_its_nested_messages() {
    let text =
        "syntax = 'proto3'; message M { map<int32, M> first = 1; message N {} map<int32, M> last = 2; }";
    let schema = valid(Protobuf, &STANDARD.encode(compile(text, false).encode_to_vec()), &[]);
    assert!(
        schema.canonical_text().contains("repeated .M.FirstEntry first = 1;\n  map<int32, .M> last = 2;")
    );
    let file =
        FileDescriptorProto::decode(&*serialized(schema.canonical_text())).expect("a valid descriptor");
    let nested: Vec<&str> = file.message_type[0].nested_type.iter().map(DescriptorProto::name).collect();
    assert_eq!(nested, ["FirstEntry", "N", "LastEntry"]);
    let normalized =
        FileDescriptorProto::decode(&*serialized(&schema.normalized_text())).expect("a valid descriptor");
    assert_eq!(normalized.message_type[0].nested_type[1].name(), "N");
    assert!(schema.normalized_text().contains("message FirstEntry"));
}

#[test]
fn editions_survive_the_serialized_format() {
    for edition in [2023, 2024] {
        let text = format!(
            "edition = '{edition}'; option features.enum_type = CLOSED; message M {{ reserved old; int32 a = 1 [default = 2]; }}"
        );
        let canonical = valid(Protobuf, &STANDARD.encode(serialized(&text)), &[]).canonical_text().to_owned();
        assert_eq!(canonical, valid(Protobuf, &text, &[]).canonical_text());
        assert!(
            canonical.contains("enum_type: CLOSED") && canonical.contains("reserved old;"),
            "{canonical}"
        );
    }
}

#[test]
fn damaged_texts_and_descriptors_are_rejected_or_have_a_stable_text() {
    let mut rng = fastrand::Rng::with_seed(1);
    let (mut accepted, descriptors) = (0, [PROTO2, PROTO3].map(serialized));
    for round in 0..4000 {
        let mut bytes =
            [&*descriptors[0], &descriptors[1], PROTO2.as_bytes(), PROTO3.as_bytes()][round % 4].to_vec();
        let (at, other) = (rng.usize(..bytes.len()), bytes[rng.usize(..bytes.len())]);
        match rng.u8(..4) {
            0 => bytes.truncate(at),
            1 => _ = bytes.remove(at),
            2 => bytes[at] = other,
            _ => bytes[at] ^= 1 << rng.u8(..8),
        }
        let text =
            if round % 4 < 2 { STANDARD.encode(bytes) } else { String::from_utf8_lossy(&bytes).into_owned() };
        let Ok(schema) = parse_stored(Protobuf, &text, &REFERENCES) else { continue };
        assert!(schema.formatted("serialized").is_some());
        if schema.validate().is_ok() {
            valid(Protobuf, &text, &REFERENCES);
            accepted += 1;
        }
    }
    assert!(accepted > 100, "{accepted}");
}
