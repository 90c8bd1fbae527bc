//! Translates the dynamic configs of topics and brokers.

use model::{TIERED_KEY, enables_tiering};
use record_schemas::metadata::ConfigRecord;

use super::Translator;
use crate::finding::Finding;
use crate::names::DEFAULT;
use crate::passwords::{PasswordError, decrypt};
use crate::znode::config::ConfigZnode;

/// `ConfigResource.Type` in the records.
pub(crate) const TOPIC: i8 = 2;
pub(crate) const BROKER: i8 = 4;

/// Keys whose values are stored encrypted, also with the prefix `listener.name.NAME.`.
const PASSWORDS: &[&str] = &[
    "sasl.jaas.config",
    "ssl.key.password",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.keystore.password",
    "ssl.truststore.certificates",
    "ssl.truststore.password",
];

pub(crate) fn topic_config(name: &str) -> String {
    format!("/config/topics/{name}")
}

/// Whether the value of this key is stored encrypted.
pub(crate) fn is_password(name: &str) -> bool {
    PASSWORDS.iter().any(|key| name.ends_with(key))
}

impl Translator<'_> {
    /// Translates `/config/brokers`. The cluster-wide default has an empty resource name in the records.
    pub(super) fn broker_configs(&mut self) {
        for (name, _) in self.tree.children("/config/brokers") {
            let resource = if name == DEFAULT { "" } else { name };
            if let Ok(id) = name.parse() {
                self.broker(id);
            }
            self.configs(&format!("/config/brokers/{name}"), BROKER, resource);
        }
    }

    /// Translates the config znode at `path` to records for the given resource.
    pub(super) fn configs(&mut self, path: &str, resource_type: i8, resource: &str) {
        let ConfigZnode { config } = self.read(path).unwrap_or_default();
        for (name, value) in config {
            let value = match is_password(&name) {
                true => decrypt(&value, &self.options.password_secrets),
                false => Ok(value),
            };
            let value = match value {
                Ok(value) => Some(value),
                Err(error) => {
                    self.findings.push(decryption_finding(path, &name, &error));
                    continue;
                }
            };
            let resource_name = resource.to_owned();
            if name == TIERED_KEY && value.as_deref().is_some_and(enables_tiering) {
                self.preflight_names.tiered.push(resource_name.clone());
            }
            self.records.push(ConfigRecord { resource_type, resource_name, name, value }.into());
        }
    }
}

fn decryption_finding(path: &str, name: &str, error: &PasswordError) -> Finding {
    let remedy = match error {
        PasswordError::NoSecret | PasswordError::WrongSecret => {
            "provide `password.encoder.secret` from the brokers' server.properties, and the old secret if \
             there is one"
        }
        PasswordError::Malformed | PasswordError::Algorithm(_) => {
            "delete this config with `kastle configs unset` and set it in server.properties"
        }
    };
    Finding::blocker(format!("znode {path}"), format!("{name} cannot be read: {error}"), remedy)
}
