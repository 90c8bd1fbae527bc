//! The rules of a data contract. Clients execute them; the registry only validates and stores them.
//!
//! Kinds and modes are strings, so that a stored schema with values of a later Confluent release still loads.

use std::collections::{BTreeMap, BTreeSet};

use md5::{Digest, Md5};
use serde::{Deserialize, Serialize};

use crate::error::{RegistryErrorCode, Result};
use crate::serde_fields::{is_default, nullable};

/// The field `ruleSet`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct RuleSet {
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub migration_rules: Vec<Rule>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub domain_rules: Vec<Rule>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub encoding_rules: Vec<Rule>,
    #[serde(skip_serializing_if = "is_default")]
    pub enable_at: Option<String>,
}

/// A condition or a transformation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Rule {
    #[serde(deserialize_with = "nullable")]
    pub name: String,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub doc: String,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub kind: String,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub mode: String,
    #[serde(rename = "type", deserialize_with = "nullable")]
    pub rule_type: String,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub tags: BTreeSet<String>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub params: BTreeMap<String, String>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub expr: String,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub on_success: String,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub on_failure: String,
    #[serde(deserialize_with = "nullable")]
    pub disabled: bool,
}

/// Confluent's limit.
const NAME_CHARS_MAX: usize = 64;
/// The last mode of each list applies in both directions, and may have an action for each.
const MIGRATION_MODES: [&str; 3] = ["UPGRADE", "DOWNGRADE", "UPDOWN"];
const DOMAIN_MODES: [&str; 3] = ["WRITE", "READ", "WRITEREAD"];

impl RuleSet {
    /// Sets omitted kinds and modes. The GUID includes them, and only Java's client knows their defaults.
    pub(crate) fn with_defaults(mut self) -> Self {
        for rule in self.phases().into_iter().flatten() {
            for (field, default) in [(&mut rule.kind, "TRANSFORM"), (&mut rule.mode, "WRITEREAD")] {
                if field.is_empty() {
                    default.clone_into(field);
                }
            }
        }
        self
    }

    /// Appends the rules of `upper`, and removes those that have the same name.
    pub(crate) fn merge(mut self, mut upper: Self) -> Self {
        for (rules, added) in self.phases().into_iter().zip(upper.phases()) {
            let names: BTreeSet<&String> = added.iter().map(|rule| &rule.name).collect();
            rules.retain(|rule| !names.contains(&rule.name));
            rules.append(added);
        }
        Self { enable_at: upper.enable_at.or(self.enable_at), ..self }
    }

    pub(crate) fn validate(&self) -> Result {
        let mut names = BTreeSet::new();
        let migration = self.migration_rules.iter().map(|rule| (rule, MIGRATION_MODES));
        let others = self.domain_rules.iter().chain(&self.encoding_rules).map(|rule| (rule, DOMAIN_MODES));
        for (rule, modes) in migration.chain(others) {
            let duplicate = (!names.insert(&rule.name)).then(|| "another rule has this name".to_owned());
            if let Some(reason) = duplicate.or_else(|| rule.violation(modes)) {
                let message = format!("Invalid rule '{}': {reason}", rule.name);
                return Err(RegistryErrorCode::InvalidRuleSet.error(message));
            }
        }
        Ok(())
    }

    /// Adds these rules to a GUID.
    pub(crate) fn digest(&self, md5: &mut Md5) {
        for rule in self.migration_rules.iter().chain(&self.domain_rules).chain(&self.encoding_rules) {
            [&rule.name, &rule.doc, &rule.kind, &rule.mode, &rule.rule_type]
                .into_iter()
                .chain(&rule.tags)
                .chain(rule.params.iter().flat_map(|(name, value)| [name, value]))
                .chain([&rule.expr, &rule.on_success, &rule.on_failure])
                .for_each(|text| md5.update(text));
            if rule.disabled {
                md5.update([1]);
            }
        }
        md5.update(self.enable_at.as_deref().unwrap_or_default());
    }

    fn phases(&mut self) -> [&mut Vec<Rule>; 3] {
        [&mut self.migration_rules, &mut self.domain_rules, &mut self.encoding_rules]
    }
}

impl Rule {
    fn violation(&self, modes: [&str; 3]) -> Option<String> {
        let is_valid_name = self.name.starts_with(|it: char| it.is_alphabetic() || it == '_')
            && self.name.chars().all(|it| it.is_alphanumeric() || "_-".contains(it))
            && self.name.chars().count() <= NAME_CHARS_MAX;
        Some(if !is_valid_name {
            format!(
                "a name has up to {NAME_CHARS_MAX} letters, digits, '_' and '-', and starts with a letter or '_'"
            )
        } else if self.rule_type.is_empty() {
            "it has no type".to_owned()
        } else if !["TRANSFORM", "CONDITION"].contains(&&*self.kind) {
            "its kind must be TRANSFORM or CONDITION".to_owned()
        } else if !modes.contains(&&*self.mode) {
            format!("its mode must be one of {}", modes.join(", "))
        } else if self.mode != modes[2] && (self.on_success.contains(',') || self.on_failure.contains(',')) {
            format!("only the mode {} has two actions", modes[2])
        } else {
            return None;
        })
    }
}
