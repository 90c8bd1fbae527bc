//! Operations on transactions: their state on the coordinators and in the partitions, and finding hanging ones.

pub mod coordinators;
pub mod hanging;
pub mod producers;
mod visibility;
