//! Registrations, lookups, references and lists.

use kastle_registry::Response;
use serde_json::json;

use crate::support::{ALLOW_ALL, check, load};

#[test]
fn a_registration_stores_the_canonical_text_and_is_idempotent() {
    let registry = check(
        r#"
        POST /subjects/s/versions @SPACED => {"id":1,"version":1,"subject":"s","schema":$A,"schemaType":"AVRO","ts":1000}
        POST /subjects/s/versions @A => {"id":1,"version":1}
        POST /subjects/s @SPACED => {"id":1,"version":1,"subject":"s"}
        GET /subjects/s/versions/1 => {"id":1,"schema":$A,"ts":1000,"deleted":false,"references":null,"metadata":null}
        GET /subjects/s/versions/latest/schema => {"name":"R"}
        GET /schemas/ids/1/schema => {"name":"R"}
        "#,
    );
    assert_eq!(registry.log.len(), 1);
}

#[test]
fn subjects_share_the_id_of_an_identical_schema() {
    check(
        r#"
        POST /subjects/s/versions @A => {"id":1}
        POST /subjects/s/versions @AB => {"id":2,"version":2}
        POST /subjects/t/versions @SPACED => {"id":1,"version":1}
        GET /schemas/ids/1/subjects => ["s","t"]
        GET /schemas/ids/1/versions => [{"subject":"s","version":1},{"subject":"t","version":1}]
        GET /schemas/ids/1?subject=t&fetchMaxId=true => {"subject":"t","maxId":2}
        GET /schemas/ids/1 => {"subject":"s","maxId":null}
        "#,
    );
}

#[test]
fn an_older_version_is_returned_without_a_compatibility_check() {
    check(
        r#"
        POST /subjects/s/versions @INT => {"id":1}
        POST /subjects/s/versions @LONG => {"id":2}
        POST /compatibility/subjects/s/versions @INT => {"is_compatible":false}
        POST /subjects/s/versions @INT => {"id":1,"version":1}
        "#,
    );
}

#[test]
fn normalization_matches_reordered_schemas() {
    check(
        r#"
        POST /subjects/s/versions @YX => {"id":1,"schema":$YX}
        POST /subjects/s @XY => 40403
        POST /subjects/s?normalize=True @XY => {"id":1,"schema":$YX}
        POST /subjects/t/versions?normalize=true @YX => {"id":2,"schema":$XY}
        PUT /config {"normalize":true} => {"normalize":true}
        POST /subjects/u/versions @YX => {"id":2}
        "#,
    );
}

#[test]
fn normalization_sorts_references() {
    check(
        r#"
        POST /subjects/r/versions @A => {"id":1}
        POST /subjects/i/versions @INT => {"id":2}
        POST /subjects/s/versions {"schema":$OUTER,"references":[{"name":"Z","subject":"i","version":1},{"name":"R","subject":"r","version":1}]} => {"id":3}
        POST /subjects/s {"schema":$OUTER,"references":[{"name":"R","subject":"r","version":1},{"name":"Z","subject":"i","version":1}]} => 40403
        POST /subjects/s?normalize=true {"schema":$OUTER,"references":[{"name":"R","subject":"r","version":1},{"name":"Z","subject":"i","version":1}]} => {"id":3}
        POST /subjects/t/versions?normalize=true {"schema":$OUTER,"references":[{"name":"Z","subject":"i","version":1},{"name":"R","subject":"r","version":1}]} => {"references":[{"name":"R"},{"name":"Z"}]}
        "#,
    );
}

#[test]
fn invalid_schemas_and_names_are_rejected() {
    let long = "x".repeat(4097);
    let registry = check(&format!(
        r#"
        POST /subjects/s/versions {{"schema":"{{"}} => 42201 Invalid schema
        POST /subjects/s/versions {{}} => 42201 missing
        POST /subjects/s/versions @BADDEFAULT => 42201 default
        POST /subjects/s/versions {{"schema":$A,"schemaType":"XML"}} => 42201 XML
        POST /subjects/a%0Ab/versions @A => 42208
        POST /subjects/__GLOBAL/versions @A => 42208
        POST /subjects/__EMPTY/versions @A => 42208
        POST /subjects/:.team:/versions @A => 42208
        POST /subjects/:.__GLOBAL:s/versions @A => 42208
        POST /subjects/:*:s/versions @A => 42208
        POST /subjects/:.::.team:s/versions @A => 42208
        POST /contexts/a:b/subjects/s/versions @A => 42208
        POST /subjects/{long}/versions @A => 42208
        PUT /config/a%0Ab {{}} => 42208
        PUT /mode/a%0Ab {{"mode":"READONLY"}} => 42208
        POST /subjects/s/versions {{"schema":"{}"}} => 42209
        "#,
        " ".repeat((4 << 20) + 1)
    ));
    assert!(registry.log.is_empty());
}

#[test]
fn validation_of_new_schemas_can_be_disabled() {
    check(
        r#"
        PUT /config/s {"validateNewSchemas":false} => {"validateNewSchemas":false}
        POST /subjects/s/versions @BADDEFAULT => {"id":1}
        "#,
    );
}

#[test]
fn an_explicit_version_must_be_the_next_and_is_recorded() {
    check(
        r#"
        POST /subjects/s/versions {"schema":$A,"version":0,"id":-1} => {"version":1,"metadata":null}
        POST /subjects/s/versions {"schema":$AB,"version":3} => 42201 is 2
        POST /subjects/s/versions {"schema":$AB,"version":2} => {"id":2,"metadata":{"properties":{"confluent:version":"2"}}}
        POST /subjects/s/versions {"schema":$AB,"version":2} => {"id":2}
        POST /subjects/s/versions @AB => {"id":2}
        POST /subjects/s/versions {"schema":$A,"version":-1} => {"id":3,"version":3,"metadata":{"properties":{"confluent:version":"3"}}}
        POST /subjects/s/versions {"schema":$A,"version":-1} => {"id":3}
        POST /subjects/s {"schema":$A,"metadata":{"properties":{"confluent:version":"1"}}} => {"id":1}
        POST /subjects/s/versions @B => 409
        POST /subjects/s/versions {"schema":"{\"type\":\"record\",\"name\":\"R\",\"fields\":[]}"} => {"metadata":{"properties":{"confluent:version":"4"}}}
        "#,
    );
}

#[test]
fn references_are_resolved_transitively() {
    check(
        r#"
        POST /subjects/outer/versions @OUTER => 42201
        POST /subjects/outer/versions {"schema":$OUTER,"references":[{"name":"R","subject":"r","version":1}]} => 42201 version 1 of subject 'r'
        POST /subjects/r/versions @A => {"id":1}
        POST /subjects/outer/versions {"schema":$OUTER,"references":[{"name":"R","subject":"r","version":-1}]} => {"id":2,"references":[{"version":1}]}
        POST /subjects/top/versions {"schema":$TOP,"references":[{"name":"Outer","subject":"outer","version":1}]} => {"id":3}
        GET /subjects/r/versions/1/referencedby => [2]
        GET /subjects/top/versions/latest/referencedby => []
        GET /subjects/r/versions/2/referencedby => 40402
        GET /schemas/ids/2?format=resolved => {"schema":$INLINED}
        GET /schemas/ids/2?format=unknown => {"schema":$OUTER}
        "#,
    );
}

#[test]
fn another_version_of_a_reference_makes_another_schema() {
    check(
        r#"
        PUT /config/r {"compatibility":"NONE"} => {"compatibility":"NONE"}
        POST /subjects/r/versions @A => {"id":1}
        POST /subjects/r/versions @AB => {"id":2}
        POST /subjects/r/versions {"schema":"{\"type\":\"record\",\"name\":\"R\",\"fields\":[{\"name\":\"c\",\"type\":\"int\"}]}"} => {"id":3}
        POST /subjects/s/versions {"schema":$OUTER,"references":[{"name":"R","subject":"r","version":1}]} => {"id":4}
        POST /subjects/s/versions {"schema":$OUTER,"references":[{"name":"R","subject":"r","version":2}]} => {"id":5}
        POST /subjects/s/versions {"schema":$OUTER,"references":[{"name":"R","subject":"r","version":3}]} => 409 READER_FIELD_MISSING_DEFAULT_VALUE
        "#,
    );
}

#[test]
fn an_avro_schema_with_inlined_references_matches() {
    check(
        r#"
        POST /subjects/r/versions @A => {"id":1}
        POST /subjects/s/versions {"schema":$OUTER,"references":[{"name":"R","subject":"r","version":1}]} => {"id":2}
        POST /subjects/s @INLINED => {"id":2,"schema":$OUTER}
        POST /subjects/s/versions @INLINED => {"id":2}
        "#,
    );
}

#[test]
fn cyclic_and_excessive_references_end() {
    let record = |n: usize, next: usize| {
        let value = json!({"id": n, "schema": "\"int\"", "references": [{"name": format!("n{next}"), "subject": "r", "version": next}]});
        format!("RECORD {} {value}\n", json!({"keytype": "SCHEMA", "subject": "r", "version": n}))
    };
    let register = r#"POST /subjects/s/versions {"schema":$LONG,"references":[{"name":"n1","subject":"r","version":1}]}"#;
    load(&format!("{}{}{register} => {{\"id\":3}}", record(1, 2), record(2, 1)));
    let chain: String = (1..1100).map(|n| record(n, n + 1)).collect();
    load(&format!("{chain}{register} => 42209 1000 references"));
    let repeated = json!(vec![json!({"name": "n", "subject": "r", "version": 1}); 1001]);
    load(&format!(
        r#"{}POST /subjects/s/versions {{"schema":$LONG,"references":{repeated}}} => 42209"#,
        record(1, 1)
    ));
}

#[test]
fn protobuf_is_accepted_and_returned_as_a_descriptor() {
    let mut registry =
        check(r#"POST /subjects/s/versions {"schema":$PROTO,"schemaType":"PROTOBUF"} => {"id":1}"#);
    let Ok(Response::Text(descriptor)) =
        registry.call("GET /schemas/ids/1/schema?format=serialized", ALLOW_ALL)
    else {
        panic!("the schema has this format")
    };
    assert!(!descriptor.contains("message"));
    let body = json!({ "schema": descriptor, "schemaType": "PROTOBUF" });
    registry.run(&format!(
        "POST /subjects/t/versions?format=serialized {body} => {}",
        json!({ "id": 1, "schema": descriptor })
    ));
}

/// The digests were computed with Python's `hashlib`, from the field order of Confluent's Java client.
#[test]
fn guids_are_confluents_digests() {
    check(
        r#"
        POST /subjects/r/versions @INT => {"guid":"ef524ea1-b91e-7317-3d93-8ade36c1db32"}
        POST /subjects/s/versions {"schema":$LONG,"references":[{"name":"n","subject":"r","version":1}],"metadata":{"tags":{"p":["y","x"]},"properties":{"k":"v"},"sensitive":["k"]},"ruleSet":{"domainRules":[{"name":"N","doc":"D","type":"T","tags":["G"],"params":{"P":"Q"},"expr":"E","onSuccess":"S","onFailure":"F","disabled":true}],"enableAt":"ALL"}} => {"guid":"befb4660-6b61-d2f7-d658-f4d8be0e36cc"}
        POST /subjects/:.team:r/versions @INT => {"guid":"ef524ea1-b91e-7317-3d93-8ade36c1db32"}
        GET /schemas/guids/ef524ea1-b91e-7317-3d93-8ade36c1db32 => {"schema":$INT,"subject":"r","id":null}
        GET /schemas/guids/ef524ea1-b91e-7317-3d93-8ade36c1db32/ids => [{"context":".","id":1},{"context":".team","id":1}]
        GET /schemas/guids/00000000-0000-0000-0000-000000000000 => 40403
        GET /schemas/guids/00000000-0000-0000-0000-000000000000/ids => 40403
        GET /schemas/guids/1 => 40403
        "#,
    );
}

#[test]
fn lists_are_filtered_and_paged() {
    check(
        r#"
        POST /subjects/aa/versions @A => {"id":1}
        POST /subjects/aa/versions @AB => {"id":2}
        POST /subjects/ab/versions @INT => {"id":3}
        POST /subjects/b/versions @LONG => {"id":4}
        GET /subjects?offset=0&limit=-1 => ["aa","ab","b"]
        GET /subjects?offset=1&limit=1 => ["ab"]
        GET /subjects?subjectPrefix=a => ["aa","ab"]
        GET /subjects?limit=many => 400 limit
        GET /subjects/aa/versions?offset=1 => [2]
        GET /schemas?offset=1&limit=2 => [{"id":2},{"id":3}]
        GET /schemas?latestOnly=true&subjectPrefix=a => [{"id":2,"schema":$AB},{"id":3}]
        DELETE /subjects/aa/versions/2 => 2
        GET /schemas?latestOnly=true&subjectPrefix=aa => [{"id":1}]
        GET /schemas?deleted=true&subjectPrefix=aa => [{"id":1},{"id":2,"deleted":true}]
        "#,
    );
}

#[test]
fn a_list_of_schemas_has_at_most_1000() {
    let records = (1..=1001).map(|n| format!("RECORD {{\"keytype\":\"SCHEMA\",\"subject\":\"s\",\"version\":{n}}} {{\"id\":{n},\"schema\":\"x\"}}\n"));
    let mut registry = load(&records.collect::<String>());
    for request in ["GET /schemas", "GET /schemas?limit=5000"] {
        assert!(matches!(registry.read(request).result, Ok(Response::Schemas(found)) if found.len() == 1000));
    }
    registry.run(r#"GET /schemas?offset=1000 => [{"id":1001}]"#);
}
