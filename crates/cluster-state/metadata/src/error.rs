//! Errors for records that are inconsistent with the image.

/// The reason a record cannot be replayed. The log and the image disagree, so the node must stop.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReplayError {
    /// The record refers to a resource that does not exist.
    #[error("{record}: there is no {kind} {id}")]
    Unknown {
        /// The record type.
        record: &'static str,
        /// The kind of resource.
        kind: &'static str,
        /// Its name or id.
        id: String,
    },
    /// The record assigns a name or id that is already in use.
    #[error("{record}: {kind} {id} belongs to {existing}, not to {got}")]
    AlreadyInUse {
        /// The record type.
        record: &'static str,
        /// The kind of identifier: name or id.
        kind: &'static str,
        /// The identifier.
        id: String,
        /// Its current owner.
        existing: String,
        /// The owner according to the record.
        got: String,
    },
    /// The record has an epoch or id that does not match the image.
    #[error("{record}: {field} is {existing}, but the record has {got}")]
    Stale {
        /// The record type.
        record: &'static str,
        /// A description of the value.
        field: String,
        /// The value in the image.
        existing: i64,
        /// The value in the record.
        got: i64,
    },
    /// A field is invalid or inconsistent with another field.
    #[error("{record}: {field}: expected {expected}, got {got}")]
    Invalid {
        /// The record type.
        record: &'static str,
        /// The field and the resource.
        field: String,
        /// A description of the valid values.
        expected: String,
        /// The value in the record.
        got: String,
    },
    /// The record begins, ends or aborts a metadata transaction in the wrong state.
    #[error("{record}: {state}")]
    Transaction {
        /// The record type.
        record: &'static str,
        /// A description of the current state.
        state: String,
    },
}

impl ReplayError {
    pub(crate) fn unknown(record: &'static str, kind: &'static str, id: impl ToString) -> Self {
        Self::Unknown { record, kind, id: id.to_string() }
    }

    pub(crate) fn invalid(
        record: &'static str,
        field: impl ToString,
        expected: impl ToString,
        got: impl ToString,
    ) -> Self {
        let (field, expected, got) = (field.to_string(), expected.to_string(), got.to_string());
        Self::Invalid { record, field, expected, got }
    }
}
