//! The configuration while it is being built from the environment.

use std::path::{Path, PathBuf};

use config::{EntryLocation, Properties};

use super::variables::{Variable, Variables};
use crate::error::Result;

/// State that the translation steps share.
pub struct Setup {
    /// `/`, except in tests.
    root: PathBuf,
    pub variables: Variables,
    pub properties: Properties,
    /// Logged when the node starts.
    pub warnings: Vec<String>,
}

impl Setup {
    pub fn new(root: &Path, variables: Variables) -> Self {
        Self { root: root.to_owned(), variables, properties: Properties::default(), warnings: Vec::new() }
    }

    /// Resolves an absolute path of the container.
    pub fn path(&self, path: &str) -> PathBuf {
        self.root.join(path.trim_start_matches('/'))
    }

    /// The trimmed value of a key, unless it is unset or empty.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.properties.get(key).map(|entry| entry.value.trim()).filter(|value| !value.is_empty())
    }

    /// Whether `process.roles` contains the role.
    pub fn has_role(&self, role: &str) -> bool {
        self.get("process.roles").is_some_and(|roles| roles.split(',').any(|it| it.trim() == role))
    }

    /// Sets a key. Errors about it name `source`, which is usually a variable.
    pub fn set(&mut self, key: &str, value: &str, source: &str) {
        // Leaks one short name per key, once per process.
        self.properties.add(key, value, EntryLocation::Environment(source.to_owned().leak()));
    }

    /// Sets a key unless it has a value.
    pub fn set_default(&mut self, key: &str, value: &str, source: &str) {
        if self.get(key).is_none() {
            self.set(key, value, source);
        }
    }

    /// Sets a key to the unescaped value of a variable.
    pub fn set_unescaped(&mut self, key: &str, variable: &Variable) -> Result {
        if variable.loses_backslash() {
            self.warnings.push(format!(
                "{}: a single backslash is an escape character, as in a properties file; write \\\\ for a backslash",
                variable.name
            ));
        }
        self.set(key, &variable.unescaped()?, &variable.name);
        Ok(())
    }
}
