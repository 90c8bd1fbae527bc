//! Listeners for clients: their Services, encryption and authentication.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A listener for clients.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Listener {
    /// The listener's name, which is part of the names of its Services.
    #[schemars(length(max = 11), regex(pattern = "^[a-z][a-z0-9]*$"))]
    pub name: String,
    /// The port of the pods and the Services. 9090, 9091 and 9644 are reserved.
    #[schemars(range(min = 1024, max = 65535))]
    pub port: u16,
    /// The kind of Service. `NodePort` and `LoadBalancer` create one for each broker, and one for bootstrapping.
    #[serde(default, rename = "type")]
    pub kind: ListenerType,
    /// Encrypts connections.
    #[serde(default)]
    pub tls: bool,
    /// A `kubernetes.io/tls` Secret with the certificate for all brokers. Without it, the operator's CA issues one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub certificate_secret: Option<String>,
    /// The way in which clients authenticate. `SCRAM` is SCRAM-SHA-512.
    #[serde(default)]
    pub authentication: Authentication,
    /// For `mTLS`: a Secret whose `ca.crt` is trusted in addition to the CA of the KastleUsers.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub client_ca_secret: Option<String>,
    /// For `OAuth`: the issuer of the tokens.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub oauth: Option<OAuth>,
    /// The host name that each broker advertises, with `{nodeId}` for its ID. Without it, a broker advertises its
    /// Service, the IP address of its Kubernetes node, or its load balancer.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), regex(pattern = r"^([-a-zA-Z0-9.]|\{nodeId\})+$"))]
    pub advertised_host: Option<String>,
    /// The host name for bootstrapping, for the status and the certificates.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), regex(pattern = "^[-a-zA-Z0-9.]+$"))]
    pub bootstrap_host: Option<String>,
    /// For `NodePort`: the node port for bootstrapping. A broker has this port plus 1 plus its ID. Without it,
    /// Kubernetes chooses the ports.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1024, max = 65000))]
    pub node_port: Option<u16>,
    /// Annotations for the Services of a `NodePort` or `LoadBalancer` listener. In a value, `{nodeId}` stands for the
    /// broker's ID, or for `bootstrap`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
    /// For `LoadBalancer`: as in a Service.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub load_balancer_class: Option<String>,
    /// For `LoadBalancer`: as in a Service.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub load_balancer_source_ranges: Vec<String>,
}

/// The kind of a listener's Services.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ListenerType {
    #[default]
    Internal,
    NodePort,
    LoadBalancer,
}

/// The way in which the clients of a listener authenticate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Authentication {
    #[default]
    None,
    #[serde(rename = "SCRAM")]
    Scram,
    #[serde(rename = "mTLS")]
    Mtls,
    OAuth,
}

/// An issuer of JWTs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct OAuth {
    /// The `iss` claim that tokens must have.
    #[schemars(length(min = 1))]
    pub issuer: String,
    /// The `aud` claim that tokens must have.
    #[schemars(length(min = 1))]
    pub audience: String,
    /// The URL of the issuer's signing keys.
    #[schemars(length(min = 1))]
    pub jwks_url: String,
    /// The claim with the user name; `sub` by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1))]
    pub user_name_claim: Option<String>,
    /// A Secret whose `ca.crt` is trusted for `jwksUrl` instead of the public CAs.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub ca_secret: Option<String>,
}

impl Listener {
    /// Creates an internal listener without encryption or authentication.
    pub fn new(name: &str, port: u16) -> Self {
        Self {
            name: name.to_owned(),
            port,
            kind: ListenerType::Internal,
            tls: false,
            certificate_secret: None,
            authentication: Authentication::None,
            client_ca_secret: None,
            oauth: None,
            advertised_host: None,
            bootstrap_host: None,
            node_port: None,
            annotations: BTreeMap::new(),
            load_balancer_class: None,
            load_balancer_source_ranges: Vec::new(),
        }
    }

    /// Returns the `security.protocol` of its clients.
    pub fn protocol(&self) -> &'static str {
        let has_sasl = matches!(self.authentication, Authentication::Scram | Authentication::OAuth);
        match (has_sasl, self.tls) {
            (false, false) => "PLAINTEXT",
            (false, true) => "SSL",
            (true, false) => "SASL_PLAINTEXT",
            (true, true) => "SASL_SSL",
        }
    }

    /// Whether it has Services of its own, for clients outside Kubernetes.
    pub fn is_external(&self) -> bool {
        self.kind != ListenerType::Internal
    }
}
