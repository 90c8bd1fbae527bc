//! The share coordinator (KIP-932), which persists the delivery state of share groups. It does no IO.
//!
//! There is one [`ShareShard`] for each partition of `__share_group_state`. A group has a [`PersistedShareState`] for each
//! partition that it consumes: all records below its start offset are completed, and a list of [`PersistedStateBatch`]es
//! has the state of later records.
//!
//! ```text
//!           InitializeShareGroupState              DeleteShareGroupState, or the topic is deleted
//!   no state -------------------------> state -------------------------------------------> no state
//!                                        ^  | the partition leader: ReadShareGroupState, then
//!                                        +--+ WriteShareGroupState for each change
//! ```
//!
//! In the log, a state is a snapshot followed by updates. A new snapshot is written after a number of
//! updates, and periodically for idle states. The start of the log therefore becomes obsolete and is deleted
//! ([`ShareShard::take_prune_offset`]). The topic is not compacted.
//!
//! Two epochs fence stale requests. A read carries the partition's leader epoch and fences earlier leaders.
//! An initialization sets a new state epoch and fences leaders that read the earlier state.
//!
//! If the state is lost, which takes a simultaneous power failure of all replicas, the group continues once
//! its offsets are reset, as in Kafka.
//!
//! # Interface to the runtime
//!
//! The same as that of [`crate::groups`]. The runtime also sets the topic metadata
//! ([`ShareShard::on_metadata_update`]) before loading and after each change, and deletes the log below the
//! prune offset.
//!
//! # Differences from Kafka
//!
//! - A state that is reset keeps fencing earlier leaders. Kafka loses that at its next load.
//! - A repeated initialization in the same epoch, without a start offset, has no effect. In Kafka, a retry
//!   that arrives twice redelivers the records that were accepted in between.
//! - Records are deleted only after this coordinator has seen the snapshots that replace them committed.
//! - The states of topics that were deleted during a failover are deleted after the next load.
//! - Batches with invalid offsets are rejected. Kafka stores them.

mod batches;
mod error;
mod handlers;
mod key;
mod prune;
mod record;
mod route;
mod settings;
mod shard;
mod state;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;

pub use batches::PersistedStateBatch;
pub use error::ShareStateError;
pub use handlers::{NoTopicMetadata, TopicPartitionCounts};
pub use key::ShareCoordinatorKey;
pub use record::ShareReplayError;
pub use route::{empty_response, error_response, join, route};
pub use settings::ShareCoordinatorSettings;
pub use shard::ShareShard;
pub use state::PersistedShareState;
