//! Sends a group member's requests to its coordinator, which is looked up again only after an error.

use model::ErrorCode;
use tokio::time::Instant;
use wire::messages::{ApiRequest, GroupId, RequestKind, ResponseKind, text};

use crate::coordinator::Coordinator;
use crate::error::{Error, Resource, Result};
use crate::{ClusterClient, Destination, REQUEST_TIMEOUT, RETRY_BACKOFF, RETRY_TIMEOUT};

/// Receives the description of an event that a user should know of, and after which the consumer continues.
pub type Notify = fn(String);

/// The coordinator of one group.
pub struct GroupCoordinator {
    pub group: String,
    node: Option<i32>,
    pub notify: Notify,
}

impl GroupCoordinator {
    pub fn new(group: &str, notify: Notify) -> Self {
        Self { group: group.to_owned(), node: None, notify }
    }

    pub fn group_id(&self) -> GroupId {
        GroupId(text(&self.group))
    }

    /// Returns an error of the group. `verb` and the group's id complete "cannot ...".
    pub fn error(&self, verb: &str, code: ErrorCode, message: Option<&str>) -> Error {
        Resource::group(&self.group).error(verb, code, message)
    }

    /// Returns the response and its error code, which is not retriable.
    pub async fn send<R: ApiRequest>(
        &mut self,
        cluster: &mut ClusterClient,
        verb: &str,
        request: R,
    ) -> Result<(ErrorCode, R::Response)> {
        let request: RequestKind = request.into();
        let mut deadline = Instant::now() + RETRY_TIMEOUT;
        loop {
            let start = Instant::now();
            let (code, message) = match self.send_once(cluster, request.clone()).await {
                Ok(Ok(response)) if !error_code(&response).is_retriable() => {
                    return Ok((
                        error_code(&response),
                        R::response(response).ok_or_else(Error::unexpected_response)?,
                    ));
                }
                Ok(Ok(response)) => (error_code(&response), None),
                Ok(Err(code)) => (code, None),
                Err(error) if error.is_unreachable() => {
                    (ErrorCode::NetworkException, Some(error.to_string()))
                }
                Err(error) => return Err(error),
            };
            // The response to JoinGroup waits for the other members, which may take minutes.
            let is_join = matches!(request, RequestKind::JoinGroup(_));
            if self.node.take().is_some() && is_join && start.elapsed() >= REQUEST_TIMEOUT {
                (self.notify)(format!("waiting for the other members of {} to rejoin", self.group));
                deadline = Instant::now() + RETRY_TIMEOUT;
            }
            // The time spent in a request that timed out does not count, so that another coordinator is tried.
            if !code.is_retriable() || Instant::now() >= deadline + REQUEST_TIMEOUT.min(start.elapsed()) {
                return Err(self.error(verb, code, message.as_deref()));
            }
            tokio::time::sleep(RETRY_BACKOFF).await;
        }
    }

    /// Returns the version in which `request` would be sent, if the coordinator is known and reachable.
    pub async fn version_for(&self, cluster: &mut ClusterClient, request: RequestKind) -> Option<i16> {
        cluster.version_for(Destination::Node(self.node?), &request).await.ok()
    }

    async fn send_once(
        &mut self,
        cluster: &mut ClusterClient,
        request: RequestKind,
    ) -> Result<Result<ResponseKind, ErrorCode>> {
        let node = match self.node {
            Some(node) => node,
            None => match Coordinator::Group.find(cluster, &self.group).await? {
                Ok(node) => *self.node.insert(node),
                Err(code) => return Ok(Err(code)),
            },
        };
        cluster.send(Destination::Node(node), request).await.map(Ok)
    }
}

fn error_code(response: &ResponseKind) -> ErrorCode {
    ErrorCode::from_code(match response {
        ResponseKind::JoinGroup(response) => response.error_code,
        ResponseKind::SyncGroup(response) => response.error_code,
        ResponseKind::Heartbeat(response) => response.error_code,
        ResponseKind::LeaveGroup(response) => response.error_code,
        ResponseKind::ShareGroupHeartbeat(response) => response.error_code,
        ResponseKind::OffsetCommit(response) => {
            let mut codes =
                response.topics.iter().flat_map(|topic| &topic.partitions).map(|it| it.error_code);
            // A deleted topic needs no offset.
            let accepted = [ErrorCode::None, ErrorCode::UnknownTopicOrPartition, ErrorCode::UnknownTopicId];
            codes.find(|code| !accepted.contains(&ErrorCode::from_code(*code))).unwrap_or(0)
        }
        _ => 0,
    })
}
