//! Replication: replica fetchers, ISR changes, and moves between log directories.

pub mod fetchers;
pub mod isr;
pub mod moves;
