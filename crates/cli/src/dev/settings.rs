//! Builds the nodes' configurations from the defaults for development and from `--set`.

use std::collections::BTreeSet;

use config::{EntryLocation, NodeConfig, Overrides, Properties, REGISTRY_LISTENER};
use node_setup::config_file;
use tools::failure::CommandResult;

use super::data_dir::DataDir;
use super::ports::NodeAddresses;
use super::{ACTION, usage_error};

const AUDIT_FILE: &str = "audit.log.file";
const REPLICATION_FACTORS: [&str; 4] = [
    "default.replication.factor",
    "offsets.topic.replication.factor",
    "transaction.state.log.replication.factor",
    "share.coordinator.state.topic.replication.factor",
];

/// Returns each node's configuration. With `uses_free_ports`, the console and the schema registry leave their default
/// ports to other nodes.
pub fn configure(
    settings: &[String],
    nodes: &[NodeAddresses],
    dir: &DataDir,
    uses_free_ports: bool,
) -> CommandResult<Vec<NodeConfig>> {
    let mut shared = defaults(nodes);
    if dir.has_unknown_settings() {
        shared.set("log.retention.hours", "-1");
        shared.set("offsets.retention.minutes", &i32::MAX.to_string());
    }
    for (number, text) in (1..).zip(settings) {
        // The message does not quote the text, which may hold a password.
        let (key, value) = text
            .split_once('=')
            .ok_or_else(|| usage_error(format!("--set number {number} has no '='; write --set KEY=VALUE")))?;
        check_setting(key.trim(), value, nodes.len())?;
        shared.add(key.trim(), value, EntryLocation::Environment("--set"));
    }
    let has_registry_address = shared.get(REGISTRY_LISTENER).is_some();
    if !has_registry_address {
        shared.set(REGISTRY_LISTENER, "127.0.0.1:8081");
    }
    let configure_node = |&NodeAddresses { id, client, controller }: &NodeAddresses| {
        let mut properties = shared.clone();
        properties.set("node.id", &id.to_string());
        properties.set("listeners", &format!("PLAINTEXT://{client},CONTROLLER://{controller}"));
        properties.set("advertised.listeners", &format!("PLAINTEXT://{client}"));
        properties.set("log.dirs", &dir.of_node(id).to_string_lossy());
        // The console's history takes the principal of each change from this file.
        if properties.get(AUDIT_FILE).is_none() {
            properties.set(AUDIT_FILE, &dir.of_node(id).join("audit.log").to_string_lossy());
        }
        let mut config = config_file::from_properties(&properties, ACTION)?;
        // A file may have keys for plugins, so it only gets a warning. Here, an unknown key is a typo.
        if let Some(warning) = config.warnings.iter().find(|warning| warning.contains(": unknown key")) {
            return Err(usage_error(warning));
        }
        let authorizer = config.security.authorizer.as_ref().filter(|_| nodes.len() > 1);
        if authorizer.is_some_and(|it| !it.super_users.iter().any(|user| user == "User:ANONYMOUS")) {
            return Err(usage_error(
                "the authorizer would deny the requests between nodes; add --set super.users=User:ANONYMOUS",
            ));
        }
        if let Some(registry) = config.schema_registry.listener.as_mut() {
            registry.is_explicit = has_registry_address;
        }
        for http in config.http.iter_mut().chain(&mut config.schema_registry.listener) {
            if id > 1 || (uses_free_ports && !http.is_explicit) {
                "127.0.0.1:0".clone_into(&mut http.address);
            }
        }
        Ok(config)
    };
    nodes.iter().map(configure_node).collect()
}

/// Returns the keys of `settings` that decide how long records and offsets are kept.
pub fn retention_keys(settings: &[String]) -> BTreeSet<String> {
    let keys = settings.iter().filter_map(|text| text.split_once('=')).map(|(key, _)| key.trim());
    let retains = |key: &&str| {
        ["retention", "cleanup.policy", "compaction.lag", "cleaner.enable"]
            .iter()
            .any(|part| key.contains(part))
    };
    keys.filter(|key| retains(key) && !key.contains(".check.")).map(str::to_owned).collect()
}

fn defaults(nodes: &[NodeAddresses]) -> Properties {
    let mut properties = Properties::from_overrides("kastle dev", &Overrides::default());
    let voters: Vec<String> = nodes.iter().map(|node| format!("{}@{}", node.id, node.controller)).collect();
    properties.set("process.roles", "broker,controller");
    properties.set("controller.quorum.voters", &voters.join(","));
    properties.set("controller.listener.names", "CONTROLLER");
    properties.set("group.initial.rebalance.delay.ms", "0");
    for key in REPLICATION_FACTORS {
        properties.set(key, &nodes.len().min(3).to_string());
    }
    if nodes.len() == 1 {
        properties.set("transaction.state.log.min.isr", "1");
        properties.set("share.coordinator.state.topic.min.isr", "1");
    } else {
        // All nodes stop together, so none could take over a partition.
        properties.set("controlled.shutdown.enable", "false");
    }
    properties
}

/// Rejects settings that contradict the cluster's directories, addresses or size.
fn check_setting(key: &str, value: &str, nodes: usize) -> CommandResult {
    if REPLICATION_FACTORS.contains(&key) && value.trim().parse().is_ok_and(|factor: usize| factor > nodes) {
        return Err(usage_error(format!("--set {key}={value} exceeds the number of nodes; raise --nodes")));
    }
    let option = match key {
        "log.dirs" | "log.dir" | "metadata.log.dir" => "--data",
        "listeners" | "advertised.listeners" | "controller.listener.names" => "--port",
        "node.id" | "broker.id" | "process.roles" => "--nodes",
        "controller.quorum.voters" | "controller.quorum.bootstrap.servers" => "--nodes",
        _ => return Ok(()),
    };
    Err(usage_error(format!(
        "--set cannot change {key}; use {option}, or `kastle start` with a properties file"
    )))
}
