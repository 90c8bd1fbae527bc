//! Computes the config changes that a request makes to a resource.
//!
//! The controller uses this to decide the request. A broker also uses it before forwarding, because only the
//! broker knows the static config that its dynamic values must be compatible with.

use std::collections::{BTreeMap, BTreeSet};

use config::{Kind, Overrides, Scope};
use metadata::ResourceKind;
use wire::messages::{alter_configs_request, incremental_alter_configs_request};

use super::error::AlterConfigsError;

/// Target values by key. `None` unsets the key.
pub type ConfigChanges = BTreeMap<String, Option<String>>;

/// The current configs of a resource.
#[derive(Clone, Copy, Debug)]
pub struct CurrentConfigs<'a> {
    /// The resource type.
    pub kind: ResourceKind,
    /// The dynamic configs set on the resource.
    pub dynamic: &'a Overrides,
    /// The static configs from `server.properties`, which the resource inherits.
    pub static_configs: &'a Overrides,
}

/// The result of applying changes to a resource's configs.
#[derive(Clone, Debug)]
pub struct UpdatedConfigs {
    /// All dynamic configs after the change.
    pub after: Overrides,
    /// The keys that were set to a new value.
    pub set: Overrides,
    /// All changed keys, including unset ones.
    pub changes: ConfigChanges,
}

impl CurrentConfigs<'_> {
    /// Resolves the operations of an IncrementalAlterConfigs request to target values.
    pub fn incremental_changes(
        &self,
        requested: &[incremental_alter_configs_request::AlterableConfig],
    ) -> Result<ConfigChanges, AlterConfigsError> {
        let mut targets = ConfigChanges::new();
        for config in requested {
            let name = config.name.to_string();
            let value = || {
                let null = || AlterConfigsError::Null(name.clone());
                config.value.as_ref().map(ToString::to_string).ok_or_else(null)
            };
            let target = match config.config_operation {
                0 => Some(value()?),
                1 => None,
                2 => Some(appended(&self.current_list(&name, "APPEND")?, &value()?)),
                3 => Some(subtracted(&self.current_list(&name, "SUBTRACT")?, &value()?)),
                other => return Err(AlterConfigsError::Operation(other)),
            };
            if targets.insert(name, target).is_some() {
                return Err(AlterConfigsError::DuplicateKey);
            }
        }
        Ok(targets)
    }

    /// Resolves a legacy AlterConfigs request: sets the listed keys and unsets all others.
    pub fn legacy_changes(
        &self,
        requested: &[alter_configs_request::AlterableConfig],
    ) -> Result<ConfigChanges, AlterConfigsError> {
        let mut targets: ConfigChanges = self.dynamic.keys().map(|key| (key.clone(), None)).collect();
        for config in requested {
            let null = || AlterConfigsError::Null(config.name.to_string());
            let value = config.value.as_ref().ok_or_else(null)?;
            targets.insert(config.name.to_string(), Some(value.to_string()));
        }
        Ok(targets)
    }

    /// Applies the target values to the current configs.
    pub fn apply(&self, targets: ConfigChanges) -> UpdatedConfigs {
        let differs = |(name, target): &(String, Option<String>)| self.dynamic.get(name) != target.as_ref();
        let changes: ConfigChanges = targets.into_iter().filter(differs).collect();
        let (mut after, mut set) = (self.dynamic.clone(), Overrides::new());
        for (name, target) in &changes {
            match target {
                Some(value) => {
                    after.insert(name.clone(), value.clone());
                    set.insert(name.clone(), value.clone());
                }
                None => drop(after.remove(name)),
            }
        }
        UpdatedConfigs { after, set, changes }
    }

    /// Returns the current value of a list config, or the inherited value if it is not set.
    fn current_list(&self, name: &str, operation: &'static str) -> Result<String, AlterConfigsError> {
        let key = config::find(scope(self.kind), name).filter(|key| key.kind == Kind::List);
        let key = key.ok_or_else(|| AlterConfigsError::NotList { operation, key: name.to_owned() })?;
        let inherited = || match key.default {
            config::Default::Text(text) => text.to_owned(),
            config::Default::Required | config::Default::Absent => String::new(),
        };
        let text = self.dynamic.get(name).or_else(|| self.static_configs.get(name)).cloned();
        Ok(text.unwrap_or_else(inherited))
    }
}

fn scope(kind: ResourceKind) -> Scope {
    match kind {
        ResourceKind::TOPIC => Scope::Topic,
        ResourceKind::GROUP => Scope::Group,
        ResourceKind::CLIENT_METRICS => Scope::Client,
        _ => Scope::Broker,
    }
}

fn items(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|item| !item.is_empty())
}

fn appended(existing: &str, added: &str) -> String {
    let mut seen: BTreeSet<&str> = items(existing).collect();
    items(existing).chain(items(added).filter(|&item| seen.insert(item))).collect::<Vec<_>>().join(",")
}

fn subtracted(existing: &str, removed: &str) -> String {
    let mut remaining: BTreeSet<&str> = items(existing).collect();
    items(removed).for_each(|item| _ = remaining.remove(item));
    items(existing).filter(|item| remaining.contains(item)).collect::<Vec<_>>().join(",")
}
