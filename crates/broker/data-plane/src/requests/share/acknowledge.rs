//! ShareAcknowledge: applies a member's acknowledgements, and may close its session.

use std::sync::Arc;
use std::time::Duration;

use auth::RequestContext;
use futures_util::future::join_all;
use metadata::Image;
use model::{ErrorCode, LeaderEpoch};
use net::{HandlerResult, Reply};
use wire::messages::share_acknowledge_response::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareAcknowledgeTopicResponse,
};
use wire::messages::{BrokerId, ShareAcknowledgeRequest, ShareAcknowledgeResponse, text};

use crate::partitions::plane::PlaneState;
use crate::requests::share::acknowledgements::{self, Acknowledger, ErrorWithMessage, WireAckBatch};
use crate::requests::share::{LeaderHints, authorize_member};
use crate::share::SharePartitionManager;
use crate::share::sessions::{FINAL, INITIAL, RequestedPartition, SessionChanges, ShareSessionKey};
use crate::share::settings::ShareGroupSettings;

/// Handles a request. Acknowledgements take effect at once, in request order, and the response waits until
/// they are persisted.
pub async fn handle(
    plane: &Arc<PlaneState>,
    shares: &Arc<SharePartitionManager>,
    ctx: RequestContext,
    request: ShareAcknowledgeRequest,
) -> HandlerResult {
    let versioned = plane.options.published.get();
    plane.catch_up(&versioned, &request).await;
    let authorized = authorize_member(&versioned.image, &ctx, request.group_id, request.member_id).and_then(
        |session_key| {
            advance_session(shares, &session_key, request.share_session_epoch).map(|()| session_key)
        },
    );
    let session_key = match authorized {
        Ok(session_key) => session_key,
        Err(error) => {
            let response = ShareAcknowledgeResponse::default().with_error_code(error.code());
            return HandlerResult::Now(Reply::message(response));
        }
    };
    let options = &plane.options;
    let settings =
        ShareGroupSettings::for_group(&versioned.image, options.node, &options.config, &session_key.group);
    let acknowledger = Acknowledger {
        shares,
        image: &versioned.image,
        ctx: &ctx,
        session_key: &session_key,
        settings: &settings,
        allows_renew: request.is_renew_ack,
    };
    let mut pending = Vec::new();
    for topic in request.topics {
        for partition in topic.partitions.into_iter().filter(|it| !it.acknowledgement_batches.is_empty()) {
            let batches = partition.acknowledgement_batches.into_iter().map(WireAckBatch::from);
            pending.push(acknowledger.acknowledge((topic.topic_id, partition.partition_index), batches));
        }
    }
    let releases = if request.share_session_epoch == FINAL { shares.close(&session_key) } else { Vec::new() };
    HandlerResult::Later(Box::pin(async move {
        let results = join_all(pending.into_iter().map(acknowledgements::PendingAck::wait)).await;
        join_all(releases).await;
        Reply::message(respond(&versioned.image, &ctx, results, settings.lock_duration))
    }))
}

/// Validates and advances the member's session. The caller closes it after applying a final request.
fn advance_session(
    shares: &SharePartitionManager,
    session_key: &ShareSessionKey,
    epoch: i32,
) -> Result<(), ErrorCode> {
    match epoch {
        INITIAL => Err(ErrorCode::InvalidShareSessionEpoch),
        FINAL if shares.sessions.has(session_key) => Ok(()),
        FINAL => Err(ErrorCode::ShareSessionNotFound),
        epoch => {
            let changes = SessionChanges { added: Vec::new(), forgotten: Vec::new() };
            shares.sessions.advance(session_key, epoch, changes).map(drop)
        }
    }
}

fn respond(
    image: &Image,
    ctx: &RequestContext,
    results: Vec<(RequestedPartition, ErrorWithMessage)>,
    lock: Duration,
) -> ShareAcknowledgeResponse {
    let mut leaders = LeaderHints::default();
    let mut topics: Vec<ShareAcknowledgeTopicResponse> = Vec::new();
    for (key, (error, message)) in results {
        let leader = leaders.hint(image, key, error);
        let leader = leader.map(|leader| {
            let epoch = LeaderEpoch::get(leader.epoch);
            LeaderIdAndEpoch::default().with_leader_id(leader.node.get()).with_leader_epoch(epoch)
        });
        let partition = PartitionData::default()
            .with_partition_index(key.1)
            .with_error_code(error.code())
            .with_error_message(message)
            .with_current_leader(leader.unwrap_or_default());
        match topics.last_mut().filter(|topic| topic.topic_id == key.0) {
            Some(topic) => topic.partitions.push(partition),
            None => topics.push(
                ShareAcknowledgeTopicResponse::default()
                    .with_topic_id(key.0)
                    .with_partitions(vec![partition]),
            ),
        }
    }
    let endpoints = leaders.endpoints(image, ctx).map(|endpoint| {
        NodeEndpoint::default()
            .with_node_id(BrokerId(endpoint.node.get()))
            .with_host(text(endpoint.host))
            .with_port(endpoint.port.into())
            .with_rack(endpoint.rack.map(text))
    });
    let response =
        ShareAcknowledgeResponse::default().with_responses(topics).with_node_endpoints(endpoints.collect());
    response.with_acquisition_lock_timeout_ms(i32::try_from(lock.as_millis()).unwrap_or(i32::MAX))
}
