//! Each security setting takes effect or stops the start.

use kastle_config::{Default, Kind, Scope};
use model::Mechanism;

use super::{assert_error, load, node, sasl};

#[test]
fn a_controller_listener_is_plaintext_by_default_only_if_all_listeners_are() {
    let file = |roles: &str, listeners: &str, controllers: &str| {
        let voter = if roles == "broker" { 2 } else { 1 };
        let text = format!(
            "process.roles={roles}\nlisteners={listeners}\ncontroller.listener.names={controllers}\nnode.id=1\n\
             controller.quorum.voters={voter}@h:3\nssl.keystore.location=/k\nsasl.enabled.mechanisms=SCRAM-SHA-256"
        );
        load(&text, &[])
    };
    file("broker,controller", "PLAINTEXT://h:1,C://h:3", "C").expect("all is plaintext");
    file("broker", "PLAINTEXT://h:1", "C").expect("all is plaintext");
    for secured in ["SSL", "SASL_SSL", "sasl_plaintext"] {
        let listeners = format!("PLAINTEXT://h:1,{secured}://h:2");
        let error = file("broker,controller", &format!("{listeners},C://h:3"), "C").expect_err("C is open");
        assert!(error.starts_with("f:2: listeners=") && error.lines().count() == 1, "{error}");
        assert!(error.contains("listener C; set listener.security.protocol.map"), "{error}");
        assert_error(
            file("broker", &listeners, "C"),
            "f:3: controller.listener.names=C: Controller listener",
        );
    }
    assert_error(
        file("controller", "SSL://h:3,C://h:4", "SSL,C"),
        "No security protocol defined for listener C",
    );
    assert_error(file("broker", "PLAINTEXT://h:1", "C,SSL"), "Controller listener with name C");
    let broker = "process.roles=broker\nnode.id=2\nlisteners=INSIDE://h:1\n\
                  listener.security.protocol.map=INSIDE:PLAINTEXT";
    assert_error(node(broker, &[]), "Controller listener with name CONTROLLER");
}

#[test]
fn brokers_use_the_protocol_and_a_mechanism_that_the_file_requires() {
    let text = "process.roles=broker\nnode.id=2\ncontroller.quorum.voters=1@h:3\ncontroller.listener.names=C\n\
                listeners=SSL://h:1\nsecurity.inter.broker.protocol=SSL\n\
                listener.security.protocol.map=SSL:PLAINTEXT,C:PLAINTEXT";
    assert_error(load(text, &[]), "maps listener SSL to PLAINTEXT");
    let lines = format!(
        "inter.broker.listener.name=CLIENTS\nsasl.mechanism.inter.broker.protocol=PLAIN\n\
         listener.name.clients.plain.sasl.jaas.config={} required username=a password=b;",
        super::PLAIN
    );
    assert_error(node(&lines, &[]), "must be included in sasl.enabled.mechanisms");
}

#[test]
fn the_most_specific_session_lifetime_applies() {
    let check = |lines: &str, expected: [Option<u128>; 2]| {
        let config = node(&format!("sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512\n{lines}"), &[]);
        let config = config.expect("valid");
        let lifetimes = &sasl(&config, "CLIENTS").session_lifetime_max;
        let found =
            [Mechanism::ScramSha256, Mechanism::ScramSha512].map(|it| Some(lifetimes.get(&it)?.as_millis()));
        assert_eq!((found, config.warnings), (expected, Vec::new()), "{lines}");
    };
    let own = "listener.name.clients.scram-sha-256.connections.max.reauth.ms";
    check(&format!("{own}=5"), [Some(5), None]);
    check(&format!("{own}=0\nconnections.max.reauth.ms=7"), [None, Some(7)]);
    check(&format!("{own}=5\nlistener.name.clients.connections.max.reauth.ms=6"), [Some(5), Some(6)]);
    assert_error(node(&format!("{own}=soon\nsasl.enabled.mechanisms=SCRAM-SHA-256"), &[]), "Not a number");
}

#[test]
fn every_custom_security_class_stops_the_start_and_the_defaults_do_not() {
    let is_security = |name: &str| ["ssl.", "sasl.", "principal."].iter().any(|it| name.starts_with(it));
    let keys =
        kastle_config::keys(Scope::Broker).filter(|key| key.kind == Kind::Class && is_security(key.name));
    let keys: Vec<_> = keys.collect();
    assert_eq!(keys.len(), 8);
    for key in keys {
        for prefix in ["", "listener.name.clients.", "listener.name.clients.scram-sha-512."] {
            let line = format!("{prefix}{}=com.example.Custom", key.name);
            assert_error(node(&line, &[]), &format!("f:10: {line}: Kastle runs no Java classes"));
        }
        if let Default::Text(class) = key.default {
            assert_eq!(node(&format!("{}={class}", key.name), &[]).expect("a default").warnings, [""; 0]);
        }
    }
    let built_in = "listener.name.clients.scram-sha-512.sasl.server.callback.handler.class=\
                    org.apache.kafka.common.security.scram.internals.ScramServerCallbackHandler";
    assert_eq!(node(built_in, &[]).expect("built in").warnings, [""; 0]);
}

#[test]
fn settings_that_would_be_ignored_stop_the_start() {
    for line in [
        "security.providers=com.example.Creator",
        "ssl.provider=BCJSSE",
        "ssl.trustmanager.algorithm=Spiffe",
        "listener.name.clients.ssl.keymanager.algorithm=Spiffe",
        "ssl.truststore.type=PKCS11",
        "sasl.enabled.mechanisms=SCRAM-SHA-512,AWS_MSK_IAM",
        "listener.name.inside.ssl.client.auth=required",
        "listener.name.clients.plain.ssl.client.auth=required",
        "listener.name.clients.SCRAM-SHA-512.connections.max.reauth.ms=5",
        "listener.name.clients.scram.sha.512.connections.max.reauth.ms=5",
        "listener.name.clients.authorizer.class.name=x",
    ] {
        assert_error(node(line, &[]), &format!("f:10: {line}: "));
    }
    let oauth = "inter.broker.listener.name=CLIENTS\nsasl.mechanism.inter.broker.protocol=OAUTHBEARER\n\
                 sasl.oauthbearer.assertion.file=/jwt";
    assert_error(node(oauth, &[]), "cannot request tokens with an assertion");
}

#[test]
fn settings_that_kafka_ignores_too_get_a_warning() {
    for (line, warning) in [
        ("listener.name.client.ssl.client.auth=required", "did you mean listener.name.clients?"),
        ("listener.name.CLIENTS.ssl.client.auth=required", "did you mean listener.name.clients?"),
        (
            "listener.name.clients.sasl.jaas.config=x",
            "write listener.name.clients.MECHANISM.sasl.jaas.config",
        ),
        ("listener.name.inside.plain.sasl.jaas.config=x", "because the listener is PLAINTEXT"),
        ("ssl.client.auth=required", "set listener.name.clients.ssl.client.auth"),
        (
            "ssl.client.auth=required\nlisteners=INSIDE://h:1,CONTROLLER://h:9093",
            "no listener of this node has TLS",
        ),
        ("allow.everyone.if.no.acl.found=false", "no effect without authorizer.class.name"),
        ("ssl.key.password=${env:KEY}", "used as literal text"),
        (
            "listeners=INSIDE://h:1,SSL://h:2,SASL_SSL://h:3,CONTROLLER://h:9093\n\
             listener.security.protocol.map=INSIDE:PLAINTEXT,SSL:SSL,SASL_SSL:SASL_SSL,CONTROLLER:PLAINTEXT\n\
             listener.name.sasl.ssl.ssl.client.auth=required",
            "did you mean listener.name.sasl_ssl?",
        ),
    ] {
        let warnings = node(line, &[]).expect("valid").warnings.join("\n");
        assert!(warnings.contains(warning), "{line}: {warnings}");
    }
}
