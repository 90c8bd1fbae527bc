//! The consumer's view of a tiered partition: the remote records followed by the local log (KIP-405).
//!
//! Replication knows only the local log. When the leader deletes uploaded segments, followers advance their
//! log start offset as they do after DeleteRecords, and a new replica copies the rest. Unlike in Kafka,
//! followers never get `OFFSET_MOVED_TO_TIERED_STORAGE`. A follower serves its local records, and redirects
//! consumers to the leader for older ones.

use log::{Log, LogError};
use metadata::{ConfigResource, Image};
use model::{LeaderEpoch, Millis, Offset, TopicPartition};
use replica::ReplicaRole;

use super::reads::read_records;
use super::{LogReadResult, Partition, PartitionError, PartitionState, ReadParams};
use crate::partitions::remote::{LoadedManifest, PartitionObjects, RemoteLogManager, RemoteRead};

impl Partition {
    /// Returns the accessor for its remote objects. Takes the partition lock.
    pub fn remote_objects(&self, remote_logs: &RemoteLogManager) -> PartitionObjects {
        remote_logs.objects(self.peek().remote.folder(), self.key.1)
    }
}

impl PartitionState {
    /// Whether the partition has remote objects, or had some that must be deleted.
    pub fn uses_remote_storage(&self) -> bool {
        let topic = &self.settings.topic.remote;
        topic.is_enabled || topic.deletes_on_disable || self.remote.is_disabled()
    }

    /// Returns a log start offset that this replica had while the topic was not tiered, or 0.
    pub fn untiered_start(&self) -> Offset {
        let stored = self.log.as_ref().filter(|it| it.has_untiered_start()).map(Log::start_offset);
        self.remote.start_when_enabled().max(stored.unwrap_or_default())
    }

    /// Whether tiering was disabled and this leader has not yet confirmed that the manifest is empty.
    pub fn awaits_clearing(&self) -> bool {
        let is_cleared = self.replica.leader_epoch().is_some_and(|epoch| self.remote.is_cleared(epoch));
        !self.settings.topic.remote.is_enabled && self.uses_remote_storage() && !is_cleared
    }

    /// Checks whether the topic has lost `remote.storage.enable`, and records that as a fault. Only a tiered log records the
    /// batch before its start, and disabling tiering sets the config to `false`. Blocks on the file system.
    pub fn check_tiering_config(&mut self, image: &Image, name: &TopicPartition) -> bool {
        let configs = image.configs(&ConfigResource::topic(name.topic.as_str()));
        let is_set = configs.is_some_and(|it| it.contains_key("remote.storage.enable"));
        let was_tiered = |log: &Log| log.start_offset() > Offset::ZERO && log.last_deleted_batch().is_some();
        self.faults.is_tiering_unset =
            !is_set && !self.uses_remote_storage() && self.log.as_ref().is_some_and(was_tiered);
        self.faults.is_tiering_unset
    }

    /// Whether the oldest local segments are missing, and the remote storage does not replace them. Of a tiered topic,
    /// only the leader knows that: it cannot load a manifest that ends before its log.
    pub fn lacks_oldest_records(&self) -> bool {
        self.log.as_ref().is_some_and(Log::lacks_oldest_segments)
            && !(self.settings.topic.remote.is_enabled && self.is_log_start_known())
    }

    /// Returns this leader's manifest, once it is loaded.
    pub fn loaded_manifest(&self) -> Option<&LoadedManifest> {
        match self.replica.role() {
            ReplicaRole::Leader(leader) if self.settings.topic.remote.is_enabled => {
                self.remote.loaded_manifest(leader.leader_epoch())
            }
            _ => None,
        }
    }

    /// Returns the log start offset, including remote records.
    pub fn log_start_offset(&self) -> Offset {
        let local = self.log.as_ref().map_or(Offset::ZERO, Log::start_offset);
        self.loaded_manifest()
            .map_or(local, |loaded_manifest| self.remote.log_start_offset(loaded_manifest, local))
    }

    /// Returns the offset from which this leader's manifest has all records below `end`, if it reaches that far.
    pub fn remote_start(&self, end: Offset) -> Option<Offset> {
        let manifest = &self.loaded_manifest()?.manifest;
        (end <= manifest.end()?).then(|| self.log_start_offset())
    }

    /// Whether the log start offset is known. A new leader must first load the manifest if local segments
    /// were deleted.
    pub fn is_log_start_known(&self) -> bool {
        let is_leader = matches!(self.replica.role(), ReplicaRole::Leader(_));
        // If tiering was disabled for a while, records below the local log start of that time are ignored.
        let starts_later = self.log.as_ref().is_some_and(|log| log.start_offset() > self.remote.start());
        let needs_manifest = self.settings.topic.remote.is_enabled && is_leader && starts_later;
        !needs_manifest || self.loaded_manifest().is_some()
    }

    /// Returns the log start offset once it is known.
    pub fn known_log_start_offset(&self) -> Option<Offset> {
        self.is_log_start_known().then(|| self.log_start_offset())
    }

    /// Returns the largest epoch not above `epoch` and its end offset, according to the manifest.
    pub fn remote_epoch_end(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        let manifest = &self.loaded_manifest()?.manifest;
        // During an outage, retention deletes records beyond the manifest's end. Consumers may have read those.
        let local = self.log.as_ref().map_or(Offset::ZERO, Log::start_offset);
        manifest.epochs().end_offset_for(epoch, manifest.end()?.max(local))
    }

    /// Reads for a consumer from the local log or the remote storage.
    pub(super) fn read_tiered(
        &mut self,
        now: Millis,
        params: &ReadParams,
        allows_follower: bool,
    ) -> Result<LogReadResult, PartitionError> {
        let log_start = self.log_start_offset();
        let epoch = match self.replica.role() {
            ReplicaRole::Leader(leader) => Some(leader.leader_epoch()),
            _ => None,
        };
        let (log, high_watermark) = self.log_for_consumer(params.current_epoch, allows_follower)?;
        let (local, end) = (log.start_offset(), log.end_offset());
        let last_stable = log.last_stable_offset(high_watermark);
        if params.offset >= local {
            return Ok(LogReadResult {
                log_start,
                ..read_records(log, params, high_watermark, high_watermark)?
            });
        }
        // A consumer that takes this follower for the leader would reset its offset after OFFSET_OUT_OF_RANGE.
        let epoch = epoch.ok_or(PartitionError::NotLeader)?;
        let result = LogReadResult {
            high_watermark,
            last_stable,
            log_start,
            diverging: None,
            records: None,
            aborted: Vec::new(),
            is_at_end: false,
            is_cold: false,
        };
        match self.remote.read(now, epoch, params.offset, (params.bytes_max, params.at_least_one)) {
            RemoteRead::Records(slice, aborted) => Ok(LogReadResult {
                records: Some(slice),
                aborted: if params.is_read_committed { aborted } else { Vec::new() },
                ..result
            }),
            RemoteRead::Pending => Ok(result),
            // The records are neither remote nor local. Report the gap rather than skip it silently.
            RemoteRead::PastEnd => {
                Err(LogError::OutOfRange { requested: params.offset, start: local, end }.into())
            }
            RemoteRead::Deleted(start) => {
                Err(LogError::OutOfRange { requested: params.offset, start, end }.into())
            }
            RemoteRead::Failed => Err(PartitionError::RemoteStorageUnavailable),
        }
    }
}
