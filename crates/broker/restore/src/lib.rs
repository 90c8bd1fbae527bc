//! Plans a restore from the trash entries of all brokers: which copy each partition starts from, and where it goes.
//!
//! A plan never guesses. It fails if the entries are ambiguous, or if it would serve less than an unreachable broker has.

mod damage;
mod records;
mod space;
#[cfg(test)]
mod tests;
mod tiered;
mod topic;
mod verification;

use std::collections::BTreeMap;

use metadata::Image;
use model::{ErrorCode, TopicId, TrashCause};
use private_rpc::diagnosis::{RestoredPartition, TrashEntry};

pub use records::{plan_copy, plan_records};
pub use space::{has_last_copies, replicated_bytes};
pub use topic::plan_topic;
pub use verification::{check_verified, is_covered, verification_query};

/// The number of items that a message names.
const NAMED_MAX: usize = 10;

/// The reason why there is no plan.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RestoreError {
    /// No deleted topic matches.
    #[error(
        "The trash has no deleted topic '{0}'. It may have expired or been purged, or it is already restored. `kastle trash list` shows what remains."
    )]
    NoTopic(String),
    /// The metadata has no deleted topic, but the brokers have its logs.
    #[error(
        "The metadata has no deleted topic '{0}', but the trash has logs with that name. `kastle trash restore {0}` returns their records in a new topic."
    )]
    OnlyLogs(String),
    /// No entry matches. The second text names any unreachable brokers.
    #[error("The trash has no matching records of topic '{0}'. `kastle trash list` shows what it has.{1}")]
    NoEntry(String, String),
    /// The best selected copy is damaged, and another one may have its lost records.
    #[error(
        "These partitions of '{0}' would return from a damaged copy: {1}. Start any stopped brokers, or restore another copy from `kastle trash list {0} --entries` with `kastle trash restore {0} --entry ID --as NEW`. Raise log.trash.retention.ms to keep them meanwhile. If you allow it (--allow-missing), the damaged copy is used."
    )]
    Damaged(String, String),
    /// The entries are those of a deleted topic.
    #[error(
        "Topic '{0}' was deleted. `kastle topics restore {0}` brings it back with its configs and committed offsets."
    )]
    WholeTopic(String),
    /// Several topics had the name.
    #[error(
        "The trash has several topics named '{0}'. Choose one by its ID (--topic-id): {1}. `kastle trash list {0}` shows their sizes and times."
    )]
    SeveralTopics(String, String),
    /// The entries cannot form one log.
    #[error("The trash has records of topic '{0}' with different causes. Choose one cause (--cause): {1}.")]
    SeveralCauses(String, String),
    /// The name of the new topic is in use.
    #[error("Topic '{0}' already exists. Choose another name (--as).")]
    Exists(String),
    /// No broker has a copy of some partitions.
    #[error(
        "No broker has a copy of these partitions of '{0}': {1}. If a log directory is offline, bring it back first. `kastle trash list` shows any records that were removed before the deletion. If you allow it (--allow-missing), they start without their local records."
    )]
    Missing(String, String),
    /// Retention would remove the records again.
    #[error(
        "Retention would remove the records of '{0}' again, because broker {1} still has the limit that removed them ({2}). Correct that setting first, or restore them into a new topic (--as)."
    )]
    StillInEffect(String, i32, String),
    /// The plan depends on manifests that cannot be read.
    #[error(
        "No broker has a complete local copy of these partitions of '{0}', and the remote storage does not respond: {1}. Try again when it does."
    )]
    RemoteUnreadable(String, String),
    /// The remote storage lacks records that no broker has, or cannot show that it has them.
    #[error(
        "The older records of these partitions of '{0}' were not found in the remote storage: {1}. Check that the storage is mounted and reachable, return any objects that were moved from the folder {2}, and try again. If you allow it (--allow-missing), the partitions start after the missing records, and the remaining segments are kept."
    )]
    RemoteMissing(String, String, String),
    /// A new topic would not get the outcome of a transaction.
    #[error(
        "Partition {1} of '{0}' has an open transaction with records in the trash. Try again after it has ended. `kastle transactions find-hanging` shows whether it hangs."
    )]
    OpenTransaction(String, i32),
    /// A transaction's marker may be among the records that a copy lacks.
    #[error(
        "These partitions of '{0}' have open transactions, and their best copy may lack its last records: {1}. If a log directory is offline, bring it back first. If you allow it (--allow-missing), a transaction whose outcome is unknown stays open until you commit or abort it."
    )]
    UnknownOutcome(String, String),
    /// A copy reads only local entries.
    #[error(
        "Some records of '{0}' are in the remote storage, and only a Kastle controller can restore those. Until then, select a local entry (--entry)."
    )]
    RemoteCopy(String),
    /// The brokers need another request to verify their entries.
    #[error(
        "The brokers have {0} bytes left to verify, including broker {1}. Repeat this within a minute to continue."
    )]
    Unverified(i64, i32),
    /// Records could expire during the rest of their verification.
    #[error(
        "Some records of '{0}' expire within two minutes, and are not verified yet. Keep them longer now (`kastle configs set --broker-defaults log.trash.retention.ms=...`), and try again. If you allow it (--allow-missing), they return from a copy that may be damaged."
    )]
    AboutToExpire(String),
    /// Some brokers could not apply the restore.
    #[error(
        "These brokers run an earlier release: {0}. Finish the upgrade first, or unregister a broker that will not return."
    )]
    Outdated(String),
}

impl RestoreError {
    /// Returns the error code for the client.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::NoTopic(_) | Self::OnlyLogs(_) | Self::NoEntry(..) => ErrorCode::UnknownTopicOrPartition,
            Self::WholeTopic(_) | Self::SeveralTopics(..) | Self::SeveralCauses(..) => {
                ErrorCode::InvalidRequest
            }
            Self::RemoteUnreadable(..) | Self::RemoteCopy(_) | Self::UnknownOutcome(..) => {
                ErrorCode::PolicyViolation
            }
            Self::Exists(_) => ErrorCode::TopicAlreadyExists,
            Self::AboutToExpire(_)
            | Self::Damaged(..)
            | Self::Missing(..)
            | Self::RemoteMissing(..)
            | Self::StillInEffect(..) => ErrorCode::PolicyViolation,
            Self::OpenTransaction(..) => ErrorCode::ConcurrentTransactions,
            Self::Unverified(..) => ErrorCode::OperationNotAttempted,
            Self::Outdated(_) => ErrorCode::UnsupportedVersion,
        }
    }
}

/// Returns `name` if no topic has it.
fn unused_name(image: &Image, name: &str) -> Result<String, RestoreError> {
    if image.topic(name).is_some() { Err(RestoreError::Exists(name.to_owned())) } else { Ok(name.to_owned()) }
}

fn check_upgraded(outdated: &[i32]) -> Result<(), RestoreError> {
    if outdated.is_empty() { Ok(()) } else { Err(RestoreError::Outdated(some_of(outdated))) }
}

/// Returns the plan for a partition that starts from `entry`.
fn from_entry(entry: &TrashEntry) -> RestoredPartition {
    RestoredPartition {
        partition: entry.partition,
        holders: vec![entry.broker_id],
        is_available: true,
        entry_id: entry.id.clone(),
        start_offset: entry.start_offset,
        remote_start_offset: -1,
        end_offset: entry.end_offset,
        leader_epoch: entry.leader_epoch,
        bytes: entry.bytes,
        ..RestoredPartition::default()
    }
}

fn advances_start(entry: &TrashEntry) -> bool {
    !entry.is_remote && TrashCause::from_name(&entry.cause).is_some_and(TrashCause::advances_start)
}

/// Whether `entry` has some of the offsets of the local `log`.
fn overlaps(log: &RestoredPartition, entry: &TrashEntry) -> bool {
    log.start_offset < entry.end_offset && entry.start_offset < log.end_offset
}

/// Whether `entry` is a local log of the deleted `topic`. A broker that missed an earlier restore has its predecessor's.
fn is_copy_of(image: &Image, topic: TopicId, entry: &TrashEntry) -> bool {
    image.last_successor(entry.topic_id) == topic
        && !entry.is_remote
        && entry.cause == TrashCause::TopicDeleted.name()
}

fn by_partition<'a>(entries: impl Iterator<Item = &'a TrashEntry>) -> BTreeMap<i32, Vec<&'a TrashEntry>> {
    let mut all: BTreeMap<i32, Vec<_>> = BTreeMap::new();
    entries.for_each(|entry| all.entry(entry.partition).or_default().push(entry));
    all
}

/// Returns the first restored offset, which may be in the remote storage.
fn first_offset(plan: &RestoredPartition) -> i64 {
    if plan.remote_start_offset < 0 { plan.start_offset } else { plan.remote_start_offset }
}

/// Lists the first few items.
fn some_of(items: &[impl ToString]) -> String {
    let named: Vec<String> = items.iter().take(NAMED_MAX).map(ToString::to_string).collect();
    match items.len().saturating_sub(NAMED_MAX) {
        0 => named.join(", "),
        rest => format!("{} and {rest} more", named.join(", ")),
    }
}
