//! A node's `server.properties`.

use std::collections::BTreeMap;

use config::REGISTRY_LISTENER;

use super::addresses::{Advertised, join, open_listeners};
use super::inputs::{Cluster, Node};
use super::tls::{self, CLUSTER_CA_FILE, NODE_FILE, TLS_DIR};
use crate::cluster::{Authentication, KastleSpec, Listener, Pool, SchemaRegistry};
use crate::config_keys::{
    INTERNAL_TOPICS, MIN_ISR, default_min_isr, default_replication_factor, dynamic_config, static_config,
};
use crate::names::{self, CONTROLLER_PORT, HTTP_PORT, REPLICATION_PORT};

/// The directory below which the volumes are mounted.
pub(crate) const DATA_DIR: &str = "/var/lib/kastle";
/// The directory of tiered storage on a shared volume.
pub(super) const REMOTE_DIR: &str = "/var/lib/kastle/remote";
/// The variable with the IP address of the Kubernetes node.
pub(super) const HOST_IP_VARIABLE: &str = "KASTLE_HOST_IP";
/// The variable with the password for the metrics.
pub(super) const HTTP_PASSWORD_VARIABLE: &str = "KASTLE_HTTP_PASSWORD";

const PROVIDERS: [(&str, &str); 3] =
    [("env", "EnvVarConfigProvider"), ("file", "FileConfigProvider"), ("dir", "DirectoryConfigProvider")];
/// Off unless `spec.config` turns them on, because every pod can reach the console.
const CONSOLE_CAPABILITIES: [&str; 2] = ["console.records.enable", "console.changes.enable"];

/// The entries of the file while it is built.
#[derive(Default)]
struct Entries(BTreeMap<String, String>);

/// Returns the entries of a node's file.
pub(crate) fn node_properties(cluster: &Cluster<'_>, node: &Node<'_>) -> BTreeMap<String, String> {
    let spec = cluster.spec();
    let mut entries = Entries::default();
    entries.add_replication_defaults(spec);
    for key in CONSOLE_CAPABILITIES {
        entries.set(key, false);
    }
    entries.0.extend(static_config(spec));
    entries.set("node.id", node.id);
    entries.set("process.roles", roles(node.pool));
    entries.set("controller.quorum.bootstrap.servers", cluster.controller_addresses());
    // The root of a volume may have `lost+found`, and its mode belongs to the storage driver.
    let dirs = (0..node.pool.storage.volumes).map(|volume| format!("{}/log", volume_dir(volume)));
    entries.set("log.dirs", dirs.collect::<Vec<_>>().join(","));
    entries.add_listeners(cluster, node);
    entries.set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
    entries.set("super.users", super_users(spec).join(";"));
    entries.set("http.listener", format!(":{HTTP_PORT}"));
    if spec.monitoring.authentication {
        entries.set(
            "http.listener.users",
            format!("{}:${{env:{HTTP_PASSWORD_VARIABLE}}}", names::MONITORING_USER),
        );
    }
    if let Some(tiered) = &spec.tiered_storage {
        entries.set("remote.log.storage.system.enable", true);
        if node.pool.is_broker() {
            entries.set("remote.log.storage.location", tiered.location.as_deref().unwrap_or(REMOTE_DIR));
        }
    }
    if let Some(registry) = spec.registry_of(node.pool) {
        entries.add_registry(registry);
    }
    entries.add_providers();
    entries.0
}

/// Returns the client configuration with which the tools in a pod connect to the listeners between nodes.
pub(super) fn admin_properties() -> BTreeMap<String, String> {
    let mut entries = Entries::default();
    entries.set("security.protocol", "SSL");
    entries.add_stores();
    entries.0
}

/// Formats entries as a properties file.
pub(super) fn to_text(entries: &BTreeMap<String, String>) -> String {
    // These characters need no escape inside a value, and people read the file in the pod's description.
    let escape = |value: &str| {
        let needs_escape = |character: char| character == '\\' || character.is_control();
        if value.contains(needs_escape) { config::escape_value(value) } else { value.to_owned() }
    };
    entries.iter().map(|(key, value)| format!("{key}={}\n", escape(value))).collect()
}

/// Returns the mount point of a volume.
pub(super) fn volume_dir(volume: u32) -> String {
    format!("{DATA_DIR}/data-{volume}")
}

/// Returns `process.roles`.
pub(super) fn roles(pool: &Pool) -> &'static str {
    match (pool.is_broker(), pool.is_controller()) {
        (true, true) => "broker,controller",
        (true, false) => "broker",
        (false, _) => "controller",
    }
}

/// Returns the principals that bypass the ACLs.
pub(super) fn super_users(spec: &KastleSpec) -> Vec<String> {
    let mut users = vec![format!("User:{}", names::INTERNAL_USER)];
    let has_anonymous = spec.listeners.iter().any(|listener| listener.authentication == Authentication::None);
    if has_anonymous && spec.authorization.allow_anonymous {
        users.push("User:ANONYMOUS".to_owned());
    }
    users.extend(spec.authorization.super_users.iter().cloned());
    users
}

impl Entries {
    fn set(&mut self, key: &str, value: impl ToString) {
        self.0.insert(key.to_owned(), value.to_string());
    }

    fn set_for(&mut self, listener: &str, key: &str, value: impl ToString) {
        self.set(&format!("listener.name.{listener}.{key}"), value);
    }

    fn add_replication_defaults(&mut self, spec: &KastleSpec) {
        self.set("default.replication.factor", default_replication_factor(spec));
        for (_, factor, min_isr) in INTERNAL_TOPICS {
            self.set(factor, default_replication_factor(spec));
            min_isr.into_iter().for_each(|key| self.set(key, default_min_isr(spec)));
        }
        // The first controller stores this value, so it holds before the operator sets the dynamic configs.
        self.0.extend(dynamic_config(spec).remove_entry(MIN_ISR));
    }

    fn add_listeners(&mut self, cluster: &Cluster<'_>, node: &Node<'_>) {
        let own = |port: u16| join(&cluster.host(node.id), port.into());
        // Each with its name, protocol, port and advertised address.
        let mut open = Vec::new();
        if node.pool.is_controller() {
            open.push(("CONTROLLER".to_owned(), "SSL", CONTROLLER_PORT, own(CONTROLLER_PORT)));
            self.add_internal_listener("controller");
        }
        if node.pool.is_broker() {
            open.push(("REPLICATION".to_owned(), "SSL", REPLICATION_PORT, own(REPLICATION_PORT)));
            self.add_internal_listener("replication");
            if cluster.spec().listeners.iter().all(|it| it.authentication == Authentication::None)
                && !open_listeners(cluster, node).is_empty()
            {
                self.set("console.login.ignored.listeners", "REPLICATION");
            }
            self.set("inter.broker.listener.name", "REPLICATION");
        }
        for (listener, Advertised { host, port }) in open_listeners(cluster, node) {
            // The placeholder has a colon, so it gets the brackets that an IPv6 address needs.
            let host = host.unwrap_or_else(|| format!("${{env:{HOST_IP_VARIABLE}}}"));
            open.push((listener.name.to_uppercase(), listener.protocol(), listener.port, join(&host, port)));
            self.add_client_listener(listener);
        }
        let bound: Vec<String> = open.iter().map(|(name, _, port, _)| format!("{name}://:{port}")).collect();
        let advertised: Vec<String> =
            open.iter().map(|(name, .., address)| format!("{name}://{address}")).collect();
        let mut protocols: Vec<String> =
            open.iter().map(|(name, protocol, ..)| format!("{name}:{protocol}")).collect();
        if !node.pool.is_controller() {
            protocols.push("CONTROLLER:SSL".to_owned());
        }
        self.set("listeners", bound.join(","));
        self.set("advertised.listeners", advertised.join(","));
        self.set("listener.security.protocol.map", protocols.join(","));
        self.set("controller.listener.names", "CONTROLLER");
        self.add_stores();
    }

    fn add_stores(&mut self) {
        for (store, file) in [("keystore", NODE_FILE), ("truststore", CLUSTER_CA_FILE)] {
            self.set(&format!("ssl.{store}.location"), format!("{TLS_DIR}/{file}"));
        }
    }

    fn add_internal_listener(&mut self, name: &str) {
        self.set_for(name, "ssl.client.auth", "required");
        self.set_for(name, "ssl.principal.mapping.rules", format!("RULE:^.+$/{}/", names::INTERNAL_USER));
    }

    fn add_client_listener(&mut self, listener: &Listener) {
        let name = &listener.name;
        if let Some(file) = tls::keystore(listener) {
            self.set_for(name, "ssl.keystore.location", format!("{TLS_DIR}/{}", file.name));
        }
        if let Some(file) = tls::truststore(listener) {
            self.set_for(name, "ssl.truststore.location", format!("{TLS_DIR}/{}", file.name));
            self.set_for(name, "ssl.client.auth", "required");
            // A name with a colon stays a whole subject, so no certificate can get the nodes' principal.
            self.set_for(name, "ssl.principal.mapping.rules", "RULE:^CN=([^,:]+)$/$1/,DEFAULT");
        }
        if listener.authentication == Authentication::Scram {
            self.set_for(name, "sasl.enabled.mechanisms", "SCRAM-SHA-512");
            let module = "org.apache.kafka.common.security.scram.ScramLoginModule required;";
            self.set_for(name, "scram-sha-512.sasl.jaas.config", module);
        }
        if let Some(oauth) = &listener.oauth {
            self.set_for(name, "sasl.enabled.mechanisms", "OAUTHBEARER");
            self.set_for(name, "sasl.oauthbearer.jwks.endpoint.url", &oauth.jwks_url);
            self.set_for(name, "sasl.oauthbearer.expected.issuer", &oauth.issuer);
            self.set_for(name, "sasl.oauthbearer.expected.audience", &oauth.audience);
            if let Some(claim) = &oauth.user_name_claim {
                self.set_for(name, "sasl.oauthbearer.sub.claim.name", claim);
            }
            let trust = tls::issuer_ca(listener)
                .map(|file| format!(" ssl.truststore.location=\"{TLS_DIR}/{}\"", file.name))
                .unwrap_or_default();
            let module = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule";
            self.set_for(name, "oauthbearer.sasl.jaas.config", format!("{module} required{trust};"));
        }
    }

    fn add_registry(&mut self, registry: &SchemaRegistry) {
        self.set(REGISTRY_LISTENER, format!(":{}", registry.port));
        if registry.tls {
            let file =
                tls::registry_keystore(registry).map_or_else(|| NODE_FILE.to_owned(), |file| file.name);
            self.set(&format!("{REGISTRY_LISTENER}.ssl.keystore.location"), format!("{TLS_DIR}/{file}"));
        }
    }

    /// Lists the providers only if a value needs one, because early images reject the key.
    fn add_providers(&mut self) {
        if !self.0.values().any(|value| value.contains("${")) {
            return;
        }
        self.set("config.providers", PROVIDERS.map(|(name, _)| name).join(","));
        for (name, class) in PROVIDERS {
            let class = format!("org.apache.kafka.common.config.provider.{class}");
            self.set(&format!("config.providers.{name}.class"), class);
        }
    }
}
