//! Creates mirrors, and changes the states of their topics.
//!
//! A broker authorizes the user and reads the source. It then sends the change as a private operation.
//!
//! Invariant: a topic becomes writable only after each of its leaders has ended the source's transactions.

mod reports;
mod sync;

use std::collections::BTreeMap;

use metadata::{Image, Topic};
use mirror::{MirrorOptions, SourceSettings};
use model::{ErrorCode, SCHEMAS_TOPIC};
use private_rpc::diagnosis::{MirrorEntry, MirrorRequest};
use private_rpc::operations::{CommitMirrorChange, Done, MirrorAction, ReportMirror, SyncMirror};
use record_schemas::metadata::{
    MetadataRecord, Mirror, MirrorSetting, MirrorState, MirrorTruncation, MirroredPartition, MirroredTopic,
    PartitionChangeRecord,
};

use crate::decision::{ApiError, Decision};
use crate::requests::schema_ids;
use crate::view::ControllerView;

/// The limit for a mirror's settings, which may include a CA bundle. They must fit into one record.
const SETTINGS_BYTES_MAX: usize = 512 << 10;

type Records = Result<Vec<MetadataRecord>, ApiError>;

/// Decides an operator's change.
pub fn decide_change(
    view: &ControllerView<'_>,
    change: &CommitMirrorChange,
) -> Result<Decision<Done>, ApiError> {
    let mut records = change_records(view, change)?;
    if change.request.is_dry_run {
        records.clear();
    }
    let decision = Decision::new(records, Done {});
    // A truncation needs its leader epoch.
    Ok(if change.request.truncates { decision } else { decision.divisible() })
}

/// Applies the source's topics, configs or ACLs. The response has the reason for each skipped topic.
pub fn decide_sync(
    view: &ControllerView<'_>,
    request: &SyncMirror,
) -> Result<Decision<Vec<String>>, ApiError> {
    let mut skipped = Vec::new();
    let records = sync::decide(view, find(view.image, &request.name)?, request, &mut skipped)?;
    let decision = Decision::new(records, skipped);
    // A new topic must be read-only from its first record on.
    Ok(if request.topics.is_empty() { decision.divisible() } else { decision })
}

/// Stores the reports of leaders.
pub fn decide_reports(view: &ControllerView<'_>, request: &ReportMirror) -> Result<Decision<Done>, ApiError> {
    let records = reports::decide(view.image, find(view.image, &request.name)?, &request.reports);
    // The report of a topic's last promoted partition also changes the topic's state, so the records are atomic.
    Ok(Decision::new(records, Done {}))
}

fn find<'a>(image: &'a Image, name: &str) -> Result<&'a Mirror, ApiError> {
    let unknown = || ApiError::new(ErrorCode::ResourceNotFound, format_args!("There is no mirror '{name}'."));
    image.mirrors().get(name).map(|it| &**it).ok_or_else(unknown)
}

fn change_records(view: &ControllerView<'_>, change: &CommitMirrorChange) -> Records {
    let request = &change.request;
    match (change.action, find(view.image, &request.name)) {
        (MirrorAction::Create, _) => create(view.image, change),
        (_, Err(unknown)) => Err(unknown),
        (MirrorAction::Alter, Ok(mirror)) => Ok(vec![with_settings(mirror, request)?.into()]),
        (MirrorAction::Delete, Ok(mirror)) => delete(view.image, mirror),
        (MirrorAction::Pause, Ok(_)) => {
            Ok(set_state(&select(view.image, request)?, MirrorState::Paused).collect())
        }
        (MirrorAction::Resume, Ok(_)) => resume(view, request),
        (MirrorAction::Promote | MirrorAction::FailOver, Ok(mirror)) => {
            // The source is obsolete, so a topic that is deleted here must not return from it.
            let closed = (request.topics.is_empty() && !mirror.is_closed)
                .then(|| Mirror { is_closed: true, ..Mirror::clone(mirror) });
            let topics = select(view.image, request)?;
            if change.action == MirrorAction::Promote {
                topics.iter().try_for_each(|(topic, _)| check_complete(view.image, topic))?;
            }
            let may_lack_schemas = change.action == MirrorAction::FailOver
                && topics.iter().any(|(it, _)| it.name.as_str() == SCHEMAS_TOPIC);
            let reserved = schema_ids::skip_after_failover(view.image).filter(|_| may_lack_schemas);
            Ok(reserved
                .chain(closed.map(Into::into))
                .chain(set_state(&topics, MirrorState::Promoting))
                .collect())
        }
    }
}

fn create(image: &Image, change: &CommitMirrorChange) -> Records {
    let name = &change.request.name;
    mirror::validate_name(name).map_err(invalid)?;
    if let Some(node) = image.node_without_private_records() {
        let message = format!(
            "Node {node} runs Kafka or a release without mirroring. Upgrade it, or unregister it if it is gone."
        );
        return Err(ApiError::new(ErrorCode::UnsupportedVersion, message));
    }
    let empty = Mirror {
        name: name.clone(),
        source_cluster_id: change.source_cluster_id.clone(),
        ..Mirror::default()
    };
    let mirror = with_settings(&empty, &change.request)?;
    match image.mirrors().get(name) {
        None => Ok(vec![mirror.into()]),
        // The request was repeated.
        Some(existing) if **existing == mirror => Ok(Vec::new()),
        Some(_) => Err(ApiError::new(
            ErrorCode::DuplicateResource,
            format_args!(
                "Mirror '{name}' already exists. Change it with `kastle mirrors alter`, or choose another name."
            ),
        )),
    }
}

/// Returns the mirror with the request's options added, and with its source settings if it has any.
fn with_settings(mirror: &Mirror, request: &MirrorRequest) -> Result<Mirror, ApiError> {
    let merged = |base: &[MirrorSetting], changes: &[MirrorEntry]| {
        let pairs =
            base.iter().map(|it| (&it.name, &it.value)).chain(changes.iter().map(|it| (&it.name, &it.value)));
        let sorted = BTreeMap::from_iter(pairs).into_iter();
        Vec::from_iter(sorted.map(|(name, value)| MirrorSetting { name: name.clone(), value: value.clone() }))
    };
    let source = if request.source.is_empty() { mirror.source.clone() } else { merged(&[], &request.source) };
    let options = merged(&mirror.options, &request.options);
    if source.iter().chain(&options).map(|it| it.name.len() + it.value.len()).sum::<usize>()
        > SETTINGS_BYTES_MAX
    {
        return Err(invalid(format_args!(
            "a mirror's settings are limited to {} KiB",
            SETTINGS_BYTES_MAX >> 10
        )));
    }
    MirrorOptions::parse(&options).map_err(invalid)?;
    SourceSettings::parse(&source).map_err(invalid)?;
    Ok(Mirror { source, options, ..mirror.clone() })
}

fn delete(image: &Image, mirror: &Mirror) -> Records {
    let name = &mirror.name;
    if let Some((topic, _)) = mirror::topics::of_mirror(image, name).find(|(_, it)| it.is_read_only()) {
        let message = format!(
            "Mirror '{name}' still has read-only topics, such as '{}'. Make them writable with `kastle mirrors promote` or \
             `kastle mirrors failover` first. They keep their records.",
            topic.name
        );
        return Err(ApiError::new(ErrorCode::PolicyViolation, message));
    }
    // A later mirror of this name must not count them as its own.
    let detached = image
        .mirrors()
        .topics_of(name)
        .map(|it| MirroredTopic { mirror: String::new(), ..it.clone() }.into());
    Ok(detached
        .chain([Mirror { name: name.clone(), is_deleted: true, ..Mirror::default() }.into()])
        .collect())
}

/// Returns the topics that a request names, or all, without those whose promotion has begun.
fn select<'a>(
    image: &'a Image,
    request: &'a MirrorRequest,
) -> Result<Vec<(&'a Topic, &'a MirroredTopic)>, ApiError> {
    let mut topics: BTreeMap<_, _> =
        mirror::topics::of_mirror(image, &request.name).map(|it| (it.0.name.as_str(), it)).collect();
    if let Some(name) = request.topics.iter().find(|it| !topics.contains_key(it.as_str())) {
        let message = format!("Mirror '{}' has no topic '{name}'.", request.name);
        return Err(ApiError::new(ErrorCode::UnknownTopicOrPartition, message));
    }
    topics.retain(|name, (_, it)| {
        it.state() < MirrorState::Promoting
            && (request.topics.is_empty() || request.topics.iter().any(|it| it == name))
    });
    Ok(topics.into_values().collect())
}

fn set_state(
    topics: &[(&Topic, &MirroredTopic)],
    state: MirrorState,
) -> impl Iterator<Item = MetadataRecord> {
    let changed = topics.iter().filter(move |(_, it)| it.state() != state);
    changed.map(move |(_, it)| MirroredTopic { state: state as i8, ..(*it).clone() }.into())
}

/// Has the leaders compare and copy again. A failure returns unless its cause is gone, or its records are truncated.
fn resume(view: &ControllerView<'_>, request: &MirrorRequest) -> Records {
    let (mut records, now) = (Vec::new(), view.wall_clock.get());
    for (topic, mirrored) in select(view.image, request)? {
        let mut resumed = MirroredTopic { state: MirrorState::Mirroring as i8, ..mirrored.clone() };
        for (index, partition) in topic.partitions() {
            let before = view.image.mirrors().partition(topic.id, index);
            let has_failed = !before.failure.is_empty();
            let needs_comparison = before.needs_comparison || has_failed;
            let mut after = MirroredPartition {
                failure: String::new(),
                diverged_at: -1,
                missed_offsets: 0,
                needs_comparison,
                ..before.clone()
            };
            if has_failed && request.truncates {
                check_truncation(view.image, topic, partition.leader.is_some())?;
                after.truncations.retain(|it| it.offset < before.diverged_at);
                after.truncations.push(MirrorTruncation { offset: before.diverged_at, time: now });
                let truncation_epoch = partition.leader_epoch.next().get();
                after =
                    MirroredPartition { truncation_epoch, missed_to: 0, needs_comparison: false, ..after };
                let leader = partition.leader.map_or(-1, |it| it.get());
                records.push(
                    PartitionChangeRecord {
                        topic_id: topic.id,
                        partition_id: index.get(),
                        leader,
                        ..Default::default()
                    }
                    .into(),
                );
                // The source may have another topic of this name, which the next sync then adopts.
                (resumed.source_topic_id, resumed.syncs_offsets_from) = (model::TopicId::ZERO, now);
            }
            records.extend((after != before).then(|| after.into()));
        }
        records.extend((resumed != *mirrored).then(|| resumed.into()));
    }
    Ok(records)
}

/// Rejects a topic for which a leader has reported a loss. The broker that checked it may not have seen that yet.
fn check_complete(image: &Image, topic: &Topic) -> Result<(), ApiError> {
    let mut stored = topic.partitions().map(|(index, _)| image.mirrors().partition(topic.id, index));
    match stored.all(|it| it.failure.is_empty() && it.missed_offsets == 0 && !it.needs_comparison) {
        true => Ok(()),
        false => Err(ApiError::new(
            ErrorCode::PolicyViolation,
            format_args!("Topic '{}' differs from its source. See `kastle mirrors describe`.", topic.name),
        )),
    }
}

fn check_truncation(image: &Image, topic: &Topic, has_leader: bool) -> Result<(), ApiError> {
    let is_recreated = |(index, _)| image.mirrors().partition(topic.id, index).failure == reports::RECREATED;
    if topic.partitions().any(is_recreated) && !topic.partitions().all(is_recreated) {
        return Err(ApiError::new(
            ErrorCode::PolicyViolation,
            format_args!(
                "Only some partitions of '{}' have found the source's new topic. Try again, or if that has fewer partitions, \
                 see \"Copy a topic again\" in docs/guides/mirroring.md.",
                topic.name
            ),
        ));
    }
    match (image.is_tiered(topic.name.as_str()), has_leader) {
        (true, _) => Err(ApiError::new(
            ErrorCode::PolicyViolation,
            format_args!(
                "Topic '{}' is tiered, and cannot be truncated. See \"Copy a topic again\" in docs/guides/mirroring.md.",
                topic.name
            ),
        )),
        (_, false) => Err(ApiError::new(
            ErrorCode::LeaderNotAvailable,
            format_args!("A partition of '{}' has no leader.", topic.name),
        )),
        _ => Ok(()),
    }
}

fn invalid(error: impl ToString) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, error)
}

#[cfg(test)]
mod tests {
    use model::PartitionIndex;
    use private_rpc::diagnosis::{MirrorReport, report_kind};

    use super::*;
    use crate::decision::Atomicity;
    use crate::testing::{cluster, topic_id};

    #[test]
    fn the_last_promoted_end_and_the_state_of_its_topic_are_in_one_batch() {
        let mut cluster = cluster("broker 1\nt-0 replicas=1 leader=1\nt-1 replicas=1 leader=1");
        let (topic_id, state) = (topic_id("t"), MirrorState::Promoting as i8);
        cluster.replay(&[
            Mirror { name: "m".to_owned(), ..Mirror::default() }.into(),
            MirroredTopic { topic_id, mirror: "m".to_owned(), state, ..MirroredTopic::default() }.into(),
        ]);
        for (partition, expected) in [(0, MirrorState::Promoting), (1, MirrorState::Promoted)] {
            let kind = report_kind::PROMOTED;
            let report = MirrorReport { topic_id, partition, leader_epoch: 5, kind, from: 0, to: 42 };
            let request = ReportMirror { name: "m".to_owned(), reports: vec![report] };
            let decision = decide_reports(&cluster.view(), &request).expect("the mirror exists");
            assert_eq!(decision.atomicity, Atomicity::Atomic);
            cluster.replay(&decision.records);
            let mirrors = cluster.image.mirrors();
            assert_eq!(mirrors.partition(topic_id, PartitionIndex::new(partition)).promoted_end, 42);
            assert_eq!(mirrors.topic(topic_id).map(|it| it.state), Some(expected as i8));
        }
    }
}
