//! Routing, validation and error responses, for every API and version.

use std::ops::RangeInclusive;

use model::ErrorCode;
use wire::messages::add_partitions_to_txn_request::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction};
use wire::messages::*;

use crate::route::Route;
use crate::testing::check_error_response;
use crate::transactions::{empty_list, error_response, join, route, validate_partitions, validate_request};

fn id(name: &str) -> TransactionalId {
    TransactionalId(text(name))
}

fn topics() -> Vec<AddPartitionsToTxnTopic> {
    vec![AddPartitionsToTxnTopic::default().with_name(topic("t")).with_partitions(vec![0, 1])]
}

fn transaction(name: &str) -> AddPartitionsToTxnTransaction {
    AddPartitionsToTxnTransaction::default().with_transactional_id(id(name)).with_topics(topics())
}

fn check(api: ApiKey, versions: RangeInclusive<i16>, request: impl Into<RequestKind>) {
    check_error_response(error_response, api, versions, &request.into());
}

#[test]
fn every_api_has_an_error_response_in_every_version() {
    check(
        ApiKey::InitProducerId,
        0..=5,
        InitProducerIdRequest::default().with_transactional_id(Some(id("x"))),
    );
    check(ApiKey::AddOffsetsToTxn, 0..=4, AddOffsetsToTxnRequest::default());
    check(ApiKey::EndTxn, 0..=5, EndTxnRequest::default());
    check(ApiKey::ListTransactions, 0..=2, ListTransactionsRequest::default());
    let described = DescribeTransactionsRequest::default().with_transactional_ids(vec![id("x")]);
    check(ApiKey::DescribeTransactions, 0..=0, described);
    let one = AddPartitionsToTxnRequest::default().with_v3_and_below_topics(topics());
    check(ApiKey::AddPartitionsToTxn, 0..=3, one);
    let many = AddPartitionsToTxnRequest::default().with_transactions(vec![transaction("x")]);
    check(ApiKey::AddPartitionsToTxn, 4..=5, many);
}

#[test]
fn other_requests_get_no_route_and_no_response() {
    let others: [RequestKind; 2] = [
        ProduceRequest::default().into(),
        InitProducerIdRequest::default().with_transactional_id(None).into(),
    ];
    for request in others {
        assert_eq!(error_response(&request, 5, ErrorCode::NotCoordinator), None);
        assert_eq!(route(&request, 50), None);
    }
}

#[test]
fn requests_are_routed_as_in_kafka_and_batches_are_split() {
    let end = EndTxnRequest::default().with_transactional_id(id("a")).into();
    assert_eq!(route(&end, 50), Some(Route::One(47)));
    let one = AddPartitionsToTxnRequest::default().with_v3_and_below_transactional_id(id("a")).into();
    assert_eq!(route(&one, 50), Some(Route::One(47)));
    assert_eq!(route(&ListTransactionsRequest::default().into(), 50), Some(Route::All));
    let many = vec![transaction("a"), transaction("test-group"), transaction("a")];
    let many = AddPartitionsToTxnRequest::default().with_transactions(many).into();
    let Some(Route::Parts(parts)) = route(&many, 50) else { panic!("the request was not split") };
    assert_eq!(parts.keys().copied().collect::<Vec<_>>(), [12, 47]);
    let mut responses =
        parts.values().map(|part| error_response(part, 5, ErrorCode::None).expect("a transaction request"));
    let mut all = responses.next().expect("two");
    responses.for_each(|response| join(&mut all, response));
    let ResponseKind::AddPartitionsToTxn(all) = all else { panic!("unexpected response type") };
    assert_eq!(all.results_by_transaction.len(), 3);
}

fn codes(topics: &[add_partitions_to_txn_response::AddPartitionsToTxnTopicResult]) -> Vec<ErrorCode> {
    let partitions = topics.iter().flat_map(|topic| &topic.results_by_partition);
    partitions.map(|partition| ErrorCode::from_code(partition.partition_error_code)).collect()
}

fn first_exists(_: &str, index: i32) -> ErrorCode {
    if index == 0 { ErrorCode::None } else { ErrorCode::UnknownTopicOrPartition }
}

#[test]
fn no_partition_is_added_if_one_is_unknown() {
    let request = AddPartitionsToTxnRequest::default().with_v3_and_below_topics(topics());
    let (rest, _) = validate_partitions(request.clone(), 3, |_, _| ErrorCode::None);
    assert_eq!(rest.as_ref(), Some(&request));
    let (rest, rejected) = validate_partitions(request, 3, first_exists);
    assert_eq!(rest, None);
    let expected = [ErrorCode::OperationNotAttempted, ErrorCode::UnknownTopicOrPartition];
    assert_eq!(codes(&rejected.results_by_topic_v3_and_below), expected);
}

#[test]
fn unknown_partition_does_not_affect_other_transactions() {
    let mut good = transaction("a");
    good.topics[0].partitions = vec![0];
    let request =
        AddPartitionsToTxnRequest::default().with_transactions(vec![transaction("b"), good.clone()]);
    let (rest, rejected) = validate_partitions(request, 4, first_exists);
    assert_eq!(rest.map(|rest| rest.transactions), Some(vec![good]));
    assert_eq!(rejected.results_by_transaction.len(), 1);
    let expected = [ErrorCode::OperationNotAttempted, ErrorCode::UnknownTopicOrPartition];
    assert_eq!(codes(&rejected.results_by_transaction[0].topic_results), expected);
    let nothing = validate_partitions(AddPartitionsToTxnRequest::default(), 4, first_exists);
    assert!(nothing.0.is_some_and(|rest| rest.transactions.is_empty()));
}

#[test]
fn empty_list_still_reports_invalid_filters() {
    let request = ListTransactionsRequest::default().with_state_filters(vec![text("Nope"), text("Empty")]);
    assert_eq!(empty_list(&request).unknown_state_filters, [text("Nope")]);
    let request = ListTransactionsRequest::default().with_transactional_id_pattern(Some(text("(")));
    assert_eq!(empty_list(&request).error_code, ErrorCode::InvalidRegularExpression.code());
}

#[test]
fn invalid_requests_are_rejected_on_any_broker() {
    let init = |name: &str, timeout| {
        let request = InitProducerIdRequest::default().with_transactional_id(Some(id(name)));
        validate_request(&request.with_transaction_timeout_ms(timeout).into(), 900)
    };
    assert_eq!(init("", 1), Some(ErrorCode::InvalidRequest));
    assert_eq!(init("x", 901), Some(ErrorCode::InvalidTransactionTimeout));
    assert_eq!(init("x", 0), Some(ErrorCode::InvalidTransactionTimeout));
    assert_eq!(init("x", 900), None);
    assert_eq!(validate_request(&EndTxnRequest::default().into(), 900), Some(ErrorCode::InvalidRequest));
    assert_eq!(validate_request(&ListTransactionsRequest::default().into(), 900), None);
}
