//! Compares the fast paths with the general codec.

use bytes::Bytes;
use fastrand::Rng;

use super::{ELEMENTS_MAX, TOPIC_IDS_FROM, VERSIONS, decode_request, encode_response};
use crate::api::{Api, ApiKey};
use crate::bounds;
use crate::messages::produce_request::{PartitionProduceData, TopicProduceData};
use crate::messages::produce_response::{
    BatchIndexAndErrorMessage, NodeEndpoint, PartitionProduceResponse, TopicProduceResponse,
};
use crate::messages::{ProduceRequest, ProduceResponse, RequestKind, ResponseKind, WireUuid, text, topic};

/// Returns a size that is usually small, and sometimes needs a longer varint.
fn random_size(rng: &mut Rng) -> usize {
    if rng.u8(..10) == 0 { rng.usize(126..130) } else { rng.usize(..4) }
}

fn random_request(rng: &mut Rng, version: i16) -> Vec<u8> {
    let mut request = ProduceRequest::default().with_acks(rng.i16(..)).with_timeout_ms(rng.i32(..));
    request.transactional_id = rng.bool().then(|| text(&"é".repeat(random_size(rng))).into());
    for _ in 0..rng.usize(..3) {
        let mut data = match version >= TOPIC_IDS_FROM {
            true => TopicProduceData::default().with_topic_id(WireUuid::from_u128(rng.u128(..))),
            false => TopicProduceData::default().with_name(topic(&"t".repeat(random_size(rng)))),
        };
        for _ in 0..random_size(rng) {
            let records = Some(vec![rng.u8(..); random_size(rng)].into());
            data.partition_data
                .push(PartitionProduceData::default().with_index(rng.i32(..)).with_records(records));
        }
        request.topic_data.push(data);
    }
    encode_request(request, version)
}

fn encode_request(request: ProduceRequest, version: i16) -> Vec<u8> {
    let mut body = Vec::new();
    RequestKind::from(request).encode(&mut body, version).expect("the version has all fields");
    body
}

/// Returns whether the fast path accepts `body`, and asserts that the general codec then agrees.
fn check_request(body: &[u8], version: i16) -> bool {
    let mut body = Bytes::copy_from_slice(body);
    let Some(fast) = decode_request(&body, version) else { return false };
    bounds::check(ApiKey::Produce, version, &body).expect("the general codec accepts it too");
    let general = RequestKind::decode(ApiKey::Produce, &mut body, version);
    assert!(
        matches!(general.as_deref(), Ok(RequestKind::Produce(it)) if *it == fast),
        "{general:?} != {fast:?}"
    );
    true
}

#[test]
fn every_served_version_has_a_fast_path() {
    let api = Api::of(ApiKey::Produce).expect("it is served");
    assert_eq!(api.min..=api.max, VERSIONS);
}

#[test]
fn requests_decode_as_with_the_general_codec_even_if_truncated_or_corrupt() {
    let mut rng = Rng::with_seed(1);
    for version in VERSIONS {
        for _ in 0..200 {
            let body = random_request(&mut rng, version);
            assert!(check_request(&body, version), "version {version}: {body:?}");
            assert!(check_request(&[&body[..], b"end"].concat(), version), "trailing bytes are ignored");
            for _ in 0..20 {
                assert!(!check_request(&body[..rng.usize(..body.len())], version));
                let (mut corrupt, position) = (body.clone(), rng.usize(..body.len()));
                corrupt[position] = [0, 1, 0x7f, 0x80, 0xff, rng.u8(..)][rng.usize(..6)];
                check_request(&corrupt, version);
            }
        }
    }
}

#[test]
fn the_largest_request_of_the_fast_path_is_within_the_memory_limit() {
    let with_topics =
        |count| ProduceRequest::default().with_topic_data(vec![TopicProduceData::default(); count]);
    assert!(check_request(&encode_request(with_topics(ELEMENTS_MAX), 12), 12));
    assert!(!check_request(&encode_request(with_topics(ELEMENTS_MAX + 1), 12), 12));
}

fn random_response(rng: &mut Rng) -> ProduceResponse {
    let mut response = ProduceResponse::default().with_throttle_time_ms(rng.i32(..));
    for _ in 0..rng.usize(..3) {
        let mut data = TopicProduceResponse::default()
            .with_name(topic(&"t".repeat(random_size(rng))))
            .with_topic_id(WireUuid::from_u128(rng.u128(..)));
        for _ in 0..random_size(rng) {
            let partition = PartitionProduceResponse::default()
                .with_index(rng.i32(..))
                .with_error_code(rng.i16(..))
                .with_base_offset(rng.i64(..))
                .with_log_append_time_ms(rng.i64(..))
                .with_log_start_offset(rng.i64(..));
            data.partition_responses.push(partition);
        }
        response.responses.push(data);
    }
    response
}

#[test]
fn responses_encode_as_with_the_general_codec() {
    let mut rng = Rng::with_seed(2);
    for version in VERSIONS {
        for _ in 0..200 {
            let (response, mut fast, mut general) = (random_response(&mut rng), Vec::new(), Vec::new());
            assert!(encode_response(&response, version, &mut fast));
            ResponseKind::from(response).encode(&mut general, version).expect("all fields are ignorable");
            assert_eq!(fast, general, "version {version}");
        }
    }
}

#[test]
fn responses_with_details_are_left_to_the_general_codec() {
    let changes: [fn(&mut ProduceResponse); 5] = [
        |it| it.node_endpoints.push(NodeEndpoint::default()),
        |it| drop(it.unknown_tagged_fields.insert(9, Bytes::new())),
        |it| it.responses[0].partition_responses[0].error_message = Some(text("invalid")),
        |it| it.responses[0].partition_responses[0].record_errors.push(BatchIndexAndErrorMessage::default()),
        |it| it.responses[0].partition_responses[0].current_leader.leader_epoch = 0,
    ];
    for change in changes {
        let topic = TopicProduceResponse::default().with_partition_responses(vec![Default::default()]);
        let (mut response, mut out) = (ProduceResponse::default().with_responses(vec![topic]), Vec::new());
        change(&mut response);
        assert!(!encode_response(&response, 12, &mut out) && out.is_empty(), "{response:?}");
    }
}
