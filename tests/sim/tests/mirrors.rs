//! Two clusters, of which one mirrors the other under faults and is promoted.

use std::time::Duration;

use kastle_sim::campaign::{Campaign, MIRROR_MUTANTS, mirror_minimums, test_mutants};
use kastle_sim::run::{RunOptions, run};

fn campaign(count: u64) -> Campaign {
    let options = RunOptions { length: Duration::from_secs(20), mirror: true, ..RunOptions::default() };
    Campaign { first: 0, count, options, threads: 1, stop_at_failure: true }
}

#[test]
#[ignore = "needs an optimized build; run `cargo sim-test`"]
fn each_mirror_is_a_prefix_of_its_source_or_has_failed() {
    let report = campaign(10).run(|_| ());
    let violations: Vec<_> = report.failures.iter().map(|it| (it.seed, &it.violations)).collect();
    assert!(violations.is_empty(), "{violations:#?}");
    assert_eq!(report.coverage.require(&mirror_minimums(report.seeds)), Ok(()));
}

#[test]
#[ignore = "needs an optimized build; run `cargo sim-test`"]
fn a_promotion_completes_after_a_controller_has_stored_only_its_ends() {
    let options = RunOptions { length: Duration::from_secs(30), ..campaign(1).options };
    assert_eq!(run(49, &options).violations, Vec::<String>::new());
}

#[test]
#[ignore = "needs an optimized build; run `cargo sim-test`"]
fn a_mirror_replays_bit_for_bit() {
    let options = RunOptions { is_traced: true, ..campaign(1).options };
    let [first, second] = [(); 2].map(|()| run(1, &options).trace);
    assert_eq!(first.iter().zip(&second).find(|(left, right)| left != right), None);
    assert!(first.len() == second.len() && first.iter().any(|line| line.contains("promotion-")));
}

#[test]
#[ignore = "needs an optimized build; run `cargo sim-test`"]
fn bugs_of_mirroring_are_caught() {
    for result in test_mutants(&MIRROR_MUTANTS, &campaign(30), |_| ()) {
        let violations = result.detected_by.map(|it| it.violations).unwrap_or_default();
        assert!(
            violations.iter().any(|it| it.starts_with("mirror: ")),
            "{:?}: {violations:?}",
            result.mutant
        );
    }
}
