//! Listeners: the addresses that a node binds and advertises, and their security protocols.
//!
//! Applies Kafka's checks with Kafka's messages: unique names and ports, separate controller and broker listeners,
//! routable advertised addresses, and no plaintext default beside a secured listener.

use std::collections::BTreeMap;
use std::fmt;

use config_types::Protocol;

use crate::reader::Reader;
use crate::roles::Roles;

const LISTENERS: &str = "listeners";
const ADVERTISED: &str = "advertised.listeners";
const CONTROLLERS: &str = "controller.listener.names";
const PROTOCOLS: &str = "listener.security.protocol.map";
const INTER_BROKER: &str = "inter.broker.listener.name";
const ROLES: &str = "process.roles";

/// A named address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listener {
    /// Its name, in upper case.
    pub name: String,
    /// Its security protocol.
    pub protocol: Protocol,
    /// Host or address without brackets. Empty means every interface for binding, and this machine's name for
    /// advertising.
    pub host: String,
    /// Port; 0 for any free one.
    pub port: u16,
}

impl Listener {
    /// `HOST:PORT` to bind to; without a host (`:PORT`) it is every interface.
    pub fn address(&self) -> String {
        join(&self.host, self.port)
    }
}

/// `NAME://HOST:PORT`.
impl fmt::Display for Listener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", self.name, join(&self.host, self.port))
    }
}

fn join(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// Splits `HOST:PORT` and removes the brackets of an IPv6 address.
pub(crate) fn split_address(text: &str) -> Option<(String, u16)> {
    let (host, port) = text.trim().rsplit_once(':')?;
    let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    if bare.is_none() && host.contains(':') {
        return None;
    }
    Some((bare.unwrap_or(host).to_owned(), port.parse().ok()?))
}

/// All of a node's listeners.
pub(crate) struct Listeners {
    pub(crate) all: Vec<Listener>,
    pub(crate) advertised: Vec<Listener>,
    pub(crate) advertised_controllers: Vec<Listener>,
    pub(crate) controller_names: Vec<String>,
    pub(crate) controller_protocol: Protocol,
    pub(crate) inter_broker: String,
    protocols: BTreeMap<String, Protocol>,
}

impl Listeners {
    /// Returns the names of the listeners that the node serves or connects to.
    pub(crate) fn used_names(&self) -> impl Iterator<Item = &str> {
        let served = self.all.iter().map(|listener| &listener.name);
        served.chain(self.controller_names.first()).map(String::as_str)
    }

    /// Returns the protocol to which the inter-broker listener is mapped.
    pub(crate) fn inter_broker_protocol(&self) -> Option<Protocol> {
        self.protocols.get(&self.inter_broker).copied()
    }

    /// Returns the protocol of a used listener, by the lower-case name that key prefixes have.
    pub(crate) fn used(&self, prefix_name: &str) -> Option<Protocol> {
        let name = self.used_names().find(|name| name.to_lowercase() == prefix_name)?;
        self.protocols.get(name).copied()
    }
}

/// Reads every key about listeners and checks them against each other.
pub(crate) fn read(reader: &mut Reader<'_>, roles: Roles) -> Listeners {
    let controller_names = upper_case(reader.list(CONTROLLERS));
    let protocols = read_protocols(reader, &controller_names);
    let all = read_list(reader, LISTENERS, &protocols);
    check_controllers_mapped(reader, &controller_names, &protocols);
    check_unique(reader, &all);
    check_roles(reader, roles, &all, &controller_names);
    let is_controller_listener = |listener: &Listener| controller_names.contains(&listener.name);
    let listed =
        if reader.is_set(ADVERTISED) { read_list(reader, ADVERTISED, &protocols) } else { all.clone() };
    let (mut advertised_controllers, mut advertised): (Vec<_>, Vec<_>) =
        listed.into_iter().partition(is_controller_listener);
    if !roles.is_broker() {
        advertised.clear();
    }
    // By default Kafka advertises a controller listener at the address that it binds.
    for listener in all.iter().filter(|listener| is_controller_listener(listener)) {
        if !advertised_controllers.iter().any(|entry| entry.name == listener.name) {
            advertised_controllers.push(listener.clone());
        }
    }
    check_advertised(reader, roles, &advertised, &all);
    let inter_broker = read_inter_broker(reader, roles, &protocols, &advertised);
    let controller_protocol =
        controller_names.first().and_then(|name| protocols.get(name).copied()).unwrap_or(Protocol::Plaintext);
    Listeners {
        all,
        advertised,
        advertised_controllers,
        controller_names,
        controller_protocol,
        inter_broker,
        protocols,
    }
}

fn upper_case(names: Vec<String>) -> Vec<String> {
    names.into_iter().map(|name| name.to_uppercase()).collect()
}

fn read_protocols(reader: &mut Reader<'_>, controller_names: &[String]) -> BTreeMap<String, Protocol> {
    let text = reader.text(PROTOCOLS).unwrap_or_default();
    let mut protocols = BTreeMap::new();
    for pair in text.split(',').map(str::trim).filter(|pair| !pair.is_empty()) {
        let Some((name, protocol)) = pair.rsplit_once(':') else {
            let cause = format!("'{pair}' is not a NAME:PROTOCOL pair");
            reader.problem(PROTOCOLS, cause, "write for example CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT");
            continue;
        };
        match Protocol::parse(protocol.trim()) {
            Some(protocol) => {
                protocols.insert(name.trim().to_uppercase(), protocol);
            }
            None => {
                let cause = format!("Invalid security protocol `{protocol}` defined in {PROTOCOLS}");
                reader.problem(PROTOCOLS, cause, "use PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL");
            }
        }
    }
    if !reader.is_set(PROTOCOLS) && !is_any_secured(reader, &protocols) {
        // Without a map, a controller listener of any name is plaintext, but only if all other listeners are too.
        for name in controller_names {
            protocols.entry(name.clone()).or_insert(Protocol::Plaintext);
        }
    }
    protocols
}

/// Whether a listener of this node, or a controller listener, has TLS or SASL.
fn is_any_secured(reader: &Reader<'_>, protocols: &BTreeMap<String, Protocol>) -> bool {
    let listeners = reader.list(LISTENERS).into_iter();
    let served = listeners.filter_map(|text| Some(text.split_once("://")?.0.to_uppercase()));
    let mut names = served.chain(upper_case(reader.list(CONTROLLERS)));
    names.any(|name| protocols.get(&name).is_some_and(|protocol| *protocol != Protocol::Plaintext))
}

/// Returns the advice for a listener that has no protocol.
fn advise_mapping(reader: &Reader<'_>, name: &str, protocols: &BTreeMap<String, Protocol>) -> String {
    if !is_any_secured(reader, protocols) {
        return format!("add {name}:PLAINTEXT to {PROTOCOLS}");
    }
    format!(
        "set {PROTOCOLS} to NAME:PROTOCOL for every listener, such as {name}:SSL; on a node with secured listeners, \
         PLAINTEXT is not a default, because it lets any client in"
    )
}

/// A broker without the controller role does not have the controller listeners in `listeners`.
fn check_controllers_mapped(
    reader: &mut Reader<'_>,
    names: &[String],
    protocols: &BTreeMap<String, Protocol>,
) {
    for name in names.iter().filter(|name| !protocols.contains_key(*name)) {
        let cause =
            format!("Controller listener with name {name} defined in {CONTROLLERS} not found in {PROTOCOLS}");
        let advice = advise_mapping(reader, name, protocols);
        reader.conflict(&[CONTROLLERS, LISTENERS, PROTOCOLS], cause, advice);
    }
}

fn read_list(reader: &mut Reader<'_>, key: &str, protocols: &BTreeMap<String, Protocol>) -> Vec<Listener> {
    let mut listeners = Vec::new();
    for text in reader.list(key).iter().filter(|text| !text.is_empty()) {
        let parts = text.split_once("://").filter(|(name, _)| !name.is_empty());
        let parsed = parts.and_then(|(name, address)| Some((name.to_uppercase(), split_address(address)?)));
        let Some((name, (host, port))) = parsed else {
            let cause = format!("Unable to parse {text} to a broker endpoint");
            reader.problem(key, cause, "write each as NAME://HOST:PORT with a port of 0 to 65535");
            continue;
        };
        let Some(&protocol) = protocols.get(&name) else {
            let cause = format!("No security protocol defined for listener {name}");
            let advice = advise_mapping(reader, &name, protocols);
            reader.conflict(&[key, PROTOCOLS, CONTROLLERS], cause, advice);
            continue;
        };
        listeners.push(Listener { name, protocol, host, port });
    }
    listeners
}

fn check_unique(reader: &mut Reader<'_>, all: &[Listener]) {
    let shown = || all.iter().map(Listener::to_string).collect::<Vec<_>>().join(", ");
    let pairs =
        || all.iter().enumerate().flat_map(|(at, one)| all[at + 1..].iter().map(move |two| (one, two)));
    if pairs().any(|(one, two)| one.name == two.name) {
        let cause = format!("Each listener must have a different name, listeners: [{}]", shown());
        reader.problem(LISTENERS, cause, "give each listener a unique name");
    }
    // One port may serve IPv4 and IPv6 separately.
    let is_v6 = |listener: &Listener| listener.host.contains(':');
    let clash = |(one, two): (&Listener, &Listener)| {
        one.port != 0 && one.port == two.port && is_v6(one) == is_v6(two)
    };
    if pairs().any(clash) {
        let cause = format!("Each listener must have a different port, listeners: [{}]", shown());
        reader.problem(LISTENERS, cause, "give each listener a unique port");
    }
}

fn check_roles(reader: &mut Reader<'_>, roles: Roles, all: &[Listener], controller_names: &[String]) {
    let is_controller_listener = |listener: &Listener| controller_names.contains(&listener.name);
    let (any, every) = (all.iter().any(is_controller_listener), all.iter().all(is_controller_listener));
    let violation = match roles {
        _ if all.is_empty() || controller_names.is_empty() => None,
        Roles::Broker => any.then_some((
            CONTROLLERS,
            "controller.listener.names must not contain a value appearing in the 'listeners' configuration when \
             running KRaft with just the broker role",
            "remove the controller's listener from listeners, or add controller to process.roles",
        )),
        Roles::Controller => (!every).then_some((
            LISTENERS,
            "The listeners config must only contain KRaft controller listeners from controller.listener.names when \
             process.roles=controller",
            "set listeners to the listeners named by controller.listener.names, for example CONTROLLER://:9093",
        )),
        Roles::Both => (!any).then_some((
            CONTROLLERS,
            "controller.listener.names must contain at least one value appearing in the 'listeners' configuration \
             when running the KRaft controller role",
            "add the controller's listener to listeners, for example CONTROLLER://:9093",
        )),
    };
    if let Some((key, cause, advice)) = violation {
        reader.conflict(&[key, LISTENERS, CONTROLLERS, ROLES], cause, advice);
    }
}

fn check_advertised(reader: &mut Reader<'_>, roles: Roles, advertised: &[Listener], all: &[Listener]) {
    let keys = [ADVERTISED, LISTENERS, CONTROLLERS, ROLES, PROTOCOLS];
    if !roles.is_broker() || all.is_empty() {
        return;
    }
    if advertised.is_empty() {
        let cause = "There must be at least one broker advertised listener. Perhaps all listeners appear in \
                        controller.listener.names?";
        let advice = "add a listener for clients, for example PLAINTEXT://:9092, to listeners";
        reader.conflict(&keys, cause, advice);
    }
    if advertised.iter().any(|listener| listener.host == "0.0.0.0" || listener.host == "::") {
        let cause = "advertised.listeners cannot use the nonroutable meta-address 0.0.0.0. Use a routable IP \
                        address.";
        reader.problem(ADVERTISED, cause, "set advertised.listeners to an address that clients can reach");
    }
    if let Some(unknown) = advertised.iter().find(|entry| !all.iter().any(|own| own.name == entry.name)) {
        let cause = format!("advertised.listeners listener {} is not among listeners", unknown.name);
        reader.conflict(&keys, cause, format!("add {} to listeners or remove it here", unknown.name));
    }
}

fn read_inter_broker(
    reader: &mut Reader<'_>,
    roles: Roles,
    protocols: &BTreeMap<String, Protocol>,
    advertised: &[Listener],
) -> String {
    const BY_PROTOCOL: &str = "security.inter.broker.protocol";
    let named = reader.text(INTER_BROKER).map(|name| name.to_uppercase());
    if named.is_some() && reader.is_set(BY_PROTOCOL) {
        let cause =
            "Only one of inter.broker.listener.name and security.inter.broker.protocol should be set.";
        reader.problem(INTER_BROKER, cause, "remove security.inter.broker.protocol");
    }
    let is_named = named.is_some();
    let name = named.unwrap_or_else(|| reader.text(BY_PROTOCOL).unwrap_or_default());
    if is_named && !protocols.contains_key(&name) {
        let cause = format!(
            "Listener with name {name} defined in inter.broker.listener.name not found in \
             listener.security.protocol.map."
        );
        reader.conflict(&[INTER_BROKER, PROTOCOLS], cause, advise_mapping(reader, &name, protocols));
        return name;
    }
    let required = Protocol::parse(&name).filter(|it| !is_named && *it != Protocol::Plaintext);
    if let Some(mapped) = protocols.get(&name).filter(|it| required.is_some_and(|required| required != **it))
    {
        let cause = format!("{PROTOCOLS} maps listener {name} to {mapped}, so brokers would not use {name}");
        reader.conflict(&[BY_PROTOCOL, PROTOCOLS], cause, format!("map it as {name}:{name}"));
    }
    let is_advertised = advertised.iter().any(|listener| listener.name == name);
    if roles.is_broker() && !is_advertised && (is_named || !advertised.is_empty()) {
        let options = advertised.iter().map(|listener| listener.name.as_str()).collect::<Vec<_>>().join(",");
        let cause = format!(
            "inter.broker.listener.name must be a listener name defined in advertised.listeners. The valid options \
             based on currently configured listeners are {options}"
        );
        let keys = [INTER_BROKER, ADVERTISED, LISTENERS, CONTROLLERS, ROLES, PROTOCOLS];
        reader.conflict(&keys, cause, format!("set {INTER_BROKER} to one of {options}"));
    }
    name
}
