//! Metadata and rule sets.

use crate::support::check;

#[test]
fn metadata_and_rules_are_part_of_the_identity_and_are_inherited() {
    check(
        r#"
        POST /subjects/s/versions @A => {"id":1}
        POST /subjects/s/versions {"schema":$A,"metadata":{"properties":{"owner":"x"}}} => {"id":2}
        POST /subjects/s/versions {"ruleSet":{"domainRules":[{"name":"r","type":"CEL"}]}} => {"id":3,"schema":$A,"metadata":{"properties":{"owner":"x"}}}
        POST /subjects/s/versions @AB => {"id":4,"metadata":{"properties":{"owner":"x"}},"ruleSet":{"domainRules":[{"kind":"TRANSFORM","mode":"WRITEREAD"}]}}
        POST /subjects/s/versions @AB => {"id":4}
        POST /subjects/s @AB => {"id":4}
        POST /subjects/s/versions @A => {"id":1}
        POST /subjects/s/versions {"schema":$AB,"metadata":{},"ruleSet":{}} => {"id":5,"metadata":{},"ruleSet":{}}
        "#,
    );
}

#[test]
fn defaults_and_overrides_are_merged() {
    check(
        r#"
        POST /subjects/s/versions @A => {"id":1}
        PUT /config {"defaultMetadata":{"properties":{"a":"default","b":"default"}},"overrideMetadata":{"properties":{"c":"override"}}} => {"compatibility":null}
        PUT /config/s {"defaultRuleSet":{"domainRules":[{"name":"x","type":"default"},{"name":"y","type":"default"}]},"overrideRuleSet":{"domainRules":[{"name":"z","type":"override"}]}} => {"compatibility":null}
        POST /subjects/s @A => {"id":1}
        POST /subjects/s/versions @A => {"id":2,"metadata":{"properties":{"a":"default","c":"override"}}}
        POST /subjects/s/versions @A => {"id":2}
        POST /subjects/s/versions {"schema":$A,"metadata":{"properties":{"b":"own","c":"own"}}} => {"metadata":{"properties":{"a":"default","b":"own","c":"override"}}}
        POST /subjects/s/versions {"schema":$A,"ruleSet":{"domainRules":[{"name":"z","type":"own"},{"name":"x","type":"own"}]}} => {"id":4,"ruleSet":{"domainRules":[{"name":"y"},{"name":"x","type":"own"},{"name":"z","type":"override"}]}}
        POST /subjects/s/versions @A => {"id":4}
        "#,
    );
}

#[test]
fn the_latest_version_with_given_properties_is_found() {
    check(
        r#"
        GET /subjects/s/metadata?key=a&value=1 => 40401
        POST /subjects/s/versions {"schema":$A,"metadata":{"properties":{"a":"1","b":"x y"}}} => {"id":1}
        POST /subjects/s/versions {"schema":$A,"metadata":{"properties":{"a":"1"}}} => {"id":2}
        GET /subjects/s/metadata?key=a&value=1 => {"id":2}
        GET /subjects/s/metadata?key=a&key=b&value=1&value=x+y => {"id":1}
        GET /subjects/s/metadata?key=a&value=2 => 40403
        DELETE /subjects/s/versions/2 => 2
        GET /subjects/s/metadata?key=a&value=1 => {"id":1}
        GET /subjects/s/metadata?key=a&value=1&deleted=true => {"id":2}
        "#,
    );
}

#[test]
fn invalid_rules_are_rejected() {
    check(
        r#"
        POST /subjects/s/versions {"schema":$A,"ruleSet":{"domainRules":[{"name":"1x","type":"T"}]}} => 42210 starts with
        POST /subjects/s/versions {"schema":$A,"ruleSet":{"domainRules":[{"name":"x"}]}} => 42210 no type
        POST /subjects/s/versions {"schema":$A,"ruleSet":{"domainRules":[{"name":"x","type":"T","kind":"K"}]}} => 42210 kind
        POST /subjects/s/versions {"schema":$A,"ruleSet":{"migrationRules":[{"name":"x","type":"T"}]}} => 42210 UPGRADE
        POST /subjects/s/versions {"schema":$A,"ruleSet":{"domainRules":[{"name":"x","type":"T","mode":"READ","onFailure":"A,B"}]}} => 42210 two actions
        PUT /config {"overrideRuleSet":{"domainRules":[{"name":"x","type":"T"}],"encodingRules":[{"name":"x","type":"T"}]}} => 42210 another rule
        "#,
    );
}
