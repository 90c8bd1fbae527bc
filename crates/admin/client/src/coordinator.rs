//! Finds the coordinator of a group or a transactional id.

use model::ErrorCode;
use wire::messages::{FindCoordinatorRequest, text};

use crate::cluster_client::{ClusterClient, Destination};
use crate::error::{Error, Result};

/// The first FindCoordinator version that takes a batch of keys.
pub const FIRST_BATCHED_VERSION: i16 = 4;

/// The key type of a FindCoordinator request.
#[derive(Clone, Copy)]
pub enum CoordinatorKeyType {
    Group = 0,
    Transaction = 1,
}

/// Returns the node id of the coordinator for `key`, or the error code of the lookup.
pub async fn find(
    cluster: &mut ClusterClient,
    kind: CoordinatorKeyType,
    key: &str,
) -> Result<Result<i32, ErrorCode>> {
    let request = FindCoordinatorRequest::default().with_key_type(kind as i8);
    let version = cluster.version_for(Destination::Any, &request.clone().into()).await?;
    let request = if version >= FIRST_BATCHED_VERSION {
        request.with_coordinator_keys(vec![text(key)])
    } else {
        request.with_key(text(key))
    };
    let response = cluster.call(Destination::Any, request).await?;
    let (code, node) = if version >= FIRST_BATCHED_VERSION {
        let Some(found) = response.coordinators.first() else { return Err(Error::unexpected_response()) };
        (found.error_code, found.node_id.0)
    } else {
        (response.error_code, response.node_id.0)
    };
    let code = ErrorCode::from_code(code);
    if code.is_error() {
        return Ok(Err(code));
    }
    if !cluster.node_ids().contains(&node) {
        cluster.metadata(Some(&[]), false).await?;
    }
    Ok(Ok(node))
}
