//! DeleteRecords: advances the log start offset on the leader, and waits for every live replica.
//!
//! Followers learn the new offset from their next fetch, and confirm it in the one after. The response waits
//! for the last live replica, so that deleted records cannot reappear after a leader change.
//!
//! A log start offset within a segment is stored only in a checkpoint, so that is written before the
//! response. Kafka writes it once a minute, and a crash there restores the records deleted since.
//!
//! For a tiered topic, the manifest is updated first and the local logs follow (`maintenance::remote`). If
//! tiering was disabled, the response waits until the manifest is empty: otherwise the records would reappear
//! when tiering is enabled again.

use std::cell::LazyCell;
use std::sync::Arc;
use std::time::Duration;

use auth::{Operation, RequestContext, Resource};
use log::checkpoint::LOG_START;
use metadata::Image;
use model::{ErrorCode, NodeId, Offset, TrashCause, is_internal_topic, is_planted};
use removal::{Proposal, Reason};
use tokio::time::Instant;
use wire::messages::delete_records_response::{DeleteRecordsPartitionResult, DeleteRecordsTopicResult};
use wire::messages::{DeleteRecordsRequest, DeleteRecordsResponse};

use crate::majority_access::{AllowingBroker, check_majority_access};
use crate::partitions::checkpoint;
use crate::partitions::partition::{Partition, PartitionError, PartitionState};
use crate::partitions::plane::PlaneState;
use crate::partitions::removal_facts;
use crate::partitions::waiters::{Waiter, WakeOn};

/// The offset in a request that stands for the high watermark.
const HIGH_WATERMARK: i64 = -1;
/// Poll interval. A follower that dies wakes no waiter, but no longer needs to confirm.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The error for one partition.
#[derive(Debug, thiserror::Error)]
enum DeleteRecordsError {
    #[error("{}", .0.name())]
    Code(ErrorCode),
    #[error(transparent)]
    Partition(#[from] PartitionError),
}

impl DeleteRecordsError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::Code(code) => *code,
            Self::Partition(error) => error.code(),
        }
    }
}

/// A deletion that waits for the replicas.
struct PendingDeletion {
    partition: Arc<Partition>,
    /// The new log start offset.
    below: Offset,
}

/// Handles a request.
pub async fn handle(
    plane: Arc<PlaneState>,
    ctx: RequestContext,
    request: DeleteRecordsRequest,
) -> DeleteRecordsResponse {
    let versioned = plane.options.published.get();
    plane.catch_up(&versioned, &request).await;
    let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    let deadline = Instant::now() + timeout;
    let blocking = plane.options.blocking.clone();
    let shared = plane.clone();
    let advanced = blocking.run(move || advance_all(&shared, &ctx, request)).await;
    let mut reached = Vec::new();
    for (_, advanced) in advanced.iter().flat_map(|(_, partitions)| partitions) {
        reached.push(match advanced {
            Ok(deletion) => wait(&plane, deletion, deadline).await.map(|low| (&deletion.partition, low)),
            Err(error) => Err(error.code()),
        });
    }
    if reached.iter().any(Result::is_ok) {
        // Persist the new offsets, so that a crash cannot undo them. Followers did so before they confirmed.
        checkpoint::rewrite_invalid(&plane, LOG_START).await;
    }
    let mut persisted = reached.into_iter().map(|reached| {
        let (partition, low) = reached?;
        is_start_persisted(&plane, partition).then_some(low).ok_or(ErrorCode::KafkaStorageError)
    });
    let topics = advanced.iter().map(|(name, partitions)| {
        let results =
            partitions.iter().zip(&mut persisted).map(|((index, _), persisted)| result(*index, persisted));
        DeleteRecordsTopicResult::default().with_name(name.clone()).with_partitions(results.collect())
    });
    DeleteRecordsResponse::default().with_topics(topics.collect())
}

fn result(index: i32, low: Result<Offset, ErrorCode>) -> DeleteRecordsPartitionResult {
    let result = DeleteRecordsPartitionResult::default().with_partition_index(index);
    match low {
        Ok(low) => result.with_low_watermark(low.get()),
        Err(code) => result.with_low_watermark(-1).with_error_code(code.code()),
    }
}

/// Whether the log start offset survives a restart: in the checkpoint, or as the base offset of the first
/// segment.
fn is_start_persisted(plane: &PlaneState, partition: &Partition) -> bool {
    let state = partition.peek();
    !checkpoint::is_pending(plane, state.dir, LOG_START)
        || state.log.as_ref().is_some_and(|log| !log.starts_within_segment())
}

type PartitionDeletions = Vec<(i32, Result<PendingDeletion, DeleteRecordsError>)>;

/// Advances the log start offset of each requested partition that this broker leads.
fn advance_all(
    plane: &PlaneState,
    ctx: &RequestContext,
    request: DeleteRecordsRequest,
) -> Vec<(wire::messages::TopicName, PartitionDeletions)> {
    let image = &plane.options.published.get().image;
    let topics = request.topics.into_iter().map(|topic| {
        let topic_id = match image.topic(topic.name.as_str()) {
            _ if !ctx.authorize(Operation::Delete, Resource::topic(&topic.name)) => {
                Err(ErrorCode::TopicAuthorizationFailed)
            }
            Some(_) if is_internal_topic(&topic.name) => Err(ErrorCode::InvalidTopicException),
            Some(topic_id) => Ok(topic_id.id),
            None => Err(ErrorCode::UnknownTopicOrPartition),
        };
        let reason = LazyCell::new(|| reason(plane, image, ctx, &topic.name));
        let partitions = topic.partitions.iter().map(|data| {
            let partition = topic_id.and_then(|id| plane.find(image, id, data.partition_index));
            let advanced = partition
                .map_err(DeleteRecordsError::Code)
                .and_then(|it| advance_start(plane, &reason, it, data.offset));
            (data.partition_index, advanced)
        });
        let partitions = partitions.collect();
        (topic.name.clone(), partitions)
    });
    topics.collect()
}

/// Returns the reason for a deletion in `topic`. One that would bypass the trash needs the consent of most brokers.
fn reason(plane: &PlaneState, image: &Image, ctx: &RequestContext, topic: &str) -> Reason {
    let authorizer = plane.options.config.security.authorizer.as_ref();
    let allowing = AllowingBroker { id: plane.options.node, authorizer };
    let is_unconfirmed = removal::is_purged_routinely(topic)
        && check_majority_access(image, allowing, &ctx.peer, &[Resource::topic(topic)]).is_err();
    let reason = match is_unconfirmed {
        true => Reason::new(TrashCause::Unconfirmed, "other brokers may deny this DeleteRecords request"),
        false => Reason::new(TrashCause::RecordsDeleted, ""),
    };
    Reason { principal: ctx.peer.principal.to_string(), ..reason }
}

fn advance_start(
    plane: &PlaneState,
    reason: &Reason,
    partition: Arc<Partition>,
    offset: i64,
) -> Result<PendingDeletion, DeleteRecordsError> {
    let mut state = partition.write();
    let deletes = state.settings.topic.cleanup.delete && state.check_writable().is_ok();
    let needs_manifest_update = needs_manifest_update(plane, &state);
    state.used_at = Some(plane.options.clock.now());
    let (log, leader) = state.as_leader()?;
    if !deletes {
        // A compact-only topic holds the latest value of each key, so deleting a prefix would lose data. A mirrored
        // one has the records of its source.
        return Err(DeleteRecordsError::Code(ErrorCode::PolicyViolation));
    }
    let high_watermark = leader.high_watermark();
    let below = match offset {
        HIGH_WATERMARK => high_watermark,
        offset => Offset::from_wire(offset)
            .filter(|&offset| offset <= high_watermark)
            .ok_or(DeleteRecordsError::Code(ErrorCode::OffsetOutOfRange))?,
    };
    let disposal = Proposal::DeleteRecords { topic: partition.name.topic.as_str(), reason }.disposal();
    if needs_manifest_update {
        // Update the manifest before the local logs, so that the next leader sees either all of the records
        // or none.
        state.remote.advance_start(below, Some(reason.clone()));
        removal_facts::note_purge(&mut state, below, &disposal);
        drop(state);
        return Ok(PendingDeletion { partition, below });
    }
    if let Err(error) = log.advance_start_offset(below, &disposal) {
        tracing::error!(partition = %partition.name, %error, "cannot delete records");
        state.fail_if_poisoned();
        return Err(PartitionError::from(error).into());
    }
    removal_facts::note_purge(&mut state, below, &disposal);
    if state.awaits_clearing() {
        state.remote.schedule();
    }
    plane.schedule_deletes(&mut state);
    drop(state);
    // Complete the followers' waiting fetches, so that they learn the new log start offset.
    partition.waiters.wake();
    Ok(PendingDeletion { partition, below })
}

/// Waits until the low watermark has reached the new log start offset.
async fn wait(
    plane: &PlaneState,
    deletion: &PendingDeletion,
    deadline: Instant,
) -> Result<Offset, ErrorCode> {
    loop {
        let waiter = Waiter::new();
        deletion.partition.waiters.register(&waiter, WakeOn::Any);
        if let Some(low) = low_watermark(plane, &deletion.partition)?.filter(|&low| low >= deletion.below) {
            return Ok(low);
        }
        if Instant::now() >= deadline {
            return Err(ErrorCode::RequestTimedOut);
        }
        let poll_at = deadline.min(Instant::now() + POLL_INTERVAL);
        let _ = tokio::time::timeout_at(poll_at, waiter.progress()).await;
    }
}

fn low_watermark(plane: &PlaneState, partition: &Partition) -> Result<Option<Offset>, ErrorCode> {
    let image = &plane.options.published.get().image;
    // A member of the ELR can be elected as soon as it returns, before it has fetched the new log start offset.
    let elr = image.partition(partition.key.0, partition.key.1).map(|partition| &partition.elr);
    let must_confirm = |node: NodeId| {
        image.broker(node).is_some_and(|broker| !broker.fenced) || elr.is_some_and(|elr| elr.contains(&node))
    };
    let mut state = partition.write();
    let manifest_start = match needs_manifest_update(plane, &state) {
        // The next leader takes the log start offset from the manifest.
        true => state.loaded_manifest().map(|office| office.manifest.start()),
        false if plane.remote_logs.is_some() && state.awaits_clearing() => None,
        false => Some(Offset::new(i64::MAX)),
    };
    let (log, leader) = state.as_leader().map_err(|error| error.code())?;
    Ok(leader.low_watermark(log.start_offset(), must_confirm).and_then(|low| Some(low.min(manifest_start?))))
}

fn needs_manifest_update(plane: &PlaneState, state: &PartitionState) -> bool {
    let is_tiered = plane.remote_logs.is_some() && state.settings.topic.remote.is_enabled;
    is_tiered && !is_planted!(DeletionNotStored)
}
