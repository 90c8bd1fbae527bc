//! The inputs of a decision: the proposed removal, and the broker's knowledge of the cluster.

use std::time::Duration;

use model::{AgreedTime, LeaderEpoch, MetadataStatus, Offset, Timestamp, TrashCause};

use crate::arrivals::ArrivalLimit;
use crate::detail::{Detail, DetailFlag};
use crate::retention::{Records, RetentionLimits};
use crate::times::RecordTimes;

/// A follower's clock may lag its leader's by this fraction of `retention.ms`.
const CLOCK_TOLERANCE_DIVISOR: u32 = 16;
/// The limit of that lag. Synchronized clocks differ by far less.
const CLOCK_TOLERANCE_MAX: Duration = Duration::from_secs(5);
/// A follower may have yet to fetch this fraction of `retention.bytes`.
const SIZE_TOLERANCE_DIVISOR: u64 = 4;

/// A removal, with the facts that decide it.
#[derive(Clone, Copy, Debug)]
pub enum Proposal<'a> {
    /// Retention removes a local segment.
    Retention { records: Records, retention: &'a Retention },
    /// Retention removes a remote segment.
    RemoteRetention { records: Records, retention: &'a Retention },
    /// A replica adopts the log start offset of its leader, of a mirror's source or of a manifest.
    FollowedStart { records: Records, rules: &'a FollowerRules<'a> },
    /// Local retention removes the records below `end`. The remote copy is known to be equal below `verified_end`.
    /// `is_shared` is false if the other brokers may use another remote storage.
    Uploaded { end: Offset, verified_end: Offset, is_shared: bool },
    /// Compaction replaces segments. `change` is a recent change of its settings, or a [`Protection`].
    Compaction { change: Option<&'a Reason>, lag: Option<&'a CompactionLag> },
    /// A client or a coordinator advances the log start offset. The cause is `Unconfirmed` if only some brokers allow that.
    DeleteRecords { topic: &'a str, reason: &'a Reason },
    /// A copy drops the records below `end`, of a log that starts at `log_start`.
    BelowStart { end: Offset, log_start: Offset },
    /// A replica truncates its log.
    Truncation(Truncation),
    /// Recovery removes the end of a log. An unfinished write or truncation holds no acknowledged record.
    Recovery { is_unfinished: bool, is_migrating: bool, detail: &'a str },
    /// A log has moved to another broker or directory. The copy of a compacted log has gaps that nothing can check.
    Moved { is_empty: bool, is_compacted: bool, is_under_replicated: bool },
    /// The topic of a log was deleted.
    DeletedTopic { is_purged: bool, principal: &'a str },
    /// Any other removal of segments.
    Other { is_empty: bool, reason: &'a Reason },
    /// Records are about to enter the trash, which may be turned off. A held entry never expires.
    NewEntry { reason: &'a Reason, is_held: bool },
    /// A trash entry of `time` leaves the trash. A purge after its `purge_stamp` covers it. `is_unexpired` is true
    /// while its records [wait for their expiry](TrashCause::waits_for_expiry).
    Entry { time: Timestamp, is_held: bool, is_unexpired: bool, purge_stamp: i64, last_purge: Option<i64> },
    /// A trash entry gives way on a disk that lacks `shortage_bytes`.
    Eviction { is_held: bool, shortage_bytes: u64 },
    /// The entry of records before the log start offset is evicted, because the disk has no space to write it.
    FullDisk { cause: TrashCause, is_held: bool },
    /// Startup removes the files of an interrupted deletion, compaction or move.
    Leftover { is_migrating: bool },
    /// Remote objects are deleted. A committed manifest references segments, and the metadata references folders.
    RemoteObjects { is_referenced: bool },
}

/// A broker's knowledge of the cluster.
#[derive(Clone, Copy, Debug)]
pub struct Evidence {
    /// The time.
    pub time: AgreedTime,
    /// The state of its metadata.
    pub metadata: MetadataStatus,
    /// The agreed `log.trash.retention.ms`.
    pub trash_retention: Duration,
}

/// The agreed retention of a partition.
#[derive(Clone, Debug, Default)]
pub struct Retention {
    /// The current limits.
    pub limits: RetentionLimits,
    /// After a recent change, the laxer earlier limits, and the reason for the records that only the current ones remove.
    pub change: Option<(RetentionLimits, Reason)>,
    /// The time of that change, if the metadata has it.
    pub changed_at: Option<Timestamp>,
    /// If that change started retention on a mirror's copy, the limits beyond which records are reported.
    pub overdue: RetentionLimits,
    /// Whether a limit is from a new or changed config file that no agreed settings confirm.
    pub is_unconfirmed: bool,
    /// Set if the producers' timestamps may not be the ones by which the topic's records should expire: the cause for the
    /// records that expire earlier by them than by their arrival.
    pub early_expiry: Option<TrashCause>,
    /// Whether the topic has `LogAppendTime`, so that every producer's timestamp is of the wrong type.
    pub expects_append_time: bool,
    /// The protections of older records, by past changes and by the last restore.
    pub protections: Vec<Protection>,
    /// The bytes that do not count toward the size limit, because a later compaction may remove them.
    pub uncounted_bytes: u64,
    /// Whether erasing the expired local records would separate the log from remote segments that can still return.
    pub leaves_gap: bool,
    /// Whether this broker uploads inactive segments at once, and has the disk space to wait for that.
    pub uploads_promptly: bool,
    /// Set if records stay that have expired only by a clock that is ahead, because the trash might evict them. It is the
    /// distance by which all stamps of the last `retention.ms` are ahead of the confirmed time.
    pub clock_wait: Option<Duration>,
    /// Set if records stay, for the same reason, that have expired only by a recent change of the config files. It is the
    /// retention without that part of [`Self::change`].
    pub file_wait: Option<RetentionLimits>,
}

/// The `min.compaction.lag.ms` of a topic, and the segments to which a pass has applied it.
#[derive(Clone, Debug)]
pub struct CompactionLag {
    /// The lag, and the limit under which the log notes its arrivals.
    pub limit: ArrivalLimit,
    /// Whether the producers' timestamps may not be the ones by which the lag should pass.
    pub is_type_in_doubt: bool,
    /// The replaced segments that have the timestamps of their producers.
    pub segments: Vec<RecordTimes>,
}

/// The laxer settings under which the older records of a partition were written. If only the current settings remove
/// such records, they go to the trash, however late that happens.
#[derive(Clone, Copy, Debug)]
pub struct Protection {
    /// The first leader epoch that is not protected.
    pub end_epoch: LeaderEpoch,
    /// The first offset that is not protected, if the last protected epoch has later records too.
    pub end_offset: Option<Offset>,
    /// The earlier retention limits.
    pub limits: RetentionLimits,
    /// Whether compaction was off or laxer.
    pub covers_compaction: bool,
    /// Whether `doctor` reports the removals as those of a config file.
    pub is_reported: bool,
    /// The event that ended those settings, for the description of a trash entry.
    pub event: &'static str,
}

/// The settings by which a replica evaluates a log start offset that it did not choose.
#[derive(Clone, Debug, Default)]
pub struct FollowerRules<'a> {
    /// The topic's name.
    pub topic: &'a str,
    /// Its retention.
    pub retention: Retention,
    /// This broker's local retention, if the topic is tiered.
    pub local: RetentionLimits,
    /// The result of this replica's own check of the remote storage.
    pub remote_copy: RemoteCopy,
    /// Whether the leader states that DeleteRecords removed the records.
    pub is_requested: bool,
    /// See [`Reason::may_precede_purges`].
    pub may_precede_purges: bool,
}

/// The state of the remote copy of a follower's records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RemoteCopy {
    /// The leader names no copy, or the follower cannot check it.
    #[default]
    Unknown,
    /// It has all records.
    Complete,
    /// It lacks records, although the leader has uploaded their offsets.
    Incomplete,
}

/// The facts about a truncation.
#[derive(Clone, Copy, Debug)]
pub struct Truncation {
    /// The offset of the first removed record.
    pub start: Offset,
    /// Its leader epoch.
    pub epoch: LeaderEpoch,
    /// The replica's high watermark, which lags after a restart.
    pub high_watermark: Offset,
    /// The last epoch whose leader may have restarted since it was in sync.
    pub restart_epoch: LeaderEpoch,
    /// The last epoch for which the metadata may lack that information.
    pub untracked_epoch: LeaderEpoch,
    /// Whether a leader was chosen without regard to this log, as in an unclean election.
    pub is_overlooked: bool,
}

/// The reason for which records go to the trash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reason {
    /// The cause.
    pub cause: TrashCause,
    /// The circumstances, such as the old and the new value of a config.
    pub detail: Detail,
    /// The principal of the request, if it is known.
    pub principal: String,
    /// Whether this broker learns of the deletion late, so that the purges that it knows may apply to it.
    pub may_precede_purges: bool,
    /// The retention that would apply without the wrong clock, the config change or the other broker that removed them.
    pub kept_by: Option<RetentionLimits>,
}

impl RemoteCopy {
    /// The description of a trash entry whose copy is [`Self::Incomplete`].
    pub const INCOMPLETE_DETAIL: &str = "the remote storage lacks some of them";
}

impl Evidence {
    /// No knowledge, as at startup. Nothing expires by it.
    pub const NONE: Self = Self {
        time: AgreedTime::exact(Timestamp::new(0)),
        metadata: MetadataStatus::Stale,
        trash_retention: Duration::MAX,
    };
}

impl Retention {
    /// Returns the limits that did not just change.
    pub fn settled(&self) -> RetentionLimits {
        self.change.as_ref().map_or(self.limits, |(earlier, _)| *earlier)
    }

    /// Returns the longest `retention.ms` by which records may expire, or zero without one.
    pub fn longest_age(&self) -> Duration {
        self.settled().age.max(self.limits.age).unwrap_or_default()
    }

    /// Returns the reason for records of a tiered topic that have expired in the ordinary way.
    pub fn expiry_reason(&self) -> Reason {
        Reason::new(TrashCause::Expired, "exceeded").with_limits(self.limits)
    }
}

impl Protection {
    /// Returns the protection of records that may have come from the trash, where no cleanup policy applied.
    pub fn of_restore(end_epoch: LeaderEpoch) -> Self {
        Self {
            end_epoch,
            end_offset: None,
            limits: RetentionLimits::default(),
            covers_compaction: true,
            is_reported: false,
            event: "a restore",
        }
    }

    /// Returns the protection of records from before a stricter setting.
    pub fn of_change(end_epoch: LeaderEpoch, limits: RetentionLimits, covers_compaction: bool) -> Self {
        Self { limits, covers_compaction, event: "a config change", ..Self::of_restore(end_epoch) }
    }

    /// Returns the reason for the trash, if the compaction of the record at `offset` needs it.
    pub fn compaction_reason(&self, offset: Offset, epoch: Option<LeaderEpoch>) -> Option<Reason> {
        (self.covers_compaction && self.covers(offset, epoch)).then(|| {
            let reason =
                Reason::new(TrashCause::CompactionChanged, format!("compacted after {}", self.event));
            if self.is_reported { reason.with_flag(DetailFlag::ConfigFile) } else { reason }
        })
    }

    /// Returns the reason for the trash, if the earlier limits keep `records` at `now`.
    pub(crate) fn retention_reason(&self, records: &Records, now: Timestamp) -> Option<Reason> {
        let cause =
            if self.is_reported { TrashCause::NodeConfigChanged } else { TrashCause::RetentionChanged };
        (self.covers(records.offset, records.epoch) && !self.limits.remove(records, now))
            .then(|| Reason::new(cause, format!("exceeded after {}", self.event)).kept_by(self.limits))
    }

    fn covers(&self, offset: Offset, epoch: Option<LeaderEpoch>) -> bool {
        epoch.is_none_or(|it| it < self.end_epoch) && self.end_offset.is_none_or(|end| offset < end)
    }
}

impl Records {
    /// Returns a follower's records as its leader may see them, whose clock and log are slightly ahead.
    pub(crate) fn on_leader(self, limits: &RetentionLimits) -> Self {
        let lag = (limits.age.unwrap_or_default() / CLOCK_TOLERANCE_DIVISOR).min(CLOCK_TOLERANCE_MAX);
        let unfetched = self.bytes.min(limits.bytes.unwrap_or(0) / SIZE_TOLERANCE_DIVISOR);
        Self {
            times: self.times.aged_by(lag),
            created: None,
            bytes_after: self.bytes_after + unfetched,
            ..self
        }
    }
}

impl Reason {
    /// Creates a reason without a principal.
    pub fn new(cause: TrashCause, detail: impl Into<String>) -> Self {
        let detail = Detail::new(detail);
        Self { cause, detail, principal: String::new(), may_precede_purges: false, kept_by: None }
    }

    /// Adds the limits under which the records would have stayed.
    #[must_use]
    pub fn kept_by(self, limits: RetentionLimits) -> Self {
        Self { kept_by: Some(limits), ..self }
    }

    /// Whether a clock or a config removed the records early, and so may have removed those of other logs too.
    pub fn is_shared_by_logs(&self) -> bool {
        self.cause == TrashCause::CompactionChanged
            || (self.kept_by.is_some() && self.cause != TrashCause::FollowedLeader)
    }

    /// Whether a command has deleted the records, and with them all earlier ones of their log.
    pub fn is_deletion(&self) -> bool {
        matches!(self.cause, TrashCause::RecordsDeleted | TrashCause::TopicDeleted)
            || self.detail.flag == Some(DetailFlag::Requested)
    }

    /// Adds the retention limits that removed the records.
    #[must_use]
    pub fn with_limits(mut self, limits: RetentionLimits) -> Self {
        self.detail.limits = Some(limits);
        self
    }

    /// Sets the flag of the detail.
    #[must_use]
    pub fn with_flag(mut self, flag: DetailFlag) -> Self {
        self.detail.flag = Some(flag);
        self
    }
}
