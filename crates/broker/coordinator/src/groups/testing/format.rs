//! Formats responses as the text that scripts expect.

use model::ErrorCode;
use wire::messages::{ResponseKind, StrBytes, describe_groups_response, offset_fetch_response};

use crate::groups::testing::{GroupHarness, label};

impl GroupHarness {
    pub(super) fn format_response(&self, response: &ResponseKind) -> String {
        let code = |code| ErrorCode::from_code(code);
        match response {
            ResponseKind::JoinGroup(r) if r.error_code != 0 => {
                format!("join {} {}", code(r.error_code), label(&r.member_id)).trim_end().to_owned()
            }
            ResponseKind::JoinGroup(r) => {
                let members: Vec<String> = r.members.iter().map(|member| label(&member.member_id)).collect();
                let protocol = r.protocol_name.as_ref().map_or("-", StrBytes::as_str);
                let skip = if r.skip_assignment { " skip" } else { "" };
                let member_list =
                    if members.is_empty() { String::new() } else { format!(" [{}]", members.join(" ")) };
                let (member, leader) = (label(&r.member_id), label(&r.leader));
                format!("join {member} gen={} {protocol} leader={leader}{member_list}{skip}", r.generation_id)
            }
            ResponseKind::SyncGroup(r) => {
                let assignment = self.format_assignment(&r.assignment);
                format!("sync {} {assignment}", code(r.error_code)).trim_end().to_owned()
            }
            ResponseKind::Heartbeat(r) => format!("beat {}", code(r.error_code)),
            ResponseKind::LeaveGroup(r) => {
                let members = r.members.iter().map(|member| format!(" {}", code(member.error_code)));
                format!("leave {}{}", code(r.error_code), members.collect::<String>())
            }
            ResponseKind::OffsetCommit(r) => {
                let partitions = r
                    .topics
                    .iter()
                    .flat_map(|topic| topic.partitions.iter().map(move |partition| (&topic.name, partition)));
                let formatted = partitions.map(|(name, partition)| {
                    format!(" {}-{}={}", name.as_str(), partition.partition_index, code(partition.error_code))
                });
                format!("commit{}", formatted.collect::<String>())
            }
            ResponseKind::OffsetFetch(r) if !r.groups.is_empty() => format_offsets(&r.groups[0]),
            ResponseKind::OffsetFetch(r) => {
                let partitions = r
                    .topics
                    .iter()
                    .flat_map(|topic| topic.partitions.iter().map(move |partition| (&topic.name, partition)));
                let formatted = partitions.map(|(name, partition)| {
                    format!(" {}-{}={}", name.as_str(), partition.partition_index, partition.committed_offset)
                });
                format!("fetch {}{}", code(r.error_code), formatted.collect::<String>())
            }
            ResponseKind::OffsetDelete(r) => {
                let partitions = r.topics.iter().flat_map(|topic| &topic.partitions);
                let formatted = partitions.map(|partition| format!(" {}", code(partition.error_code)));
                format!("delete-offset {}{}", code(r.error_code), formatted.collect::<String>())
            }
            ResponseKind::DescribeGroups(r) => format_classic_group(&r.groups[0]),
            ResponseKind::ListGroups(r) => {
                let formatted = r.groups.iter().map(|group| {
                    let parts = [&group.protocol_type, &group.group_state, &group.group_type];
                    format!(
                        " {}:{}",
                        group.group_id.as_str(),
                        parts.map(|assignment| assignment.as_str()).join(",")
                    )
                });
                format!("list{}", formatted.collect::<String>())
            }
            ResponseKind::ConsumerGroupHeartbeat(r) => self.format_heartbeat(r),
            ResponseKind::ConsumerGroupDescribe(r) => self.format_described(&r.groups[0]),
            ResponseKind::DeleteGroups(r) => format!("delete {}", code(r.results[0].error_code)),
            other => self.format_streams_response(other).unwrap_or_else(|| self.format_share_response(other)),
        }
    }
}

/// Formats a group's committed offsets.
fn format_offsets(group: &offset_fetch_response::OffsetFetchResponseGroup) -> String {
    let partitions = group
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(move |partition| (&topic.name, partition)));
    let formatted = partitions.map(|(name, partition)| {
        let metadata = partition.metadata.as_ref().filter(|metadata| !metadata.is_empty());
        let metadata = metadata.map(|metadata| format!("'{}'", metadata.as_str())).unwrap_or_default();
        format!(" {}-{}={}{metadata}", name.as_str(), partition.partition_index, partition.committed_offset)
    });
    format!("fetch {}{}", ErrorCode::from_code(group.error_code), formatted.collect::<String>())
}

/// Formats the description of a classic group.
fn format_classic_group(group: &describe_groups_response::DescribedGroup) -> String {
    let members = group.members.iter().map(|member| {
        let assignment = String::from_utf8_lossy(&member.member_assignment).into_owned();
        format!(" {}={assignment}", label(&member.member_id))
    });
    let code = ErrorCode::from_code(group.error_code);
    let message = group.error_message.as_ref().map(|text| format!(" {}", text.as_str())).unwrap_or_default();
    let head = [&group.group_state, &group.protocol_type, &group.protocol_data]
        .map(|assignment| assignment.as_str());
    format!("describe {code}{message} {}{}", head.join(","), members.collect::<String>())
}
