//! Fetches schemas from `console.schema.registry.url`, a registry with Confluent's REST API.
//!
//! The registry gets one request at a time. It sees the node's credentials for all users, so they share one cache.

use std::error::Error;
use std::net::SocketAddr;
use std::time::Duration;

use config::SchemaRegistryConfig;
use locks::Mutex;
use net::addresses::first_success;
use net::http::RESEND_DELAY;
use net::{Network, TcpNetwork};
use record_formats::{ResolveError, SchemaIdentifier, SchemaResolver};
use reqwest::{StatusCode, Url};
use tokio::time::timeout;

use crate::schema_cache::{Compiled, FetchError, Loaded, SchemaCache, compile};
use crate::sync::lock;

/// The time to fetch a schema with all its references.
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
/// The largest response, which has one schema without its references.
const RESPONSE_BYTES_MAX: usize = 2 << 20;

/// The node's client of the registry.
pub(crate) struct SchemaRegistry {
    config: SchemaRegistryConfig,
    cache: Mutex<SchemaCache>,
    /// Created on first use, and locked during a fetch.
    client: tokio::sync::Mutex<Option<reqwest::Client>>,
}

impl SchemaRegistry {
    pub(crate) fn new(config: SchemaRegistryConfig) -> Self {
        Self { config, cache: Mutex::default(), client: tokio::sync::Mutex::default() }
    }

    /// Returns the result of an earlier [`Self::load`], if it is still valid.
    pub(crate) fn cached(&self, id: SchemaIdentifier) -> Option<Loaded> {
        lock(&self.cache).get(id)
    }

    pub(crate) async fn load(&self, id: SchemaIdentifier) -> Loaded {
        let mut client = self.client.lock().await;
        if let Some(schema) = self.cached(id) {
            return schema;
        }
        let unresponsive =
            || FetchError::Registry(format!("the registry did not respond in {FETCH_TIMEOUT:?}"));
        let fetched = timeout(FETCH_TIMEOUT, fetch_from_any(&self.config, client.take(), id)).await;
        // After a failure of the registry, the next attempt reads the truststore again.
        let fetched = fetched.unwrap_or_else(|_| Err(unresponsive())).and_then(|(responsive, fetched)| {
            *client = Some(responsive);
            fetched
        });
        lock(&self.cache).insert(id, fetched)
    }
}

/// The result of a fetch, and the client that got it.
type Fetched = (reqwest::Client, Result<Compiled, FetchError>);

/// Fetches a schema with the `last` client that worked, or else from the first address of the registry that responds.
async fn fetch_from_any(
    registry: &SchemaRegistryConfig,
    last: Option<reqwest::Client>,
    id: SchemaIdentifier,
) -> Result<Fetched, FetchError> {
    let url = Url::parse(&registry.url).map_err(|error| unusable(&error))?;
    let addresses = match (url.domain(), url.port_or_known_default()) {
        (Some(host), Some(port)) => TcpNetwork.resolve(host, port).await.unwrap_or_default(),
        _ => Vec::new(),
    };
    if addresses.len() <= 1 {
        return fetch_from(registry, last, None, id).await;
    }
    let mut attempts = Vec::from_iter(last.map(|last| fetch_from(registry, Some(last), None, id)));
    for address in addresses {
        attempts.push(fetch_from(registry, None, url.domain().map(|host| (host, address)), id));
    }
    first_success(attempts, RESEND_DELAY).await.map_err(|mut errors| errors.swap_remove(0))
}

/// Fetches a schema with `client`, or with a new one. Fails only if the registry is unusable.
async fn fetch_from(
    registry: &SchemaRegistryConfig,
    client: Option<reqwest::Client>,
    address: Option<(&str, SocketAddr)>,
    id: SchemaIdentifier,
) -> Result<Fetched, FetchError> {
    let client =
        client.map_or_else(|| new_client(registry, address), Ok).map_err(|error| unusable(&*error))?;
    let fetched = fetch(&client, registry, id).await;
    match fetched {
        Err(error @ FetchError::Registry(_)) => Err(error),
        fetched => Ok((client, fetched)),
    }
}

/// Creates a client that connects only to `address`, if there is one.
fn new_client(
    registry: &SchemaRegistryConfig,
    address: Option<(&str, SocketAddr)>,
) -> Result<reqwest::Client, Box<dyn Error + Send + Sync>> {
    let mut builder = reqwest::Client::builder()
        .tls_backend_preconfigured(tls::client_config(&registry.tls)?)
        .user_agent("kastle")
        // A redirect would lead to a host that the operator did not configure.
        .redirect(reqwest::redirect::Policy::none())
        .no_proxy();
    if let Some((host, address)) = address {
        builder = builder.resolve(host, address);
    }
    Ok(builder.build()?)
}

/// Describes the innermost cause, because the outer ones only repeat the URL.
fn unusable(mut error: &dyn Error) -> FetchError {
    while let Some(source) = error.source() {
        error = source;
    }
    FetchError::Registry(format!("{error}; check the console.schema.registry settings"))
}

async fn fetch(
    client: &reqwest::Client,
    registry: &SchemaRegistryConfig,
    id: SchemaIdentifier,
) -> Result<Compiled, FetchError> {
    let mut resolver = SchemaResolver::new(id, None);
    while let Some(target) = resolver.target() {
        resolver.accept(&get(client, registry, &target).await?).map_err(|error| match error {
            ResolveError::NotASchema => {
                FetchError::Registry(format!("{error}; check console.schema.registry.url"))
            }
            _ => FetchError::Schema(error.to_string()),
        })?;
    }
    compile(resolver).await
}

async fn get(
    client: &reqwest::Client,
    registry: &SchemaRegistryConfig,
    target: &str,
) -> Result<Vec<u8>, FetchError> {
    let mut request = client.get(format!("{}{target}", registry.url)).header("accept", "application/json");
    if let Some(user_info) = &registry.user_info {
        let (user, password) = user_info.reveal().split_once(':').unwrap_or((user_info.reveal(), ""));
        request = request.basic_auth(user, Some(password));
    }
    let mut response = request.send().await.map_err(|error| unusable(&error))?;
    let status = response.status();
    let rejected = |advice| format!("the registry responded with {status} for {target}{advice}");
    match status {
        StatusCode::OK => {}
        // Registries differ in their status for an ID that they lack or cannot read.
        StatusCode::NOT_FOUND
        | StatusCode::FORBIDDEN
        | StatusCode::BAD_REQUEST
        | StatusCode::UNPROCESSABLE_ENTITY
        | StatusCode::INTERNAL_SERVER_ERROR => return Err(FetchError::Schema(rejected(""))),
        StatusCode::UNAUTHORIZED => {
            return Err(FetchError::Registry(rejected(
                "; check console.schema.registry.basic.auth.user.info",
            )));
        }
        _ => return Err(FetchError::Registry(rejected("; check console.schema.registry.url"))),
    }
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(|error| unusable(&error))? {
        if body.len() + chunk.len() > RESPONSE_BYTES_MAX {
            return Err(FetchError::Schema(format!("it is larger than {} MiB", RESPONSE_BYTES_MAX >> 20)));
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body)
}
