//! Parses the changes of `kastle configs set`.
//!
//! Errors never quote a value, which may be a password.

use client::configs::{Edit, EntityType, SET, find_key};
use config::Kind;

use crate::failure::{CommandResult, Failure};
use crate::units;

/// Normalizes the value: units become numbers, a list loses Kafka's brackets, and a log level is capitalized.
pub fn normalized(kind: EntityType, operation: i8, key: &str, value: &str) -> CommandResult<Edit> {
    let key = key.trim();
    let is_list = find_key(kind, key).is_some_and(|it| it.kind == Kind::List);
    let value = match kind {
        _ if key.is_empty() => {
            return Err(Failure::usage("invalid config: its key is empty; write KEY=VALUE"));
        }
        EntityType::BrokerLogger => value.trim().to_ascii_uppercase(),
        _ if is_list => without_brackets(value).to_owned(),
        _ => units::config_value(key, value)?,
    };
    Ok(Edit { key: key.to_owned(), operation, value })
}

/// Parses `KEY=VALUE`.
pub fn parse(kind: EntityType, operation: i8, text: &str) -> CommandResult<Edit> {
    let Some((key, value)) = text.split_once('=') else {
        let subject = find_key(kind, text.trim()).map_or("an argument", |key| key.name);
        return Err(Failure::usage(format!("invalid config: {subject} has no value; write KEY=VALUE")));
    };
    let mut later_keys = value.split(',').skip(1).filter_map(|piece| piece.split_once('='));
    if let Some(other) = later_keys.find_map(|(key, _)| find_key(kind, key.trim())) {
        return Err(Failure::usage(format!(
            "invalid config: the value of {key} contains {}=; separate configs with spaces, not commas",
            other.name
        )));
    }
    normalized(kind, operation, key, value)
}

/// Parses Kafka's `a=1,b=[x,y]`. The brackets are optional.
pub fn parse_list(kind: EntityType, text: &str) -> CommandResult<Vec<Edit>> {
    let mut entries: Vec<String> = Vec::new();
    for piece in text.split(',') {
        let is_open = |entry: &str| entry.matches('[').count() > entry.matches(']').count();
        match entries.last_mut() {
            Some(last) if is_open(last) || !piece.contains('=') => *last += &format!(",{piece}"),
            _ => entries.push(piece.to_owned()),
        }
    }
    let parse_entry = |entry: &String| match entry.split_once('=') {
        Some((key, value)) => normalized(kind, SET, key, without_brackets(value.trim())),
        None => parse(kind, SET, entry),
    };
    entries.iter().map(parse_entry).collect()
}

fn without_brackets(value: &str) -> &str {
    value.strip_prefix('[').and_then(|it| it.strip_suffix(']')).unwrap_or(value)
}

#[cfg(test)]
mod tests {
    use client::configs::EntityType::{ClientMetrics, Topic};
    use client::configs::SET;

    use super::{parse, parse_list};

    #[test]
    fn kafkas_list_of_configs_is_split_outside_of_brackets() {
        let check = |kind, text, expected: &[&str]| {
            let edits = parse_list(kind, text).expect("valid");
            assert_eq!(
                edits.iter().map(|it| format!("{} {}", it.key, it.value)).collect::<Vec<_>>(),
                expected
            );
        };
        let expected = ["cleanup.policy compact,delete", "retention.ms 1000"];
        check(Topic, "cleanup.policy=[compact,delete], retention.ms=1s", &expected);
        check(Topic, "cleanup.policy=compact,delete,retention.ms=1000", &expected);
        check(ClientMetrics, "match=[a=[0-9]+,b=2],metrics=*", &["match a=[0-9]+,b=2", "metrics *"]);
    }

    #[test]
    fn mistakes_are_rejected_without_quoting_a_value() {
        let error = |text| parse(Topic, SET, text).expect_err("invalid").to_string();
        assert!(error("retention.ms").contains("retention.ms has no value"));
        assert!(!error("hunter2").contains("hunter2"));
        assert!(error("cleanup.policy=compact,retention.ms=5").contains("separate configs with spaces"));
    }
}
