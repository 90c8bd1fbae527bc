//! The addresses that brokers advertise, for their configuration, their certificates and the status.
//!
//! A broker does not open an external listener until Kubernetes has assigned its address, so a load balancer that
//! never appears blocks nothing else.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::Service;
use model::NodeId;

use super::inputs::{Cluster, Node, namespace_of};
use super::services::fixed_node_port;
use crate::cluster::{BrokerAddress, Listener, ListenerStatus, ListenerType, SchemaRegistry};
use crate::names;

/// The address that a broker advertises on a listener.
#[derive(Clone, Debug)]
pub(super) struct Advertised {
    /// `None` for the IP address of the Kubernetes node, which the pod learns when it starts.
    pub host: Option<String>,
    pub port: i32,
}

/// Returns the addresses of each listener. `nodes` may include controllers.
pub fn listener_status(cluster: &Cluster<'_>, nodes: &[Node<'_>]) -> Vec<ListenerStatus> {
    let status = |listener: &Listener| {
        let broker = |node: &Node<'_>| {
            let Advertised { host, port } = advertised(cluster, node, listener)?;
            Some(BrokerAddress {
                id: node.id.get(),
                address: join(&host.or_else(|| node.host_ip.clone())?, port),
            })
        };
        let brokers: Vec<BrokerAddress> = nodes.iter().filter_map(broker).collect();
        let bootstrap_servers = match bootstrap(cluster, listener) {
            Some((host, port)) => Some(join(&host, port)),
            // A broker's certificate names only its own Kubernetes node, so clients start at the brokers' ports.
            None if listener.kind == ListenerType::NodePort && !brokers.is_empty() => {
                Some(brokers.iter().map(|broker| broker.address.as_str()).collect::<Vec<_>>().join(","))
            }
            None => None,
        };
        ListenerStatus { name: listener.name.clone(), bootstrap_servers, brokers }
    };
    cluster.spec().listeners.iter().map(status).collect()
}

/// Returns the URL of the schema registry, if it is enabled and has an address.
pub fn registry_url(cluster: &Cluster<'_>) -> Option<String> {
    let registry = cluster.spec().schema_registry.as_ref()?;
    let service = named_service(cluster, &names::registry_service(cluster.name()))?;
    let port = match registry.kind {
        ListenerType::NodePort => service.spec.as_ref()?.ports.as_ref()?.first()?.node_port?,
        ListenerType::Internal | ListenerType::LoadBalancer => registry.port.into(),
    };
    let scheme = if registry.tls { "https" } else { "http" };
    Some(format!("{scheme}://{}", join(&registry_host(cluster, registry)?, port)))
}

/// Returns the host names and IP addresses that a node's certificate must have, sorted.
pub fn certificate_names(cluster: &Cluster<'_>, node: &Node<'_>) -> Vec<String> {
    let namespace = namespace_of(cluster.kastle);
    let mut names = BTreeSet::from(["localhost".to_owned()]);
    let bootstrap_service = node.pool.is_broker().then(|| names::bootstrap(cluster.name()));
    let registry =
        cluster.spec().registry_of(node.pool).filter(|it| it.tls && it.certificate_secret.is_none());
    names.extend(registry.and_then(|registry| registry_host(cluster, registry)));
    let registry_service = registry.map(|_| names::registry_service(cluster.name()));
    let own_service = names::node(cluster.name(), node.id);
    for service in [bootstrap_service, registry_service, Some(own_service)].into_iter().flatten() {
        names.extend(
            ["", ".svc", ".svc.cluster.local"].map(|suffix| format!("{service}.{namespace}{suffix}")),
        );
        names.insert(service);
    }
    let uses_own_certificate = |listener: &&Listener| listener.tls && listener.certificate_secret.is_none();
    for listener in cluster.spec().listeners.iter().filter(uses_own_certificate) {
        let Some(own) = advertised(cluster, node, listener) else { continue };
        names.extend(own.host.or_else(|| node.host_ip.clone()));
        names.extend(bootstrap(cluster, listener).map(|(host, _)| host));
    }
    names.into_iter().collect()
}

/// Returns the listeners that a node opens for clients, each with its address.
pub(super) fn open_listeners<'a>(cluster: &Cluster<'a>, node: &Node<'_>) -> Vec<(&'a Listener, Advertised)> {
    let open = |listener: &'a Listener| Some((listener, advertised(cluster, node, listener)?));
    cluster.spec().listeners.iter().filter_map(open).collect()
}

/// Returns `HOST:PORT`, with brackets around an IPv6 address.
pub(super) fn join(host: &str, port: i32) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

fn advertised(cluster: &Cluster<'_>, node: &Node<'_>, listener: &Listener) -> Option<Advertised> {
    if !node.pool.is_broker() {
        return None;
    }
    let given = listener.advertised_host.as_ref().map(|host| host.replace("{nodeId}", &node.id.to_string()));
    let host = match listener.kind {
        ListenerType::Internal => Some(given.unwrap_or_else(|| cluster.host(node.id))),
        ListenerType::NodePort => given,
        ListenerType::LoadBalancer => {
            Some(given.or_else(|| load_balancer(cluster, listener, Some(node.id)))?)
        }
    };
    Some(Advertised { host, port: port(cluster, listener, Some(node.id))? })
}

fn bootstrap(cluster: &Cluster<'_>, listener: &Listener) -> Option<(String, i32)> {
    let host = listener.bootstrap_host.clone().or_else(|| match listener.kind {
        ListenerType::Internal => Some(names::bootstrap_host(cluster.name(), namespace_of(cluster.kastle))),
        ListenerType::NodePort => None,
        ListenerType::LoadBalancer => load_balancer(cluster, listener, None),
    })?;
    Some((host, port(cluster, listener, None)?))
}

fn registry_host(cluster: &Cluster<'_>, registry: &SchemaRegistry) -> Option<String> {
    let service = names::registry_service(cluster.name());
    registry.host.clone().or_else(|| match registry.kind {
        ListenerType::Internal => Some(format!("{service}.{}.svc", namespace_of(cluster.kastle))),
        ListenerType::NodePort => None,
        ListenerType::LoadBalancer => ingress_host(named_service(cluster, &service)?),
    })
}

fn port(cluster: &Cluster<'_>, listener: &Listener, id: Option<NodeId>) -> Option<i32> {
    if listener.kind != ListenerType::NodePort {
        return Some(listener.port.into());
    }
    // A prescribed port may belong to another Service, so only an assigned one is advertised.
    let ports = service(cluster, listener, id)?.spec.as_ref()?.ports.as_ref()?;
    let assigned = ports.iter().filter_map(|port| port.node_port);
    assigned.max_by_key(|&port| Some(port) == fixed_node_port(listener, id))
}

/// Returns `None` for an address that the listener's Services share, as in some development clusters: it would lead
/// clients to the wrong broker.
fn load_balancer(cluster: &Cluster<'_>, listener: &Listener, id: Option<NodeId>) -> Option<String> {
    let host = ingress_host(service(cluster, listener, id)?)?;
    let is_of_listener = |service: &&Service| {
        service.metadata.labels.as_ref().and_then(|it| it.get(names::LISTENER_LABEL)) == Some(&listener.name)
    };
    let hosts = cluster.services.iter().filter(is_of_listener).filter_map(ingress_host);
    (hosts.filter(|other| *other == host).count() <= 1).then_some(host)
}

fn ingress_host(service: &Service) -> Option<String> {
    let status = service.status.as_ref()?;
    let ingress = status.load_balancer.as_ref()?.ingress.as_ref()?;
    // The lowest, so that a provider that reorders the list causes no restart.
    let hostname = ingress.iter().filter_map(|it| it.hostname.clone()).min();
    hostname.or_else(|| {
        ingress.iter().filter_map(|it| it.ip.clone()).min_by_key(|ip| (ip.contains(':'), ip.clone()))
    })
}

fn service<'a>(cluster: &Cluster<'a>, listener: &Listener, id: Option<NodeId>) -> Option<&'a Service> {
    named_service(cluster, &names::external_service(cluster.name(), &listener.name, id))
}

fn named_service<'a>(cluster: &Cluster<'a>, name: &str) -> Option<&'a Service> {
    cluster.services.iter().find(|service| service.metadata.name.as_deref() == Some(name))
}
