//! The checker's model of a topic's agreed retention over time.
//!
//! The instant of a change is unknown, so the periods of two values overlap. An odd file or clock is no input.

use std::time::Duration;

use model::Millis;

/// The agreed `log.trash.retention.ms`, which is also the time for which a change counts as recent.
pub const TRASH_RETENTION: Duration = Duration::from_secs(30);
/// The permitted error of the cluster's time, which travels in heartbeats that faults delay.
const TOLERANCE: Duration = Duration::from_secs(5);
/// The shortest time that a record stays in the trash.
pub const TRASH_STAY_MIN: Duration = TRASH_RETENTION.saturating_sub(TOLERANCE);

/// The values of `retention.ms` of one topic.
#[derive(Clone, Debug)]
pub struct RetentionPolicy {
    /// In order. The last one has no end.
    periods: Vec<Period>,
    /// The time from which any record may be missing from the topic.
    rolled_back: Option<Millis>,
    /// The time by which records may leave the topic early, because their timestamps are of the wrong type.
    backdating: Duration,
}

#[derive(Clone, Copy, Debug)]
struct Period {
    retention: Duration,
    /// The time in which it may advance the log start offset.
    removes: Window,
    /// The time in which it may do so without the trash.
    erases: Window,
    /// It never erases the records that were acknowledged before this time, which an earlier value protects.
    protected_until: Millis,
}

#[derive(Clone, Copy, Debug, Default)]
struct Window {
    from: Millis,
    until: Option<Millis>,
}

impl RetentionPolicy {
    /// Creates the policy of a new topic. With a retention of zero, its records expire on arrival.
    pub fn new(retention: Duration) -> Self {
        let period = Period {
            retention,
            removes: Window::default(),
            erases: Window::default(),
            protected_until: Millis::default(),
        };
        Self { periods: vec![period], rolled_back: None, backdating: Duration::ZERO }
    }

    /// Lets records expire earlier by `backdating`, but only into the trash.
    #[must_use]
    pub fn with_backdating(self, backdating: Duration) -> Self {
        Self { backdating, ..self }
    }

    /// Returns the latest retention.
    pub fn retention(&self) -> Duration {
        self.periods.last().expect("there is an initial period").retention
    }

    /// Records that `retention` may be the agreed value from `now` on.
    pub fn begin_change(&mut self, now: Millis, retention: Duration) {
        let is_stricter = retention < self.retention();
        let protected_until = if is_stricter { now.after(TRASH_STAY_MIN) } else { Millis::default() };
        let window = Window { from: now, until: None };
        self.periods.push(Period { retention, removes: window, erases: window, protected_until });
    }

    /// Records that after `at`, every node knows the latest value or knows that its metadata may be outdated.
    pub fn end_erasures(&mut self, at: Millis) {
        self.shorter_periods().for_each(|period| period.erases.close(at));
    }

    /// Records that after `at`, every node knows the latest value.
    pub fn complete_change(&mut self, at: Millis) {
        self.end_erasures(at);
        self.shorter_periods().for_each(|period| period.removes.close(at));
    }

    /// Records that a replica was rolled back, and may lead. The other replicas then move records to the trash.
    pub fn record_rollback(&mut self, now: Millis) {
        self.rolled_back = self.rolled_back.or(Some(now));
    }

    pub(super) fn has_changed(&self) -> bool {
        self.periods.len() > 1
    }

    pub(super) fn expires_on_arrival(&self) -> bool {
        self.retention().is_zero()
    }

    pub(super) fn expires_at(&self, sent: Millis) -> Millis {
        sent.after(self.retention().saturating_sub(self.backdating))
    }

    /// Returns the earliest time at which a record may be unserved.
    pub(super) fn removable_from(&self, sent: Millis) -> Millis {
        let expiry = self
            .earliest(sent, self.backdating, |period| Some(period.removes))
            .expect("the last period has no end");
        self.rolled_back.map_or(expiry, |at| at.min(expiry))
    }

    /// Returns the earliest time at which a node may erase a record without the trash.
    pub(super) fn erasable_from(&self, sent: Millis, acked: Millis) -> Option<Millis> {
        self.earliest(sent, Duration::ZERO, |period| {
            (period.protected_until <= acked).then_some(period.erases)
        })
        .filter(|_| !self.expires_on_arrival())
    }

    fn earliest(
        &self,
        sent: Millis,
        early_by: Duration,
        window_of: impl Fn(&Period) -> Option<Window>,
    ) -> Option<Millis> {
        let times = self.periods.iter().filter_map(|period| {
            let window = window_of(period)?;
            let time = sent.after(period.retention.saturating_sub(early_by + TOLERANCE)).max(window.from);
            window.until.is_none_or(|until| time <= until).then_some(time)
        });
        times.min()
    }

    /// Longer periods never end, because they still apply to the records that they protect.
    fn shorter_periods(&mut self) -> impl Iterator<Item = &mut Period> {
        let latest = self.retention();
        self.periods.iter_mut().filter(move |period| period.retention < latest)
    }
}

impl Window {
    fn close(&mut self, at: Millis) {
        self.until = self.until.or(Some(at));
    }
}
