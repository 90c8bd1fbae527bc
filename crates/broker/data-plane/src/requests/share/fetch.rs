//! ShareFetch: applies a member's acknowledgements and acquires records for it.
//!
//! Acknowledgements take effect first. The partitions are then read in turn until the limits are reached. If
//! there are no records, the request waits until some are committed or released, or their acquisition locks
//! expire.

mod context;

use std::sync::Arc;
use std::time::Duration;

use auth::RequestContext;
use futures_util::future::join_all;
use model::ErrorCode;
use net::{HandlerResult, Reply};
use tokio::time::Instant;
use wire::messages::{ShareFetchRequest, ShareFetchResponse};

use crate::partitions::plane::PlaneState;
use crate::requests::share::acknowledgements::{self, Acknowledger, WireAckBatch};
use crate::requests::share::authorize_member;
use crate::requests::share::fetch::context::{ShareFetchContext, ShareFetchStep};
use crate::share::SharePartitionManager;
use crate::share::sessions::{FINAL, INITIAL, RequestedPartition, SessionChanges, ShareSessionKey};
use crate::share::settings::ShareGroupSettings;

/// Upper limit of the client's wait time.
const WAIT_MAX: Duration = Duration::from_secs(3600);
/// The `record_limit` acquire mode, in which a member gets no more records than it requests.
const RECORD_LIMIT: i8 = 1;

/// Handles a request.
pub async fn handle(
    plane: &Arc<PlaneState>,
    shares: &Arc<SharePartitionManager>,
    ctx: RequestContext,
    mut request: ShareFetchRequest,
) -> HandlerResult {
    let versioned = plane.options.published.get();
    plane.catch_up(&versioned, &request).await;
    let (group, member) = (request.group_id.take(), request.member_id.take());
    let authorized = authorize_member(&versioned.image, &ctx, group, member).and_then(|session_key| {
        validate(&request)?;
        let partitions = advance_session(plane, shares, &ctx, &session_key, &request)?;
        Ok((session_key, partitions))
    });
    let (session_key, partitions) = match authorized {
        Ok(authorized) => authorized,
        Err(error) => {
            let response = ShareFetchResponse::default().with_error_code(error.code());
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
    let pending = acknowledge(&acknowledger, &mut request);
    let is_final = request.share_session_epoch == FINAL;
    let releases = if is_final { shares.close(&session_key) } else { Vec::new() };
    let partitions = if is_final || request.is_renew_ack { Vec::new() } else { partitions };
    let wait = Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0)).min(WAIT_MAX);
    let is_strict = request.share_acquire_mode == RECORD_LIMIT;
    let fetch = ShareFetchContext::new(
        (plane.clone(), shares.clone()),
        ctx,
        session_key,
        settings,
        &request,
        is_strict,
        partitions,
    );
    let deadline = Instant::now() + wait;
    HandlerResult::Later(Box::pin(async move {
        let results = join_all(pending.into_iter().map(acknowledgements::PendingAck::wait)).await;
        join_all(releases).await;
        Reply::message(poll(fetch, deadline).await.respond(results))
    }))
}

/// Validates the request. A request that renews locks must not fetch records (KIP-1222).
fn validate(request: &ShareFetchRequest) -> Result<(), ErrorCode> {
    let limits = [request.max_wait_ms, request.min_bytes, request.max_bytes, request.max_records];
    let is_known = (0..=RECORD_LIMIT).contains(&request.share_acquire_mode);
    let is_valid = is_known && !(request.is_renew_ack && limits.iter().any(|number| *number != 0));
    if is_valid { Ok(()) } else { Err(ErrorCode::InvalidRequest) }
}

/// Opens or advances the member's session, and returns its partitions. The caller closes it after applying a
/// final request.
fn advance_session(
    plane: &PlaneState,
    shares: &SharePartitionManager,
    ctx: &RequestContext,
    session_key: &ShareSessionKey,
    request: &ShareFetchRequest,
) -> Result<Vec<RequestedPartition>, ErrorCode> {
    let requested =
        request.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (topic.topic_id, it)));
    let has_acknowledgements = requested.clone().any(|(_, it)| !it.acknowledgement_batches.is_empty());
    let added: Vec<RequestedPartition> = requested.map(|(topic, it)| (topic, it.partition_index)).collect();
    match request.share_session_epoch {
        INITIAL if has_acknowledgements => Err(ErrorCode::InvalidRequest),
        INITIAL => {
            let sessions_max = plane.options.config.network.share_sessions_max as usize;
            shares.open(session_key, &ctx.peer.connection, added.clone(), sessions_max)?;
            Ok(added)
        }
        FINAL if shares.sessions.has(session_key) => Ok(Vec::new()),
        FINAL => Err(ErrorCode::ShareSessionNotFound),
        epoch => {
            let forgotten = request.forgotten_topics_data.iter();
            let forgotten = forgotten.flat_map(|it| it.partitions.iter().map(|&index| (it.topic_id, index)));
            let changes = SessionChanges { added, forgotten: forgotten.collect() };
            shares.sessions.advance(session_key, epoch, changes)
        }
    }
}

/// Applies the request's acknowledgements.
fn acknowledge(
    acknowledger: &Acknowledger<'_>,
    request: &mut ShareFetchRequest,
) -> Vec<acknowledgements::PendingAck> {
    let mut pending = Vec::new();
    for topic in &mut request.topics {
        for partition in topic.partitions.iter_mut().filter(|it| !it.acknowledgement_batches.is_empty()) {
            let batches =
                std::mem::take(&mut partition.acknowledgement_batches).into_iter().map(WireAckBatch::from);
            pending.push(acknowledger.acknowledge((topic.topic_id, partition.partition_index), batches));
        }
    }
    pending
}

/// Tries to acquire records until there is a result or the deadline passes.
async fn poll(mut fetch: ShareFetchContext, deadline: Instant) -> ShareFetchContext {
    if fetch.is_empty() {
        return fetch;
    }
    let mut is_last = false;
    loop {
        let waiter = fetch.register();
        match fetch.try_acquire(is_last) {
            ShareFetchStep::Done => return fetch,
            ShareFetchStep::Empty if is_last => return fetch,
            ShareFetchStep::Empty => {
                is_last = tokio::time::timeout_at(deadline, waiter.progress()).await.is_err();
            }
            ShareFetchStep::Cold => {
                let blocking = fetch.blocking();
                fetch = blocking.run(move || fetch.acquire_blocking()).await;
                if fetch.has_results() {
                    return fetch;
                }
            }
        }
    }
}
