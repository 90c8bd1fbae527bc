//! The definition of a config key, and the parsing and validation of its values.
//!
//! Values are parsed as in Kafka: they are trimmed, and lists are split at commas and deduplicated. Errors
//! have Kafka's messages, because clients show them to users.

use std::collections::BTreeSet;
use std::fmt;

use crate::roles::Roles;

/// The type of resource that a key configures.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    /// `server.properties` and broker resources.
    Broker,
    /// Topics.
    Topic,
    /// Consumer, share and streams groups.
    Group,
    /// Client metrics subscriptions (KIP-714).
    Client,
}

/// A value's type, numbered as in DescribeConfigs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum Kind {
    /// `true` or `false`.
    Bool = 1,
    /// A string.
    String = 2,
    /// A 32-bit integer.
    Int = 3,
    /// A 16-bit integer.
    Short = 4,
    /// A 64-bit integer.
    Long = 5,
    /// A floating-point number.
    Double = 6,
    /// A comma-separated list of strings.
    List = 7,
    /// A Java class name.
    Class = 8,
    /// A string that is never shown.
    Password = 9,
}

impl Kind {
    /// Returns the name used in Kafka's error messages.
    fn type_name(self) -> &'static str {
        match self {
            Self::Bool => "BOOLEAN",
            Self::String => "STRING",
            Self::Int => "INT",
            Self::Short => "SHORT",
            Self::Long => "LONG",
            Self::Double => "DOUBLE",
            Self::List => "LIST",
            Self::Class => "CLASS",
            Self::Password => "PASSWORD",
        }
    }
}

/// The default of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Default {
    /// No default: the key must be set.
    Required,
    /// No default: the key may be left unset.
    Absent,
    /// The default value as text.
    Text(&'static str),
}

/// The constraint on the values of a key.
#[derive(Clone, Debug, PartialEq)]
pub enum Valid {
    /// Any value of the key's type.
    Any,
    /// A number between an optional minimum and an optional maximum.
    Within(Option<f64>, Option<f64>),
    /// A number between a minimum and a maximum, or equal to the third value.
    WithinOr(i64, i64, i64),
    /// A retention time: negative means unlimited, and zero is invalid.
    Retention,
    /// One of these strings. For a list, this applies to each item.
    OneOf(Vec<&'static str>),
    /// One of these strings, ignoring case.
    OneOfAnyCase(Vec<&'static str>),
    /// A non-empty string.
    NonEmpty,
    /// A list without empty items. With `non_empty` it needs at least one item. Unless `items` is empty, each
    /// item must be one of them.
    Set { non_empty: bool, items: Vec<&'static str> },
    /// `PARTITION:BROKER` pairs or `*`.
    ThrottledReplicas,
}

/// The importance of a key in Kafka's documentation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Importance {
    /// High importance.
    High,
    /// Medium importance.
    Medium,
    /// Low importance.
    Low,
}

/// The update mode of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Update {
    /// Read-only: a change requires a restart.
    Fixed,
    /// Dynamic, per broker.
    Broker,
    /// Dynamic, per broker or cluster-wide.
    Cluster,
}

/// A config key.
#[derive(Clone, Debug)]
pub struct Key {
    /// The type of resource that it configures.
    pub scope: Scope,
    /// The name.
    pub name: &'static str,
    /// The type of its values.
    pub kind: Kind,
    /// The default.
    pub default: Default,
    /// The constraint on its values.
    pub valid: Valid,
    /// The importance in Kafka's documentation.
    pub importance: Importance,
    /// Whether Kafka leaves it undocumented.
    pub internal: bool,
    /// The update mode.
    pub update: Update,
    /// Whether Kastle honors the key. Other keys are accepted and have no effect.
    pub is_honored: bool,
    /// The role of the nodes on which it takes effect. Only the honored keys of [`Scope::Broker`] have one.
    pub role: Option<Roles>,
    /// The description; empty unless the key is honored.
    pub doc: &'static str,
}

/// A parsed value.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// Of [`Kind::Bool`].
    Bool(bool),
    /// Of [`Kind::Short`], [`Kind::Int`] and [`Kind::Long`].
    Number(i64),
    /// Of [`Kind::Double`].
    Double(f64),
    /// Of [`Kind::String`], [`Kind::Class`] and [`Kind::Password`].
    Text(String),
    /// Of [`Kind::List`].
    List(Vec<String>),
}

/// An invalid value, with Kafka's error message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidValue {
    /// A value that has the wrong type or violates the key's constraint.
    #[error("Invalid value {found} for configuration {key}: {expected}")]
    Value {
        /// The key.
        key: &'static str,
        /// The value, or the invalid item of a list.
        found: String,
        /// The requirement that it violates.
        expected: String,
    },
    /// An empty list.
    #[error("Configuration '{key}' must not be empty. Valid values include: {expected}")]
    EmptyList {
        /// The key.
        key: &'static str,
        /// The valid values.
        expected: String,
    },
    /// A list with an empty item.
    #[error("Configuration '{0}' values must not be empty.")]
    EmptyItem(&'static str),
}

impl Key {
    /// Parses and validates a value of this key.
    pub fn parse(&self, text: &str) -> Result<Value, InvalidValue> {
        let value = self.parse_kind(trim(text))?;
        self.check(&value)?;
        Ok(value)
    }

    /// Returns the parsed default, or `None` if there is none.
    pub fn default_value(&self) -> Option<Value> {
        match self.default {
            Default::Text(text) => Some(self.parse_kind(text).expect("a test parses every default")),
            Default::Absent | Default::Required => None,
        }
    }

    /// Whether its value must never be shown.
    pub fn is_sensitive(&self) -> bool {
        self.kind == Kind::Password
    }

    /// Builds the error for an invalid value.
    fn invalid(&self, found: impl fmt::Display, expected: impl Into<String>) -> InvalidValue {
        InvalidValue::Value { key: self.name, found: found.to_string(), expected: expected.into() }
    }

    fn parse_kind(&self, text: &str) -> Result<Value, InvalidValue> {
        let number = |min: i64, max: i64| match text.parse::<i64>() {
            Ok(number) if (min..=max).contains(&number) => Ok(Value::Number(number)),
            _ => Err(self.invalid(text, format!("Not a number of type {}", self.kind.type_name()))),
        };
        match self.kind {
            Kind::Bool if text.eq_ignore_ascii_case("true") => Ok(Value::Bool(true)),
            Kind::Bool if text.eq_ignore_ascii_case("false") => Ok(Value::Bool(false)),
            Kind::Bool => Err(self.invalid(text, "Expected value to be either true or false")),
            Kind::Short => number(i16::MIN.into(), i16::MAX.into()),
            Kind::Int => number(i32::MIN.into(), i32::MAX.into()),
            Kind::Long => number(i64::MIN, i64::MAX),
            Kind::Double => parse_double(text)
                .map(Value::Double)
                .ok_or_else(|| self.invalid(text, "Not a number of type DOUBLE")),
            Kind::List => Ok(Value::List(split_list(text))),
            Kind::Class if text.is_empty() => Err(self.invalid(text, "Class could not be found.")),
            Kind::String | Kind::Class | Kind::Password => Ok(Value::Text(text.to_owned())),
        }
    }

    fn check(&self, value: &Value) -> Result<(), InvalidValue> {
        match value {
            Value::Number(number) => self.check_number(*number),
            Value::Double(number) => self.check_bounds(*number, &java_double(*number)),
            Value::Text(text) => self.check_text(text),
            Value::List(items) => self.check_list(items),
            Value::Bool(_) => Ok(()),
        }
    }

    fn check_number(&self, number: i64) -> Result<(), InvalidValue> {
        if let Valid::WithinOr(low, high, extra) = self.valid {
            let is_valid = (low..=high).contains(&number) || number == extra;
            let expected = || format!("Value must be between {low} and {high} or equal to {extra}");
            return if is_valid { Ok(()) } else { Err(self.invalid(number, expected())) };
        }
        if self.valid == Valid::Retention && number == 0 {
            let expected = format!("{} must be unlimited (-1) or, greater than or equal to 1", self.name);
            return Err(self.invalid(number, expected));
        }
        // Every bound in the table is far below 2^53, so the comparison as `f64` is exact.
        self.check_bounds(number as f64, &number)
    }

    fn check_bounds(&self, number: f64, shown: &dyn fmt::Display) -> Result<(), InvalidValue> {
        let Valid::Within(low, high) = self.valid else { return Ok(()) };
        match (low, high) {
            (Some(low), _) if number < low => {
                Err(self.invalid(shown, format!("Value must be at least {low}")))
            }
            (_, Some(high)) if number > high => {
                Err(self.invalid(shown, format!("Value must be no more than {high}")))
            }
            _ => Ok(()),
        }
    }

    fn check_text(&self, text: &str) -> Result<(), InvalidValue> {
        match &self.valid {
            Valid::OneOf(values) if !values.contains(&text) && !is_duration_form(values, text) => {
                Err(self.invalid(text, format!("String must be one of: {}", values.join(", "))))
            }
            Valid::OneOfAnyCase(values) if !values.iter().any(|value| value.eq_ignore_ascii_case(text)) => {
                let expected = format!("String must be one of (case insensitive): {}", values.join(", "));
                Err(self.invalid(text, expected))
            }
            Valid::NonEmpty if text.is_empty() => Err(self.invalid(text, "String must be non-empty")),
            _ => Ok(()),
        }
    }

    fn check_list(&self, items: &[String]) -> Result<(), InvalidValue> {
        let (non_empty, allowed): (bool, &[&str]) = match &self.valid {
            Valid::Set { non_empty, items } => (*non_empty, items),
            Valid::OneOf(allowed) => (false, allowed),
            Valid::ThrottledReplicas => return self.check_throttled(items),
            _ => return Ok(()),
        };
        if non_empty && items.is_empty() {
            let expected = if allowed.is_empty() {
                "any non-empty value".to_owned()
            } else {
                format!("[{}]", allowed.join(", "))
            };
            return Err(InvalidValue::EmptyList { key: self.name, expected });
        }
        if items.iter().any(String::is_empty) {
            return Err(InvalidValue::EmptyItem(self.name));
        }
        let unknown = items.iter().find(|item| !allowed.is_empty() && !allowed.contains(&item.as_str()));
        match unknown {
            Some(item) => Err(self.invalid(item, format!("String must be one of: {}", allowed.join(", ")))),
            None => Ok(()),
        }
    }

    fn check_throttled(&self, items: &[String]) -> Result<(), InvalidValue> {
        let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
        let is_pair = |item: &String| {
            item.split_once(':').is_some_and(|(partition, broker)| is_number(partition) && is_number(broker))
        };
        let is_star = items.len() == 1 && items[0] == "*";
        if is_star || items.iter().all(is_pair) {
            return Ok(());
        }
        let expected = format!(
            "{} must be the literal '*' or a list of replicas in the following format: \
             [partitionId]:[brokerId],[partitionId]:[brokerId],...",
            self.name
        );
        Err(self.invalid(format!("[{}]", items.join(", ")), expected))
    }
}

/// Formats a value as Kafka does: numbers are normalized, and lists have no spaces.
impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Bool(value) => value.fmt(f),
            Self::Number(value) => value.fmt(f),
            Self::Double(value) => f.write_str(&java_double(*value)),
            Self::Text(value) => value.fmt(f),
            Self::List(items) => f.write_str(&items.join(",")),
        }
    }
}

/// Trims like Java's `String.trim`: ASCII spaces and control characters, but no other Unicode whitespace.
pub(crate) fn trim(text: &str) -> &str {
    text.trim_matches(|character| character <= ' ')
}

/// Splits a list as Kafka does: an empty string has no items, a lone comma gives an empty item, and
/// duplicates are removed.
fn split_list(text: &str) -> Vec<String> {
    let mut seen = BTreeSet::new();
    let items = text.split(',').map(trim).filter(|_| !text.is_empty());
    items.filter(|&item| seen.insert(item)).map(str::to_owned).collect()
}

/// Parses a number like Java's `Double.parseDouble`, including a type suffix. Rejects hexadecimal notation,
/// and `NaN`, which would pass every range check and break later calculations.
fn parse_double(text: &str) -> Option<f64> {
    match text.strip_prefix(['+', '-']).unwrap_or(text) {
        "Infinity" if text.starts_with('-') => return Some(f64::NEG_INFINITY),
        "Infinity" => return Some(f64::INFINITY),
        _ => {}
    }
    let digits = text.strip_suffix(['d', 'D', 'f', 'F']).unwrap_or(text);
    let looks_numeric = digits.bytes().all(|byte| byte.is_ascii_digit() || b"+-.eE".contains(&byte));
    if looks_numeric { digits.parse().ok() } else { None }
}

/// Formats a double as Java does: always with a decimal point, and with an exponent below 10^-3 and from
/// 10^7.
fn java_double(value: f64) -> String {
    let size = value.abs();
    if size != 0.0 && !(1e-3..1e7).contains(&size) {
        let text = format!("{value:E}");
        return match text.split_once('E') {
            Some((digits, exponent)) if !digits.contains('.') => format!("{digits}.0E{exponent}"),
            _ => text,
        };
    }
    format!("{value:?}")
}

/// Whether the key accepts `by_duration:` and the value has that form, such as `by_duration:PT1H`.
fn is_duration_form(values: &[&str], text: &str) -> bool {
    let accepts_duration = values.iter().any(|value| value.starts_with("by_duration:"));
    accepts_duration
        && text.strip_prefix("by_duration:").is_some_and(|duration| {
            let digits = duration.strip_prefix('P').unwrap_or_default();
            digits.bytes().any(|byte| byte.is_ascii_digit())
                && digits.bytes().all(|byte| byte.is_ascii_digit() || b"DTHMS.".contains(&byte))
        })
}
