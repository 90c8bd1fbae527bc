//! The options that select trash entries.
//!
//! An empty name or a zero ID would select everything, so both are rejected. An unset shell variable yields one.

use clap::Args;
use clap::builder::PossibleValuesParser;
use model::{TopicId, TrashCause};
use private_rpc::diagnosis::TrashQuery;

use crate::units;

#[derive(Args)]
pub struct EntryFilter {
    /// Select only the topic with this ID, if several had the name.
    #[arg(long, value_name = "ID", value_parser = parse_topic_id, allow_hyphen_values = true)]
    topic_id: Option<TopicId>,
    /// Select only the entries with this cause.
    #[arg(long, value_parser = PossibleValuesParser::new(TrashCause::ALL.map(TrashCause::name)))]
    cause: Option<String>,
    /// Select only this entry. `kastle trash list --entries` shows the IDs.
    #[arg(long, value_name = "ID", value_parser = parse_name)]
    entry: Option<String>,
    /// Select only the entries from this time (2026-01-31T08:30, in UTC without a zone) or this long ago (2h).
    #[arg(long, value_name = "TIME", value_parser = units::parse_time)]
    since: Option<i64>,
}

impl EntryFilter {
    pub fn query(&self, topic: &str) -> TrashQuery {
        TrashQuery {
            topic: topic.to_owned(),
            topic_id: self.topic_id.unwrap_or_default(),
            entry_id: self.entry.clone().unwrap_or_default(),
            cause: self.cause.clone().unwrap_or_default(),
            since: self.since.unwrap_or(0),
            ..TrashQuery::default()
        }
    }
}

pub fn parse_name(text: &str) -> Result<String, &'static str> {
    if text.is_empty() { Err("it is empty") } else { Ok(text.to_owned()) }
}

pub fn parse_topic_id(text: &str) -> Result<TopicId, &'static str> {
    let id = text.parse::<TopicId>().ok().filter(|id| !id.is_zero());
    id.ok_or("expected a topic ID as in `kastle trash list`")
}
