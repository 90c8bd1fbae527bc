//! The container's environment variables.
//!
//! The modules that handle an image's own variables remove them. The remaining `KAFKA_*` variables are config keys.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::Path;

use config::Properties;

use super::invalid;
use crate::error::Result;

/// Prefixes of the variables that configure the node.
const PREFIXES: [&str; 5] =
    ["KAFKA_", "KASTLE_", "CLUSTER_ID", "ALLOW_PLAINTEXT_LISTENER", "BROKER_ID_COMMAND"];

/// One variable. It has no `Debug`, because the value may be a secret.
#[derive(Clone)]
pub struct Variable {
    pub name: String,
    pub value: String,
}

impl Variable {
    /// The value as Java reads it from a properties file, which is where both images write their variables.
    ///
    /// Line breaks without a backslash stay in the value. In a properties file they would cut it short.
    pub fn unescaped(&self) -> Result<String> {
        if !self.value.contains('\\') {
            return Ok(self.value.clone());
        }
        let mut line = String::from("key=");
        let mut is_escaped = false;
        for character in self.value.replace("\r\n", "\n").chars() {
            match character {
                '\n' if !is_escaped => line.push_str("\\n"),
                '\r' if !is_escaped => line.push_str("\\r"),
                _ => line.push(character),
            }
            is_escaped = character == '\\' && !is_escaped;
        }
        let parsed = Properties::parse(&self.name, line.as_bytes()).map_err(|_| {
            invalid(format!(
                "{} contains \\u without four hexadecimal digits; write \\\\ for a backslash",
                self.name
            ))
        })?;
        Ok(parsed.get("key").map(|entry| entry.value.clone()).unwrap_or_default())
    }

    /// Whether unescaping drops a backslash that was probably meant literally, as in the regular expression `\s`.
    pub fn loses_backslash(&self) -> bool {
        let mut characters = self.value.chars();
        while characters.any(|character| character == '\\') {
            if characters.next().is_some_and(|next| !"\\\n\rnu=: ".contains(next)) {
                return true;
            }
        }
        false
    }

    /// Parses a boolean in any spelling that Bitnami's image accepts.
    pub fn flag(&self) -> Result<bool> {
        match self.value.trim().to_lowercase().as_str() {
            "true" | "yes" | "1" => Ok(true),
            "false" | "no" | "0" => Ok(false),
            _ => Err(invalid(format!("{} must be true or false", self.name))),
        }
    }

    /// Replaces the value with the contents of a file, without trailing line breaks. The error omits the path:
    /// a common mistake is to set the password itself instead of the name of its file.
    pub fn read_from(self, path: &Path) -> Result<Self> {
        let text = std::fs::read_to_string(path).map_err(|error| {
            invalid(format!(
                "cannot read the file that {} names: {error}; mount it, and make it readable for user {}",
                self.name,
                rustix::process::geteuid().as_raw()
            ))
        })?;
        Ok(Self { value: text.trim_end_matches(['\n', '\r']).to_owned(), ..self })
    }
}

/// The variables that no module has handled yet.
pub struct Variables(BTreeMap<String, String>);

impl Variables {
    /// Selects the node's variables from the environment. Others may have any encoding.
    pub fn new(environment: impl Iterator<Item = (OsString, OsString)>) -> Result<Self> {
        let mut selected = BTreeMap::new();
        for (name, value) in environment {
            let name = name.to_string_lossy().into_owned();
            if !PREFIXES.iter().any(|prefix| name.starts_with(prefix)) {
                continue;
            }
            let value = value.into_string().map_err(|_| invalid(format!("{name} is not valid UTF-8")))?;
            if !is_service_link(&name, &value) {
                selected.insert(name, value);
            }
        }
        Ok(Self(selected))
    }

    /// Removes a variable. An empty one counts as unset, as in both images' scripts.
    pub fn take(&mut self, name: &str) -> Option<Variable> {
        let (name, value) = self.0.remove_entry(name)?;
        (!value.trim().is_empty()).then_some(Variable { name, value })
    }

    /// Like [`Self::take`], but `NAME_FILE` may name a file with the value, and takes precedence.
    pub fn take_or_read(&mut self, name: &str) -> Result<Option<Variable>> {
        let direct = self.take(name);
        let Some(file) = self.take(&format!("{name}_FILE")) else { return Ok(direct) };
        let path = file.value.clone();
        let read = file.read_from(Path::new(&path))?;
        if read.value.is_empty() {
            return Err(invalid(format!("the file that {} names is empty", read.name)));
        }
        Ok(Some(read))
    }

    /// Removes all variables with a prefix, including empty ones, in the order of their names.
    pub fn take_prefixed(&mut self, prefix: &str) -> Vec<Variable> {
        let taken = self.0.extract_if(.., |name, _| name.starts_with(prefix));
        taken.map(|(name, value)| Variable { name, value }).collect()
    }

    pub fn insert(&mut self, name: &str, value: String) {
        self.0.insert(name.to_owned(), value);
    }
}

/// Whether Kubernetes generated the variable for a service, such as `KAFKA_PORT=tcp://10.0.0.1:9092`.
fn is_service_link(name: &str, value: &str) -> bool {
    let is_port = name.ends_with("_PORT") && value.starts_with("tcp://");
    let is_port_detail = name.contains("_PORT_") && (name.ends_with("_TCP") || name.contains("_TCP_"));
    is_port || is_port_detail || name.ends_with("_SERVICE_HOST") || name.contains("_SERVICE_PORT")
}

#[cfg(test)]
mod tests {
    use super::Variable;

    fn check(value: &str, unescaped: &str, loses_backslash: bool) {
        let variable = Variable { name: "KAFKA_X".to_owned(), value: value.to_owned() };
        assert_eq!(variable.unescaped().expect("valid escapes"), unescaped, "{value:?}");
        assert_eq!(variable.loses_backslash(), loses_backslash, "{value:?}");
    }

    #[test]
    fn backslashes_are_escapes_as_in_a_properties_file() {
        check(r"^CN=[\\s]?(.*)$", r"^CN=[\s]?(.*)$", false);
        check(r"^CN=[\s]?(.*)$", "^CN=[s]?(.*)$", true);
        check("required \\\n    user_a=\"b\";\n", "required user_a=\"b\";\n", false);
        check("required \\\r\n    user_a=\"b\";", "required user_a=\"b\";", false);
        check("BEGIN\\n\\\nAAAA\\nEND", "BEGIN\nAAAA\nEND", false);
        check(r"caf\u00e9 é", "café é", false);
    }

    #[test]
    fn line_breaks_without_a_backslash_stay_in_the_value() {
        check("BEGIN\n# AAAA\nEND\n", "BEGIN\n# AAAA\nEND\n", false);
        check("a\\\\\nb=c", "a\\\nb=c", false);
    }
}
