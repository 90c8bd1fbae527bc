//! The `.properties` syntax of Java, with the line of each entry.
//!
//! Keys end at `=`, `:` or white space; `#` and `!` begin a comment; a line that ends
//! in an odd number of backslashes continues on the next one; `\t \n \r \f \uXXXX` are
//! escapes, and a backslash before anything else is dropped. The last entry of a key wins.

use std::collections::BTreeMap;
use std::fmt;

use crate::encoding;
use crate::jaas::JaasFile;

/// Unparsed values by key.
pub type Overrides = BTreeMap<String, String>;

/// The entries of a file, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Properties {
    source: String,
    entries: Vec<Entry>,
    jaas_file: Option<JaasFile>,
}

/// One entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The key, escapes resolved.
    pub key: String,
    /// The value, escapes resolved.
    pub value: String,
    /// Its location.
    pub location: EntryLocation,
    /// The value as Java reads the file, if that differs.
    java_value: Option<String>,
    /// The value with its placeholders, if config providers replaced them.
    template: Option<String>,
}

impl Entry {
    /// Returns the value as the file has it, without the secrets that config providers supplied.
    pub fn written(&self) -> &str {
        self.template.as_deref().unwrap_or(&self.value)
    }
}

/// The location of an entry.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum EntryLocation {
    /// In the file, on the line where it begins.
    Line {
        /// The file's name.
        file: String,
        /// Counted from 1.
        line: usize,
    },
    /// On the command line.
    Override,
    /// In this environment variable.
    Environment(&'static str),
}

impl fmt::Display for EntryLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Line { file, line } => write!(f, "{file}:{line}"),
            Self::Override => f.write_str("--override"),
            Self::Environment(variable) => f.write_str(variable),
        }
    }
}

/// An invalid `\u` escape. The error does not quote it, because it may be part of a password.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{location}: expected four hexadecimal digits after \\u; write \\\\u where you mean a backslash")]
pub struct SyntaxError {
    /// The line.
    pub location: EntryLocation,
}

impl Properties {
    /// Parses a file in any supported encoding; `source` is its name in messages.
    pub fn parse(source: &str, bytes: &[u8]) -> Result<Self, SyntaxError> {
        let decoded = encoding::decode(bytes);
        // Text copied from documents and web pages has no-break spaces, which Java treats as letters.
        let mut entries = parse_text(source, &decoded.text.replace('\u{a0}', " "))?;
        if let Some(text) = decoded.java_text {
            let others = parse_text(source, &text).unwrap_or_default();
            for entry in &mut entries {
                let other = others.binary_search_by(|other| other.location.cmp(&entry.location)).ok();
                entry.java_value =
                    other.map(|at| others[at].value.clone()).filter(|value| *value != entry.value);
            }
        }
        Ok(Self { source: source.to_owned(), entries, jaas_file: None })
    }

    /// Wraps values that do not come from a file; `source` names them in messages.
    pub fn from_overrides(source: &str, values: &Overrides) -> Self {
        let entry = |(key, value): (&String, &String)| Entry {
            key: key.clone(),
            value: value.clone(),
            location: EntryLocation::Override,
            java_value: None,
            template: None,
        };
        Self { source: source.to_owned(), entries: values.iter().map(entry).collect(), jaas_file: None }
    }

    /// Sets a key from the command line; it overrides the file.
    pub fn set(&mut self, key: &str, value: &str) {
        self.add(key, value, EntryLocation::Override);
    }

    /// Sets a key that does not come from the file.
    pub fn add(&mut self, key: &str, value: &str, location: EntryLocation) {
        let (key, value) = (key.to_owned(), value.to_owned());
        self.entries.push(Entry { key, value, location, java_value: None, template: None });
    }

    /// Returns the value of a key as it was written and as Java reads it, if those differ.
    pub fn decodings(&self, key: &str) -> Option<(String, String)> {
        let entry = self.get(key)?;
        Some((entry.value.clone(), entry.java_value.clone()?))
    }

    /// Replaces the effective value of a key.
    pub fn replace(&mut self, key: &str, value: &str) {
        if let Some(entry) = self.entries.iter_mut().rev().find(|entry| entry.key == key) {
            value.clone_into(&mut entry.value);
        }
    }

    /// Replaces the value of a key with the result of its config providers.
    pub fn set_resolved(&mut self, key: &str, value: String) {
        if let Some(entry) = self.entries.iter_mut().rev().find(|entry| entry.key == key) {
            entry.template = Some(std::mem::replace(&mut entry.value, value));
        }
    }

    /// Attaches the JAAS file of the process.
    pub fn set_jaas_file(&mut self, file: Option<JaasFile>) {
        self.jaas_file = file;
    }

    /// Returns the JAAS file that `config::resolve` loaded.
    pub fn jaas_file(&self) -> Option<&JaasFile> {
        self.jaas_file.as_ref()
    }

    /// The file's name.
    pub fn source(&self) -> &str {
        &self.source
    }

    /// Returns the effective entry of a key.
    pub fn get(&self, key: &str) -> Option<&Entry> {
        self.entries.iter().rev().find(|entry| entry.key == key)
    }

    /// Returns the effective entries, in file order.
    pub fn iter(&self) -> impl Iterator<Item = &Entry> {
        let last: BTreeMap<&str, usize> =
            self.entries.iter().map(|entry| entry.key.as_str()).zip(0..).collect();
        let effective =
            self.entries.iter().enumerate().filter(move |(at, entry)| last[entry.key.as_str()] == *at);
        effective.map(|(_, entry)| entry)
    }

    /// Returns the key and value of every effective entry.
    pub fn to_overrides(&self) -> Overrides {
        self.entries.iter().map(|entry| (entry.key.clone(), entry.value.clone())).collect()
    }
}

fn parse_text(source: &str, text: &str) -> Result<Vec<Entry>, SyntaxError> {
    let mut entries = Vec::new();
    for (line, logical) in logical_lines(text) {
        let location = EntryLocation::Line { file: source.to_owned(), line };
        let (key, value) = split_entry(&logical);
        let read = |text: &str| unescape(text).ok_or_else(|| SyntaxError { location: location.clone() });
        let (key, value) = (read(key)?, read(value)?);
        entries.push(Entry { key, value, location, java_value: None, template: None });
    }
    Ok(entries)
}

fn is_blank(character: char) -> bool {
    matches!(character, ' ' | '\t' | '\x0c')
}

/// Joins continued lines, drops comments and blanks; each with the number of its first line.
fn logical_lines(text: &str) -> Vec<(usize, String)> {
    let mut logical: Vec<(usize, String)> = Vec::new();
    let mut continues = false;
    let unified = text.replace("\r\n", "\n").replace('\r', "\n");
    for (at, line) in unified.split('\n').enumerate() {
        let line = line.trim_start_matches(is_blank);
        if !continues && (line.is_empty() || line.starts_with(['#', '!'])) {
            continue;
        }
        let backslashes = line.bytes().rev().take_while(|byte| *byte == b'\\').count();
        let is_continued = backslashes % 2 == 1;
        let content = if is_continued { &line[..line.len() - 1] } else { line };
        match logical.last_mut() {
            Some((_, text)) if continues => text.push_str(content),
            _ => logical.push((at + 1, content.to_owned())),
        }
        continues = is_continued;
    }
    logical.retain(|(_, line)| !line.is_empty());
    logical
}

/// Splits a logical line into key and value, both still escaped.
fn split_entry(line: &str) -> (&str, &str) {
    let mut escaped = false;
    let end = line.find(|character: char| {
        let ends = !escaped && (is_blank(character) || matches!(character, '=' | ':'));
        escaped = character == '\\' && !escaped;
        ends
    });
    let (key, rest) = line.split_at(end.unwrap_or(line.len()));
    let rest = rest.trim_start_matches(is_blank);
    let value = rest.strip_prefix(['=', ':']).unwrap_or(rest);
    (key, value.trim_start_matches(is_blank))
}

/// Writes a value as Java does, so that it reads back as it was.
pub fn escape_value(value: &str) -> String {
    let mut text = String::with_capacity(value.len());
    for (position, character) in value.char_indices() {
        match character {
            '\t' => text.push_str("\\t"),
            '\n' => text.push_str("\\n"),
            '\r' => text.push_str("\\r"),
            '\u{c}' => text.push_str("\\f"),
            '\\' | '=' | ':' | '#' | '!' => text.extend(['\\', character]),
            // Blanks before a value are not part of it.
            ' ' if position == 0 => text.push_str("\\ "),
            _ => text.push(character),
        }
    }
    text
}

/// Resolves escapes; `None` for an invalid `\u`.
fn unescape(text: &str) -> Option<String> {
    // Escapes are UTF-16 units: a character beyond the first plane is two of them.
    let mut units: Vec<u16> = Vec::with_capacity(text.len());
    let mut rest = text;
    while let Some(character) = rest.chars().next() {
        rest = &rest[character.len_utf8()..];
        let Some(kind) = rest.chars().next().filter(|_| character == '\\') else {
            units.extend_from_slice(character.encode_utf16(&mut [0; 2]));
            continue;
        };
        if kind == 'u' {
            units.push(unicode_unit(rest)?);
            rest = &rest[5..];
            continue;
        }
        rest = &rest[kind.len_utf8()..];
        let unescaped = match kind {
            't' => '\t',
            'n' => '\n',
            'r' => '\r',
            'f' => '\x0c',
            other => other,
        };
        units.extend_from_slice(unescaped.encode_utf16(&mut [0; 2]));
    }
    Some(String::from_utf16_lossy(&units))
}

/// Decodes the `uXXXX` at the start of `text`.
fn unicode_unit(text: &str) -> Option<u16> {
    let digits = text.get(1..5)?;
    let is_hex = digits.bytes().all(|byte| byte.is_ascii_hexdigit());
    u16::from_str_radix(digits, 16).ok().filter(|_| is_hex)
}

#[cfg(test)]
mod tests {
    use super::{Properties, escape_value};

    /// A file's text and its entries as `line key=value`.
    fn check(text: &str, entries: &[&str]) {
        let properties = Properties::parse("f", text.as_bytes()).expect("well-formed");
        let read: Vec<String> = properties
            .iter()
            .map(|entry| format!("{} {}={}", entry.location, entry.key, entry.value))
            .collect();
        assert_eq!(read, entries, "{text:?}");
    }

    #[test]
    fn keys_end_at_equals_colons_and_blanks() {
        check(
            "a=b\nc:d\ne f\ng = h\ni : j\nk  l",
            &["f:1 a=b", "f:2 c=d", "f:3 e=f", "f:4 g=h", "f:5 i=j", "f:6 k=l"],
        );
        check("a\nb=\n=c", &["f:1 a=", "f:2 b=", "f:3 =c"]);
        check("a==b\nc=d=e:f", &["f:1 a==b", "f:2 c=d=e:f"]);
        check("listeners=PLAINTEXT://:9092", &["f:1 listeners=PLAINTEXT://:9092"]);
        check("  \t a=b  ", &["f:1 a=b  "]);
    }

    #[test]
    fn comments_and_blank_lines_are_skipped() {
        check("# a=b\n! c=d\n\n   # e=f\ng=#h", &["f:5 g=#h"]);
        check("# ends in a backslash \\\na=b", &["f:2 a=b"]);
    }

    #[test]
    fn a_backslash_at_the_end_continues_the_line() {
        check("a=b,\\\n   c,\\\n\td\ne=f", &["f:1 a=b,c,d", "f:4 e=f"]);
        check("a=b\\\\\nc=d", &["f:1 a=b\\", "f:2 c=d"]);
        check("a=b\\\n# no comment", &["f:1 a=b# no comment"]);
        check("a=b\\", &["f:1 a=b"]);
        check("a\u{a0}= b\u{a0}c", &["f:1 a=b c"]);
        check("a=b\\\r\nc\r\nd=e\rf=g", &["f:1 a=bc", "f:3 d=e", "f:4 f=g"]);
    }

    #[test]
    fn escapes_are_resolved() {
        check("a\\ b=c\na\\=b=c\na\\:b=c", &["f:1 a b=c", "f:2 a=b=c", "f:3 a:b=c"]);
        check("a=\\t\\n\\r\\f|\\q\\\\", &["f:1 a=\t\n\r\x0c|q\\"]);
        check("a=\\u00e9\\u20AC\\ud83d\\ude00", &["f:1 a=é€😀"]);
        check("a=\\😀é", &["f:1 a=😀é"]);
    }

    #[test]
    fn an_escaped_value_reads_back_as_it_was() {
        for value in
            ["", "plain", "  two before", "after ", "a=b:c#d!e", "\\", "\\u00e9", "t\tn\nr\rf\u{c}", "é😀"]
        {
            check(&format!("k={}", escape_value(value)), &[&format!("f:1 k={value}")]);
        }
    }

    #[test]
    fn a_bad_unicode_escape_is_named_with_its_line() {
        for text in ["a=1\nb=\\u12", "a=1\nb=\\u12g4", "a=1\nb=\\u+123", "a=1\n\\u=", "a=1\nb=\\u12é"] {
            let error = Properties::parse("f", text.as_bytes()).expect_err(text);
            assert!(error.to_string().starts_with("f:2: expected four hexadecimal digits"), "{error}");
        }
    }

    #[test]
    fn the_last_entry_wins_and_the_command_line_overrides_it() {
        let mut properties = Properties::parse("f", b"a=1\nb=2\na=3").expect("well-formed");
        assert_eq!(properties.get("a").map(|entry| entry.value.as_str()), Some("3"));
        properties.set("a", "4");
        assert_eq!(
            properties.get("a").map(|entry| entry.location.to_string()),
            Some("--override".to_owned())
        );
        assert_eq!(properties.iter().count(), 2);
        assert_eq!(properties.to_overrides()["a"], "4");
        assert!(properties.get("c").is_none());
    }

    #[test]
    fn bytes_that_are_not_utf8_are_latin1() {
        let properties = Properties::parse("f", b"a=caf\xe9").expect("well-formed");
        assert_eq!(properties.get("a").map(|entry| entry.value.as_str()), Some("café"));
    }
}
