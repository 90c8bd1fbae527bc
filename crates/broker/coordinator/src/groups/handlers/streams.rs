//! The request and timer handlers of streams groups (KIP-1071).

mod context;
pub(crate) mod describe;
mod endpoints;
pub(crate) mod heartbeat;
pub(crate) mod leave;
mod member;
mod reconcile;
mod records;
mod target;
pub(crate) mod timers;
pub(crate) mod topology;
