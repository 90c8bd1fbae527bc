//! Delays an OffsetFetch for a topic that may have just been restored.
//!
//! The consumer may know of the restore from a broker whose metadata is ahead of the coordinator's. If it got "no
//! offset", it would apply `auto.offset.reset`. A request with topic IDs gets the retriable UNKNOWN_TOPIC_ID instead.

use std::sync::Arc;
use std::time::Duration;

use auth::RequestContext;
use cluster_link::{ControllerLocation, PublishedMetadata};
use model::{ErrorCode, METADATA_TOPIC};
use net::{HandlerResult, Reply};
use tokio::time::{Instant, timeout_at};
use wire::messages::describe_quorum_request::{PartitionData, TopicData};
use wire::messages::{DescribeQuorumRequest, RequestKind, ResponseKind, topic};

use crate::groups::{GroupCoordinator, error_response};

/// The time after which the request fails with a retriable error.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);

/// Whether the request is an OffsetFetch that names an unknown topic while a deleted topic can be restored.
pub fn may_name_restored_topic(published: &PublishedMetadata, request: &RequestKind) -> bool {
    let RequestKind::OffsetFetch(request) = request else { return false };
    let image = &published.get().image;
    let of_groups = request.groups.iter().flat_map(|group| group.topics.iter().flatten()).map(|it| &it.name);
    let mut names = request.topics.iter().flatten().map(|it| &it.name).chain(of_groups);
    names.any(|name| !name.is_empty() && image.topic(name).is_none())
        && image.deleted_topics().any(|topic| topic.is_restorable())
}

impl GroupCoordinator {
    /// Handles a request once this broker has the metadata that was committed when it arrived.
    pub(super) fn handle_after_catching_up(
        self: &Arc<Self>,
        ctx: &RequestContext,
        request: RequestKind,
    ) -> HandlerResult {
        let (groups, ctx) = (self.clone(), ctx.clone());
        HandlerResult::Later(Box::pin(async move {
            if groups.catch_up().await.is_none() {
                let code = ErrorCode::CoordinatorLoadInProgress;
                return Reply::message(error_response(&request, ctx.version, code));
            }
            match groups.handle_now(&ctx, request) {
                HandlerResult::Now(reply) => reply,
                HandlerResult::Later(reply) => reply.await,
            }
        }))
    }

    async fn catch_up(&self) -> Option<()> {
        // The active controller's process is the first to publish its records.
        if matches!(self.controllers.location(), ControllerLocation::Local) {
            return Some(());
        }
        let deadline = Instant::now() + CATCH_UP_TIMEOUT;
        let log = TopicData::default().with_topic_name(topic(METADATA_TOPIC));
        let request = DescribeQuorumRequest::default()
            .with_topics(vec![log.with_partitions(vec![PartitionData::default()])]);
        let ResponseKind::DescribeQuorum(response) =
            self.controllers.request(0, request, deadline).await.ok()?
        else {
            return None;
        };
        // The response is empty if ACLs deny Describe to this broker. Retrying would not help then.
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        let committed = partitions.map(|partition| partition.high_watermark).max().unwrap_or(0);
        let mut published = self.published.clone();
        let caught_up = published.wait_for(|versioned| versioned.end_offset.get() >= committed);
        timeout_at(deadline, caught_up).await.ok()?.map(drop)
    }
}
