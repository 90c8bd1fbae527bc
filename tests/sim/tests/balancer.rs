//! A cluster whose balancer moves replicas and leaders under all faults.

use std::time::Duration;

use kastle_sim::campaign::{BALANCER_MUTANTS, Campaign, balancer_minimums, test_mutants};
use kastle_sim::run::{RunOptions, run};

fn campaign(count: u64) -> Campaign {
    let options = RunOptions { length: Duration::from_secs(30), balance: true, ..RunOptions::default() };
    Campaign { first: 0, count, options, threads: 1, stop_at_failure: true }
}

#[test]
#[ignore = "needs an optimized build; run `cargo sim-test`"]
fn moves_lose_no_record_and_a_lost_broker_is_replaced() {
    let report = campaign(10).run(|_| ());
    let violations: Vec<_> = report.failures.iter().map(|it| (it.seed, &it.violations)).collect();
    assert!(violations.is_empty(), "{violations:#?}");
    assert_eq!(report.coverage.require(&balancer_minimums(report.seeds)), Ok(()));
}

/// In this seed, some copy was running at every instant after the faults.
#[test]
#[ignore = "needs an optimized build; run `cargo sim-test`"]
fn a_cluster_whose_moves_overlap_is_healthy() {
    let options = RunOptions { balance: true, ..RunOptions::default() };
    assert_eq!(run(9_400_306, &options).violations, Vec::<String>::new());
}

#[test]
#[ignore = "needs an optimized build; run `cargo sim-test`"]
fn the_balancer_replays_bit_for_bit() {
    let options = RunOptions { is_traced: true, length: Duration::from_secs(10), ..campaign(1).options };
    let [first, second] = [(); 2].map(|()| run(1, &options).trace);
    assert_eq!(first.iter().zip(&second).find(|(left, right)| left != right), None);
    assert!(first.len() == second.len() && first.iter().any(|line| line.contains("balancer")));
}

#[test]
#[ignore = "needs an optimized build; run `cargo sim-test`"]
fn bugs_of_the_balancer_are_caught() {
    for result in test_mutants(&BALANCER_MUTANTS, &campaign(30), |_| ()) {
        let violations = result.detected_by.map(|it| it.violations).unwrap_or_default();
        assert!(
            violations.iter().any(|it| it.starts_with("balancer: ")),
            "{:?}: {violations:?}",
            result.mutant
        );
    }
}
