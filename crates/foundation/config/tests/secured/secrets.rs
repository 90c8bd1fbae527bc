//! A marker in a secret appears in no error, warning or DescribeConfigs entry.

use kastle_config::{Layers, Scope, client_security, describe};

use super::{PLAIN, PROVIDERS, node, properties};

const MARKER: &str = "Qz7Qz7";

#[track_caller]
fn check(lines: &str, machine: &[(&str, &str)]) {
    let output = node(lines, machine).map(|config| {
        let described = describe::broker(&Layers::from_file(&config.described_file));
        (config.warnings, described)
    });
    assert_hidden(lines, &format!("{output:?}"));
}

#[track_caller]
fn assert_hidden(input: &str, output: &str) {
    let at = output.to_lowercase().find("qz");
    assert!(at.is_none(), "{input}\n{}", &output[at.unwrap_or(0).saturating_sub(150)..][..160]);
}

#[test]
fn no_malformed_secret_is_shown() {
    let values = ["M", "M #M", "\"M\"", "M\\uM", "M\nM/M+M\nM==", "M M\nM M", "\nM", "M=M,M:M%"];
    for key in kastle_config::keys(Scope::Broker).filter(|key| key.is_sensitive()) {
        let lines = values.map(|value| format!("{}={}\n", key.name, value.replace('M', MARKER)));
        for line in lines {
            check(&format!("otlp.endpoint=http://h\n{line}"), &[]);
        }
        for before in ["listener.name.clients.plain.", "listener.name.a.b.c.", "num.partitions=1\\\n"] {
            check(&format!("sasl.enabled.mechanisms=PLAIN\n{before}{}={MARKER} #{MARKER}", key.name), &[]);
        }
    }
}

#[test]
fn no_edit_of_a_jaas_entry_exposes_a_password() {
    let module =
        format!("{PLAIN} required username=\"a\" password=\"{MARKER}{MARKER}\" user_a=\"{MARKER}\";");
    let options = ("KAFKA_OPTS", "-Djava.security.auth.login.config=/jaas");
    for at in PLAIN.len()..module.len() {
        for inserted in ["\"", "\" ", "\";", "\";};", "\n", "\\", "/*", "${", " #"] {
            let edited = format!("{}{inserted}{}", &module[..at], &module[at..]);
            let entry = format!("sasl.jaas.config={}", kastle_config::escape_value(&edited));
            let file = format!("KafkaServer {{ {edited} }};");
            let plain = "sasl.enabled.mechanisms=PLAIN\n";
            let client = format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n{entry}");
            let errors = [
                node(&format!("{plain}listener.name.clients.plain.{entry}"), &[]).err(),
                node(plain, &[options, ("/jaas", &file)]).err(),
                properties(&client, &[]).and_then(|file| client_security(&file)).err(),
            ];
            assert_hidden(&edited, &format!("{errors:?}"));
        }
    }
}

#[test]
fn no_error_shows_a_value_from_a_config_provider() {
    for key in kastle_config::keys(Scope::Broker).filter(|key| key.is_honored) {
        let line = format!("{PROVIDERS}{}=${{env:S}}", key.name);
        for value in [MARKER.to_owned(), format!("{MARKER}://{MARKER}:1,{MARKER}:{MARKER} #{MARKER}")] {
            assert_hidden(&line, &node(&line, &[("S", &value)]).err().unwrap_or_default());
        }
    }
    check(&format!("{PROVIDERS}ssl.key.password=${{file:/p:k}}"), &[("/p", &format!("k=\\u{MARKER}"))]);
    check(&format!("{PROVIDERS}ssl.key.password=${{env:S:-{MARKER}}}"), &[]);
    let secret = [("S", MARKER)];
    check(&format!("{PROVIDERS}ssl.key.password=${{env:S}}\nplugin.token=${{env:S}}"), &secret);
    check(&format!("{PROVIDERS}sasl.oauthbearer.token.endpoint.url=https://u:${{env:S}}@h"), &secret);
}
