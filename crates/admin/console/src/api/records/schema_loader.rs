//! Loads the schemas of one request's keys or values: from `console.schema.registry.url`, or else from the built-in
//! registry as the user.
//!
//! Invariant: a result of the built-in registry is cached only for the request that fetched it, so no user sees
//! another's. Requests share only whether that registry is unresponsive, which shortens their wait for it.

use std::time::Duration;

use locks::Mutex;
use record_formats::{SchemaIdentifier, SchemaResolver};
use tokio::time::{Instant, timeout};

use crate::api::subjects::error_message;
use crate::caller::Caller;
use crate::schema_cache::{Compiled, FetchError, Loaded, SchemaCache, compile};
use crate::sync::lock;

/// The wait for one response. An unknown ID can take far longer during a failover, and ordinary binary data names such IDs.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The wait after a recent timeout. It suffices for a schema that the broker already has.
const SHORT_TIMEOUT: Duration = Duration::from_millis(100);
/// The time after a timeout for which the short wait applies.
const SHORT_TIMEOUT_PERIOD: Duration = Duration::from_secs(30);

pub(super) struct SchemaLoader {
    caller: Caller,
    /// `TOPIC-key` or `TOPIC-value`, which selects the context of an ID.
    subject: String,
    cache: Mutex<SchemaCache>,
}

/// The time at which a request of this node last waited for [`RESPONSE_TIMEOUT`] in vain.
#[derive(Default)]
struct LastTimeout(Mutex<Option<Instant>>);

impl SchemaLoader {
    pub fn new(caller: Caller, subject: String) -> Self {
        Self { caller, subject, cache: Mutex::default() }
    }

    /// Returns the result of an earlier [`Self::load`], if it is still valid.
    pub fn cached(&self, id: SchemaIdentifier) -> Option<Loaded> {
        match &self.caller.console.schema_registry {
            Some(external) => external.cached(id),
            None => lock(&self.cache).get(id),
        }
    }

    pub async fn load(&self, id: SchemaIdentifier) -> Loaded {
        if let Some(external) = &self.caller.console.schema_registry {
            return external.load(id).await;
        }
        let fetched = self.fetch(id).await;
        lock(&self.cache).insert(id, fetched)
    }

    async fn fetch(&self, id: SchemaIdentifier) -> Result<Compiled, FetchError> {
        if !self.caller.console.has_schemas_topic() {
            return Err(FetchError::NoRegistry);
        }
        let mut resolver = SchemaResolver::new(id, Some(&self.subject));
        while let Some(target) = resolver.target() {
            let body = self.get(&target).await?;
            resolver.accept(&body).map_err(|error| FetchError::Schema(error.to_string()))?;
        }
        compile(resolver).await
    }

    async fn get(&self, target: &str) -> Result<Vec<u8>, FetchError> {
        let last_timeout = self.caller.console.shared::<LastTimeout>();
        let is_short = lock(&last_timeout.0).is_some_and(|at| at.elapsed() < SHORT_TIMEOUT_PERIOD);
        let wait = if is_short { SHORT_TIMEOUT } else { RESPONSE_TIMEOUT };
        let mut cluster = self.caller.client();
        let Ok(reply) = timeout(wait, client::schemas::call(&mut cluster, "GET", target, &[])).await else {
            if !is_short {
                *lock(&last_timeout.0) = Some(Instant::now());
            }
            return Err(FetchError::Registry(format!(
                "the registry did not respond in {wait:?}; retry later"
            )));
        };
        let reply = reply.map_err(|error| FetchError::Registry(error.to_string()))?;
        let reply = reply.ok_or(FetchError::NoRegistry)?;
        match reply.status {
            200 => Ok(reply.body),
            500.. => Err(FetchError::Registry(error_message(&reply))),
            _ => Err(FetchError::Schema(error_message(&reply))),
        }
    }
}
