//! Authentication of requests: by a session cookie for browsers, or an `Authorization` header for programs.
//!
//! A login is checked again on every request, so it ends when its user is deleted, its password changes or its
//! token expires.

use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::http::header::{AUTHORIZATION, COOKIE};
use axum::http::{HeaderMap, StatusCode};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use cookie::{Cookie, SameSite};
use locks::Mutex;
use server::{Credentials, Identity, LoginMethods, LoginPolicy, UserAccess};
use sha2::{Digest, Sha256};

use crate::error::{ApiError, ApiResult};
use crate::sessions::{FAILURE_WINDOW, FailedLogins, SecretHash, Sessions};
use crate::sync::lock;

/// Each address uses one of these queues, and each queue checks one login at a time. That bounds the CPU time and
/// the rate of guesses, and one address cannot delay most others.
const LOGIN_QUEUES: usize = 4;
/// The time for which a verified `Authorization` header is not hashed and audited again.
const HEADER_LIFETIME: Duration = Duration::from_secs(300);

/// An authenticated user.
#[derive(Clone)]
pub(crate) struct Login {
    pub(crate) identity: Identity,
    /// `None` for credentials in a header.
    session: Option<SecretHash>,
}

/// The logins of one node.
pub(crate) struct Logins(Arc<LoginState>);

struct LoginState {
    access: Arc<UserAccess>,
    cookie_name: String,
    sessions: Mutex<Sessions<Identity>>,
    headers: Mutex<Sessions<Identity>>,
    failures: Mutex<FailedLogins>,
    queues: [Arc<tokio::sync::Mutex<()>>; LOGIN_QUEUES],
    queue_hasher: RandomState,
}

impl Logins {
    /// `scope` identifies the node. Browsers share cookies between the ports of a host, so it is part of the
    /// cookie's name.
    pub(crate) fn new(access: Arc<UserAccess>, scope: &str, session_timeout: Duration) -> Self {
        Self(Arc::new(LoginState {
            access,
            cookie_name: format!("kastle_session_{}", hex::encode(&Sha256::digest(scope)[..6])),
            sessions: Mutex::new(Sessions::new(session_timeout)),
            headers: Mutex::new(Sessions::new(HEADER_LIFETIME)),
            failures: Mutex::default(),
            queues: Default::default(),
            queue_hasher: RandomState::new(),
        }))
    }

    /// Returns the methods with which users must log in, or `None` if they need not. That can change while the node runs.
    pub(crate) async fn required_methods(&self) -> ApiResult<Option<LoginMethods>> {
        match self.0.access.login_policy().await {
            LoginPolicy::NotRequired => Ok(None),
            LoginPolicy::Required(methods) => Ok(Some(methods)),
            LoginPolicy::Unavailable(reason) => Err(ApiError::unavailable(reason)),
        }
    }

    /// Returns the user of a request, or `None` if it has neither a valid session nor credentials.
    pub(crate) async fn authenticate(&self, headers: &HeaderMap, from: IpAddr) -> ApiResult<Option<Login>> {
        for id in self.session_ids(headers) {
            if let Some(identity) = self.find(&self.0.sessions, id) {
                return Ok(Some(Login { identity, session: Some(id) }));
            }
        }
        let Some(header) = headers.get(AUTHORIZATION) else { return Ok(None) };
        let credentials = || {
            header.to_str().ok().and_then(parse_authorization).ok_or_else(|| {
                login_failed("invalid Authorization header: use Basic with a user and password, or Bearer with a token")
            })
        };
        let identity =
            self.verify_cached(&[b"header ", header.as_bytes()].concat(), credentials, from).await?;
        Ok(Some(Login { identity, session: None }))
    }

    /// Verifies credentials that a client sends with each request. `proof` identifies them.
    pub(crate) async fn verify_cached(
        &self,
        proof: &[u8],
        credentials: impl FnOnce() -> ApiResult<Credentials>,
        from: IpAddr,
    ) -> ApiResult<Identity> {
        let id = SecretHash::of(&[from.to_string().as_bytes(), b" ", proof].concat());
        if let Some(identity) = self.find(&self.0.headers, id) {
            return Ok(identity);
        }
        let identity = self.verify(credentials()?, from).await?;
        lock(&self.0.headers).insert(id, identity.principal().to_string(), identity.clone(), Instant::now());
        Ok(identity)
    }

    /// Starts a session, and returns its user and its secret.
    pub(crate) async fn log_in(
        &self,
        credentials: Credentials,
        from: IpAddr,
    ) -> ApiResult<(Identity, String)> {
        let identity = self.verify(credentials, from).await?;
        let mut secret = [0; 32];
        getrandom::fill(&mut secret)
            .map_err(|error| ApiError::internal(format!("cannot read the random source: {error}")))?;
        let secret = hex::encode(secret);
        let (id, principal) = (SecretHash::of(secret.as_bytes()), identity.principal().to_string());
        lock(&self.0.sessions).insert(id, principal, identity.clone(), Instant::now());
        Ok((identity, secret))
    }

    /// Ends the sessions that the cookies of a request name.
    pub(crate) fn log_out(&self, headers: &HeaderMap) {
        for id in self.session_ids(headers) {
            lock(&self.0.sessions).remove(id);
        }
    }

    pub(crate) fn is_valid(&self, login: &Login) -> bool {
        match login.session {
            Some(id) => self.find(&self.0.sessions, id).is_some(),
            None => self.0.access.is_valid(&login.identity),
        }
    }

    /// Returns the `Set-Cookie` value that stores a session's secret, or that removes it.
    ///
    /// Without a `Path`, the cookie applies to the API's directory, under any prefix that a proxy adds.
    pub(crate) fn cookie(&self, secret: Option<&str>, is_encrypted: bool) -> String {
        let cookie = Cookie::build((self.0.cookie_name.as_str(), secret.unwrap_or_default()));
        let mut cookie = cookie.http_only(true).same_site(SameSite::Strict).secure(is_encrypted).build();
        if secret.is_none() {
            cookie.make_removal();
        }
        cookie.to_string()
    }

    fn session_ids(&self, headers: &HeaderMap) -> Vec<SecretHash> {
        let mut ids = Vec::new();
        for header in headers.get_all(COOKIE) {
            // The cookies of other services on this host need not be ASCII.
            let cookies = Cookie::split_parse(String::from_utf8_lossy(header.as_bytes())).flatten();
            let own = cookies.filter(|cookie| cookie.name() == self.0.cookie_name);
            ids.extend(own.map(|cookie| SecretHash::of(cookie.value().as_bytes())));
        }
        ids
    }

    fn find(&self, table: &Mutex<Sessions<Identity>>, id: SecretHash) -> Option<Identity> {
        let identity = lock(table).get(id, Instant::now())?.clone();
        if !self.0.access.is_valid(&identity) {
            lock(table).remove(id);
            return None;
        }
        Some(identity)
    }

    /// Authenticates a user. The node audits the outcome, and delays a failure.
    async fn verify(&self, credentials: Credentials, from: IpAddr) -> ApiResult<Identity> {
        // Tokens cannot be guessed, so only passwords have a limit on failures.
        let user = match &credentials {
            Credentials::Password { user, .. } => Some(SecretHash::of(user.as_bytes())),
            _ => None,
        };
        let queue = self.0.queue_hasher.hash_one(from) as usize % LOGIN_QUEUES;
        let turn = self.0.queues[queue].clone().lock_owned().await;
        if user.is_some_and(|user| lock(&self.0.failures).is_blocked(from, user, Instant::now())) {
            return Err(ApiError::too_many_requests(format!(
                "too many failed logins of this user from {from}; retry in {} s",
                FAILURE_WINDOW.as_secs()
            )));
        }
        // A task, so that a client cannot skip the delay or the count by disconnecting.
        let state = self.0.clone();
        let verification = tokio::spawn(async move {
            let result = state.access.log_in(credentials, from).await;
            if let (Err(_), Some(user)) = (&result, user) {
                lock(&state.failures).record(from, user, Instant::now());
            }
            drop(turn);
            result.map_err(|error| login_failed(error.to_string()))
        });
        verification.await.map_err(|error| ApiError::internal(format!("cannot verify the login: {error}")))?
    }
}

pub(crate) fn login_failed(message: impl Into<String>) -> ApiError {
    ApiError::new(StatusCode::UNAUTHORIZED, "LOGIN_FAILED", message)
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
