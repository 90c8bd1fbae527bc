//! The OAUTHBEARER tokens with which this process authenticates: from a file, or from a token endpoint by the client
//! credentials grant (RFC 6749, section 4.4).
//!
//! One token serves all connections. A background task replaces it after half of its lifetime and retries failures, so
//! an outage of the issuer has no effect until the token expires.

use std::io;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use config_types::{TokenLocation, TokenSource};
use locks::{Mutex, MutexGuard};
use net::http::{HttpResponse, PostRequest};
use net::{Clock, LogLimiter, Network, SecurityError, SystemClock};
use serde_json::Value;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use crate::{Endpoint, TlsError, diagnosis};

/// The timeout of one token request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The shortest interval between background requests.
const RETRY_MIN: Duration = Duration::from_secs(1);
/// The longest backoff after a failed request. Also the age from which a rejected token is discarded.
const RETRY_MAX: Duration = Duration::from_secs(10);
/// A token is treated as expired after this time at the latest.
const LIFETIME_MAX: Duration = Duration::from_secs(24 * 3_600);
/// The longest error text that is quoted from a response.
const ERROR_CHARS_MAX: usize = 300;

/// The source of this process's tokens.
pub(crate) enum OAuthTokenProvider {
    /// Read for each connection; another program renews the file.
    File(PathBuf),
    /// A token endpoint, and the refresh task, which starts with the first token.
    Issuer(Arc<Issuer>, OnceLock<AbortOnDropHandle<()>>),
}

/// A token endpoint and its latest token.
pub(crate) struct Issuer {
    endpoint: Endpoint,
    source: TokenSource,
    cached: Mutex<Option<Cached>>,
    /// Held during a request, so that connections that start together share one token.
    requesting: tokio::sync::Mutex<()>,
}

#[derive(Clone)]
struct Cached {
    token: String,
    requested: Instant,
    /// Zero if unknown: such a token is used once.
    lifetime: Duration,
}

impl OAuthTokenProvider {
    pub(crate) fn open(network: Arc<dyn Network>, source: &TokenSource) -> Result<Self, TlsError> {
        let text = match &source.from {
            TokenLocation::File(path) => return Ok(Self::File(path.clone())),
            TokenLocation::Endpoint(text) => text,
        };
        let named = ("sasl.oauthbearer.token.endpoint.url", text.as_str());
        let endpoint = Endpoint::open(named, network, &source.tls, REQUEST_TIMEOUT)?;
        let (cached, requesting) = Default::default();
        let issuer = Issuer { endpoint, source: source.clone(), cached, requesting };
        Ok(Self::Issuer(Arc::new(issuer), OnceLock::new()))
    }
}

#[async_trait]
impl net::TokenProvider for OAuthTokenProvider {
    async fn token(&self) -> io::Result<String> {
        match self {
            Self::File(path) => match std::fs::read_to_string(path) {
                Ok(token) => Ok(token.trim().to_owned()),
                Err(error) => Err(token_error(path.display(), &error)),
            },
            Self::Issuer(issuer, refresh) => {
                let token = issuer.token().await?;
                refresh
                    .get_or_init(|| AbortOnDropHandle::new(net::task::spawn(issuer.clone().refresh_loop())));
                Ok(token)
            }
        }
    }

    /// The issuer may have been restarted with new keys. A recent token is kept, since another would fail as well.
    fn rejected(&self) {
        if let Self::Issuer(issuer, _) = self {
            issuer.cached().take_if(|cached| cached.requested.elapsed() >= RETRY_MAX);
        }
    }
}

impl Issuer {
    async fn token(&self) -> io::Result<String> {
        if let Some(token) = self.unexpired() {
            return Ok(token);
        }
        let _requesting = self.requesting.lock().await;
        match self.unexpired() {
            Some(token) => Ok(token),
            None => self.request().await,
        }
    }

    async fn refresh_loop(self: Arc<Self>) {
        let (mut delay, mut failures) = (RETRY_MIN, LogLimiter::default());
        loop {
            tokio::time::sleep(delay).await;
            let _requesting = self.requesting.lock().await;
            let cached = self.cached().clone().filter(|cached| !cached.lifetime.is_zero());
            let due_in =
                cached.map_or(RETRY_MAX, |it| (it.lifetime / 2).saturating_sub(it.requested.elapsed()));
            if !due_in.is_zero() {
                // A connection may replace the token meanwhile, with one of another lifetime.
                delay = due_in.min(RETRY_MAX);
            } else if let Err(error) = self.request().await {
                delay = (2 * delay).clamp(RETRY_MIN, RETRY_MAX);
                if let Some(times) = failures.record() {
                    tracing::warn!(%error, times, "cannot refresh this node's OAuth token; it stays in use until it expires");
                }
            } else {
                delay = RETRY_MIN;
            }
        }
    }

    fn unexpired(&self) -> Option<String> {
        let cached = self.cached();
        cached.as_ref().filter(|it| it.requested.elapsed() < it.lifetime).map(|it| it.token.clone())
    }

    fn cached(&self) -> MutexGuard<'_, Option<Cached>> {
        self.cached.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Requests a new token and caches it. The caller holds `requesting`.
    async fn request(&self) -> io::Result<String> {
        let mut form = "grant_type=client_credentials".to_owned();
        if let Some(scope) = &self.source.scope {
            form = format!("{form}&scope={}", percent_encode(scope));
        }
        let headers = [
            ("Authorization", format!("Basic {}", basic_credentials(&self.source))),
            ("Content-Type", "application/x-www-form-urlencoded".to_owned()),
            ("Accept", "application/json".to_owned()),
            ("User-Agent", "kastle".to_owned()),
        ];
        let headers = headers.map(|(name, value)| (name.to_owned(), value));
        let requested = Instant::now();
        let response = self.endpoint.post(PostRequest { headers: &headers, body: form.as_bytes() }).await;
        let response =
            response.map_err(|error| token_error(&self.endpoint, &diagnosis::explain_for_issuer(error)))?;
        let (token, lifetime) =
            parse(&response, &self.source).map_err(|error| token_error(&self.endpoint, &error))?;
        *self.cached() = Some(Cached { token: token.clone(), requested, lifetime });
        Ok(token)
    }
}

/// The error has its own kind: callers take a refused connection as proof that the Kafka node is down.
fn token_error(from: impl std::fmt::Display, cause: &dyn std::fmt::Display) -> io::Error {
    SecurityError::io(format!(
        "cannot get an OAuth token from {from} (sasl.oauthbearer.token.endpoint.url): {cause}"
    ))
}

fn basic_credentials(source: &TokenSource) -> String {
    let encode = |text: &str| if source.encodes_credentials { percent_encode(text) } else { text.to_owned() };
    STANDARD.encode(format!("{}:{}", encode(&source.client), encode(source.secret.reveal())))
}

/// Extracts the token and its lifetime from a response (RFC 6749, section 5).
fn parse(response: &HttpResponse, source: &TokenSource) -> Result<(String, Duration), String> {
    let body = response.body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&response.body);
    let body: Value = serde_json::from_slice(body).unwrap_or_default();
    if !matches!(response.status, 200 | 201) {
        return Err(describe_error(response.status, &body, source));
    }
    let token = body["access_token"].as_str().map(str::trim).filter(|token| !token.is_empty());
    let token = token.ok_or("the response has no access_token")?;
    // Entra ID v1 sends a string.
    let stated = body["expires_in"].as_f64().or_else(|| body["expires_in"].as_str()?.parse().ok());
    let seconds = stated.or_else(|| {
        let expiry = auth::token::unverified_expiry(token)?;
        Some(expiry.get().saturating_sub(SystemClock::default().wall().get()) as f64 / 1_000.0)
    });
    let seconds = seconds.filter(|seconds| *seconds > 0.0).unwrap_or(0.0).min(LIFETIME_MAX.as_secs_f64());
    Ok((token.to_owned(), Duration::from_secs_f64(seconds)))
}

/// Quotes the issuer's reason, without the client secret, which some issuers repeat.
fn describe_error(status: u16, body: &Value, source: &TokenSource) -> String {
    // Okta has field names of its own.
    let fields = ["error", "error_description", "errorCode", "errorSummary"];
    let mut reason: String =
        fields.iter().filter_map(|field| body[field].as_str()).map(|it| format!(", {it}")).collect();
    let secret = source.secret.reveal();
    for form in [&basic_credentials(source), &percent_encode(secret), secret] {
        if !form.is_empty() {
            reason = reason.replace(form, "[hidden]");
        }
    }
    let reason: String = reason.chars().take(ERROR_CHARS_MAX).collect();
    let advice = match status {
        400 | 401 | 403 => {
            "; check the client id, the client secret and the scope (a secret with + or % may need \
             sasl.oauthbearer.header.urlencode=true)"
        }
        _ => "",
    };
    format!("HTTP status {status}{reason}{advice}")
}

fn percent_encode(text: &str) -> String {
    let byte = |byte: u8| match byte {
        b'-' | b'.' | b'_' | b'~' => char::from(byte).to_string(),
        _ if byte.is_ascii_alphanumeric() => char::from(byte).to_string(),
        _ => format!("%{byte:02X}"),
    };
    text.bytes().map(byte).collect()
}

#[cfg(test)]
mod tests;
