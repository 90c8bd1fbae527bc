//! Verifies a user's credentials, and detects when they are no longer valid.
//!
//! SCRAM credentials and delegation tokens are in every node's metadata, so their secrets never leave this node. PLAIN
//! users and OAuth keys belong to a listener. A node without such a listener has a broker verify them.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use auth::Principal;
use auth::sasl::{ClientCredentials, Scram};
use model::{Mechanism, NodeId, Timestamp};
use private_rpc::operations::{Authenticate, Authenticated, SecretText};
use tls::PeerCertificates;

use super::UserAccess;
use super::peers::SettingsVersion;
use super::policy::KnownListeners;
use crate::server::SaslSession;

/// The timeout of a verification on a broker, which may have to fetch the keys of a token's issuer.
const REMOTE_TIMEOUT: Duration = Duration::from_secs(10);

/// The credentials that a user presents.
pub enum Credentials {
    /// The credentials of PLAIN or SCRAM.
    Password {
        /// The user name.
        user: String,
        /// The password.
        password: String,
    },
    /// A delegation token.
    DelegationToken {
        /// The token id.
        id: String,
        /// The token's HMAC, in Base64.
        hmac: String,
    },
    /// An OAuth token.
    OAuthBearer {
        /// The JWT.
        token: String,
    },
    /// A certificate chain whose private key the user has proved in a TLS handshake.
    Certificate(PeerCertificates),
}

/// An authenticated user. Cheap to clone.
#[derive(Clone)]
pub struct Identity {
    principal: Arc<Principal>,
    mechanism: &'static str,
    proof: Arc<Proof>,
}

/// The evidence of an authentication, which [`UserAccess::is_valid`] checks again.
enum Proof {
    Local(SaslSession),
    Certificate(PeerCertificates),
    /// A broker has verified a token that expires at this time.
    RemoteToken(Timestamp),
    /// A broker has verified a password under these settings.
    RemotePassword(NodeId, SettingsVersion),
}

/// A failed login. The message does not reveal whether the user exists; the audit log has the reason.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct LoginError(&'static str);

impl Identity {
    fn new(principal: Principal, mechanism: &'static str, proof: Proof) -> Self {
        Self { principal: Arc::new(principal), mechanism, proof: Arc::new(proof) }
    }

    fn local(session: SaslSession, mechanism: Mechanism) -> Self {
        Self::new(session.principal(), mechanism.name(), Proof::Local(session))
    }

    /// Returns the principal for authorization.
    pub fn principal(&self) -> &Principal {
        &self.principal
    }

    /// Returns the name of the SASL mechanism, or `SSL` for a client certificate.
    pub fn mechanism(&self) -> &'static str {
        self.mechanism
    }
}

impl UserAccess {
    /// Authenticates a user at the address `from`, and records the outcome in the audit log. A failure is delayed.
    pub async fn log_in(&self, credentials: Credentials, from: IpAddr) -> Result<Identity, LoginError> {
        let known = self.known_listeners().await;
        let (claimed, message, verified) = match credentials {
            Credentials::Password { user, password } => {
                let verified = self.verify_password(&known, &user, &password, false).await;
                (Some(user), "the user name or the password is wrong", verified)
            }
            Credentials::DelegationToken { id, hmac } => {
                let verified = self.verify_password(&known, id.trim(), hmac.trim(), true).await;
                (Some(id), "the delegation token is invalid or has expired", verified)
            }
            Credentials::OAuthBearer { token } => {
                let verified =
                    self.verify_on_listener(&known, Mechanism::OAuthBearer, "", token.trim()).await;
                (None, "the token is invalid, has expired or cannot be verified at the moment", verified)
            }
            Credentials::Certificate(chain) => {
                let identity = |principal| Identity::new(principal, "SSL", Proof::Certificate(chain.clone()));
                (
                    None,
                    "no listener accepts the client certificate",
                    self.verify_certificate(&chain).map(identity),
                )
            }
        };
        let (audit, from) = (&self.context.audit, from.to_canonical());
        match verified {
            Ok(identity) => {
                audit.logged_in(self.service, identity.principal(), from, identity.mechanism);
                Ok(identity)
            }
            Err(reason) => {
                audit.authentication_failed(self.service, from, claimed.as_deref(), &reason);
                tokio::time::sleep(self.context.config.security.failed_authentication_delay).await;
                Err(LoginError(message))
            }
        }
    }

    /// Whether the user's credentials are still valid. It does no network IO.
    pub fn is_valid(&self, identity: &Identity) -> bool {
        match identity.proof.as_ref() {
            Proof::Local(session) => session.is_valid(),
            Proof::Certificate(chain) => {
                self.verify_certificate(chain).is_ok_and(|it| it == *identity.principal)
            }
            Proof::RemoteToken(expires_at) => self.context.clock.wall() < *expires_at,
            // Like a connection to that broker, the session ends when the broker stops.
            Proof::RemotePassword(broker, version) => {
                let image = &self.context.published.get().image;
                image
                    .broker(*broker)
                    .is_some_and(|it| !it.fenced && SettingsVersion::of(image, it) == *version)
            }
        }
    }

    /// Tries each enabled mechanism. PLAIN is last, so that a valid SCRAM password is never sent to a broker.
    async fn verify_password(
        &self,
        known: &KnownListeners,
        user: &str,
        password: &str,
        by_token: bool,
    ) -> Result<Identity, String> {
        let mut reasons = Vec::new();
        for mechanism in Scram::ALL.map(Scram::mechanism) {
            if known.accepts(mechanism) {
                let (user, password) = (user.to_owned(), password.to_owned());
                match self.scram.verify(ClientCredentials { mechanism, user, password, by_token }).await {
                    Ok(session) => return Ok(Identity::local(session, mechanism)),
                    Err(reason) => reasons.push(reason),
                }
            }
        }
        if !by_token && known.accepts(Mechanism::Plain) {
            match self.verify_on_listener(known, Mechanism::Plain, user, password).await {
                Ok(identity) => return Ok(identity),
                Err(reason) => reasons.push(reason),
            }
        }
        Err(if reasons.is_empty() {
            "no listener accepts these credentials".to_owned()
        } else {
            reasons.join("; ")
        })
    }

    /// Verifies credentials on this node if it has a listener for them, and otherwise on a broker that has.
    async fn verify_on_listener(
        &self,
        known: &KnownListeners,
        mechanism: Mechanism,
        user: &str,
        secret: &str,
    ) -> Result<Identity, String> {
        let versioned = self.context.published.get();
        let is_available = |id: &NodeId| versioned.image.broker(*id).is_some_and(|broker| !broker.fenced);
        let id = known.accepting(mechanism).find(|id| *id == self.context.node || is_available(id));
        let Some(broker) = id.filter(|id| *id != self.context.node).and_then(|id| versioned.image.broker(id))
        else {
            return Ok(Identity::local(self.own.verify(mechanism, user, secret).await?, mechanism));
        };
        let (name, user, secret) = (mechanism.name(), user.to_owned(), SecretText(secret.to_owned()));
        let sender = Some(self.context.sender_secrets.sender(self.context.node));
        let request = Authenticate { mechanism: name.to_owned(), user, secret, sender };
        match Box::pin(self.query(broker, request, REMOTE_TIMEOUT)).await {
            Ok(Authenticated { user, expires_at }) => {
                let proof = match expires_at {
                    -1 => Proof::RemotePassword(broker.id, SettingsVersion::of(&versioned.image, broker)),
                    _ => Proof::RemoteToken(Timestamp::new(expires_at)),
                };
                Ok(Identity::new(Principal::user(&user), name, proof))
            }
            Err(reason) => Err(format!("broker {}: {reason}", broker.id)),
        }
    }

    fn verify_certificate(&self, chain: &PeerCertificates) -> Result<Principal, String> {
        self.own.verify_certificate(chain, &self.context.config)
    }
}
