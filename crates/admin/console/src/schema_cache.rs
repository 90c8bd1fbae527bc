//! Compiles and caches the schemas that records name.
//!
//! Failures are cached too, and one that concerns a single ID does not affect the others, because any binary data can
//! appear to name a schema. Every entry expires, because a registry can be replaced and an ACL can change.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use record_formats::{STACK_BYTES, Schema, SchemaIdentifier, SchemaResolver};
use tokio::time::Instant;

/// The time after which a schema is fetched again.
const SCHEMA_TTL: Duration = Duration::from_secs(60);
/// The time for which a failure is repeated without a new request.
const FAILURE_TTL: Duration = Duration::from_secs(15);
/// The most failed IDs that are cached.
const FAILURES_MAX: usize = 4_096;
/// The total size of the cached schemas' sources.
const CACHE_BYTES_MAX: usize = 4 << 20;
/// The least size with which a schema counts, because each Protobuf schema has its own copy of the standard imports.
const ENTRY_BYTES_MIN: usize = 8 << 10;

/// A schema, or the reason why it cannot be loaded.
pub(crate) type Loaded = Result<Arc<Schema>, FetchError>;

/// A schema with the size of its sources.
pub(crate) type Compiled = (Arc<Schema>, usize);

#[derive(Clone)]
pub(crate) enum FetchError {
    /// The registry lacks or denies this schema, or it is invalid.
    Schema(String),
    /// The registry cannot be used.
    Registry(String),
    /// The cluster has no registry, so data that appears to name a schema is ordinary data.
    NoRegistry,
}

/// The results of one registry for one principal. Each has its expiry.
#[derive(Default)]
pub(crate) struct SchemaCache {
    schemas: BTreeMap<SchemaIdentifier, (Arc<Schema>, Instant)>,
    bytes: usize,
    failures: BTreeMap<SchemaIdentifier, (FetchError, Instant)>,
    /// A failure that applies to every ID that is not cached.
    outage: Option<(FetchError, Instant)>,
}

impl SchemaCache {
    /// Returns a result that has not expired. During an outage, an expired schema is better than none.
    pub(crate) fn get(&self, id: SchemaIdentifier) -> Option<Loaded> {
        let now = Instant::now();
        let outage = self.outage.as_ref().filter(|(_, expiry)| *expiry > now);
        match self.schemas.get(&id) {
            Some((schema, expiry)) => (*expiry > now || outage.is_some()).then(|| Ok(schema.clone())),
            None => {
                let failure = self.failures.get(&id).filter(|(_, expiry)| *expiry > now);
                failure.or(outage).map(|(error, _)| Err(error.clone()))
            }
        }
    }

    pub(crate) fn insert(&mut self, id: SchemaIdentifier, fetched: Result<Compiled, FetchError>) -> Loaded {
        let now = Instant::now();
        match fetched {
            Ok((schema, bytes)) => {
                let bytes = bytes.max(ENTRY_BYTES_MIN);
                if self.schemas.remove(&id).is_none() {
                    self.bytes += bytes;
                }
                if self.bytes > CACHE_BYTES_MAX {
                    (self.schemas, self.bytes) = (BTreeMap::new(), bytes);
                }
                self.schemas.insert(id, (schema.clone(), now + SCHEMA_TTL));
                Ok(schema)
            }
            Err(error @ FetchError::Schema(_)) => {
                if self.failures.len() >= FAILURES_MAX {
                    self.failures.clear();
                }
                self.schemas.remove(&id);
                self.failures.insert(id, (error.clone(), now + FAILURE_TTL));
                Err(error)
            }
            Err(error) => {
                self.outage = Some((error.clone(), now + FAILURE_TTL));
                self.schemas.get(&id).map(|(schema, _)| schema.clone()).ok_or(error)
            }
        }
    }
}

/// Compiles a schema that has all its references, on a thread with a large enough stack.
pub(crate) async fn compile(resolver: SchemaResolver) -> Result<Compiled, FetchError> {
    let (bytes, (sender, compiled)) = (resolver.size_bytes(), tokio::sync::oneshot::channel());
    let thread = std::thread::Builder::new().name("schemas".into()).stack_size(STACK_BYTES);
    let spawned = thread.spawn(move || drop(sender.send(resolver.compile())));
    spawned.map_err(|error| FetchError::Registry(format!("cannot start its compiler: {error}")))?;
    let schema = compiled.await.map_err(|_| FetchError::Schema("its compiler failed".to_owned()))?;
    Ok((Arc::new(schema.map_err(|error| FetchError::Schema(error.to_string()))?), bytes))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use record_formats::{Schema, SchemaIdentifier};
    use registry::SchemaId;

    use super::{FAILURE_TTL, FetchError, SCHEMA_TTL, SchemaCache};

    #[tokio::test(start_paused = true)]
    async fn results_expire_but_a_schema_outlasts_an_outage() {
        let [known, unknown] = [1, 2].map(|id| SchemaIdentifier::Id(SchemaId(id)));
        let state = |cache: &SchemaCache| [known, unknown].map(|id| cache.get(id).map(|it| it.is_ok()));
        let mut cache = SchemaCache::default();
        let _ = cache.insert(known, Ok((Arc::new(Schema::compile("JSON", "{}", &[]).expect("valid")), 2)));
        let _ = cache.insert(unknown, Err(FetchError::Schema(String::new())));
        assert_eq!(state(&cache), [Some(true), Some(false)]);
        tokio::time::advance(FAILURE_TTL).await;
        assert_eq!(state(&cache), [Some(true), None]);
        tokio::time::advance(SCHEMA_TTL).await;
        assert_eq!(state(&cache), [None, None]);
        assert!(cache.insert(known, Err(FetchError::Registry(String::new()))).is_ok());
        assert_eq!(state(&cache), [Some(true), Some(false)]);
        tokio::time::advance(FAILURE_TTL).await;
        let _ = cache.insert(known, Err(FetchError::Schema(String::new())));
        assert_eq!(state(&cache), [Some(false), None]);
    }
}
