//! The error for a schema that cannot be parsed or validated.

/// The reason why a schema is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidSchema {
    /// The schema or one of its references violates the rules of its format.
    #[error("{0}")]
    Malformed(String),
    /// The schema exceeds one of the [`limits`](crate::limits).
    #[error("the schema exceeds the limit of {limit} {unit}")]
    TooLarge { limit: usize, unit: &'static str },
}
