//! A simulated machine's clocks, with drift, jumps and strobing.
//!
//! The monotonic clock follows tokio's virtual time, optionally with drift. The wall clock drifts with it,
//! and can also jump or strobe. Sleeps use tokio's time directly: a node with a drifting clock sleeps as long
//! as the others and then reads a different time, which is how a wrong clock looks to a process.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use model::{Millis, Timestamp};
use net::Clock;
use tokio::time::Instant;

/// The denominator of parts per million.
const MILLION: i64 = 1_000_000;

/// The clocks of one machine. Clones share the state, so the node and the fault injector each hold one.
#[derive(Clone, Debug)]
pub struct SimClock {
    state: Arc<Mutex<ClockState>>,
}

#[derive(Debug)]
struct ClockState {
    /// The virtual time at which `monotonic_us` was last updated.
    since: Instant,
    /// The monotonic clock's value at `since`, in microseconds.
    monotonic_us: u64,
    /// Drift in parts per million. A positive value makes the clock run fast.
    drift_ppm: i64,
    /// The wall-clock time at monotonic time zero, including all jumps.
    wall_ms: i64,
    strobe: Option<Strobe>,
}

/// A wall clock fault that alternates between the correct time and an offset.
#[derive(Clone, Copy, Debug)]
struct Strobe {
    since: Instant,
    by_ms: i64,
    period: Duration,
}

impl SimClock {
    /// Creates correct clocks whose wall-clock time is `wall`.
    pub fn starting_at(wall: Timestamp) -> Self {
        let state = ClockState {
            since: Instant::now(),
            monotonic_us: 0,
            drift_ppm: 0,
            wall_ms: wall.get(),
            strobe: None,
        };
        Self { state: Arc::new(Mutex::new(state)) }
    }

    /// Moves the wall clock forward, or back if `by_ms` is negative.
    pub fn jump(&self, by_ms: i64) {
        let mut state = self.lock();
        state.wall_ms = state.wall_ms.saturating_add(by_ms);
    }

    /// Moves the monotonic clock forward, and the wall clock with it, as a faulty clock source does.
    pub fn advance_both(&self, by: Duration) {
        self.lock().monotonic_us += u64::try_from(by.as_micros()).expect("it is in range");
    }

    /// Makes both clocks run fast by `ppm` parts per million, or slow if it is negative, by at most 50 %.
    /// Neither clock jumps.
    pub fn drift(&self, ppm: i64) {
        let mut state = self.lock();
        state.monotonic_us = state.monotonic_us();
        state.since = Instant::now();
        state.drift_ppm = ppm.clamp(-MILLION / 2, MILLION / 2);
    }

    /// Makes the wall clock alternate between being correct and off by `by_ms`, for one `period` each.
    pub fn strobe(&self, by_ms: i64, period: Duration) {
        let period = period.max(Duration::from_millis(1));
        self.lock().strobe = Some(Strobe { since: Instant::now(), by_ms, period });
    }

    /// Stops strobing and drift. Earlier jumps remain.
    pub fn stabilize(&self) {
        self.drift(0);
        self.lock().strobe = None;
    }

    /// Sets the wall clock and stops strobing, as a time server would.
    pub fn set_wall(&self, wall: Timestamp) {
        let mut state = self.lock();
        state.strobe = None;
        state.wall_ms = wall.get().saturating_sub(millis(state.monotonic_us()));
    }

    fn lock(&self) -> MutexGuard<'_, ClockState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Clock for SimClock {
    fn now(&self) -> Millis {
        Millis::new(self.lock().monotonic_us() / 1_000)
    }

    fn wall(&self) -> Timestamp {
        let state = self.lock();
        let strobe_offset = state.strobe.map_or(0, Strobe::offset_ms);
        let wall = state.wall_ms.saturating_add(millis(state.monotonic_us())).saturating_add(strobe_offset);
        // The wall clock never reports a time before 1970.
        Timestamp::new(wall.max(0))
    }
}

impl ClockState {
    fn monotonic_us(&self) -> u64 {
        let elapsed = self.since.elapsed().as_micros();
        let factor = u128::try_from(MILLION + self.drift_ppm).expect("the drift is at most 50 %");
        let drifted = elapsed * factor / 1_000_000;
        self.monotonic_us.saturating_add(u64::try_from(drifted).unwrap_or(u64::MAX))
    }
}

impl Strobe {
    fn offset_ms(self) -> i64 {
        let periods = self.since.elapsed().as_micros() / self.period.as_micros();
        if periods % 2 == 1 { self.by_ms } else { 0 }
    }
}

fn millis(us: u64) -> i64 {
    i64::try_from(us / 1_000).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use model::{Millis, Timestamp};
    use net::Clock;
    use tokio::time::advance;

    use super::SimClock;

    const START: i64 = 1_700_000_000_000;
    const HOUR: i64 = 3_600_000;

    fn clock() -> SimClock {
        SimClock::starting_at(Timestamp::new(START))
    }

    /// Asserts the monotonic and the wall-clock time since the start.
    fn check(clock: &SimClock, now: u64, wall: i64) {
        assert_eq!((clock.now(), clock.wall().get() - START), (Millis::new(now), wall));
    }

    async fn advance_ms(ms: u64) {
        advance(Duration::from_millis(ms)).await;
    }

    #[tokio::test(start_paused = true)]
    async fn without_faults_both_clocks_follow_virtual_time() {
        let clock = clock();
        check(&clock, 0, 0);
        advance_ms(1_234).await;
        check(&clock, 1_234, 1_234);
        check(&clock.clone(), 1_234, 1_234);
    }

    #[tokio::test(start_paused = true)]
    async fn a_jump_moves_only_the_wall_clock() {
        let clock = clock();
        clock.jump(HOUR);
        advance_ms(10).await;
        check(&clock, 10, HOUR + 10);
        clock.jump(-2 * HOUR);
        check(&clock, 10, -HOUR + 10);
        clock.set_wall(Timestamp::new(START + 10));
        check(&clock, 10, 10);
        clock.jump(-2 * START);
        assert_eq!(clock.wall(), Timestamp::new(0), "never before 1970");
    }

    #[tokio::test(start_paused = true)]
    async fn drift_changes_the_speed_of_both_clocks_without_a_jump() {
        let clock = clock();
        clock.drift(20_000);
        advance_ms(10_000).await;
        check(&clock, 10_200, 10_200);
        clock.drift(-20_000);
        check(&clock, 10_200, 10_200);
        advance_ms(10_000).await;
        check(&clock, 20_000, 20_000);
        clock.stabilize();
        advance_ms(1_000).await;
        check(&clock, 21_000, 21_000);
    }

    #[tokio::test(start_paused = true)]
    async fn the_monotonic_clock_never_goes_back() {
        let clock = clock();
        let mut rng = fastrand::Rng::with_seed(7);
        let mut last = clock.now();
        for _ in 0..10_000 {
            match rng.u8(0..4) {
                0 => clock.drift(rng.i64(-600_000..600_000)),
                1 => clock.jump(rng.i64(-HOUR..HOUR)),
                2 => clock.strobe(rng.i64(-HOUR..HOUR), Duration::from_millis(rng.u64(0..50))),
                _ => advance_ms(rng.u64(0..5)).await,
            }
            assert!(clock.now() >= last);
            last = clock.now();
        }
        assert!(last > Millis::new(1_000));
    }

    #[tokio::test(start_paused = true)]
    async fn strobing_alternates_until_it_is_stopped() {
        let clock = clock();
        clock.strobe(-500, Duration::from_millis(100));
        let mut walls = Vec::new();
        for _ in 0..4 {
            walls.push(clock.wall().get() - START);
            advance_ms(100).await;
        }
        assert_eq!(walls, [0, 100 - 500, 200, 300 - 500]);
        clock.stabilize();
        check(&clock, 400, 400);
    }
}
