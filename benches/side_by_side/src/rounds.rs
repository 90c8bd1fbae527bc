//! Scheduling of the runs: in each round the servers run one at a time, and compatible scenarios share a
//! cluster.

use std::path::Path;
use std::time::Instant;

use anyhow::Result;

use crate::report::{BenchReport, Measurement, RunId};
use crate::scenario::{Scale, Scenario};
use crate::server::{BenchCluster, ServerKind, Software, own_cpu_seconds};

/// The settings of a benchmark run.
pub struct BenchPlan<'a> {
    /// The programs to start.
    pub software: &'a Software,
    /// The servers to measure.
    pub kinds: &'a [ServerKind],
    /// The workload size.
    pub scale: Scale,
    /// The directory for the servers' data.
    pub dir: &'a Path,
    /// The number of runs of each scenario on each server.
    pub rounds: usize,
}

/// Measures every scenario on every server in each round. A failed run is reported and has no results.
///
/// `save` receives the results so far whenever a cluster has been stopped.
pub fn run(
    plan: &BenchPlan<'_>,
    scenarios: &[Scenario],
    save: impl Fn(&BenchReport) -> Result<()>,
) -> Result<BenchReport> {
    let mut report = BenchReport::default();
    for scenario in scenarios {
        report.register(scenario.name, scenario.description);
    }
    for round in 1..=plan.rounds {
        for group in groups(scenarios) {
            // Rotate the order in each round, because a run affects the machine's state for the next one.
            let kinds = plan.kinds.iter().cycle().skip(round - 1).take(plan.kinds.len());
            for &kind in kinds.filter(|&&kind| group.iter().any(|scenario| scenario.supports(kind))) {
                eprintln!("round {round} of {}, {}", plan.rounds, kind.name());
                run_group(plan, kind, round, &group, &mut report);
                save(&report)?;
            }
        }
    }
    Ok(report)
}

/// Groups consecutive scenarios that can share a cluster.
fn groups(scenarios: &[Scenario]) -> Vec<Vec<&Scenario>> {
    let mut groups: Vec<Vec<&Scenario>> = Vec::new();
    for scenario in scenarios {
        let fits = |group: &&mut Vec<&Scenario>| {
            let first = group.first();
            first.is_some_and(|first| {
                !first.is_exclusive && !scenario.is_exclusive && first.is_compatible(scenario)
            })
        };
        match groups.last_mut().filter(fits) {
            Some(group) => group.push(scenario),
            None => groups.push(vec![scenario]),
        }
    }
    groups
}

/// Runs one group of scenarios on one server. After a failure, the rest run on a new cluster.
fn run_group(
    plan: &BenchPlan<'_>,
    kind: ServerKind,
    round: usize,
    group: &[&Scenario],
    report: &mut BenchReport,
) {
    let mut cluster = None;
    for scenario in group.iter().filter(|scenario| scenario.supports(kind)) {
        let run = RunId { scenario: scenario.name, kind, round };
        let start_time = Instant::now();
        let outcome = run_scenario(plan, kind, scenario, &mut cluster);
        match outcome {
            Ok(metrics) => {
                let summary: Vec<String> =
                    metrics.iter().map(|metric| format!("{:.2} {}", metric.value, metric.figure)).collect();
                eprintln!("  {:<20} {} ({:.0?})", scenario.name, summary.join(", "), start_time.elapsed());
                report.add(run, &metrics);
                let warm_ups = cluster.as_mut().map(|cluster| std::mem::take(&mut cluster.warm_ups));
                report.add_warm_ups(run, &warm_ups.unwrap_or_default());
            }
            Err(error) => {
                cluster = None;
                eprintln!("  {:<20} failed: {error:#}", scenario.name);
                report.fail(run, &error);
            }
        }
    }
}

fn run_scenario<'a>(
    plan: &BenchPlan<'a>,
    kind: ServerKind,
    scenario: &Scenario,
    shared: &mut Option<BenchCluster<'a>>,
) -> Result<Vec<Measurement>> {
    if shared.is_none() {
        *shared = Some(BenchCluster::start(plan.software, kind, scenario.nodes, scenario.profile, plan.dir)?);
    }
    let cluster = shared.as_mut().expect("the cluster was just started");
    // Flush dirty pages of earlier scenarios, whose writeback would slow this one down.
    rustix::fs::sync();
    let generator_cpu_before = own_cpu_seconds()?;
    let metrics = (scenario.run)(cluster, &plan.scale)?;
    let generator_cpu = own_cpu_seconds()? - generator_cpu_before;
    eprintln!("  {:<20} the load generator used {generator_cpu:.1} CPU-s", "");
    Ok(metrics)
}
