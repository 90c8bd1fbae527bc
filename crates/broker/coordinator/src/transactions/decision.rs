//! The input and output of the request handlers, which decide on transitions without changing any state.

use std::sync::Arc;

use imbl::OrdMap;
use model::{Offset, ProducerEpoch, ProducerId};
use wire::messages::ResponseKind;

use crate::call::Now;
use crate::transactions::error::TransactionError;
use crate::transactions::settings::TransactionSettings;
use crate::transactions::transaction::TransactionMetadata;

/// The transactions of a shard, by transactional ID. Cloning is O(1).
pub(super) type TransactionMap = OrdMap<Arc<str>, Arc<TransactionMetadata>>;

/// The read-only state that a handler sees.
pub(super) struct TxnView<'a> {
    pub now: Now,
    pub settings: &'a TransactionSettings,
    /// The committed transactions.
    pub committed: &'a TransactionMap,
    /// The IDs with an uncommitted record.
    pub pending: &'a OrdMap<Arc<str>, Offset>,
    /// The offset after the last loaded record.
    pub loaded_end: Offset,
    /// An unused producer ID, if one is available.
    pub producer_id: Option<ProducerId>,
}

/// The transactional ID and producer of a request.
pub(super) struct TxnIdentity {
    pub id: Arc<str>,
    pub producer_id: ProducerId,
    pub epoch: ProducerEpoch,
}

impl TxnIdentity {
    /// Converts the fields of a request.
    pub fn new(id: &str, producer_id: i64, epoch: i16) -> Self {
        Self { id: id.into(), producer_id: ProducerId::new(producer_id), epoch: ProducerEpoch::new(epoch) }
    }
}

/// The outcome of a handler.
pub(super) enum TxnDecision {
    /// Respond immediately.
    Respond(ResponseKind),
    /// Write these transitions, and respond once they are committed.
    Write { transitions: Vec<TxnTransition>, response: ResponseKind },
    /// Handle the request again once a producer ID is available.
    NeedsProducerId,
}

impl TxnDecision {
    /// Responds once `transitions` are committed, or immediately if there are none.
    pub fn new(transitions: Vec<TxnTransition>, response: ResponseKind) -> Self {
        match transitions.is_empty() {
            true => Self::Respond(response),
            false => Self::Write { transitions, response },
        }
    }
}

/// A state change to write. `next` is `None` to delete the ID.
#[derive(Clone, Debug)]
pub(super) struct TxnTransition {
    pub id: Arc<str>,
    pub next: Option<Arc<TransactionMetadata>>,
    /// Whether the transition uses the available producer ID.
    pub uses_producer_id: bool,
}

impl TxnTransition {
    /// Creates a transition to `next`.
    pub fn to(id: &Arc<str>, next: TransactionMetadata) -> Self {
        Self { id: id.clone(), next: Some(Arc::new(next)), uses_producer_id: false }
    }
}

/// The reason why a handler produces no transition.
pub(super) enum NoTransition {
    Rejected(TransactionError),
    NeedsProducerId,
}

impl From<TransactionError> for NoTransition {
    fn from(error: TransactionError) -> Self {
        Self::Rejected(error)
    }
}

impl TxnView<'_> {
    /// Returns the transaction of `id`, or an error while it has an uncommitted record or unwritten markers.
    ///
    /// Check this first. EndTxn returns the producer's next ID and epoch when the outcome is decided, but
    /// they only become valid after the markers. Requests that use them earlier must get a retriable error.
    pub fn settled(&self, id: &str) -> Result<Option<&Arc<TransactionMetadata>>, TransactionError> {
        let txn = self.committed.get(id);
        let is_ending = txn.is_some_and(|txn| txn.state.prepared().is_some());
        match is_ending || self.pending.contains_key(id) {
            true => Err(TransactionError::Concurrent),
            false => Ok(txn),
        }
    }

    /// Whether the last record of `id` was loaded and is still above the high watermark. The previous coordinator may
    /// have acknowledged that record, so the committed state of `id` may be outdated.
    pub fn is_outdated(&self, id: &str) -> bool {
        self.pending.get(id).is_some_and(|last| *last < self.loaded_end)
    }

    /// Returns the available producer ID.
    pub fn next_producer_id(&self) -> Result<ProducerId, NoTransition> {
        self.producer_id.ok_or(NoTransition::NeedsProducerId)
    }
}

/// Returns the producer ID and epoch of a request, or `None` if it has neither.
pub(super) fn request_producer(
    id: i64,
    epoch: i16,
) -> Result<Option<(ProducerId, ProducerEpoch)>, TransactionError> {
    match (id, epoch) {
        (-1, -1) => Ok(None),
        (-1, _) | (_, -1) => Err(TransactionError::InvalidRequest),
        (id, epoch) => Ok(Some((ProducerId::new(id), ProducerEpoch::new(epoch)))),
    }
}
