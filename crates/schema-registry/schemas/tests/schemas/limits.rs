//! Tests of the limits: large schemas within them work, and those beyond get an error instead of exhausting a resource.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kastle_schemas::SchemaType::{Avro, Json, Protobuf};
use kastle_schemas::limits::{
    INCOMPATIBILITIES_MAX, JSON_DEPTH_MAX, MESSAGE_BYTES_MAX, PROTOBUF_DEPTH_MAX, REFERENCES_MAX,
    TEXT_BYTES_MAX,
};
use kastle_schemas::{Budget, CheckTooComplex, InvalidSchema, Policy, Schema, SchemaType};

use crate::support::{References, incompatibilities, parse_new, parse_stored, summary, valid};

/// Half the stack of a thread that Rust or tokio starts.
const STACK_BYTES: usize = 1 << 20;

fn with_small_stack(test: impl FnOnce() + Send + 'static) {
    let thread = std::thread::Builder::new().stack_size(STACK_BYTES).spawn(test).expect("a thread");
    thread.join().expect("the test passes");
}

#[track_caller]
fn assert_too_large(schema_type: SchemaType, text: &str, references: References, expected: &str) {
    match parse_new(schema_type, text, references).map(drop) {
        Err(InvalidSchema::TooLarge { unit, .. }) => assert_eq!(unit, expected),
        other => panic!("{other:?}"),
    }
}

fn nest(open: &str, innermost: &str, close: &str, levels: usize) -> String {
    format!("{}{innermost}{}", open.repeat(levels), close.repeat(levels))
}

fn join(count: usize, separator: &str, item: impl Fn(usize) -> String) -> String {
    (0..count).map(item).collect::<Vec<_>>().join(separator)
}

fn record(name: &str, fields: &str) -> String {
    format!(r#"{{"type":"record","name":"{name}","fields":[{fields}]}}"#)
}

#[test]
fn a_schema_can_be_shared_between_threads() {
    let schema = std::sync::Arc::new(valid(Avro, r#""int""#, &[]));
    with_small_stack(move || assert_eq!(schema.canonical_text(), r#""int""#));
}

#[test]
fn nesting_up_to_the_limit_fits_in_the_stack_and_more_is_rejected() {
    type Nested = fn(usize) -> String;
    let cases: [(SchemaType, usize, Nested); 9] = [
        (Avro, JSON_DEPTH_MAX, |levels| nest(r#"{"type":"array","items":"#, r#""int""#, "}", levels)),
        (Avro, JSON_DEPTH_MAX / 3, |levels| {
            let open = join(levels, "", |level| {
                format!(r#"{{"type":"record","name":"R{level}","fields":[{{"name":"f","type":"#)
            });
            format!(r#"{open}"int"{}"#, "}]}".repeat(levels))
        }),
        (Avro, JSON_DEPTH_MAX - 1, |levels| {
            format!(r#"{{"type":"int","p":{}}}"#, nest(r#"{"a":"#, "1", "}", levels))
        }),
        (Json, JSON_DEPTH_MAX, |levels| nest(r#"{"not":"#, "true", "}", levels)),
        (Json, JSON_DEPTH_MAX - 1, |levels| format!(r#"{{"enum":{}}}"#, nest("[", "1", "]", levels))),
        (Protobuf, PROTOBUF_DEPTH_MAX, |levels| {
            nest("message M {", "enum E { A = 0 [deprecated = true]; }", "}", levels)
        }),
        (Protobuf, PROTOBUF_DEPTH_MAX - 1, |levels| {
            format!("message M {{ {} }}", nest("oneof o { group G = 1 {", "", "} }", levels))
        }),
        (Protobuf, PROTOBUF_DEPTH_MAX, |levels| {
            format!("{RECURSIVE_OPTION} option (r) = {};", nest("{ r: [", "{}", "] }", levels))
        }),
        (Protobuf, PROTOBUF_DEPTH_MAX, |levels| {
            format!("{RECURSIVE_OPTION} option (r){} = {{}};", ".r".repeat(levels))
        }),
    ];
    const RECURSIVE_OPTION: &str =
        "import 'google/protobuf/descriptor.proto'; message R { repeated R r = 1; }
        extend google.protobuf.FileOptions { optional R r = 5000; }";
    with_small_stack(move || {
        for (schema_type, levels_max, nested) in cases {
            let schema = valid(schema_type, &nested(levels_max), &[]);
            assert_eq!(summary(&schema, &schema, Policy::Strict), "");
            if let Some(text) = schema.formatted("serialized").or_else(|| schema.formatted("resolved")) {
                valid(schema_type, &text, &[]);
            }
            for levels in [levels_max + 1, 1000] {
                assert_too_large(schema_type, &nested(levels), &[], "levels of nesting");
            }
        }
    });
}

#[test]
fn a_long_option_name_is_rejected_also_without_a_value() {
    let text = format!("option a{} = [];", " .a".repeat(100_000));
    with_small_stack(move || assert_too_large(Protobuf, &text, &[], "levels of nesting"));
}

#[test]
fn a_deeply_nested_descriptor_is_rejected() {
    let wrap = |tag: u8, inner: Vec<u8>| {
        let mut outer = vec![tag << 3 | 2];
        prost::encoding::encode_varint(inner.len() as u64, &mut outer);
        [outer, inner].concat()
    };
    let messages = wrap(4, (0..10_000).fold(Vec::new(), |inner, _| wrap(3, inner)));
    with_small_stack(move || {
        assert_too_large(Protobuf, &STANDARD.encode(messages), &[], "levels of nesting");
        // Each of these bytes starts a group with an unknown number.
        assert!(parse_stored(Protobuf, &STANDARD.encode([15 << 3 | 3; 100_000]), &[]).is_err());
    });
}

#[test]
fn long_chains_of_named_types_are_compared_to_their_end() {
    const LENGTH: usize = 5000;
    let avro = |last: &str| {
        let link =
            |index| record(&format!("R{}", index + 1), &format!(r#"{{"name":"f","type":"R{index}"}}"#));
        let reference = format!(
            "[{},{}]",
            record("R0", &format!(r#"{{"name":"end","type":"{last}"}}"#)),
            join(LENGTH, ",", link)
        );
        valid(Avro, &format!(r#""R{LENGTH}""#), &[("R0", &reference)])
    };
    let json = |last: &str| {
        let links = join(LENGTH, ",", |index| {
            format!(r##""{index}":{{"items":{{"$ref":"#/$defs/{}"}}}}"##, index + 1)
        });
        valid(
            Json,
            &format!(r##"{{"$ref":"#/$defs/0","$defs":{{{links},"{LENGTH}":{{"type":"{last}"}}}}}}"##),
            &[],
        )
    };
    with_small_stack(move || {
        assert!(summary(&avro("int"), &avro("long"), Policy::Strict).ends_with(".f.f.end TYPE_MISMATCH"));
        assert_eq!(avro("int").formatted("resolved"), None);
        assert!(summary(&json("integer"), &json("number"), Policy::Strict).ends_with("[][] TYPE_NARROWED"));
    });
}

#[test]
fn forward_references_cannot_nest_the_canonical_text_too_deeply() {
    let link =
        |index| record(&format!("R{index}"), &format!(r#"{{"name":"f","type":"R{}"}}"#, (index + 1) % 1000));
    with_small_stack(move || {
        assert_too_large(Avro, &format!("[{}]", join(1000, ",", link)), &[], "levels of nesting")
    });
}

#[test]
fn cycles_of_refs_and_types_used_many_times_take_few_steps() {
    let cycle = valid(Json, r##"{"allOf":[{"$ref":"#"}],"anyOf":[{"$ref":"#"},{"not":{"$ref":"#"}}]}"##, &[]);
    // Each level uses the next one twice, so there are 2^100 paths.
    let levels = join(100, ",", |index| {
        let next = format!(r##"{{"$ref":"#/$defs/{}"}}"##, index + 1);
        format!(r#""{index}":{{"properties":{{"a":{next},"b":{next}}}}}"#)
    });
    let doubling = valid(
        Json,
        &format!(r##"{{"$ref":"#/$defs/0","$defs":{{{levels},"100":{{"type":"null"}}}}}}"##),
        &[],
    );
    for schema in [cycle, doubling] {
        assert_eq!(
            schema.incompatibilities_with(&schema, Policy::Strict, &mut Budget::new(20_000)),
            Ok(Vec::new())
        );
    }
}

#[test]
fn the_default_budget_covers_a_thousand_versions_of_a_thousand_fields_in_both_directions() {
    let constants = join(1000, ",", |index| format!(r#"{{"const":"value{index}"}}"#));
    let schemas: [Schema; 4] = [
        valid(
            Avro,
            &record("R", &join(1000, ",", |index| format!(r#"{{"name":"f{index}","type":["null","int"]}}"#))),
            &[],
        ),
        valid(
            Json,
            &format!(
                r#"{{"properties":{{{}}}}}"#,
                join(1000, ",", |index| format!(r#""f{index}":{{"type":"string"}}"#))
            ),
            &[],
        ),
        valid(Json, &format!(r#"{{"oneOf":[{constants}]}}"#), &[]),
        valid(
            Protobuf,
            &format!(
                "message M {{ {} }}",
                join(1000, " ", |index| format!("optional M f{index} = {};", index + 1))
            ),
            &[],
        ),
    ];
    for schema in schemas {
        let check = |steps| schema.incompatibilities_with(&schema, Policy::Strict, &mut Budget::new(steps));
        assert_eq!(check(Budget::DEFAULT_STEPS / 2000), Ok(Vec::new()));
        assert_eq!(check(1000), Err(CheckTooComplex));
    }
}

#[test]
fn one_budget_limits_all_checks_of_a_request() {
    let (schema, mut budget) = (valid(Json, r#"{"items":{"type":"string"}}"#, &[]), Budget::new(1000));
    let passed =
        (0..1000).take_while(|_| schema.incompatibilities_with(&schema, Policy::Strict, &mut budget).is_ok());
    assert!((10..1000).contains(&passed.count()));
}

#[test]
fn validating_ambiguous_defaults_is_bounded() {
    // Both records match each level of the default, and only the innermost value is invalid.
    let fields = r#"{"name":"f","type":["A","B"]}"#;
    let references = format!("[{},{}]", record("A", fields), record("B", fields));
    let field = format!(r#"{{"name":"f","type":"A","default":{}}}"#, nest(r#"{"f":"#, "1", "}", 60));
    assert_too_large(Avro, &record("R", &field), &[("A", &references)], "steps to validate its defaults");
}

#[test]
fn sizes_beyond_the_limits_are_rejected() {
    let padded = |bytes: usize| format!("{{}}{}", " ".repeat(bytes - 2));
    let longest = padded(TEXT_BYTES_MAX);
    valid(Json, &longest, &[]);
    assert_too_large(Json, &padded(TEXT_BYTES_MAX + 1), &[], "bytes");
    assert_too_large(Json, "{}", &[("a", &*longest); 2], "bytes with its references");
    valid(Json, "{}", &[("a", "{}"); REFERENCES_MAX]);
    assert_too_large(Json, "{}", &[("a", "{}"); REFERENCES_MAX + 1], "references");
    assert_too_large(
        Json,
        &format!(r#"{{"allOf":[{}]}}"#, [r#"{"a":0}"#].repeat(200_000).join(",")),
        &[],
        "subschemas",
    );
    assert_too_large(Avro, &record(&"R".repeat(3000), ""), &[], "bytes in a name");
}

#[test]
fn a_short_text_cannot_expand_without_bounds() {
    let namespace = "n".repeat(2000);
    let uses = join(40_000, ",", |index| format!(r#""T{index}""#));
    let text = record(&format!("{namespace}.R"), &format!(r#"{{"name":"f","type":[{uses}]}}"#));
    assert_too_large(Avro, &text, &[], "bytes in all qualified names");
    let fields = join(3000, " ", |index| format!("optional M f{index} = {};", index + 1));
    assert_too_large(
        Protobuf,
        &format!("package {namespace}; message M {{ {fields} }}"),
        &[],
        "bytes in normalized form",
    );
    let indented = format!("option (a) = {};", nest("{ a: [", &["1"].repeat(20_000).join(","), "] }", 60));
    assert_too_large(Protobuf, &indented, &[], "bytes in canonical form");
    let refs = join(100, ",", |level| format!(r##"{{"$ref":"#/a{}"}}"##, "/const".repeat(level)));
    let constants = nest(r#"{"const":"#, &format!(r#"{{"a":"{}"}}"#, "a".repeat(100_000)), "}", 100);
    let text = format!(r#"{{"allOf":[{refs}],"a":{constants}}}"#);
    assert_too_large(Json, &text, &[], "bytes in enum and const values");
    let empty_messages = STANDARD.encode([4 << 3 | 2, 0].repeat(1_100_000));
    assert_too_large(Protobuf, &empty_messages, &[], "bytes in its decoded descriptor and options");
}

#[test]
fn reports_are_limited_in_number_and_length() {
    let fields = join(500, ",", |index| format!(r#"{{"name":"f{index}{}","type":"int"}}"#, "é".repeat(1000)));
    let found = incompatibilities(
        &valid(Avro, &record("R", &fields), &[]),
        &valid(Avro, &record("R", ""), &[]),
        Policy::Strict,
    );
    assert_eq!(found.len(), INCOMPATIBILITIES_MAX);
    assert!(found.iter().all(|it| it.path.len() <= MESSAGE_BYTES_MAX + 3 && it.path.ends_with("...")));
}
