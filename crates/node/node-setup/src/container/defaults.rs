//! The image's defaults for keys that neither a variable nor the mounted file sets.

use std::path::PathBuf;

use config::NodeConfig;
use log::dirs::identity::META_PROPERTIES;

use super::listeners;
use super::setup::Setup;
use super::storage::Bootstrap;
use crate::config_file;

const SOURCE: &str = "the image's default";
const VOTERS: &str = "controller.quorum.voters";
const SERVERS: &str = "controller.quorum.bootstrap.servers";
const DATA_DIR: &str = "/var/lib/kastle";
/// Data directories of other images, each with the mount points that make it persistent.
const OTHER_DATA_DIRS: [(&str, &[&str]); 2] = [
    ("/bitnami/kafka/data", &["/bitnami", "/bitnami/kafka", "/bitnami/kafka/data"]),
    ("/var/lib/kafka/data", &["/var/lib/kafka", "/var/lib/kafka/data"]),
];
/// A single node has no other replicas, and is usually a development setup that should rebalance at once.
const SINGLE_NODE: [(&str, &str); 6] = [
    ("offsets.topic.replication.factor", "1"),
    ("transaction.state.log.replication.factor", "1"),
    ("transaction.state.log.min.isr", "1"),
    ("share.coordinator.state.topic.replication.factor", "1"),
    ("share.coordinator.state.topic.min.isr", "1"),
    ("group.initial.rebalance.delay.ms", "0"),
];

pub fn apply(setup: &mut Setup, bootstrap: &Bootstrap) {
    add(setup, &["process.roles"], "broker,controller");
    add(setup, &["node.id", "broker.id"], "1");
    add(setup, &["controller.listener.names"], "CONTROLLER");
    add(setup, &["advertised.listeners", "listeners"], "PLAINTEXT://localhost:9092");
    add(setup, &["console.records.enable"], "false");
    add(setup, &["console.changes.enable"], "false");
    let listeners = default_listeners(setup);
    add(setup, &["listeners"], &listeners);
    let dir = data_dir(setup);
    add(setup, &["log.dirs", "log.dir"], &dir.to_string_lossy());
    if let Some(addresses) = bootstrap.controller_addresses() {
        add(setup, &[SERVERS, VOTERS], &addresses);
    }
    let id = setup.get("node.id").or_else(|| setup.get("broker.id")).unwrap_or("1").to_owned();
    add(setup, &[VOTERS, SERVERS], &format!("{id}@localhost:9093"));
    let has_one_voter =
        setup.get(SERVERS).is_none() && setup.get(VOTERS).is_none_or(|voters| !voters.contains(','));
    if has_one_voter && setup.has_role("broker") {
        for (key, value) in SINGLE_NODE {
            add(setup, &[key], value);
        }
    }
}

/// Moves `http.listener` to all interfaces, where a published port arrives, unless it is set. That reveals nothing new
/// only if other hosts can already use the node without authentication.
pub fn publish_http_listener(setup: &mut Setup, config: &NodeConfig) -> bool {
    let is_open = config.security.listeners.is_empty() && config.security.authorizer.is_none();
    let is_remote = config.broker_listeners().any(|it| ["", "0.0.0.0", "::"].contains(&it.host.as_str()));
    let is_published = is_open && is_remote && config.http.as_ref().is_some_and(|http| !http.is_explicit);
    if is_published {
        setup.set("http.listener", ":9644", SOURCE);
    }
    is_published
}

/// Advertises the controller listener under this node's host in the list of voters, unless it has a host of its own.
/// The fallback is the container's host name, which other containers often cannot resolve.
pub fn advertise_voter_host(config: &mut NodeConfig, bootstrap: &Bootstrap) {
    let own = config.quorum.voters.iter().find(|voter| voter.id == config.node_id);
    let host = own.map(|voter| voter.host.clone()).or_else(|| bootstrap.initial_host(config.node_id));
    let is_local = |host: &str| ["localhost", "127.0.0.1", "::1", "0.0.0.0", "::"].contains(&host);
    let Some(host) = host.filter(|host| !is_local(host)) else { return };
    let unnamed = ["0.0.0.0".to_owned(), "::".to_owned(), config_file::host_name()];
    for listener in config.advertised_controllers.iter_mut().filter(|it| unnamed.contains(&it.host)) {
        listener.host.clone_from(&host);
    }
}

/// Sets the first key unless one of the keys is set.
fn add(setup: &mut Setup, keys: &[&str], value: &str) {
    if keys.iter().all(|key| setup.properties.get(key).is_none()) {
        setup.set(keys[0], value, SOURCE);
    }
}

/// A combined node that advertises only `PLAINTEXT` listens on 9092, whatever port it advertises. Any other node
/// listens on the advertised ports, as in the `apache/kafka` image.
fn default_listeners(setup: &Setup) -> String {
    let names = listeners::names_in(setup, "advertised.listeners");
    let (is_broker, is_controller) = (setup.has_role("broker"), setup.has_role("controller"));
    if is_broker && is_controller && names.iter().all(|name| name == "PLAINTEXT" || name == "CONTROLLER") {
        return "PLAINTEXT://:9092,CONTROLLER://:9093".to_owned();
    }
    let bind = |listener: &str| {
        let (name, address) = listener.trim().split_once("://")?;
        Some(format!("{name}://:{}", address.rsplit_once(':')?.1))
    };
    let advertised = setup.get("advertised.listeners").filter(|_| is_broker).unwrap_or_default();
    let mut listeners: Vec<String> = advertised.split(',').filter_map(bind).collect();
    if is_controller && !listeners.iter().any(|listener| listener.starts_with("CONTROLLER:")) {
        listeners.push("CONTROLLER://:9093".to_owned());
    }
    listeners.join(",")
}

/// Chooses the directory that already has data, else the one on a volume that was mounted for another image.
/// Otherwise the data would be lost with the container although the compose file has a volume.
fn data_dir(setup: &Setup) -> PathBuf {
    let is_formatted = |dir: &&str| setup.path(dir).join(META_PROPERTIES).exists();
    let mounts = std::fs::read_to_string(setup.path("/proc/self/mountinfo")).unwrap_or_default();
    // The fifth field of a line is the mount point.
    let is_mounted = |point: &&str| mounts.lines().any(|line| line.split(' ').nth(4) == Some(*point));
    let formatted = [DATA_DIR].into_iter().chain(OTHER_DATA_DIRS.map(|(dir, _)| dir)).find(is_formatted);
    let mounted = OTHER_DATA_DIRS.iter().find(|(_, points)| points.iter().any(is_mounted));
    setup.path(formatted.or(mounted.map(|(dir, _)| *dir)).unwrap_or(DATA_DIR))
}
