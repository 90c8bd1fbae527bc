//! A lean load generator: pre-encoded requests on plain sockets.
//!
//! It writes and reads many frames per system call, and checks only the length and error codes of a response,
//! so that the server is what is measured.

pub mod churn;
pub mod fetch;
pub mod frames;
pub mod idempotent;
pub mod latencies;
pub mod members;
pub mod open_loop;
pub mod paced;
pub mod produce;
pub mod raw;
pub mod responses;
pub mod schedule;
pub mod serial;
pub mod stream;
pub mod tasks;
pub mod transactional;
