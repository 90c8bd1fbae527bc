//! Tests that a seed produces the same trace every time, on any thread.

use std::time::Duration;

use kastle_sim::run::{RunOptions, RunOutcome, run};

fn traced(seed: u64) -> RunOutcome {
    let options = RunOptions { is_traced: true, length: Duration::from_secs(20), ..RunOptions::default() };
    run(seed, &options)
}

#[test]
#[ignore = "needs an optimized build; run `cargo sim-test`"]
fn a_seed_replays_bit_for_bit() {
    for seed in [0, 7, 12, 13, 14] {
        // Run another seed concurrently, to show that threads do not affect each other.
        let (first, second) = std::thread::scope(|scope| {
            let other = scope.spawn(move || traced(seed + 1_000));
            let (first, second) = (scope.spawn(move || traced(seed)), traced(seed));
            let first = first.join().expect("the run itself does not panic");
            assert_ne!(other.join().expect("the run itself does not panic").trace, second.trace);
            (first, second)
        });
        let differs = first.trace.iter().zip(&second.trace).position(|(left, other)| left != other);
        if let Some(line) = differs {
            panic!("seed {seed}, line {line}:\n{}\n{}", first.trace[line], second.trace[line]);
        }
        assert_eq!(first.trace.len(), second.trace.len(), "seed {seed}");
        assert_eq!(first.violations, second.violations, "seed {seed}");
        assert!(first.trace.len() > 1_000, "seed {seed}: the trace has only {} lines", first.trace.len());
    }
}
