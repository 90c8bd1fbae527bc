//! `sasl.oauthbearer.*`: the validation of clients' tokens, and the source of this process's own tokens.

use std::collections::BTreeMap;
use std::time::Duration;

use config_types::{Secret, TokenConfig, TokenLocation, TokenSource};

use super::{find_jaas, listener_value, tls};
use crate::key::Value;
use crate::reader::Reader;

const TOKEN_URL: &str = "sasl.oauthbearer.token.endpoint.url";
const URL_ENCODE: &str = "sasl.oauthbearer.header.urlencode";
const KEYS_URL: &str = "sasl.oauthbearer.jwks.endpoint.url";
const ISSUER: &str = "sasl.oauthbearer.expected.issuer";
const AUDIENCE: &str = "sasl.oauthbearer.expected.audience";
const ANY_ISSUER: &str = "sasl.oauthbearer.allow.unverified.issuer";
const ANY_AUDIENCE: &str = "sasl.oauthbearer.allow.unverified.audience";

/// Warns if tokens that were issued for other services are accepted.
pub(super) fn warnings(config: &TokenConfig, listener: &str) -> impl Iterator<Item = String> {
    let any = [
        (config.issuer.is_none(), ISSUER, "from any issuer"),
        (config.audience.is_empty(), AUDIENCE, "for any audience"),
    ];
    let any = any.into_iter().filter(|(is_any, ..)| *is_any);
    any.map(move |(_, key, description)| {
        format!(
            "listener {listener} accepts tokens {description} if their signing key is known; set {key} to \
                 restrict them"
        )
    })
}

/// Reads the validation settings of `listener`, and reports missing ones.
pub(super) fn read(reader: &mut Reader<'_>, listener: &str) -> Option<TokenConfig> {
    let Some(url) = text(reader, listener, KEYS_URL) else {
        let cause = format!("listener {listener} enables OAUTHBEARER but has no keys to verify tokens");
        let advice = "set it to the issuer's JWKS URL, https://... or file:/...";
        reader.conflict(&[KEYS_URL], cause, advice);
        return None;
    };
    let keys = source(&url).or_else(|| {
        let cause = "unsupported URL scheme";
        reader.problem(KEYS_URL, cause, "write https://HOST/PATH, http://HOST/PATH or file:/PATH");
        None
    })?;
    let issuer = text(reader, listener, ISSUER);
    let audience = match value(reader, listener, AUDIENCE) {
        Some(Value::List(names)) => names,
        _ => Vec::new(),
    };
    let unchecked = [(issuer.is_none(), ISSUER, ANY_ISSUER), (audience.is_empty(), AUDIENCE, ANY_AUDIENCE)];
    for (is_unchecked, key, allow_key) in unchecked {
        if is_unchecked && value(reader, listener, allow_key) != Some(Value::Bool(true)) {
            let cause =
                format!("listener {listener} would accept tokens that were not issued for this cluster");
            let advice =
                format!("set it to the value in your tokens, or set {allow_key}=true to accept any value");
            reader.conflict(&[key], cause, advice);
        }
    }
    let mut time = |key: &str, unit: fn(u64) -> Duration| match value(reader, listener, key) {
        Some(Value::Number(number)) => unit(u64::try_from(number).unwrap_or(0)),
        _ => Duration::ZERO,
    };
    let refresh = time("sasl.oauthbearer.jwks.endpoint.refresh.ms", Duration::from_millis);
    let retry = time("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", Duration::from_millis);
    let clock_skew = time("sasl.oauthbearer.clock.skew.seconds", Duration::from_secs);
    Some(TokenConfig {
        keys,
        refresh,
        retry,
        issuer,
        audience,
        scope_claim: text(reader, listener, "sasl.oauthbearer.scope.claim.name").unwrap_or_default(),
        sub_claim: text(reader, listener, "sasl.oauthbearer.sub.claim.name").unwrap_or_default(),
        clock_skew,
        tls: tls::for_endpoint(&options(reader, listener)),
    })
}

/// Reads the source of this node's tokens for `listener`.
pub(super) fn read_source(reader: &mut Reader<'_>, listener: &str) -> Option<TokenSource> {
    let options = options(reader, listener);
    let result = build_source(|key| text(reader, listener, key), &options);
    result
        .map_err(|error| {
            reader.conflict(&[TOKEN_URL], error, "set it to the issuer's token endpoint, or to a file: URL")
        })
        .ok()
}

/// Builds a token source from config keys, with the options of the JAAS entry as a fallback.
pub(super) fn build_source(
    mut set: impl FnMut(&str) -> Option<String>,
    options: &BTreeMap<String, String>,
) -> Result<TokenSource, String> {
    let url =
        set(TOKEN_URL).ok_or_else(|| format!("{TOKEN_URL} is not set, and OAUTHBEARER needs a token"))?;
    let from =
        source(&url).ok_or_else(|| format!("{TOKEN_URL} must start with https://, http:// or file:"))?;
    let mut either = |key: &str, option: &str| set(key).or_else(|| options.get(option).cloned());
    let client = either("sasl.oauthbearer.client.credentials.client.id", "clientId");
    let secret = either("sasl.oauthbearer.client.credentials.client.secret", "clientSecret");
    let scope = either("sasl.oauthbearer.scope", "scope");
    if matches!(from, TokenLocation::Endpoint(_)) && (client.is_none() || secret.is_none()) {
        return Err("a token endpoint requires sasl.oauthbearer.client.credentials.client.id and \
                    sasl.oauthbearer.client.credentials.client.secret"
            .to_owned());
    }
    let (client, secret) = (client.unwrap_or_default(), Secret::new(secret.unwrap_or_default()));
    let encodes_credentials = set(URL_ENCODE).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
    Ok(TokenSource { from, client, secret, scope, encodes_credentials, tls: tls::for_endpoint(options) })
}

/// `file:/PATH`, as Java writes it with one slash or three, or an endpoint.
fn source(url: &str) -> Option<TokenLocation> {
    if let Some(path) = url.strip_prefix("file:") {
        let path = path.strip_prefix("//").unwrap_or(path);
        return path.starts_with('/').then(|| TokenLocation::File(path.into()));
    }
    let is_endpoint = url.starts_with("https://") || url.starts_with("http://");
    is_endpoint.then(|| TokenLocation::Endpoint(url.to_owned()))
}

/// The options of the JAAS entry, if there is one.
fn options(reader: &mut Reader<'_>, listener: &str) -> BTreeMap<String, String> {
    find_jaas(reader, listener, model::Mechanism::OAuthBearer)
        .map(|module| module.options)
        .unwrap_or_default()
}

/// The value of a key: with the listener and mechanism prefix, with the listener prefix, or without a prefix.
fn value(reader: &mut Reader<'_>, listener: &str, key: &str) -> Option<Value> {
    let own = format!("oauthbearer.{key}");
    let is_own = reader.raw(&format!("listener.name.{}.{own}", listener.to_lowercase())).is_some();
    if is_own { listener_value(reader, listener, &own).1 } else { listener_value(reader, listener, key).1 }
}

fn text(reader: &mut Reader<'_>, listener: &str, key: &str) -> Option<String> {
    match value(reader, listener, key) {
        Some(Value::Text(text)) if !text.is_empty() => Some(text),
        Some(Value::Bool(flag)) => Some(flag.to_string()),
        _ => None,
    }
}
