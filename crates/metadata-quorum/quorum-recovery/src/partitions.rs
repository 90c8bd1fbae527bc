//! Makes the partitions of surviving metadata agree with the logs on the brokers' disks.
//!
//! A follower truncates whatever its leader lacks, and the ISR in the surviving metadata may be stale. So every
//! partition starts without a leader and with one ISR member, the replica with the most advanced log. A broker may
//! not return with the log that was read here, so the partition also stores the end of each log, and the controller
//! ranks the replicas again as their brokers register. The others rejoin the ISR as they catch up.
//!
//! Invariant: no replica is removed from a partition, and no partition from a topic.

use std::collections::{BTreeMap, BTreeSet};

use metadata::{DIRECTORY_UNASSIGNED, Image, PartitionRegistration, ResourceKind};
use model::recovery::PARTITION_EPOCH_GAP;
use model::{
    DirectoryId, LeaderEpoch, NodeId, OFFSETS_TOPIC, Offset, PartitionIndex, TRANSACTIONS_TOPIC, TopicId,
    TopicName, TopicPartition, is_planted,
};
use record_schemas::metadata::{
    ConfigRecord, MetadataRecord, PartitionRecord, RecoveredLog, RecoveredLogs, TopicRecord,
};

use crate::error::RecoveryError;
use crate::survivor::ReplicaLog;

/// A directory with a higher partition index is not restored, because all lower partitions would have to be created.
const RESTORED_INDEX_MAX: i32 = 100_000;

/// Each new voter adds its own multiple of this, up to half a gap, to the leader epochs. If two recoveries both lead, their records then
/// have different epochs, so that replication notices where the logs diverge.
const VOTER_EPOCH_STEP: i32 = 1_000;
/// A prime, so that round IDs such as 100 and 200 get different multiples.
const VOTER_EPOCH_SLOTS: i32 = 47;

/// The findings from comparing the partition logs with the surviving metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionReport {
    /// Partitions whose logs have a leader epoch that the metadata lacks, which proves that changes were lost.
    pub ahead_of_metadata: Vec<TopicPartition>,
    /// Partitions whose leader was on a lost broker. They continue without the records that only it had.
    pub lost_leader: Vec<TopicPartition>,
    /// Partitions with no replica that is known to be in sync. They wait for a lost broker.
    pub offline: Vec<TopicPartition>,
    /// Partitions whose latest records were found only in copies of disks. They wait for those brokers.
    pub only_in_copies: Vec<TopicPartition>,
    /// Topics that exist only on disk, and are restored without their configs.
    pub restored_topics: Vec<TopicName>,
    /// Partitions of known topics that exist only on disk, and are restored.
    pub restored_partitions: Vec<TopicPartition>,
    /// Logs with records that belong to no topic, with their brokers, which rename them to `-stray`.
    pub stray: Vec<(NodeId, TopicPartition)>,
}

/// The logs of each partition.
type LogsByPartition<'a> = BTreeMap<(TopicId, PartitionIndex), Vec<&'a ReplicaLog>>;

/// Tells which replicas may exist although the recovery has not read them.
pub(crate) struct Unread<'a> {
    /// The brokers that are declared lost.
    pub(crate) lost: &'a BTreeSet<NodeId>,
    /// The log directories that were read. Any other may be unmounted, or left out of `log.dirs`.
    pub(crate) read: BTreeSet<DirectoryId>,
}

impl Unread<'_> {
    /// Whether `log` may be an old copy of a replica that the metadata has in a directory that was not read.
    fn is_superseded(&self, partition: &PartitionRecord, log: &ReplicaLog) -> bool {
        self.lacks_directory(partition, log.node)
            && partition.directories.iter().all(|dir| *dir != log.directory)
            && log.end.epoch < Some(LeaderEpoch::new(partition.leader_epoch))
    }

    fn lacks_directory(&self, partition: &PartitionRecord, node: NodeId) -> bool {
        let mut replicas = partition.replicas.iter().zip(&partition.directories);
        replicas.any(|(id, dir)| *id == node.get() && !dir.is_reserved() && !self.read.contains(dir))
    }

    /// Returns the brokers of such replicas of `partition`, whose surviving logs are `logs`.
    fn replicas_of(&self, partition: &PartitionRecord, logs: &[&ReplicaLog]) -> BTreeSet<NodeId> {
        let is_unread = |&node: &NodeId| {
            self.lost.contains(&node)
                || self.lacks_directory(partition, node) && logs.iter().all(|log| log.node != node)
        };
        partition.replicas.iter().map(|id| NodeId::new(*id)).filter(is_unread).collect()
    }
}

/// Repairs the partitions among `records`, the snapshot of `image`, and adds those that exist only in `logs`. Topics
/// that are `known` but not in the image were deleted. `voter` is the ID of the new voter.
pub(crate) fn repair_partitions(
    image: &Image,
    logs: &[&ReplicaLog],
    unread: &Unread<'_>,
    known: &BTreeSet<TopicId>,
    voter: i32,
    records: &mut Vec<MetadataRecord>,
) -> Result<PartitionReport, RecoveryError> {
    let mut report = PartitionReport::default();
    let mut ids: BTreeMap<&TopicName, TopicId> =
        image.topics().map(|topic| (&topic.name, topic.id)).collect();
    for (name, id) in unknown_topics(image, logs, known) {
        records.extend(restored_topic(name, id));
        report.restored_topics.push(name.clone());
        ids.insert(name, id);
    }
    let mut by_partition = LogsByPartition::new();
    for &log in logs {
        let index = log.partition.partition;
        let id = ids.get(&log.partition.topic).filter(|id| log.topic_id.is_none_or(|own| own == **id));
        // A log that was never written has no topic ID. Without it, the partition count and so the partition of each key would change.
        let is_restorable =
            (log.topic_id.is_some() || log.end.offset == Offset::ZERO) && index.get() <= RESTORED_INDEX_MAX;
        match id.filter(|id| is_restorable || image.partition(**id, index).is_some()) {
            Some(&id) => by_partition.entry((id, index)).or_default().push(log),
            None if log.end.offset > Offset::ZERO => report.stray.push((log.node, log.partition.clone())),
            None => {}
        }
    }
    records.extend(missing_partitions(image, &by_partition));

    let names: BTreeMap<TopicId, &TopicName> = ids.into_iter().map(|(name, id)| (id, name)).collect();
    for record in records {
        let MetadataRecord::Partition(partition) = record else { continue };
        let (id, index) = (partition.topic_id, PartitionIndex::new(partition.partition_id));
        let name = TopicPartition { topic: names[&id].clone(), partition: index };
        let logs = by_partition.get(&(id, index)).map_or(&[][..], Vec::as_slice);
        let disk_epoch = logs.iter().filter_map(|log| log.end.epoch).max().unwrap_or_default().get();
        match (image.topic_by_id(id), image.partition(id, index)) {
            (Some(_), None) => report.restored_partitions.push(name.clone()),
            (_, Some(_)) if disk_epoch > partition.leader_epoch => {
                report.ahead_of_metadata.push(name.clone())
            }
            _ => {}
        }
        let logs: &Vec<_> =
            &logs.iter().copied().filter(|log| !unread.is_superseded(partition, log)).collect();
        let lost = &unread.replicas_of(partition, logs);
        let had_lost_leader = lost.contains(&NodeId::new(partition.leader));
        let recovered = assign_isr(partition, logs, lost);
        let is_complete = |log: &&ReplicaLog| recovered.rank(log.last_record()) >= recovered.best();
        if recovered.is_behind {
            report.offline.push(name.clone());
        } else if recovered.best_offset > 0 && logs.iter().copied().filter(is_complete).all(|log| log.is_copy)
        {
            report.only_in_copies.push(name.clone());
        }
        if had_lost_leader && !recovered.is_behind {
            report.lost_leader.push(name.clone());
        }
        let is_trusted = is_planted!(RecoveryElectsCopy) || is_planted!(RecoveryTrustsLeaders);
        partition.recovered_logs = (!is_trusted).then_some(recovered);
        advance_epochs(partition, disk_epoch, voter)
            .ok_or_else(|| RecoveryError::Overflow(format!("an epoch of {name}")))?;
    }
    let PartitionReport { ahead_of_metadata, lost_leader, offline, only_in_copies, .. } = &mut report;
    [ahead_of_metadata, lost_leader, offline, only_in_copies].into_iter().for_each(|names| names.sort());
    Ok(report)
}

/// Returns the topics of `image` that were deleted and created again: all their directories were read, and the logs of
/// that name belong to a topic that is not `known`.
pub(crate) fn replaced_topics(
    image: &Image,
    logs: &[&ReplicaLog],
    unread: &Unread<'_>,
    known: &BTreeSet<TopicId>,
) -> BTreeSet<TopicId> {
    let (mut replaced, mut present) = (BTreeSet::new(), BTreeSet::new());
    for log in logs {
        let Some(topic) = image.topic(log.partition.topic.as_str()) else { continue };
        match log.topic_id {
            Some(id) if !known.contains(&id) => replaced.insert(topic.id),
            None if log.end.offset == Offset::ZERO => continue,
            _ => present.insert(topic.id),
        };
    }
    let is_read = |it: &PartitionRegistration| it.directories.iter().all(|dir| unread.read.contains(dir));
    replaced.retain(|id| {
        !present.contains(id)
            && image.topic_by_id(*id).is_some_and(|topic| topic.partitions().all(|(_, it)| is_read(it)))
    });
    replaced
}

/// Returns the topics that only the logs know. Of several with one name, that with the most logs is restored.
fn unknown_topics<'a>(
    image: &Image,
    logs: &[&'a ReplicaLog],
    known: &BTreeSet<TopicId>,
) -> BTreeMap<&'a TopicName, TopicId> {
    let mut found: BTreeMap<TopicId, (usize, &TopicName)> = BTreeMap::new();
    for log in logs.iter().filter(|log| log.partition.partition.get() <= RESTORED_INDEX_MAX) {
        let is_new =
            |id: &TopicId| !known.contains(id) && image.topic(log.partition.topic.as_str()).is_none();
        if let Some(id) = log.topic_id.filter(is_new) {
            found.entry(id).or_insert((0, &log.partition.topic)).0 += 1;
        }
    }
    let mut found: Vec<_> = found.into_iter().collect();
    found.sort_by_key(|(_, (count, _))| *count);
    found.into_iter().map(|(id, (_, name))| (name, id)).collect()
}

/// Returns the records of a topic whose configs are lost. With the defaults, retention could delete its records.
fn restored_topic(name: &TopicName, topic_id: TopicId) -> [MetadataRecord; 4] {
    let config = |key: &str, value: &str| {
        let (resource_name, name, value) = (name.to_string(), key.to_owned(), Some(value.to_owned()));
        ConfigRecord { resource_type: ResourceKind::TOPIC.0, resource_name, name, value }.into()
    };
    let is_compacted = [OFFSETS_TOPIC, TRANSACTIONS_TOPIC].contains(&name.as_str());
    [
        TopicRecord { name: name.to_string(), topic_id, origin: None }.into(),
        config("cleanup.policy", if is_compacted { "compact" } else { "delete" }),
        config("retention.ms", "-1"),
        config("retention.bytes", "-1"),
    ]
}

/// Returns the partitions that have logs but are not in `image`, and the empty ones below them.
fn missing_partitions(image: &Image, logs: &LogsByPartition<'_>) -> Vec<MetadataRecord> {
    let (mut records, mut next) = (Vec::new(), BTreeMap::new());
    for (&(topic_id, index), logs) in logs {
        let first = next.insert(topic_id, index.get().saturating_add(1)).unwrap_or(0);
        let nodes: BTreeSet<i32> = logs.iter().map(|log| log.node.get()).collect();
        for partition_id in
            (first..=index.get()).filter(|it| image.partition(topic_id, PartitionIndex::new(*it)).is_none())
        {
            let mut replicas: Vec<i32> = nodes.iter().copied().collect();
            // Spreads the preferred leaders.
            replicas.rotate_left(partition_id.unsigned_abs() as usize % nodes.len());
            let has_directories = image.metadata_version().has_directories();
            let directories = vec![DIRECTORY_UNASSIGNED; if has_directories { replicas.len() } else { 0 }];
            let isr = replicas.clone();
            let partition =
                PartitionRecord { partition_id, topic_id, replicas, isr, directories, ..Default::default() };
            records.push(
                PartitionRecord { leader: -1, leader_epoch: 0, partition_epoch: 0, ..partition }.into(),
            );
        }
    }
    records
}

/// Leaves one member in the ISR, and returns the log ends that the replicas are expected to return with.
fn assign_isr(
    partition: &mut PartitionRecord,
    logs: &[&ReplicaLog],
    lost: &BTreeSet<NodeId>,
) -> RecoveredLogs {
    let eligible = eligible_replicas(partition);
    // An earlier recovery has raised the epoch, but no leader has used it.
    let epoch = partition.recovered_logs.as_ref().map_or(partition.leader_epoch, |it| it.latest_epoch);
    let preference = |log: &ReplicaLog| partition.replicas.iter().position(|id| *id == log.node.get());
    let mut ranked = logs.to_vec();
    // A log without local records may have no epoch. It is compared by its length alone.
    let disk_epoch = logs.iter().filter_map(|log| log.end.epoch).max();
    let end = |log: &ReplicaLog| {
        (log.end.epoch.or(disk_epoch.filter(|_| log.end.offset > Offset::ZERO)), log.end.offset)
    };
    ranked.sort_by_key(|log| (std::cmp::Reverse(end(log)), preference(log).unwrap_or(usize::MAX)));
    let is_lost = |id: &i32| lost.contains(&NodeId::new(*id));
    let awaited: Vec<i32> = eligible.iter().copied().filter(is_lost).collect();
    let best = best_replica(&ranked, &eligible, LeaderEpoch::new(epoch), !awaited.is_empty());
    let reference = best.or(ranked.first().copied());
    let (best_epoch, best_offset) = match reference.map_or(RecoveredLogs::EMPTY, ReplicaLog::last_record) {
        (-1, offset @ 1..) => (logs.iter().map(|log| log.last_record().0).max().unwrap_or(-1), offset),
        last_record => last_record,
    };
    let latest_epoch = reference.and_then(|log| log.end.epoch).map_or(epoch, |it| it.get().max(epoch));
    let is_behind = best.is_none() && !awaited.is_empty();
    let mut recovered =
        RecoveredLogs { latest_epoch, best_epoch, best_offset, is_behind, replicas: Vec::new() };

    // The reassignment that moved the partition to these brokers was lost.
    let is_current = |log: &ReplicaLog| {
        reference.is_some_and(|best| log.end == best.end || log.end.epoch > Some(LeaderEpoch::new(epoch)))
    };
    let moved = ranked.iter().filter(|log| is_current(log)).map(|log| log.node.get());
    partition.replicas = distinct(partition.replicas.iter().copied().chain(moved));
    let log_on = |id: i32| best.into_iter().chain(ranked.iter().copied()).find(|log| log.node.get() == id);
    if !partition.directories.is_empty() {
        partition.directories.resize(partition.replicas.len(), DIRECTORY_UNASSIGNED);
        for (id, directory) in partition.replicas.iter().zip(&mut partition.directories) {
            *directory = log_on(*id).map_or(*directory, |log| log.directory);
        }
    }
    let order = best.map(|log| log.node.get()).into_iter().chain(awaited.iter().chain(&eligible).copied());
    for broker_id in distinct(order.chain(partition.replicas.iter().copied())) {
        let (leader_epoch, end_offset) = match log_on(broker_id) {
            _ if awaited.contains(&broker_id) => recovered.required(),
            Some(log) => recovered.rank(log.last_record()).min(recovered.best()),
            // Whatever a lost broker still has is better than an empty log.
            None if is_lost(&broker_id) => recovered.required().min((-1, 1)),
            None => RecoveredLogs::EMPTY,
        };
        recovered.replicas.push(RecoveredLog { broker_id, leader_epoch, end_offset });
    }
    partition.isr = recovered.replicas.iter().take(1).map(|log| log.broker_id).collect();
    (partition.leader, partition.eligible_leader_replicas, partition.last_known_elr) = (-1, None, None);
    (partition.unconfirmed_replicas, partition.restarted_log) = (Vec::new(), None);
    partition.unconfirmed_logs.clear();
    recovered
}

/// Returns the log that may lead, of those `ranked` from the most advanced one down. `epoch` is the metadata's.
fn best_replica<'a>(
    ranked: &[&'a ReplicaLog],
    eligible: &[i32],
    epoch: LeaderEpoch,
    has_lost_eligible: bool,
) -> Option<&'a ReplicaLog> {
    let is_eligible = |log: &ReplicaLog| eligible.contains(&log.node.get());
    // A later epoch shows that the metadata's ISR is obsolete. Otherwise electing a replica outside it is unclean.
    let is_clean = ranked.iter().any(|log| is_eligible(log) || log.end.epoch > Some(epoch));
    if has_lost_eligible && !is_clean || is_planted!(RecoveryTrustsLeaders) {
        return None;
    }
    // A log outside the ISR may end with uncommitted records of an earlier leader, and would still rank first.
    let current =
        ranked.iter().find(|log| is_eligible(log) || log.end.epoch >= Some(epoch)).or(ranked.first())?;
    // The log of an ISR member may have been read from an old backup.
    let longer = ranked.iter().find(|log| log.continues(current));
    Some(longer.unwrap_or(current))
}

/// Returns the replicas that had every committed record according to the metadata, the leader first.
fn eligible_replicas(partition: &PartitionRecord) -> Vec<i32> {
    if let Some(logs) = partition.recovered_logs.as_ref() {
        let ids = logs.replicas.iter().map(|log| log.broker_id);
        return ids
            .filter(|id| partition.replicas.contains(id) && logs.rank_of(*id) >= logs.required())
            .collect();
    }
    let leader = Some(partition.leader).filter(|leader| *leader >= 0);
    let elr = partition.eligible_leader_replicas.iter().flatten();
    let mut eligible = distinct(leader.into_iter().chain(partition.isr.iter().chain(elr).copied()));
    if eligible.is_empty() {
        eligible.extend(partition.last_known_elr.iter().flatten().take(1));
    }
    eligible.retain(|id| partition.replicas.contains(id));
    eligible
}

fn distinct(ids: impl Iterator<Item = i32>) -> Vec<i32> {
    let mut seen = BTreeSet::new();
    ids.filter(|id| seen.insert(*id)).collect()
}

/// Moves both epochs above any that lost metadata or a lost broker can have. Returns `None` on overflow.
fn advance_epochs(partition: &mut PartitionRecord, disk_epoch: i32, voter: i32) -> Option<()> {
    let advance = |epoch: i32| epoch.checked_add(2 * PARTITION_EPOCH_GAP).map(|it| it - PARTITION_EPOCH_GAP);
    partition.leader_epoch = match is_planted!(RecoveryReusesEpochs) {
        true => partition.leader_epoch + 1,
        false => {
            advance(partition.leader_epoch.max(disk_epoch))? + voter % VOTER_EPOCH_SLOTS * VOTER_EPOCH_STEP
        }
    };
    partition.partition_epoch = advance(partition.partition_epoch)?;
    Some(())
}
