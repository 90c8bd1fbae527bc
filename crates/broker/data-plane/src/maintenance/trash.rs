//! Erases the trash entries that expired or were purged, and syncs new ones.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use log::trash::Entry;
use metadata::Image;
use model::{Millis, Timestamp, is_planted};
use removal::{Proposal, decide};

use crate::maintenance::expiry_hold::{self, ExpiryHold};
use crate::partitions::plane::PlaneState;
use crate::trash::SettingsHistory;

const INTERVAL: Duration = Duration::from_secs(1);
/// The logs that are synced between two checks for purges and for the shutdown.
const SYNCS_PER_ROUND: usize = 64;

/// Runs until the node stops.
pub async fn run(plane: Arc<PlaneState>) {
    let (mut delay, started) = (INTERVAL, plane.options.clock.now());
    // Old metadata may have a shorter retention, and lacks the restores that are about to use an entry.
    if !plane.wait_for_metadata(None).await {
        return;
    }
    let ignored =
        if is_planted!(MissedPurgeForgotten) { plane.trash.context.purge_stamp() } else { i64::MIN };
    let mut hold = ExpiryHold::new(plane.trash.context.is_migrating(), plane.options.clock.now());
    while plane.stop.run_until_cancelled(tokio::time::sleep(delay)).await.is_some() {
        let versioned = plane.progress.borrow().applied.clone();
        let trash = &plane.trash;
        trash.history.expire(
            trash.change_window(&plane.options),
            &versioned.image,
            plane.options.clock.agreed(),
        );
        let period = expiry_hold::period(&versioned, trash.retention());
        let may_expire = hold.allows_expiry(&versioned, plane.options.clock.now(), period);
        trash.set_hold(&plane.options, hold.remaining(plane.options.clock.now(), period));
        delay = INTERVAL;
        if trash.history.is_dirty() || trash.dirs.iter().any(|dir| dir.has(|_| true)) {
            let shared = plane.clone();
            let work = move || {
                stamp_startup_entries(&shared, started);
                note_reported_changes(&shared);
                sweep(&shared, &versioned.image, may_expire, ignored)
            };
            if plane.options.blocking.run(work).await {
                delay = Duration::ZERO;
            }
        }
    }
}

/// Writes the recent settings of the topics, if they changed. Blocks on the file system.
pub fn write_history(plane: &PlaneState) {
    if plane.trash.history.is_dirty() {
        let dirs = plane.dirs.all.iter().enumerate().filter(|(dir, _)| !plane.dirs.failed.contains(*dir));
        plane.trash.history.write(plane.dirs.disk.as_ref(), dirs.map(|(_, (path, _))| path));
    }
}

fn note_reported_changes(plane: &PlaneState) {
    for dir in &plane.trash.dirs {
        for entry in dir.entries(|it| SettingsHistory::blames_file(it.reason.cause, &it.reason.detail)) {
            let Some(topic) = entry.topic_id else { continue };
            plane.trash.history.note_entry(topic, entry.reason.cause, &entry.reason.detail);
        }
    }
}

fn stamp_startup_entries(plane: &PlaneState, started: Millis) {
    let (time, uptime) = (plane.options.clock.agreed(), plane.options.clock.now().since(started));
    if !time.is_known() {
        return;
    }
    let started_at = Timestamp::new(time.stamp.get() - uptime.as_millis() as i64);
    for dir in (0..plane.trash.dirs.len()).filter(|dir| !plane.dirs.failed.contains(*dir)) {
        plane.trash.dirs[dir].stamp_startup_entries(started_at);
    }
}

/// Returns whether more logs have to be synced. The purges up to the time `ignored` have no effect.
fn sweep(plane: &PlaneState, image: &Image, may_expire: bool, ignored: i64) -> bool {
    write_history(plane);
    plane.trash.note_postdated();
    let (mut evidence, mut has_more) = (plane.evidence(None), false);
    evidence.time = plane.options.clock.agreed_for(evidence.trash_retention);
    let permit = |entry: &Entry, last_purge| {
        let purge_stamp = entry.purge_stamp.max(ignored);
        let is_held = entry.is_held || (!may_expire && plane.trash.may_be_needed(entry));
        let time = plane.trash.retained_since(entry, evidence.time.confirmed);
        let is_unexpired = plane.trash.unexpired_for(entry).is_some();
        let proposal = Proposal::Entry { time, is_held, is_unexpired, purge_stamp, last_purge };
        decide(proposal, &evidence).permit()
    };
    let if_due = |entry: &Entry| {
        permit(entry, image.last_purge(entry.partition.topic.as_str(), entry.topic_id.unwrap_or_default()))
    };
    let is_suspended = |entry: &Entry| {
        let is_postponed =
            (!may_expire && plane.trash.may_be_needed(entry)) || plane.trash.unexpired_for(entry).is_some();
        is_postponed && if_due(entry).is_none()
    };
    for (dir, trash) in
        plane.trash.dirs.iter().enumerate().filter(|(dir, _)| !plane.dirs.failed.contains(*dir))
    {
        plane.hold_unrestored(trash);
        let mut due = trash.entries(|it| if_due(it).is_some());
        if !due.is_empty() {
            plane.remove_needed(&mut due);
        }
        if !due.is_empty() && trash.has(is_suspended) {
            // An ordinary entry may have the last segment of one whose expiry is suspended.
            let ranked = trash.ranked(&is_suspended);
            let needed: BTreeSet<_> =
                ranked.into_iter().filter(|(is_needed, _)| *is_needed).map(|(_, it)| it.path).collect();
            due.retain(|it| !needed.contains(&it.path));
        }
        let due: BTreeSet<_> = due.into_iter().map(|it| it.path).collect();
        let expired = trash.erase(|it| due.get(&it.path).and_then(|_| permit(it, None)));
        let purged = trash.erase(|it| due.get(&it.path).and_then(|_| if_due(it)));
        for (reason, erased) in [("expired", expired), ("purged", purged)] {
            if !erased.is_empty() {
                let (dir, bytes) =
                    (plane.dirs.all[dir].0.display(), erased.iter().map(|it| it.bytes).sum::<u64>());
                tracing::info!(%dir, entries = erased.len(), bytes, reason, "erased trash entries");
            }
        }
        has_more |= trash.sync_next(SYNCS_PER_ROUND);
    }
    has_more
}

#[cfg(test)]
mod tests {
    use log::trash::{Disposal, Reason};
    use model::{Offset, TrashCause};

    use super::*;
    use crate::tests::compacted::append_tombstones;
    use crate::tests::{Harness, TOPIC, disk, partition, run, topic};

    #[test]
    fn an_entry_with_the_records_of_an_earlier_one_does_not_expire_before_it() {
        run(async {
            let mut harness = Harness::open(&disk(), true).await;
            harness.apply_records(vec![topic(TOPIC, "t"), partition(TOPIC, 0, &[1, 2], 1)]).await;
            let plane = harness.data.plane.clone();
            let replica = plane.partitions().remove(0);
            append_tombstones(replica.write().log.as_mut().expect("it is online"));
            for (start, cause) in [(1, TrashCause::RecordsDeleted), (3, TrashCause::Unconfirmed)] {
                let (mut state, disposal) = (replica.write(), Disposal::Trash(Reason::new(cause, "")));
                let log = state.log.as_mut().expect("it is online");
                log.delete_segments_below(Offset::new(start), &disposal).expect("no fault");
            }
            plane.trash.context.update(Duration::ZERO, 0);
            let dir = replica.peek().dir;
            for (may_expire, remaining) in [(false, 2), (true, 0)] {
                sweep(&plane, &plane.options.published.get().image, may_expire, i64::MIN);
                assert_eq!(plane.trash.dirs[dir].entries(|_| true).len(), remaining);
            }
        });
    }
}
