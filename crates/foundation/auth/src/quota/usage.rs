//! Measures the recent usage of clients that have a quota.
//!
//! Kafka measures a rate over `quota.window.num` samples of `quota.window.size.seconds`, and assumes that a
//! new client was idle for all samples but one, which allows an initial burst. Kastle allows the same burst,
//! but measures the rate from the time when the client became busy, so old usage does not expire while the
//! client stays active. In Kafka a client at full speed alternates between a window's worth of traffic and a
//! long pause; here it proceeds evenly at its quota. A client that pauses gets a new window.
//!
//! ```text
//!   usage, in seconds at the quota
//!   10 |-------------/    a burst, then a trickle until the quota has caught up,
//!      |          /       then the rate of the quota
//!      |       /
//!    0 +-------------+--> seconds
//! ```

use std::collections::BTreeMap;
use std::time::Duration;

use core::net::IpAddr;
use model::Millis;

use crate::quota::{QuotaStatus, QuotaType};

/// The window over which rates are measured.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Window {
    /// `quota.window.num`.
    pub samples: u32,
    /// `quota.window.size.seconds`.
    pub size: Duration,
}

impl Window {
    /// Returns the burst allowed to a new client, in seconds at its quota.
    fn burst_seconds(self, quota_type: QuotaType) -> f64 {
        let samples =
            if is_refilled(quota_type) { self.samples } else { self.samples.saturating_sub(1).max(1) };
        (self.size * samples).as_secs_f64()
    }
}

/// Identifies the clients that share one quota.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct UsageKey {
    quota_type: QuotaType,
    user: Option<Box<[u8]>>,
    client: Option<Box<[u8]>>,
}

/// Only this many bytes of a name are significant, because clients choose the names and each is held for a
/// while.
const NAME_BYTES_MAX: usize = 256;
/// The maximum number of tracked keys. At the limit all usage is reset, which never throttles a client
/// wrongly.
pub(super) const KEYS_MAX: usize = 50_000;
/// The maximum throttle time, in seconds.
const THROTTLE_SECONDS_MAX: f64 = 3600.0;
/// After a full burst, a client may continue at its quota divided by this until the quota has caught up.
/// Small requests then do not wait for seconds, and the rate over the window stays within 5% of the quota.
const TRICKLE: f64 = 20.0;

impl UsageKey {
    pub(super) fn for_client(quota_type: QuotaType, user: Option<&str>, client: Option<&str>) -> Self {
        let short = |name: &str| name.as_bytes()[..name.len().min(NAME_BYTES_MAX)].into();
        Self { quota_type, user: user.map(short), client: client.map(short) }
    }

    pub(super) fn for_address(address: IpAddr) -> Self {
        Self::for_client(QuotaType::ConnectionCreation, None, Some(&address.to_canonical().to_string()))
    }
}

/// The usage of one key since it was last idle.
#[derive(Clone, Copy, Debug)]
struct Meter {
    limit: f64,
    since: Millis,
    /// The usage, in seconds at the quota.
    used: f64,
}

impl Meter {
    fn new(now: Millis, limit: f64) -> Self {
        Self { limit, since: now, used: 0.0 }
    }

    fn elapsed(&self, now: Millis) -> f64 {
        now.since(self.since).as_secs_f64()
    }

    /// Whether the client is entitled to the same burst as a new one.
    fn is_idle(&self, now: Millis, quota_type: QuotaType, burst: f64) -> bool {
        let full = if is_refilled(quota_type) { 0.0 } else { burst };
        self.elapsed(now) - self.used >= full
    }

    /// Returns the remaining allowance and the throttle time, both in seconds.
    fn balance(&self, now: Millis, quota_type: QuotaType, burst: f64) -> (f64, f64) {
        let elapsed = self.elapsed(now);
        if is_refilled(quota_type) {
            let remaining = burst + elapsed - self.used;
            return (remaining.max(0.0), (-remaining).max(0.0));
        }
        let remaining = elapsed.max(burst + elapsed / TRICKLE) - self.used;
        // The time at which the allowance reaches the usage.
        let allowed_at = self.used.min((self.used - burst) * TRICKLE);
        (remaining.max(0.0), (allowed_at - elapsed).max(0.0))
    }
}

/// Whether the burst allowance refills while a client is active, as in the token bucket of KIP-599.
const fn is_refilled(quota_type: QuotaType) -> bool {
    matches!(quota_type, QuotaType::ControllerMutation)
}

#[derive(Debug, Default)]
pub(super) struct UsageTracker {
    window: Window,
    meters: BTreeMap<UsageKey, Meter>,
    swept_at: Millis,
}

impl UsageTracker {
    pub(super) fn new(window: Window) -> Self {
        Self { window, meters: BTreeMap::new(), swept_at: Millis::default() }
    }

    /// Records the usage `amount` against a quota of `limit` per second.
    pub(super) fn record(&mut self, now: Millis, key: UsageKey, limit: f64, amount: f64) -> QuotaStatus {
        let quota_type = key.quota_type;
        let burst = self.window.burst_seconds(quota_type);
        self.sweep(now);
        let meter = self.meters.entry(key).or_insert_with(|| Meter::new(now, limit));
        if meter.limit != limit || meter.is_idle(now, quota_type, burst) {
            *meter = Meter::new(now, limit);
        }
        if amount != 0.0 {
            // A quota of zero results in the maximum throttle time.
            let used = meter.used + amount / limit.max(0.0);
            meter.used = used.clamp(0.0, meter.elapsed(now) + THROTTLE_SECONDS_MAX);
        }
        let (remaining, throttle_seconds) = meter.balance(now, quota_type, burst);
        QuotaStatus {
            throttle_time: Duration::from_secs_f64(throttle_seconds),
            remaining: remaining * limit,
            limit,
        }
    }

    /// Drops idle keys once per window, and all keys when there are too many.
    fn sweep(&mut self, now: Millis) {
        if now.since(self.swept_at) >= self.window.size * self.window.samples {
            self.swept_at = now;
            let window = self.window;
            self.meters.retain(|UsageKey { quota_type, .. }, meter| {
                !meter.is_idle(now, *quota_type, window.burst_seconds(*quota_type))
            });
        }
        if self.meters.len() >= KEYS_MAX {
            self.meters.clear();
        }
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.meters.len()
    }
}
