//! Failures to get a response from a node, classified by what the user must correct.

use std::time::Duration;

use net::{ConnectError, Connection, Network, SendError};

/// The timeout for finding out whether a listener requires SASL.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// The reason why one or several nodes returned no response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{cause}")]
pub struct ConnectionError {
    /// The class of the cause.
    pub kind: ConnectionErrorKind,
    /// The cause for each node that was tried.
    pub cause: String,
    /// The origin of the settings that may be wrong.
    pub sources: Sources,
    /// Whether the peer may have accepted the connection without understanding the handshake.
    pub(crate) may_be_another_protocol: bool,
    /// Whether the peer refused a pooled client because it runs Kafka or an earlier release.
    pub(crate) is_other_software: bool,
}

/// The classes of [`ConnectionError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConnectionErrorKind {
    /// The node is down or unresponsive. Another node may work.
    Unreachable,
    /// The node is unreachable at the address that it advertises.
    Advertised,
    /// The port belongs to another service.
    WrongPort,
    /// The TLS or SASL settings do not match the listener's. Another node may work, with another certificate.
    Security,
    /// The node rejected the credentials or the mechanism, as any other node would.
    Denied,
    /// The node does not support the request.
    Unsupported,
    /// The request needs a broker's listener, and the address is a controller's.
    NotBroker,
    /// The client needs a controller's listener, and the address is a broker's.
    NotController,
    /// The node cannot be used with the identity of a pooled client. Another node may work.
    Refused,
}

/// The caller's names for the origin of a client's settings, such as a file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sources {
    /// The origin of the bootstrap servers. In an error, it is set only if none of them has responded yet.
    pub addresses: Option<String>,
    /// The origin of the TLS and SASL settings.
    pub security: Option<String>,
}

use ConnectionErrorKind as Kind;

impl ConnectionErrorKind {
    pub(crate) fn error(self, cause: impl ToString) -> ConnectionError {
        let sources = Sources::default();
        ConnectionError {
            kind: self,
            cause: cause.to_string(),
            sources,
            may_be_another_protocol: false,
            is_other_software: false,
        }
    }
}

impl ConnectionError {
    /// Whether no node was reached, as opposed to a node that rejected the client or the request.
    pub fn is_unreachable(&self) -> bool {
        matches!(self.kind, Kind::Unreachable | Kind::Advertised | Kind::WrongPort | Kind::Security)
    }

    /// Classifies the failure of the first request on `connection`.
    pub(crate) fn from_handshake(connection: &Connection, error: &SendError) -> Self {
        match connection.is_security_failure() {
            true => Kind::Security.error(error),
            false => Self { may_be_another_protocol: true, ..Kind::Unreachable.error(error) },
        }
    }

    /// Classifies a close of a connection without SASL, which is how a SASL listener rejects its first request.
    pub(crate) async fn after_close(
        network: &dyn Network,
        (host, port): &(String, u16),
        error: &SendError,
    ) -> Self {
        match tokio::time::timeout(PROBE_TIMEOUT, net::required_mechanisms(network, host, *port)).await {
            Ok(Some(mechanisms)) => Kind::Security.error(format!(
                "{host}:{port} requires SASL authentication; set security.protocol to SASL_SSL (with TLS) or \
                 SASL_PLAINTEXT, sasl.mechanism to one of {mechanisms}, and the credentials in sasl.jaas.config"
            )),
            _ => Kind::Unreachable.error(error),
        }
    }

    /// Whether another node may work.
    pub(crate) fn is_specific_to_node(&self) -> bool {
        self.is_unreachable() || self.kind == Kind::Refused
    }

    /// Joins the failures of several nodes. A security failure shows that the cluster is running.
    pub(crate) fn combine(failures: &[Self]) -> Self {
        let Some(first) = failures.first() else {
            return Kind::Unreachable.error("the node is not in the cluster's metadata");
        };
        let kind = if failures.iter().any(|failure| failure.kind == Kind::Security) {
            Kind::Security
        } else if failures.iter().all(|failure| failure.kind == first.kind) {
            first.kind
        } else {
            Kind::Unreachable
        };
        let cause = failures.iter().map(|failure| failure.cause.as_str()).collect::<Vec<_>>().join("; ");
        Self { is_other_software: failures.iter().all(|it| it.is_other_software), ..kind.error(cause) }
    }
}

impl From<ConnectError> for ConnectionError {
    fn from(error: ConnectError) -> Self {
        let kind = match (error.is_denied(), error.is_security_related()) {
            (true, _) => Kind::Denied,
            (false, true) => Kind::Security,
            (false, false) => Kind::Unreachable,
        };
        Self { may_be_another_protocol: error.may_be_another_protocol(), ..kind.error(&error) }
    }
}
