//! The broker's [trash](log::trash), and the recent settings of its topics.

pub mod claims;
pub mod evicted;
mod history;
mod postdated;
pub mod reported;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use locks::Mutex;
use log::trash::{Entry, LogTrash, Trash, TrashContext, Verification};
use model::{DirectoryId, Millis, Timestamp, TopicId, TopicPartition};

use crate::options::DataPlaneOptions;
use crate::settings::TopicSettings;
pub use crate::trash::history::{PeerComparison, SettingsChange, SettingsHistory};

/// Identifies a verification that takes several requests.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub struct VerificationKey {
    /// The entry.
    pub entry_id: String,
    /// Whether all of it is read.
    pub is_full: bool,
    /// A restore does not rely on the result of a dry run.
    pub is_dry_run: bool,
}

/// The trash of all log directories.
pub struct BrokerTrash {
    /// The shared settings.
    pub context: Arc<TrashContext>,
    /// The trash of each log directory.
    pub dirs: Vec<Arc<Trash>>,
    /// The recent retention and compaction settings of the topics.
    pub history: SettingsHistory,
    /// The verifications that a repeated request continues, with their expiry.
    pub verifications: Mutex<BTreeMap<VerificationKey, (Millis, Verification)>>,
    /// For each topic of a recent restore, the time of its check for disk space, and the bytes that this broker fetches.
    pub reservations: Mutex<BTreeMap<String, (Millis, u64)>>,
    /// The earliest end of the suspension of expiry, if it is suspended. That is assumed until the first check.
    held_until: Mutex<Option<Timestamp>>,
    clock: Arc<dyn net::Clock>,
    evictions: Mutex<evicted::Evictions>,
    doubted_uploads: Mutex<BTreeSet<TopicPartition>>,
    postdated: Mutex<postdated::Postdated>,
}

impl BrokerTrash {
    /// Loads the trash of these log directories. Blocks on the file system.
    pub fn open(
        disk: Arc<dyn disk::Disk>,
        dirs: &[(PathBuf, DirectoryId)],
        clock: Arc<dyn net::Clock>,
        seed: u64,
    ) -> Self {
        let paths: Vec<PathBuf> = dirs.iter().map(|(path, _)| path.clone()).collect();
        let history = SettingsHistory::read(disk.as_ref(), &paths, clock.clone());
        let shared = clock.clone();
        let context = TrashContext::new(disk, paths, move || shared.agreed().stamp, seed);
        let dirs = dirs.iter().map(|(path, id)| Trash::open(context.clone(), path, *id)).collect();
        Self {
            context,
            dirs,
            history,
            verifications: Mutex::default(),
            reservations: Mutex::default(),
            held_until: Mutex::new(Some(Timestamp::new(0))),
            clock,
            evictions: Mutex::default(),
            doubted_uploads: Mutex::default(),
            postdated: Mutex::default(),
        }
    }

    /// Returns the trash for the log of `partition` in log directory `dir`.
    pub fn for_log(&self, dir: usize, partition: &TopicPartition) -> LogTrash {
        LogTrash::new(self.dirs[dir].clone(), partition.clone())
    }

    /// Returns `log.trash.retention.ms`.
    pub fn retention(&self) -> Duration {
        self.context.retention()
    }

    /// Notes the time for which expiry is still suspended.
    pub fn set_hold(&self, options: &DataPlaneOptions, remaining: Duration) {
        let until = (!remaining.is_zero()).then(|| options.clock.agreed().stamp.after(remaining));
        *self.held_until.lock().unwrap_or_else(PoisonError::into_inner) = until;
    }

    /// Whether expiry is suspended, because restores may have been impossible.
    pub fn is_expiry_held(&self) -> bool {
        self.held_until.lock().unwrap_or_else(PoisonError::into_inner).is_some()
    }

    /// Returns the earliest time at which `entry` expires, if ever. Its topic may have been `deleted_again`.
    pub fn expires_at(&self, entry: &Entry, deleted_again: Option<Timestamp>) -> Option<Timestamp> {
        let now = self.clock.agreed().stamp;
        let since = self.retained_since(entry, now);
        let mut own = self.context.expires_at(entry, deleted_again.map_or(since, |it| it.max(since)))?;
        if let Some(remaining) = self.unexpired_for(entry) {
            own = own.max(now.after(remaining));
        }
        let held_until = *self.held_until.lock().unwrap_or_else(PoisonError::into_inner);
        Some(held_until.filter(|_| self.may_be_needed(entry)).map_or(own, |it| it.max(own)))
    }

    /// Returns the time for which the records of `entry` still [wait for their expiry](model::TrashCause::waits_for_expiry).
    pub fn unexpired_for(&self, entry: &Entry) -> Option<Duration> {
        let age = entry.reason.kept_by.filter(|_| entry.reason.cause.waits_for_expiry())?.age?;
        let now = self.clock.agreed_for(age).confirmed;
        // The wrong clock may have stamped them too.
        let newest = entry.newest().min(self.retained_since(entry, now));
        Some(removal::time_until_age(newest, now, age)).filter(|it| !it.is_zero())
    }

    /// Whether an operator may want to restore `entry`. The suspension of expiry applies to such entries.
    pub fn may_be_needed(&self, entry: &Entry) -> bool {
        !entry.reason.cause.is_ordinary() || self.is_reported(entry)
    }

    /// Returns the time for which a change of settings counts as recent. It includes a retention check.
    pub fn change_window(&self, options: &DataPlaneOptions) -> Duration {
        self.retention().max(options.config.log.retention_check_interval.saturating_mul(2))
    }

    /// Notes the settings of a topic. Returns the recent change that has made it delete more, if there is one.
    pub fn observe(&self, topic: TopicId, settings: &TopicSettings) -> SettingsChange {
        self.history.observe(topic, settings)
    }
}
