//! The result of a controller operation, and the error type used in responses.

use model::{ErrorCode, NodeId};
use private_rpc::operations::OperationError;
use record_schemas::metadata::{ChangeCause, MetadataRecord};
use wire::messages::StrBytes;

use crate::cause::set_cause;
use crate::sessions::SessionUpdate;

/// The result of a controller operation, like Kafka's `ControllerResult`.
#[derive(Clone, Debug, PartialEq)]
pub struct Decision<R> {
    /// The records that must be committed before the response is sent, in order.
    pub records: Vec<MetadataRecord>,
    /// Whether the records may span several batches.
    pub atomicity: Atomicity,
    /// The response.
    pub response: R,
    /// An update to a broker's session. The caller applies it immediately, before the records commit.
    pub session_update: Option<SessionUpdate>,
}

/// Whether a failover may leave a prefix of a decision's records committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Atomicity {
    /// All records are in one batch. A request whose records exceed one append is rejected.
    Atomic,
    /// Every prefix is a safe state. The sender's retry or [`crate::resume`] completes it.
    Divisible,
}

impl<R> Decision<R> {
    /// Creates a decision without records.
    pub fn without_records(response: R) -> Self {
        Self::new(Vec::new(), response)
    }

    /// Creates an atomic decision whose response is valid once `records` are committed.
    pub fn new(records: Vec<MetadataRecord>, response: R) -> Self {
        Self { records, atomicity: Atomicity::Atomic, response, session_update: None }
    }

    /// Allows the records to span several batches.
    pub fn divisible(self) -> Self {
        Self { atomicity: Atomicity::Divisible, ..self }
    }

    /// Adds an update to a broker's session.
    pub fn with_session_update(self, session_update: SessionUpdate) -> Self {
        Self { session_update: Some(session_update), ..self }
    }

    /// Records the cause of the partition changes and the fencing in this decision.
    pub fn caused_by(mut self, cause: ChangeCause, broker: Option<NodeId>) -> Self {
        set_cause(&mut self.records, cause, broker);
        self
    }

    /// Transforms the response.
    pub fn map<S>(self, transform: impl FnOnce(R) -> S) -> Decision<S> {
        let Self { records, atomicity, response, session_update } = self;
        Decision { records, atomicity, response: transform(response), session_update }
    }
}

/// An error code with a message, like Kafka's `ApiError`. Each request's error enum converts to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiError {
    /// The error code.
    pub code: ErrorCode,
    /// The error message, worded as in Kafka.
    pub message: String,
}

impl ApiError {
    /// Creates an error.
    pub fn new(code: ErrorCode, message: impl ToString) -> Self {
        Self { code, message: message.to_string() }
    }

    /// Returns the message as a response field.
    pub fn error_message(&self) -> Option<StrBytes> {
        Some(StrBytes::from_string(self.message.clone()))
    }
}

impl From<ApiError> for OperationError {
    fn from(ApiError { code, message }: ApiError) -> Self {
        Self::Failed(code, message)
    }
}
