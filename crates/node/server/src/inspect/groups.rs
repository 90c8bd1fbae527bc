//! Reports the states and committed offsets of the groups that a node coordinates.
//!
//! The coordinators are queried with ordinary requests, so no lock is held.

use std::collections::BTreeMap;
use std::time::Duration;

use auth::{Peer, RequestContext};
use coordinator_runtime::groups::SharePosition;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use model::Offset;
use wire::api::{ApiKey, ListenerKind};
use wire::messages::list_groups_response::ListedGroup;
use wire::messages::offset_fetch_request::OffsetFetchRequestGroup;
use wire::messages::{
    GroupId, ListGroupsRequest, ListGroupsResponse, OffsetFetchRequest, RequestKind, ResponseKind,
};

use crate::node::Node;

/// The last OffsetFetch version that identifies topics by name.
const OFFSET_FETCH_VERSION: i16 = 9;
const LIST_GROUPS_VERSION: i16 = 5;
/// Kafka's group type for share groups.
const SHARE: &str = "share";
/// The longest wait for the next share group's state, which is stored on other brokers.
const SHARE_STATE_WAIT: Duration = Duration::from_millis(500);

/// A group's committed offset in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedOffset {
    /// The group id.
    pub group: String,
    /// The topic name.
    pub topic: String,
    /// The partition index.
    pub partition: i32,
    /// The offset of the next record to consume.
    pub offset: Offset,
}

/// The groups that a node coordinates.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupsInspection {
    /// The number of groups in each state, by Kafka's state names.
    pub states: BTreeMap<String, usize>,
    /// The committed offsets of all groups.
    pub committed: Vec<CommittedOffset>,
}

impl Node {
    /// Returns the groups that this node coordinates. Empty unless it is a broker.
    pub async fn groups(&self) -> GroupsInspection {
        let listed = self
            .query_group_coordinator(ApiKey::ListGroups, LIST_GROUPS_VERSION, ListGroupsRequest::default())
            .await;
        let Some(ResponseKind::ListGroups(listed)) = listed else { return GroupsInspection::default() };
        let mut states = BTreeMap::new();
        for group in &listed.groups {
            *states.entry(group.group_state.to_string()).or_default() += 1;
        }
        let is_share = |it: &ListedGroup| it.group_type.as_str() == SHARE;
        let shares = listed.groups.iter().filter(|it| is_share(it)).map(|it| it.group_id.clone()).collect();
        let mut committed = self.committed(listed).await;
        committed.extend(self.share_group_offsets(shares).await);
        GroupsInspection { states, committed }
    }

    /// Returns the positions of share groups, which commit no offsets. Records that need no further delivery
    /// count as committed. Groups with an unresponsive share coordinator are omitted.
    async fn share_group_offsets(&self, groups: Vec<GroupId>) -> Vec<CommittedOffset> {
        let Some(broker) = &self.context().broker else { return Vec::new() };
        // A canceled read would close a connection that also carries the writes of share state.
        let read = |group| {
            let coordinator = broker.groups.clone();
            let ctx = RequestContext::new(
                ApiKey::DescribeShareGroupOffsets,
                0,
                Peer::internal(ListenerKind::Broker),
            );
            let positions = async move { coordinator.share_positions(&ctx, vec![group]).await };
            self.spawn("the reader of share group offsets", Box::pin(positions))
        };
        let mut reads: FuturesUnordered<_> = groups.into_iter().map(read).collect();
        let mut positions = Vec::new();
        while let Ok(Some(read)) = tokio::time::timeout(SHARE_STATE_WAIT, reads.next()).await {
            positions.extend(read.ok().flatten().unwrap_or_default());
        }
        positions.sort_by(|one, other| one.group.cmp(&other.group));
        let committed = positions.into_iter().map(|SharePosition { group, topic, partition, offset }| {
            CommittedOffset { group, topic, partition, offset: Offset::new(offset) }
        });
        committed.collect()
    }

    async fn committed(&self, listed: ListGroupsResponse) -> Vec<CommittedOffset> {
        let groups = listed.groups.into_iter();
        let groups =
            groups.map(|it| OffsetFetchRequestGroup::default().with_group_id(it.group_id).with_topics(None));
        let request = OffsetFetchRequest::default().with_groups(groups.collect());
        if request.groups.is_empty() {
            return Vec::new();
        }
        let fetched = self.query_group_coordinator(ApiKey::OffsetFetch, OFFSET_FETCH_VERSION, request).await;
        let Some(ResponseKind::OffsetFetch(fetched)) = fetched else { return Vec::new() };
        let mut committed = Vec::new();
        for group in fetched.groups {
            for topic in group.topics {
                committed.extend(topic.partitions.into_iter().map(|partition| CommittedOffset {
                    group: group.group_id.to_string(),
                    topic: topic.name.to_string(),
                    partition: partition.partition_index,
                    offset: Offset::new(partition.committed_offset),
                }));
            }
        }
        committed
    }

    async fn query_group_coordinator(
        &self,
        api: ApiKey,
        version: i16,
        request: impl Into<RequestKind>,
    ) -> Option<ResponseKind> {
        let broker = self.context().broker.as_ref()?;
        let ctx = RequestContext::new(api, version, Peer::internal(ListenerKind::Broker));
        broker.groups.handle(&ctx, request.into()).response().await
    }
}
