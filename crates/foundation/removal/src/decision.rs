//! The rules of all removals, as in the table of `docs/concepts/deletion.md`.

use std::fmt;

use model::{MetadataStatus, SHARE_GROUPS_TOPIC, Timestamp, TrashCause, is_planted};

use crate::age::is_older;
use crate::detail::{Detail, DetailFlag};
use crate::proposal::{
    CompactionLag, Evidence, FollowerRules, Proposal, Reason, RemoteCopy, Retention, Truncation,
};
use crate::retention::{Records, RetentionLimits};
use crate::times::RecordTimes;

/// Kafka Streams deletes the records of these topics as soon as it has processed them.
const REPARTITION_SUFFIX: &str = "-repartition";

const ERASE: Decision = Decision::Erase(Permit(()));
const RETAIN: Decision = Decision::Wait(WaitReason::Retained);

/// The permission to erase records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Permit(());

/// The decision on a removal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// The records are erased.
    Erase(Permit),
    /// They go to the trash.
    Trash(Reason),
    /// They stay where they are.
    Wait(WaitReason),
}

/// The treatment of records that are removed now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Disposal {
    /// They are erased.
    Erase(Permit),
    /// They go to the trash.
    Trash(Reason),
}

/// The reason why records stay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitReason {
    /// Nothing requires their removal yet.
    Retained,
    /// The broker knows of metadata that it has not applied.
    StaleMetadata,
    /// The broker reaches no controller.
    NoController,
}

/// Decides a removal.
pub fn decide(proposal: Proposal<'_>, evidence: &Evidence) -> Decision {
    match proposal {
        Proposal::Uploaded { .. } | Proposal::Compaction { .. } | Proposal::Entry { .. }
            if evidence.metadata == MetadataStatus::Stale =>
        {
            Decision::Wait(WaitReason::StaleMetadata)
        }
        Proposal::Retention { records, retention } => {
            with_tiering(by_retention(&records, retention, evidence), retention, evidence)
        }
        Proposal::RemoteRetention { records, retention } => {
            by_remote_retention(&records, retention, evidence)
        }
        Proposal::FollowedStart { records, rules } => by_follower(records, rules, evidence),
        Proposal::Uploaded { end, verified_end, .. } if end > verified_end => RETAIN,
        Proposal::Uploaded { is_shared, .. } => erase_or_trash(is_shared, &unconfirmed_upload()),
        // Unlike retention it waits, because the trash would get every record that is written.
        Proposal::Compaction { .. } if evidence.metadata == MetadataStatus::Unconfirmed => {
            Decision::Wait(WaitReason::NoController)
        }
        Proposal::Compaction { change, lag } => by_compaction(change, lag, evidence.time.confirmed),
        Proposal::DeleteRecords { topic, reason } => {
            erase_or_trash(is_purged_routinely(topic) && reason.cause == TrashCause::RecordsDeleted, reason)
        }
        Proposal::BelowStart { end, log_start } => erase_or_retain(end <= log_start),
        Proposal::Truncation(truncation) => by_truncation(&truncation),
        Proposal::Recovery { is_unfinished: true, is_migrating: false, .. } => ERASE,
        Proposal::Recovery { detail, .. } => trash(TrashCause::Recovery, detail),
        Proposal::Moved { is_empty, .. } if is_empty || is_planted!(ReassignedLogErased) => ERASE,
        Proposal::Moved { is_compacted: true, .. } => {
            trash(TrashCause::Replaced, "the copy of a compacted log cannot be checked for gaps")
        }
        Proposal::Moved { is_under_replicated: true, .. } => {
            trash(TrashCause::Replaced, "the partition is under-replicated")
        }
        Proposal::Moved { .. } => trash(TrashCause::Reassigned, ""),
        Proposal::DeletedTopic { is_purged, principal } => {
            let reason =
                Reason { principal: principal.to_owned(), ..Reason::new(TrashCause::TopicDeleted, "") };
            erase_or_trash(is_purged || is_planted!(DeletedTopicBypassesTrash), &reason)
        }
        Proposal::Other { is_empty, reason } => erase_or_trash(is_empty, reason),
        Proposal::NewEntry { reason, is_held } => {
            erase_or_trash(!is_held && evidence.trash_retention.is_zero(), reason)
        }
        Proposal::Entry { purge_stamp, last_purge, .. } if last_purge > Some(purge_stamp) => ERASE,
        Proposal::Entry { is_held: true, .. } => RETAIN,
        Proposal::Entry { is_unexpired: true, .. } if !evidence.trash_retention.is_zero() => RETAIN,
        Proposal::Entry { time, .. } => by_trash_retention(time, evidence),
        Proposal::Eviction { is_held, shortage_bytes } => erase_or_retain(!is_held && shortage_bytes > 0),
        // A doubt about the clock ends by itself. Any other deletion may be the only way to free space.
        Proposal::FullDisk { cause, is_held } => {
            erase_or_retain(!is_held && cause != TrashCause::ClockInDoubt)
        }
        Proposal::Leftover { is_migrating: true } => trash(TrashCause::Obsolete, ""),
        Proposal::Leftover { is_migrating: false } => ERASE,
        Proposal::RemoteObjects { is_referenced } => erase_or_retain(!is_referenced),
    }
}

impl Proposal<'_> {
    /// Decides a removal that cannot wait, and that depends on neither the time nor the metadata.
    pub fn disposal(self) -> Disposal {
        decide(self, &Evidence::NONE).without_waiting()
    }

    /// Returns the permit for a removal that depends on neither the time nor the metadata, if it is granted.
    pub fn permit(self) -> Option<Permit> {
        decide(self, &Evidence::NONE).permit()
    }
}

impl Decision {
    /// Returns the permit, if the records are erased.
    pub fn permit(&self) -> Option<Permit> {
        match self {
            Self::Erase(permit) => Some(*permit),
            Self::Trash(_) | Self::Wait(_) => None,
        }
    }

    /// Returns the disposal, unless the records stay.
    pub fn disposal(self) -> Result<Disposal, WaitReason> {
        match self {
            Self::Erase(permit) => Ok(Disposal::Erase(permit)),
            Self::Trash(reason) => Ok(Disposal::Trash(reason)),
            Self::Wait(reason) => Err(reason),
        }
    }

    /// Returns the disposal of records that cannot stay. They wait in the trash instead.
    pub fn without_waiting(self) -> Disposal {
        self.disposal().unwrap_or_else(|wait| Disposal::Trash(unconfirmed(wait)))
    }
}

impl Disposal {
    /// Returns the reason, if the records go to the trash.
    pub fn reason(&self) -> Option<&Reason> {
        match self {
            Self::Erase(_) => None,
            Self::Trash(reason) => Some(reason),
        }
    }
}

impl fmt::Display for WaitReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Retained => "the records are still needed",
            Self::StaleMetadata => "the broker has not applied the current metadata",
            Self::NoController => "the broker reaches no controller",
        })
    }
}

fn by_retention(records: &Records, retention: &Retention, evidence: &Evidence) -> Decision {
    let bytes_after = records.bytes_after.saturating_sub(retention.uncounted_bytes);
    let records = &Records { bytes_after, ..*records };
    let is_too_large = retention.limits.bytes.is_some_and(|limit| bytes_after >= limit);
    match by_limits(records, retention, evidence) {
        decision if is_too_large || !records.times.is_undated => decision,
        Decision::Erase(_) => {
            let reason =
                Reason::new(TrashCause::Unconfirmed, "exceeded by the modification time of their file");
            Decision::Trash(reason.with_limits(retention.limits).with_flag(DetailFlag::FileTime))
        }
        Decision::Trash(reason) if reason.detail.flag.is_none() => {
            Decision::Trash(reason.with_flag(DetailFlag::FileTime))
        }
        decision => decision,
    }
}

fn by_limits(records: &Records, retention: &Retention, evidence: &Evidence) -> Decision {
    let (time, limits, settled) = (evidence.time, retention.limits, retention.settled());
    if !limits.remove(records, time.presumed) {
        return RETAIN;
    }
    if evidence.metadata == MetadataStatus::Stale {
        return Decision::Wait(WaitReason::StaleMetadata);
    }
    if let Some(lead) = retention.clock_wait
        && !limits.remove(records, records.by_own_clock(time.confirmed, lead, limits.age))
    {
        return RETAIN;
    }
    if let Some((earlier, reason)) = &retention.change
        && !earlier.remove(records, time.presumed)
    {
        if retention.file_wait.is_some_and(|it| !it.remove(records, time.presumed)) {
            return RETAIN;
        }
        if !limits.remove(records, time.confirmed) {
            return clock_in_doubt(retention);
        }
        // `doctor` does not report the result of a command, so that cause must hide no wrong timestamp.
        if !reason.cause.is_unrequested()
            && limits.age.is_some_and(|age| records.times.are_late(age))
            && records.times.are_unexplained_by(retention.changed_at)
        {
            return Decision::Trash(reason.clone().kept_by(*earlier).with_flag(lateness(&records.times)));
        }
        if retention.overdue.remove(records, time.confirmed) {
            let overdue =
                Reason::new(TrashCause::RetentionChanged, "the mirror's source kept them much longer");
            return Decision::Trash(overdue.with_limits(limits).with_flag(DetailFlag::Overdue));
        }
        return Decision::Trash(reason.clone().kept_by(*earlier));
    }
    let exceeded = |cause, text: &str| Decision::Trash(Reason::new(cause, text).with_limits(limits));
    let plausible = if is_planted!(ArrivalExpiryErased) { settled } else { settled.plausible_for(records) };
    // A clock that is ahead makes new records look both late and old.
    let is_arrival_in_doubt =
        records.times.arrived > Some(time.confirmed) && !settled.remove(records, time.confirmed);
    // Their producer agrees with the confirmed time, so that time expires them soon enough. In the trash, they would
    // escape compaction and `retention.bytes`.
    let is_far_ahead = limits.age.is_none_or(|age| is_older(time.confirmed, records.times.newest, age));
    if is_arrival_in_doubt && !is_far_ahead {
        return RETAIN;
    }
    if !plausible.remove(records, time.presumed) && !is_arrival_in_doubt && !records.were_current(time) {
        return expired_on_arrival(records, limits);
    }
    if !plausible.remove(records, time.confirmed) {
        return clock_in_doubt(retention);
    }
    if let Some(reason) =
        retention.protections.iter().find_map(|it| it.retention_reason(records, time.confirmed))
    {
        return Decision::Trash(reason.with_limits(limits));
    }
    if let Some(cause) = early_expiry(records, retention, &plausible, time.confirmed) {
        return exceeded(cause, "exceeded by the producers' timestamps, but not by LogAppendTime");
    }
    if evidence.metadata == MetadataStatus::Unconfirmed {
        return exceeded(TrashCause::Unconfirmed, "exceeded without a controller");
    }
    if retention.is_unconfirmed {
        return exceeded(TrashCause::Unconfirmed, "exceeded by a new config file without agreed settings");
    }
    ERASE
}

/// Returns the flag for records that [are late](RecordTimes::are_late).
fn lateness(times: &RecordTimes) -> DetailFlag {
    if times.are_in_seconds() { DetailFlag::Seconds } else { DetailFlag::Late }
}

fn expired_on_arrival(records: &Records, limits: RetentionLimits) -> Decision {
    let reason = Reason::new(TrashCause::ExpiredOnArrival, "exceeded on arrival").with_limits(limits);
    let without_stragglers =
        Records { times: RecordTimes { most_delayed: None, ..records.times }, ..*records };
    Decision::Trash(match lateness(&records.times) {
        // The flag lowers the rank in an eviction, so it marks only the segments in which just some records were late.
        DetailFlag::Late if limits.plausible_for(&without_stragglers) != limits => reason,
        flag => reason.with_flag(flag),
    })
}

fn by_compaction(change: Option<&Reason>, lag: Option<&CompactionLag>, now: Timestamp) -> Decision {
    let reason = match (change.cloned(), lag.and_then(|it| early_compaction(it, now))) {
        // The change must not hide the report of late records, and they must not lower its rank in an eviction.
        (Some(change), Some(Reason { detail: Detail { flag: Some(flag), .. }, .. }))
            if change.detail.flag.is_none() =>
        {
            Some(change.with_flag(flag).kept_by(RetentionLimits::default()))
        }
        (change, early) => change.or(early),
    };
    reason.map_or(ERASE, Decision::Trash)
}

/// Returns a reason if only the producers' timestamps put records beyond the lag, and those had used it up on arrival or
/// may be of the wrong type. The time of a file alone is no better.
fn early_compaction(rules: &CompactionLag, now: Timestamp) -> Option<Reason> {
    let CompactionLag { limit, is_type_in_doubt, ref segments } = *rules;
    let lag = limit.lag.filter(|_| !is_planted!(LagOnArrivalIgnored))?;
    let reason = |text| Reason::new(TrashCause::CompactionChanged, text);
    if let Some(late) = segments.iter().find(|it| it.are_compacted_early(lag, now, limit.age)) {
        return Some(reason("min.compaction.lag.ms exceeded on arrival").with_flag(lateness(late)));
    }
    if segments.iter().any(|it| it.is_undated) {
        let reason = reason("min.compaction.lag.ms exceeded by the modification time of their file");
        return Some(reason.with_flag(DetailFlag::FileTime));
    }
    (is_type_in_doubt && segments.iter().any(|it| it.arrived_within(lag, now, limit.age)))
        .then(|| reason("compacted by the producers' timestamps, but not by LogAppendTime"))
}

/// Returns the cause if `limits` remove `records` only because of timestamps that may be of the wrong type.
fn early_expiry(
    records: &Records,
    retention: &Retention,
    limits: &RetentionLimits,
    now: Timestamp,
) -> Option<TrashCause> {
    let (cause, age) = retention.early_expiry.zip(limits.age)?;
    let may_be_recent = match records.has_append_time {
        Some(true) => false,
        // Kafka and release 0.4 note no arrivals.
        Some(false) if retention.expects_append_time => true,
        Some(false) | None => records.times.arrived_within(age, now, age),
    };
    let is_early = may_be_recent
        && !RetentionLimits { age: None, ..*limits }.remove(records, now)
        && !is_planted!(ProducerTimestampsTrusted);
    // Otherwise their timestamps may have been current.
    is_early.then_some(if records.times.are_backdated(age) { cause } else { TrashCause::Unconfirmed })
}

/// An uploaded segment can return at any time, but a local one only until local retention removes its successor.
fn with_tiering(local: Decision, retention: &Retention, evidence: &Evidence) -> Decision {
    match local {
        Decision::Trash(_) if retention.uploads_promptly && !evidence.trash_retention.is_zero() => RETAIN,
        Decision::Erase(_) if retention.leaves_gap => Decision::Trash(retention.expiry_reason()),
        decision => decision,
    }
}

/// A remote segment is the only copy, and one broker decides on it.
fn by_remote_retention(records: &Records, retention: &Retention, evidence: &Evidence) -> Decision {
    match by_retention(records, retention, evidence) {
        Decision::Erase(_) | Decision::Trash(_) if is_planted!(RemoteSegmentsBypassTrash) => ERASE,
        Decision::Erase(_) => Decision::Trash(retention.expiry_reason()),
        decision => decision,
    }
}

/// A follower never waits: DeleteRecords needs its confirmation, and a fetch session sends each start offset only once.
fn by_follower(records: Records, rules: &FollowerRules<'_>, evidence: &Evidence) -> Decision {
    let FollowerRules { topic, retention, local, remote_copy, is_requested, may_precede_purges } = rules;
    if is_purged_routinely(topic) && *is_requested {
        return ERASE;
    }
    let exceeds_local = local.remove(&records.on_leader(local), evidence.time.presumed);
    let is_uploaded = exceeds_local && *remote_copy == RemoteCopy::Complete;
    let reason = match by_retention(&records.on_leader(&retention.limits), retention, evidence) {
        Decision::Erase(_) => return ERASE,
        // The command has removed them by any clock and any file.
        Decision::Trash(reason)
            if *is_requested
                && matches!(reason.cause, TrashCause::ClockInDoubt | TrashCause::NodeConfigChanged) =>
        {
            Reason::new(TrashCause::FollowedLeader, "").kept_by(retention.settled())
        }
        Decision::Trash(reason) => reason,
        Decision::Wait(WaitReason::Retained) if *remote_copy == RemoteCopy::Incomplete => {
            Reason::new(TrashCause::FollowedLeader, RemoteCopy::INCOMPLETE_DETAIL)
                .with_flag(DetailFlag::UploadIncomplete)
        }
        // Most likely a purge: Kafka and release 0.4 state none, and a new leader knows of no earlier one.
        Decision::Wait(WaitReason::Retained) if is_purged_routinely(topic) && !is_uploaded => {
            Reason::new(TrashCause::Unconfirmed, "the leader has not confirmed a DeleteRecords request")
        }
        Decision::Wait(WaitReason::Retained) if exceeds_local && *remote_copy == RemoteCopy::Unknown => {
            if *is_requested {
                Reason::new(TrashCause::FollowedLeader, "")
            } else {
                unconfirmed_upload()
            }
        }
        Decision::Wait(WaitReason::Retained) if exceeds_local => match evidence.metadata {
            MetadataStatus::Stale => unconfirmed(WaitReason::StaleMetadata),
            MetadataStatus::Current | MetadataStatus::Unconfirmed => return ERASE,
        },
        Decision::Wait(WaitReason::Retained) => {
            Reason::new(TrashCause::FollowedLeader, "").kept_by(retention.settled())
        }
        Decision::Wait(wait) => unconfirmed(wait),
    };
    let reason = if *is_requested { reason.with_flag(DetailFlag::Requested) } else { reason };
    Decision::Trash(Reason { may_precede_purges: *may_precede_purges, ..reason })
}

fn by_truncation(truncation: &Truncation) -> Decision {
    // A restarted leader may run on an old copy of its disk, and later leaders continue its log.
    let precedes = |epoch| truncation.epoch < epoch && !is_planted!(RestartedLeaderTrusted);
    let precedes_restart = precedes(truncation.restart_epoch);
    if truncation.start < truncation.high_watermark || truncation.is_overlooked || precedes_restart {
        return trash(TrashCause::Truncated, "the leader lacks these records");
    }
    if precedes(truncation.untracked_epoch) {
        // This cause is not reported, because the failover was most likely an ordinary one.
        return trash(TrashCause::Replaced, "the leader lacks these records, and may have restarted");
    }
    ERASE
}

fn by_trash_retention(time: Timestamp, evidence: &Evidence) -> Decision {
    let retention = evidence.trash_retention;
    if !retention.is_zero() && !is_older(time, evidence.time.confirmed, retention) {
        return RETAIN;
    }
    if evidence.metadata == MetadataStatus::Current {
        ERASE
    } else {
        Decision::Wait(WaitReason::NoController)
    }
}

/// Whether a client or a coordinator deletes the records of this topic all the time, which would flood the trash.
pub fn is_purged_routinely(topic: &str) -> bool {
    topic.ends_with(REPARTITION_SUFFIX) || topic == SHARE_GROUPS_TOPIC
}

fn erase_or_retain(erases: bool) -> Decision {
    if erases { ERASE } else { RETAIN }
}

fn erase_or_trash(erases: bool, reason: &Reason) -> Decision {
    if erases { ERASE } else { Decision::Trash(reason.clone()) }
}

fn trash(cause: TrashCause, detail: &str) -> Decision {
    Decision::Trash(Reason::new(cause, detail))
}

fn clock_in_doubt(retention: &Retention) -> Decision {
    let settled = retention.settled();
    // The entry waits for this age, so a topic that has just got its first limit needs one too.
    let limits = RetentionLimits { age: settled.age.or(retention.limits.age), ..settled };
    let text = "the broker's clock jumped or differs from the cluster's time";
    Decision::Trash(Reason::new(TrashCause::ClockInDoubt, text).kept_by(limits))
}

fn unconfirmed_upload() -> Reason {
    Reason::new(TrashCause::Unconfirmed, "their upload is not confirmed").with_flag(DetailFlag::UploadUnknown)
}

fn unconfirmed(wait: WaitReason) -> Reason {
    Reason::new(TrashCause::Unconfirmed, wait.to_string())
}
