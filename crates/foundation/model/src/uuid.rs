//! UUIDs in Kafka's string format.
//!
//! Kafka encodes the 16 big-endian bytes in URL-safe base64 without padding, which gives 22 characters. The
//! last character carries only two bits, so several strings decode to the same id. Parsing accepts all of
//! them; formatting always produces the canonical one.

use std::fmt;
use std::str::FromStr;

/// The reason a string is not a valid UUID.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UuidError {
    /// The string is not 22 characters long.
    #[error("'{text}' has {length} characters; a UUID has 22")]
    Length {
        /// The input.
        text: String,
        /// Its length in characters.
        length: usize,
    },
    /// The string contains a character outside the URL-safe base64 alphabet.
    #[error("'{text}' contains '{character}'; a UUID may contain only A-Z, a-z, 0-9, '-' and '_'")]
    Character {
        /// The input.
        text: String,
        /// The first invalid character.
        character: char,
    },
}

const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
const TEXT_LENGTH: usize = 22;

/// A 128-bit id.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Uuid([u8; 16]);

/// Identifies a topic. A topic that is deleted and recreated gets a new id (KIP-516).
pub type TopicId = Uuid;
/// Identifies a log directory (KIP-858) or a voter's metadata directory (KIP-853).
pub type DirectoryId = Uuid;
/// Identifies one run of a broker process.
pub type IncarnationId = Uuid;

impl Uuid {
    /// The zero UUID, which Kafka uses for "no id".
    pub const ZERO: Self = Self([0; 16]);

    /// Kafka reserves the ids 0 to 99. They are never generated for a topic or directory.
    const RESERVED_MAX: u128 = 99;

    /// Creates an id from 16 big-endian bytes.
    pub const fn from_bytes(bytes: [u8; 16]) -> Self {
        Self(bytes)
    }

    /// Creates an id from an integer.
    pub const fn from_u128(value: u128) -> Self {
        Self(value.to_be_bytes())
    }

    /// Creates a version 4 UUID from 16 random bytes.
    ///
    /// Returns `None` if the caller must retry with other bytes: the id is reserved, or its string form
    /// starts with `-` and would be parsed as a command-line flag.
    pub fn from_random(mut bytes: [u8; 16]) -> Option<Self> {
        bytes[6] = bytes[6] & 0x0f | 0x40;
        bytes[8] = bytes[8] & 0x3f | 0x80;
        let id = Self(bytes);
        let usable = !id.is_reserved() && !id.to_string().starts_with('-');
        usable.then_some(id)
    }

    /// Returns the 16 big-endian bytes.
    pub const fn as_bytes(&self) -> &[u8; 16] {
        &self.0
    }

    /// Whether this is [`Uuid::ZERO`].
    pub fn is_zero(&self) -> bool {
        *self == Self::ZERO
    }

    /// Whether Kafka reserves this id.
    pub fn is_reserved(&self) -> bool {
        u128::from_be_bytes(self.0) <= Self::RESERVED_MAX
    }
}

impl fmt::Display for Uuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let number = u128::from_be_bytes(self.0);
        let mut text = String::with_capacity(TEXT_LENGTH);
        for position in 0..TEXT_LENGTH {
            // 22 base64 digits hold 132 bits, so the low four bits of the last digit are padding.
            let shift = 122 - 6 * position as i32;
            let digit = if shift >= 0 { number >> shift } else { number << -shift } & 0x3f;
            text.push(char::from(ALPHABET[digit as usize]));
        }
        f.write_str(&text)
    }
}

impl fmt::Debug for Uuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl serde::Serialize for Uuid {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl FromStr for Uuid {
    type Err = UuidError;

    fn from_str(text: &str) -> Result<Self, UuidError> {
        let length = text.chars().count();
        // Kafka also accepts the padded form.
        let unpadded = text.strip_suffix("==").unwrap_or(text);
        if unpadded.chars().count() != TEXT_LENGTH {
            return Err(UuidError::Length { text: text.to_owned(), length });
        }
        let mut number: u128 = 0;
        for (position, character) in unpadded.chars().enumerate() {
            let digit =
                digit(character).ok_or_else(|| UuidError::Character { text: text.to_owned(), character })?;
            number = if position + 1 < TEXT_LENGTH {
                number << 6 | u128::from(digit)
            } else {
                number << 2 | u128::from(digit >> 4)
            };
        }
        Ok(Self(number.to_be_bytes()))
    }
}

fn digit(character: char) -> Option<u8> {
    let position = ALPHABET.iter().position(|&symbol| char::from(symbol) == character)?;
    u8::try_from(position).ok()
}

#[cfg(test)]
mod tests {
    use super::{Uuid, UuidError};

    #[test]
    fn string_format_matches_kafka() {
        assert_eq!(Uuid::ZERO.to_string(), "AAAAAAAAAAAAAAAAAAAAAA");
        assert_eq!(Uuid::from_u128(1).to_string(), "AAAAAAAAAAAAAAAAAAAAAQ");
        assert_eq!(Uuid::from_u128(u128::MAX).to_string(), "_____________________w");
    }

    #[test]
    fn ids_round_trip_through_strings() {
        for number in [0, 1, 99, 1 << 64, u128::MAX, 0x0123_4567_89ab_cdef_0123_4567_89ab_cdef] {
            let id = Uuid::from_u128(number);
            assert_eq!(id.to_string().parse(), Ok(id));
        }
    }

    #[test]
    fn nonzero_padding_bits_are_accepted_and_normalized() {
        let id: Uuid = "AAAAAAAAAAAAAAAAAAAAAR".parse().expect("padding bits are ignored");
        assert_eq!(id.to_string(), "AAAAAAAAAAAAAAAAAAAAAQ");
    }

    #[test]
    fn invalid_strings_are_rejected() {
        assert_eq!("abc".parse::<Uuid>(), Err(UuidError::Length { text: "abc".to_owned(), length: 3 }));
        let text = "AAAAAAAAAAAAAAAAAAAA+Q";
        assert_eq!(text.parse::<Uuid>(), Err(UuidError::Character { text: text.to_owned(), character: '+' }));
    }

    #[test]
    fn random_ids_are_not_reserved_and_do_not_start_with_a_dash() {
        assert!(Uuid::from_random([0xf8; 16]).is_none());
        let id = Uuid::from_random([7; 16]).expect("a usable id");
        assert!(!id.is_reserved());
    }
}
