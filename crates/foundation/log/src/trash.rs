//! The trash of one log directory: records that were deleted, and can still be restored.
//!
//! ```text
//! LOG_DIR/__kastle_trash-N/orders-0.5f1c09e2ab37/   an entry: segments, and the file `kastle-trash-entry`
//! LOG_DIR/orders-0.ID-stray/                        an entry under Kafka's name, for a stray log or a symbolic link
//! ```
//!
//! Kafka does not start next to a directory that it does not know. It loads `__kastle_trash-N` as an empty log of an
//! unknown topic, and does not look into its subdirectories.
//!
//! A whole log is renamed into the trash (`logs`). Single segments get a hard link there before the log removes them
//! (`segments`), so only the part of a segment is ever copied. [`remove`] is the only module that removes segments.
//!
//! Invariant: an entry is durable before a log removes the segments that it preserves.

mod damage;
mod entry;
mod evict;
mod load;
mod logs;
mod markers;
mod parts;
mod reader;
pub mod remove;
mod restore;
mod segments;
mod verify;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use disk::Disk;
use locks::{Mutex, MutexGuard};
use model::{Timestamp, TopicId, TopicPartition, TrashCause};
use removal::{Evidence, Permit, Proposal, decide};

use crate::partition_metadata;
pub use entry::Entry;
pub use load::{MigrationFile, erase_migration_files, migration_files};
pub use reader::EntryReader;
pub use removal::{Disposal, Reason};
pub use restore::NewLog;
pub use segments::LogTrash;
pub(crate) use segments::Removed;
pub use verify::Verification;

/// The migration journal. While a node has one, the migration can be rolled back.
pub const MIGRATION_JOURNAL: &str = "kastle-migration.json";
/// The topic ID in the trash directory. Kafka's own migration to KRaft fails on a log without one.
const HOME_ID: TopicId = TopicId::from_bytes(*b"kastle-the-trash");
/// The suffix of a directory in the trash that is incomplete or partly erased.
const TEMPORARY_SUFFIX: &str = ".kastle-tmp";
/// Leaves space for the rest of an entry's name within the 255 bytes that file systems allow.
const TOPIC_CHARS_MAX: usize = 200;
/// The [`Entry::purge_stamp`] of an entry that is made before the first metadata. No purge covers it.
const UNKNOWN_PURGE_STAMP: i64 = i64::MAX;

/// The settings and the clock that the trash of all log directories of a broker share.
pub struct TrashContext {
    pub(crate) disk: Arc<dyn Disk>,
    log_dirs: Vec<PathBuf>,
    clock: Box<dyn Fn() -> Timestamp + Send + Sync>,
    retention_ms: AtomicU64,
    /// The time of the last purge in the metadata, or [`UNKNOWN_PURGE_STAMP`].
    last_purge: AtomicI64,
    rng: Mutex<fastrand::Rng>,
}

/// The trash of one log directory.
pub struct Trash {
    pub(crate) context: Arc<TrashContext>,
    log_dir: PathBuf,
    home: PathBuf,
    /// By partition and ID. A caller that changes the files of an entry holds the lock, or has taken the entry out.
    entries: Mutex<Entries>,
    /// See [`Self::take_erased_bytes`].
    erased_bytes: AtomicI64,
    /// See [`Self::take_unwritten`].
    unwritten: Mutex<Vec<Entry>>,
    /// Held while a restore copies a segment, so that no other one counts on the same free space.
    copying: Mutex<()>,
}

type Entries = BTreeMap<(TopicPartition, String), Entry>;

/// Whether the node with these log directories can still roll back a migration. If in doubt, it can.
pub fn is_migrating(disk: &dyn Disk, log_dirs: &[PathBuf]) -> bool {
    log_dirs.iter().any(|dir| disk.exists(&dir.join(MIGRATION_JOURNAL)).unwrap_or(true))
}

impl TrashContext {
    /// Creates the context of a broker with these `log_dirs`. Entry IDs are generated from `seed`.
    pub fn new(
        disk: Arc<dyn Disk>,
        log_dirs: Vec<PathBuf>,
        clock: impl Fn() -> Timestamp + Send + Sync + 'static,
        seed: u64,
    ) -> Arc<Self> {
        // A restart with the same seed must not repeat the IDs.
        let rng = Mutex::new(fastrand::Rng::with_seed(seed ^ clock().get().unsigned_abs()));
        let (retention_ms, last_purge) = (AtomicU64::new(u64::MAX), AtomicI64::new(UNKNOWN_PURGE_STAMP));
        Arc::new(Self { disk, log_dirs, clock: Box::new(clock), retention_ms, last_purge, rng })
    }

    /// Applies `log.trash.retention.ms` and the time of the last purge in the metadata, which is 0 without one.
    pub fn update(&self, retention: Duration, last_purge: i64) {
        self.retention_ms.store(u64::try_from(retention.as_millis()).unwrap_or(u64::MAX), Ordering::Relaxed);
        self.last_purge.store(last_purge, Ordering::Relaxed);
    }

    /// Returns `log.trash.retention.ms`. It is unlimited until the metadata is known.
    pub fn retention(&self) -> Duration {
        Duration::from_millis(self.retention_ms.load(Ordering::Relaxed))
    }

    /// Returns the [`Entry::purge_stamp`] for records that are deleted now.
    pub fn purge_stamp(&self) -> i64 {
        self.last_purge.load(Ordering::Relaxed)
    }

    /// Returns the time at which an entry expires, if it does.
    pub fn expires_at(&self, entry: &Entry, retained_since: Timestamp) -> Option<Timestamp> {
        (!entry.is_held).then(|| retained_since.after(self.retention()))
    }

    /// See [`is_migrating`].
    pub fn is_migrating(&self) -> bool {
        is_migrating(self.disk.as_ref(), &self.log_dirs)
    }

    pub(crate) fn now(&self) -> Timestamp {
        (self.clock)()
    }

    fn random(&self) -> u128 {
        self.rng.lock().unwrap_or_else(PoisonError::into_inner).u128(..)
    }
}

impl Trash {
    /// Returns the entries for which `is_selected` is true.
    pub fn entries(&self, is_selected: impl Fn(&Entry) -> bool) -> Vec<Entry> {
        self.lock().values().filter(|entry| is_selected(entry)).cloned().collect()
    }

    /// Returns the entries of one partition of the topic with this ID.
    pub fn entries_of(&self, partition: &TopicPartition, topic_id: Option<TopicId>) -> Vec<Entry> {
        of_partition(&self.lock(), partition, topic_id).cloned().collect()
    }

    /// Returns the size of the entries that are not held.
    pub fn evictable_bytes(&self) -> u64 {
        self.lock().values().filter(|it| !it.is_held).map(|it| it.bytes).sum()
    }

    /// Whether `is_selected` is true for any entry.
    pub fn has(&self, is_selected: impl Fn(&Entry) -> bool) -> bool {
        self.lock().values().any(is_selected)
    }

    /// Makes the purges after `started_at` cover the entries that were made at startup, when neither the purges nor the
    /// cluster's time were known.
    pub fn stamp_startup_entries(&self, started_at: Timestamp) {
        for entry in self.lock().values_mut().filter(|it| it.purge_stamp == UNKNOWN_PURGE_STAMP) {
            entry.purge_stamp = self.context.purge_stamp().min(started_at.get());
            // After an error, the next startup stamps it again.
            _ = entry.write(self.disk(), &entry.path);
        }
    }

    /// Turns an entry into a stray log, which is reported and does not expire.
    pub fn hold_as_stray(&self, entry: &Entry, detail: &str) {
        if let Some(entry) = self.lock().get_mut(&entry.key()) {
            (entry.reason, entry.is_held) = (Reason::new(TrashCause::Stray, detail), true);
            // After an error, the next startup finds it again.
            _ = entry.write(self.disk(), &entry.path);
        }
    }

    /// Erases the entries for which there is a `permit`, and returns them.
    pub fn erase(&self, permit: impl Fn(&Entry) -> Option<Permit>) -> Vec<Entry> {
        let taken: Vec<Entry> =
            self.lock().extract_if(.., |_, it| permit(it).is_some()).map(|(_, it)| it).collect();
        let erased: Vec<Entry> = taken.into_iter().filter_map(|entry| self.erase_taken(entry)).collect();
        // An entry that returned after a power loss would lack the segments that its log has removed since.
        if erased.iter().any(Entry::precedes_log)
            && let Err(error) = self.sync()
        {
            tracing::warn!(path = %self.home.display(), %error, "cannot sync the trash");
        }
        erased
    }

    /// Returns the disk space of the entries that were evicted, purged or expired since the last call.
    pub fn take_erased_bytes(&self) -> u64 {
        u64::try_from(self.erased_bytes.swap(0, Ordering::Relaxed)).unwrap_or(0)
    }

    /// Like [`Self::entries`], but forgets those that the operator or `kastle migrate finalize` has removed.
    pub fn existing_entries(&self, is_selected: impl Fn(&Entry) -> bool) -> Vec<Entry> {
        let mut entries = self.entries(is_selected);
        for missing in entries.extract_if(.., |it| !self.disk().exists(&it.path).unwrap_or(true)) {
            self.lock().remove(&missing.key());
        }
        entries
    }

    /// Makes the renames of logs into and out of the trash durable.
    pub fn sync(&self) -> io::Result<()> {
        if self.disk().exists(&self.home)? {
            self.disk().sync_dir(&self.home)?;
        }
        self.disk().sync_dir(&self.log_dir)
    }

    /// Erases an entry that is no longer listed. After an error, it is listed again.
    fn erase_taken(&self, entry: Entry) -> Option<Entry> {
        let remove = || remove::entry(self.disk(), &entry.path, &self.context.log_dirs);
        match self.count_erased(&entry.path, remove) {
            Ok(()) => Some(entry),
            Err(error) => {
                tracing::warn!(path = %entry.path.display(), %error, "cannot erase a trash entry");
                self.insert(entry);
                None
            }
        }
    }

    /// Counts the disk space of `path` as erased, unless `remove` fails.
    fn count_erased(&self, path: &Path, remove: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        // Counted first, so that a concurrent measurement never sees the free space rise before the count.
        let bytes = i64::try_from(self.disk().reclaimable_bytes(path)).unwrap_or(0);
        self.erased_bytes.fetch_add(bytes, Ordering::Relaxed);
        remove().inspect_err(|_| _ = self.erased_bytes.fetch_sub(bytes, Ordering::Relaxed))
    }

    /// Returns an entry without records or files, or `None` if the trash is off.
    pub(crate) fn new_entry(
        &self,
        partition: &TopicPartition,
        topic_id: Option<TopicId>,
        reason: &Reason,
    ) -> Option<Entry> {
        let is_held = match reason.cause {
            TrashCause::Stray | TrashCause::Obsolete => true,
            TrashCause::Truncated | TrashCause::Recovery => self.context.is_migrating(),
            _ => false,
        };
        let evidence = Evidence { trash_retention: self.context.retention(), ..Evidence::NONE };
        if decide(Proposal::NewEntry { reason, is_held }, &evidence).permit().is_some() {
            return None;
        }
        let id = format!("{:012x}", self.context.random() >> 80);
        let topic = partition.topic.as_str();
        let name = format!("{}-{}.{id}", &topic[..topic.len().min(TOPIC_CHARS_MAX)], partition.partition);
        Some(Entry {
            topic_id,
            is_held,
            time: self.context.now(),
            created: self.context.now(),
            purge_stamp: if reason.may_precede_purges { 0 } else { self.context.purge_stamp() },
            ..Entry::new(id, self.home.join(name), partition.clone(), reason.clone())
        })
    }

    fn create_home(&self) -> io::Result<()> {
        if self.disk().exists(&self.home.join(partition_metadata::FILE_NAME))? {
            return Ok(());
        }
        self.disk().create_dir_all(&self.home)?;
        // Several logs can be the first to use the trash, and the file has one temporary name.
        let _entries = self.lock();
        partition_metadata::write(self.disk(), &self.home, HOME_ID)?;
        self.disk().sync_dir(&self.log_dir)
    }

    /// Creates an entry atomically and durably. `fill` adds the files to the directory that it is given.
    fn create(
        &self,
        mut entry: Entry,
        fill: impl FnOnce(&Path, &mut Entry) -> io::Result<()>,
    ) -> io::Result<Entry> {
        let (disk, dir) = (self.disk(), temporary(&entry.path));
        self.create_home()?;
        disk.create_dir_all(&dir)?;
        let created = fill(&dir, &mut entry).and_then(|()| entry.write(disk, &dir));
        let created = created.and_then(|()| disk.rename(&dir, &entry.path));
        created.inspect_err(|_| drop(remove::entry(disk, &dir, &[])))?;
        self.insert(entry.clone());
        disk.sync_dir(&self.home).map(|()| entry)
    }

    fn insert(&self, entry: Entry) {
        self.lock().insert(entry.key(), entry);
    }

    pub(crate) fn disk(&self) -> &dyn Disk {
        self.context.disk.as_ref()
    }

    fn lock(&self) -> MutexGuard<'_, Entries> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn of_partition<'a>(
    entries: &'a Entries,
    partition: &'a TopicPartition,
    topic_id: Option<TopicId>,
) -> impl Iterator<Item = &'a Entry> {
    let from = entries.range((partition.clone(), String::new())..).map(|(_, entry)| entry);
    from.take_while(move |it| it.partition == *partition).filter(move |it| it.topic_id == topic_id)
}

fn temporary(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(TEMPORARY_SUFFIX);
    name.into()
}
