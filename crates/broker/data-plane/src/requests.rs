//! Request handlers, one module per API.

pub mod alter_replica_log_dirs;
pub mod catch_up;
pub mod delete_records;
pub mod describe_producers;
pub mod fetch;
pub mod hints;
pub mod leader_epoch;
pub mod list_offsets;
pub mod log_dirs;
pub mod produce;
pub mod producer_ids;
pub mod share;
pub mod write_txn_markers;
