//! The due times of open-loop requests, which are evenly spaced and independent of the responses.

use std::time::Duration;

const NANOS_PER_SECOND: u128 = 1_000_000_000;

/// A fixed rate for a fixed number of requests. Times are relative to the start of the run.
#[derive(Clone, Copy, Debug)]
pub struct Schedule {
    per_second: u32,
    requests: usize,
}

impl Schedule {
    /// Creates a schedule that lasts `duration`. A rate of zero is raised to one.
    pub fn new(per_second: u32, duration: Duration) -> Self {
        let per_second = per_second.max(1);
        Self { per_second, requests: (duration.as_secs_f64() * f64::from(per_second)).ceil() as usize }
    }

    /// Returns the total number of requests.
    pub fn requests(&self) -> usize {
        self.requests
    }

    /// Returns the time at which request `number` is due. The first is due at once.
    pub fn due(&self, number: usize) -> Duration {
        Duration::from_nanos((number as u128 * NANOS_PER_SECOND).div_ceil(u128::from(self.per_second)) as u64)
    }

    /// Returns the number of requests that are due after `elapsed`.
    pub fn due_by(&self, elapsed: Duration) -> usize {
        let last = elapsed.as_nanos() * u128::from(self.per_second) / NANOS_PER_SECOND;
        self.requests.min(last as usize + 1)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::Schedule;

    #[test]
    fn all_requests_of_a_stall_are_due_after_it() {
        let schedule = Schedule::new(1_000, Duration::from_secs(2));
        assert_eq!(schedule.due_by(Duration::ZERO), 1);
        assert_eq!(schedule.due_by(Duration::from_millis(500)), 501);
        assert_eq!(schedule.due_by(Duration::from_secs(60)), 2_000);
    }

    #[test]
    fn a_request_is_due_exactly_at_its_due_time() {
        let schedule = Schedule::new(7_919, Duration::from_secs(100));
        for number in [1, 2, 7_918, 7_919, 700_000] {
            assert_eq!(schedule.due_by(schedule.due(number)), number + 1);
            assert_eq!(schedule.due_by(schedule.due(number) - Duration::from_nanos(1)), number);
        }
        assert_eq!(schedule.due(7_919 * 50), Duration::from_secs(50));
    }
}
