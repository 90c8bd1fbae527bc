//! The interface to Kerberos that GSSAPI authentication needs. Implementations may block on file and network
//! IO.

use model::Timestamp;

/// One side of a Kerberos security context.
pub trait SecurityContext: Send {
    /// Processes the peer's token, which is empty on the client's first call. Returns the token to send, and
    /// whether the context is established.
    fn step(&mut self, token: &[u8]) -> Result<(Vec<u8>, bool), TicketError>;

    /// Signs a message for the peer.
    fn wrap(&mut self, message: &[u8]) -> Result<Vec<u8>, TicketError>;

    /// Verifies a message that the peer signed, and returns its content.
    fn unwrap(&mut self, message: &[u8]) -> Result<Vec<u8>, TicketError>;
}

/// The server side of a security context.
pub trait AcceptorContext: SecurityContext {
    /// Returns the client's ticket. The context must be established.
    fn ticket(&self) -> Result<Ticket, TicketError>;
}

/// The identity and the expiry from a client's ticket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ticket {
    /// The user name that the principal maps to.
    pub user: String,
    /// The ticket's expiry.
    pub expires: Option<Timestamp>,
}

/// A Kerberos failure.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct TicketError {
    /// The message of the Kerberos library.
    pub reason: String,
    /// Whether a retry may succeed.
    pub is_transient: bool,
}

impl TicketError {
    /// Creates an error that a retry does not fix.
    pub fn permanent(reason: String) -> Self {
        Self { reason, is_transient: false }
    }
}
