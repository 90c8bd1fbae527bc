//! Dynamic security configs are applied or rejected.

use kastle_config::{ClientAuth, DynamicConfigs, NodeConfig, Overrides};

use super::{PLAIN, PROVIDERS, assert_error, node, users};

const JAAS: &str = "listener.name.clients.plain.sasl.jaas.config";

/// A node whose brokers authenticate to each other with PLAIN, from a JAAS file.
fn started() -> NodeConfig {
    let lines = format!(
        "{PROVIDERS}inter.broker.listener.name=CLIENTS\nsasl.enabled.mechanisms=PLAIN\n\
         sasl.mechanism.inter.broker.protocol=PLAIN\njava.security.auth.login.config=/jaas"
    );
    let file = format!("KafkaServer {{ {} }};", module("user_n=p"));
    node(&lines, &[("/jaas", &file)]).expect("valid")
}

fn module(users: &str) -> String {
    format!("{PLAIN} required username=n password=p {users};")
}

fn overrides(pairs: &[(&str, &str)]) -> Overrides {
    pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

fn change(key: &str, value: &str) -> Result<NodeConfig, String> {
    let (none, set, node) = (Overrides::new(), overrides(&[(key, value)]), started());
    let after = DynamicConfigs { cluster: &none, broker: &set };
    node.validate_change(DynamicConfigs { broker: &none, ..after }, after, &set, false)
        .map_err(|error| error.to_string())?;
    Ok(node.with_dynamic_configs(after).0)
}

#[test]
fn tls_settings_and_plain_users_can_change() {
    let config = change(JAAS, &module("user_n=p user_new=q")).expect("accepted");
    assert_eq!(users(&config, "CLIENTS"), ["n:p", "new:q"]);
    let config = change("listener.name.clients.ssl.client.auth", "required").expect("accepted");
    assert_eq!(
        config.security.listeners["CLIENTS"].tls.as_ref().map(|it| it.client_auth),
        Some(ClientAuth::Required)
    );
    assert_eq!(users(&config, "CLIENTS"), ["n:p"]);
}

#[test]
fn a_change_that_cannot_take_effect_or_locks_nodes_out_is_rejected() {
    assert_error(change(JAAS, &module("user_new=q")), "would no longer accept");
    assert_error(change(JAAS, &module("user_n=q password=q")), "credentials that this node uses");
    assert_error(change("sasl.enabled.mechanisms", "SCRAM-SHA-256"), "must be included");
    assert_error(
        change("listener.name.clients.ssl.principal.mapping.rules", "RULE:a/b/"),
        "existing listener",
    );
    assert_error(change("listener.name.clients.ssl.allow.dn.changes", "true"), "existing listener");
    assert_error(change("principal.builder.class", "org.apache.kafka.Other"), "runs no Java classes");
    assert_error(change("listener.name.clients.sasl.jaas.config", &module("")), "would have no effect");
    assert_error(change("super.users", "User:a"), "Cannot update these configs dynamically");
    let for_all = kastle_config::alter::broker(&overrides(&[(JAAS, "x")]), true);
    assert_error(for_all.map_err(|error| error.to_string()), "broker id must be specified");
}

#[test]
fn dynamic_configs_cannot_use_config_providers() {
    assert_error(change("config.providers", "file"), "does not use config providers");
    assert_error(change(JAAS, &module("user_n=p user_a=\"${env:HOME}\"")), "does not use config providers");
}

#[test]
fn an_invalid_stored_entry_is_skipped_and_the_others_apply() {
    let stored = overrides(&[
        (JAAS, &module("user_n=p user_a=\"${env:HOME}\"")),
        ("sasl.enabled.mechanisms", "PLAIN,OAUTHBEARER"),
        ("listener.name.clients.ssl.client.auth", "required"),
    ]);
    let (config, skipped) =
        started().with_dynamic_configs(DynamicConfigs { cluster: &Overrides::new(), broker: &stored });
    assert_eq!((users(&config, "CLIENTS"), skipped.len()), (vec!["n:p".to_owned()], 2), "{skipped:?}");
    assert_eq!(
        config.security.listeners["CLIENTS"].tls.as_ref().map(|it| it.client_auth),
        Some(ClientAuth::Required)
    );
}
