//! The request and timer handlers of a group shard: one file per API, and the code that they share.

pub(crate) mod classic;
pub(crate) mod consumer;
pub(crate) mod delete_groups;
pub(crate) mod deleted_topics;
pub(crate) mod describe_groups;
pub(crate) mod dispatch;
pub(crate) mod expire;
pub(crate) mod list_groups;
pub(crate) mod offset_commit;
pub(crate) mod offset_delete;
pub(crate) mod offset_fetch;
pub(crate) mod rebalance;
pub(crate) mod share;
pub(crate) mod streams;
pub(crate) mod txn_offset_commit;
