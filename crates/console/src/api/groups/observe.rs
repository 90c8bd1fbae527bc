//! Collects the state of groups: the listing, the members, the committed offsets and the end offsets.
//!
//! Each step works on many groups at once, and leaves unknown what a broker does not return.

use std::collections::{BTreeMap, BTreeSet};

use client::ClusterClient;
use model::{ErrorCode, OFFSETS_TOPIC};
use tools::failure::{CommandResult, Failure};
use tools::groups::description::{self, Descriptions, GroupSummary};
use tools::groups::offsets::{self, LATEST};
use tools::groups::selection::NamedPartition;
use tools::groups::share_offsets::{self, ShareOffset};
use wire::messages::{ListGroupsRequest, ResponseKind};

use crate::api::groups::brokers::{Brokers, Job, Topics};
use crate::api::groups::lag::PartitionLag;
use crate::error::{ApiError, ApiResult, Notice};

/// The state of one group.
#[derive(Debug, Default)]
pub(super) struct Group {
    pub id: String,
    /// `classic`, `consumer`, `share` or `streams`.
    pub kind: String,
    /// The protocol type of a classic group, which is empty if the group only stores offsets.
    pub protocol: Option<String>,
    pub state: String,
    pub coordinator: i32,
    pub description: Option<GroupSummary>,
    /// Whether the coordinator has returned the committed offsets.
    pub has_offsets: bool,
    /// The partitions that have a committed offset or an owner.
    pub partitions: BTreeMap<NamedPartition, PartitionLag>,
}

/// The committed offsets that one coordinator returned, and the groups for which it failed.
type FetchedOffsets = (BTreeMap<String, Vec<PartitionLag>>, BTreeMap<String, Failure>);

impl Group {
    /// Returns the number of members, if it is known.
    pub fn member_count(&self) -> Option<usize> {
        let described = self.description.as_ref().map(|it| it.members.len());
        described.or_else(|| (self.state == "Empty").then_some(0))
    }

    /// Returns the protocol type if the members are not consumers, as in Kafka Connect's own groups.
    pub fn other_protocol(&self) -> Option<&str> {
        self.protocol.as_deref().filter(|protocol| !["", "consumer"].contains(protocol))
    }

    /// Returns the topics of the partitions, in order.
    pub fn topics(&self) -> Vec<&str> {
        let mut topics: Vec<&str> = self.partitions.keys().map(|id| id.topic.as_str()).collect();
        topics.dedup();
        topics
    }

    /// Returns the entry of a partition, and adds it if necessary.
    pub fn partition(&mut self, id: &NamedPartition) -> &mut PartitionLag {
        self.partitions.entry(id.clone()).or_insert_with(|| PartitionLag::new(id.clone()))
    }

    /// Replaces the listed state with a description.
    pub fn set_description(&mut self, description: GroupSummary) {
        for (index, member) in description.members.iter().enumerate() {
            for (topic, partitions) in &member.assigned {
                for &partition in partitions {
                    self.partition(&NamedPartition::new(topic.as_str(), partition)).owners.push(index);
                }
            }
        }
        self.id.clone_from(&description.id);
        description.kind.clone_into(&mut self.kind);
        self.protocol = (self.kind == "classic").then(|| description.protocol_type.clone());
        self.state.clone_from(&description.state);
        self.coordinator = description.coordinator;
        self.description = Some(description);
    }
}

/// Lists the groups that the user may see, by id. Fails only if no broker responds.
pub(super) async fn list(brokers: &mut Brokers) -> ApiResult<Vec<Group>> {
    let (responses, _) = brokers.broadcast("list all groups", ListGroupsRequest::default().into()).await;
    if responses.is_empty() {
        return Err(ApiError::unavailable("cannot list the groups: no broker is responding"));
    }
    let mut groups = BTreeMap::new();
    for (coordinator, response) in responses {
        let ResponseKind::ListGroups(response) = response else { continue };
        let code = ErrorCode::from_code(response.error_code);
        if code.is_error() {
            brokers.note(ApiError::kafka(&format!("list the groups of broker {coordinator}"), code, None));
        }
        for listed in response.groups {
            // Kafka before 3.8 has only classic groups, and returns no type.
            let kind = if listed.group_type.is_empty() { "classic" } else { listed.group_type.as_str() };
            let group = Group {
                id: listed.group_id.to_string(),
                kind: kind.to_ascii_lowercase(),
                protocol: kind.eq_ignore_ascii_case("classic").then(|| listed.protocol_type.to_string()),
                state: listed.group_state.to_string(),
                coordinator,
                ..Group::default()
            };
            groups.insert(group.id.clone(), group);
        }
    }
    if brokers.has_fenced_broker().await
        && matches!(brokers.has_all_coordinators(OFFSETS_TOPIC).await, Ok(false))
    {
        let message = format!("cannot list all groups: a partition of {OFFSETS_TOPIC} has no leader");
        brokers.note(Notice::new("COORDINATOR_NOT_AVAILABLE", message));
    }
    Ok(groups.into_values().collect())
}

/// Describes the groups that may have members and are not described yet.
pub(super) async fn describe(brokers: &mut Brokers, groups: &mut [&mut Group]) {
    let mut by_coordinator: BTreeMap<i32, Vec<String>> = BTreeMap::new();
    for group in groups.iter().filter(|group| group.member_count().is_none()) {
        by_coordinator.entry(group.coordinator).or_default().push(group.id.clone());
    }
    let mut jobs: Vec<Job<Descriptions>> = Vec::new();
    for (node, ids) in by_coordinator {
        let mut client = brokers.client.fork();
        jobs.push((node, Box::pin(async move { description::find_all(&mut client, &ids).await })));
    }
    let mut found = BTreeMap::new();
    for (_, descriptions) in brokers.run_each("describe some groups", jobs).await {
        found.extend(descriptions.found);
        descriptions.failures.into_values().take(1).for_each(|failure| brokers.note(failure));
    }
    for group in groups {
        if let Some(description) = found.remove(&group.id) {
            group.set_description(description);
        }
    }
}

/// Fetches the committed offsets of the groups.
pub(super) async fn fetch_committed(brokers: &mut Brokers, groups: &mut [&mut Group]) {
    let mut by_coordinator: BTreeMap<(i32, bool), Vec<String>> = BTreeMap::new();
    for group in groups.iter() {
        by_coordinator.entry((group.coordinator, group.kind == "share")).or_default().push(group.id.clone());
    }
    let mut jobs: Vec<Job<FetchedOffsets>> = Vec::new();
    for ((node, is_share), ids) in by_coordinator {
        jobs.push((node, Box::pin(committed_of(brokers.client.fork(), ids, is_share))));
    }
    let mut fetched = BTreeMap::new();
    for (_, (offsets, failures)) in brokers.run_each("fetch the offsets of some groups", jobs).await {
        fetched.extend(offsets);
        failures.into_values().take(1).for_each(|failure| brokers.note(failure));
    }
    for group in groups {
        let Some(partitions) = fetched.remove(&group.id) else { continue };
        group.has_offsets = true;
        for it in partitions {
            let partition = group.partition(&it.id);
            (partition.committed, partition.share_lag) = (it.committed, it.share_lag);
        }
    }
}

async fn committed_of(
    mut client: ClusterClient,
    ids: Vec<String>,
    is_share: bool,
) -> CommandResult<FetchedOffsets> {
    let mut found: BTreeMap<String, Vec<PartitionLag>> =
        ids.iter().map(|id| (id.clone(), Vec::new())).collect();
    let mut add = |group: &str, id: NamedPartition, committed: i64, share_lag: Option<i64>| {
        if let Some(partitions) = found.get_mut(group) {
            partitions.push(PartitionLag { committed: Some(committed), share_lag, ..PartitionLag::new(id) });
        }
    };
    let failures = if is_share {
        let mut add = |group: &str, id, offset: ShareOffset| add(group, id, offset.start, offset.lag);
        share_offsets::for_each(&mut client, &ids, &mut add).await?
    } else {
        let mut add = |group: &str, id, offset| add(group, id, offset, None);
        offsets::for_each_committed(&mut client, &ids, &mut add).await?
    };
    found.retain(|group, _| !failures.contains_key(group));
    Ok((found, failures))
}

/// Fetches the metadata of the groups' topics. After a failure, all their partitions are unknown.
pub(super) async fn fetch_topics(brokers: &mut Brokers, groups: &[&mut Group]) -> Topics {
    let names: BTreeSet<String> = groups.iter().flat_map(|group| group.topics()).map(str::to_owned).collect();
    brokers.topics(Some(&names)).await.unwrap_or_else(|error| {
        brokers.note(error);
        Topics::default()
    })
}

/// Fetches the high watermarks. They are read after the committed offsets, so that they are not older.
pub(super) async fn fetch_ends(brokers: &mut Brokers, topics: &Topics, groups: &mut [&mut Group]) {
    let ids = groups.iter().flat_map(|group| group.partitions.keys()).cloned().collect();
    let ends = brokers.offsets(topics, &ids, LATEST, false).await;
    for partition in groups.iter_mut().flat_map(|group| group.partitions.values_mut()) {
        partition.end = ends.get(&partition.id).copied();
        partition.is_offline = topics.routes.get(&partition.id).is_some_and(|route| route.leader < 0);
    }
}
