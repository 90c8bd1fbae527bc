//! CreateTopics: creates topics, each of which succeeds or fails independently.
//!
//! The checks run in Kafka's order: name, existence, configs, partitions and replicas. The topic id is
//! generated from the view's seed and stored in the record, so it is the same on every node.

use std::collections::{BTreeMap, BTreeSet};

use config::Overrides;
use config::alter::AlterError;
use metadata::ResourceKind;
use model::{
    ErrorCode, METADATA_TOPIC, NodeId, OFFSETS_TOPIC, SCHEMAS_TOPIC, SHARE_GROUPS_TOPIC, TRANSACTIONS_TOPIC,
    TopicId, TopicName, TopicNameError,
};
use record_schemas::metadata::{ConfigRecord, DeletedTopic, MetadataRecord, TopicRecord};
use wire::messages::create_topics_request::CreatableTopic;
use wire::messages::create_topics_response::{CreatableTopicConfigs, CreatableTopicResult};
use wire::messages::{CreateTopicsRequest, CreateTopicsResponse, text, to_wire_uuid};

use crate::decision::{ApiError, Decision};
use crate::rng::SplitMix64;
use crate::topics::{
    PARTITIONS_PER_REQUEST_MAX, ReplicaAssignmentError, check_manual, index, new_partition,
    place_automatically, replica_list,
};
use crate::view::ControllerView;

/// The request value that selects the cluster's default.
const DEFAULT: i32 = -1;

/// The reason a topic cannot be created.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum CreateTopicError {
    /// The name is invalid.
    #[error("Topic name is invalid: {0}")]
    Name(#[from] TopicNameError),
    /// The name differs from an existing one only in `.` and `_`, so their metric names would collide.
    #[error("Topic '{name}' collides with existing topic: {existing}")]
    Collides {
        /// The new topic.
        name: String,
        /// The existing topic.
        existing: String,
    },
    /// The name differs from another one only in case, so their logs would share a directory.
    #[error(
        "Topic '{0}' collides with topic '{1}', because the file system ignores case. Choose another name."
    )]
    CaseCollision(String, String),
    /// The topic already exists.
    #[error("Topic '{0}' already exists.")]
    Exists(String),
    /// The topic appears twice in the request.
    #[error("Duplicate topic name.")]
    Duplicate,
    /// The name is that of the metadata topic.
    #[error("Creation of internal topic {METADATA_TOPIC} is prohibited.")]
    Internal,
    /// The name is that of the schema registry's topic, which was deleted.
    #[error(
        "The schema registry's topic is in the trash, and a new one would give its IDs to other schemas. Restore it under its own \
         name with `kastle topics restore _schemas`."
    )]
    RegistryInTrash,
    /// A config is invalid.
    #[error(transparent)]
    Config(#[from] AlterError),
    /// Both an assignment and a replication factor were given.
    #[error("A manual partition assignment was specified, but replication factor was not set to -1.")]
    AssignmentWithReplicationFactor,
    /// Both an assignment and a partition count were given.
    #[error("A manual partition assignment was specified, but numPartitions was not set to -1.")]
    AssignmentWithPartitionCount,
    /// The replication factor is not positive.
    #[error("Replication factor must be larger than 0, or -1 to use the default value.")]
    ReplicationFactor,
    /// The partition count is not positive.
    #[error("Number of partitions was set to an invalid non-positive value.")]
    Partitions,
    /// A partition has two assignments.
    #[error("Found multiple manual partition assignments for partition {0}")]
    DuplicateAssignment(i32),
    /// The assigned partition indexes have a gap.
    #[error("partitions should be a consecutive 0-based integer sequence")]
    Gap,
    /// The replicas cannot be assigned.
    #[error(transparent)]
    Layout(#[from] ReplicaAssignmentError),
    /// The request exceeds the partition limit.
    #[error("Excessively large number of partitions per request.")]
    TooMany,
}

impl CreateTopicError {
    /// Returns the error code for the client.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Name(_) | Self::Collides { .. } | Self::CaseCollision(..) => {
                ErrorCode::InvalidTopicException
            }
            Self::Exists(_) => ErrorCode::TopicAlreadyExists,
            Self::Internal
            | Self::Duplicate
            | Self::AssignmentWithReplicationFactor
            | Self::AssignmentWithPartitionCount => ErrorCode::InvalidRequest,
            Self::Config(error) => error.code(),
            Self::ReplicationFactor => ErrorCode::InvalidReplicationFactor,
            Self::Partitions => ErrorCode::InvalidPartitions,
            Self::DuplicateAssignment(_) | Self::Gap => ErrorCode::InvalidReplicaAssignment,
            Self::Layout(error) => error.code(),
            Self::TooMany | Self::RegistryInTrash => ErrorCode::PolicyViolation,
        }
    }
}

/// Topic names by collision key.
type CollisionMap = BTreeMap<String, TopicName>;

/// A validated topic with its replica assignment.
struct TopicPlan {
    replicas: Vec<Vec<NodeId>>,
    configs: Overrides,
    result: CreatableTopicResult,
}

/// Creates the valid topics in the request.
pub fn decide(view: &ControllerView<'_>, request: &CreateTopicsRequest) -> Decision<CreateTopicsResponse> {
    decide_restoring(view, request, None)
}

/// As [`decide`], but the deleted topic `restored` does not reserve its name.
pub fn decide_restoring(
    view: &ControllerView<'_>,
    request: &CreateTopicsRequest,
    restored: Option<&DeletedTopic>,
) -> Decision<CreateTopicsResponse> {
    let mut rng = SplitMix64::new(view.seed);
    let too_many = requested_partitions(view, request) > PARTITIONS_PER_REQUEST_MAX;
    let duplicates = duplicates(request.topics.iter().map(|topic| topic.name.as_str()));
    let mut seen = BTreeSet::new();
    let mut names = if too_many { CollisionMap::new() } else { existing_names(view, request) };
    let mut spellings = existing_spellings(view);
    let mut records = Vec::new();
    let mut results = Vec::new();
    for topic in &request.topics {
        if !seen.insert(topic.name.as_str()) {
            continue;
        }
        let id = new_topic_id(view, &mut rng);
        let plan = if too_many {
            Err(CreateTopicError::TooMany)
        } else if duplicates.contains(topic.name.as_str()) {
            Err(CreateTopicError::Duplicate)
        } else if topic.name.as_str() == SCHEMAS_TOPIC
            && view.image.topic(SCHEMAS_TOPIC).is_none()
            && !restored.is_some_and(is_restorable_registry)
            && view.image.deleted_topics().any(is_restorable_registry)
        {
            Err(CreateTopicError::RegistryInTrash)
        } else if let Some(other) = spellings.get(&topic.name.to_ascii_lowercase())
            && *other != topic.name.as_str()
            && view.image.topic(&topic.name).is_none()
        {
            Err(CreateTopicError::CaseCollision(topic.name.to_string(), (*other).to_owned()))
        } else {
            plan_topic(view, topic, &names, rng.next_u64())
        };
        results.push(match plan {
            Ok((name, plan)) => {
                if view.settings.ignores_case {
                    spellings.insert(topic.name.to_ascii_lowercase(), topic.name.as_str());
                }
                names.insert(name.collision_key(), name);
                push_records(view, id, topic, &plan, &mut records);
                plan.result.with_topic_id(to_wire_uuid(id))
            }
            Err(error) => error_result(topic, &error),
        });
    }
    if request.validate_only {
        records.clear();
    }
    Decision::new(records, CreateTopicsResponse::default().with_topics(results))
}

fn requested_partitions(view: &ControllerView<'_>, request: &CreateTopicsRequest) -> usize {
    let partition_count = |topic: &CreatableTopic| match (topic.assignments.len(), topic.num_partitions) {
        (0, DEFAULT) => usize::try_from(view.settings.num_partitions).unwrap_or(1),
        (0, count) => usize::try_from(count).unwrap_or(0),
        (assigned, _) => assigned,
    };
    request.topics.iter().map(partition_count).fold(0, usize::saturating_add)
}

/// Whether a topic in the trash was that of the built-in schema registry.
pub fn is_restorable_registry(topic: &DeletedTopic) -> bool {
    topic.is_restorable() && config::is_registry_topic(&topic.name, topic.configs.iter().map(|it| &it.name))
}

/// Returns the names that occur more than once.
pub fn duplicates<'a>(names: impl Iterator<Item = &'a str>) -> BTreeSet<&'a str> {
    let mut seen = BTreeSet::new();
    names.filter(|name| !seen.insert(*name)).collect()
}

fn new_topic_id(view: &ControllerView<'_>, rng: &mut SplitMix64) -> TopicId {
    // A collision has a probability of about 2^-122 per existing topic.
    let mut candidates = std::iter::repeat_with(|| rng.next_id());
    candidates.find(|id| view.image.topic_by_id(*id).is_none()).expect("an endless iterator")
}

fn plan_topic(
    view: &ControllerView<'_>,
    topic: &CreatableTopic,
    names: &CollisionMap,
    seed: u64,
) -> Result<(TopicName, TopicPlan), CreateTopicError> {
    let name = TopicName::new(&topic.name)?;
    if name.as_str() == METADATA_TOPIC {
        return Err(CreateTopicError::Internal);
    }
    if view.image.topic(name.as_str()).is_some() {
        return Err(CreateTopicError::Exists(name.to_string()));
    }
    if let Some(existing) = names.get(&name.collision_key()) {
        return Err(CreateTopicError::Collides { name: name.to_string(), existing: existing.to_string() });
    }
    let configs = check_configs(view, topic)?;
    let replicas = if topic.assignments.is_empty() {
        automatic_assignment(view, topic, seed)?
    } else {
        manual_assignment(view, topic)?
    };
    let result = CreatableTopicResult::default()
        .with_name(topic.name.clone())
        .with_error_message(None)
        .with_num_partitions(i32::try_from(replicas.len()).unwrap_or(i32::MAX))
        .with_replication_factor(i16::try_from(replicas[0].len()).unwrap_or(i16::MAX))
        .with_configs(Some(describe_configs(view, &configs)));
    Ok((name, TopicPlan { replicas, configs, result }))
}

/// Returns the existing topics that a requested name could collide with. Only names with '.' or '_' can
/// collide.
fn existing_names(view: &ControllerView<'_>, request: &CreateTopicsRequest) -> CollisionMap {
    let can_collide = |name: &str| name.contains(['.', '_']);
    let mut names = CollisionMap::new();
    if request.topics.iter().any(|topic| can_collide(&topic.name)) {
        for topic in view.image.topics().filter(|topic| can_collide(topic.name.as_str())) {
            names.entry(topic.name.collision_key()).or_insert_with(|| topic.name.clone());
        }
    }
    names
}

/// Returns the names of existing and internal topics by their lowercase form, if the file system ignores case.
fn existing_spellings<'a>(view: &ControllerView<'a>) -> BTreeMap<String, &'a str> {
    if !view.settings.ignores_case {
        return BTreeMap::new();
    }
    let internal = [METADATA_TOPIC, OFFSETS_TOPIC, TRANSACTIONS_TOPIC, SHARE_GROUPS_TOPIC];
    let names = view.image.topics().map(|topic| topic.name.as_str()).chain(internal);
    names.map(|name| (name.to_ascii_lowercase(), name)).collect()
}

fn check_configs(view: &ControllerView<'_>, topic: &CreatableTopic) -> Result<Overrides, AlterError> {
    let nulls = topic.configs.iter().filter(|config| config.value.is_none());
    if let Some(error) = config::alter::topic_nulls(nulls.map(|config| config.name.as_str())) {
        return Err(error);
    }
    let pairs =
        topic.configs.iter().filter_map(|config| Some((config.name.to_string(), config.value.as_ref()?)));
    let overrides: Overrides = pairs.map(|(name, value)| (name, value.to_string())).collect();
    config::alter::topic(&Overrides::new(), &overrides, &view.layers())?;
    Ok(overrides)
}

fn manual_assignment(
    view: &ControllerView<'_>,
    topic: &CreatableTopic,
) -> Result<Vec<Vec<NodeId>>, CreateTopicError> {
    if topic.replication_factor != -1 {
        return Err(CreateTopicError::AssignmentWithReplicationFactor);
    }
    if topic.num_partitions != DEFAULT {
        return Err(CreateTopicError::AssignmentWithPartitionCount);
    }
    let mut seen = BTreeSet::new();
    let mut expected = None;
    let mut assignments: Vec<(i32, Vec<NodeId>)> = Vec::with_capacity(topic.assignments.len());
    for assignment in &topic.assignments {
        if !seen.insert(assignment.partition_index) {
            return Err(CreateTopicError::DuplicateAssignment(assignment.partition_index));
        }
        let replicas = replica_list(&assignment.broker_ids);
        check_manual(view, model::PartitionIndex::new(assignment.partition_index), &replicas, expected)?;
        expected = Some(replicas.len());
        assignments.push((assignment.partition_index, replicas));
    }
    assignments.sort_unstable_by_key(|(position, _)| *position);
    if assignments.iter().zip(0..).any(|((position, _), expected_index)| *position != expected_index) {
        return Err(CreateTopicError::Gap);
    }
    Ok(assignments.into_iter().map(|(_, replicas)| replicas).collect())
}

fn automatic_assignment(
    view: &ControllerView<'_>,
    topic: &CreatableTopic,
    seed: u64,
) -> Result<Vec<Vec<NodeId>>, CreateTopicError> {
    if topic.replication_factor < -1 || topic.replication_factor == 0 {
        return Err(CreateTopicError::ReplicationFactor);
    }
    if topic.num_partitions < DEFAULT || topic.num_partitions == 0 {
        return Err(CreateTopicError::Partitions);
    }
    let or_default = |given: i32, default: i32| if given == DEFAULT { default } else { given };
    let count = or_default(topic.num_partitions, view.settings.num_partitions);
    let replicas = or_default(topic.replication_factor.into(), view.default_replication_factor().into());
    let count = usize::try_from(count.max(1)).unwrap_or(1);
    let replicas = usize::try_from(replicas.max(1)).unwrap_or(1);
    Ok(place_automatically(view, count, replicas, seed)?)
}

fn describe_configs(view: &ControllerView<'_>, overrides: &Overrides) -> Vec<CreatableTopicConfigs> {
    let entries = config::describe::topic(overrides, &view.layers()).into_iter();
    let configs = entries.map(|entry| {
        CreatableTopicConfigs::default()
            .with_name(text(&entry.name))
            .with_value(entry.value.as_deref().map(text))
            .with_config_source(entry.source as i8)
            .with_is_sensitive(entry.sensitive)
    });
    configs.collect()
}

fn push_records(
    view: &ControllerView<'_>,
    id: TopicId,
    topic: &CreatableTopic,
    plan: &TopicPlan,
    records: &mut Vec<MetadataRecord>,
) {
    records.push(TopicRecord { name: topic.name.to_string(), topic_id: id, origin: None }.into());
    for (name, value) in &plan.configs {
        let record = ConfigRecord {
            resource_type: ResourceKind::TOPIC.0,
            resource_name: topic.name.to_string(),
            name: name.clone(),
            value: Some(value.clone()),
        };
        records.push(record.into());
    }
    let partitions = plan.replicas.iter().enumerate();
    records.extend(
        partitions.map(|(position, replicas)| new_partition(view, id, index(position), replicas).into()),
    );
}

fn error_result(topic: &CreatableTopic, error: &CreateTopicError) -> CreatableTopicResult {
    let api_error = ApiError::new(error.code(), error);
    CreatableTopicResult::default()
        .with_name(topic.name.clone())
        .with_error_code(api_error.code.code())
        .with_error_message(api_error.error_message())
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_configs(None)
}

#[cfg(test)]
mod tests;
