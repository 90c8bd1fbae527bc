//! All tests share one binary, so that one test can run while another waits for Kafka.

mod admin;
mod brokers;
mod client_metrics;
mod controllers;
mod diagnosis;
mod exactly_once;
mod groups;
mod handover;
mod kerberos;
mod live;
mod mirrors;
mod mixed_cluster;
mod quorum;
mod quorum_recovery;
mod quotas;
mod records;
mod security;
mod share_consumers;
mod share_groups;
mod shell;
mod streams_groups;
mod takeover;
mod tiered;
mod tool_output;
mod tools;
mod transactions;
