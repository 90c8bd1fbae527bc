//! Builds the error response for a whole request, for example while its shard is loading or on another
//! broker.
//!
//! Each API reports errors in its own fields, which `wire` fills in. Clients expect a result for every part
//! of a request.

use model::ErrorCode;
use wire::messages::{RequestKind, ResponseKind};

use crate::groups::handlers::dispatch;

/// Returns the error response for `request` in `version`, or `None` if it is not a group request.
pub fn error_response(request: &RequestKind, version: i16, code: ErrorCode) -> Option<ResponseKind> {
    if !dispatch::is_group_request(request) {
        return None;
    }
    // A heartbeat succeeds while its group is loading, because some clients treat any error as the end of
    // their session.
    let is_alive =
        matches!(request, RequestKind::Heartbeat(_)) && code == ErrorCode::CoordinatorLoadInProgress;
    wire::errors::respond(request, version, if is_alive { ErrorCode::None } else { code }, None)
}

#[cfg(test)]
mod tests {
    use std::ops::RangeInclusive;

    use wire::messages::*;

    use super::*;
    use crate::testing::check_error_response;

    fn check(api: ApiKey, versions: RangeInclusive<i16>, request: impl Into<RequestKind>) {
        check_error_response(error_response, api, versions, &request.into());
    }

    #[test]
    fn every_api_has_an_error_response_in_every_version() {
        let group = || GroupId(text("g"));
        check(ApiKey::JoinGroup, 0..=9, JoinGroupRequest::default());
        check(ApiKey::SyncGroup, 0..=5, SyncGroupRequest::default());
        check(ApiKey::Heartbeat, 0..=4, HeartbeatRequest::default());
        check(ApiKey::LeaveGroup, 0..=5, LeaveGroupRequest::default());
        check(ApiKey::DescribeGroups, 0..=6, DescribeGroupsRequest::default().with_groups(vec![group()]));
        check(ApiKey::ListGroups, 0..=5, ListGroupsRequest::default());
        check(ApiKey::DeleteGroups, 0..=2, DeleteGroupsRequest::default().with_groups_names(vec![group()]));
        check(ApiKey::OffsetDelete, 0..=0, OffsetDeleteRequest::default());
    }

    #[test]
    fn every_offset_gets_an_error_in_every_version() {
        let partition = offset_commit_request::OffsetCommitRequestPartition::default();
        let committed = offset_commit_request::OffsetCommitRequestTopic::default();
        let committed = committed.with_name(topic("t")).with_partitions(vec![partition]);
        check(ApiKey::OffsetCommit, 2..=9, OffsetCommitRequest::default().with_topics(vec![committed]));
        let partition = txn_offset_commit_request::TxnOffsetCommitRequestPartition::default();
        let committed = txn_offset_commit_request::TxnOffsetCommitRequestTopic::default();
        let committed = committed.with_name(topic("t")).with_partitions(vec![partition]);
        check(ApiKey::TxnOffsetCommit, 0..=5, TxnOffsetCommitRequest::default().with_topics(vec![committed]));
        let fetched = offset_fetch_request::OffsetFetchRequestTopic::default();
        let fetched = fetched.with_name(topic("t")).with_partition_indexes(vec![0]);
        check(ApiKey::OffsetFetch, 1..=7, OffsetFetchRequest::default().with_topics(Some(vec![fetched])));
        let group = offset_fetch_request::OffsetFetchRequestGroup::default();
        check(ApiKey::OffsetFetch, 8..=9, OffsetFetchRequest::default().with_groups(vec![group]));
    }

    #[test]
    fn heartbeat_succeeds_while_coordinator_loads() {
        let heartbeat_code = |code| match error_response(&HeartbeatRequest::default().into(), 4, code) {
            Some(ResponseKind::Heartbeat(response)) => ErrorCode::from_code(response.error_code),
            other => panic!("unexpected response: {other:?}"),
        };
        assert_eq!(heartbeat_code(ErrorCode::CoordinatorLoadInProgress), ErrorCode::None);
        assert_eq!(heartbeat_code(ErrorCode::NotCoordinator), ErrorCode::NotCoordinator);
    }

    #[test]
    fn other_requests_get_no_response() {
        assert_eq!(error_response(&ProduceRequest::default().into(), 9, ErrorCode::NotCoordinator), None);
    }
}
