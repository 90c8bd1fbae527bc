//! Bitnami's `KAFKA_TLS_*` variables, and the keystore and truststore in its `certs` directory.
//!
//! As in that image, SSL listeners require client certificates by default. The default applies as soon as one of
//! these variables or files is used.

use config::EntryLocation;

use super::ConfigDirs;
use crate::container::listeners::{self, Listener};
use crate::container::setup::Setup;
use crate::container::variables::{Variable, Variables};
use crate::container::{invalid, no_listener_uses};
use crate::error::Result;

const CLIENT_AUTH: &str = "ssl.client.auth";
const MOUNTED: &str = "the mounted certs directory";

/// The variables that are set.
pub struct Inputs {
    store_type: Option<Variable>,
    password: Option<Variable>,
    truststore: Option<Variable>,
    client_auth: Option<Variable>,
    /// All other `KAFKA_TLS_*` variables. Only `KAFKA_TLS_<LISTENER>_CLIENT_AUTH` is valid.
    per_listener: Vec<Variable>,
}

impl Inputs {
    pub fn take(variables: &mut Variables) -> Result<Self> {
        Ok(Self {
            store_type: variables.take_or_read("KAFKA_TLS_TYPE")?,
            password: variables.take_or_read("KAFKA_CERTIFICATE_PASSWORD")?,
            truststore: variables.take_or_read("KAFKA_TLS_TRUSTSTORE_FILE")?,
            client_auth: variables.take_or_read("KAFKA_TLS_CLIENT_AUTH")?,
            per_listener: variables.take_prefixed("KAFKA_TLS_"),
        })
    }

    pub(super) fn apply(&self, setup: &mut Setup, listeners: &[Listener], dirs: &ConfigDirs) -> Result {
        for variable in self.per_listener.iter().filter(|variable| !variable.value.is_empty()) {
            set_listener_client_auth(setup, listeners, variable)?;
        }
        let demands_certificates = self.client_auth.as_ref().filter(|it| it.value.trim() != "none");
        if !listeners.iter().any(|listener| listener.has_tls) {
            // Controllers often share their variables with the brokers.
            let unused = demands_certificates.or(self.password.as_ref()).or(self.truststore.as_ref());
            return match unused.filter(|_| setup.has_role("broker")) {
                Some(variable) => Err(no_listener_uses(&variable.name, "TLS")),
                None => Ok(()),
            };
        }
        let is_mounted = self.set_stores(setup, dirs)?;
        let has_variable = self.store_type.is_some() || self.password.is_some() || self.truststore.is_some();
        match &self.client_auth {
            Some(variable) => set_client_auth(setup, CLIENT_AUTH, variable)?,
            None if is_mounted || has_variable => {
                setup.set_default(CLIENT_AUTH, "required", "the default of KAFKA_TLS_CLIENT_AUTH");
            }
            None => {}
        }
        for listener in listeners.iter().filter(|listener| listener.has_tls && listener.has_sasl) {
            if demands_certificates.is_some() && setup.get(&listener.key(CLIENT_AUTH)).is_none() {
                setup.warnings.push(format!(
                    "as in Kafka, KAFKA_TLS_CLIENT_AUTH does not apply to SASL_SSL listener {0}; to require client \
                     certificates in addition to SASL, set KAFKA_TLS_{0}_CLIENT_AUTH=required",
                    listener.name
                ));
            }
        }
        Ok(())
    }

    /// Returns whether the `certs` directory has a keystore.
    fn set_stores(&self, setup: &mut Setup, dirs: &ConfigDirs) -> Result<bool> {
        let store_type = self.store_type.as_ref().map_or("JKS", |variable| variable.value.trim());
        if !["JKS", "PEM"].contains(&store_type) {
            return Err(invalid("KAFKA_TLS_TYPE must be JKS or PEM"));
        }
        let is_pem = store_type == "PEM";
        let find = |store: &str| dirs.find(&format!("certs/kafka.{store}.{}", store_type.to_lowercase()));
        let keystore = find("keystore");
        let is_set = |setup: &Setup, keys: [&str; 2]| keys.iter().any(|key| setup.get(key).is_some());
        if let Some(path) = &keystore
            && !is_set(setup, ["ssl.keystore.location", "ssl.keystore.key"])
        {
            if is_pem {
                let key = dirs.find("certs/kafka.keystore.key").unwrap_or_else(|| path.with_extension("key"));
                for (key, path) in [("ssl.keystore.certificate.chain", path), ("ssl.keystore.key", &key)] {
                    let text = std::fs::read_to_string(path)
                        .map_err(|error| invalid(format!("cannot read {}: {error}", path.display())))?;
                    setup.set(key, &text, MOUNTED);
                }
            } else {
                setup.set("ssl.keystore.location", &path.to_string_lossy(), MOUNTED);
            }
        }
        let named = self.truststore.as_ref().map(|file| (setup.path(&file.value), file.name.as_str()));
        if let Some((path, source)) = &named
            && setup.get("ssl.truststore.location").is_some_and(|other| setup.path(other) != *path)
        {
            return Err(invalid(format!(
                "{source} and ssl.truststore.location disagree; remove one of them"
            )));
        }
        if let Some((path, source)) = named.or_else(|| Some((find("truststore")?, MOUNTED)))
            && !is_set(setup, ["ssl.truststore.location", "ssl.truststore.certificates"])
        {
            setup.set("ssl.truststore.location", &path.to_string_lossy(), source);
        }
        if let Some(password) = &self.password {
            let keys = ["ssl.key.password", "ssl.keystore.password", "ssl.truststore.password"];
            // PEM files have no store password.
            for key in keys.into_iter().take(if is_pem { 1 } else { keys.len() }) {
                if setup.get(key).is_none() {
                    setup.set_unescaped(key, password)?;
                }
            }
        }
        Ok(keystore.is_some())
    }
}

fn set_listener_client_auth(setup: &mut Setup, listeners: &[Listener], variable: &Variable) -> Result {
    let name = variable.name.strip_prefix("KAFKA_TLS_").and_then(|rest| rest.strip_suffix("_CLIENT_AUTH"));
    let Some(name) = name else {
        return Err(invalid(format!(
            "{} is unknown; the TLS variables are KAFKA_TLS_TYPE, KAFKA_TLS_TRUSTSTORE_FILE, KAFKA_TLS_CLIENT_AUTH \
             and KAFKA_TLS_<LISTENER>_CLIENT_AUTH",
            variable.name
        )));
    };
    let is_named = |listener: &str| listener.replace('-', "_") == name.replace('-', "_");
    match listeners.iter().find(|listener| is_named(&listener.name)) {
        Some(listener) if listener.has_tls => set_client_auth(setup, &listener.key(CLIENT_AUTH), variable),
        _ if variable.value.trim() == "none" => Ok(()),
        // A listener of other nodes that share these variables.
        None if listeners::names_in(setup, "listener.security.protocol.map")
            .iter()
            .any(|it| is_named(it)) =>
        {
            Ok(())
        }
        _ => Err(no_listener_uses(&variable.name, "TLS")),
    }
}

/// Overrides the mounted file, but refuses to choose between two variables that disagree.
fn set_client_auth(setup: &mut Setup, key: &str, variable: &Variable) -> Result {
    let value = variable.value.trim();
    if !["required", "requested", "none"].contains(&value) {
        return Err(invalid(format!("{} must be required, requested or none", variable.name)));
    }
    if let Some(other) = setup.properties.get(key)
        && matches!(other.location, EntryLocation::Environment(_))
        && other.value.trim() != value
    {
        return Err(invalid(format!(
            "{} and {} disagree; remove one of them",
            variable.name, other.location
        )));
    }
    setup.set(key, value, &variable.name);
    Ok(())
}
