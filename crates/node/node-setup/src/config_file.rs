//! Loads the properties files of nodes.

use std::path::Path;

use config::{NodeConfig, Problem, Properties};
use log::LocalHost;

use crate::error::{Error, Result};

/// Reads `file` with `overrides` (`KEY=VALUE`) on top. `action` completes "cannot ..." in errors.
pub fn load(file: &Path, overrides: &[String], action: &str) -> Result<NodeConfig> {
    let mut properties = read(file, action)?;
    for (number, text) in (1..).zip(overrides) {
        // The message does not quote the text, which may hold a password.
        let (key, value) = text.split_once('=').ok_or_else(|| {
            Error::Invalid(format!(
                "cannot {action}: --override number {number} has no '='; write --override KEY=VALUE"
            ))
        })?;
        properties.set(key.trim(), value);
    }
    from_properties(&properties, action)
}

/// Reads the entries of `file`.
pub fn read(file: &Path, action: &str) -> Result<Properties> {
    let display_path = file.display();
    let bytes = std::fs::read(file).map_err(|error| {
        Error::Invalid(format!(
            "cannot {action}: {display_path}: {error}; specify a readable properties file"
        ))
    })?;
    let mut properties = Properties::parse(&display_path.to_string(), &bytes)
        .map_err(|error| Error::Invalid(format!("cannot {action}: {error}")))?;
    config::settle_directories(&mut properties, Path::exists).map_err(|problem| {
        Error::Invalid(format!("cannot {action}: the configuration has a problem:\n  {problem}"))
    })?;
    Ok(properties)
}

/// Validates a node's properties, after resolving config providers and loading the JAAS file that they or `KAFKA_OPTS`
/// name.
pub fn from_properties(properties: &Properties, action: &str) -> Result<NodeConfig> {
    let properties = resolve_providers(properties.clone(), action)?;
    validate(properties).map_err(|problems| invalid_config(problems, action))
}

/// Validates a node's properties in this process's environment. Their config providers must have been resolved.
pub fn validate(mut properties: Properties) -> Result<NodeConfig, Vec<Problem>> {
    config::settle_telemetry(&mut properties, |variable| std::env::var(variable).ok());
    config::settle_remote(&mut properties, |variable| std::env::var(variable).ok());
    let mut config = NodeConfig::from_properties(&properties).map_err(|errors| errors.0)?;
    config.set_host_name(&host_name());
    Ok(config)
}

/// Replaces the placeholders of config providers, and loads the JAAS file.
pub fn resolve_providers(mut properties: Properties, action: &str) -> Result<Properties> {
    let problems = config::resolve(&mut properties, &LocalHost);
    if problems.is_empty() { Ok(properties) } else { Err(invalid_config(problems, action)) }
}

fn invalid_config(problems: Vec<Problem>, action: &str) -> Error {
    Error::Config { action: action.to_owned(), problems }
}

/// Returns the host name of this machine.
pub fn host_name() -> String {
    let name = rustix::system::uname();
    let name = name.nodename().to_string_lossy();
    if name.is_empty() { "localhost".to_owned() } else { name.into_owned() }
}
