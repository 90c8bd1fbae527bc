//! Tests of the validation, each with a spec in YAML.

use crate::{Kastle, dynamic_config, internal_topics, validate};

fn kastle(spec: &str) -> Kastle {
    Kastle::new("demo", serde_saphyr::from_str(spec).expect("the spec parses"))
}

/// Checks that the message starts with the field and contains the rest, or that there is none.
fn check(spec: &str, field: &str, rest: &str) {
    let message = validate(&kastle(spec)).err().map(|invalid| invalid.to_string()).unwrap_or_default();
    let is_expected =
        message.starts_with(field) && message.contains(rest) && message.is_empty() == field.is_empty();
    assert!(is_expected, "{spec}\n{message}");
}

fn check_key(key: &str, value: &str, rest: &str) {
    check(&format!("config: {{'{key}': {value}}}"), &format!("spec.config[{key}]: "), rest);
}

#[test]
fn every_kind_of_pool_listener_and_storage_is_valid() {
    check("{}", "", "");
    check("pools: [{name: one, replicas: 1}]", "", "");
    let spec = "
pools:
  - {name: controllers, roles: [controller], podTemplate: &template {env: [{name: KEY}], mounts: [{path: /mnt/ca, secret: ca}]}}
  - {name: brokers, roles: [broker], storage: {volumes: 3}, podTemplate: *template}
listeners:
  - {name: plain, port: 9092}
  - {name: scram, port: 9093, authentication: SCRAM, tls: true, certificateSecret: own}
  - {name: ssl, port: 9094, authentication: mTLS, tls: true}
  - {name: oauth, port: 9095, authentication: OAuth, oauth: {issuer: i, audience: a, jwksUrl: 'https://idp/keys', caSecret: ca}}
  - {name: outside, port: 9096, type: LoadBalancer, advertisedHost: 'b{nodeId}.example.com'}
tieredStorage: {location: 'az://container/folder', credentialsSecret: azure}
schemaRegistry: {certificateSecret: own}
monitoring: {authentication: true}
metadataVersion: '4.3'
config:
  log.retention.ms: 6.048e+08
  auto.create.topics.enable: false
  schema.registry.compatibility.level: FULL
  listener.name.scram.max.connections: 10
  delegation.token.secret.key: '${env:KEY}'
  remote.log.storage.ssl.ca.location: /mnt/ca/ca.crt
  audit.log.file: /var/lib/kastle/data-0/audit.log
";
    check(spec, "", "");
    check("tieredStorage: {claimName: shared}", "", "");
}

#[test]
fn a_wrong_key_or_value_names_the_field_and_the_fix() {
    check_key("log.retention.hour", "1", "did you mean log.retention.hours?");
    check_key("retention.ms", "1", "set it in a KastleTopic");
    check_key("num.partitions", "many", "Not a number");
    check_key("num.partitions", "0", "at least 1");
    check_key("log.cleanup.policy", "[compact, delete]", "write a string");
    check_key("default.replication.factor", "4", "the number of brokers, 3");
    check_key("min.insync.replicas", "4", "the number of brokers, 3");
    check_key("ssl.enabled.protocols", "TLSv1.1", "TLSv1.3");
    check_key("ssl.cipher.suites", "NONE", "TLS_AES_128_GCM_SHA256");
    check_key("create.topic.policy.class.name", "com.example.Policy", "Java");
    check("config: {connections.max.idle.ms: 50}", "spec.config[", "should always be less than");
}

#[test]
fn the_operators_keys_are_rejected() {
    check_key("node.id", "7", "use spec.pools");
    check_key("log.dirs", "/tmp", "use spec.pools[].storage");
    check_key("listener.name.replication.ssl.client.auth", "none", "use spec.listeners");
    check_key("listener.name.replication.max.connections", "0", "use spec.listeners");
    check(
        "certificates: {annotations: {kastle.io/renew-ca: '1'}}",
        "spec.certificates.annotations",
        "prefix",
    );
    check(
        "pools: [{name: a, storage: {annotations: {kastle.io/state: ''}}}]",
        "spec.pools[a].storage.",
        "prefix",
    );
    check_key("schema.registry.listener", "':8081'", "use spec.schemaRegistry");
    check_key("schema.registry.listener.ssl.keystore.location", "/mnt/a", "use spec.schemaRegistry");
    check_key("super.users", "'User:me'", "use spec.authorization");
    check(
        "pools: [{name: a, podTemplate: {env: [{name: KAFKA_NODE_ID}]}}]",
        "spec.pools[a].podTemplate.env",
        "spec.config",
    );
}

#[test]
fn a_value_that_would_stop_a_node_at_startup_is_rejected() {
    check_key("otlp.headers", "'${env:TOKEN}'", "add it to spec.pools[nodes].podTemplate.env");
    check_key("otlp.headers", "'${file:/mnt/a/b:key}'", "podTemplate.mounts");
    check_key("otlp.headers", "'${vault:token}'", "malformed");
    check_key("otlp.ssl.truststore.location", "/etc/ca.pem", "podTemplate.mounts");
    check_key("audit.log.file", "audit.log", "/var/lib/kastle/data-0/audit.log");
    check_key("log.retention.ms", "'${env:A}'", "dynamic key");
    check("tieredStorage: {location: 's3://bucket/a/../b'}", "spec.tieredStorage.location: ", "");
    check(
        "pools: [{name: a, podTemplate: {securityContext: {runAsUser: 0}}}]",
        "spec.pools[a].podTemplate.",
        "root",
    );
    check("metadataVersion: '3.5'", "spec.metadataVersion: ", "from 3.9-IV0");
    check("metadataVersion: '9.9'", "spec.metadataVersion: ", "from 3.9-IV0");
    check("authorization: {superUsers: [admin]}", "spec.authorization.superUsers: ", "User:NAME");
    check(
        "listeners: [{name: a, port: 9092, advertisedHost: kafka}]",
        "spec.listeners[a].advertisedHost: ",
        "{nodeId}",
    );
    let oauth = "listeners: [{name: a, port: 9092, authentication: OAuth, oauth: {issuer: i, audience: a, jwksUrl: idp}}]";
    check(oauth, "spec.listeners[a].oauth.jwksUrl: ", "https://");
}

#[test]
fn a_secret_is_rejected_and_not_repeated() {
    let invalid = validate(&kastle("config: {delegation.token.secret.key: hunter2}")).expect_err("a secret");
    assert!(
        invalid.to_string().contains("${env:NAME}") && !invalid.to_string().contains("hunter2"),
        "{invalid}"
    );
}

#[test]
fn many_errors_give_a_short_message() {
    let keys: String = (0..12).map(|number| format!("key{number}: 1, ")).collect();
    check(&format!("config: {{{keys}}}"), "spec.config[key0]: ", ". There are 7 more errors");
}

#[test]
fn dynamic_configs_always_have_the_minimum_isr() {
    let dynamic = |spec: &str| format!("{:?}", dynamic_config(&kastle(spec).spec));
    assert!(dynamic("config: {log.cleaner.io.max.bytes.per.second: 102400000}").contains("1.024E8"));
    assert!(dynamic("balancer: Disabled").contains(r#""balancer.mode": "off""#));
    assert!(
        !kastle("balancer: Automatic").spec.rebalances() && kastle("balancer: Recommend").spec.rebalances()
    );
    check("config: {balancer.mode: automatic}", "spec.config[balancer.mode]: ", "use spec.balancer");
    assert_eq!(dynamic("pools: [{name: a, replicas: 2}]"), r#"{"min.insync.replicas": "1"}"#);
    assert_eq!(
        dynamic("config: {log.retention.ms: 6.048e+08, num.partitions: 3}"),
        r#"{"log.retention.ms": "604800000", "min.insync.replicas": "2"}"#
    );
}

#[test]
fn the_internal_topics_have_the_replication_of_the_config_or_else_of_the_brokers() {
    let replication = |spec: &str| Vec::from_iter(internal_topics(&kastle(spec).spec).map(|it| (it.1, it.2)));
    assert_eq!(replication("pools: [{name: a, replicas: 2}]"), [(2, None), (2, Some(1)), (2, Some(1))]);
    assert_eq!(
        replication("config: {offsets.topic.replication.factor: 1, transaction.state.log.min.isr: 3}"),
        [(1, None), (3, Some(3)), (3, Some(2))]
    );
    let last =
        |rest: &str| internal_topics(&kastle(&format!("{{schemaRegistry: {{}}, {rest}}}")).spec).last();
    assert_eq!(last("pools: [{name: a, replicas: 5}]"), Some(("_schemas", 3, Some(2))));
    assert_eq!(last("config: {offsets.topic.replication.factor: 1}"), Some(("_schemas", 1, Some(1))));
}
