//! Tests of the reference time. A script has these steps, with numbers in minutes:
//!
//! ```text
//!   clock N      sets the error of the wall clock
//!   run N        lets time pass
//!   sleep N      the same, while the monotonic clock stands still
//!   pause N      the same, while the node stands still
//!   gain N       both clocks gain this much on the true time
//!   restart N    restarts the node after this downtime
//!   missed N     other nodes have run for this part of the downtime
//!   rebuild      restarts it without its file
//!   upgrade      restarts it with only the times of its other files
//!   registered N a controller with this error registers it
//!   foreign      that controller sends no clock
//!   median A B   the active controller returns these errors, or no time if there are none
//!   median A     it returns the error of a minority
//!   alone        there are no other clocks
//!   is C P S     expects the errors of the confirmed time, the presumed time and the stamp
//!   stamps S     expects the error of the stamp
//!   expects N    expects the error of the time that it sends beside its clock, or none
//!   skips R N    expects that this much time does not count toward a retention of R
//!   delays R N   expects that an unconfirmed downtime delays a retention of R by this much
//!   waits        expects that nothing expires
//! ```

use super::*;

const MINUTE: i64 = 60_000;

struct Machine {
    true_time: i64,
    error: i64,
    now: u64,
}

impl Machine {
    fn read(&self) -> Reading {
        Reading { wall: Timestamp::new(self.true_time + self.error), now: Millis::new(self.now) }
    }
}

#[track_caller]
fn check(script: &str) {
    let mut machine = Machine { true_time: 1_700_000_000_000, error: 0, now: 0 };
    let mut tracker = TimeTracker::new(machine.read(), None);
    for (index, step) in script.split("; ").enumerate() {
        let mut words = step.split(' ');
        let verb = words.next().expect("a verb");
        let numbers: Vec<i64> = words.map(|it| it.parse::<i64>().expect("a number") * MINUTE).collect();
        let (now, agreed) = (machine.read().now, tracker.reference().agreed(machine.read()));
        let offset = offset_of(Timestamp::new(machine.true_time), now);
        match (verb, numbers.as_slice()) {
            ("clock", &[error]) => machine.error = error,
            ("run", &[time]) => {
                for _ in 0..time / MINUTE {
                    machine.true_time += MINUTE;
                    machine.now += MINUTE.unsigned_abs();
                    tracker.tick(machine.read());
                }
            }
            ("gain", &[time]) => {
                (machine.error, machine.now) = (machine.error + time, machine.now + time.unsigned_abs());
                tracker.tick(machine.read());
            }
            ("sleep", &[time]) => machine.true_time += time,
            ("pause", &[time]) => {
                machine.true_time += time;
                machine.now += time.unsigned_abs();
                assert!(tracker.resume(now, machine.read()));
            }
            ("restart", &[downtime]) => {
                machine.true_time += downtime;
                machine.now = 0;
                tracker = TimeTracker::new(machine.read(), tracker.saved(now));
            }
            ("missed", &[time]) => tracker.observe_uptime(tracker.uptime_ms(now) + time, now),
            ("rebuild", []) => tracker = TimeTracker::new(machine.read(), None),
            ("upgrade", []) => {
                let saved = tracker.saved(now).map(|it| SavedTime { origin: TimeOrigin::Files, ..it });
                tracker = TimeTracker::new(machine.read(), saved);
            }
            ("registered", &[error]) => {
                tracker.observe_registration(time_at(offset + error, now), machine.read());
            }
            ("foreign", []) => tracker.count_registration(),
            ("median", errors) => {
                let offsets: Vec<i64> = errors.iter().map(|error| offset + error).collect();
                tracker.observe(Median::decode(&offsets), now);
            }
            ("alone", []) => tracker.stop_waiting(),
            ("is", _) => {
                let times = [agreed.confirmed, agreed.presumed, agreed.stamp];
                assert_eq!(numbers, times.map(|it| it.get() - machine.true_time), "step {index}");
            }
            ("stamps", &[error]) => assert_eq!(agreed.stamp.get() - machine.true_time, error),
            ("expects", errors) => {
                let expected = tracker.expected_offset(machine.read()).map(|it| it - offset);
                assert_eq!(expected.as_slice(), errors, "step {index}");
            }
            ("skips", &[retention, skipped]) => {
                let retention = Duration::from_millis(retention.unsigned_abs());
                assert_eq!(tracker.skipped_ms(retention, machine.read()), skipped, "step {index}");
            }
            ("delays", &[retention, delay]) => {
                let retention = Duration::from_millis(retention.unsigned_abs());
                assert_eq!(tracker.unconfirmed_downtime_ms(retention, now), delay, "step {index}");
            }
            ("waits", []) => assert_eq!((agreed.confirmed.get(), agreed.presumed.get()), (0, 0)),
            _ => panic!("unknown step: {step}"),
        }
    }
}

#[test]
fn the_clusters_time_replaces_a_clock_that_jumps_between_exchanges() {
    check("median 0 0; is 0 0 0; clock 9000; is 0 0 0; clock -9000; is -9000 0 0; clock 0; is 0 0 0");
}

#[test]
fn a_clock_that_is_far_ahead_does_not_date_the_records_of_a_node_that_has_just_restarted() {
    check("median 0 0; restart 5; median 0 9000; stamps 60");
    check("median 0 0; restart 5; median 0 20; stamps 20");
    check("median 0 0; restart 600; clock -590; median -590 0; stamps 0");
}

#[test]
fn the_clusters_time_continues_without_other_nodes() {
    check("median 0 0; clock 9000; median; run 1400; median; alone; is 0 0 0; run 100; is 0 9000 9000");
}

#[test]
fn a_wrong_cluster_time_alone_erases_nothing() {
    check("median 9000 9000; is 0 9000 9000");
}

#[test]
fn a_node_that_starts_expires_nothing_before_it_has_compared_its_clock() {
    check("clock 9000; rebuild; run 5; waits; median; waits; median 0 9000; waits; median 0 0; is 0 0 0");
}

#[test]
fn a_new_broker_without_a_majority_takes_its_lead_over_the_controller_for_a_jump() {
    for start in [
        "alone; registered 0",
        "registered 0; waits; alone",
        "registered 0; run 10",
        "registered 0; median 9000; run 1; median 9000",
    ] {
        let new = format!("clock 9000; rebuild; {start}; is 0 9000 9000");
        check(&format!("{new}; run 5; restart 0; alone; is 0 9000 9000"));
        check(&format!("{new}; run 1500; is 9000 9000 9000; skips 2000 9000"));
        check(&format!("{new}; clock 0; run 1; is 0 0 0; median 0 0; skips 2000 0"));
    }
    check("clock 30; rebuild; alone; registered 0; is 30 30 30; delays 2000 30");
}

#[test]
fn a_broker_that_stops_before_it_has_saved_the_comparison_repeats_it() {
    for first_run in ["alone; run 1", "registered 0; waits"] {
        check(&format!("clock 9000; rebuild; {first_run}; restart 0; alone; registered 0; is 0 9000 9000"));
    }
}

#[test]
fn a_broker_without_a_majority_stamps_by_the_controller_if_its_clock_boots_behind() {
    let new = "clock -9000; rebuild; alone; registered 0; is -9000 -9000 0";
    check(&format!("{new}; run 5; restart 600; alone; registered 0; is -9000 -9000 0"));
    check(&format!("{new}; clock 0; run 1; is 0 0 0"));
    check("alone; registered 0; clock -9000; restart 600; alone; stamps -600; registered 0; stamps 0");
}

#[test]
fn a_registration_confirms_no_jump() {
    check("alone; clock 9000; restart 0; alone; registered 9000; is 0 9000 9000");
    check("alone; clock -9000; restart 0; alone; registered -9000; is -9000 -9000 0");
}

#[test]
fn a_new_broker_forgets_the_clock_that_it_had_before_its_registration() {
    check("clock 9000; rebuild; alone; clock 8000; registered 0; is 0 8000 8000");
    check("clock 9000; rebuild; alone; clock 0; registered 0; is 0 0 0");
    check("clock -9000; rebuild; alone; clock 0; registered 0; is 0 0 0");
}

#[test]
fn the_times_of_files_yield_only_to_an_earlier_registration() {
    check("clock 9000; rebuild; alone; upgrade; alone; registered 0; is 0 9000 9000");
    check("alone; upgrade; alone; registered 9000; is 0 0 0");
}

#[test]
fn a_controllers_wrong_clock_does_not_affect_a_broker_that_restarts() {
    for error in [-9000, 9000] {
        check(&format!("alone; registered 0; restart 5; alone; registered {error}; is 0 0 0"));
    }
}

#[test]
fn a_controllers_wrong_clock_removes_nothing_on_a_new_broker_and_yields_to_the_clusters_time() {
    check("alone; registered 9000; is 0 0 9000; run 1500; is 0 0 0");
    check("alone; registered -9000; is -9000 0 0; median 0 0; is 0 0 0; skips 2000 0");
    check("registered -9000; median 0 0; skips 2000 0; run 1500; is 0 0 0");
    check("median 0 0; registered -9000; run 1500; is 0 0 0");
}

#[test]
fn a_broker_that_agrees_with_a_foreign_controller_removes_nothing_by_a_later_clock() {
    let tie = "median 0 9000; run 1; median 0 9000";
    check(&format!("alone; upgrade; foreign; alone; registered 0; pause 1; {tie}; is 0 0 0"));
    check(&format!("alone; upgrade; foreign; alone; registered 0; {tie}; is 0 0 0"));
    check(&format!("alone; upgrade; foreign; registered 0; {tie}; is 0 0 0"));
    check(&format!("median 0 0; restart 3000; foreign; registered 0; {tie}; is -3000 0 0"));
    // A controller that sends its clock is part of the tie.
    check(&format!("alone; upgrade; registered 0; {tie}; is 0 9000 9000"));
}

#[test]
fn a_new_broker_removes_nothing_by_a_clock_that_a_broker_and_a_foreign_controller_contradict() {
    let (start, tie) = ("foreign; registered 0", "median 0 9000; run 1; median 0 9000");
    for clock in [0, 9000] {
        let new = format!("clock {clock}; rebuild; {start}");
        check(&format!("{new}; {tie}; is 0 0 9000; {tie}; is 0 0 9000; median 0 0; is 0 0 0"));
        check(&format!("{new}; alone; restart 0; {start}; alone; {tie}; is 0 0 9000"));
        check(&format!("{new}; {tie}; pause 1; {tie}; is 0 0 9000"));
    }
    // A controller that sends its clock is part of the tie.
    check(&format!("clock 9000; rebuild; registered 0; {tie}; is 0 9000 9000"));
}

#[test]
fn a_broker_that_was_behind_in_a_dispute_still_stamps_by_a_foreign_controller_when_it_is_alone() {
    let (start, tie) = ("foreign; registered 0", "median -9000 0; run 1; median -9000 0");
    let dispute = format!("alone; clock -9000; upgrade; {start}; {tie}; is -9000 0 0");
    check(&format!("{dispute}; restart 0; {start}; alone; is -9000 -9000 0"));
    check(&format!("{dispute}; restart 600; {start}; alone; is -9000 -9000 0"));
    check(&format!("{dispute}; pause 1; alone; is -9000 -9000 -1"));
    // A clock that is ahead must not erase by its own time after the restart.
    let ahead = "clock 9000; rebuild; foreign; registered 9000; median 0 9000; run 1; median 0 9000";
    check(&format!("{ahead}; restart 0; alone; is 0 9000 9000"));
}

#[test]
fn a_time_from_a_dispute_does_not_confirm_a_foreign_controller_that_is_behind() {
    let (start, tie) = ("foreign; registered -9000", "median -9000 0; run 1; median -9000 0");
    for clock in [0, -9000] {
        let dispute = format!("median 0 0; clock {clock}; restart 600; {start}; {tie}; is -9000 0 0");
        check(&format!("{dispute}; restart 0; {start}; expects; {tie}; stamps 0"));
    }
}

#[test]
fn a_broker_that_shares_the_wrong_clock_of_a_foreign_controller_still_disputes() {
    check(
        "clock 9000; rebuild; foreign; registered 9000; median 0 9000; run 1; median 0 9000; is 0 9000 9000",
    );
    let (behind, tie) = ("foreign; registered -9000", "median -9000 0; run 1; median -9000 0");
    check(&format!("median 0 0; clock -9000; restart 600; {behind}; {tie}; is -9000 0 0"));
    check(&format!(
        "clock -9000; rebuild; {behind}; {tie}; is -9000 -9000 0; restart 0; {behind}; {tie}; stamps 0"
    ));
    check(&format!("clock -9000; rebuild; {behind}; alone; restart 0; {behind}; alone; {tie}; stamps 0"));
    // The other broker has the correct clock.
    check(&format!("median 0 0; restart 600; {behind}; {tie}; is -9000 0 0"));
}

#[test]
fn only_a_broker_whose_clock_has_jumped_ahead_sends_the_time_of_a_foreign_controller() {
    check("alone; clock 9000; upgrade; foreign; registered 0; expects 0; alone; expects 0");
    check("alone; upgrade; foreign; registered 0; alone; expects; clock 9000; expects 0");
    // The controller sends its own clock, or is the one that is wrong, or shares this clock.
    check("alone; clock 9000; upgrade; registered 0; expects");
    check("median 0 0; restart 5; foreign; registered -9000; expects");
    check("median 0 0; restart 600; foreign; registered -9000; expects");
    check("median 0 0; restart 30; foreign; registered -20; expects");
    check("median 0 0; clock 9000; restart 5; foreign; registered 9000; expects");
    check("rebuild; foreign; registered -9000; alone; expects");
}

#[test]
fn nodes_that_send_no_clocks_do_not_stop_expiry() {
    check("median; run 1; median; is 0 0 0");
    check("run 10; is 0 0 0");
}

#[test]
fn a_lasting_tie_erases_by_the_earlier_clock_and_stamps_by_the_later() {
    check("median -9000 0; run 1; median -9000 0; is -9000 0 0");
    check("median 0 9000; run 1; median 0 9000; is 0 9000 9000");
}

#[test]
fn a_lasting_tie_does_not_stop_retention_on_the_node_that_is_behind() {
    check("clock -9000; rebuild; median -9000 0; run 1; median -9000 0; is -9000 0 0");
}

#[test]
fn a_node_that_starts_stamps_by_the_later_clock_from_the_first_tie() {
    check("clock -9000; rebuild; median -9000 0; waits; stamps 0");
    check("median 0 9000; median 0 0; is 0 0 0; median 0 9000; is 0 0 0");
    check("median 0 9000; alone; is 0 0 0");
}

#[test]
fn a_single_node_accepts_a_jump_after_a_day() {
    check("alone; clock 9000; is 0 9000 9000; run 1400; is 0 9000 9000; run 50; is 9000 9000 9000");
    check("alone; clock 9000; run 1400; clock 0; run 1; is 0 0 0; clock 9000; run 1400; is 0 9000 9000");
    check("alone; clock 1; run 1400; clock 9000; run 50; is 1 9000 9000");
}

#[test]
fn correcting_a_clock_that_was_behind_erases_nothing() {
    check("alone; clock -9000; run 60; is -9000 -9000 0; clock 0; is 0 0 0");
    check("clock -9000; rebuild; alone; run 60; clock 0; run 60; is -9000 0 0");
}

#[test]
fn a_jump_across_a_restart_is_doubted_but_a_short_downtime_is_not() {
    check("alone; restart 30; alone; is 0 0 0");
    check("alone; clock 9000; restart 1; alone; run 5; restart 1; alone; is -2 9000 9000");
    check("alone; clock 9000; restart 1; alone; run 5; clock 0; run 1; is 0 0 0");
}

#[test]
fn a_short_downtime_delays_expiry_for_a_whole_retention() {
    check("alone; clock 50; restart 1; alone; delays 90 51; run 89; delays 90 51; run 1; delays 90 0");
    check("alone; restart 50; alone; run 60; restart 2; alone; delays 90 52; run 30; delays 90 2");
    check("median 0 0; restart 50; alone; restart 0; alone; delays 90 50; median 0 0; delays 90 0");
}

#[test]
fn many_restarts_displace_neither_a_downtime_nor_a_step() {
    let restarts: Vec<_> = (1..50).rev().map(|minutes| format!("restart {minutes}; alone; run 1")).collect();
    let (step, restarts) = ("alone; clock 9000; run 1450", restarts.join("; "));
    check(&format!("{step}; {restarts}; {restarts}; delays 9000 60; delays 3 3; skips 9000 11390"));
}

#[test]
fn a_clock_that_is_ahead_again_after_its_correction_leaves_a_step() {
    let corrected = "clock 9000; rebuild; alone; clock 0; run 5; is 0 0 9000; skips 60 0; clock 9000";
    for event in ["run 0", "run 1", "restart 1; alone", "restart 1; run 1; alone; restart 1; alone"] {
        check(&format!("{corrected}; {event}; skips 60 9000; run 61; skips 60 0"));
    }
    check("median 0 0; clock -9000; run 5; clock 0; run 1; skips 60 0");
}

/// The invariant of a node without other clocks, for all short sequences of jumps and restarts.
#[test]
fn without_other_clocks_only_running_time_counts_as_age() {
    const ERRORS: [i64; 7] = [-9_000, -50, -1, 0, 50, 100, 9_000];
    const EVENTS: usize = 2 * ERRORS.len();
    let period = Duration::from_hours(1);
    for sequence in 0..EVENTS.pow(4) {
        let mut machine = Machine { true_time: 1_700_000_000_000, error: 0, now: 0 };
        let mut tracker = TimeTracker::new(machine.read(), None);
        tracker.stop_waiting();
        let mut lowest = 0;
        for event in (0..4).map(|place| sequence / EVENTS.pow(place) % EVENTS) {
            machine.error = ERRORS[event / 2] * MINUTE;
            let reading = machine.read();
            if event % 2 == 1 {
                tracker = TimeTracker::new(reading, tracker.saved(reading.now));
                tracker.stop_waiting();
            }
            for _ in 0..2 {
                let excluded = tracker.skipped_ms(period, reading)
                    + tracker.unconfirmed_downtime_ms(period, reading.now);
                let error =
                    tracker.reference().agreed(reading).confirmed.get() - excluded - machine.true_time;
                assert!(error <= lowest, "sequence {sequence}");
                lowest = error;
                tracker.tick(reading);
            }
        }
    }
}

#[test]
fn a_laptop_that_sleeps_or_stops_every_night_stays_a_few_nights_behind() {
    for night in ["sleep 600", "restart 600; alone"] {
        let days = format!("{night}; run 1441; ").repeat(3);
        check(&format!("alone; {days}is 0 0 0"));
        check(&format!("alone; {night}; run 800; {night}; is -1200 0 0; run 800; is -600 0 0"));
    }
}

#[test]
fn a_correction_does_not_count_as_age_for_a_whole_retention() {
    let corrected = "clock -7200; rebuild; alone; clock 0; run 2880; is 0 0 0; skips 1440 0";
    check(&format!("{corrected}; restart 1; alone; run 7200; skips 10080 7200; run 1; skips 10080 0"));
}

#[test]
fn a_clock_that_proves_to_have_been_behind_leaves_a_step() {
    check("clock -7200; rebuild; alone; median 0 0; run 59; skips 60 7200; run 1; skips 60 0");
    check("clock -7200; rebuild; alone; clock 0; restart 0; median 0 0; skips 60 7200");
    check("median 0 0; clock -7200; restart 9000; alone; missed 9000; median 0 0; skips 60 7200");
    check("clock -7200; rebuild; alone; median -7200 0; run 1; median -7200 0; median 0 0; skips 60 7200");
}

#[test]
fn a_clock_that_stamped_nothing_leaves_no_step() {
    let dispute = "median -7200 0; run 1; median -7200 0";
    for start in ["median 0 0", "clock -7200; rebuild", "median 0 0; clock -7200; restart 9000; missed 9000"]
    {
        check(&format!("{start}; median 0 0; skips 60 0"));
        check(&format!("{start}; {dispute}; median 0 0; skips 60 0"));
    }
}

#[test]
fn a_node_that_was_alone_stamps_by_the_later_clock_from_the_first_tie() {
    check("clock -9000; rebuild; alone; median -9000 0; stamps 0; run 1; stamps 0; median; stamps -9000");
}

#[test]
fn downtime_and_outvoted_clocks_leave_no_step() {
    check("median 0 0; restart 9000; alone; run 5; missed 9000; median 0 0; skips 60 0");
    check("alone; restart 30; alone; skips 60 0");
    check("median 0 0; clock -7200; run 5; median 0 0; clock 7200; restart 1; median 0 0; skips 60 0");
}

#[test]
fn a_long_gap_in_which_no_node_ran_is_a_step() {
    check("median 0 0; restart 60; median 0 0; skips 60 0");
    check("median 0 0; restart 3000; median 0 0; median 0 0; is 0 0 0; skips 60 3000; run 60; skips 60 0");
    check("median 0 0; restart 3000; alone; run 1450; median 0 0; skips 9000 3000");
    check("median 0 0; clock 9000; restart 500; missed 500; median 9000 9000; skips 60 9000");
    let dispute = "median 0 9000; run 1; median 0 9000";
    check(&format!("median 0 0; clock 9000; restart 0; {dispute}; median 9000 9000; skips 60 9000"));
}

#[test]
fn a_majority_that_was_wrong_leaves_one_step_with_or_without_restarts() {
    for error in [9000, -9000] {
        for first in ["run 0", "restart 0"] {
            for second in ["run 0", "restart 0"] {
                let wrong = format!("median 0 0; clock {error}; {first}; median {error} {error}; run 5");
                check(&format!("{wrong}; clock 0; {second}; median 0 0; is 0 0 0; skips 60 9000"));
            }
        }
    }
}

#[test]
fn neither_a_minority_nor_a_tie_advances_the_clusters_time() {
    for median in ["median 9000", "median -9000", "median 0 9000"] {
        check(&format!("median 0 0; clock 9000; {median}; run 5; {median}; is 0 0 0; skips 60 0"));
    }
    check("median 0 0; median -9000 0; is -9000 0 0; median 0 0; is 0 0 0; skips 60 0");
}

#[test]
fn the_lead_of_a_machine_that_runs_too_fast_does_not_count_as_age() {
    let fast = "median 0 0; gain 50; median 0 50; is 0 50 50";
    check(&format!("{fast}; gain 40; median 0 90; is 0 90 90; median; run 99; is -99 90 90"));
    check(&format!("{fast}; restart 1; median 0 50; waits; run 1; median 0 50; is 0 50 50"));
    check(&format!("{fast}; clock 0; run 1; median 0 0; is 0 0 0; skips 60 0"));
    check(&format!("{fast}; median; run 2900; is 50 50 50; skips 2000 1490"));
    // It has followed the other node, and gains while that one restarts.
    check("median 0 0; clock 50; median 0 0; gain 9; median 0 59; is 0 59 59");
    check("median 0 0; median 0 50; is 0 0 0; skips 60 0");
}

#[test]
fn the_stamps_of_a_machine_that_runs_too_fast_have_no_lasting_lead() {
    let reading = |now: i64| Reading {
        wall: Timestamp::new(1_700_000_000_000 + now),
        now: Millis::new(now.unsigned_abs()),
    };
    let (start, later, offset) = (reading(0), reading(90 * MINUTE), reading(0).offset());
    let mut tracker = TimeTracker::new(start, None);
    tracker.observe(Some(Median::Cluster(offset)), start.now);
    tracker.note_stamp(start);
    tracker.tick(later);
    tracker.observe(Some(Median::Tie { earlier: offset - 60 * MINUTE, later: offset }), later.now);
    assert_eq!(tracker.earliest_stamp(Duration::from_secs(60), later.now), Some(reading(30 * MINUTE).wall));

    // The clocks have differed by a minute from the start.
    let mut tracker = TimeTracker::new(start, None);
    for (minutes, lead) in [(0, 1), (1, 1), (90, 61)] {
        let now = reading(minutes * MINUTE);
        tracker.tick(now);
        tracker.observe(Some(Median::Tie { earlier: offset - lead * MINUTE, later: offset }), now.now);
        tracker.note_stamp(now);
    }
    assert_eq!(tracker.earliest_stamp(Duration::from_secs(60), later.now), Some(reading(30 * MINUTE).wall));
}

#[test]
fn a_minority_confirms_the_clusters_time_for_another_day() {
    check("median 0 0; clock 9000; run 1400; median 0; run 1400; is 0 0 0");
    check("median 0 0; clock 9000; run 1400; median 9000; run 100; is 0 9000 9000");
}

#[test]
fn a_node_that_starts_in_a_minority_acts_like_a_single_node() {
    check("median 0 0; restart 5; median 0; run 1; median 0; is 0 0 0");
    check("median 0 0; clock 9000; restart 5; median 9000; waits; run 1; median 9000; is -5 9000 9000");
    check("median 0 0; clock -9000; restart 5; median -9000; run 1; median -9000; stamps -5");
    check(
        "median 0 0; restart 9000; missed 9000; median 0; run 1; median 0; median 0 0; is 0 0 0; skips 60 0",
    );
}

#[test]
fn a_tie_removes_nothing_on_a_node_that_continues_the_clusters_time() {
    check("median 0 0; restart 5; median 0 9000; run 1; median 0 9000; is 0 0 60");
    check("median 0 0; clock 30; restart 5; median 0 30; run 1; median 0 30; is 0 30 30");
}
