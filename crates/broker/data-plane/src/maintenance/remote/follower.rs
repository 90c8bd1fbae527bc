//! A follower's check of the records that its leader has uploaded and deleted locally.
//!
//! The leader may have uploaded to another location, or from a log that lacks records. So the follower reads the listing
//! and the manifest from its own location. Replicas have the same batches, so a remote segment that is smaller than the
//! same offsets of the log lacks records. Another history can have the same sizes and epochs, so the follower also compares
//! the last batch that it deletes. It downloads the records that the leader has not just verified, as after a restart.
//!
//! Invariant: the log start offset advances whatever the result is. Records without a complete copy go to the trash.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use log::checkpoint::LOG_START;
use log::{Log, LogError};
use model::{LeaderEpoch, Offset};
use removal::RemoteCopy;
use replica::ReplicaRole;
use tiering::RemoteSegment;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use crate::partitions::checkpoint;
use crate::partitions::partition::{Partition, PartitionState};
use crate::partitions::plane::PlaneState;
use crate::partitions::remote::{FollowerCheck, PartitionObjects, RemoteLogManager, is_lost};

/// The time limit of one check, for which DeleteRecords may have to wait.
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);
/// The leader may replace a manifest between the listing and its download.
const RETRIES_MAX: usize = 3;
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// The log start offset of the newest manifest, and those of its segments that are not known to be missing or damaged.
#[derive(Default)]
struct StoredLog {
    start: Offset,
    segments: Vec<RemoteSegment>,
    /// The end of the segments whose downloads have a result.
    checked_end: Offset,
    /// The batch with the last record that the follower deletes, or empty.
    last_batch: Bytes,
}

/// Advances the log start offset to that of the leader, if this replica still follows it.
pub async fn release_uploaded(
    plane: &Arc<PlaneState>,
    remote_logs: &RemoteLogManager,
    partition: &Arc<Partition>,
    check: FollowerCheck,
) {
    let FollowerCheck { epoch, end, verified_start } = check;
    let Some(start) = start_if_due(&partition.peek(), epoch, end) else { return };
    let (objects, mut stored) =
        (partition.remote_objects(remote_logs), StoredLog { start: end, ..StoredLog::default() });
    let checking = async {
        stored = read_with_retries(&objects, end).await?;
        stored.read_last_batch(&objects, end).await?;
        stored.validate(&objects, start..verified_start, &remote_logs.verify_requests).await
    };
    match timeout(CHECK_TIMEOUT, checking).await.unwrap_or_else(|late| Err(late.into())) {
        Ok(()) => stored.checked_end = end,
        Err(error) => {
            tracing::warn!(partition = %partition.name, %error, "cannot check the remote copy; the local one goes to the trash");
        }
    }
    let (shared, owner) = (plane.clone(), partition.clone());
    if plane.options.blocking.run(move || advance_start(&shared, &owner, epoch, end, &stored)).await {
        checkpoint::rewrite_invalid(plane, LOG_START).await;
    }
}

/// Returns the log start offset, if it must still advance to `end`.
fn start_if_due(state: &PartitionState, epoch: LeaderEpoch, end: Offset) -> Option<Offset> {
    let log = state.log.as_ref().filter(|log| log.start_offset() < end && end <= log.end_offset())?;
    matches!(state.replica.role(), ReplicaRole::Follower(follower) if follower.epoch() == epoch)
        .then(|| log.start_offset())
}

async fn read_with_retries(objects: &PartitionObjects, end: Offset) -> io::Result<StoredLog> {
    for _ in 0..RETRIES_MAX {
        if let Ok(stored) = read(objects).await
            && stored.segments.last().map_or(stored.start, |it| it.end) >= end
        {
            return Ok(stored);
        }
        sleep(RETRY_INTERVAL).await;
    }
    read(objects).await
}

async fn read(objects: &PartitionObjects) -> io::Result<StoredLog> {
    let listing = objects.complete_listing().await?;
    let Some(newest) = listing.newest() else { return Ok(StoredLog::default()) };
    let manifest = objects.manifest(newest).await?;
    let mut segments = manifest.segments().to_vec();
    segments.retain(|it| listing.segments().contains(&it.id));
    Ok(StoredLog { start: manifest.start(), segments, ..StoredLog::default() })
}

/// Returns whether the new log start offset needs a checkpoint. Blocks on the file system.
fn advance_start(
    plane: &PlaneState,
    partition: &Partition,
    epoch: LeaderEpoch,
    end: Offset,
    stored: &StoredLog,
) -> bool {
    let mut state = partition.write();
    if start_if_due(&state, epoch, end).is_none() {
        return false;
    }
    let (settings, committed) = (state.settings.clone(), state.replica.high_watermark());
    let Some(log) = &mut state.log else { return false };
    let offsets = log.start_offset()..end;
    let last = end.plus(-1);
    let batch = log.read(last, 0, end, true).ok().flatten().and_then(|it| it.read().ok()).unwrap_or_default();
    let parts = match tiering::first_difference(&stored.last_batch, &batch, last..end) {
        Some(_) => vec![(end, RemoteCopy::Incomplete)],
        None => stored.compare(offsets, |offset| log.bytes_below(offset)),
    };
    log.record_last_deleted_batch(end);
    let followed = parts
        .into_iter()
        .try_for_each(|(start, copy)| plane.follow_start(partition, (&mut *log, &settings), start, copy));
    if let Err(error) = followed {
        tracing::error!(partition = %partition.name, %error, "cannot delete the local copy of uploaded records");
        state.fail_if_poisoned();
    }
    state.update_follower_high_watermark(Some(committed));
    plane.schedule_deletes(&mut state);
    state.log.as_ref().is_some_and(Log::starts_within_segment)
}

impl StoredLog {
    /// Downloads the batch with the record before `end`.
    async fn read_last_batch(&mut self, objects: &PartitionObjects, end: Offset) -> io::Result<()> {
        let Some(segment) = self.overlapping(&(end.plus(-1)..end)).pop() else { return Ok(()) };
        let result = objects.batch_at(&segment, end.plus(-1)).await.map(|it| self.last_batch = it);
        self.remove_if_damaged(&segment, result)
    }

    /// Downloads `offsets`, and removes the segments that are damaged there.
    async fn validate(
        &mut self,
        objects: &PartitionObjects,
        offsets: Range<Offset>,
        permits: &Semaphore,
    ) -> io::Result<()> {
        for segment in self.overlapping(&offsets) {
            let result = objects.validate(&segment, &offsets, permits).await;
            self.remove_if_damaged(&segment, result)?;
            self.checked_end = segment.end;
        }
        Ok(())
    }

    fn overlapping(&self, offsets: &Range<Offset>) -> Vec<RemoteSegment> {
        let overlaps = |it: &RemoteSegment| it.base().max(offsets.start) < it.end.min(offsets.end);
        self.segments.iter().copied().filter(overlaps).collect()
    }

    /// Handles the result of a download from `segment`. Retention may have erased it since the listing, so only damage counts.
    fn remove_if_damaged(&mut self, segment: &RemoteSegment, result: io::Result<()>) -> io::Result<()> {
        match result {
            Err(error) if is_lost(&error) && error.kind() != io::ErrorKind::NotFound => {
                tracing::error!(%error, "a remote segment is damaged; this follower's copy goes to the trash");
                self.segments.retain(|it| it != segment);
                Ok(())
            }
            result => result,
        }
    }

    /// Splits `offsets` of a log by the state of their copy, and returns the end of each part.
    fn compare(
        &self,
        offsets: Range<Offset>,
        mut bytes_below: impl FnMut(Offset) -> Result<u64, LogError>,
    ) -> Vec<(Offset, RemoteCopy)> {
        let mut from = self.start.clamp(offsets.start, offsets.end);
        let mut parts = vec![(from, RemoteCopy::Unknown)];
        // No bytes are stored between the segments, or after the last one.
        let sizes = self.segments.iter().flat_map(|it| [(it.base(), 0), (it.end, u64::from(it.bytes))]);
        for (end, stored_bytes) in sizes.chain([(offsets.end, 0)]) {
            let end = end.min(offsets.end);
            if end <= from {
                continue;
            }
            let copy = match (bytes_below(from), bytes_below(end)) {
                (Ok(before), Ok(after)) if after > before + stored_bytes => RemoteCopy::Incomplete,
                (Ok(_), Ok(_)) if end <= self.checked_end => RemoteCopy::Complete,
                _ => RemoteCopy::Unknown,
            };
            match parts.last_mut() {
                Some(last) if last.1 == copy => last.0 = end,
                _ => parts.push((end, copy)),
            }
            from = end;
        }
        parts.retain(|(end, _)| *end > offsets.start);
        parts
    }
}

#[cfg(test)]
mod tests {
    use model::Timestamp;
    use tiering::names::SegmentId;

    use super::*;

    /// The log has one byte for each offset from 0 to 20, and then a gap up to 30.
    #[track_caller]
    fn check(start: i64, segments: &[(i64, i64, u32)], expected: &str) {
        let segments = segments.iter().map(|&(base, end, bytes)| RemoteSegment {
            id: SegmentId { base: Offset::new(base), epoch: LeaderEpoch::new(0), attempt: 0 },
            end: Offset::new(end),
            bytes,
            index_bytes: 0,
            max_timestamp: Timestamp::new(0),
        });
        let stored = StoredLog {
            start: Offset::new(start),
            segments: segments.collect(),
            checked_end: Offset::new(30),
            last_batch: Bytes::new(),
        };
        let parts = stored.compare(Offset::ZERO..Offset::new(30), |end| Ok(end.get().unsigned_abs().min(20)));
        let parts: Vec<String> = parts.iter().map(|(end, copy)| format!("{copy:?} {end}")).collect();
        assert_eq!(parts.join(", "), expected);
    }

    #[test]
    fn a_copy_is_complete_only_with_all_local_bytes() {
        check(0, &[(0, 10, 10), (10, 40, 20)], "Complete 30");
        check(0, &[(0, 20, 20)], "Complete 30");
        check(0, &[(0, 10, 9), (10, 30, 10)], "Incomplete 10, Complete 30");
        check(0, &[(0, 5, 5), (10, 30, 10)], "Complete 5, Incomplete 10, Complete 30");
        check(0, &[], "Incomplete 30");
        check(10, &[(10, 30, 10)], "Unknown 10, Complete 30");
        check(40, &[], "Unknown 30");
    }
}
