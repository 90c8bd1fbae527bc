//! Erases trash entries when a file system has too little free space.
//!
//! Log directories on one file system have one shortage, and their entries give way in one order.
//!
//! Invariant: no entry is erased while the free space and the pending space together reach the threshold.

use std::path::PathBuf;
use std::sync::PoisonError;

use disk::Disk;
use locks::{Mutex, MutexGuard};
use log::trash::Entry;
use model::{DirectoryId, Millis};

use crate::storage::dirs::LogDirs;
use crate::storage::pending_space::{PendingSpace, SpaceSample};
use crate::trash::BrokerTrash;
use crate::trash::claims::{RestoreClaims, Shortage};

/// Two measurements of one file system may differ by its size divided by this, because other processes write to it.
const TOLERANCE_DIVISOR: u64 = 1_000;

/// The log directories that share their free space.
pub struct FileSystem {
    /// Their indexes in [`LogDirs::all`].
    pub dirs: Vec<usize>,
    state: Mutex<EvictionState>,
}

/// The state of a file system that is locked during eviction and measurement.
#[derive(Default)]
pub struct EvictionState {
    pending: PendingSpace,
    /// Whether an append has found only claimed entries since the last periodic measurement.
    pub has_only_claimed: bool,
}

/// Groups the log directories by file system. Those with their own quotas are on one device, but report different sizes.
pub fn group(disk: &dyn Disk, dirs: &[(PathBuf, DirectoryId)]) -> Vec<Vec<usize>> {
    let measured: Vec<_> = dirs
        .iter()
        .map(|(path, _)| {
            Some((disk.device_id(path), disk.total_bytes(path).ok()?, disk.free_bytes(path).ok()?))
        })
        .collect();
    let is_shared = |one: usize, other: usize| {
        measured[one].zip(measured[other]).is_some_and(|((device, total, free), other)| {
            (device, total) == (other.0, other.1) && free.abs_diff(other.2) <= total / TOLERANCE_DIVISOR
        })
    };
    let mut all: Vec<Vec<usize>> = Vec::new();
    for dir in 0..dirs.len() {
        match all.iter_mut().find(|it| is_shared(it[0], dir)) {
            Some(shared) => shared.push(dir),
            None => all.push(vec![dir]),
        }
    }
    all
}

impl FileSystem {
    /// Creates the state of the file system with these directories.
    pub fn new(dirs: Vec<usize>) -> Self {
        Self { dirs, state: Mutex::default() }
    }

    /// Locks the state. Work under the lock must not access another file system, which may hang.
    pub fn lock(&self) -> MutexGuard<'_, EvictionState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Erases as many entries as the shortage needs. Returns whether there were evictable entries or pending space.
    pub fn evict(
        &self,
        state: &mut EvictionState,
        dirs: &LogDirs,
        trash: &BrokerTrash,
        claims: &dyn RestoreClaims,
        now: Millis,
    ) -> bool {
        let unwritten: Vec<Entry> =
            self.dirs.iter().flat_map(|dir| trash.dirs[*dir].take_unwritten()).collect();
        self.report(dirs, trash, &unwritten);
        let has_entries = self.online(dirs).any(|dir| trash.dirs[dir].has(|entry| !entry.is_held));
        if !has_entries && state.pending.bytes() == 0 {
            // No sample is taken, so a later one could not tell whether these bytes were freed.
            self.take_erased_bytes(trash);
            state.pending = PendingSpace::default();
            return false;
        }
        if self.measure(state, dirs, trash, now, 0).0.total == 0 || !has_entries {
            return true;
        }
        // They are deleted anyway, and may be hard links of the segments in the trash.
        let reclaimable =
            |dir: usize| dirs.pending_deletes.reclaimable_bytes_in(dirs.disk.as_ref(), &dirs.all[dir].0);
        let mut deleted: u64 = self.online(dirs).map(reclaimable).sum();
        dirs.delete_pending(|_, path| self.dirs.iter().any(|dir| path.starts_with(&dirs.all[*dir].0)));
        let mut is_short = false;
        // An entry frees nothing while a restored topic has hard links of its segments.
        let rounds = std::iter::repeat_with(|| {
            let (shortage, short_dirs) = self.measure(state, dirs, trash, now, std::mem::take(&mut deleted));
            let short_dirs = Vec::from_iter(short_dirs.iter().map(|dir| &*trash.dirs[*dir]));
            is_short = shortage.total > 0;
            trash.evict(&short_dirs, shortage, claims)
        });
        let evicted: Vec<Entry> = rounds.take_while(|it| !it.is_empty()).flatten().collect();
        state.has_only_claimed = is_short && evicted.is_empty();
        self.report(dirs, trash, &evicted);
        true
    }

    /// Reports `evicted` entries in the log and to `kastle doctor`.
    fn report(&self, dirs: &LogDirs, trash: &BrokerTrash, evicted: &[Entry]) {
        if evicted.is_empty() {
            return;
        }
        trash.note_evicted(evicted);
        if let Some(newest) = evicted.iter().filter(|it| trash.may_be_needed(it)).max_by_key(|it| it.time) {
            tracing::warn!(
                dir = %dirs.all[self.dirs[0]].0.display(), entries = evicted.len(),
                bytes = evicted.iter().map(|it| it.bytes).sum::<u64>(), newest = %newest.partition,
                "erased trash entries before they expired, because free space is below \
                 log.trash.min.free.bytes; add disk space to retain them longer"
            );
        }
    }

    /// Returns the shortage, and the directories that report it. `deleted` bytes were removed outside the trash.
    fn measure(
        &self,
        state: &mut EvictionState,
        dirs: &LogDirs,
        trash: &BrokerTrash,
        now: Millis,
        deleted: u64,
    ) -> (Shortage, Vec<usize>) {
        let sample = |dir| Some((dir, dirs.space.sample(dirs.disk.as_ref(), dir)?));
        let samples: Vec<(usize, SpaceSample)> = self.online(dirs).filter_map(sample).collect();
        let Some(merged) = samples.iter().map(|(_, it)| *it).reduce(SpaceSample::merge) else {
            return (Shortage::default(), Vec::new());
        };
        let erased = self.take_erased_bytes(trash);
        state.pending.update(now, merged, deleted + erased);
        for &dir in &self.dirs {
            dirs.space.set_pending(dir, state.pending.bytes());
        }
        if state.pending.shortage(merged) == 0 {
            return (Shortage::default(), Vec::new());
        }
        let evictable = self.evictable_bytes(dirs, trash);
        let reachable = merged.free.saturating_add(state.pending.bytes()).saturating_add(evictable);
        let limit = dirs.space.eviction_limit(samples[0].0, reachable);
        let shortage =
            |it: SpaceSample| state.pending.shortage(SpaceSample { min_free: it.min_free.min(limit), ..it });
        let short_dirs = samples.iter().filter(|(_, it)| shortage(*it) > 0).map(|(dir, _)| *dir);
        let essential =
            shortage(SpaceSample { min_free: dirs.space.essential_bytes(samples[0].0), ..merged });
        (Shortage { total: shortage(merged), essential }, short_dirs.collect())
    }

    /// Returns the size of the entries that are not held.
    pub fn evictable_bytes(&self, dirs: &LogDirs, trash: &BrokerTrash) -> u64 {
        self.online(dirs).map(|dir| trash.dirs[dir].evictable_bytes()).sum()
    }

    fn take_erased_bytes(&self, trash: &BrokerTrash) -> u64 {
        self.dirs.iter().map(|dir| trash.dirs[*dir].take_erased_bytes()).sum()
    }

    fn online(&self, dirs: &LogDirs) -> impl Iterator<Item = usize> {
        self.dirs.iter().copied().filter(move |dir| !dirs.failed.contains(*dir))
    }
}
