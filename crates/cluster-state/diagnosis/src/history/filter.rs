//! Selects the resources of a history.

use std::collections::BTreeSet;

use crate::history::event::{Resource, ResourceKind};

/// A selection of resources. A resource must match the names and the types; an empty set matches everything.
#[derive(Clone, Debug, Default)]
pub struct ResourceFilter {
    /// Resources by type and name. A topic includes its partitions, and a broker the controller with its id.
    pub names: BTreeSet<(ResourceKind, String)>,
    /// Limits partitions to this index, and excludes the configs of their topics.
    pub partition: Option<i32>,
    /// Resource types.
    pub kinds: BTreeSet<ResourceKind>,
    /// Adds the configs of every resource type to `kinds`.
    pub has_configs: bool,
}

impl ResourceFilter {
    pub(super) fn matches(&self, resource: &Resource) -> bool {
        let is_any_kind = self.kinds.is_empty() && !self.has_configs;
        // The deletion of a topic is the only event that shows the end of its partitions.
        let is_topic = resource.kind == ResourceKind::Topic && !resource.is_config;
        let has_kind = self.kinds.contains(&resource.kind)
            || (self.has_configs && resource.is_config)
            || (is_topic && self.kinds.contains(&ResourceKind::Partition));
        let owner = match resource.kind {
            ResourceKind::Partition => ResourceKind::Topic,
            ResourceKind::Controller => ResourceKind::Broker,
            kind => kind,
        };
        let has_name = self.names.iter().any(|(kind, name)| *kind == owner && *name == resource.name);
        let has_index = owner != ResourceKind::Topic
            || is_topic
            || self.partition.is_none_or(|it| Some(it) == resource.partition);
        (is_any_kind || has_kind) && (self.names.is_empty() || has_name) && has_index
    }
}
