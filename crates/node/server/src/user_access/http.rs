//! Authenticates the HTTP clients of the web console and the schema registry, and limits their guesses.
//!
//! A login is checked again on every request, so it ends when its user is deleted, its password changes or its
//! token expires.

use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use locks::{Mutex, MutexGuard};
use tls::PeerCertificates;

use super::sessions::{FAILURE_WINDOW, FailedLogins, SecretHash, Sessions};
use super::{Credentials, Identity, LoginError, LoginMethods, LoginPolicy, UserAccess};

/// Each address uses one of these queues, and each queue checks one login at a time. That bounds the CPU time and
/// the rate of guesses, and one address cannot delay most others.
const LOGIN_QUEUES: usize = 4;
/// The time for which a verified `Authorization` header is not hashed and audited again.
const HEADER_LIFETIME: Duration = Duration::from_secs(300);

/// The authentication of one HTTP listener.
pub struct HttpAuthenticator {
    access: Arc<UserAccess>,
    verified: LoginCache,
    failures: Arc<Mutex<FailedLogins>>,
    queues: [Arc<tokio::sync::Mutex<()>>; LOGIN_QUEUES],
    queue_hasher: RandomState,
}

/// Authenticated users, each by a secret that its client sends again.
pub struct LoginCache {
    access: Arc<UserAccess>,
    sessions: Mutex<Sessions<Identity>>,
}

/// The reason why an HTTP client is not authenticated.
#[derive(Debug, thiserror::Error)]
pub enum HttpAuthError {
    #[error("invalid Authorization header: use Basic with a user and password, or Bearer with a token")]
    InvalidHeader,
    #[error("{0}")]
    Rejected(LoginError),
    #[error("too many failed logins of this user from {from}; retry in {} s", FAILURE_WINDOW.as_secs())]
    TooManyFailures { from: IpAddr },
    /// The node cannot determine whether users must log in.
    #[error("{0}")]
    Unavailable(String),
    #[error("cannot verify the login: {0}")]
    Internal(tokio::task::JoinError),
}

impl HttpAuthenticator {
    pub fn new(access: Arc<UserAccess>) -> Self {
        Self {
            verified: LoginCache::new(access.clone(), HEADER_LIFETIME),
            access,
            failures: Arc::default(),
            queues: Default::default(),
            queue_hasher: RandomState::new(),
        }
    }

    /// Returns the methods with which users must log in, or `None` if they need not. That can change while the node runs.
    pub async fn required_methods(&self) -> Result<Option<LoginMethods>, HttpAuthError> {
        match self.access.login_policy().await {
            LoginPolicy::NotRequired => Ok(None),
            LoginPolicy::Required(methods) => Ok(Some(methods)),
            LoginPolicy::Unavailable(reason) => Err(HttpAuthError::Unavailable(reason)),
        }
    }

    /// Verifies the value of an `Authorization` header.
    pub async fn verify_header(&self, header: &[u8], from: IpAddr) -> Result<Identity, HttpAuthError> {
        let credentials = || {
            let text = str::from_utf8(header).ok().filter(|it| it.is_ascii());
            text.and_then(parse_authorization).ok_or(HttpAuthError::InvalidHeader)
        };
        self.verify_cached(&[b"header ", header].concat(), credentials, from).await
    }

    /// Verifies the certificate of a connection.
    pub async fn verify_certificate(
        &self,
        chain: PeerCertificates,
        from: IpAddr,
    ) -> Result<Identity, HttpAuthError> {
        let leaf = chain.leaf().to_vec();
        self.verify_cached(&leaf, || Ok(Credentials::Certificate(chain)), from).await
    }

    /// Authenticates a user. The node audits the outcome, and delays a failure.
    pub async fn verify(&self, credentials: Credentials, from: IpAddr) -> Result<Identity, HttpAuthError> {
        // Tokens cannot be guessed, so only passwords have a limit on failures.
        let user = match &credentials {
            Credentials::Password { user, .. } => Some(SecretHash::of(user.as_bytes())),
            _ => None,
        };
        let queue = self.queue_hasher.hash_one(from) as usize % LOGIN_QUEUES;
        let turn = self.queues[queue].clone().lock_owned().await;
        if user.is_some_and(|user| lock(&self.failures).is_blocked(from, user, Instant::now())) {
            return Err(HttpAuthError::TooManyFailures { from });
        }
        // A task, so that a client cannot skip the delay or the count by disconnecting.
        let (access, failures) = (self.access.clone(), self.failures.clone());
        let verification = tokio::spawn(async move {
            let result = access.log_in(credentials, from).await;
            if let (Err(_), Some(user)) = (&result, user) {
                lock(&failures).record(from, user, Instant::now());
            }
            drop(turn);
            result.map_err(HttpAuthError::Rejected)
        });
        verification.await.map_err(HttpAuthError::Internal)?
    }

    /// Verifies credentials that a client sends with each request. `proof` identifies them.
    async fn verify_cached(
        &self,
        proof: &[u8],
        credentials: impl FnOnce() -> Result<Credentials, HttpAuthError>,
        from: IpAddr,
    ) -> Result<Identity, HttpAuthError> {
        let id = SecretHash::of(&[from.to_string().as_bytes(), b" ", proof].concat());
        if let Some(identity) = self.verified.find(id) {
            return Ok(identity);
        }
        let identity = self.verify(credentials()?, from).await?;
        self.verified.insert(id, identity.clone());
        Ok(identity)
    }
}

impl LoginCache {
    /// Creates a cache whose entries expire after `lifetime`, even if they are used.
    pub fn new(access: Arc<UserAccess>, lifetime: Duration) -> Self {
        Self { access, sessions: Mutex::new(Sessions::new(lifetime)) }
    }

    pub fn insert(&self, id: SecretHash, identity: Identity) {
        lock(&self.sessions).insert(id, identity.principal().to_string(), identity, Instant::now());
    }

    /// Returns the user, if its credentials are still valid.
    pub fn find(&self, id: SecretHash) -> Option<Identity> {
        let identity = lock(&self.sessions).get(id, Instant::now())?.clone();
        if !self.access.is_valid(&identity) {
            self.remove(id);
            return None;
        }
        Some(identity)
    }

    pub fn remove(&self, id: SecretHash) {
        lock(&self.sessions).remove(id);
    }
}

/// Parses Basic (RFC 7617) or Bearer (RFC 6750) credentials.
fn parse_authorization(header: &str) -> Option<Credentials> {
    let (scheme, value) = header.split_once(' ')?;
    if scheme.eq_ignore_ascii_case("Bearer") {
        return Some(Credentials::OAuthBearer { token: value.trim().to_owned() });
    }
    let pair = String::from_utf8(STANDARD.decode(value.trim()).ok()?).ok()?;
    let (user, password) = pair.split_once(':').filter(|_| scheme.eq_ignore_ascii_case("Basic"))?;
    Some(Credentials::Password { user: user.to_owned(), password: password.to_owned() })
}

/// Ignores poisoning, so that a panic in one request does not fail all later ones.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
