//! Reads the tokens of a `.proto` file, and the names and values of its options.
//!
//! A word is a name, a dotted name or a number. It may contain hyphens, which Kafka Connect writes in package names.

use super::ast::{Members, Value};
use super::literals::{parse_integer, unescape};
use crate::error::{Result, check_limit, malformed};
use crate::limits::{NAME_BYTES_MAX, PROTOBUF_DEPTH_MAX};
use crate::text::{position, skip_space_and_comments};

/// The unread text. It never starts with white space or a comment.
#[derive(Clone, Copy)]
pub struct Tokens<'a> {
    text: &'a str,
    rest: &'a str,
    /// See [`super::parse_lenient`].
    pub is_lenient: bool,
}

impl<'a> Tokens<'a> {
    pub fn new(text: &'a str, is_lenient: bool) -> Self {
        let mut tokens = Self { text, rest: text.trim_start_matches('\u{feff}'), is_lenient };
        tokens.skip(0);
        tokens
    }

    /// Returns the next word or other character, or nothing at the end.
    pub fn peek(&self) -> &'a str {
        let word = self.rest.find(|it| !self.is_in_word(it)).unwrap_or(self.rest.len());
        &self.rest[..if word == 0 { self.rest.ceil_char_boundary(1) } else { word }]
    }

    /// Returns the token that follows the next `count` ones.
    pub fn peek_after(&self, count: usize) -> &'a str {
        let mut ahead = *self;
        for _ in 0..count {
            ahead.skip(ahead.peek().len());
        }
        ahead.peek()
    }

    pub fn accept(&mut self, token: &str) -> bool {
        let is_next = self.rest.starts_with(token) && self.peek() == token;
        if is_next {
            self.skip(token.len());
        }
        is_next
    }

    pub fn expect(&mut self, token: &str) -> Result {
        if self.accept(token) { Ok(()) } else { self.expected(&format!("'{token}'")) }
    }

    pub fn expected<T>(&self, expected: &str) -> Result<T> {
        let found = if self.rest.is_empty() {
            "the end of the text".to_owned()
        } else {
            format!("'{}'", self.peek())
        };
        malformed(format_args!(
            "invalid Protobuf at {}: expected {expected}, found {found}",
            position(self.text, self.rest)
        ))
    }

    /// Skips to the next of `ends` that is outside of brackets and strings.
    pub fn skip_to(&mut self, ends: &[&str]) -> Result {
        let mut depth = 0_usize;
        loop {
            let token = self.peek();
            match token {
                _ if depth == 0 && ends.contains(&token) => return Ok(()),
                "{" | "[" => depth += 1,
                "}" | "]" if depth > 0 => depth -= 1,
                "}" | "]" | "" => return self.expected(&format!("'{}'", ends.join("' or '"))),
                _ => {}
            }
            if self.is_at_string() {
                let Some(length) = self.string_length() else { return self.expected("a valid string") };
                self.skip(length + 2);
            } else {
                self.skip(token.len());
            }
        }
    }

    /// Reads a name without dots.
    pub fn name(&mut self) -> Result<String> {
        if self.peek().contains('.') && !self.is_lenient {
            self.expected("a name without dots")
        } else {
            self.word("a name").map(str::to_owned)
        }
    }

    /// Reads a name that may have white space around its dots.
    pub fn dotted_name(&mut self) -> Result<String> {
        let mut name = self.word("a name")?.to_owned();
        while name.ends_with('.') || self.rest.starts_with('.') {
            name += self.word("a name")?;
        }
        check_limit(name.len(), NAME_BYTES_MAX, "bytes in a name").map(|()| name)
    }

    pub fn integer(&mut self) -> Result<i32> {
        let mut ahead = *self;
        let Some(integer) = ahead.signed_word().ok().and_then(|word| parse_integer(&word)) else {
            return self.expected("a 32-bit integer");
        };
        *self = ahead;
        Ok(integer)
    }

    pub fn is_at_string(&self) -> bool {
        self.rest.starts_with(['"', '\''])
    }

    pub fn text(&mut self) -> Result<String> {
        let start = *self;
        String::from_utf8(self.bytes()?).or_else(|_| start.expected("a string in UTF-8"))
    }

    /// Reads an option, which one of `ends` follows. Lenient parsing skips those that do not affect the encoding.
    pub fn option(&mut self, depth: usize, ends: &[&str]) -> Result<Option<(String, Value)>> {
        match self.peek().split('.').next() {
            _ if !self.is_lenient => self.assignment(depth).map(Some),
            Some("features" | "map_entry") => self.assignment(0).map(Some),
            _ => self.skip_to(ends).map(|()| None),
        }
    }

    /// Reads `name = value`. `depth` is the number of messages around the option.
    fn assignment(&mut self, depth: usize) -> Result<(String, Value)> {
        let (mut name, mut parts) = (String::new(), 0);
        while name.is_empty() || name.ends_with('.') || self.rest.starts_with('.') {
            if self.accept("(") {
                name += &format!("({})", self.dotted_name()?);
                self.expect(")")?;
            } else {
                let word = self.word("the name of an option")?;
                (name, parts) = (name + word, parts + word.matches('.').count());
            }
        }
        check_limit(depth + parts, PROTOBUF_DEPTH_MAX, "levels of nesting")?;
        self.expect("=")?;
        Ok((name, self.values(depth + parts)?))
    }

    /// Reads the options in brackets after a field, if there are any.
    pub fn bracketed_options(&mut self, depth: usize) -> Result<Members> {
        if !self.accept("[") {
            return Ok(Members::new());
        }
        let options = self.list("]", |tokens| tokens.option(depth, &[",", "]"]))?;
        Ok(options.into_iter().flatten().collect())
    }

    /// Reads items with commas between them, and `end`.
    pub fn list<T>(&mut self, end: &str, mut item: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut items = Vec::new();
        while !self.accept(end) {
            items.push(item(self)?);
            if !self.accept(",") && self.peek() != end {
                return self.expected(&format!("',' or '{end}'"));
            }
        }
        Ok(items)
    }

    fn values(&mut self, depth: usize) -> Result<Value> {
        if self.accept("[") {
            self.list("]", |tokens| tokens.value(depth)).map(Value::List)
        } else {
            self.value(depth)
        }
    }

    /// Reads a value in the text format.
    fn value(&mut self, depth: usize) -> Result<Value> {
        check_limit(depth, PROTOBUF_DEPTH_MAX, "levels of nesting")?;
        let end = match self.peek() {
            "{" => "}",
            "<" => ">",
            _ if self.is_at_string() => return self.bytes().map(Value::Bytes),
            _ => return self.signed_word().map(Value::Word),
        };
        self.skip(1);
        let mut members = Members::new();
        while !self.accept(end) {
            let name = if self.accept("[") { self.extension_name()? } else { self.name()? };
            self.accept(":");
            members.push((name, self.values(depth + 1)?));
            _ = self.accept(",") || self.accept(";");
        }
        Ok(Value::Message(members))
    }

    /// Reads the rest of `[name]`, or of the type URL of an `Any`.
    fn extension_name(&mut self) -> Result<String> {
        let mut name = self.dotted_name()?;
        if self.accept("/") {
            name = format!("{name}/{}", self.dotted_name()?);
        }
        self.expect("]").map(|()| format!("[{name}]"))
    }

    /// Reads adjacent strings as one.
    fn bytes(&mut self) -> Result<Vec<u8>> {
        let mut bytes = Vec::new();
        loop {
            let length = self.string_length();
            let Some((length, part)) = length.and_then(|it| Some((it, unescape(&self.rest[1..=it])?))) else {
                return self.expected("a valid string");
            };
            bytes.extend(part);
            self.skip(length + 2);
            if !self.is_at_string() {
                return Ok(bytes);
            }
        }
    }

    /// Returns the number of bytes between the quotes, if a complete string is next.
    fn string_length(&self) -> Option<usize> {
        let quote = self.rest.bytes().next().filter(|_| self.is_at_string())?;
        let mut is_escaped = false;
        self.rest.bytes().skip(1).position(|byte| {
            let is_end = !is_escaped && byte == quote;
            is_escaped = !is_escaped && byte == b'\\';
            is_end
        })
    }

    fn signed_word(&mut self) -> Result<String> {
        let sign = if self.accept("-") { "-" } else { "" };
        Ok(format!("{sign}{}", self.word("a value")?))
    }

    fn word(&mut self, expected: &str) -> Result<&'a str> {
        let word = self.peek();
        if !word.starts_with(|it| self.is_in_word(it)) {
            return self.expected(expected);
        }
        check_limit(word.len(), NAME_BYTES_MAX, "bytes in a name")?;
        self.skip(word.len());
        Ok(word)
    }

    fn skip(&mut self, bytes: usize) {
        self.rest = skip_space_and_comments(&self.rest[bytes..]);
        if self.is_lenient {
            // White space outside ASCII and an unterminated comment are left.
            while self.rest.starts_with(char::is_whitespace) {
                self.rest = skip_space_and_comments(self.rest.trim_start());
            }
            if self.rest.starts_with("/*") {
                self.rest = "";
            }
        }
    }

    fn is_in_word(&self, character: char) -> bool {
        (character.is_alphanumeric() && (character.is_ascii() || self.is_lenient))
            || matches!(character, '_' | '.' | '-' | '+')
    }
}
