//! Bumps the group epoch and computes the target assignment of a streams group.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::Timestamp;
use record_schemas::offsets::{StreamsConfig, StreamsGroupMetadataValue};

use crate::groups::consumer::MemberId;
use crate::groups::error::GroupError;
use crate::groups::handlers::consumer::target::{age, group_duration};
use crate::groups::handlers::streams::records;
use crate::groups::operation::Operation;
use crate::groups::streams::assignor::{self, StreamsMemberSpec, SubtopologySpec};
use crate::groups::streams::{LiveStreamsGroup, StreamsGroup, TasksByRole};

/// The keys under which the group record stores the configs that an assignment depends on.
const STANDBY_REPLICAS: &str = "num.standby.replicas";
const RACK_AWARE_TAGS: &str = "rack.aware.assignment.tags";

/// The reason why an assignment is postponed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AssignmentDelay {
    /// The initial rebalance delay, which waits for more members.
    Initial,
    /// The assignment interval has not elapsed.
    Interval,
}

impl AssignmentDelay {
    /// Returns the status detail for members.
    pub fn message(self) -> &'static str {
        match self {
            Self::Initial => "Assignment delayed due to the configured initial rebalance delay.",
            Self::Interval => "Assignment delayed due to the configured assignment interval.",
        }
    }
}

/// Returns the client tags for rack-aware standby assignment.
pub(crate) fn rack_aware_tags(op: &Operation<'_>, id: &str) -> Vec<String> {
    let group_value = op.cluster.group_config_str(id, "streams.rack.aware.assignment.tags");
    let group_value = group_value.map(|group_value| {
        group_value.split(',').map(|tag| tag.trim().to_owned()).filter(|tag| !tag.is_empty()).collect()
    });
    group_value.unwrap_or_else(|| op.settings.streams.rack_aware_tags.clone())
}

/// Returns the maximum lag at which a standby counts as caught up.
pub(crate) fn acceptable_recovery_lag(op: &Operation<'_>, id: &str) -> i64 {
    let default = i64::try_from(op.settings.streams.acceptable_recovery_lag).unwrap_or(i64::MAX);
    op.cluster.group_config(id, "streams.acceptable.recovery.lag").unwrap_or(default)
}

fn standby_replicas(op: &Operation<'_>, id: &str) -> u32 {
    let group_value = op.cluster.group_config(id, "streams.num.standby.replicas");
    op.settings
        .streams
        .standby_replicas
        .resolve(group_value.and_then(|group_value| u32::try_from(group_value).ok()))
}

/// Returns the current values of the configs that an assignment depends on.
pub(crate) fn configs(op: &Operation<'_>, id: &str) -> BTreeMap<&'static str, String> {
    let mut configs = BTreeMap::from([(STANDBY_REPLICAS, standby_replicas(op, id).to_string())]);
    let tags = rack_aware_tags(op, id);
    if !tags.is_empty() {
        configs.insert(RACK_AWARE_TAGS, tags.join(","));
    }
    configs
}

/// Bumps the group epoch.
pub(crate) fn bump_group_epoch(
    op: &mut Operation<'_>,
    id: &Arc<str>,
    metadata_hash: i64,
    validated_topology_epoch: i32,
    configs: BTreeMap<&'static str, String>,
) -> Result<(), GroupError> {
    let configs = configs.into_iter().map(|(key, value)| StreamsConfig { key: key.to_owned(), value });
    let last_assignment_configs = Some(configs.collect());
    let metadata = op.streams_group(id).metadata();
    let value = StreamsGroupMetadataValue {
        metadata_hash,
        validated_topology_epoch,
        last_assignment_configs,
        ..metadata
    };
    records::write_next_epoch(op, id, value)
}

/// Computes a new target assignment if the group epoch is ahead. If it must be postponed, returns the reason.
pub(crate) fn maybe_update_target(
    op: &mut Operation<'_>,
    id: &Arc<str>,
    live: &mut LiveStreamsGroup,
) -> Option<AssignmentDelay> {
    let group = op.streams_group(id);
    if live.delay.is_set() {
        return Some(AssignmentDelay::Initial);
    }
    if group.epoch() <= group.target_epoch() {
        return None;
    }
    let interval = op.settings.streams.assignment_interval;
    let interval = group_duration(op, id, "streams.assignment.interval.ms", interval);
    if group.target_timestamp() != Timestamp::default() && age(op, group.target_timestamp()) < interval {
        return Some(AssignmentDelay::Interval);
    }
    for (member, tasks) in compute_assignment(op, id, &group, live) {
        if group.target_of(&member).is_none_or(|previous| **previous != tasks) {
            records::write_member_target(op, id, &member, &tasks);
        }
    }
    records::write_epoch(op, id, op.now.time.get());
    None
}

/// Computes each member's tasks. They are empty while topics are missing or invalid.
fn compute_assignment(
    op: &Operation<'_>,
    id: &str,
    group: &StreamsGroup,
    live: &LiveStreamsGroup,
) -> BTreeMap<MemberId, TasksByRole> {
    let members = group.members().map(|(id, member)| {
        let spec = StreamsMemberSpec {
            process: member.process_id.clone(),
            current: group.current(id),
            offsets: live.offsets.get(id).cloned().unwrap_or_default(),
        };
        (id.clone(), spec)
    });
    let ready = live.configured.as_ref().filter(|configured| configured.problem.is_none());
    let (Some(configured), Some(topology)) = (ready, group.topology()) else {
        return members.map(|(id, _)| (id, TasksByRole::default())).collect();
    };
    let is_stateful = |subtopology: &str| {
        let mut all = topology.subtopologies.iter();
        all.any(|it| it.subtopology_id == subtopology && !it.state_changelog_topics.is_empty())
    };
    let subtopologies = configured.tasks.iter().map(|(subtopology, &tasks)| SubtopologySpec {
        subtopology: subtopology.clone(),
        tasks,
        is_stateful: is_stateful(subtopology),
    });
    let subtopologies: Vec<SubtopologySpec> = subtopologies.collect();
    assignor::assign(&members.collect(), &subtopologies, standby_replicas(op, id) as usize)
}
