//! Verifies the trash entries that a restore may use.
//!
//! A request works for a limited time. If that is too short, the restore is repeated, and the next request continues.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::PoisonError;
use std::time::Duration;

use log::trash::Verification;
use model::is_planted;
use private_rpc::diagnosis::TrashQuery;

use crate::apply::restore::{entries_of, live_dir};
use crate::partitions::plane::PlaneState;
use crate::trash::VerificationKey;

/// Leaves most of the timeout of a listing for its other work.
const WORK_TIME: Duration = Duration::from_secs(5);
/// The time after a request in which the next one can continue its work.
const RESUME_TIME: Duration = Duration::from_secs(60);

/// Verifies the entries that `query` names. Returns the state of each, by its ID. Blocks on the file system.
pub(crate) fn run(plane: &PlaneState, query: &TrashQuery) -> BTreeMap<String, Verification> {
    if query.verified_ids.is_empty() || is_planted!(RestoreSkipsVerification) {
        return BTreeMap::new();
    }
    let (clock, ids) = (&plane.options.clock, BTreeSet::from_iter(&query.verified_ids));
    let (deadline, is_full) = (clock.now().after(WORK_TIME), query.verified_bytes == i64::MAX);
    let saved = || plane.trash.verifications.lock().unwrap_or_else(PoisonError::into_inner);
    saved().retain(|_, (expires_at, _)| *expires_at > clock.now());
    let (mut verifications, mut is_long) = (Vec::new(), false);
    for (_, trash) in plane.trash.dirs.iter().enumerate().filter(|(dir, _)| !plane.dirs.failed.contains(*dir))
    {
        for entry in trash.entries(|it| ids.contains(&it.id)) {
            let key = VerificationKey { entry_id: entry.id.clone(), is_full, is_dry_run: query.is_dry_run };
            let earlier = saved().get(&key).map(|(_, it)| it.clone());
            is_long |= earlier.is_some();
            let mut verification = earlier.unwrap_or_else(|| start(plane, entry, query.verified_bytes));
            while verification.remaining_bytes() > 0 {
                if clock.now() >= deadline || trash.verify_next(&mut verification).is_err() {
                    is_long = true;
                    break;
                }
            }
            verifications.push((key, verification));
        }
    }
    let states = verifications.iter().map(|(key, it)| (key.entry_id.clone(), it.clone())).collect();
    // Completed work is saved too, because another broker may need more requests.
    if is_long {
        let expires_at = clock.now().after(RESUME_TIME);
        saved().extend(verifications.into_iter().map(|(key, it)| (key, (expires_at, it))));
    }
    states
}

fn start(plane: &PlaneState, mut entry: log::trash::Entry, tail_bytes: i64) -> Verification {
    let (topic, index) = (entry.topic_id.unwrap_or_default(), entry.partition.partition);
    let entries = entries_of(plane, &[(entry.partition.topic.as_str(), topic)], index);
    let live = live_dir(plane, (topic, index), &mut entry, &entries).filter(|_| entry.precedes_log());
    Verification::new(entry, live, tail_bytes.unsigned_abs())
}
