//! Errors of requests, connections and sessions.

use std::io;

/// The error of a ZooKeeper request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("the znode does not exist")]
    NoNode,
    #[error("the znode already exists")]
    NodeExists,
    #[error("the znode was modified concurrently")]
    BadVersion,
    #[error("the znode has children")]
    NotEmpty,
    #[error("the znode's ACL denies access")]
    NoAuth,
    #[error("ZooKeeper returned error {0} ({meaning})", meaning = meaning(*.0))]
    Server(i32),
    /// The request may or may not have been applied.
    #[error("the connection was lost before the response arrived: {0}")]
    ConnectionLoss(String),
    #[error("malformed response: {0}")]
    MalformedResponse(String),
    /// The session has ended, and all further requests fail.
    #[error("{0}")]
    SessionEnded(String),
}

impl Error {
    /// Converts the nonzero error code of a response header.
    pub(super) fn from_code(code: i32) -> Self {
        match code {
            -101 => Self::NoNode,
            -102 => Self::NoAuth,
            -103 => Self::BadVersion,
            -110 => Self::NodeExists,
            -111 => Self::NotEmpty,
            code => Self::Server(code),
        }
    }
}

fn meaning(code: i32) -> &'static str {
    match code {
        -2 | -3 => "inconsistent data on the server",
        -5 | -8 => "malformed request or invalid arguments",
        -6 => "this server version does not implement the request",
        -7 | -122 => "the operation timed out",
        -108 => "an ephemeral znode cannot have children",
        -114 => "invalid ACL; an ACL with the `auth` scheme requires authentication",
        -119 => "the server is read-only",
        -125 => "a quota is exceeded",
        _ => "see KeeperException.Code",
    }
}

/// The reason why a connection can no longer be used.
#[derive(Debug)]
pub(super) enum ConnectionFailure {
    /// Only this connection failed; another one may succeed.
    Connection(io::Error),
    /// The session failed; reconnecting would not help.
    Session(Error),
}

impl From<io::Error> for ConnectionFailure {
    fn from(error: io::Error) -> Self {
        Self::Connection(error)
    }
}

impl ConnectionFailure {
    pub fn session(reason: impl Into<String>) -> Self {
        Self::Session(Error::SessionEnded(reason.into()))
    }
}
