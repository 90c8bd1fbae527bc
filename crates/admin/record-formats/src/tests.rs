//! Decodes what Confluent's serializers wrote (`tests/generate.py`), and values and schemas that are invalid.

mod encoder;
mod json_text;
mod lenient;
mod protobuf;

use serde_json::Value;

use crate::{
    ChosenFormat, Decoded, Format, Framed, RecordField, Reference, STACK_BYTES, Schema, SchemaIdentifier,
    SchemaResolver, decode_as, decode_consumer_offsets, schema_target,
};

fn schema_id(bytes: &[u8]) -> Option<SchemaIdentifier> {
    Framed::parse(RecordField::Value, bytes, []).filter(Framed::is_plausible).map(|framed| framed.schema)
}

fn decode(bytes: &[u8], schema: &Schema) -> Decoded {
    crate::decode(&Framed::parse(RecordField::Value, bytes, []).expect("an ID"), schema)
}

fn samples() -> Value {
    serde_json::from_str(include_str!("tests/samples.json")).expect("valid JSON")
}

/// Returns a sample's bytes and its schema.
fn sample(name: &str) -> (Vec<u8>, Schema) {
    let (bytes, resolver) = resolve_sample(name);
    (bytes, resolver.compile().expect("a valid schema"))
}

fn resolve_sample(name: &str) -> (Vec<u8>, SchemaResolver) {
    let samples = samples();
    let bytes = hex::decode(samples["values"][name].as_str().expect("a string")).expect("hex");
    let mut resolver = SchemaResolver::for_encoding(schema_target(schema_id(&bytes).expect("an ID"), None));
    while let Some(target) = resolver.target() {
        let response = &samples["responses"][target.trim_end_matches("?deleted=true")];
        resolver.accept(response.to_string().as_bytes()).expect(&target);
    }
    (bytes, resolver)
}

fn decode_with(kind: &str, source: &str, payload: &[u8]) -> Decoded {
    let schema = Schema::compile(kind, source, &[]).expect("a valid schema");
    decode(&[&[0, 0, 0, 0, 1], payload].concat(), &schema)
}

#[test]
fn values_of_confluents_serializers_are_decoded() {
    let common = r#""total":{"amount":"-0.05"},"at":"2024-02-29T12:00:00.005Z","day":"1969-12-31","trace":"00000000-0000-0000-0000-000000000001","state":"PAID""#;
    let part = format!(
        r#"{{"id":9007199254740993,"note":null,{common},"scores":{{"a":0.5,"b":"NaN"}},"raw":"00ff","parts":[]}}"#
    );
    let order = format!(
        r#"{{"id":9007199254740993,"note":"<b>é",{common},"scores":{{}},"raw":"00ff","parts":[{part}]}}"#
    );
    let wide = format!("-{}.5", "9".repeat(39));
    let envelope = format!(
        r#"{{"before":null,"after":{{"größe":-3,"price":"19.90","wide":"{wide}","opens":"08:30:00","local":"1969-12-31T23:59:59.999999"}}}}"#
    );
    let union =
        r#"[null,{"long":1},{"string":"1"},{"shop.Created":{"order":1}},{"shop.Canceled":{"order":1}}]"#;
    let list = format!("{}null{}", r#"{"next":"#.repeat(200), "}".repeat(200));
    for (name, format, text) in [
        ("avro", Format::Avro, order.as_str()),
        ("avro-debezium", Format::Avro, &envelope),
        ("avro-union", Format::Avro, union),
        ("avro-recursive", Format::Avro, &list),
        ("avro-string", Format::Avro, r#""key""#),
        ("avro-bytes", Format::Avro, r#""0102""#),
        ("json", Format::JsonSchema, r#"{"id":18446744073709551617}"#),
        (
            "protobuf",
            Format::Protobuf,
            r#"{"order_id":18446744073709551615,"total":{"cents":-5},"at":"1970-01-02T00:00:00Z","is_paid":false}"#,
        ),
        ("protobuf-nested", Format::Protobuf, r#"{"sku":"x"}"#),
    ] {
        let (bytes, schema) = sample(name);
        let expected = Decoded { format, text: text.to_owned(), schema: schema_id(&bytes), error: None };
        assert_eq!(decode(&bytes, &schema), expected, "{name}");
    }
}

#[test]
fn values_without_a_schema_are_text_json_or_hex() {
    for (bytes, format, text) in [
        (&b""[..], Format::Text, ""),
        (b"12", Format::Text, "12"),
        (b"{not json", Format::Text, "{not json"),
        (b" [1e999, 18446744073709551617]\r\n", Format::Json, " [1e999, 18446744073709551617]\r\n"),
        (b"\0\0\0\x07", Format::Binary, "00000007"),
        (b"caf\xe9", Format::Binary, "636166e9"),
    ] {
        assert_eq!(
            decode_as(bytes, ChosenFormat::Auto),
            Decoded { format, text: text.to_owned(), schema: None, error: None }
        );
    }
    assert_eq!(schema_id(&7_i64.to_be_bytes()), None);
}

#[test]
fn a_chosen_format_is_applied_or_explained() {
    for (chosen, bytes, format, text) in [
        (ChosenFormat::Int16, &(-2_i16).to_be_bytes()[..], Format::Number, "-2"),
        (ChosenFormat::Int32, b"ABCD", Format::Number, "1094861636"),
        (ChosenFormat::Int64, &i64::MIN.to_be_bytes(), Format::Number, "-9223372036854775808"),
        (ChosenFormat::Float, &0.1_f32.to_be_bytes(), Format::Number, "0.1"),
        (ChosenFormat::Double, &f64::NAN.to_be_bytes(), Format::Number, "NaN"),
        (ChosenFormat::Hex, b"{}", Format::Binary, "7b7d"),
        (ChosenFormat::Text, b"\0caf\xe9", Format::Text, "\0caf\u{fffd}"),
    ] {
        assert_eq!(
            decode_as(bytes, chosen),
            Decoded { format, text: text.into(), schema: None, error: None }
        );
    }
    let Decoded { text, error, .. } = decode_as(b"abc", ChosenFormat::Int64);
    assert_eq!(
        (text.as_str(), error.as_deref()),
        ("abc", Some("cannot decode 3 bytes as a number of 8 bytes"))
    );
}

#[test]
fn every_record_that_kafkas_group_coordinator_writes_is_decoded() {
    let golden = include_str!("../../../foundation/record-schemas/tests/golden/offsets.txt");
    let lines =
        golden.lines().filter(|line| !line.starts_with('#')).map(|line| Vec::from_iter(line.splitn(4, ' ')));
    let (mut key, mut count) = (Vec::new(), 0);
    for line in lines {
        let (name, body) = (line[0], hex::decode(line[2]).expect("hex"));
        let prefixed = |number: i16| [&number.to_be_bytes()[..], &body].concat();
        if let Some(kind) = name.strip_suffix("Key") {
            let start = format!(r#"{{"type":"{kind}","group":"#);
            key = (0..30)
                .map(prefixed)
                .find(|it| decode_consumer_offsets(it, None).text.starts_with(&start))
                .expect(name);
            continue;
        }
        let decoded = decode_consumer_offsets(&key, Some(&prefixed(line[1].parse().expect("a version"))));
        // Apart from quotes, the first field reads as in the record's description.
        let first = line[3]
            .split(['{', ',', '}', '['])
            .nth(1)
            .expect("a field")
            .replace("Some(", "")
            .replace("None", "null");
        let first = first.replace([' ', '"', ')'], "");
        assert!(decoded.text.replace('"', "").starts_with(&format!("{{{first}")), "{line:?}: {decoded:?}");
        count += 1;
    }
    assert!(count > 100);
    let unknown = decode_consumer_offsets(&[0, 99], Some(&[0]));
    assert!(unknown.text == "00" && unknown.error.is_some(), "{unknown:?}");
}

#[test]
fn avro_names_are_resolved_as_in_java() {
    let reference = |source: &str| Reference { name: String::new(), source: source.to_owned() };
    let shared = r#"{"type":"enum","name":"Shared","symbols":["só"]}"#;
    let ping = r#"{"type":"record","name":"a.Ping","fields":[{"name":"pong","type":["null","b.Pong"]},{"name":"s","type":"Shared"}]}"#;
    let pong = r#"{"type":"error","name":"Pong","namespace":"b","fields":[{"name":"ping","type":{"type":["null","a.Ping"]}}]}"#;
    let schema =
        Schema::compile("AVRO", r#"["a.Ping","b.Pong"]"#, &[ping, pong, shared, shared].map(reference));
    let decoded = decode(&[0, 0, 0, 0, 1, 0, 2, 2, 0, 0, 0], &schema.expect("a valid schema"));
    assert_eq!(decoded.text, r#"{"a.Ping":{"pong":{"ping":{"pong":null,"s":"só"}},"s":"só"}}"#);
}

#[test]
fn avro_encodings_that_python_does_not_write_are_decoded() {
    let fixed =
        |size, logical| format!(r#"{{"type":"fixed","name":"F","size":{size},"logicalType":"{logical}"}}"#);
    for (source, payload, text) in [
        // Java's blocking encoder writes a negative count and the size of the block.
        (r#"{"type":"array","items":"int"}"#.to_owned(), &[3, 4, 2, 4, 2, 6, 0][..], "[1,2,3]"),
        (r#"{"type":"bytes","logicalType":"decimal","scale":-2}"#.to_owned(), &[0x01, 0x00], r#""25600""#),
        (
            r#"["null",{"type":"bytes","logicalType":"big-decimal"}]"#.to_owned(),
            &[2, 6, 2, 0xfb, 4],
            r#""-0.05""#,
        ),
        (r#"{"type":"int","logicalType":"timestamp-millis"}"#.to_owned(), &[2], "1"),
        (fixed(16, "uuid"), &[0xab; 16], r#""abababab-abab-abab-abab-abababababab""#),
        (
            fixed(12, "duration"),
            &[1, 0, 0, 0, 2, 0, 0, 0, 3, 0, 0, 0],
            r#"{"months":1,"days":2,"milliseconds":3}"#,
        ),
    ] {
        assert_eq!(decode_with("AVRO", &source, payload).text, text, "{source}");
    }
}

#[test]
fn a_truncated_or_changed_value_is_decoded_or_shown_as_hex_with_the_reason() {
    for name in [
        "avro",
        "avro-debezium",
        "avro-union",
        "protobuf",
        "protobuf-nested",
        "protobuf-editions",
        "protobuf-known",
        "json",
    ] {
        let (bytes, schema) = sample(name);
        for at in 5..bytes.len() {
            let changed = [0x01, 0x80, 0xff].map(|mask| {
                let mut changed = bytes.clone();
                changed[at] ^= mask;
                changed
            });
            for value in changed.into_iter().chain([bytes[..at].to_vec()]) {
                let decoded = decode(&value, &schema);
                match decoded.error {
                    Some(_) => assert_eq!(decoded.text, hex::encode(&value)),
                    None => drop(serde_json::from_str::<Value>(&decoded.text).expect("valid JSON")),
                }
            }
        }
    }
    let error = decode_with("AVRO", r#""int""#, &[2, 2]).error;
    assert_eq!(error.as_deref(), Some("cannot decode with schema 1: 1 bytes follow the end of the value"));
}

#[test]
fn schemas_that_only_registries_accept_work() {
    let avro = r#"{"type":"record","name":"A","fields":[{"name":"default","type":"int","default":null},
        {"name":"b","type":{"type":"string","logicalType":"uuid"}},
        {"name":"c","type":{"type":"long","logicalType":"timestamp-millis"}}]}"#;
    let never = [0xfe, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01];
    let decoded = decode_with("AVRO", avro, &[&[2, 2, b'x'], &never[..]].concat());
    assert_eq!(decoded.text, r#"{"default":1,"b":"x","c":9223372036854775807}"#);
    let protobuf = r#"syntax = "proto3"; // {{{
        import "confluent/meta.proto"; import "confluent/type/decimal.proto"; import "google/type/date.proto";
        message A { google.type.Date day = 1 [(confluent.field_meta) = { params: [{ key: "a", value: "}" }] }]; }"#;
    let decoded = decode_with("PROTOBUF", protobuf, &[0, 0x0a, 2, 0x10, 3]);
    assert_eq!(decoded.text, r#"{"day":{"year":0,"month":3,"day":0}}"#);
}

#[test]
fn small_values_cannot_exhaust_the_memory_or_the_stack() {
    let thread = std::thread::Builder::new().stack_size(STACK_BYTES / 2).spawn(check_limits);
    thread.expect("a thread").join().expect("all are rejected");
}

fn check_limits() {
    let rejection =
        |kind, source, payload: &[u8]| decode_with(kind, source, payload).error.expect("an error");
    rejection("AVRO", r#"{"type":"array","items":"null"}"#, &[0xfe, 0xff, 0xff, 0xff, 0x0f, 0]);
    let list = r#"{"type":"record","name":"A","fields":[{"name":"next","type":["null","A"]}]}"#;
    rejection("AVRO", list, &[&[2; 1_000_000][..], &[0]].concat());
    rejection("AVRO", r#"{"type":"record","name":"A","fields":[{"name":"self","type":"A"}]}"#, &[]);
    let maps =
        r#"{"type":"record","name":"A","fields":[{"name":"m","type":["null",{"type":"map","values":"A"}]}]}"#;
    assert!(rejection("AVRO", maps, &[2, 2, 0].repeat(100_000)).contains("nested"));
    let decimal = r#"{"type":"bytes","logicalType":"decimal","precision":2000000000,"scale":2000000000}"#;
    assert!(rejection("AVRO", decimal, &[2, 1]).contains("digits"));

    let wrapper = "package google.protobuf; message BoolValue { optional BoolValue value = 1; }";
    assert_eq!(decode_with("PROTOBUF", wrapper, &[0]).text, "{}");

    let field = |tag: u8, bytes: &[u8]| {
        let mut encoded = vec![tag];
        prost::encoding::encode_varint(bytes.len() as u64, &mut encoded);
        [&encoded, bytes].concat()
    };
    let any = (0..5_000)
        .fold(Vec::new(), |inner, _| [field(0x0a, b"x/A"), field(0x12, &field(0x0a, &inner))].concat());
    let source =
        "syntax = 'proto3'; import 'google/protobuf/any.proto'; message A { google.protobuf.Any any = 1; }";
    assert!(rejection("PROTOBUF", source, &[vec![0], field(0x0a, &any)].concat()).contains("nested"));
}

#[test]
fn invalid_schemas_are_rejected() {
    for (kind, source, reason) in [
        ("PROTOBUF", "message A { /* } */ ".repeat(50_000), "100 levels of nesting"),
        ("PROTOBUF", "message A { >".repeat(50_000), "expected a name, found '>'"),
        (
            "PROTOBUF",
            format!("message A {{ {}", "optional group G = 1 {".repeat(50_000)),
            "100 levels of nesting",
        ),
        ("PROTOBUF", format!("option a = {}", "{".repeat(50_000)), "found the end"),
        ("PROTOBUF", format!("package {};", "a".repeat(50_000)), "bytes in a name"),
        ("PROTOBUF", format!("package {};", "a".repeat(1_025)), "longer"),
        ("PROTOBUF", "import 'Cargo.toml'; message A { B b = 1; }".to_owned(), "Cargo.toml was not found"),
        ("AVRO", r#"[["null"]]"#.to_owned(), "cannot contain another union"),
        ("AVRO", r#"[{"type":["null"]}]"#.to_owned(), "cannot contain another union"),
        ("AVRO", "[".repeat(100_000), "levels of nesting"),
        (
            "AVRO",
            format!(r#"{}"int"{}"#, r#"{"type":"#.repeat(129), "}".repeat(129)),
            "128 levels of nesting",
        ),
        ("AVRO", r#""Unknown""#.to_owned(), "Unknown"),
        ("XML", String::new(), "not supported"),
    ] {
        let error = Schema::compile(kind, &source, &[]).err().expect("an error").to_string();
        assert!(error.contains(reason), "{error}");
    }
}
