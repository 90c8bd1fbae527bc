//! The session route: describes the console and its user, logs in and logs out.

use axum::extract::State;
use axum::http::header::SET_COOKIE;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Extension, Json, Router};
use observability::HttpPeer;
use serde::{Deserialize, Serialize};
use server::Credentials;

use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};
use crate::guards::RequestFacts;
use crate::login::login_failed;
use crate::policy::Capability;
use crate::state::Console;

pub(crate) fn routes() -> Router<Console> {
    Router::new().route("/api/v1/session", get(describe).post(log_in).delete(log_out))
}

#[derive(Serialize)]
struct SessionResponse {
    node_id: i32,
    cluster_id: String,
    version: &'static str,
    login_required: bool,
    methods: Vec<&'static str>,
    /// `None` until the user has logged in.
    principal: Option<String>,
    is_encrypted: bool,
    is_local: bool,
    has_schema_registry: bool,
    capabilities: Capabilities,
}

#[derive(Serialize)]
struct Capabilities {
    details: CapabilityState,
    records: CapabilityState,
    change: CapabilityState,
}

#[derive(Serialize)]
struct CapabilityState {
    enabled: bool,
    key: &'static str,
    reason: Option<String>,
}

#[derive(Deserialize)]
#[serde(tag = "method", rename_all = "snake_case")]
enum LoginRequest {
    Password { user: String, password: String },
    DelegationToken { id: String, hmac: String },
    OauthBearer { token: String },
    Certificate,
}

async fn describe(
    State(console): State<Console>,
    Extension(facts): Extension<RequestFacts>,
    caller: Option<Extension<Caller>>,
) -> Json<SessionResponse> {
    Json(SessionResponse::new(&console, &facts, caller.map(|caller| caller.principal().to_owned())))
}

async fn log_in(
    State(console): State<Console>,
    Extension(facts): Extension<RequestFacts>,
    Extension(peer): Extension<HttpPeer>,
    headers: HeaderMap,
    Json(request): Json<LoginRequest>,
) -> ApiResult<Response> {
    if !facts.policy.requires_login {
        return Err(ApiError::invalid("cannot log in: the cluster does not require authentication"));
    }
    let credentials = match request {
        LoginRequest::Password { user, password } => Credentials::Password { user, password },
        LoginRequest::DelegationToken { id, hmac } => Credentials::DelegationToken { id, hmac },
        LoginRequest::OauthBearer { token } => Credentials::OAuthBearer { token },
        LoginRequest::Certificate => Credentials::Certificate(peer.certificates.ok_or_else(|| {
            login_failed("the browser sent no client certificate; install one, and restart the browser")
        })?),
    };
    let logins = &console.logins;
    let (identity, secret) = logins.log_in(credentials, facts.address).await?;
    // The new cookie replaces the browser's previous one.
    logins.log_out(&headers);
    let session = SessionResponse::new(&console, &facts, Some(identity.principal().to_string()));
    Ok(([(SET_COOKIE, logins.cookie(Some(&secret), facts.is_encrypted))], Json(session)).into_response())
}

async fn log_out(
    State(console): State<Console>,
    Extension(facts): Extension<RequestFacts>,
    headers: HeaderMap,
) -> Response {
    console.logins.log_out(&headers);
    (StatusCode::NO_CONTENT, [(SET_COOKIE, console.logins.cookie(None, facts.is_encrypted))]).into_response()
}

impl SessionResponse {
    fn new(console: &Console, facts: &RequestFacts, principal: Option<String>) -> Self {
        let methods = facts.methods.iter().flat_map(|methods| {
            [
                ("password", methods.password),
                ("delegation_token", methods.delegation_token),
                ("oauth_bearer", methods.oauth_bearer),
                ("certificate", methods.certificate),
            ]
        });
        let state = |capability: Capability| {
            let reason = facts.policy.denial(capability);
            CapabilityState { enabled: reason.is_none(), key: capability.key(), reason }
        };
        Self {
            node_id: console.node_id(),
            cluster_id: console.cluster_id.clone(),
            version: console.version,
            login_required: facts.policy.requires_login,
            methods: methods.filter(|(_, is_enabled)| *is_enabled).map(|(name, _)| name).collect(),
            principal,
            is_encrypted: facts.is_encrypted,
            is_local: facts.policy.is_local,
            has_schema_registry: console.schema_registry.is_some(),
            capabilities: Capabilities {
                details: state(Capability::Details),
                records: state(Capability::Records),
                change: state(Capability::Change),
            },
        }
    }
}
