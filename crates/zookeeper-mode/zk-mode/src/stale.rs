//! The znodes that a node must read again. Watches, control requests and the node's own writes add to the set.

use std::collections::{BTreeMap, BTreeSet};

use crate::paths;
use crate::znodes::kastle::Change;

/// The znodes whose copy may be out of date.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StaleZnodes {
    /// All of them.
    pub everything: bool,
    /// Whether the reads must be at least as recent as the present. A ZooKeeper server may lag behind its leader.
    pub sync: bool,
    /// The controller, its epoch and the switch.
    pub controller: bool,
    /// The broker registrations.
    pub brokers: bool,
    /// The list of topics.
    pub topic_list: bool,
    /// The deletion markers.
    pub markers: bool,
    /// The changes of the interim controller.
    pub changes: bool,
    /// The parents of change notifications.
    pub notifications: BTreeSet<String>,
    /// The paths of configs, ACLs and delegation tokens.
    pub entities: BTreeSet<String>,
    /// The topics whose znode and configs must be read.
    pub topics: BTreeSet<String>,
    /// Those of them that the interim controller has deleted.
    pub deleted: BTreeSet<String>,
    /// The partitions whose state must be read, by topic.
    pub states: BTreeMap<String, BTreeSet<i32>>,
}

impl StaleZnodes {
    /// Whether nothing must be read.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Adds the znode of a watch that fired.
    pub fn add_watched(&mut self, path: String) {
        match path.as_str() {
            paths::CONTROLLER | paths::CONTROLLER_EPOCH | paths::SWITCH => self.controller = true,
            paths::TOPICS => self.topic_list = true,
            paths::DELETE_TOPICS => self.markers = true,
            paths::CHANGES => self.changes = true,
            _ if path.starts_with(paths::BROKERS) => self.brokers = true,
            _ => match path.strip_prefix(paths::TOPICS).and_then(|rest| rest.strip_prefix('/')) {
                Some(topic) => _ = self.topics.insert(topic.to_owned()),
                None => _ = self.notifications.insert(path),
            },
        }
    }

    /// Adds the topics and partitions of a change.
    pub fn add_change(&mut self, change: Change) {
        self.topics.extend(change.topics);
        self.deleted.extend(change.deleted);
        for (topic, partitions) in change.states {
            self.states.entry(topic).or_default().extend(partitions);
        }
    }

    /// Adds the state of a partition.
    pub fn add_state(&mut self, topic: &str, partition: i32) {
        self.states.entry(topic.to_owned()).or_default().insert(partition);
    }
}
