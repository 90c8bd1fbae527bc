//! Randomized tests with a disk that can fill up at any time. Operations that do not fit fail, and the log
//! stays usable.

use super::*;
use crate::testing::erase;

/// The state of one randomized run.
struct Trial {
    disk: MemDisk,
    log: Log,
    rng: fastrand::Rng,
    epoch: i32,
    /// The number of operations that failed because the disk was full.
    rejected: u32,
}

impl Trial {
    fn new(seed: u64) -> Self {
        let disk = MemDisk::new();
        let log = new_log(&disk, 600);
        Self { disk, log, rng: fastrand::Rng::with_seed(seed), epoch: 0, rejected: 0 }
    }

    /// Runs one random operation with a random amount of free space.
    fn step(&mut self) {
        let free_bytes = [None, Some(0), Some(self.rng.u64(..400))][self.rng.usize(..3)];
        self.disk.set_capacity(free_bytes.map(|free_bytes| self.disk.used_bytes() + free_bytes));
        let (start, end) = (self.log.start_offset(), self.log.end_offset());
        let offset = Offset::new(self.rng.i64(start.get()..=end.get()));
        match self.rng.u32(..20) {
            0..12 => {
                let (count, epoch) = (self.rng.i64(1..6), self.epoch);
                match append(&mut self.log, count, epoch) {
                    Ok(()) => assert_eq!(self.log.end_offset(), end.plus(count)),
                    Err(error) => {
                        assert!(error.is_full(), "{error}");
                        assert_eq!(self.log.end_offset(), end, "a rejected batch is not in the log");
                        self.rejected += 1;
                    }
                }
            }
            12 => {
                self.epoch += 1;
                self.log.begin_epoch(LeaderEpoch::new(self.epoch));
            }
            13 => {
                let result = self.log.truncate_to(offset);
                self.expect_ok_or_full(result);
            }
            14 => {
                let result = self.log.advance_start_offset(offset, &erase());
                self.expect_ok_or_full(result);
            }
            15 => {
                let small = RetentionLimits { bytes: Some(1_500), age: None };
                let result = self.log.delete_old_segments(&small, Timestamp::new(0), end, &erase());
                self.expect_ok_or_full(result);
                self.log
                    .take_deleted_files()
                    .iter()
                    .for_each(|file| self.disk.remove_file(file.path()).expect("it exists"));
            }
            16..19 => {
                let result = self.log.flush();
                self.expect_ok_or_full(result);
            }
            _ => self.restart(),
        }
        assert!(!self.log.is_poisoned(), "a full disk does not poison the log");
        assert_complete(&mut self.log);
    }

    fn expect_ok_or_full<T>(&mut self, result: Result<T, LogError>) {
        if let Err(error) = result {
            assert!(error.is_full(), "{error}");
            self.rejected += 1;
        }
    }

    /// Restarts the log, sometimes with a clean shutdown if there is space for one.
    fn restart(&mut self) {
        let is_clean = self.rng.bool() && self.log.close().is_ok();
        let verifies_start = self.log.persist_start_offset().is_ok();
        let (start, end, recovery_point) =
            (self.log.start_offset(), self.log.end_offset(), self.log.recovery_point());
        self.log = reopen(
            &self.disk,
            600,
            RecoveryParams {
                clean_shutdown: is_clean,
                verifies_start,
                recovery_point,
                start_offset: start,
                ..RecoveryParams::default()
            },
        );
        assert_eq!((self.log.start_offset(), self.log.end_offset()), (start, end), "clean: {is_clean}");
    }

    /// Frees the disk, checks that the log works and is durable, and returns the number of failed operations.
    fn finish(mut self) -> u32 {
        self.disk.set_capacity(None);
        append(&mut self.log, 3, self.epoch).expect("enough disk space");
        self.log.flush().expect("enough disk space");
        let (start, end) = (self.log.start_offset(), self.log.end_offset());
        self.disk.crash(Crash::Power);
        let mut log = reopen(
            &self.disk,
            600,
            RecoveryParams {
                clean_shutdown: false,
                recovery_point: end,
                start_offset: start,
                ..RecoveryParams::default()
            },
        );
        assert_eq!((log.start_offset(), log.end_offset()), (start, end));
        assert_complete(&mut log);
        self.rejected
    }
}

/// Asserts that every record is present once. The first batch may start below the log start offset.
fn assert_complete(log: &mut Log) {
    let (start, end) = (log.start_offset().get(), log.end_offset().get());
    let mut values = read_all(log, start);
    values.retain(|value| *value >= start);
    assert_eq!(values, (start..end).collect::<Vec<_>>());
}

#[test]
fn log_recovers_when_disk_space_is_freed() {
    let mut rejected = 0;
    for seed in 0..300 {
        let mut trial = Trial::new(seed);
        (0..60).for_each(|_| trial.step());
        rejected += trial.finish();
    }
    assert!(rejected > 2_000, "only {rejected} operations hit a full disk");
}
