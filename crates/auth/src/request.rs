//! Who asks: the one type that goes with a request wherever it is answered.

use core::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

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
    /// Whom it serves.
    pub kind: ListenerKind,
    /// The address to bind, `host:port`; no host is every interface.
    pub address: String,
}

/// The other end of a connection.
#[derive(Clone)]
pub struct Peer {
    /// Who it is.
    pub principal: Principal,
    /// Where it is.
    pub address: SocketAddr,
    /// Where it came in.
    pub listener: Arc<ListenerSpec>,
    /// Who decides what it may do.
    pub authorizer: Arc<dyn Authorizer>,
    /// Held as long as the connection lasts, whoever logs in over it.
    pub line: Arc<Line>,
}

/// A connection, for whoever wants to know whether it has ended: keep a [`std::sync::Weak`] of it.
#[derive(Debug, Default)]
pub struct Line {
    /// What speaks at the other end, once it has said so.
    software: OnceLock<Box<Software>>,
    round_trip: OnceLock<Duration>,
}

/// A client's program, as it calls itself (KIP-511).
#[derive(Debug)]
struct Software {
    name: String,
    version: String,
}

/// Longest name or version that is kept: they last as long as a connection.
const SOFTWARE_BYTES_MAX: usize = 255;
/// Kafka's name and version of a program that did not say what it is.
const UNKNOWN: &str = "unknown";

/// Who asks, what, and in which version.
#[derive(Clone)]
pub struct RequestContext {
    /// The API's number.
    pub api_key: i16,
    /// The version of request and response.
    pub version: i16,
    /// What the client calls itself. A slice of the frame: copy what is kept.
    pub client_id: Option<StrBytes>,
    /// Whoever is at the other end.
    pub peer: Arc<Peer>,
}

impl Line {
    /// Keeps what speaks at the other end. What it said first counts.
    pub fn introduce(&self, name: &str, version: &str) {
        if name.len().max(version.len()) <= SOFTWARE_BYTES_MAX {
            let software = || Box::new(Software { name: name.to_owned(), version: version.to_owned() });
            self.software.get_or_init(software);
        }
    }

    /// Notes the time between a request and the last traffic before it. A client waits for the ApiVersions response, so the
    /// first pause after that is an upper bound of its round trip.
    pub fn note_pause(&self, pause: Duration) {
        if self.software.get().is_some() {
            self.round_trip.get_or_init(|| pause);
        }
    }

    /// An upper bound of the round-trip time; `None` if the client has not named its software in ApiVersions.
    pub fn round_trip(&self) -> Option<Duration> {
        self.round_trip.get().copied()
    }

    /// Name and version of what speaks at the other end.
    pub fn software(&self) -> (&str, &str) {
        self.software.get().map_or((UNKNOWN, UNKNOWN), |software| (&software.name, &software.version))
    }
}

impl Peer {
    /// Its address as Java writes it.
    pub fn host(&self) -> String {
        match self.address.ip().to_canonical() {
            IpAddr::V4(address) => address.to_string(),
            IpAddr::V6(address) => {
                let parts: Vec<String> = address.segments().iter().map(|part| format!("{part:x}")).collect();
                parts.join(":")
            }
        }
    }

    /// This node itself, which needs no permission.
    pub fn own(kind: ListenerKind) -> Arc<Self> {
        Arc::new(Self {
            principal: Principal::default(),
            address: SocketAddr::from((Ipv4Addr::LOCALHOST, 0)),
            listener: Arc::new(ListenerSpec { name: String::new(), kind, address: String::new() }),
            authorizer: Arc::new(Unrestricted),
            line: Arc::default(),
        })
    }
}

impl RequestContext {
    /// A request of `peer`, which says nothing of its program.
    pub fn new(api: ApiKey, version: i16, peer: Arc<Peer>) -> Self {
        Self { api_key: api as i16, version, client_id: None, peer }
    }

    /// Whether there is anything that whoever asks may not do.
    pub fn is_restricted(&self) -> bool {
        !self.peer.authorizer.is_open()
    }

    /// Whether whoever asks may do that with that resource, which they want to: a no is noted in the audit log.
    pub fn may(&self, operation: Operation, resource: Resource<'_>) -> bool {
        let may = self.could(operation, resource);
        if !may {
            self.tell_denied(operation, resource);
        }
        may
    }

    /// The same where nobody is refused: what is left out of a list, or permitted in another way too.
    pub fn could(&self, operation: Operation, resource: Resource<'_>) -> bool {
        let Peer { authorizer, principal, address, .. } = self.peer.as_ref();
        authorizer.permits(principal, address.ip(), operation, resource)
    }

    /// Whether whoever asks may create that topic, which they want to: by a permission for it or for the cluster.
    pub fn may_create(&self, topic: &str) -> bool {
        self.could(Operation::Create, Resource::CLUSTER)
            || self.may(Operation::Create, Resource::topic(topic))
    }

    /// Whether whoever asks may do that with that resource, or what they are told.
    pub fn check(&self, operation: Operation, resource: Resource<'_>) -> Result<(), ErrorCode> {
        if self.may(operation, resource) { Ok(()) } else { Err(resource.kind.refusal()) }
    }

    /// Whether there may be any resource of that type with which whoever asks may do that.
    pub fn may_with_any(&self, operation: Operation, kind: ResourceType) -> bool {
        let Peer { authorizer, principal, address, .. } = self.peer.as_ref();
        let may = authorizer.permits_any(principal, address.ip(), operation, kind);
        if !may {
            self.tell_denied(operation, Resource { kind, name: "*" });
        }
        may
    }

    fn tell_denied(&self, operation: Operation, resource: Resource<'_>) {
        let Peer { authorizer, principal, address, .. } = self.peer.as_ref();
        authorizer.denied(principal, address.ip(), self.api_key, operation, resource);
    }

    /// All that whoever asks may do with a resource, as the bits in which Kafka's responses tell it.
    pub fn operations(&self, resource: Resource<'_>) -> i32 {
        let permitted =
            resource.kind.operations().iter().filter(|operation| self.could(**operation, resource));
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

    use super::{Line, Peer, RequestContext, SOFTWARE_BYTES_MAX};
    use crate::Resource;

    #[test]
    fn a_connection_remembers_what_speaks_at_its_other_end() {
        let line = Line::default();
        assert_eq!(line.software(), ("unknown", "unknown"));
        line.introduce(&"x".repeat(SOFTWARE_BYTES_MAX + 1), "1");
        assert_eq!(line.software(), ("unknown", "unknown"));
        line.introduce("librdkafka", "2.12.1");
        line.introduce("other", "1");
        assert_eq!(line.software(), ("librdkafka", "2.12.1"));
    }

    #[test]
    fn the_round_trip_is_the_first_pause_after_api_versions() {
        let (line, millis) = (Line::default(), std::time::Duration::from_millis);
        line.note_pause(millis(1));
        assert_eq!(line.round_trip(), None);
        line.introduce("librdkafka", "2.12.1");
        line.note_pause(millis(600));
        line.note_pause(millis(2));
        assert_eq!(line.round_trip(), Some(millis(600)));
    }

    #[test]
    fn hosts_are_written_as_java_writes_them() {
        let check = |address: &str, host: &str| {
            let address = address.parse().expect("an address");
            let peer = Peer { address, ..Peer::clone(&Peer::own(ListenerKind::Broker)) };
            assert_eq!(peer.host(), host);
        };
        check("10.0.0.7:1", "10.0.0.7");
        check("[::ffff:10.0.0.7]:1", "10.0.0.7");
        check("[::1]:1", "0:0:0:0:0:0:0:1");
        check("[fe80::a0]:1", "fe80:0:0:0:0:0:0:a0");
    }

    /// What Kafka's brokers answer where everything is permitted.
    #[test]
    fn operations_are_told_in_kafkas_bits() {
        let asker = RequestContext::new(ApiKey::Metadata, 12, Peer::own(ListenerKind::Broker));
        assert_eq!(asker.operations(Resource::topic("t")), 0b1101_1111_1000);
        assert_eq!(asker.operations(Resource::group("g")), 0b1101_0100_1000);
        assert_eq!(asker.operations(Resource::CLUSTER), 0b1_1111_1010_0000);
        assert_eq!(asker.operations(Resource::transactional_id("x")), 1 << 4 | 1 << 8 | 1 << 15);
    }
}
