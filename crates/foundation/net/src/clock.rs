//! An injectable clock.
//!
//! Sleeping uses `tokio::time`. Times that are recorded or compared come from a [`Clock`], so that a
//! simulation can control them.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use model::{AgreedTime, Millis, Timestamp};
use tokio::time::Instant;

/// A source of monotonic and wall-clock time, which have distinct types.
pub trait Clock: Send + Sync + 'static {
    /// Returns the monotonic time, for timeouts and sessions.
    fn now(&self) -> Millis;

    /// Returns the wall-clock time, as this machine has it. Stored data never expires by it.
    fn wall(&self) -> Timestamp;

    /// Returns the time for expiry. A node's clock checks it against the other nodes' clocks.
    fn agreed(&self) -> AgreedTime {
        // The wall clock is first, so that a pause between the two readings makes nothing expire earlier.
        self.agreed_at(self.wall(), self.now())
    }

    /// Like [`Self::agreed`], for a caller that has just read both clocks.
    fn agreed_at(&self, wall: Timestamp, _now: Millis) -> AgreedTime {
        AgreedTime::exact(wall)
    }

    /// Like [`Self::agreed`], for erasing data after `retention`. The confirmed time excludes the forward steps of the
    /// time within that period, because a clock that was behind may have stamped the data. Both times for expiry exclude a
    /// downtime that no other clock confirms, because the machine may have booted ahead. May take a lock.
    fn agreed_for(&self, _retention: Duration) -> AgreedTime {
        self.agreed()
    }

    /// Like [`Self::agreed_for`], but an unconfirmed downtime counts as age.
    fn agreed_with_downtime(&self, retention: Duration) -> AgreedTime {
        self.agreed_for(retention)
    }

    /// Returns a distance by which all stamps of the last `period` of running time are ahead of the confirmed time for that period,
    /// as while a clock is in doubt. It gives the age of data that this node has stamped, but not that of other timestamps.
    fn lead_for(&self, _period: Duration) -> Duration {
        Duration::ZERO
    }

    /// Whether a majority of the cluster's clocks confirms the presumed time, so that no single clock can have set it.
    fn has_majority(&self) -> bool {
        false
    }
}

/// The system's clocks.
#[derive(Clone, Copy, Debug)]
pub struct SystemClock {
    start: Instant,
}

impl SystemClock {
    /// A clock whose [`Millis`] count from now.
    pub fn new() -> Self {
        Self { start: Instant::now() }
    }
}

impl Default for SystemClock {
    fn default() -> Self {
        Self::new()
    }
}

impl Clock for SystemClock {
    fn now(&self) -> Millis {
        Millis::default().after(self.start.elapsed())
    }

    fn wall(&self) -> Timestamp {
        // Clamp times before 1970. Record timestamps are informational and do not determine order.
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Timestamp::new(i64::try_from(since.as_millis()).unwrap_or(i64::MAX))
    }
}

/// A clock whose monotonic and wall-clock times both follow tokio's time, and stop when it is paused.
#[derive(Clone, Copy, Debug)]
pub struct VirtualClock {
    start: Instant,
    wall_at_start: Timestamp,
}

impl VirtualClock {
    /// A clock that reads `wall` now.
    pub fn starting_at(wall: Timestamp) -> Self {
        Self { start: Instant::now(), wall_at_start: wall }
    }
}

impl Clock for VirtualClock {
    fn now(&self) -> Millis {
        Millis::default().after(self.start.elapsed())
    }

    fn wall(&self) -> Timestamp {
        let elapsed = i64::try_from(self.start.elapsed().as_millis()).unwrap_or(i64::MAX);
        Timestamp::new(self.wall_at_start.get().saturating_add(elapsed))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use model::{Millis, Timestamp};

    use super::{Clock, VirtualClock};

    #[tokio::test(start_paused = true)]
    async fn a_virtual_clock_moves_only_with_tokios_time() {
        let clock = VirtualClock::starting_at(Timestamp::new(1_000));
        assert_eq!((clock.now(), clock.wall()), (Millis::new(0), Timestamp::new(1_000)));
        tokio::time::advance(Duration::from_millis(250)).await;
        assert_eq!((clock.now(), clock.wall()), (Millis::new(250), Timestamp::new(1_250)));
    }
}
