//! What a decision comes to, and how refusals are told to a client.

use model::ErrorCode;
use proto::metadata::MetadataRecord;
use wire::messages::StrBytes;

use crate::sessions::Contact;

/// What a decision comes to.
#[derive(Clone, Debug, PartialEq)]
pub struct Decision<R> {
    /// The records that must be committed before the response is sent, in order.
    pub records: Vec<MetadataRecord>,
    /// Whether the records may span several batches.
    pub atomicity: Atomicity,
    /// The answer.
    pub response: R,
    /// What it learnt about a session; apply it at once, committed or not.
    pub contact: Option<Contact>,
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
    /// An answer that changes nothing.
    pub fn answer(response: R) -> Self {
        Self::new(Vec::new(), response)
    }

    /// An answer that stands once `records` are committed.
    pub fn new(records: Vec<MetadataRecord>, response: R) -> Self {
        Self { records, atomicity: Atomicity::Atomic, response, contact: None }
    }

    /// Allows the records to span several batches.
    pub fn divisible(self) -> Self {
        Self { atomicity: Atomicity::Divisible, ..self }
    }

    /// Adds a change to a broker's session.
    pub fn with_contact(self, contact: Contact) -> Self {
        Self { contact: Some(contact), ..self }
    }

    /// The same with another answer.
    pub fn map<S>(self, answer: impl FnOnce(R) -> S) -> Decision<S> {
        let Self { records, atomicity, response, contact } = self;
        Decision { records, atomicity, response: answer(response), contact }
    }
}

/// An error as responses carry it. Each decision's own enum becomes one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// The code.
    pub code: ErrorCode,
    /// The message, in Kafka's words.
    pub message: String,
}

impl Refusal {
    /// A refusal with its message.
    pub fn new(code: ErrorCode, message: impl ToString) -> Self {
        Self { code, message: message.to_string() }
    }

    /// The message as a response's field.
    pub fn text(&self) -> Option<StrBytes> {
        Some(StrBytes::from_string(self.message.clone()))
    }
}
