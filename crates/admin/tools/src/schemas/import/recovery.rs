//! Adapts a copy of the target's own past to what the target has registered since, for `--renumber`.
//!
//! Invariant: each ID and GUID keeps its schema and the schemas that it refers to, and no subject that has changed gets
//! another latest version.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

use registry::{RegistryMode, Subject, SubjectVersion, Version};
use serde_json::json;

use super::plan::references_first;
use super::snapshot::{Entry, Snapshot, describe};

/// Changes the source so that it has no conflict of version numbers with the target.
pub fn adapt(source: &mut Snapshot, target: &Snapshot) {
    let changed = BTreeSet::from_iter(
        target.versions.keys().map(|it| &it.subject).filter(|it| has_changed(it, source, target)),
    );
    leave_out_settings(source, target);
    let (numbers, mut adapted) = (new_numbers(source, target), BTreeMap::new());
    for (key, entry) in &source.versions {
        let mut entry = entry.clone();
        for reference in &mut entry.definition.references {
            let referenced = reference.target(&key.subject.context);
            reference.version = numbers.get(&referenced).copied().unwrap_or(reference.version);
        }
        let moved = numbers.get(key).map(|it| key.subject.version(*it));
        entry.is_deleted |=
            moved.is_some() || (changed.contains(&key.subject) && !target.versions.contains_key(key));
        adapted.insert(moved.unwrap_or_else(|| key.clone()), entry);
    }
    source.versions = adapted;
    add_older_references(source, target);
}

/// A setting that the target lacks may have been removed on purpose.
fn leave_out_settings(source: &mut Snapshot, target: &Snapshot) {
    let configs =
        take(&mut source.configs).into_iter().filter(|(scope, it)| target.configs.get(scope) != Some(it));
    let modes = take(&mut source.modes).into_iter().filter(|(scope, it)| {
        target.modes.get(scope) != Some(it) && target.effective_mode(scope) != RegistryMode::Import
    });
    let settings = configs
        .map(|(scope, it)| (scope, json!(it)))
        .chain(modes.map(|(scope, it)| (scope, json!({"mode": it}))));
    source.left_out =
        settings.map(|(scope, it)| format!("{} has {it} in the source", describe(&scope))).collect();
}

fn versions_of<'a>(
    snapshot: &'a Snapshot,
    subject: &Subject,
) -> impl DoubleEndedIterator<Item = (&'a SubjectVersion, &'a Entry)> + use<'a> {
    snapshot.versions.range(subject.version(Version(0))..=subject.version(Version(i32::MAX)))
}

/// Whether the target has a version that the source lacks, apart from those before the source's first.
fn has_changed(subject: &Subject, source: &Snapshot, target: &Snapshot) -> bool {
    let first = versions_of(source, subject).next().map(|(key, _)| key);
    versions_of(target, subject)
        .any(|(key, own)| Some(key) >= first && source.versions.get(key).is_none_or(|it| it.id != own.id))
}

/// Returns a number for each version whose own has another ID in the target: one that has its ID there, or a free one.
fn new_numbers(source: &Snapshot, target: &Snapshot) -> BTreeMap<SubjectVersion, Version> {
    let (mut numbers, mut highest) = (BTreeMap::new(), BTreeMap::new());
    for (key, entry) in
        source.versions.iter().filter(|(key, it)| target.versions.get(key).is_some_and(|own| own.id != it.id))
    {
        let copied =
            versions_of(target, &key.subject).find(|(_, it)| it.id == entry.id).map(|(key, _)| key.version);
        let number = copied.unwrap_or_else(|| {
            let last = |snapshot| {
                versions_of(snapshot, &key.subject).next_back().map_or(0, |(key, _)| key.version.0)
            };
            let number = highest.entry(&key.subject).or_insert_with(|| last(source).max(last(target)));
            *number = number.saturating_add(1);
            Version(*number)
        });
        numbers.insert(key.clone(), number);
    }
    numbers
}

/// A trash entry has only the lost records. A version of the target is their reference if it has a lower ID, and so is older.
fn add_older_references(source: &mut Snapshot, target: &Snapshot) {
    let (mut visited, mut older) = (BTreeSet::new(), Vec::new());
    for (key, entry) in &source.versions {
        let missing = entry
            .definition
            .references
            .iter()
            .map(|it| it.target(&key.subject.context))
            .filter(|it| !source.versions.contains_key(it));
        for (own, _) in
            missing.filter_map(|it| target.versions.get_key_value(&it)).filter(|(_, it)| it.id < entry.id)
        {
            older.extend(references_first(target, own, &mut visited));
        }
    }
    for key in older {
        source.versions.entry(key.clone()).or_insert_with(|| target.versions[key].clone());
    }
}
