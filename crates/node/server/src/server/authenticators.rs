//! Verifies credentials that arrive outside of a Kafka connection, as the node's broker listeners would.
//!
//! A password or a token goes through the same SASL state machines as on a connection, with both sides in this
//! process. Controller listeners are not consulted, because their users are not clients.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, PoisonError, Weak};

use auth::Principal;
use auth::sasl::{Client, ClientCredentials, CredentialStore, SaslStep, Scram, Server};
use config::{ClientAuth, ConsoleConfig, NodeConfig, SaslConfig};
use locks::Mutex;
use model::{Mechanism, Timestamp};
use private_rpc::operations::ListenerAuthentication;
use tls::PeerCertificates;

use crate::context::NodeContext;
use crate::server::SaslSettings;
use crate::server::sasl::SaslListener;
use crate::server::users::{ListenerUsers, SaslIdentity};

/// The authentication of the open broker listeners, by name. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct Authenticators(Arc<Mutex<BTreeMap<String, Weak<Authenticator>>>>);

/// The authentication of one listener.
pub(super) struct Authenticator {
    /// The bound address.
    pub(super) address: SocketAddr,
    pub(super) tls: Option<Arc<tls::Server>>,
    pub(super) sasl: Option<Arc<SaslListener>>,
}

/// Verifies credentials against one set of SASL users.
pub(crate) struct SaslVerifier(Arc<SaslListener>);

/// A successful SASL authentication.
pub(crate) struct SaslSession {
    listener: Weak<SaslListener>,
    identity: SaslIdentity,
    /// The credential at the time of the authentication, used to detect a change.
    credential: Option<Vec<u8>>,
    /// The expiry of an OAuth token.
    expires_at: Option<Timestamp>,
}

impl Authenticators {
    /// Adds a listener for as long as `authenticator` lives.
    pub(super) fn register(&self, name: &str, authenticator: &Arc<Authenticator>) {
        let mut registered = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        registered.insert(name.to_owned(), Arc::downgrade(authenticator));
    }

    /// Describes the open listeners. There are none on a controller, or before a broker serves clients.
    pub(crate) fn describe(&self, console: &ConsoleConfig) -> Vec<ListenerAuthentication> {
        let mut listeners: Vec<_> =
            self.open().iter().map(|(name, listener)| listener.describe(name)).collect();
        for listener in &mut listeners {
            listener.requires_certificate &= !console.ignored_listeners.contains(&listener.name);
        }
        listeners
    }

    /// Returns the bound address of a listener.
    pub(crate) fn address(&self, listener: &str) -> Option<SocketAddr> {
        self.open().get(listener).map(|listener| listener.address)
    }

    /// Verifies a password or a token on each listener that accepts `mechanism`. The error is for the audit log.
    pub(crate) async fn verify(
        &self,
        mechanism: Mechanism,
        user: &str,
        secret: &str,
    ) -> Result<SaslSession, String> {
        let login = ClientCredentials {
            mechanism,
            user: user.to_owned(),
            password: secret.to_owned(),
            by_token: false,
        };
        let mut reason = format!("no listener accepts {mechanism}");
        for (name, listener) in self.open() {
            let sasl = listener.sasl.clone().filter(|_| listener.describe(&name).accepts(mechanism));
            let Some(sasl) = sasl else { continue };
            match SaslVerifier(sasl).verify(login.clone()).await {
                Ok(session) => return Ok(session),
                Err(cause) => reason = cause,
            }
        }
        Err(reason)
    }

    /// Returns the principal of a client certificate on the first SSL listener that accepts it. The inter-broker listener
    /// counts only if there is no other, because its CRLs and mapping rules are meant for nodes.
    pub(crate) fn verify_certificate(
        &self,
        certificates: &PeerCertificates,
        config: &NodeConfig,
    ) -> Result<Principal, String> {
        let mut listeners = self.open();
        listeners.retain(|name, listener| {
            listener.sasl.is_none()
                && listener.describe(name).requires_certificate
                && !config.console.ignored_listeners.contains(name)
        });
        if listeners.len() > 1 {
            listeners.remove(&config.inter_broker_listener);
        }
        let mut reason = None;
        for server in listeners.values().filter_map(|listener| listener.tls.as_ref()) {
            match server.authenticate(certificates) {
                Ok(principal) => return Ok(principal),
                Err(error) => reason = reason.or_else(|| Some(error.to_string())),
            }
        }
        Err(reason.unwrap_or_else(|| "no listener accepts client certificates".to_owned()))
    }

    fn open(&self) -> BTreeMap<String, Arc<Authenticator>> {
        let registered = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        registered.iter().filter_map(|(name, listener)| Some((name.clone(), listener.upgrade()?))).collect()
    }
}

impl Authenticator {
    fn describe(&self, name: &str) -> ListenerAuthentication {
        let mechanisms = self.sasl.iter().flat_map(|sasl| sasl.config.get().mechanisms.clone());
        ListenerAuthentication {
            name: name.to_owned(),
            requires_certificate: self
                .tls
                .as_ref()
                .is_some_and(|tls| tls.client_auth() == ClientAuth::Required),
            mechanisms: mechanisms.map(|mechanism| mechanism.name().to_owned()).collect(),
        }
    }
}

impl SaslVerifier {
    /// Creates a verifier for SCRAM users and delegation tokens, which every node has in its metadata.
    pub(crate) fn for_scram(context: Arc<NodeContext>) -> Self {
        let config = Arc::new(SaslSettings::new(SaslConfig {
            mechanisms: Scram::ALL.map(Scram::mechanism).to_vec(),
            users: BTreeMap::new(),
            tokens: None,
            lacks_keytab: false,
            kerberos: None,
            message_bytes_max: 0,
            session_lifetime_max: BTreeMap::new(),
        }));
        let users = ListenerUsers::new(config.clone(), None, None, context);
        Self(Arc::new(SaslListener { config, users }))
    }

    /// Runs a SASL exchange. The error is for the audit log.
    pub(crate) async fn verify(&self, login: ClientCredentials) -> Result<SaslSession, String> {
        let (listener, mechanism) = (self.0.clone(), login.mechanism);
        if let Some(tokens) = listener.users.tokens.as_ref().filter(|_| mechanism == Mechanism::OAuthBearer) {
            tokens.prepare(&login.password).await;
        }
        // The client's side of SCRAM takes thousands of hashes.
        let session = self.0.users.blocking().run(move || exchange(&listener, &login)).await;
        session.map_err(|reason| format!("{mechanism}: {reason}"))
    }
}

fn exchange(listener: &Arc<SaslListener>, login: &ClientCredentials) -> Result<SaslSession, String> {
    let (users, mechanism) = (&listener.users, login.mechanism);
    let claimed = SaslIdentity {
        mechanism,
        user: login.user.clone(),
        token: login.by_token.then(|| login.user.clone()),
    };
    // Read first, so that a password change during the exchange ends the session.
    let credential = users.current_credential(&claimed);
    let (mut client, mut server) = (Client::new(login, users.nonce()), Server::new(mechanism, users.nonce()));
    let mut challenge = Vec::new();
    loop {
        let message = client.step(&challenge).map_err(|error| error.to_string())?;
        let message = message.ok_or("the exchange ended without a result")?;
        match server.step(&message, users).map_err(|error| error.to_string())? {
            SaslStep::Challenge(next) => challenge = next,
            SaslStep::Done { user, .. } => {
                return Ok(SaslSession {
                    listener: Arc::downgrade(listener),
                    identity: SaslIdentity { user, ..claimed },
                    credential,
                    expires_at: server.expires().filter(|_| !login.by_token),
                });
            }
        }
    }
}

impl SaslSession {
    /// Returns the principal for authorization.
    pub(crate) fn principal(&self) -> Principal {
        self.identity.principal()
    }

    /// Returns the expiry of an OAuth token.
    pub(crate) fn expires_at(&self) -> Option<Timestamp> {
        self.expires_at
    }

    /// Whether the same credentials would still be accepted. A delegation token may have been renewed.
    pub(crate) fn is_valid(&self) -> bool {
        let Some(listener) = self.listener.upgrade() else { return false };
        let (users, identity) = (&listener.users, &self.identity);
        let token = identity.token.as_ref().zip(Scram::from_mechanism(identity.mechanism));
        listener.config.get().mechanisms.contains(&identity.mechanism)
            && users.current_credential(identity) == self.credential
            && self.expires_at.is_none_or(|expires_at| users.now() < expires_at)
            && token.is_none_or(|(id, scram)| users.delegation_credential(scram, id).is_some())
    }
}
