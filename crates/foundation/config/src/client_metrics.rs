//! `client-metrics` resources: subscriptions that select which clients push which metrics, and how often
//! (KIP-714).
//!
//! A subscription matches client attributes with regular expressions, each of which must match the whole
//! value. Kafka uses Java's engine. Kastle's runs in linear time, so it rejects look-ahead and look-behind.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use config_types::Overrides;
use regex::{Regex, RegexBuilder};

use crate::key::{Scope, Value};
use crate::table;

/// The maximum size of a compiled expression. Patterns for names are small.
const COMPILED_BYTES_MAX: usize = 1 << 18;

/// A client attribute that a subscription can match.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ClientAttribute {
    /// `client.id`.
    Id,
    /// The client instance id, which the broker assigns.
    Instance,
    /// The name of the client library.
    SoftwareName,
    /// The version of the client library.
    SoftwareVersion,
    /// The client's IP address.
    Address,
    /// The client's source port.
    Port,
}

impl ClientAttribute {
    /// All attributes.
    pub const ALL: [Self; 6] =
        [Self::Id, Self::Instance, Self::SoftwareName, Self::SoftwareVersion, Self::Address, Self::Port];

    /// Returns the name used in `match` and as a metric label.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Id => "client_id",
            Self::Instance => "client_instance_id",
            Self::SoftwareName => "client_software_name",
            Self::SoftwareVersion => "client_software_version",
            Self::Address => "client_source_address",
            Self::Port => "client_source_port",
        }
    }
}

/// One subscription.
#[derive(Clone, Debug)]
pub struct ClientMetricsConfig {
    /// `metrics`: prefixes of metric names; `*` selects all metrics.
    pub metrics: BTreeSet<String>,
    /// `interval.ms`.
    pub interval: Duration,
    /// `match`: the patterns that a client's attributes must match.
    pub patterns: BTreeMap<ClientAttribute, Regex>,
}

impl ClientMetricsConfig {
    /// Parses the configs of a resource. The error is the invalid value.
    pub fn read(set: &Overrides) -> Result<Self, String> {
        let value = |name: &str| {
            let key = table::find(Scope::Client, name).expect("the key is in keys.txt");
            let read = set.get(name).map(|text| key.parse(text).map_err(|_| text.clone()));
            read.unwrap_or_else(|| Ok(key.default_value().expect("every client metrics key has a default")))
        };
        let list = |name: &str| -> Result<_, String> {
            match value(name)? {
                Value::List(items) => Ok(items),
                other => unreachable!("{name} is a list: {other}"),
            }
        };
        let interval = match value("interval.ms")? {
            Value::Number(millis) => u64::try_from(millis).map_err(|_| millis.to_string())?,
            other => unreachable!("an interval is a number: {other}"),
        };
        Ok(Self {
            metrics: list("metrics")?.into_iter().collect(),
            interval: Duration::from_millis(interval),
            patterns: list("match")?.iter().map(|pattern| read_pattern(pattern)).collect::<Result<_, _>>()?,
        })
    }
}

/// Parses `ATTRIBUTE=REGEX`. The error is the input text.
pub(crate) fn read_pattern(text: &str) -> Result<(ClientAttribute, Regex), String> {
    let pattern = || {
        let (attribute, expression) = text.split_once('=')?;
        let attribute = ClientAttribute::ALL.into_iter().find(|known| known.name() == attribute.trim())?;
        let is_single = !expression.is_empty() && !expression.contains('=');
        Some((attribute, compile_anchored(expression.trim()).filter(|_| is_single)?))
    };
    pattern().ok_or_else(|| text.to_owned())
}

/// Compiles an expression that must match the entire text.
fn compile_anchored(expression: &str) -> Option<Regex> {
    let build = |text: &str| {
        let mut builder = RegexBuilder::new(text);
        builder.size_limit(COMPILED_BYTES_MAX).dfa_size_limit(COMPILED_BYTES_MAX).build().ok()
    };
    // Compile it alone first: the enclosing group would make an unbalanced `a)(b` valid.
    build(expression)?;
    build(&format!("\\A(?:{expression})\\z"))
}

#[cfg(test)]
mod tests {
    use config_types::Overrides;

    use super::ClientMetricsConfig;

    /// Checks the result of parsing `NAME=VALUE` pairs separated by `;`.
    fn check(set: &str, outcome: &str) {
        let pairs = set.split(';').filter_map(|pair| pair.split_once('='));
        let set: Overrides = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        let actual = match ClientMetricsConfig::read(&set) {
            Err(invalid) => format!("wrong: {invalid}"),
            Ok(config) => {
                let patterns =
                    config.patterns.iter().map(|(attribute, it)| format!(" {}={it}", attribute.name()));
                format!("{:?} {:?}{}", config.metrics, config.interval, patterns.collect::<String>())
            }
        };
        assert_eq!(actual, outcome);
    }

    #[test]
    fn a_subscription_has_metrics_an_interval_and_patterns() {
        check("", "{} 300s");
        check("metrics=b,a;interval.ms=100", r#"{"a", "b"} 100ms"#);
        check(
            "match= client_id = a.* ,client_source_port=1",
            r"{} 300s client_id=\A(?:a.*)\z client_source_port=\A(?:1)\z",
        );
        // As in Kafka, the last pattern for an attribute wins.
        check("match=client_id=a,client_id=b", r"{} 300s client_id=\A(?:b)\z");
    }

    #[test]
    fn an_invalid_value_is_returned_as_the_error() {
        for invalid in [
            "client_id",
            "client_id=",
            "id=a",
            "client_id=a=b",
            "client_id=[",
            "client_id=a)(b",
            "client_id=(?=a)",
        ] {
            check(&format!("match={invalid}"), &format!("wrong: {invalid}"));
        }
        let large = "client_id=((a{100}){100}){100}";
        check(&format!("match={large}"), &format!("wrong: {large}"));
        check("interval.ms=soon", "wrong: soon");
    }
}
