//! Limits on security changes while a node runs.
//!
//! An open listener applies new TLS settings, SASL mechanisms, PLAIN users and session lifetimes. All other differences
//! are rejected, so that an accepted change always takes effect.

use config_types::{SaslLogin, TlsConfig};
use model::Mechanism;

use crate::node::NodeConfig;
use crate::security::{ListenerSecurity, SaslConfig, SecurityConfig};

impl NodeConfig {
    /// Lists the reasons why a node that started with `self` cannot change from `before` to `after`.
    pub fn unsupported_security_changes(&self, before: &Self, after: &Self) -> Vec<String> {
        let (started, before, after) = (&self.security, &before.security, &after.security);
        let mut reasons = Vec::new();
        for (name, new) in &after.listeners {
            let Some(opened) = started.listeners.get(name).or(before.listeners.get(name)) else { continue };
            reasons.extend(fixed_setting(opened, new).map(|setting| {
                format!(
                    "Configs cannot be updated dynamically for existing listener {name}: set {setting} in \
                     server.properties and restart the broker, or create a new listener"
                )
            }));
        }
        let controllers = self.controller_listener_names.first().map_or("", String::as_str);
        let outgoing = [
            (self.inter_broker_listener.as_str(), &started.to_brokers.login, &after.to_brokers.login),
            (controllers, &started.to_controllers.login, &after.to_controllers.login),
        ];
        for (listener, own, new) in outgoing {
            let Some(own) = own else { continue };
            if Some(own) != new.as_ref() {
                reasons.push(format!(
                    "The mechanism and credentials that this node uses on listener {listener} cannot be updated \
                     dynamically: change them in server.properties and restart the node"
                ));
            } else if accepts(started, listener, own) && !accepts(after, listener, own) {
                reasons.push(format!(
                    "Listener {listener} would no longer accept the mechanism or the credentials that nodes use on it"
                ));
            }
        }
        reasons
    }
}

/// Names a setting that differs and that an open listener cannot apply.
fn fixed_setting(opened: &ListenerSecurity, new: &ListenerSecurity) -> Option<&'static str> {
    let tls = opened.tls.as_ref().zip(new.tls.as_ref()).and_then(|(old, new)| fixed_tls_setting(old, new));
    tls.or_else(|| fixed_sasl_setting(opened.sasl.as_ref()?, new.sasl.as_ref()?))
}

fn fixed_tls_setting(opened: &TlsConfig, new: &TlsConfig) -> Option<&'static str> {
    let differences = [
        (opened.principal_rules != new.principal_rules, "ssl.principal.mapping.rules"),
        (opened.crl != new.crl, "ssl.crl.location"),
        (opened.allow_dn_changes != new.allow_dn_changes, "ssl.allow.dn.changes"),
        (opened.allow_san_changes != new.allow_san_changes, "ssl.allow.san.changes"),
    ];
    differences.into_iter().find_map(|(differs, key)| differs.then_some(key))
}

/// OAUTHBEARER and GSSAPI can be disabled and enabled again, but their keys are loaded when the listener opens.
fn fixed_sasl_setting(opened: &SaslConfig, new: &SaslConfig) -> Option<&'static str> {
    let differences = [
        (new.tokens.is_some() && opened.tokens != new.tokens, "OAUTHBEARER and its settings"),
        (new.kerberos.is_some() && opened.kerberos != new.kerberos, "GSSAPI and its settings"),
    ];
    differences.into_iter().find_map(|(differs, setting)| differs.then_some(setting))
}

/// Whether the node's own `listener` would accept `login`, as far as the configuration decides that.
fn accepts(security: &SecurityConfig, listener: &str, login: &SaslLogin) -> bool {
    let Some(sasl) = security.listeners.get(listener).and_then(|it| it.sasl.as_ref()) else { return false };
    match login {
        SaslLogin::Password { mechanism: Mechanism::Plain, user, password, .. } => {
            sasl.users.get(user) == Some(password)
        }
        _ => sasl.mechanisms.contains(&login.mechanism()),
    }
}
