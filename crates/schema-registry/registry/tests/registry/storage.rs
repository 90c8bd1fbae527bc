//! The records that Kastle writes, and the replay of those that other registries wrote.

use kastle_registry::{Finding, Image, RegistryRecord, SkipReason, findings, takeover_records};
use model::{Offset, Timestamp};

use crate::support::{Registry, check, load};

fn reported(registry: &Registry) -> Vec<String> {
    findings(&registry.image).iter().map(Finding::to_string).collect()
}

#[test]
fn records_have_confluents_format() {
    let registry = check(
        r#"
        PUT /config {"compatibility":"NONE"} => {"compatibility":"NONE"}
        PUT /mode/:.c:s {"mode":"READWRITE"} => {"mode":"READWRITE"}
        POST /subjects/:.c:s/versions @INT => {"id":1}
        DELETE /subjects/:.c:s => [1]
        DELETE /subjects/:.c:s?permanent=true => [1]
        POST /subjects/%22%C3%A9/versions {"schema":"true","schemaType":"JSON"} => {"id":1}
        "#,
    );
    let expected = r#"{"keytype":"CONFIG","magic":0} {"compatibilityLevel":"NONE"}
{"keytype":"MODE","subject":":.c:s","magic":0} {"mode":"READWRITE","subject":":.c:s"}
{"keytype":"CONTEXT","tenant":"default","context":".c","magic":0} {"context":".c","tenant":"default"}
{"keytype":"SCHEMA","subject":":.c:s","version":1,"magic":1} {"subject":":.c:s","version":1,"id":1,"schema":"\"int\"","deleted":false}
{"keytype":"DELETE_SUBJECT","subject":":.c:s","magic":0} {"subject":":.c:s","version":1}
{"keytype":"NOOP","magic":0,"context":".c"} {"highestId":1}
{"keytype":"SCHEMA","subject":":.c:s","version":1,"magic":1} null
{"keytype":"MODE","subject":":.c:s","magic":0} null
{"keytype":"NOOP","magic":0,"context":".c","id":1} {"schemaType":"AVRO","guid":"ef524ea1-b91e-7317-3d93-8ade36c1db32","references":[],"retired":true,"subjects":["s"]}
{"keytype":"SCHEMA","subject":"\"é","version":1,"magic":1} {"subject":"\"é","version":1,"id":1,"schemaType":"JSON","schema":"true","deleted":false}
"#;
    assert_eq!(registry.records_from(0), expected);
    assert_eq!(takeover_records(&registry.image), []);
    assert_eq!(reported(&registry), [""; 0]);
}

#[test]
fn confluents_records_are_replayed() {
    load(
        r#"
        RECORD {"keytype":"NOOP","magic":0} null
        RECORD {"keytype":"CONFIG","subject":null,"magic":0} {"compatibilityLevel":"FULL","alias":null,"later":1}
        RECORD {"keytype":"MODE","subject":"f","magic":0} {"subject":"f","mode":"FORWARD"}
        RECORD {"keytype":"CONTEXT","tenant":"default","context":".c","magic":0} {"tenant":"default","context":".c"}
        RECORD {"keytype":"SCHEMA","subject":"s","version":1,"magic":0} {"subject":"s","version":1,"id":1,"schema":$A}
        RECORD {"keytype":"SCHEMA","subject":"s","version":2,"magic":1} {"id":2,"md5":"AAAAAAAAAAAAAAAAAAAAAQ==","schema":$AB,"deleted":false}
        RECORD {"keytype":"DELETE_SUBJECT","subject":"s","magic":0} {"subject":"s","version":1}
        GET /config => {"compatibilityLevel":"FULL"}
        GET /contexts => [".",".c"]
        POST /subjects/f/versions @A => 42205 FORWARD
        GET /subjects/s/versions?deletedAsNegative=true => [-1,2]
        GET /schemas/guids/00000000-0000-0000-0000-000000000001 => {"version":2}
        RECORD {"keytype":"CLEAR_SUBJECT","magic":0} {}
        GET /subjects/s/versions?deleted=true => [2]
        "#,
    );
}

#[test]
fn redpandas_records_count_only_at_their_offset() {
    let registry = load(
        r#"
        RECORD {"keytype":"SCHEMA","subject":"s","version":1,"magic":1,"seq":0,"node":0} {"subject":"s","version":1,"id":1,"schema":$A,"deleted":false}
        RECORD {"keytype":"SCHEMA","subject":"s","version":1,"magic":1,"seq":0,"node":1} {"subject":"s","version":1,"id":2,"schema":$B,"deleted":false}
        GET /subjects/s/versions/1 => {"schema":$A}
        RECORD {"keytype":"DELETE_SUBJECT","subject":"s","magic":0,"seq":2,"node":0} {"subject":"s"}
        GET /subjects => []
        RECORD {"keytype":"SCHEMA","subject":"s","version":1,"magic":1,"seq":0,"node":0} null
        GET /subjects?deleted=true => []
        "#,
    );
    assert_eq!(
        reported(&registry),
        ["the record at offset 1 is skipped, because Redpanda wrote it for offset 0"]
    );
}

#[test]
fn other_spellings_of_a_key_get_tombstones() {
    let registry = check(
        r#"
        RECORD {"keytype":"SCHEMA","subject":"s","version":1,"magic":1,"seq":0,"node":0} {"id":1,"schema":$A}
        RECORD {"keytype":"SCHEMA","subject":"s","version":1,"magic":1,"seq":1,"node":0} {"id":1,"schema":$A,"deleted":true}
        RECORD {"subject":null,"magic":0,"keytype":"CONFIG"} {"compatibilityLevel":"FULL"}
        DELETE /subjects/s?permanent=true => [1]
        PUT /config {"normalize":true} => {"normalize":true}
        DELETE /config => {"compatibilityLevel":"FULL"}
        "#,
    );
    registry.after_compaction().run(
        r#"
        GET /subjects?deleted=true => []
        GET /config => {"compatibilityLevel":"BACKWARD"}
        "#,
    );
}

#[test]
fn unknown_and_malformed_records_are_skipped_and_reported() {
    let registry = load(
        r#"
        RECORD {"keytype":"ASSOC","resource":"a"} {}
        RECORD {"keytype":"ASSOC","resource":"b"} {}
        RECORD {"keytype":"ASSOC","resource":"b"} null
        RECORD {"keytype":"LATER"} {}
        RECORD {"keytype":"SCHEMA","subject":"s"} {}
        RECORD {"keytype":"SCHEMA","subject":"s","version":1} {"id":9,"schemaType":"XML","schema":"x"}
        RECORD {"keytype":"SCHEMA","subject":":.::.c:s","version":1} {"id":1,"schema":$A}
        RECORD {"keytype":"MODE"} {"mode":"OTHER"}
        RECORD {"keytype":"MODE"} {"mode":"READWRITE"}
        POST /subjects/s/versions @A => {"id":10,"version":1}
        "#,
    );
    let expected = [
        "1 associations",
        "3 is skipped, because its key type LATER",
        "lacks a field",
        "XML",
        "two contexts",
    ];
    let found = reported(&registry);
    assert!(
        found.len() == expected.len() && found.iter().zip(expected).all(|(it, part)| it.contains(part)),
        "{found:#?}"
    );
}

#[test]
fn a_truncated_record_is_skipped() {
    let RegistryRecord { key, value } =
        check(r#"POST /subjects/s/versions @A => {"id":1}"#).log.remove(0).record;
    let value = value.expect("it is not a tombstone");
    let keys = (0..key.len()).map(|end| (Some(&key[..end]), &value[..])).chain([(None, &value[..])]);
    for (key, value) in keys.chain((0..value.len()).map(|end| (Some(&key[..]), &value[..end]))) {
        let mut image = Image::default();
        assert!(matches!(
            image.replay(Offset::ZERO, Timestamp::new(0), key, Some(value)),
            Some(SkipReason::Malformed(_))
        ));
        assert_eq!(image.version_count(), 0);
    }
}

#[test]
fn unparsable_schemas_and_encrypted_metadata_are_served_and_reported() {
    let registry = load(
        r#"
        RECORD {"keytype":"SCHEMA","subject":"s","version":1,"magic":1} {"id":1,"schema":"{broken"}
        RECORD {"keytype":"SCHEMA","subject":"t","version":1,"magic":1} {"id":2,"schema":$A,"metadata":{"properties":{"__enc__":"true"}}}
        GET /schemas/ids/1?format=resolved => {"schema":"{broken"}
        POST /subjects/s @A => 40403
        POST /subjects/s/versions @A => 409 cannot parse version 1
        PUT /config/s {"compatibility":"NONE"} => {"compatibility":"NONE"}
        POST /subjects/s/versions @A => {"id":3}
        "#,
    );
    assert!(matches!(
        &findings(&registry.image)[..],
        [Finding::Unparsable { .. }, Finding::EncryptedMetadata { .. }]
    ));
}

#[test]
fn an_id_that_another_context_hides_is_reported() {
    let registry = load(
        r#"
        RECORD {"keytype":"SCHEMA","subject":"s","version":1,"magic":1} {"id":1,"schema":$A}
        RECORD {"keytype":"SCHEMA","subject":":.same:s","version":1,"magic":1} {"id":1,"schema":$A}
        RECORD {"keytype":"SCHEMA","subject":":.other:t","version":1,"magic":1} {"id":1,"schema":$AB}
        RECORD {"keytype":"SCHEMA","subject":":.team:s","version":1,"magic":1} {"id":1,"schema":$AB}
        "#,
    );
    let [finding] = &reported(&registry)[..] else { panic!("{:?}", reported(&registry)) };
    assert!(finding.starts_with("version 1 of subject ':.team:s' has ID 1, which a client"), "{finding}");
}

const CONFLICT: &str = r#"
    RECORD {"keytype":"SCHEMA","subject":"z","version":1,"magic":1} {"id":1,"schema":$A}
    RECORD {"keytype":"SCHEMA","subject":"a","version":1,"magic":1} {"id":1,"schema":$AB}
"#;

#[test]
fn the_first_schema_keeps_a_conflicting_id() {
    let mut registry = load(CONFLICT);
    assert!(
        reported(&registry)[0]
            .starts_with("ID 1 means the schema of version 1 of subject 'z', but version 1 of subject 'a'")
    );
    registry.run(
        r#"
        GET /schemas/ids/1?subject=a => {"schema":$A}
        GET /subjects/a/versions/1 => {"schema":$AB}
        POST /subjects/a/versions @AB => {"id":2,"version":2}
        DELETE /subjects/z/versions/1 => 1
        "#,
    );
    registry.after_compaction().run(
        r#"
        GET /schemas/ids/1 => {"schema":$A}
        DELETE /subjects/z?permanent=true => 42205 version 1 of subject 'a'
        DELETE /subjects/a/versions/1 => 1
        DELETE /subjects/a/versions/1?permanent=true => 1
        DELETE /subjects/z?permanent=true => [1]
        GET /schemas/ids/1 => 40403
        "#,
    );
}

#[test]
fn a_takeover_protects_the_old_registrys_ids_from_compaction() {
    let mut registry = load(&format!(
        r#"{CONFLICT}
        RECORD {{"keytype":"SCHEMA","subject":"z","version":1,"magic":1}} {{"id":1,"schema":$A,"deleted":false}}
        RECORD {{"keytype":"SCHEMA","subject":"s","version":5,"magic":1}} {{"id":2,"schema":$INT}}
        RECORD {{"keytype":"DELETE_SUBJECT","subject":"s","magic":0}} {{"subject":"s","version":5}}
        RECORD {{"keytype":"CLEAR_SUBJECT","subject":"s","magic":0}} {{"subject":"s"}}
        RECORD {{"keytype":"SCHEMA","subject":"t","version":1,"magic":1}} {{"id":3,"schema":$LONG}}
        RECORD {{"keytype":"SCHEMA","subject":"t","version":1,"magic":1}} null
        "#
    ));
    registry.append(takeover_records(&registry.image));
    assert_eq!(takeover_records(&registry.image), []);
    registry.run(
        r#"
        POST /subjects/s/versions @A => {"id":1,"version":1}
        DELETE /subjects/s => [1]
        "#,
    );
    registry.after_compaction().run(
        r#"
        GET /schemas/ids/1 => {"schema":$A}
        GET /subjects/s/versions?deleted=true => [1]
        POST /subjects/u/versions @STRING => {"id":4}
        "#,
    );
}

#[test]
fn a_referrer_may_precede_its_reference() {
    let mut registry = load(
        r#"
        RECORD {"keytype":"SCHEMA","subject":"s","version":1,"magic":1} {"id":2,"schema":$OUTER,"references":[{"name":"R","subject":"r","version":1}]}
        POST /subjects/s @INLINED => 40403
        "#,
    );
    registry.run(
        r#"
        RECORD {"keytype":"SCHEMA","subject":"r","version":1,"magic":1} {"id":1,"schema":$A}
        POST /subjects/s @INLINED => {"id":2}
        DELETE /subjects/r => 42206
        "#,
    );
}
