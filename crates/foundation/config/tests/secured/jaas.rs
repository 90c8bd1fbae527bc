//! JAAS files of nodes and clients.

use kastle_config::{SaslLogin, client_security};

use super::{PLAIN, SCRAM, assert_error, node, properties, users};

const OPTS: (&str, &str) = ("KAFKA_OPTS", "-Xmx1g -Djava.security.auth.login.config=/jaas -Dx=y");

fn credentials(login: Option<SaslLogin>) -> String {
    let Some(SaslLogin::Password { user, password, .. }) = login else { panic!("no password") };
    format!("{user}:{}", password.reveal())
}

#[test]
fn a_listener_uses_its_key_then_its_section_then_the_common_section() {
    let check = |lines: &str, file: &str, expected: &[&str]| {
        let config = node(&format!("sasl.enabled.mechanisms=PLAIN\n{lines}"), &[OPTS, ("/jaas", file)]);
        assert_eq!(users(&config.expect("valid"), "CLIENTS"), expected);
    };
    let common = format!(
        "KafkaServer {{ {PLAIN} required user_a=\"1\" /* user_old=\"0\" */; {SCRAM} required user_s=\"4\";\n\
         {PLAIN} optional user_a=\"2\" user_b=\"3\"; }};"
    );
    check("", &common, &["a:1", "b:3"]);
    let own = format!("{common} clients.KafkaServer {{ {PLAIN} required user_c=\"${{x}}\"; }};");
    check("", &own, &["c:y"]);
    check(
        &format!("listener.name.clients.plain.sasl.jaas.config={PLAIN} required user_d=e;"),
        &own,
        &["d:e"],
    );
}

#[test]
fn a_broker_uses_the_file_for_a_controller_listener_that_it_does_not_serve() {
    let broker = "process.roles=broker\nnode.id=2\nlisteners=INSIDE://h:1\nsasl.mechanism.controller.protocol=PLAIN\n\
                  listener.security.protocol.map=INSIDE:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT\n";
    for section in [format!("controller.KafkaServer {{ {PLAIN}"), format!("KafkaServer {{ {SCRAM}")] {
        let file = format!("{section} required username=\"node\" password=\"pw\"; }};");
        let config = node(broker, &[OPTS, ("/jaas", &file)]).expect("valid");
        assert_eq!(credentials(config.security.to_controllers.login), "node:pw");
    }
    assert_error(node(broker, &[OPTS, ("/jaas", "")]), "KafkaServer section of /jaas (from KAFKA_OPTS)");
}

#[test]
fn the_file_can_be_named_in_every_form_that_java_accepts() {
    let file = format!("KafkaServer {{ {PLAIN} required user_a=b; }};");
    let plain = "sasl.enabled.mechanisms=PLAIN\n";
    for location in ["/jaas", "=/jaas", "file:/jaas", "file:///jaas", "\"/jaas\""] {
        let options = format!("-Djava.security.auth.login.config={location}");
        node(plain, &[("KAFKA_OPTS", &options), ("/jaas", &file)]).expect(location);
    }
    let key = format!("{plain}java.security.auth.login.config=/own");
    node(&key, &[OPTS, ("/own", &file)]).expect("the key overrides KAFKA_OPTS");
    assert_error(node(&key, &[OPTS, ("/jaas", &file)]), "java.security.auth.login.config=/own: No such file");
}

#[test]
fn a_file_from_kafka_opts_must_be_valid_only_if_it_is_needed() {
    assert_error(
        node("sasl.enabled.mechanisms=PLAIN", &[OPTS]),
        "cannot use the JAAS file /jaas (from KAFKA_OPTS): No such file",
    );
    node("", &[OPTS]).expect("SCRAM needs no module");
    let custom = format!("KafkaServer {{ {SCRAM} required; com.example.PlainLoginModule required; }};");
    assert_error(node("", &[OPTS, ("/jaas", &custom)]), "login module number 2 of section KafkaServer");
}

#[test]
fn a_client_uses_its_key_then_the_client_section() {
    let file = format!("KafkaClient {{ {PLAIN} required username=file password=a; }};");
    let read = |lines: &str, file: &str| {
        let text = format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n{lines}");
        client_security(&properties(&text, &[OPTS, ("/jaas", file)])?).map(|it| credentials(it.login))
    };
    assert_eq!(read("", &file).as_deref(), Ok("file:a"));
    let own = format!("sasl.jaas.config={PLAIN} required /* old */ username=own password=b;");
    assert_eq!(read(&own, &file).as_deref(), Ok("own:b"));
    assert_error(read("", ""), "PLAIN needs sasl.jaas.config");
    assert_error(read("sasl.client.callback.handler.class=a.B", &file), "runs no Java classes");
}

#[test]
fn an_entry_under_a_misspelled_key_is_named() {
    for key in ["listener.name.CLIENTS.PLAIN.sasl.jaas.config", "listener.name.clients.sasl.jaas.config"] {
        let lines = format!("sasl.enabled.mechanisms=PLAIN\n{key}={PLAIN} required;");
        assert_error(node(&lines, &[]), &format!("rename {key} (f:11) to listener.name.clients.plain."));
    }
}
