//! Decides whether a record matches a search.
//!
//! A key, value or header matches as it is stored, or as the console shows it: decoded, as hex, or as JSON with any
//! escapes and layout. Stored bytes are compared first, and another form is built only if it could change the result.
//! The regular expression engine takes linear time, so no pattern backtracks.

use std::borrow::Cow;
use std::collections::BTreeSet;

use memchr::memmem::Finder;
use record_formats::json_text::{self, FieldPath};
use record_formats::{RecordField, as_text};
use records::batch::Record;
use regex::bytes::{Regex, RegexBuilder};
use serde::Deserialize;

use super::decoder::DATA_BYTES_MAX;

/// The longest search text.
const TEXT_BYTES_MAX: usize = 4 << 10;
/// The memory of a compiled regular expression, which also bounds its work per byte.
const REGEX_BYTES_MAX: usize = 2 << 20;

/// The parts of a record that are searched.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "snake_case")]
pub(super) enum Field {
    #[default]
    Any,
    Key,
    Value,
    Headers,
}

/// The comparison of a search.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "snake_case")]
pub(super) enum MatchMode {
    #[default]
    Contains,
    Exact,
    Regex,
}

/// A compiled search.
pub(super) struct Matcher {
    field: Field,
    mode: MatchMode,
    /// The JSON field that is compared, instead of the whole data.
    path: Option<FieldPath>,
    /// The search text, and the characters that its escapes stand for.
    patterns: Vec<Pattern>,
    /// The further patterns for normalized JSON.
    json_patterns: Vec<Pattern>,
    /// The white space with which JSON is normalized. Empty if its layout cannot affect the result.
    json_spaces: &'static [&'static str],
    /// Whether the hex of binary data can match.
    matches_hex: bool,
    /// The text of a search for exactly one key.
    exact_key: Option<Vec<u8>>,
    /// The binary data that an exact search also matches.
    binary_forms: Vec<Vec<u8>>,
}

enum Pattern {
    Contains(Box<Finder<'static>>),
    Exact(Vec<u8>),
    /// Lowercase text that ignores ASCII case, which is much faster than a regular expression.
    ContainsAscii(Box<Finder<'static>>),
    ExactAscii(Vec<u8>),
    Regex(Regex),
}

impl Matcher {
    pub fn new(
        text: &str,
        field: Field,
        path: Option<&str>,
        mode: MatchMode,
        is_case_sensitive: bool,
    ) -> Result<Self, String> {
        if text.len().max(path.map_or(0, str::len)) > TEXT_BYTES_MAX {
            return Err(format!(
                "the search text or path is longer than {TEXT_BYTES_MAX} bytes; search for a part of it"
            ));
        }
        let (bytes, is_regex) = (text.as_bytes(), mode == MatchMode::Regex);
        let (mut texts, mut json_texts) = (BTreeSet::from([bytes.to_vec()]), BTreeSet::new());
        if !is_regex {
            texts.insert(json_text::unescape(bytes).into_owned());
            json_texts.extend(json_text::normalize_fragment(bytes));
        }
        let json_spaces: &[&str] = match is_regex {
            true if text.contains([':', ',', '"', '{', '[', ' ', '\\']) => &["", " "],
            false if !json_texts.is_empty() => &[""],
            _ => &[],
        };
        let compile = |text: &Vec<u8>| Pattern::new(&String::from_utf8_lossy(text), mode, is_case_sensitive);
        let is_exact = mode == MatchMode::Exact && path.is_none();
        Ok(Self {
            field,
            mode,
            path: path.map(FieldPath::new),
            patterns: texts.iter().map(compile).collect::<Result<_, _>>()?,
            json_patterns: json_texts.difference(&texts).map(compile).collect::<Result<_, _>>()?,
            json_spaces,
            // A header is also searched as `NAME=VALUE`.
            matches_hex: is_regex
                || text.rsplit('=').take(1).flat_map(str::bytes).all(|it| it.is_ascii_hexdigit()),
            exact_key: (field == Field::Key && is_exact).then(|| text.into()),
            binary_forms: if is_exact { binary_forms(text) } else { Vec::new() },
        })
    }

    pub fn exact_key(&self) -> Option<&[u8]> {
        self.exact_key.as_deref()
    }

    /// `decode` returns the text of data that has a schema or a chosen format. `scratch` is a buffer that calls share.
    pub fn matches(
        &self,
        record: &Record<'_>,
        scratch: &mut Vec<u8>,
        decode: &mut dyn FnMut(RecordField, &[u8]) -> Option<String>,
    ) -> bool {
        let searches = |field| self.field == field || self.field == Field::Any;
        let parts =
            [(Field::Key, RecordField::Key, record.key), (Field::Value, RecordField::Value, record.value)];
        let is_part_match = |(field, part, data): (Field, RecordField, Option<&[u8]>)| {
            let Some(data) = data.filter(|_| searches(field)) else { return false };
            self.is_stored_match(data, scratch)
                || decode(part, data)
                    .or_else(|| self.hex(data))
                    .is_some_and(|it| self.is_match(it.as_bytes(), scratch))
        };
        let mut headers = record.headers;
        parts.into_iter().any(is_part_match)
            || searches(Field::Headers) && headers.any(|it| self.is_header_match(it.key, it.value, scratch))
    }

    fn is_header_match(&self, name: &[u8], value: Option<&[u8]>, scratch: &mut Vec<u8>) -> bool {
        let hex = value.and_then(|value| self.hex(value));
        let mut forms = value.into_iter().chain(hex.as_deref().map(str::as_bytes));
        self.is_match(name, scratch)
            || forms.any(|value| {
                self.is_stored_match(value, scratch) || self.is_match(&[name, b"=", value].concat(), scratch)
            })
    }

    /// Returns the hex that the console shows for binary data, if it can match.
    fn hex(&self, data: &[u8]) -> Option<String> {
        let is_needed = self.matches_hex && self.path.is_none() && as_text(data).is_none();
        is_needed.then(|| hex::encode(&data[..data.len().min(DATA_BYTES_MAX)]))
    }

    fn is_stored_match(&self, data: &[u8], scratch: &mut Vec<u8>) -> bool {
        self.binary_forms.iter().any(|form| form == data) || self.is_match(data, scratch)
    }

    fn is_match(&self, data: &[u8], scratch: &mut Vec<u8>) -> bool {
        match &self.path {
            Some(path) => {
                json_text::is_json_like(data)
                    && path.any(data, &mut |value| self.is_text_match(value, scratch))
            }
            None => self.is_text_match(data, scratch),
        }
    }

    fn is_text_match(&self, text: &[u8], scratch: &mut Vec<u8>) -> bool {
        let mut any =
            |patterns: &[Pattern], text: &[u8]| patterns.iter().any(|it| it.is_match(text, scratch));
        if any(&self.patterns, text) {
            return true;
        }
        let is_json = json_text::is_json_like(text);
        // A string, such as a key with the schema `string`, is also searched for without its quotes.
        if json_text::string_content(text).is_some_and(|content| any(&self.patterns, &content)) {
            return true;
        }
        // JSON can be a part of other data, such as a log line or a string in other JSON.
        if (is_json || self.mode != MatchMode::Exact)
            && let Cow::Owned(once) = json_text::unescape(text)
            && (any(&self.patterns, &once) || any(&self.patterns, &json_text::unescape(&once)))
        {
            return true;
        }
        let mut normalized = self.json_spaces.iter().map(|space| json_text::normalize(text, space));
        is_json && normalized.any(|json| any(&self.patterns, &json) || any(&self.json_patterns, &json))
    }
}

impl Pattern {
    fn new(text: &str, mode: MatchMode, is_case_sensitive: bool) -> Result<Self, String> {
        let finder = |text: &str| Box::new(Finder::new(text).into_owned());
        let regex = |pattern: &str| {
            let mut builder = RegexBuilder::new(pattern);
            let built = builder.case_insensitive(!is_case_sensitive).size_limit(REGEX_BYTES_MAX).build();
            built.map(Self::Regex).map_err(|error| {
                let cause = error.to_string();
                let cause = cause.lines().last().unwrap_or_default().trim_start_matches("error: ");
                format!("invalid regular expression: {cause}")
            })
        };
        Ok(match mode {
            MatchMode::Regex => regex(text)?,
            MatchMode::Contains if is_case_sensitive => Self::Contains(finder(text)),
            MatchMode::Contains if text.is_ascii() => Self::ContainsAscii(finder(&text.to_ascii_lowercase())),
            MatchMode::Contains => regex(&regex::escape(text))?,
            MatchMode::Exact if is_case_sensitive => Self::Exact(text.into()),
            MatchMode::Exact if text.is_ascii() => Self::ExactAscii(text.into()),
            MatchMode::Exact => regex(&format!(r"\A{}\z", regex::escape(text)))?,
        })
    }

    fn is_match(&self, data: &[u8], scratch: &mut Vec<u8>) -> bool {
        match self {
            Self::Contains(finder) => finder.find(data).is_some(),
            Self::Exact(text) => data == text,
            Self::ContainsAscii(finder) => {
                scratch.clear();
                scratch.extend_from_slice(data);
                scratch.make_ascii_lowercase();
                finder.find(scratch).is_some()
            }
            Self::ExactAscii(text) => data.eq_ignore_ascii_case(text),
            Self::Regex(regex) => regex.is_match(data),
        }
    }
}

/// Returns the data that a text stands for: as hex in any case, or as the number that one of Java's integer
/// serializers wrote. The bytes of a 32-bit or 64-bit number can happen to be text.
fn binary_forms(text: &str) -> Vec<Vec<u8>> {
    let short = text.parse::<i16>().ok().map(|number| number.to_be_bytes().to_vec());
    let integer = text.parse::<i32>().ok().map(|number| number.to_be_bytes().to_vec());
    let long = text.parse::<i64>().ok().map(|number| number.to_be_bytes().to_vec());
    let binary = [hex::decode(text).ok(), short].into_iter().flatten().filter(|form| as_text(form).is_none());
    binary.chain(integer).chain(long).collect()
}
