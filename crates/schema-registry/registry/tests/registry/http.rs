//! Routes, the fields of responses, and the results that need an up-to-date image.

use kastle_registry::{ClientFields, HttpResponse};
use serde_json::{Map, Value};

use crate::support::{ALLOW_ALL, check};

#[test]
fn paths_and_queries_are_decoded() {
    check(
        r#"
        POST /subjects/google%2Ftype+x%20y.proto/versions?unknown&normalize=False @A => {"subject":"google/type+x y.proto"}
        GET //subjects/?subjectPrefix=google%2Ftype%2Bx+y => ["google/type+x y.proto"]
        GET /subjects/%FF/versions => 400 UTF-8
        POST /subjects/s/versions { => 400
        POST /subjects/s/versions {"schema":$A,"schemaType":null,"references":null,"metadata":null,"other":1} => {"id":1}
        PATCH /subjects => 405
        PUT /subjects/s/versions => 405
        GET /subjects/s/versions/1/tags => 404
        "#,
    );
}

#[test]
fn the_server_describes_itself() {
    check(
        r#"
        GET / => {}
        GET /v1/metadata/id => {"scope":{"clusters":{"kafka-cluster":"kafka","schema-registry-cluster":"registry"}}}
        GET /v1/metadata/version => {"version":"1.2.3","commitId":"abc"}
        "#,
    );
}

#[test]
fn only_old_java_clients_get_fewer_fields() {
    let mut registry = check(
        r#"
        POST /subjects/s/versions @A => {"id":1}
        POST /subjects/t/versions {"schema":$XY,"schemaType":"JSON","ruleSet":{}} => {"id":2}
        "#,
    );
    let mut fields = |request: &str, user_agent: &str, has_header: bool| {
        let response = HttpResponse::new(
            registry.call(request, ALLOW_ALL),
            ClientFields::of(Some(user_agent), has_header),
        );
        let body: Map<String, Value> = serde_json::from_str(&response.body).expect("it is an object");
        body.into_iter().map(|(name, _)| name).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(fields("POST /subjects/s/versions @A", "Java/1.8", false), "id");
    assert_eq!(fields("GET /subjects/s/versions/1", "Java/1.8", false), "id schema subject version");
    assert_eq!(fields("GET /schemas/ids/1", "Java/1.8", false), "schema");
    assert_eq!(fields("GET /schemas/ids/2", "Java/1.8", false), "ruleSet schema schemaType");
    let all = "deleted guid id schema schemaType subject ts version";
    assert_eq!(fields("GET /schemas/ids/1", "Java/21", true), all);
    assert_eq!(fields("GET /subjects/s/versions/1", "python-httpx/0.28", false), all);
}

#[test]
fn results_that_depend_on_an_absence_need_an_up_to_date_image() {
    let mut registry = check(r#"POST /subjects/s/versions @A => {"id":1}"#);
    for request in [
        "GET /schemas/ids/1",
        "GET /schemas/ids/1?subject=x",
        "GET /subjects/s/versions/1",
        "POST /subjects/s @A",
    ] {
        assert!(!registry.read(request).needs_catch_up, "{request}");
    }
    for request in ["GET /schemas/ids/2", "GET /subjects/t/versions", "POST /subjects/s @B", "GET /config/s"]
    {
        assert!(registry.read(request).needs_catch_up, "{request}");
    }
    registry.run(
        r#"
        POST /subjects/:.team:t/versions @A => {"id":1}
        POST /subjects/:.team:t/versions @AB => {"id":2}
        "#,
    );
    for request in [
        "GET /schemas/ids/2",
        "GET /schemas/ids/1?subject=x",
        "GET /subjects/t/versions/1",
        "POST /compatibility/subjects/u/versions @A",
    ] {
        let outcome = registry.read(request);
        assert!(outcome.result.is_ok() && outcome.needs_catch_up, "{request}");
    }
}
