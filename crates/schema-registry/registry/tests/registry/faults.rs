//! Faults that were reported for other registries. Each test names its report.

use kastle_registry::{ClientFields, HttpResponse};

use crate::support::{ALLOW_ALL, Registry, check, load};

/// Redpanda #11194.
#[test]
fn a_lookup_by_id_returns_the_references() {
    check(
        r#"
        POST /subjects/r/versions @A => {"id":1}
        POST /subjects/s/versions {"schema":$OUTER,"references":[{"name":"R","subject":"r","version":1}]} => {"id":2}
        GET /schemas/ids/2 => {"references":[{"name":"R","subject":"r","version":1}]}
        "#,
    );
}

/// Redpanda #3633.
#[test]
fn the_type_of_a_schema_survives_a_restart() {
    let registry =
        check(r#"POST /subjects/s/versions {"schema":$PROTO,"schemaType":"PROTOBUF"} => {"id":1}"#);
    registry.after_compaction().run(
        r#"
        GET /schemas/ids/1 => {"schemaType":"PROTOBUF"}
        POST /subjects/s {"schema":$PROTO,"schemaType":"PROTOBUF"} => {"id":1}
        POST /subjects/s @PROTO => 42201
        "#,
    );
}

/// Karapace #876. Each pair of schemas has one GUID.
#[test]
fn different_schemas_never_share_an_id() {
    check(
        r#"
        POST /subjects/a/versions @XY => {"id":1}
        POST /subjects/b/versions {"schema":$XY,"schemaType":"JSON"} => {"id":2}
        POST /subjects/c/versions {"schema":$A,"metadata":{"properties":{"a":"bc"}}} => {"id":3}
        POST /subjects/d/versions {"schema":$A,"metadata":{"properties":{"ab":"c"}}} => {"id":4}
        "#,
    );
}

/// Karapace #89.
#[test]
fn lookups_match_texts_from_another_printer() {
    load(
        r#"
        RECORD {"subject":"s","version":1,"magic":1,"keytype":"SCHEMA"} {"subject":"s","version":1,"id":5,"schema":$SPACED,"deleted":false}
        POST /subjects/s @A => {"id":5,"schema":$SPACED}
        POST /subjects/s/versions @A => {"id":5,"version":1}
        POST /subjects/t/versions @SPACED => {"id":5,"schema":$SPACED}
        DELETE /subjects/s => [1]
        POST /subjects/s/versions @A => {"id":5,"version":2,"schema":$SPACED}
        "#,
    );
}

/// Karapace #442.
#[test]
fn a_protobuf_schema_is_registered_once() {
    check(
        r#"
        POST /subjects/s/versions {"schema":"syntax='proto3';message M{string a=1;}","schemaType":"PROTOBUF"} => {"id":1}
        POST /subjects/s/versions {"schema":"syntax='proto3';message M{string a=1;}","schemaType":"PROTOBUF"} => {"id":1}
        GET /subjects/s/versions => [1]
        "#,
    );
}

/// Karapace #1273 and Apicurio #1081.
#[test]
fn an_unknown_route_has_an_error_body_with_exactly_two_fields() {
    let result =
        Registry::default().call("GET /associations/resources/-/orders?resourceType=topic", ALLOW_ALL);
    let body = r#"{"error_code":404,"message":"HTTP 404 Not Found"}"#.to_owned();
    assert_eq!(HttpResponse::new(result, ClientFields::All), HttpResponse { status: 404, body });
}

/// Apicurio #2851.
#[test]
fn version_minus_one_is_the_latest() {
    check(
        r#"
        POST /subjects/s/versions @A => {"id":1}
        POST /subjects/s/versions @AB => {"id":2}
        GET /subjects/s/versions/-1 => {"version":2}
        POST /compatibility/subjects/s/versions/-1 @ABR => {"is_compatible":true}
        DELETE /subjects/s/versions/-1 => 2
        "#,
    );
}

/// Apicurio #1530 and #7971. The tests of Confluent's Python client match these messages.
#[test]
fn each_missing_resource_has_its_own_code() {
    check(
        r#"
        POST /subjects/s @A => 40401 Subject 's' not found
        GET /subjects/s/versions/latest => 40401
        POST /subjects/s/versions @A => {"id":1}
        POST /subjects/s @B => 40403
        POST /subjects/s {"schema":"{"} => 42201 Invalid schema
        GET /subjects/s/versions/3 => 40402 Version 3 not found
        GET /subjects/s/versions/a => 42202 The specified version 'a' is not a valid version id
        GET /subjects/s/versions/0 => 42202
        GET /schemas/ids/2 => 40403 Schema 2 not found
        GET /schemas/ids/2/versions => 40403
        GET /schemas/ids/x => 40403
        "#,
    );
}
