//! The request queue of this node's controller event loop.

use auth::RequestContext;
use tokio::sync::{mpsc, oneshot};
use wire::messages::{RequestKind, ResponseKind};

/// The queue capacity, which exceeds the in-flight requests of all brokers together. When the queue is full,
/// their connections are not read.
const QUEUE_MAX: usize = 4_096;

/// This node is not the active controller, or lost leadership before the result was committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this node is not the active controller")]
pub struct NotController;

/// A request waiting for the controller.
pub struct QueuedControllerRequest {
    /// The context of the request.
    pub ctx: RequestContext,
    /// The request.
    pub request: RequestKind,
    /// Receives the response once its records are committed.
    pub responder: oneshot::Sender<Result<ResponseKind, NotController>>,
}

/// Submits requests to the controller event loop. Cheap to clone.
#[derive(Clone)]
pub struct ControllerHandle {
    requests: mpsc::Sender<QueuedControllerRequest>,
}

/// Creates a handle and the receiving end of its queue.
pub fn controller_queue() -> (ControllerHandle, mpsc::Receiver<QueuedControllerRequest>) {
    let (requests, queue) = mpsc::channel(QUEUE_MAX);
    (ControllerHandle { requests }, queue)
}

impl ControllerHandle {
    /// Submits `request`, and returns its response once the resulting records are committed.
    pub async fn decide(
        &self,
        ctx: RequestContext,
        request: RequestKind,
    ) -> Result<ResponseKind, NotController> {
        let (responder, receiver) = oneshot::channel();
        self.requests
            .send(QueuedControllerRequest { ctx, request, responder })
            .await
            .map_err(|_| NotController)?;
        receiver.await.map_err(|_| NotController)?
    }
}
