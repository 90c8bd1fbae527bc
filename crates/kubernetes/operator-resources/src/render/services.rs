//! The Services of nodes, listeners and the schema registry.

use k8s_openapi::api::core::v1::{ContainerPort, Pod, Service, ServicePort, ServiceSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use model::NodeId;

use super::inputs::name_of;
use super::meta::{Labels, metadata, node_metadata, node_selector, selector_with};
use crate::cluster::{Kastle, Listener, ListenerType, Pool};
use crate::names;

/// Returns a node's own Service and, for a broker, one for each external listener.
pub fn node_services(kastle: &Kastle, id: NodeId, pool: &Pool) -> Vec<Service> {
    let name = name_of(kastle);
    let mut ports = vec![port("metrics", names::HTTP_PORT)];
    if pool.is_controller() {
        ports.push(port("tcp-controller", names::CONTROLLER_PORT));
    }
    if pool.is_broker() {
        ports.extend(broker_ports(kastle));
    }
    let own = node_metadata(kastle, names::node(name, id), id, pool);
    let mut services = vec![service(own, node_selector(kastle, id), ports)];
    for listener in kastle.spec.listeners.iter().filter(|it| it.is_external() && pool.is_broker()) {
        let metadata =
            node_metadata(kastle, names::external_service(name, &listener.name, Some(id)), id, pool);
        services.push(external(metadata, node_selector(kastle, id), listener, Some(id)));
    }
    // Nodes become ready by connecting to each other, and clients find leaders through metadata, not readiness.
    for spec in services.iter_mut().filter_map(|service| service.spec.as_mut()) {
        spec.publish_not_ready_addresses = Some(true);
    }
    services
}

/// Returns the Services that select all ready brokers: an internal one, and one for each external listener.
pub fn bootstrap_services(kastle: &Kastle) -> Vec<Service> {
    let name = name_of(kastle);
    let brokers = || selector_with(kastle, names::BROKER_LABEL, "true");
    let mut services =
        vec![service(metadata(kastle, names::bootstrap(name)), brokers(), broker_ports(kastle))];
    for listener in kastle.spec.listeners.iter().filter(|listener| listener.is_external()) {
        let metadata = metadata(kastle, names::external_service(name, &listener.name, None));
        services.push(external(metadata, brokers(), listener, None));
    }
    services
}

/// Returns the Service of the schema registry, if that is enabled.
///
/// It targets the port by name, so during a rolling restart it leads only to the brokers that serve its protocol.
pub fn registry_service(kastle: &Kastle) -> Option<Service> {
    let registry = kastle.spec.schema_registry.as_ref()?;
    let mut metadata = metadata(kastle, names::registry_service(name_of(kastle)));
    metadata.annotations = Some(registry.annotations.clone()).filter(|it| !it.is_empty());
    let port = ServicePort {
        target_port: Some(IntOrString::String(registry.port_name().to_owned())),
        node_port: registry.node_port.map(i32::from),
        ..port(registry.port_name(), registry.port)
    };
    let service = service(metadata, selector_with(kastle, names::BROKER_LABEL, "true"), vec![port]);
    let load_balancer = (registry.load_balancer_class.as_deref(), &registry.load_balancer_source_ranges[..]);
    Some(dedicated(service, names::REGISTRY_LISTENER, registry.kind, load_balancer))
}

/// Adds the ports that the selected pods still listen on to an internal Service. A rolling restart that replaces a
/// listener takes time, and may never finish.
pub fn keep_open_ports<'a>(service: &mut Service, pods: impl Iterator<Item = &'a Pod>) {
    let Some(ServiceSpec { type_: None, selector: Some(selector), ports: Some(ports), .. }) =
        &mut service.spec
    else {
        return;
    };
    let is_selected = |pod: &&Pod| {
        selector
            .iter()
            .all(|(key, value)| pod.metadata.labels.as_ref().and_then(|it| it.get(key)) == Some(value))
    };
    for open in pods.filter(is_selected).flat_map(open_ports) {
        let number = u16::try_from(open.container_port).unwrap_or_default();
        let is_own = [names::HTTP_PORT, names::CONTROLLER_PORT].contains(&number);
        let is_registry =
            matches!(open.name.as_deref(), Some(names::REGISTRY_HTTPS_PORT | names::REGISTRY_HTTP_PORT));
        if !is_own && !is_registry && ports.iter().all(|port| port.port != open.container_port) {
            // A renamed port has no endpoints for a moment.
            let name = open.name.clone().filter(|_| ports.iter().all(|port| port.name != open.name));
            ports.push(port(&name.unwrap_or_else(|| format!("tcp-old-{number}")), number));
        }
    }
}

/// Whether the Service of a removed listener or schema registry stays, because a pod still listens on its port. If the
/// spec reuses that port, the Service would expose another listener.
pub fn is_in_use<'a>(service: &Service, kastle: &Kastle, pods: impl Iterator<Item = &'a Pod>) -> bool {
    let port = service.spec.as_ref().and_then(|spec| Some(spec.ports.as_ref()?.first()?.port));
    let listeners = kastle.spec.listeners.iter().map(|listener| listener.port);
    let mut used = listeners.chain(kastle.spec.schema_registry.as_ref().map(|registry| registry.port));
    let is_reused = used.any(|used| Some(used.into()) == port);
    !is_reused && pods.flat_map(open_ports).any(|open| Some(open.container_port) == port)
}

fn open_ports(pod: &Pod) -> impl Iterator<Item = &ContainerPort> {
    let containers = pod.spec.iter().flat_map(|spec| &spec.containers);
    containers.filter(|it| it.name == names::CONTAINER).flat_map(|it| it.ports.iter().flatten())
}

/// Returns the node port that the listener prescribes for a broker, or for bootstrapping.
pub(super) fn fixed_node_port(listener: &Listener, id: Option<NodeId>) -> Option<i32> {
    Some(i32::from(listener.node_port?) + id.map_or(0, |id| 1 + id.get()))
}

fn external(mut metadata: ObjectMeta, selector: Labels, listener: &Listener, id: Option<NodeId>) -> Service {
    let id_text = id.map_or_else(|| "bootstrap".to_owned(), |id| id.to_string());
    for (key, value) in &listener.annotations {
        metadata.annotations.get_or_insert_default().insert(key.clone(), value.replace("{nodeId}", &id_text));
    }
    let port = ServicePort { node_port: fixed_node_port(listener, id), ..listener_port(listener) };
    let load_balancer = (listener.load_balancer_class.as_deref(), &listener.load_balancer_source_ranges[..]);
    dedicated(service(metadata, selector, vec![port]), &listener.name, listener.kind, load_balancer)
}

/// Makes a Service that of one listener. With the label, it is deleted after that listener; with an explicit type, it
/// gets no ports from [`keep_open_ports`].
fn dedicated(
    mut service: Service,
    listener: &str,
    kind: ListenerType,
    (class, source_ranges): (Option<&str>, &[String]),
) -> Service {
    let labels = service.metadata.labels.get_or_insert_default();
    labels.insert(names::LISTENER_LABEL.to_owned(), listener.to_owned());
    let kind = match kind {
        ListenerType::Internal => "ClusterIP",
        ListenerType::NodePort => "NodePort",
        ListenerType::LoadBalancer => "LoadBalancer",
    };
    let spec = service.spec.get_or_insert_default();
    spec.type_ = Some(kind.to_owned());
    spec.load_balancer_class = class.map(str::to_owned);
    spec.load_balancer_source_ranges = Some(source_ranges.to_vec()).filter(|ranges| !ranges.is_empty());
    service
}

fn service(metadata: ObjectMeta, selector: Labels, ports: Vec<ServicePort>) -> Service {
    let spec = ServiceSpec { selector: Some(selector), ports: Some(ports), ..ServiceSpec::default() };
    Service { metadata, spec: Some(spec), status: None }
}

fn broker_ports(kastle: &Kastle) -> Vec<ServicePort> {
    let clients = kastle.spec.listeners.iter().map(listener_port);
    clients.chain([port("tcp-replication", names::REPLICATION_PORT)]).collect()
}

/// The prefix tells a service mesh not to inspect the protocol.
fn listener_port(listener: &Listener) -> ServicePort {
    port(&format!("tcp-{}", listener.name), listener.port)
}

fn port(name: &str, number: u16) -> ServicePort {
    ServicePort {
        name: Some(name.to_owned()),
        port: number.into(),
        target_port: Some(IntOrString::Int(number.into())),
        protocol: Some("TCP".to_owned()),
        ..ServicePort::default()
    }
}
