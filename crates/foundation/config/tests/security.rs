//! Tests of the TLS, SASL and authorizer settings in a file.

use kastle_config::{ClientAuth, KerberosKeys, NodeConfig, Properties, Protocol, SaslLogin};
use model::Mechanism;

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";

fn read(lines: &str) -> Result<NodeConfig, String> {
    let base = "process.roles=broker,controller\nnode.id=1\nlog.dirs=/data\ncontroller.quorum.voters=1@h:9093\n\
                listeners=CLIENTS://h:9092,CONTROLLER://h:9093\ncontroller.listener.names=CONTROLLER\n\
                inter.broker.listener.name=CLIENTS\n";
    let properties = Properties::parse("f", format!("{base}{lines}").as_bytes()).expect("well-formed");
    NodeConfig::from_properties(&properties).map_err(|errors| errors.to_string())
}

/// Asserts that the lines are rejected with an error that contains `reason` and no password.
fn assert_rejected(lines: &str, reason: &str) {
    let errors = read(lines).expect_err("the file is invalid");
    assert!(errors.contains(reason), "{errors}\nlacks: {reason}");
    assert!(!errors.contains("secret"), "a password is shown: {errors}");
}

const MAP: &str = "listener.security.protocol.map=CLIENTS:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT\n";

#[test]
fn users_and_node_credentials_come_from_the_listeners_jaas_entry() {
    let config = read(&format!(
        "{MAP}sasl.enabled.mechanisms=PLAIN,GSSAPI,SCRAM-SHA-512\nsasl.mechanism.inter.broker.protocol=PLAIN\n\
         listener.name.clients.plain.sasl.jaas.config={PLAIN} required username=\"node\" password=\"secret\" \
         user_node=\"secret\" user_alice=\"a b\";\nconnections.max.reauth.ms=60000\n"
    ));
    let security = config.expect("a valid file").security;
    let sasl = security.listeners["CLIENTS"].sasl.as_ref().expect("a SASL listener");
    assert_eq!(sasl.mechanisms, [Mechanism::Plain, Mechanism::ScramSha512]);
    assert_eq!(sasl.users["alice"].reveal(), "a b");
    assert_eq!(sasl.session_lifetime_max[&Mechanism::Plain].as_secs(), 60);
    let login = security.to_brokers.login.as_ref().expect("inter-broker credentials");
    let SaslLogin::Password { mechanism, user, password, .. } = login else {
        panic!("expected password credentials")
    };
    assert_eq!((*mechanism, user.as_str(), password.reveal()), (Mechanism::Plain, "node", "secret"));
    assert!(security.to_controllers.login.is_none() && !security.listeners.contains_key("CONTROLLER"));
    assert!(!format!("{security:?}").contains("secret"), "passwords stay out of logs");
}

#[test]
fn missing_sasl_settings_are_reported_without_passwords() {
    assert_rejected(MAP, "there is no keytab for GSSAPI on listener clients");
    assert_rejected(&format!("{MAP}sasl.enabled.mechanisms=X"), "enables X, which Kastle does not support");
    let plain = format!("{MAP}sasl.enabled.mechanisms=PLAIN\nsasl.mechanism.inter.broker.protocol=PLAIN\n");
    assert_rejected(&plain, "there are no users and passwords for PLAIN on listener clients");
    let key = "listener.name.clients.plain.sasl.jaas.config=";
    assert_rejected(
        &format!("{plain}{key}{PLAIN} required user_x=\"secret\"\n"),
        "not terminated by semi-colon",
    );
    // CVE-2025-27818, CVE-2025-27819.
    for module in ["org.example.Mine", "com.sun.security.auth.module.JndiLoginModule"] {
        assert_rejected(
            &format!("{plain}{key}{module} required user_x=\"secret\";\n"),
            "runs no Java classes",
        );
    }
    assert_rejected(
        &format!("{plain}{key}{PLAIN} required user_x=\"secret\";\n"),
        "has no credentials to connect",
    );
    let scram = format!("{MAP}sasl.enabled.mechanisms=SCRAM-SHA-256\n");
    assert_rejected(&scram, "there is no keytab for GSSAPI on listener clients");
    let unknown = format!("{scram}sasl.mechanism.inter.broker.protocol=X\n");
    assert_rejected(&unknown, "and X is not supported");
    let own = format!(
        "listener.name.clients.scram-sha-256.sasl.jaas.config={SCRAM} required username=a password=b;\n"
    );
    read(&format!("{scram}sasl.mechanism.inter.broker.protocol=SCRAM-SHA-256\n{own}"))
        .expect("nothing is missing");
}

const KERBEROS: &str =
    "listener.name.clients.gssapi.sasl.jaas.config=com.sun.security.auth.module.Krb5LoginModule";

#[test]
fn keytab_settings_are_read_from_the_krb5_login_module() {
    let config = read(&format!(
        "{MAP}sasl.kerberos.service.name=kafka\n\
         listener.name.clients.sasl.kerberos.principal.to.local.rules=RULE:[1:$1],DEFAULT\n\
         {KERBEROS} required useKeyTab=true storeKey=true keyTab=\"/k\" principal=\"kafka/h@R\";\n"
    ));
    let config = config.expect("a valid file");
    assert_eq!(config.warnings, [""; 0]);
    let sasl = config.security.listeners["CLIENTS"].sasl.as_ref().expect("a SASL listener");
    let kerberos = sasl.kerberos.as_ref().expect("GSSAPI is enabled");
    assert_eq!((kerberos.keytab.as_deref(), kerberos.principal.as_str()), (Some("/k"), "kafka/h@R"));
    assert_eq!(kerberos.rules, ["RULE:[1:$1]", "DEFAULT"]);
    let Some(SaslLogin::Ticket(login)) = &config.security.to_brokers.login else {
        panic!("expected Kerberos credentials")
    };
    assert_eq!((login.service.as_str(), login.principal.as_deref()), ("kafka", Some("kafka/h@R")));
    assert_eq!(login.keys, KerberosKeys::Keytab(Some("/k".to_owned())));
    let entry =
        |options: &str| format!("{MAP}sasl.kerberos.service.name=kafka\n{KERBEROS} required {options};\n");
    assert_rejected(&entry("useKeyTab=true"), "has no principal");
    assert_rejected(&entry("principal=a"), "neither useKeyTab=true nor useTicketCache=true");
    assert_rejected(
        &entry("useTicketCache=true principal=a"),
        "a listener needs a keytab to verify clients' tickets",
    );
    assert_rejected(
        &entry("useKeyTab=true principal=a serviceName=b"),
        "serviceName is b, and sasl.kerberos",
    );
    let nameless = entry("useKeyTab=true principal=a").replace("sasl.kerberos.service.name=kafka\n", "");
    assert_rejected(&nameless, "needs the service name");
}

/// Many files list GSSAPI beside other mechanisms because it is Kafka's default.
#[test]
fn gssapi_without_a_keytab_is_disabled_if_another_mechanism_is_enabled() {
    let own = "listener.name.clients.scram-sha-256.sasl.jaas.config=";
    let config = read(&format!(
        "{MAP}sasl.enabled.mechanisms=GSSAPI,SCRAM-SHA-256\nsasl.mechanism.inter.broker.protocol=SCRAM-SHA-256\n\
         {own}{SCRAM} required username=a password=b;\n"
    ));
    let config = config.expect("a valid file");
    let sasl = config.security.listeners["CLIENTS"].sasl.as_ref().expect("a SASL listener");
    assert_eq!(sasl.mechanisms, [Mechanism::ScramSha256]);
    assert!(config.warnings[0].contains("GSSAPI is disabled on listener CLIENTS"), "{:?}", config.warnings);
}

#[test]
fn a_listener_prefix_overrides_the_tls_settings() {
    let config = read(
        "listener.security.protocol.map=CLIENTS:SSL,CONTROLLER:SASL_SSL\nssl.keystore.location=/all.p12\n\
         ssl.client.auth=required\nlistener.name.clients.ssl.keystore.location=/clients.pem\n\
         listener.name.clients.ssl.endpoint.identification.algorithm=\nsasl.enabled.mechanisms=SCRAM-SHA-256\n\
         sasl.mechanism.controller.protocol=SCRAM-SHA-256\nlistener.name.controller.scram-sha-256.sasl.jaas.config=\
         org.apache.kafka.common.security.scram.ScramLoginModule required username=a password=b;\n",
    );
    let security = config.expect("a valid file").security;
    let tls = |listener: &str| security.listeners[listener].tls.clone().expect("a TLS listener");
    let location = |listener: &str| tls(listener).keystore.and_then(|store| store.location).expect("a file");
    assert_eq!(
        (location("CLIENTS").to_str(), location("CONTROLLER").to_str()),
        (Some("/clients.pem"), Some("/all.p12"))
    );
    assert_eq!((tls("CLIENTS").checks_host, tls("CONTROLLER").checks_host), (false, true));
    // A SASL listener requires client certificates only if the setting has the listener's prefix.
    assert_eq!(
        (tls("CLIENTS").client_auth, tls("CONTROLLER").client_auth),
        (ClientAuth::Required, ClientAuth::None)
    );
    assert_rejected(
        "listener.security.protocol.map=CLIENTS:SSL,CONTROLLER:PLAINTEXT",
        "uses TLS but has no certificate",
    );
}

#[test]
fn the_standard_authorizer_settings_are_read() {
    let plain = "listener.security.protocol.map=CLIENTS:PLAINTEXT,CONTROLLER:PLAINTEXT\n";
    let class =
        &format!("{plain}authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n");
    let config = read(&format!(
        "{class}super.users=User:admin; User:CN=node,O=x\nallow.everyone.if.no.acl.found=TRUE"
    ));
    let access = config.expect("a valid file").security.authorizer.expect("the authorizer is enabled");
    assert_eq!(access.super_users, ["User:admin", "User:CN=node,O=x"]);
    assert!(access.is_open_by_default);
    let warnings = read(&format!("{class}super.users=User:admin")).expect("a valid file").warnings;
    assert!(warnings[0].contains("super.users does not name User:ANONYMOUS"), "{warnings:?}");
    assert!(
        read(&format!("{plain}super.users=User:admin")).expect("a valid file").security.authorizer.is_none()
    );
    assert_rejected(&format!("{class}super.users=admin"), "principalType:principalName but got admin");
}

/// CVE-2026-110985.
#[test]
fn oauthbearer_requires_keys_an_issuer_and_an_audience() {
    let base = format!(
        "{MAP}sasl.enabled.mechanisms=OAUTHBEARER\nsasl.mechanism.inter.broker.protocol=OAUTHBEARER\n\
         sasl.oauthbearer.token.endpoint.url=file:/token\n"
    );
    assert_rejected(&base, "listener CLIENTS enables OAUTHBEARER but has no keys to verify tokens");
    let keyed = format!("{base}sasl.oauthbearer.jwks.endpoint.url=https://idp/keys\n");
    assert_rejected(&keyed, "sasl.oauthbearer.allow.unverified.issuer=true");
    let issuer = format!("{keyed}sasl.oauthbearer.expected.issuer=https://idp\n");
    assert_rejected(&issuer, "sasl.oauthbearer.allow.unverified.audience=true");
    let own = "listener.name.clients.oauthbearer.sasl.oauthbearer.expected.audience=a,b\n";
    let config = read(&format!("{keyed}{own}sasl.oauthbearer.allow.unverified.issuer=true\n"));
    let config = config.expect("nothing is missing");
    let sasl = config.security.listeners["CLIENTS"].sasl.as_ref().expect("a SASL listener");
    let tokens = sasl.tokens.as_ref().expect("OAUTHBEARER is enabled");
    assert_eq!((tokens.issuer.as_deref(), tokens.audience.join("|").as_str()), (None, "a|b"));
    let warned = format!("{:?}", config.warnings);
    assert!(
        warned.contains("accepts tokens from any issuer") && !warned.contains("without effect"),
        "{warned}"
    );
}

#[test]
fn http_users_are_parsed_and_their_passwords_are_never_shown() {
    let open = "listener.security.protocol.map=CLIENTS:PLAINTEXT,CONTROLLER:PLAINTEXT\n";
    let config = read(&format!(
        "{open}http.listener=:9644\nhttp.listener.users=ann:secret, bob:b:c\n\
         http.listener.ssl.keystore.location=/node.p12\nhttp.listener.ssl.keystore.password=secret\n"
    ));
    let http = config.expect("a valid file").http.expect("the HTTP listener is enabled");
    assert_eq!((http.users["ann"].reveal(), http.users["bob"].reveal()), ("secret", "b:c"));
    let keystore = http.tls.as_ref().and_then(|tls| tls.keystore.as_ref()).expect("a keystore");
    assert_eq!(keystore.password.as_ref().map(|password| password.reveal()), Some("secret"));
    assert!(!format!("{http:?}").contains("secret"), "passwords stay out of logs");
    for invalid in ["", "secret", "ann:secret,", ":secret", "ann:", "ann:secret,more"] {
        assert_rejected(
            &format!("http.listener.users={invalid}\n"),
            "http.listener.users: it must be NAME:PASSWORD",
        );
    }
    // The HTTP listener does not use the keystore of the Kafka listeners.
    let plain = read(&format!("{open}ssl.keystore.location=/clients.pem\n")).expect("a valid file").http;
    assert!(plain.is_some_and(|http| http.tls.is_none() && http.users.is_empty()));
}

#[test]
fn a_dedicated_controller_uses_complete_inter_broker_settings_and_ignores_others() {
    let controller = "process.roles=controller\nlisteners=CONTROLLER://h:9093\n\
                      listener.security.protocol.map=CLIENTS:SASL_SSL,CONTROLLER:PLAINTEXT\n";
    let incomplete = read(controller).expect("Kafka's controllers need no inter-broker credentials");
    assert_eq!(incomplete.security.to_brokers.protocol(), Protocol::Plaintext);
    let complete = read(&format!(
        "{controller}sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512\n\
         listener.name.clients.scram-sha-512.sasl.jaas.config={SCRAM} required username=node password=secret;\n"
    ));
    let complete = complete.expect("a valid file");
    assert_eq!(complete.security.to_brokers.protocol(), Protocol::SaslSsl);
    assert_eq!(complete.warnings, Vec::<String>::new());
}
