//! Routes group requests to shards. A request for several groups is split, and its responses are joined.

use std::collections::BTreeMap;

use model::partition_for;
use wire::messages::{GroupId, RequestKind, ResponseKind, StreamsGroupDescribeRequest};

use crate::route::Route;

/// Returns the route of `request` for an `__consumer_offsets` with `partitions` partitions, or `None` if it
/// is not a group request.
pub fn route(request: &RequestKind, partitions: i32) -> Option<Route> {
    use RequestKind as K;
    let one = |group: &GroupId| Route::One(partition_for(group, partitions));
    Some(match request {
        K::JoinGroup(request) => one(&request.group_id),
        K::SyncGroup(request) => one(&request.group_id),
        K::Heartbeat(request) => one(&request.group_id),
        K::LeaveGroup(request) => one(&request.group_id),
        K::OffsetCommit(request) => one(&request.group_id),
        K::OffsetDelete(request) => one(&request.group_id),
        K::TxnOffsetCommit(request) => one(&request.group_id),
        K::ConsumerGroupHeartbeat(request) => one(&request.group_id),
        K::ShareGroupHeartbeat(request) => one(&request.group_id),
        K::StreamsGroupHeartbeat(request) => one(&request.group_id),
        K::StreamsGroupTopologyDescriptionUpdate(request) => one(&request.group_id),
        K::AlterShareGroupOffsets(request) => one(&request.group_id),
        K::DeleteShareGroupOffsets(request) => one(&request.group_id),
        // A single group up to version 7, a list from version 8 on.
        K::OffsetFetch(request) if request.groups.is_empty() => one(&request.group_id),
        K::OffsetFetch(request) => {
            let parts = split(&request.groups, partitions, |group| &group.group_id);
            parts_of(parts, |groups| request.clone().with_groups(groups).into())
        }
        K::DescribeGroups(request) => {
            let parts = split(&request.groups, partitions, |group| group);
            parts_of(parts, |groups| request.clone().with_groups(groups).into())
        }
        K::ConsumerGroupDescribe(request) => {
            let parts = split(&request.group_ids, partitions, |group| group);
            parts_of(parts, |groups| request.clone().with_group_ids(groups).into())
        }
        K::ShareGroupDescribe(request) => {
            let parts = split(&request.group_ids, partitions, |group| group);
            parts_of(parts, |groups| request.clone().with_group_ids(groups).into())
        }
        K::StreamsGroupDescribe(request) => {
            let parts = split(&request.group_ids, partitions, |group| group);
            parts_of(parts, |group_ids| StreamsGroupDescribeRequest { group_ids, ..request.clone() }.into())
        }
        K::DescribeShareGroupOffsets(request) => {
            let parts = split(&request.groups, partitions, |group| &group.group_id);
            parts_of(parts, |groups| request.clone().with_groups(groups).into())
        }
        K::DeleteGroups(request) => {
            let parts = split(&request.groups_names, partitions, |group| group);
            parts_of(parts, |groups| request.clone().with_groups_names(groups).into())
        }
        K::ListGroups(_) => Route::All,
        wire::other_requests!(Groups) => return None,
    })
}

fn split<T: Clone>(groups: &[T], partitions: i32, id: impl Fn(&T) -> &GroupId) -> BTreeMap<i32, Vec<T>> {
    let mut parts: BTreeMap<i32, Vec<T>> = BTreeMap::new();
    for group in groups {
        parts.entry(partition_for(id(group), partitions)).or_default().push(group.clone());
    }
    parts
}

fn parts_of<T>(parts: BTreeMap<i32, Vec<T>>, part: impl Fn(Vec<T>) -> RequestKind) -> Route {
    Route::Parts(parts.into_iter().map(|(partition, groups)| (partition, part(groups))).collect())
}

/// Merges the response to one part of a request into that of another. For ListGroups, the first error wins.
pub fn join(response: &mut ResponseKind, part: ResponseKind) {
    match (response, part) {
        (ResponseKind::OffsetFetch(all), ResponseKind::OffsetFetch(part)) => all.groups.extend(part.groups),
        (ResponseKind::DescribeGroups(all), ResponseKind::DescribeGroups(part)) => {
            all.groups.extend(part.groups);
        }
        (ResponseKind::ConsumerGroupDescribe(all), ResponseKind::ConsumerGroupDescribe(part)) => {
            all.groups.extend(part.groups);
        }
        (ResponseKind::ShareGroupDescribe(all), ResponseKind::ShareGroupDescribe(part)) => {
            all.groups.extend(part.groups);
        }
        (ResponseKind::StreamsGroupDescribe(all), ResponseKind::StreamsGroupDescribe(part)) => {
            all.groups.extend(part.groups);
        }
        (ResponseKind::DescribeShareGroupOffsets(all), ResponseKind::DescribeShareGroupOffsets(part)) => {
            all.groups.extend(part.groups);
        }
        (ResponseKind::DeleteGroups(all), ResponseKind::DeleteGroups(part)) => {
            all.results.extend(part.results);
        }
        (ResponseKind::ListGroups(all), ResponseKind::ListGroups(part)) => {
            all.groups.extend(part.groups);
            if all.error_code == 0 {
                all.error_code = part.error_code;
            }
        }
        (all, part) => unreachable!("cannot join responses of different APIs: {all:?} and {part:?}"),
    }
}

#[cfg(test)]
mod tests {
    use wire::messages::*;

    use super::*;

    fn id(name: &str) -> GroupId {
        GroupId(text(name))
    }

    #[test]
    fn single_group_request_goes_to_its_partition() {
        let request = HeartbeatRequest::default().with_group_id(id("a")).into();
        assert_eq!(route(&request, 50), Some(Route::One(47)));
        let request = OffsetFetchRequest::default().with_group_id(id("a")).into();
        assert_eq!(route(&request, 50), Some(Route::One(47)));
        assert_eq!(route(&ListGroupsRequest::default().into(), 50), Some(Route::All));
        assert_eq!(route(&ProduceRequest::default().into(), 50), None);
    }

    #[test]
    fn multi_group_request_is_split_and_responses_are_joined() {
        let groups = ["a", "test-group", "a"].map(id).to_vec();
        let request = DeleteGroupsRequest::default().with_groups_names(groups);
        let Some(Route::Parts(parts)) = route(&request.into(), 50) else {
            panic!("the request was not split")
        };
        let result: Vec<(i32, usize)> = parts
            .iter()
            .map(|(partition, part)| match part {
                RequestKind::DeleteGroups(part) => (*partition, part.groups_names.len()),
                other => panic!("{other:?}"),
            })
            .collect();
        assert_eq!(result, [(12, 1), (47, 2)]);
        let response = |name| {
            let result = delete_groups_response::DeletableGroupResult::default().with_group_id(id(name));
            ResponseKind::from(DeleteGroupsResponse::default().with_results(vec![result]))
        };
        let mut all = response("a");
        join(&mut all, response("b"));
        let ResponseKind::DeleteGroups(all) = all else { panic!("unexpected response type") };
        assert_eq!(all.results.len(), 2);
    }
}
