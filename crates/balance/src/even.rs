//! Spreads what a cluster has over the brokers that take replicas.
//!
//! What counts, the first most:
//!
//! 1. a partition's replicas lie in as many racks as can be,
//! 2. each broker has as many replicas of a topic as another, for partitions of one topic have much the same traffic,
//! 3. and as many of all topics,
//! 4. and as many bytes.
//!
//! Each step makes one of them better and none before it worse. So the search ends, and finds nothing to do in its own
//! result. Leaders come last: to change them copies nothing.

mod bytes;
pub mod leaders;
mod replicas;

use crate::board::Board;

/// Moves replicas until no single step helps.
pub fn replicas(board: &mut Board<'_>) {
    loop {
        let mut steps = replicas::spread_over_racks(board);
        steps += board.scopes().map(|among| replicas::level(board, among)).sum::<usize>();
        steps += bytes::level(board);
        if steps == 0 {
            return;
        }
    }
}
