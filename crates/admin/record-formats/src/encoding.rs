//! The text encodings of binary record data: hex and base64.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

/// A way to write bytes as text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    Hex,
    Base64,
}

impl Encoding {
    pub const ALL: [Self; 2] = [Self::Hex, Self::Base64];

    /// Returns the name in arguments.
    pub fn name(self) -> &'static str {
        match self {
            Self::Hex => "hex",
            Self::Base64 => "base64",
        }
    }

    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|encoding| encoding.name().eq_ignore_ascii_case(name))
    }

    /// Returns the suffix of the JSON field that has data in this encoding, as in `valueBase64`.
    pub fn json_suffix(self) -> &'static str {
        match self {
            Self::Hex => "Hex",
            Self::Base64 => "Base64",
        }
    }

    pub fn encode(self, data: &[u8]) -> String {
        match self {
            Self::Hex => hex::encode(data),
            Self::Base64 => STANDARD.encode(data),
        }
    }

    /// Decodes `text`, ignoring surrounding whitespace.
    pub fn decode(self, text: &[u8]) -> Result<Vec<u8>, String> {
        let decoded = match self {
            Self::Hex => hex::decode(text.trim_ascii()).map_err(|error| error.to_string()),
            Self::Base64 => STANDARD.decode(text.trim_ascii()).map_err(|error| error.to_string()),
        };
        decoded.map_err(|cause| format!("invalid {} ({})", self.name(), cause.trim_end_matches('.')))
    }
}
