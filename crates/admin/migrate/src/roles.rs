//! Converts the configuration of ZooKeeper-mode brokers to KRaft mode.
//!
//! Some brokers also become controllers, and get one more listener for that. Everything else is unchanged:
//! listeners, directories and security settings.

use std::collections::{BTreeMap, BTreeSet};

use model::NodeId;
use zookeeper::Finding;

use crate::import::ImportError;
use crate::node::{KafkaNode, NodeWithId};
use crate::rewrite::PropertyChange;

/// The name of the controller listener, unless a broker already has a listener with that name.
const LISTENER: &str = "CONTROLLER";
/// The default port of `http.listener`.
const HTTP_PORT_DEFAULT: u16 = 9644;
/// The last port that needs privileges.
const PRIVILEGED_PORT_MAX: u16 = 1023;
/// Kafka's default listeners.
pub(crate) const LISTENERS_DEFAULT: &str = "PLAINTEXT://:9092";
const PROTOCOLS_DEFAULT: &str = "SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT";
/// The authorizers that store ACLs in ZooKeeper.
const ZOOKEEPER_AUTHORIZERS: [&str; 2] =
    ["kafka.security.authorizer.AclAuthorizer", "kafka.security.auth.SimpleAclAuthorizer"];
/// The authorizer that stores ACLs in the metadata log.
const AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// Keys that exist only in ZooKeeper mode, besides those that start with `zookeeper.`.
const ZOOKEEPER_ONLY_KEYS: [&str; 14] = [
    "broker.id",
    "broker.id.generation.enable",
    "reserved.broker.max.id",
    "control.plane.listener.name",
    "inter.broker.protocol.version",
    "log.message.format.version",
    "controlled.shutdown.max.retries",
    "controlled.shutdown.retry.backoff.ms",
    "password.encoder.secret",
    "password.encoder.old.secret",
    "password.encoder.keyfactory.algorithm",
    "password.encoder.cipher.algorithm",
    "password.encoder.key.length",
    "password.encoder.iterations",
];

/// Chooses the brokers that become controllers, spread over racks: all of up to three brokers, three of up to
/// nine, and otherwise five.
pub fn choose_controllers(brokers: &[NodeWithId<'_>]) -> BTreeSet<NodeId> {
    let count = match brokers.len() {
        few @ 0..=3 => few,
        4..=9 => 3,
        _ => 5,
    };
    let mut racks: BTreeMap<&str, BTreeSet<NodeId>> = BTreeMap::new();
    for (id, node) in brokers {
        racks.entry(node.value("broker.rack").unwrap_or_default()).or_default().insert(*id);
    }
    let mut chosen = BTreeSet::new();
    while chosen.len() < count {
        for rack in racks.values_mut() {
            if chosen.len() < count {
                chosen.extend(rack.pop_first());
            }
        }
    }
    chosen
}

/// Warns if a cluster of several brokers gets a quorum that tolerates no failure.
pub(crate) fn check_failover(voters: usize, brokers: usize) -> Option<Finding> {
    (voters < 3 && brokers > 1).then(|| {
        let description = format!(
            "a quorum of {voters} cannot tolerate any failure: unlike on ZooKeeper, no partition gets a new leader while \
             a voter is down"
        );
        let remedy = "use three brokers as voters, or add a dedicated controller as soon as the quorum runs \
                      (docs/migration/zookeeper.md#add-a-third-controller)";
        Finding::warning("voters", description, remedy)
    })
}

/// The bind and advertised address of a controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedEndpoint {
    /// The host to bind to; empty for all interfaces.
    pub(crate) bind: String,
    /// The host to which other nodes connect.
    pub(crate) host: String,
    pub(crate) port: u16,
    /// The security protocol, which is that of the inter-broker listener.
    pub(crate) protocol: String,
    /// The listener's name, which is the same on all nodes.
    pub(crate) listener: String,
}

/// Chooses an endpoint for each controller among `brokers`. `is_free` reports whether a port can be bound;
/// `hostname` is the name by which other machines reach this one.
pub fn endpoint(
    brokers: &[NodeWithId<'_>],
    hostname: &str,
    is_free: impl Fn(&str, u16) -> bool,
) -> Result<BTreeMap<NodeId, PlannedEndpoint>, ImportError> {
    // The ports of a stopped broker are free, but it needs them again.
    let (mut used_ports, mut names) = (BTreeSet::new(), BTreeSet::new());
    for (_, node) in brokers {
        for (name, host, port) in listeners(node) {
            used_ports.insert((host, port));
            names.insert(name);
        }
        let http = node.value("http.listener").and_then(|address| address.rsplit_once(':')?.1.parse().ok());
        used_ports.insert((String::new(), http.unwrap_or(HTTP_PORT_DEFAULT)));
    }
    // Kafka's documentation gives this name to the control plane listener of ZooKeeper mode.
    let mut listener = LISTENER.to_owned();
    while names.contains(&listener) {
        listener.insert_str(0, "KRAFT_");
    }
    let (controllers, mut endpoints) = (choose_controllers(brokers), BTreeMap::new());
    for (id, node) in brokers.iter().filter(|(id, _)| controllers.contains(id)) {
        let (name, bind, first) = inter_broker_listener(node, &listeners(node));
        let advertised_listener = advertised_listeners(node).into_iter().find(|(other, ..)| *other == name);
        let host = advertised_listener.map(|(_, host, _)| host).filter(|host| !is_wildcard(host));
        let host =
            host.unwrap_or_else(|| if is_wildcard(&bind) { hostname.to_owned() } else { bind.clone() });
        let is_used =
            |port: u16| used_ports.iter().any(|(other, used)| *used == port && may_overlap(other, &bind));
        let mut above = (first.max(PRIVILEGED_PORT_MAX)..=u16::MAX).skip(1);
        let port = above.find(|port| !is_used(*port) && is_free(&bind, *port));
        let port = port.ok_or(ImportError::NoFreePort(*id, first))?;
        used_ports.insert((bind.clone(), port));
        let protocol = protocols(node).get(&name).cloned().unwrap_or_else(|| "PLAINTEXT".to_owned());
        endpoints.insert(*id, PlannedEndpoint { bind, host, port, protocol, listener: listener.clone() });
    }
    Ok(endpoints)
}

/// Returns the changes to the configuration file of node `id`.
pub fn changes(
    id: NodeId,
    node: &KafkaNode,
    endpoints: &BTreeMap<NodeId, PlannedEndpoint>,
) -> Vec<PropertyChange> {
    let mut changes = Vec::new();
    for entry in node.properties.iter() {
        if entry.key.trim_start_matches("authorizer.").starts_with("zookeeper.")
            || ZOOKEEPER_ONLY_KEYS.contains(&entry.key.as_str())
        {
            let reason = match entry.key.as_str() {
                "broker.id" => "replaced by node.id",
                key if key.starts_with("zookeeper.") => "ZooKeeper is no longer used",
                _ => "applies to ZooKeeper mode only",
            };
            changes.push(PropertyChange::remove(&entry.key, reason));
        }
    }
    let (endpoint, first) = (endpoints.get(&id), endpoints.values().next());
    let listener = first.map_or(LISTENER, |endpoint| &endpoint.listener);
    let roles = if endpoint.is_some() { "broker,controller" } else { "broker" };
    changes.push(PropertyChange::set("process.roles", roles, "the roles of this node"));
    changes.push(PropertyChange::set("node.id", id.to_string(), "the previous broker.id"));
    let voters: Vec<String> = endpoints
        .iter()
        .map(|(id, endpoint)| format!("{id}@{}:{}", bracketed(&endpoint.host), endpoint.port))
        .collect();
    changes.push(PropertyChange::set(
        "controller.quorum.voters",
        voters.join(","),
        "the controllers of the metadata quorum; the same on every node",
    ));
    changes.push(PropertyChange::set(
        "controller.listener.names",
        listener,
        "the listener for controller traffic",
    ));
    if let Some(endpoint) = endpoint {
        let old = node.raw_value("listeners").unwrap_or(LISTENERS_DEFAULT);
        let listeners = format!("{old},{listener}://{}:{}", bracketed(&endpoint.bind), endpoint.port);
        changes.push(PropertyChange::set(
            "listeners",
            listeners,
            "the previous listeners, plus the controller listener",
        ));
    }
    let protocol = first.map_or("PLAINTEXT", |endpoint| &endpoint.protocol);
    // An abandoned migration to KRaft may have left an entry for the controller listener.
    let is_other =
        |pair: &&str| !pair.is_empty() && !pair.to_uppercase().starts_with(&format!("{listener}:"));
    let map = node.raw_value("listener.security.protocol.map").unwrap_or(PROTOCOLS_DEFAULT);
    let map = map.split(',').map(str::trim).filter(is_other).collect::<Vec<_>>().join(",");
    changes.push(PropertyChange::set(
        "listener.security.protocol.map",
        format!("{map},{listener}:{protocol}"),
        "the controller listener uses the inter-broker security protocol",
    ));
    changes.extend(security_changes(node, listener));
    if node.value("authorizer.class.name").is_some_and(|class| ZOOKEEPER_AUTHORIZERS.contains(&class)) {
        let reason = "the same ACLs, stored in the metadata log";
        changes.push(PropertyChange::set("authorizer.class.name", AUTHORIZER, reason));
    }
    changes
}

/// Copies the inter-broker listener's own TLS and SASL settings, and its SASL mechanism, to the controller
/// listener.
fn security_changes(node: &KafkaNode, listener: &str) -> Vec<PropertyChange> {
    let (name, ..) = inter_broker_listener(node, &listeners(node));
    let (own, new) = (
        format!("listener.name.{}.", name.to_lowercase()),
        format!("listener.name.{}.", listener.to_lowercase()),
    );
    let reason = "copied from the inter-broker listener";
    let of_listener = node.properties.iter().filter_map(|entry| {
        let rest =
            entry.key.strip_prefix(&own).filter(|rest| rest.contains("sasl.") || rest.starts_with("ssl."))?;
        Some(PropertyChange::set(&format!("{new}{rest}"), entry.written(), reason))
    });
    let mechanism = node.raw_value("sasl.mechanism.inter.broker.protocol");
    let mechanism = mechanism
        .map(|mechanism| PropertyChange::set("sasl.mechanism.controller.protocol", mechanism, reason));
    of_listener.chain(mechanism).collect()
}

/// Whether two bind hosts may be the same address.
fn may_overlap(one: &str, other: &str) -> bool {
    let is_specific = |host: &str| !is_wildcard(host) && host != "localhost";
    one == other || !is_specific(one) || !is_specific(other)
}

pub(crate) fn is_wildcard(host: &str) -> bool {
    matches!(host, "" | "0.0.0.0" | "::")
}

pub(crate) fn bracketed(host: &str) -> String {
    if host.contains(':') { format!("[{host}]") } else { host.to_owned() }
}

/// Parses `NAME://HOST:PORT`.
fn parse(text: &str) -> Option<(String, String, u16)> {
    let (name, address) = text.split_once("://")?;
    let (host, port) = address.rsplit_once(':')?;
    let host = host.trim_start_matches('[').trim_end_matches(']');
    Some((name.to_uppercase(), host.to_owned(), port.trim().parse().ok()?))
}

pub(crate) fn listeners(node: &KafkaNode) -> Vec<(String, String, u16)> {
    let set = node.list("listeners");
    let set = if set.is_empty() { vec![LISTENERS_DEFAULT.to_owned()] } else { set };
    set.iter().filter_map(|text| parse(text)).collect()
}

/// Returns the name, host and port of each advertised listener.
pub(crate) fn advertised_listeners(node: &KafkaNode) -> Vec<(String, String, u16)> {
    let set = node.list("advertised.listeners");
    if set.is_empty() { listeners(node) } else { set.iter().filter_map(|text| parse(text)).collect() }
}

pub(crate) fn protocols(node: &KafkaNode) -> BTreeMap<String, String> {
    let map = node.value("listener.security.protocol.map").unwrap_or(PROTOCOLS_DEFAULT);
    let pairs = map.split(',').filter_map(|pair| pair.rsplit_once(':'));
    pairs.map(|(name, protocol)| (name.trim().to_uppercase(), protocol.trim().to_uppercase())).collect()
}

/// Returns the inter-broker listener.
pub(crate) fn inter_broker_listener(
    node: &KafkaNode,
    listeners: &[(String, String, u16)],
) -> (String, String, u16) {
    let named = node.value("inter.broker.listener.name").or(node.value("security.inter.broker.protocol"));
    let named = named.unwrap_or("PLAINTEXT").to_uppercase();
    let found = listeners.iter().find(|(name, ..)| *name == named).or(listeners.first());
    found.cloned().unwrap_or_else(|| ("PLAINTEXT".to_owned(), String::new(), 9092))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use config::{NodeConfig, Properties};
    use model::NodeId;

    use super::{changes, choose_controllers, endpoint};
    use crate::node::{KafkaNode, NodeWithId};
    use crate::rewrite::rewrite;

    fn nodes(files: &[&str]) -> Vec<(NodeId, KafkaNode)> {
        let read = |(id, text): (i32, &&str)| {
            let node = KafkaNode::from_bytes(Path::new("/e/server.properties"), text.as_bytes().to_vec());
            (NodeId::new(id), node.expect("a valid file"))
        };
        (1..).zip(files).map(read).collect()
    }

    fn named(nodes: &[(NodeId, KafkaNode)]) -> Vec<NodeWithId<'_>> {
        nodes.iter().map(|(id, node)| (*id, node)).collect()
    }

    /// Converts these brokers' files, assuming that all run on one machine where port `busy` is in use.
    fn new_files(files: &[&str], busy: u16) -> Vec<Properties> {
        let nodes = nodes(files);
        let named = named(&nodes);
        let endpoints = endpoint(&named, "machine", |_, port| port != busy).expect("a port is free");
        let new = named.iter().map(|(id, node)| {
            let text = rewrite(&node.bytes, "new", &changes(*id, node, &endpoints));
            Properties::parse("new", &text).expect("well-formed")
        });
        new.collect()
    }

    fn value<'a>(file: &'a Properties, key: &str) -> &'a str {
        file.get(key).map_or("", |entry| &entry.value)
    }

    #[test]
    fn three_brokers_of_one_machine_become_three_controllers_that_start() {
        let text = |port: u16| {
            format!(
                "broker.id={}\nzookeeper.connect=z:2181\nlog.dirs=/d\nlisteners=PLAINTEXT://127.0.0.1:{port}",
                port - 9091
            )
        };
        let texts = [text(9092), text(9093), text(9094)];
        let new = new_files(&texts.each_ref().map(String::as_str), 9096);
        let voters = "1@127.0.0.1:9095,2@127.0.0.1:9097,3@127.0.0.1:9098";
        for (id, file) in (1..).zip(&new) {
            assert_eq!(value(file, "controller.quorum.voters"), voters);
            let config = NodeConfig::from_properties(file).expect("Kastle starts with it");
            assert_eq!(config.node_id, NodeId::new(id));
            assert_eq!(config.warnings, Vec::<String>::new());
        }
        assert_eq!(value(&new[1], "listeners"), "PLAINTEXT://127.0.0.1:9093,CONTROLLER://127.0.0.1:9097");
    }

    #[test]
    fn controller_address_is_the_advertised_host_or_the_hostname() {
        let new = new_files(&["zookeeper.connect=z"], 0);
        assert_eq!(value(&new[0], "controller.quorum.voters"), "1@machine:9093");
        assert_eq!(value(&new[0], "listeners"), "PLAINTEXT://:9092,CONTROLLER://:9093");
        NodeConfig::from_properties(&new[0]).expect("Kastle starts with it");
        let new =
            new_files(&["listeners=PLAINTEXT://0.0.0.0:9092\nadvertised.listeners=PLAINTEXT://k1:9092"], 0);
        assert_eq!(value(&new[0], "controller.quorum.voters"), "1@k1:9093");
    }

    #[test]
    fn controllers_get_the_inter_broker_security_settings() {
        let jaas = "org.apache.kafka.common.security.scram.ScramLoginModule required username=a password=b;";
        let old = &format!(
            "listeners=SASL_SSL://:9093\nsecurity.inter.broker.protocol=SASL_SSL\nssl.keystore.location=/k.p12\n\
             sasl.enabled.mechanisms=SCRAM-SHA-256\nsasl.mechanism.inter.broker.protocol=SCRAM-SHA-256\n\
             listener.name.sasl_ssl.scram-sha-256.sasl.jaas.config={jaas}\n\
             authorizer.class.name=kafka.security.authorizer.AclAuthorizer"
        );
        let new = new_files(&[old], 0);
        assert!(value(&new[0], "listener.security.protocol.map").ends_with(",CONTROLLER:SASL_SSL"));
        assert!(value(&new[0], "authorizer.class.name").ends_with(".StandardAuthorizer"));
        let config = NodeConfig::from_properties(&new[0]).expect("Kastle starts with it");
        assert_eq!(config.security.to_controllers, config.security.to_brokers);
    }

    #[test]
    fn the_controller_listener_takes_no_name_or_port_that_a_broker_has() {
        let texts = [9092, 9093, 9094, 9095].map(|port| {
            format!(
                "listeners=CONTROLLER://:{},PLAINTEXT://:{port}\ncontrol.plane.listener.name=CONTROLLER\n\
                 listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT\nhttp.listener=:9096",
                port - 1000
            )
        });
        let new = new_files(&texts.each_ref().map(String::as_str), 0);
        assert_eq!(
            value(&new[3], "controller.quorum.voters"),
            "1@machine:9097,2@machine:9098,3@machine:9099"
        );
        for file in &new {
            let config = NodeConfig::from_properties(file).expect("Kastle starts with it");
            assert_eq!(config.controller_listener_names, ["KRAFT_CONTROLLER"]);
        }
    }

    #[test]
    fn it_is_an_error_if_no_port_is_free() {
        let nodes = nodes(&["listeners=PLAINTEXT://:65530"]);
        let error = endpoint(&named(&nodes), "h", |_, _| false).expect_err("no port is free");
        assert!(error.to_string().starts_with("no port above 65530 is free"), "{error}");
    }

    #[test]
    fn controllers_are_few_and_spread_over_racks() {
        let racks = ["a", "a", "a", "b", "b", "c"].map(|rack| format!("broker.rack={rack}"));
        let nodes = nodes(&racks.each_ref().map(String::as_str));
        let chosen = |count: usize| {
            let ids = choose_controllers(&named(&nodes[..count]));
            ids.iter().map(NodeId::to_string).collect::<Vec<_>>().join(",")
        };
        assert_eq!([1, 2, 3, 4, 6].map(chosen), ["1", "1,2", "1,2,3", "1,2,4", "1,4,6"]);
        let ten = self::nodes(&["x=y"; 10]);
        assert_eq!(choose_controllers(&named(&ten)).len(), 5);
    }

    #[test]
    fn placeholders_are_copied_without_their_secrets() {
        let dir = tempfile::tempdir().expect("a directory");
        std::fs::write(dir.path().join("password"), "hunter2").expect("writable");
        std::fs::write(dir.path().join("id"), "1").expect("writable");
        let placeholder = |name: &str| format!("${{d:{}:{name}}}", dir.path().display());
        let file = format!(
            "config.providers=d\nconfig.providers.d.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider\n\
             broker.id={}\nlistener.name.plaintext.ssl.key.password={}",
            placeholder("id"),
            placeholder("password")
        );
        let nodes = nodes(&[&file]);
        let (id, node) = &nodes[0];
        assert_eq!(node.id, Some(*id));
        let changes =
            changes(*id, node, &endpoint(&named(&nodes), "h", |_, _| true).expect("a port is free"));
        let copied = changes.iter().find(|change| change.key == "listener.name.controller.ssl.key.password");
        assert_eq!(copied.and_then(|change| change.value.clone()), Some(placeholder("password")));
    }
}
