//! Errors that name the missing permission, and notices about missing offsets and sizes.

use auth::Operation;
use axum::http::StatusCode;
use client::Error;
use client::topics::logs::LookupFailure;
use model::ErrorCode;

use crate::caller::Caller;
use crate::error::{ApiError, Notice, distinct};

/// Converts the error of an action on a topic. `action` completes "cannot ...", and requires `operation`.
pub(super) fn topic_error(caller: &Caller, (action, operation): (&str, Operation), error: Error) -> ApiError {
    let Some(response) = error.response() else { return error.into() };
    if response.code != ErrorCode::TopicAuthorizationFailed {
        return ApiError::kafka(action, response.code, response.message.as_deref());
    }
    let principal = caller.principal();
    let message = format!(
        "cannot {action}: {principal} lacks the {operation:?} permission on the topic; have an administrator \
         add an ACL"
    );
    ApiError::new(StatusCode::FORBIDDEN, response.code.name(), message)
}

/// Returns the notices for the failures of some lookups.
pub(super) fn lookup_notices(caller: &Caller, failures: &[&[LookupFailure]]) -> Vec<Notice> {
    let notices = failures.concat().into_iter().map(|failure| match failure {
        // Omits the message, which differs between requests and has the broker's address.
        LookupFailure::Broker(id, error) => {
            let code = ApiError::from(error).code;
            Notice::new(
                code,
                format!("Some offsets and sizes are unknown: a request to broker {id} failed ({code})."),
            )
        }
        LookupFailure::SizesDenied => Notice::new(
            ErrorCode::ClusterAuthorizationFailed.name(),
            format!("Sizes are hidden: {} lacks the Describe permission on the cluster.", caller.principal()),
        ),
        LookupFailure::Other(error) => error.into(),
    });
    distinct(notices.collect())
}
