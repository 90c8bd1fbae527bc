//! The group coordinator: a state machine over the records of `__consumer_offsets`, without IO.
//!
//! There is one [`GroupShard`] for each partition of that topic. A shard has two kinds of state:
//!
//! - **Hard state** ([`hard_state`]) is the content of the log. It changes only by replaying records, both while
//!   loading and while handling requests, so a reloaded shard has the same state as the original.
//! - **Soft state** (see [`classic`]) is everything else: pending responses, session timers, rebalance
//!   phases. It is lost with the leadership, and the next coordinator rebuilds it from the hard state.
//!
//! Both are persistent maps that can be cloned in O(1). Each request and each timer is one *operation*, which
//! is rolled back to such a clone if its records cannot be appended. A failed operation leaves no trace, and
//! requests that were pending before it stay pending. Committed offsets have a third version, as of the high
//! watermark, which OffsetFetch reads unless it requires stable offsets.
//!
//! # Interface to the runtime
//!
//! - Metadata: call `set_cluster` before `on_loaded`, and before any request that follows a metadata change.
//! - Loading: call `new`, then `replay` for each record of the partition, then `on_loaded`.
//! - Requests: `handle` returns records. If there are any, append them as one atomic batch and call
//!   `on_appended` or `on_append_failed` before any other method.
//! - Timers: at `next_deadline`, call `tick` until it returns no records, and append each batch as above.
//! - Commits: call `on_high_watermark` when the high watermark advances.
//! - Transactions: append and replay a transactional batch with its producer ([`producer_of`]). When its
//!   marker is in the log, call `end_transaction`, or `replay_end` while loading.
//! - Output: after each call, `take_replies` returns the responses to send, `take_rebalances` the rebalances
//!   to log, and `take_state_ops` the operations for the share coordinator. Report their results with
//!   `on_state_op_result`.
//! - Unloading: `unload` fails all pending requests with NOT_COORDINATOR.
//!
//! The runtime routes requests to shards ([`route()`], [`join`]) and checks authorization and quotas before
//! `handle`. It returns COORDINATOR_LOAD_IN_PROGRESS while a shard loads, and NOT_COORDINATOR for partitions
//! that it does not lead ([`error_response()`]). It resolves topic IDs, and removes unknown and unauthorized
//! topics from OffsetCommit, OffsetFetch and OffsetDelete. It reports deleted topics with
//! [`GroupShard::on_topic_deleted`] and [`GroupShard::on_trash_changed`].
//!
//! # Differences from Kafka
//!
//! - A failed append rolls back the whole operation. If the leader's SyncGroup cannot be written, Kafka
//!   starts a rebalance. Here the leader can retry while the other members keep waiting.
//! - A repeated request completes the earlier one with REBALANCE_IN_PROGRESS. Kafka never responds to the
//!   earlier one.
//! - A rejected JoinGroup does not leave an empty group behind.
//! - The initial rebalance delay runs once from the first join, and is extended only while joins are less
//!   than half of it apart. Kafka checks for new members once per delay, so it waits twice as long for
//!   members that start together.
//! - While a member of a KIP-848 group has changes pending, its heartbeat interval is shortened to 1 s or
//!   half the usual interval (at least 0.2 ms per member in large groups). The same applies to the first
//!   member for 5 s, because others are likely to follow. It does not apply if the round trip exceeds half of
//!   the short interval, because librdkafka uses the interval as its request timeout.
//! - A member's assignment is sent until the member confirms it, because a response may be lost. Kafka sends
//!   it once.
//! - A group whose assignment has a single member may be reassigned after a fifth of the assignment interval,
//!   once no member has joined for a twentieth of it.
//! - Share group members also get the short heartbeat interval, and their first assignment does not wait for
//!   the assignment interval. A failed state initialization is retried in a higher epoch, so a delayed
//!   request is rejected. In Kafka it would make the group consume everything again.
//! - Streams group members also get the short heartbeat interval, unless source topics are missing, and tasks
//!   are sent until they are confirmed. A topology with a duplicate subtopology is rejected as invalid, where
//!   Kafka returns an unknown error.
//! - An empty group is not deleted while it has a pending member ID.
//! - Deleting a topic keeps offsets that were already committed for a new topic of the same name. A deletion
//!   that coincides with a failover is applied after loading.
//! - A regular expression is resolved during the heartbeat that contains it, not in the background, so the
//!   first response has the member's topics. The records are the same as Kafka's, with the expression
//!   directly before the epoch bump.
//! - The `uniform` assignor gives the extra partitions to members that already have them. Kafka uses map
//!   order.
//! - A partition that a classic assignor assigned twice gets one owner in an upgrade. Kafka fails the
//!   upgrade.

pub mod classic;
pub mod cluster;
pub mod consumer;
mod error;
mod error_response;
mod group;
mod handlers;
pub mod hard_state;
pub mod offsets;
mod operation;
pub mod pending_offsets;
mod rebalance_cause;
pub mod record;
mod route;
mod set_error;
mod settings;
mod shard;
pub mod share;
pub mod streams;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
mod timer;
pub mod trash;

pub use cluster::ClusterView;
pub use error_response::error_response;
pub use group::{Group, GroupKind};
pub use handlers::txn_offset_commit::producer_of;
pub use rebalance_cause::{RebalanceCause, RebalanceEvent};
pub use record::GroupReplayError;
pub use route::{join, route};
pub use settings::{ConsumerSettings, GroupSettings, MigrationPolicy, ShareSettings, StreamsSettings};
pub use shard::GroupShard;
pub use share::state_op::{ShareStateAction, ShareStateOp};
