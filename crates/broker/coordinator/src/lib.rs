//! The group, transaction and share coordinators, as state machines without IO.
//!
//! Each has one shard per partition of its internal topic: [`groups`] for groups and their offsets,
//! [`transactions`] for transactions, and [`shares`] for the delivery state of share groups. All work alike:
//! a shard handles a [`ShardRequest`], returns records to append as one batch, and holds back the response until they
//! are committed ([`pending_commits`]). A new coordinator is another module beside them.

pub mod call;
mod failure;
pub mod groups;
mod pattern;
pub mod pending_commits;
mod record;
mod route;
pub mod shares;
#[cfg(test)]
mod testing;
pub mod transactions;

pub use call::{Caller, ClientInfo, Now, RequestToken, ShardReply, ShardRequest};
pub use failure::AppendFailure;
pub use record::Record;
pub use route::Route;
