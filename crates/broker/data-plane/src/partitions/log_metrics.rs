//! Metrics of background log work: syncs and compaction.
//!
//! They are recorded after the work, without holding a partition lock.

use std::sync::PoisonError;
use std::time::Duration;

use locks::Mutex;
use log::cleaner::{CleanableRange, CleanerStats};
use metrics::{Counter, Histogram, HistogramSnapshot};
use tokio::time::Instant;

use crate::partitions::integrity_state::IntegrityInspection;
use crate::partitions::remote::RemoteInspection;
use crate::partitions::repair_status::RepairCounts;

/// The live metrics.
#[derive(Debug, Default)]
pub struct LogMetrics {
    /// The duration of syncs.
    pub syncs: Histogram,
    /// See [`RepairCounts::completed`].
    pub repairs: Counter,
    /// See [`RepairCounts::failed`].
    pub failed_repairs: Counter,
    /// See [`RepairCounts::bytes_copied`].
    pub repair_bytes: Counter,
    passes: Histogram,
    bytes_read: Counter,
    bytes_written: Counter,
    cleaner: Mutex<CleanerInspection>,
}

/// The compaction backlog at the cleaner's last scan.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct CleanerBacklog {
    /// Dirty bytes that are eligible for compaction.
    pub bytes: u64,
    /// The largest dirty ratio of any log.
    pub ratio_max: f64,
    /// The number of uncleanable logs.
    pub uncleanable: usize,
}

impl CleanerBacklog {
    /// Adds the backlog of one log.
    pub fn add(&mut self, cleanable: &CleanableRange) {
        self.bytes += cleanable.dirty_bytes;
        self.ratio_max = self.ratio_max.max(cleanable.dirty_ratio());
    }
}

/// The cleaner's last scan and last pass.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct CleanerInspection {
    /// The time of the last scan, or `None` before the first.
    pub scanned_at: Option<Instant>,
    /// The backlog at that scan.
    pub backlog: CleanerBacklog,
    /// The duration of the last pass over a log.
    pub last_pass: Duration,
    /// The fraction of bytes that the last pass retained.
    pub last_ratio: f64,
}

/// A snapshot of the metrics since startup.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LogMetricsInspection {
    /// The duration of log syncs.
    pub syncs: HistogramSnapshot,
    /// The repairs of damaged logs.
    pub repairs: RepairCounts,
    /// The damage and the verifications.
    pub integrity: IntegrityInspection,
    /// The duration of cleaner passes.
    pub passes: HistogramSnapshot,
    /// Bytes read by the cleaner.
    pub bytes_read: u64,
    /// Bytes retained by the cleaner.
    pub bytes_written: u64,
    /// The cleaner's current state.
    pub cleaner: CleanerInspection,
    /// The tiered storage metrics, if it is enabled.
    pub remote: Option<RemoteInspection>,
}

impl LogMetrics {
    /// Records a scan of all logs.
    pub fn record_scan(&self, backlog: CleanerBacklog) {
        let mut cleaner = self.cleaner.lock().unwrap_or_else(PoisonError::into_inner);
        (cleaner.scanned_at, cleaner.backlog) = (Some(Instant::now()), backlog);
    }

    /// Records a completed pass over one log.
    pub fn record_pass(&self, time: Duration, report: &CleanerStats) {
        self.passes.record(time);
        self.bytes_read.add(report.bytes_before);
        self.bytes_written.add(report.bytes_after);
        let mut cleaner = self.cleaner.lock().unwrap_or_else(PoisonError::into_inner);
        cleaner.last_pass = time;
        cleaner.last_ratio = report.bytes_after as f64 / report.bytes_before.max(1) as f64;
    }

    /// Returns a snapshot.
    pub fn inspect(&self) -> LogMetricsInspection {
        LogMetricsInspection {
            syncs: self.syncs.snapshot(),
            repairs: RepairCounts {
                completed: self.repairs.get(),
                failed: self.failed_repairs.get(),
                bytes_copied: self.repair_bytes.get(),
            },
            passes: self.passes.snapshot(),
            bytes_read: self.bytes_read.get(),
            bytes_written: self.bytes_written.get(),
            cleaner: *self.cleaner.lock().unwrap_or_else(PoisonError::into_inner),
            remote: None,
            integrity: IntegrityInspection::default(),
        }
    }
}
