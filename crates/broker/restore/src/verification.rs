//! Selects the entries whose batches the brokers verify before a plan is final.

use std::collections::{BTreeMap, BTreeSet};

use metadata::Image;
use model::{Timestamp, TrashCause};
use private_rpc::diagnosis::{RestorePlan, TrashEntry, TrashListing, TrashQuery};

use crate::{RestoreError, advances_start, is_copy_of, overlaps};

/// The bytes of older segments that all brokers verify together, if each replica gets its own copy back.
const TAIL_BYTES: i64 = 3 << 30;
/// Above the time of a request that plans and commits a restore.
const EXPIRY_MARGIN_MS: i64 = 120_000;

/// Returns the query for a listing that verifies the entries of `plan`, and their copies on the other brokers.
///
/// A new topic is replicated from one copy, so all of it is verified. Otherwise the older segments return unchanged on
/// each replica, and a large topic must not stay offline until they are read.
pub fn verification_query(image: &Image, listing: &TrashListing, plan: &RestorePlan) -> TrashQuery {
    let planned = BTreeMap::from_iter(plan.partitions.iter().map(|it| (it.partition, it)));
    let by_id = BTreeMap::from_iter(listing.entries.iter().map(|it| (&it.id, it)));
    let is_candidate = |entry: &&TrashEntry| {
        if plan.is_deleted_topic {
            return is_copy_of(image, plan.topic_id, entry);
        }
        let Some(log) = planned.get(&entry.partition) else { return false };
        let is_same_kind = match by_id.get(&log.entry_id).filter(|it| !advances_start(it)) {
            Some(chosen) => entry.cause == chosen.cause,
            None => advances_start(entry),
        };
        entry.topic_id == plan.topic_id && is_same_kind && overlaps(log, entry)
    };
    let local = listing.entries.iter().filter(|it| !it.is_remote);
    let verified_ids = Vec::from_iter(local.filter(is_candidate).map(|it| it.id.clone()));
    let verified_bytes = match plan.is_deleted_topic || plan.is_in_place {
        true => TAIL_BYTES / i64::try_from(verified_ids.len().max(1)).unwrap_or(i64::MAX),
        false => i64::MAX,
    };
    TrashQuery { topic: plan.topic.clone(), verified_ids, verified_bytes, ..TrashQuery::default() }
}

/// Whether the `completed` verification has read all that the `needed` one would. The result of a verification can change
/// the plan, and so can a broker that missed the first listing.
pub fn is_covered(needed: &TrashQuery, completed: &TrashQuery) -> bool {
    let is_enough = completed.verified_bytes == i64::MAX || needed.verified_bytes < i64::MAX;
    let ids = BTreeSet::from_iter(&completed.verified_ids);
    needed.verified_ids.iter().all(|id| is_enough && ids.contains(id))
}

/// Fails if `listing` has not completed the `verification`. If the records could expire before another request does, the
/// user has to keep them longer, or to accept a warning.
pub fn check_verified(
    listing: &TrashListing,
    verification: &TrashQuery,
    now: Timestamp,
) -> Result<Option<String>, RestoreError> {
    let Some(first) = listing.entries.iter().find(|it| it.unverified_bytes > 0) else { return Ok(None) };
    let ids = BTreeSet::from_iter(&verification.verified_ids);
    let mut needed = listing
        .entries
        .iter()
        .filter(|it| (it.is_remote && it.cause != TrashCause::Expired.name()) || ids.contains(&it.id));
    if needed.any(|it| (0..now.get() + EXPIRY_MARGIN_MS).contains(&it.expires_at)) {
        if !verification.allows_missing {
            return Err(RestoreError::AboutToExpire(verification.topic.clone()));
        }
        return Ok(Some(
            "The copies were only partly verified, because some were about to expire.".to_owned(),
        ));
    }
    let bytes = listing.entries.iter().map(|it| it.unverified_bytes).sum();
    Err(RestoreError::Unverified(bytes, first.broker_id))
}
