//! Compares a source with the target, and decides what an import writes.
//!
//! Invariant: nothing that the target had before the import is replaced or deleted. A different ID or schema is a
//! conflict, and any other difference is only reported.

use std::collections::{BTreeMap, BTreeSet};

use registry::{ContextId, RegistryMode, SchemaDefinition, Subject, SubjectVersion};
use schemas::{Reference, Schema};
use serde_json::json;

use super::snapshot::{Config, Entry, Snapshot, describe, top_level};

/// The state of the target before this command changed it.
pub struct Baseline {
    pub modes: BTreeMap<Subject, RegistryMode>,
    /// The versions that must not be deleted.
    versions: BTreeSet<SubjectVersion>,
    /// Whether the source's top-level config applies. The API does not tell a default from a value that was set.
    adopts_top_level_config: bool,
    adopts_top_level_mode: bool,
}

#[derive(Default)]
pub struct Plan {
    /// The versions to copy, each after its references.
    pub copies: Vec<SubjectVersion>,
    /// The copies of an earlier pass that the source has soft-deleted since, each before its references.
    pub deletes: Vec<SubjectVersion>,
    pub configs: Vec<(Subject, Config)>,
    /// The final modes that differ from those of the baseline. `None` removes one.
    pub modes: BTreeMap<Subject, Option<RegistryMode>>,
    /// The differences that stay.
    pub differences: Vec<String>,
    /// The reasons why nothing may be changed.
    pub conflicts: Vec<String>,
}

impl Baseline {
    pub fn new(source: &Snapshot, target: &Snapshot) -> Self {
        let is_importing = |scope: &Subject| target.effective_mode(scope) == RegistryMode::Import;
        let is_new =
            target.versions.keys().all(|key| source.versions.contains_key(key) && is_importing(&key.subject));
        let is_default = |scope| {
            target.configs.get(scope).is_none_or(|it| json!(it) == json!({"compatibilityLevel": "BACKWARD"}))
        };
        Self {
            modes: target.modes.clone(),
            versions: target.versions.keys().cloned().collect(),
            adopts_top_level_config: is_new && top_level().iter().all(is_default),
            adopts_top_level_mode: is_new,
        }
    }
}

impl Plan {
    pub fn new(source: &Snapshot, target: &Snapshot, baseline: &Baseline) -> Self {
        let mut plan = Self { differences: source.left_out.clone(), ..Self::default() };
        plan.compare_ids(source, target);
        plan.compare_guids(source, target);
        let mut visited = BTreeSet::new();
        for key in source.versions.keys().flat_map(|key| references_first(source, key, &mut visited)) {
            plan.compare_version(key, source, target, baseline);
        }
        plan.deletes.reverse();
        // The default context inherits from the global one.
        for scope in top_level().iter().chain(source.scopes.iter().filter(|it| !top_level().contains(it))) {
            plan.compare_config(scope, source, target, baseline);
            plan.compare_mode(scope, source, baseline);
        }
        let changed = plan
            .copies
            .iter()
            .chain(&plan.deletes)
            .map(|key| &key.subject)
            .chain(plan.configs.iter().map(|(scope, _)| scope));
        let modes = changed.map(|scope| (scope, target.effective_mode(scope)));
        let read_only = BTreeMap::from_iter(
            modes.filter(|(_, mode)| ![RegistryMode::Readwrite, RegistryMode::Import].contains(mode)),
        );
        let conflicts = read_only
            .iter()
            .map(|(scope, mode)| format!("{} is in mode {} here", describe(scope), mode.name()));
        plan.conflicts.extend(Vec::from_iter(conflicts));
        plan
    }

    /// Whether the target has all versions and configs.
    pub fn is_complete(&self) -> bool {
        self.copies.is_empty() && self.deletes.is_empty() && self.configs.is_empty()
    }

    fn compare_ids(&mut self, source: &Snapshot, target: &Snapshot) {
        let mut holders: BTreeMap<ContextId, _> = BTreeMap::new();
        let mut own_only: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (key, entry) in &target.versions {
            holders.entry(key.subject.context.id(entry.id)).or_insert((key, entry, "here"));
            if !source.versions.contains_key(key) {
                own_only.entry((&key.subject.name, entry.id)).or_default().push((key, entry));
            }
        }
        // A conflict that the target has already is none of the import's.
        let is_copied = |key, entry: &Entry| {
            target.versions.get(key).is_some_and(|own| own.id == entry.id && own.has_same_schema(entry))
        };
        for (key, entry) in source.versions.iter().filter(|(key, entry)| !is_copied(*key, entry)) {
            // A lookup without a context prefers the first context in which the subject's name has the ID.
            let namesakes = own_only.get(&(&key.subject.name, entry.id)).into_iter().flatten();
            let mut hidden =
                namesakes.filter(|(own, it)| own.subject > key.subject && !it.has_same_schema(entry));
            if let Some((own, _)) = hidden.next().filter(|_| !target.versions.contains_key(key)) {
                self.conflicts.push(format!(
                    "{key} would hide {own} from clients without a context: both have ID {}",
                    entry.id
                ));
            }
            let id = key.subject.context.id(entry.id);
            let (holder, held, place) = holders.entry(id.clone()).or_insert((key, entry, "in the source"));
            if !held.has_same_schema(entry) {
                self.conflicts.push(format!(
                    "{key} has {id} in the source, but {holder} has that ID {place} for another schema"
                ));
            }
        }
    }

    /// A GUID omits the context and the referenced texts. The target accepts a second meaning, which a source may have too.
    fn compare_guids(&mut self, source: &Snapshot, target: &Snapshot) {
        let own = target.versions.iter().filter(|(key, _)| !source.versions.contains_key(key));
        let holders = BTreeMap::from_iter(own.filter_map(|(key, it)| Some((it.guid?, key))));
        for (key, entry) in source.versions.iter().filter(|(key, _)| !target.versions.contains_key(key)) {
            let Some((guid, holder)) = entry.guid.and_then(|it| holders.get_key_value(&it)) else { continue };
            let [theirs, ours] = [(source, key), (target, holder)].map(|(snapshot, root)| {
                let all = references_first(snapshot, root, &mut BTreeSet::new())
                    .into_iter()
                    .map(|it| &snapshot.versions[it].definition);
                Vec::from_iter(all.map(|it| (it.schema_type, &it.text)))
            });
            if theirs != ours {
                self.conflicts.push(format!(
                    "{key} has GUID {guid} in the source, but {holder} has that GUID here for another schema"
                ));
            }
        }
    }

    fn compare_version(
        &mut self,
        key: &SubjectVersion,
        source: &Snapshot,
        target: &Snapshot,
        baseline: &Baseline,
    ) {
        let entry = &source.versions[key];
        // A delete would follow the alias to another subject.
        let is_alias = target.configs.get(&key.subject).is_some_and(|config| config.contains_key("alias"));
        match target.versions.get(key) {
            None if is_alias && entry.is_deleted => {
                self.conflicts
                    .push(format!("{key} is soft-deleted in the source, but its subject is an alias here"));
            }
            None => match parse(source, key) {
                Ok(()) => self.copies.push(key.clone()),
                Err(cause) => self.conflicts.push(format!("{key} cannot be parsed: {cause}")),
            },
            Some(own) if own.id != entry.id => {
                self.conflicts.push(format!(
                    "{key} has ID {} in the source, but ID {} here; see --renumber",
                    entry.id, own.id
                ));
            }
            Some(own) if own.is_deleted == entry.is_deleted => {}
            Some(_) if entry.is_deleted && !is_alias && !baseline.versions.contains(key) => {
                self.deletes.push(key.clone())
            }
            Some(_) => {
                let place = if entry.is_deleted { "in the source" } else { "here" };
                self.differences.push(format!("{key} is soft-deleted only {place}"));
            }
        }
    }

    fn compare_config(&mut self, scope: &Subject, source: &Snapshot, target: &Snapshot, baseline: &Baseline) {
        let Some(config) = source.configs.get(scope) else { return };
        match target.configs.get(scope) {
            Some(own) if config.iter().all(|(name, value)| own.get(name) == Some(value)) => {}
            Some(_) if !(baseline.adopts_top_level_config && top_level().contains(scope)) => {
                self.differences.push(format!(
                    "{} has another config in the source: {}",
                    describe(scope),
                    json!(config)
                ));
            }
            _ => self.configs.push((scope.clone(), config.clone())),
        }
    }

    fn compare_mode(&mut self, scope: &Subject, source: &Snapshot, baseline: &Baseline) {
        // These modes belong to a copy that is in progress in the source.
        let mode = source
            .modes
            .get(scope)
            .copied()
            .filter(|it| ![RegistryMode::Import, RegistryMode::Forward].contains(it));
        let is_top_level = top_level().contains(scope);
        let may_set = !is_top_level || baseline.adopts_top_level_mode;
        match baseline.modes.get(scope).copied() {
            Some(RegistryMode::Import) => _ = self.modes.insert(scope.clone(), mode.filter(|_| may_set)),
            own if mode.is_none() || own == mode => {}
            None => _ = self.modes.insert(scope.clone(), mode),
            Some(RegistryMode::Readwrite) if is_top_level && may_set => {
                _ = self.modes.insert(scope.clone(), mode)
            }
            Some(_) => {
                let mode = mode.unwrap_or_default().name();
                self.differences.push(format!("{} has another mode in the source: {mode}", describe(scope)));
            }
        }
    }
}

/// Returns `root` and the versions that it depends on, each after its references, except those that were `visited`.
pub fn references_first<'a>(
    source: &'a Snapshot,
    root: &'a SubjectVersion,
    visited: &mut BTreeSet<&'a SubjectVersion>,
) -> Vec<&'a SubjectVersion> {
    let (mut ordered, mut pending) = (Vec::new(), vec![(root, false)]);
    while let Some((key, is_expanded)) = pending.pop() {
        if is_expanded {
            ordered.push(key);
        } else if visited.insert(key) {
            pending.push((key, true));
            let references = source.versions[key].definition.references.iter();
            let found =
                references.filter_map(|it| source.versions.get_key_value(&it.target(&key.subject.context)));
            pending.extend(found.map(|(key, _)| (key, false)));
        }
    }
    ordered
}

/// Parses a version as the target will, so that an invalid one stops the import before its first change.
fn parse(source: &Snapshot, root: &SubjectVersion) -> Result<(), String> {
    let (mut names, ordered) = (BTreeMap::new(), references_first(source, root, &mut BTreeSet::new()));
    for key in ordered.iter().rev() {
        for reference in &source.versions[*key].definition.references {
            let target = reference.target(&key.subject.context);
            if !source.versions.contains_key(&target) {
                return Err(format!("the source lacks its reference, {target}"));
            }
            names.entry(reference.name.as_str()).or_insert(target);
        }
    }
    let positions = BTreeMap::from_iter(ordered.into_iter().zip(0..));
    let mut names = Vec::from_iter(names);
    names.sort_by_key(|(_, key)| positions[key]);
    let references =
        names.iter().map(|(name, key)| Reference { name, text: &source.versions[key].definition.text });
    let SchemaDefinition { schema_type, text, .. } = &source.versions[root].definition;
    Schema::parse(*schema_type, text, &Vec::from_iter(references))
        .map(drop)
        .map_err(|error| error.to_string())
}
