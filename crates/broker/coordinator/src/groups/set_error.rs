//! Turns a prepared response into an error, when its records were not appended or not committed.

use model::ErrorCode;
use wire::messages::streams_group_describe_response::DescribedGroup;
use wire::messages::{ResponseKind, StrBytes, StreamsGroupHeartbeatResponse};

/// Replaces the content of a group response with the error `code`.
pub(super) fn set_error(response: &mut ResponseKind, code: ErrorCode) {
    let code = code.code();
    match response {
        ResponseKind::JoinGroup(response) => {
            response.error_code = code;
            response.generation_id = -1;
            response.protocol_type = None;
            // Keep null where the response had it, because only newer versions allow null.
            response.protocol_name = response.protocol_name.take().map(|_| StrBytes::default());
            response.leader = StrBytes::default();
            response.skip_assignment = false;
            response.members.clear();
        }
        ResponseKind::SyncGroup(response) => {
            response.error_code = code;
            response.protocol_type = None;
            response.protocol_name = None;
            response.assignment = Default::default();
        }
        ResponseKind::Heartbeat(response) => response.error_code = code,
        ResponseKind::LeaveGroup(response) => {
            response.error_code = code;
            response.members.clear();
        }
        ResponseKind::OffsetCommit(response) => {
            let partitions = response.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
            // Partitions that were already rejected keep their error.
            let accepted = partitions.filter(|partition| partition.error_code == 0);
            accepted.for_each(|partition| partition.error_code = code);
        }
        ResponseKind::TxnOffsetCommit(response) => {
            let partitions = response.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
            let accepted = partitions.filter(|partition| partition.error_code == 0);
            accepted.for_each(|partition| partition.error_code = code);
        }
        ResponseKind::OffsetFetch(response) => {
            response.error_code = code;
            response.topics.clear();
            for group in &mut response.groups {
                group.error_code = code;
                group.topics.clear();
            }
        }
        ResponseKind::OffsetDelete(response) => {
            response.error_code = code;
            response.topics.clear();
        }
        ResponseKind::DeleteGroups(response) => {
            let deleted = response.results.iter_mut().filter(|result| result.error_code == 0);
            deleted.for_each(|result| result.error_code = code);
        }
        ResponseKind::ListGroups(response) => {
            response.error_code = code;
            response.groups.clear();
        }
        ResponseKind::DescribeGroups(response) => {
            for group in &mut response.groups {
                group.error_code = code;
                group.members.clear();
            }
        }
        ResponseKind::ConsumerGroupHeartbeat(response) => {
            response.error_code = code;
            response.member_epoch = 0;
            response.assignment = None;
        }
        ResponseKind::ConsumerGroupDescribe(response) => {
            for group in &mut response.groups {
                group.error_code = code;
                group.members.clear();
            }
        }
        response => set_share_error(response, code),
    }
}

fn set_share_error(response: &mut ResponseKind, code: i16) {
    match response {
        ResponseKind::ShareGroupHeartbeat(response) => {
            response.error_code = code;
            response.member_epoch = 0;
            response.assignment = None;
        }
        ResponseKind::ShareGroupDescribe(response) => {
            for group in &mut response.groups {
                group.error_code = code;
                group.members.clear();
            }
        }
        ResponseKind::DescribeShareGroupOffsets(response) => {
            for group in &mut response.groups {
                group.error_code = code;
                group.topics.clear();
            }
        }
        ResponseKind::AlterShareGroupOffsets(response) => {
            response.error_code = code;
            response.responses.clear();
        }
        ResponseKind::DeleteShareGroupOffsets(response) => {
            response.error_code = code;
            response.responses.clear();
        }
        response => set_streams_error(response, code),
    }
}

fn set_streams_error(response: &mut ResponseKind, code: i16) {
    match response {
        ResponseKind::StreamsGroupHeartbeat(response) => {
            *response = StreamsGroupHeartbeatResponse { error_code: code, ..Default::default() };
        }
        ResponseKind::StreamsGroupDescribe(response) => {
            for group in &mut response.groups {
                let group_id = std::mem::take(&mut group.group_id);
                *group = DescribedGroup { group_id, error_code: code, ..Default::default() };
            }
        }
        ResponseKind::StreamsGroupTopologyDescriptionUpdate(response) => response.error_code = code,
        other => unreachable!("not a group response: {:?}", other.api()),
    }
}
