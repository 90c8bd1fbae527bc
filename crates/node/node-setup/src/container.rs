//! Configures a node from the environment variables of a container.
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
mod keys;
mod listeners;
mod setup;
mod storage;
mod variables;

use std::path::Path;
use std::time::Duration;

use config::{ClientAuth, NodeConfig, Properties};

use self::setup::Setup;
pub use self::storage::{Bootstrap, prepare};
use self::variables::Variables;
use crate::config_file;
use crate::error::{Error, Result};

/// The action that error messages name.
const ACTION: &str = "run the container's node";
/// Mount points of `server.properties`: Kastle's, and that of the `apache/kafka` image.
const CONFIG_FILES: [&str; 2] = ["/etc/kastle/server.properties", "/mnt/shared/config/server.properties"];

/// Builds the configuration from this process's environment. With `is_starting`, it waits for a file with the
/// advertised listeners.
pub fn load(is_starting: bool) -> Result<(NodeConfig, Bootstrap)> {
    let timeout = if is_starting { advertised_file::TIMEOUT } else { Duration::ZERO };
    configure(Path::new("/"), Variables::new(std::env::vars_os().chain(advertised_file::read(timeout)?))?)
}

/// Builds the node's configuration. The images' well-known paths are resolved against `root`.
fn configure(root: &Path, variables: Variables) -> Result<(NodeConfig, Bootstrap)> {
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
        .map_err(|error| bitnami::explain_missing_users(error, &setup))?;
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
fn check_truststores(config: &NodeConfig) -> Result {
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
fn invalid(cause: impl std::fmt::Display) -> Error {
    Error::Invalid(format!("cannot {ACTION}: {cause}"))
}

/// The error for a security variable that would have no effect.
fn no_listener_uses(variable: &str, protocol: &str) -> Error {
    invalid(format!(
        "{variable} is set, but no listener that it applies to uses {protocol}; change the listener's protocol in \
         KAFKA_LISTENER_SECURITY_PROTOCOL_MAP, or remove the variable"
    ))
}

#[cfg(test)]
mod tests;
