//! The request context, which identifies the client and authorizes its operations wherever a request is
//! handled.

use std::any::Any;
use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use core::net::{IpAddr, Ipv4Addr, SocketAddr};
use model::ErrorCode;
use wire::api::{ApiKey, ListenerKind};
use wire::messages::StrBytes;

use crate::authorizer::{Authorizer, Unrestricted};
use crate::operation::{Operation, Resource, ResourceType};
use crate::principal::Principal;

/// A listener as configured.
#[derive(Clone, Debug)]
pub struct ListenerSpec {
    /// Its name in `listeners`.
    pub name: String,
    /// The kind of listener: broker or controller.
    pub kind: ListenerKind,
    /// The address to bind, `host:port`. An empty host means every interface.
    pub address: String,
}

/// The remote end of a connection.
#[derive(Clone)]
pub struct Peer {
    /// The authenticated principal.
    pub principal: Principal,
    /// The remote address.
    pub address: SocketAddr,
    /// The listener that accepted the connection.
    pub listener: Arc<ListenerSpec>,
    /// The authorizer for its requests.
    pub authorizer: Arc<dyn Authorizer>,
    /// State that lives as long as the connection, across reauthentications.
    pub connection: Arc<ConnectionInfo>,
}

/// Per-connection state. Hold a [`std::sync::Weak`] to it to detect that the connection has closed.
#[derive(Debug, Default)]
pub struct ConnectionInfo {
    /// The client software, once the client has sent it in ApiVersions.
    software: OnceLock<Box<Software>>,
    round_trip: OnceLock<Duration>,
    impersonator: OnceLock<Box<str>>,
    /// State that the Produce handler keeps between requests.
    pub produce_state: OnceLock<Box<dyn Any + Send + Sync>>,
}

/// The name and version of the client software (KIP-511).
#[derive(Debug)]
struct Software {
    name: String,
    version: String,
}

/// The maximum length of a stored name or version, which stays in memory for the life of the connection.
const SOFTWARE_BYTES_MAX: usize = 255;
/// Kafka's placeholder for an unknown software name or version.
const UNKNOWN: &str = "unknown";

/// The client, API and version of a request.
#[derive(Clone)]
pub struct RequestContext {
    /// The API key.
    pub api_key: i16,
    /// The version of the request and its response.
    pub version: i16,
    /// The client id. It is a slice of the request frame, so copy it before storing it.
    pub client_id: Option<StrBytes>,
    /// The client.
    pub peer: Arc<Peer>,
}

impl ConnectionInfo {
    /// Records the client software. Only the first valid call has an effect.
    pub fn set_software(&self, name: &str, version: &str) {
        if name.len().max(version.len()) <= SOFTWARE_BYTES_MAX {
            let software = || Box::new(Software { name: name.to_owned(), version: version.to_owned() });
            self.software.get_or_init(software);
        }
    }

    /// Notes the time between a request and the last traffic before it. A client waits for the ApiVersions response, so the
    /// first pause after that is an upper bound of its round trip.
    pub fn record_pause(&self, pause: Duration) {
        if self.software.get().is_some() {
            self.round_trip.get_or_init(|| pause);
        }
    }

    /// An upper bound of the round-trip time; `None` if the client has not named its software in ApiVersions.
    pub fn round_trip(&self) -> Option<Duration> {
        self.round_trip.get().copied()
    }

    /// Records the principal and address of a peer that hands the connection over to a user of its web console.
    pub fn set_impersonator(&self, peer: &Peer) {
        self.impersonator
            .get_or_init(|| format!("{} at {}", peer.principal, peer.address.ip().to_canonical()).into());
    }

    /// Returns the peer that opened the connection, if the connection now acts as another user.
    pub fn impersonator(&self) -> Option<&str> {
        self.impersonator.get().map(AsRef::as_ref)
    }

    /// Returns the name and version of the client software.
    pub fn software(&self) -> (&str, &str) {
        self.software.get().map_or((UNKNOWN, UNKNOWN), |software| (&software.name, &software.version))
    }
}

impl Peer {
    /// Formats the IP address as Java does.
    pub fn host(&self) -> String {
        match self.address.ip().to_canonical() {
            IpAddr::V4(address) => address.to_string(),
            IpAddr::V6(address) => {
                let parts: Vec<String> = address.segments().iter().map(|part| format!("{part:x}")).collect();
                parts.join(":")
            }
        }
    }

    /// Returns a peer for the node's internal requests, which skip authorization.
    pub fn internal(kind: ListenerKind) -> Arc<Self> {
        Arc::new(Self {
            principal: Principal::default(),
            address: SocketAddr::from((Ipv4Addr::LOCALHOST, 0)),
            listener: Arc::new(ListenerSpec { name: String::new(), kind, address: String::new() }),
            authorizer: Arc::new(Unrestricted),
            connection: Arc::default(),
        })
    }
}

impl RequestContext {
    /// Creates the context for a request from `peer` without a client id.
    pub fn new(api: ApiKey, version: i16, peer: Arc<Peer>) -> Self {
        Self { api_key: api as i16, version, client_id: None, peer }
    }

    /// Whether authorization is enabled for this request.
    pub fn is_restricted(&self) -> bool {
        !self.peer.authorizer.is_open()
    }

    /// Authorizes an operation on a resource, and records a denial in the audit log.
    pub fn authorize(&self, operation: Operation, resource: Resource<'_>) -> bool {
        let is_allowed = self.authorize_silently(operation, resource);
        if !is_allowed {
            self.audit_denial(operation, resource);
        }
        is_allowed
    }

    /// Authorizes an operation without an audit event: for filtering a list, or when another permission can
    /// also allow the request.
    pub fn authorize_silently(&self, operation: Operation, resource: Resource<'_>) -> bool {
        let Peer { authorizer, principal, address, .. } = self.peer.as_ref();
        authorizer.permits(principal, address.ip(), operation, resource)
    }

    /// Authorizes the creation of a topic, which needs Create on the cluster or on the topic.
    pub fn authorize_create_topic(&self, topic: &str) -> bool {
        self.authorize_silently(Operation::Create, Resource::CLUSTER)
            || self.authorize(Operation::Create, Resource::topic(topic))
    }

    /// Like [`Self::authorize`], but returns the error code of a denial.
    pub fn check(&self, operation: Operation, resource: Resource<'_>) -> Result<(), ErrorCode> {
        if self.authorize(operation, resource) { Ok(()) } else { Err(resource.kind.authorization_error()) }
    }

    /// Authorizes an operation on at least one resource of a type, and records a denial in the audit log.
    pub fn authorize_by_resource_type(&self, operation: Operation, kind: ResourceType) -> bool {
        let Peer { authorizer, principal, address, .. } = self.peer.as_ref();
        let is_allowed = authorizer.permits_any(principal, address.ip(), operation, kind);
        if !is_allowed {
            self.audit_denial(operation, Resource { kind, name: "*" });
        }
        is_allowed
    }

    fn audit_denial(&self, operation: Operation, resource: Resource<'_>) {
        let Peer { authorizer, principal, address, .. } = self.peer.as_ref();
        authorizer.on_denied(principal, address.ip(), self.api_key, operation, resource);
    }

    /// Returns the authorized operations on a resource, as the bit field of Kafka's responses.
    pub fn authorized_operations(&self, resource: Resource<'_>) -> i32 {
        let permitted = resource
            .kind
            .operations()
            .iter()
            .filter(|operation| self.authorize_silently(**operation, resource));
        permitted.fold(0, |bits, operation| bits | 1 << *operation as i32)
    }
}

impl fmt::Debug for RequestContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let api = wire::api::name(self.api_key);
        write!(f, "{api} {} of {} at {}", self.version, self.peer.principal, self.peer.address)
    }
}

#[cfg(test)]
mod tests {
    use wire::api::{ApiKey, ListenerKind};

    use super::{ConnectionInfo, Peer, RequestContext, SOFTWARE_BYTES_MAX};
    use crate::Resource;

    #[test]
    fn a_connection_records_the_first_valid_client_software() {
        let connection = ConnectionInfo::default();
        assert_eq!(connection.software(), ("unknown", "unknown"));
        connection.set_software(&"x".repeat(SOFTWARE_BYTES_MAX + 1), "1");
        assert_eq!(connection.software(), ("unknown", "unknown"));
        connection.set_software("librdkafka", "2.12.1");
        connection.set_software("other", "1");
        assert_eq!(connection.software(), ("librdkafka", "2.12.1"));
    }

    #[test]
    fn the_round_trip_is_the_first_pause_after_api_versions() {
        let (connection, millis) = (ConnectionInfo::default(), std::time::Duration::from_millis);
        connection.record_pause(millis(1));
        assert_eq!(connection.round_trip(), None);
        connection.set_software("librdkafka", "2.12.1");
        connection.record_pause(millis(600));
        connection.record_pause(millis(2));
        assert_eq!(connection.round_trip(), Some(millis(600)));
    }

    #[test]
    fn hosts_are_written_as_java_writes_them() {
        let check = |address: &str, host: &str| {
            let address = address.parse().expect("an address");
            let peer = Peer { address, ..Peer::clone(&Peer::internal(ListenerKind::Broker)) };
            assert_eq!(peer.host(), host);
        };
        check("10.0.0.7:1", "10.0.0.7");
        check("[::ffff:10.0.0.7]:1", "10.0.0.7");
        check("[::1]:1", "0:0:0:0:0:0:0:1");
        check("[fe80::a0]:1", "fe80:0:0:0:0:0:0:a0");
    }

    /// The expected values are those of Kafka when every operation is allowed.
    #[test]
    fn authorized_operations_use_kafkas_bit_field() {
        let ctx = RequestContext::new(ApiKey::Metadata, 12, Peer::internal(ListenerKind::Broker));
        assert_eq!(ctx.authorized_operations(Resource::topic("t")), 0b1101_1111_1000);
        assert_eq!(ctx.authorized_operations(Resource::group("g")), 0b1101_0100_1000);
        assert_eq!(ctx.authorized_operations(Resource::CLUSTER), 0b1_1111_1010_0000);
        assert_eq!(ctx.authorized_operations(Resource::transactional_id("x")), 1 << 4 | 1 << 8 | 1 << 15);
    }
}
