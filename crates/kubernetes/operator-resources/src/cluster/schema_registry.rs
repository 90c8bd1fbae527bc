//! The brokers' built-in schema registry: its port, its encryption and its Service.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::ListenerType;
use crate::names;

/// The built-in schema registry.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct SchemaRegistry {
    /// The port of the pods and the Service. 9090, 9091 and 9644 are reserved.
    #[schemars(range(min = 1024, max = 65535))]
    pub port: u16,
    /// The kind of the Service `NAME-schema-registry`. With each kind, pods can use that name.
    #[serde(rename = "type")]
    pub kind: ListenerType,
    /// Serves HTTPS. If false, passwords and tokens are sent in plain text, and client certificates cannot be used.
    pub tls: bool,
    /// A `kubernetes.io/tls` Secret with the certificate for all brokers. Without it, the operator's CA issues one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub certificate_secret: Option<String>,
    /// The host name or IPv4 address that clients use, for the status and the certificates. Without it, they use the
    /// Service or its load balancer. `NodePort` needs it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), regex(pattern = "^[-a-zA-Z0-9.]+$"))]
    pub host: Option<String>,
    /// For `NodePort`: the node port. Without it, Kubernetes chooses one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1024, max = 65535))]
    pub node_port: Option<u16>,
    /// Annotations for the Service.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
    /// For `LoadBalancer`: as in a Service.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub load_balancer_class: Option<String>,
    /// For `LoadBalancer`: as in a Service.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub load_balancer_source_ranges: Vec<String>,
}

impl SchemaRegistry {
    /// Returns the name of its port in the pods and the Service.
    pub(crate) fn port_name(&self) -> &'static str {
        if self.tls { names::REGISTRY_HTTPS_PORT } else { names::REGISTRY_HTTP_PORT }
    }
}

impl Default for SchemaRegistry {
    fn default() -> Self {
        Self {
            port: 8081,
            kind: ListenerType::Internal,
            tls: true,
            certificate_secret: None,
            host: None,
            node_port: None,
            annotations: BTreeMap::new(),
            load_balancer_class: None,
            load_balancer_source_ranges: Vec::new(),
        }
    }
}
