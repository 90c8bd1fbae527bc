//! Sends a node's private operations to another node or to the active controller.

use std::time::Duration;

use net::{Connection, SendError};
use private_rpc::call::{Outgoing, decode_any_reply, decode_reply, typed_response};
use private_rpc::operations::{
    AnyRequest, AnyResponse, OperationError, OperationKind, OperationReply, OperationResult, PrivateOperation,
};
use tokio::time::{Instant, sleep};
use wire::api::ListenerKind;

use crate::controller_link::{ControllerLink, ControllerLinkError};

/// The backoff after a released controller has returned no result.
const FALLBACK_BACKOFF: Duration = Duration::from_millis(100);

/// Sends an operation once, on a connection to a listener of the given kind.
pub async fn call_node<O: PrivateOperation>(
    connection: &Connection,
    listener: ListenerKind,
    request: O,
    timeout: Duration,
) -> Result<OperationReply<O::Response>, SendError> {
    let Outgoing { version, message } = Outgoing::new(request).for_listener(listener);
    Ok(decode_reply::<O>(&Box::pin(connection.send(version, message, timeout)).await?))
}

impl ControllerLink {
    /// Has the active controller decide an operation, retrying across failovers until `timeout` has passed.
    pub async fn call<O: PrivateOperation>(
        &self,
        request: O,
        timeout: Duration,
    ) -> OperationResult<O::Response> {
        Box::pin(self.call_any(request.into(), timeout)).await.and_then(typed_response::<O>)
    }

    async fn call_any(&self, request: AnyRequest, timeout: Duration) -> OperationResult<AnyResponse> {
        let (kind, deadline) = (request.kind(), Instant::now() + timeout);
        let is_unsupported = |result: &OperationResult<_>| matches!(result, Err(OperationError::Unsupported));
        loop {
            let result = self.send_operation(kind, Outgoing::new(request.clone()), deadline).await;
            if !is_unsupported(&result) {
                return result;
            }
            let Some(fallback) = Outgoing::fallback(request.clone()) else { return result };
            let result = self.send_operation(kind, fallback, deadline).await;
            // The controller may have been deposed between the two requests, which only the first one can report.
            if !is_unsupported(&result) || Instant::now() + timeout / 2 >= deadline {
                return result;
            }
            sleep(FALLBACK_BACKOFF).await;
        }
    }

    async fn send_operation(
        &self,
        kind: OperationKind,
        request: Outgoing,
        deadline: Instant,
    ) -> OperationResult<AnyResponse> {
        use ControllerLinkError::{NoController, NotController, ShuttingDown};
        match self.request(request.version, request.message, deadline).await {
            Ok(response) => decode_any_reply(kind, &response).result,
            Err(NoController | NotController | ShuttingDown) => Err(OperationError::NotController),
            Err(error) => {
                Err(OperationError::Failed(error.code(), format!("The outcome is unknown: {error}.")))
            }
        }
    }
}

#[cfg(test)]
mod tests;
