//! The access that each request needs, and the filtering of results.

use kastle_registry::{Access, Permission, Resource};

use crate::support::{Registry, check};

fn registry() -> Registry {
    check(
        r#"
        POST /subjects/r/versions @A => {"id":1}
        POST /subjects/outer/versions {"schema":$OUTER,"references":[{"name":"R","subject":"r","version":1}]} => {"id":2}
        POST /subjects/orders-value/versions {"schema":$TOP,"references":[{"name":"Outer","subject":"outer","version":1}]} => {"id":3}
        POST /subjects/hidden-key/versions @INT => {"id":4}
        POST /subjects/orders-key/versions @INT => {"id":4}
        POST /subjects/r/versions @AB => {"id":5}
        POST /subjects/:.team:t/versions @LONG => {"id":1}
        PUT /config/alias-value {"alias":"hidden-key"} => {"alias":"hidden-key"}
        "#,
    )
}

#[test]
fn each_request_names_the_access_that_it_lacks() {
    registry().run_with(
        &[],
        r#"
        POST /subjects/orders-value/versions @A => 40301 lacks Write on topic 'orders'
        POST /subjects/:.team:orders-key/versions @A => 40301 lacks Write on topic 'orders'
        POST /subjects/:.team:t/versions @A => 40301 lacks Write on topic ':.team:t'
        POST /subjects/alias-value/versions @A => 40301 lacks Write on topic 'hidden'
        POST /subjects/s/versions {"schema":$A,"id":9} => 40301 AlterConfigs on the cluster
        POST /subjects/r @A => 40301 Read or Write on topic 'r'
        POST /compatibility/subjects/r/versions @A => 40301 Read or Write on topic 'r'
        GET /subjects/r/versions => 40301 Read or Write on topic 'r'
        GET /subjects/r/versions/1 => 40301 Read or Write on topic 'r'
        GET /subjects/r/versions/1/referencedby => 40301 Read or Write on topic 'r'
        GET /subjects/r/metadata => 40301 Read or Write on topic 'r'
        GET /subjects/unknown/versions/1 => 40301
        GET /subjects/t/versions/1 => 40301
        GET /schemas/ids/1 => 40301 each topic that uses schema 1
        GET /schemas/ids/1/subjects => 40301
        DELETE /subjects/r => 40301 Delete on topic 'r'
        DELETE /subjects/alias-value/versions/1 => 40301 Delete on topic 'hidden'
        GET /config/r => 40301 DescribeConfigs on topic 'r'
        GET /mode => 40301 DescribeConfigs on the cluster
        PUT /config/r {} => 40301 AlterConfigs on topic 'r'
        PUT /config/:.team: {} => 40301 AlterConfigs on the cluster
        DELETE /config => 40301 AlterConfigs on the cluster
        PUT /mode/r {"mode":"READONLY"} => 40301 AlterConfigs on topic 'r'
        PUT /mode/r {"mode":"IMPORT"} => 40301 AlterConfigs on the cluster
        DELETE /mode/r => 40301 AlterConfigs on topic 'r'
        DELETE /contexts/.team => 40301 AlterConfigs on the cluster
        GET /schemas/types => ["AVRO","JSON","PROTOBUF"]
        "#,
    );
}

#[test]
fn a_denial_has_the_access_for_the_audit_log() {
    let error = registry().call("GET /schemas/ids/4", &|_| false).expect_err("it is denied");
    assert_eq!(
        error.denied,
        Some(Access { permission: Permission::ReadOrWrite, resource: Resource::Topic("hidden".into()) })
    );
    assert!(!error.message.contains("hidden"));
}

#[test]
fn lists_have_only_readable_entries() {
    let mut registry = registry();
    registry.run_with(
        &["Read or Write on topic 'orders'"],
        r#"
        GET /subjects => ["orders-key","orders-value"]
        GET /subjects?offset=1 => ["orders-value"]
        GET /schemas?subjectPrefix=:*: => [{"id":4},{"id":3}]
        GET /schemas/ids/4 => {"subject":"orders-key"}
        GET /schemas/ids/4?subject=hidden-key => {"subject":"orders-key"}
        GET /schemas/ids/4/subjects => ["orders-key"]
        GET /contexts => ["."]
        "#,
    );
    registry.run_with(&["Read or Write on topic 'r'"], "GET /subjects/r/versions/1/referencedby => []");
    registry.run_with(&["Read or Write on topic ':.team:t'"], r#"GET /contexts => [".",".team"]"#);
}

#[test]
fn the_references_of_a_readable_schema_are_readable() {
    registry().run_with(
        &["Read or Write on topic 'orders'"],
        r#"
        GET /subjects/outer/versions/1 => {"id":2}
        GET /subjects/r/versions/1 => {"id":1}
        POST /subjects/r @A => {"id":1}
        GET /schemas/ids/1 => {"schema":$A}
        GET /subjects/r/versions/2 => 40301
        POST /subjects/r @AB => 40301
        GET /schemas/ids/5 => 40301
        "#,
    );
}

#[test]
fn a_reference_does_not_expose_an_unreadable_schema() {
    registry().run_with(
        &["Write on topic 'mine'", "Read or Write on topic 'mine'"],
        r#"
        POST /subjects/mine-value/versions {"schema":$OUTER,"references":[{"name":"R","subject":"r","version":-1}]} => 40301 topic 'r'
        POST /subjects/mine-value/versions {"schema":$OUTER,"references":[{"name":"R","subject":"r","version":9}]} => 40301 topic 'r'
        POST /compatibility/subjects/mine-value/versions {"schema":$OUTER,"references":[{"name":"R","subject":"r","version":1}]} => 40301
        POST /subjects/mine-value/versions @INLINED => {"id":6}
        "#,
    );
}
