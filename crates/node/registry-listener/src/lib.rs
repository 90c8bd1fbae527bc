//! The HTTP side of the schema registry (`schema.registry.listener`). It authenticates clients as the console does.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use auth::Principal;
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::body::{Body, Bytes, Incoming};
use hyper::http::header::{AUTHORIZATION, CONTENT_TYPE, ORIGIN, USER_AGENT, WWW_AUTHENTICATE};
use hyper::http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode};
use observability::{HttpAcceptor, HttpApplication, HttpBody, HttpPeer};
use registry::RegistryErrorCode::{BadRequest, Denied, Storage, Unauthenticated};
use registry::{ClientFields, HttpResponse, RegistryError};
use server::{HttpAuthError, HttpAuthenticator, Node, RestCall};
use tokio::sync::Semaphore;

/// A larger body, or one of unknown size, needs one of [`LARGE_BODIES_MAX`] permits. That bounds the memory.
const SMALL_BODY_BYTES: u64 = 128 << 10;
const LARGE_BODIES_MAX: usize = 8;
/// The limit for receiving a body, so that a stalled client frees its permit.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);

struct RegistryService {
    node: Arc<Node>,
    authenticator: HttpAuthenticator,
    large_bodies: Semaphore,
}

/// Returns the application for the registry's listener of `node`.
pub fn open(node: &Arc<Node>, listener: &HttpAcceptor) -> Box<dyn HttpApplication> {
    tracing::info!("schema registry: {}", listener.url());
    if node.config().requires_authentication()
        && listener.tls().is_none()
        && !listener.address().ip().is_loopback()
    {
        tracing::warn!(
            "schema registry on {}: passwords are sent in plain text; set schema.registry.listener.ssl.keystore.location",
            listener.address()
        );
    }
    let authenticator = HttpAuthenticator::new(Arc::new(node.registry_user_access()));
    Box::new(RegistryService {
        node: node.clone(),
        authenticator,
        large_bodies: Semaphore::new(LARGE_BODIES_MAX),
    })
}

impl HttpApplication for RegistryService {
    fn serves(&self, _: &Method, _: &str) -> bool {
        true
    }

    fn respond(
        &self,
        request: Request<Incoming>,
        peer: HttpPeer,
    ) -> Pin<Box<dyn Future<Output = Response<HttpBody>> + Send + '_>> {
        Box::pin(async move {
            let HttpResponse { status, body } = self.serve(request, peer).await.unwrap_or_else(|error| {
                self.node.schema_registry().inspect(|it| it.count_response(error.code.http_status()));
                HttpResponse::new(Err(error), ClientFields::All)
            });
            let mut response =
                Response::new(Full::new(Bytes::from(body)).map_err(|never| match never {}).boxed_unsync());
            *response.status_mut() =
                StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
            let headers = response.headers_mut();
            headers.insert(CONTENT_TYPE, HeaderValue::from_static(registry::CONTENT_TYPE));
            headers.insert("x-content-type-options", HeaderValue::from_static("nosniff"));
            if status == StatusCode::UNAUTHORIZED {
                headers.insert(WWW_AUTHENTICATE, HeaderValue::from_static("Basic realm=\"kastle\""));
            }
            response
        })
    }
}

impl RegistryService {
    async fn serve(&self, request: Request<Incoming>, peer: HttpPeer) -> Result<HttpResponse, RegistryError> {
        let registry = self.node.schema_registry().expect("only brokers have the listener");
        let (request, body) = request.into_parts();
        let header = |name| request.headers.get(name).and_then(|it: &HeaderValue| it.to_str().ok());
        let is_json = header(CONTENT_TYPE)
            .is_some_and(|it| it.split(';').next().unwrap_or_default().trim().ends_with("json"));
        // A page of any site can make a browser send such a request.
        if request.method == Method::POST && request.headers.contains_key(ORIGIN) && !is_json {
            return Err(Denied.error("a request from a browser needs Content-Type: application/json"));
        }
        let address = peer.address;
        let principal = Box::pin(self.authenticate(&request.headers, peer)).await?;
        let is_small = body.size_hint().upper().is_some_and(|bytes| bytes <= SMALL_BODY_BYTES);
        let _permit = if is_small { None } else { Some(self.large_bodies.acquire().await) };
        let body =
            tokio::time::timeout(BODY_TIMEOUT, Limited::new(body, RestCall::BODY_BYTES_MAX).collect()).await;
        let body = body.map_err(|_| BadRequest.error("the request body did not arrive in time"))?.map_err(
            |error| match error.is::<LengthLimitError>() {
                true => RestCall::too_large(),
                false => BadRequest.error(format_args!("cannot read the request body: {error}")),
            },
        )?;
        let call = RestCall {
            // The server omits the body of a response to HEAD.
            method: if request.method == Method::HEAD { "GET" } else { request.method.as_str() }.to_owned(),
            target: request.uri.path_and_query().map_or("/", |it| it.as_str()).to_owned(),
            body: body.to_bytes().into(),
            fields: ClientFields::of(header(USER_AGENT), request.headers.contains_key(ClientFields::HEADER)),
        };
        Ok(registry.handle(call, self.node.registry_caller(principal, address)).await)
    }

    /// A header takes precedence over a client certificate, which may belong to a proxy.
    async fn authenticate(&self, headers: &HeaderMap, peer: HttpPeer) -> Result<Principal, RegistryError> {
        let Some(methods) = self.authenticator.required_methods().await.map_err(authentication_error)? else {
            return Ok(Principal::default());
        };
        let identity = match (headers.get(AUTHORIZATION), peer.certificates) {
            (Some(header), _) => self.authenticator.verify_header(header.as_bytes(), peer.address).await,
            (None, Some(chain)) if methods.certificate => {
                self.authenticator.verify_certificate(chain, peer.address).await
            }
            (None, _) => {
                let message = "the cluster requires authentication: send the credentials of one of its users";
                return Err(Unauthenticated.error(message));
            }
        };
        Ok(identity.map_err(authentication_error)?.principal().clone())
    }
}

fn authentication_error(error: HttpAuthError) -> RegistryError {
    match error {
        HttpAuthError::Unavailable(_) | HttpAuthError::Internal(_) => Storage.error(error),
        HttpAuthError::InvalidHeader | HttpAuthError::Rejected(_) | HttpAuthError::TooManyFailures { .. } => {
            Unauthenticated.error(error)
        }
    }
}
