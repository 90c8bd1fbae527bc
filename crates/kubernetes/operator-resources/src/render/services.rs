//! The Services of nodes and listeners.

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
        if !is_own && ports.iter().all(|port| port.port != open.container_port) {
            // A renamed port has no endpoints for a moment.
            let name = open.name.clone().filter(|_| ports.iter().all(|port| port.name != open.name));
            ports.push(port(&name.unwrap_or_else(|| format!("tcp-old-{number}")), number));
        }
    }
}

/// Whether the external Service of a removed listener stays, because a pod still listens on its port. If the spec
/// reuses that port, the Service would expose another listener.
pub fn is_in_use<'a>(service: &Service, kastle: &Kastle, pods: impl Iterator<Item = &'a Pod>) -> bool {
    let port = service.spec.as_ref().and_then(|spec| Some(spec.ports.as_ref()?.first()?.port));
    let is_reused = kastle.spec.listeners.iter().any(|listener| Some(listener.port.into()) == port);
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
    metadata.labels.get_or_insert_default().insert(names::LISTENER_LABEL.to_owned(), listener.name.clone());
    let id_text = id.map_or_else(|| "bootstrap".to_owned(), |id| id.to_string());
    for (key, value) in &listener.annotations {
        metadata.annotations.get_or_insert_default().insert(key.clone(), value.replace("{nodeId}", &id_text));
    }
    let port = ServicePort { node_port: fixed_node_port(listener, id), ..listener_port(listener) };
    let mut service = service(metadata, selector, vec![port]);
    let spec = service.spec.get_or_insert_default();
    let is_node_port = listener.kind == ListenerType::NodePort;
    spec.type_ = Some(if is_node_port { "NodePort" } else { "LoadBalancer" }.to_owned());
    spec.load_balancer_class.clone_from(&listener.load_balancer_class);
    spec.load_balancer_source_ranges =
        Some(listener.load_balancer_source_ranges.clone()).filter(|ranges| !ranges.is_empty());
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
