//! Validates the JSON Web Tokens (RFC 7519) with which OAUTHBEARER clients authenticate.
//!
//! The signature and the expiry are always checked; the issuer and the audience are checked when configured. No claim
//! is read before the signature is verified.

mod jws;
mod keys;

use std::time::Duration;

use model::Timestamp;
use serde_json::{Map, Value};

use jws::Jws;
pub use keys::{JwksError, Keys};

/// The requirements for a valid token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenRules {
    /// The required `iss`; `None` accepts any issuer whose key is known.
    pub issuer: Option<String>,
    /// `aud` must contain one of these; empty accepts any audience.
    pub audience: Vec<String>,
    /// The claim that names the user.
    pub sub_claim: String,
    /// The claim with the scopes.
    pub scope_claim: String,
    /// The tolerated difference from the issuer's clock.
    pub clock_skew: Duration,
}

/// The contents of a valid token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Token {
    /// The authenticated user.
    pub user: String,
    /// The expiry, with the clock skew added.
    pub expires: Timestamp,
}

/// Why a token is not accepted. The text is for the broker's log, and never includes the token.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    /// The token may be valid, but the broker lacks current keys to verify it. This is the only retriable error.
    #[error("cannot verify the token until the issuer's keys are fetched; the client should retry")]
    NoKeys,
    /// Not a signed JWT, or signed with an unsupported algorithm.
    #[error("malformed JWT or unsupported signing algorithm")]
    Malformed,
    /// The issuer has no key with the token's key id and algorithm.
    #[error("the token's signing key is not at sasl.oauthbearer.jwks.endpoint.url")]
    UnknownKey,
    /// The token is forged, or signed with another key.
    #[error("invalid token signature")]
    Signature,
    /// The signature is invalid, and the header is that of an Entra ID token for Microsoft Graph.
    #[error(
        "invalid token signature; the token seems to be for Microsoft Graph: request the scope api://APP/.default"
    )]
    ForMicrosoftGraph,
    /// `exp` has passed.
    #[error("the token expired at {0} ms since 1970")]
    Expired(Timestamp),
    /// `nbf` is in the future.
    #[error("the token is not valid before {0} ms since 1970")]
    TooEarly(Timestamp),
    /// `iss`, given as JSON, is not the expected one.
    #[error("the token's issuer is {0}, which is not sasl.oauthbearer.expected.issuer")]
    Issuer(String),
    /// `aud`, given as JSON, has none of the expected values.
    #[error("the token's audience is {0}, which is not in sasl.oauthbearer.expected.audience")]
    Audience(String),
    /// The named claim is missing or invalid.
    #[error("the token's claim {0} is missing or has the wrong type")]
    Claim(String),
}

impl TokenRules {
    /// Validates a token at the time `now`.
    pub fn validate(&self, token: &str, keys: &Keys, now: Timestamp) -> Result<Token, TokenError> {
        let token = Jws::parse(token).ok_or(TokenError::Malformed)?;
        keys.verify(&token)?;
        let claims = token.claims().ok_or(TokenError::Malformed)?;
        let claim = |name: &str| claims.get(name).unwrap_or(&Value::Null);
        if self.issuer.as_ref().is_some_and(|issuer| claim("iss") != issuer) {
            return Err(TokenError::Issuer(claim("iss").to_string()));
        }
        let is_expected = |audience: &Value| self.audience.iter().any(|expected| audience == expected);
        if !self.audience.is_empty() && !one_or_many(claim("aud")).iter().any(is_expected) {
            return Err(TokenError::Audience(claim("aud").to_string()));
        }
        let expires = self.check_lifetime(&claims, now)?;
        if !one_or_many(claim(&self.scope_claim)).iter().all(Value::is_string) {
            return Err(TokenError::Claim(self.scope_claim.clone()));
        }
        let user = claim(&self.sub_claim).as_str().map(str::trim).filter(|user| !user.is_empty());
        let user = user.ok_or_else(|| TokenError::Claim(self.sub_claim.clone()))?;
        Ok(Token { user: user.to_owned(), expires })
    }

    /// Checks `exp` and `nbf`, and returns the expiry with the clock skew added.
    fn check_lifetime(&self, claims: &Map<String, Value>, now: Timestamp) -> Result<Timestamp, TokenError> {
        let skew = i64::try_from(self.clock_skew.as_millis()).unwrap_or(i64::MAX);
        let expires = time(claims, "exp")?.ok_or_else(|| TokenError::Claim("exp".to_owned()))?;
        let with_skew = Timestamp::new(expires.get().saturating_add(skew));
        if now >= with_skew {
            return Err(TokenError::Expired(expires));
        }
        match time(claims, "nbf")? {
            Some(begins) if now.get().saturating_add(skew) < begins.get() => {
                Err(TokenError::TooEarly(begins))
            }
            _ => Ok(with_skew),
        }
    }
}

/// The `exp` claim of a token, without any validation. A client uses it to refresh its own token in time.
pub fn unverified_expiry(token: &str) -> Option<Timestamp> {
    time(&Jws::parse(token)?.claims()?, "exp").ok()?
}

/// Reads a claim in seconds since 1970, which may have a fraction.
fn time(claims: &Map<String, Value>, name: &str) -> Result<Option<Timestamp>, TokenError> {
    let Some(value) = claims.get(name).filter(|value| !value.is_null()) else { return Ok(None) };
    let seconds = value.as_f64().filter(|seconds| *seconds >= 0.0);
    let seconds = seconds.ok_or_else(|| TokenError::Claim(name.to_owned()))?;
    // The cast saturates.
    Ok(Some(Timestamp::new((seconds * 1_000.0) as i64)))
}

/// The values of a claim that may be absent, a single value or an array.
fn one_or_many(claim: &Value) -> &[Value] {
    match claim {
        Value::Null => &[],
        Value::Array(values) => values,
        value => std::slice::from_ref(value),
    }
}

#[cfg(test)]
mod issuer_tests;
#[cfg(test)]
mod tests;
