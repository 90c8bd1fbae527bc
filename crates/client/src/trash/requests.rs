//! Sends the operations of the trash. Any broker handles them for the whole cluster.
//!
//! The error code is UNSUPPORTED_VERSION if the cluster has no trash. The message of a rejection includes its advice.

use std::time::Duration;

use model::ErrorCode;
use private_rpc::diagnosis::{
    DiagnosisRequest, DiagnosisResponse, RestorePlan, TrashListing, TrashQuery, operation,
};

use crate::cluster_client::ClusterClient;
use crate::error::{Resource, Result};

/// Above the 60 s that a broker may need for the other brokers and the controller.
const TIMEOUT: Duration = Duration::from_secs(70);
/// Above any name, ID or cause, and below the longest string of a request.
const TEXT_BYTES_MAX: usize = 1_000;
const NO_TRASH: &str = "Kafka and earlier releases of Kastle have no trash.";

/// Lists the selected entries of all brokers, and the deleted topics that can be restored.
pub async fn list(cluster: &mut ClusterClient, query: TrashQuery) -> Result<TrashListing> {
    send(cluster, operation::LIST_TRASH, query, (Resource::Cluster, "list the trash"), |it| it.trash).await
}

/// Restores a deleted topic, or only plans that in a dry run.
pub async fn restore_topic(cluster: &mut ClusterClient, query: TrashQuery) -> Result<RestorePlan> {
    let topic = Resource::topic(&query.topic);
    send(cluster, operation::RESTORE_TOPIC, query, (topic, "restore"), |it| it.restore).await
}

/// Restores the records of the selected entries, or only plans that in a dry run.
pub async fn restore_records(cluster: &mut ClusterClient, query: TrashQuery) -> Result<RestorePlan> {
    let topic = Resource::topic(&query.topic);
    send(cluster, operation::RESTORE_RECORDS, query, (topic, "restore records of"), |it| it.restore).await
}

/// Erases the selected entries unless it is a dry run, and returns them. An empty query selects the whole trash.
pub async fn purge(cluster: &mut ClusterClient, query: TrashQuery) -> Result<TrashListing> {
    send(cluster, operation::PURGE_TRASH, query, (Resource::Cluster, "purge the trash"), |it| it.trash).await
}

async fn send<T>(
    cluster: &mut ClusterClient,
    operation: i8,
    query: TrashQuery,
    (resource, action): (Resource, &str),
    result: fn(DiagnosisResponse) -> Option<T>,
) -> Result<T> {
    let error = |code, message: &str| resource.clone().error(action, code, Some(message));
    let no_trash = || error(ErrorCode::UnsupportedVersion, NO_TRASH);
    if [&query.topic, &query.target, &query.entry_id, &query.cause].iter().any(|it| it.len() > TEXT_BYTES_MAX)
    {
        return Err(error(
            ErrorCode::InvalidRequest,
            &format!("A name or ID is longer than {TEXT_BYTES_MAX} bytes."),
        ));
    }
    let request = DiagnosisRequest { node_id: -1, trash: Some(query), ..DiagnosisRequest::new(operation) };
    let response = cluster.diagnose_once(&request, TIMEOUT).await?.response.ok_or_else(no_trash)?;
    match ErrorCode::from_code(response.error_code) {
        ErrorCode::None => result(response).ok_or_else(no_trash),
        // Only its text distinguishes a released node's unknown operation from the other causes, so all get the note.
        code @ ErrorCode::UnsupportedVersion => {
            Err(error(code, &format!("{}. {NO_TRASH}", response.error_message.trim_end_matches('.'))))
        }
        code => Err(error(code, &response.error_message)),
    }
}
