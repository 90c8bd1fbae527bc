//! Allocates producer IDs from blocks that the controller assigns, like Kafka's `RPCProducerIdManager`.
//!
//! The next block is prefetched, so only the first request waits for the controller. An ID is never issued
//! twice: after a crash, the rest of the block is discarded.

use std::ops::Range;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use auth::{Operation, RequestContext, Resource, ResourceType};
use locks::{Mutex, MutexGuard, watch};
use model::{ErrorCode, ProducerId};
use tokio::time::Instant;
use wire::messages::{
    AllocateProducerIdsRequest, BrokerId, InitProducerIdRequest, InitProducerIdResponse,
    ProducerId as WireProducerId, ResponseKind,
};

use crate::partitions::plane::PlaneState;

const VERSION: i16 = 0;
/// The timeout of an AllocateProducerIds request.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The next block is requested when fewer IDs remain. Kafka's blocks have 1,000.
const PREFETCH_THRESHOLD: i64 = 100;

/// The producer ID blocks of this broker.
#[derive(Default)]
pub struct ProducerIdManager {
    blocks: Mutex<Blocks>,
    /// Counts completed requests to the controller.
    responses: watch::Sender<u64>,
}

#[derive(Default)]
struct Blocks {
    current: Range<i64>,
    next: Option<Range<i64>>,
    is_requesting: bool,
}

impl Blocks {
    fn next_id(&mut self) -> Option<ProducerId> {
        if self.current.is_empty()
            && let Some(next) = self.next.take()
        {
            self.current = next;
        }
        self.current.next().map(ProducerId::new)
    }

    fn is_low(&self) -> bool {
        self.next.is_none() && self.current.end - self.current.start < PREFETCH_THRESHOLD
    }
}

impl ProducerIdManager {
    fn lock(&self) -> MutexGuard<'_, Blocks> {
        self.blocks.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the next ID without waiting, and requests a block if few remain.
    fn try_allocate(self: &Arc<Self>, plane: &Arc<PlaneState>) -> Option<ProducerId> {
        let mut blocks = self.lock();
        let id = blocks.next_id();
        if blocks.is_low() && !blocks.is_requesting {
            blocks.is_requesting = true;
            plane.tasks.spawn("the producer ID block request", refill(self.clone(), plane.clone()));
        }
        id
    }

    /// Allocates an ID, waiting for at most one request to the controller. Returns `None` if that fails.
    pub async fn allocate(self: &Arc<Self>, plane: &Arc<PlaneState>) -> Option<ProducerId> {
        let mut responses = self.responses.subscribe();
        if let Some(id) = self.try_allocate(plane) {
            return Some(id);
        }
        let responded = tokio::time::timeout(TIMEOUT, responses.changed()).await;
        responded.ok()?.ok()?;
        self.try_allocate(plane)
    }
}

/// Requests one block and stores it.
async fn refill(ids: Arc<ProducerIdManager>, plane: Arc<PlaneState>) {
    let block = tokio::select! {
        block = request_block(&plane) => block,
        () = plane.stop.cancelled() => None,
    };
    {
        let mut blocks = ids.lock();
        blocks.is_requesting = false;
        if block.is_some() {
            blocks.next = block;
        }
    }
    ids.responses.send_modify(|responses| *responses += 1);
}

async fn request_block(plane: &PlaneState) -> Option<Range<i64>> {
    let epoch = plane.options.broker.get().epoch?;
    let request = AllocateProducerIdsRequest::default()
        .with_broker_id(BrokerId(plane.options.node.get()))
        .with_broker_epoch(epoch.get());
    let response = plane.options.controllers.request(VERSION, request, Instant::now() + TIMEOUT).await;
    match response {
        Ok(ResponseKind::AllocateProducerIds(response)) if response.error_code == ErrorCode::None.code() => {
            let start = response.producer_id_start.0;
            let end = start.checked_add(i64::from(response.producer_id_len))?;
            (start >= 0).then_some(start..end)
        }
        Ok(ResponseKind::AllocateProducerIds(response)) => {
            let code = ErrorCode::from_code(response.error_code);
            tracing::info!(node = %plane.options.node, %code, "the controller rejected a request for producer IDs");
            None
        }
        Ok(_) => None,
        Err(error) => {
            tracing::info!(node = %plane.options.node, %error, "cannot get producer IDs from the controller");
            None
        }
    }
}

/// Handles InitProducerId for an idempotent producer without a transactional ID.
pub async fn handle(
    ids: Arc<ProducerIdManager>,
    plane: Arc<PlaneState>,
    ctx: RequestContext,
    request: InitProducerIdRequest,
) -> InitProducerIdResponse {
    assert!(request.transactional_id.is_none(), "the transaction coordinator handles transactional IDs");
    let response =
        InitProducerIdResponse::default().with_producer_id(WireProducerId(-1)).with_producer_epoch(-1);
    let is_authorized = ctx.authorize_silently(Operation::IdempotentWrite, Resource::CLUSTER)
        || ctx.authorize_by_resource_type(Operation::Write, ResourceType::Topic);
    if !is_authorized {
        return response.with_error_code(ErrorCode::ClusterAuthorizationFailed.code());
    }
    match ids.allocate(&plane).await {
        Some(id) => response.with_producer_id(WireProducerId(id.get())).with_producer_epoch(0),
        // Kafka's clients retry this error.
        None => response.with_error_code(ErrorCode::CoordinatorLoadInProgress.code()),
    }
}

#[cfg(test)]
mod tests {
    use super::Blocks;

    #[test]
    fn ids_continue_in_the_next_block_without_repeats() {
        let mut blocks = Blocks { current: 5..7, next: Some(1_000..1_002), is_requesting: false };
        let ids: Vec<i64> = std::iter::from_fn(|| blocks.next_id()).map(|id| id.get()).collect();
        assert_eq!(ids, [5, 6, 1_000, 1_001]);
        assert!(blocks.is_low());
    }
}
