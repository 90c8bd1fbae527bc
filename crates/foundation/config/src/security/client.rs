//! Security settings of a client's properties file, as `--command-config` names one.

use config_types::{ClientSecurity, Properties, Protocol, SaslLogin};
use model::Mechanism;

use super::{JAAS, kerberos, modules, plugins, read_tls, sasl, tokens};
use crate::reader::Reader;
use crate::redact;

pub(super) const PROTOCOL: &str = "security.protocol";
pub(super) const MECHANISM: &str = "sasl.mechanism";

/// Reads `security.protocol`, `ssl.*` and `sasl.*`. An error is the cause.
pub fn client_security(properties: &Properties) -> Result<ClientSecurity, String> {
    let text = |key: &str| properties.get(key).map(|entry| entry.value.trim());
    let shown = |key: &str| {
        let value = properties.get(key).and_then(redact::shown_value);
        value.map_or_else(|| key.to_owned(), |value| format!("{key}={}", value.trim()))
    };
    let protocol = Protocol::parse(text(PROTOCOL).unwrap_or("PLAINTEXT")).ok_or_else(|| {
        format!("{} is not supported; use PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL", shown(PROTOCOL))
    })?;
    let mechanism = protocol.has_sasl().then(|| {
        Mechanism::from_name(text(MECHANISM).unwrap_or("GSSAPI"))
            .ok_or_else(|| format!("{} is not supported; use one of {}", shown(MECHANISM), sasl::supported()))
    });
    let mechanism = mechanism.transpose()?;
    let mut reader = Reader::new(properties);
    plugins::check_client_classes(&mut reader);
    if mechanism == Some(Mechanism::OAuthBearer) {
        plugins::check_assertions(&mut reader, "");
    }
    let tls = protocol.has_tls().then(|| read_tls(&mut reader, "", None));
    // The reader validates a node's keys, some of which have other values in a client.
    let is_used = |key: &str| {
        key.starts_with("ssl.")
            || (protocol.has_sasl() && key.starts_with("sasl."))
            || (protocol != Protocol::Plaintext && key == plugins::SECURITY_PROVIDERS)
    };
    if let Some(problem) = reader.into_problems().into_iter().find(|problem| is_used(&problem.key)) {
        return Err(problem.to_string());
    }
    Ok(ClientSecurity {
        tls,
        login: mechanism.map(|mechanism| read_login(properties, mechanism)).transpose()?,
    })
}

fn read_login(properties: &Properties, mechanism: Mechanism) -> Result<SaslLogin, String> {
    let text = |key: &str| properties.get(key).map(|entry| entry.value.trim());
    let options = modules::client_module(properties, mechanism)?.map(|module| module.options);
    let missing = || format!("{mechanism} needs {JAAS}, or a JAAS file with a KafkaClient section");
    match mechanism {
        Mechanism::OAuthBearer => {
            let source =
                tokens::build_source(|key| text(key).map(str::to_owned), &options.unwrap_or_default())?;
            Ok(SaslLogin::Token(Box::new(source)))
        }
        Mechanism::Gssapi => {
            let login = kerberos::login(text(kerberos::SERVICE), &options.ok_or_else(missing)?)?;
            Ok(SaslLogin::Ticket(Box::new(login)))
        }
        _ => sasl::password_login(mechanism, &options.ok_or_else(missing)?)
            .ok_or_else(|| format!("{JAAS} has no username and password")),
    }
}
