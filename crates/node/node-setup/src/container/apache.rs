//! The TLS variables of the `apache/kafka` image, which name files in `/etc/kafka/secrets`.
//!
//! `*_FILENAME` names a keystore or truststore, and `*_CREDENTIALS` a file that contains its password.

use std::path::{Path, PathBuf};

use super::setup::Setup;
use super::variables::{Variable, Variables};
use super::{invalid, listeners};
use crate::error::Result;

const SECRETS_DIR: &str = "/etc/kafka/secrets";
/// Each variable, and the key that it sets.
const KEYS: [(&str, &str); 5] = [
    ("KAFKA_SSL_KEYSTORE_FILENAME", "ssl.keystore.location"),
    ("KAFKA_SSL_KEYSTORE_CREDENTIALS", "ssl.keystore.password"),
    ("KAFKA_SSL_KEY_CREDENTIALS", "ssl.key.password"),
    ("KAFKA_SSL_TRUSTSTORE_FILENAME", "ssl.truststore.location"),
    ("KAFKA_SSL_TRUSTSTORE_CREDENTIALS", "ssl.truststore.password"),
];

/// The variables that are set, each with its key.
pub struct Inputs(Vec<(Variable, &'static str)>);

impl Inputs {
    pub fn take(variables: &mut Variables) -> Self {
        Self(KEYS.iter().filter_map(|&(name, key)| Some((variables.take(name)?, key))).collect())
    }

    pub fn apply(self, setup: &mut Setup) -> Result {
        if !listeners::in_use(setup).iter().any(|listener| listener.has_tls) {
            // Controllers often share their variables with the brokers, but not their volumes.
            return match self.0.first().filter(|_| setup.has_role("broker")) {
                Some((variable, _)) => Err(super::no_listener_uses(&variable.name, "TLS")),
                None => Ok(()),
            };
        }
        // Only under this condition does the image read the variables, and then they replace the keys.
        let overrides = setup.get("advertised.listeners").is_some_and(|all| all.contains("SSL://"));
        for (variable, key) in self.0 {
            let path = locate(setup, &variable.value);
            if setup.get(key).is_some() && !(overrides && path.exists()) {
                continue;
            }
            if !path.exists() {
                return Err(invalid(format!(
                    "{} must be the name of a file in {SECRETS_DIR}, but there is no such file; mount it there",
                    variable.name
                )));
            }
            if key.ends_with(".location") {
                setup.set(key, &path.to_string_lossy(), &variable.name);
            } else {
                setup.set_unescaped(key, &variable.read_from(&path)?)?;
            }
        }
        Ok(())
    }
}

/// An absolute path is also accepted, for secrets that are mounted elsewhere.
fn locate(setup: &Setup, name: &str) -> PathBuf {
    let path = setup.path(&format!("{SECRETS_DIR}/{name}"));
    if !path.exists() && Path::new(name).is_absolute() { setup.path(name) } else { path }
}
