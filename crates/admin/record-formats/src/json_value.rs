//! Parses the JSON that is to be encoded, and describes the errors in it by their field.
//!
//! `serde_json::Value` would round large numbers, and drop all but the last member with a repeated name.

use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::str::FromStr;

use serde::de::IgnoredAny;

use crate::json::DEPTH_MAX;
use crate::json_text::Tokens;

/// The most characters of a value that an error quotes.
const QUOTED_CHARACTERS_MAX: usize = 40;
/// The most steps of a path that an error shows, counted from its end.
const PATH_STEPS_MAX: usize = 20;

/// A value whose numbers keep their digits.
pub enum JsonValue<'a> {
    Null,
    Bool(bool),
    Number(&'a str),
    String(String),
    Array(Vec<JsonValue<'a>>),
    Object(Members<'a>),
}

pub type Members<'a> = BTreeMap<String, JsonValue<'a>>;

/// The reason why JSON does not match a schema.
#[derive(Debug, thiserror::Error)]
pub struct EncodeError {
    /// The steps from the invalid value up to the root, such as `.sku` and `[0]`.
    path: Vec<String>,
    cause: String,
}

pub type EncodeResult<T = ()> = Result<T, EncodeError>;

impl<'a> JsonValue<'a> {
    pub fn parse(text: &'a [u8]) -> EncodeResult<Self> {
        serde_json::from_slice::<IgnoredAny>(text).map_err(|error| invalid_json(&error))?;
        let mut tokens = Tokens(text);
        Self::read(tokens.next().unwrap_or_default(), &mut tokens, 0)
    }

    /// Reads the value that starts with `first`. The tokens must be valid JSON.
    fn read(first: &'a [u8], tokens: &mut Tokens<'a>, depth: usize) -> EncodeResult<Self> {
        if depth > DEPTH_MAX {
            return Err(EncodeError::new(format_args!("it is nested more than {DEPTH_MAX} levels deep")));
        }
        let next = |tokens: &mut Tokens<'a>| {
            tokens.find(|it| !matches!(*it, b"," | b":")).filter(|it| !matches!(*it, b"]" | b"}"))
        };
        let string = |token| serde_json::from_slice::<String>(token).map_err(|error| invalid_json(&error));
        Ok(match first {
            b"null" => Self::Null,
            b"true" | b"false" => Self::Bool(first == b"true"),
            b"[" => {
                let mut items = Vec::new();
                while let Some(first) = next(tokens) {
                    items.push(Self::read(first, tokens, depth + 1).map_err(|it| it.in_item(items.len()))?);
                }
                Self::Array(items)
            }
            b"{" => {
                let mut members = Members::new();
                while let Some(name) = next(tokens) {
                    let name = string(name)?;
                    if members.contains_key(&name) {
                        return Err(EncodeError::new("it appears twice").in_field(&name));
                    }
                    let value = Self::read(next(tokens).unwrap_or_default(), tokens, depth + 1);
                    let value = value.map_err(|it| it.in_field(&name))?;
                    members.insert(name, value);
                }
                Self::Object(members)
            }
            [b'"', ..] => Self::String(string(first)?),
            number => Self::Number(std::str::from_utf8(number).map_err(EncodeError::new)?),
        })
    }

    pub fn as_bool(&self) -> EncodeResult<bool> {
        if let Self::Bool(value) = self { Ok(*value) } else { Err(self.expected("true or false")) }
    }

    pub fn as_str(&self) -> EncodeResult<&str> {
        if let Self::String(text) = self { Ok(text) } else { Err(self.expected("a string")) }
    }

    pub fn as_array(&self) -> EncodeResult<&[Self]> {
        if let Self::Array(items) = self { Ok(items) } else { Err(self.expected("an array")) }
    }

    pub fn as_object(&self) -> EncodeResult<&Members<'a>> {
        if let Self::Object(members) = self { Ok(members) } else { Err(self.expected("an object")) }
    }

    pub fn as_integer<T: FromStr + Display>(&self, min: T, max: T) -> EncodeResult<T> {
        let number = if let Self::Number(digits) = self { digits.parse().ok() } else { None };
        number.ok_or_else(|| self.expected(format_args!("an integer from {min} to {max}")))
    }

    /// Rounds to the nearest number of the type, but never to zero or to infinity.
    pub fn as_float<T: FromStr + Copy + Into<f64>>(&self) -> EncodeResult<T> {
        let number = match self {
            Self::String(text) if ["NaN", "Infinity", "-Infinity", "inf", "-inf"].contains(&&**text) => {
                text.parse().ok()
            }
            Self::Number(digits) => {
                let mantissa = digits.split(['e', 'E']).next().unwrap_or_default();
                let is_zero = !mantissa.contains(|digit| ('1'..='9').contains(&digit));
                digits.parse().ok().filter(|&it: &T| it.into().is_finite() && (it.into() == 0.0) == is_zero)
            }
            _ => None,
        };
        let bits = size_of::<T>() * 8;
        number.ok_or_else(|| self.expected(format_args!("a number in the range of a {bits}-bit float")))
    }

    pub fn expected(&self, expected: impl Display) -> EncodeError {
        let quoted = |text: &str| match text.char_indices().nth(QUOTED_CHARACTERS_MAX) {
            Some((end, _)) => format!("{}...", &text[..end]),
            None => text.to_owned(),
        };
        let found = match self {
            Self::Null => "null".to_owned(),
            Self::Bool(value) => value.to_string(),
            Self::Number(digits) => quoted(digits),
            Self::String(text) => format!("\"{}\"", quoted(text)),
            Self::Array(_) => "an array".to_owned(),
            Self::Object(_) => "an object".to_owned(),
        };
        EncodeError::new(format_args!("expected {expected}, found {found}"))
    }
}

impl EncodeError {
    pub(crate) fn new(cause: impl Display) -> Self {
        Self { path: Vec::new(), cause: crate::FormatError::new(cause).0 }
    }

    pub(crate) fn unknown_field(name: &str) -> Self {
        Self::new("the schema has no such field").in_field(name)
    }

    pub(crate) fn in_field(mut self, name: &str) -> Self {
        self.path.push(format!(".{name:.100}"));
        self
    }

    pub(crate) fn in_item(mut self, index: usize) -> Self {
        self.path.push(format!("[{index}]"));
        self
    }
}

impl Display for EncodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.path.is_empty() {
            let path: String = self.path.iter().take(PATH_STEPS_MAX).rev().map(String::as_str).collect();
            let omitted = if self.path.len() > PATH_STEPS_MAX { "..." } else { "" };
            write!(f, "field {omitted}{}: ", path.strip_prefix('.').unwrap_or(&path))?;
        }
        f.write_str(&self.cause)
    }
}

pub fn invalid_json(error: &serde_json::Error) -> EncodeError {
    EncodeError::new(format_args!("it is not valid JSON ({})", error.to_string().replace("line 1 ", "")))
}

/// Parses a date, a time or a duration. The parsers ignore the digits after nanoseconds, so those are rejected.
pub fn parse_time<T: FromStr>(text: &str) -> Option<T> {
    let fraction = text.split_once('.').unwrap_or_default().1.bytes().take_while(u8::is_ascii_digit);
    text.parse().ok().filter(|_| fraction.skip(9).all(|digit| digit == b'0'))
}
