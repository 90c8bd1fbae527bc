//! `kastle topics list`.

use clap::Args;
use client::ClusterClient;
use regex::Regex;
use serde_json::json;

use crate::connection::ConnectionArguments;
use crate::failure::{CommandResult, print_line};
use crate::output;
use crate::topics::filter::{TopicFilter, parse_pattern};

#[derive(Args)]
pub struct Arguments {
    #[command(flatten)]
    filter: TopicFilter,
    /// Kafka's spelling of --pattern.
    #[arg(long, hide = true, value_parser = parse_pattern, conflicts_with = "pattern")]
    topic: Option<Regex>,
    #[command(flatten)]
    pub target: ConnectionArguments,
}

pub async fn run(mut cluster: ClusterClient, arguments: &Arguments) -> CommandResult {
    let mut filter = arguments.filter.clone();
    filter.pattern = filter.pattern.or_else(|| arguments.topic.clone());
    let metadata = cluster.metadata(None, false).await?;
    let topics = filter.apply(&mut cluster, metadata).await?;
    let names: Vec<String> = topics.into_iter().map(|topic| topic.name).collect();
    if arguments.target.json {
        return output::json(&json!(names));
    }
    names.iter().try_for_each(print_line)
}
