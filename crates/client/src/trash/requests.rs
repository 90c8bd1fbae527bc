//! Sends the operations of the trash. Any broker handles them for the whole cluster.
//!
//! The error code is UNSUPPORTED_VERSION if the cluster has no trash. The message of a rejection includes its advice.

use std::time::Duration;

use model::ErrorCode;
use private_rpc::diagnosis::{RestorePlan, TrashListing, TrashQuery};
use private_rpc::operations::{
    ListTrash, OperationError, PrivateOperation, PurgeTrash, RestoreRecords, RestoreTopic,
};
use tokio::time::Instant;

use crate::cluster_client::ClusterClient;
use crate::error::{Resource, Result};
use crate::retry::RETRY_BACKOFF;

/// Above the 86 s that a broker may need for the other brokers and the controller.
const TIMEOUT: Duration = Duration::from_secs(90);
/// Above the 2 s that a broker waits for the controller.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// Above any name, ID or cause, and below the longest string of a request.
const TEXT_BYTES_MAX: usize = 1_000;
const NO_TRASH: &str = "Kafka and earlier releases of Kastle have no trash.";

/// Lists the selected entries of all brokers, and the deleted topics that can be restored.
pub async fn list(cluster: &mut ClusterClient, query: TrashQuery) -> Result<TrashListing> {
    send(cluster, |query| ListTrash { query }, query, (Resource::Cluster, "list the trash")).await
}

/// Restores a deleted topic, or only plans that in a dry run.
pub async fn restore_topic(cluster: &mut ClusterClient, query: TrashQuery) -> Result<RestorePlan> {
    let topic = Resource::topic(&query.topic);
    send(cluster, |query| RestoreTopic { query }, query, (topic, "restore")).await
}

/// Restores the records of the selected entries, or only plans that in a dry run.
pub async fn restore_records(cluster: &mut ClusterClient, query: TrashQuery) -> Result<RestorePlan> {
    let topic = Resource::topic(&query.topic);
    send(cluster, |query| RestoreRecords { query }, query, (topic, "restore records of")).await
}

/// Erases the selected entries unless it is a dry run, and returns them. An empty query selects the whole trash.
pub async fn purge(cluster: &mut ClusterClient, query: TrashQuery) -> Result<TrashListing> {
    send(cluster, |query| PurgeTrash { query }, query, (Resource::Cluster, "purge the trash")).await
}

/// Whether the cluster is known to reject restores at present, because of ZooKeeper mode or its controller's release.
pub async fn is_restore_deferred(cluster: &mut ClusterClient) -> bool {
    // Version 0.4 ignores the dry run, and lists this topic, which cannot exist.
    let query = TrashQuery { topic: ".".to_owned(), is_dry_run: true, ..TrashQuery::default() };
    let reply = cluster.invoke_once(ListTrash { query }, PROBE_TIMEOUT).await;
    reply.is_ok_and(|it| it.result.is_ok_and(|listing| listing.is_restore_deferred))
}

pub(super) async fn send<O: PrivateOperation>(
    cluster: &mut ClusterClient,
    request: fn(TrashQuery) -> O,
    query: TrashQuery,
    (resource, action): (Resource, &str),
) -> Result<O::Response> {
    let error = |code, message: &str| resource.clone().error(action, code, Some(message));
    if [&query.topic, &query.target, &query.entry_id, &query.cause].iter().any(|it| it.len() > TEXT_BYTES_MAX)
    {
        return Err(error(
            ErrorCode::InvalidRequest,
            &format!("A name or ID is longer than {TEXT_BYTES_MAX} bytes."),
        ));
    }
    let mut last_progress = (String::new(), Instant::now());
    let result = loop {
        match cluster.invoke_once(request(query.clone()), TIMEOUT).await?.result {
            // The brokers need more than one request to verify large entries. The message has the remaining bytes.
            Err(OperationError::Failed(ErrorCode::OperationNotAttempted, message))
                if message != last_progress.0 || last_progress.1.elapsed() < TIMEOUT =>
            {
                if message != last_progress.0 {
                    last_progress = (message, Instant::now());
                }
                tokio::time::sleep(RETRY_BACKOFF).await;
            }
            result => break result,
        }
    };
    result.map_err(|failure| match failure {
        OperationError::Unsupported => error(ErrorCode::UnsupportedVersion, NO_TRASH),
        // Only its text distinguishes a released node's unknown operation from the other causes, so all get the note.
        OperationError::Failed(code @ ErrorCode::UnsupportedVersion, message) => {
            error(code, &format!("{}. {NO_TRASH}", message.trim_end_matches('.')))
        }
        failure => error(failure.code(), &failure.to_string()),
    })
}
