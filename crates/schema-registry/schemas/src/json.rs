//! JSON as schemas need it: objects keep their order, numbers keep their digits, and comments are accepted.
//!
//! Text is read and written as Java's Jackson does it, so that canonical texts equal those of other registries.

use std::fmt::{self, Display, Write};

use indexmap::IndexMap;

use crate::error::{Result, check_limit, malformed};
use crate::limits::JSON_DEPTH_MAX;
use crate::text::{position, skip_space_and_comments};

pub type Object = IndexMap<String, Json>;

/// A JSON value. It is displayed as compact text.
#[derive(Clone, Debug, PartialEq)]
pub enum Json {
    Null,
    Bool(bool),
    Number(String),
    String(String),
    Array(Vec<Json>),
    Object(Box<Object>),
}

/// Displays a string as JSON.
pub struct Quoted<'a>(pub &'a str);

struct Parser<'a> {
    text: &'a str,
    rest: &'a str,
}

impl Json {
    pub fn parse(text: &str) -> Result<Self> {
        let mut parser = Parser { text, rest: text };
        let value = parser.value(0)?;
        parser.skip_space();
        if parser.rest.is_empty() { Ok(value) } else { parser.expected("the end of the text") }
    }

    /// Returns a member of an object.
    pub fn get(&self, key: &str) -> Option<&Self> {
        self.as_object()?.get(key)
    }

    pub fn as_str(&self) -> Option<&str> {
        if let Self::String(text) = self { Some(text) } else { None }
    }

    pub fn as_array(&self) -> Option<&[Self]> {
        if let Self::Array(items) = self { Some(items) } else { None }
    }

    pub fn as_object(&self) -> Option<&Object> {
        if let Self::Object(members) = self { Some(members) } else { None }
    }

    /// Returns a number, if `T` can parse its text.
    pub fn as_number<T: std::str::FromStr>(&self) -> Option<T> {
        if let Self::Number(text) = self { text.parse().ok() } else { None }
    }

    /// Returns the levels of nested objects and arrays.
    pub fn depth(&self) -> usize {
        match self {
            Self::Array(items) => 1 + items.iter().map(Self::depth).max().unwrap_or(0),
            Self::Object(members) => 1 + members.values().map(Self::depth).max().unwrap_or(0),
            _ => 0,
        }
    }

    /// Calls `change` for this value and all values in it.
    pub fn visit_mut(&mut self, change: &impl Fn(&mut Self)) {
        change(self);
        match self {
            Self::Array(items) => items.iter_mut().for_each(|item| item.visit_mut(change)),
            Self::Object(members) => members.values_mut().for_each(|member| member.visit_mut(change)),
            _ => {}
        }
    }

    /// Returns a copy in which all objects are sorted by key.
    pub fn sorted(&self) -> Self {
        let mut sorted = self.clone();
        sorted.visit_mut(&|value| {
            if let Self::Object(members) = value {
                members.sort_unstable_keys();
            }
        });
        sorted
    }
}

impl Display for Json {
    fn fmt(&self, out: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Self::Null => out.write_str("null"),
            Self::Bool(value) => value.fmt(out),
            Self::Number(text) => out.write_str(text),
            Self::String(text) => Quoted(text).fmt(out),
            Self::Array(items) => {
                out.write_char('[')?;
                for (index, item) in items.iter().enumerate() {
                    out.write_str(if index == 0 { "" } else { "," })?;
                    item.fmt(out)?;
                }
                out.write_char(']')
            }
            Self::Object(members) => {
                out.write_char('{')?;
                for (index, (key, member)) in members.iter().enumerate() {
                    write!(out, "{}{}:", if index == 0 { "" } else { "," }, Quoted(key))?;
                    member.fmt(out)?;
                }
                out.write_char('}')
            }
        }
    }
}

impl Display for Quoted<'_> {
    fn fmt(&self, out: &mut fmt::Formatter) -> fmt::Result {
        out.write_char('"')?;
        let mut rest = self.0;
        while let Some(at) = rest.bytes().position(|byte| byte < b' ' || byte == b'"' || byte == b'\\') {
            out.write_str(&rest[..at])?;
            let byte = rest.as_bytes()[at];
            match b"\"\\\x08\x0c\n\r\t".iter().position(|&it| it == byte) {
                Some(index) => write!(out, "\\{}", char::from(b"\"\\bfnrt"[index]))?,
                None => write!(out, "\\u{byte:04X}")?,
            }
            rest = &rest[at + 1..];
        }
        out.write_str(rest)?;
        out.write_char('"')
    }
}

impl Parser<'_> {
    fn value(&mut self, depth: usize) -> Result<Json> {
        if self.accept("{") {
            // As in Jackson, a repeated key has its first position and its last value.
            let mut members = Object::new();
            while self.has_next("}", members.is_empty(), depth)? {
                let key = self.string()?;
                if !self.accept(":") {
                    return self.expected("':'");
                }
                members.insert(key, self.value(depth + 1)?);
            }
            Ok(Json::Object(Box::new(members)))
        } else if self.accept("[") {
            let mut items = Vec::new();
            while self.has_next("]", items.is_empty(), depth)? {
                items.push(self.value(depth + 1)?);
            }
            Ok(Json::Array(items))
        } else if self.rest.starts_with('"') {
            self.string().map(Json::String)
        } else {
            self.literal()
        }
    }

    /// Reads the comma before the next element of an object or array, or its `end`.
    fn has_next(&mut self, end: &str, is_first: bool, depth: usize) -> Result<bool> {
        check_limit(depth + 1, JSON_DEPTH_MAX, "levels of nesting")?;
        if self.accept(end) {
            Ok(false)
        } else if is_first || self.accept(",") {
            Ok(true)
        } else {
            self.expected(&format!("',' or '{end}'"))
        }
    }

    fn literal(&mut self) -> Result<Json> {
        let end = self.rest.find(|it: char| !it.is_ascii_alphanumeric() && !"+-.".contains(it));
        let (word, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
        let value = match word {
            "null" => Json::Null,
            "true" | "false" => Json::Bool(word == "true"),
            _ if word.parse::<serde_json::Number>().is_ok() => Json::Number(word.to_owned()),
            _ => return self.expected("a value"),
        };
        self.rest = rest;
        Ok(value)
    }

    fn string(&mut self) -> Result<String> {
        self.skip_space();
        let mut strings = serde_json::Deserializer::from_str(self.rest).into_iter();
        let Some(Ok(text)) = strings.next() else { return self.expected("a valid string in double quotes") };
        self.rest = &self.rest[strings.byte_offset()..];
        Ok(text)
    }

    fn accept(&mut self, token: &str) -> bool {
        self.skip_space();
        self.rest.strip_prefix(token).map(|rest| self.rest = rest).is_some()
    }

    fn skip_space(&mut self) {
        self.rest = skip_space_and_comments(self.rest);
    }

    fn expected<T>(&self, expected: &str) -> Result<T> {
        malformed(format_args!("invalid JSON at {}: expected {expected}", position(self.text, self.rest)))
    }
}
