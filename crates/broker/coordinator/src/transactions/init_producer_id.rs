//! InitProducerId with a transactional ID: registers a producer and fences the previous one.
//!
//! An open transaction of the previous producer is aborted first, and the new producer must retry.

use std::sync::Arc;

use model::{ErrorCode, ProducerEpoch, ProducerId};
use wire::messages::{InitProducerIdRequest, InitProducerIdResponse, ProducerId as WireProducerId};

use crate::transactions::decision::{
    NoTransition, TxnDecision, TxnIdentity, TxnTransition, TxnView, request_producer,
};
use crate::transactions::error::TransactionError;
use crate::transactions::leadership::respond_as_leader;
use crate::transactions::state::TxnState;
use crate::transactions::transaction::{TransactionMetadata, is_exhausted};

/// The first version whose clients understand PRODUCER_FENCED.
const PRODUCER_FENCED_FROM: i16 = 4;

/// Assigns a producer ID and epoch.
pub(super) fn decide(view: &TxnView<'_>, version: i16, request: &InitProducerIdRequest) -> TxnDecision {
    match initialize(view, request) {
        Ok((transition, response)) => {
            TxnDecision::Write { transitions: vec![transition], response: response.into() }
        }
        Err(NoTransition::NeedsProducerId) => TxnDecision::NeedsProducerId,
        Err(NoTransition::Rejected(error @ TransactionError::Fenced { .. })) => {
            let id = request.transactional_id.as_ref().map_or("", |id| id.as_str());
            let identity = TxnIdentity::new(id, request.producer_id.0, request.producer_epoch);
            respond_as_leader(view, &identity, error.code(version, PRODUCER_FENCED_FROM), error_response)
        }
        Err(NoTransition::Rejected(error)) => {
            TxnDecision::Respond(error_response(error.code(version, PRODUCER_FENCED_FROM)).into())
        }
    }
}

/// Builds an error response.
pub(super) fn error_response(code: ErrorCode) -> InitProducerIdResponse {
    InitProducerIdResponse::default()
        .with_error_code(code.code())
        .with_producer_id(WireProducerId(-1))
        .with_producer_epoch(-1)
}

fn initialize(
    view: &TxnView<'_>,
    request: &InitProducerIdRequest,
) -> Result<(TxnTransition, InitProducerIdResponse), NoTransition> {
    let expected = request_producer(request.producer_id.0, request.producer_epoch)?;
    let id: Arc<str> = request.transactional_id.as_ref().map_or("", |id| id.as_str()).into();
    if id.is_empty() {
        return Err(TransactionError::InvalidRequest.into());
    }
    let (timeout, max) = (request.transaction_timeout_ms, view.settings.timeout_max_ms);
    if !(1..=max).contains(&timeout) {
        return Err(TransactionError::InvalidTimeout { max, got: timeout }.into());
    }
    let now = view.now.time;
    let Some(txn) = view.settled(&id)? else {
        let next = TransactionMetadata::new(view.next_producer_id()?, timeout, now);
        let response = success_response(&next);
        return Ok((TxnTransition { uses_producer_id: true, ..TxnTransition::to(&id, next) }, response));
    };
    if let Some(expected) = expected {
        validate_producer(txn, expected)?;
    }
    match txn.state {
        TxnState::Ongoing => {
            let version = view.settings.version;
            let rotates = txn.needs_new_id_to_end(version);
            let next_id = rotates.then(|| view.next_producer_id()).transpose()?;
            let transition = TxnTransition::to(&id, txn.fenced_abort(version, next_id, now));
            let response = error_response(ErrorCode::ConcurrentTransactions);
            Ok((TxnTransition { uses_producer_id: rotates, ..transition }, response))
        }
        _ => {
            let epoch = expected.map(|(_, epoch)| epoch);
            let rotates = txn.is_exhausted() && epoch.is_none_or(|epoch| epoch == txn.epoch);
            let next = match rotates {
                true => txn.rotated(view.next_producer_id()?, epoch.is_some(), timeout, now),
                false => txn.bumped(epoch, timeout, now)?,
            };
            let response = success_response(&next);
            Ok((TxnTransition { uses_producer_id: rotates, ..TxnTransition::to(&id, next) }, response))
        }
    }
}

/// Validates the producer ID of a request. It must be the current one, or the previous one with an exhausted
/// epoch if the response that replaced it was lost.
fn validate_producer(
    txn: &TransactionMetadata,
    (id, epoch): (ProducerId, ProducerEpoch),
) -> Result<(), TransactionError> {
    let missed_response = txn.previous_producer_id == Some(id) && is_exhausted(epoch);
    match id == txn.producer_id || missed_response {
        true => Ok(()),
        false => Err(TransactionError::Fenced { had: txn.epoch, got: epoch }),
    }
}

fn success_response(next: &TransactionMetadata) -> InitProducerIdResponse {
    InitProducerIdResponse::default()
        .with_producer_id(WireProducerId(next.producer_id.get()))
        .with_producer_epoch(next.epoch.get())
}
