//! GSSAPI settings: the keytab that authenticates clients, and the node's own Kerberos credentials.
//!
//! Both come from the options of Java's `Krb5LoginModule`. One entry supplies both on a listener that the node serves and
//! also connects to.

use std::collections::BTreeMap;

use config_types::{KerberosConfig, KerberosKeys, KerberosLogin};
use model::Mechanism;

use super::{jaas_key, listener_value, read_jaas};
use crate::key::Value;
use crate::reader::Reader;

pub(super) const SERVICE: &str = "sasl.kerberos.service.name";
const RULES: &str = "sasl.kerberos.principal.to.local.rules";
/// The login module's class.
pub(super) const MODULE: &str = "com.sun.security.auth.module.Krb5LoginModule";
/// Typical options, for messages.
pub(super) const EXAMPLE: &str = r#"useKeyTab=true storeKey=true keyTab="FILE" principal="kafka/HOST@REALM""#;

/// Reads the settings of a listener that the node serves.
pub(super) fn read(reader: &mut Reader<'_>, listener: &str) -> Option<KerberosConfig> {
    let mut options = read_jaas(reader, listener, Mechanism::Gssapi)?.options;
    let rules = match listener_value(reader, listener, RULES).1 {
        Some(Value::List(rules)) => rules,
        _ => Vec::new(),
    };
    let result = keys(&options).and_then(|keys| match (keys, options.remove("principal")) {
        (KerberosKeys::Keytab(keytab), Some(principal)) => Ok(KerberosConfig { keytab, principal, rules }),
        (KerberosKeys::Keytab(_), None) => Err("the login module has no principal".to_owned()),
        (KerberosKeys::Cache(_), _) => Err("a listener needs a keytab to verify clients' tickets".to_owned()),
    });
    report(reader, listener, result)
}

/// Reads the node's credentials for connections to `listener`.
pub(super) fn read_login(reader: &mut Reader<'_>, listener: &str) -> Option<KerberosLogin> {
    let options = read_jaas(reader, listener, Mechanism::Gssapi)?.options;
    let service = match listener_value(reader, listener, SERVICE).1 {
        Some(Value::Text(service)) => Some(service),
        _ => None,
    };
    if service.is_none() && !options.contains_key("serviceName") {
        let cause = format!("this node needs the service name to connect to listener {listener}");
        reader.conflict(
            &[SERVICE],
            cause,
            "set it to the first component of the nodes' principals, such as kafka for kafka/HOST@REALM",
        );
        return None;
    }
    let result = login(service.as_deref(), &options);
    report(reader, listener, result)
}

fn report<T>(reader: &mut Reader<'_>, listener: &str, result: Result<T, String>) -> Option<T> {
    let advice = || format!("write {MODULE} required {EXAMPLE};");
    result.map_err(|error| reader.problem(&jaas_key(listener, Mechanism::Gssapi), error, advice())).ok()
}

/// Reads credentials from the options of a login module.
pub(super) fn login(
    service: Option<&str>,
    options: &BTreeMap<String, String>,
) -> Result<KerberosLogin, String> {
    let own = options.get("serviceName").map(String::as_str);
    let service = match (service, own) {
        (Some(service), Some(own)) if service != own => {
            return Err(format!("serviceName is {own}, and {SERVICE} is {service}"));
        }
        (service, own) => service.or(own).ok_or(format!("{SERVICE} is not set, and GSSAPI needs it"))?,
    };
    let principal = options.get("principal").cloned();
    Ok(KerberosLogin { service: service.to_owned(), principal, keys: keys(options)? })
}

fn keys(options: &BTreeMap<String, String>) -> Result<KerberosKeys, String> {
    let is_set = |key: &str| options.get(key).is_some_and(|text| text.trim().eq_ignore_ascii_case("true"));
    if is_set("useKeyTab") {
        Ok(KerberosKeys::Keytab(options.get("keyTab").cloned()))
    } else if is_set("useTicketCache") {
        Ok(KerberosKeys::Cache(options.get("ticketCache").cloned()))
    } else {
        Err("the login module has neither useKeyTab=true nor useTicketCache=true, and Kastle does not prompt for a password"
            .to_owned())
    }
}
