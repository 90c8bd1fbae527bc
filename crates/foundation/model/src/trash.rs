//! The reasons for which records are in the trash.

use std::fmt;

/// The broker config for the time that entries stay in the trash.
pub const TRASH_RETENTION_KEY: &str = "log.trash.retention.ms";
/// The configs of a new topic with restored records, under which nothing removes them.
pub const RETAINING_CONFIGS: [(&str, &str); 3] =
    [("cleanup.policy", "delete"), ("retention.bytes", "-1"), ("retention.ms", "-1")];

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
    /// The replica was reassigned, truncated or copied again, and is not known to be redundant.
    Replaced,
    /// The metadata does not account for the log, or the other replicas may lack its records.
    Stray,
    /// A deletion, a compaction or a move left the files behind, and a migration can still be rolled back.
    Obsolete,
    /// Ordinary retention removed remote segments.
    Expired,
    /// The log has moved to another broker or log directory in the ordinary way.
    Reassigned,
    /// Retention removed the records while no controller confirmed the broker's metadata, or no leader their upload.
    Unconfirmed,
    /// Retention removed the records by a time that the broker could not confirm.
    ClockInDoubt,
    /// The records exceeded their retention as soon as they were produced.
    ExpiredOnArrival,
}

impl TrashCause {
    /// All causes.
    pub const ALL: [Self; 17] = [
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
        Self::Expired,
        Self::Reassigned,
        Self::Unconfirmed,
        Self::ClockInDoubt,
        Self::ExpiredOnArrival,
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
            Self::Expired => "expired",
            Self::Reassigned => "reassigned",
            Self::Unconfirmed => "unconfirmed",
            Self::ClockInDoubt => "clock-in-doubt",
            Self::ExpiredOnArrival => "expired-on-arrival",
        }
    }

    /// Looks up a cause by its name.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|cause| cause.name() == name)
    }

    /// Returns the cause and the detail to store. Release 0.4 rejects an entry with a later cause, so such an entry gets a
    /// similar one, and has its own in front of the detail.
    pub fn to_stored(self, detail: &str) -> (Self, String) {
        match self {
            Self::Reassigned => (Self::Replaced, format!("[{self}] {detail}")),
            _ if self.is_recurring() => (Self::RetentionChanged, format!("[{self}] {detail}")),
            _ => (self, detail.to_owned()),
        }
    }

    /// Reverses [`Self::to_stored`].
    pub fn from_stored(stored: Self, detail: &str) -> (Self, &str) {
        let parts = detail.strip_prefix('[').and_then(|rest| rest.split_once("] "));
        parts.and_then(|(name, rest)| Some((Self::from_name(name)?, rest))).unwrap_or((stored, detail))
    }

    /// Whether retention causes it under unchanged settings, and so at every check.
    pub const fn is_recurring(self) -> bool {
        matches!(self, Self::Expired | Self::Unconfirmed | Self::ClockInDoubt | Self::ExpiredOnArrival)
    }

    /// Whether it is part of normal operation, so that the records are unlikely to be missed.
    pub fn is_ordinary(self) -> bool {
        matches!(self, Self::Expired | Self::Reassigned | Self::Unconfirmed)
    }

    /// Whether the records stay in the trash until they have expired by the confirmed time. A node cannot always tell a
    /// wrong clock from downtime, so no operator may have been warned.
    pub fn waits_for_expiry(self) -> bool {
        self == Self::ClockInDoubt
    }

    /// Whether it advanced the log start offset, so that the records can return in place.
    pub fn advances_start(self) -> bool {
        self.is_recurring()
            || matches!(
                self,
                Self::RecordsDeleted
                    | Self::RetentionChanged
                    | Self::NodeConfigChanged
                    | Self::FollowedLeader
            )
    }

    /// Whether it is neither ordinary nor caused by a command, so that `kastle doctor` reports it.
    pub const fn is_unrequested(self) -> bool {
        matches!(
            self,
            Self::NodeConfigChanged
                | Self::Truncated
                | Self::Recovery
                | Self::Stray
                | Self::ClockInDoubt
                | Self::ExpiredOnArrival
        )
    }
}

impl fmt::Display for TrashCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
