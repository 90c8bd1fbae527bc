//! Connection failures that are caused by TLS or SASL settings, as opposed to an outage.
//!
//! They travel inside an [`io::Error`]. A tool prints them instead of "is it running?". A node logs them as warnings,
//! although most of its callers retry failed connections silently.

use std::io;

/// The cause of a failure and the setting to change.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub struct SecurityError {
    message: String,
    /// Whether the peer did not understand the handshake, so that it may be another kind of service.
    pub(crate) is_protocol_mismatch: bool,
}

impl SecurityError {
    /// Wraps a message in an IO error.
    pub fn io(message: impl Into<String>) -> io::Error {
        io::Error::other(Self { message: message.into(), is_protocol_mismatch: false })
    }

    /// Like [`Self::io`], for a peer that did not understand the handshake.
    pub fn protocol_mismatch(message: String) -> io::Error {
        io::Error::other(Self { message, is_protocol_mismatch: true })
    }

    /// Wraps a message in a `PermissionDenied` error, for a failed SASL authentication.
    pub(crate) fn denied(message: String, is_protocol_mismatch: bool) -> io::Error {
        io::Error::new(io::ErrorKind::PermissionDenied, Self { message, is_protocol_mismatch })
    }

    /// The security error inside `error`, if any.
    pub(crate) fn find_in(error: &io::Error) -> Option<&Self> {
        error.get_ref()?.downcast_ref()
    }

    /// Logs the error. The text is the same for each attempt, so the node's log reduces it to one line a minute.
    pub(crate) fn warn(&self, peer: &str) {
        tracing::warn!(peer, error = %self, "cannot set up TLS or SASL with another node");
    }
}
