//! The broker's [trash](log::trash), and the decision which removals by retention and compaction go there.

mod history;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use log::trash::{Disposal, LogTrash, Reason, Trash, TrashContext};
use log::{Log, LogError, RetentionLimits};
use model::{DirectoryId, Offset, SHARE_GROUPS_TOPIC, Timestamp, TopicId, TopicPartition, TrashCause};

use crate::options::DataPlaneOptions;
use crate::settings::TopicSettings;
pub use crate::trash::history::{SettingsChange, SettingsHistory};

/// Kafka Streams deletes the records of these topics as soon as it has processed them.
const REPARTITION_SUFFIX: &str = "-repartition";

/// The trash of all log directories.
pub struct BrokerTrash {
    /// The shared settings.
    pub context: Arc<TrashContext>,
    /// The trash of each log directory.
    pub dirs: Vec<Arc<Trash>>,
    /// The recent retention and compaction settings of the topics.
    pub history: SettingsHistory,
}

/// Whether a client or a coordinator advances the log start offset of this partition as a matter of routine.
pub fn is_purged_routinely(partition: &TopicPartition) -> bool {
    let topic = partition.topic.as_str();
    topic.ends_with(REPARTITION_SUFFIX) || topic == SHARE_GROUPS_TOPIC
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
        let context = TrashContext::new(disk, paths, move || clock.wall(), seed);
        let dirs = dirs.iter().map(|(path, id)| Trash::open(context.clone(), path, *id)).collect();
        Self { context, dirs, history }
    }

    /// Returns the trash for the log of `partition` in log directory `dir`.
    pub fn for_log(&self, dir: usize, partition: &TopicPartition) -> LogTrash {
        LogTrash::new(self.dirs[dir].clone(), partition.clone())
    }

    /// Returns `log.trash.retention.ms`.
    pub fn retention(&self) -> Duration {
        self.context.retention()
    }

    /// Returns the time for which a change of settings counts as recent. It includes a retention check.
    pub fn change_window(&self, options: &DataPlaneOptions) -> Duration {
        self.retention().max(options.config.log.retention_check_interval.saturating_mul(2))
    }

    /// Notes the settings of a topic. Returns the recent change that has made it delete more, if there is one.
    pub fn observe(&self, topic: TopicId, settings: &TopicSettings) -> SettingsChange {
        self.history.observe(topic, settings)
    }

    /// Applies `limits` to a log. What the earlier limits would have retained goes to the trash.
    pub fn apply_retention(
        log: &mut Log,
        (limits, change): (&RetentionLimits, &SettingsChange),
        wall: Timestamp,
        committed: Offset,
    ) -> Result<usize, LogError> {
        let Some((earlier, reason)) = &change.retention else {
            return log.delete_old_segments(limits, wall, committed, &Disposal::Routine);
        };
        let routine = log.delete_old_segments(earlier, wall, committed, &Disposal::Routine)?;
        Ok(routine + log.delete_old_segments(limits, wall, committed, &Disposal::Trash(reason.clone()))?)
    }

    /// Returns the limits that explain a follower's removals as routine, and the disposal of all others. A follower that
    /// is not in the ISR may learn of a removal only after its purge.
    pub fn follower_rules(
        &self,
        topic: TopicId,
        settings: &TopicSettings,
        is_in_isr: bool,
    ) -> (RetentionLimits, Disposal) {
        let (limits, reason) = self.observe(topic, settings).retention.unwrap_or_else(|| {
            (settings.retention().unwrap_or_default(), Reason::new(TrashCause::FollowedLeader, ""))
        });
        // A leader applies local retention only to uploaded segments. Its default is the total retention.
        let (remote, topic) = (&settings.topic.remote, &settings.topic);
        let age = remote.local_retention.filter(|it| remote.is_enabled && Some(*it) != topic.retention);
        let bytes =
            remote.local_retention_bytes.filter(|it| remote.is_enabled && Some(*it) != topic.retention_bytes);
        let limits = RetentionLimits {
            age: age.into_iter().chain(limits.age).min(),
            bytes: bytes.into_iter().chain(limits.bytes).min(),
        };
        (limits, Disposal::Trash(Reason { may_precede_purges: !is_in_isr, ..reason }))
    }
}
