//! The credentials of a listener's users: PLAIN users from its configuration, and SCRAM users from the
//! metadata.

use std::sync::Arc;

use auth::Principal;
use auth::sasl::{AcceptorContext, Credential, CredentialStore, DelegationCredential, Scram};
use auth::token::{Token, TokenError};
use kerberos::Acceptor;
use model::{Mechanism, Timestamp};
use net::Blocking;
use tls::TokenValidator;

use crate::context::NodeContext;
use crate::server::SaslSettings;
use crate::server::token_credentials::TokenCredentials;

/// The length of a nonce, and of the secret behind the fake credentials of unknown users.
const RANDOM_BYTES: usize = 24;

/// An authenticated user, and the mechanism that it used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SaslIdentity {
    pub(super) mechanism: Mechanism,
    pub(super) user: String,
    /// The id of the delegation token, if the client used one.
    pub(super) token: Option<String>,
}

impl SaslIdentity {
    /// Whether the client authenticated with a token, which expires.
    pub(super) fn is_token_based(&self) -> bool {
        self.token.is_some() || self.mechanism == Mechanism::OAuthBearer
    }

    /// Returns the principal for authorization.
    pub(super) fn principal(&self) -> Principal {
        Principal { by_token: self.token.is_some(), ..Principal::user(&self.user) }
    }
}

/// Looks up and validates the credentials of a listener's users.
pub(super) struct ListenerUsers {
    /// Holds the PLAIN users.
    settings: Arc<SaslSettings>,
    /// The token validator, if OAUTHBEARER is enabled.
    pub(super) tokens: Option<TokenValidator>,
    /// The Kerberos acceptor, if GSSAPI is enabled.
    kerberos: Option<Acceptor>,
    context: Arc<NodeContext>,
    /// The cached credentials of delegation tokens.
    credentials: TokenCredentials,
    /// The secret for fake credentials while no SCRAM user exists.
    secret: [u8; RANDOM_BYTES],
}

impl ListenerUsers {
    pub(super) fn new(
        settings: Arc<SaslSettings>,
        tokens: Option<TokenValidator>,
        kerberos: Option<Acceptor>,
        context: Arc<NodeContext>,
    ) -> Self {
        Self {
            settings,
            tokens,
            kerberos,
            context,
            credentials: TokenCredentials::default(),
            secret: random_bytes(),
        }
    }

    /// Returns the wall clock time, for token expiry.
    pub(super) fn now(&self) -> Timestamp {
        self.context.clock.wall()
    }

    /// Returns the executor for blocking work.
    pub(super) fn blocking(&self) -> &Blocking {
        &self.context.blocking
    }

    /// Generates a nonce.
    pub(super) fn nonce(&self) -> String {
        model::hex(random_bytes())
    }

    /// Returns the current credential of an authenticated user. The session ends when it changes or
    /// disappears.
    pub(super) fn current_credential(&self, identity: &SaslIdentity) -> Option<Vec<u8>> {
        if let Some(id) = &identity.token {
            let versioned = self.context.published.get();
            return versioned.image.delegation_token(id).map(|token| token.owner.clone().into_bytes());
        }
        let stored_key =
            |scram| self.credential(scram, &identity.user).map(|credential| credential.stored_key);
        match identity.mechanism {
            Mechanism::ScramSha256 => stored_key(Scram::Sha256),
            Mechanism::ScramSha512 => stored_key(Scram::Sha512),
            // OAuth tokens and Kerberos tickets only expire.
            Mechanism::OAuthBearer | Mechanism::Gssapi => None,
            Mechanism::Plain => self.password(&identity.user).map(String::into_bytes),
        }
    }
}

impl CredentialStore for ListenerUsers {
    fn password(&self, user: &str) -> Option<String> {
        self.settings.get().users.get(user).map(|password| password.reveal().to_owned())
    }

    fn credential(&self, scram: Scram, user: &str) -> Option<Credential> {
        let versioned = self.context.published.get();
        if let Some(controller) = self.context.controller.get()
            && controller.bootstrap_credentials.apply_to(user, &versioned, controller.quorum.is_catching_up())
        {
            return controller.bootstrap_credentials.credential(scram, user);
        }
        versioned.image.scram(scram.code(), user).map(Credential::from)
    }

    fn delegation_credential(&self, scram: Scram, id: &str) -> Option<DelegationCredential> {
        let secret = self.context.token_secret.as_ref()?;
        let versioned = self.context.published.get();
        let token = versioned.image.delegation_token(id)?;
        let expires = Timestamp::new(token.expiration_timestamp.min(token.max_timestamp));
        let owner = token.owner.parse::<Principal>().ok().filter(|_| self.now() < expires)?;
        let credential = self.credentials.get(scram, id, || secret.credential(scram, id));
        Some(DelegationCredential { owner: owner.name, expires, credential })
    }

    fn validate_token(&self, token: &str) -> Result<Token, TokenError> {
        let tokens = self.tokens.as_ref().ok_or(TokenError::NoKeys)?;
        tokens.validate(token, self.now())
    }

    fn kerberos(&self) -> Option<Box<dyn AcceptorContext>> {
        self.kerberos.as_ref().map(Acceptor::new_context)
    }

    /// Returns the secret for fake credentials. It is the same on every node and across restarts, so that
    /// repeated attempts do not reveal that a user does not exist.
    fn secret(&self) -> Vec<u8> {
        let versioned = self.context.published.get();
        let server_key =
            versioned.image.scram_credentials().next().map(|credential| credential.server_key.clone());
        server_key.unwrap_or_else(|| self.secret.to_vec())
    }
}

fn random_bytes() -> [u8; RANDOM_BYTES] {
    let mut bytes = [0; RANDOM_BYTES];
    getrandom::fill(&mut bytes).expect("the random source worked at startup");
    bytes
}
