//! The interface through which the web console shares the HTTP listener.

use std::error::Error;
use std::net::IpAddr;
use std::pin::Pin;

use http_body_util::combinators::UnsyncBoxBody;
use hyper::body::{Bytes, Incoming};
use hyper::{Method, Request, Response};

/// The body of a response. An error closes the connection, so that the client sees that the body is incomplete.
pub type HttpBody = UnsyncBoxBody<Bytes, Box<dyn Error + Send + Sync>>;

/// Serves paths beside the metrics and health checks.
pub trait HttpApplication: Send + Sync {
    /// Whether the application handles this request.
    fn serves(&self, method: &Method, path: &str) -> bool;

    /// Handles a request that has passed `http.listener.users`. The server drops the future, or the body, when the
    /// client disconnects.
    fn respond(
        &self,
        request: Request<Incoming>,
        peer: HttpPeer,
    ) -> Pin<Box<dyn Future<Output = Response<HttpBody>> + Send + '_>>;
}

/// The client of a connection.
#[derive(Clone)]
pub struct HttpPeer {
    /// The address of the TCP peer. Headers of proxies do not change it.
    pub address: IpAddr,
    /// The client's certificate chain. The client has its private key, but the chain is not validated.
    pub certificates: Option<tls::PeerCertificates>,
}
