//! EndTxn: commits or aborts a transaction.
//!
//! Up to version 4, the epoch stays the same, and a retry is recognized by the state alone. From version 5
//! on, each end bumps the epoch (KIP-890), and a retry carries the previous epoch. A request that arrives
//! while markers are being written must wait for them (`TxnView::settled`). In version 5, the outcomes
//! without an ongoing transaction are:
//!
//! ```text
//!                    retried abort   new abort   retried commit   new commit
//!   Empty            fenced          aborts      fenced           invalid
//!   CompleteAbort    succeeds        aborts      invalid          invalid
//!   CompleteCommit   invalid         aborts      succeeds         invalid
//! ```

use std::sync::Arc;

use model::{ErrorCode, ProducerEpoch, ProducerId};
use wire::messages::{EndTxnRequest, EndTxnResponse, ProducerId as WireProducerId};

use crate::transactions::decision::{NoTransition, TxnDecision, TxnIdentity, TxnTransition, TxnView};
use crate::transactions::error::TransactionError;
use crate::transactions::leadership::respond_as_leader;
use crate::transactions::state::TxnState;
use crate::transactions::transaction::TransactionMetadata;

/// The first version whose clients understand PRODUCER_FENCED.
const PRODUCER_FENCED_FROM: i16 = 2;
/// The first version that bumps the epoch and returns the next producer ID and epoch.
const BUMPS_EPOCH_FROM: i16 = 5;
/// The transaction versions of clients before and from that version.
const TXN_VERSION_0: i16 = 0;
const TXN_VERSION_2: i16 = 2;
/// The highest epoch that a client can have.
const LAST_EPOCH: i16 = i16::MAX - 1;

/// The result of a valid request.
enum EndOutcome {
    /// The request is a retry, and the transaction has already ended that way.
    AlreadyDone,
    Transition(TxnTransition),
}

/// Commits or aborts the transaction of a request.
pub(super) fn decide(view: &TxnView<'_>, version: i16, request: &EndTxnRequest) -> TxnDecision {
    let id: Arc<str> = request.transactional_id.as_str().into();
    let bumps = version >= BUMPS_EPOCH_FROM;
    let outcome = match id.is_empty() {
        true => Err(TransactionError::InvalidRequest.into()),
        false if bumps => end_with_bump(view, &id, request),
        false => end_without_bump(view, &id, request).map_err(NoTransition::from),
    };
    let respond = |code| {
        let identity = TxnIdentity::new(&id, request.producer_id.0, request.producer_epoch);
        respond_as_leader(view, &identity, code, response_without_producer)
    };
    match outcome {
        Err(NoTransition::NeedsProducerId) => TxnDecision::NeedsProducerId,
        Err(NoTransition::Rejected(error)) => respond(error.code(version, PRODUCER_FENCED_FROM)),
        Ok(EndOutcome::AlreadyDone) if bumps => {
            TxnDecision::Respond(response_with_producer(&view.committed[&id]).into())
        }
        Ok(EndOutcome::AlreadyDone) => respond(ErrorCode::None),
        Ok(EndOutcome::Transition(transition)) => {
            let response = match &transition.next {
                // Return the producer ID and epoch that are valid once the markers are written.
                Some(next) if bumps => response_with_producer(&next.completed(view.now.time)),
                _ => response_without_producer(ErrorCode::None),
            };
            TxnDecision::Write { transitions: vec![transition], response: response.into() }
        }
    }
}

/// Builds a response without a producer ID and epoch.
pub(super) fn response_without_producer(code: ErrorCode) -> EndTxnResponse {
    EndTxnResponse::default()
        .with_error_code(code.code())
        .with_producer_id(WireProducerId(-1))
        .with_producer_epoch(-1)
}

fn response_with_producer(txn: &TransactionMetadata) -> EndTxnResponse {
    EndTxnResponse::default()
        .with_producer_id(WireProducerId(txn.producer_id.get()))
        .with_producer_epoch(txn.epoch.get())
}

fn end_without_bump(
    view: &TxnView<'_>,
    id: &Arc<str>,
    request: &EndTxnRequest,
) -> Result<EndOutcome, TransactionError> {
    if view.is_outdated(id) {
        return Err(TransactionError::Concurrent);
    }
    let (got, epoch) = (ProducerId::new(request.producer_id.0), ProducerEpoch::new(request.producer_epoch));
    let mapped = view.committed.get(id).filter(|txn| txn.producer_id == got);
    let txn = mapped.ok_or(TransactionError::InvalidMapping { got })?;
    if epoch != txn.epoch {
        return Err(TransactionError::Fenced { had: txn.epoch, got: epoch });
    }
    view.settled(id)?;
    match txn.state {
        TxnState::Ongoing => {
            let next = txn.prepared(request.committed, TXN_VERSION_0, None, view.now.time);
            Ok(EndOutcome::Transition(TxnTransition::to(id, next)))
        }
        TxnState::CompleteCommit | TxnState::CompleteAbort
            if txn.state.complete() == Some(request.committed) =>
        {
            Ok(EndOutcome::AlreadyDone)
        }
        _ => Err(TransactionError::InvalidState),
    }
}

fn end_with_bump(
    view: &TxnView<'_>,
    id: &Arc<str>,
    request: &EndTxnRequest,
) -> Result<EndOutcome, NoTransition> {
    let (got, epoch) = (ProducerId::new(request.producer_id.0), ProducerEpoch::new(request.producer_epoch));
    let txn = view.settled(id)?.ok_or(TransactionError::InvalidMapping { got })?;
    let overflowed = txn.previous_producer_id == Some(got)
        && epoch.get() == LAST_EPOCH
        && txn.epoch == ProducerEpoch::new(0);
    let is_retry = overflowed || Some(txn.epoch.get()) == epoch.get().checked_add(1);
    if txn.producer_id != got && !overflowed {
        return Err(TransactionError::InvalidMapping { got }.into());
    }
    let is_current = epoch == txn.epoch;
    let valid = match txn.state {
        TxnState::Ongoing | TxnState::Empty => is_current,
        _ => is_retry || is_current,
    };
    if !valid {
        return Err(TransactionError::Fenced { had: txn.epoch, got: epoch }.into());
    }
    let commit = request.committed;
    match txn.state {
        TxnState::Ongoing => {}
        TxnState::Empty if !commit => {}
        TxnState::CompleteCommit | TxnState::CompleteAbort
            if is_retry && txn.state.complete() == Some(commit) =>
        {
            return Ok(EndOutcome::AlreadyDone);
        }
        TxnState::CompleteCommit | TxnState::CompleteAbort if !is_retry && !commit => {}
        _ => return Err(TransactionError::InvalidState.into()),
    }
    let rotates = txn.is_exhausted();
    let next_id = rotates.then(|| view.next_producer_id()).transpose()?;
    let next = txn.prepared(commit, TXN_VERSION_2, next_id, view.now.time);
    Ok(EndOutcome::Transition(TxnTransition { uses_producer_id: rotates, ..TxnTransition::to(id, next) }))
}
