//! The net difference that a sequence of changes makes.
//!
//! A change that a later one undoes is not part of it. Its size is bounded by the resources that exist at either end.

use std::collections::BTreeMap;

use crate::history::event::{Action, Change, FieldChange, Resource, ResourceKind};

/// Accumulates changes.
#[derive(Default)]
pub struct MetadataDiff {
    changes: BTreeMap<Resource, Change>,
}

impl MetadataDiff {
    /// Adds the next change.
    pub fn add(&mut self, later: Change) {
        if later.action == Action::Deleted && later.resource.kind == ResourceKind::Topic {
            self.remove_partitions(&later.resource.name);
        }
        let Some(mut net) = self.changes.remove(&later.resource) else {
            self.changes.insert(later.resource.clone(), later);
            return;
        };
        net.action = match (net.action, later.action) {
            (Action::Created, Action::Deleted) => return,
            (_, Action::Deleted) => Action::Deleted,
            (Action::Deleted, _) => Action::Recreated,
            (earlier, _) => earlier,
        };
        for field in later.fields {
            match net.fields.iter_mut().find(|known| known.name == field.name) {
                Some(known) => known.after = field.after,
                None => net.fields.push(field),
            }
        }
        net.fields.retain(FieldChange::is_change);
        if !net.fields.is_empty() || matches!(net.action, Action::Created | Action::Deleted) {
            self.changes.insert(net.resource.clone(), net);
        }
    }

    /// Returns the net changes, ordered by resource.
    pub fn into_changes(self) -> impl Iterator<Item = Change> {
        self.changes.into_values()
    }

    /// Forgets the partitions of a deleted topic.
    fn remove_partitions(&mut self, topic: &str) {
        let partitions = self.changes.range(Resource::partitions_of(topic));
        for partition in partitions.map(|(resource, _)| resource.clone()).collect::<Vec<_>>() {
            self.changes.remove(&partition);
        }
    }
}
