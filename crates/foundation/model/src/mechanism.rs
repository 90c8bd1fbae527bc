//! The supported SASL mechanisms.

use std::fmt;

/// A SASL mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mechanism {
    /// PLAIN: username and password in clear text (RFC 4616).
    Plain,
    /// SCRAM-SHA-256: challenge-response proof of a password (RFC 7677).
    ScramSha256,
    /// SCRAM-SHA-512: SCRAM with SHA-512.
    ScramSha512,
    /// OAUTHBEARER: an OAuth 2.0 bearer token (RFC 7628).
    OAuthBearer,
    /// GSSAPI: Kerberos (RFC 4752).
    Gssapi,
}

impl Mechanism {
    /// All supported mechanisms.
    pub const ALL: [Self; 5] =
        [Self::Plain, Self::ScramSha256, Self::ScramSha512, Self::OAuthBearer, Self::Gssapi];

    /// Looks up a mechanism by its SASL name, which is uppercase.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|mechanism| mechanism.name() == name)
    }

    /// Returns the SASL name.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::ScramSha256 => "SCRAM-SHA-256",
            Self::ScramSha512 => "SCRAM-SHA-512",
            Self::OAuthBearer => "OAUTHBEARER",
            Self::Gssapi => "GSSAPI",
        }
    }
}

impl fmt::Display for Mechanism {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
