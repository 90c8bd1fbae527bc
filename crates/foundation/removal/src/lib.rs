//! The decision on every removal of records, local or remote: erase them, move them to the trash, or wait.
//!
//! A caller describes the removal in a [`Proposal`], and its knowledge of the cluster in [`Evidence`]. The logs, the
//! trash and the remote storage erase records only for a [`Permit`].
//!
//! Invariant: only [`decide`] constructs a permit.

mod age;
mod arrivals;
mod decision;
mod detail;
mod eviction;
mod proposal;
mod retention;
#[cfg(test)]
mod tests;
mod times;

pub use age::{PLAUSIBLE_RETENTION_MIN, is_older, time_until_age};
pub use arrivals::{Appended, Arrival, ArrivalLimit, Arrivals};
pub use decision::{Decision, Disposal, Permit, WaitReason, decide, is_purged_routinely};
pub use detail::{Detail, DetailFlag};
pub use eviction::{EvictionEvidence, EvictionRank, TrashedRecords};
pub use proposal::{
    CompactionLag, Evidence, FollowerRules, Proposal, Protection, Reason, RemoteCopy, Retention, Truncation,
};
pub use retention::{Records, RetentionLimits};
pub use times::RecordTimes;
