//! An ID or a GUID in a record keeps its meaning when contexts, deletes and imports meet.

use kastle_registry::RecordField::Value;
use kastle_registry::SubjectNameStrategy::TopicName;
use kastle_registry::{
    Context, Finding, ReadRequest, RecordValidator, Request, SchemaId, Subject, Version, findings,
    may_belong_to_new_context,
};

use crate::support::{Registry, check};

const PAY: &str = r#"{"schema":"{\"type\":\"array\",\"items\":\"R\"}","references":[{"name":"R","subject":"money","version":1}]"#;

fn guid(registry: &Registry, subject: &str) -> String {
    registry
        .image
        .version(&Subject::parse(subject).version(Version(1)))
        .expect("it exists")
        .schema
        .guid
        .to_string()
}

#[test]
fn a_subject_that_shared_an_id_still_leads_to_its_context_after_a_permanent_delete() {
    let registry = check(
        r#"
        POST /subjects/other/versions @INT => {"id":1}
        POST /subjects/:.c:t-value/versions @A => {"id":1}
        POST /subjects/:.c:u-value/versions @A => {"id":1}
        DELETE /subjects/:.c:t-value => [1]
        DELETE /subjects/:.c:t-value?permanent=true => [1]
        "#,
    );
    registry.after_compaction().run(r#"GET /schemas/ids/1?subject=t-value => {"schema":$A}"#);
}

#[test]
fn a_lookup_follows_an_alias_within_a_context_as_validation_does() {
    check(
        r#"
        POST /subjects/other/versions @INT => {"id":1}
        POST /subjects/:.c:shared/versions @A => {"id":1}
        PUT /config/:.c:t-value {"alias":"shared"} => {"alias":"shared"}
        GET /schemas/ids/1?subject=t-value => {"schema":$A}
        "#,
    );
}

#[test]
fn a_lookup_whose_subject_lacks_the_id_prefers_a_current_image() {
    let image = check(r#"POST /subjects/s/versions @INT => {"id":1}"#).image;
    let request = |query| -> ReadRequest {
        let Ok(Request::Read(request)) = Request::parse("GET", "/schemas/ids/1", query, &[]) else {
            panic!("{query}")
        };
        request
    };
    assert_eq!(
        ["", "subject=s", "subject=t"].map(|it| may_belong_to_new_context(&image, &request(it))),
        [false, false, true]
    );
}

#[test]
fn a_new_context_does_not_evade_the_validation_of_the_default_one() {
    let registry = check(
        r#"
        POST /subjects/t-value/versions @A => {"id":1}
        POST /subjects/:.c:x/versions @LONG => {"id":1}
        POST /subjects/:.c:t-value/versions @INT => {"id":2}
        "#,
    );
    assert!(
        RecordValidator::new(&registry.image, "t", Value, TopicName)
            .validate(Some(&[0, 0, 0, 0, 2]), [])
            .is_err()
    );
}

#[test]
fn a_permanently_deleted_guid_is_not_given_to_a_schema_with_another_reference() {
    let mut registry = check(r#"POST /subjects/money/versions @A => {"id":1}"#);
    registry.run(&format!(r#"POST /subjects/pay/versions {PAY}}} => {{"id":2}}"#));
    let first = guid(&registry, "pay");
    registry.run(
        r#"
        DELETE /subjects/pay => [1]
        GET /subjects/money/versions/1/referencedby?deleted=true => [2]
        DELETE /subjects/pay?permanent=true => [1]
        DELETE /subjects/money => [1]
        DELETE /subjects/money?permanent=true => [1]
        POST /subjects/money/versions @AB => {"id":3,"version":1}
        "#,
    );
    registry.run(&format!(r#"POST /subjects/pay/versions {PAY}}} => {{"id":4}}"#));
    assert_ne!(guid(&registry, "pay"), first);
}

#[test]
fn an_import_cannot_take_over_the_guid_of_another_context() {
    let mut registry = check(
        r#"
        POST /subjects/:.c:money/versions @A => {"id":1}
        POST /subjects/money/versions @AB => {"id":2}
        PUT /mode?force=true {"mode":"IMPORT"} => {"mode":"IMPORT"}
        "#,
    );
    registry.run(&format!(r#"POST /subjects/:.c:pay/versions {PAY}}} => {{"id":2}}"#));
    registry.run(&format!(
        r#"POST /subjects/pay/versions {PAY},"id":3}} => 42205 a different schema has or had it"#
    ));
}

#[test]
fn a_lost_id_resolves_in_no_other_context_and_a_new_referrer_gets_no_guid_that_may_be_lost() {
    let mut before = check(r#"POST /subjects/money/versions @A => {"id":1}"#);
    before.run(&format!(r#"POST /subjects/pay/versions {PAY}}} => {{"id":2}}"#));
    let mut after = check(r#"POST /subjects/:.c:other/versions @INT => {"id":1}"#);
    after.image.raise_highest_id(&Context::default(), SchemaId(2));
    assert!(after.read("GET /schemas/ids/1").result.is_err());
    assert!(after.call("POST /subjects/money/versions @AB", &|_| true).is_ok());
    assert!(after.call(&format!("POST /subjects/pay/versions {PAY}}}"), &|_| true).is_ok());
    assert_ne!(guid(&after, "pay"), guid(&before, "pay"));
}

#[test]
fn a_new_subject_does_not_hide_the_id_behind_an_alias() {
    check(
        r#"
        POST /subjects/:.c:shared/versions @A => {"id":1}
        PUT /config/:.c:t-value {"alias":"shared"} => {"alias":"shared"}
        POST /subjects/t-value/versions @INT => {"id":2}
        "#,
    );
}

#[test]
fn an_id_that_is_hidden_by_or_behind_an_alias_is_reported() {
    for (alias, target, hint) in [(":.a:second", "first", "second"), (":.b:first", "second", "first")] {
        let registry = check(&format!(
            r#"
            POST /subjects/:.a:first/versions @A => {{"id":1}}
            POST /subjects/:.b:second/versions @INT => {{"id":1}}
            PUT /config/{alias} {{"alias":"{target}"}} => {{"alias":"{target}"}}
            GET /schemas/ids/1?subject={hint} => {{"schema":$A}}
            "#
        ));
        let hidden = Subject::parse(":.b:second").version(Version(1));
        let expected = Finding::HiddenId { id: SchemaId(1), hidden, context: Context::parse(".a") };
        assert_eq!(findings(&registry.image), [expected], "{alias}");
    }
}
