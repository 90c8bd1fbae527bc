//! Hand-written bodies that the validator must accept or reject.

use super::{BoundsError, check, check_response, request_memory_max};
use crate::api::ApiKey;
use crate::messages::*;

fn encoded(request: impl Into<RequestKind>, version: i16) -> Vec<u8> {
    let mut body = Vec::new();
    let request: RequestKind = request.into();
    request.encode(&mut body, version).expect("the message is valid in this version");
    body
}

fn metadata(names: impl Iterator<Item = String>) -> MetadataRequest {
    let one = |name: String| {
        metadata_request::MetadataRequestTopic::default().with_name(Some(TopicName(name.into())))
    };
    MetadataRequest::default().with_topics(Some(names.map(one).collect()))
}

fn error(api: ApiKey, version: i16, body: &[u8]) -> BoundsError {
    check(api, version, body).expect_err("the body is invalid")
}

#[test]
fn six_bytes_that_declare_two_billion_topics_are_rejected() {
    let body = [0x7f, 0xff, 0xff, 0xff, 0, 0];
    let expected = BoundsError::Elements { field: "topics", count: i32::MAX as usize, left: 2 };
    assert_eq!(error(ApiKey::Metadata, 4, &body), expected);
    let body = [0xff, 0xff, 0xff, 0xff, 0x0f, 0];
    let expected = BoundsError::Elements { field: "topics", count: u32::MAX as usize - 1, left: 1 };
    assert_eq!(error(ApiKey::Metadata, 9, &body), expected);
}

#[test]
fn unterminated_and_oversized_varints_are_rejected() {
    let expected = BoundsError::Varint { field: "topics" };
    assert_eq!(error(ApiKey::Metadata, 9, &[0xff; 6]), expected);
    assert_eq!(error(ApiKey::Metadata, 9, &[0xff, 0xff, 0xff, 0xff, 0x1f]), expected);
}

#[test]
fn null_is_rejected_in_versions_where_the_field_is_not_nullable() {
    assert_eq!(error(ApiKey::Metadata, 0, &[0xff; 4]), BoundsError::Null { field: "topics" });
    assert!(check(ApiKey::Metadata, 1, &[0xff; 4]).is_ok());
    assert_eq!(
        error(ApiKey::Metadata, 1, &[0xff, 0xff, 0xff, 0xfe]),
        BoundsError::Negative { field: "topics", length: -2 }
    );
}

#[test]
fn trailing_bytes_are_ignored_in_requests_and_rejected_in_responses() {
    assert!(check(ApiKey::Metadata, 1, &[0xff, 0xff, 0xff, 0xff, 0]).is_ok());
    let response = check_response(ApiKey::ControllerRegistration, 0, &[0, 0, 0, 0, 0, 0, 0, 0, 7]);
    assert_eq!(response, Err(BoundsError::Trailing { left: 1 }));
}

#[test]
fn strings_must_be_utf8() {
    let body = [0, 0, 0, 1, 0, 2, 0xc3, 0x28];
    assert_eq!(error(ApiKey::Metadata, 1, &body), BoundsError::Text { field: "name" });
}

#[test]
fn a_tagged_field_must_have_its_declared_size() {
    let body = encoded(FetchRequest::default().with_cluster_id(Some(text("abc"))), 12);
    assert!(check(ApiKey::Fetch, 12, &body).is_ok());
    // The body ends with the tagged cluster ID: field count, tag, field size, string length, string.
    let at = body.len() - 5;
    assert_eq!(body[at], 4, "the length of the tagged field");
    for wrong in [3, 5] {
        let mut body = body.clone();
        body[at] = wrong;
        assert!(check(ApiKey::Fetch, 12, &body).is_err(), "length {wrong}");
    }
    let mut unknown = body.clone();
    unknown[at - 1] = 77;
    assert!(check(ApiKey::Fetch, 12, &unknown).is_ok(), "an unknown tag may come from a newer client");
}

#[test]
fn a_truncated_body_is_rejected_at_every_length() {
    let topic = create_topics_request::CreatableTopic::default()
        .with_name(topic("a-topic"))
        .with_configs(vec![create_topics_request::CreatableTopicConfig::default().with_name(text("k"))]);
    for version in 2..=7 {
        let body = encoded(CreateTopicsRequest::default().with_topics(vec![topic.clone()]), version);
        assert!(check(ApiKey::CreateTopics, version, &body).is_ok());
        for end in 0..body.len() {
            assert!(check(ApiKey::CreateTopics, version, &body[..end]).is_err(), "{version} {end}");
        }
    }
}

#[test]
fn a_small_body_that_needs_too_much_memory_is_rejected() {
    // 200,000 empty keys: 1 byte each when encoded and 32 in memory, plus the boxed request.
    let keys = vec![StrBytes::new(); 200_000];
    let body = encoded(FindCoordinatorRequest::default().with_coordinator_keys(keys), 4);
    let expected = BoundsError::Memory {
        field: "coordinator_keys",
        needed: 6_400_000 + size_of::<RequestKind>(),
        allowed: request_memory_max(body.len()),
        body: body.len(),
    };
    assert_eq!(error(ApiKey::FindCoordinator, 4, &body), expected);
}

#[test]
fn realistic_requests_of_large_clusters_are_accepted() {
    let names = |count: usize| (0..count).map(|index| format!("topic-{index}"));
    for version in [1, 9, 10, 13] {
        let body = encoded(metadata(names(100_000)), version);
        assert!(check(ApiKey::Metadata, version, &body).is_ok(), "Metadata {version}");
    }
    let topics = names(10_000).map(|name| {
        create_topics_request::CreatableTopic::default()
            .with_name(TopicName(name.into()))
            .with_num_partitions(1)
    });
    let request = CreateTopicsRequest::default().with_topics(topics.collect());
    for version in [2, 7] {
        assert!(check(ApiKey::CreateTopics, version, &encoded(request.clone(), version)).is_ok());
    }
    let topics = (0..10_000).map(|_| {
        fetch_request::FetchTopic::default().with_partitions(vec![fetch_request::FetchPartition::default()])
    });
    let request = FetchRequest::default().with_topics(topics.collect());
    for version in [4, 11, 12, 17] {
        assert!(check(ApiKey::Fetch, version, &encoded(request.clone(), version)).is_ok());
    }
    let group = offset_fetch_request::OffsetFetchRequestGroup::default().with_topics(Some(
        names(50_000)
            .map(|name| {
                offset_fetch_request::OffsetFetchRequestTopics::default()
                    .with_name(TopicName(name.into()))
                    .with_partition_indexes(vec![0])
            })
            .collect(),
    ));
    let body = encoded(OffsetFetchRequest::default().with_groups(vec![group]), 8);
    assert!(check(ApiKey::OffsetFetch, 8, &body).is_ok());
}
