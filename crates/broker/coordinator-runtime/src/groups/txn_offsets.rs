//! Handles TxnOffsetCommit, and the transaction markers for `__consumer_offsets`.
//!
//! As for any first batch of a transaction, the transaction coordinator must verify the partition before the
//! append (KIP-890). That may take a round trip to another broker, so the whole request runs in the
//! asynchronous stage of its response. Ordering is not affected, because a producer waits for this response
//! before it ends the transaction.

use std::sync::{Arc, Weak};

use auth::RequestContext;
use cluster_link::VersionedImage;
use coordinator::groups::producer_of;
use data_plane::{DataPlane, MarkerAppended, MarkerWriter, TxnParticipant};
use log::producers::TransactionEnd;
use model::{ErrorCode, PartitionIndex};
use net::{HandlerResult, Reply};
use wire::messages::{RequestKind, ResponseKind};

use crate::groups::topics::PostProcess;
use crate::groups::{GroupCoordinator, RESPONSES, error_response};
use crate::runtime::responses::{self, PendingResponse};
use crate::runtime::shard_runtime::TxnContext;

/// The first version in which the broker adds the partition to the transaction (transaction version 2).
const ADDS_PARTITION_FROM: i16 = 5;
/// The first version whose clients understand TRANSACTION_ABORTABLE.
const ABORTABLE_FROM: i16 = 4;
/// The first version whose clients handle COORDINATOR_LOAD_IN_PROGRESS (KAFKA-7296).
const LOADING_FROM: i16 = 2;

impl GroupCoordinator {
    /// Makes the data plane write the markers of `__consumer_offsets` through the group shards.
    pub fn register_marker_writer(self: &Arc<Self>, data: &DataPlane) {
        data.set_marker_writer(Arc::new(GroupMarkerWriter(Arc::downgrade(self))));
    }

    /// Handles a TxnOffsetCommit. `finish` holds the partitions that were already rejected.
    pub(super) fn handle_txn_offset_commit(
        &self,
        ctx: &RequestContext,
        versioned: &Arc<VersionedImage>,
        partition: i32,
        request: RequestKind,
        finish: PostProcess,
    ) -> HandlerResult {
        let version = ctx.version;
        let Some(shard) = self.runtime.shard(partition) else {
            let rejected = error_response(&request, version, ErrorCode::NotCoordinator);
            return HandlerResult::message(finish.apply(rejected, ctx));
        };
        let verification_params = verification_params(&request, version);
        let (call, versioned) = (responses::call(ctx, self.random_id(), request), versioned.clone());
        let ctx = ctx.clone();
        HandlerResult::Later(Box::pin(async move {
            let (producer, epoch) = (verification_params.producer, verification_params.epoch);
            let response = match shard.leader().verify_txn(&versioned.image, verification_params).await {
                Ok(verification) => {
                    let txn = TxnContext { producer, epoch, verification };
                    RESPONSES.join_all(vec![PendingResponse::one(shard.submit_in_txn(call, Some(txn)))]).await
                }
                Err(code) => error_response(&call.request, version, map_verification_error(code, version)),
            };
            Reply::message(map_loading_error(finish.apply(response, &ctx), version))
        }))
    }
}

fn verification_params(request: &RequestKind, version: i16) -> TxnParticipant {
    let (producer, epoch) = producer_of(request).expect("TxnOffsetCommit has a producer");
    let RequestKind::TxnOffsetCommit(request) = request else {
        unreachable!("the caller matched the request type")
    };
    let transactional_id = request.transactional_id.as_str().to_owned();
    TxnParticipant { transactional_id, producer, epoch, adds_partitions: version >= ADDS_PARTITION_FROM }
}

/// Maps a verification error to a code that a producer with this request version handles correctly.
fn map_verification_error(code: ErrorCode, version: i16) -> ErrorCode {
    match code {
        ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
        ErrorCode::TransactionAbortable if version < ABORTABLE_FROM => ErrorCode::InvalidTxnState,
        // Clients retry this error without looking up the coordinator again.
        ErrorCode::NetworkException => ErrorCode::CoordinatorLoadInProgress,
        ErrorCode::UnknownTopicOrPartition | ErrorCode::NotEnoughReplicas | ErrorCode::RequestTimedOut => {
            ErrorCode::CoordinatorNotAvailable
        }
        code => code,
    }
}

/// Replaces COORDINATOR_LOAD_IN_PROGRESS for clients that do not handle it.
fn map_loading_error(mut response: ResponseKind, version: i16) -> ResponseKind {
    if let ResponseKind::TxnOffsetCommit(response) = &mut response
        && version < LOADING_FROM
    {
        let partitions = response.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
        let loading = |code: i16| ErrorCode::from_code(code) == ErrorCode::CoordinatorLoadInProgress;
        for partition in partitions.filter(|partition| loading(partition.error_code)) {
            partition.error_code = ErrorCode::CoordinatorNotAvailable.code();
        }
    }
    response
}

/// Writes transaction markers through the group shards, as long as the coordinator exists.
struct GroupMarkerWriter(Weak<GroupCoordinator>);

impl MarkerWriter for GroupMarkerWriter {
    fn write(&self, partition: PartitionIndex, end: &TransactionEnd) -> Result<MarkerAppended, ErrorCode> {
        let shard = self.0.upgrade().and_then(|groups| groups.runtime.shard(partition.get()));
        shard.ok_or(ErrorCode::NotLeaderOrFollower)?.end_transaction(end)
    }
}

#[cfg(test)]
mod tests {
    use model::ErrorCode;
    use wire::messages::{ResponseKind, TxnOffsetCommitRequest, topic, txn_offset_commit_request};

    use super::{map_loading_error, map_verification_error};

    fn check(code: ErrorCode, by_version: [ErrorCode; 3]) {
        assert_eq!([3, 4, 5].map(|version| map_verification_error(code, version)), by_version, "{code}");
    }

    #[test]
    fn verification_errors_are_mapped_by_request_version() {
        use ErrorCode as E;
        check(E::ProducerFenced, [E::InvalidProducerEpoch; 3]);
        check(
            E::TransactionAbortable,
            [E::InvalidTxnState, E::TransactionAbortable, E::TransactionAbortable],
        );
        check(E::NetworkException, [E::CoordinatorLoadInProgress; 3]);
        check(E::UnknownTopicOrPartition, [E::CoordinatorNotAvailable; 3]);
        check(E::ConcurrentTransactions, [E::ConcurrentTransactions; 3]);
    }

    #[test]
    fn old_clients_do_not_get_coordinator_load_in_progress() {
        let partition = txn_offset_commit_request::TxnOffsetCommitRequestPartition::default();
        let committed = txn_offset_commit_request::TxnOffsetCommitRequestTopic::default();
        let committed = committed.with_name(topic("t")).with_partitions(vec![partition]);
        let request = TxnOffsetCommitRequest::default().with_topics(vec![committed]).into();
        let codes = [1, 2].map(|version| {
            let rejected =
                crate::groups::error_response(&request, version, ErrorCode::CoordinatorLoadInProgress);
            let ResponseKind::TxnOffsetCommit(response) = map_loading_error(rejected, version) else {
                panic!("unexpected response type")
            };
            ErrorCode::from_code(response.topics[0].partitions[0].error_code)
        });
        assert_eq!(codes, [ErrorCode::CoordinatorNotAvailable, ErrorCode::CoordinatorLoadInProgress]);
    }
}
