//! The configs of a resource with their sources, for DescribeConfigs responses.
//!
//! Every key is listed, whether it is set or not. The values of secrets are never included.

use std::borrow::Cow;
use std::collections::BTreeSet;

use config_types::Overrides;

use crate::key::{Default, Key, Kind, Scope, Update};
use crate::layers::{Layers, Source, broker_synonyms, topic_synonyms};
use crate::topic::effective;
use crate::{legacy, table};

/// One key of a resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigEntry {
    /// The key, with the prefix `listener.name.NAME.` if it is set for one listener.
    pub name: Cow<'static, str>,
    /// The value; `None` if it is absent or secret.
    pub value: Option<String>,
    /// The source of the value.
    pub source: Source,
    /// Whether it cannot change while the node runs.
    pub read_only: bool,
    /// Whether its value is hidden.
    pub sensitive: bool,
    /// The type; `None` for an unknown key.
    pub kind: Option<Kind>,
    /// The values from all sources, in order of precedence.
    pub synonyms: Vec<Synonym>,
    /// The description of the key.
    pub documentation: &'static str,
}

/// The value of a key in one source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Synonym {
    /// The name of the key in that source.
    pub name: Cow<'static, str>,
    /// The value; `None` if it is secret.
    pub value: Option<String>,
    /// The source.
    pub source: Source,
}

/// Describes a topic, with the defaults from the broker's configs.
pub fn topic(overrides: &Overrides, broker: &Layers<'_>) -> Vec<ConfigEntry> {
    let listed = table::keys(Scope::Topic).filter(|key| !key.internal || overrides.contains_key(key.name));
    let unknown = overrides.iter().filter(|(name, _)| table::find(Scope::Topic, name).is_none());
    let unknown = unknown.map(|(name, value)| stored_entry(Scope::Topic, name, value, Source::DynamicTopic));
    listed.map(|key| topic_entry(key, overrides, broker)).chain(unknown).collect()
}

/// Describes a config that Kafka 3 or another distribution stored. Admin tools only delete keys that
/// DescribeConfigs returns.
fn stored_entry(scope: Scope, name: &str, value: &str, source: Source) -> ConfigEntry {
    let value = (!table::is_secret(name)).then(|| value.to_owned());
    ConfigEntry {
        name: name.to_owned().into(),
        sensitive: value.is_none(),
        synonyms: vec![Synonym { name: name.to_owned().into(), value: value.clone(), source }],
        value,
        source,
        read_only: false,
        kind: legacy::removed_kind(scope, name),
        documentation: "Stored by an earlier Kafka. It can be deleted, but not set.",
    }
}

/// Lists the dynamic broker configs that Kafka 4 removed.
fn removed_entries(broker: &Layers<'_>) -> Vec<ConfigEntry> {
    let own = broker.broker.iter().map(|entry| (entry, Source::DynamicBroker));
    let inherited = broker.cluster.iter().filter(|(name, _)| !broker.broker.contains_key(*name));
    let all = own.chain(inherited.map(|entry| (entry, Source::DynamicDefaultBroker)));
    let removed = all.filter(|((name, _), _)| legacy::removed_kind(Scope::Broker, name).is_some());
    removed.map(|((name, value), source)| stored_entry(Scope::Broker, name, value, source)).collect()
}

/// Describes a broker: its static configs, the cluster-wide dynamic defaults and its own dynamic configs.
pub fn broker(broker: &Layers<'_>) -> Vec<ConfigEntry> {
    // As in Kafka, an internal key, such as a replication throttle, is listed once it is set.
    let is_listed = |key: &&Key| {
        !key.internal
            || [broker.broker, broker.cluster, broker.file].iter().any(|it| it.contains_key(key.name))
    };
    let all = table::keys(Scope::Broker).filter(is_listed).map(|key| broker_entry(key, broker));
    all.chain(listener_entries(broker))
        .chain(unknown_entries(broker))
        .chain(removed_entries(broker))
        .collect()
}

/// Lists the unknown keys of the file, such as those of plugins. They may hold secrets, so only the names are
/// shown. Unknown dynamic configs are accepted, as in Kafka, but are not listed.
fn unknown_entries<'a>(broker: &Layers<'a>) -> impl Iterator<Item = ConfigEntry> + use<'a> {
    let is_listener_key =
        |name: &str| name.starts_with("listener.name.") && table::find_prefixed(name).is_some();
    let is_known = move |name: &&String| table::find(Scope::Broker, name).is_some() || is_listener_key(name);
    let source = Source::StaticBroker;
    broker.file.keys().filter(move |name| !is_known(name)).map(move |name| ConfigEntry {
        name: name.clone().into(),
        value: None,
        source,
        read_only: true,
        sensitive: true,
        kind: None,
        synonyms: vec![Synonym { name: name.clone().into(), value: None, source }],
        documentation: "",
    })
}

/// Lists the keys with a listener prefix. Admin tools only delete keys that DescribeConfigs returns.
fn listener_entries(broker: &Layers<'_>) -> Vec<ConfigEntry> {
    let set = [broker.broker, broker.cluster, broker.file].into_iter().flat_map(Overrides::keys);
    let names: BTreeSet<&String> = set.filter(|name| name.starts_with("listener.name.")).collect();
    let to_entry = |name: &String| {
        let key = table::find_prefixed(name)?;
        let own = broker.candidates(&[name.as_str()]);
        let &(source, _, value) = own.first()?;
        let owned = |(source, key_name, text): (Source, &str, &str)| Synonym {
            name: key_name.to_owned().into(),
            value: (!key.is_sensitive()).then(|| text.to_owned()),
            source,
        };
        let synonyms = broker.candidates(&[name.as_str(), key.name]).into_iter().map(owned).collect();
        // Kafka reports them as read-only, although some can be changed.
        Some(ConfigEntry {
            name: name.clone().into(),
            ..entry(key, Some(value.to_owned()), source, true, synonyms)
        })
    };
    names.into_iter().filter_map(to_entry).collect()
}

/// Describes the cluster-wide dynamic defaults (the broker resource with an empty name).
pub fn cluster(values: &Overrides) -> Vec<ConfigEntry> {
    let layers = Layers { cluster: values, ..Layers::defaults() };
    let listed = table::keys(Scope::Broker).filter(|key| values.contains_key(key.name));
    let entries = listed.map(|key| {
        let mut entry = broker_entry(key, &layers);
        entry.synonyms.retain(|synonym| synonym.source == Source::DynamicDefaultBroker);
        entry
    });
    entries.chain(removed_entries(&layers)).collect()
}

/// Describes a consumer, share or streams group, with the defaults from the broker's configs.
pub fn group(overrides: &Overrides, broker: &Layers<'_>) -> Vec<ConfigEntry> {
    table::keys(Scope::Group).map(|key| group_entry(key, overrides, broker)).collect()
}

/// Describes a client metrics subscription.
pub fn client(overrides: &Overrides) -> Vec<ConfigEntry> {
    table::keys(Scope::Client).map(|key| plain_entry(key, overrides, Source::ClientMetrics)).collect()
}

fn topic_entry(key: &'static Key, overrides: &Overrides, broker: &Layers<'_>) -> ConfigEntry {
    // A client that sends back what it read must not change a value that is no longer valid.
    let invalid = overrides.get(key.name).filter(|text| key.parse(text).is_err());
    let (value, source) = match (invalid, effective(key, overrides, broker)) {
        (Some(text), _) => (Some(text.clone()), Source::DynamicTopic),
        (None, Some((value, source))) => (Some(value.to_string()), source),
        (None, None) => (None, Source::Default),
    };
    let names: Vec<&'static str> = topic_synonyms(key.name).iter().map(|(name, _)| *name).collect();
    let own = overrides.get(key.name).map(|value| Synonym {
        name: key.name.into(),
        value: Some(value.clone()),
        source: Source::DynamicTopic,
    });
    let synonyms = own.into_iter().chain(synonyms(broker, &names)).collect();
    entry(key, value, source, false, synonyms)
}

fn broker_entry(key: &'static Key, broker: &Layers<'_>) -> ConfigEntry {
    let synonyms = synonyms(broker, &broker_synonyms(key.name));
    // The entry shows the value of the key itself; fallback keys appear only as synonyms.
    let own = broker.candidates(&[key.name]).into_iter().next();
    let (text, source) = own.map_or((None, Source::Default), |(source, _, text)| (Some(text), source));
    let value = text.map(|text| key.parse(text).map_or_else(|_| text.to_owned(), |value| value.to_string()));
    entry(key, value, source, key.update == Update::Fixed, synonyms)
}

fn group_entry(key: &'static Key, overrides: &Overrides, broker: &Layers<'_>) -> ConfigEntry {
    // A config that the group does not set falls back to the broker's `group.` key, if there is one.
    let Some(broker_key) = table::find(Scope::Broker, &format!("group.{}", key.name)) else {
        return plain_entry(key, overrides, Source::Group);
    };
    let own = overrides.get(key.name).map(|value| Synonym {
        name: key.name.into(),
        value: Some(value.clone()),
        source: Source::Group,
    });
    let synonyms: Vec<Synonym> = own.into_iter().chain(synonyms(broker, &[broker_key.name])).collect();
    let first = synonyms.first().map(|first| (first.value.clone(), first.source));
    let (value, source) = first.unwrap_or((None, Source::Default));
    entry(key, value, source, false, synonyms)
}

fn plain_entry(key: &'static Key, overrides: &Overrides, dynamic: Source) -> ConfigEntry {
    let set = overrides.get(key.name).map(|value| (dynamic, value.clone()));
    let default = match key.default {
        Default::Text(text) => Some((Source::Default, text.to_owned())),
        Default::Absent | Default::Required => None,
    };
    let sources: Vec<(Source, String)> = set.into_iter().chain(default).collect();
    let (source, value) = sources.first().cloned().unzip();
    let synonyms = sources
        .into_iter()
        .map(|(source, value)| Synonym { name: key.name.into(), value: Some(value), source })
        .collect();
    entry(key, value, source.unwrap_or(Source::Default), false, synonyms)
}

fn synonyms(broker: &Layers<'_>, names: &[&'static str]) -> Vec<Synonym> {
    // As in Kafka, fallback keys are listed only after a value of the first key itself.
    let sources = broker.candidates(names).into_iter().skip_while(|(_, name, _)| names.first() != Some(name));
    let shown = sources.map(|(source, name, text)| {
        let secret = table::find(Scope::Broker, name).is_some_and(Key::is_sensitive);
        Synonym { name: name.into(), value: (!secret).then(|| text.to_owned()), source }
    });
    shown.collect()
}

fn entry(
    key: &'static Key,
    value: Option<String>,
    source: Source,
    read_only: bool,
    synonyms: Vec<Synonym>,
) -> ConfigEntry {
    let sensitive = key.is_sensitive();
    let value = value.filter(|_| !sensitive);
    let documentation =
        if key.doc.is_empty() { "Accepted for compatibility. It has no effect in Kastle." } else { key.doc };
    ConfigEntry {
        name: key.name.into(),
        value,
        source,
        read_only,
        sensitive,
        kind: Some(key.kind),
        synonyms,
        documentation,
    }
}
