//! The cluster id.
//!
//! Kafka generates a UUID by default but accepts any string, so the id is stored and compared as a string:
//! two spellings of the same UUID are different clusters. The length is limited because requests between
//! brokers and controllers carry the id.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use crate::uuid::Uuid;

/// The id of a cluster.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClusterId(Arc<str>);

/// The reason a cluster id is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ClusterIdError {
    /// The id is empty.
    #[error("the cluster id is empty")]
    Empty,
    /// The id is longer than [`ClusterId::BYTES_MAX`].
    #[error("the cluster id is {length} bytes long; the maximum is {}", ClusterId::BYTES_MAX)]
    Length {
        /// The length in bytes.
        length: usize,
    },
    /// The id contains a control character, which would corrupt log lines and properties files.
    #[error("the cluster id contains the control character {character:?} at byte {position}")]
    Control {
        /// The first control character.
        character: char,
        /// Its byte position.
        position: usize,
    },
}

impl ClusterId {
    /// The maximum length. Kafka does not limit cluster ids; this is its limit for names that are used in
    /// paths.
    pub const BYTES_MAX: usize = 249;

    /// Returns the id as a string.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl From<Uuid> for ClusterId {
    fn from(id: Uuid) -> Self {
        Self(id.to_string().into())
    }
}

impl FromStr for ClusterId {
    type Err = ClusterIdError;

    fn from_str(text: &str) -> Result<Self, ClusterIdError> {
        if text.is_empty() {
            return Err(ClusterIdError::Empty);
        }
        if text.len() > Self::BYTES_MAX {
            return Err(ClusterIdError::Length { length: text.len() });
        }
        match text.char_indices().find(|(_, character)| character.is_control()) {
            Some((position, character)) => Err(ClusterIdError::Control { character, position }),
            None => Ok(Self(text.into())),
        }
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::ClusterId;
    use crate::uuid::Uuid;

    fn check(text: &str, expected: &str) {
        let actual = text.parse::<ClusterId>().map_or_else(|error| error.to_string(), |id| id.to_string());
        assert_eq!(actual, expected);
    }

    #[test]
    fn any_single_line_string_is_accepted_unchanged() {
        let generated = Uuid::from_u128(7).to_string();
        for text in [
            generated.as_str(),
            "MkU3OEVBNTcwNTJENDM2Qk",
            "production",
            "a b=c:#!\\é",
            " x ",
            &"x".repeat(249),
        ] {
            check(text, text);
        }
        assert_eq!(ClusterId::from(Uuid::from_u128(7)).as_str(), generated);
    }

    #[test]
    fn empty_long_and_control_character_ids_are_rejected() {
        check("", "the cluster id is empty");
        check(&"x".repeat(250), "the cluster id is 250 bytes long; the maximum is 249");
        check("é\tx", "the cluster id contains the control character '\\t' at byte 2");
    }
}
