//! A protocol-independent description of a group, built from its coordinator's response.

mod streams;

use std::collections::BTreeMap;

use model::ErrorCode;
use private_rpc::rebalances::{REBALANCES, Rebalance, Rebalances};
use record_schemas::DecodeError;
use record_schemas::codec::Reader;
use wire::messages::consumer_group_describe_response::{
    Assignment, DescribedGroup as ConsumerGroup, Member as ConsumerMember,
};
use wire::messages::describe_groups_response::{DescribedGroup as ClassicGroup, DescribedGroupMember};
use wire::messages::share_group_describe_response::{DescribedGroup as ShareGroup, Member as ShareMember};
use wire::messages::{
    Bytes, ConsumerGroupDescribeRequest, DescribeGroupsRequest, GroupId, RequestKind, ResponseKind,
    ShareGroupDescribeRequest, StrBytes, StreamsGroupDescribeRequest,
};

use crate::groups::routing::{self, GroupError};
use crate::{ClusterClient, Error, Resource, Result};
pub use streams::MemberTasks;

/// Partitions by topic.
pub type PartitionsByTopic = BTreeMap<String, Vec<i32>>;

/// The member type of a classic protocol member in a KIP-848 consumer group.
const CLASSIC_MEMBER_TYPE: i8 = 0;

const SHARE: &str = "share";
/// The protocol type of a classic group of consumers.
const CONSUMER_PROTOCOL: &str = "consumer";

/// The description of a group of any type.
#[derive(Debug, Default)]
pub struct GroupSummary {
    pub id: String,
    /// `classic`, `consumer`, `share` or `streams`.
    pub kind: &'static str,
    /// The protocol type of a classic group: `consumer`, `connect` or another, or empty if it only stores offsets.
    pub protocol_type: String,
    pub state: String,
    /// The name of the assignor.
    pub assignor: String,
    /// The group epoch and the assignment epoch. `None` for a classic group, whose generation is not exposed.
    pub epochs: Option<(i32, i32)>,
    pub coordinator: i32,
    pub members: Vec<MemberSummary>,
    /// The recent rebalances that the coordinator has in memory. Empty for an Apache Kafka coordinator.
    pub rebalances: Vec<Rebalance>,
}

/// The description of a group member.
#[derive(Debug, Default)]
pub struct MemberSummary {
    pub id: String,
    pub instance: Option<String>,
    pub client: String,
    pub host: String,
    pub rack: Option<String>,
    /// The member epoch. Like the target assignment and the subscription below, it is absent in classic
    /// groups.
    pub epoch: Option<i32>,
    pub target: Option<PartitionsByTopic>,
    pub topics: Vec<String>,
    pub regex: Option<String>,
    /// The current assignment.
    pub assigned: PartitionsByTopic,
    /// Whether the member uses the classic protocol in a KIP-848 consumer group.
    pub is_classic: bool,
    /// The member's tasks, in a streams group.
    pub tasks: Option<MemberTasks>,
}

impl GroupSummary {
    /// Whether the group has no members, so that its offsets can be reset.
    pub fn is_inactive(&self) -> bool {
        self.state == "Empty" || self.state == "Dead"
    }

    /// Whether this is a share group.
    pub fn is_share(&self) -> bool {
        self.kind == SHARE
    }
}

/// The descriptions of several groups. A group that is in neither map does not exist.
#[derive(Default)]
pub struct Descriptions {
    pub found: BTreeMap<String, GroupSummary>,
    pub failures: BTreeMap<String, Error>,
}

/// The describe request of each group type, in the order in which they are tried.
const REQUESTS: [fn(Vec<GroupId>) -> RequestKind; 4] = [
    |ids| {
        DescribeGroupsRequest::default()
            .with_groups(ids)
            .with_unknown_tagged_field(REBALANCES, Bytes::new())
            .into()
    },
    |ids| {
        let request = ConsumerGroupDescribeRequest::default().with_group_ids(ids);
        request.with_unknown_tagged_field(REBALANCES, Bytes::new()).into()
    },
    |ids| {
        let request = ShareGroupDescribeRequest::default().with_group_ids(ids);
        request.with_unknown_tagged_field(REBALANCES, Bytes::new()).into()
    },
    |group_ids| {
        let request = StreamsGroupDescribeRequest { group_ids, ..Default::default() };
        request.with_unknown_tagged_field(REBALANCES, Bytes::new()).into()
    },
];

/// Describes a group, and fails if it does not exist.
pub async fn describe(cluster: &mut ClusterClient, group: &str) -> Result<GroupSummary> {
    find(cluster, group).await?.ok_or_else(|| not_found(group))
}

/// Returns the failure for a group that does not exist.
pub fn not_found(group: &str) -> Error {
    Resource::group(group).error("describe", ErrorCode::GroupIdNotFound, None)
}

/// Describes a group, or returns `None` if it does not exist.
pub async fn find(cluster: &mut ClusterClient, group: &str) -> Result<Option<GroupSummary>> {
    let mut all = find_all(cluster, &[group.to_owned()]).await?;
    all.failures.remove(group).map_or_else(|| Ok(all.found.remove(group)), Err)
}

/// Returns those of `groups` that have a member for one of `topics`. It is an error if any cannot be described.
pub async fn consuming(
    cluster: &mut ClusterClient,
    groups: &[String],
    topics: &[String],
) -> Result<Vec<String>> {
    let Descriptions { mut found, failures, .. } = find_all(cluster, groups).await?;
    failures.into_values().next().map_or(Ok(()), Err)?;
    let consumes = |it: &MemberSummary| it.assigned.keys().chain(&it.topics).any(|it| topics.contains(it));
    found.retain(|_, group| group.members.iter().any(consumes));
    Ok(found.into_keys().collect())
}

/// Describes groups of any type, with a few requests per coordinator.
pub async fn find_all(cluster: &mut ClusterClient, groups: &[String]) -> Result<Descriptions> {
    let mut all = Descriptions::default();
    let mut remaining = groups.to_vec();
    let mut streams_groups = Vec::new();
    for (index, request) in REQUESTS.iter().enumerate() {
        let mut read = |node, response| read_response(node, response, &mut all.found, &mut streams_groups);
        match routing::send_all(cluster, &remaining, "describe", request, &mut read).await {
            Ok(failures) => all.failures.extend(failures),
            // A broker that does not support a group type has no such groups.
            Err(failure) if index > 0 && !failure.is_unreachable() => {}
            Err(failure) => return Err(failure),
        }
        remaining.retain(|group| !all.found.contains_key(group) && !all.failures.contains_key(group));
    }
    let summaries = streams::summarize(cluster, &streams_groups).await?;
    all.found.extend(summaries.into_iter().map(|summary| (summary.id.clone(), summary)));
    Ok(all)
}

/// Adds the described groups to `found`, or to `streams_groups`, which need metadata. Returns the errors.
fn read_response(
    node: i32,
    response: ResponseKind,
    found: &mut BTreeMap<String, GroupSummary>,
    streams_groups: &mut Vec<(i32, streams::DescribedGroup)>,
) -> Result<Vec<GroupError>> {
    let mut errors = Vec::new();
    let mut exists = |group: &GroupId, code: i16, message: &Option<StrBytes>| match ErrorCode::from_code(code)
    {
        ErrorCode::None => true,
        // The second error means that the group type is disabled.
        ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion => false,
        _ => {
            errors.push(GroupError::new(group, code, message.as_ref()));
            false
        }
    };
    let mut add = |summary: GroupSummary| drop(found.insert(summary.id.clone(), summary));
    match response {
        ResponseKind::DescribeGroups(response) => {
            for it in response.groups {
                // Older brokers report an unknown group as `Dead`.
                if exists(&it.group_id, it.error_code, &it.error_message) && it.group_state.as_str() != "Dead"
                {
                    add(from_classic(node, &it));
                }
            }
        }
        ResponseKind::ConsumerGroupDescribe(response) => {
            let groups = response.groups.into_iter();
            let groups = groups.filter(|it| exists(&it.group_id, it.error_code, &it.error_message));
            groups.for_each(|it| add(from_consumer(node, it)));
        }
        ResponseKind::ShareGroupDescribe(response) => {
            let groups = response.groups.into_iter();
            let groups = groups.filter(|it| exists(&it.group_id, it.error_code, &it.error_message));
            groups.for_each(|it| add(from_share(node, it)));
        }
        ResponseKind::StreamsGroupDescribe(response) => {
            let groups = response.groups.into_iter();
            let groups = groups.filter(|it| exists(&it.group_id, it.error_code, &it.error_message));
            streams_groups.extend(groups.map(|it| (node, it)));
        }
        _ => return Err(Error::unexpected_response()),
    }
    Ok(errors)
}

fn from_classic(coordinator: i32, group: &ClassicGroup) -> GroupSummary {
    let member = |member: &DescribedGroupMember| MemberSummary {
        id: member.member_id.to_string(),
        instance: member.group_instance_id.as_ref().map(StrBytes::to_string),
        client: member.client_id.to_string(),
        host: member.client_host.to_string(),
        // Groups of other protocol types, such as Kafka Connect, have their own assignment format.
        assigned: match group.protocol_type.as_str() {
            CONSUMER_PROTOCOL => assignment(&member.member_assignment).unwrap_or_default(),
            _ => PartitionsByTopic::new(),
        },
        ..MemberSummary::default()
    };
    GroupSummary {
        id: group.group_id.to_string(),
        kind: "classic",
        protocol_type: group.protocol_type.to_string(),
        state: group.group_state.to_string(),
        assignor: group.protocol_data.to_string(),
        epochs: None,
        coordinator,
        members: group.members.iter().map(member).collect(),
        rebalances: rebalances(&group.unknown_tagged_fields),
    }
}

fn from_consumer(coordinator: i32, group: ConsumerGroup) -> GroupSummary {
    GroupSummary {
        id: group.group_id.to_string(),
        kind: "consumer",
        protocol_type: String::new(),
        state: group.group_state.to_string(),
        assignor: group.assignor_name.to_string(),
        epochs: Some((group.group_epoch, group.assignment_epoch)),
        coordinator,
        rebalances: rebalances(&group.unknown_tagged_fields),
        members: group.members.into_iter().map(consumer_member).collect(),
    }
}

fn from_share(coordinator: i32, group: ShareGroup) -> GroupSummary {
    GroupSummary {
        id: group.group_id.to_string(),
        kind: SHARE,
        protocol_type: String::new(),
        state: group.group_state.to_string(),
        assignor: group.assignor_name.to_string(),
        epochs: Some((group.group_epoch, group.assignment_epoch)),
        coordinator,
        rebalances: rebalances(&group.unknown_tagged_fields),
        members: group.members.into_iter().map(share_member).collect(),
    }
}

/// Decodes the rebalance history from its tagged field. A format of a later release is ignored, so that the
/// rest of the description is still shown.
fn rebalances(fields: &BTreeMap<i32, Bytes>) -> Vec<Rebalance> {
    let decoded = fields.get(&REBALANCES).and_then(|bytes| Rebalances::from_bytes(bytes).ok());
    decoded.map(|decoded| decoded.rebalances).unwrap_or_default()
}

fn consumer_member(member: ConsumerMember) -> MemberSummary {
    let parts = |assignment: &Assignment| -> PartitionsByTopic {
        let topics = assignment.topic_partitions.iter();
        topics.map(|topic| (topic.topic_name.to_string(), topic.partitions.clone())).collect()
    };
    MemberSummary {
        id: member.member_id.to_string(),
        instance: member.instance_id.map(|instance| instance.to_string()),
        client: member.client_id.to_string(),
        host: member.client_host.to_string(),
        rack: member.rack_id.map(|rack| rack.to_string()),
        epoch: Some(member.member_epoch),
        target: Some(parts(&member.target_assignment)),
        topics: member.subscribed_topic_names.iter().map(|name| name.to_string()).collect(),
        regex: member.subscribed_topic_regex.map(|regex| regex.to_string()).filter(|regex| !regex.is_empty()),
        assigned: parts(&member.assignment),
        is_classic: member.member_type == CLASSIC_MEMBER_TYPE,
        tasks: None,
    }
}

/// Converts a share group member. It has no separate target assignment, because no partition needs to be
/// revoked first.
fn share_member(member: ShareMember) -> MemberSummary {
    let assigned = member.assignment.topic_partitions.into_iter();
    MemberSummary {
        id: member.member_id.to_string(),
        client: member.client_id.to_string(),
        host: member.client_host.to_string(),
        rack: member.rack_id.map(|rack| rack.to_string()),
        epoch: Some(member.member_epoch),
        topics: member.subscribed_topic_names.iter().map(|name| name.to_string()).collect(),
        assigned: assigned.map(|topic| (topic.topic_name.to_string(), topic.partitions)).collect(),
        ..MemberSummary::default()
    }
}

/// Decodes a classic `ConsumerProtocolAssignment`: a version, the assigned partitions, and user data, which
/// is ignored.
pub fn assignment(bytes: &[u8]) -> Result<PartitionsByTopic, DecodeError> {
    let mut parts = PartitionsByTopic::new();
    if bytes.is_empty() {
        return Ok(parts);
    }
    let mut reader = Reader::new(bytes);
    reader.take_array::<2>()?;
    for _ in 0..i32::from_be_bytes(reader.take_array()?) {
        let at = reader.at();
        let length = u16::from_be_bytes(reader.take_array()?);
        let name = std::str::from_utf8(reader.take(length.into())?).map_err(|_| DecodeError::Utf8 { at })?;
        let partitions: &mut Vec<i32> = parts.entry(name.to_owned()).or_default();
        for _ in 0..i32::from_be_bytes(reader.take_array()?) {
            partitions.push(i32::from_be_bytes(reader.take_array()?));
        }
    }
    Ok(parts)
}

#[cfg(test)]
mod tests {
    use super::assignment;

    const TWO_PARTITIONS: &[u8] =
        &[0, 3, 0, 0, 0, 1, 0, 1, b't', 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 4, 0xff, 0xff, 0xff, 0xff];

    #[test]
    fn classic_assignment_is_decoded() {
        let parts = assignment(TWO_PARTITIONS).expect("a complete assignment");
        assert_eq!(parts["t"], [0, 4]);
        assert!(assignment(&[]).expect("a member without partitions").is_empty());
    }

    #[test]
    fn malformed_assignment_is_rejected() {
        for end in 1..TWO_PARTITIONS.len() - 4 {
            assert!(assignment(&TWO_PARTITIONS[..end]).is_err(), "{end}");
        }
        assert!(assignment(&[0, 0, 0x7f, 0xff, 0xff, 0xff]).is_err());
    }
}
