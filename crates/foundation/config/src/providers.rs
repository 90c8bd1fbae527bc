//! Config providers (KIP-421): values that come from other files or from environment variables.
//!
//! ```text
//!   config.providers=env
//!   config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
//!   ssl.keystore.password=${env:STORE_PASSWORD}
//! ```
//!
//! Placeholders are resolved once, in static files only, so that a client cannot read files or variables through a
//! dynamic config. Kafka keeps a placeholder that it cannot resolve as literal text, which can turn it into a password.
//! Here that is an error, unless the key has no effect.

use std::path::{Path, PathBuf};

use config_types::{Host, Overrides, Properties};
use fancy_regex::Regex;

use crate::problem::Problem;
use crate::{security, table};

/// The key that lists the providers' names, and the prefix of their settings.
pub(crate) const PROVIDERS: &str = "config.providers";
const PACKAGE: &str = "org.apache.kafka.common.config.provider.";
const CLASSES: [&str; 3] = ["FileConfigProvider", "DirectoryConfigProvider", "EnvVarConfigProvider"];
/// Prefixes of the ZooKeeper mode keys that a migration reads.
const MIGRATION_PREFIXES: [&str; 2] = ["zookeeper.", "password.encoder."];

/// `${PROVIDER:KEY}` or `${PROVIDER:PATH:KEY}`.
struct Placeholder<'a> {
    provider: &'a str,
    path: &'a str,
    key: &'a str,
}

/// Replaces the placeholders of all listed providers. Resolved text is not searched for placeholders again.
pub(crate) fn resolve(properties: &mut Properties, host: &dyn Host) -> Vec<Problem> {
    let settings = properties.to_overrides();
    let (mut problems, mut resolved) = (Vec::new(), Vec::new());
    for entry in properties.iter().filter(|entry| !is_provider_key(&entry.key)) {
        match substitute(&entry.value, &settings, host) {
            Ok(value) if value == entry.value => {}
            Ok(value) => resolved.push((entry.key.clone(), value)),
            Err(cause) if has_effect(&entry.key) => {
                problems.push(Problem::at(entry, cause, "correct the placeholder or its config provider"));
            }
            Err(_) => {}
        }
    }
    for (key, value) in resolved {
        properties.set_resolved(&key, value);
    }
    problems
}

/// Whether Kastle can run all providers that the value of `key` uses, so that resolving it depends only on the machine.
pub fn has_builtin_providers(properties: &Properties, key: &str) -> bool {
    let settings = properties.to_overrides();
    let used = settings.get(key).into_iter().flat_map(|value| split(value)).filter_map(|(_, it)| it);
    let mut classes = used.filter_map(|it| settings.get(&format!("{PROVIDERS}.{}.class", it.provider)));
    classes.all(|class| class.trim().strip_prefix(PACKAGE).is_some_and(|name| CLASSES.contains(&name)))
}

/// Whether `key` is `config.providers` or a provider's setting.
pub(crate) fn is_provider_key(key: &str) -> bool {
    key.strip_prefix(PROVIDERS).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

/// Whether `value` has a placeholder of a provider that `settings` lists.
pub(crate) fn has_listed_placeholder(value: &str, settings: &Overrides) -> bool {
    split(value).any(|(_, placeholder)| placeholder.is_some_and(|it| is_listed(it.provider, settings)))
}

/// Warns of placeholders that stay literal text because their provider is not listed.
pub(crate) fn warnings(properties: &Properties) -> Vec<String> {
    let settings = properties.to_overrides();
    let is_unlisted = |it: Placeholder<'_>| !is_listed(it.provider, &settings);
    let literal = properties.iter().filter(|entry| {
        has_effect(&entry.key) && split(entry.written()).any(|(_, it)| it.is_some_and(is_unlisted))
    });
    let warnings = literal.map(|entry| {
        let (place, key) = (&entry.location, &entry.key);
        format!("{place}: a placeholder in {key} is used as literal text; add its provider to {PROVIDERS}")
    });
    warnings.collect()
}

fn has_effect(key: &str) -> bool {
    table::find_prefixed(key).is_some_and(|known| known.is_honored)
        || security::is_key_outside_table(key)
        || MIGRATION_PREFIXES.iter().any(|prefix| key.starts_with(prefix))
}

fn is_listed(provider: &str, settings: &Overrides) -> bool {
    let mut names = settings.get(PROVIDERS).into_iter().flat_map(|list| list.split(','));
    !provider.is_empty() && names.any(|name| name.trim() == provider)
}

/// Splits a value into pieces of text, each with the placeholder that it is, if any.
fn split(value: &str) -> impl Iterator<Item = (&str, Option<Placeholder<'_>>)> {
    let mut rest = value;
    std::iter::from_fn(move || {
        let length = match rest.find("${") {
            Some(0) => rest.find('}').map_or(rest.len(), |end| end + 1),
            start => start.unwrap_or(rest.len()),
        };
        let (piece, after) = rest.split_at(length);
        rest = after;
        (!piece.is_empty()).then(|| (piece, Placeholder::parse(piece)))
    })
}

impl<'a> Placeholder<'a> {
    fn parse(text: &'a str) -> Option<Self> {
        let (provider, rest) = text.strip_prefix("${")?.strip_suffix('}')?.split_once(':')?;
        let (path, key) = rest.split_once(':').unwrap_or(("", rest));
        Some(Self { provider, path, key })
    }
}

fn substitute(value: &str, settings: &Overrides, host: &dyn Host) -> Result<String, String> {
    let mut resolved = String::new();
    for (piece, placeholder) in split(value) {
        let Some(placeholder) = placeholder.filter(|it| is_listed(it.provider, settings)) else {
            resolved.push_str(piece);
            continue;
        };
        let provider = Provider { name: placeholder.provider, settings, host };
        let text = provider.get(placeholder.path, placeholder.key);
        // A shell-style default, `${env:NAME:-DEFAULT}`, may be a password.
        let shown = if piece.contains(":-") { "a placeholder with a default value" } else { piece };
        resolved.push_str(&text.map_err(|cause| format!("cannot resolve {shown}: {cause}"))?);
    }
    Ok(resolved)
}

/// One listed provider.
struct Provider<'a> {
    name: &'a str,
    settings: &'a Overrides,
    host: &'a dyn Host,
}

impl Provider<'_> {
    /// Returns the full key of one of its settings, and the value.
    fn setting(&self, suffix: &str) -> (String, Option<&str>) {
        let key = format!("{PROVIDERS}.{}.{suffix}", self.name);
        let value = self.settings.get(&key).map(|value| value.trim());
        (key, value)
    }

    fn get(&self, path: &str, key: &str) -> Result<String, String> {
        let (class_key, class) = self.setting("class");
        let class = class.ok_or_else(|| format!("{class_key} is not set"))?;
        match class.strip_prefix(PACKAGE) {
            Some("EnvVarConfigProvider") if path.is_empty() => self.variable(key),
            Some("EnvVarConfigProvider") => Err("Path is not supported for EnvVarConfigProvider".to_owned()),
            Some("FileConfigProvider" | "DirectoryConfigProvider") if path.is_empty() => {
                Err("this provider needs ${PROVIDER:PATH:KEY}".to_owned())
            }
            Some("FileConfigProvider") => self.file_entry(path, key),
            Some("DirectoryConfigProvider") => self.directory_entry(path, key),
            _ => Err(format!(
                "Kastle cannot run the Java class {class} ({class_key}); it supports FileConfigProvider, \
                 DirectoryConfigProvider and EnvVarConfigProvider of {}",
                PACKAGE.trim_end_matches('.')
            )),
        }
    }

    fn variable(&self, name: &str) -> Result<String, String> {
        if let (key, Some(pattern)) = self.setting("param.allowlist.pattern") {
            let whole = Regex::new(pattern).and_then(|_| Regex::new(&format!("^(?:{pattern})$")));
            let whole = whole.map_err(|_| format!("{key} is not a valid regular expression"))?;
            if !whole.is_match(name).unwrap_or(false) {
                return Err(format!("the name does not match {key}"));
            }
        }
        self.host.variable(name).ok_or_else(|| "the environment variable is not set".to_owned())
    }

    fn file_entry(&self, path: &str, key: &str) -> Result<String, String> {
        let bytes = self.host.read(&self.allowed(Path::new(path))?)?;
        let file = Properties::parse(path, &bytes).map_err(|error| error.to_string())?;
        file.get(key).map(|entry| entry.value.clone()).ok_or_else(|| "the file has no such key".to_owned())
    }

    fn directory_entry(&self, directory: &str, file: &str) -> Result<String, String> {
        if file.contains('/') {
            return Err("the key must be the name of a file in the directory".to_owned());
        }
        let bytes = self.host.read(&self.allowed(&Path::new(directory).join(file))?)?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }

    /// Returns the path to read, if `allowed.paths` covers it after `..` and symbolic links are resolved.
    fn allowed(&self, path: &Path) -> Result<PathBuf, String> {
        let (key, list) = self.setting("param.allowed.paths");
        let Some(list) = list.filter(|list| !list.is_empty()) else { return Ok(path.to_owned()) };
        let roots = || list.split(',').map(|root| Path::new(root.trim()));
        if roots().any(Path::is_relative) {
            return Err(format!("{key} has a path that is not absolute"));
        }
        let real = self.host.real_path(path)?;
        match roots().any(|root| self.host.real_path(root).is_ok_and(|root| real.starts_with(root))) {
            true => Ok(real),
            false => Err(format!("the path is outside {key}")),
        }
    }
}
