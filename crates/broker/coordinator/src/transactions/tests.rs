//! Scripted tests of the transaction shard. The expected error codes are those of Kafka 4.3.

mod deferred;
mod end_txn;
mod failures;
mod producers;
mod random;
mod routing;
