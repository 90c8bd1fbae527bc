//! Reads the log lines that a running node has in memory.

use private_rpc::diagnosis::{LOG_LEVELS, LogLine, LogPage, LogQuery};
use private_rpc::operations::ReadRecentLog;

use crate::cluster_client::ClusterClient;
use crate::error::{Error, Resource, Result};
use crate::nodes::{ClusterNodes, address_of};

/// Far above any useful search, and below the longest string of a request.
const SEARCH_BYTES_MAX: usize = 1_000;

/// Validates the filters. Without any, all lines match.
pub fn query(level: Option<&str>, search: Option<&str>, limit: Option<u32>) -> Result<LogQuery> {
    let invalid = |cause: String| Error::Invalid(format!("cannot read the log: {cause}"));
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
pub async fn read(cluster: &mut ClusterClient, node: Option<i32>, query: LogQuery) -> Result<(i32, LogPage)> {
    let request = ReadRecentLog { node_id: node.unwrap_or(-1), query };
    let mut direct = None;
    if let Some(id) = node {
        let nodes = ClusterNodes::fetch(cluster).await?;
        match nodes.get(id) {
            // A fenced broker may be running, and its log says why it is fenced.
            Some(it) => direct = Some(cluster.for_node(address_of(it))),
            None if nodes.are_controllers => return Err(nodes.unknown(id)),
            None => {}
        }
    }
    let (resource, action) = match node {
        Some(id) => (Resource::Node(id), "read the log of node"),
        None => (Resource::Cluster, "read the log"),
    };
    let reply = direct.as_mut().unwrap_or(cluster).invoke(request).await?;
    let page = resource.if_supported(action, reply.result)?.ok_or_else(|| {
        let id = node.map(|id| format!(" {id}")).unwrap_or_default();
        Error::Rejected(format!(
            "cannot {action}{id}: Kafka and earlier releases do not serve it; read it on the node's machine"
        ))
    })?;
    let id = node.or(reply.responder.map(|it| it.node_id)).ok_or_else(Error::unexpected_response)?;
    Ok((id, page))
}

/// Returns the name of a line's level.
pub fn level_name(line: &LogLine) -> &'static str {
    LOG_LEVELS.get(usize::from(line.level.unsigned_abs())).unwrap_or(&"unknown")
}
