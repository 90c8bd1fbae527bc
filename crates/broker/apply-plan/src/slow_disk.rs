//! Decides whether a log directory is slow, from the latency of its writes and that of the other brokers.
//!
//! ```text
//!   normal --slow at 24 of 40 checks--> slow --15 checks far behind its peers--> outlier
//!      ^------- fast for 15 checks, or for 1, 4, then 16 minutes after a demotion ---+
//! ```
//!
//! A demotion removes the load, which can make a weak disk look healthy. So each repeated demotion lasts longer.

use std::time::Duration;

/// Faster writes are not recorded.
pub const RECORDED_MIN: Duration = Duration::from_millis(100);
/// The latency from which a disk can be an outlier. It recovers below half of it.
const OUTLIER_MIN: Duration = Duration::from_secs(1);
/// The least ratio of an outlier's latency to that of its peers.
const OUTLIER_FACTOR: u32 = 4;
/// The latency that is reported even if the peers have it too.
const REPORTED_MIN: Duration = Duration::from_secs(2);
/// The checks, one per second, over which the latency is measured.
const WINDOW_CHECKS: usize = 40;
/// The latency is the highest one that this many of them reach.
const SLOW_CHECKS: usize = 24;
/// The most checks that one write counts for, so that one stall or a paused process does not make a disk slow.
const WRITE_CHECKS_MAX: u64 = 10;
/// Consecutive checks as an outlier before a demotion. Peers with the same problem report it meanwhile.
const DEMOTION_CHECKS: u32 = 15;
/// The fast checks before a recovery, by the number of recent demotions.
const RECOVERY_CHECKS: [u32; 4] = [15, 60, 240, 960];
/// The fast checks after which earlier demotions no longer count.
const RESET_CHECKS: u32 = 3_600;

/// The state of a log directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskSpeed {
    /// It is healthy.
    Normal,
    /// It is degraded, because it is slow or was recently.
    Slow,
    /// It is also far slower than its peers, which should take over.
    Outlier,
}

/// The state of the other brokers.
#[derive(Clone, Copy, Debug, Default)]
pub struct PeerDisks {
    /// The median of their latencies, or zero if it is unknown.
    pub latency: Duration,
    /// Whether most brokers are degraded. That prevents demotions, so a disk that is fast again must not count for long.
    pub are_most_degraded: bool,
}

/// The recent write latencies of one log directory.
#[derive(Clone, Debug)]
pub struct LatencyHistory {
    /// The latency at each check, the latest first.
    window: [Duration; WINDOW_CHECKS],
    /// The remaining checks for which the latest latency counts.
    write_checks: u64,
    /// The worst state since the last recovery.
    worst: DiskSpeed,
    outlier_checks: u32,
    fast_checks: u32,
    demotions: usize,
}

impl Default for LatencyHistory {
    fn default() -> Self {
        Self {
            window: [Duration::ZERO; WINDOW_CHECKS],
            write_checks: 0,
            worst: DiskSpeed::Normal,
            outlier_checks: 0,
            fast_checks: 0,
            demotions: 0,
        }
    }
}

impl LatencyHistory {
    /// Adds a check, with the `slowest` write that has completed since the last one.
    pub fn check(&mut self, slowest: Duration, peers: PeerDisks) -> DiskSpeed {
        self.add(slowest);
        let latency = self.latency();
        let is_outlier = latency >= OUTLIER_MIN && latency / OUTLIER_FACTOR >= peers.latency;
        let is_slow = is_outlier || latency >= REPORTED_MIN;
        let is_fast = !is_slow && latency / 2 < peers.latency.max(OUTLIER_MIN / 4);
        self.outlier_checks = if is_outlier { self.outlier_checks.saturating_add(1) } else { 0 };
        self.fast_checks = if is_fast { self.fast_checks.saturating_add(1) } else { 0 };
        if self.fast_checks >= RESET_CHECKS {
            self.demotions = 0;
        }
        let was_demoted = self.worst == DiskSpeed::Outlier;
        if self.outlier_checks >= DEMOTION_CHECKS {
            self.demotions = (self.demotions + usize::from(!was_demoted)).min(RECOVERY_CHECKS.len() - 1);
            self.worst = DiskSpeed::Outlier;
            return DiskSpeed::Outlier;
        }
        let demotions = if was_demoted && !peers.are_most_degraded { self.demotions } else { 0 };
        if self.fast_checks >= RECOVERY_CHECKS[demotions] {
            self.worst = DiskSpeed::Normal;
        } else if is_slow && !was_demoted {
            self.worst = DiskSpeed::Slow;
        }
        if self.worst == DiskSpeed::Normal { DiskSpeed::Normal } else { DiskSpeed::Slow }
    }

    /// Returns the latency that the writes had for most of the recent time.
    pub fn latency(&self) -> Duration {
        let mut sorted = self.window;
        sorted.sort_unstable();
        sorted[WINDOW_CHECKS - SLOW_CHECKS]
    }

    fn add(&mut self, slowest: Duration) {
        let mut latency = self.window[0];
        self.write_checks = self.write_checks.saturating_sub(1);
        // A write counts until the next probe would complete, unless a similar or slower one follows.
        if self.write_checks == 0 || slowest >= latency / 2 {
            (latency, self.write_checks) =
                (slowest, slowest.as_secs().saturating_add(2).min(WRITE_CHECKS_MAX));
        }
        self.window.rotate_right(1);
        self.window[0] = latency;
    }
}

#[cfg(test)]
mod tests {
    use super::DiskSpeed::{Normal, Outlier, Slow};
    use super::*;

    /// Runs `checks`, with a write of `write_ms` at every fourth one, and returns the last state.
    fn run(history: &mut LatencyHistory, checks: u32, write_ms: u64, peers: PeerDisks) -> DiskSpeed {
        let write = |check: u32| Duration::from_millis(if check.is_multiple_of(4) { write_ms } else { 0 });
        let mut speed = Normal;
        for check in 0..checks {
            speed = history.check(write(check), peers);
        }
        speed
    }

    #[test]
    fn a_disk_is_compared_with_its_peers_over_time() {
        for (checks, write_ms, peers_ms, expected) in [
            (23, 2_000, 0, Normal),
            (24, 2_000, 0, Slow),
            (38, 2_000, 0, Outlier),
            (200, 900, 0, Normal),
            (200, 1_200, 200, Outlier),
            (200, 1_200, 900, Normal),
            (200, 2_000, 900, Slow),
            (200, 3_000, 3_000, Slow),
        ] {
            let peers = PeerDisks { latency: Duration::from_millis(peers_ms), are_most_degraded: false };
            let speed = run(&mut LatencyHistory::default(), checks, write_ms, peers);
            assert_eq!(speed, expected, "{checks} {write_ms} {peers_ms}");
        }
    }

    #[test]
    fn occasional_stalls_are_normal() {
        for (seconds, interval) in [(3, 10), (600, 30)] {
            let mut history = LatencyHistory::default();
            for check in 0..200_u32 {
                let slowest = Duration::from_secs(if check.is_multiple_of(interval) { seconds } else { 0 });
                assert_eq!(history.check(slowest, PeerDisks::default()), Normal);
            }
        }
    }

    #[test]
    fn each_repeated_demotion_lasts_longer_unless_most_brokers_are_degraded() {
        let mut history = LatencyHistory::default();
        for (idle, are_most_degraded, recovery) in [
            (0, false, 60),
            (0, false, 240),
            (0, false, 960),
            (0, false, 960),
            (0, true, 15),
            (3_600, false, 60),
        ] {
            let peers = PeerDisks { latency: Duration::ZERO, are_most_degraded };
            run(&mut history, idle, 0, peers);
            assert_eq!(run(&mut history, 60, 2_000, peers), Outlier);
            assert_eq!(run(&mut history, recovery + 10, 0, peers), Slow);
            assert_eq!(run(&mut history, 10, 0, peers), Normal);
        }
    }
}
