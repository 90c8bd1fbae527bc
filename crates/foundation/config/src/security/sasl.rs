//! SASL settings: the mechanisms and PLAIN users of a listener, and the credentials of the node itself.

use std::collections::BTreeMap;
use std::time::Duration;

use config_types::{KerberosConfig, SaslLogin, Secret, TokenConfig};
use model::Mechanism;

use super::tokens;
use super::{
    ENABLED, INTER_BROKER_MECHANISM, REAUTH, delegation, jaas_key, kerberos, listener_value, modules,
    plugins, read_jaas,
};
use crate::key::Value;
use crate::reader::Reader;

/// SASL settings of a listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SaslConfig {
    /// `sasl.enabled.mechanisms`.
    pub mechanisms: Vec<Mechanism>,
    /// The PLAIN users and their passwords: `user_NAME` in the JAAS entry.
    pub users: BTreeMap<String, Secret>,
    /// Settings of OAUTHBEARER, if it is enabled.
    pub tokens: Option<TokenConfig>,
    /// Whether GSSAPI is listed but disabled because there is no keytab.
    pub lacks_keytab: bool,
    /// Settings of GSSAPI, if it is enabled.
    pub kerberos: Option<KerberosConfig>,
    /// `sasl.server.max.receive.size`.
    pub message_bytes_max: u32,
    /// `connections.max.reauth.ms` of each mechanism that has a limit.
    pub session_lifetime_max: BTreeMap<Mechanism, Duration>,
}

/// Reads the settings of a listener that the node serves.
pub(super) fn read(reader: &mut Reader<'_>, listener: &str) -> SaslConfig {
    let mut mechanisms = read_mechanisms(reader, listener);
    // GSSAPI is Kafka's default, so many files list it although no client uses it.
    let lacks_keytab = mechanisms.len() > 1
        && mechanisms.contains(&Mechanism::Gssapi)
        && !modules::is_configured(reader, listener, Mechanism::Gssapi);
    mechanisms.retain(|&mechanism| mechanism != Mechanism::Gssapi || !lacks_keytab);
    let mut config = SaslConfig {
        mechanisms: mechanisms.clone(),
        users: BTreeMap::new(),
        tokens: None,
        lacks_keytab,
        kerberos: None,
        message_bytes_max: u32::try_from(count(reader, listener, "sasl.server.max.receive.size"))
            .unwrap_or(u32::MAX),
        session_lifetime_max: BTreeMap::new(),
    };
    for mechanism in mechanisms {
        match mechanism {
            Mechanism::Plain => config.users = read_users(reader, listener),
            Mechanism::OAuthBearer => config.tokens = tokens::read(reader, listener),
            Mechanism::Gssapi => config.kerberos = kerberos::read(reader, listener),
            Mechanism::ScramSha256 | Mechanism::ScramSha512 => {
                modules::check_scram(reader, listener, mechanism)
            }
        }
        let lifetime = read_session_lifetime(reader, listener, mechanism);
        config.session_lifetime_max.extend(lifetime.map(|lifetime| (mechanism, lifetime)));
    }
    config
}

/// Reads the node's credentials on `listener`, for the mechanism that `key` names.
pub(super) fn read_login(reader: &mut Reader<'_>, listener: &str, key: &str) -> Option<SaslLogin> {
    let name = reader.text(key).unwrap_or_default();
    let Some(mechanism) = Mechanism::from_name(&name) else {
        let cause = format!("nodes authenticate on listener {listener}, and {name} is not supported");
        reader.conflict(&[key], cause, format!("choose one of {}", supported()));
        return None;
    };
    match mechanism {
        Mechanism::OAuthBearer => {
            plugins::check_assertions(reader, listener);
            tokens::read_source(reader, listener).map(|source| SaslLogin::Token(Box::new(source)))
        }
        Mechanism::Gssapi => kerberos::read_login(reader, listener).map(|it| SaslLogin::Ticket(Box::new(it))),
        _ => {
            let login = password_login(mechanism, &read_jaas(reader, listener, mechanism)?.options);
            if login.is_none() {
                let cause = format!("this node has no credentials to connect to listener {listener}");
                let advice = r#"add username="NAME" password="PASSWORD" to the login module"#;
                reader.problem(&jaas_key(listener, mechanism), cause, advice);
            }
            login
        }
    }
}

/// Reads `username` and `password` from the options of a login module.
pub(super) fn password_login(mechanism: Mechanism, options: &BTreeMap<String, String>) -> Option<SaslLogin> {
    Some(SaslLogin::Password {
        mechanism,
        user: options.get("username")?.clone(),
        password: Secret::new(options.get("password")?.clone()),
        by_token: delegation::is_token_auth(options),
    })
}

/// Checks that the inter-broker listener accepts the mechanism that brokers use.
pub(super) fn check_inter_broker(
    reader: &mut Reader<'_>,
    listener: &str,
    login: &SaslLogin,
    sasl: &SaslConfig,
) {
    let mechanism = login.mechanism();
    if !sasl.mechanisms.contains(&mechanism) {
        let (key, _) = listener_value(reader, listener, ENABLED);
        let cause = format!(
            "{INTER_BROKER_MECHANISM} must be included in {ENABLED} when SASL is used for inter-broker communication"
        );
        reader.conflict(&[&key], cause, format!("add {mechanism}, or change {INTER_BROKER_MECHANISM}"));
    }
}

/// Lists the supported mechanisms, for messages.
pub(super) fn supported() -> String {
    Mechanism::ALL.map(Mechanism::name).join(", ")
}

fn read_mechanisms(reader: &mut Reader<'_>, listener: &str) -> Vec<Mechanism> {
    let (key, value) = listener_value(reader, listener, ENABLED);
    let names = match value {
        Some(Value::List(names)) => names,
        _ => Vec::new(),
    };
    let cause = match names.iter().find(|name| Mechanism::from_name(name).is_none()) {
        Some(name) => Some(format!("listener {listener} enables {name}, which Kastle does not support")),
        None => names.is_empty().then(|| format!("listener {listener} enables no SASL mechanism")),
    };
    if let Some(cause) = cause {
        reader.problem(&key, cause, format!("choose from {}", supported()));
    }
    names.iter().filter_map(|name| Mechanism::from_name(name)).collect()
}

fn read_users(reader: &mut Reader<'_>, listener: &str) -> BTreeMap<String, Secret> {
    let options = read_jaas(reader, listener, Mechanism::Plain).into_iter().flat_map(|it| it.options);
    options
        .filter_map(|(key, value)| Some((key.strip_prefix("user_")?.to_owned(), Secret::new(value))))
        .collect()
}

/// The mechanism's own value overrides the listener's, even if it is 0.
fn read_session_lifetime(reader: &mut Reader<'_>, listener: &str, mechanism: Mechanism) -> Option<Duration> {
    let own = format!("{}.{REAUTH}", mechanism.name().to_lowercase());
    let is_own = reader.is_set(&format!("listener.name.{}.{own}", listener.to_lowercase()));
    let millis = count(reader, listener, if is_own { &own } else { REAUTH });
    (millis > 0).then(|| Duration::from_millis(millis))
}

fn count(reader: &mut Reader<'_>, listener: &str, key: &str) -> u64 {
    match listener_value(reader, listener, key).1 {
        Some(Value::Number(number)) => u64::try_from(number).unwrap_or(0),
        _ => 0,
    }
}
