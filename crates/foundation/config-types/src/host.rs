//! Access to the environment variables and files that a configuration refers to.
//!
//! `config::resolve` does no IO, so its caller passes a [`Host`].

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The variable in which Kafka's scripts pass options to the JVM.
pub const KAFKA_OPTS: &str = "KAFKA_OPTS";

/// The environment and the file system of a process. Errors are the operating system's messages.
pub trait Host {
    /// Returns an environment variable.
    fn variable(&self, name: &str) -> Option<String>;
    /// Reads a whole file.
    fn read(&self, path: &Path) -> Result<Vec<u8>, String>;
    /// Returns the absolute path with `..` and symbolic links resolved.
    fn real_path(&self, path: &Path) -> Result<PathBuf, String>;
}

/// Java system properties: the `-DNAME=VALUE` options in `KAFKA_OPTS`.
#[derive(Clone, Default)]
pub struct SystemProperties(BTreeMap<String, String>);

impl SystemProperties {
    /// Reads them from the environment. Options are split at white space, as Kafka's scripts do.
    pub fn from_environment(variable: impl Fn(&str) -> Option<String>) -> Self {
        let unquoted = |text: &str| text.trim_matches(['"', '\'']).to_owned();
        let mut values: BTreeMap<_, _> =
            variable("HOME").map(|home| ("user.home".to_owned(), home)).into_iter().collect();
        for option in variable(KAFKA_OPTS).unwrap_or_default().split_whitespace().map(unquoted) {
            if let Some((name, value)) = option.strip_prefix("-D").and_then(|rest| rest.split_once('=')) {
                values.insert(name.to_owned(), unquoted(value));
            }
        }
        Self(values)
    }

    /// Returns one property.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }
}
