//! Turns a metadata step, or a round of the backlog, into an ordered list of actions.
//!
//! Role changes are cheap and come first. Creating and renaming log directories takes much longer, so it goes to the
//! [backlog](crate::backlog). A large topic therefore delays neither requests nor leader changes of other topics.
//!
//! Invariants:
//! - Configs apply before roles, and a log is restored and truncated before its replica gets a role.
//! - A log is renamed before another log with its name is created.
//! - The first step opens all assigned replicas, because checkpoints are written from the hosted partitions.
//! - A step visits only the partitions in its delta and the running moves to this broker.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use metadata::{ConfigResource, MetadataDelta, ResourceKind, Topic};
use model::{DirectoryId, NodeId, PartitionIndex, TopicId, TopicPartition, is_internal_topic};

use crate::backlog::CreationRound;
use crate::balancer::{self, IncomingMoves, MoveAction};
use crate::mirror::Truncation;
use crate::removal::RemovalKind;
use crate::restore::InPlaceRestore;
use crate::view::{BrokerView, PartitionKey};

/// The state of the broker before a step. Only the executor changes it, so it stays valid without a lock.
pub struct LocalState<'a> {
    /// Whether no step was applied since the startup.
    pub is_first_step: bool,
    /// The broker's replicas among the changed partitions and the deleted topics.
    pub replicas: BTreeMap<PartitionKey, ReplicaPresence>,
    /// The logs with a topic ID that were loaded at startup, and that no partition has claimed.
    pub unclaimed: Vec<(&'a TopicPartition, TopicId)>,
    /// The log directories that were usable at startup.
    pub dirs: Vec<DirectoryId>,
    /// The balancer's running moves to this broker.
    pub incoming: &'a IncomingMoves,
}

/// The form in which a replica exists on the broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaPresence {
    /// It waits in the backlog.
    Queued,
    /// It is a hosted partition.
    Hosted,
    /// It is hosted without a log, because its log directory is not in `log.dirs`.
    DirMissing,
}

/// The work of one step.
pub struct StepPlan {
    /// The actions, in order.
    pub actions: Vec<Action>,
    /// The new replicas that go to the backlog afterwards.
    pub queued: Vec<PartitionKey>,
    /// Whether it queues or removes replicas, so that a round of the backlog follows at once.
    pub starts_round: bool,
}

/// One effect on the broker. A failure affects only its own replica or log directory, and the later actions still run.
#[derive(Debug, PartialEq, Eq)]
pub enum Action {
    /// Schedules the deletion of the remote objects of a topic that bypassed the trash.
    DeleteRemoteFolder(TopicId),
    /// Applies the broker's dynamic configs.
    ConfigureBroker,
    /// Gives a restored topic the recent settings of the deleted one.
    InheritSettings { from: TopicId, to: TopicId },
    /// Applies a topic's settings to the trash and to its replicas.
    ConfigureTopic(TopicId),
    /// Takes a hosted replica out of service, and queues its log for renaming.
    RemoveReplica(PartitionKey),
    /// Queues a log that was loaded at startup for renaming.
    RemoveUnclaimed(TopicPartition, RemovalKind),
    /// Renames the queued logs with these names.
    RenameLogs(Vec<TopicPartition>),
    /// Renames all queued logs.
    RenameAllLogs,
    /// Opens, restores or creates the logs of new replicas, and hosts them without a role.
    OpenReplicas(Vec<PartitionKey>),
    /// Returns records from the trash to their logs. A replica that fails gets no role from the next `AssignRoles`.
    RestoreInPlace(Vec<InPlaceRestore>),
    /// Removes the records that a mirror has given up.
    TruncateMirrored(Vec<Truncation>),
    /// Makes replicas leaders or followers.
    AssignRoles(Vec<PartitionKey>),
    /// Passes the removals and roles so far to the fetchers, with the brokers whose registration changed.
    UpdateFetchers(BTreeSet<NodeId>),
    /// Follows a change of the balancer's moves.
    Balancer(MoveAction),
}

/// The replicas that a step concerns. One that gets a new log directory is both removed and added.
#[derive(Default)]
struct ReplicaChanges {
    removed: Vec<PartitionKey>,
    retained: Vec<PartitionKey>,
    added: Vec<PartitionKey>,
}

/// Plans the step that `changes` describes.
pub fn plan(view: BrokerView<'_>, changes: &MetadataDelta, local: &LocalState<'_>) -> StepPlan {
    let is_known_deleted = |topic: TopicId| view.image.deleted_topic(topic).is_some();
    let ReplicaChanges { removed, retained, added } = classify(view, changes, local);
    // The broker is unfenced after its first step, and coordinators look up their partitions after each step.
    let (urgent, queued): (Vec<_>, Vec<_>) = added.into_iter().partition(|key| {
        local.is_first_step
            || view.image.topic_by_id(key.0).is_some_and(|it| is_internal_topic(it.name.as_str()))
    });
    let starts_round = !queued.is_empty() || !removed.is_empty();

    let bypassed_trash = changes.topics_deleted.keys().copied().filter(|topic| !is_known_deleted(*topic));
    let mut actions: Vec<_> = bypassed_trash.map(Action::DeleteRemoteFolder).collect();
    actions.extend(plan_configs(view, changes));
    actions.extend(removed.into_iter().map(Action::RemoveReplica));
    for &(name, topic) in local.unclaimed.iter().filter(|(_, topic)| is_known_deleted(*topic)) {
        actions.push(Action::RemoveUnclaimed(name.clone(), RemovalKind::TopicDeleted(topic)));
    }
    actions.extend(plan_roles(view, retained, changes.brokers.clone()));
    actions.extend(plan_creation(view, &CreationRound { completed: urgent.clone(), create: urgent }));
    actions.extend(balancer::plan(view, changes, local.incoming).into_iter().map(Action::Balancer));
    StepPlan { actions, queued, starts_round }
}

/// Plans the creation of the replicas that the metadata still assigns to this broker, and the roles of the completed ones.
pub fn plan_creation(view: BrokerView<'_>, round: &CreationRound) -> Vec<Action> {
    if round.create.is_empty() {
        return Vec::new();
    }
    let assigned: Vec<_> = round.create.iter().copied().filter(|key| view.assigned(*key).is_some()).collect();
    let partitions = || assigned.iter().filter_map(|key| Some((view.image.topic_by_id(key.0)?, key.1)));
    // A restored topic needs the log of a deleted one in the trash, which may have had any name.
    let rename = if partitions().any(|(topic, _)| topic.origin.is_some()) {
        Action::RenameAllLogs
    } else {
        let names =
            partitions().map(|(topic, partition)| TopicPartition { topic: topic.name.clone(), partition });
        Action::RenameLogs(names.collect())
    };
    let mut actions = vec![rename, Action::OpenReplicas(assigned)];
    actions.extend(plan_roles(view, round.completed.clone(), BTreeSet::new()));
    actions
}

/// Plans the actions that put `replicas` into service in their current roles.
pub fn plan_roles(
    view: BrokerView<'_>,
    replicas: Vec<PartitionKey>,
    changed_brokers: BTreeSet<NodeId>,
) -> Vec<Action> {
    let restores: Vec<_> = replicas.iter().filter_map(|key| InPlaceRestore::of(view, *key)).collect();
    let truncations: Vec<_> = replicas.iter().filter_map(|key| Truncation::of(view, *key)).collect();
    let mut actions = Vec::new();
    if !restores.is_empty() {
        actions.push(Action::RestoreInPlace(restores));
    }
    if !truncations.is_empty() {
        actions.push(Action::TruncateMirrored(truncations));
    }
    if !replicas.is_empty() {
        actions.push(Action::AssignRoles(replicas));
    }
    actions.push(Action::UpdateFetchers(changed_brokers));
    actions
}

fn classify(view: BrokerView<'_>, changes: &MetadataDelta, local: &LocalState<'_>) -> ReplicaChanges {
    use ReplicaPresence::{DirMissing, Hosted, Queued};
    let mut replicas = ReplicaChanges::default();
    for &topic in changes.topics_deleted.keys() {
        let all = (topic, PartitionIndex::new(i32::MIN))..=(topic, PartitionIndex::new(i32::MAX));
        let hosted = local.replicas.range(all).filter(|(_, presence)| **presence != Queued);
        replicas.removed.extend(hosted.map(|(key, _)| *key));
    }
    for &key in changes.partitions.iter().filter(|key| view.image.topic_by_id(key.0).is_some()) {
        match (local.replicas.get(&key), view.assigned(key)) {
            (Some(DirMissing), Some(it))
                if it.directory(view.node).is_some_and(|dir| local.dirs.contains(&dir)) =>
            {
                replicas.removed.push(key);
                replicas.added.push(key);
            }
            (Some(Hosted | DirMissing), Some(_)) => replicas.retained.push(key),
            (Some(Hosted | DirMissing), None) => replicas.removed.push(key),
            (None, Some(_)) => replicas.added.push(key),
            (Some(Queued), _) | (None, None) => {}
        }
    }
    replicas
}

fn plan_configs(view: BrokerView<'_>, changes: &MetadataDelta) -> Vec<Action> {
    let (image, mut actions) = (view.image, Vec::new());
    let of_broker = [ConfigResource::all_brokers(), ConfigResource::broker(view.node)];
    let topics: Vec<&Topic> = if of_broker.iter().any(|it| changes.configs.contains(it)) {
        actions.push(Action::ConfigureBroker);
        image.topics().collect()
    } else {
        let named = changes.configs.iter().filter(|it| it.kind == ResourceKind::TOPIC);
        let created = changes.topics_created.keys().filter_map(|id| image.topic_by_id(*id));
        let mirrored = changes.mirrors.then(|| image.mirrors().topics()).into_iter().flatten();
        let mirrored = mirrored.filter_map(|it| image.topic_by_id(it.topic_id));
        named.filter_map(|it| image.topic(&it.name)).chain(created).chain(mirrored).collect()
    };
    for topic in topics {
        if let Some(origin) = topic.origin.as_ref().filter(|it| it.is_deleted_topic) {
            actions.push(Action::InheritSettings { from: origin.topic_id, to: topic.id });
        }
        // Even without a replica, since a reassignment may bring one.
        actions.push(Action::ConfigureTopic(topic.id));
    }
    actions
}
