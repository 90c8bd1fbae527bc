//! Tiered storage metrics.

use std::sync::PoisonError;
use std::time::Duration;

use locks::Mutex;
use metrics::Counter;
use model::Timestamp;
use tiering::{Manifest, UploadBacklog};

/// Counters since startup, and the totals of the last scan of all partitions.
#[derive(Debug, Default)]
pub struct RemoteMetrics {
    /// Bytes of records uploaded.
    pub uploaded_bytes: Counter,
    /// Segments uploaded.
    pub uploads: Counter,
    /// Bytes downloaded for consumers.
    pub downloaded_bytes: Counter,
    /// Download requests.
    pub downloads: Counter,
    /// Failed download requests.
    pub download_failures: Counter,
    /// Segments deleted.
    pub deletions: Counter,
    totals: Mutex<RemoteLogTotals>,
}

/// Totals over the partitions that this broker leads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RemoteLogTotals {
    /// The segments that are not uploaded yet.
    pub backlog: UploadBacklog,
    /// The number of remote segments.
    pub segments: u64,
    /// Their total size.
    pub bytes: u64,
}

impl RemoteLogTotals {
    /// Adds one partition.
    pub fn add(&mut self, backlog: UploadBacklog, manifest: Option<&Manifest>) {
        self.backlog = self.backlog.plus(backlog);
        self.segments += manifest.map_or(0, |manifest| manifest.segments().len() as u64);
        self.bytes += manifest.map_or(0, Manifest::bytes);
    }
}

/// A snapshot of the tiered storage metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RemoteInspection {
    /// Bytes of records uploaded.
    pub uploaded_bytes: u64,
    /// Segments uploaded.
    pub uploads: u64,
    /// Failed uploads, listings and deletions.
    pub failures: u64,
    /// Bytes downloaded for consumers.
    pub downloaded_bytes: u64,
    /// Download requests.
    pub downloads: u64,
    /// Failed download requests.
    pub download_failures: u64,
    /// Segments deleted.
    pub deletions: u64,
    /// Bytes in the cache.
    pub cached_bytes: u64,
    /// Partitions whose uploads are stalled.
    pub stalled: u64,
    /// Whether the last check of the location and the credentials failed.
    pub is_location_failing: bool,
    /// The totals of the last scan.
    pub totals: RemoteLogTotals,
    /// The age of the oldest segment that is not uploaded yet.
    pub upload_lag: Duration,
}

impl RemoteMetrics {
    /// Records the totals of a scan of all partitions.
    pub fn record_totals(&self, totals: RemoteLogTotals) {
        *self.totals.lock().unwrap_or_else(PoisonError::into_inner) = totals;
    }

    /// Returns a snapshot.
    pub fn inspect(&self, wall: Timestamp, cached_bytes: usize) -> RemoteInspection {
        let totals = *self.totals.lock().unwrap_or_else(PoisonError::into_inner);
        let upload_lag = totals.backlog.oldest.map_or(0, |oldest| wall.get().saturating_sub(oldest.get()));
        RemoteInspection {
            uploaded_bytes: self.uploaded_bytes.get(),
            uploads: self.uploads.get(),
            downloaded_bytes: self.downloaded_bytes.get(),
            downloads: self.downloads.get(),
            download_failures: self.download_failures.get(),
            deletions: self.deletions.get(),
            cached_bytes: cached_bytes as u64,
            totals,
            upload_lag: Duration::from_millis(u64::try_from(upload_lag).unwrap_or(0)),
            ..RemoteInspection::default()
        }
    }
}
