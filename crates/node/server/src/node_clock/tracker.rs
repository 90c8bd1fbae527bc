//! Maintains a node's reference time, from the cluster's time or else from the node's own clocks.
//!
//! ```text
//!   any state ------------ the cluster's time --------------------------> Cluster
//!   Waiting, Standalone -- a lasting tie, unless it confirms the node --> Disputed
//!   Cluster -------------- a tie with an earlier clock ------------------> Disputed
//!   Waiting -------------- any other lasting lack of a majority --------> Standalone
//!   Cluster, Disputed ---- a day without confirmation ------------------> Standalone
//!   any state ------------ a pause, which counts as a restart ----------> Waiting
//! ```
//!
//! [`Trust::EarlierSupported`] is a form of `Disputed`.
//!
//! Invariant: without other clocks, a jump of the wall clock moves the reference only after it has lasted for a day.
//! Invariant: without a majority, the time of a broker's registration replaces a reference that its [`TimeOrigin`] does not support.
//! Invariant: a move of the reference beyond a time by which the node may have stamped data is recorded as a step.
//! Invariant: so is a gap after the saved time that exceeds the growth of the cluster's uptime by more than an hour.
//! Invariant: so is the return of the wall clock after a backward jump that no other clocks have contradicted.
//! Invariant: a tie leaves no reference later than its earlier clock, because a machine may run too fast.
//! Invariant: once it has outrun that clock, its own running time no longer advances the reference in that dispute.
//! Invariant: a shorter downtime that only the node's own clock shows is recorded until other clocks set the reference.

use std::ops::RangeInclusive;
use std::time::Duration;

use model::{Millis, Timestamp};

use super::reference::{Reading, Reference, TOLERANCE_MS, Trust, agree, offset_of, time_at};
use super::samples::Median;
use super::stamps::StampHistory;
use super::steps::{ClockSteps, DOWNTIMES_MAX, Jump, STEPS_MAX};

/// The time in which all running nodes reach a new active controller.
const SAMPLES_WAIT: Duration = Duration::from_secs(10);
/// The longest wait for a first response, so that an exchange that always fails does not stop retention.
const RESPONSE_WAIT: Duration = Duration::from_secs(600);
/// The running time for which the reference outweighs the wall clock. It is the default retention of the trash.
const DOUBT_PERIOD: Duration = Duration::from_secs(24 * 3_600);
/// The longest gap after the saved time that is accepted as downtime. A longer one is treated as a jump.
pub(super) const DOWNTIME_MAX_MS: i64 = 3_600_000;
/// The change of the reference time after which it is saved again. It is far below the accepted downtime.
const SAVE_INTERVAL_MS: u64 = 300_000;
/// The correction per tick for the drift between the two clocks of a machine.
const DRIFT_MAX_MS: i64 = 1;

/// The evidence that a node has for its reference.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TimeOrigin {
    /// The wall clock of a new node, at its first start or as the files of that start show it.
    WallClock = 0,
    /// The modification times of its files, as after an upgrade or a migration.
    Files = 1,
    /// A comparison with the cluster's time, or of those files with the time of its registration.
    Compared = 2,
    /// A new broker's comparison with the time of its registration, or a dispute among the brokers. The time may be that of
    /// the controller's machine, so the controller cannot confirm it.
    Unconfirmed = 3,
}

/// The state that outlasts a restart.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SavedTime {
    /// The reference time.
    pub(super) time: Timestamp,
    /// The cluster's uptime at that time.
    pub(super) uptime_ms: i64,
    /// Whether no other clock had confirmed the time. A later time after the restart may then be a correction.
    pub(super) may_be_behind: bool,
    pub(super) origin: TimeOrigin,
    /// The distance of the wall clock behind that time, if no other clocks show which is right.
    pub(super) lag_ms: i64,
    pub(super) jump: Jump,
    pub(super) steps: Vec<Jump>,
    pub(super) downtimes: Vec<Jump>,
}

/// The state machine of the reference time.
pub(super) struct TimeTracker {
    reference: Reference,
    /// The last time that other clocks set or confirmed the reference, or else the start.
    compared_at: Millis,
    /// The first of the consecutive comparisons without a clear result.
    undecided_since: Option<Millis>,
    /// Whether the reference continues the saved time, and so lacks the downtime.
    lacks_downtime: bool,
    /// Whether the saved time was the cluster's, and no other clocks have set the reference since.
    resumes_cluster_time: bool,
    /// Whether the node has seen enough other clocks, or has stopped waiting for them.
    may_stamp: bool,
    /// The lowest offset by which the node may have stamped data since the cluster last confirmed its time.
    stamp_offset: Option<i64>,
    /// The offset of the cluster's uptime: the total time for which at least one node has run. No wall clock affects it.
    uptime_offset: i64,
    /// The offset of the saved time, plus the part of the downtime that is accounted for: other nodes ran in it, or the
    /// reference includes it. `None` once the node has had the cluster's time.
    accounted_offset: Option<i64>,
    origin: TimeOrigin,
    /// The offset of the controller's clock at this broker's registration, until the node has chosen its reference.
    registered_offset: Option<i64>,
    /// That offset, unless the node's history showed that it is too early, until the node has the cluster's time.
    controller_offset: Option<i64>,
    /// Whether the controller sends no clock of its own. Otherwise its time at the registration would count twice.
    counts_registration: bool,
    /// The offset of the wall clock while it is behind a reference that no other clocks confirm.
    lagging_offset: Option<i64>,
    /// The last offset of the cluster's time before a dispute, or else its first one. The reference falls from there if this
    /// machine runs too fast.
    dispute_start: Option<i64>,
    /// The smallest difference of the wall clock from the reference since they began to differ. A further jump gets its
    /// own period afterwards.
    jump: Jump,
    stamps: StampHistory,
    steps: ClockSteps<STEPS_MAX>,
    downtimes: ClockSteps<DOWNTIMES_MAX>,
    last_tick: Reading,
}

impl SavedTime {
    /// Whether it differs enough from the state in the file to be written.
    pub(crate) fn outdates(&self, written: &Self) -> bool {
        self.time.get().abs_diff(written.time.get()) >= SAVE_INTERVAL_MS
            || (self.may_be_behind, self.origin) != (written.may_be_behind, written.origin)
            || !agree(self.lag_ms, written.lag_ms)
            || self.sizes().ne(written.sizes())
    }

    fn sizes(&self) -> impl Iterator<Item = i64> {
        self.steps.iter().chain(&self.downtimes).map(|it| it.size_ms)
    }
}

impl TimeTracker {
    pub(super) fn new(reading: Reading, saved: Option<SavedTime>) -> Self {
        let offset = offset_of(saved.as_ref().map_or(reading.wall, |it| it.time), reading.now);
        let uptime = Timestamp::new(saved.as_ref().map_or(0, |it| it.uptime_ms));
        let mut tracker = Self {
            reference: Reference::new(Trust::Waiting, offset),
            compared_at: reading.now,
            undecided_since: None,
            lacks_downtime: saved.is_some(),
            resumes_cluster_time: saved.as_ref().is_some_and(|it| !it.may_be_behind),
            may_stamp: false,
            stamp_offset: None,
            uptime_offset: offset_of(uptime, reading.now),
            accounted_offset: saved.is_some().then_some(offset),
            origin: saved.as_ref().map_or(TimeOrigin::WallClock, |it| it.origin),
            registered_offset: None,
            controller_offset: None,
            counts_registration: false,
            lagging_offset: None,
            dispute_start: None,
            jump: Jump::default(),
            stamps: StampHistory::default(),
            steps: ClockSteps::default(),
            downtimes: ClockSteps::default(),
            last_tick: reading,
        };
        if let Some(saved) = saved {
            tracker.jump = saved.jump;
            tracker.lagging_offset = (saved.lag_ms > 0).then(|| offset - saved.lag_ms);
            tracker.stamp_offset = saved.may_be_behind.then_some(offset);
            for step in saved.steps {
                tracker.steps.record(step, reading.now);
            }
            for downtime in saved.downtimes {
                tracker.downtimes.record(downtime, reading.now);
            }
        }
        tracker.tick(reading);
        tracker
    }

    /// Continues as after a restart of a node that stopped at `paused_at`. Returns false if the node still waits for the time,
    /// as during a long startup.
    pub(super) fn resume(&mut self, paused_at: Millis, reading: Reading) -> bool {
        let Some(saved) = self.saved(paused_at) else { return false };
        // The broker does not register again. A jump ahead would not make it the earlier clock of a tie.
        let Self { controller_offset, counts_registration, .. } = *self;
        *self = Self { controller_offset, counts_registration, ..Self::new(reading, Some(saved)) };
        self.allow_stamps();
        true
    }

    pub(super) fn reference(&self) -> Reference {
        self.reference
    }

    pub(super) fn may_stamp(&self) -> bool {
        self.may_stamp
    }

    /// Lets the node stamp data by the latest time that it knows.
    pub(super) fn allow_stamps(&mut self) {
        self.may_stamp = true;
        self.stamp_offset.get_or_insert(self.reference.later.max(self.last_tick.offset()));
    }

    /// Returns the offset of the reference, if that came from the cluster.
    pub(super) fn kept_offset(&self) -> Option<i64> {
        (self.reference.trust == Trust::Cluster).then_some(self.reference.offset)
    }

    /// Returns the offset that another node's clock can confirm: the cluster's time, or else the controller's if this node's
    /// clock has jumped beyond it. The latter never agrees with this clock, so one machine cannot confirm itself.
    pub(super) fn expected_offset(&self, reading: Reading) -> Option<i64> {
        let has_jumped =
            |registered: &i64| reading.offset() - self.reference.offset.max(*registered) > TOLERANCE_MS;
        self.kept_offset().or(self.counted_registration().filter(has_jumped))
    }

    pub(super) fn is_disputed(&self) -> bool {
        self.reference.trust.is_dispute()
    }

    /// Returns the difference of the wall clock from the reference, or from the other side of a dispute.
    pub(super) fn skew_ms(&self, reading: Reading) -> i64 {
        let Reference { offset, later, .. } = self.reference;
        let skew = reading.offset() - if agree(offset, reading.offset()) { later } else { offset };
        // A long downtime is no evidence of a wrong clock.
        if self.lacks_downtime { skew.min(0) } else { skew }
    }

    /// Returns the total size of the steps in the last `period` of running time, including one since the last tick, and the
    /// unconfirmed downtime that exceeds its limit.
    pub(super) fn skipped_ms(&self, period: Duration, reading: Reading) -> i64 {
        let excess_ms = (self.downtimes.total_ms(period, reading.now) - DOWNTIME_MAX_MS).max(0);
        let unrecorded_ms = self.regained_ms(reading) + excess_ms;
        self.steps.total_ms(period, reading.now).saturating_add(unrecorded_ms)
    }

    /// Notes the clock by which the node stamps data now.
    pub(super) fn note_stamp(&mut self, reading: Reading) {
        self.stamps.record(offset_of(self.reference.agreed(reading).stamp, reading.now), reading.now);
    }

    /// Returns the current time by the earliest clock that has stamped data in the last `period`, if the node has run that long.
    /// The time that was gained in a dispute counts neither as a lead nor toward the period, because it may not have passed.
    pub(super) fn earliest_stamp(&self, period: Duration, now: Millis) -> Option<Timestamp> {
        let gained_ms = self.gained_ms();
        let period = period.saturating_add(Duration::from_millis(gained_ms.unsigned_abs()));
        self.stamps.lowest_offset(period, now).map(|it| time_at(it - gained_ms, now))
    }

    /// Returns the distance by which the monotonic clock has outrun the reference in a dispute.
    fn gained_ms(&self) -> i64 {
        self.dispute_start.map_or(0, |it| (it - self.reference.offset).max(0))
    }

    /// Returns the downtime in the last `period` of running time that no other clocks have confirmed. It is limited, so that
    /// frequent restarts do not stop retention.
    pub(super) fn unconfirmed_downtime_ms(&self, period: Duration, now: Millis) -> i64 {
        self.downtimes.total_ms(period, now).min(DOWNTIME_MAX_MS)
    }

    /// Returns the distance by which a lagging wall clock has returned toward the reference. Its lag may have been the correction
    /// of a wrong reference.
    fn regained_ms(&self, reading: Reading) -> i64 {
        let confirmed = reading.offset().min(self.reference.offset);
        self.lagging_offset.filter(|it| confirmed - it > TOLERANCE_MS).map_or(0, |it| confirmed - it)
    }

    fn track_lag(&mut self, reading: Reading) {
        let (wall, regained_ms) = (reading.offset(), self.regained_ms(reading));
        self.steps.record(Jump { size_ms: regained_ms, age: Duration::ZERO }, reading.now);
        let is_lagging = self.reference.offset - wall > TOLERANCE_MS
            && (self.reference.trust == Trust::Standalone || self.lagging_offset.is_some());
        let lowest = self.lagging_offset.map_or(wall, |it| wall.min(it + regained_ms));
        self.lagging_offset = is_lagging.then_some(lowest);
    }

    pub(super) fn saved(&self, now: Millis) -> Option<SavedTime> {
        (self.reference.trust != Trust::Waiting).then(|| SavedTime {
            time: time_at(self.saved_offset(), now),
            uptime_ms: self.uptime_ms(now),
            may_be_behind: self.reference.trust != Trust::Cluster,
            origin: self.origin,
            lag_ms: self.lagging_offset.map_or(0, |it| self.reference.offset - it),
            jump: self.jump,
            steps: self.steps.at(now).collect(),
            downtimes: self.downtimes.at(now).collect(),
        })
    }

    /// Returns the offset from which a restart continues. If the controller supports the later clock of a dispute, a broker
    /// that is behind must still stamp by it when the other broker is gone.
    fn saved_offset(&self) -> i64 {
        let Reference { offset, later, .. } = self.reference;
        let is_behind = self.is_disputed() && later - self.last_tick.offset() > TOLERANCE_MS;
        if is_behind && self.controller_supports(later) { later } else { offset }
    }

    pub(super) fn uptime_ms(&self, now: Millis) -> i64 {
        time_at(self.uptime_offset, now).get()
    }

    /// Adopts another node's count of the cluster's uptime, if it is higher.
    pub(super) fn observe_uptime(&mut self, uptime_ms: i64, now: Millis) {
        let missed_ms = offset_of(Timestamp::new(uptime_ms), now) - self.uptime_offset;
        // Without the tolerance, the rounding errors of all exchanges would add up.
        if missed_ms > TOLERANCE_MS {
            self.uptime_offset += missed_ms;
            self.accounted_offset = self.accounted_offset.map(|it| it + missed_ms);
        }
    }

    /// Applies the result of a comparison, which is `None` if the collector has only its own clock.
    pub(super) fn observe(&mut self, median: Option<Median>, now: Millis) {
        let has_waited = now.since(*self.undecided_since.get_or_insert(now)) >= SAMPLES_WAIT;
        match median {
            Some(Median::Cluster(offset)) => {
                self.follow_cluster(Reference::new(Trust::Cluster, offset), now);
                (self.undecided_since, self.accounted_offset) = (None, None);
            }
            Some(Median::Tie { earlier, later }) if self.is_disputed_by(earlier, has_waited) => {
                let trust =
                    if self.controller_supports(earlier) { Trust::EarlierSupported } else { Trust::Disputed };
                self.follow_cluster(Reference { trust, offset: earlier, later }, now);
            }
            Some(median) if self.reference.trust == Trust::Cluster => self.confirm(&median.encode(), now),
            Some(Median::Tie { later, .. } | Median::Minority(later)) if self.lacks_cluster_time() => {
                // A stamp cannot wait long for further clocks, and one that is too early loses records.
                // One that is far too late stops retention in its partition.
                let limit = self.supported_offsets().map_or(i64::MAX, |it| *it.end());
                self.reference.later = later.min(limit).max(self.reference.offset);
                if has_waited {
                    self.use_own_clock(self.reference.later);
                } else if agree(later, self.reference.offset) {
                    self.allow_stamps();
                }
            }
            None if has_waited => self.stop_waiting(),
            Some(_) | None => {}
        }
    }

    /// Notes the `time` at which a controller has registered this broker.
    pub(super) fn observe_registration(&mut self, time: Timestamp, reading: Reading) {
        self.tick(reading);
        self.registered_offset = self.lacks_cluster_time().then(|| offset_of(time, reading.now));
        self.controller_offset = self
            .registered_offset
            .filter(|it| self.lacks_history() || self.reference.offset - it <= TOLERANCE_MS);
        if self.reference.trust == Trust::Standalone {
            self.use_own_clock(self.reference.later);
        }
    }

    pub(super) fn stop_waiting(&mut self) {
        if self.lacks_cluster_time() {
            self.use_own_clock(self.reference.offset);
        }
    }

    pub(super) fn count_registration(&mut self) {
        self.counts_registration = true;
    }

    pub(super) fn tick(&mut self, reading: Reading) {
        let elapsed = reading.now.since(std::mem::replace(&mut self.last_tick, reading).now);
        if self.is_disputed() && self.gained_ms() > TOLERANCE_MS {
            // The machine may run too fast, so the time stays where the last comparison has set it.
            let unconfirmed = elapsed.min(reading.now.since(self.compared_at));
            self.reference.offset -= i64::try_from(unconfirmed.as_millis()).unwrap_or(0);
        }
        self.track_lag(reading);
        // This also applies after the start, because a machine may set its clock late.
        if self.accept_downtime(reading) {
            return;
        }
        let validity = match self.reference.trust {
            Trust::Standalone => return self.follow_wall_clock(reading, elapsed),
            Trust::Waiting => RESPONSE_WAIT,
            Trust::Cluster | Trust::Disputed | Trust::EarlierSupported => DOUBT_PERIOD,
        };
        if reading.now.since(self.compared_at) >= validity {
            self.use_own_clock(self.reference.offset);
        }
    }

    /// Adds the missing downtime to the reference, if the wall clock shows a short one. Returns whether it did.
    fn accept_downtime(&mut self, reading: Reading) -> bool {
        let difference = reading.offset() - self.reference.offset;
        let is_accepted = self.lacks_downtime && (-TOLERANCE_MS..=DOWNTIME_MAX_MS).contains(&difference);
        if is_accepted {
            self.downtimes.record(Jump { size_ms: difference, age: Duration::ZERO }, reading.now);
            self.shift(difference);
        }
        is_accepted
    }

    /// Returns the controller's clock at the registration, if it can count beside this broker's own.
    fn counted_registration(&self) -> Option<i64> {
        self.controller_offset.filter(|_| self.counts_registration && !self.lacks_history())
    }

    /// Whether a controller that sends no clock agreed with `offset` at the registration.
    fn controller_supports(&self, offset: i64) -> bool {
        self.counts_registration && self.controller_offset.is_some_and(|it| agree(it, offset))
    }

    /// Whether the node began without logs, or a dispute has replaced its time, and it has not had the cluster's time since.
    fn lacks_history(&self) -> bool {
        matches!(self.origin, TimeOrigin::WallClock | TimeOrigin::Unconfirmed)
    }

    fn lacks_cluster_time(&self) -> bool {
        matches!(self.reference.trust, Trust::Waiting | Trust::Standalone)
    }

    /// Whether a tie with this `earlier` clock starts or continues a dispute.
    fn is_disputed_by(&self, earlier: i64, has_waited: bool) -> bool {
        match self.reference.trust {
            // A clock that has jumped causes no tie, so one of the machines runs at a wrong rate, or was suspended.
            Trust::Cluster => self.reference.offset - earlier > TOLERANCE_MS,
            Trust::Disputed | Trust::EarlierSupported => true,
            Trust::Waiting | Trust::Standalone => {
                has_waited && !self.supported_offsets().is_some_and(|it| agree(*it.start(), earlier))
            }
        }
    }

    /// Returns the times that the node may have, if more than its own clock supports them. Later clocks are then ignored.
    /// Earlier ones are not, because the controller may share its machine.
    fn supported_offsets(&self) -> Option<RangeInclusive<i64>> {
        let registered =
            self.counted_registration().filter(|it| agree(*it, self.last_tick.offset())).map(|it| it..=it);
        // After a short downtime, the clock may be behind by a part of it.
        let (own, has_resumed) = (self.reference.offset, self.resumes_cluster_time && !self.lacks_downtime);
        registered.or(has_resumed.then_some(own..=own + DOWNTIME_MAX_MS))
    }

    /// Extends the validity of the reference, if one of `offsets` agrees with it.
    fn confirm(&mut self, offsets: &[i64], now: Millis) {
        let own = self.reference.offset;
        if let Some(offset) = offsets.iter().find(|it| agree(own, **it)) {
            self.shift((offset - own).clamp(-DRIFT_MAX_MS, DRIFT_MAX_MS));
            self.compared_at = now;
        }
    }

    /// Expires data like a single node, and stamps it no earlier than by `later`.
    fn use_own_clock(&mut self, later: i64) {
        self.reference = Reference { trust: Trust::Standalone, offset: self.reference.offset, later };
        if let Some(registered) = self.registered_offset.take() {
            self.compare_registration(registered);
        }
        let own = self.reference.later.max(self.last_tick.offset());
        self.stamp_offset = self.stamp_offset.map(|it| it.min(own));
        self.allow_stamps();
    }

    /// Continues from the controller's clock if that contradicts the node's own evidence. It may be the node's wall clock,
    /// so it confirms no jump.
    fn compare_registration(&mut self, registered: i64) {
        let (wall, own) = (self.last_tick.offset(), self.reference.offset);
        let is_earlier = wall.min(own) - registered > TOLERANCE_MS;
        let is_later = registered - wall.max(own) > TOLERANCE_MS;
        let is_contradicted = match self.origin {
            _ if self.lacks_downtime => is_earlier || is_later,
            TimeOrigin::WallClock => !agree(own, registered),
            // A later time sets timestamps, so one controller's clock would stop retention on all upgraded brokers.
            TimeOrigin::Files => is_earlier,
            TimeOrigin::Compared | TimeOrigin::Unconfirmed => false,
        };
        if is_contradicted {
            (self.reference, self.lacks_downtime) = (Reference::new(Trust::Standalone, registered), true);
            self.accept_downtime(self.last_tick);
        }
        self.origin = if self.lacks_history() { TimeOrigin::Unconfirmed } else { TimeOrigin::Compared };
    }

    fn follow_cluster(&mut self, reference: Reference, now: Millis) {
        let correction_ms = reference.offset - *self.stamp_offset.get_or_insert(reference.later);
        let gap_ms = self.accounted_offset.map_or(0, |it| reference.offset - it);
        let size_ms = if gap_ms > DOWNTIME_MAX_MS { gap_ms.max(correction_ms) } else { correction_ms };
        self.steps.record(Jump { size_ms, age: Duration::ZERO }, now);
        (self.downtimes, self.lagging_offset) = (ClockSteps::default(), None);
        self.registered_offset = None;
        if reference.trust == Trust::Cluster {
            (self.origin, self.controller_offset) = (TimeOrigin::Compared, None);
        } else if self.counts_registration && !self.lacks_history() {
            self.origin = TimeOrigin::Unconfirmed;
        }
        self.adopt(reference);
        (self.compared_at, self.may_stamp, self.resumes_cluster_time) = (now, true, false);
    }

    fn follow_wall_clock(&mut self, reading: Reading, elapsed: Duration) {
        let difference = reading.offset() - self.reference.offset;
        if difference.abs() <= TOLERANCE_MS {
            self.shift(difference.clamp(-DRIFT_MAX_MS, DRIFT_MAX_MS));
        } else if difference.signum() == self.jump.size_ms.signum() {
            let size_ms = std::cmp::min_by_key(difference, self.jump.size_ms, |size| size.unsigned_abs());
            self.jump = Jump { size_ms, age: self.jump.age + elapsed };
            if self.jump.age >= DOUBT_PERIOD {
                self.steps.record(self.jump, reading.now);
                self.shift(size_ms);
            }
        } else {
            self.jump = Jump { size_ms: difference, age: Duration::ZERO };
        }
    }

    fn shift(&mut self, by_ms: i64) {
        let Reference { trust, offset: before, later } = self.reference;
        let offset = before + by_ms;
        let later = if agree(before, later) { offset } else { later.max(offset) };
        self.adopt(Reference { trust, offset, later });
    }

    fn adopt(&mut self, reference: Reference) {
        assert!(reference.offset <= reference.later, "the clocks of a dispute are out of order");
        let start = self.dispute_start.or(self.kept_offset()).unwrap_or(reference.offset);
        self.dispute_start = reference.trust.is_dispute().then_some(start);
        (self.reference, self.jump) = (reference, Jump::default());
        self.lacks_downtime = false;
        self.accounted_offset = self.accounted_offset.map(|it| it.max(reference.offset));
        self.stamp_offset = self.stamp_offset.map(|it| it.clamp(reference.offset, reference.later));
    }
}

#[cfg(test)]
mod tests;
