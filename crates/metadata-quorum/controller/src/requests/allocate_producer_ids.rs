//! AllocateProducerIds: allocates a block of producer ids to a broker.
//!
//! A block is never reclaimed. Ids that the broker does not use are skipped.

use model::ErrorCode;
use record_schemas::metadata::{MetadataRecord, ProducerIdsRecord};
use wire::messages::{AllocateProducerIdsRequest, AllocateProducerIdsResponse, ProducerId};

use crate::decision::Decision;
use crate::requests::heartbeat::{StaleBroker, check_broker_epoch};
use crate::view::ControllerView;

/// The number of ids in a block, as in Kafka: cheap to lose on a restart, and large enough to make requests
/// rare.
pub const BLOCK_SIZE: i32 = 1_000;

/// The reason a block cannot be allocated.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AllocateProducerIdsError {
    /// The broker epoch is stale.
    #[error(transparent)]
    Stale(#[from] StaleBroker),
    /// All 2^63 ids are allocated.
    #[error("Exhausted all producerIds as the next block's end producerId has exceeded the int64 type limit")]
    Exhausted,
}

impl AllocateProducerIdsError {
    /// Returns the error code for the broker.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Stale(error) => error.code(),
            Self::Exhausted => ErrorCode::UnknownServerError,
        }
    }
}

/// Allocates the next block to the broker.
pub fn decide(
    view: &ControllerView<'_>,
    request: &AllocateProducerIdsRequest,
) -> Result<Decision<AllocateProducerIdsResponse>, AllocateProducerIdsError> {
    let broker = check_broker_epoch(view, *request.broker_id, request.broker_epoch)?;
    let first = view.image.next_producer_id().get();
    let next = first.checked_add(BLOCK_SIZE.into()).ok_or(AllocateProducerIdsError::Exhausted)?;
    let record = ProducerIdsRecord {
        broker_id: broker.id.get(),
        broker_epoch: broker.epoch.get(),
        next_producer_id: next,
    };
    let response = AllocateProducerIdsResponse::default()
        .with_producer_id_start(ProducerId(first))
        .with_producer_id_len(BLOCK_SIZE);
    Ok(Decision::new(vec![MetadataRecord::from(record)], response))
}

/// Builds the error response.
pub fn error_response(error: &AllocateProducerIdsError) -> AllocateProducerIdsResponse {
    AllocateProducerIdsResponse::default().with_error_code(error.code().code())
}

#[cfg(test)]
mod tests;
