//! Restores, purges and expires the contents of the trash.
//!
//! A broker authorizes the user and plans. It sends the result as `CommitRestore` or `CommitPurge`.
//!
//! Invariant: after a restore, the ISR has only replicas that hold the restored records.

use std::collections::BTreeMap;
use std::time::Duration;

use config::{DELETION_PROTECTION, Layers, Overrides};
use metadata::{ConfigResource, LeaderRecoveryState, ResourceKind};
use model::{
    ErrorCode, LeaderEpoch, NodeId, PartitionIndex, RETAINING_CONFIGS, TIERED_KEY, TRASH_RETENTION_KEY,
    TopicId, is_planted,
};
use private_rpc::diagnosis::{RESTORE_REPLICATION_FACTOR, RestorePlan, RestoredPartition, TrashQuery};
use private_rpc::operations::Done;
use record_schemas::metadata::{
    ConfigRecord, DeletedPartition, DeletedTopic, MetadataRecord, PartitionRecord, PartitionRestore,
    TopicOrigin, TopicRecord, TrashPurge, deleted_state,
};
use wire::messages::create_topics_request::CreatableTopic;
use wire::messages::{CreateTopicsRequest, from_wire_uuid, topic};

use crate::decision::{ApiError, Decision};
use crate::partition_change::{ids, restored_change};
use crate::requests::create_topics;
use crate::topics::{PARTITIONS_PER_REQUEST_MAX, index};
use crate::view::ControllerView;

/// The time for which a purge or an erased topic stays in the image, so that the running brokers apply it.
const NOTICE: Duration = Duration::from_secs(3_600);
/// The same if the topic has remote objects, whose deletion may fail for a long time.
const REMOTE_NOTICE: Duration = Duration::from_secs(7 * 24 * 3_600);
/// The records of one run of [`expire`].
const EXPIRATIONS_MAX: usize = 1_000;

/// Decides a restore.
pub fn decide_restore(view: &ControllerView<'_>, plan: &RestorePlan) -> Result<Decision<Done>, ApiError> {
    let records = if plan.is_in_place { restore_in_place(view, plan) } else { restore_topic(view, plan) };
    Ok(Decision::new(records?, Done {}))
}

/// Decides a purge.
pub fn decide_purge(view: &ControllerView<'_>, query: &TrashQuery) -> Decision<Done> {
    Decision::new(purge(view, query), Done {}).divisible()
}

/// Returns the time for which a deleted topic can be restored.
pub fn retention(view: &ControllerView<'_>) -> Duration {
    let default = Layers::defaults().number(TRASH_RETENTION_KEY).unwrap_or(i64::MAX);
    Duration::from_millis(view.image.trash_retention_ms(default).unsigned_abs())
}

/// Erases the deleted topics that have expired, and drops what all brokers have applied. The response tells whether more
/// remain.
pub fn expire(view: &ControllerView<'_>) -> Decision<bool> {
    let is_older = |time: i64, age: Duration| {
        // A trash that is turned off does not wait for the clock.
        u128::try_from(view.confirmed_time.get().saturating_sub(time)).unwrap_or(0) >= age.as_millis()
    };
    let retention = retention(view);
    let are_all_running = view.image.brokers().all(|broker| !broker.fenced);
    let topics = view.image.deleted_topics().filter_map(|it| match it.is_restorable() {
        true => is_older(it.time, retention).then(|| in_state(view, it, deleted_state::ERASED)),
        // Its transactions may still be open in its successor, or in that topic's trash entries.
        false
            if !it.restored_as.is_zero()
                && (!is_older(it.time, retention) || view.image.deleted_topic(it.restored_as).is_some()) =>
        {
            None
        }
        false => (are_all_running
            && is_older(it.time, if it.remote_folder.is_empty() { NOTICE } else { REMOTE_NOTICE }))
        .then(|| in_state(view, it, deleted_state::FORGOTTEN)),
    });
    let purges = view.image.purges().filter(|it| are_all_running && is_older(it.time, NOTICE));
    let purges = purges.map(|it| TrashPurge { is_done: true, ..it.clone() }.into());
    let records: Vec<MetadataRecord> =
        topics.map(MetadataRecord::from).chain(purges).take(EXPIRATIONS_MAX).collect();
    let has_more = records.len() == EXPIRATIONS_MAX;
    Decision::new(records, has_more).divisible()
}

/// Marks the copies of deleted topics on a broker that may have lost its unflushed writes.
pub(crate) fn mark_unflushed(view: &ControllerView<'_>, node: NodeId, records: &mut Vec<MetadataRecord>) {
    let broker = node.get();
    for deleted in view.image.deleted_topics() {
        let is_flushed = deleted.configs.iter().any(|it| it.name == "flush.messages" && it.value == "1");
        if !is_flushed && deleted.partitions.iter().any(|it| it.is_intact_on(broker)) {
            let mut marked = deleted.clone();
            for partition in marked.partitions.iter_mut().filter(|it| it.is_intact_on(broker)) {
                partition.unflushed.push(broker);
            }
            records.push(marked.into());
        }
    }
}

fn purge(view: &ControllerView<'_>, query: &TrashQuery) -> Vec<MetadataRecord> {
    let restores = view.image.deleted_topics().filter(|it| it.state == deleted_state::RESTORED);
    let time = restores.map(|it| it.time).fold(time_after_purges(view), i64::max);
    let purge = TrashPurge { time, topic: query.topic.clone(), topic_id: query.topic_id, is_done: false };
    let covered =
        view.image.deleted_topics().filter(|it| it.is_restorable() && purge.covers(&it.name, it.topic_id));
    let mut records: Vec<MetadataRecord> =
        covered.map(|it| in_state(view, it, deleted_state::ERASED).into()).collect();
    // It comes last, so that a broker which has applied it creates no more entries for those topics.
    records.push(purge.into());
    records
}

/// Returns the time for a new record. Times order purges and restores, so they increase even if the clock goes back.
fn time_after_purges(view: &ControllerView<'_>) -> i64 {
    view.image.purges().next_back().map_or(0, |last| last.time + 1).max(view.wall_clock.get())
}

fn in_state(view: &ControllerView<'_>, topic: &DeletedTopic, state: i8) -> DeletedTopic {
    let remote_folder =
        if state == deleted_state::ERASED { topic.remote_folder.clone() } else { String::new() };
    let (name, time) = (topic.name.clone(), time_after_purges(view));
    // Brokers compare the last leader epochs with the folder before they clear it.
    let epoch = |it: &DeletedPartition| DeletedPartition {
        leader_epoch: it.leader_epoch,
        ..DeletedPartition::default()
    };
    let partitions =
        if remote_folder.is_empty() { Vec::new() } else { topic.partitions.iter().map(epoch).collect() };
    DeletedTopic {
        topic_id: topic.topic_id,
        name,
        state,
        time,
        remote_folder,
        partitions,
        ..DeletedTopic::default()
    }
}

fn restore_in_place(view: &ControllerView<'_>, plan: &RestorePlan) -> Result<Vec<MetadataRecord>, ApiError> {
    if view.image.mirrors().read_only(plan.topic_id).is_some() {
        let message = format!("Topic '{}' is mirrored. Restore its records into a new topic.", plan.topic);
        return Err(ApiError::new(ErrorCode::PolicyViolation, message));
    }
    let change = |restored: &RestoredPartition| {
        let index = PartitionIndex::new(restored.partition);
        let partition = view.image.partition(plan.topic_id, index)?;
        let can_lead =
            |node: &NodeId| partition.directory(*node).is_some_and(|dir| view.can_lead(*node, dir));
        let holders = restored.holders.iter().map(|it| NodeId::new(*it));
        let isr: Vec<NodeId> = holders
            .filter(|it| partition.leader.is_some() && partition.isr.contains(it) && can_lead(it))
            .collect();
        if isr.len() < partition.restore_holders_min() {
            return None;
        }
        let isr = if is_planted!(UnrestoredFollowerInSync) { partition.isr.to_vec() } else { isr };
        let restore = PartitionRestore {
            first_leader_epoch: partition.restore().map_or(0, |it| it.first_leader_epoch),
            end_offset: partition.restore().map_or(0, |it| it.end_offset),
            accepts_gap: partition.restore().is_some_and(|it| it.accepts_gap),
            ..partition_restore(restored, partition.leader_epoch.next(), -1)
        };
        Some(MetadataRecord::from(restored_change((plan.topic_id, index), partition, &isr, restore)))
    };
    let message =
        "Too few ISR members with the records are available. Try again, or restore into a new topic (--as).";
    let changed = || ApiError::new(ErrorCode::LeaderNotAvailable, message);
    plan.partitions.iter().map(|it| change(it).ok_or_else(changed)).collect()
}

fn restore_topic(view: &ControllerView<'_>, plan: &RestorePlan) -> Result<Vec<MetadataRecord>, ApiError> {
    let existing = view.image.topic(&plan.target).and_then(|it| it.origin.as_ref());
    if existing.is_some_and(|it| (it.topic_id, it.is_deleted_topic) == (plan.topic_id, plan.is_deleted_topic))
    {
        // The broker has repeated its request after a failover.
        return Ok(Vec::new());
    }
    let deleted = view.image.deleted_topic(plan.topic_id).filter(|it| it.is_restorable());
    let continued = deleted.filter(|_| plan.is_deleted_topic);
    if plan.is_deleted_topic && continued.is_none() {
        let message = format!("Topic '{}' has just expired, or was purged or restored.", plan.topic);
        return Err(ApiError::new(ErrorCode::UnknownTopicOrPartition, message));
    }
    if continued.is_some_and(create_topics::is_restorable_registry) && plan.target != plan.topic {
        return Err(ApiError::new(
            ErrorCode::PolicyViolation,
            create_topics::CreateTopicError::RegistryInTrash,
        ));
    }
    if plan.target != plan.topic && model::is_internal_topic(&plan.target) {
        let message = format!("Records cannot be restored into the internal topic '{}'.", plan.target);
        return Err(ApiError::new(ErrorCode::InvalidRequest, message));
    }
    let topic_id = new_topic_id(view, &plan.target, continued)?;
    let origin = TopicOrigin {
        topic: plan.topic.clone(),
        topic_id: plan.topic_id,
        is_deleted_topic: plan.is_deleted_topic,
        remote_folder: continued.map(|it| it.remote_folder.clone()).unwrap_or_default(),
    };
    let mut records = vec![TopicRecord { name: plan.target.clone(), topic_id, origin: Some(origin) }.into()];
    records.extend(configs(view, plan, continued).into_iter().map(|(name, value)| {
        let (resource_type, resource_name) = (ResourceKind::TOPIC.0, plan.target.clone());
        ConfigRecord { resource_type, resource_name, name, value: Some(value) }.into()
    }));
    // The former replicas and the last leader epoch of each partition.
    let former: Vec<(Vec<i32>, i32)> = match (deleted, view.image.topic_by_id(plan.topic_id)) {
        (Some(deleted), _) => {
            deleted.partitions.iter().map(|it| (it.replicas.clone(), it.leader_epoch)).collect()
        }
        (None, live) => live
            .iter()
            .flat_map(|it| it.partitions())
            .map(|(_, it)| (ids(&it.replicas), it.leader_epoch.get()))
            .collect(),
    };
    let planned: BTreeMap<_, _> =
        plan.partitions.iter().map(|it| (PartitionIndex::new(it.partition), it)).collect();
    let count =
        planned.keys().next_back().map_or(0, |last| last.get().unsigned_abs() as usize + 1).max(former.len());
    if count > PARTITIONS_PER_REQUEST_MAX.max(former.len()) {
        return Err(ApiError::new(ErrorCode::PolicyViolation, create_topics::CreateTopicError::TooMany));
    }
    let active: Vec<NodeId> =
        view.usable_brokers().iter().filter(|it| !it.fenced).map(|it| it.node).collect();
    for position in 0..count {
        let restored = planned.get(&index(position)).copied().filter(|it| !it.holders.is_empty());
        let mut record = new_partition(view, (former.get(position), restored), (&active, position))?;
        (record.topic_id, record.partition_id) = (topic_id, index(position).get());
        defer_election(&mut record);
        records.push(record.into());
    }
    let restored = continued.map(|it| DeletedTopic {
        partitions: restored_partitions(it, &planned),
        ..in_state(view, it, deleted_state::RESTORED)
    });
    records.extend(restored.map(|it| DeletedTopic { restored_as: topic_id, ..it }.into()));
    Ok(records)
}

/// Retains the last leader epochs, and the complete replicas if one has a copy. The leaders of the restored topic identify
/// its open transactions by them.
fn restored_partitions(
    deleted: &DeletedTopic,
    planned: &BTreeMap<PartitionIndex, &RestoredPartition>,
) -> Vec<DeletedPartition> {
    let mut partitions = deleted.partitions.clone();
    for (position, partition) in partitions.iter_mut().enumerate() {
        let restored = planned.get(&index(position)).filter(|it| !it.is_incomplete);
        partition.replicas.clear();
        if !restored.is_some_and(|it| it.holders.iter().any(|node| partition.is_intact_on(*node))) {
            partition.complete.clear();
        }
    }
    partitions
}

/// Validates the name of a new topic as CreateTopics does, and returns an ID for it.
fn new_topic_id(
    view: &ControllerView<'_>,
    name: &str,
    restored: Option<&DeletedTopic>,
) -> Result<TopicId, ApiError> {
    let creatable =
        CreatableTopic::default().with_name(topic(name)).with_num_partitions(1).with_replication_factor(1);
    let request = CreateTopicsRequest::default().with_topics(vec![creatable]).with_validate_only(true);
    let result = create_topics::decide_restoring(view, &request, restored).response.topics.remove(0);
    match ErrorCode::from_code(result.error_code) {
        ErrorCode::None => Ok(from_wire_uuid(result.topic_id)),
        code => Err(ApiError::new(code, result.error_message.unwrap_or_default())),
    }
}

fn configs(view: &ControllerView<'_>, plan: &RestorePlan, continued: Option<&DeletedTopic>) -> Overrides {
    if let Some(deleted) = continued {
        let stored = deleted.configs.iter().map(|it| (it.name.clone(), it.value.clone()));
        // The schema registry's topic is protected again.
        let protection = create_topics::is_restorable_registry(deleted)
            .then(|| (DELETION_PROTECTION.to_owned(), "true".to_owned()));
        return stored.chain(protection).collect();
    }
    let live = view
        .image
        .topic_by_id(plan.topic_id)
        .and_then(|it| view.image.configs(&ConfigResource::topic(it.name.as_str())));
    let inherited = live
        .into_iter()
        .flatten()
        .filter(|(key, _)| ["max.message.bytes", "min.insync.replicas"].contains(&key.as_str()));
    let tiered =
        plan.partitions.iter().any(|it| !it.source_folder.is_empty()).then_some((TIERED_KEY, "true"));
    let retaining =
        RETAINING_CONFIGS.into_iter().chain(tiered).map(|(key, value)| (key.to_owned(), value.to_owned()));
    inherited.map(|(key, value)| (key.clone(), value.clone())).chain(retaining).collect()
}

/// Assigns a partition to its `former` replicas as far as they are registered, and to the broker with its records. That
/// one is the leader and the whole ISR. Other replicas are taken from `active`, starting at `position`.
fn new_partition(
    view: &ControllerView<'_>,
    (former, restored): (Option<&(Vec<i32>, i32)>, Option<&RestoredPartition>),
    (active, position): (&[NodeId], usize),
) -> Result<PartitionRecord, ApiError> {
    let is_registered = |node: &NodeId| view.image.broker(*node).is_some();
    let source = restored.map(|it| NodeId::new(it.holders[0])).filter(is_registered);
    let wanted = former.map_or(RESTORE_REPLICATION_FACTOR, |(replicas, _)| replicas.len()).max(1);
    let mut replicas: Vec<NodeId> =
        former.iter().flat_map(|(it, _)| it).map(|it| NodeId::new(*it)).filter(is_registered).collect();
    let others = active.iter().cycle().skip(position % active.len().max(1)).take(active.len());
    if let Some(source) = source.filter(|it| !replicas.contains(it)) {
        replicas.insert(0, source);
    }
    replicas.extend(others.filter(|it| !replicas.contains(it)).collect::<Vec<_>>());
    replicas.truncate(wanted);
    let is_active = |node: &&NodeId| view.is_active(**node);
    let isr: Vec<NodeId> = match source {
        Some(source) => vec![source],
        None if replicas.iter().any(|it| is_active(&it)) => {
            replicas.iter().filter(is_active).copied().collect()
        }
        None => replicas.iter().copied().take(1).collect(),
    };
    if isr.is_empty() || restored.is_some() != source.is_some() {
        return Err(ApiError::new(
            ErrorCode::BrokerNotAvailable,
            "A broker left the cluster during the restore. Try again.",
        ));
    }
    let awaited = restored.filter(|it| it.end_offset < 0).map(|it| it.holders.clone()).unwrap_or_default();
    let last_epoch = former.map_or(-1, |it| it.1).max(restored.map_or(-1, |it| it.leader_epoch)).max(0);
    let epoch = LeaderEpoch::new(last_epoch).next();
    Ok(PartitionRecord {
        leader: isr.iter().find(is_active).map_or(-1, |it| it.get()),
        leader_epoch: epoch.get(),
        partition_epoch: 0,
        // A broker that returns may have more records, which it must not just truncate.
        unclean_epoch: epoch.get(),
        directories: replicas.iter().map(|node| view.default_dir(*node)).collect(),
        restore: restored
            .map(|it| PartitionRestore { awaited, ..partition_restore(it, epoch, it.holders[0]) }),
        replicas: ids(&replicas),
        isr: ids(&isr),
        ..PartitionRecord::default()
    })
}

/// Leaves a partition with several replicas offline, until [`crate::unclean_recovery`] has compared the opened logs. A
/// leader that restarted before it opened its copy would be taken for one that has lost its log.
fn defer_election(record: &mut PartitionRecord) {
    let may_have_records = record.restore.as_ref().is_some_and(|it| it.end_offset != 0);
    // The comparison would correct a plan that picks the worst copy.
    let trusts_plan = is_planted!(RestoreTrustsSource) || is_planted!(RestorePicksWorstCopy);
    if may_have_records && record.replicas.len() > 1 && !trusts_plan {
        record.leader = -1;
        record.leader_recovery_state = LeaderRecoveryState::Recovering.to_wire();
    }
}

fn partition_restore(restored: &RestoredPartition, epoch: LeaderEpoch, broker_id: i32) -> PartitionRestore {
    PartitionRestore {
        leader_epoch: epoch.get(),
        broker_id,
        entry_id: restored.entry_id.clone(),
        start_offset: restored.start_offset,
        remote_start_offset: restored.remote_start_offset,
        first_leader_epoch: epoch.get(),
        awaited: Vec::new(),
        source_folder: restored.source_folder.clone(),
        diverged_at: restored.diverged_at,
        end_offset: restored.end_offset,
        accepts_gap: restored.accepts_gap,
    }
}

#[cfg(test)]
mod tests;
