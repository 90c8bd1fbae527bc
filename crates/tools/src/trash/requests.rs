//! Sends the operations of the trash. Any broker handles them for the whole cluster.

use std::time::Duration;

use model::ErrorCode;
use private_rpc::diagnosis::{
    DiagnosisRequest, DiagnosisResponse, RestorePlan, TrashListing, TrashQuery, operation,
};

use crate::failure::Failure;
use crate::legacy::response_error;
use client::ClusterClient;

/// Above the 60 s that a broker may need for the other brokers and the controller.
const TIMEOUT: Duration = Duration::from_secs(70);
/// Above any name, ID or cause, and below the longest string of a request.
const TEXT_BYTES_MAX: usize = 1_000;
const NO_TRASH: &str = "Kafka and earlier releases of Kastle have no trash.";

/// The failure of a trash operation.
#[derive(Debug)]
pub enum TrashError {
    /// The broker rejected it. The code is UNSUPPORTED_VERSION if the cluster has no trash.
    Rejected {
        /// The error code.
        code: ErrorCode,
        /// Complete sentences for the user.
        message: String,
    },
    /// There was no response, so a change may have been made.
    Failed(Failure),
}

impl TrashError {
    /// Converts it to the failure of a command. `action` completes "cannot ...".
    pub fn into_failure(self, action: &str) -> Failure {
        use ErrorCode as E;
        match self {
            Self::Failed(failure) => failure,
            // These messages have their own advice.
            Self::Rejected {
                code:
                    code @ (E::UnknownTopicOrPartition
                    | E::TopicAlreadyExists
                    | E::InvalidRequest
                    | E::PolicyViolation
                    | E::UnsupportedVersion),
                message,
            } => Failure::rejected(format!(
                "cannot {action}: {} ({})",
                message.trim_end_matches('.'),
                code.name()
            )),
            Self::Rejected { code, message } => response_error(action, code, Some(&message)),
        }
    }
}

/// Lists the selected entries of all brokers, and the deleted topics that can be restored.
pub async fn list(cluster: &mut ClusterClient, query: TrashQuery) -> Result<TrashListing, TrashError> {
    send(cluster, operation::LIST_TRASH, query).await?.trash.ok_or_else(no_trash)
}

/// Restores a deleted topic, or only plans that in a dry run.
pub async fn restore_topic(
    cluster: &mut ClusterClient,
    query: TrashQuery,
) -> Result<RestorePlan, TrashError> {
    send(cluster, operation::RESTORE_TOPIC, query).await?.restore.ok_or_else(no_trash)
}

/// Restores the records of the selected entries, or only plans that in a dry run.
pub async fn restore_records(
    cluster: &mut ClusterClient,
    query: TrashQuery,
) -> Result<RestorePlan, TrashError> {
    send(cluster, operation::RESTORE_RECORDS, query).await?.restore.ok_or_else(no_trash)
}

/// Erases the selected entries unless it is a dry run, and returns them. An empty query selects the whole trash.
pub async fn purge(cluster: &mut ClusterClient, query: TrashQuery) -> Result<TrashListing, TrashError> {
    send(cluster, operation::PURGE_TRASH, query).await?.trash.ok_or_else(no_trash)
}

async fn send(
    cluster: &mut ClusterClient,
    operation: i8,
    query: TrashQuery,
) -> Result<DiagnosisResponse, TrashError> {
    if [&query.topic, &query.target, &query.entry_id, &query.cause].iter().any(|it| it.len() > TEXT_BYTES_MAX)
    {
        let message = format!("A name or ID is longer than {TEXT_BYTES_MAX} bytes.");
        return Err(TrashError::Rejected { code: ErrorCode::InvalidRequest, message });
    }
    let request = DiagnosisRequest { node_id: -1, trash: Some(query), ..DiagnosisRequest::new(operation) };
    let reply =
        cluster.diagnose_once(&request, TIMEOUT).await.map_err(Failure::from).map_err(TrashError::Failed)?;
    let response = reply.response.ok_or_else(no_trash)?;
    match ErrorCode::from_code(response.error_code) {
        ErrorCode::None => Ok(response),
        // An earlier release only says that it does not know the operation.
        ErrorCode::UnsupportedVersion if response.error_message.contains("has no operation") => {
            Err(no_trash())
        }
        code => Err(TrashError::Rejected { code, message: response.error_message }),
    }
}

fn no_trash() -> TrashError {
    TrashError::Rejected { code: ErrorCode::UnsupportedVersion, message: NO_TRASH.to_owned() }
}
