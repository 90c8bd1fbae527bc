//! Runs the group, transaction and share coordinators of a broker.
//!
//! The pure `coordinator` crate holds their logic. This crate authorizes and routes requests, appends the
//! resulting records, and holds back responses until those are committed. To add a coordinator, add a module
//! beside `groups`, `transactions` and `shares`, and run its shards in `runtime`.

pub mod groups;
pub mod internal_topics;
mod runtime;
pub mod shares;
pub mod transactions;
