//! Validates OAUTHBEARER tokens, and keeps the issuer's keys (JWKS) up to date.
//!
//! The keys are fetched before the listener serves, and then refreshed in the background. A token with an unknown key id
//! also triggers a fetch, because the issuer may have rotated its keys. Those fetches are rate-limited, since anyone can
//! make up a key id. While the issuer is unreachable, the cached keys stay in use.
//!
//! Invariant: a token is rejected for an unknown key only if a fetch that started after the key id was first seen has
//! succeeded. Otherwise the failure is retriable, because clients treat `invalid_token` as fatal.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, PoisonError};
use std::time::Duration;
use std::{fmt, io};

use auth::token::{Keys, Token, TokenError, TokenRules};
use config_types::{TokenConfig, TokenLocation};
use locks::{Mutex, MutexGuard, watch};
use model::Timestamp;
use net::{LogLimiter, Network};
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use crate::{Endpoint, TlsError};

/// The timeout of one fetch. An authentication may wait for it.
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval at which a JWKS file is reloaded, as for certificates.
const FILE_REFRESH: Duration = Duration::from_secs(1);
/// The first backoff after a failed fetch, and the shortest interval between background fetches.
const BACKOFF_MIN: Duration = Duration::from_millis(100);
/// The number of unknown key ids that are remembered.
const MISSING_KEYS_MAX: usize = 256;
/// A longer key id is never looked up, as in Kafka.
const KEY_ID_BYTES_MAX: usize = 1_000;

/// The token validator of one listener. Dropping it stops the background refresh.
pub struct TokenValidator {
    rules: TokenRules,
    cache: Arc<KeyCache>,
    /// Becomes true when the first fetch has succeeded or failed.
    has_fetched: watch::Receiver<bool>,
    _refresh: AbortOnDropHandle<()>,
}

struct KeyCache {
    source: Source,
    /// The interval between background fetches.
    refresh: Duration,
    /// The longest backoff after a failure, and the shortest interval between fetches that tokens trigger.
    backoff_max: Duration,
    state: Mutex<State>,
    /// Held during a fetch. The value is the start of the last fetch that a token triggered.
    fetching: tokio::sync::Mutex<Option<Instant>>,
}

enum Source {
    File(PathBuf),
    Endpoint(Endpoint),
}

#[derive(Default)]
struct State {
    /// `None` until a fetch succeeds.
    keys: Option<Arc<Keys>>,
    /// The number of fetches started so far.
    started: u64,
    /// The number of the latest finished fetch, if it succeeded.
    succeeded: Option<u64>,
    /// Unknown key ids, each with the value of `started` when it was first seen.
    missing: BTreeMap<String, u64>,
    failures: LogLimiter,
}

impl TokenValidator {
    /// Creates the validator, and starts to fetch keys over `network`.
    pub fn open(config: &TokenConfig, network: &Arc<dyn Network>) -> Result<Self, TlsError> {
        let (source, refresh, backoff_max) = match &config.keys {
            TokenLocation::File(path) => (Source::File(path.clone()), FILE_REFRESH, FILE_REFRESH),
            TokenLocation::Endpoint(text) => {
                let named = ("sasl.oauthbearer.jwks.endpoint.url", text.as_str());
                let endpoint = Endpoint::open(named, network.clone(), &config.tls, FETCH_TIMEOUT)?;
                (Source::Endpoint(endpoint), config.refresh, config.retry)
            }
        };
        let rules = TokenRules {
            issuer: config.issuer.clone(),
            audience: config.audience.clone(),
            sub_claim: config.sub_claim.clone(),
            scope_claim: config.scope_claim.clone(),
            clock_skew: config.clock_skew,
        };
        let (state, fetching) = Default::default();
        let cache = Arc::new(KeyCache { source, refresh, backoff_max, state, fetching });
        let (fetched, has_fetched) = watch::channel(false);
        let refresh = net::task::spawn(cache.clone().keep_fresh(fetched));
        Ok(Self { rules, cache, has_fetched, _refresh: AbortOnDropHandle::new(refresh) })
    }

    /// Waits for the first fetch. If it fails the node still starts, so that its other listeners and mechanisms work.
    pub async fn first_fetch(&self) {
        drop(self.has_fetched.clone().wait_for(|has_fetched| *has_fetched).await);
    }

    /// Validates a token with the cached keys. Call [`Self::prepare`] first.
    pub fn validate(&self, token: &str, now: Timestamp) -> Result<Token, TokenError> {
        let keys = self.cache.state().keys.clone().ok_or(TokenError::NoKeys)?;
        self.rules.validate(token, &keys, now).map_err(|error| match missing_key_id(&keys, token) {
            Some(id) if !self.cache.state().is_confirmed_missing(&id) => TokenError::NoKeys,
            _ => error,
        })
    }

    /// Fetches the keys if the token needs one that is not cached, unless that would exceed the rate limit.
    pub async fn prepare(&self, token: &str) {
        let keys = self.cache.state().keys.clone();
        if let Some(keys) = keys {
            let Some(id) = missing_key_id(&keys, token) else { return };
            self.cache.state().note_missing(id);
        }
        let started = self.cache.state().started;
        let mut last = self.cache.fetching.lock().await;
        let was_fetched_meanwhile = self.cache.state().started != started;
        if was_fetched_meanwhile || last.is_some_and(|last| last.elapsed() < self.cache.backoff_max) {
            return;
        }
        *last = Some(Instant::now());
        self.cache.fetch().await;
    }
}

fn missing_key_id(keys: &Keys, token: &str) -> Option<String> {
    keys.missing_key_id(token).filter(|id| id.len() <= KEY_ID_BYTES_MAX)
}

impl KeyCache {
    async fn keep_fresh(self: Arc<Self>, has_fetched: watch::Sender<bool>) {
        let mut backoff = BACKOFF_MIN;
        loop {
            let fetching = self.fetching.lock().await;
            let has_succeeded = self.fetch().await;
            drop(fetching);
            has_fetched.send_replace(true);
            let delay = if has_succeeded { self.refresh } else { backoff };
            backoff = if has_succeeded { BACKOFF_MIN } else { (2 * backoff).min(self.backoff_max) };
            tokio::time::sleep(delay.max(BACKOFF_MIN)).await;
        }
    }

    /// Replaces the cached keys, and returns whether that succeeded. The caller holds `fetching`.
    async fn fetch(&self) -> bool {
        self.state().started += 1;
        let fetched = self.source.fetch().await;
        let mut state = self.state();
        state.succeeded = fetched.is_ok().then_some(state.started);
        match fetched {
            Ok(keys) => state.keys = Some(Arc::new(keys)),
            Err(error) => {
                if let Some(times) = state.failures.record() {
                    let effect = match state.keys {
                        Some(_) => "the cached keys stay in use",
                        None => "OAUTHBEARER clients cannot authenticate until a retry succeeds",
                    };
                    tracing::error!(source = %self.source, %error, times, "cannot fetch sasl.oauthbearer.jwks.endpoint.url; {effect}");
                }
            }
        }
        state.succeeded.is_some()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn note_missing(&mut self, id: String) {
        if self.missing.len() >= MISSING_KEYS_MAX && !self.missing.contains_key(&id) {
            self.missing.clear();
        }
        self.missing.entry(id).or_insert(self.started);
    }

    fn is_confirmed_missing(&self, id: &str) -> bool {
        self.missing
            .get(id)
            .zip(self.succeeded)
            .is_some_and(|(first_seen, succeeded)| succeeded > *first_seen)
    }
}

impl Source {
    async fn fetch(&self) -> io::Result<Keys> {
        let text = match self {
            Self::File(path) => std::fs::read(path)?,
            Self::Endpoint(endpoint) => endpoint.get().await?,
        };
        Keys::read(&text).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => path.display().fmt(f),
            Self::Endpoint(endpoint) => endpoint.fmt(f),
        }
    }
}
