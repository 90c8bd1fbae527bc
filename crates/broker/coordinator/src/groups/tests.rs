//! Scripted tests of the group shard, with one file per subject.

mod causes;
mod consumer;
mod consumer_intervals;
mod failures;
mod loading;
mod migration;
mod offsets;
mod random;
mod random_consumer;
mod random_streams;
mod rebalances;
mod shares;
mod static_members;
mod streams;
mod topologies;
mod trash;
