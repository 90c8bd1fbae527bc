//! The interface from a partition's leader to the share coordinator (KIP-932), like Kafka's `Persister`.
//!
//! A share partition's state outlives its leader, because the coordinator stores it in `__share_group_state`.
//! The leader reads it on the group's first request, and writes each change before it responds to the
//! consumer.
//!
//! Both calls locate the coordinator, and retry while it loads or moves, for as long as a consumer would
//! wait. Their final errors are:
//!
//! | error | meaning |
//! |---|---|
//! | `FencedLeaderEpoch` | a later leader of the partition has contacted the coordinator |
//! | `FencedStateEpoch` | the state was reset since it was read (AlterShareGroupOffsets, deletion) |
//! | `GroupIdNotFound`, `UnknownTopicOrPartition` | the state does not exist |
//! | `CoordinatorNotAvailable` | the result of the write is unknown |

use futures_util::future::BoxFuture;
use model::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicId};

/// Identifies a share partition: a group and a topic partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ShareKey {
    /// The share group.
    pub group: String,
    /// The topic ID.
    pub topic: TopicId,
    /// The partition index.
    pub partition: PartitionIndex,
}

/// The persisted state of a share partition, or an update to it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShareState {
    /// Incremented whenever the state is reset. A write carries the epoch that was read.
    pub state_epoch: i32,
    /// The share-partition start offset. In a read, `None` means that `share.auto.offset.reset` applies. In a
    /// write, `None` leaves it unchanged.
    pub start_offset: Option<Offset>,
    /// The number of records after the start offset that need no more delivery, or `None` if unknown. Used to
    /// compute the group's lag.
    pub delivery_complete_count: Option<i32>,
    /// The states of the records from the start offset on. A read returns them sorted and without overlaps; a
    /// write has only the changed ones.
    pub batches: Vec<StateBatch>,
}

/// A range of records with the same state and delivery count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateBatch {
    /// The first offset.
    pub first: Offset,
    /// The last offset, inclusive.
    pub last: Offset,
    /// Kafka's code: 0 available, 2 acknowledged, 3 archiving, 4 archived. Acquisitions are not persisted.
    pub delivery_state: i8,
    /// The number of delivery attempts.
    pub delivery_count: i16,
}

/// Reads and writes the state of share partitions.
pub trait StatePersister: Send + Sync {
    /// Reads the state of `key`, and fences leaders before `leader_epoch`.
    fn read(
        &self,
        key: ShareKey,
        leader_epoch: LeaderEpoch,
    ) -> BoxFuture<'static, Result<ShareState, ErrorCode>>;

    /// Merges `change` into the state. It is durable when this succeeds.
    fn write(
        &self,
        key: ShareKey,
        leader_epoch: LeaderEpoch,
        change: ShareState,
    ) -> BoxFuture<'static, Result<(), ErrorCode>>;
}
