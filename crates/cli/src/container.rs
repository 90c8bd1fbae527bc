//! `kastle container`: runs a node that environment variables configure.
//!
//! Accepts the variables of the `apache/kafka` and `bitnami/kafka` images. They override a mounted
//! `server.properties`. Without either, the result is a single node that advertises `localhost:9092`.
//!
//! Invariants: a security variable takes effect or stops the start, and no message contains the value of a
//! variable that may be a secret.

mod advertised_file;
mod apache;
mod bitnami;
mod defaults;
mod health;
mod keys;
mod listeners;
mod setup;
mod storage;
mod variables;

use std::path::Path;
use std::time::Duration;

use clap::Subcommand;
use config::{ClientAuth, NodeConfig, Properties};
use rustix::fs::Mode;

use tools::config_file;
use tools::failure::{CommandResult, Failure};

use self::setup::Setup;
use self::storage::Bootstrap;
use self::variables::Variables;
use crate::{run, start};

/// The action that error messages name.
const ACTION: &str = "run the container's node";
/// Mount points of `server.properties`: Kastle's, and that of the `apache/kafka` image.
const CONFIG_FILES: [&str; 2] = ["/etc/kastle/server.properties", "/mnt/shared/config/server.properties"];

#[derive(Subcommand)]
pub enum Command {
    /// Format empty log directories and run the node.
    Start,
    /// Check that the node is serving; for container health checks.
    Health,
}

pub fn run(command: &Command) -> CommandResult {
    let timeout = if matches!(command, Command::Start) { advertised_file::TIMEOUT } else { Duration::ZERO };
    let variables = Variables::new(std::env::vars_os().chain(advertised_file::read(timeout)?))?;
    let (mut config, bootstrap) = configure(Path::new("/"), variables)?;
    match command {
        Command::Health => health::run(&config),
        Command::Start => {
            // A volume is often a directory on a shared host. The systemd unit has the same umask.
            let inherited = rustix::process::umask(Mode::RWXO);
            rustix::process::umask(inherited | Mode::RWXO);
            let warnings = storage::prepare(&config, &bootstrap)?;
            config.warnings.extend(warnings);
            run::run(config, |node| in_log_format(start::ready_line(node)))
        }
    }
}

/// A container's log merges stdout and stderr, so with JSON logs a line on stdout must be JSON too.
fn in_log_format(line: String) -> String {
    match std::env::var("KASTLE_LOG_FORMAT").as_deref() {
        Ok("json") => serde_json::json!({"level": "INFO", "message": line}).to_string(),
        _ => line,
    }
}

/// Builds the node's configuration. The images' well-known paths are resolved against `root`.
fn configure(root: &Path, variables: Variables) -> CommandResult<(NodeConfig, Bootstrap)> {
    let mut setup = Setup::new(root, variables);
    let bitnami = bitnami::Inputs::take(&mut setup)?;
    let apache = apache::Inputs::take(&mut setup.variables);
    let mut bootstrap = Bootstrap::take(&mut setup.variables)?;

    let file = CONFIG_FILES.iter().map(|path| setup.path(path)).find(|path| path.exists());
    setup.properties = match file.or_else(|| bitnami.find("server.properties")) {
        Some(file) => config_file::read(&file, ACTION)?,
        None => Properties::from_overrides("environment", &config::Overrides::default()),
    };
    keys::apply(&mut setup)?;
    defaults::apply(&mut setup, &bootstrap);
    apache.apply(&mut setup)?;
    bitnami.apply(&mut setup, &mut bootstrap)?;

    let mut config = config_file::from_properties(&setup.properties, ACTION)
        .map_err(|failure| bitnami::explain_missing_users(failure, &setup))?;
    if defaults::publish_http_listener(&mut setup, &config) {
        config = config_file::from_properties(&setup.properties, ACTION)?;
        // Containers on the host's network share the port, so all but the first must fall back to a free one.
        config.http.iter_mut().for_each(|http| http.is_explicit = false);
    }
    check_truststores(&config)?;
    defaults::advertise_voter_host(&mut config, &bootstrap);
    config.warnings.extend(setup.warnings);
    Ok((config, bootstrap))
}

/// Without a truststore, the image's public CAs would be trusted to issue client certificates.
fn check_truststores(config: &NodeConfig) -> CommandResult {
    for (name, protection) in &config.security.listeners {
        let Some(tls) = &protection.tls else { continue };
        if tls.client_auth != ClientAuth::None && tls.truststore.is_none() {
            return Err(invalid(format!(
                "listener {name} checks client certificates but has no truststore; set KAFKA_SSL_TRUSTSTORE_LOCATION, \
                 or turn client authentication off (KAFKA_SSL_CLIENT_AUTH or KAFKA_TLS_CLIENT_AUTH=none)"
            )));
        }
    }
    Ok(())
}

/// An error in the container's settings.
fn invalid(cause: impl std::fmt::Display) -> Failure {
    Failure::usage(format!("cannot {ACTION}: {cause}"))
}

/// The error for a security variable that would have no effect.
fn no_listener_uses(variable: &str, protocol: &str) -> Failure {
    invalid(format!(
        "{variable} is set, but no listener that it applies to uses {protocol}; change the listener's protocol in \
         KAFKA_LISTENER_SECURITY_PROTOCOL_MAP, or remove the variable"
    ))
}

#[cfg(test)]
mod tests;
