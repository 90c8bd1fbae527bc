//! Keeps secrets out of messages about a configuration.
//!
//! A secret is not always under a secret key. A config provider can put one into any value, a stray backslash joins a
//! password's line to the line before it, and a missing backslash turns the lines of a private key into keys.

use std::collections::BTreeSet;

use config_types::{Entry, Overrides, Properties};

use crate::key::Scope;
use crate::table;

const HIDDEN: &str = "[hidden]";

/// Returns the value as a message may show it: with placeholders unresolved, and `None` if it may hold a secret.
pub(crate) fn shown_value(entry: &Entry) -> Option<String> {
    let written = entry.written();
    let is_secret = table::is_secret(&entry.key) || has_secret_entry(written) || has_url_secret(written);
    (!is_secret).then(|| written.to_owned())
}

/// Hides the words of `message` that come from a value that must not be shown. It compares words because messages quote
/// parts of values, in either case.
pub(crate) fn message(message: &str, entry: &Entry) -> String {
    // Messages about secret keys are fixed text.
    if table::is_secret(&entry.key) {
        return message.to_owned();
    }
    let shown = words(&shown_value(entry).unwrap_or_default());
    let hidden = &(&words(&entry.value) - &shown) - &words(&entry.key);
    let mut redacted = String::new();
    for piece in message.split_inclusive(is_separator) {
        let word = piece.trim_end_matches(is_separator);
        redacted.push_str(if hidden.contains(&word.to_lowercase()) { HIDDEN } else { word });
        redacted.push_str(&piece[word.len()..]);
    }
    redacted
}

/// Returns the entries for DescribeConfigs, which itself hides the values of secret and unknown keys.
pub(crate) fn described(properties: &Properties) -> Overrides {
    let stray = stray_lines(properties);
    let entries = properties.iter().filter(|entry| !stray.contains(entry.key.as_str())).map(|entry| {
        let value = if has_url_secret(&entry.value) { entry.written() } else { &entry.value };
        (entry.key.clone(), value.to_owned())
    });
    entries.collect()
}

/// Returns the keys that are probably lines of a secret whose line continuation is missing.
pub(crate) fn stray_lines(properties: &Properties) -> BTreeSet<&str> {
    let mut stray = BTreeSet::new();
    let mut follows_secret = false;
    for entry in properties.iter() {
        let key = entry.key.as_str();
        let is_name = key.chars().all(|it| it.is_ascii_alphanumeric() || "._-".contains(it));
        let has_value = !entry.value.trim_matches(['=', ' ']).is_empty();
        let is_plausible = match follows_secret {
            true => key.contains('.') && has_value,
            false => key.contains('.') || has_value,
        };
        let is_stray = !(is_name && is_plausible)
            && table::find_prefixed(key).is_none()
            && table::nearest(Scope::Broker, key).is_none();
        if is_stray {
            stray.insert(key);
        }
        follows_secret = is_stray || table::is_secret(key);
    }
    stray
}

/// Whether a value contains another entry, `KEY=VALUE`, with a secret key.
fn has_secret_entry(value: &str) -> bool {
    let keys = value.rsplit_once('=').map_or("", |(keys, _)| keys);
    !keys.is_empty() && table::keys(Scope::Broker).any(|key| key.is_sensitive() && keys.contains(key.name))
}

/// Whether a value has a URL with user information or a query.
fn has_url_secret(value: &str) -> bool {
    value.split_once("://").is_some_and(|(_, rest)| rest.contains(['@', '?']))
}

fn words(text: &str) -> BTreeSet<String> {
    text.split(is_separator).filter(|word| !word.is_empty()).map(str::to_lowercase).collect()
}

fn is_separator(character: char) -> bool {
    !character.is_alphanumeric()
}
