//! Credentials, step results and errors that all SASL mechanisms share.

use model::{Mechanism, Timestamp};

use super::context::{AcceptorContext, TicketError};
use super::credential::{Credential, Scram};
use crate::token::{Token, TokenError};

/// The credentials of a SASL client.
#[derive(Clone)]
pub struct ClientCredentials {
    /// The mechanism.
    pub mechanism: Mechanism,
    /// The user name.
    pub user: String,
    /// The password.
    pub password: String,
    /// Whether the name and the password are a delegation token's id and HMAC.
    pub by_token: bool,
}

/// The data needed to authenticate a client with a delegation token.
#[derive(Clone, PartialEq, Eq)]
pub struct DelegationCredential {
    /// The token's owner, as whom the client is authenticated.
    pub owner: String,
    /// The token's expiry.
    pub expires: Timestamp,
    /// The token's SCRAM credential.
    pub credential: Credential,
}

/// The server's source of credentials.
pub trait CredentialStore {
    /// Returns the password of a PLAIN user.
    fn password(&self, user: &str) -> Option<String>;

    /// Returns the credential of a SCRAM user.
    fn credential(&self, scram: Scram, user: &str) -> Option<Credential>;

    /// Returns the credential of the delegation token `id`, if the token exists and is valid.
    fn delegation_credential(&self, scram: Scram, id: &str) -> Option<DelegationCredential>;

    /// Validates an OAUTHBEARER token.
    fn validate_token(&self, token: &str) -> Result<Token, TokenError>;

    /// Creates the server's Kerberos security context, if it has a keytab.
    fn kerberos(&self) -> Option<Box<dyn AcceptorContext>> {
        None
    }

    /// Returns a secret of the cluster's nodes, from which the SCRAM salts of nonexistent users are derived.
    fn secret(&self) -> Vec<u8>;
}

/// The result of processing a client's message.
#[derive(Debug, PartialEq, Eq)]
pub enum SaslStep {
    /// The server sends this challenge and expects another message.
    Challenge(Vec<u8>),
    /// The client is authenticated.
    Done {
        /// The final message to the client.
        response: Vec<u8>,
        /// The authenticated user.
        user: String,
    },
}

/// An authentication failure.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SaslError {
    /// The reason is logged, but the client gets a generic message so that it cannot discover which users
    /// exist.
    #[error("{0}")]
    InvalidCredentials(&'static str),
    /// The client gets this message.
    #[error("{0}")]
    Public(String),
    /// The reason is logged, and the client gets a different message.
    #[error("{reason}")]
    Masked {
        /// The message for the client.
        client_message: String,
        /// The reason, for the log.
        reason: String,
    },
    /// A transient failure. The server closes the connection without a response, so that the client retries.
    #[error("{0}")]
    Transient(String),
}

impl SaslError {
    pub(super) fn authorization_id_mismatch() -> Self {
        Self::Public(
            "Authentication failed: Client requested an authorization id that is different from username"
                .to_owned(),
        )
    }

    /// Returns the error message for the client.
    pub fn message(&self, mechanism: Mechanism) -> String {
        match self {
            Self::Public(message) | Self::Masked { client_message: message, .. } => message.clone(),
            Self::InvalidCredentials(_) | Self::Transient(_) => format!(
                "Authentication failed during authentication due to invalid credentials with SASL mechanism {mechanism}"
            ),
        }
    }
}

/// An authentication failure that the client detects.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ClientError {
    /// The server's message is malformed.
    #[error("the server's SASL message is malformed")]
    Malformed,
    /// The server failed to authenticate itself.
    #[error("the server failed SCRAM verification: it did not prove that it has this user's credential")]
    ServerNotVerified,
    /// The iteration count is insecure or excessive.
    #[error("the server requested {0} SCRAM iterations, which is outside the accepted range")]
    Iterations(i32),
    /// The Kerberos ticket is missing or unusable.
    #[error(transparent)]
    Ticket(#[from] TicketError),
    /// The server requires a SASL security layer, which Kafka's protocol does not use.
    #[error("the server requires a GSSAPI security layer, which Kastle does not support")]
    SecurityLayerRequired,
}
