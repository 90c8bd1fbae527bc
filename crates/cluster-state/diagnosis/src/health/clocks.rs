//! Checks that the nodes' clocks agree.
//!
//! A node reads its clock at some time between the request and the response, so a measurement is an interval that
//! is as wide as the round trip. Two clocks are skewed only if their intervals are too far apart. A slow response
//! widens an interval, and can therefore hide skew but never feign it.

use crate::health::report::{Check, HealthReport};
use crate::text;

/// The bounds of a clock's difference from the observer's, in milliseconds. It is positive if that clock is ahead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockOffset {
    min: i64,
    max: i64,
}

impl ClockOffset {
    /// The observer's own clock.
    const OBSERVER: Self = Self { min: 0, max: 0 };

    /// Bounds the offset of a clock that read `remote` between the observer's times `sent` and `received`.
    pub fn measure(sent: i64, remote: i64, received: i64) -> Self {
        Self { min: remote.saturating_sub(received.max(sent)), max: remote.saturating_sub(sent) }
    }

    /// The uncertainty in milliseconds.
    pub fn width(self) -> i64 {
        self.max.saturating_sub(self.min)
    }

    /// The most likely offset in milliseconds.
    pub fn middle(self) -> i64 {
        self.min.saturating_add(self.width() / 2)
    }

    /// The least difference between the two clocks that the measurements prove.
    fn distance(self, other: Self) -> i64 {
        self.min.saturating_sub(other.max).max(other.min.saturating_sub(self.max)).max(0)
    }
}

pub(super) fn check(nodes: &[(i32, Result<ClockOffset, String>)], skew_max: i64, report: &mut HealthReport) {
    const FIX: &str =
        "synchronize the clock with NTP. Retention, timestamps, certificates and tokens depend on it";
    let clocks: Vec<(i32, ClockOffset)> = nodes
        .iter()
        .filter_map(|(id, clock)| Some((*id, *report.input(Check::Clocks, Some(*id), clock)?)))
        .collect();
    let precise: Vec<ClockOffset> =
        clocks.iter().map(|(_, clock)| *clock).filter(|it| it.width() <= skew_max).collect();
    // The right time is the one that most clocks agree on. The observer's clock votes too, and breaks a tie.
    let reference = precise.iter().copied().max_by_key(|candidate| {
        let voters = precise.iter().chain([&ClockOffset::OBSERVER]);
        let votes = voters.filter(|other| candidate.distance(**other) <= skew_max).count();
        (votes, -candidate.distance(ClockOffset::OBSERVER))
    });
    let others = if reference.is_some() { "the other clocks" } else { "this machine's" };
    let reference = reference.unwrap_or(ClockOffset::OBSERVER);
    for (id, clock) in clocks {
        if clock.distance(reference) > skew_max {
            let message = format!("the clock of node {id} is {} {others}", difference(clock, reference));
            report.warn((Check::Clocks, "clock-skew"), &[id], message, FIX);
        } else if clock.width() > skew_max {
            report.skip(Check::Clocks, Some(id), "the responses were too slow to compare the clocks");
        }
    }
    if reference.distance(ClockOffset::OBSERVER) > skew_max {
        let message =
            format!("the cluster's clock is {} this machine's", difference(reference, ClockOffset::OBSERVER));
        report.warn(
            (Check::Clocks, "local-clock-skew"),
            &[],
            message,
            "synchronize this machine and the nodes with NTP",
        );
    }
}

fn difference(clock: ClockOffset, reference: ClockOffset) -> String {
    let offset = clock.middle().saturating_sub(reference.middle());
    format!("{} {}", text::duration(offset.unsigned_abs()), if offset > 0 { "ahead of" } else { "behind" })
}
