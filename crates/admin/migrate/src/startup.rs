//! Runs the startup checks of `kastle start` on the files that a migration would write, while Kafka can still serve.
//!
//! Whatever would refuse the start blocks the migration. A node is on this machine if its directories are. For any other
//! node, the files and variables of its machine are reported as not checked; `adopt` checks them there.

mod permissions;
mod ports;

use std::path::PathBuf;
use std::sync::Arc;

use config::{DynamicConfigs, NodeConfig, Overrides, Problem, Properties, TlsConfig};
use disk::RealDisk;
use kerberos::KerberosError;
use log::LocalHost;
use metadata::{ConfigResource, Image};
use model::NodeId;
use net::{Network, TcpNetwork};
use node_setup::config_file;
use node_setup::resources::{self, ResourceError};
use tls::TlsError;

use self::ports::PortCheck;
use crate::{ClusterImport, Finding, KafkaNode, LISTENER_KEYS, PropertyChange};

const JAAS_ADVICE: &str = "if Kafka gets a JAAS file from KAFKA_OPTS, set that variable for this command and for Kastle, \
                           or name the file with java.security.auth.login.config";

/// Whether Kafka may still hold its ports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KafkaState {
    MayRun,
    Stopped,
}

/// A node's ID, its file under Kafka, and the changes to that file.
pub type PlannedNode<'a> = (NodeId, &'a KafkaNode, &'a [PropertyChange]);

/// Pairs each node with the changes to its file.
pub fn planned<'a>(
    nodes: &'a [(NodeId, KafkaNode)],
    import: Option<&'a ClusterImport>,
) -> Vec<PlannedNode<'a>> {
    let changes =
        |id: &NodeId| import.and_then(|import| import.changes.get(id)).map_or(&[][..], Vec::as_slice);
    nodes.iter().map(|(id, node)| (*id, node, changes(id))).collect()
}

/// Checks one node. `image` has its dynamic configs. Must be called outside a runtime.
#[cfg(test)]
pub fn check_node(
    id: NodeId,
    old: &KafkaNode,
    changes: &[PropertyChange],
    image: Option<&Image>,
    state: KafkaState,
) -> Vec<Finding> {
    check_nodes(&[(id, old, changes)], image, state)
}

/// Checks several nodes, including the ports that those on this machine would compete for.
pub fn check_nodes(nodes: &[PlannedNode<'_>], image: Option<&Image>, state: KafkaState) -> Vec<Finding> {
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            let description = format!("cannot start the runtime for the startup checks: {error}");
            return vec![Finding::blocker("this machine", description, "check the limit on open files")];
        }
    };
    runtime.block_on(async {
        let (mut findings, mut ports) = (Vec::new(), PortCheck::new(state));
        for &(id, old, changes) in nodes {
            let is_local = crate::stored_id(&RealDisk, old) == Some(id);
            let mut check = StartupCheck { id, old, is_local, findings: Vec::new(), unchecked: Vec::new() };
            if let Some(config) = check.load(changes) {
                check.warnings(&config);
                let is_usable = check.resources(&config, None);
                if let Some(image) = image {
                    check.dynamic_configs(&config, image, is_usable);
                    check.broker_connections(&config, image);
                }
                if is_local {
                    findings.extend(ports.check(old, &config).await);
                    findings.extend(permissions::check(id, old, &store_files(&config)));
                }
            }
            findings.extend(check.finish());
        }
        findings
    })
}

/// The check of one node.
struct StartupCheck<'a> {
    id: NodeId,
    old: &'a KafkaNode,
    is_local: bool,
    findings: Vec<Finding>,
    /// The checks that are possible only on the node's own machine.
    unchecked: Vec<String>,
}

impl StartupCheck<'_> {
    /// Loads the new file.
    fn load(&mut self, changes: &[PropertyChange]) -> Option<NodeConfig> {
        let name = self.old.new_file().display().to_string();
        let mut file = match Properties::parse(&name, &self.old.with_changes(changes).bytes) {
            Ok(file) => file,
            Err(error) => {
                self.refuse(error, "");
                return None;
            }
        };
        let mut problems: Vec<Problem> =
            config::settle_directories(&mut file, std::path::Path::exists).err().into_iter().collect();
        problems.extend(config::resolve(&mut file, &LocalHost));
        let unresolved: Vec<String> = problems.iter().map(|problem| problem.key.clone()).collect();
        let has_jaas_file = file.jaas_file().is_some_and(|jaas| jaas.section("KafkaServer").is_ok());
        let validated = config_file::validate(file.clone());
        let invalid = validated.as_ref().err().into_iter().flatten();
        problems.extend(invalid.filter(|problem| !unresolved.contains(&problem.key)).cloned());
        for mut problem in problems {
            // The line numbers are those of a file that does not exist yet.
            problem.location = self.old.file.display().to_string();
            let needs_jaas_file =
                problem.key.ends_with("sasl.jaas.config") && file.get(&problem.key).is_none();
            let needs_machine = needs_jaas_file
                || (unresolved.contains(&problem.key) && config::has_builtin_providers(&file, &problem.key));
            match needs_machine && !self.is_local {
                true => self.unchecked.push(problem.key),
                false => {
                    self.refuse(problem, if needs_jaas_file && !has_jaas_file { JAAS_ADVICE } else { "" })
                }
            }
        }
        validated.ok().filter(|_| unresolved.is_empty())
    }

    /// Repeats what the node would log at its start.
    fn warnings(&mut self, config: &NodeConfig) {
        // Vendor keys have their own findings, and the line numbers are those of a file that does not exist yet.
        let new_file = format!("{}:", self.old.new_file().display());
        for warning in config.warnings.iter().filter(|warning| !warning.contains("unknown key confluent.")) {
            let located = warning.strip_prefix(&new_file).and_then(|rest| rest.split_once(": "));
            let warning = located.map_or(warning.as_str(), |(_, text)| text);
            let is_about_access =
                warning.starts_with("super.users does not") || warning.starts_with("GSSAPI");
            self.findings.push(match is_about_access {
                true => Finding::warning(self.subject(), warning, ""),
                false => Finding::info(self.subject(), warning),
            });
        }
        let has_sasl = config.security.listeners.values().any(|listener| listener.sasl.is_some());
        if has_sasl && config.jaas_file.is_some() && self.old.value(config::JAAS_FILE).is_none() {
            let description = "its JAAS file comes from KAFKA_OPTS, so start Kastle with the same variable";
            self.findings.push(Finding::info(self.subject(), description));
        }
    }

    /// Opens the key stores, keytabs and endpoints of `config`, and returns whether all are usable. `origin` names the
    /// dynamic configs that `config` includes.
    fn resources(&mut self, config: &NodeConfig, origin: Option<&str>) -> bool {
        let network: Arc<dyn Network> = Arc::new(TcpNetwork);
        let errors = resources::check(config, &network, Arc::new(RealDisk)).into_iter();
        let mut errors: Vec<(bool, String)> =
            errors.map(|error| (needs_machine(&error), error.to_string())).collect();
        let [http, registry] = [&config.http, &config.schema_registry.listener]
            .map(|listener| tls::Server::open(listener.as_ref()?.tls.as_ref()?).err());
        let otlp = config
            .telemetry
            .as_ref()
            .and_then(|otlp| resources::otlp_endpoint(otlp, "metrics", network).err());
        for (key, error) in
            [("http.listener", http), (config::REGISTRY_LISTENER, registry), ("otlp.endpoint", otlp)]
        {
            errors
                .extend(error.map(|error| (matches!(error, TlsError::Store(_)), format!("{key}: {error}"))));
        }
        errors.dedup();
        let is_usable = errors.is_empty();
        for (needs_machine, error) in errors {
            match origin {
                _ if needs_machine && !self.is_local => self.unchecked.push(format!("({error})")),
                None => self.refuse(error, ""),
                Some(origin) => {
                    let description = format!("Kastle cannot apply {origin}: {error}");
                    self.findings.push(Finding::blocker(
                        self.subject(),
                        description,
                        "correct or delete them",
                    ));
                }
            }
        }
        is_usable
    }

    /// Applies the node's dynamic configs as it would after its start. `is_usable` is the result for the file alone.
    fn dynamic_configs(&mut self, config: &NodeConfig, image: &Image, is_usable: bool) {
        let stored = |resource| image.configs(&resource).cloned().unwrap_or_default();
        let (cluster, mut broker): (Overrides, Overrides) =
            (stored(ConfigResource::all_brokers()), stored(ConfigResource::broker(self.id)));
        for key in LISTENER_KEYS {
            if self.old.is_zookeeper_mode() && broker.remove(key).is_some() {
                let description = format!(
                    "its dynamic {key} is copied to the new file, and a KRaft node may log it as invalid"
                );
                self.findings.push(Finding::warning(
                    self.subject(),
                    description,
                    "delete the dynamic config after finalizing",
                ));
            }
        }
        let (applied, skipped) =
            config.with_dynamic_configs(DynamicConfigs { cluster: &cluster, broker: &broker });
        let is_security =
            |key: &str| key.contains("ssl.") || key.contains("sasl.") || key.contains("principal.");
        for Problem { key, cause, .. } in skipped {
            let description =
                format!("Kastle cannot apply the dynamic config {key}: {}", cause.trim_end_matches('.'));
            let finding = if is_security(&key) { Finding::blocker } else { Finding::warning };
            self.findings.push(finding(self.subject(), description, "correct or delete it"));
        }
        const MOVE: &str = "copy the broker's dynamic security configs to its file";
        for reason in config.unsupported_security_changes(config, &applied) {
            self.findings.push(Finding::blocker(self.subject(), format!("dynamic configs: {reason}"), MOVE));
        }
        if applied.security == config.security {
            return;
        }
        if is_usable {
            self.resources(&applied, Some("its dynamic configs"));
        }
        if self.old.is_zookeeper_mode()
            && (!is_usable || applied.security.to_brokers != config.security.to_brokers)
        {
            let description = "it has dynamic security configs, but Kastle opens its listeners and connects to the \
                               controllers with the settings of the file";
            self.findings.push(Finding::warning(self.subject(), description, MOVE));
        }
    }

    /// Warns about a dedicated controller that lacks the settings to connect to brokers, which Kafka's never does.
    fn broker_connections(&mut self, config: &NodeConfig, image: &Image) {
        let protocol = config.security.to_brokers.protocol() as i16;
        let mut listeners = image
            .brokers()
            .filter_map(|it| it.listener(&config.inter_broker_listener).or(it.listeners.first()));
        if !config.roles.is_broker() && listeners.any(|it| it.security_protocol != protocol) {
            self.findings.push(Finding::warning(
                self.subject(),
                "this controller cannot connect to the brokers, so its unclean elections cannot choose the longest log",
                "copy inter.broker.listener.name, and that listener's protocol, TLS and SASL settings, from a broker's file",
            ));
        }
    }

    fn refuse(&mut self, cause: impl std::fmt::Display, remedy: &str) {
        self.findings.push(refusal(self.id, cause, remedy));
    }

    fn subject(&self) -> String {
        format!("node {}", self.id)
    }

    fn finish(mut self) -> Vec<Finding> {
        if !self.is_local {
            let all: Vec<String> =
                ["directories", "ports"].map(str::to_owned).into_iter().chain(self.unchecked).collect();
            let description = format!(
                "its directories are not on this machine, so `kastle migrate adopt` checks it on its own; not checked \
                 here: {}",
                all.join(", ")
            );
            self.findings.push(Finding::info(format!("node {}", self.id), description));
        }
        self.findings
    }
}

fn refusal(id: NodeId, cause: impl std::fmt::Display, remedy: &str) -> Finding {
    Finding::blocker(format!("node {id}"), format!("Kastle will not start: {cause}"), remedy)
}

/// Whether an error depends on the files, libraries or variables of the machine.
fn needs_machine(error: &ResourceError) -> bool {
    match error {
        ResourceError::Tls { source, .. } | ResourceError::OutgoingTls { source } => {
            matches!(source, TlsError::Store(_) | TlsError::Unusable(_))
        }
        ResourceError::Kerberos { source, .. } | ResourceError::OutgoingKerberos(source) => {
            matches!(source, KerberosError::NoLibrary(_) | KerberosError::Keytab { .. })
        }
        _ => true,
    }
}

/// Returns the key stores and truststores of the listeners.
fn store_files(config: &NodeConfig) -> Vec<PathBuf> {
    let tls = config.security.listeners.values().filter_map(|listener| listener.tls.as_ref());
    let stores = tls.flat_map(|TlsConfig { keystore, truststore, .. }| keystore.iter().chain(truststore));
    let mut files: Vec<PathBuf> = stores.filter_map(|store| store.location.clone()).collect();
    files.sort();
    files.dedup();
    files
}

#[cfg(test)]
mod tests;
