//! The reasons for which records are in the trash.

use std::fmt;

/// The broker config for the time that entries stay in the trash.
pub const TRASH_RETENTION_KEY: &str = "log.trash.retention.ms";

/// The reason for a trash entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TrashCause {
    /// The topic was deleted.
    TopicDeleted,
    /// DeleteRecords advanced the log start offset.
    RecordsDeleted,
    /// Retention removed the records only because a dynamic config had just changed.
    RetentionChanged,
    /// The same, after a change in the node's config file.
    NodeConfigChanged,
    /// A follower adopted its leader's log start offset, beyond what its own retention explains.
    FollowedLeader,
    /// Compaction replaced the segments only because a config had just changed.
    CompactionChanged,
    /// Tiering was disabled with the deletion of the remote segments.
    TieringDisabled,
    /// A follower truncated records that may have been committed.
    Truncated,
    /// Recovery removed the end of a corrupt log.
    Recovery,
    /// The replica was reassigned while its broker was down, or was copied again for a restore.
    Replaced,
    /// The metadata does not account for the log, or the other replicas may lack its records.
    Stray,
    /// A deletion, a compaction or a move left the files behind, and a migration can still be rolled back.
    Obsolete,
}

impl TrashCause {
    /// All causes.
    pub const ALL: [Self; 12] = [
        Self::TopicDeleted,
        Self::RecordsDeleted,
        Self::RetentionChanged,
        Self::NodeConfigChanged,
        Self::FollowedLeader,
        Self::CompactionChanged,
        Self::TieringDisabled,
        Self::Truncated,
        Self::Recovery,
        Self::Replaced,
        Self::Stray,
        Self::Obsolete,
    ];

    /// Returns the name in files, requests and output.
    pub fn name(self) -> &'static str {
        match self {
            Self::TopicDeleted => "topic-deleted",
            Self::RecordsDeleted => "records-deleted",
            Self::RetentionChanged => "retention-changed",
            Self::NodeConfigChanged => "node-config-changed",
            Self::FollowedLeader => "followed-leader",
            Self::CompactionChanged => "compaction-changed",
            Self::TieringDisabled => "tiering-disabled",
            Self::Truncated => "truncated",
            Self::Recovery => "recovery",
            Self::Replaced => "replaced",
            Self::Stray => "stray",
            Self::Obsolete => "obsolete",
        }
    }

    /// Looks up a cause by its name.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|cause| cause.name() == name)
    }

    /// Whether it advanced the log start offset, so that the records can return in place.
    pub fn advances_start(self) -> bool {
        matches!(
            self,
            Self::RecordsDeleted | Self::RetentionChanged | Self::NodeConfigChanged | Self::FollowedLeader
        )
    }

    /// Whether no command caused it, so that the operator may not know of it.
    pub fn is_unrequested(self) -> bool {
        matches!(self, Self::NodeConfigChanged | Self::Truncated | Self::Recovery | Self::Stray)
    }
}

impl fmt::Display for TrashCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
