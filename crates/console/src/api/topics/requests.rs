//! Requests to several brokers at once, and errors that name the missing permission.

use auth::Operation;
use axum::http::StatusCode;
use client::{Destination, PropagationWait};
use futures_util::future::join_all;
use model::ErrorCode;
use tools::failure::CommandResult;
use wire::messages::{RequestKind, ResponseKind};

use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};

/// The time for which a broker may work on a change. It is below the client's timeout.
pub(super) const CHANGE_TIMEOUT_MS: i32 = 10_000;

/// Sends each request to its broker, concurrently.
pub(super) async fn send_each(
    caller: &Caller,
    requests: Vec<(i32, RequestKind)>,
) -> Vec<(i32, CommandResult<ResponseKind>)> {
    let mut responses = Vec::new();
    for (broker, request) in requests {
        let mut client = caller.client();
        responses.push(async move {
            (broker, client.send(Destination::Node(broker), request).await.map_err(Into::into))
        });
    }
    join_all(responses).await
}

/// Sends a change to the broker that accepts it.
pub(super) async fn send_to_controller(caller: &Caller, request: RequestKind) -> ApiResult<ResponseKind> {
    let mut client = caller.client();
    let controller = client.controller().await?;
    Ok(client.send(controller, request).await?)
}

/// Waits until the response of every reachable broker shows a committed change. A timeout is not an error.
pub(super) async fn await_applied(
    caller: &Caller,
    request: RequestKind,
    is_applied: &(dyn Fn(&ResponseKind) -> bool + Sync),
) {
    let (mut brokers, wait) = (caller.client().node_ids(), PropagationWait::start());
    loop {
        let requests = brokers.iter().map(|broker| (*broker, request.clone())).collect();
        let mut responses = send_each(caller, requests).await;
        responses.retain(|(_, response)| response.as_ref().is_ok_and(|response| !is_applied(response)));
        brokers = responses.into_iter().map(|(broker, _)| broker).collect();
        if brokers.is_empty() || !wait.next_poll().await {
            return;
        }
    }
}

/// Fails if `code` is an error. `action` completes "cannot ...", and requires `operation` on the topic.
pub(super) fn check(
    caller: &Caller,
    (action, operation): (&str, Operation),
    code: i16,
    message: Option<&str>,
) -> ApiResult<()> {
    let denied = ErrorCode::TopicAuthorizationFailed;
    if code != denied.code() {
        return ApiError::check(action, code, message);
    }
    let principal = caller.principal();
    let message = format!(
        "cannot {action}: {principal} lacks the {operation:?} permission on the topic; have an administrator \
         add an ACL"
    );
    Err(ApiError::new(StatusCode::FORBIDDEN, denied.name(), message))
}

/// Returns the error for a response of the wrong type, or without the requested item.
pub(super) fn unexpected() -> ApiError {
    tools::legacy::unexpected_response().into()
}

/// Whether the authorized operations of a response include `operation`.
pub(super) fn allows(operations: i32, operation: Operation) -> bool {
    operations & (1 << operation as i32) != 0
}
