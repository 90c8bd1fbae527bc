//! Membership in a consumer group, with the classic protocol.
//!
//! Every broker supports that protocol, and a group that uses the `consumer` protocol (KIP-848) also accepts such
//! members. The member gives up all its partitions before it rejoins, which is valid in a cooperative group too.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::ErrorCode;
use tokio::time::Instant;
use wire::api::OFFSET_TOPIC_IDS_FROM;
use wire::messages::join_group_request::JoinGroupRequestProtocol;
use wire::messages::leave_group_request::MemberIdentity;
use wire::messages::offset_commit_request::OffsetCommitRequestTopic;
use wire::messages::sync_group_request::SyncGroupRequestAssignment;
use wire::messages::{
    HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, StrBytes, SyncGroupRequest,
    WireUuid, text,
};

use super::assignor::{self, MemberSubscription};
use super::coordinator::{GroupCoordinator, Notify};
use super::subscription::Routes;
use crate::error::{Error, Result};
use crate::groups::{committed, description};
use crate::offsets::{NamedPartition, Offsets, partitions_of};
use crate::{ClusterClient, RETRY_BACKOFF};

const PROTOCOL_TYPE: &str = "consumer";
/// The time after which the group continues without a member that was killed, or whose output is blocked during a
/// rebalance.
const SESSION_TIMEOUT_MS: i32 = 30_000;
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);

/// A member of a consumer group.
pub struct GroupMember {
    coordinator: GroupCoordinator,
    /// Empty until the coordinator has assigned one.
    id: StrBytes,
    generation: i32,
    next_heartbeat: Instant,
    /// The topics of all members with their partition counts, if this member computed the assignment.
    assigned_topics: Option<(BTreeSet<String>, BTreeMap<String, i32>)>,
    pub must_rejoin: bool,
}

impl GroupMember {
    pub fn new(group: &str, notify: Notify) -> Self {
        Self {
            coordinator: GroupCoordinator::new(group, notify),
            id: StrBytes::default(),
            generation: -1,
            next_heartbeat: Instant::now(),
            assigned_topics: None,
            must_rejoin: true,
        }
    }

    /// Takes part in a rebalance, and returns the assigned partitions.
    pub async fn join(
        &mut self,
        cluster: &mut ClusterClient,
        topics: &[String],
    ) -> Result<BTreeSet<NamedPartition>> {
        let metadata = assignor::encode_subscription(topics);
        let protocol =
            |name| JoinGroupRequestProtocol::default().with_name(text(name)).with_metadata(metadata.clone());
        let join = JoinGroupRequest::default()
            .with_group_id(self.coordinator.group_id())
            .with_session_timeout_ms(SESSION_TIMEOUT_MS)
            .with_rebalance_timeout_ms(SESSION_TIMEOUT_MS)
            .with_protocol_type(text(PROTOCOL_TYPE))
            .with_protocols(assignor::NAMES.map(protocol).into());
        loop {
            let request = join.clone().with_member_id(self.id.clone());
            let (code, joined) = self.coordinator.send(cluster, "join", request).await?;
            if matches!(code, ErrorCode::None | ErrorCode::MemberIdRequired) {
                self.id = joined.member_id.clone();
            }
            if code != ErrorCode::MemberIdRequired
                && self.check("join", code)?
                && let Some(assigned) = self.sync(cluster, joined).await?
            {
                (self.must_rejoin, self.next_heartbeat) = (false, Instant::now() + HEARTBEAT_INTERVAL);
                return Ok(assigned);
            }
            if code != ErrorCode::MemberIdRequired {
                tokio::time::sleep(RETRY_BACKOFF).await;
            }
        }
    }

    /// Sends a heartbeat if one is due. Its response may set [`Self::must_rejoin`].
    pub async fn heartbeat(&mut self, cluster: &mut ClusterClient) -> Result {
        if self.must_rejoin || Instant::now() < self.next_heartbeat {
            return Ok(());
        }
        let request = HeartbeatRequest::default()
            .with_group_id(self.coordinator.group_id())
            .with_generation_id(self.generation)
            .with_member_id(self.id.clone());
        let (code, _) = self.coordinator.send(cluster, "stay in", request).await?;
        self.next_heartbeat = Instant::now() + HEARTBEAT_INTERVAL;
        self.check("stay in", code).map(drop)
    }

    /// Sets [`Self::must_rejoin`] if this member is the leader and a topic of the group has changed.
    pub async fn check_topics(&mut self, cluster: &mut ClusterClient) {
        if let Some((topics, counts)) = &self.assigned_topics {
            self.must_rejoin |=
                partition_counts(cluster, topics).await.is_ok_and(|current| current != *counts);
        }
    }

    /// Commits offsets for the topics in `routes`, and not for recreated ones. Returns `false` if the member has lost its
    /// partitions.
    pub async fn commit(
        &mut self,
        cluster: &mut ClusterClient,
        offsets: &Offsets,
        routes: &Routes,
    ) -> Result<bool> {
        let mut request = committed::commit_request(&self.coordinator.group, offsets)
            .with_generation_id_or_member_epoch(self.generation)
            .with_member_id(self.id.clone());
        for topic in &mut request.topics {
            topic.topic_id = topic_id(routes, topic).unwrap_or_default();
        }
        let version = self.coordinator.version_for(cluster, request.clone().into()).await;
        if version.is_none_or(|it| it < OFFSET_TOPIC_IDS_FROM) {
            // The commit names topics, so a recreated topic would inherit the offsets of the deleted one.
            let names = offsets.keys().map(|id| id.topic.clone()).collect();
            if let Ok(current) = partitions_of(cluster, &names).await {
                request.topics.retain(|it| topic_id(&current, it) == Some(it.topic_id));
            }
        }
        if request.topics.is_empty() {
            return Ok(true);
        }
        let (code, _) = self.coordinator.send(cluster, "commit the offsets of", request).await?;
        self.check("commit the offsets of", code)
    }

    /// Leaves the group, so that the other members need not wait for the session to expire.
    pub async fn leave(&mut self, cluster: &mut ClusterClient) -> Result {
        if self.id.is_empty() {
            return Ok(());
        }
        let member = MemberIdentity::default().with_member_id(self.id.clone());
        let request = LeaveGroupRequest::default()
            .with_group_id(self.coordinator.group_id())
            .with_members(vec![member]);
        self.coordinator.send(cluster, "leave", request).await.map(drop)
    }

    /// Returns the assigned partitions, or `None` if another rebalance has begun.
    async fn sync(
        &mut self,
        cluster: &mut ClusterClient,
        joined: JoinGroupResponse,
    ) -> Result<Option<BTreeSet<NamedPartition>>> {
        (self.generation, self.assigned_topics) = (joined.generation_id, None);
        let assignments =
            if joined.leader == self.id { self.assign(cluster, &joined).await? } else { Vec::new() };
        let request = SyncGroupRequest::default()
            .with_group_id(self.coordinator.group_id())
            .with_generation_id(self.generation)
            .with_member_id(self.id.clone())
            .with_protocol_type(Some(text(PROTOCOL_TYPE)))
            .with_protocol_name(joined.protocol_name)
            .with_assignments(assignments);
        let (code, response) = self.coordinator.send(cluster, "join", request).await?;
        if !self.check("join", code)? {
            return Ok(None);
        }
        let assigned = description::assignment(&response.assignment);
        let assigned = assigned.map_err(|error| self.malformed("the assignment", &error))?;
        let partitions = assigned
            .iter()
            .flat_map(|(topic, all)| all.iter().map(move |it| NamedPartition::new(topic, *it)));
        Ok(Some(partitions.collect()))
    }

    async fn assign(
        &mut self,
        cluster: &mut ClusterClient,
        joined: &JoinGroupResponse,
    ) -> Result<Vec<SyncGroupRequestAssignment>> {
        // Static members keep their place in this order when they restart.
        let mut members: Vec<_> = joined.members.iter().collect();
        members.sort_by_key(|it| (it.group_instance_id.is_none(), &it.group_instance_id, &it.member_id));
        let subscriptions: Result<Vec<_>, _> =
            members.iter().map(|it| MemberSubscription::decode(&it.metadata)).collect();
        let subscriptions =
            subscriptions.map_err(|error| self.malformed("a member's subscription", &error))?;
        let topics = subscriptions.iter().flat_map(|it| it.topics.iter().cloned()).collect();
        let counts = partition_counts(cluster, &topics).await?;
        let assignments =
            assignor::assign(joined.protocol_name.as_deref().unwrap_or_default(), &subscriptions, &counts);
        self.assigned_topics = Some((topics, counts));
        let encoded = members.iter().zip(&assignments).map(|(member, assignment)| {
            let encoded = SyncGroupRequestAssignment::default().with_member_id(member.member_id.clone());
            encoded.with_assignment(assignor::encode_assignment(assignment))
        });
        Ok(encoded.collect())
    }

    /// Returns whether a request succeeded. If not, the member must rejoin.
    fn check(&mut self, verb: &str, code: ErrorCode) -> Result<bool> {
        match code {
            ErrorCode::None => return Ok(true),
            ErrorCode::UnknownMemberId => self.id = StrBytes::default(),
            ErrorCode::RebalanceInProgress | ErrorCode::IllegalGeneration => {}
            ErrorCode::InconsistentGroupProtocol => {
                let assignors = assignor::NAMES.join(", ");
                let cause =
                    format!("its members are not consumers, or use none of the assignors {assignors}");
                return Err(self.coordinator.error(verb, code, Some(&cause)));
            }
            code => return Err(self.coordinator.error(verb, code, None)),
        }
        self.must_rejoin = true;
        Ok(false)
    }

    fn malformed(&self, part: &str, error: &record_schemas::DecodeError) -> Error {
        Error::Rejected(format!("cannot join {}: {part} is malformed: {error}", self.coordinator.group))
    }
}

async fn partition_counts(
    cluster: &mut ClusterClient,
    topics: &BTreeSet<String>,
) -> Result<BTreeMap<String, i32>> {
    let mut counts = BTreeMap::new();
    for partition_id in partitions_of(cluster, topics).await?.into_keys() {
        *counts.entry(partition_id.topic).or_default() += 1;
    }
    Ok(counts)
}

fn topic_id(routes: &Routes, topic: &OffsetCommitRequestTopic) -> Option<WireUuid> {
    let partition = NamedPartition::new(topic.name.as_str(), topic.partitions.first()?.partition_index);
    routes.get(&partition).map(|route| route.topic)
}

#[cfg(test)]
mod tests;
