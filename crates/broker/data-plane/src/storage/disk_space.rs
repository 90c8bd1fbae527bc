//! Tracks the free space of each log directory, and enforces its reserve (`log.dir.reserve.bytes`).
//!
//! ```text
//!   0          half the reserve        the reserve
//!   |  critical       |      low            |   enough ...  bytes free
//!     internal topics,  replication too       producers too
//!     metadata, cleanup
//! ```
//!
//! Free space is measured once a second, and appends in between are subtracted, so a burst cannot exhaust the
//! reserve. A rejected producer loses nothing, because it retries. A paused follower leaves the ISR like any
//! slow one, and catches up when there is space. Operations that free space are never rejected.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU8, AtomicU64, Ordering};
use std::time::Duration;

use config::uniform::TRASH_FREE_MAX;
use disk::Disk;
use model::NodeId;

use crate::reserve::reserve_bytes;
use crate::storage::pending_space::{SpaceSample, usable_bytes};

/// Interval between measurements, and the backoff of a paused follower.
pub const INTERVAL: Duration = Duration::from_secs(1);
/// The default of `log.trash.min.free.bytes` is the disk size divided by this, up to a limit.
const TRASH_FREE_DIVISOR: i64 = 10;
/// Until the first metadata is applied, the threshold is unknown, and a quarter of the reserve is used.
const BEFORE_METADATA: i64 = i64::MIN;
/// With this much free space, a node can still append to its metadata log.
const ESSENTIAL_BYTES_MAX: i64 = 256 << 10;
/// The value of `cordoned.log.dirs` that stands for all directories.
const ALL_DIRS: &str = "*";
/// Hysteresis: a level is left when free space exceeds its threshold by the reserve divided by this.
const HYSTERESIS_DIVISOR: i64 = 8;

/// The free space level, which determines the writes that are allowed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum SpaceLevel {
    /// All writes are allowed.
    Enough,
    /// Producers are rejected. Replication and internal writes continue.
    Low,
    /// Only internal topics and metadata are written.
    Critical,
}

/// The error for a producer when free space is below the reserve.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "The disk of this partition's log directory is nearly full: {free} bytes are free, {reserve} are \
     reserved (log.dir.reserve.bytes). Writes resume when there is enough free space."
)]
pub struct LowDiskSpace {
    free: i64,
    reserve: i64,
}

/// The free space of all log directories, in the order of `log.dirs`.
pub struct DiskSpace {
    node: NodeId,
    dirs: Vec<DirSpace>,
    /// The configured reserve, or -1 for the default.
    reserve: AtomicI64,
    /// `log.trash.min.free.bytes`, or -1 for the default. It is [`BEFORE_METADATA`] at first.
    trash_min_free: AtomicI64,
    /// Upper limit of the reserve for which trash entries are erased, so that one broker's file cannot empty its trash.
    /// It is the default until the first metadata is applied.
    majority_reserve: AtomicI64,
}

struct DirSpace {
    path: PathBuf,
    /// The bytes appended since the startup. An append updates nothing else.
    appended: AtomicI64,
    /// The value of `appended` at which the disk is full, by the last measurement.
    appended_max: AtomicI64,
    /// The value of `appended` at the last [`DiskSpace::sample`].
    sampled: AtomicI64,
    /// The space of deleted files that the file system has not freed yet.
    pending: AtomicU64,
    total: AtomicI64,
    level: AtomicU8,
    is_short: AtomicBool,
    cordoned: AtomicBool,
}

impl DiskSpace {
    /// Creates the tracker. Directories are assumed to have space until they are measured.
    pub fn new(node: NodeId, dirs: impl Iterator<Item = PathBuf>, reserve: i64) -> Self {
        let space = |path| DirSpace {
            path,
            appended: AtomicI64::new(0),
            appended_max: AtomicI64::new(i64::MAX),
            sampled: AtomicI64::new(0),
            pending: AtomicU64::new(0),
            total: AtomicI64::new(i64::MAX),
            level: AtomicU8::new(SpaceLevel::Enough as u8),
            is_short: AtomicBool::new(false),
            cordoned: AtomicBool::new(false),
        };
        Self {
            node,
            dirs: dirs.map(space).collect(),
            reserve: AtomicI64::new(reserve),
            trash_min_free: AtomicI64::new(BEFORE_METADATA),
            majority_reserve: AtomicI64::new(-1),
        }
    }

    /// Applies a new `log.dir.reserve.bytes`.
    pub fn set_reserve(&self, bytes: i64) {
        self.reserve.store(bytes, Ordering::Relaxed);
    }

    /// Applies a new `log.trash.min.free.bytes`, and the `log.dir.reserve.bytes` of most brokers.
    pub fn set_trash_min_free(&self, bytes: i64, majority_reserve: i64) {
        self.majority_reserve.store(majority_reserve, Ordering::Relaxed);
        self.trash_min_free.store(bytes, Ordering::Relaxed);
    }

    /// Measures directory `dir` for the eviction of its trash. Returns `None` on an error.
    pub fn sample(&self, disk: &dyn Disk, dir: usize) -> Option<SpaceSample> {
        let dir = &self.dirs[dir];
        Some(SpaceSample {
            free: disk.free_bytes(&dir.path).ok()?,
            appended: dir.sample_appended(),
            min_free: self.min_free(dir),
        })
    }

    /// Measures the free space of `dir` above its eviction threshold, if its file system has `evictable` bytes of trash.
    /// Returns `u64::MAX` on an error.
    pub fn bytes_until_eviction(&self, disk: &dyn Disk, dir: usize, evictable: u64) -> u64 {
        let Ok(free) = disk.free_bytes(&self.dirs[dir].path) else { return u64::MAX };
        let limit = self.eviction_limit(dir, free.saturating_add(evictable));
        free.saturating_sub(self.min_free(&self.dirs[dir]).min(limit))
    }

    /// Returns the free space of `dir` above its eviction threshold, by the last measurement.
    pub fn spare_bytes(&self, dir: usize) -> u64 {
        let dir = &self.dirs[dir];
        u64::try_from(dir.free()).unwrap_or(0).saturating_sub(self.min_free(dir))
    }

    fn min_free(&self, dir: &DirSpace) -> u64 {
        let reserve = self.plausible_reserve(dir);
        let min_free = match self.trash_min_free.load(Ordering::Relaxed) {
            BEFORE_METADATA => reserve / 4,
            configured if configured < 0 => dir.default_min_free().max(reserve.saturating_mul(2)),
            configured => configured.max(reserve.saturating_mul(2)),
        };
        min_free.unsigned_abs()
    }

    /// Returns the upper limit of the eviction threshold of `dir`, which would have `reachable` bytes free without its trash.
    ///
    /// A threshold above the default counts only if eviction can reach it. It may be a typo, or meant for a larger disk.
    pub fn eviction_limit(&self, dir: usize, reachable: u64) -> u64 {
        let dir = &self.dirs[dir];
        let reserve = self.plausible_reserve(dir);
        [self.trash_min_free.load(Ordering::Relaxed), reserve.saturating_mul(2), to_resume_writes(reserve)]
            .into_iter()
            .filter_map(|bytes| u64::try_from(bytes).ok())
            .filter(|bytes| *bytes <= reachable)
            .fold(dir.default_min_free().unsigned_abs(), u64::max)
    }

    /// Returns the free space that the node needs in `dir` to catch up with the metadata.
    pub fn essential_bytes(&self, dir: usize) -> u64 {
        (self.plausible_reserve(&self.dirs[dir]) / 4).min(ESSENTIAL_BYTES_MAX).unsigned_abs()
    }

    /// Whether `dir` rejects writes, and not just because of an implausible reserve. Use this instead of [`Self::level`]
    /// before skipping a safeguard to free space.
    pub fn is_nearly_full(&self, dir: usize) -> bool {
        self.dirs.get(dir).is_some_and(|dir| {
            let level = self.update_level(dir);
            level.min(classify(dir.free(), self.plausible_reserve(dir), level)) > SpaceLevel::Enough
        })
    }

    /// Whether `dir` was close to its reserve after the last eviction, so that the trash has no more space to give.
    pub fn is_short(&self, dir: usize) -> bool {
        self.dirs.get(dir).is_some_and(|dir| dir.is_short.load(Ordering::Relaxed))
    }

    /// Updates [`Self::is_short`]. Call it after an eviction and a measurement, because a burst of writes looks the same.
    pub fn note_eviction(&self, dir: usize) {
        let dir = &self.dirs[dir];
        let usable = dir.free().saturating_add_unsigned(dir.pending.load(Ordering::Relaxed));
        dir.is_short.store(usable < self.plausible_reserve(dir).saturating_mul(3) / 2, Ordering::Relaxed);
    }

    /// Sets the space of deleted files that the file system of directory `dir` has not freed yet.
    pub fn set_pending(&self, dir: usize, bytes: u64) {
        self.dirs[dir].pending.store(bytes, Ordering::Relaxed);
    }

    /// Applies a new `cordoned.log.dirs`.
    pub fn set_cordoned(&self, entries: &[String]) {
        let is_match = |dir: &DirSpace, name: &str| name == ALL_DIRS || Path::new(name) == dir.path;
        for dir in &self.dirs {
            dir.cordoned.store(entries.iter().any(|name| is_match(dir, name)), Ordering::Relaxed);
        }
        for name in entries.iter().filter(|name| !self.dirs.iter().any(|dir| is_match(dir, name))) {
            tracing::warn!(
                node = %self.node, dir = name,
                "ignoring an entry of cordoned.log.dirs that is not in this node's log.dirs"
            );
        }
    }

    /// Whether directory `dir` is closed to new replicas (KIP-1066).
    pub fn is_cordoned(&self, dir: usize) -> bool {
        self.dirs.get(dir).is_some_and(|dir| dir.cordoned.load(Ordering::Relaxed))
    }

    /// Checks that a producer's batch may be appended in directory `dir`.
    pub fn check_append(&self, dir: usize) -> Result<(), LowDiskSpace> {
        let Some(dir) = self.dirs.get(dir) else { return Ok(()) };
        match self.update_level(dir) {
            SpaceLevel::Enough => Ok(()),
            SpaceLevel::Low | SpaceLevel::Critical => {
                Err(LowDiskSpace { free: dir.free(), reserve: self.reserve_of(dir) })
            }
        }
    }

    /// Returns the free space level of `dir`.
    pub fn level(&self, dir: usize) -> SpaceLevel {
        self.dirs.get(dir).map_or(SpaceLevel::Enough, |dir| self.update_level(dir))
    }

    /// Subtracts appended bytes from the free space of `dir`.
    pub fn record_append(&self, dir: usize, bytes: usize) {
        if let Some(dir) = self.dirs.get(dir) {
            dir.appended.fetch_add(i64::try_from(bytes).unwrap_or(i64::MAX), Ordering::Relaxed);
        }
    }

    /// Records that a write found the disk full. Writes are rejected until the next measurement.
    pub fn record_full(&self, dir: usize) {
        if let Some(dir) = self.dirs.get(dir) {
            dir.set_free(0);
            self.update_level(dir);
        }
    }

    /// Measures the free space of every directory.
    pub fn measure(&self, disk: &dyn Disk) {
        self.measure_dirs(disk, 0..self.dirs.len());
    }

    /// Measures the free space of `dirs`. On an error, the previous value stays.
    pub fn measure_dirs(&self, disk: &dyn Disk, dirs: impl Iterator<Item = usize>) {
        for dir in dirs.map(|dir| &self.dirs[dir]) {
            if let (Ok(free), Ok(total)) = (disk.free_bytes(&dir.path), disk.total_bytes(&dir.path)) {
                let bytes = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
                dir.set_free(bytes(free));
                dir.total.store(bytes(total), Ordering::Relaxed);
                self.update_level(dir);
            }
        }
    }

    /// Returns the reserve of directory `dir`.
    pub fn reserve(&self, dir: usize) -> i64 {
        self.reserve_of(&self.dirs[dir])
    }

    /// Whether any directory is at `level` or worse.
    pub fn is_any_at(&self, level: SpaceLevel) -> bool {
        self.dirs.iter().any(|dir| self.update_level(dir) >= level)
    }

    fn reserve_of(&self, dir: &DirSpace) -> i64 {
        reserve_bytes(self.reserve.load(Ordering::Relaxed), dir.total.load(Ordering::Relaxed))
    }

    /// Returns the reserve up to that of most brokers, or the default if that exceeds the disk size.
    fn plausible_reserve(&self, dir: &DirSpace) -> i64 {
        let total = dir.total.load(Ordering::Relaxed);
        let of_majority = reserve_bytes(self.majority_reserve.load(Ordering::Relaxed), total);
        let reserve = self.reserve_of(dir).min(of_majority);
        if reserve < total { reserve } else { reserve_bytes(-1, total) }
    }

    /// Returns the current level, and logs a change.
    fn update_level(&self, dir: &DirSpace) -> SpaceLevel {
        let (free, reserve) = (dir.free(), self.reserve_of(dir));
        let previous = SpaceLevel::from_code(dir.level.load(Ordering::Relaxed));
        let usable = usable_bytes(free, dir.pending.load(Ordering::Relaxed), reserve);
        let level = classify(usable, reserve, previous);
        if level != previous && dir.level.swap(level as u8, Ordering::Relaxed) != level as u8 {
            self.log_level_change(dir, level, free, reserve);
        }
        level
    }

    fn log_level_change(&self, dir: &DirSpace, level: SpaceLevel, free: i64, reserve: i64) {
        let (node, dir, total) = (self.node, dir.path.display(), dir.total.load(Ordering::Relaxed));
        match level {
            SpaceLevel::Enough => tracing::info!(
                %node, %dir, free, reserve, total,
                "a log directory has enough free space again; accepting produce requests"
            ),
            SpaceLevel::Low => tracing::warn!(
                %node, %dir, free, reserve, total,
                "a log directory is nearly full: produce requests are rejected, replication continues; \
                 delete records or topics, shorten retention, or add disk space"
            ),
            SpaceLevel::Critical => tracing::error!(
                %node, %dir, free, reserve, total,
                "half the reserve of a log directory is used: replication is paused, except for internal \
                 topics; delete records or topics, shorten retention, or add disk space"
            ),
        }
    }
}

impl DirSpace {
    fn default_min_free(&self) -> i64 {
        (self.total.load(Ordering::Relaxed) / TRASH_FREE_DIVISOR).min(TRASH_FREE_MAX)
    }

    /// Returns the last measurement, minus the bytes appended since.
    fn free(&self) -> i64 {
        let appended = self.appended.load(Ordering::Relaxed);
        (self.appended_max.load(Ordering::Relaxed) - appended).max(0)
    }

    fn set_free(&self, bytes: i64) {
        let appended = self.appended.load(Ordering::Relaxed);
        self.appended_max.store(appended.saturating_add(bytes), Ordering::Relaxed);
    }

    /// Returns the bytes appended since the last call.
    fn sample_appended(&self) -> u64 {
        let appended = self.appended.load(Ordering::Relaxed);
        u64::try_from(appended - self.sampled.fetch_max(appended, Ordering::Relaxed)).unwrap_or(0)
    }
}

impl SpaceLevel {
    fn from_code(code: u8) -> Self {
        match code {
            0 => Self::Enough,
            1 => Self::Low,
            _ => Self::Critical,
        }
    }
}

/// Returns the free space at which producers are accepted again.
fn to_resume_writes(reserve: i64) -> i64 {
    reserve.saturating_add(reserve / HYSTERESIS_DIVISOR)
}

/// Returns the level for `free` bytes, with hysteresis relative to the `previous` level.
fn classify(free: i64, reserve: i64, previous: SpaceLevel) -> SpaceLevel {
    let slack = |level| if previous >= level { reserve / HYSTERESIS_DIVISOR } else { 0 };
    if free < (reserve / 2).saturating_add(slack(SpaceLevel::Critical)) {
        SpaceLevel::Critical
    } else if free < reserve.saturating_add(slack(SpaceLevel::Low)) {
        SpaceLevel::Low
    } else {
        SpaceLevel::Enough
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use disk::{Disk, MemDisk, OpenMode};
    use model::NodeId;

    use super::{DiskSpace, SpaceLevel, classify};

    fn check(free: i64, reserve: i64, levels: [SpaceLevel; 3]) {
        let actual = [SpaceLevel::Enough, SpaceLevel::Low, SpaceLevel::Critical]
            .map(|previous| classify(free, reserve, previous));
        assert_eq!(actual, levels, "{free} of {reserve}");
    }

    #[test]
    fn levels_change_with_hysteresis() {
        use SpaceLevel::{Critical, Enough, Low};
        check(900, 800, [Enough, Enough, Enough]);
        check(899, 800, [Enough, Low, Low]);
        check(799, 800, [Low, Low, Low]);
        check(500, 800, [Low, Low, Low]);
        check(499, 800, [Low, Low, Critical]);
        check(399, 800, [Critical, Critical, Critical]);
        check(0, 0, [Enough, Enough, Enough]);
        check(i64::MAX, i64::MAX, [Enough, Enough, Enough]);
    }

    #[test]
    fn appends_are_subtracted_until_the_next_measurement() {
        let disk = MemDisk::new();
        disk.set_capacity(Some(2_000));
        let disk_space = DiskSpace::new(NodeId::new(1), std::iter::once(PathBuf::from("/d")), 800);
        disk_space.measure(&disk);
        assert_eq!(disk_space.check_append(0), Ok(()));
        disk_space.record_append(0, 1_201);
        let message = disk_space.check_append(0).expect_err("below the reserve").to_string();
        assert!(message.contains("799 bytes are free, 800 are reserved"), "{message}");
        disk_space.measure(&disk);
        assert_eq!(disk_space.check_append(0), Ok(()));
        disk_space.record_full(0);
        assert_eq!(disk_space.level(0), SpaceLevel::Critical);
        disk_space.record_append(0, 10);
        disk_space.set_reserve(0);
        assert_eq!(disk_space.check_append(0), Ok(()), "without a reserve, nothing is rejected");
    }

    #[test]
    fn samples_and_measurements_count_appends_independently() {
        let disk = MemDisk::new();
        disk.set_capacity(Some(2_000));
        let disk_space = DiskSpace::new(NodeId::new(1), std::iter::once(PathBuf::from("/d")), 800);
        let sample = || disk_space.sample(&disk, 0).expect("no fault").appended;
        disk_space.record_append(0, 100);
        disk_space.measure(&disk);
        disk_space.record_append(0, 20);
        assert_eq!([sample(), sample()], [120, 0]);
        assert_eq!(disk_space.dirs[0].free(), 1_980);
    }

    #[test]
    fn eviction_aims_only_at_a_confirmed_and_reachable_threshold() {
        let disk = MemDisk::new();
        disk.set_capacity(Some(8_000));
        let disk_space = DiskSpace::new(NodeId::new(1), std::iter::once(PathBuf::from("/d")), 1_600);
        disk_space.measure(&disk);
        let before_metadata = disk_space.sample(&disk, 0).expect("no fault").min_free;
        assert_eq!(before_metadata, 100, "a quarter of the default reserve");
        disk_space.set_trash_min_free(5_000, 1_600);
        let limits = [5_000, 4_999, 3_199, 1_799, 0].map(|reachable| disk_space.eviction_limit(0, reachable));
        assert_eq!(limits, [5_000, 3_200, 1_800, 800, 800]);
        assert_eq!(disk_space.bytes_until_eviction(&disk, 0, 0), 3_000);
        disk_space.set_trash_min_free(9_000, 1_600);
        let available = [999, 1_000].map(|evictable| disk_space.bytes_until_eviction(&disk, 0, evictable));
        assert_eq!(available, [4_800, 0]);
    }

    #[test]
    fn the_default_reserve_of_a_small_disk_is_a_fraction_of_it() {
        let disk = MemDisk::new();
        disk.set_capacity(Some(2_000));
        let disk_space = DiskSpace::new(NodeId::new(1), std::iter::once(PathBuf::from("/d")), -1);
        let file = disk.open(std::path::Path::new("/f"), OpenMode::ReadWrite).expect("no fault");
        for (used, level) in
            [(1_900, SpaceLevel::Enough), (1_901, SpaceLevel::Low), (1_951, SpaceLevel::Critical)]
        {
            file.truncate(used).expect("it fits");
            disk_space.measure(&disk);
            assert_eq!(disk_space.level(0), level, "{used} of 2000 bytes are used");
        }
    }
}
