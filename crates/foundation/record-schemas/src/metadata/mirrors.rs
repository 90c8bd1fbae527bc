//! The states of a mirrored topic.
//!
//! ```text
//!   mirroring <--> paused
//!       |            |
//!       +------------+--> promoting --> promoted
//! ```
//!
//! Clients can write only to a promoted topic. Its state stays in the image until the topic is deleted.

use super::{MetadataRecord, Mirror, MirroredPartition, MirroredTopic, NoOpRecord};

/// The values of [`MirroredTopic::state`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum MirrorState {
    /// The leaders copy the source's records.
    Mirroring = 0,
    /// An operator has stopped the copying.
    Paused = 1,
    /// The leaders end the source's transactions and forget its producers.
    Promoting = 2,
    /// The topic is an ordinary one.
    Promoted = 3,
}

impl MirrorState {
    /// Decodes a stored state. One of a later release counts as paused, in which nothing is written.
    pub fn from_code(code: i8) -> Self {
        [Self::Mirroring, Self::Promoting, Self::Promoted]
            .into_iter()
            .find(|it| *it as i8 == code)
            .unwrap_or(Self::Paused)
    }

    /// Returns the name that commands show.
    pub fn name(self) -> &'static str {
        match self {
            Self::Mirroring => "mirroring",
            Self::Paused => "paused",
            Self::Promoting => "promoting",
            Self::Promoted => "promoted",
        }
    }
}

impl Mirror {
    /// The option with which local retention applies, instead of the source's log start offset.
    pub const OWN_RETENTION: &str = "own.retention";

    /// Whether [`Self::OWN_RETENTION`] is on.
    pub fn has_own_retention(&self) -> bool {
        self.options.iter().any(|it| it.name == Self::OWN_RETENTION && it.value == "true")
    }
}

impl MirroredPartition {
    /// Returns the offset of a truncation that some replicas may not have applied yet.
    pub fn pending_truncation(&self) -> Option<i64> {
        self.truncations.last().filter(|_| self.truncation_epoch > 0).map(|it| it.offset)
    }
}

impl MirroredTopic {
    /// Returns the decoded state.
    pub fn state(&self) -> MirrorState {
        MirrorState::from_code(self.state)
    }

    /// Whether clients cannot write to the topic.
    pub fn is_read_only(&self) -> bool {
        self.state() != MirrorState::Promoted
    }
}

impl NoOpRecord {
    /// Whether the record changes a mirror, or one of its topics or partitions.
    pub fn is_about_mirrors(&self) -> bool {
        !(self.mirrors.is_empty() && self.mirrored_topics.is_empty() && self.mirrored_partitions.is_empty())
    }
}

impl From<Mirror> for MetadataRecord {
    fn from(mirror: Mirror) -> Self {
        NoOpRecord { mirrors: vec![mirror], ..NoOpRecord::default() }.into()
    }
}

impl From<MirroredTopic> for MetadataRecord {
    fn from(topic: MirroredTopic) -> Self {
        NoOpRecord { mirrored_topics: vec![topic], ..NoOpRecord::default() }.into()
    }
}

impl From<MirroredPartition> for MetadataRecord {
    fn from(partition: MirroredPartition) -> Self {
        NoOpRecord { mirrored_partitions: vec![partition], ..NoOpRecord::default() }.into()
    }
}
