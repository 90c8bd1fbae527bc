//! Stores the topology that a group's first member sends, and validates it against the cluster's topics.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use record_schemas::offsets::{StreamsConfig, StreamsCopartitionGroup, StreamsSubtopology, StreamsTopic};
use wire::messages::streams_group_heartbeat_request as asked;
use wire::messages::{StreamsGroupTopologyDescriptionUpdateResponse, TopicName, text, topic};

use crate::call::ShardRequest;
use crate::groups::consumer::hash;
use crate::groups::error::GroupError;
use crate::groups::handlers::streams::context::{HeartbeatContext, check_enabled};
use crate::groups::operation::Operation;
use crate::groups::record::{GroupRecord, StreamsGroupRecord};
use crate::groups::streams::live::TaskOffsets;
use crate::groups::streams::task::{TaskId, TasksByRole};
use crate::groups::streams::topics::{ConfiguredTopology, configure, required};
use crate::groups::streams::{LiveStreamsGroup, StreamsTopology};

/// Returns the group's topology, storing the request's if there is none. A different topology is rejected,
/// unless its epoch is older.
pub(crate) fn accept(
    op: &mut Operation<'_>,
    heartbeat: &HeartbeatContext<'_>,
) -> Result<Arc<StreamsTopology>, GroupError> {
    let submitted = heartbeat.request.topology.as_ref().map(to_record).transpose()?;
    let group = op.streams_group(&heartbeat.group);
    match (group.topology(), submitted) {
        (Some(existing), Some(submitted))
            if submitted.epoch >= existing.epoch && !is_same(existing, &submitted) =>
        {
            Err(GroupError::InvalidRequest("Topology updates are not supported yet.".into()))
        }
        (Some(existing), _) => Ok(existing.clone()),
        (None, Some(submitted)) => {
            let entry = StreamsGroupRecord::Topology(Some(submitted.clone()));
            op.write(GroupRecord::Streams(heartbeat.group.clone(), entry));
            Ok(Arc::new(submitted))
        }
        (None, None) => {
            let text = "The group has lost its topology; join again.";
            Err(GroupError::InvalidTopology(text.to_owned()))
        }
    }
}

/// Whether two topologies are equal, ignoring the order of subtopologies.
fn is_same(one: &StreamsTopology, other: &StreamsTopology) -> bool {
    let sorted = |topology: &StreamsTopology| {
        let by_id = topology.subtopologies.iter().map(|it| (it.subtopology_id.clone(), it.clone()));
        by_id.collect::<BTreeMap<_, _>>()
    };
    one.epoch == other.epoch && sorted(one) == sorted(other)
}

/// Validates a request's topology and converts it to its record form.
pub(crate) fn to_record(topology: &asked::Topology) -> Result<StreamsTopology, GroupError> {
    let mut ids = BTreeSet::new();
    for subtopology in &topology.subtopologies {
        let id = subtopology.subtopology_id.as_str();
        if !ids.insert(id) {
            return Err(GroupError::InvalidTopology(format!("Subtopology {id} is defined more than once.")));
        }
        if let Some(topic) = subtopology.state_changelog_topics.iter().find(|topic| topic.partitions != 0) {
            return Err(GroupError::InvalidTopology(format!(
                "Changelog topic {} must have an undefined partition count, but it is set to {}.",
                topic.name.as_str(),
                topic.partitions
            )));
        }
    }
    let names = |topics: &[TopicName]| topics.iter().map(|name| name.to_string()).collect();
    let infos = |topics: &[asked::TopicInfo]| {
        let convert = |topic: &asked::TopicInfo| StreamsTopic {
            name: topic.name.to_string(),
            partitions: topic.partitions,
            replication_factor: topic.replication_factor,
            topic_configs: topic
                .topic_configs
                .iter()
                .map(|config| StreamsConfig { key: config.key.to_string(), value: config.value.to_string() })
                .collect(),
        };
        topics.iter().map(convert).collect()
    };
    let group = |group: &asked::CopartitionGroup| StreamsCopartitionGroup {
        source_topics: group.source_topics.clone(),
        source_topic_regex: group.source_topic_regex.clone(),
        repartition_source_topics: group.repartition_source_topics.clone(),
    };
    let subtopologies = topology.subtopologies.iter().map(|subtopology| StreamsSubtopology {
        subtopology_id: subtopology.subtopology_id.to_string(),
        source_topics: names(&subtopology.source_topics),
        source_topic_regex: Vec::new(),
        state_changelog_topics: infos(&subtopology.state_changelog_topics),
        repartition_sink_topics: names(&subtopology.repartition_sink_topics),
        repartition_source_topics: infos(&subtopology.repartition_source_topics),
        copartition_groups: subtopology.copartition_groups.iter().map(group).collect(),
    });
    Ok(StreamsTopology { epoch: topology.epoch, subtopologies: subtopologies.collect() })
}

/// Returns the topology resolved against the cluster's topics, and their metadata hash. The result is cached
/// until those topics change.
pub(crate) fn resolve(
    op: &Operation<'_>,
    id: &str,
    live: &mut LiveStreamsGroup,
    topology: &StreamsTopology,
) -> Result<(Arc<ConfiguredTopology>, i64), GroupError> {
    let stored_hash = op.streams_group(id).metadata().metadata_hash;
    let version = Some(op.cluster.version());
    if let Some(configured) = live.configured.as_ref().filter(|_| live.metadata_version == version) {
        return Ok((configured.clone(), stored_hash));
    }
    let hash = hash::group_hash(op.cluster, required(topology));
    live.metadata_version = version;
    if let Some(configured) = live.configured.as_ref().filter(|_| hash == stored_hash) {
        return Ok((configured.clone(), hash));
    }
    let configured = Arc::new(configure(topology, op.cluster)?);
    live.configured = Some(configured.clone());
    Ok((configured, hash))
}

/// Checks that the tasks which a member reports exist in the topology.
pub(crate) fn validate_reported_tasks(
    configured: &ConfiguredTopology,
    reported: Option<&TasksByRole>,
) -> Result<(), GroupError> {
    let tasks = reported.into_iter().flat_map(TasksByRole::iter).filter(|_| configured.problem.is_none());
    for (_, TaskId { subtopology, partition }) in tasks {
        let message = match configured.tasks.get(subtopology) {
            Some(count) if (0..*count).contains(partition) => continue,
            Some(count) => format!(
                "Task {partition} for subtopology {subtopology} is invalid. Number of tasks for this subtopology: {count}"
            ),
            None => format!("Subtopology {subtopology} does not exist in the topology."),
        };
        return Err(GroupError::InvalidRequest(message.into()));
    }
    Ok(())
}

/// Stores the changelog offsets that a member reports for its tasks.
pub(crate) fn update_task_offsets(
    live: &mut LiveStreamsGroup,
    heartbeat: &HeartbeatContext<'_>,
) -> Result<(), GroupError> {
    let request = heartbeat.request;
    if request.task_offsets.is_none() && request.task_end_offsets.is_none() {
        return Ok(());
    }
    let mut offsets =
        live.offsets.get(&heartbeat.member).map(|existing| TaskOffsets::clone(existing)).unwrap_or_default();
    for (reported, existing) in
        [(&request.task_offsets, &mut offsets.current), (&request.task_end_offsets, &mut offsets.ends)]
    {
        let Some(reported) = reported else { continue };
        existing.clear();
        for asked::TaskOffset { subtopology_id, partition, offset, .. } in reported {
            let task = TaskId { subtopology: subtopology_id.as_str().into(), partition: *partition };
            if existing.insert(task, *offset).is_some() {
                let id = subtopology_id.as_str();
                let message = format!(
                    "Task offsets contain a duplicate entry for subtopology {id} and partition {partition}."
                );
                return Err(GroupError::InvalidRequest(message.into()));
            }
        }
    }
    live.offsets.insert(heartbeat.member.clone(), Arc::new(offsets));
    Ok(())
}

/// Converts an internal topic with this partition count to its response form.
pub(crate) fn topic_info(info: &StreamsTopic, partitions: i32) -> asked::TopicInfo {
    asked::TopicInfo {
        name: topic(&info.name),
        partitions,
        replication_factor: info.replication_factor,
        topic_configs: key_values(&info.topic_configs),
        ..Default::default()
    }
}

/// Converts configs or client tags to their response form.
pub(crate) fn key_values(configs: &[StreamsConfig]) -> Vec<asked::KeyValue> {
    let result = configs.iter().map(|it| asked::KeyValue {
        key: text(&it.key),
        value: text(&it.value),
        ..Default::default()
    });
    result.collect()
}

/// Rejects StreamsGroupTopologyDescriptionUpdate. Kafka passes descriptions to a plugin, and Kastle has none.
pub(crate) fn reject_description_update(op: &mut Operation<'_>, call: &ShardRequest) {
    let error = check_enabled(op).err().unwrap_or(GroupError::NoDescriptionPlugin);
    let response = StreamsGroupTopologyDescriptionUpdateResponse {
        error_code: error.code().code(),
        error_message: Some(text(&error.to_string())),
        ..Default::default()
    };
    op.reply(call.caller, response);
}
