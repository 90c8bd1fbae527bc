//! An HTTP endpoint from the configuration: a token endpoint, a JWKS URL or a metrics collector.

use std::fmt;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use config_types::TlsConfig;
use net::Network;
use net::http::{self, HttpResponse, PostRequest, Url};

use crate::{Client, TlsError, diagnosis};

/// A URL and the network that reaches it, with TLS for `https`.
pub struct Endpoint {
    url: Url,
    network: Arc<dyn Network>,
    /// The timeout of a whole request, from connecting to the end of the response.
    timeout: Duration,
}

impl Endpoint {
    /// Opens the `url` that the config `key` holds. `tls` provides the truststore.
    pub fn open(
        (key, url): (&str, &str),
        network: Arc<dyn Network>,
        tls: &TlsConfig,
        timeout: Duration,
    ) -> Result<Self, TlsError> {
        // The error does not quote the URL, which may hold a password.
        let invalid = || {
            TlsError::InvalidSetting(format!("{key}: write https://HOST/PATH, without a user or password"))
        };
        let url = Url::parse(url).ok_or_else(invalid)?;
        let network = if url.is_secure { Arc::new(Client::open(network, tls)?) } else { network };
        Ok(Self { url, network, timeout })
    }

    /// Sends a GET request and returns the response body.
    pub async fn get(&self) -> io::Result<Vec<u8>> {
        let request = http::get_json(self.network.as_ref(), &self.url);
        let response =
            tokio::time::timeout(self.timeout, request).await.map_err(|_| io::ErrorKind::TimedOut)?;
        response.map_err(diagnosis::explain_for_issuer)
    }

    /// Sends a POST request and returns the response.
    pub async fn post(&self, request_content: PostRequest<'_>) -> io::Result<HttpResponse> {
        let request = http::post(self.network.as_ref(), &self.url, request_content);
        tokio::time::timeout(self.timeout, request).await.map_err(|_| io::ErrorKind::TimedOut)?
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.url.fmt(f)
    }
}
