//! Fetches and caches schemas from a registry with Confluent's REST API.
//!
//! The registry gets one request at a time. Failures are cached too, and one that concerns a single id does not affect
//! the others, because any binary data can appear to name a schema.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use config::SchemaRegistryConfig;
use locks::Mutex;
use net::addresses::first_success;
use net::http::RESEND_DELAY;
use net::{Network, TcpNetwork};
use record_formats::{Reference, STACK_BYTES, Schema};
use reqwest::{StatusCode, Url};
use serde::Deserialize;
use tokio::time::{Instant, timeout};

use crate::sync::lock;

/// The time to fetch a schema with all its references.
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
/// The time for which a failure is repeated without a new request.
const FAILURE_TTL: Duration = Duration::from_secs(15);
/// The most failed ids that are cached.
const FAILURES_MAX: usize = 4_096;
/// The largest schema, with its references.
const SCHEMA_BYTES_MAX: usize = 2 << 20;
const REFERENCES_MAX: usize = 200;
/// The total size of the cached schemas' sources.
const CACHE_BYTES_MAX: usize = 4 << 20;
/// The least size with which a schema counts, because each Protobuf schema has its own copy of the standard imports.
const ENTRY_BYTES_MIN: usize = 8 << 10;

/// A schema, or the reason why it cannot be loaded.
type Loaded = Result<Arc<Schema>, String>;

/// The node's client of the registry.
pub(crate) struct SchemaRegistry {
    config: SchemaRegistryConfig,
    cache: Mutex<Cache>,
    /// Created on first use, and locked during a fetch.
    client: tokio::sync::Mutex<Option<reqwest::Client>>,
}

#[derive(Default)]
struct Cache {
    schemas: BTreeMap<u32, Arc<Schema>>,
    bytes: usize,
    /// The cause and the expiry of each failure.
    failures: BTreeMap<u32, (String, Instant)>,
    /// A failure that applies to every id that is not cached.
    outage: Option<(String, Instant)>,
}

enum FetchError {
    /// The registry lacks this schema, or it is invalid.
    Schema(String),
    /// The registry cannot be used.
    Registry(String),
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct RegisteredSchema {
    schema: String,
    /// Absent for Avro.
    schema_type: Option<String>,
    references: Option<Vec<RegisteredReference>>,
}

#[derive(Deserialize)]
struct RegisteredReference {
    name: String,
    subject: String,
    version: i32,
}

impl SchemaRegistry {
    pub(crate) fn new(config: SchemaRegistryConfig) -> Self {
        Self { config, cache: Mutex::default(), client: tokio::sync::Mutex::default() }
    }

    /// Returns the result of an earlier [`Self::load`], if it is still valid.
    pub(crate) fn cached(&self, id: u32) -> Option<Loaded> {
        lock(&self.cache).get(id)
    }

    pub(crate) async fn load(&self, id: u32) -> Loaded {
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

impl Cache {
    fn get(&self, id: u32) -> Option<Loaded> {
        if let Some(schema) = self.schemas.get(&id) {
            return Some(Ok(schema.clone()));
        }
        let mut failures = self.failures.get(&id).into_iter().chain(&self.outage);
        failures.find(|(_, expiry)| *expiry > Instant::now()).map(|(cause, _)| Err(cause.clone()))
    }

    fn insert(&mut self, id: u32, fetched: Result<(Schema, usize), FetchError>) -> Loaded {
        let expiry = Instant::now() + FAILURE_TTL;
        match fetched {
            Ok((schema, bytes)) => {
                let bytes = bytes.max(ENTRY_BYTES_MIN);
                if self.bytes + bytes > CACHE_BYTES_MAX {
                    (self.schemas, self.bytes) = (BTreeMap::new(), 0);
                }
                self.bytes += bytes;
                Ok(self.schemas.entry(id).or_insert(Arc::new(schema)).clone())
            }
            Err(FetchError::Schema(cause)) => {
                if self.failures.len() >= FAILURES_MAX {
                    self.failures.clear();
                }
                self.failures.insert(id, (cause.clone(), expiry));
                Err(cause)
            }
            Err(FetchError::Registry(cause)) => Err(self.outage.insert((cause, expiry)).0.clone()),
        }
    }
}

/// The result of a fetch, and the client that got it.
type Fetched = (reqwest::Client, Result<(Schema, usize), FetchError>);

/// Fetches a schema with the `last` client that worked, or else from the first address of the registry that responds.
async fn fetch_from_any(
    registry: &SchemaRegistryConfig,
    last: Option<reqwest::Client>,
    id: u32,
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
    id: u32,
) -> Result<Fetched, FetchError> {
    let client =
        client.map_or_else(|| new_client(registry, address), Ok).map_err(|error| unusable(&*error))?;
    let fetched = Fetch { client: &client, registry, bytes: 0 }.schema(id).await;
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

/// The requests for one schema.
struct Fetch<'a> {
    client: &'a reqwest::Client,
    registry: &'a SchemaRegistryConfig,
    /// The size of the responses so far.
    bytes: usize,
}

impl Fetch<'_> {
    async fn schema(mut self, id: u32) -> Result<(Schema, usize), FetchError> {
        let mut root = self.get(&["schemas", "ids", &id.to_string()]).await?;
        let kind = root.schema_type.take().unwrap_or_else(|| "AVRO".to_owned());
        let (mut seen, mut references) = (BTreeSet::new(), Vec::new());
        // JSON is readable without its schema.
        let direct = root.references.filter(|_| kind != "JSON").unwrap_or_default();
        self.add_references(direct, &mut seen, &mut references).await?;
        let (sender, compiled) = tokio::sync::oneshot::channel();
        let compile = move || drop(sender.send(Schema::compile(&kind, &root.schema, &references)));
        let thread = std::thread::Builder::new().name("schemas".into()).stack_size(STACK_BYTES);
        thread.spawn(compile).map_err(|error| unusable(&error))?;
        let schema = compiled.await.map_err(|_| FetchError::Schema("its compiler failed".to_owned()))?;
        Ok((schema.map_err(|error| FetchError::Schema(error.to_string()))?, self.bytes))
    }

    /// Appends each reference once, with those that it depends on.
    async fn add_references(
        &mut self,
        direct: Vec<RegisteredReference>,
        seen: &mut BTreeSet<String>,
        all: &mut Vec<Reference>,
    ) -> Result<(), FetchError> {
        for RegisteredReference { name, subject, version } in direct {
            if !seen.insert(name.clone()) {
                continue;
            }
            if seen.len() > REFERENCES_MAX {
                return Err(FetchError::Schema(format!("it has more than {REFERENCES_MAX} references")));
            }
            let referenced = self.get(&["subjects", &subject, "versions", &version.to_string()]).await?;
            Box::pin(self.add_references(referenced.references.unwrap_or_default(), seen, all)).await?;
            all.push(Reference { name, source: referenced.schema });
        }
        Ok(())
    }

    async fn get(&mut self, path: &[&str]) -> Result<RegisteredSchema, FetchError> {
        let mut url = Url::parse(&self.registry.url).map_err(|error| unusable(&error))?;
        if let Ok(mut segments) = url.path_segments_mut() {
            segments.pop_if_empty().extend(path);
        }
        // Old records can use a version that has been soft-deleted since.
        url.set_query((path[0] == "subjects").then_some("deleted=true"));
        let mut request = self.client.get(url).header("accept", "application/json");
        if let Some(user_info) = &self.registry.user_info {
            let (user, password) = user_info.reveal().split_once(':').unwrap_or((user_info.reveal(), ""));
            request = request.basic_auth(user, Some(password));
        }
        let mut response = request.send().await.map_err(|error| unusable(&error))?;
        let status = response.status();
        let rejected =
            |advice| format!("the registry responded with {status} for /{}{advice}", path.join("/"));
        match status {
            StatusCode::OK => {}
            // Registries differ in their status for an id that they lack or cannot read.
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
            self.bytes += chunk.len();
            if self.bytes > SCHEMA_BYTES_MAX {
                return Err(FetchError::Schema(format!("it is larger than {} MiB", SCHEMA_BYTES_MAX >> 20)));
            }
            body.extend_from_slice(&chunk);
        }
        let not_a_schema = "the response is not a schema; check console.schema.registry.url";
        serde_json::from_slice(&body).map_err(|_| FetchError::Registry(not_a_schema.to_owned()))
    }
}
