//! Reads typed values from properties and collects the problems.
//!
//! Every known key is validated once, when the reader is created. After that an invalid value reads as its default, and
//! its consequences are not reported, so one mistake gives one message.

use std::collections::BTreeSet;
use std::time::Duration;

use config_types::{Entry, EntryLocation, Properties};

use crate::key::{Kind, Scope, Value};
use crate::mistakes::{self, SyntaxMistake};
use crate::problem::Problem;
use crate::{redact, table};

pub(crate) struct Reader<'a> {
    properties: &'a Properties,
    problems: Vec<Problem>,
    /// Keys with a problem, by their correct names.
    invalid_keys: BTreeSet<String>,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(properties: &'a Properties) -> Self {
        let mut reader = Self { properties, problems: Vec::new(), invalid_keys: BTreeSet::new() };
        for entry in properties.iter() {
            let Some(key) = table::find(Scope::Broker, &entry.key) else { continue };
            if let Err(error) = key.parse(&entry.value) {
                let advice = format!("correct the value{}", or_remove(key.name));
                reader.problem(key.name, error.to_string(), advice);
            }
        }
        reader
    }

    /// Returns the recorded problems.
    pub(crate) fn into_problems(self) -> Vec<Problem> {
        self.problems
    }

    /// Whether the file sets the key.
    pub(crate) fn is_set(&self, key: &str) -> bool {
        self.properties.get(key).is_some()
    }

    /// Returns the text of a key, which need not be in the table.
    pub(crate) fn raw(&self, key: &str) -> Option<&str> {
        self.properties.get(key).map(|entry| entry.value.as_str())
    }

    /// Returns the entries that are being read.
    pub(crate) fn properties(&self) -> &'a Properties {
        self.properties
    }

    /// Whether a problem with `key` has been recorded.
    pub(crate) fn has_problem(&self, key: &str) -> bool {
        self.invalid_keys.contains(key)
    }

    /// Records a problem with the value of `key`, or with its absence.
    pub(crate) fn problem(&mut self, key: &str, cause: impl Into<String>, advice: impl Into<String>) {
        let is_first = self.invalid_keys.insert(key.to_owned());
        let (cause, advice) = (cause.into(), advice.into());
        let problem = match self.properties.get(key).map(|entry| (entry, mistakes::in_entry(entry))) {
            Some((_, Some(_))) if !is_first => return,
            Some((entry, Some(SyntaxMistake { cause, advice }))) => Problem::at(entry, cause, advice),
            Some((entry, None)) => {
                Problem::at(entry, redact::message(&cause, entry), redact::message(&advice, entry))
            }
            None => {
                let place = self.properties.source().to_owned();
                Problem { key: key.to_owned(), location: place, value: None, cause, advice }
            }
        };
        if !self.problems.contains(&problem) {
            self.problems.push(problem);
        }
    }

    /// Records a conflict between keys, as a problem with the first. Nothing is recorded if one of them is
    /// mistyped or already has a problem, because that is the cause.
    pub(crate) fn conflict(&mut self, keys: &[&str], cause: impl Into<String>, advice: impl Into<String>) {
        let mut has_cause = false;
        for key in keys {
            has_cause |= self.invalid_keys.contains(*key) || self.report_mistyped(key);
        }
        if !has_cause {
            let others = || keys[1..].iter().filter_map(|key| self.properties.get(key));
            let redacted = |text: String| others().fold(text, |text, entry| redact::message(&text, entry));
            let (cause, advice) = (redacted(cause.into()), redacted(advice.into()));
            self.problem(keys[0], cause, advice);
        }
    }

    /// Records a problem if a required key is missing or mistyped.
    pub(crate) fn require(&mut self, key: &str, advice: &str) {
        if !self.is_set(key) && !self.report_mistyped(key) {
            let cause = format!("Missing required configuration \"{key}\" which has no default value.");
            self.problem(key, cause, advice);
        }
    }

    /// Records an unknown key that is probably a misspelling of the missing `key`.
    fn report_mistyped(&mut self, key: &str) -> bool {
        let is_misspelling = |entry: &&Entry| {
            table::find(Scope::Broker, &entry.key).is_none()
                && table::misspelling_distance(&entry.key, key).is_some()
                && table::nearest(Scope::Broker, &entry.key).is_some_and(|near| near.name == key)
        };
        let Some(entry) = self.properties.iter().find(is_misspelling).filter(|_| !self.is_set(key)) else {
            return false;
        };
        if self.invalid_keys.insert(key.to_owned()) {
            self.problems.push(Problem {
                key: entry.key.clone(),
                location: entry.location.to_string(),
                value: None,
                cause: "unknown key".to_owned(),
                advice: format!("write {key}"),
            });
        }
        true
    }

    /// Returns the value of a key that must be in the table.
    fn value(&self, name: &str) -> Option<Value> {
        assert!(table::find(Scope::Broker, name).is_some(), "{name} is not in keys.txt");
        self.try_value(name)
    }

    /// Returns the value of a key, or `None` if it is not in the table: not every group key has bounds.
    pub(crate) fn try_value(&self, name: &str) -> Option<Value> {
        let key = table::find(Scope::Broker, name)?;
        let set = self.properties.get(name).and_then(|entry| key.parse(&entry.value).ok());
        set.or_else(|| key.default_value())
    }

    pub(crate) fn number(&self, key: &str) -> Option<i64> {
        match self.value(key) {
            Some(Value::Number(number)) => Some(number),
            _ => None,
        }
    }

    /// Returns a floating-point number.
    pub(crate) fn double(&self, key: &str) -> f64 {
        match self.value(key) {
            Some(Value::Double(number)) => number,
            _ => 0.0,
        }
    }

    /// Returns a number, with negative values as 0: Kafka accepts them for some keys and treats them so.
    pub(crate) fn count(&self, key: &str) -> u64 {
        self.number(key).map_or(0, |number| u64::try_from(number).unwrap_or(0))
    }

    /// Returns a count that fits in 32 bits, as every key of Kafka's type INT does.
    pub(crate) fn count_u32(&self, key: &str) -> u32 {
        u32::try_from(self.count(key)).unwrap_or(u32::MAX)
    }

    pub(crate) fn millis(&self, key: &str) -> Duration {
        Duration::from_millis(self.count(key))
    }

    pub(crate) fn flag(&self, key: &str) -> bool {
        matches!(self.value(key), Some(Value::Bool(true)))
    }

    /// Returns text that is set and not empty.
    pub(crate) fn text(&self, key: &str) -> Option<String> {
        match self.value(key) {
            Some(Value::Text(text)) if !text.is_empty() => Some(text),
            _ => None,
        }
    }

    pub(crate) fn list(&self, key: &str) -> Vec<String> {
        match self.value(key) {
            Some(Value::List(items)) => items,
            _ => Vec::new(),
        }
    }
}

/// Returns ` or remove the key (default 3)` if the key has a default.
fn or_remove(name: &str) -> String {
    let default = table::find(Scope::Broker, name).and_then(|key| match key.default {
        crate::key::Default::Text(text) if !text.is_empty() && key.kind != Kind::Password => Some(text),
        _ => None,
    });
    default.map_or_else(String::new, |text| format!(" or remove the key (default {text})"))
}

/// Returns the location of an entry, for warnings.
pub(crate) fn location_of(entry: &Entry) -> String {
    match &entry.location {
        EntryLocation::Line { .. } => entry.location.to_string(),
        EntryLocation::Override | EntryLocation::Environment(_) => {
            format!("{} {}", entry.location, entry.key)
        }
    }
}
