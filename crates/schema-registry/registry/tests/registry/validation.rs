//! Validation of records on the broker.

use kastle_registry::RecordField::{Key, Value};
use kastle_registry::SubjectNameStrategy::{RecordName, TopicName, TopicRecordName};
use kastle_registry::{Context, Image, InvalidRecord, RecordValidator, SchemaId, SubjectNameStrategy};

use crate::support::check;

fn image() -> Image {
    check(
        r#"
        POST /subjects/orders-value/versions @A => {"id":1}
        POST /subjects/orders-key/versions @INT => {"id":2}
        POST /subjects/R/versions @AB => {"id":3}
        POST /subjects/orders-N/versions {"schema":$PROTO,"schemaType":"PROTOBUF"} => {"id":4}
        POST /subjects/Order/versions {"schema":$OPEN,"schemaType":"JSON"} => {"id":5}
        POST /subjects/orders-key/versions @LONG => {"id":6}
        DELETE /subjects/orders-key/versions/2 => 2
        POST /subjects/:.team:events-value/versions @STRING => {"id":1}
        PUT /config/copy-value {"alias":"R"} => {"alias":"R"}
        PUT /config/moved-value {"alias":":.team:events-value"} => {"compatibility":null}
        "#,
    )
    .image
}

fn framed(id: i32) -> Vec<u8> {
    [&[0][..], &id.to_be_bytes(), b"payload"].concat()
}

#[test]
fn an_id_must_be_live_under_the_strategys_subject() {
    let image = image();
    let accepted = |topic, field, strategy| {
        let mut validator = RecordValidator::new(&image, topic, field, strategy);
        let is_valid = |&id: &i32| {
            let was_known = validator.is_known_valid(Some(&framed(id)));
            let is_valid = validator.validate(Some(&framed(id)), []).is_ok();
            assert!(
                is_valid >= was_known && is_valid == validator.is_known_valid(Some(&framed(id))),
                "ID {id}"
            );
            is_valid
        };
        (-70..70).filter(is_valid).collect::<Vec<_>>()
    };
    assert_eq!(accepted("orders", Value, TopicName), [1]);
    assert_eq!(accepted("orders", Key, TopicName), [2]);
    assert_eq!(accepted("orders", Value, RecordName), [3, 5]);
    assert_eq!(accepted("orders", Value, TopicRecordName), [4]);
    assert_eq!(accepted("events", Value, TopicName), [1]);
    assert_eq!(accepted("copy", Value, TopicName), [3]);
    assert_eq!(accepted("moved", Value, TopicName), [1]);
    assert_eq!(accepted("other", Value, TopicName), [0; 0]);
}

#[test]
fn the_last_header_takes_precedence() {
    let image = image();
    let guid = |id| {
        [&[1][..], &image.schema(&Context::default().id(SchemaId(id))).expect("it exists").guid.0].concat()
    };
    let (valid, invalid) = (guid(1), guid(2));
    let mut validator = RecordValidator::new(&image, "orders", Value, TopicName);
    let mut accepts = |payload: &[u8], headers: &[(&str, &[u8])]| {
        validator
            .validate(Some(payload), headers.iter().map(|(name, value)| (name.as_bytes(), Some(*value))))
            .is_ok()
    };
    assert!(accepts(b"plain", &[("__value_schema_id", &invalid), ("__value_schema_id", &valid)]));
    assert!(!accepts(&framed(1), &[("__value_schema_id", &valid), ("__value_schema_id", &invalid)]));
    assert!(!accepts(&framed(1), &[("__value_schema_id", &valid[..16])]));
    assert!(!accepts(b"plain", &[("__key_schema_id", &valid)]));
    assert!(accepts(b"plain", &[("__value_schema_id", &framed(1))]));
    assert!(accepts(&valid, &[]));
}

#[test]
fn null_is_valid_and_other_unframed_payloads_are_not() {
    let image = image();
    let mut validator = RecordValidator::new(&image, "orders", Value, TopicName);
    assert_eq!(validator.validate(None, []), Ok(()));
    for payload in [&b""[..], &[0, 0, 0, 1], b"{\"a\":1}"] {
        assert_eq!(validator.validate(Some(payload), []), Err(InvalidRecord::Unframed));
    }
    let error = validator.validate(Some(&framed(2)), []).expect_err("it is the key's schema");
    assert_eq!(error.to_string(), "schema 2 is not registered under subject 'orders-value'");
}

#[test]
fn strategies_have_confluents_class_names() {
    let names = [
        "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy",
        "RecordNameStrategy",
        "TopicNameStrategy",
        "x",
    ];
    assert_eq!(
        names.map(SubjectNameStrategy::from_name),
        [Some(TopicRecordName), Some(RecordName), Some(TopicName), None]
    );
}
