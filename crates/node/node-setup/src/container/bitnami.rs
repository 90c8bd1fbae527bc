//! The variables and mount points of the `bitnami/kafka` image, other than `KAFKA_CFG_*`.
//!
//! That image has default passwords. Kastle has none, and names the variable that is missing.

mod sasl;
mod tls;

use std::path::PathBuf;

use config::EntryLocation;
use config::JAAS_FILE;

use super::setup::Setup;
use super::storage::Bootstrap;
use super::variables::Variable;
use super::{invalid, listeners};
use crate::error::{Error, Result};

const CONFIG_DIR: &str = "/opt/bitnami/kafka/config";
const MOUNTED_CONFIG_DIR: &str = "/bitnami/kafka/config";
const INIT_SCRIPTS_DIR: &str = "/docker-entrypoint-initdb.d";
/// Variables that Kastle cannot honor, each with its replacement. Ignoring a command would give every node ID 1.
const UNSUPPORTED: [(&str, &str); 5] = [
    ("KAFKA_NODE_ID_COMMAND", "KAFKA_CFG_NODE_ID"),
    ("KAFKA_BROKER_ID_COMMAND", "KAFKA_CFG_NODE_ID"),
    ("BROKER_ID_COMMAND", "KAFKA_CFG_NODE_ID"),
    ("KAFKA_CONTROLLER_QUORUM_VOTERS_COMMAND", "KAFKA_CFG_CONTROLLER_QUORUM_VOTERS"),
    ("KAFKA_OPTS_FILE", "KAFKA_OPTS"),
];
/// Deprecated names, each with the current one.
const ALIASES: [(&str, &str); 5] = [
    ("KAFKA_BROKER_USER", "KAFKA_CLIENT_USERS"),
    ("KAFKA_BROKER_PASSWORD", "KAFKA_CLIENT_PASSWORDS"),
    ("KAFKA_LOGS_DIRS", "KAFKA_CFG_LOG_DIRS"),
    ("KAFKA_SEGMENT_BYTES", "KAFKA_CFG_LOG_SEGMENT_BYTES"),
    ("KAFKA_MAX_MESSAGE_BYTES", "KAFKA_CFG_MESSAGE_MAX_BYTES"),
];

/// The variables that are set.
pub struct Inputs {
    dirs: ConfigDirs,
    /// `ALLOW_PLAINTEXT_LISTENER`.
    allow_plaintext: Option<Variable>,
    tls: tls::Inputs,
    sasl: sasl::Inputs,
}

/// The directories with mounted files. The image copies the first over the second.
struct ConfigDirs([PathBuf; 2]);

impl ConfigDirs {
    fn find(&self, name: &str) -> Option<PathBuf> {
        self.0.iter().map(|dir| dir.join(name)).find(|path| path.exists())
    }
}

impl Inputs {
    pub fn take(setup: &mut Setup) -> Result<Self> {
        let variables = &mut setup.variables;
        if let Some((name, replacement)) = UNSUPPORTED.iter().find(|(name, _)| variables.take(name).is_some())
        {
            return Err(invalid(format!("{name} is not supported; set {replacement} instead")));
        }
        for (deprecated, current) in ALIASES {
            if let Some(variable) = variables.take(deprecated) {
                variables.insert(current, variable.value);
            }
        }
        let mounted = variables.take_or_read("KAFKA_MOUNTED_CONF_DIR")?;
        let allow_plaintext = variables.take("ALLOW_PLAINTEXT_LISTENER");
        let (tls, sasl) = (tls::Inputs::take(variables)?, sasl::Inputs::take(variables)?);
        let mounted = mounted.as_ref().map_or(MOUNTED_CONFIG_DIR, |dir| &dir.value);
        Ok(Self {
            dirs: ConfigDirs([mounted, CONFIG_DIR].map(|dir| setup.path(dir))),
            allow_plaintext,
            tls,
            sasl,
        })
    }

    /// Finds a mounted file.
    pub fn find(&self, name: &str) -> Option<PathBuf> {
        self.dirs.find(name)
    }

    pub fn apply(self, setup: &mut Setup, bootstrap: &mut Bootstrap) -> Result {
        let listeners = listeners::in_use(setup);
        if let Some(allow) = &self.allow_plaintext
            && !allow.flag()?
            && !listeners.iter().any(|listener| listener.has_tls || listener.has_sasl)
        {
            return Err(invalid(
                "ALLOW_PLAINTEXT_LISTENER forbids plaintext, but no listener uses TLS or SASL; secure a listener, \
                 or set it to yes",
            ));
        }
        if std::fs::read_dir(setup.path(INIT_SCRIPTS_DIR)).is_ok_and(|mut scripts| scripts.next().is_some()) {
            setup
                .warnings
                .push(format!("the scripts in {INIT_SCRIPTS_DIR} are not run: the image has no shell"));
        }
        self.redirect_locations(setup);
        let jaas_file = self.find("kafka_jaas.conf").filter(|_| listeners.iter().any(|it| it.has_sasl));
        if let Some(file) = &jaas_file {
            setup.set_default(JAAS_FILE, &file.to_string_lossy(), "the mounted kafka_jaas.conf");
        }
        self.tls.apply(setup, &listeners, &self.dirs)?;
        self.sasl.apply(setup, &listeners, jaas_file.is_some(), bootstrap)
    }

    /// Points paths in the image's config directory to the mounted files, which Kastle does not copy.
    fn redirect_locations(&self, setup: &mut Setup) {
        let redirect = |entry: &config::Entry| {
            let name = entry.value.trim().strip_prefix(CONFIG_DIR)?.strip_prefix('/')?;
            Some((entry.key.clone(), self.find(name)?, entry.location.to_string()))
        };
        let locations = setup.properties.iter().filter(|entry| entry.key.ends_with(".location"));
        for (key, path, source) in locations.filter_map(redirect).collect::<Vec<_>>() {
            setup.set(&key, &path.to_string_lossy(), &source);
        }
    }
}

/// Adds advice to an error about a JAAS entry, for a setup that relied on the image's default users.
pub fn explain_missing_users(error: Error, setup: &Setup) -> Error {
    let is_bitnami = setup.properties.iter().any(
        |entry| matches!(entry.location, EntryLocation::Environment(name) if name.starts_with("KAFKA_CFG_")),
    );
    match &error {
        Error::Config { problems, .. }
            if is_bitnami && problems.iter().any(|it| it.key.ends_with("sasl.jaas.config")) =>
        {
            Error::Invalid(format!(
                "{error}\nBitnami's default users do not exist. To define users, set KAFKA_CLIENT_USERS and \
                 KAFKA_CLIENT_PASSWORDS, and for the nodes KAFKA_INTER_BROKER_PASSWORD and KAFKA_CONTROLLER_PASSWORD."
            ))
        }
        _ => error,
    }
}
