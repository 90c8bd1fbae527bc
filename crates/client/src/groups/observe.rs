//! Collects the state of groups: the listing, the members, the committed offsets and the end offsets.
//!
//! Each step works on many groups at once, and leaves unknown what a broker does not return.

use std::collections::{BTreeMap, BTreeSet};

use model::OFFSETS_TOPIC;
use wire::messages::ListGroupsRequest;
use wire::messages::list_groups_response::ListedGroup;

use crate::batch::group_by;
use crate::groups::description::{self, GroupSummary, MemberSummary};
use crate::groups::lag::PartitionLag;
use crate::groups::{committed, share_offsets};
use crate::offsets::{EARLIEST, LATEST, NamedPartition, Offsets, Topics};
use crate::{ClusterClient, Error, FanOut, Result};

/// The state of one group.
#[derive(Debug, Default)]
pub struct Group {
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
type FetchedOffsets = (BTreeMap<String, Vec<PartitionLag>>, BTreeMap<String, Error>);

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

    /// Returns the member that a partition is assigned to, unless several members share it.
    pub fn owner(&self, partition: &PartitionLag) -> Option<&MemberSummary> {
        let [index] = partition.owners[..] else { return None };
        self.description.as_ref()?.members.get(index)
    }

    /// Replaces the listed state with a description.
    fn set_description(&mut self, description: GroupSummary) {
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

impl From<GroupSummary> for Group {
    fn from(description: GroupSummary) -> Self {
        let mut group = Self::default();
        group.set_description(description);
        group
    }
}

/// Returns the groups that the user may see, by id, each with its coordinator. Notes an error if a coordinator is missing.
pub async fn listing(brokers: &mut FanOut) -> Result<BTreeMap<String, (i32, ListedGroup)>> {
    let (responses, _) = brokers.list("groups", ListGroupsRequest::default(), |it| it.error_code).await?;
    if responses.is_empty() {
        return Err(Error::Unavailable("cannot list the groups: no broker is responding".to_owned()));
    }
    brokers.note_missing_coordinators("groups", OFFSETS_TOPIC).await;
    let mut groups = BTreeMap::new();
    for (node, response) in responses {
        groups.extend(response.groups.into_iter().map(|it| (it.group_id.to_string(), (node, it))));
    }
    Ok(groups)
}

/// Returns the [`listing`] as groups to observe.
pub async fn list(brokers: &mut FanOut) -> Result<Vec<Group>> {
    let groups = listing(brokers).await?.into_iter().map(|(id, (coordinator, listed))| {
        // Kafka before 3.8 has only classic groups, and returns no type.
        let kind = if listed.group_type.is_empty() { "classic" } else { listed.group_type.as_str() };
        Group {
            id,
            kind: kind.to_ascii_lowercase(),
            protocol: kind.eq_ignore_ascii_case("classic").then(|| listed.protocol_type.to_string()),
            state: listed.group_state.to_string(),
            coordinator,
            ..Group::default()
        }
    });
    Ok(groups.collect())
}

/// Runs the steps that the lag in records needs. Returns the metadata of the groups' topics.
pub async fn measure(brokers: &mut FanOut, groups: &mut [&mut Group]) -> Topics {
    describe(brokers, groups).await;
    fetch_committed(brokers, groups).await;
    let topics = fetch_topics(brokers, groups).await;
    fetch_ends(brokers, &topics, groups).await;
    topics
}

/// Describes the groups that may have members and are not described yet.
pub async fn describe(brokers: &mut FanOut, groups: &mut [&mut Group]) {
    let unknown = groups.iter().filter(|it| it.member_count().is_none());
    let inputs = Vec::from_iter(group_by(unknown.map(|it| (it.coordinator, it.id.clone()))));
    let described = brokers.run_each("describe some groups", inputs, |client, _, ids: Vec<String>| {
        Box::pin(async move { description::find_all(client, &ids).await })
    });
    let mut found = BTreeMap::new();
    for (_, descriptions) in described.await {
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
pub async fn fetch_committed(brokers: &mut FanOut, groups: &mut [&mut Group]) {
    let by_coordinator =
        group_by(groups.iter().map(|it| ((it.coordinator, it.kind == "share"), it.id.clone())));
    let inputs = by_coordinator.into_iter().map(|((node, is_share), ids)| (node, (ids, is_share))).collect();
    let results =
        brokers.run_each("fetch the offsets of some groups", inputs, |client, _, (ids, is_share)| {
            Box::pin(committed_of(client, ids, is_share))
        });
    let mut fetched = BTreeMap::new();
    for (_, (offsets, failures)) in results.await {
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
    client: &mut ClusterClient,
    ids: Vec<String>,
    is_share: bool,
) -> Result<FetchedOffsets> {
    let mut found: BTreeMap<String, Vec<PartitionLag>> =
        ids.iter().map(|id| (id.clone(), Vec::new())).collect();
    let mut add = |group: &str, id: NamedPartition, committed: i64, share_lag: Option<i64>, _: &str| {
        if let Some(partitions) = found.get_mut(group) {
            partitions.push(PartitionLag { committed: Some(committed), share_lag, ..PartitionLag::new(id) });
        }
    };
    let failures = match is_share {
        true => share_offsets::for_each(client, &ids, &mut add).await?,
        false => committed::for_each(client, &ids, &mut add).await?,
    };
    found.retain(|group, _| !failures.contains_key(group));
    Ok((found, failures))
}

/// Fetches the metadata of the groups' topics. After a failure, all their partitions are unknown.
pub async fn fetch_topics(brokers: &mut FanOut, groups: &[&mut Group]) -> Topics {
    let names: BTreeSet<String> = groups.iter().flat_map(|group| group.topics()).map(str::to_owned).collect();
    brokers.topics(Some(&names)).await.unwrap_or_else(|error| {
        brokers.note(error);
        Topics::default()
    })
}

/// Fetches the high watermarks. They are read after the committed offsets, so that they are not older.
pub async fn fetch_ends(brokers: &mut FanOut, topics: &Topics, groups: &mut [&mut Group]) {
    let ids = groups.iter().flat_map(|group| group.partitions.keys()).cloned().collect();
    let ends = brokers.offsets(topics, &ids, LATEST, false).await;
    for partition in groups.iter_mut().flat_map(|group| group.partitions.values_mut()) {
        partition.end = ends.get(&partition.id).copied();
        partition.is_offline = topics.routes.get(&partition.id).is_some_and(|route| route.leader < 0);
    }
}

/// Fetches the last stable offsets. Read after the high watermarks, a lower one shows an open transaction rather than
/// a new record.
pub async fn fetch_stable(brokers: &mut FanOut, topics: &Topics, groups: &mut [&mut Group]) {
    let stable = where_end_is_known(brokers, topics, groups, LATEST, true).await;
    for it in groups.iter_mut().flat_map(|group| group.partitions.values_mut()) {
        it.stable = stable.get(&it.id).copied().min(it.end);
    }
}

/// Fetches the log start offsets, after the high watermarks.
pub async fn fetch_starts(brokers: &mut FanOut, topics: &Topics, groups: &mut [&mut Group]) {
    let starts = where_end_is_known(brokers, topics, groups, EARLIEST, false).await;
    for it in groups.iter_mut().flat_map(|group| group.partitions.values_mut()) {
        it.start = starts.get(&it.id).copied().min(it.end);
    }
}

async fn where_end_is_known(
    brokers: &mut FanOut,
    topics: &Topics,
    groups: &[&mut Group],
    timestamp: i64,
    committed_only: bool,
) -> Offsets {
    let mut ids = BTreeSet::new();
    for group in groups {
        ids.extend(group.partitions.values().filter(|it| it.end.is_some()).map(|it| it.id.clone()));
    }
    brokers.offsets(topics, &ids, timestamp, committed_only).await
}

#[cfg(test)]
mod tests {
    use super::{Group, GroupSummary, MemberSummary};

    #[test]
    fn shared_partition_has_no_single_owner() {
        let member = |id: &str, partitions: &[i32]| MemberSummary {
            id: id.to_owned(),
            assigned: [("t".to_owned(), partitions.to_vec())].into(),
            ..MemberSummary::default()
        };
        let members = vec![member("a", &[0, 1]), member("b", &[1])];
        let group = Group::from(GroupSummary { members, ..GroupSummary::default() });
        let owners = group.partitions.values().map(|it| group.owner(it).map(|it| it.id.as_str()));
        assert_eq!(owners.collect::<Vec<_>>(), [Some("a"), None]);
    }
}
