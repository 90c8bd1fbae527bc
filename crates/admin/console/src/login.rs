//! Authentication of requests: by a session cookie for browsers, or an `Authorization` header for programs.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::http::header::{AUTHORIZATION, COOKIE};
use axum::http::{HeaderMap, StatusCode};
use cookie::{Cookie, SameSite};
use server::{
    Credentials, HttpAuthError, HttpAuthenticator, Identity, LoginCache, LoginMethods, SecretHash, UserAccess,
};
use sha2::{Digest, Sha256};

use crate::error::{ApiError, ApiResult};

/// An authenticated user.
#[derive(Clone)]
pub(crate) struct Login {
    pub(crate) identity: Identity,
    /// `None` for credentials in a header.
    session: Option<SecretHash>,
}

/// The logins of one node.
pub(crate) struct Logins {
    access: Arc<UserAccess>,
    authenticator: HttpAuthenticator,
    cookie_name: String,
    sessions: LoginCache,
}

impl Logins {
    /// `scope` identifies the node. Browsers share cookies between the ports of a host, so it is part of the
    /// cookie's name.
    pub(crate) fn new(access: Arc<UserAccess>, scope: &str, session_timeout: Duration) -> Self {
        Self {
            authenticator: HttpAuthenticator::new(access.clone()),
            cookie_name: format!("kastle_session_{}", hex::encode(&Sha256::digest(scope)[..6])),
            sessions: LoginCache::new(access.clone(), session_timeout),
            access,
        }
    }

    /// Returns the methods with which users must log in, or `None` if they need not.
    pub(crate) async fn required_methods(&self) -> ApiResult<Option<LoginMethods>> {
        Ok(self.authenticator.required_methods().await?)
    }

    /// Returns the user of a request, or `None` if it has neither a valid session nor credentials.
    pub(crate) async fn authenticate(&self, headers: &HeaderMap, from: IpAddr) -> ApiResult<Option<Login>> {
        for id in self.session_ids(headers) {
            if let Some(identity) = self.sessions.find(id) {
                return Ok(Some(Login { identity, session: Some(id) }));
            }
        }
        let Some(header) = headers.get(AUTHORIZATION) else { return Ok(None) };
        let identity = self.authenticator.verify_header(header.as_bytes(), from).await?;
        Ok(Some(Login { identity, session: None }))
    }

    /// Starts a session, and returns its user and its secret.
    pub(crate) async fn log_in(
        &self,
        credentials: Credentials,
        from: IpAddr,
    ) -> ApiResult<(Identity, String)> {
        let identity = self.authenticator.verify(credentials, from).await?;
        let mut secret = [0; 32];
        getrandom::fill(&mut secret)
            .map_err(|error| ApiError::internal(format!("cannot read the random source: {error}")))?;
        let secret = hex::encode(secret);
        self.sessions.insert(SecretHash::of(secret.as_bytes()), identity.clone());
        Ok((identity, secret))
    }

    /// Ends the sessions that the cookies of a request name.
    pub(crate) fn log_out(&self, headers: &HeaderMap) {
        for id in self.session_ids(headers) {
            self.sessions.remove(id);
        }
    }

    pub(crate) fn is_valid(&self, login: &Login) -> bool {
        match login.session {
            Some(id) => self.sessions.find(id).is_some(),
            None => self.access.is_valid(&login.identity),
        }
    }

    /// Returns the `Set-Cookie` value that stores a session's secret, or that removes it.
    ///
    /// Without a `Path`, the cookie applies to the API's directory, under any prefix that a proxy adds.
    pub(crate) fn cookie(&self, secret: Option<&str>, is_encrypted: bool) -> String {
        let cookie = Cookie::build((self.cookie_name.as_str(), secret.unwrap_or_default()));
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
            let own = cookies.filter(|cookie| cookie.name() == self.cookie_name);
            ids.extend(own.map(|cookie| SecretHash::of(cookie.value().as_bytes())));
        }
        ids
    }
}

impl From<HttpAuthError> for ApiError {
    fn from(error: HttpAuthError) -> Self {
        let message = error.to_string();
        match error {
            HttpAuthError::InvalidHeader | HttpAuthError::Rejected(_) => login_failed(message),
            HttpAuthError::TooManyFailures { .. } => Self::too_many_requests(message),
            HttpAuthError::Unavailable(_) => Self::unavailable(message),
            HttpAuthError::Internal(_) => Self::internal(message),
        }
    }
}

pub(crate) fn login_failed(message: impl Into<String>) -> ApiError {
    ApiError::new(StatusCode::UNAUTHORIZED, "LOGIN_FAILED", message)
}
