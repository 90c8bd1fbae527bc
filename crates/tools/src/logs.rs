//! `kastle logs`: shows the log lines that a running node has in memory. The web console reads them the same way.

use clap::Args;
use clap::builder::PossibleValuesParser;
use model::ErrorCode;
use private_rpc::diagnosis::{DiagnosisRequest, LOG_LEVELS, LogLine, LogPage, LogQuery, operation};
use record_formats::time;
use serde_json::{Value, json};

use crate::connection::{ConnectionArguments, run_with_client};
use crate::failure::{CommandResult, Failure, print_line, print_note};
use crate::legacy::check;
use crate::output;
use client::ClusterClient;
use client::nodes::ClusterNodes;

/// Far above any useful search, and below the longest string of a request.
const SEARCH_BYTES_MAX: usize = 1_000;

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

/// Validates the filters. Without any, all lines match.
pub fn query(level: Option<&str>, search: Option<&str>, limit: Option<u32>) -> CommandResult<LogQuery> {
    let invalid = |cause: String| Failure::usage(format!("cannot read the log: {cause}"));
    let levels =
        (0..).zip(LOG_LEVELS).filter(|(_, name)| level.is_none_or(|it| it.eq_ignore_ascii_case(name)));
    let level =
        levels.max().ok_or_else(|| invalid(format!("the level must be one of {}", LOG_LEVELS.join(", "))))?.0;
    let text = search.unwrap_or_default();
    if text.len() > SEARCH_BYTES_MAX {
        return Err(invalid(format!("the search is longer than {SEARCH_BYTES_MAX} bytes")));
    }
    let limit = limit.and_then(|limit| i32::try_from(limit).ok()).unwrap_or(i32::MAX);
    Ok(LogQuery { level, text: text.to_owned(), limit })
}

/// Returns the ID and the matching lines of `node`, or else of the first node that responds.
pub async fn read(
    cluster: &mut ClusterClient,
    node: Option<i32>,
    query: LogQuery,
) -> CommandResult<(i32, LogPage)> {
    let mut request =
        DiagnosisRequest { node_id: -1, log: Some(query), ..DiagnosisRequest::new(operation::RECENT_LOG) };
    let mut direct = None;
    if let Some(id) = node {
        let nodes = ClusterNodes::fetch(cluster).await?;
        match nodes.get(id) {
            // A fenced broker may be running, and its log says why it is fenced.
            Some(it) => {
                direct = Some(cluster.for_node((it.host.to_string(), u16::try_from(it.port).unwrap_or(0))))
            }
            None if nodes.are_controllers => return Err(nodes.unknown(id).into()),
            None => {}
        }
        request.node_id = id;
    }
    let response = direct.as_mut().unwrap_or(cluster).diagnose(&request).await?.response.unwrap_or_default();
    let action = node.map_or_else(|| "read the log".to_owned(), |id| format!("read the log of node {id}"));
    if response.error_code != ErrorCode::UnsupportedVersion.code() {
        check(&action, response.error_code, Some(&response.error_message))?;
    }
    let page = response.log.ok_or_else(|| {
        Failure::rejected(format!(
            "cannot {action}: Kafka and earlier releases do not serve it; read it on the node's machine"
        ))
    })?;
    Ok((node.unwrap_or(response.node_id), page))
}

/// Returns the JSON of the command and of the console's API.
pub fn to_json(node: i32, page: &LogPage) -> Value {
    let line = |it: &LogLine| json!({"time_ms": it.time, "level": level_name(it), "message": it.message, "count": it.count});
    json!({
        "node_id": node,
        "lines": page.lines.iter().map(line).collect::<Vec<_>>(),
        "total": page.total,
        "start_time_ms": Some(page.start_time).filter(|time| *time >= 0),
    })
}

fn level_name(line: &LogLine) -> &'static str {
    LOG_LEVELS.get(usize::from(line.level.unsigned_abs())).unwrap_or(&"unknown")
}
