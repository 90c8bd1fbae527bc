//! Converts the operations of connections to and from JSON. A rejection has no error code there.

use model::ErrorCode;
use serde::{Deserialize, Serialize};

use crate::operations::{
    AnyRequest, AnyResponse, Authenticate, Authenticated, DescribeListeners, Done, Impersonate,
    ImpersonatedUser, ListenerAuthentication, OperationError, OperationResult, SecretText, Sender,
};

/// The maximum size of a request, which is enough for a large OAuth token.
const REQUEST_BYTES_MAX: usize = 128 << 10;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum ConsoleRequest {
    DescribeListeners,
    Authenticate { mechanism: String, user: String, secret: SecretText, sender: Option<Sender> },
    Impersonate { user: Option<ImpersonatedUser>, address: String, sender: Option<Sender> },
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum ConsoleResponse {
    Listeners(Vec<ListenerAuthentication>),
    Authenticated { user: String, expires_at: Option<i64> },
    Impersonated,
    Rejected(String),
}

/// Returns the request if version 0.4 lacks its operation.
pub(super) fn encode_request(request: AnyRequest) -> Result<Vec<u8>, Box<AnyRequest>> {
    Ok(to_json(&match request {
        AnyRequest::DescribeListeners(_) => ConsoleRequest::DescribeListeners,
        AnyRequest::Authenticate(Authenticate { mechanism, user, secret, sender }) => {
            ConsoleRequest::Authenticate { mechanism, user, secret, sender }
        }
        AnyRequest::Impersonate(Impersonate { user, address, sender }) => {
            ConsoleRequest::Impersonate { user, address, sender }
        }
        later => return Err(later.into()),
    }))
}

pub(super) fn decode_request(field: &[u8]) -> OperationResult<AnyRequest> {
    let invalid = || OperationError::invalid_request("the request is invalid, or belongs to a later release");
    let request = (field.len() <= REQUEST_BYTES_MAX).then(|| serde_json::from_slice(field).ok()).flatten();
    Ok(match request.ok_or_else(invalid)? {
        ConsoleRequest::DescribeListeners => DescribeListeners {}.into(),
        ConsoleRequest::Authenticate { mechanism, user, secret, sender } => {
            Authenticate { mechanism, user, secret, sender }.into()
        }
        ConsoleRequest::Impersonate { user, address, sender } => Impersonate { user, address, sender }.into(),
    })
}

pub(super) fn encode_response(result: OperationResult<AnyResponse>) -> Vec<u8> {
    to_json(&match result {
        Ok(AnyResponse::DescribeListeners(listeners)) => ConsoleResponse::Listeners(listeners),
        Ok(AnyResponse::Authenticate(Authenticated { user, expires_at })) => {
            ConsoleResponse::Authenticated { user, expires_at: Some(expires_at).filter(|it| *it != -1) }
        }
        Ok(AnyResponse::Impersonate(_)) => ConsoleResponse::Impersonated,
        Ok(_) => unreachable!("a response belongs to the operation of its request"),
        Err(error) => ConsoleResponse::Rejected(error.to_string()),
    })
}

pub(super) fn decode_response(field: &[u8]) -> OperationResult<AnyResponse> {
    match serde_json::from_slice(field).map_err(OperationError::malformed)? {
        ConsoleResponse::Listeners(listeners) => Ok(AnyResponse::DescribeListeners(listeners)),
        ConsoleResponse::Authenticated { user, expires_at } => {
            Ok(AnyResponse::Authenticate(Authenticated { user, expires_at: expires_at.unwrap_or(-1) }))
        }
        ConsoleResponse::Impersonated => Ok(AnyResponse::Impersonate(Done {})),
        ConsoleResponse::Rejected(reason) => {
            Err(OperationError::Failed(ErrorCode::ClusterAuthorizationFailed, reason))
        }
    }
}

fn to_json(message: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(message).expect("strings and numbers always serialize")
}
