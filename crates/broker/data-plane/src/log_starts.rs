//! Describes why each log starts where it does, for `kastle doctor`.
//!
//! A follower knows why its leader has advanced the log start offset only after DeleteRecords. Only the facts of all
//! replicas together show whether a command or retention explains it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use log::trash::Entry;
use model::{Offset, TrashCause};
use private_rpc::diagnosis::{LogStartFacts, ReplicaStart};
use removal::{Detail, DetailFlag};

use crate::DataPlane;
use crate::faults::{FaultKind, ReplicaFault};
use crate::partitions::partition::{Partition, PartitionKey};
use crate::partitions::plane::PlaneState;
use crate::settings::{SettingsResolver, TopicSettings};
use crate::trash::SettingsHistory;

impl DataPlane {
    /// Returns the replicas that have records before their log. Blocks on the file system.
    pub fn log_starts(&self) -> LogStartFacts {
        let undated =
            self.plane.trash.dirs.iter().flat_map(|dir| dir.entries(|it| is_by_file_time(&it.reason.detail)));
        let undated: BTreeSet<String> = undated.map(|it| it.partition.to_string()).collect();
        let hosted = self.plane.partitions().into_iter().filter_map(|it| describe(&self.plane, &it));
        LogStartFacts {
            undated: undated.into_iter().collect(),
            replicas: hosted.chain(describe_moved(&self.plane)).collect(),
            is_migrating: self.plane.trash.context.is_migrating(),
        }
    }

    /// Returns the replicas with a [`FaultKind::UnagreedRemoval`]. Blocks on the file system.
    pub fn unagreed_removals(&self) -> Vec<ReplicaFault> {
        if !self.plane.options.published.get().image.settings().agreed().is_empty() {
            return Vec::new();
        }
        let affected = self.plane.partitions().into_iter().filter(|it| has_unagreed_removal(&self.plane, it));
        let faults = affected.map(|it| ReplicaFault {
            partition: it.name.clone(),
            path: PathBuf::new(),
            kind: FaultKind::UnagreedRemoval,
            error: String::new(),
            resume_offset: None,
        });
        faults.collect()
    }
}

/// Whether the trash has unreported records that this broker's file has removed, or possibly that of a leader.
fn has_unagreed_removal(plane: &PlaneState, partition: &Partition) -> bool {
    let entries =
        plane.trash.dirs.iter().flat_map(|dir| dir.entries_of(&partition.name, Some(partition.key.0)));
    let entries: Vec<Entry> = entries.filter(|it| !plane.trash.is_reported(it)).collect();
    let state = partition.peek();
    let is_by_own_file = |cause: TrashCause, detail: &Detail| {
        // The end of a deletion hold releases the limits of the file.
        let is_released = cause == TrashCause::RetentionChanged && state.settings.has_limit_from_file();
        let is_retention =
            (cause.is_ordinary() || is_released) && SettingsHistory::is_in_effect(detail, &state.settings);
        let is_compaction = cause == TrashCause::CompactionChanged && !state.settings.is_compaction_dynamic();
        state.settings.has_unagreed_rule() && (is_retention || is_compaction)
    };
    entries.iter().any(|it| is_followed(it) || is_by_own_file(it.reason.cause, &it.reason.detail))
        || state.loaded_manifest().is_some_and(|loaded| {
            loaded.manifest.trash().iter().any(|it| is_by_own_file(it.note.cause, &it.note.detail))
        })
}

/// Describes a replica that this broker hosts.
fn describe(plane: &PlaneState, partition: &Partition) -> Option<ReplicaStart> {
    let entries =
        plane.trash.dirs.iter().flat_map(|dir| dir.entries_of(&partition.name, Some(partition.key.0)));
    let entries: Vec<Entry> = entries.filter(|it| it.reason.cause.advances_start()).collect();
    let state = partition.peek();
    let loaded = state.replica.leader_epoch().and_then(|epoch| state.remote.last_manifest(epoch));
    let limits = state.settings.retention().unwrap_or_default();
    let log = state.log.as_ref()?;
    let bytes = match loaded.map(|it| &it.manifest) {
        Some(manifest) => manifest.bytes() + log.bytes_from(manifest.end().unwrap_or_default()),
        None => log.bytes_from(Offset::ZERO),
    };
    // Replicas roll and compact at different offsets, so a follower cannot always confirm these two kinds of retention.
    let may_be_unconfirmed = limits.bytes.is_some() || state.settings.topic.cleanup.compact;
    let has_own_retention = log.start_offset() > Offset::ZERO
        && (limits.bytes.is_some_and(|limit| bytes >= limit)
            || (may_be_unconfirmed && log.start_reason() == Some(TrashCause::Expired)));
    if loaded.is_none() && entries.is_empty() && !has_own_retention {
        return None;
    }
    let in_trash = describe_entries(plane, partition.key, &state.settings, entries)?;
    let mut explained_end = Offset::new(in_trash.explained_end);
    let mut served_start = state.log_start_offset();
    if let Some(manifest) = loaded.map(|it| &it.manifest) {
        // A restore leaves a hole where records were deleted before their upload.
        if let Some(pair) = manifest.segments().windows(2).rfind(|pair| pair[0].end < pair[1].id.base) {
            served_start = served_start.max(pair[1].id.base);
        }
        let removed =
            manifest.trash().iter().filter(|it| !it.is_diverged() && !is_by_file_time(&it.note.detail));
        explained_end = removed.map(|it| it.offsets.end).fold(explained_end, Offset::max);
    }
    if has_own_retention {
        explained_end = explained_end.max(log.start_offset());
    }
    let knows_start = loaded.is_some() || !state.settings.topic.remote.is_enabled;
    Some(ReplicaStart {
        explained_end: explained_end.get(),
        served_start: if knows_start { served_start.get() } else { -1 },
        ..in_trash
    })
}

/// Describes the replicas that have moved to other brokers, and have left entries in this broker's trash.
fn describe_moved(plane: &PlaneState) -> Vec<ReplicaStart> {
    let entries = plane.trash.dirs.iter().flat_map(|dir| dir.entries(|it| it.reason.cause.advances_start()));
    let mut moved: BTreeMap<PartitionKey, Vec<Entry>> = BTreeMap::new();
    for entry in entries {
        let key = entry.topic_id.map(|id| (id, entry.partition.partition));
        if let Some(key) = key.filter(|it| plane.partition(*it).is_none()) {
            moved.entry(key).or_default().push(entry);
        }
    }
    let metadata = plane.options.published.get();
    let mut resolver = SettingsResolver::new(plane.options.node, plane.options.config.clone());
    let described = moved.into_iter().filter_map(|(key, entries)| {
        let settings = resolver.for_topic(&metadata.image, metadata.image.topic_by_id(key.0)?.name.as_str());
        describe_entries(plane, key, &settings, entries)
    });
    described.collect()
}

/// Describes a replica that has only these `entries`, and no log. Returns `None` if its topic is deleted.
fn describe_entries(
    plane: &PlaneState,
    (topic, index): PartitionKey,
    settings: &TopicSettings,
    entries: Vec<Entry>,
) -> Option<ReplicaStart> {
    let (metadata, now) = (plane.options.published.get(), plane.options.clock.agreed().presumed);
    let has_expired = |entry: &Entry| {
        let age_ms = u128::try_from(now.get() - entry.time.get()).unwrap_or(0);
        settings.retention().and_then(|it| it.age).is_some_and(|limit| age_ms > limit.as_millis())
    };
    let (followed, explained): (Vec<Entry>, Vec<Entry>) = entries
        .into_iter()
        .filter(|it| !is_by_file_time(&it.reason.detail))
        .partition(|it| is_followed(it) && !has_expired(it) && !settings.follows_source_start());
    Some(ReplicaStart {
        topic: metadata.image.topic_by_id(topic)?.name.to_string(),
        partition: index.get(),
        brokers: metadata.image.partition(topic, index)?.replicas.iter().map(|id| id.get()).collect(),
        followed_start: followed.iter().map(|it| it.start.get()).min().unwrap_or(0),
        followed_end: followed.iter().map(|it| it.end.get()).max().unwrap_or(0),
        explained_end: explained.iter().map(|it| it.end.get()).max().unwrap_or(0),
        // It serves no offset, but the remote storage may.
        served_start: if settings.topic.remote.is_enabled { -1 } else { i64::MAX },
    })
}

/// Whether only the leader's log start offset explains `entry`.
fn is_followed(entry: &Entry) -> bool {
    match entry.reason.detail.flag {
        Some(DetailFlag::Requested) => false,
        Some(DetailFlag::UploadUnknown) => true,
        _ => entry.reason.cause == TrashCause::FollowedLeader,
    }
}

/// Whether only the time of this replica's file, which may be wrong, has removed the records of an entry.
fn is_by_file_time(detail: &Detail) -> bool {
    detail.flag == Some(DetailFlag::FileTime)
}
