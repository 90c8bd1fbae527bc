//! The logic of `kastle doctor`, `kastle explain` and `kastle metadata`, without IO or printing.
//!
//! [`history`] turns the records of the metadata log into events with causes, and [`health`] turns observations
//! of a cluster into problems with fixes. A tool gathers the input over the network; a node can gather it locally.
//! [`statistics`] stores a node's last hour of traffic and consumer lag for the web console. [`rebalances`]
//! classifies the reasons of rebalances.
//!
//! Neither guesses. A cause that the log does not show is "unknown", and a check without its input is reported
//! as skipped.

pub mod health;
pub mod history;
pub mod rebalances;
pub mod replay;
pub mod statistics;
mod text;
