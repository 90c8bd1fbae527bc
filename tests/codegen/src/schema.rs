//! Parser for the schema notation, which `proto/README.md` describes.
//!
//! Anything that does not match the notation is an error with a line number, so a typo cannot produce a codec that is
//! silently wrong. API schemas add a header and sections, which [`crate::api`] parses.

use std::collections::BTreeSet;
use std::fmt;

/// The records and structs of one file, in order.
#[derive(Debug, Default, PartialEq)]
pub struct Schema {
    pub items: Vec<Item>,
}

/// A record, message or struct.
#[derive(Clone, Debug, PartialEq)]
pub struct Item {
    pub name: String,
    pub kind: Kind,
    pub fields: Vec<Field>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Kind {
    /// A top-level record. It has a key if a type number identifies it on disk.
    Record { key: Option<i16>, versions: Versions, flexible_from: Option<i16> },
    /// A nested struct.
    Struct,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Field {
    pub name: String,
    pub shape: Shape,
    /// The newtype that wraps the scalar in API messages, such as `TopicName`.
    pub newtype: Option<&'static str>,
    /// The versions in which the field may be null.
    pub nullable: Option<Versions>,
    pub versions: Versions,
    pub tag: Option<u32>,
    /// Whether encoding may drop a non-default value in a version that lacks the field.
    pub ignorable: bool,
    /// The default as written. `None` means zero or empty.
    pub default: Option<String>,
    /// The tag that carries the field in versions before its first one.
    pub backport: Option<u32>,
    /// Whether the field exists only in memory and is never encoded.
    pub internal: bool,
    pub on_error: Option<OnError>,
}

impl Field {
    /// Whether the field is a nullable struct of the given type.
    pub fn is_nullable_struct(&self, name: &str) -> bool {
        self.nullable.is_some() && matches!(&self.shape, Shape::Struct(own) if own == name)
    }

    /// The name of the struct that the field holds, directly or in an array.
    pub fn struct_name(&self) -> Option<&str> {
        match self.shape.element() {
            Shape::Struct(name) => Some(name),
            _ => None,
        }
    }

    /// Each tag that carries the field, with the versions in which it does.
    pub fn tags(&self) -> impl Iterator<Item = (u32, Versions)> {
        let earlier = Versions { first: 0, last: Some(self.versions.first - 1) };
        let regular = self.tag.map(|tag| (tag, self.versions));
        regular.into_iter().chain(self.backport.map(|tag| (tag, earlier)))
    }
}

/// The value of a response field in an error response.
#[derive(Clone, Debug, PartialEq)]
pub struct OnError {
    pub value: ErrorValue,
    /// In other versions the field keeps its default.
    pub versions: Versions,
}

#[derive(Clone, Debug, PartialEq)]
pub enum ErrorValue {
    Code,
    Message,
    Null,
    Number(i64),
    /// The field of this name in the matching part of the request. An empty name means that part itself.
    Request(String),
}

/// The type of a field, apart from nullability.
#[derive(Clone, Debug, PartialEq)]
pub enum Shape {
    Scalar(Scalar),
    Struct(String),
    Array(Box<Shape>),
}

impl Shape {
    /// The element type of an array, or the type itself.
    pub fn element(&self) -> &Self {
        match self {
            Self::Array(element) => element,
            other => other,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Scalar {
    Bool,
    Int8,
    Int16,
    Uint16,
    Int32,
    Int64,
    Float64,
    Uuid,
    String,
    Bytes,
}

impl Scalar {
    /// The encoded size in bytes, or `None` if it varies.
    pub fn size(self) -> Option<usize> {
        match self {
            Self::Bool | Self::Int8 => Some(1),
            Self::Int16 | Self::Uint16 => Some(2),
            Self::Int32 => Some(4),
            Self::Int64 | Self::Float64 => Some(8),
            Self::Uuid => Some(16),
            Self::String | Self::Bytes => None,
        }
    }
}

/// An inclusive range of versions, possibly open-ended.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Versions {
    pub first: i16,
    pub last: Option<i16>,
}

impl Versions {
    pub const ALL: Self = Self { first: 0, last: None };

    pub fn contains(self, version: i16) -> bool {
        self.first <= version && self.last.is_none_or(|last| version <= last)
    }

    /// A Rust condition that tests whether `version` is in the range, or `None` if every version is.
    pub fn condition(self, version: &str) -> Option<String> {
        match (self.first, self.last) {
            (0, None) => None,
            (first, None) => Some(format!("{version} >= {first}")),
            (0, Some(last)) => Some(format!("{version} <= {last}")),
            (first, Some(last)) => Some(format!("({first}..={last}).contains(&{version})")),
        }
    }
}

impl fmt::Display for Versions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.first, self.last) {
            (first, Some(last)) if first == last => write!(f, "version {first}"),
            (first, Some(last)) => write!(f, "versions {first} to {last}"),
            (first, None) => write!(f, "versions {first} and later"),
        }
    }
}

/// A parse error and its line.
#[derive(Debug, PartialEq)]
pub struct SchemaError {
    pub line: usize,
    pub message: String,
}

impl fmt::Display for SchemaError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}: {}", self.line, self.message)
    }
}

/// The newtypes of API messages: schema name, Rust name and underlying type.
const NEWTYPES: [(&str, &str, &str); 5] = [
    ("topic_name", "TopicName", "string"),
    ("group_id", "GroupId", "string"),
    ("transactional_id", "TransactionalId", "string"),
    ("broker_id", "BrokerId", "int32"),
    ("producer_id", "ProducerId", "int64"),
];

/// Parses a file of records and structs.
pub fn parse(text: &str) -> Result<Schema, SchemaError> {
    let mut known = Vec::new();
    let items = parse_items(text, |words| match words {
        ["extern", names @ ..] => {
            known.extend(names.iter().map(|name| Item {
                name: (*name).to_owned(),
                kind: Kind::Struct,
                fields: Vec::new(),
            }));
            Ok(None)
        }
        _ => item(words).map(Some),
    })?;
    let externs = known.len();
    known.extend(items);
    check(&known).map_err(|message| SchemaError { line: text.lines().count(), message })?;
    Ok(Schema { items: known.split_off(externs) })
}

/// Parses the indented lines as fields, and passes the others to `header`, which may start an item.
pub(crate) fn parse_items(
    text: &str,
    mut header: impl FnMut(&[&str]) -> Result<Option<Item>, String>,
) -> Result<Vec<Item>, SchemaError> {
    let mut items: Vec<Item> = Vec::new();
    for (number, line) in text.lines().enumerate() {
        let at = |message: String| SchemaError { line: number + 1, message };
        let code = line.split('#').next().unwrap_or_default();
        let words: Vec<&str> = code.split_whitespace().collect();
        if words.is_empty() {
            continue;
        }
        if code.starts_with(' ') {
            let item = items.last_mut().ok_or_else(|| at("field outside a record".to_owned()))?;
            item.fields.push(field(&words).map_err(at)?);
        } else {
            items.extend(header(&words).map_err(at)?);
        }
    }
    Ok(items)
}

pub(crate) fn item(words: &[&str]) -> Result<Item, String> {
    let (kind, name, mut rest) = match words {
        [kind, name, rest @ ..] => (*kind, (*name).to_owned(), rest),
        _ => return Err(format!("'{}' has no name", words.concat())),
    };
    if kind == "struct" && rest.is_empty() {
        return Ok(Item { name, kind: Kind::Struct, fields: Vec::new() });
    }
    let mut key = None;
    if kind == "record" {
        let ["key", text, after @ ..] = rest else { return Err(format!("record {name} has no key")) };
        key = Some(number(text)?);
        rest = after;
    } else if kind != "message" {
        return Err(format!("expected record, message or struct, found '{kind}'"));
    }
    let (versions, flexible_from) = version_clause(&name, rest)?;
    Ok(Item { name, kind: Kind::Record { key, versions, flexible_from }, fields: Vec::new() })
}

/// Parses `versions A-B [flexible V+]` into the versions and the first flexible version.
pub(crate) fn version_clause(name: &str, words: &[&str]) -> Result<(Versions, Option<i16>), String> {
    let (range, flexible_from) = match words {
        ["versions", range] => (range, Some(0)),
        ["versions", range, "flexible", "none"] => (range, None),
        ["versions", range, "flexible", from] => (range, Some(versions(from)?.first)),
        _ => return Err(format!("{name}: expected 'versions A-B', optionally followed by 'flexible V+'")),
    };
    let versions = versions(range)?;
    if versions.last.is_none() {
        return Err(format!("{name}: the version range must be closed"));
    }
    Ok((versions, flexible_from))
}

fn field(words: &[&str]) -> Result<Field, String> {
    let [name, kind, rest @ ..] = words else { return Err(format!("'{}' has no type", words.concat())) };
    let (plain, nullable) = match kind.split_once('?') {
        Some((plain, "")) => (plain, Some(Versions::ALL)),
        Some((plain, range)) => (plain, Some(versions(range)?)),
        None => (*kind, None),
    };
    let (shape, newtype) = shape(plain);
    let mut field = Field {
        name: (*name).to_owned(),
        shape,
        newtype,
        nullable,
        versions: Versions::ALL,
        tag: None,
        ignorable: false,
        default: None,
        backport: None,
        internal: false,
        on_error: None,
    };
    let mut rest = rest.iter();
    while let Some(word) = rest.next() {
        let mut next = || rest.next().ok_or_else(|| format!("{name}: '{word}' needs a value"));
        match (*word, &mut field.on_error) {
            ("tag", _) => field.tag = Some(number(next()?)?),
            ("=", _) => field.default = Some((*next()?).to_owned()),
            ("ignorable", _) => field.ignorable = true,
            ("backport", _) => field.backport = Some(number(next()?)?),
            ("internal", _) => field.internal = true,
            ("on_error", on_error) => {
                *on_error = Some(OnError { value: error_value(next()?)?, versions: Versions::ALL });
            }
            ("in", Some(on_error)) => on_error.versions = versions(next()?)?,
            (range, _) => field.versions = versions(range)?,
        }
    }
    Ok(field)
}

fn error_value(text: &str) -> Result<ErrorValue, String> {
    Ok(match (text, text.strip_prefix('.')) {
        ("code", _) => ErrorValue::Code,
        ("message", _) => ErrorValue::Message,
        ("null", _) => ErrorValue::Null,
        (_, Some(field)) => ErrorValue::Request(field.to_owned()),
        (_, None) => ErrorValue::Number(number(text)?),
    })
}

/// Parses a type into its shape and its newtype.
fn shape(text: &str) -> (Shape, Option<&'static str>) {
    if let Some(element) = text.strip_prefix("[]") {
        let (element, newtype) = shape(element);
        return (Shape::Array(Box::new(element)), newtype);
    }
    if let Some((_, newtype, underlying)) = NEWTYPES.iter().find(|(name, ..)| *name == text) {
        return (shape(underlying).0, Some(newtype));
    }
    let scalar = match text {
        "bool" => Scalar::Bool,
        "int8" => Scalar::Int8,
        "int16" => Scalar::Int16,
        "uint16" => Scalar::Uint16,
        "int32" => Scalar::Int32,
        "int64" => Scalar::Int64,
        "float64" => Scalar::Float64,
        "uuid" => Scalar::Uuid,
        "string" => Scalar::String,
        "bytes" => Scalar::Bytes,
        name => return (Shape::Struct(name.to_owned()), None),
    };
    (Shape::Scalar(scalar), None)
}

/// Parses `3`, `0-3` or `2+`.
fn versions(text: &str) -> Result<Versions, String> {
    if let Some(first) = text.strip_suffix('+') {
        return Ok(Versions { first: number(first)?, last: None });
    }
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    Ok(Versions { first: number(first)?, last: Some(number(last)?) })
}

pub(crate) fn number<T: std::str::FromStr>(text: &str) -> Result<T, String> {
    text.parse().map_err(|_| format!("'{text}' is not a valid number"))
}

/// Checks the rules that span lines: names, keys and tags are unique, structs exist, and null suits the type.
pub(crate) fn check(items: &[Item]) -> Result<(), String> {
    let mut names = BTreeSet::new();
    let mut keys = BTreeSet::new();
    for item in items {
        if !names.insert(item.name.as_str()) {
            return Err(format!("{} is defined twice", item.name));
        }
        if let Kind::Record { key: Some(key), .. } = item.kind
            && !keys.insert(key)
        {
            return Err(format!("{}: key {key} is already in use", item.name));
        }
    }
    items.iter().try_for_each(|item| check_fields(items, item))
}

fn check_fields(items: &[Item], item: &Item) -> Result<(), String> {
    let (mut names, mut tags) = (BTreeSet::new(), BTreeSet::new());
    for field in &item.fields {
        let path = format!("{}.{}", item.name, field.name);
        if !names.insert(field.name.as_str()) {
            return Err(format!("{path} is defined twice"));
        }
        let own_tags: BTreeSet<u32> = field.tags().map(|(tag, _)| tag).collect();
        if own_tags.into_iter().any(|tag| !tags.insert(tag)) {
            return Err(format!("{path}: the tag is already in use"));
        }
        if let Some(name) = field.struct_name()
            && !items.iter().any(|item| item.name == name && item.kind == Kind::Struct)
        {
            return Err(format!("{path}: unknown type {name}"));
        }
        let may_be_null = match field.shape {
            Shape::Array(_) | Shape::Scalar(Scalar::String | Scalar::Bytes) => true,
            Shape::Struct(_) => field.nullable == Some(Versions::ALL) && is_tagged_consistently(items, field),
            Shape::Scalar(_) => false,
        };
        if field.nullable.is_some() && !may_be_null {
            return Err(format!("{path}: this type cannot be nullable"));
        }
        if field.default.as_deref() == Some("null") && field.nullable.is_none() {
            return Err(format!("{path}: the default is null, but the field is not nullable"));
        }
    }
    Ok(())
}

/// Whether the nullable uses of a struct are all tagged or all untagged. The two encode null differently.
fn is_tagged_consistently(items: &[Item], field: &Field) -> bool {
    let fields = items.iter().flat_map(|item| &item.fields);
    let mut others = fields.filter(|other| other.nullable.is_some() && other.shape == field.shape);
    others.all(|other| other.tag.is_some() == field.tag.is_some())
}

#[cfg(test)]
mod tests;
