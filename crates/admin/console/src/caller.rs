//! The user of a request, which is a handler's only way to the cluster.
//!
//! Invariant: a handler of a method other than GET and HEAD gets no [`Caller`] on a read-only console, unless it
//! declares itself [`ReadOnly`].

use std::net::IpAddr;
use std::time::Duration;

use axum::extract::FromRequestParts;
use axum::http::StatusCode;
use axum::http::request::Parts;
use client::ClusterClient;

use crate::error::{ApiError, ApiResult};
use crate::login::Login;
use crate::policy::{Capability, Policy};
use crate::state::Console;

const ANONYMOUS: &str = "User:ANONYMOUS";
/// Longer than the timeout of a page's reads, because a page retries by itself and a submitted form does not.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(15);

/// The authenticated user, or the anonymous one on a cluster without authentication.
#[derive(Clone)]
pub(crate) struct Caller {
    pub(crate) console: Console,
    login: Option<Login>,
    principal: String,
    address: IpAddr,
    policy: Policy,
}

/// Extracts the caller of a POST that changes nothing, such as a preview.
pub(crate) struct ReadOnly(pub(crate) Caller);

/// Equal for callers that are allowed to see the same data. ACLs depend on the address too.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct CacheKey(String, IpAddr, Policy);

impl Caller {
    /// Returns `None` if the policy requires a login and there is none.
    pub(crate) fn new(
        console: &Console,
        login: Option<Login>,
        address: IpAddr,
        policy: Policy,
    ) -> Option<Self> {
        let principal = match &login {
            Some(login) => login.identity.principal().to_string(),
            None if policy.requires_login => return None,
            None => ANONYMOUS.to_owned(),
        };
        Some(Self { console: console.clone(), login, principal, address, policy })
    }

    /// Returns a Kafka client that acts as this user from this address. It does not connect yet.
    pub(crate) fn client(&self) -> ClusterClient {
        self.console.backend.client(self.login.as_ref().map(|login| &login.identity), self.address)
    }

    /// Returns the client for a change, whose checks and reads wait as long as the change itself.
    pub(crate) fn change_client(&self) -> ClusterClient {
        self.client().with_request_timeout(CHANGE_TIMEOUT)
    }

    /// Fails with the config key to set if the capability is off.
    pub(crate) fn require(&self, capability: Capability) -> ApiResult<()> {
        match self.policy.denial(capability) {
            Some(reason) => Err(ApiError::new(StatusCode::FORBIDDEN, "CAPABILITY_DISABLED", reason)),
            None => Ok(()),
        }
    }

    pub(crate) fn can(&self, capability: Capability) -> bool {
        self.policy.allows(capability)
    }

    /// Returns the principal, such as `User:alice`.
    pub(crate) fn principal(&self) -> &str {
        &self.principal
    }

    /// Returns the SASL mechanism of the login.
    pub(crate) fn mechanism(&self) -> Option<&'static str> {
        self.login.as_ref().map(|login| login.identity.mechanism())
    }

    /// Returns the address of the TCP peer.
    pub(crate) fn address(&self) -> IpAddr {
        self.address
    }

    pub(crate) fn cache_key(&self) -> CacheKey {
        CacheKey(self.principal.clone(), self.address, self.policy)
    }

    /// Whether the login has not ended since the request began.
    pub(crate) fn is_valid(&self) -> bool {
        self.login.as_ref().is_none_or(|login| self.console.logins.is_valid(login))
    }
}

impl FromRequestParts<Console> for Caller {
    type Rejection = ApiError;

    async fn from_request_parts(request: &mut Parts, console: &Console) -> ApiResult<Self> {
        let ReadOnly(caller) = ReadOnly::from_request_parts(request, console).await?;
        if !request.method.is_safe() {
            caller.require(Capability::Change)?;
        }
        Ok(caller)
    }
}

impl FromRequestParts<Console> for ReadOnly {
    type Rejection = ApiError;

    async fn from_request_parts(request: &mut Parts, _: &Console) -> ApiResult<Self> {
        request.extensions.get::<Caller>().cloned().map(Self).ok_or_else(ApiError::login_required)
    }
}
