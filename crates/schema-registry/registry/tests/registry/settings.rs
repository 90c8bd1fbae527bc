//! Configs, aliases, modes, imports and contexts.

use kastle_registry::Response;

use crate::support::{ALLOW_ALL, check, load};

#[test]
fn each_field_of_a_config_is_inherited() {
    check(
        r#"
        GET /config => {"compatibilityLevel":"BACKWARD"}
        GET /config/s => 40408
        PUT /config/:.__GLOBAL: {"compatibility":"FULL","normalize":true} => {"compatibility":"FULL"}
        PUT /config {"compatibility":"forward"} => {"compatibility":"FORWARD","compatibilityLevel":null}
        PUT /config/s {"compatibilityGroup":"g"} => {"compatibilityGroup":"g"}
        GET /config/s => {"compatibilityLevel":"FORWARD","compatibilityGroup":"g","normalize":null}
        GET /config/s?defaultToGlobal=true => {"compatibilityLevel":"FORWARD","normalize":true}
        GET /config/:.team:s?defaultToGlobal=true => {"compatibilityLevel":"FULL"}
        PUT /contexts/.team/config {"compatibility":"NONE"} => {"compatibility":"NONE"}
        GET /config/:.team:s?defaultToGlobal=true => {"compatibilityLevel":"NONE"}
        DELETE /config => {"compatibilityLevel":"FORWARD"}
        GET /config => {"compatibilityLevel":"FULL"}
        "#,
    );
}

#[test]
fn an_update_merges_fields_and_null_unsets_one() {
    check(
        r#"
        PUT /config/s {"compatibility":"NONE","normalize":true,"validateFields":true} => {"normalize":true}
        PUT /config/s {"compatibilityGroup":"g","normalize":null,"unknown":1} => {"compatibility":null,"unknown":null}
        GET /config/s => {"compatibilityLevel":"NONE","compatibilityGroup":"g","validateFields":true,"normalize":null}
        PUT /config/s {"compatibility":"SOME"} => 42203 Invalid compatibility level
        PUT /config/s {"compatibilityPolicy":1} => 42203
        PUT /config/s {"normalize":"maybe"} => 400
        DELETE /config/s => {"compatibilityLevel":"NONE"}
        DELETE /config/s => 40401
        "#,
    );
}

#[test]
fn an_alias_redirects_a_subject_once() {
    check(
        r#"
        PUT /config/a {"alias":"s"} => {"alias":"s"}
        POST /subjects/a/versions @A => {"subject":"s","id":1}
        POST /subjects/a @A => {"subject":"s"}
        POST /compatibility/subjects/a/versions @INT => {"is_compatible":false}
        GET /subjects/a/versions => [1]
        GET /config/a => {"alias":"s"}
        PUT /config/s {"alias":"a"} => {"alias":"a"}
        GET /subjects/a/versions/1 => {"subject":"s"}
        DELETE /subjects/a => [1]
        PUT /config/a {"alias":""} => {"alias":""}
        GET /subjects/a/versions?deleted=true => 40401
        "#,
    );
}

#[test]
fn a_read_only_subject_rejects_changes_but_returns_registered_schemas() {
    check(
        r#"
        POST /subjects/s/versions @A => {"id":1}
        PUT /mode {"mode":"readonly"} => {"mode":"READONLY"}
        POST /subjects/s/versions @A => {"id":1}
        POST /subjects/s/versions @AB => 42205 READONLY
        DELETE /subjects/s => 42205
        DELETE /subjects/s/versions/1 => 42205
        PUT /config/s {"compatibility":"NONE"} => 42205
        DELETE /config => 42205
        GET /mode/s => 40409
        GET /mode/s?defaultToGlobal=true => {"mode":"READONLY"}
        PUT /mode/s {"mode":"READWRITE"} => {"mode":"READWRITE"}
        POST /subjects/s/versions @AB => {"id":2}
        PUT /mode/:.__GLOBAL: {"mode":"READONLY_OVERRIDE"} => {"mode":"READONLY_OVERRIDE"}
        DELETE /subjects/s => 42205 READONLY_OVERRIDE
        PUT /mode {"mode":"FORWARD"} => 42204
        PUT /mode {} => 42204
        "#,
    );
}

#[test]
fn modes_are_deleted_singly_or_for_a_whole_context() {
    check(
        r#"
        DELETE /mode/s => 40401
        PUT /mode/s {"mode":"READONLY"} => {"mode":"READONLY"}
        PUT /mode/:.team: {"mode":"READONLY"} => {"mode":"READONLY"}
        PUT /mode/:.team:s {"mode":"IMPORT"} => {"mode":"IMPORT"}
        DELETE /mode/:.team: => {"mode":"READONLY"}
        GET /mode/:.team:s => {"mode":"IMPORT"}
        DELETE /mode/:.team:?recursive=true => {"mode":"READWRITE"}
        GET /mode/:.team:s => 40409
        DELETE /mode/s => {"mode":"READONLY"}
        GET /mode => {"mode":"READWRITE"}
        "#,
    );
}

#[test]
fn entering_import_mode_needs_an_empty_scope_and_purges_it() {
    check(
        r#"
        POST /subjects/s/versions @A => {"id":1}
        POST /subjects/t/versions @B => {"id":2}
        DELETE /subjects/t => [1]
        PUT /mode {"mode":"IMPORT"} => 42205 force
        PUT /mode/:.__GLOBAL: {"mode":"IMPORT"} => 42205
        PUT /mode/:.team: {"mode":"IMPORT"} => {"mode":"IMPORT"}
        PUT /mode?force=true {"mode":"IMPORT"} => {"mode":"IMPORT"}
        PUT /mode {"mode":"IMPORT"} => {"mode":"IMPORT"}
        GET /subjects?deleted=true => ["s","t"]
        DELETE /mode => {"mode":"IMPORT"}
        PUT /mode/t {"mode":"IMPORT"} => {"mode":"IMPORT"}
        GET /subjects?deleted=true => ["s"]
        "#,
    );
}

#[test]
fn an_import_stores_its_id_version_and_text() {
    check(
        r#"
        POST /subjects/s/versions {"schema":$A,"id":7} => 42205 not in IMPORT mode
        PUT /config {"overrideMetadata":{"properties":{"a":"b"}}} => {"compatibility":null}
        PUT /mode {"mode":"IMPORT"} => {"mode":"IMPORT"}
        POST /subjects/s/versions @A => 42205 requires an explicit ID
        POST /subjects/s/versions {"schema":$SPACED,"id":7,"version":5} => {"id":7,"version":5,"schema":$SPACED,"metadata":null}
        POST /subjects/s/versions {"schema":$SPACED,"id":7} => {"version":5}
        POST /subjects/s/versions {"schema":$BADDEFAULT,"id":3,"version":2} => {"id":3,"version":2}
        POST /subjects/s/versions {"schema":$INT,"id":4} => {"version":6}
        POST /subjects/t/versions {"schema":$A,"id":7} => {"version":1,"schema":$SPACED}
        POST /subjects/t/versions {"schema":$B,"id":7} => 42205 a different schema has this ID
        POST /subjects/s/versions {"schema":$A,"id":8,"version":5} => 42207
        POST /subjects/t/versions {"schema":"{","id":9} => 42201
        DELETE /subjects/t => [1]
        POST /subjects/u/versions {"schema":$OUTER,"id":1,"references":[{"name":"R","subject":"t","version":1}]} => {"id":1}
        DELETE /mode => {"mode":"IMPORT"}
        POST /subjects/v/versions @LONG => {"id":8}
        "#,
    );
}

#[test]
fn an_import_keeps_a_guid_that_the_source_stored() {
    check(
        r#"
        PUT /mode {"mode":"IMPORT"} => {"mode":"IMPORT"}
        POST /subjects/s/versions {"schema":$A,"id":1,"guid":"00000000-0000-0000-0000-00000000000a"} => {"id":1}
        DELETE /subjects/s/versions/1 => 1
        GET /schemas/guids/00000000-0000-0000-0000-00000000000A => {"schema":$A}
        POST /subjects/t/versions {"schema":$B,"id":2,"guid":"00000000-0000-0000-0000-00000000000a"} => 42205 GUID
        "#,
    );
}

#[test]
fn an_import_cannot_give_a_deleted_id_another_meaning() {
    let registry = check(
        r#"
        POST /subjects/r/versions @A => {"id":1}
        POST /subjects/s/versions {"schema":$OUTER,"references":[{"name":"R","subject":"r","version":1}]} => {"id":2}
        DELETE /subjects/s => [1]
        DELETE /subjects/r => [1]
        PUT /mode {"mode":"IMPORT"} => {"mode":"IMPORT"}
        "#,
    );
    registry.after_compaction().run(
        r#"
        POST /subjects/r/versions {"schema":$B,"id":1} => 42205 permanently deleted
        POST /subjects/r/versions {"schema":$B,"id":3} => {"version":1}
        POST /subjects/s/versions {"schema":$OUTER,"id":2,"references":[{"name":"R","subject":"r","version":1}]} => 42205 permanently deleted
        POST /subjects/q/versions {"schema":$A,"id":1} => {"id":1}
        "#,
    );
}

#[test]
fn ids_and_versions_do_not_overflow() {
    check(
        r#"
        PUT /mode/s {"mode":"IMPORT"} => {"mode":"IMPORT"}
        POST /subjects/s/versions {"schema":$A,"id":2147483647,"version":2147483647} => {"subject":"s"}
        POST /subjects/s/versions {"schema":$B,"id":1} => 42205 no version number left
        POST /subjects/t/versions @B => 42205 no ID left
        "#,
    );
}

#[test]
fn contexts_have_their_own_subjects_and_ids() {
    check(
        r#"
        POST /subjects/s/versions @INT => {"id":1}
        POST /contexts/.team/subjects/s/versions @A => {"id":1,"subject":":.team:s"}
        POST /subjects/:.team:t/versions {"schema":$OUTER,"references":[{"name":"R","subject":"s","version":1}]} => {"id":2}
        POST /subjects/:.:u/versions {"schema":$OUTER,"references":[{"name":"R","subject":":.team:s","version":1}]} => {"id":2,"subject":"u"}
        GET /subjects => ["s","u",":.team:s",":.team:t"]
        GET /subjects?subjectPrefix=:*:s => ["s",":.team:s"]
        GET /subjects?subjectPrefix=:.: => ["s","u"]
        GET /contexts/team/subjects => [":.team:s",":.team:t"]
        GET /schemas => [{"subject":"s"},{"subject":"u"}]
        GET /contexts => [".",".team"]
        GET /contexts?contextPrefix=.t => [".team"]
        DELETE /contexts/.team => 42211
        DELETE /subjects/:.team:t => [1]
        DELETE /subjects/:.team:s => 42206
        "#,
    );
}

#[test]
fn an_empty_context_is_listed_until_it_is_deleted() {
    check(
        r#"
        POST /subjects/:.team:s/versions @A => {"id":1}
        DELETE /subjects/:.team:s => [1]
        DELETE /contexts/.team => 42211
        DELETE /subjects/:.team:s?permanent=true => [1]
        GET /contexts => [".",".team"]
        DELETE /contexts/.team => 204
        GET /contexts => ["."]
        "#,
    );
}

#[test]
fn unqualified_lookups_try_other_contexts() {
    check(
        r#"
        POST /subjects/s/versions @INT => {"id":1}
        POST /subjects/:.team:t/versions @A => {"id":1}
        POST /subjects/:.team:t/versions @AB => {"id":2}
        GET /subjects/t/versions/1 => {"subject":":.team:t"}
        POST /subjects/t @AB => {"subject":":.team:t","version":2}
        GET /subjects/:.other:t/versions/1 => 40401
        GET /schemas/ids/1 => {"schema":$INT}
        GET /schemas/ids/1?subject=t => {"schema":$A}
        GET /schemas/ids/1?subject=unknown => {"schema":$INT}
        GET /contexts/.team/schemas/ids/1 => {"schema":$A}
        GET /schemas/ids/2 => {"schema":$AB}
        GET /schemas/ids/1?subject=:.other: => 40403
        DELETE /subjects/s => [1]
        DELETE /subjects/s?permanent=true => [1]
        GET /schemas/ids/1 => 40403
        "#,
    );
}

#[test]
fn a_change_in_one_context_does_not_redirect_the_lookups_of_another() {
    check(
        r#"
        POST /subjects/:.team:s/versions @A => {"id":1}
        POST /subjects/:.team:s/versions @AB => {"id":2}
        POST /subjects/other/versions @INT => {"id":1}
        POST /subjects/s/versions @INT => {"id":3}
        POST /subjects/:.a:s/versions @LONG => {"id":3}
        GET /schemas/ids/1?subject=s => {"schema":$A}
        GET /schemas/ids/2?subject=s => {"schema":$AB}
        GET /schemas/ids/3?subject=s => {"schema":$INT}
        DELETE /subjects/s => [1]
        DELETE /subjects/s?permanent=true => [1]
        GET /schemas/ids/3?subject=s => 40403
        GET /schemas/ids/3?subject=:.a:s => {"schema":$LONG}
        "#,
    );
}

#[test]
fn a_permanently_deleted_id_hides_only_the_lookups_that_it_served() {
    check(
        r#"
        POST /subjects/test/versions @INT => {"id":1}
        POST /subjects/kept/versions @LONG => {"id":2}
        POST /subjects/:.team:live/versions @A => {"id":1}
        POST /subjects/:.team:gone/versions @B => {"id":2}
        DELETE /subjects/test => [1]
        DELETE /subjects/test?permanent=true => [1]
        GET /schemas/ids/1?subject=live => {"schema":$A}
        GET /schemas/ids/1?subject=test => 40403
        GET /schemas/ids/1 => 40403
        DELETE /subjects/:.team:gone => [1]
        DELETE /subjects/:.team:gone?permanent=true => [1]
        POST /subjects/gone/versions @LONG => {"id":3}
        GET /schemas/ids/2?subject=gone => 40403
        GET /schemas/ids/2?subject=kept => {"schema":$LONG}
        "#,
    );
}

#[test]
fn an_alias_does_not_change_a_reference() {
    check(
        r#"
        POST /subjects/old/versions @A => {"id":1}
        POST /subjects/new/versions @B => {"id":2}
        POST /subjects/s/versions {"schema":$OUTER,"references":[{"name":"R","subject":"old","version":1}]} => {"id":3}
        PUT /config/old {"alias":"new"} => {"alias":"new"}
        GET /subjects/old/versions/1 => {"schema":$A}
        GET /subjects/old/versions/latest => {"schema":$B}
        POST /subjects/t/versions {"schema":$OUTER,"references":[{"name":"R","subject":"old","version":1}]} => 42201 names an alias
        "#,
    );
}

#[test]
fn schemas_share_a_guid_only_if_their_formats_and_references_are_equal() {
    let mut registry = load("");
    let mut guid = |subject: &str, body: &str| {
        let request = format!("POST /subjects/{subject}/versions {body}");
        let Ok(Response::Registered(body)) = registry.call(&request, ALLOW_ALL) else { panic!("{request}") };
        body.guid.expect("a GUID")
    };
    let outer = r#"{"schema":$OUTER,"references":[{"name":"R","subject":"r","version":1}]}"#;
    let [team, default, same] = [(":.team:", "@A"), ("", "@B"), (":.zone:", "@A")].map(|(context, part)| {
        guid(&format!("{context}r"), part);
        guid(&format!("{context}s"), outer)
    });
    assert!(team == same && team != default && default == guid("again", outer));
    assert_ne!(guid("avro", "@XY"), guid("json", r#"{"schema":$XY,"schemaType":"JSON"}"#));
    registry.run(&format!(
        r#"GET /schemas/guids/{team}/ids => [{{"context":".team"}},{{"context":".zone"}}]
           GET /schemas/guids/{default}/ids => [{{"context":"."}}]"#
    ));
}
