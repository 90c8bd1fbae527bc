//! Checkers for a simulated run: client histories (Jepsen's anomaly classes), cluster invariants on the
//! nodes' state, and coverage, which shows whether enough happened for a pass to be meaningful.
//!
//! The crate is pure. It takes histories and node views and returns violations, without any IO or clock.

pub mod anomalies;
pub mod copies;
pub mod coverage;
pub mod groups;
pub mod guarantees;
pub mod history;
pub mod invariants;
pub mod keyed;
pub mod mirrors;
pub mod recreated;
pub mod remote_storage;
pub mod replicas;
pub mod retention;
pub mod schemas;
pub mod shares;
pub mod transactions;
pub mod trash;
pub mod trimmed;
pub mod view;
pub mod voters;
