//! SASL credentials: passwords, OAuth tokens and Kerberos keys.

use std::path::PathBuf;
use std::time::Duration;

use model::Mechanism;

use crate::secret::Secret;
use crate::tls::TlsConfig;

/// SASL credentials for outgoing connections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SaslLogin {
    /// PLAIN or SCRAM.
    Password {
        /// The mechanism.
        mechanism: Mechanism,
        /// The user name.
        user: String,
        /// The password.
        password: Secret,
        /// Whether the name and the password are a delegation token's id and HMAC (`tokenauth=true`).
        by_token: bool,
    },
    /// OAUTHBEARER.
    Token(Box<TokenSource>),
    /// GSSAPI.
    Ticket(Box<KerberosLogin>),
}

impl SaslLogin {
    /// Returns the SASL mechanism.
    pub fn mechanism(&self) -> Mechanism {
        match self {
            Self::Password { mechanism, .. } => *mechanism,
            Self::Token(_) => Mechanism::OAuthBearer,
            Self::Ticket(_) => Mechanism::Gssapi,
        }
    }
}

/// The source of this process's own tokens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenSource {
    /// `sasl.oauthbearer.token.endpoint.url`: a file with a token, or an endpoint that issues them.
    pub from: TokenLocation,
    /// `sasl.oauthbearer.client.credentials.client.id`.
    pub client: String,
    /// `sasl.oauthbearer.client.credentials.client.secret`.
    pub secret: Secret,
    /// `sasl.oauthbearer.scope`.
    pub scope: Option<String>,
    /// `sasl.oauthbearer.header.urlencode`: whether the client id and secret are percent-encoded.
    pub encodes_credentials: bool,
    /// The TLS settings for the endpoint.
    pub tls: TlsConfig,
}

/// The location of a token or of a key set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TokenLocation {
    /// In a file.
    File(PathBuf),
    /// At an endpoint, by its URL.
    Endpoint(String),
}

/// GSSAPI settings of a listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KerberosConfig {
    /// `keyTab`; `None` for the default keytab.
    pub keytab: Option<String>,
    /// `principal`: the listener's service principal.
    pub principal: String,
    /// `sasl.kerberos.principal.to.local.rules`.
    pub rules: Vec<String>,
}

/// Kerberos credentials for outgoing connections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KerberosLogin {
    /// `sasl.kerberos.service.name`: the first component of the servers' principals.
    pub service: String,
    /// `principal`; `None` for the principal of the keytab or the ticket cache.
    pub principal: Option<String>,
    /// The source of the credentials.
    pub keys: KerberosKeys,
}

/// A keytab or a ticket cache.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KerberosKeys {
    /// `useKeyTab` and `keyTab`; `None` for the default keytab.
    Keytab(Option<String>),
    /// `useTicketCache` and `ticketCache`, which `kinit` fills; `None` for the current user's cache.
    Cache(Option<String>),
}

/// The token validation settings of a listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenConfig {
    /// `sasl.oauthbearer.jwks.endpoint.url`.
    pub keys: TokenLocation,
    /// `sasl.oauthbearer.jwks.endpoint.refresh.ms`.
    pub refresh: Duration,
    /// `sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms`.
    pub retry: Duration,
    /// `sasl.oauthbearer.expected.issuer`; `None` accepts any issuer.
    pub issuer: Option<String>,
    /// `sasl.oauthbearer.expected.audience`; empty accepts any audience.
    pub audience: Vec<String>,
    /// `sasl.oauthbearer.scope.claim.name`.
    pub scope_claim: String,
    /// `sasl.oauthbearer.sub.claim.name`.
    pub sub_claim: String,
    /// `sasl.oauthbearer.clock.skew.seconds`.
    pub clock_skew: Duration,
    /// The TLS settings for the endpoint: `ssl.truststore.*` of the JAAS entry, or else the system's CAs.
    pub tls: TlsConfig,
}
