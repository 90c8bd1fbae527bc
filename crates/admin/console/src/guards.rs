//! The checks and limits that every API request passes before its handler, and the form of all API errors.
//!
//! Invariant: only the session route is reachable without a [`Caller`].

use std::net::IpAddr;
use std::time::Duration;

use axum::body::{Body, Bytes, HttpBody};
use axum::extract::Request;
use axum::http::StatusCode;
use axum::http::header::{ALLOW, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use axum::{BoxError, Router};
use futures_util::StreamExt;
use http_body_util::{BodyExt, LengthLimitError, Limited};
use observability::HttpPeer;
use server::LoginMethods;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tower_service::Service;

use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};
use crate::origin;
use crate::policy::Policy;
use crate::state::Console;

const SESSION_PATH: &str = "/api/v1/session";
/// Holds a record of Kafka's default maximum size, 1 MiB, in any encoding.
const BODY_BYTES_MAX: usize = 4 << 20;
/// Holds a large OAuth token. Clients that have not logged in can send this much.
const LOGIN_BYTES_MAX: usize = 64 << 10;
/// Bounds the memory of request bodies and of the lists that handlers build. Other requests wait.
const HANDLERS_MAX: usize = 32;
const BODY_TIMEOUT: Duration = Duration::from_secs(20);
/// The time until the headers of the response. A streamed body can take longer.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);

/// The facts about a request that do not depend on its user.
#[derive(Clone, Copy)]
pub(crate) struct RequestFacts {
    pub(crate) address: IpAddr,
    pub(crate) policy: Policy,
    /// `None` if no login is required.
    pub(crate) methods: Option<LoginMethods>,
    /// Whether the browser uses HTTPS, to the node or to a proxy.
    pub(crate) is_encrypted: bool,
}

struct HandlerPermits(Semaphore);

impl Default for HandlerPermits {
    fn default() -> Self {
        Self(Semaphore::new(HANDLERS_MAX))
    }
}

/// Handles a request for a path under `/api/`.
pub(crate) async fn respond(console: Console, router: Router, request: Request, peer: HttpPeer) -> Response {
    let result = timeout(RESPONSE_TIMEOUT, Box::pin(route(&console, router, request, peer))).await;
    let result = result.unwrap_or_else(|_| {
        let seconds = RESPONSE_TIMEOUT.as_secs();
        let message =
            format!("the request did not complete within {seconds} s; a change may still take effect");
        Err(ApiError::new(StatusCode::GATEWAY_TIMEOUT, "REQUEST_TIMED_OUT", message))
    });
    match result {
        Ok(response) => with_json_error(response).await,
        Err(error) => error.into_response(),
    }
}

async fn route(
    console: &Console,
    mut router: Router,
    request: Request,
    peer: HttpPeer,
) -> ApiResult<Response> {
    let (mut head, body) = request.into_parts();
    console.hosts.check(&head)?;
    let methods = console.logins.required_methods().await?;
    let policy = console.policy(methods.is_some(), origin::seems_local(&head));
    let is_session_route = head.uri.path() == SESSION_PATH;
    // Wrong credentials in a header must not prevent a login or a logout.
    let login = match policy.requires_login && (head.method.is_safe() || !is_session_route) {
        true => console.logins.authenticate(&head.headers, peer.address).await?,
        false => None,
    };
    let caller = Caller::new(console, login, peer.address, policy);
    let permits = console.shared::<HandlerPermits>();
    let (_permit, bytes_max) = match &caller {
        _ if is_session_route => (None, LOGIN_BYTES_MAX),
        Some(_) => (permits.0.acquire().await.ok(), BODY_BYTES_MAX),
        None => return Err(ApiError::login_required()),
    };
    let body = read_body(body, bytes_max).await?;
    let is_encrypted = console.has_tls() || origin::is_forwarded_https(&head);
    head.extensions.insert(RequestFacts { address: peer.address, policy, methods, is_encrypted });
    head.extensions.insert(peer);
    if let Some(caller) = &caller {
        head.extensions.insert(caller.clone());
    }
    let Ok(response) = router.call(Request::from_parts(head, Body::from(body))).await;
    Ok(match caller {
        Some(caller) if response.body().size_hint().exact().is_none() => {
            response.map(|body| end_with_login(body, caller))
        }
        _ => response,
    })
}

async fn read_body(body: Body, bytes_max: usize) -> ApiResult<Bytes> {
    match timeout(BODY_TIMEOUT, Limited::new(body, bytes_max).collect()).await {
        Ok(Ok(body)) => Ok(body.to_bytes()),
        Ok(Err(error)) if error.is::<LengthLimitError>() => {
            let message = format!("the request body is larger than {} KiB", bytes_max >> 10);
            Err(ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, "BODY_TOO_LARGE", message))
        }
        Ok(Err(error)) => Err(ApiError::invalid(format!("cannot read the request body: {error}"))),
        Err(_) => {
            let message = format!("the request body did not arrive within {} s", BODY_TIMEOUT.as_secs());
            Err(ApiError::new(StatusCode::REQUEST_TIMEOUT, "REQUEST_TIMED_OUT", message))
        }
    }
}

/// Fails a streamed body once the caller's login has ended.
fn end_with_login(body: Body, caller: Caller) -> Body {
    Body::from_stream(body.into_data_stream().map(move |chunk| match caller.is_valid() {
        true => chunk.map_err(BoxError::from),
        false => Err("the login has ended".into()),
    }))
}

/// Converts the plain-text errors of axum's router and extractors.
async fn with_json_error(response: Response) -> Response {
    let is_json = response.headers().get(CONTENT_TYPE).is_some_and(|it| it == "application/json");
    if is_json || response.status().as_u16() < 400 {
        return response;
    }
    let (head, body) = response.into_parts();
    let text = body.collect().await.map(|body| body.to_bytes()).unwrap_or_default();
    let text = String::from_utf8_lossy(&text).into_owned();
    let error = match head.status {
        StatusCode::NOT_FOUND => ApiError::not_found("the API has no such route"),
        StatusCode::METHOD_NOT_ALLOWED => {
            ApiError::new(head.status, "METHOD_NOT_ALLOWED", "the route does not support this method")
        }
        status if status.is_server_error() => ApiError::internal(text),
        _ => ApiError::invalid(text),
    };
    let mut response = error.into_response();
    response.headers_mut().extend(head.headers.get(ALLOW).map(|methods| (ALLOW, methods.clone())));
    response
}
