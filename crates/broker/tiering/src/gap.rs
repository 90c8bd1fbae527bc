//! Detects records that are neither in the manifest nor in a new leader's local log.
//!
//! The local log starts above the end of the manifest if records were deleted before their upload, but also if the
//! manifest is missing or outdated. Only the first case may move the log start offset, and it needs positive evidence.

use model::{Offset, Timestamp};
use removal::is_older;

use crate::listing::Listing;
use crate::manifest::Manifest;
use crate::plan::RemoteRetention;

/// The state of a new leader's local log start.
#[derive(Clone, Copy, Debug, Default)]
pub struct LogStart {
    /// The local log start offset.
    pub local: Offset,
    /// Records below this offset are known to be deleted.
    pub deleted_below: Offset,
    /// A log start offset that this replica had before tiering was enabled.
    pub when_enabled: Offset,
    /// Whether this replica saw tiering being disabled before that, which gave up the remote records.
    pub was_disabled: bool,
    /// The size of the local log.
    pub local_bytes: u64,
    /// The timestamp of the first local record or, without one, of the active segment.
    pub first_timestamp: Option<Timestamp>,
    /// The timestamp of the batch before the local log. It may have been uploaded to another storage.
    /// A new replica lacks it, and uses `first_timestamp` as an upper bound.
    pub last_deleted_timestamp: Option<Timestamp>,
}

/// Records that the manifest does not account for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Gap {
    /// Segments were uploaded, or may have been.
    #[error("no manifest was found, and the local log starts at offset {to}")]
    NoManifest {
        /// The local log start offset.
        to: Offset,
    },
    /// The newest manifest found is outdated.
    #[error("the manifest ends at offset {from}, and the local log starts at offset {to}")]
    Outdated {
        /// The end of the manifest.
        from: Offset,
        /// The local log start offset.
        to: Offset,
    },
    /// A recovery found no segment for some records.
    #[error("no segment has the records from offset {from} up to offset {to}")]
    NoSegment {
        /// The first missing offset.
        from: Offset,
        /// The first offset of the records that can be recovered.
        to: Offset,
    },
}

impl Gap {
    /// The offset after the last missing record.
    pub fn end(self) -> Offset {
        let (Self::NoManifest { to } | Self::Outdated { to, .. } | Self::NoSegment { to, .. }) = self;
        to
    }
}

impl LogStart {
    /// Whether the segments before the local log show that `manifest` had a successor. A failed upload starts at its end.
    pub fn follows_lost_manifest(&self, manifest: &Manifest, listing: &Listing) -> bool {
        let end = manifest.end().unwrap_or(manifest.start());
        listing.unnamed(manifest).any(|id| end < id.base && id.base < self.local)
    }

    /// Checks that every record below the local log is in `manifest`, or was deleted on purpose.
    pub fn check(
        &self,
        manifest: Option<&Manifest>,
        listing: &Listing,
        retention: &RemoteRetention,
        now: Timestamp,
    ) -> Result<(), Gap> {
        let Some(manifest) = manifest else {
            // A manifest is written before the first segment, so any segment proves that there was one.
            let has_segments = listing.segments().iter().any(|id| id.base >= self.deleted_below);
            let is_new = !has_segments && self.local <= self.deleted_below.max(self.when_enabled);
            return if is_new { Ok(()) } else { Err(Gap::NoManifest { to: self.local }) };
        };
        let end = manifest.end().unwrap_or(manifest.start());
        if self.local <= end.max(self.deleted_below) {
            return Ok(());
        }
        let orphans: Vec<_> =
            listing.unnamed(manifest).filter(|id| (end..self.local).contains(&id.base)).collect();
        // Tiering is also enabled again after a quorum recovery has lost the config.
        let is_given_up = self.was_disabled || manifest.segments().is_empty();
        let was_not_tiered = self.local <= self.when_enabled && orphans.is_empty() && is_given_up;
        let is_over_size = retention.bytes.is_some_and(|bytes| self.local_bytes >= bytes);
        let is_expired = retention.age.is_some_and(|age| {
            let is_old = |time| is_older(time, now, age);
            let newest = manifest.segments().iter().map(|segment| segment.max_timestamp).max();
            // An orphan's records are older than its upload.
            newest.or(self.first_timestamp).is_some_and(is_old)
                && self.last_deleted_timestamp.or(self.first_timestamp).is_some_and(is_old)
                && orphans.iter().all(|id| is_old(id.upload_time()))
        });
        if was_not_tiered || is_over_size || is_expired {
            return Ok(());
        }
        Err(Gap::Outdated { from: end, to: self.local })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use model::{Offset, Timestamp};

    use super::LogStart;
    use crate::listing::tests::listing;
    use crate::manifest::tests::manifest;
    use crate::plan::RemoteRetention;

    const UNLIMITED: RemoteRetention = RemoteRetention { age: None, bytes: None };

    fn log_start(local: i64) -> LogStart {
        LogStart { local: Offset::new(local), local_bytes: 500, ..LogStart::default() }
    }

    /// Whether a leader may continue at time 1,000.
    fn continues(start: LogStart, segments: Option<&str>, names: &str, retention: RemoteRetention) -> bool {
        let manifest = segments.map(|segments| manifest(segments, &[]));
        start.check(manifest.as_ref(), &listing(names), &retention, Timestamp::new(1_000)).is_ok()
    }

    #[test]
    fn without_a_manifest_only_a_log_that_was_never_uploaded_is_tiered() {
        assert!(continues(log_start(0), None, "", UNLIMITED));
        assert!(!continues(log_start(0), None, "0-1-7.segment", UNLIMITED));
        assert!(!continues(
            log_start(30),
            None,
            "",
            RemoteRetention { age: Some(Duration::ZERO), bytes: Some(0) }
        ));
        let enabled = LogStart { when_enabled: Offset::new(30), ..log_start(30) };
        assert!(continues(enabled, None, "", UNLIMITED));
        assert!(!continues(enabled, None, "0-1-7.segment", UNLIMITED));
        let deleted = LogStart { deleted_below: Offset::new(30), ..log_start(30) };
        assert!(continues(deleted, None, "0-1-7.segment", UNLIMITED));
    }

    #[test]
    fn a_manifest_that_ends_below_the_local_log_is_outdated() {
        assert!(continues(log_start(10), Some("0..10"), "", UNLIMITED));
        assert!(!continues(log_start(11), Some("0..10"), "", UNLIMITED));
        assert!(!continues(log_start(11), Some(""), "", UNLIMITED));
        assert!(continues(
            LogStart { deleted_below: Offset::new(11), ..log_start(11) },
            Some("0..10"),
            "",
            UNLIMITED
        ));
    }

    #[test]
    fn enabling_tiering_gives_up_remote_records_only_after_it_was_disabled() {
        let enabled = LogStart { when_enabled: Offset::new(30), ..log_start(30) };
        assert!(continues(enabled, Some(""), "", UNLIMITED));
        assert!(!continues(enabled, Some("0..10"), "", UNLIMITED));
        assert!(continues(LogStart { was_disabled: true, ..enabled }, Some("0..10"), "", UNLIMITED));
    }

    #[test]
    fn retention_by_size_explains_a_gap_only_if_the_local_log_alone_reaches_the_limit() {
        let retention = |bytes| RemoteRetention { age: None, bytes: Some(bytes) };
        assert!(continues(log_start(30), Some("0..10"), "", retention(500)));
        assert!(!continues(log_start(30), Some("0..10"), "", retention(501)));
    }

    #[test]
    fn retention_by_age_explains_a_gap_only_if_everything_before_the_local_log_has_expired() {
        let retention = RemoteRetention { age: Some(Duration::from_millis(100)), bytes: None };
        let start = LogStart { last_deleted_timestamp: Some(Timestamp::new(850)), ..log_start(30) };
        assert!(continues(start, Some("0..10@800"), "10-1-850.segment", retention));
        assert!(!continues(start, Some("0..10@800"), "10-1-950.segment", retention));
        assert!(!continues(start, Some("0..10@950"), "", retention));
        assert!(!continues(start, Some(""), "", retention));
        let (old, new) = (Some(Timestamp::new(850)), Some(Timestamp::new(950)));
        for (last_deleted_timestamp, first_timestamp, expected) in
            [(old, new, true), (new, old, false), (None, old, true), (None, new, false), (None, None, false)]
        {
            let start = LogStart { first_timestamp, last_deleted_timestamp, ..start };
            assert_eq!(continues(start, Some("0..10@800"), "", retention), expected, "{start:?}");
        }
        assert!(continues(
            LogStart { first_timestamp: Some(Timestamp::new(800)), ..log_start(30) },
            Some(""),
            "",
            retention
        ));
    }
}
