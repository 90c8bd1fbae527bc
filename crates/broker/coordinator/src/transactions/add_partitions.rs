//! AddPartitionsToTxn and AddOffsetsToTxn: add partitions to a transaction before it writes to them.
//!
//! Up to version 3, a producer sends the request for its own transaction. From version 4 on, a partition
//! leader sends it for many transactions, either to verify that a partition is part of one, or to add it on
//! behalf of the producer (KIP-890).

use std::sync::Arc;

use model::{ErrorCode, OFFSETS_TOPIC, ProducerEpoch, ProducerId, partition_for};
use wire::messages::add_partitions_to_txn_request::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction};
use wire::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use wire::messages::{
    AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse,
    ResponseKind,
};

use crate::transactions::decision::{TxnDecision, TxnIdentity, TxnTransition, TxnView};
use crate::transactions::error::TransactionError;
use crate::transactions::leadership::{confirmation, respond_as_leader};
use crate::transactions::transaction::{TransactionMetadata, TxnPartition};

/// The first version whose clients understand PRODUCER_FENCED.
const PRODUCER_FENCED_FROM: i16 = 2;
/// The first version that partition leaders send, with a list of transactions.
pub(super) const BATCHED_FROM: i16 = 4;
/// The transaction version of a client that adds its partitions itself, and of one whose partitions the
/// leaders add.
const CLIENT_ADDS: i16 = 0;
const LEADER_ADDS: i16 = 2;

/// Adds or verifies the partitions of a request.
pub(super) fn decide(view: &TxnView<'_>, version: i16, request: &AddPartitionsToTxnRequest) -> TxnDecision {
    if version < BATCHED_FROM {
        return decide_one(view, version, request);
    }
    let (mut transitions, mut results) = (Vec::new(), Vec::with_capacity(request.transactions.len()));
    let mut confirming: Option<TxnTransition> = None;
    for requested in &request.transactions {
        let result = if requested.verify_only {
            verify(view, requested)
        } else {
            add_batched(view, requested, &mut transitions)
        };
        let code = |topic_partition: &TxnPartition| match &result {
            Ok(txn) if requested.verify_only && !txn.partitions.contains(topic_partition) => {
                ErrorCode::TransactionAbortable
            }
            Ok(_) => ErrorCode::None,
            Err(error) => error.code(version, PRODUCER_FENCED_FROM),
        };
        let mut topics = topic_results(&requested.topics, code);
        let needs_confirmation = match &result {
            Ok(_) => has_errors(&topics),
            Err(error) => *error != TransactionError::Concurrent,
        };
        if needs_confirmation {
            match confirmation(view, &identity_of(requested)) {
                Ok(transition) => confirming = confirming.or(transition),
                Err(_) => topics = topic_results(&requested.topics, |_| ErrorCode::ConcurrentTransactions),
            }
        }
        results.push(
            AddPartitionsToTxnResult::default()
                .with_transactional_id(requested.transactional_id.clone())
                .with_topic_results(topics),
        );
    }
    // Any record confirms the leadership, and a copy would undo a transition of the same ID.
    if transitions.is_empty() {
        transitions.extend(confirming);
    }
    TxnDecision::new(
        transitions,
        AddPartitionsToTxnResponse::default().with_results_by_transaction(results).into(),
    )
}

fn decide_one(view: &TxnView<'_>, version: i16, request: &AddPartitionsToTxnRequest) -> TxnDecision {
    let identity = TxnIdentity::new(
        request.v3_and_below_transactional_id.as_str(),
        request.v3_and_below_producer_id.0,
        request.v3_and_below_producer_epoch,
    );
    let topics = &request.v3_and_below_topics;
    add_for_producer(view, version, &identity, topic_partitions(topics), |code| {
        let results = topic_results(topics, |_| code);
        AddPartitionsToTxnResponse::default().with_results_by_topic_v3_and_below(results).into()
    })
}

/// Adds the group's partition of `__consumer_offsets`.
pub(super) fn decide_offsets(
    view: &TxnView<'_>,
    version: i16,
    request: &AddOffsetsToTxnRequest,
) -> TxnDecision {
    let identity =
        TxnIdentity::new(request.transactional_id.as_str(), request.producer_id.0, request.producer_epoch);
    let partition = partition_for(&request.group_id, view.settings.offsets_partitions);
    let topic_partitions = vec![TxnPartition::new(OFFSETS_TOPIC, partition)];
    add_for_producer(view, version, &identity, topic_partitions, |code| {
        AddOffsetsToTxnResponse::default().with_error_code(code.code()).into()
    })
}

fn add_for_producer(
    view: &TxnView<'_>,
    version: i16,
    identity: &TxnIdentity,
    topic_partitions: Vec<TxnPartition>,
    response: impl FnOnce(ErrorCode) -> ResponseKind,
) -> TxnDecision {
    match add(view, identity, topic_partitions, CLIENT_ADDS) {
        Ok(transition) => TxnDecision::new(transition.into_iter().collect(), response(ErrorCode::None)),
        Err(error) => respond_as_leader(view, identity, error.code(version, PRODUCER_FENCED_FROM), response),
    }
}

/// Returns the transition that adds the partitions, or `None` if the transaction has them all.
fn add(
    view: &TxnView<'_>,
    identity: &TxnIdentity,
    topic_partitions: Vec<TxnPartition>,
    client: i16,
) -> Result<Option<TxnTransition>, TransactionError> {
    if identity.id.is_empty() {
        return Err(TransactionError::InvalidRequest);
    }
    let mapped = view.settled(&identity.id)?.filter(|txn| txn.producer_id == identity.producer_id);
    let txn = mapped.ok_or(TransactionError::InvalidMapping { got: identity.producer_id })?;
    if txn.epoch != identity.epoch {
        return Err(TransactionError::Fenced { had: txn.epoch, got: identity.epoch });
    }
    let added = !txn.state.is_idle()
        && topic_partitions.iter().all(|topic_partition| txn.partitions.contains(topic_partition));
    let version = client.min(view.settings.version);
    Ok((!added).then(|| {
        TxnTransition::to(&identity.id, txn.with_partitions(topic_partitions, version, view.now.time))
    }))
}

fn add_batched(
    view: &TxnView<'_>,
    requested: &AddPartitionsToTxnTransaction,
    transitions: &mut Vec<TxnTransition>,
) -> Result<Arc<TransactionMetadata>, TransactionError> {
    let identity = identity_of(requested);
    // A second entry for the same ID conflicts with the first, as it would in a separate request.
    if transitions.iter().any(|transition| transition.id == identity.id) {
        return Err(TransactionError::Concurrent);
    }
    let transition = add(view, &identity, topic_partitions(&requested.topics), LEADER_ADDS)?;
    let next = transition.as_ref().and_then(|transition| transition.next.clone());
    transitions.extend(transition);
    Ok(next.unwrap_or_else(|| view.committed[&identity.id].clone()))
}

/// Returns the transaction to verify a batch against. A pending transition of this coordinator does not
/// matter, because the leader checks its log again when it appends the batch.
fn verify(
    view: &TxnView<'_>,
    requested: &AddPartitionsToTxnTransaction,
) -> Result<Arc<TransactionMetadata>, TransactionError> {
    if requested.transactional_id.is_empty() {
        return Err(TransactionError::InvalidRequest);
    }
    if view.is_outdated(&requested.transactional_id) {
        return Err(TransactionError::Concurrent);
    }
    let (id, epoch) =
        (ProducerId::new(requested.producer_id.0), ProducerEpoch::new(requested.producer_epoch));
    let mapped =
        view.committed.get(requested.transactional_id.as_str()).filter(|txn| txn.producer_id == id).cloned();
    let txn = mapped.ok_or(TransactionError::InvalidMapping { got: id })?;
    if txn.epoch != epoch {
        return Err(TransactionError::Fenced { had: txn.epoch, got: epoch });
    }
    if txn.state.prepared().is_some() {
        return Err(TransactionError::Concurrent);
    }
    Ok(txn)
}

fn has_errors(topics: &[AddPartitionsToTxnTopicResult]) -> bool {
    topics.iter().flat_map(|topic| &topic.results_by_partition).any(|it| it.partition_error_code != 0)
}

fn identity_of(requested: &AddPartitionsToTxnTransaction) -> TxnIdentity {
    TxnIdentity::new(requested.transactional_id.as_str(), requested.producer_id.0, requested.producer_epoch)
}

fn topic_partitions(topics: &[AddPartitionsToTxnTopic]) -> Vec<TxnPartition> {
    let topic_partitions = topics.iter().flat_map(|topic| {
        let name: Arc<str> = topic.name.as_str().into();
        topic.partitions.iter().map(move |&partition| TxnPartition { topic: name.clone(), partition })
    });
    topic_partitions.collect()
}

/// Builds a result with an error code for each requested partition.
pub(super) fn topic_results(
    topics: &[AddPartitionsToTxnTopic],
    code: impl Fn(&TxnPartition) -> ErrorCode,
) -> Vec<AddPartitionsToTxnTopicResult> {
    let results = topics.iter().map(|topic| {
        let name: Arc<str> = topic.name.as_str().into();
        let partitions = topic.partitions.iter().map(|&partition| {
            let code = code(&TxnPartition { topic: name.clone(), partition });
            AddPartitionsToTxnPartitionResult::default()
                .with_partition_index(partition)
                .with_partition_error_code(code.code())
        });
        AddPartitionsToTxnTopicResult::default()
            .with_name(topic.name.clone())
            .with_results_by_partition(partitions.collect())
    });
    results.collect()
}

/// Splits a request into its valid part, if any, and the response for the rest. If one partition of a
/// transaction is unknown or unauthorized, none of its partitions are added.
pub fn validate_partitions(
    mut request: AddPartitionsToTxnRequest,
    version: i16,
    validate: impl Fn(&str, i32) -> ErrorCode,
) -> (Option<AddPartitionsToTxnRequest>, AddPartitionsToTxnResponse) {
    let errors_of = |topics: &[AddPartitionsToTxnTopic]| {
        let validate =
            |topic_partition: &TxnPartition| validate(&topic_partition.topic, topic_partition.partition);
        let is_valid = topic_partitions(topics)
            .iter()
            .all(|topic_partition| validate(topic_partition) == ErrorCode::None);
        (!is_valid).then(|| {
            topic_results(topics, |topic_partition| match validate(topic_partition) {
                ErrorCode::None => ErrorCode::OperationNotAttempted,
                code => code,
            })
        })
    };
    let response = AddPartitionsToTxnResponse::default();
    if version < BATCHED_FROM {
        return match errors_of(&request.v3_and_below_topics) {
            Some(rejected) => (None, response.with_results_by_topic_v3_and_below(rejected)),
            None => (Some(request), response),
        };
    }
    let mut rejected = Vec::new();
    request.transactions.retain(|requested| {
        let Some(topics) = errors_of(&requested.topics) else { return true };
        let result =
            AddPartitionsToTxnResult::default().with_transactional_id(requested.transactional_id.clone());
        rejected.push(result.with_topic_results(topics));
        false
    });
    let valid = (rejected.is_empty() || !request.transactions.is_empty()).then_some(request);
    (valid, response.with_results_by_transaction(rejected))
}
