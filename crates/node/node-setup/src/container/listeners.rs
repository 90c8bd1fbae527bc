//! Names and security protocols of the listeners, read before the configuration is validated.
//!
//! Some variables translate to one key per listener. Malformed entries are skipped here; `config` reports them.

use super::setup::Setup;

/// A listener that the node serves or connects to.
pub struct Listener {
    /// In upper case.
    pub name: String,
    pub has_tls: bool,
    pub has_sasl: bool,
    pub is_controller: bool,
    /// Whether this node is a broker that connects to other brokers on it.
    pub is_inter_broker: bool,
}

impl Listener {
    /// The listener's own form of a key.
    pub fn key(&self, suffix: &str) -> String {
        format!("listener.name.{}.{suffix}", self.name.to_lowercase())
    }
}

/// The listeners in `listeners` and `controller.listener.names`.
pub fn in_use(setup: &Setup) -> Vec<Listener> {
    let controllers = items(setup, "controller.listener.names");
    let inter_broker =
        setup.get("inter.broker.listener.name").or_else(|| setup.get("security.inter.broker.protocol"));
    let inter_broker = inter_broker.unwrap_or("PLAINTEXT").to_uppercase();
    let mut names = names_in(setup, "listeners");
    names.extend(controllers.iter().cloned());
    names.sort();
    names.dedup();
    let describe = |name: String| {
        let protocol = protocol(setup, &name);
        Listener {
            has_tls: matches!(protocol.as_str(), "SSL" | "SASL_SSL"),
            has_sasl: matches!(protocol.as_str(), "SASL_PLAINTEXT" | "SASL_SSL"),
            is_controller: controllers.contains(&name),
            is_inter_broker: setup.has_role("broker") && name == inter_broker,
            name,
        }
    };
    names.into_iter().map(describe).collect()
}

/// The names in a list of `NAME://HOST:PORT` or `NAME:PROTOCOL`.
pub fn names_in(setup: &Setup, key: &str) -> Vec<String> {
    items(setup, key).iter().filter_map(|item| Some(item.split_once(':')?.0.trim().to_owned())).collect()
}

/// A listener that is not in the protocol map is named after its protocol.
fn protocol(setup: &Setup, name: &str) -> String {
    let pairs = items(setup, "listener.security.protocol.map");
    let mapped = pairs.iter().filter_map(|pair| pair.split_once(':')).rfind(|(it, _)| it.trim() == name);
    mapped.map_or(name, |(_, protocol)| protocol.trim()).to_owned()
}

fn items(setup: &Setup, key: &str) -> Vec<String> {
    let items = setup.get(key).unwrap_or_default().split(',').map(str::trim);
    items.filter(|item| !item.is_empty()).map(str::to_uppercase).collect()
}
