//! A mirror's options. They are stored as text, so that a change can name some of them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::str::FromStr;

use record_schemas::metadata::MirrorSetting;
use regex::{Regex, RegexBuilder};

/// The names of the options.
pub mod option {
    /// A regular expression for the whole names of the topics to copy.
    pub const TOPICS: &str = "topics";
    /// The same for the topics among them to leave out.
    pub const EXCLUDED_TOPICS: &str = "topics.exclude";
    /// The same for the groups whose offsets are synced.
    pub const GROUPS: &str = "groups";
    /// The time in milliseconds from which an empty partition is copied, or empty for all records.
    pub const FROM: &str = "from.timestamp";
    /// The replication factor of new topics, or empty for the source's.
    pub const REPLICATION_FACTOR: &str = "replication.factor";
    /// The bytes per second that each broker fetches, or 0 for no limit.
    pub const RATE: &str = "rate.bytes";
    /// `true` if local retention applies instead of the source's log start offset.
    pub const OWN_RETENTION: &str = record_schemas::metadata::Mirror::OWN_RETENTION;
    /// The comma-separated topic configs that are copied only to a new topic.
    pub const LOCAL_CONFIGS: &str = "local.configs";
    /// `true` if ACLs are synced.
    pub const ACLS: &str = "acls";
    /// Lines of `SOURCE->LOCAL` that rename the principals of those ACLs.
    pub const PRINCIPALS: &str = "acls.principals";
}

/// The topic configs that decide which records a topic has and accepts. The others describe the cluster.
pub const SYNCED_CONFIGS: [&str; 14] = [
    "cleanup.policy",
    "compression.type",
    "delete.retention.ms",
    "max.compaction.lag.ms",
    "max.message.bytes",
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    "message.timestamp.type",
    "min.cleanable.dirty.ratio",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
    "segment.bytes",
    "segment.ms",
];
/// Enough for a list of some thousand names.
const REGEX_BYTES_MAX: usize = 8 << 20;
const NAME_BYTES_MAX: usize = 100;

/// An invalid name or option.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OptionError {
    #[error("a mirror's name must have 1 to {NAME_BYTES_MAX} letters, digits, dots, hyphens and underscores")]
    Name,
    #[error("the mirror option '{0}' is unknown")]
    Unknown(String),
    #[error("the value '{value}' of the mirror option '{name}' is invalid: {reason}")]
    Invalid { name: String, value: String, reason: String },
}

/// The parsed options.
#[derive(Clone, Debug, Default)]
pub struct MirrorOptions {
    topics: Option<Regex>,
    excluded_topics: Option<Regex>,
    groups: Option<Regex>,
    pub from_timestamp: Option<i64>,
    pub replication_factor: Option<i16>,
    pub rate_bytes: Option<u64>,
    pub has_own_retention: bool,
    local_configs: BTreeSet<String>,
    pub syncs_acls: bool,
    pub principals: BTreeMap<String, String>,
}

pub fn validate_name(name: &str) -> Result<(), OptionError> {
    let is_valid = name.bytes().all(|it| it.is_ascii_alphanumeric() || b".-_".contains(&it));
    if is_valid && (1..=NAME_BYTES_MAX).contains(&name.len()) { Ok(()) } else { Err(OptionError::Name) }
}

impl MirrorOptions {
    pub fn parse(settings: &[MirrorSetting]) -> Result<Self, OptionError> {
        let mut options = Self::default();
        for MirrorSetting { name, value } in settings {
            let invalid = |reason| OptionError::Invalid { name: name.clone(), value: value.clone(), reason };
            if !options.set(name, value).map_err(invalid)? {
                return Err(OptionError::Unknown(name.clone()));
            }
        }
        Ok(options)
    }

    /// Whether a topic of the source is copied. Kafka's and the vendors' own topics start with two underscores.
    pub fn selects_topic(&self, name: &str) -> bool {
        !name.starts_with("__")
            && self.topics.as_ref().is_none_or(|it| it.is_match(name))
            && !self.excluded_topics.as_ref().is_some_and(|it| it.is_match(name))
    }

    pub fn selects_group(&self, id: &str) -> bool {
        self.groups.as_ref().is_none_or(|it| it.is_match(id))
    }

    /// Whether a topic config follows the source's, so that it cannot be changed here.
    pub fn syncs_config(&self, key: &str) -> bool {
        let is_own =
            self.local_configs.contains(key) || (self.has_own_retention && key.starts_with("retention."));
        SYNCED_CONFIGS.contains(&key) && !is_own
    }

    /// Returns whether the option exists.
    fn set(&mut self, name: &str, value: &str) -> Result<bool, String> {
        let boolean = || value.parse().map_err(|_| "it must be true or false".to_owned());
        match name {
            option::TOPICS => self.topics = Some(whole_match(value)?),
            option::EXCLUDED_TOPICS => self.excluded_topics = Some(whole_match(value)?),
            option::GROUPS => self.groups = Some(whole_match(value)?),
            option::FROM => self.from_timestamp = optional_number(value, 0)?,
            option::REPLICATION_FACTOR => self.replication_factor = optional_number(value, 1)?,
            option::RATE => {
                self.rate_bytes =
                    Some(value.parse().map_err(|_| "it must be a number")?).filter(|it| *it > 0);
            }
            option::OWN_RETENTION => self.has_own_retention = boolean()?,
            option::LOCAL_CONFIGS => {
                self.local_configs =
                    value.split(',').filter(|it| !it.is_empty()).map(str::to_owned).collect();
                if self.local_configs.contains("delete.retention.ms") {
                    return Err(
                        "the mirror needs the source's delete.retention.ms to notice missed tombstones"
                            .to_owned(),
                    );
                }
                if let Some(key) = self.local_configs.iter().find(|it| !SYNCED_CONFIGS.contains(&it.as_str()))
                {
                    return Err(format!(
                        "{key} is not synced; the synced configs are {}",
                        SYNCED_CONFIGS.join(", ")
                    ));
                }
            }
            option::ACLS => self.syncs_acls = boolean()?,
            option::PRINCIPALS => {
                let pair = |line: &str| {
                    let pair =
                        line.split_once("->").filter(|(from, to)| from.contains(':') && to.contains(':'));
                    pair.map(|(from, to)| (from.trim().to_owned(), to.trim().to_owned()))
                };
                let pairs = value.lines().map(pair).collect::<Option<_>>();
                self.principals = pairs.ok_or("it must have the form User:SOURCE->User:LOCAL")?;
            }
            _ => return Ok(false),
        }
        Ok(true)
    }
}

fn optional_number<T: FromStr + PartialOrd + Display>(text: &str, min: T) -> Result<Option<T>, String> {
    match text.parse() {
        Ok(number) if number >= min => Ok(Some(number)),
        _ if text.is_empty() => Ok(None),
        _ => Err(format!("it must be a number of at least {min}")),
    }
}

fn whole_match(pattern: &str) -> Result<Regex, String> {
    let build = |text: &str| RegexBuilder::new(text).size_limit(REGEX_BYTES_MAX).build();
    // On its own first, so that it cannot close the group around it.
    let regex = build(pattern).and_then(|_| build(&format!("^(?:{pattern})$")));
    regex.map_err(|error| {
        let cause = error.to_string().lines().last().unwrap_or_default().replace("error: ", "");
        format!("{cause}; it is a regular expression, in which .* matches any text")
    })
}

#[cfg(test)]
pub(crate) mod tests {
    use super::{MirrorOptions, MirrorSetting, OptionError, validate_name};

    pub(crate) fn parse(pairs: &[(&str, &str)]) -> Result<MirrorOptions, OptionError> {
        let setting =
            |(name, value): &(&str, &str)| MirrorSetting { name: (*name).into(), value: (*value).into() };
        MirrorOptions::parse(&Vec::from_iter(pairs.iter().map(setting)))
    }

    #[test]
    fn patterns_match_whole_names_and_never_internal_topics() {
        let options = parse(&[("topics", "orders.*|_.*"), ("topics.exclude", ".*-tmp"), ("groups", "")])
            .expect("valid");
        let names = ["orders", "orders-eu", "my-orders", "orders-tmp", "_schemas", "__consumer_offsets"];
        assert_eq!(names.map(|it| options.selects_topic(it)), [true, true, false, false, true, false]);
        assert!(!options.selects_group("billing") && MirrorOptions::default().selects_group("billing"));
    }

    #[test]
    fn own_retention_and_local_configs_are_not_synced() {
        let options = parse(&[("own.retention", "true"), ("local.configs", "segment.ms")]).expect("valid");
        let keys =
            ["cleanup.policy", "delete.retention.ms", "retention.ms", "segment.ms", "min.insync.replicas"];
        assert_eq!(keys.map(|it| options.syncs_config(it)), [true, true, false, false, false]);
    }

    #[test]
    fn invalid_options_are_explained() {
        let cases = [
            ("topics", "*", "in which .* matches any text"),
            ("topics", "a)|(b", "unopened group"),
            ("replication.factor", "0", "at least 1"),
            ("from.timestamp", "-1", "at least 0"),
            ("local.configs", "flush.ms", "flush.ms is not synced"),
            ("local.configs", "delete.retention.ms", "missed tombstones"),
            ("acls.principals", "alice->bob", "User:SOURCE->User:LOCAL"),
            ("topic", "a", "is unknown"),
        ];
        for (name, value, expected) in cases {
            let error = parse(&[(name, value)]).expect_err(value).to_string();
            assert!(error.contains(expected), "{error}");
        }
        assert_eq!(["dr-1.a_b", "", "a b"].map(|it| validate_name(it).is_ok()), [true, false, false]);
    }
}
