//! The clock that all parts of a node use: the injected clock, compared with the cluster's time.
//!
//! ```text
//!   every node --ExchangeClocks--> samples, on the collector --median--> tracker --> Clock::agreed
//! ```
//!
//! The collector is the active controller, or a broker if that controller lacks the exchange.
//!
//! A time is held as its offset from the monotonic clock, so it advances between exchanges, and a jump of the wall clock
//! shows at the next reading. `reference`, `samples`, `steps` and `tracker` are pure. See docs/concepts/cluster-time.md.
//!
//! Invariant: a delayed message or a paused thread makes a time appear earlier, never later.
//! Invariant: a pause of the node counts as downtime, because a jump of its monotonic clock looks the same.

pub(crate) mod file;
mod reference;
mod samples;
mod stamps;
mod steps;
mod tracker;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use locks::{Mutex, MutexGuard};
use model::{AgreedTime, Millis, NodeId, Timestamp, is_planted};
use net::Clock;
use private_rpc::operations::{ClusterTime, ExchangeClocks};
use tokio_util::sync::CancellationToken;

pub(crate) use self::reference::TOLERANCE_MS;
use self::reference::{Reading, Reference, offset_of, time_at};
use self::samples::{ClockSamples, Median, Sample};
pub(crate) use self::tracker::SavedTime;
use self::tracker::TimeTracker;

/// The longest delay of a usable request or response. Both together stay within the tolerance.
pub(crate) const DELAY_MAX: Duration = Duration::from_secs(2);
/// The longest time between two updates that is not a pause.
const UPDATE_GAP_MAX: Duration = Duration::from_secs(10);
/// The time after a pause in which nothing expires. A broker needs it to learn of the config changes that it has missed.
const RESUME_WAIT: Duration = Duration::from_secs(10);

/// A clock whose [`Clock::agreed`] takes the other nodes' clocks into account. That method takes no lock.
pub struct NodeClock {
    node: NodeId,
    machine: Arc<dyn Clock>,
    /// The tracker's packed [`Reference`].
    reference: [AtomicI64; 2],
    /// The monotonic time of the last update. It is stored after `reference`, and loaded before it.
    updated_at: AtomicU64,
    /// The end of the last [`RESUME_WAIT`], with the same ordering as `reference`.
    expires_from: AtomicU64,
    state: Mutex<State>,
    may_stamp: CancellationToken,
}

struct State {
    tracker: TimeTracker,
    samples: ClockSamples,
}

impl NodeClock {
    /// Creates a clock that expires nothing until it has been compared with other clocks, or there are none.
    pub(crate) fn new(node: NodeId, machine: Arc<dyn Clock>, saved: Option<SavedTime>) -> Self {
        let reading = read(machine.as_ref());
        let tracker = TimeTracker::new(reading, saved);
        let reference = tracker.reference().pack().map(AtomicI64::new);
        let updated_at = AtomicU64::new(reading.now.get());
        let state = Mutex::new(State { tracker, samples: ClockSamples::default() });
        Self {
            node,
            machine,
            reference,
            updated_at,
            expires_from: AtomicU64::new(0),
            state,
            may_stamp: CancellationToken::new(),
        }
    }

    /// Returns a token that is canceled once the node has seen enough other clocks, or has stopped waiting for them.
    pub(crate) fn may_stamp(&self) -> &CancellationToken {
        &self.may_stamp
    }

    /// Lets the node stamp data, even if it has seen no other clock.
    pub(crate) fn allow_stamps(&self) {
        self.update(|state, _| state.tracker.allow_stamps());
    }

    /// Returns the milliseconds by which the machine's clock is ahead, or a negative number if it is behind.
    pub(crate) fn skew_ms(&self) -> i64 {
        let reading = read(self.machine.as_ref());
        self.state().tracker.skew_ms(reading)
    }

    /// Builds a request for a receiver whose monotonic clock is thought to be `receiver_lead_ms` ahead of this node's.
    pub(crate) fn request(&self, receiver_lead_ms: i64) -> ExchangeClocks {
        self.update(|state, reading| ExchangeClocks {
            node_id: self.node.get(),
            time: reading.wall.get(),
            kept_time: state.tracker.expected_offset(reading).map_or(-1, |it| time_at(it, reading.now).get()),
            sent_at: time_at(receiver_lead_ms, reading.now).get(),
            uptime_ms: state.tracker.uptime_ms(reading.now),
            is_disputed: state.tracker.is_disputed(),
        })
    }

    /// Records another node's clock, and returns the cluster's time. Without `peers`, the other registered nodes, there is none.
    pub(crate) fn handle_request(
        &self,
        request: &ExchangeClocks,
        peers: Option<&BTreeSet<NodeId>>,
    ) -> ClusterTime {
        self.update(|state, reading| {
            let (sender, now) = (NodeId::new(request.node_id), reading.now);
            let received_at = now.get().cast_signed();
            // Requests that waited together, as for a paused controller, would move the median into the past.
            let is_prompt = Duration::from_millis(received_at.abs_diff(request.sent_at)) <= DELAY_MAX;
            let mut times = Vec::new();
            state.tracker.observe_uptime(request.uptime_ms, now);
            if is_prompt && sender != self.node {
                let offset = offset_of(Timestamp::new(request.time), now);
                let kept =
                    (request.kept_time >= 0).then(|| offset_of(Timestamp::new(request.kept_time), now));
                let sample = Sample { offset, kept, is_disputed: request.is_disputed };
                state.samples.record(sender, sample, now);
                let median = peers.and_then(|peers| {
                    state.compare(peers, reading);
                    let own = state.own_sample(reading);
                    state.samples.median(own, sample, state.tracker.reference().offset, peers, now)
                });
                let offsets = median.into_iter().flat_map(Median::encode);
                times.extend(offsets.map(|offset| time_at(offset, now).get()));
            }
            ClusterTime { received_at, times, uptime_ms: state.tracker.uptime_ms(now) }
        })
    }

    /// Applies the collector's response. Returns whether it had a time.
    pub(crate) fn handle_response(&self, response: &ClusterTime) -> bool {
        self.update(|state, Reading { now, .. }| {
            state.tracker.observe_uptime(response.uptime_ms, now);
            let offsets: Vec<i64> =
                response.times.iter().map(|it| offset_of(Timestamp::new(*it), now)).collect();
            let Some(median) = Median::decode(&offsets) else { return false };
            state.tracker.observe(Some(median), now);
            true
        })
    }

    /// Compares the clocks that other nodes have sent to this one. `peers` are the other registered nodes.
    pub(crate) fn compare_samples(&self, peers: &BTreeSet<NodeId>) {
        self.update(|state, reading| state.compare(peers, reading));
    }

    /// Notes the `time` at which a controller has registered this broker. Without the cluster's time, nothing else
    /// would show that its clock has been wrong since its first start.
    pub(crate) fn observe_registration(&self, time: Timestamp) {
        self.update(|state, reading| state.tracker.observe_registration(time, reading));
    }

    /// Stops waiting for the cluster's time, because no node can provide it.
    pub(crate) fn stop_waiting(&self) {
        self.update(|state, _| state.tracker.stop_waiting());
    }

    /// Notes that the controller sends no clock, so that the time of the registration counts as one in a tie.
    pub(crate) fn count_registration(&self) {
        self.update(|state, _| state.tracker.count_registration());
    }

    /// Runs the tracker's timers. Returns the state to persist, if there is any.
    pub(crate) fn tick(&self) -> Option<SavedTime> {
        self.update(|state, reading| {
            state.tracker.tick(reading);
            state.tracker.saved(reading.now)
        })
    }

    /// Notes that the node runs. A node that does not call it for [`UPDATE_GAP_MAX`] must compare its clock again.
    pub(crate) fn note_running(&self) {
        self.update(|_, _| ());
    }

    /// Returns the start of the pause that lasts until `now`, if there is one.
    fn paused_since(&self, now: Millis) -> Option<Millis> {
        let updated_at = Millis::new(self.updated_at.load(Ordering::Acquire));
        (now.since(updated_at) > UPDATE_GAP_MAX && !is_planted!(PauseCountsAsAge)).then_some(updated_at)
    }

    fn update<T>(&self, change: impl FnOnce(&mut State, Reading) -> T) -> T {
        let mut state = self.state();
        let reading = read(self.machine.as_ref());
        if self.paused_since(reading.now).is_some_and(|paused_at| state.tracker.resume(paused_at, reading)) {
            self.expires_from.store(reading.now.after(RESUME_WAIT).get(), Ordering::Relaxed);
        }
        let result = change(&mut state, reading);
        state.tracker.note_stamp(reading);
        for (word, value) in self.reference.iter().zip(state.tracker.reference().pack()) {
            word.store(value, Ordering::Relaxed);
        }
        self.updated_at.store(reading.now.get(), Ordering::Release);
        if state.tracker.may_stamp() {
            self.may_stamp.cancel();
        }
        result
    }

    /// Returns the time without the steps within `period`, and the unconfirmed downtime within it.
    fn agreed_within(&self, period: Duration) -> (AgreedTime, i64) {
        // The time is read first, so it contains no step that the tracker lacks.
        let (wall, now) = (self.wall(), self.now());
        let (time, state) = (self.agreed_at(wall, now), self.state());
        let confirmed = earlier_by(time.confirmed, state.tracker.skipped_ms(period, Reading { wall, now }));
        (AgreedTime { confirmed, ..time }, state.tracker.unconfirmed_downtime_ms(period, now))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Clock for NodeClock {
    fn now(&self) -> Millis {
        self.machine.now()
    }

    fn wall(&self) -> Timestamp {
        self.machine.wall()
    }

    fn agreed_at(&self, wall: Timestamp, now: Millis) -> AgreedTime {
        if is_planted!(OwnClockExpires) {
            return AgreedTime::exact(wall);
        }
        let is_resuming =
            self.paused_since(now).is_some() || now.get() < self.expires_from.load(Ordering::Relaxed);
        let words = self.reference.each_ref().map(|word| word.load(Ordering::Relaxed));
        let time = Reference::unpack(words).agreed(Reading { wall, now });
        if is_resuming {
            AgreedTime { stamp: time.stamp, ..AgreedTime::exact(Timestamp::new(0)) }
        } else {
            time
        }
    }

    fn agreed_for(&self, retention: Duration) -> AgreedTime {
        let (time, downtime_ms) = self.agreed_within(retention);
        AgreedTime {
            confirmed: earlier_by(time.confirmed, downtime_ms),
            presumed: earlier_by(time.presumed, downtime_ms),
            ..time
        }
    }

    fn agreed_with_downtime(&self, retention: Duration) -> AgreedTime {
        self.agreed_within(retention).0
    }

    fn lead_for(&self, period: Duration) -> Duration {
        // Read first, so that a pause lowers the result.
        let earliest = self.state().tracker.earliest_stamp(period, self.now());
        let time = self.agreed_for(period);
        let lead_ms = earliest.filter(|_| time.is_known()).map_or(0, |it| it.get() - time.confirmed.get());
        Duration::from_millis(u64::try_from(lead_ms).unwrap_or(0))
    }

    fn has_majority(&self) -> bool {
        self.state().tracker.kept_offset().is_some()
    }
}

impl State {
    fn own_sample(&self, reading: Reading) -> Sample {
        Sample {
            offset: reading.offset(),
            kept: self.tracker.expected_offset(reading),
            is_disputed: self.tracker.is_disputed(),
        }
    }

    fn compare(&mut self, peers: &BTreeSet<NodeId>, reading: Reading) {
        let own = self.own_sample(reading);
        let median = self.samples.median(own, own, self.tracker.reference().offset, peers, reading.now);
        self.tracker.observe(median, reading.now);
    }
}

fn earlier_by(time: Timestamp, millis: i64) -> Timestamp {
    Timestamp::new(time.get().saturating_sub(millis).max(0))
}

/// Reads the wall clock first, so that a pause between the two readings lowers the offset.
fn read(clock: &dyn Clock) -> Reading {
    let wall = clock.wall();
    Reading { wall, now: clock.now() }
}

#[cfg(test)]
mod tests;
