//! Sends requests for many groups to their coordinators, and rediscovers a coordinator when it moves.

use std::collections::{BTreeMap, BTreeSet};

use model::ErrorCode;
use tokio::time::Instant;
use wire::messages::{GroupId, RequestKind, ResponseKind, StrBytes, text};

use crate::coordinator::Coordinator;
use crate::{ClusterClient, Destination, Error, RETRY_BACKOFF, RETRY_TIMEOUT, Resource, Result};

/// The number of groups in one request. It bounds the size of a response and the work for a coordinator.
const GROUPS_PER_REQUEST: usize = 500;

/// The error that a response has for one group.
pub struct GroupError {
    group: String,
    code: ErrorCode,
    message: Option<String>,
}

/// Builds the request for a batch of groups.
pub type BuildRequest<'a> = &'a (dyn Fn(Vec<GroupId>) -> RequestKind + Sync);
/// Stores the results in the response of the given coordinator, and returns the errors.
pub type ReadResponse<'a> = &'a mut (dyn FnMut(i32, ResponseKind) -> Result<Vec<GroupError>> + Send);

impl GroupError {
    pub fn new(group: &str, code: i16, message: Option<&StrBytes>) -> Self {
        let message = message.map(StrBytes::to_string);
        Self { group: group.to_owned(), code: ErrorCode::from_code(code), message }
    }
}

/// Sends each coordinator one request per batch of its groups, and retries the groups whose coordinator is
/// unavailable or loading. Returns the groups that failed. `verb` and a group's id complete "cannot ...".
pub async fn send_all(
    cluster: &mut ClusterClient,
    groups: &[String],
    verb: &str,
    build: BuildRequest<'_>,
    read: ReadResponse<'_>,
) -> Result<BTreeMap<String, Error>> {
    let mut remaining: BTreeSet<String> = groups.iter().cloned().collect();
    let mut failures = BTreeMap::new();
    let deadline = Instant::now() + RETRY_TIMEOUT;
    while !remaining.is_empty() {
        let mut errors = Vec::new();
        let by_node = find_all(cluster, std::mem::take(&mut remaining), &mut errors).await?;
        for (node, groups) in by_node {
            let mut is_reachable = true;
            for batch in groups.chunks(GROUPS_PER_REQUEST) {
                if is_reachable {
                    let request = build(batch.iter().map(|group| GroupId(text(group))).collect());
                    match cluster.send(Destination::Node(node), request).await {
                        Ok(response) => errors.extend(read(node, response)?),
                        Err(failure) if failure.is_unreachable() => is_reachable = false,
                        Err(failure) => return Err(failure),
                    }
                }
                if !is_reachable {
                    let (code, cause) = (ErrorCode::NetworkException.code(), unreachable_coordinator(node));
                    errors.extend(batch.iter().map(|group| GroupError::new(group, code, Some(&cause))));
                }
            }
        }
        for GroupError { group, code, message } in errors {
            if code.is_retriable() && Instant::now() < deadline {
                remaining.insert(group);
            } else {
                let failure = Resource::group(&group).error(verb, code, message.as_deref());
                failures.insert(group, failure);
            }
        }
        if !remaining.is_empty() {
            tokio::time::sleep(RETRY_BACKOFF).await;
        }
    }
    Ok(failures)
}

fn unreachable_coordinator(node: i32) -> StrBytes {
    text(&format!("its coordinator, broker {node}, is unreachable"))
}

/// Returns the groups by coordinator. Adds the groups whose coordinator is not known to `errors`.
async fn find_all(
    cluster: &mut ClusterClient,
    groups: BTreeSet<String>,
    errors: &mut Vec<GroupError>,
) -> Result<BTreeMap<i32, Vec<String>>> {
    let groups: Vec<String> = groups.into_iter().collect();
    let mut by_node: BTreeMap<i32, Vec<String>> = BTreeMap::new();
    // Updates the addresses of the coordinators.
    cluster.metadata(Some(&[]), false).await?;
    for batch in groups.chunks(GROUPS_PER_REQUEST) {
        for found in Coordinator::Group.find_all(cluster, batch).await? {
            match found.error_code {
                0 => by_node.entry(found.node_id.0).or_default().push(found.key.to_string()),
                code => errors.push(GroupError::new(&found.key, code, found.error_message.as_ref())),
            }
        }
    }
    Ok(by_node)
}
