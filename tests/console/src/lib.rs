//! Test harness for the web console: clusters of real processes, a client for the JSON API, and a runner for the
//! browser scripts.
//!
//! All tests of one [`Mode`] share a cluster and run concurrently. So each test creates its own topics, groups and
//! users, stops no node, and expects resources of other tests in every list.

mod api;
pub mod browser;
mod cluster;

use std::time::Duration;

pub use crate::api::{Api, Response};
pub use crate::cluster::{ADMIN, Mode, RESTRICTED, TestCluster, User, open, secured};

/// Time limit for one request or condition. It is long because a busy machine can stall a process for seconds.
pub const TIMEOUT: Duration = Duration::from_secs(90);
