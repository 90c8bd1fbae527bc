//! The limits by which a topic deletes records, in the form that the settings history compares and stores.

use std::time::Duration;

use config::retention_basis::RetentionBasis;
use log::RetentionLimits;
use log::deletion_hold::DeletionKind;

use crate::settings::TopicSettings;

/// The indexes of the retention limits and of the compaction lag in [`Rules`].
pub const AGE: usize = 0;
pub const SIZE: usize = 1;
pub const LAG: usize = 2;

/// The limit of each [`DeletionKind`], or `None` if that kind deletes nothing. A higher limit deletes less.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rules(pub [Option<u64>; 4]);

impl Rules {
    /// Returns the rules in effect, without those that a deletion hold suspends.
    pub fn of(settings: &TopicSettings) -> Self {
        use DeletionKind::{Age, Compaction, Size};
        let (limits, held_by) = (settings.topic.deletion_limits(), [Age, Size, Compaction, Compaction]);
        Self(std::array::from_fn(|kind| limits[kind].filter(|_| !settings.holds(held_by[kind]))))
    }

    pub fn laxest(self, other: Self) -> Self {
        Self(std::array::from_fn(|kind| self.0[kind].zip(other.0[kind]).map(|(one, other)| one.max(other))))
    }

    /// Whether these rules keep all that the `other` ones do.
    pub fn keep_as_much(self, other: Self) -> bool {
        self.laxest(other) == self
    }

    /// Returns which retention limits count as new in `settings`, after these rules and their `basis`.
    pub fn new_limits(self, basis: &RetentionBasis, settings: &TopicSettings) -> [bool; 2] {
        let [age, size] = basis.tightened_limits(&settings.basis);
        // Release 0.4 stored no basis, but its rules show a compaction.
        [age, size || self.has_lost_compaction(settings)]
    }

    /// Returns these rules without the retention limits that `are_lifted`.
    pub fn lifted(mut self, are_lifted: [bool; 2]) -> Self {
        for kind in [AGE, SIZE] {
            self.0[kind].take_if(|_| are_lifted[kind]);
        }
        self
    }

    pub fn has_retention(self) -> bool {
        self.retention() != RetentionLimits::default()
    }

    pub fn compacts(self) -> bool {
        self.0[LAG].is_some()
    }

    pub fn has_lost_compaction(self, settings: &TopicSettings) -> bool {
        self.compacts() && !settings.topic.cleanup.compact
    }

    pub fn retention(self) -> RetentionLimits {
        RetentionLimits { age: self.0[AGE].map(Duration::from_millis), bytes: self.0[SIZE] }
    }

    pub fn compaction(&self) -> &[Option<u64>] {
        &self.0[LAG..]
    }

    pub fn describe_compaction(self) -> String {
        let rules = DeletionKind::ALL.into_iter().zip(self.0).filter(|(kind, _)| !kind.is_retention());
        let limits: Vec<String> =
            rules.filter_map(|(kind, it)| Some(format!("{}={}", kind.topic_key(), it?))).collect();
        if limits.is_empty() { "no compaction".to_owned() } else { limits.join(" ") }
    }

    pub fn encode(self) -> String {
        self.0.map(|it| it.map_or_else(|| "-1".to_owned(), |limit| limit.to_string())).join(",")
    }

    pub fn decode(text: &str) -> Option<Self> {
        text.split(',').map(|it| it.parse().ok()).collect::<Vec<_>>().try_into().ok().map(Self)
    }
}
