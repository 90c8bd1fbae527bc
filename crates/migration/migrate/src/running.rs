//! Requests to the running parts of a cluster: Kafka's or Kastle's nodes, and ZooKeeper.

pub mod brokers;
pub mod configs;
pub mod location;
pub mod probe;
pub mod served;
pub mod topic_ids;
pub mod znodes;
