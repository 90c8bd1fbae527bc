//! Compatibility levels, groups and policies, and the routes that test them.

use kastle_registry::{CompatibilityLevel, Image, PassedChecks, Request, decide};
use model::Timestamp;

use crate::support::{ALLOW_ALL, Registry, check, parse};

#[test]
fn each_level_checks_its_directions_and_versions() {
    // The versions, the new schema, and the levels that accept it.
    let cases = [
        ("@INT", "@LONG", "NONE BACKWARD BACKWARD_TRANSITIVE"),
        ("@LONG", "@INT", "NONE FORWARD FORWARD_TRANSITIVE"),
        ("@INT", "@STRING", "NONE"),
        ("@A", "@AB", "NONE BACKWARD BACKWARD_TRANSITIVE FORWARD FORWARD_TRANSITIVE FULL FULL_TRANSITIVE"),
        ("@A @AB", "@ABR", "NONE BACKWARD FORWARD FORWARD_TRANSITIVE FULL"),
        ("@ABR @AB", "@A", "NONE BACKWARD BACKWARD_TRANSITIVE FORWARD FULL"),
        ("@XY", r#"{"schema":$XY,"schemaType":"JSON"}"#, "NONE"),
    ];
    for (versions, new, accepting) in cases {
        for level in cases[3].2.split(' ') {
            let mut registry = Registry::default();
            versions.split(' ').for_each(|it| {
                registry.run(&format!(r#"POST /subjects/s/versions {it} => {{"subject":"s"}}"#))
            });
            let accepts = accepting.split(' ').any(|it| it == level);
            let registered =
                if accepts { r#"{"subject":"s"}"#.to_owned() } else { format!("409 at level {level}.") };
            registry.run(&format!(
                r#"PUT /config/s {{"compatibility":"{level}"}} => {{"compatibility":"{level}"}}
                POST /compatibility/subjects/s/versions {new} => {{"is_compatible":{accepts},"messages":null}}
                POST /subjects/s/versions {new} => {registered}"#
            ));
        }
    }
}

#[test]
fn a_rejection_names_the_version_the_field_and_the_rule() {
    check(
        r#"
        POST /subjects/s/versions @A => {"id":1}
        POST /subjects/s/versions @ABR => 409 Schema being registered is incompatible with an earlier schema
        POST /subjects/s/versions @ABR => 409 cannot read version 1 (writer): R.b:
        POST /subjects/s/versions @ABR => 409 READER_FIELD_MISSING_DEFAULT_VALUE
        "#,
    );
}

#[test]
fn a_test_can_select_one_version() {
    check(
        r#"
        POST /compatibility/subjects/s/versions/latest?verbose=true @A => {"is_compatible":true,"messages":[]}
        POST /compatibility/subjects/s/versions/1 @A => 40401
        POST /subjects/s/versions @A => {"id":1}
        POST /subjects/s/versions @AB => {"id":2}
        POST /compatibility/subjects/s/versions/1 @ABR => {"is_compatible":false}
        POST /compatibility/subjects/s/versions/latest @ABR => {"is_compatible":true}
        POST /compatibility/subjects/s/versions/3 @ABR => 40402
        POST /compatibility/subjects/s/versions @BADDEFAULT => 42201
        POST /compatibility/subjects/s/versions?verbose=true @BADDEFAULT => {"is_compatible":false}
        "#,
    );
}

#[test]
fn deleted_versions_are_not_checked() {
    check(
        r#"
        POST /subjects/s/versions @INT => {"id":1}
        POST /subjects/s/versions @STRING => 409
        DELETE /subjects/s/versions/1 => 1
        POST /subjects/s/versions @STRING => {"id":2,"version":2}
        "#,
    );
}

#[test]
fn a_group_limits_the_versions_that_are_checked() {
    check(
        r#"
        PUT /config {"compatibilityGroup":"major"} => {"compatibilityGroup":"major"}
        POST /subjects/s/versions {"schema":$INT,"metadata":{"properties":{"major":"1"}}} => {"id":1}
        POST /subjects/s/versions @STRING => 409
        POST /subjects/s/versions {"schema":$STRING,"metadata":{"properties":{"major":"2"}}} => {"id":2}
        POST /subjects/s/versions {"schema":$LONG,"metadata":{"properties":{"major":"1"}}} => {"id":3}
        "#,
    );
}

#[test]
fn the_lenient_policy_permits_a_new_property() {
    check(
        r#"
        POST /subjects/s/versions {"schema":$OPEN,"schemaType":"JSON"} => {"id":1}
        POST /subjects/s/versions {"schema":$OPENA,"schemaType":"JSON"} => 409
        PUT /config/s {"compatibilityPolicy":"lenient"} => {"compatibilityPolicy":"LENIENT"}
        POST /subjects/s/versions {"schema":$OPENA,"schemaType":"JSON"} => {"id":2}
        "#,
    );
}

#[test]
fn the_server_default_applies_without_a_config() {
    Registry { image: Image::new(CompatibilityLevel::None), log: Vec::new() }.run(
        r#"
        GET /config => {"compatibilityLevel":"NONE"}
        POST /subjects/s/versions @INT => {"id":1}
        POST /subjects/s/versions @STRING => {"id":2}
        "#,
    );
}

#[test]
fn passed_checks_do_not_hide_a_version_that_was_added_later() {
    let mut registry = check(r#"POST /subjects/s/versions @INT => {"id":1}"#);
    let Ok(Request::Write(request)) = parse("POST /subjects/s/versions @LONG") else {
        panic!("it is a write")
    };
    let mut passed = PassedChecks::default();
    let mut accepts =
        |image: &Image| decide(image, &request, ALLOW_ALL, Timestamp::new(0), &mut passed).is_ok();
    let snapshot = registry.image.clone();
    assert!(accepts(&snapshot));
    registry.run(
        r#"
        DELETE /subjects/s => [1]
        DELETE /subjects/s?permanent=true => [1]
        POST /subjects/s/versions @STRING => {"id":2,"version":1}
        "#,
    );
    assert!(!accepts(&registry.image));
    assert!(accepts(&snapshot));
}

#[test]
fn the_size_of_the_versions_in_one_check_is_limited() {
    let mut registry = check(
        r#"PUT /config {"compatibility":"BACKWARD_TRANSITIVE"} => {"compatibility":"BACKWARD_TRANSITIVE"}"#,
    );
    // Each version counts its references, which exceed the limit before any is parsed.
    let references: Vec<_> = (0..200)
        .map(|n| serde_json::json!({"name": format!("n{n}"), "subject": "r", "version": 1}))
        .collect();
    registry.run(&format!(
        r#"RECORD {{"keytype":"SCHEMA","subject":"r","version":1}} {{"id":1,"schema":"{}"}}
        RECORD {{"keytype":"SCHEMA","subject":"s","version":1}} {{"id":2,"schema":$INT,"references":{}}}
        POST /subjects/s/versions @LONG => 42209 too complex"#,
        " ".repeat(1 << 20),
        serde_json::json!(references)
    ));
}
