//! Error responses for any request, and the error codes in any response.
//!
//! Some responses have a top-level error code, some have one per item, and some have both. An error response must cover
//! every item of the request, or the client waits for the missing ones. The `on_error` attributes in each API's schema
//! describe it; `custom` holds the few that the notation cannot express.

mod custom;

use model::ErrorCode;

use crate::messages::{RequestKind, ResponseKind, StrBytes, text};

/// Like [`respond`], for a request of a served API. Every served API has an error response.
pub fn reject(request: &RequestKind, version: i16, error: ErrorCode, message: Option<&str>) -> ResponseKind {
    respond(request, version, error, message).expect("every served API has an error response")
}

/// Builds the response that fails every part of `request` with `error`, and with `message` if the API has a field for
/// it. Returns `None` if the API's schema describes no error response.
pub fn respond(
    request: &RequestKind,
    version: i16,
    error: ErrorCode,
    message: Option<&str>,
) -> Option<ResponseKind> {
    generated::build(request, version, &Error { code: error.code(), message: message.map(text) })
}

/// Calls `visit` with every error code in `response`, except NONE.
pub fn each_code(response: &ResponseKind, mut visit: impl FnMut(i16)) {
    generated::visit_codes(response, |code| {
        if code != 0 {
            visit(code);
        }
    });
}

struct Error {
    code: i16,
    message: Option<StrBytes>,
}

#[allow(clippy::all, unused_qualifications, unused_variables, reason = "generated code")]
mod generated {
    use super::{Error, custom};
    use crate::messages::*;

    include!("generated/error_responses.rs");
    include!("generated/error_codes.rs");
}
