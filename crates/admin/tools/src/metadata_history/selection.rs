//! The arguments that select a part of the metadata log: its source, a range, and resources.

use std::path::PathBuf;

use clap::Args;
use clap::builder::PossibleValuesParser;
use diagnosis::history::{Event, ResourceFilter, ResourceKind};
use diagnosis::replay::LogExtent;
use record_formats::time;

use crate::failure::{CommandResult, Failure};
use crate::units;

/// The value of `--type` for the configs of all resources.
const CONFIG: &str = "config";

#[derive(Args)]
pub struct Selection {
    /// Start at this time (2026-01-31T08:30, in UTC without a zone) or this long ago (2h).
    #[arg(long, visible_alias = "from", value_name = "TIME", value_parser = units::parse_time)]
    since: Option<i64>,
    /// End at this time or this long ago.
    #[arg(long, visible_alias = "to", value_name = "TIME", value_parser = units::parse_time)]
    until: Option<i64>,
    /// Start with the record at this offset of the metadata log.
    #[arg(long, value_name = "OFFSET")]
    from_offset: Option<i64>,
    /// End with the record at this offset.
    #[arg(long, value_name = "OFFSET")]
    to_offset: Option<i64>,
    /// Select this topic, with its partitions and configs. May be repeated.
    #[arg(long, value_name = "NAME")]
    topic: Vec<String>,
    /// Select only this partition of the topics.
    #[arg(long, value_name = "INDEX", requires = "topic")]
    partition: Option<i32>,
    /// Select this broker or controller, with its configs. May be repeated.
    #[arg(long, alias = "node", value_name = "ID")]
    broker: Vec<i32>,
    /// Select this group's configs. May be repeated.
    #[arg(long, value_name = "NAME")]
    group: Vec<String>,
    /// Select this user's SCRAM credentials. May be repeated.
    #[arg(long, value_name = "NAME")]
    user: Vec<String>,
    /// Select these comma-separated resource types.
    #[arg(long = "type", value_name = "TYPE", value_delimiter = ',', value_parser = type_names())]
    types: Vec<String>,
    /// Read the metadata log in this directory instead of a running cluster's.
    #[arg(long, value_name = "DIR")]
    pub(super) log_dir: Option<PathBuf>,
}

impl Selection {
    pub(super) fn validate(&self) -> CommandResult {
        if let Some((since, until)) = self.since.zip(self.until).filter(|(since, until)| since > until) {
            let (since, until) = (time::text(since), time::text(until));
            return Err(Failure::usage(format!(
                "invalid range: --since {since} is after --until {until}; swap them"
            )));
        }
        match self.from_offset.zip(self.to_offset).filter(|(from, to)| from > to) {
            Some((from, to)) => Err(Failure::usage(format!(
                "invalid range: --from-offset {from} is after --to-offset {to}; swap them"
            ))),
            None => Ok(()),
        }
    }

    pub(super) fn filter(&self) -> ResourceFilter {
        let brokers: Vec<String> = self.broker.iter().map(i32::to_string).collect();
        let named = [
            (ResourceKind::Topic, &self.topic),
            (ResourceKind::Broker, &brokers),
            (ResourceKind::Group, &self.group),
            (ResourceKind::User, &self.user),
        ];
        let has_type = |name: &str| self.types.iter().any(|selected| selected == name);
        ResourceFilter {
            names: named
                .iter()
                .flat_map(|(kind, names)| names.iter().map(|name| (*kind, name.clone())))
                .collect(),
            partition: self.partition,
            kinds: ResourceKind::ALL
                .into_iter()
                .filter(|(_, name)| has_type(name))
                .map(|(kind, _)| kind)
                .collect(),
            has_configs: has_type(CONFIG),
        }
    }

    pub(super) fn has_started(&self, event: &Event) -> bool {
        self.since.is_none_or(|since| event.time >= since)
            && self.from_offset.is_none_or(|from| event.offset >= from)
    }

    pub(super) fn has_ended(&self, event: &Event) -> bool {
        self.until.is_some_and(|until| event.time > until)
            || self.to_offset.is_some_and(|to| event.offset > to)
    }

    /// Whether the range reaches into the part of the log that is no longer retained.
    pub(super) fn starts_before(&self, log: &LogExtent) -> bool {
        let is_time_retained = self.since.zip(log.start_time).is_some_and(|(since, start)| since > start);
        let is_offset_retained = self.from_offset.unwrap_or(0) >= log.start_offset;
        !is_time_retained && !is_offset_retained
    }
}

fn type_names() -> PossibleValuesParser {
    PossibleValuesParser::new(ResourceKind::ALL.into_iter().map(|(_, name)| name).chain([CONFIG]))
}
