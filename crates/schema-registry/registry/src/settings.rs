//! Configs and modes. Each belongs to a subject or a context; the default context's are the top-level ones.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::error::{RegistryErrorCode, Result};
use crate::metadata::Metadata;
use crate::rule_set::RuleSet;

/// The versions and directions that a new schema is checked in.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum CompatibilityLevel {
    None,
    #[default]
    Backward,
    BackwardTransitive,
    Forward,
    ForwardTransitive,
    Full,
    FullTransitive,
}

/// The changes that a subject accepts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum RegistryMode {
    #[default]
    Readwrite,
    Readonly,
    /// Read-only, whatever the modes of the subjects below it.
    ReadonlyOverride,
    /// Registrations have explicit IDs.
    Import,
    /// Confluent forwards writes to another registry. Kastle only loads this mode, and treats it as read-only.
    Forward,
}

/// The config of a subject or a context. Unset fields are inherited, except `alias`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RegistryConfig {
    /// The subject that requests for this one are redirected to.
    pub alias: Option<String>,
    pub normalize: Option<bool>,
    pub validate_new_schemas: Option<bool>,
    pub compatibility_level: Option<CompatibilityLevel>,
    /// `STRICT` or `LENIENT`.
    pub compatibility_policy: Option<String>,
    /// A metadata property. Only versions with the same value are compared.
    pub compatibility_group: Option<String>,
    pub default_metadata: Option<Metadata>,
    pub override_metadata: Option<Metadata>,
    pub default_rule_set: Option<RuleSet>,
    pub override_rule_set: Option<RuleSet>,
    /// Stored and returned, but without effect, like the next two.
    pub validate_fields: Option<bool>,
    pub validate_rules: Option<bool>,
    pub alias_for_deks: Option<String>,
}

/// The body of `PUT /config`: the fields to set, and null for those to unset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigUpdate(Map<String, Value>);

impl CompatibilityLevel {
    /// Parses a name in any case.
    pub fn from_name(name: &str) -> Option<Self> {
        serde_json::from_value(name.to_uppercase().into()).ok()
    }

    pub fn name(self) -> String {
        serde_json::from_value(serde_json::json!(self)).expect("a level is a string")
    }
}

impl RegistryMode {
    /// Parses a name in any case.
    pub fn from_name(name: &str) -> Option<Self> {
        serde_json::from_value(name.to_uppercase().into()).ok()
    }

    pub fn name(self) -> String {
        serde_json::from_value(serde_json::json!(self)).expect("a mode is a string")
    }
}

impl RegistryConfig {
    /// Returns the fields that are set, as responses and records have them.
    pub fn to_json(&self) -> Map<String, Value> {
        let Value::Object(mut fields) = serde_json::json!(self) else {
            unreachable!("a config is an object")
        };
        fields.retain(|_, value| !value.is_null());
        fields
    }

    pub(crate) fn inherit(&mut self, parent: &Self) {
        macro_rules! inherit {
            ($($field:ident),*) => {$(
                if self.$field.is_none() {
                    self.$field.clone_from(&parent.$field);
                }
            )*};
        }
        inherit!(normalize, validate_new_schemas, validate_fields, validate_rules);
        inherit!(compatibility_level, compatibility_policy, compatibility_group);
        inherit!(default_metadata, override_metadata, default_rule_set, override_rule_set);
    }

    pub(crate) fn has_defaults_or_overrides(&self) -> bool {
        self.default_metadata.is_some()
            || self.override_metadata.is_some()
            || self.default_rule_set.is_some()
            || self.override_rule_set.is_some()
    }
}

impl ConfigUpdate {
    /// Validates a body. The level may have the name that `GET` returns, so that a config can be copied.
    pub fn new(mut fields: Map<String, Value>) -> Result<Self> {
        if let Some(level) = fields.remove("compatibility") {
            fields.insert("compatibilityLevel".to_owned(), level);
        }
        let levels = "NONE BACKWARD BACKWARD_TRANSITIVE FORWARD FORWARD_TRANSITIVE FULL FULL_TRANSITIVE";
        for (field, noun, valid) in
            [("compatibilityLevel", "level", levels), ("compatibilityPolicy", "policy", "STRICT LENIENT")]
        {
            let Some(value) = fields.get_mut(field).filter(|value| !value.is_null()) else { continue };
            let name = value.as_str().unwrap_or_default().to_uppercase();
            if !valid.split(' ').any(|it| it == name) {
                let message =
                    format!("Invalid compatibility {noun} {value}; use one of {}", valid.replace(' ', ", "));
                return Err(RegistryErrorCode::InvalidLevel.error(message));
            }
            *value = name.into();
        }
        let config = RegistryConfig::deserialize(&fields).map_err(|error| {
            RegistryErrorCode::BadRequest.error(format_args!("cannot parse the config: {error}"))
        })?;
        for rules in [config.default_rule_set, config.override_rule_set].into_iter().flatten() {
            rules.with_defaults().validate()?;
        }
        Ok(Self(fields))
    }

    pub(crate) fn apply(&self, config: &RegistryConfig) -> RegistryConfig {
        let mut fields = config.to_json();
        fields.extend(self.0.clone());
        RegistryConfig::deserialize(&fields).expect("each field was validated")
    }

    /// Returns the fields that the update sets, as the response has them.
    pub(crate) fn to_json(&self) -> Map<String, Value> {
        let mut fields = self.apply(&RegistryConfig::default()).to_json();
        if let Some(level) = fields.remove("compatibilityLevel") {
            fields.insert("compatibility".to_owned(), level);
        }
        fields
    }
}
