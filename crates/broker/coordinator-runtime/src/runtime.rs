//! The runtime shared by all coordinators: one shard for each partition of the internal topic that this
//! broker leads.
//!
//! It loads shards, appends their records and sends their responses. It is independent of what a shard
//! stores.

pub mod coordinator_shard;
pub mod responses;
pub mod shard_runtime;
pub mod shards;
