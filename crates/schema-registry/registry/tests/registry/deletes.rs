//! Soft and permanent deletes.

use crate::support::check;

#[test]
fn a_soft_delete_hides_a_version_but_its_id_resolves() {
    check(
        r#"
        POST /subjects/s/versions @A => {"id":1}
        POST /subjects/s/versions @AB => {"id":2}
        DELETE /subjects/s/versions/2?permanent=true => 40407
        DELETE /subjects/s/versions/latest => 2
        DELETE /subjects/s/versions/2 => 40406
        DELETE /subjects/s/versions/3 => 40402
        GET /subjects/s/versions => [1]
        GET /subjects/s/versions?deleted=true => [1,2]
        GET /subjects/s/versions?deletedOnly=true => [2]
        GET /subjects/s/versions?deletedAsNegative=true => [1,-2]
        GET /subjects/s/versions/latest => {"version":1}
        GET /subjects/s/versions/2 => 40402
        GET /subjects/s/versions/2?deleted=true => {"id":2,"deleted":true}
        POST /subjects/s @AB => 40403
        POST /subjects/s?deleted=true @AB => {"version":2}
        GET /schemas/ids/2 => {"schema":$AB}
        GET /schemas/ids/2/versions => []
        GET /schemas/ids/2/subjects?deleted=true => ["s"]
        "#,
    );
}

#[test]
fn a_subject_is_deleted_softly_and_then_permanently() {
    check(
        r#"
        DELETE /subjects/s => 40401
        POST /subjects/s/versions @A => {"id":1}
        POST /subjects/s/versions @AB => {"id":2}
        POST /subjects/t/versions @A => {"id":1}
        DELETE /subjects/s?permanent=true => 40405
        DELETE /subjects/s/versions/1 => 1
        DELETE /subjects/s => [2]
        DELETE /subjects/s => 40404
        GET /subjects => ["t"]
        GET /subjects?deleted=true => ["s","t"]
        GET /subjects?deleted_only=True => ["s"]
        GET /subjects/s/versions => 40401
        DELETE /subjects/s?permanent=true => [1,2]
        GET /subjects?deleted=true => ["t"]
        GET /schemas/ids/1 => {"subject":"t"}
        GET /schemas/ids/2 => 40403
        "#,
    );
}

#[test]
fn registering_a_deleted_schema_again_keeps_its_id_and_replaces_its_version() {
    check(
        r#"
        POST /subjects/s/versions @A => {"id":1}
        DELETE /subjects/s => [1]
        POST /subjects/s/versions @A => {"id":1,"version":2}
        GET /subjects/s/versions?deleted=true => [2]
        POST /subjects/t/versions {"schema":$OUTER,"references":[{"name":"R","subject":"s","version":2}]} => {"id":2}
        DELETE /subjects/t => [1]
        DELETE /subjects/s => [2]
        POST /subjects/s/versions @A => {"id":1,"version":3}
        GET /subjects/s/versions?deleted=true => [2,3]
        "#,
    );
}

#[test]
fn removing_the_last_version_removes_the_settings_and_restarts_the_numbering() {
    for delete in ["/subjects/s?permanent=true => [2]", "/subjects/s/versions/2?permanent=true => 2"] {
        check(&format!(
            r#"
            POST /subjects/s/versions @A => {{"id":1}}
            POST /subjects/s/versions @AB => {{"id":2}}
            PUT /config/s {{"compatibility":"NONE"}} => {{"compatibility":"NONE"}}
            PUT /mode/s {{"mode":"READWRITE"}} => {{"mode":"READWRITE"}}
            DELETE /subjects/s => [1,2]
            DELETE /subjects/s/versions/1?permanent=true => 1
            GET /config/s => {{"compatibilityLevel":"NONE"}}
            DELETE {delete}
            GET /config/s => 40408
            GET /mode/s => 40409
            POST /subjects/s/versions @A => {{"id":3,"version":1}}
            "#
        ));
    }
}

#[test]
fn referrers_block_deletes() {
    check(
        r#"
        POST /subjects/r/versions @A => {"id":1}
        POST /subjects/s/versions {"schema":$OUTER,"references":[{"name":"R","subject":"r","version":1}]} => {"id":2}
        DELETE /subjects/r => 42206 ID 2
        DELETE /subjects/r/versions/1 => 42206
        DELETE /subjects/s => [1]
        GET /subjects/r/versions/1/referencedby => []
        DELETE /subjects/r => [1]
        POST /subjects/t/versions {"schema":$OUTER,"references":[{"name":"R","subject":"r","version":1}]} => 42201 deleted
        GET /schemas/ids/2?format=resolved => {"schema":$INLINED}
        DELETE /subjects/r?permanent=true => 42206 soft-deleted
        DELETE /subjects/r/versions/1?permanent=true => 42206
        DELETE /subjects/s?permanent=true => [1]
        DELETE /subjects/r?permanent=true => [1]
        "#,
    );
}

#[test]
fn references_within_a_subject_do_not_block_its_deletion() {
    check(
        r#"
        PUT /config {"compatibility":"NONE"} => {"compatibility":"NONE"}
        POST /subjects/s/versions @A => {"id":1}
        POST /subjects/s/versions {"schema":$OUTER,"references":[{"name":"R","subject":"s","version":1}]} => {"id":2}
        DELETE /subjects/s => [1,2]
        DELETE /subjects/s?permanent=true => [1,2]
        "#,
    );
}

#[test]
fn the_highest_id_survives_its_deletion_and_compaction() {
    let registry = check(
        r#"
        POST /subjects/:.team:s/versions @A => {"id":1}
        DELETE /subjects/:.team:s => [1]
        DELETE /subjects/:.team:s?permanent=true => [1]
        DELETE /contexts/.team => 204
        "#,
    );
    registry.after_compaction().run(r#"POST /subjects/:.team:s/versions @B => {"id":2}"#);
}
