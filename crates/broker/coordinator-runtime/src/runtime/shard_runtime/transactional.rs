//! Appends transactional offset commits, and the markers that end their transactions.
//!
//! Markers in `__consumer_offsets` are written under the shard's lock and in its leader epoch, so that the
//! shard applies them in log order with its own records. A marker written around the shard would be applied
//! out of order by a loaded shard, and missed by one that is loading.

use coordinator::groups::GroupShard;
use data_plane::MarkerAppended;
use log::producers::{TransactionEnd, TxnVerification};
use model::{ErrorCode, ProducerEpoch, ProducerId};
use records::batch::BatchProducer;

use crate::runtime::shard_runtime::{ShardRuntime, ShardStage};

/// Offset commits have no sequence number.
const NO_SEQUENCE: i32 = -1;

/// The transaction that records are appended in.
#[derive(Clone, Copy, Debug)]
pub struct TxnContext {
    /// The producer ID.
    pub producer: ProducerId,
    /// The producer epoch.
    pub epoch: ProducerEpoch,
    /// The result of verifying that the partition is part of the transaction.
    pub verification: TxnVerification,
}

impl TxnContext {
    pub(super) fn producer(&self) -> BatchProducer {
        BatchProducer { id: self.producer, epoch: self.epoch, base_sequence: NO_SEQUENCE }
    }
}

impl ShardRuntime<GroupShard> {
    /// Writes a transaction marker. As in Kafka, returns NOT_LEADER_OR_FOLLOWER while the shard is not
    /// loaded, so that the sender retries.
    pub fn end_transaction(&self, end: &TransactionEnd) -> Result<MarkerAppended, ErrorCode> {
        self.with_state(|state| {
            let ShardStage::Open(open) = &mut state.stage else { return Err(ErrorCode::NotLeaderOrFollower) };
            let now = self.now();
            let appended = self.leader.end_transaction(end).map_err(|error| {
                let partition = self.leader.name();
                tracing::info!(%partition, ?end, %error, "cannot write a transaction marker");
                error.code()
            })?;
            open.shard.end_transaction(now, end.producer, end.commit, appended.last);
            open.shard.on_high_watermark(appended.high_watermark);
            self.deliver(open);
            // The background task must recompute its timer, and may have to sync.
            self.wakeup.notify_one();
            Ok(MarkerAppended {
                epoch: self.leader.epoch(),
                last: appended.last,
                needs_sync: appended.sync_is_due,
            })
        })
    }
}
