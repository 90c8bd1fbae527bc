//! Finds the coordinator of a group or a transactional id, and follows it when it moves.

use model::ErrorCode;
use tokio::time::Instant;
use wire::messages::find_coordinator_response::Coordinator as Found;
use wire::messages::{ApiRequest, FindCoordinatorRequest, text};

use crate::{ClusterClient, Destination, Error, RETRY_BACKOFF, RETRY_TIMEOUT, Resource, Result};

/// The first FindCoordinator version that takes a batch of keys.
const FIRST_BATCHED_VERSION: i16 = 4;

/// The type of a coordinator, numbered as in the request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Coordinator {
    Group = 0,
    Transaction = 1,
}

impl Coordinator {
    /// Returns the node id or the error for each of `keys`.
    pub async fn find_all(self, cluster: &mut ClusterClient, keys: &[String]) -> Result<Vec<Found>> {
        let request = FindCoordinatorRequest::default().with_key_type(self as i8);
        if cluster.version_for(Destination::Any, &request.clone().into()).await? >= FIRST_BATCHED_VERSION {
            let request = request.with_coordinator_keys(keys.iter().map(|key| text(key)).collect());
            return Ok(cluster.call(Destination::Any, request).await?.coordinators);
        }
        let mut all = Vec::new();
        for key in keys {
            let it = cluster.call(Destination::Any, request.clone().with_key(text(key))).await?;
            all.push(
                Found::default().with_key(text(key)).with_node_id(it.node_id).with_error_code(it.error_code),
            );
        }
        Ok(all)
    }

    /// Returns the node id of the coordinator for `key`, or the error code of the lookup.
    pub async fn find(self, cluster: &mut ClusterClient, key: &str) -> Result<Result<i32, ErrorCode>> {
        let found =
            self.find_all(cluster, &[key.to_owned()]).await?.pop().ok_or_else(Error::unexpected_response)?;
        if found.error_code != 0 {
            return Ok(Err(ErrorCode::from_code(found.error_code)));
        }
        if !cluster.node_ids().contains(&found.node_id.0) {
            cluster.metadata(Some(&[]), false).await?;
        }
        Ok(Ok(found.node_id.0))
    }

    /// Sends `request` to the coordinator for `key`, retrying while it is unavailable or loading. Returns its id and its
    /// response, whose error `code` the caller checks. `verb` and the key complete "cannot ...".
    pub async fn send<R: ApiRequest + Clone>(
        self,
        cluster: &mut ClusterClient,
        key: &str,
        verb: &str,
        request: R,
        code: fn(&R::Response) -> i16,
    ) -> Result<(i32, R::Response)> {
        let deadline = Instant::now() + RETRY_TIMEOUT;
        loop {
            let last_error = match self.find(cluster, key).await? {
                Err(code) => code,
                Ok(node) => match cluster.call(Destination::Node(node), request.clone()).await {
                    Ok(response) => match ErrorCode::from_code(code(&response)) {
                        code @ (ErrorCode::NotCoordinator
                        | ErrorCode::CoordinatorLoadInProgress
                        | ErrorCode::CoordinatorNotAvailable) => code,
                        _ => return Ok((node, response)),
                    },
                    Err(error) if error.is_unreachable() && self == Self::Group => {
                        ErrorCode::NetworkException
                    }
                    Err(error) => return Err(error),
                },
            };
            if Instant::now() >= deadline || !last_error.is_retriable() {
                let resource = if self == Self::Group { Resource::Group } else { Resource::TransactionalId };
                return Err(resource(key.to_owned()).error(verb, last_error, None));
            }
            tokio::time::sleep(RETRY_BACKOFF).await;
        }
    }
}
