//! The table of all config keys, parsed once from `keys.txt`.
//!
//! The file is compiled in and a test parses all of it, so an invalid line is a bug and causes a panic.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use crate::key::{Default, Importance, Key, Kind, Scope, Update, Valid};
use crate::roles::Roles;

type Table = BTreeMap<Scope, BTreeMap<&'static str, Key>>;

static TABLE: LazyLock<Table> = LazyLock::new(|| {
    let mut table = Table::new();
    for line in include_str!("keys.txt").lines().filter(|line| !line.starts_with('#')) {
        let key = read_line(line).unwrap_or_else(|| panic!("keys.txt: {line}"));
        let duplicate = table.entry(key.scope).or_default().insert(key.name, key);
        assert!(duplicate.is_none(), "keys.txt has a key twice: {line}");
    }
    table
});

/// A name counts as a misspelling of a key if the edit distance is at most its length divided by this.
const DISTANCE_DIVISOR: usize = 3;

/// Looks up a key by name.
pub fn find(scope: Scope, name: &str) -> Option<&'static Key> {
    TABLE.get(&scope)?.get(name)
}

/// Strips the prefix `listener.name.LISTENER.`, if there is one.
pub(crate) fn without_listener(name: &str) -> &str {
    let rest = name.strip_prefix("listener.name.").and_then(|rest| rest.split_once('.'));
    rest.map_or(name, |(_, key)| key)
}

/// Looks up a broker key whose name may have a listener prefix and a SASL mechanism prefix.
pub(crate) fn find_prefixed(name: &str) -> Option<&'static Key> {
    let own = without_listener(name);
    let without_mechanism = || own.split_once('.').and_then(|(_, key)| find(Scope::Broker, key));
    find(Scope::Broker, own).or_else(without_mechanism)
}

/// Returns the longest broker key that `name` ends with, whatever prefix it has.
pub(crate) fn find_by_suffix(name: &str) -> Option<&'static Key> {
    let mut suffixes = std::iter::successors(Some(name), |name| Some(name.split_once('.')?.1));
    suffixes.find_map(|suffix| find(Scope::Broker, suffix))
}

/// Whether a broker key holds a secret. The prefix does not matter, so a mistyped one exposes nothing.
pub fn is_secret(name: &str) -> bool {
    find_by_suffix(name).is_some_and(Key::is_sensitive)
}

/// Returns all keys of a scope, sorted by name.
pub fn keys(scope: Scope) -> impl Iterator<Item = &'static Key> {
    TABLE.get(&scope).into_iter().flat_map(BTreeMap::values)
}

/// Returns the key that is closest to `name`, if `name` is likely a misspelling of it.
pub fn nearest(scope: Scope, name: &str) -> Option<&'static Key> {
    let candidates = keys(scope).filter_map(|key| Some((misspelling_distance(name, key.name)?, key)));
    candidates.min_by_key(|(distance, _)| *distance).map(|(_, key)| key)
}

/// Returns the edit distance, if `name` is close enough to be a misspelling of `key`.
pub(crate) fn misspelling_distance(name: &str, key: &str) -> Option<usize> {
    let name = name.to_lowercase();
    let length = name.chars().count();
    let distance_max = length / DISTANCE_DIVISOR;
    // The distance is expensive, and is at least the difference of the lengths.
    let may_be_close = key.len().abs_diff(length) <= distance_max;
    may_be_close.then(|| strsim::damerau_levenshtein(key, &name)).filter(|it| *it <= distance_max)
}

fn read_line(line: &'static str) -> Option<Key> {
    let mut columns = line.splitn(10, ' ');
    let mut next = || columns.next();
    let scope = match next()? {
        "broker" => Scope::Broker,
        "topic" => Scope::Topic,
        "group" => Scope::Group,
        "client" => Scope::Client,
        _ => return None,
    };
    let name = next()?;
    let kind = read_kind(next()?)?;
    let default = match next()? {
        "!" => Default::Required,
        "-" => Default::Absent,
        "\"\"" => Default::Text(""),
        text => Default::Text(text),
    };
    let valid = read_valid(kind, next()?)?;
    let importance = next()?;
    let internal = importance.starts_with("internal-");
    let importance = match importance.trim_start_matches("internal-") {
        "high" => Importance::High,
        "medium" => Importance::Medium,
        "low" => Importance::Low,
        _ => return None,
    };
    let update = match next()? {
        "fixed" => Update::Fixed,
        "broker" => Update::Broker,
        "cluster" => Update::Cluster,
        _ => return None,
    };
    let is_honored = match next()? {
        "honored" => true,
        "ignored" => false,
        _ => return None,
    };
    let role = match (scope == Scope::Broker && is_honored, next()?) {
        (true, "broker") => Some(Roles::Broker),
        (true, "controller") => Some(Roles::Controller),
        (true, "both") => Some(Roles::Both),
        (false, "-") => None,
        _ => return None,
    };
    let doc = next().unwrap_or_default();
    Some(Key { scope, name, kind, default, valid, importance, internal, update, is_honored, role, doc })
}

fn read_kind(text: &str) -> Option<Kind> {
    Some(match text {
        "bool" => Kind::Bool,
        "string" => Kind::String,
        "int" => Kind::Int,
        "short" => Kind::Short,
        "long" => Kind::Long,
        "double" => Kind::Double,
        "list" => Kind::List,
        "class" => Kind::Class,
        "password" => Kind::Password,
        _ => return None,
    })
}

fn read_valid(kind: Kind, text: &'static str) -> Option<Valid> {
    let words = |text: &'static str| text.split('|').collect::<Vec<_>>();
    let bound = |text: &str| if text.is_empty() { Some(None) } else { text.parse().ok().map(Some) };
    Some(match text {
        "any" => Valid::Any,
        "nonempty" => Valid::NonEmpty,
        "retention" => Valid::Retention,
        "replicas" => Valid::ThrottledReplicas,
        "set" => Valid::Set { non_empty: false, items: Vec::new() },
        "some" => Valid::Set { non_empty: true, items: Vec::new() },
        _ if matches!(kind, Kind::Short | Kind::Int | Kind::Long | Kind::Double) => {
            let (low, high) = text.split_once("..")?;
            match high.split_once(',') {
                Some((high, extra)) => {
                    Valid::WithinOr(low.parse().ok()?, high.parse().ok()?, extra.parse().ok()?)
                }
                None => Valid::Within(bound(low)?, bound(high)?),
            }
        }
        _ => match (text.strip_prefix("some:"), text.strip_prefix('~')) {
            (Some(items), _) => Valid::Set { non_empty: true, items: words(items) },
            (_, Some(values)) => Valid::OneOfAnyCase(words(values)),
            _ => Valid::OneOf(words(text)),
        },
    })
}
