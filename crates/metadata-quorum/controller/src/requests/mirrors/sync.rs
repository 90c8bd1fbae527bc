//! Applies the topics, partitions, configs and ACLs that a broker has read from a mirror's source.

use metadata::{ConfigResource, ResourceKind, Topic};
use mirror::MirrorOptions;
use mirror::topics::{TopicRelation, changed_configs, relation};
use model::ErrorCode;
use private_rpc::diagnosis::{SourceAcl, SourceTopic};
use private_rpc::operations::SyncMirror;
use record_schemas::metadata::{ConfigRecord, Mirror, MirrorState, MirroredPartition, MirroredTopic};
use wire::messages::create_acls_request::AclCreation;
use wire::messages::create_partitions_request::CreatePartitionsTopic;
use wire::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use wire::messages::{CreateTopicsRequest, from_wire_uuid, text, topic};

use super::{Records, invalid};
use crate::decision::ApiError;
use crate::requests::{create_acls, create_partitions, create_topics};
use crate::rng::SplitMix64;
use crate::view::ControllerView;

pub(super) fn decide(
    view: &ControllerView<'_>,
    mirror: &Mirror,
    change: &SyncMirror,
    skipped: &mut Vec<String>,
) -> Records {
    let options = MirrorOptions::parse(&mirror.options).map_err(invalid)?;
    let (mut records, mut new, mut rng) = (Vec::new(), Vec::new(), SplitMix64::new(view.seed));
    let mut skip = |name: &str, error: ApiError| {
        skipped.push(format!("topic '{name}' is not synced: {}", error.message));
    };
    for source in &change.topics {
        let decided = match relation(view.image, mirror, &options, source) {
            TopicRelation::New => {
                new.push(source);
                continue;
            }
            TopicRelation::Mirrored(topic, mirrored) => {
                update(view, (&options, source), topic, rng.next_u64()).map(|mut records| {
                    let adopts_id = mirrored.source_topic_id.is_zero() && !source.topic_id.is_zero();
                    records.extend(adopts_id.then(|| {
                        MirroredTopic { source_topic_id: source.topic_id, ..mirrored.clone() }.into()
                    }));
                    records
                })
            }
            TopicRelation::Conflicting(topic) if change.takes_over => take_over(view, mirror, source, topic),
            TopicRelation::Conflicting(_) | TopicRelation::Ignored | TopicRelation::Recreated => continue,
        };
        match decided {
            Ok(decided) => records.extend(decided),
            Err(error) => skip(&source.name, error),
        }
    }
    let creatable = new.iter().map(|source| creatable(view, &options, source));
    let created =
        create_topics::decide(view, &CreateTopicsRequest::default().with_topics(creatable.collect()));
    records.extend(created.records);
    for (source, result) in new.iter().zip(created.response.topics) {
        match ErrorCode::from_code(result.error_code) {
            ErrorCode::None => {
                let topic = mirrored(view, mirror, source, from_wire_uuid(result.topic_id));
                records.push(MirroredTopic { created_at: view.wall_clock.get(), ..topic }.into());
            }
            code => skip(&source.name, ApiError::new(code, result.error_message.unwrap_or_default())),
        }
    }
    if let Some(acls) = &change.acls
        && options.syncs_acls
        && !mirror.is_closed
    {
        // One invalid denial fails all, because the others might then allow too much.
        let wanted =
            acls.iter().map(|acl| check_acl(view, acl).map(|()| mirror::acls::record(&mirror.name, acl)));
        records.extend(mirror::acls::changes(view.image, &mirror.name, wanted.collect::<Result<_, _>>()?));
    }
    Ok(records)
}

fn creatable(view: &ControllerView<'_>, options: &MirrorOptions, source: &SourceTopic) -> CreatableTopic {
    // The cluster's default is often 1, which is too low for a copy that may become the only one.
    let brokers = i16::try_from(view.usable_brokers().len()).unwrap_or(i16::MAX);
    let factor = options
        .replication_factor
        .unwrap_or(source.replication_factor.max(view.default_replication_factor()).min(brokers));
    let configs = source.configs.iter().map(|it| {
        CreatableTopicConfig::default().with_name(text(&it.name)).with_value(Some(text(&it.value)))
    });
    CreatableTopic::default()
        .with_name(topic(&source.name))
        .with_num_partitions(source.partitions)
        .with_replication_factor(factor)
        .with_configs(configs.collect())
}

fn mirrored(
    view: &ControllerView<'_>,
    mirror: &Mirror,
    source: &SourceTopic,
    topic_id: model::TopicId,
) -> MirroredTopic {
    let (state, syncs_offsets_from) = (MirrorState::Mirroring as i8, view.wall_clock.get());
    MirroredTopic {
        topic_id,
        mirror: mirror.name.clone(),
        source_topic_id: source.topic_id,
        state,
        syncs_offsets_from,
        created_at: 0,
    }
}

/// Makes an ordinary topic read-only. Nothing else changes until its leaders have compared it with the source.
fn take_over(view: &ControllerView<'_>, mirror: &Mirror, source: &SourceTopic, topic: &Topic) -> Records {
    let rejected = |cause: String| Err(ApiError::new(ErrorCode::PolicyViolation, cause));
    if let Some(other) = view.image.mirrors().read_only(topic.id) {
        return rejected(format!("mirror '{}' copies it", other.mirror));
    }
    if usize::try_from(source.partitions).is_ok_and(|it| it < topic.partition_count()) {
        return rejected(format!(
            "it has {} partitions, and the source only {}",
            topic.partition_count(),
            source.partitions
        ));
    }
    let partitions = topic.partitions().map(|(index, _)| {
        let before = view.image.mirrors().partition(topic.id, index);
        MirroredPartition {
            needs_comparison: true,
            failure: String::new(),
            diverged_at: -1,
            missed_offsets: 0,
            missed_to: 0,
            promoted_end: -1,
            ..before
        }
        .into()
    });
    Ok([mirrored(view, mirror, source, topic.id).into()].into_iter().chain(partitions).collect())
}

fn update(
    view: &ControllerView<'_>,
    (options, source): (&MirrorOptions, &SourceTopic),
    local: &Topic,
    seed: u64,
) -> Records {
    let mut records = Vec::new();
    let stored = || local.partitions().map(|(index, _)| view.image.mirrors().partition(local.id, index));
    if stored().any(|it| it.needs_comparison || !it.failure.is_empty()) {
        // The source's configs may be those of other records, and must not delete these.
        return Ok(records);
    }
    if usize::try_from(source.partitions).is_ok_and(|it| it > local.partition_count()) {
        let grown = CreatePartitionsTopic::default()
            .with_name(topic(&source.name))
            .with_count(source.partitions)
            .with_assignments(None);
        records = create_partitions::add(view, &grown, 0, seed)
            .map_err(|error| ApiError::new(error.code(), error))?;
    }
    let before = view.image.configs(&ConfigResource::topic(&source.name)).cloned().unwrap_or_default();
    let mut after = before.clone();
    for config in changed_configs(view.image, options, source) {
        after.insert(config.name.clone(), config.value.clone());
        let (resource_type, resource_name) = (ResourceKind::TOPIC.0, source.name.clone());
        records.push(
            ConfigRecord {
                resource_type,
                resource_name,
                name: config.name.clone(),
                value: Some(config.value.clone()),
            }
            .into(),
        );
    }
    config::alter::topic(&before, &after, &view.layers()).map_err(invalid)?;
    Ok(records)
}

fn check_acl(view: &ControllerView<'_>, acl: &SourceAcl) -> Result<(), ApiError> {
    let creation = AclCreation::default()
        .with_resource_type(acl.resource_type)
        .with_resource_name(text(&acl.resource_name))
        .with_resource_pattern_type(acl.pattern_type)
        .with_principal(text(&acl.principal))
        .with_host(text(&acl.host))
        .with_operation(acl.operation)
        .with_permission_type(acl.permission_type);
    let checked = create_acls::validate(&creation, view.image.metadata_version());
    checked.map(drop).map_err(|error| {
        ApiError::new(error.code(), format_args!("an ACL of {} is invalid: {error}", acl.principal))
    })
}
