//! Harness that runs popular Kafka clients as separate processes against real nodes.
//!
//! Tests that need an external client are ignored by default. With `--include-ignored`, a missing client fails the
//! test with its install command.
//!
//! `scenario` runs the same sequence of membership changes with every client, and `checker`
//! verifies what the members consumed and committed.

pub mod checker;
mod find;
mod member;
mod output;
pub mod scenario;

pub use find::{
    Client, confluent_go, confluent_javascript, confluent_kafka, confluent_python, franz_go, java,
    kafka_python, kafkajs, kcat, kcat_in_groups, python, rdkafka,
};
pub use member::first_records;
