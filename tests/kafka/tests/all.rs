//! One program holds them all: while one test waits for Kafka, another one works.

mod answers;
mod broker;
mod brokers;
mod client_metrics;
mod controllers;
mod exactly_once;
mod groups;
mod hands;
mod quorum;
mod quotas;
mod security;
mod share_groups;
mod shares;
mod shell;
mod streams_groups;
mod takeover;
mod tickets;
mod tiered;
mod tools;
mod transactions;
