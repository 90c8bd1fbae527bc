//! Errors of the API, and notices about the parts of a response that failed.
//!
//! An error is `{"error": {"code": ..., "message": ...}}`. The code is Kafka's error name if a broker returned one.

use std::collections::BTreeSet;

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use client::fetch::TopicError;
use client::{Error, Resource};
use model::ErrorCode;
use serde::Serialize;

/// The result of a handler.
pub(crate) type ApiResult<T> = Result<T, ApiError>;

/// A failed request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ApiError {
    pub(crate) status: StatusCode,
    pub(crate) code: &'static str,
    pub(crate) message: String,
}

/// A failure that left a successful response incomplete.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(crate) struct Notice {
    pub(crate) code: &'static str,
    pub(crate) message: String,
}

impl ApiError {
    pub(crate) fn new(status: StatusCode, code: &'static str, message: impl Into<String>) -> Self {
        Self { status, code, message: message.into() }
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "INVALID_REQUEST", message)
    }

    pub(crate) fn forbidden(message: impl Into<String>) -> Self {
        Self::new(StatusCode::FORBIDDEN, "FORBIDDEN", message)
    }

    pub(crate) fn not_found(message: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, "NOT_FOUND", message)
    }

    pub(crate) fn conflict(message: impl Into<String>) -> Self {
        Self::new(StatusCode::CONFLICT, "CONFLICT", message)
    }

    pub(crate) fn too_many_requests(message: impl Into<String>) -> Self {
        Self::new(StatusCode::TOO_MANY_REQUESTS, "TOO_MANY_REQUESTS", message)
    }

    pub(crate) fn internal(message: impl Into<String>) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, "INTERNAL_ERROR", message)
    }

    pub(crate) fn unavailable(message: impl Into<String>) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "UNAVAILABLE", message)
    }

    /// The request has no valid session or credentials.
    pub(crate) fn login_required() -> Self {
        let message = "the cluster requires authentication: log in, or send credentials of the cluster";
        Self::new(StatusCode::UNAUTHORIZED, "LOGIN_REQUIRED", message)
    }

    /// Converts an error response of a broker. `action` completes "cannot ...".
    pub(crate) fn kafka(action: &str, code: ErrorCode, message: Option<&str>) -> Self {
        Resource::Cluster.error(action, code, message).into()
    }

    /// Whether an ACL or a config key denied the request.
    pub(crate) fn is_denied(&self) -> bool {
        self.status == StatusCode::FORBIDDEN
    }
}

impl From<TopicError> for ApiError {
    fn from(error: TopicError) -> Self {
        match error {
            TopicError::Other(error) => error.into(),
            TopicError::Unknown(_) | TopicError::Deleted(_) => {
                Self::new(StatusCode::NOT_FOUND, ErrorCode::UnknownTopicOrPartition.name(), error.to_string())
            }
        }
    }
}

impl From<Error> for ApiError {
    fn from(error: Error) -> Self {
        match &error {
            Error::Response(response) => {
                let status = status_of(response.code);
                let advice = match status {
                    StatusCode::FORBIDDEN => "; this user lacks an ACL, which an administrator can grant",
                    StatusCode::SERVICE_UNAVAILABLE => "; retry in a moment",
                    _ => "",
                };
                Self::new(status, response.code.name(), format!("{error}{advice}"))
            }
            Error::Retriable(response) => Self {
                code: response.code.name(),
                ..Self::unavailable(format!("{error}; retry in a moment"))
            },
            Error::Connection(cause) if cause.is_unreachable() => {
                Self::unavailable(format!("{error}; check that the node is running"))
            }
            Error::Unavailable(message) => Self::unavailable(message),
            Error::Invalid(message) => Self::invalid(message),
            Error::Connection(_) | Error::Rejected(_) => {
                Self::new(StatusCode::BAD_REQUEST, "REJECTED", error.to_string())
            }
        }
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        #[derive(Serialize)]
        struct Body {
            error: Notice,
        }
        (self.status, Json(Body { error: self.into() })).into_response()
    }
}

impl Notice {
    pub(crate) fn new(code: &'static str, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }
}

impl From<ApiError> for Notice {
    fn from(error: ApiError) -> Self {
        Self::new(error.code, error.message)
    }
}

impl From<Error> for Notice {
    fn from(error: Error) -> Self {
        ApiError::from(error).into()
    }
}

/// Removes repeated notices, such as those of several requests to one broker that fail for the same reason.
pub(crate) fn distinct(mut notices: Vec<Notice>) -> Vec<Notice> {
    let mut seen = BTreeSet::new();
    notices.retain(|notice| seen.insert(notice.message.clone()));
    notices
}

fn status_of(code: ErrorCode) -> StatusCode {
    use ErrorCode as Code;
    match code {
        _ if code.name().ends_with("_AUTHORIZATION_FAILED") => StatusCode::FORBIDDEN,
        Code::UnknownTopicOrPartition
        | Code::UnknownTopicId
        | Code::GroupIdNotFound
        | Code::TransactionalIdNotFound
        | Code::ResourceNotFound => StatusCode::NOT_FOUND,
        Code::TopicAlreadyExists
        | Code::NonEmptyGroup
        | Code::UnknownMemberId
        | Code::GroupSubscribedToTopic
        | Code::ReassignmentInProgress => StatusCode::CONFLICT,
        Code::ThrottlingQuotaExceeded => StatusCode::TOO_MANY_REQUESTS,
        Code::UnknownServerError => StatusCode::BAD_GATEWAY,
        // Retriable, but also the response to a record without a key for a compacted topic.
        Code::CorruptMessage => StatusCode::BAD_REQUEST,
        _ if code.is_retriable() => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::BAD_REQUEST,
    }
}

#[cfg(test)]
mod tests {
    use client::{Error, Resource};
    use model::ErrorCode;

    use super::ApiError;

    fn check(error: Error, expected: (u16, &str)) {
        let error = ApiError::from(error);
        assert_eq!((error.status.as_u16(), error.code), expected, "{}", error.message);
    }

    #[test]
    fn the_status_follows_from_kafkas_error_code_whatever_the_text_says() {
        let error = |code| Resource::topic("INVALID_CONFIG").error("read", code, Some("NOT_CONTROLLER"));
        check(error(ErrorCode::TopicAuthorizationFailed), (403, "TOPIC_AUTHORIZATION_FAILED"));
        check(error(ErrorCode::GroupIdNotFound), (404, "GROUP_ID_NOT_FOUND"));
        check(error(ErrorCode::TopicAlreadyExists), (409, "TOPIC_ALREADY_EXISTS"));
        check(error(ErrorCode::NotCoordinator), (503, "NOT_COORDINATOR"));
        check(Error::Unavailable("cannot reach node_1".into()), (503, "UNAVAILABLE"));
        check(Error::Invalid("invalid name NOT_COORDINATOR".into()), (400, "INVALID_REQUEST"));
        check(Error::Rejected("cannot reset the offsets of NOT_COORDINATOR".into()), (400, "REJECTED"));
    }
}
