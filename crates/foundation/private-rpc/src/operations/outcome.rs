//! The outcome of an operation: its response or its error, and the node that returned it.

use model::ErrorCode;
use record_schemas::codec::{DecodeError, EncodeError, Form, NullableStruct, Reader, Wire};

pub type OperationResult<T> = Result<T, OperationError>;

/// An error code with its message.
pub type Rejection = (ErrorCode, String);

/// The reason why an operation has no response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OperationError {
    /// The node runs Kafka or a release without the operation, or does not run the service that it belongs to.
    #[error("the node does not support the operation")]
    Unsupported,
    /// No active controller responded. A deposed one may have committed the change.
    #[error("no active controller responded")]
    NotController,
    /// The request was denied or rejected, or it failed.
    #[error("{1}")]
    Failed(ErrorCode, String),
    /// The response cannot be decoded.
    #[error("{0}")]
    Malformed(String),
}

/// A node's reply to an operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OperationReply<T> {
    /// The ID of the node's cluster, or empty if the reply has none.
    pub cluster_id: String,
    /// Present if the node has understood the encoding of an operation for a node or a broker.
    pub responder: Option<Responder>,
    pub result: OperationResult<T>,
}

wire_struct! {
    /// The node that handled an operation.
    Responder {
        node_id: i32,
        /// The listener on which the request arrived.
        listener: String,
        /// The node's wall clock at that time, in milliseconds.
        time: i64,
    }
}

impl NullableStruct for Responder {
    const IS_TAGGED: bool = false;
}

impl OperationError {
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Unsupported => ErrorCode::UnsupportedVersion,
            Self::NotController => ErrorCode::NotController,
            Self::Failed(code, _) => *code,
            Self::Malformed(_) => ErrorCode::CorruptMessage,
        }
    }

    /// Whether the node lacks the operation, with or without giving a reason.
    pub fn is_unsupported(&self) -> bool {
        self.code() == ErrorCode::UnsupportedVersion
    }

    /// Converts the error of a broker's request to the controller to that for the broker's client.
    pub fn for_client(self) -> Rejection {
        match self {
            Self::Failed(code, message) => (code, message),
            Self::NotController | Self::Malformed(_) => {
                (ErrorCode::RequestTimedOut, format!("The outcome is unknown: {self}."))
            }
            Self::Unsupported => {
                let message = "The controller rejected the request. It runs Kafka or an earlier release, which lacks \
                    the operation or finds the change too large.";
                (self.code(), message.to_owned())
            }
        }
    }

    /// Fails if the code of a response is an error.
    pub(crate) fn check(code: i16, message: &str) -> OperationResult<()> {
        match ErrorCode::from_code(code) {
            ErrorCode::None => Ok(()),
            code => Err((code, message.to_owned()).into()),
        }
    }

    pub(crate) fn malformed(cause: impl ToString) -> Self {
        Self::Malformed(cause.to_string())
    }

    pub(crate) fn invalid_request(cause: impl ToString) -> Self {
        Self::Failed(ErrorCode::InvalidRequest, cause.to_string())
    }
}

impl From<Rejection> for OperationError {
    fn from((code, message): Rejection) -> Self {
        if code == ErrorCode::NotController { Self::NotController } else { Self::Failed(code, message) }
    }
}

impl<T> From<OperationResult<T>> for OperationReply<T> {
    fn from(result: OperationResult<T>) -> Self {
        Self { cluster_id: String::new(), responder: None, result }
    }
}
