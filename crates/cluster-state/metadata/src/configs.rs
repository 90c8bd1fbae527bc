//! Dynamic configs by resource. The `config` crate defines what the keys mean.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::OrdMap;
use record_schemas::metadata::{ConfigRecord, MetadataRecord};

use crate::delta::{MetadataDelta, changed_keys};
use crate::resources::{ConfigResource, ResourceKind};

/// Config values by key.
pub type Configs = BTreeMap<String, String>;

/// All dynamic configs. A resource without configs has no entry.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ConfigTable {
    pub(crate) resources: OrdMap<ConfigResource, Arc<Configs>>,
}

impl ConfigTable {
    /// A null value removes the key.
    pub(crate) fn set(&mut self, record: &ConfigRecord, changes: &mut MetadataDelta) {
        let kind = ResourceKind(record.resource_type);
        let resource = ConfigResource { kind, name: record.resource_name.clone() };
        let mut configs = self.resources.get(&resource).cloned().unwrap_or_default();
        match &record.value {
            Some(value) => Arc::make_mut(&mut configs).insert(record.name.clone(), value.clone()),
            None => Arc::make_mut(&mut configs).remove(&record.name),
        };
        if configs.is_empty() {
            self.resources.remove(&resource);
        } else {
            self.resources.insert(resource.clone(), configs);
        }
        changes.configs.insert(resource);
    }

    /// Removes a deleted topic's configs. The log has no separate records for this.
    pub(crate) fn remove_topic(&mut self, name: &str, changes: &mut MetadataDelta) {
        let resource = ConfigResource::topic(name);
        if self.resources.remove(&resource).is_some() {
            changes.configs.insert(resource);
        }
    }

    pub(crate) fn diff(&self, new: &Self) -> BTreeSet<ConfigResource> {
        changed_keys(&self.resources, &new.resources)
    }

    pub(crate) fn records(&self, emit: &mut dyn FnMut(MetadataRecord)) {
        for (resource, configs) in &self.resources {
            for (name, value) in configs.iter() {
                emit(
                    ConfigRecord {
                        resource_type: resource.kind.0,
                        resource_name: resource.name.clone(),
                        name: name.clone(),
                        value: Some(value.clone()),
                    }
                    .into(),
                );
            }
        }
    }
}
