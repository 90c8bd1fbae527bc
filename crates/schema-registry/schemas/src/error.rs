//! The error for a schema that cannot be parsed or validated.

use std::fmt::Display;

use crate::limits::{MESSAGE_BYTES_MAX, abbreviate};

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

pub(crate) type Result<T = ()> = std::result::Result<T, InvalidSchema>;

impl InvalidSchema {
    /// Prefixes the message with the part of the schema that it is about, unless the message is long already.
    pub(crate) fn within(self, location: impl Display) -> Self {
        match self {
            Self::Malformed(message) if message.len() < MESSAGE_BYTES_MAX => {
                Self::Malformed(format!("{}: {message}", abbreviate(location)))
            }
            _ => self,
        }
    }
}

pub(crate) fn malformed<T>(message: impl Display) -> Result<T> {
    Err(InvalidSchema::Malformed(abbreviate(message)))
}

pub(crate) fn check_limit(amount: usize, limit: usize, unit: &'static str) -> Result {
    if amount <= limit { Ok(()) } else { Err(InvalidSchema::TooLarge { limit, unit }) }
}
