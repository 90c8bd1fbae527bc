//! Concurrent clients of the schema registry under faults and compaction.

use std::time::Duration;

use kastle_sim::campaign::{Campaign, REGISTRY_MUTANTS, schema_minimums, test_mutants};
use kastle_sim::run::RunOptions;

fn campaign(count: u64) -> Campaign {
    let options = RunOptions { length: Duration::from_secs(30), schemas: true, ..RunOptions::default() };
    Campaign { first: 0, count, options, threads: 1, stop_at_failure: true }
}

#[test]
#[ignore = "needs an optimized build; run `cargo sim-test`"]
fn an_acknowledged_id_keeps_its_meaning_and_resolves_on_every_broker() {
    let report = campaign(12).run(|_| ());
    let violations: Vec<_> = report.failures.iter().map(|it| (it.seed, &it.violations)).collect();
    assert!(violations.is_empty(), "{violations:#?}");
    assert_eq!(report.coverage.require(&schema_minimums(report.seeds)), Ok(()));
}

#[test]
#[ignore = "needs an optimized build; run `cargo sim-test`"]
fn bugs_of_the_schema_registry_are_caught() {
    for result in test_mutants(&REGISTRY_MUTANTS, &campaign(200), |_| ()) {
        let violations = result.detected_by.map(|it| it.violations).unwrap_or_default();
        assert!(violations.iter().any(|it| it.contains("schemas: ")), "{:?}: {violations:?}", result.mutant);
    }
}
