//! Decides which segment to upload next, and where the remote log diverges from the local one.

use std::ops::Range;
use std::time::Duration;

use model::{Offset, Timestamp};
use removal::is_older;

use crate::manifest::{Manifest, RemoteEpochs, RemoteSegment};

/// An inactive segment of the leader's local log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InactiveSegment {
    /// The base offset.
    pub base: Offset,
    /// The base offset of the next segment.
    pub end: Offset,
    /// The size in bytes.
    pub bytes: u64,
    /// The largest record timestamp.
    pub max_timestamp: Timestamp,
}

/// The leader's local log.
#[derive(Clone, Copy, Debug)]
pub struct LocalLog<'a> {
    /// The local log start offset and the log end offset.
    pub range: (Offset, Offset),
    /// The leader epochs.
    pub epochs: &'a RemoteEpochs,
}

/// The conditions under which a segment is uploaded.
#[derive(Clone, Copy, Debug)]
pub struct UploadPolicy {
    /// The last stable offset. Only records below it are uploaded.
    pub last_stable: Offset,
    /// The wall-clock time.
    pub now: Timestamp,
    /// `remote.copy.lag.ms`: a segment older than this is due.
    pub age: Option<Duration>,
    /// `remote.copy.lag.bytes`: a segment followed by this many bytes is due.
    pub lag_bytes: Option<u64>,
    /// Size of the active segment.
    pub active_bytes: u64,
}

/// Retention limits of the whole log, remote and local.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RemoteRetention {
    /// `retention.ms`.
    pub age: Option<Duration>,
    /// `retention.bytes`.
    pub bytes: Option<u64>,
}

/// The segments that are not uploaded yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UploadBacklog {
    /// Inactive segments that are not fully uploaded.
    pub segments: u64,
    /// Their total size.
    pub bytes: u64,
    /// The largest timestamp of the oldest one.
    pub oldest: Option<Timestamp>,
}

impl UploadBacklog {
    /// Returns the sum of two backlogs.
    pub fn plus(self, other: Self) -> Self {
        let oldest = self.oldest.into_iter().chain(other.oldest).min();
        Self { segments: self.segments + other.segments, bytes: self.bytes + other.bytes, oldest }
    }
}

impl RemoteRetention {
    /// Whether a segment outside the log is retained. Only the time limit applies to it.
    pub fn retains(&self, segment: &RemoteSegment, now: Timestamp) -> bool {
        self.age.is_none_or(|age| !is_older(segment.max_timestamp, now, age))
    }
}

impl Manifest {
    /// Returns the next range to upload, if one is due: from the end of the remote log to the end of that
    /// local segment.
    pub fn next_upload(&self, closed: &[InactiveSegment], policy: &UploadPolicy) -> Option<Range<Offset>> {
        let pending = self.not_uploaded(closed);
        let next = pending.first().filter(|next| next.end <= policy.last_stable)?;
        let later_bytes: u64 = pending[1..].iter().map(|segment| segment.bytes).sum();
        let is_immediate = policy.age.is_some_and(|age| age.is_zero()) || policy.lag_bytes == Some(0);
        let is_due = is_immediate
            || policy.age.is_some_and(|age| is_older(next.max_timestamp, policy.now, age))
            || policy.lag_bytes.is_some_and(|bytes| later_bytes + policy.active_bytes >= bytes);
        let from = self.end().map_or(next.base, |end| end.max(next.base));
        is_due.then_some(from..next.end)
    }

    /// Returns the local segments that still have to be uploaded.
    pub fn backlog(&self, closed: &[InactiveSegment]) -> UploadBacklog {
        let pending = self.not_uploaded(closed);
        UploadBacklog {
            segments: pending.len() as u64,
            bytes: pending.iter().map(|segment| segment.bytes).sum(),
            oldest: pending.iter().map(|segment| segment.max_timestamp).min(),
        }
    }

    fn not_uploaded<'a>(&self, closed: &'a [InactiveSegment]) -> &'a [InactiveSegment] {
        let uploaded = closed.partition_point(|segment| self.end().is_some_and(|end| segment.end <= end));
        &closed[uploaded..]
    }

    /// Returns the offset from which the remote log diverges from the leader's log or extends past it, or
    /// `None` if they agree. This happens when an unclean election or a lost disk drops committed records.
    pub fn diverges_at(&self, local: &LocalLog<'_>) -> Option<Offset> {
        let (start, log_end) = local.range;
        // Records below the local start were deleted locally because they were uploaded.
        let end = self.end().filter(|&end| end > start)?;
        let mut remote_end = end;
        for &(epoch, epoch_start) in self.epochs.starts().iter().rev() {
            let local_epoch = local
                .epochs
                .end_offset_for(epoch, log_end)
                .filter(|&(local_leader_epoch, _)| local_leader_epoch == epoch);
            if let Some((_, local_end)) = local_epoch {
                let shared = remote_end.min(local_end);
                return (shared < end).then_some(shared);
            }
            remote_end = epoch_start;
        }
        // Local records below the first epoch have message format 0 or 1, or precede such messages. They cannot
        // be compared, and were written before any upload.
        let first_epoch_start = local.epochs.starts().first().map_or(start, |&(_, first)| first.max(start));
        (first_epoch_start < end).then_some(first_epoch_start)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use model::{LeaderEpoch, Offset, Timestamp};

    use super::{InactiveSegment, LocalLog, UploadPolicy};
    use crate::manifest::RemoteEpochs;
    use crate::manifest::tests::manifest;

    const IMMEDIATE: UploadPolicy = UploadPolicy {
        last_stable: Offset::new(1_000),
        now: Timestamp::new(1_000),
        age: Some(Duration::ZERO),
        lag_bytes: None,
        active_bytes: 5,
    };

    /// Parses segments given as `BASE..END@MAX_TIMESTAMP`, each of 100 bytes.
    fn closed(segments: &str) -> Vec<InactiveSegment> {
        let manifest = manifest(segments, &[]);
        let segments = manifest.segments().iter();
        segments
            .map(|it| InactiveSegment {
                base: it.base(),
                end: it.end,
                bytes: 100,
                max_timestamp: it.max_timestamp,
            })
            .collect()
    }

    fn check_upload(stored: &str, local: &str, policy: UploadPolicy, expected: Option<(i64, i64)>) {
        let next = manifest(stored, &[]).next_upload(&closed(local), &policy);
        let next = next.map(|range| (range.start.get(), range.end.get()));
        assert_eq!(next, expected, "remote '{stored}', local '{local}'");
    }

    #[test]
    fn the_oldest_missing_segment_is_uploaded_next() {
        check_upload("", "0..10 10..20", IMMEDIATE, Some((0, 10)));
        check_upload("0..10", "0..10 10..20", IMMEDIATE, Some((10, 20)));
        check_upload("0..10 10..20", "0..10 10..20", IMMEDIATE, None);
        check_upload("", "", IMMEDIATE, None);
    }

    #[test]
    fn only_the_rest_of_a_partly_uploaded_segment_is_uploaded() {
        check_upload("0..15", "0..10 10..20 20..30", IMMEDIATE, Some((15, 20)));
        check_upload("0..15", "40..50", IMMEDIATE, Some((40, 50)));
    }

    #[test]
    fn records_above_the_last_stable_offset_are_not_uploaded() {
        let policy = UploadPolicy { last_stable: Offset::new(19), ..IMMEDIATE };
        check_upload("0..10", "0..10 10..20 20..30", policy, None);
        check_upload(
            "0..10",
            "0..10 10..20",
            UploadPolicy { last_stable: Offset::new(20), ..IMMEDIATE },
            Some((10, 20)),
        );
    }

    #[test]
    fn an_upload_waits_for_the_copy_lag_in_time_or_bytes() {
        let later = UploadPolicy { age: Some(Duration::from_millis(100)), ..IMMEDIATE };
        check_upload("", "0..10@900 10..20@950", later, None);
        check_upload("", "0..10@899 10..20@950", later, Some((0, 10)));
        check_upload("", "0..10@950 10..20", UploadPolicy { lag_bytes: Some(105), ..later }, Some((0, 10)));
        check_upload("", "0..10@950 10..20", UploadPolicy { lag_bytes: Some(106), ..later }, None);
        check_upload("", "0..10@950", UploadPolicy { lag_bytes: Some(0), ..later }, Some((0, 10)));
        check_upload("", "0..10@0", UploadPolicy { age: None, ..IMMEDIATE }, None);
    }

    #[test]
    fn the_backlog_has_count_size_and_oldest_timestamp() {
        let backlog = manifest("0..10", &[]).backlog(&closed("0..10@1 10..20@7 20..30@5"));
        assert_eq!((backlog.segments, backlog.bytes, backlog.oldest), (2, 200, Some(Timestamp::new(5))));
        let both = backlog.plus(manifest("", &[]).backlog(&closed("0..10@3")));
        assert_eq!((both.segments, both.bytes, both.oldest), (3, 300, Some(Timestamp::new(3))));
    }

    /// Checks the divergence of a remote log with `remote_epochs` from a local log with `local_epochs` and
    /// offsets `range`.
    fn check_divergence(
        remote_epochs: &[(i32, i64)],
        local_epochs: &[(i32, i64)],
        range: (i64, i64),
        expected: Option<i64>,
    ) {
        let manifest = manifest("0..50 50..100", remote_epochs);
        let epochs = local_epochs.iter().map(|&(epoch, start)| (LeaderEpoch::new(epoch), Offset::new(start)));
        let epochs = RemoteEpochs::new(epochs);
        let local = LocalLog { range: (Offset::new(range.0), Offset::new(range.1)), epochs: &epochs };
        assert_eq!(manifest.diverges_at(&local), expected.map(Offset::new), "{local_epochs:?} in {range:?}");
    }

    #[test]
    fn the_log_of_a_leader_from_the_isr_does_not_diverge() {
        check_divergence(&[(0, 0), (3, 50)], &[(0, 0), (3, 50), (5, 120)], (0, 130), None);
        check_divergence(&[(0, 0), (3, 50)], &[(3, 80), (5, 120)], (80, 130), None);
        // The local log is entirely newer than the remote log, or empty.
        check_divergence(&[(0, 0), (3, 50)], &[(5, 100)], (100, 130), None);
        check_divergence(&[(0, 0), (3, 50)], &[], (100, 100), None);
    }

    #[test]
    fn records_without_an_epoch_do_not_diverge() {
        check_divergence(&[(0, 0)], &[(7, 100)], (0, 130), None);
        check_divergence(&[(0, 0)], &[(7, 80)], (0, 130), Some(80));
    }

    #[test]
    fn the_remote_log_diverges_where_the_leader_lacks_records() {
        check_divergence(&[(0, 0), (3, 50)], &[(0, 0), (3, 50), (6, 80)], (0, 90), Some(80));
        check_divergence(&[(0, 0), (3, 50), (4, 80)], &[(0, 0), (3, 50), (6, 80)], (0, 200), Some(80));
        check_divergence(&[(0, 0), (3, 50)], &[(0, 0), (3, 50)], (0, 70), Some(70));
        // The leader's disk was replaced, and its log restarted from 0.
        check_divergence(&[(0, 0), (3, 50)], &[(7, 0)], (0, 20), Some(0));
    }
}
