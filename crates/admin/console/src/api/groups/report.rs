//! The parts that the responses about groups and transactions share.

use client::FanOut;
use net::{Clock, SystemClock};

use crate::error::Notice;

/// The number of notices about statistics. An outage can cause one for each broker.
const NOTICES_MAX: usize = 5;

/// Returns the failures of a report, or else the notices of the brokers' `statistics`, which would repeat them.
pub(crate) fn notices(brokers: FanOut, statistics: Vec<String>) -> Vec<Notice> {
    match brokers.errors.is_empty() {
        true => statistics
            .into_iter()
            .take(NOTICES_MAX)
            .map(|it| Notice::new("STATISTICS_INCOMPLETE", it))
            .collect(),
        false => brokers.errors.into_iter().map(Notice::from).collect(),
    }
}

/// Returns the time in milliseconds since the Unix epoch.
pub(crate) fn now_ms() -> i64 {
    SystemClock::new().wall().get()
}
