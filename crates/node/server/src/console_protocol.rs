//! The requests that a node sends to other nodes for its web console, as JSON in a tagged field of DescribeCluster.
//!
//! They need ClusterAction, like Envelope. Kafka and earlier releases ignore the tag, so their response has none.
//! Version 0.3 also uses them, so add only fields with a default. A new request belongs in `private_rpc::diagnosis`.
//!
//! A principal does not identify a node: tools may have ClusterAction, and each node may have its own principal. A
//! request for a user therefore names its [`Sender`], which the receiver confirms at that node's registered address.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{OnceLock, PoisonError};

use auth::Principal;
use bytes::Bytes;
use locks::Mutex;
use model::{Mechanism, NodeId};
use private_rpc::private_tags;
use serde::{Deserialize, Serialize};
use subtle::ConstantTimeEq;
use wire::messages::RequestKind;
use wire::server::Body;

/// The maximum size of a request, which leaves room for a large OAuth token.
pub const REQUEST_BYTES_MAX: usize = 128 << 10;

/// A request. It has no `Debug`, because it may hold a secret.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ConsoleRequest {
    /// Lists how the broker's listeners authenticate clients.
    DescribeListeners,
    /// Verifies a PLAIN password or an OAUTHBEARER token, whose settings only brokers have.
    Authenticate { mechanism: String, user: String, secret: String, sender: Option<Sender> },
    /// Makes the rest of the connection act as a user at an address. Without a user, it acts as an anonymous client.
    Impersonate { user: Option<ImpersonatedUser>, address: IpAddr, sender: Option<Sender> },
}

/// The node that sends a request. Version 0.3 names none.
#[derive(Serialize, Deserialize)]
pub struct Sender {
    pub node_id: i32,
    /// Random, and valid until the node stops. Only registered nodes receive it.
    pub secret: String,
}

/// This node's secret, and the last confirmed one of each other node.
#[derive(Default)]
pub struct SenderSecrets {
    own: OnceLock<String>,
    confirmed: Mutex<BTreeMap<i32, String>>,
}

/// A response.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ConsoleResponse {
    Listeners(Vec<ListenerAuthentication>),
    /// The user's name, and the expiry of its token in milliseconds since the Unix epoch.
    Authenticated {
        user: String,
        expires_at: Option<i64>,
    },
    Impersonated,
    /// The reason for a failure.
    Rejected(String),
}

/// A principal that has logged in.
#[derive(Serialize, Deserialize)]
pub struct ImpersonatedUser {
    name: String,
    #[serde(default)]
    by_token: bool,
    #[serde(default)]
    aliases: Vec<String>,
}

/// The authentication that a broker listener requires.
#[derive(Clone, Serialize, Deserialize)]
pub struct ListenerAuthentication {
    pub name: String,
    pub requires_certificate: bool,
    /// The enabled SASL mechanisms; empty without SASL.
    pub mechanisms: Vec<String>,
}

impl SenderSecrets {
    /// Returns the sender for the requests of `node`, which is this node.
    pub fn sender(&self, node: NodeId) -> Sender {
        let secret = self.own.get_or_init(|| {
            let mut bytes = [0; 32];
            getrandom::fill(&mut bytes).expect("the random source worked at startup");
            model::hex(bytes)
        });
        Sender { node_id: node.get(), secret: secret.clone() }
    }

    pub fn is_own(&self, secret: &str) -> bool {
        is_same(self.own.get(), secret)
    }

    pub fn is_confirmed(&self, sender: &Sender) -> bool {
        let confirmed = self.confirmed.lock().unwrap_or_else(PoisonError::into_inner);
        is_same(confirmed.get(&sender.node_id), &sender.secret)
    }

    pub fn set_confirmed(&self, Sender { node_id, secret }: Sender) {
        self.confirmed.lock().unwrap_or_else(PoisonError::into_inner).insert(node_id, secret);
    }
}

fn is_same(known: Option<&String>, secret: &str) -> bool {
    known.is_some_and(|known| known.as_bytes().ct_eq(secret.as_bytes()).into())
}

impl ListenerAuthentication {
    /// Whether the listener rejects anonymous clients.
    pub fn is_required(&self) -> bool {
        self.requires_certificate || !self.mechanisms.is_empty()
    }

    /// Whether the credentials of `mechanism` are all that a client needs.
    pub fn accepts(&self, mechanism: Mechanism) -> bool {
        !self.requires_certificate && self.mechanisms.iter().any(|name| name == mechanism.name())
    }
}

impl From<&Principal> for ImpersonatedUser {
    fn from(principal: &Principal) -> Self {
        let Principal { name, by_token, aliases, .. } = principal.clone();
        Self { name, by_token, aliases }
    }
}

impl From<ImpersonatedUser> for Principal {
    fn from(ImpersonatedUser { name, by_token, aliases }: ImpersonatedUser) -> Self {
        Self { by_token, aliases, ..Self::user(&name) }
    }
}

/// Returns the tagged field, if `body` is such a request.
pub fn request_field(body: &Body) -> Option<Bytes> {
    let Body::Message(message) = body else { return None };
    let RequestKind::DescribeCluster(request) = message.as_ref() else { return None };
    request.unknown_tagged_fields.get(&private_tags::CONSOLE).cloned()
}

/// Encodes a tagged field.
pub fn encode(message: &impl Serialize) -> Bytes {
    serde_json::to_vec(message).expect("strings and numbers always serialize").into()
}
