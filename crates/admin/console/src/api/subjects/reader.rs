//! Reads from the built-in schema registry as the user, and converts its errors.

use std::time::Duration;

use axum::http::StatusCode;
use client::ClusterClient;
use client::schemas::RegistryReply;
use record_formats::percent_encode;
use registry::{SchemaBody, Version};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};
use crate::policy::Capability;

/// The code of the error if no broker serves the registry.
pub(super) const DISABLED: &str = "SCHEMA_REGISTRY_DISABLED";

/// The time after which a response leaves out further rows. While `_schemas` has no leader, each read is slow.
const ROWS_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct RegistryReader {
    cluster: ClusterClient,
    opened_at: Instant,
}

impl RegistryReader {
    pub fn open(caller: &Caller) -> ApiResult<Self> {
        caller.require(Capability::Details)?;
        Ok(Self { cluster: caller.client(), opened_at: Instant::now() })
    }

    /// Whether there is time to read the details of another row.
    pub fn has_time(&self) -> bool {
        self.opened_at.elapsed() < ROWS_TIMEOUT
    }

    /// `target` is the percent-encoded path with its query.
    pub async fn get<T: DeserializeOwned>(&mut self, target: &str) -> ApiResult<T> {
        let reply = client::schemas::call(&mut self.cluster, "GET", target, &[]).await?.ok_or_else(|| {
            let message = "no running broker serves the schema registry; \
                           set schema.registry.listener in the brokers' configuration and restart them";
            ApiError::new(StatusCode::NOT_FOUND, DISABLED, message)
        })?;
        let error = match reply.status {
            200 => {
                let invalid =
                    |error| ApiError::internal(format!("cannot parse the registry's response: {error}"));
                return serde_json::from_slice(&reply.body).map_err(invalid);
            }
            403 => ApiError::forbidden,
            404 => ApiError::not_found,
            500.. => ApiError::unavailable,
            _ => ApiError::invalid,
        };
        Err(error(error_message(&reply)))
    }

    /// Returns a version, or the latest one. `deleted` includes soft-deleted versions.
    pub async fn version(&mut self, subject: &str, version: Version, deleted: bool) -> ApiResult<SchemaBody> {
        self.get(&format!("/subjects/{}/versions/{version}?deleted={deleted}", percent_encode(subject))).await
    }
}

/// Returns `None` for a part of a response that the user may not see, or that was deleted since the request began.
pub(super) fn visible<T>(result: ApiResult<T>) -> ApiResult<Option<T>> {
    match result {
        Err(error) if error.is_denied() || error.status == StatusCode::NOT_FOUND => Ok(None),
        result => result.map(Some),
    }
}

/// Returns the message of an error response.
pub(crate) fn error_message(reply: &RegistryReply) -> String {
    #[derive(Deserialize)]
    struct ErrorBody {
        message: String,
    }
    let body = serde_json::from_slice::<ErrorBody>(&reply.body);
    body.map_or_else(|_| format!("the registry responded with status {}", reply.status), |it| it.message)
}
