//! Connects the console to the HTTP listener, and runs its requests on threads of their own.
//!
//! The threads start at the first request and have a lower priority than those that serve clients and probes.
//! Handlers and streamed bodies run only on them, and are cancelled when the browser disconnects.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};

use axum::body::{Body, HttpBody as _};
use axum::http::header::{CACHE_CONTROL, HeaderValue};
use axum::http::{Method, Request};
use axum::response::{IntoResponse, Response};
use axum::{BoxError, Router};
use config::NodeConfig;
use futures_util::{StreamExt, stream};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use observability::{HttpAcceptor, HttpApplication, HttpBody, HttpPeer};
use server::Node;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

use crate::error::{ApiError, ApiResult};
use crate::state::{Console, ConsoleState};
use crate::{api, assets, guards};

/// With two threads, one busy handler does not delay the others.
const THREADS: usize = 2;

/// The headers of every response.
const SECURITY_HEADERS: [(&str, &str); 6] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; font-src 'self'; \
         connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
    ),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
    ("referrer-policy", "no-referrer"),
    ("cross-origin-resource-policy", "same-origin"),
    // Makes nginx pass on streamed responses without delay.
    ("x-accel-buffering", "no"),
];

/// Returns the console of `node`, or `None` if `console.enable` is false. A development node relies on the default
/// access without a warning.
pub fn open(
    node: &Arc<Node>,
    listener: &HttpAcceptor,
    version: &'static str,
    is_development: bool,
) -> Option<Box<dyn HttpApplication>> {
    if !node.config().console.is_enabled {
        return None;
    }
    let console = ConsoleState::new(node, listener, version);
    tracing::info!("web console: {}/", listener.url());
    warn_if_open_to_anyone(node.config(), listener.address());
    if !is_development {
        node.report_open_console(console.policy(false, true).open_keys());
    }
    let router = api::router(console.clone());
    Some(Box::new(ConsoleService { console, router, runtime: OnceLock::new() }))
}

fn warn_if_open_to_anyone(config: &NodeConfig, address: SocketAddr) {
    let has_users = config.http.as_ref().is_some_and(|http| !http.users.is_empty());
    let is_opened = [config.console.records, config.console.changes].contains(&Some(true));
    if is_opened && !address.ip().is_loopback() && !has_users && config.security.listeners.is_empty() {
        tracing::warn!(
            "web console on {address}: no listener of this node requires authentication, so console.records.enable \
             and console.changes.enable may apply to anyone who can reach it; set up authentication, or set \
             http.listener.users"
        );
    }
}

struct ConsoleService {
    console: Console,
    router: Router,
    runtime: OnceLock<Runtime>,
}

impl HttpApplication for ConsoleService {
    fn serves(&self, method: &Method, path: &str) -> bool {
        path.starts_with("/api/")
            || (matches!(*method, Method::GET | Method::HEAD) && assets::find(path).is_some())
    }

    fn respond(
        &self,
        request: Request<Incoming>,
        peer: HttpPeer,
    ) -> Pin<Box<dyn Future<Output = Response<HttpBody>> + Send + '_>> {
        Box::pin(async move {
            let mut response = self.run(request.map(Body::new), peer).await.into_response();
            let headers = response.headers_mut();
            for (name, value) in SECURITY_HEADERS {
                headers.insert(name, HeaderValue::from_static(value));
            }
            headers.entry(CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
            response.map(|body| body.map_err(BoxError::from).boxed_unsync())
        })
    }
}

impl ConsoleService {
    async fn run(&self, request: Request<Body>, peer: HttpPeer) -> ApiResult<Response> {
        let runtime = self.runtime().map_err(|error| {
            ApiError::unavailable(format!(
                "cannot start the console's threads: {error}; check the limit on threads"
            ))
        })?;
        let (console, router) = (self.console.clone(), self.router.clone());
        let task = runtime.spawn(async move {
            match assets::find(request.uri().path()) {
                Some(asset) => asset.respond(request.headers()),
                None => guards::respond(console, router, request, peer).await,
            }
        });
        let response = AbortOnDropHandle::new(task).await.map_err(|error| {
            tracing::error!(%error, "a request of the web console failed");
            ApiError::internal("the request failed because of a bug in the console; see the node's log")
        })?;
        Ok(response.map(|body| if body.size_hint().exact().is_some() { body } else { relay(runtime, body) }))
    }

    fn runtime(&self) -> io::Result<&Runtime> {
        if self.runtime.get().is_none()
            && let Err(duplicate) = self.runtime.set(start_runtime()?)
        {
            duplicate.shutdown_background();
        }
        Ok(self.runtime.get().expect("this or a concurrent request has set the runtime"))
    }
}

/// Produces a streamed body on `runtime`, at most one chunk ahead of the client.
fn relay(runtime: &Runtime, body: Body) -> Body {
    let (sender, receiver) = mpsc::channel(1);
    let task = AbortOnDropHandle::new(runtime.spawn(async move {
        let mut chunks = body.into_data_stream();
        while let Some(chunk) = chunks.next().await
            && sender.send(chunk).await.is_ok()
        {}
    }));
    Body::from_stream(stream::try_unfold((receiver, task), |(mut receiver, task)| async move {
        match receiver.recv().await {
            Some(chunk) => Ok(Some((chunk?, (receiver, task)))),
            // After a panic the body must not look complete.
            None => task.await.map(|()| None).map_err(BoxError::from),
        }
    }))
}

fn start_runtime() -> io::Result<Runtime> {
    let mut builder = Builder::new_multi_thread();
    builder
        .worker_threads(THREADS)
        .thread_name("console")
        .thread_stack_size(record_formats::STACK_BYTES)
        .enable_all();
    builder.on_thread_start(net::lower_priority);
    builder.build()
}

/// A runtime cannot simply be dropped inside another one.
impl Drop for ConsoleService {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}
