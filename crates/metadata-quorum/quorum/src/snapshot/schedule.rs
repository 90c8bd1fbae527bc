//! Decides when a snapshot is due: after enough bytes, or after enough time with any new records.

use std::time::Duration;

use tokio::time::Instant;

use crate::options::QuorumTuning;

/// The snapshot trigger. It is checked after each entry, and when [`SnapshotSchedule::next_check`] completes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SnapshotSchedule {
    bytes: u64,
    interval: Option<Duration>,
    /// The time at which the last snapshot started, or was skipped for lack of new records.
    last: Instant,
}

impl SnapshotSchedule {
    pub(crate) fn new(tuning: &QuorumTuning) -> Self {
        Self {
            bytes: tuning.bytes_between_snapshots,
            interval: tuning.snapshot_interval,
            last: Instant::now(),
        }
    }

    /// Whether a snapshot is due, given the bytes applied since the last one.
    pub(crate) fn is_due(&mut self, bytes: u64) -> bool {
        let is_late = self.interval.is_some_and(|interval| self.last.elapsed() >= interval);
        let is_due = bytes >= self.bytes || (is_late && bytes > 0);
        if is_late || is_due {
            self.last = Instant::now();
        }
        is_due
    }

    /// Waits until the snapshot interval has elapsed.
    pub(crate) async fn next_check(self) {
        match self.interval {
            Some(interval) => tokio::time::sleep_until(self.last + interval).await,
            None => std::future::pending().await,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::SnapshotSchedule;
    use crate::options::QuorumTuning;

    #[tokio::test(start_paused = true)]
    async fn snapshot_is_due_by_size_or_by_time_with_new_records() {
        let interval = Duration::from_secs(60);
        let tuning = QuorumTuning {
            bytes_between_snapshots: 100,
            snapshot_interval: Some(interval),
            ..QuorumTuning::default()
        };
        let mut schedule = SnapshotSchedule::new(&tuning);
        assert_eq!((schedule.is_due(99), schedule.is_due(100)), (false, true));
        schedule.next_check().await;
        assert!(!schedule.is_due(0), "there are no new records");
        tokio::time::advance(interval / 2).await;
        assert!(!schedule.is_due(1));
        schedule.next_check().await;
        assert!(schedule.is_due(1));
        let mut size_only = SnapshotSchedule::new(&QuorumTuning { snapshot_interval: None, ..tuning });
        tokio::time::advance(interval * 1_000).await;
        assert!(!size_only.is_due(99));
    }
}
