//! Error helpers of the commands whose requests have not moved to `client` yet.
#![allow(missing_docs)]

use client::{Error, Resource};
use model::ErrorCode;

use crate::failure::{CommandResult, Failure};

macro_rules! expect_response {
    ($kind:ident, $response:expr) => {
        match $response {
            wire::messages::ResponseKind::$kind(response) => response,
            _ => return Err($crate::legacy::unexpected_response()),
        }
    };
}
pub(crate) use expect_response;

pub fn unexpected_response() -> Failure {
    Error::unexpected_response().into()
}

pub fn check(action: &str, code: i16, message: Option<&str>) -> CommandResult {
    Ok(Resource::Cluster.check(action, code, message)?)
}

pub fn check_retriable(action: &str, code: i16, message: Option<&str>) -> CommandResult {
    Ok(Resource::Cluster.check(action, code, message).map_err(Error::retriable)?)
}

pub fn response_error(action: &str, code: ErrorCode, message: Option<&str>) -> Failure {
    Resource::Cluster.error(action, code, message).into()
}

pub async fn within<T, E: Into<Failure>>(
    timeout: std::time::Duration,
    request: impl Future<Output = Result<T, E>>,
) -> CommandResult<T> {
    let request = Box::pin(request);
    client::within(timeout, async { Ok(request.await) }).await?.map_err(Into::into)
}

pub fn error(failure: Failure) -> Error {
    let message = failure.to_string();
    failure.source.unwrap_or(match failure.kind {
        crate::failure::FailureKind::Unreachable => Error::Unavailable(message),
        _ => Error::Rejected(message),
    })
}
