//! `kastle logs`: shows the log lines that a running node has in memory.

use clap::Args;
use clap::builder::PossibleValuesParser;
use client::logs::{level_name, query, read};
use private_rpc::diagnosis::{LOG_LEVELS, LogLine, LogPage};
use record_formats::time;
use serde_json::{Value, json};

use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, print_line, print_note};
use crate::output;

#[derive(Args)]
pub struct Arguments {
    /// Broker or controller whose log to show. Defaults to the node at the bootstrap address.
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(i32).range(0..))]
    node: Option<i32>,
    /// Show only lines of this level or a more severe one.
    #[arg(long, ignore_case = true, value_parser = PossibleValuesParser::new(LOG_LEVELS))]
    level: Option<String>,
    /// Show only lines that contain TEXT, in any case.
    #[arg(long, value_name = "TEXT")]
    search: Option<String>,
    /// Show only the last COUNT lines.
    #[arg(long, value_name = "COUNT")]
    limit: Option<u32>,
    #[command(flatten)]
    target: ConnectionArguments,
}

pub fn run(arguments: &Arguments) -> CommandResult {
    let query = query(arguments.level.as_deref(), arguments.search.as_deref(), arguments.limit)?;
    run_with_client(&arguments.target, async |mut cluster| {
        let (node, page) = read(&mut cluster, arguments.node, query).await?;
        if arguments.target.json {
            return output::json(&to_json(node, &page));
        }
        if page.total == 0 {
            print_note(format_args!("no recent line of node {node} matches"));
        }
        page.lines.iter().try_for_each(|line| {
            let (time, level) = (time::text(line.time), level_name(line).to_uppercase());
            let repeats = if line.count > 1 { format!(" repeated={}", line.count) } else { String::new() };
            print_line(format_args!("{time} {level:>5} {}{repeats}", line.message))
        })
    })
}

fn to_json(node: i32, page: &LogPage) -> Value {
    let line = |it: &LogLine| json!({"time_ms": it.time, "level": level_name(it), "message": it.message, "count": it.count});
    json!({
        "node_id": node,
        "lines": page.lines.iter().map(line).collect::<Vec<_>>(),
        "total": page.total,
        "start_time_ms": Some(page.start_time).filter(|time| *time >= 0),
    })
}
